//! etcd's database file, `member/snap/db`.
//!
//! bbolt reuses the pages that a transaction replaces, so a slow reader of a running etcd would find
//! them overwritten. Apart from a compaction, etcd only changes the small buckets and appends to the
//! `key` bucket. Copying those few pages first gives a consistent view.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use bytes::Bytes;
use quorate_core::store::{Damage, Database, ReadAt};

use crate::shared_file::SharedFile;

/// An open database file.
pub struct DatabaseFile {
    file: SharedFile,
    /// The copied pages, by offset and length.
    pinned: RefCell<BTreeMap<(u64, usize), Bytes>>,
    is_pinning: Cell<bool>,
}

impl DatabaseFile {
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self {
            file: SharedFile::open(path)?,
            pinned: RefCell::default(),
            is_pinning: Cell::new(true),
        })
    }

    /// Opens the database, and copies the pages that a running etcd would replace.
    pub fn pin(&self) -> Result<Database<&Self>, Damage> {
        let database = Database::open(self)?;
        for bucket in database.buckets()? {
            let mut pairs = database.pairs(&bucket)?;
            if bucket.key == "key" {
                pairs.last()?;
            } else {
                while pairs.next_pair()?.is_some() {}
            }
        }
        self.is_pinning.set(false);
        Ok(database)
    }
}

impl ReadAt for &DatabaseFile {
    fn size(&self) -> u64 {
        self.file.size()
    }

    fn read_at(&self, offset: u64, length: usize) -> Result<Bytes, String> {
        if let Some(bytes) = self.pinned.borrow().get(&(offset, length)) {
            return Ok(bytes.clone());
        }
        let bytes = self.file.read_at(offset, length)?;
        if self.is_pinning.get() {
            self.pinned.borrow_mut().insert((offset, length), bytes.clone());
        }
        Ok(bytes)
    }
}
