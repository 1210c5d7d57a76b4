//! Waits for file descriptors instead of failing.
//!
//! The member's shares add up to its limit, but the system's file table can fill, an embedding
//! program has files of its own, and the limit can be lowered. A failed `open` has changed nothing,
//! so unlike a failed write or fsync it is safe to repeat.

use std::fs::File;
use std::io;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate_common::clock::TICK;
use quorate_common::descriptors::note_shortage;

use crate::supervisor;

/// The interval between warnings, for the whole process.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);
/// The files that fjall has open while it writes one table.
const FILES_PER_TABLE: usize = 4;

/// An error that may come from the operating system.
pub(crate) trait MaybeIo {
    fn as_io(&self) -> Option<&io::Error>;
}

impl MaybeIo for io::Error {
    fn as_io(&self) -> Option<&io::Error> {
        Some(self)
    }
}

impl MaybeIo for fjall::Error {
    fn as_io(&self) -> Option<&io::Error> {
        match self {
            Self::Io(error) | Self::Storage(fjall::LsmError::Io(error)) => Some(error),
            _ => None,
        }
    }
}

/// Runs `operation`, and repeats it for as long as it fails for lack of a descriptor.
pub(crate) fn retry<T, E: MaybeIo>(mut operation: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    loop {
        let result = operation();
        match result.as_ref().err().and_then(E::as_io) {
            Some(error) if note_shortage(error) => warn(error),
            Some(_) | None => return result,
        }
        supervisor::check();
        sleep(TICK);
    }
}

/// Waits until there are descriptors for writing a table in `directory`. fjall cannot repeat a
/// flush or merge that has failed, so none is started during a shortage.
pub(crate) fn wait_for_free_descriptors(directory: &Path) {
    let open = || (0..FILES_PER_TABLE).map(|_| File::open(directory));
    // The write itself reports any other error.
    let _ = retry(|| open().collect::<io::Result<Vec<File>>>());
}

fn warn(error: &io::Error) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.lock();
    if last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        *last = Some(Instant::now());
        tracing::warn!(
            "waiting for a file descriptor: {error}; raise the limit (ulimit -n, LimitNOFILE= in \
             systemd, or fs.file-max)"
        );
    }
}
