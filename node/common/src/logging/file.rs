//! A log file that this process or an external tool may rotate.
//!
//! The path is checked before each line, so logrotate does not need to signal the process:
//! - If the file was moved or deleted, the path is reopened.
//! - If the line would exceed the size limit, the file is renamed and a new one is opened.

use std::fs::{self, File, Metadata, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use super::backups::{BackupPolicy, Backups};

/// The mode of a new file. Log output can contain key names, user names and addresses.
pub(super) const MODE: u32 = 0o600;

/// The settings for log rotation.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rotation {
    /// The maximum file size in bytes.
    pub bytes: u64,
    /// The retention policy for rotated files.
    pub kept: BackupPolicy,
}

/// The size limit and the backups of a rotating file.
struct Rotator {
    bytes: u64,
    backups: Backups,
}

/// A log file. Each write must be a complete line, or the rest of one.
pub(crate) struct LogFile {
    path: PathBuf,
    file: File,
    /// The device and inode number of the open file.
    identity: (u64, u64),
    rotation: Option<Rotator>,
}

impl LogFile {
    /// Opens or creates the file.
    pub(crate) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        let (file, identity) = open(path)?;
        let rotation = rotation
            .map(|Rotation { bytes, kept }| Rotator { bytes, backups: Backups::new(path, kept) });
        rotation.iter().for_each(|rotation| rotation.backups.clean_up());
        Ok(Self { path: path.to_owned(), file, identity, rotation })
    }

    /// Returns the open file.
    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    /// Reopens or rotates the file if necessary, before a write of this length.
    fn prepare(&mut self, len: usize) -> io::Result<()> {
        let metadata = fs::metadata(&self.path).ok();
        let Some(metadata) = metadata.filter(|data| identity(data) == self.identity) else {
            return self.reopen();
        };
        let is_full = |rotation: &&Rotator| metadata.len() + len as u64 > rotation.bytes;
        if metadata.is_file()
            && metadata.len() > 0
            && let Some(rotation) = self.rotation.as_ref().filter(is_full)
        {
            fs::rename(&self.path, rotation.backups.next_path())?;
            self.reopen()?;
            self.file.set_permissions(inherited_permissions(&metadata))?;
        }
        Ok(())
    }

    fn reopen(&mut self) -> io::Result<()> {
        (self.file, self.identity) = open(&self.path)?;
        self.rotation.iter().for_each(|rotation| rotation.backups.clean_up());
        Ok(())
    }
}

fn open(path: &Path) -> io::Result<(File, (u64, u64))> {
    let file = OpenOptions::new().create(true).append(true).mode(MODE).open(path)?;
    let identity = identity(&file.metadata()?);
    Ok((file, identity))
}

/// Returns the permissions of a file that succeeds `old`. Its group keeps any access that the
/// operator has granted.
pub(super) fn inherited_permissions(old: &Metadata) -> Permissions {
    Permissions::from_mode(old.mode() & 0o770)
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // On failure, keep writing to the open file.
        let _ = self.prepare(line.len());
        self.file.write(line)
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
    fn moved_or_deleted_file_is_recreated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, moved) = (dir.path().join("q.log"), dir.path().join("q.log.1"));
        let mut log = LogFile::open(&path, None).unwrap();
        log.write_all(b"1\n").unwrap();
        fs::rename(&path, &moved).unwrap();
        log.write_all(b"2\n").unwrap();
        fs::remove_file(&path).unwrap();
        log.write_all(b"3\n").unwrap();
        assert_eq!(fs::read_to_string(&moved).unwrap(), "1\n");
        assert_eq!(fs::read_to_string(&path).unwrap(), "3\n");
    }

    #[test]
    fn no_new_file_is_readable_by_all() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("q.log");
        let mode = || fs::metadata(&path).unwrap().mode() & 0o777;
        let rotation = Rotation { bytes: 1, kept: BackupPolicy::default() };
        let mut log = LogFile::open(&path, Some(rotation)).unwrap();
        assert_eq!(mode(), 0o600);
        fs::set_permissions(&path, Permissions::from_mode(0o644)).unwrap();
        log.write_all(b"1\n").unwrap();
        log.write_all(b"2\n").unwrap();
        assert_eq!(mode(), 0o640);
    }
}
