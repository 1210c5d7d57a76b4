//! Executes the file operations that the core plans for the WAL, snapshots and the identity file.
//!
//! Only an `open` that lacks a file descriptor is retried. After a failed sync, the page cache may
//! hold what will never reach the disk, so the caller stops the member.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_common::fs::{remove_if_there, sync_directory};
use quorate_common::platform;
use quorate_core::wal::{FileOp, ReadDisk};

use crate::descriptors::retry;

/// One page. Linux sizes the folios of its page cache by the write that creates them, and charges a
/// whole folio to each later append, both in `write_bytes` and toward its limits on dirty memory.
static ZEROS: [u8; 4096] = [0; 4096];

/// A directory in which planned file operations are executed.
#[derive(Debug)]
pub(crate) struct Disk {
    directory: PathBuf,
    /// Open files by name.
    open: BTreeMap<String, File>,
}

/// The error message of a failed file operation.
#[derive(Debug)]
pub(crate) struct FileOpError(String, io::Error);

impl Disk {
    pub(crate) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), open: BTreeMap::new() }
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Continues in the directory that now contains the open files. Returns whether that has another
    /// path, which only `/proc` can tell.
    pub(crate) fn follow_move(&mut self) -> bool {
        let path_of =
            |file: &File| fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd())).ok();
        let existing = self.open.values().filter_map(path_of).find(|path| path.exists());
        let Some(directory) = existing.as_deref().and_then(Path::parent) else { return false };
        let has_moved = !self.directory.canonicalize().is_ok_and(|own| own == directory);
        self.directory = directory.to_owned();
        has_moved
    }

    /// Executes one operation. When it returns, a sync is durable.
    pub(crate) fn execute(&mut self, op: &FileOp) -> Result<(), FileOpError> {
        let result = match op {
            FileOp::Create { name, size, filled } => self.create(name, *size, *filled),
            FileOp::Write { name, offset, bytes } => {
                self.file(name).and_then(|file| file.write_all_at(bytes, *offset))
            }
            FileOp::Sync { name } => self.file(name).and_then(|file| file.sync_data()),
            FileOp::Rename { from, to } => self.rename(from, to),
            FileOp::Remove { name } => self.remove(name),
            FileOp::SyncDir => retry(|| sync_directory(&self.directory)),
        };
        result.map_err(|error| {
            let action = describe(op);
            let full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
            let advice = if full { "; free disk space" } else { "" };
            FileOpError(
                format!("cannot {action} in {}: {error}{advice}", self.directory.display()),
                error,
            )
        })
    }

    fn create(&mut self, name: &str, size: u64, filled: bool) -> io::Result<()> {
        let path = self.directory.join(name);
        self.open.remove(name);
        // Replace the file instead of truncating it, because another process may still have it
        // open.
        remove_if_there(&path)?;
        let created = create_zeroed(&path, size, filled);
        if created.is_err() {
            // Free the space of any partial file. If that fails too, report the original error.
            let _ = fs::remove_file(&path);
        }
        self.open.insert(name.to_owned(), created?);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.directory.join(from), self.directory.join(to))?;
        self.open.remove(to);
        if let Some(file) = self.open.remove(from) {
            self.open.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.open.remove(name);
        fs::remove_file(self.directory.join(name))
    }

    /// Opens the file that `op` is about to remove. Returns `None` for other operations or on
    /// failure.
    pub(crate) fn open_removed_by(&self, op: &FileOp) -> Option<File> {
        let FileOp::Remove { name } = op else { return None };
        File::open(self.directory.join(name)).ok()
    }

    /// Returns the named file, opening it if necessary.
    fn file(&mut self, name: &str) -> io::Result<&File> {
        if !self.open.contains_key(name) {
            let path = self.directory.join(name);
            let file = retry(|| OpenOptions::new().read(true).write(true).open(&path))?;
            self.open.insert(name.to_owned(), file);
        }
        self.open.get(name).ok_or_else(|| io::Error::from(ErrorKind::NotFound))
    }

    /// Closes all files but the last two. Names sort in WAL order, so the others are no longer
    /// written.
    pub(crate) fn close_old(&mut self) {
        while self.open.len() > 2 {
            self.open.pop_first();
        }
    }

    pub(crate) fn close_all(&mut self) {
        self.open.clear();
    }
}

impl ReadDisk for Disk {
    type Error = FileOpError;

    fn list(&self) -> Result<Vec<String>, FileOpError> {
        let failed = |error: io::Error| {
            FileOpError(format!("cannot list {}: {error}", self.directory.display()), error)
        };
        let mut names = Vec::new();
        // A read-only command cannot create a missing directory first.
        if !self.directory.try_exists().map_err(failed)? {
            return Ok(names);
        }
        for entry in retry(|| fs::read_dir(&self.directory)).map_err(failed)? {
            names.push(entry.map_err(failed)?.file_name().to_string_lossy().into_owned());
        }
        Ok(names)
    }

    fn read(&self, name: &str) -> Result<Bytes, FileOpError> {
        let path = self.directory.join(name);
        let read = retry(|| fs::read(&path)).map(Bytes::from);
        read.map_err(|error| FileOpError(format!("cannot read {}: {error}", path.display()), error))
    }
}

impl std::fmt::Display for FileOpError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for FileOpError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.1)
    }
}

/// Creates a file of zeros. If `filled` is set, they are actually written, so that later fsyncs
/// need not update file system metadata.
fn create_zeroed(path: &Path, size: u64, filled: bool) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create_new(true).mode(0o600);
    let mut file = retry(|| options.open(path))?;
    // Reserving space may be unsupported or interrupted. Fall back to writing, which reports any
    // real error.
    if !filled && platform::allocate(&file, size).is_ok() {
        return Ok(file);
    }
    let mut remaining = size;
    while remaining > 0 {
        let chunk = usize::try_from(remaining).unwrap_or(usize::MAX).min(ZEROS.len());
        file.write_all(&ZEROS[..chunk])?;
        remaining -= chunk as u64;
    }
    Ok(file)
}

fn describe(op: &FileOp) -> String {
    match op {
        FileOp::Create { name, size, .. } => format!("create {name} of {size} bytes"),
        FileOp::Write { name, offset, bytes } => {
            format!("write {} bytes at {offset} of {name}", bytes.len())
        }
        FileOp::Sync { name } => format!("sync {name}"),
        FileOp::Rename { from, to } => format!("rename {from} to {to}"),
        FileOp::Remove { name } => format!("remove {name}"),
        FileOp::SyncDir => "sync the directory".to_owned(),
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn write_calls() -> u64 {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.lines().find_map(|line| line.strip_prefix("syscw: ")?.parse().ok()).unwrap()
    }

    /// The charge of a later append depends on the kernel and the file system, so this tests its cause.
    #[test]
    fn a_segment_is_zero_filled_page_by_page() {
        let directory = tempfile::tempdir().unwrap();
        let (path, before) = (directory.path().join("segment"), write_calls());
        create_zeroed(&path, 1 << 20, true).unwrap();
        assert_eq!(write_calls() - before, 256);
        assert_eq!(fs::read(path).unwrap(), vec![0; 1 << 20]);
    }
}
