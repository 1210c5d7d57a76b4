//! Passes a command's output on, and copies its lines to the timeline.

use std::fs::File;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread::{self, JoinHandle};

use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{
    OptionalActions, OutputModes, tcgetattr, tcgetwinsize, tcsetattr, tcsetwinsize,
};
use tokio::time::sleep;

use crate::POLL;

/// The timeline has this many bytes of a line.
const MAX_LINE_BYTES: usize = 500;

/// No pipe holds more than this.
const MAX_BUFFERED_BYTES: usize = 1 << 20;
/// An output is drained once its thread has waited for more at this many polls.
const IDLE_POLLS: u32 = 10;

/// A thread that passes on one output.
pub(crate) struct Forwarder {
    thread: JoinHandle<()>,
    progress: Arc<Progress>,
}

#[derive(Default)]
struct Progress {
    is_busy: AtomicBool,
    bytes: AtomicUsize,
}

impl Forwarder {
    /// Waits for what a killed command has written, however slow our own reader is. It does not wait
    /// for a daemon that has left the process group, and keeps the output open.
    pub(crate) async fn drain(self) {
        let Progress { is_busy, bytes } = &*self.progress;
        let (limit, mut idle_polls) = (bytes.load(Relaxed) + MAX_BUFFERED_BYTES, 0);
        while !self.thread.is_finished() && idle_polls < IDLE_POLLS && bytes.load(Relaxed) < limit {
            sleep(POLL).await;
            idle_polls += u32::from(!is_busy.load(Relaxed));
        }
    }
}

/// Redirects the command's stdout and stderr. The threads end once all of its processes have.
pub(crate) fn capture(
    command: &mut Command,
    record: impl Fn(&str) + Clone + Send + 'static,
) -> io::Result<Vec<Forwarder>> {
    let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
    let identity = |file: &File| file.metadata().map(|it| (it.dev(), it.ino()));
    let is_same_file = identity(&stdout)? == identity(&stderr)?;
    let (writer, thread) = forward(stdout, record.clone())?;
    let mut threads = vec![thread];
    if is_same_file {
        // One channel keeps the order of the lines.
        command.stderr(writer.try_clone()?);
    } else {
        let (writer, thread) = forward(stderr, record)?;
        command.stderr(writer);
        threads.push(thread);
    }
    command.stdout(writer);
    Ok(threads)
}

/// Returns a descriptor whose bytes a new thread copies to `target`.
fn forward(
    mut target: File,
    record: impl Fn(&str) + Send + 'static,
) -> io::Result<(OwnedFd, Forwarder)> {
    let (reader, writer) = match target.is_terminal().then(|| terminal_like(&target)) {
        Some(Ok(ends)) => ends,
        Some(Err(_)) | None => io::pipe().map(|(reader, writer)| (reader.into(), writer.into()))?,
    };
    let progress = Arc::new(Progress::default());
    let shared = Arc::clone(&progress);
    let thread = thread::Builder::new().spawn(move || {
        let (mut reader, mut buffer, mut line) = (File::from(reader), [0; 8192], Line::default());
        // A terminal reports its end as an error.
        while let Ok(count @ 1..) = reader.read(&mut buffer) {
            shared.is_busy.store(true, Relaxed);
            buffer[..count].iter().filter_map(|byte| line.add(*byte)).for_each(|it| record(&it));
            if target.write_all(&buffer[..count]).is_err() {
                break; // The command finds out at its next write.
            }
            shared.bytes.fetch_add(count, Relaxed);
            shared.is_busy.store(false, Relaxed);
        }
        if !line.bytes.is_empty() {
            record(&plain_text(&line.bytes));
        }
    })?;
    Ok((writer, Forwarder { thread, progress }))
}

/// The line that a terminal would show.
#[derive(Default)]
struct Line {
    bytes: Vec<u8>,
    /// Whether the next text replaces it, as that of a progress bar does.
    is_rewound: bool,
}

impl Line {
    /// Returns the line if this byte ends it.
    fn add(&mut self, byte: u8) -> Option<String> {
        match byte {
            b'\n' => return Some(plain_text(&std::mem::take(self).bytes)),
            b'\r' => self.is_rewound = true,
            _ if self.is_rewound => *self = Self { bytes: vec![byte], is_rewound: false },
            _ if self.bytes.len() < MAX_LINE_BYTES => self.bytes.push(byte),
            _ => {}
        }
        None
    }
}

/// Opens a pseudoterminal, because many programs delay their output if it goes to a pipe.
fn terminal_like(terminal: &File) -> io::Result<(OwnedFd, OwnedFd)> {
    let reader = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY)?;
    fcntl_setfd(&reader, FdFlags::CLOEXEC)?;
    grantpt(&reader).and_then(|()| unlockpt(&reader))?;
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let writer = rustix::fs::open(ptsname(&reader, Vec::new())?, flags, Mode::empty())?;
    let mut settings = tcgetattr(&writer)?;
    settings.output_modes.remove(OutputModes::OPOST); // The real terminal converts line ends.
    tcsetattr(&writer, OptionalActions::Now, &settings)?;
    tcsetwinsize(&writer, tcgetwinsize(terminal)?)?;
    Ok((reader, writer))
}

/// Removes colors and other control sequences.
fn plain_text(line: &[u8]) -> String {
    let line = String::from_utf8_lossy(line);
    let mut parts = line.split('\x1b');
    let first = parts.next().unwrap_or_default();
    let rest = parts.map(|sequence| {
        let parts = match sequence.split_at_checked(1) {
            Some(("[", rest)) => rest.split_once(|end| ('@'..='~').contains(&end)),
            Some(("]", rest)) => rest.split_once('\x07'),
            other => other,
        };
        parts.unwrap_or_default().1
    });
    let text = [first].into_iter().chain(rest).flat_map(str::chars);
    text.filter(|it| *it == '\t' || !it.is_control()).collect()
}
