//! Computes HashKV, which clients use to compare members (KV-32), in bounded steps.
//!
//! ```text
//!   CRC-32C over  "key"  then, in revision order, every included record:
//!       main (8) '_' sub (8) ['t']   the record as it is stored        (etcd's own bytes, KV-33)
//!
//!   above the compact revision           included, up to the requested revision
//!   at or below it                       included if it is live at the requested revision
//!   a tombstone at the compact revision  excluded: some versions of etcd keep it, some do not
//! ```
//!
//! If no key is live at the requested revision, etcd hashes whatever compaction has not yet
//! removed. Quorate hashes the records that survive compaction, so that members always agree.
//!
//! Invariants:
//! - Members with the same revision and compact revision have equal hashes, regardless of the
//!   progress of removal.
//!
//! The internal hash of the whole state is in `digest.rs`.

use alloc::vec::Vec;

use super::history::History;
use super::pins::Pin;
use super::record::Kind;
use super::{BYTES_PER_CHANGE, KeySpace, Revision, Stored, Values, Window, crc};
use crate::api::RequestError;

/// The name of etcd's key bucket.
const TABLE: &[u8] = b"key";
const BUFFER_SIZE: usize = 4096;

/// The result of one hashing step.
#[derive(Debug)]
pub enum HashStep {
    /// The hash.
    Done(KvHash),
    /// There is more to hash: pass this to the next call.
    More(HashCursor),
}

/// A keyspace hash and the revisions that it covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KvHash {
    /// The CRC-32C.
    pub hash: u32,
    /// The revision up to which records were hashed.
    pub revision: i64,
    /// The compact revision when hashing began, in the wire format: -1 if there was none.
    pub compacted: i64,
    /// The current revision when hashing began.
    pub current: i64,
}

/// The progress of a hash computation.
#[derive(Debug)]
pub struct HashCursor {
    window: Window,
    at: i64,
    next: Revision,
    hash: Hasher,
    /// The hash to use if no key is live at the revision. Dropped when a live key is found.
    hash_if_empty: Option<Hasher>,
    /// Whether to include compacted records that are still stored.
    everything: bool,
    pin: Option<Pin>,
}

/// A buffered CRC-32C, which is several times faster than hashing short records one by one.
#[derive(Clone, Debug)]
struct Hasher {
    hash: u32,
    buffer: Vec<u8>,
}

impl KeySpace {
    /// Starts or resumes a hash up to `revision`, where 0 means the current one. Visits at most
    /// `budget` records and about `budget` KiB.
    pub(crate) fn hash(
        &self,
        revision: i64,
        cursor: Option<HashCursor>,
        budget: usize,
        values: &mut Values,
    ) -> Result<HashStep, RequestError> {
        assert!(budget > 0, "a step needs a budget");
        let cursor = match cursor {
            Some(cursor) => cursor,
            None => self.begin_hash(revision)?,
        };
        self.continue_hash(cursor, budget, Some(values))
    }

    /// Hashes every stored record, compacted or not.
    pub(crate) fn hash_stored(
        &self,
        cursor: Option<HashCursor>,
        budget: usize,
        values: &mut Values,
    ) -> Result<HashStep, RequestError> {
        assert!(budget > 0, "a step needs a budget");
        let cursor = match cursor {
            Some(cursor) => cursor,
            None => HashCursor { everything: true, ..self.begin_hash(0)? },
        };
        self.continue_hash(cursor, budget, Some(values))
    }

