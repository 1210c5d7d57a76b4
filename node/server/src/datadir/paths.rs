//! Checks that the paths of a running member still name the directories that it has opened.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{self, Path, PathBuf};
use std::time::Duration;

use quorate_core::member::PathCheck;

use super::DataDir;
use crate::error::Error;

/// The time between two checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A directory that the member cannot do without.
pub(crate) struct OpenDirectory {
    pub path: PathBuf,
    /// Keeps the file system from giving the inode's number to another file.
    file: File,
    /// The extension of a file that it always contains. A mount point can be emptied, but not removed.
    extension: Option<&'static str>,
}

impl OpenDirectory {
    /// Opens `member/`, the backend's directory and the WAL's.
    pub(crate) fn all(data: &DataDir) -> Result<Vec<Self>, Error> {
        Ok(vec![
            Self::open(data.member(), None)?,
            Self::open(&data.store(), None)?,
            Self::open(&data.wal(), Some("wal"))?,
        ])
    }

    fn open(path: &Path, extension: Option<&'static str>) -> Result<Self, Error> {
        let failed = |error| Error::file("open", path, error);
        // An embedding program may change its working directory.
        let absolute = path::absolute(path).map_err(failed)?;
        Ok(Self { path: absolute, file: File::open(path).map_err(failed)?, extension })
    }

    /// Blocks for as long as the file system does.
    pub(crate) fn check(&self) -> PathCheck {
        match self.is_same() {
            Ok(true) => PathCheck::Same,
            Ok(false) => PathCheck::Lost,
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => PathCheck::Lost,
                _ => PathCheck::Failed,
            },
        }
    }

    fn is_same(&self) -> io::Result<bool> {
        let (named, open) = (fs::metadata(&self.path)?, self.file.metadata()?);
        if (named.dev(), named.ino()) != (open.dev(), open.ino()) {
            return Ok(false);
        }
        let Some(extension) = self.extension else { return Ok(true) };
        for file in fs::read_dir(&self.path)? {
            if file?.path().extension().is_some_and(|found| found == extension) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn only_another_file_or_none_is_a_loss() {
        let root = tempfile::tempdir().unwrap();
        let (path, moved) = (root.path().join("wal"), root.path().join("moved"));
        fs::create_dir(&path).unwrap();
        fs::write(path.join("1.wal"), "").unwrap();
        let directory = OpenDirectory::open(&path, Some("wal")).unwrap();
        assert_eq!(directory.check(), PathCheck::Same);

        fs::rename(&path, &moved).unwrap();
        assert_eq!(directory.check(), PathCheck::Lost, "it is moved");
        fs::create_dir(&path).unwrap();
        fs::write(path.join("1.wal"), "").unwrap();
        assert_eq!(directory.check(), PathCheck::Lost, "a copy is in its place");
        fs::remove_dir_all(&path).unwrap();

        symlink(&path, &path).unwrap();
        assert_eq!(directory.check(), PathCheck::Failed, "the path cannot be resolved");
        fs::remove_file(&path).unwrap();
        symlink(&moved, &path).unwrap();
        assert_eq!(directory.check(), PathCheck::Same, "a link leads to it");
        fs::remove_file(moved.join("1.wal")).unwrap();
        assert_eq!(directory.check(), PathCheck::Lost, "it is emptied");
    }
}
