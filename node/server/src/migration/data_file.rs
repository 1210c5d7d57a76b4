//! Writes converted data under a temporary name, so that a file with the final name is complete.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use quorate_common::fs::sync_directory;

use crate::error::Error;

/// A file that is being written. Dropping it deletes what is incomplete.
pub(crate) struct DataFile {
    path: PathBuf,
    file: File,
    size: u64,
    checksum: u32,
}

impl DataFile {
    pub(crate) fn create(path: PathBuf) -> Result<Self, Error> {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(true).mode(0o600).open(draft(&path));
        let file = file.map_err(|error| Error::file("write", &path, error))?;
        Ok(Self { file, path, size: 0, checksum: 0 })
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.size += bytes.len() as u64;
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        self.file.write_all(bytes).map_err(|error| Error::file("write", &self.path, error))
    }

    /// Returns the size and CRC-32C of the bytes written so far.
    pub(crate) fn digest(&self) -> (u64, u32) {
        (self.size, self.checksum)
    }

    /// Makes the file durable under its final name.
    pub(crate) fn finish(self) -> Result<(), Error> {
        (self.file.sync_all())
            .and_then(|()| fs::rename(draft(&self.path), &self.path))
            .and_then(|()| self.path.parent().map_or(Ok(()), sync_directory))
            .map_err(|error| Error::file("write", &self.path, error))
    }
}

impl Drop for DataFile {
    fn drop(&mut self) {
        // It is gone after `finish`. Otherwise the error that led here is the one to report.
        let _ = fs::remove_file(draft(&self.path));
    }
}

fn draft(path: &Path) -> PathBuf {
    path.with_extension("part")
}
