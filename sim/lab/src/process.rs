//! One process of the student's program, and the limits of each of its steps.

use std::io::{self, ErrorKind, Read, Write as _};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{Errno, ioctl_fionbio};
use rustix::process::Pid;

use crate::guardian::Guardian;
use crate::protocol::{Outputs, excerpt};
use crate::watchdog::{Exceeded, Limits, Watchdog};

/// The most that one step may write to stdout or to stderr.
const MAX_OUTPUT_BYTES: usize = 4 << 20;
const POLL_TIMEOUT: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// The student's command.
#[derive(Debug)]
pub(crate) struct Program {
    pub command: Vec<String>,
    pub directory: Option<PathBuf>,
    pub limits: Limits,
    pub guardian: Guardian,
    /// Set by Ctrl-C, which does not reach the nodes' own process groups.
    pub is_interrupted: Arc<AtomicBool>,
}

/// Why the lab cannot go on. None of these is a verdict about Raft.
#[derive(Debug)]
pub(crate) enum Abort {
    Interrupted,
    Error(String),
}

/// Why a step has failed.
#[derive(Debug)]
pub(crate) enum StepError {
    /// `None` if it has only closed its stdout.
    Exited(Option<ExitStatus>),
    Exceeded(Exceeded),
    Flood(&'static str),
    Invalid {
        line: String,
        reason: String,
    },
    Abort(Abort),
}

/// Dropping it kills the process and all its children.
#[derive(Debug)]
pub(crate) struct Process {
    program: Arc<Program>,
    child: Child,
    stdin: ChildStdin,
    stdout: ChildStdout,
    stderr: Option<ChildStderr>,
    watchdog: Watchdog,
}

impl Program {
    pub(crate) fn spawn(self: &Arc<Self>, run_started: Instant) -> Result<Process, Abort> {
        let error =
            |error: io::Error| Abort::Error(format!("cannot run {}: {error}", self.command[0]));
        let mut command = Command::new(&self.command[0]);
        // Python otherwise iterates over a set of strings in a random order.
        command.args(&self.command[1..]).env("PYTHONHASHSEED", "0").process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        if let Some(directory) = &self.directory {
            command.current_dir(directory);
        }
        let mut child = command.spawn().map_err(error)?;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(stdin), Some(stdout), Some(stderr)) = pipes else {
            unreachable!("all are piped")
        };
        self.guardian.watch(&child);
        let unblocked = [stdin.as_fd(), stdout.as_fd(), stderr.as_fd()]
            .into_iter()
            .try_for_each(|pipe| ioctl_fionbio(pipe, true));
        let watchdog = Watchdog::new(Pid::from_child(&child), self.limits, run_started);
        let process = Process {
            program: Arc::clone(self),
            child,
            stdin,
            stdout,
            stderr: Some(stderr),
            watchdog,
        };
        unblocked.map_err(|errno| error(errno.into()))?;
        Ok(process)
    }
}

impl Process {
    /// Writes one input, and reads lines up to `done`. `printed` receives stderr, also on failure.
    pub(crate) fn step(
        &mut self,
        input: &str,
        outputs: &mut Outputs,
        printed: &mut Vec<u8>,
    ) -> Result<(), StepError> {
        let result = self.exchange(format!("{input}\n").as_bytes(), outputs, printed);
        self.read_stderr(printed)?;
        result
    }

    fn exchange(
        &mut self,
        mut unsent: &[u8],
        outputs: &mut Outputs,
        printed: &mut Vec<u8>,
    ) -> Result<(), StepError> {
        self.watchdog.begin_step().map_err(StepError::Exceeded)?;
        let (mut received, mut parsed) = (Vec::new(), 0);
        loop {
            if !unsent.is_empty() {
                match self.stdin.write(unsent) {
                    Ok(count) => unsent = &unsent[count..],
                    Err(error) if is_temporary(&error) => {}
                    // The process has exited, which the end of stdout will show.
                    Err(_) => unsent = &[],
                }
            }
            if self.wait(!unsent.is_empty())? {
                self.read_stderr(printed)?;
            }
            let is_open = read_available(&mut self.stdout, &mut received, "stdout")?;
            if parse(&received, &mut parsed, outputs)? {
                return Ok(());
            } else if !is_open {
                return Err(StepError::Exited(self.exit_status()));
            }
            self.watchdog.check(parsed < received.len()).map_err(StepError::Exceeded)?;
        }
    }

    /// Waits briefly for any pipe. Returns whether stderr is ready.
    fn wait(&self, has_input: bool) -> Result<bool, StepError> {
        let mut pipes = vec![PollFd::new(&self.stdout, PollFlags::IN)];
        pipes.extend(self.stderr.as_ref().map(|stderr| PollFd::new(stderr, PollFlags::IN)));
        pipes.extend(has_input.then(|| PollFd::new(&self.stdin, PollFlags::OUT)));
        match poll(&mut pipes, Some(&POLL_TIMEOUT)) {
            _ if self.program.is_interrupted.load(Ordering::Relaxed) => {
                Err(StepError::Abort(Abort::Interrupted))
            }
            Ok(_) | Err(Errno::INTR) => Ok(self.stderr.is_some() && !pipes[1].revents().is_empty()),
            Err(error) => {
                Err(StepError::Abort(Abort::Error(format!("cannot wait for a node: {error}"))))
            }
        }
    }

    fn read_stderr(&mut self, printed: &mut Vec<u8>) -> Result<(), StepError> {
        if let Some(stderr) = &mut self.stderr
            && !read_available(stderr, printed, "stderr")?
        {
            self.stderr = None;
        }
        Ok(())
    }

    /// Waits for a process whose stdout has ended. It usually exits within a moment.
    fn exit_status(&mut self) -> Option<ExitStatus> {
        for _ in 0..200 {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Some(status);
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        None
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.program.guardian.kill(&mut self.child);
    }
}

fn is_temporary(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted)
}

/// Returns whether the pipe is still open.
fn read_available(
    pipe: &mut impl Read,
    bytes: &mut Vec<u8>,
    name: &'static str,
) -> Result<bool, StepError> {
    let mut buffer = [0; 8192];
    loop {
        match pipe.read(&mut buffer) {
            Ok(0) => return Ok(false),
            Ok(count) if bytes.len() + count > MAX_OUTPUT_BYTES => {
                return Err(StepError::Flood(name));
            }
            Ok(count) => {
                bytes.extend_from_slice(&buffer[..count]);
                if count < buffer.len() {
                    return Ok(true);
                }
            }
            Err(error) => return Ok(is_temporary(&error)),
        }
    }
}

/// Parses the complete lines after `parsed`. Returns whether the step is done.
fn parse(received: &[u8], parsed: &mut usize, outputs: &mut Outputs) -> Result<bool, StepError> {
    let invalid = |line: &[u8], reason: String| StepError::Invalid {
        line: excerpt(String::from_utf8_lossy(line).trim(), 300),
        reason,
    };
    while let Some(length) = received[*parsed..].iter().position(|byte| *byte == b'\n') {
        let line = &received[*parsed..][..length];
        *parsed += length + 1;
        let text = str::from_utf8(line).map_err(|_| invalid(line, "it is not UTF-8".into()))?;
        let text = text.trim_start_matches('\u{feff}').trim();
        if text.is_empty() || !outputs.add(text).map_err(|reason| invalid(line, reason))? {
            continue;
        }
        let rest = &received[*parsed..];
        if !rest.trim_ascii().is_empty() {
            return Err(invalid(
                rest,
                "it follows `done`, which must be a step's last line".into(),
            ));
        }
        return Ok(true);
    }
    Ok(false)
}
