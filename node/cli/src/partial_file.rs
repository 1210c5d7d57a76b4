//! Writes a backup under a temporary name and renames it once it is durable.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread::JoinHandle;

use quorate_client::failure::{Exit, Failure};

/// Bytes of a file that are written before its disk is told to take them.
const UNSYNCED: usize = 16 << 20;

/// A file that gets its name when all of it is there, and is removed otherwise.
pub struct Draft {
    file: File,
    part: PathBuf,
    path: PathBuf,
    /// Bytes that were written since the thread was woken.
    unsynced: usize,
    /// None when the file is finished.
    thread: Option<SyncThread>,
}

impl Draft {
    /// Begins the file at `path`, which only its owner may read.
    pub fn create(path: &Path) -> Result<Self, Failure> {
        let part = PathBuf::from(format!("{}.part", path.display()));
        let opened = open_alone(&part).and_then(|file| Ok((file.try_clone()?, file)));
        let (same, file) = opened
            .map_err(|why| unwritten(format!("could not open {} ({why})", part.display())))?;
        let thread = Some(SyncThread::spawn(same));
        Ok(Self { file, part, path: path.to_owned(), unsynced: 0, thread })
    }

    /// Appends bytes.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|why| self.failed(&why))?;
        self.unsynced += bytes.len();
        if self.unsynced >= UNSYNCED
            && let Some(thread) = &self.thread
        {
            // If it is still busy, or has failed, that is seen in the end.
            let _ = thread.wakeup.try_send(());
            self.unsynced = 0;
        }
        Ok(())
    }

    /// Opens what is written so far.
    pub fn reopen(&self) -> Result<File, Failure> {
        let part = self.part.display();
        File::open(&self.part).map_err(|why| unwritten(format!("could not open {part} ({why})")))
    }

    /// Makes it durable, and gives it its name.
    pub fn finish(mut self) -> Result<(), Failure> {
        let synced = self.thread.take().map_or(Ok(()), SyncThread::end);
        synced.and_then(|()| self.file.sync_all()).map_err(|why| self.failed(&why))?;
        let (part, path) = (self.part.display(), self.path.display());
        let renamed = fs::rename(&self.part, &self.path);
        renamed.map_err(|why| unwritten(format!("could not rename {part} to {path} ({why})")))
    }

    fn failed(&self, why: &io::Error) -> Failure {
        unwritten(format!("could not write {} ({why})", self.part.display()))
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if has_name(&self.file, &self.part) {
            let _ = fs::remove_file(&self.part);
        }
    }
}

/// Syncs the file each time that it is woken. Ends with the first error, or when nobody can wake it.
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

    /// Waits for its end. An error that it has met is told to nobody else.
    fn end(self) -> io::Result<()> {
        drop(self.wakeup);
        self.thread.join().expect("it does nothing but sync")
    }
}

/// Opens an empty file that no other backup is written to.
fn open_alone(path: &Path) -> io::Result<File> {
    let file =
        OpenOptions::new().create(true).write(true).truncate(false).mode(0o600).open(path)?;
    // Another error: this file system has no locks. Another name: the other backup has just become whole.
    if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) || !has_name(&file, path) {
        return Err(io::Error::other("another backup is being saved to this path"));
    }
    file.set_len(0).map(|()| file).inspect_err(|_| _ = fs::remove_file(path))
}

fn has_name(file: &File, path: &Path) -> bool {
    let [opened, named] = [file.metadata(), path.metadata()].map(|it| it.ok().map(|it| it.ino()));
    opened == named
}

fn unwritten(text: String) -> Failure {
    Failure::new(Exit::Output, text)
}
