//! Reads a received snapshot file, either sequentially or by record. The core's `Blocks` defines
//! the format.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use quorate_core::store::{Blocks, Loader, Reader, Revision, SnapshotFile, Store};
use quorate_core::types::{ClusterId, LogId};

use super::error::StorageError;
use super::history::{History, RECENT, Records, SMALL_CACHE, Source};
use crate::descriptors::retry;
use crate::shared_file::SharedFile;

/// Reads the parts of a snapshot file in order.
pub(crate) struct Parts {
    input: BufReader<File>,
    part: Vec<u8>,
}

impl Parts {
    pub(crate) fn open(file: &Path) -> io::Result<Self> {
        Ok(Self { input: BufReader::new(retry(|| File::open(file))?), part: Vec::new() })
    }

    /// Returns the next part, or `None` after the last. `blocks` supplies its length.
    pub(crate) fn next(&mut self, blocks: &Blocks) -> io::Result<Option<&[u8]>> {
        if blocks.is_done() {
            return Ok(None);
        }
        self.part.clear();
        self.part.resize(blocks.head_len(), 0);
        self.input.read_exact(&mut self.part)?;
        let len = blocks.part_len(&self.part).unwrap_or(self.part.len());
        // The length may be corrupt, so grow the buffer only as bytes arrive.
        let rest = len.saturating_sub(self.part.len()) as u64;
        self.input.by_ref().take(rest).read_to_end(&mut self.part)?;
        Ok(Some(&self.part))
    }
}

/// Loads the store from a snapshot file. Fails unless its last entry is `announced`.
pub(crate) fn read(
    cluster: ClusterId,
    file: &Path,
    announced: LogId,
) -> Result<Store, StorageError> {
    let mut reader = Reader::new(cluster, Loader::new().caching(RECENT, SMALL_CACHE));
    let mut parts = Parts::open(file)?;
    let read_error = |error: io::Error| match error.kind() {
        io::ErrorKind::UnexpectedEof => StorageError::corrupt("the file is truncated".to_owned()),
        _ => error.into(),
    };
    while let Some(part) = parts.next(reader.blocks()).map_err(read_error)? {
        reader.part(part)?;
    }
    let mut store = reader.finish(announced)?;
    attach(&mut store, file)?;
    Ok(store)
}

/// Makes the store that was loaded from `file` read its evicted values there.
pub(crate) fn attach(store: &mut Store, file: &Path) -> Result<Arc<History>, StorageError> {
    let source = SnapshotValues { file: retry(|| SharedFile::open(file))?, index: OnceLock::new() };
    Ok(History::attach(store, file, source))
}

struct SnapshotValues {
    file: SharedFile,
    /// Built by the first read, so that the installation does not wait for it.
    index: OnceLock<Result<SnapshotFile<SharedFile>, String>>,
}

impl Source for SnapshotValues {
    fn read(&self, from: Revision, max: usize) -> Result<Records, StorageError> {
        let index = self.index.get_or_init(|| SnapshotFile::open(self.file.clone()));
        let found = index.as_ref().map_err(String::clone).and_then(|file| file.read(from, max));
        found.map_err(StorageError::Failed)
    }
}
