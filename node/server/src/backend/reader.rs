//! Reads the tables of one fjall keyspace in place, without opening the database.
//!
//! fjall has no read-only mode: opening a database truncates journals and deletes files. This reader
//! uses lsm-tree, the layer below fjall, on the tables that the manifest lists. It never writes or
//! lists a directory, so it works on a read-only file system and does not see stray files.

use std::path::Path;
use std::sync::Arc;

use lsm_tree::merge::Merger;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::{Cache, Checksum, DescriptorTable, Slice, Table};

use super::check::{ListedTable, Run};
use super::error::StorageError;

/// Small, because a scan reads each block once.
const CACHE: u64 = 256 << 10;

/// The tables of a keyspace, open for reading.
pub(crate) struct TableReader {
    runs: Vec<Vec<Table>>,
}

impl TableReader {
    /// Opens the tables that the manifest of the directory `keyspace` lists.
    pub(crate) fn open(keyspace: &Path, runs: &[Run]) -> Result<Self, StorageError> {
        let cache = Arc::new(Cache::with_capacity_bytes(CACHE));
        let files = Arc::new(DescriptorTable::new(super::cached_tables()));
        let open = |table: &ListedTable| {
            let (tree_id, pin_filter, pin_index) = (0, false, false);
            Table::recover(
                table.path(keyspace),
                Checksum::from_raw(table.checksum),
                table.sequence_offset,
                tree_id,
                Arc::clone(&cache),
                Some(Arc::clone(&files)),
                pin_filter,
                pin_index,
            )
        };
        let runs = runs.iter().map(|run| run.iter().map(open).collect());
        Ok(Self { runs: runs.collect::<Result<_, _>>().map_err(fjall::Error::from)? })
    }

    /// Returns the highest sequence number in any table.
    pub(crate) fn last_batch(&self) -> Option<u64> {
        self.runs.iter().flatten().map(Table::get_highest_seqno).max()
    }

    /// Returns the total size of the tables.
    pub(crate) fn bytes(&self) -> u64 {
        self.runs.iter().flatten().map(|table| table.metadata.file_size).sum()
    }

    /// Returns the current rows in `from..=to`, in key order.
    pub(crate) fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl Iterator<Item = Result<(Slice, Slice), StorageError>> + use<'_> {
        let runs = self.runs.iter().map(|run| {
            let bounds = Slice::from(from)..=Slice::from(to);
            let first = run.partition_point(|table| **table.metadata.key_range.max() < *from);
            run[first..].iter().flat_map(move |table| table.range(bounds.clone()))
        });
        MvccStream::new(Merger::new(runs.collect())).filter_map(|row| match row {
            Ok(row) if row.is_tombstone() => None,
            Ok(row) => Some(Ok((row.key.user_key, row.value))),
            Err(error) => Some(Err(fjall::Error::from(error).into())),
        })
    }
}
