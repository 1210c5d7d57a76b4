//! etcd's database file, `member/snap/db`.

use std::fs::File;
use std::os::unix::fs::FileExt;

use bytes::Bytes;
use quorate_core::store::ReadAt;

/// An open database file.
pub struct DatabaseFile(pub File);

impl ReadAt for DatabaseFile {
    fn size(&self) -> u64 {
        self.0.metadata().map_or(0, |metadata| metadata.len())
    }

    fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, String> {
        let mut bytes = vec![0; length];
        self.0.read_exact_at(&mut bytes, offset).map_err(|error| error.to_string())?;
        Ok(bytes.into())
    }
}
