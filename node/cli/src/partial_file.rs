//! Writes a backup under a temporary name and renames it once it is durable.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use quorate_client::failure::{Exit, Failure};
use quorate_common::command_line::check_path_or_name;
use quorate_common::fs::sync_directory;
use quorate_common::to_stderr;

/// The number of bytes between background syncs.
const SYNC_INTERVAL_BYTES: usize = 16 << 20;

/// A temporary file that is renamed by `finish`, and deleted if it is dropped earlier.
pub(crate) struct PartialFile {
    file: File,
    part: PathBuf,
    path: PathBuf,
    /// Bytes that were written since the thread was woken.
    unsynced: usize,
    /// None when the file is finished.
    thread: Option<SyncThread>,
}

impl PartialFile {
    /// Creates the temporary file for `path`, readable only by its owner.
    pub(crate) fn create(path: &Path) -> Result<Self, Failure> {
        check_path_or_name("the backup's file name", path).map_err(output_error)?;
        let part = PathBuf::from(format!("{}.part", path.display()));
        let opened = open_exclusive(&part).and_then(|file| Ok((file.try_clone()?, file)));
        let (handle, file) = opened.map_err(|error| {
            output_error(format!("could not open {} ({error})", part.display()))
        })?;
        let thread = Some(SyncThread::spawn(handle));
        Ok(Self { file, part, path: path.to_owned(), unsynced: 0, thread })
    }

    /// Appends bytes.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|error| self.failed(&error))?;
        self.unsynced += bytes.len();
        if self.unsynced >= SYNC_INTERVAL_BYTES
            && let Some(thread) = &self.thread
        {
            // If the thread is busy or has failed, `finish` deals with that.
            let _ = thread.wakeup.try_send(());
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Opens the temporary file for reading.
    pub(crate) fn reopen(&self) -> Result<File, Failure> {
        let part = self.part.display();
        File::open(&self.part)
            .map_err(|error| output_error(format!("could not open {part} ({error})")))
    }

    /// Syncs the file, and durably renames it to its final path.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let synced = self.thread.take().map_or(Ok(()), SyncThread::join);
        synced.and_then(|()| self.file.sync_all()).map_err(|error| self.failed(&error))?;
        let (part, path) = (self.part.display(), self.path.display());
        let renamed = fs::rename(&self.part, &self.path);
        renamed.map_err(|error| {
            output_error(format!("could not rename {part} to {path} ({error})"))
        })?;
        let directory = self.path.parent().filter(|it| *it != Path::new(""));
        // The directory may be writable but not readable, and not every file system can sync one.
        if let Err(error) = sync_directory(directory.unwrap_or(Path::new("."))) {
            // On most journaling file systems, this also persists the new name.
            self.file.sync_all().ok();
            to_stderr!(
                "Warning: could not sync the directory of {path} ({error}); run `sync` so that \
                 the backup survives a power loss"
            );
        }
        Ok(())
    }

    fn failed(&self, error: &io::Error) -> Failure {
        output_error(format!("could not write {} ({error})", self.part.display()))
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        if has_name(&self.file, &self.part) {
            let _ = fs::remove_file(&self.part);
        }
    }
}

/// Syncs the file on each wakeup. Exits on the first error, or when the sender is dropped.
struct SyncThread {
    wakeup: SyncSender<()>,
    thread: JoinHandle<io::Result<()>>,
}

impl SyncThread {
    fn spawn(file: File) -> Self {
        let (wakeup, wakeups) = sync_channel(1);
        let thread =
            std::thread::spawn(move || wakeups.into_iter().try_for_each(|()| file.sync_data()));
        Self { wakeup, thread }
    }

    /// Stops the thread and returns its error, which a later fsync would not report again.
    fn join(self) -> io::Result<()> {
        drop(self.wakeup);
        self.thread.join().expect("it does nothing but sync")
    }
}

/// Opens, locks and truncates the file, unless another backup is being written to it.
fn open_exclusive(path: &Path) -> io::Result<File> {
    let file =
        OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(path)?;
    // Other errors mean that the file system has no locks. If the path has changed, another backup
    // has just finished.
    if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) || !has_name(&file, path) {
        return Err(io::Error::other("another backup is being saved to this path"));
    }
    file.set_len(0).map(|()| file).inspect_err(|_| _ = fs::remove_file(path))
}

fn has_name(file: &File, path: &Path) -> bool {
    let [opened, named] = [file.metadata(), path.metadata()].map(|it| it.ok().map(|it| it.ino()));
    opened == named
}

fn output_error(text: String) -> Failure {
    Failure::new(Exit::Output, text)
}
