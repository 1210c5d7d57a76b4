//! Computes the output of `snapshot status`, with the same hash as etcd.
//!
//! It visits every page, so it also detects a corrupt file.

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;

use super::KEY_BUCKET;
use super::database::{Database, ReadAt};
use crate::store::Damage;
use crate::store::mvcc::View;

/// A summary of a backup's database.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Summary {
    /// CRC-32C over the names of the buckets, and all keys and values.
    pub hash: u32,
    /// The newest revision of a key.
    pub revision: i64,
    /// The number of live keys.
    pub keys: usize,
    /// The database size in bytes.
    pub size: u64,
    /// The schema version, which is empty for etcd 3.4 and earlier.
    ///
    /// Difference from etcd: etcdutl also leaves it empty for 3.5, which has no field for it.
    pub version: String,
}

impl Summary {
    /// Reads a whole database.
    pub fn read<F: ReadAt>(database: &Database<F>) -> Result<Self, Damage> {
        let (mut hash, mut revision, mut version) = (0, 0, String::new());
        let mut keys: BTreeSet<Box<[u8]>> = BTreeSet::new();
        for bucket in database.buckets()? {
            hash = crc32c::crc32c_append(hash, &bucket.key);
            let mut pairs = database.pairs(&bucket)?;
            while let Some(pair) = pairs.next_pair()? {
                hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &pair.key), &pair.value);
                if bucket.key == KEY_BUCKET {
                    revision = pair.key.first_chunk().map_or(0, |main| i64::from_be_bytes(*main));
                    track_key(&pair.key, &pair.value, &mut keys)?;
                } else if bucket.key == "meta" && pair.key == "storageVersion" {
                    version = String::from_utf8_lossy(&pair.value).into_owned();
                } else if bucket.key == "meta" && pair.key == "term" && version.is_empty() {
                    // etcd also uses this key to distinguish 3.5 from older databases.
                    version = "3.5.0".into();
                }
            }
        }
        Ok(Self { hash, revision, keys: keys.len(), size: database.size(), version })
    }
}

/// Updates the set of live keys with a record.
fn track_key(revision: &[u8], record: &[u8], keys: &mut BTreeSet<Box<[u8]>>) -> Result<(), Damage> {
    if record.is_empty() {
        return Ok(()); // It only raises the revision.
    }
    let invalid =
        || Damage::table(format!("revision \"{}\" is not a valid record", revision.escape_ascii()));
    let view = View::parse(record).ok_or_else(invalid)?;
    if revision.ends_with(b"t") && revision.len() == super::KEY_LEN + 1 {
        keys.remove(view.key);
    } else if !keys.contains(view.key) {
        keys.insert(view.key.into());
    }
    Ok(())
}