    /// Hashes evicted records by the CRCs in their stubs. With `values`, it first verifies that the
    /// backend's records have those CRCs.
    pub(super) fn continue_hash(
        &self,
        mut cursor: HashCursor,
        budget: usize,
        mut values: Option<&mut Values>,
    ) -> Result<HashStep, RequestError> {
        // Unlike a range read, a hash needs all history since its initial compact revision.
        if !self.removal.keeps(cursor.window.compacted()) {
            return Err(RequestError::Compacted); // The store was replaced between two steps.
        }
        let loads = values.is_some();
        let cost = |stored: &Stored| match stored {
            Stored::Archived(_) if !loads => 1,
            Stored::Archived(_) | Stored::Held(_) => 1 + stored.len() / BYTES_PER_CHANGE,
        };
        if let Some(values) = &mut values
            && self.verify_from(cursor.next, budget, cost, values).is_pending()
        {
            return Ok(HashStep::More(cursor));
        }
        let mut spent = 0;
        for (at, stored) in self.records.since(cursor.next) {
            if spent >= budget {
                return Ok(HashStep::More(HashCursor { next: at, ..cursor }));
            }
            if at.main > cursor.at {
                return Ok(HashStep::Done(cursor.finish()));
            }
            self.add(at, stored, &mut cursor);
            spent += cost(stored);
        }
        Ok(HashStep::Done(cursor.finish()))
    }

    pub(super) fn begin_hash(&self, revision: i64) -> Result<HashCursor, RequestError> {
        let window = self.window();
        // As in etcd, a negative revision is valid and covers no records.
        let at = if revision > 0 { window.pick(revision)? } else { revision };
        let at = if at == 0 { window.newest } else { at };
        let (hash, next) = (Hasher::new(), Revision { main: 0, sub: 0 });
        let has_keys = at == self.revision && self.keys() > 0;
        let hash_if_empty = (!has_keys).then(|| hash.clone());
        let (everything, pin) = (false, Some(self.pin()));
        Ok(HashCursor { window, at, next, hash, hash_if_empty, everything, pin })
    }

    fn add(&self, at: Revision, record: &Stored, cursor: &mut HashCursor) {
        let add = |hash: &mut Hasher| hash.add(at, record);
        if cursor.everything {
            cursor.hash_if_empty = None;
            return add(&mut cursor.hash);
        }
        let compacted = cursor.window.compacted();
        let below = at.main <= compacted;
        if at.main == compacted && record.kind() == Kind::Tombstone {
            return;
        }
        if !below && cursor.hash_if_empty.is_none() {
            return add(&mut cursor.hash);
        }
        let history = self.index.get(record.key());
        let exists_at = |when| history.and_then(|history: &History| history.at(when)) == Some(at);
        let counts = exists_at(cursor.at);
        if !below || counts {
            add(&mut cursor.hash);
        }
        if counts {
            cursor.hash_if_empty = None;
        } else if let Some(hash) = &mut cursor.hash_if_empty
            && (!below || exists_at(compacted))
        {
            add(hash);
        }
    }
}

impl HashCursor {
    /// Lets removal proceed. The next step then fails if removal has begun.
    pub(super) fn unpinned(mut self) -> Self {
        self.pin.take();
        self
    }

    fn finish(self) -> KvHash {
        KvHash {
            hash: self.hash_if_empty.unwrap_or(self.hash).finish(),
            revision: self.at,
            compacted: self.window.compacted(),
            current: self.window.newest,
        }
    }
}

impl Hasher {
    fn new() -> Self {
        Self { hash: crc32c::crc32c(TABLE), buffer: Vec::new() }
    }

    fn add(&mut self, at: Revision, record: &Stored) {
        let mut key = [b'_'; 18];
        key[..8].copy_from_slice(&at.main.to_be_bytes());
        key[9..17].copy_from_slice(&u64::from(at.sub).to_be_bytes());
        key[17] = b't';
        let len = match record.kind() {
            Kind::Put => 17,
            Kind::Tombstone => 18,
        };
        self.buffer.extend_from_slice(&key[..len]);
        let record = match record {
            Stored::Held(record) => record.as_ref(),
            Stored::Archived(stub) => {
                self.flush();
                self.hash = crc::combine(self.hash, stub.crc, stub.len());
                return;
            }
        };
        if self.buffer.len() + record.len() < BUFFER_SIZE {
            self.buffer.extend_from_slice(record);
        } else {
            self.flush();
            self.hash = crc32c::crc32c_append(self.hash, record);
        }
    }

    fn flush(&mut self) {
        self.hash = crc32c::crc32c_append(self.hash, &self.buffer);
        self.buffer.clear();
    }

    fn finish(mut self) -> u32 {
        self.flush();
        self.hash
    }
}
