//! Reads values from a backup on demand, so that a restore holds only the key index.

use alloc::format;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::{Database, KEY_BUCKET, KEY_LEN, ReadAt, record_key, restore};
use crate::store::{Archive, Damage, Revision, pair_at};

/// A read returns no further record after this many bytes.
const MAX_BYTES: usize = 1 << 20;

/// Serves a restored store's values from the validated backup file.
pub(crate) struct BackupValues<F> {
    pub database: Database<F>,
    pub revision: i64,
    pub abort: fn(Damage) -> !,
}

impl<F: ReadAt> BackupValues<F> {
    fn records(&self, from: Revision, max: usize) -> Result<Vec<(Revision, Bytes)>, Damage> {
        let mut pairs = restore::required_bucket(&self.database, KEY_BUCKET)?;
        pairs.seek(&record_key(from.main, from.sub)[..KEY_LEN])?;
        let (mut found, mut bytes) = (Vec::new(), 0);
        while found.len() < max
            && bytes < MAX_BYTES
            && let Some(pair) = pairs.next_pair()?
        {
            if let Some(at) = pair_at(&restore::to_row_key(&pair.key)).filter(|at| *at >= from) {
                bytes += pair.value.len();
                found.push((at, pair.value));
            }
        }
        Ok(found)
    }
}

impl<F: ReadAt + Send + Sync> Archive for BackupValues<F> {
    /// Returns the last persisted revision.
    fn written(&self) -> i64 {
        self.revision
    }

    fn read(&self, from: Revision, max: usize) -> Vec<(Revision, Bytes)> {
        self.records(from, max).unwrap_or_else(|error| {
            (self.abort)(Damage::table(format!("the backup became unreadable: {error}")))
        })
    }

    /// Aborts because a record is missing.
    fn lost(&self, at: Revision) -> ! {
        (self.abort)(Damage::table(format!(
            "the backup has changed, or its index is corrupted: cannot find revision {at}"
        )))
    }
}

impl<F> fmt::Debug for BackupValues<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BackupValues(up to {})", self.revision)
    }
}
