//! A file of the log, which may be rotated by this process or by somebody else.
//!
//! ```text
//!   before each line:  is the path another file, or none?        open it anew       (logrotate)
//!                      would the file become too large?          rename it, open a new one
//!   server.log  -->  server-2026-01-02T03-04-05.678.log          the name that etcd gives it
//! ```
//! So nobody has to tell the process that its file was moved away.
//!
//! Not here: the flags (`node/server/src/config/logging.rs`), what becomes of full files (`backups.rs`).

use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::backups::{Backups, Kept};

/// When a file is full, and what becomes of the full ones.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rotation {
    /// The most bytes in a file.
    pub bytes: u64,
    /// Which of the full ones are kept, and how.
    pub kept: Kept,
}

/// A full file and those before it.
struct Rotated {
    bytes: u64,
    backups: Backups,
}

/// A file that takes whole lines.
pub struct LogFile {
    path: PathBuf,
    file: File,
    /// Device and number of the file that is open.
    identity: (u64, u64),
    rotation: Option<Rotated>,
}

impl LogFile {
    /// Opens the file, or makes it.
    pub fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        let (file, identity) = open(path)?;
        let rotation = rotation
            .map(|Rotation { bytes, kept }| Rotated { bytes, backups: Backups::new(path, kept) });
        rotation.iter().for_each(|rotation| rotation.backups.tidy());
        Ok(Self { path: path.to_owned(), file, identity, rotation })
    }

    /// The file that is open.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Makes sure that `more` bytes go to the file at the path, and have room there.
    fn prepare(&mut self, more: usize) -> io::Result<()> {
        let present = fs::metadata(&self.path).ok();
        let Some(present) = present.filter(|data| identity(data) == self.identity) else {
            return self.reopen();
        };
        let is_full = |rotation: &&Rotated| present.len() + more as u64 > rotation.bytes;
        if present.is_file()
            && present.len() > 0
            && let Some(rotation) = self.rotation.as_ref().filter(is_full)
        {
            fs::rename(&self.path, rotation.backups.next())?;
            self.reopen()?;
            self.file.set_permissions(present.permissions())?;
        }
        Ok(())
    }

    fn reopen(&mut self) -> io::Result<()> {
        (self.file, self.identity) = open(&self.path)?;
        self.rotation.iter().for_each(|rotation| rotation.backups.tidy());
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<(File, (u64, u64))> {
    let file = OpenOptions::new().create(true).append(true).open(path)?;
    let identity = identity(&file.metadata()?);
    Ok((file, identity))
}

impl Write for LogFile {
    /// Takes a whole line, or fails.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // An error: the log goes on in the file that is open.
        let _ = self.prepare(line.len());
        self.file.write_all(line)?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn identity(data: &Metadata) -> (u64, u64) {
    (data.dev(), data.ino())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_was_moved_or_deleted_is_made_again() {
        let folder = tempfile::tempdir().unwrap();
        let (path, moved) = (folder.path().join("q.log"), folder.path().join("q.log.1"));
        let mut log = LogFile::open(&path, None).unwrap();
        log.write_all(b"1\n").unwrap();
        fs::rename(&path, &moved).unwrap();
        log.write_all(b"2\n").unwrap();
        fs::remove_file(&path).unwrap();
        log.write_all(b"3\n").unwrap();
        assert_eq!(fs::read_to_string(&moved).unwrap(), "1\n");
        assert_eq!(fs::read_to_string(&path).unwrap(), "3\n");
    }
}
