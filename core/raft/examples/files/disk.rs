//! A node's stable storage: one file with a JSON value per line.
//!
//! The first line is a whole [`MemoryStorage`], and each further line is a write. Storing a
//! snapshot replaces the file atomically, which also drops compacted entries. A production format
//! would add checksums.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use quorate_raft::{Membership, MemoryStorage, Write};
use serde::Serialize;

pub(crate) struct Disk {
    path: PathBuf,
    file: File,
    storage: MemoryStorage,
}

impl Disk {
    /// Reads the file, or creates it for a new node.
    pub(crate) fn open(path: PathBuf, bootstrap: Membership) -> io::Result<Self> {
        let storage = match fs::read(&path) {
            Ok(bytes) => replay(&bytes)?,
            Err(error) if error.kind() == ErrorKind::NotFound => MemoryStorage::new(bootstrap),
            Err(error) => return Err(error),
        };
        Ok(Self { file: replace(&path, &storage)?, path, storage })
    }

    pub(crate) fn storage(&self) -> &MemoryStorage {
        &self.storage
    }

    pub(crate) fn persist(&mut self, write: &Write) -> io::Result<()> {
        self.storage.persist(write);
        append(&mut self.file, write)
    }

    /// Makes any other change durable.
    pub(crate) fn update(&mut self, change: impl FnOnce(&mut MemoryStorage)) -> io::Result<()> {
        change(&mut self.storage);
        self.file = replace(&self.path, &self.storage)?;
        Ok(())
    }
}

fn replay(bytes: &[u8]) -> io::Result<MemoryStorage> {
    let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let mut storage: MemoryStorage = serde_json::from_slice(lines.next().unwrap_or_default())?;
    // A crash can leave an incomplete last line. That write was never confirmed to Raft.
    for line in lines.filter(|line| line.ends_with(b"\n")) {
        storage.persist(&serde_json::from_slice(line)?);
    }
    Ok(storage)
}

fn append(file: &mut File, value: &impl Serialize) -> io::Result<()> {
    file.write_all((serde_json::to_string(value)? + "\n").as_bytes())?;
    file.sync_all()
}

fn replace(path: &Path, storage: &MemoryStorage) -> io::Result<File> {
    let draft = path.with_extension("tmp");
    let mut file = File::create(&draft)?;
    append(&mut file, storage)?;
    fs::rename(draft, path)?;
    File::open(path.with_file_name("."))?.sync_all()?; // Makes the rename durable.
    Ok(file)
}
