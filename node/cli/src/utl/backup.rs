//! A backup file: a database followed by its SHA-256 checksum.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::Bytes;
use quorate_client::failure::Failure;
use quorate_core::store::ReadAt;

use super::failed;

/// A database's size is a multiple of this, so the file size reveals whether a checksum follows.
const DATABASE_ALIGNMENT: u64 = 512;
const HASH_CHUNK_BYTES: usize = 1 << 20;

/// An open backup file.
#[derive(Debug)]
pub(crate) struct BackupFile {
    file: File,
    size: u64,
}

impl BackupFile {
    /// Opens a backup, which must be a regular file.
    pub(crate) fn open(path: &Path) -> Result<Self, Failure> {
        let open_error =
            |reason: &dyn std::fmt::Display| failed(format!("open {}: {reason}", path.display()));
        let file = File::open(path).map_err(|error| open_error(&error))?;
        if file.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(open_error(
                &"not a regular file; expected a backup written by `snapshot save`",
            ));
        }
        Self::new(file).map_err(|error| open_error(&error))
    }

    /// Wraps an open file.
    pub(crate) fn new(file: File) -> io::Result<Self> {
        let size = file.metadata()?.len();
        Ok(Self { file, size })
    }

    /// Verifies the checksum, if the file has one.
    pub(crate) fn verify_checksum_if_present(&self) -> Result<(), Failure> {
        if self.size % DATABASE_ALIGNMENT == SHA256_OUTPUT_LEN as u64 {
            self.verify_checksum()
        } else {
            Ok(())
        }
    }

    /// Verifies the checksum, and fails if there is none.
    pub(crate) fn verify_checksum(&self) -> Result<(), Failure> {
        let Some(end) = self
            .size
            .checked_sub(SHA256_OUTPUT_LEN as u64)
            .filter(|it| it % DATABASE_ALIGNMENT == 0)
        else {
            return Err(failed(
                "snapshot missing hash but --skip-hash-check=false: the file is truncated, or is \
                 a database copied from a data directory, which requires --skip-hash-check",
            ));
        };
        let (mut sum, mut at) = (Context::new(&SHA256), 0);
        while at < end {
            let length =
                usize::try_from(end - at).unwrap_or(HASH_CHUNK_BYTES).min(HASH_CHUNK_BYTES);
            sum.update(&self.read_at(at, length).map_err(failed)?);
            at += length as u64;
        }
        let (expected, got) = (self.read_at(end, SHA256_OUTPUT_LEN).map_err(failed)?, sum.finish());
        if got.as_ref() != expected {
            let numbers =
                |bytes: &[u8]| bytes.iter().map(u8::to_string).collect::<Vec<_>>().join(" ");
            let (expected, got) = (numbers(&expected), numbers(got.as_ref()));
            return Err(failed(format!(
                "expected sha256 [{expected}], got [{got}]: the backup is corrupted"
            )));
        }
        Ok(())
    }
}

impl ReadAt for BackupFile {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, String> {
        let mut bytes = vec![0; length];
        let read = self.file.read_exact_at(&mut bytes, offset);
        read.map_err(|error| format!("cannot read the backup: {error}"))?;
        Ok(bytes.into())
    }
}
