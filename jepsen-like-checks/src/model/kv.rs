//! The sequential specification of the key-value store, with its history (etcd's MVCC).
//!
//! A store is a list of revisions. It begins at revision 1 with no keys, and each request that
//! changes something makes the next one; nothing is ever overwritten:
//!
//! ```text
//! revision       1    2        3        4          5        6
//! request             put a    put a    delete a   put b    put a
//! a                   c2 m2 v1 c2 m3 v2 -          -        c6 m6 v1
//! b                                                c5 m5 v1 c5 m5 v1
//! ```
//!
//! c is the create revision, m the mod revision, v the version, and "-" a tombstone. A delete that
//! finds no key creates no revision. Neither does a compaction, after which reads below the compact
//! revision fail.
//!
//! The state also tracks which leases exist, but not their deadlines. A lease may expire at any
//! point ([`State::end_lease`]), and the lease checker verifies the timing.
//!
//! Invariants:
//! - A step increments the revision if and only if it changes a key.
//! - No key has a version above the state's revision.
//! - States with the same digest have the same key history, leases and compactions, except with a
//!   probability of 2^-64 among 2^32 states.
//! - A key is attached only to a lease that exists.

use std::ops::Bound;
use std::sync::Arc;

// Persistent, because a search keeps many states that differ in a few keys.
use rpds::RedBlackTreeMapSync as Map;

use super::digest;
pub use super::error::RejectReason;
use crate::history::{
    ByteString, CompactRequest, CompactResponse, DeleteRangeRequest, DeleteRangeResponse,
    EventKind, KeyRange, KeyValue, Lease, PutRequest, PutResponse, RangeRequest, RangeResponse,
    Request, Response, Revision, TxnResponse, WatchEvent,
};

/// The longest time to live that a lease may be granted, in seconds (LE-2).
pub const MAX_TTL: i64 = 9_000_000_000;

/// A key-value, or `None` for a tombstone.
type Version = Option<Arc<KeyValue>>;

/// The state of a store, including its entire history. Cheap to clone.
#[derive(Clone, Debug)]
pub struct State {
    revision: Revision,
    keys: Map<ByteString, Map<Revision, Version>>,
    /// The TTL of each lease in seconds, or `None` once it is removed.
    pub(super) leases: Map<Lease, Option<i64>>,
    /// For each revision at which the store was compacted, the compact revision from then on.
    compactions: Map<Revision, Revision>,
    /// The changes of the current revision, in order. A key may have several.
    changed: Arc<Vec<(ByteString, Version)>>,
    /// Digest of the changes of keys, in order.
    ordered_digest: u128,
    /// Digest of the leases that are alive and of the compactions, in any order.
    pub(super) unordered_digest: u128,
}

impl Default for State {
    fn default() -> Self {
        Self {
            revision: Revision(1),
            keys: Map::default(),
            leases: Map::default(),
            compactions: Map::default(),
            changed: Arc::default(),
            ordered_digest: digest::START,
            unordered_digest: 0,
        }
    }
}

impl State {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the current revision.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns a fingerprint of the state and its history.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.ordered_digest ^ self.unordered_digest
    }

    /// Returns the oldest readable revision, if there has been a compaction.
    #[must_use]
    pub fn compact_revision(&self) -> Option<Revision> {
        value_at(&self.compactions, self.revision).copied()
    }

    /// Executes a request, and returns the new state and the response. A grant without an ID gets
    /// the lowest ID that was never granted.
    ///
    /// # Errors
    /// Returns the error with which a store must reject the request.
    pub fn step(&self, request: &Request) -> Result<(Self, Response), RejectReason> {
        match request {
            Request::Put(put) => {
                check_put(put)?;
                self.admit(put)?;
                let mut after = self.clone();
                let response = after.put(self.next_revision(), put);
                Ok((after, Response::Put(response)))
            }
            Request::Range(range) => Ok((self.clone(), Response::Range(self.now().range(range)?))),
            Request::DeleteRange(delete) => {
                check_key(&delete.key)?;
                let mut after = self.clone();
                let response = after.delete_range(self.next_revision(), delete);
                Ok((after, Response::DeleteRange(response)))
            }
            Request::Txn(txn) => {
                let (after, response) = self.txn(txn)?;
                Ok((after, Response::Txn(response)))
            }
            Request::Compact(compact) => {
                let (after, response) = self.compact(compact)?;
                Ok((after, Response::Compact(response)))
            }
            Request::LeaseGrant(grant) => {
                let (after, response) = self.grant(grant)?;
                Ok((after, Response::LeaseGrant(response)))
            }
            Request::LeaseRevoke(revoke) => {
                let (after, response) = self.revoke(revoke)?;
                Ok((after, Response::LeaseRevoke(response)))
            }
            Request::LeaseKeepAlive(keep) => {
                Ok((self.clone(), Response::LeaseKeepAlive(self.keep_alive(keep))))
            }
            Request::LeaseTimeToLive(query) => {
                Ok((self.clone(), Response::LeaseTimeToLive(self.time_to_live(query))))
            }
            Request::LeaseLeases(_) => {
                Ok((self.clone(), Response::LeaseLeases(self.lease_leases())))
            }
        }
    }

    /// Executes a serializable read on a member that has applied up to the given revision. Returns
    /// `None` if the request is not a read, or that revision does not exist.
    ///
    /// # Errors
    /// Returns the error with which that member must reject the request.
    pub fn read_as_of(
        &self,
        applied: Revision,
        request: &Request,
    ) -> Option<Result<Response, RejectReason>> {
        if applied < Revision(1) || applied > self.revision {
            return None;
        }
        match request {
            Request::Range(range) => Some(self.as_of(applied).range(range).map(Response::Range)),
            Request::Txn(txn) if txn.is_read_only() => {
                let read = self.as_of(applied).read_only(txn);
                Some(read.map(|(succeeded, responses)| {
                    Response::Txn(TxnResponse { revision: applied, succeeded, responses })
                }))
            }
            Request::Txn(_)
            | Request::Put(_)
            | Request::DeleteRange(_)
            | Request::Compact(_)
            | Request::LeaseGrant(_)
            | Request::LeaseRevoke(_)
            | Request::LeaseKeepAlive(_)
            | Request::LeaseTimeToLive(_)
            | Request::LeaseLeases(_) => None,
        }
    }

    /// Whether `reason` is a valid error for the request. If several errors apply, a store may
    /// return any of them.
    #[must_use]
    pub fn rejects(&self, request: &Request, reason: RejectReason) -> bool {
        match (request, reason) {
            (Request::Put(put), RejectReason::KeyNotFound) => {
                let needs_key = put.ignore_value || put.ignore_lease;
                needs_key && self.kv_at(&put.key, self.revision).is_none()
            }
            (request, reason) => self.step(request).is_err_and(|error| error == reason),
        }
    }

    /// Returns a view of the current revision.
    pub(super) fn now(&self) -> View<'_> {
        View { state: self, at: self.revision, compact_revision: self.compact_revision() }
    }

    /// Returns the view of a member that has applied up to a revision. Compactions create no
    /// revision, so it may not have applied those at that revision yet.
    fn as_of(&self, applied: Revision) -> View<'_> {
        let compact_revision = value_at(&self.compactions, Revision(applied.0 - 1)).copied();
        View { state: self, at: applied, compact_revision }
    }

    pub(super) fn next_revision(&self) -> Revision {
        Revision(self.revision.0 + 1)
    }

    /// Checks that a put is valid in the current state.
    pub(super) fn admit(&self, put: &PutRequest) -> Result<(), RejectReason> {
        if put.lease.is_some_and(|lease| !self.is_alive(lease)) {
            return Err(RejectReason::LeaseNotFound);
        }
        let needs_key = put.ignore_value || put.ignore_lease;
        if needs_key && self.kv_at(&put.key, self.revision).is_none() {
            return Err(RejectReason::KeyNotFound);
        }
        Ok(())
    }

    /// Applies a put at a revision: the next one, or that of the transaction that it is part of.
    pub(super) fn put(&mut self, revision: Revision, request: &PutRequest) -> PutResponse {
        let before = self.kv_at(&request.key, self.revision);
        let kept = |keep| before.filter(|_| keep);
        let after = KeyValue {
            key: request.key.clone(),
            value: kept(request.ignore_value)
                .map_or_else(|| request.value.clone(), |kv| kv.value.clone()),
            create_revision: before.map_or(revision, |kv| kv.create_revision),
            mod_revision: revision,
            version: before.map_or(0, |kv| kv.version) + 1,
            lease: kept(request.ignore_lease).map_or(request.lease, |kv| kv.lease),
        };
        let prev_kv = before.filter(|_| request.prev_kv).cloned();
        self.change(revision, &request.key, Some(after));
        PutResponse { revision, prev_kv }
    }

    /// Applies a delete, at `revision` if it removes any key.
    pub(super) fn delete_range(
        &mut self,
        revision: Revision,
        request: &DeleteRangeRequest,
    ) -> DeleteRangeResponse {
        let found = self.kvs_at(request.keys(), self.revision);
        let prev_kvs = found.iter().filter(|_| request.prev_kv).map(|&kv| kv.clone()).collect();
        let keys: Vec<ByteString> = found.iter().map(|kv| kv.key.clone()).collect();
        keys.iter().for_each(|key| self.change(revision, key, None));
        DeleteRangeResponse { revision: self.revision, deleted: int(keys.len()), prev_kvs }
    }

    fn compact(&self, request: &CompactRequest) -> Result<(Self, CompactResponse), RejectReason> {
        let CompactRequest { revision: compact_revision, .. } = *request;
        if compact_revision < Revision(0)
            || self.compact_revision().is_some_and(|old| compact_revision <= old)
        {
            return Err(RejectReason::Compacted);
        }
        if compact_revision > self.revision {
            return Err(RejectReason::FutureRevision);
        }
        let mut after = self.clone();
        let digest_of =
            |compact_revision: Revision| digest::of(&[1, self.revision.0, compact_revision.0]);
        let replaced = self.compactions.get(&self.revision).copied().map_or(0, digest_of);
        after.unordered_digest ^= replaced ^ digest_of(compact_revision);
        after.compactions.insert_mut(self.revision, compact_revision);
        Ok((after, CompactResponse { revision: self.revision }))
    }

    /// Returns the key-values in a range at revision `at`, in key order.
    pub(super) fn kvs_at(&self, range: KeyRange<'_>, at: Revision) -> Vec<&KeyValue> {
        self.keys
            .range::<[u8], _>((Bound::Included(range.first()), Bound::Unbounded))
            .take_while(|(key, _)| !range.ends_before(key))
            .filter_map(|(_, versions)| value_at(versions, at)?.as_deref())
            .collect()
    }

    fn kv_at(&self, key: &ByteString, at: Revision) -> Option<&KeyValue> {
        value_at(self.keys.get(key)?, at)?.as_deref()
    }

    /// Adds a version of a key.
    pub(super) fn change(
        &mut self,
        revision: Revision,
        key: &ByteString,
        version: Option<KeyValue>,
    ) {
        assert!(
            self.revision <= revision && revision.0 <= self.revision.0 + 1,
            "{revision:?} is neither the current nor the next revision"
        );
        self.ordered_digest = digest::change(self.ordered_digest, revision, key, version.as_ref());
        let version = version.map(Arc::new);
        if revision > self.revision {
            (self.revision, self.changed) = (revision, Arc::default());
        }
        Arc::make_mut(&mut self.changed).push((key.clone(), version.clone()));
        if let Some(versions) = self.keys.get_mut(key) {
            versions.insert_mut(revision, version);
        } else {
            let mut versions = Map::default();
            versions.insert_mut(revision, version);
            self.keys.insert_mut(key.clone(), versions);
        }
    }

    /// Returns the watch events of the current revision, in order.
    #[must_use]
    pub fn events(&self) -> Vec<WatchEvent> {
        let event = |(key, version): &(ByteString, Version)| {
            let prev_kv = self.kv_at(key, Revision(self.revision.0 - 1)).cloned();
            match version.as_deref() {
                Some(pair) => {
                    let prev_kv = prev_kv.filter(|_| pair.version > 1);
                    WatchEvent { kind: EventKind::Put, kv: pair.clone(), prev_kv }
                }
                None => {
                    let (key, mod_revision) = (key.clone(), self.revision);
                    let kv = KeyValue { key, mod_revision, ..KeyValue::default() };
                    WatchEvent { kind: EventKind::Delete, kv, prev_kv }
                }
            }
        };
        self.changed.iter().map(event).collect()
    }
}

/// The state at a revision, as one member sees it.
#[derive(Clone, Copy)]
pub(super) struct View<'s> {
    pub(super) state: &'s State,
    pub(super) at: Revision,
    compact_revision: Option<Revision>,
}

impl View<'_> {
    /// Checks that a range request has a key and a readable revision.
    pub(super) fn admit(&self, request: &RangeRequest) -> Result<(), RejectReason> {
        check_key(&request.key)?;
        let at = request.revision.unwrap_or(self.at);
        if at > self.at {
            return Err(RejectReason::FutureRevision);
        }
        match self.compact_revision {
            Some(compact_revision) if at < compact_revision => Err(RejectReason::Compacted),
            Some(_) | None => Ok(()),
        }
    }

    pub(super) fn range(&self, request: &RangeRequest) -> Result<RangeResponse, RejectReason> {
        self.admit(request)?;
        let found = self.state.kvs_at(request.keys(), request.revision.unwrap_or(self.at));
        let count = int(found.len());
        let matching = found.iter().filter(|kv| {
            !request.count_only && request.admits(kv.create_revision, kv.mod_revision)
        });
        let max = request
            .limit
            .map_or(usize::MAX, |limit| usize::try_from(limit.get()).unwrap_or(usize::MAX));
        let mut kvs: Vec<KeyValue> =
            matching.map(|kv| to_returned(kv, request.keys_only)).collect();
        let more = kvs.len() > max;
        kvs.truncate(max);
        Ok(RangeResponse { revision: self.at, kvs, more, count })
    }
}

/// Validates a put independently of the state.
pub(super) fn check_put(put: &PutRequest) -> Result<(), RejectReason> {
    check_key(&put.key)?;
    if put.ignore_value && !put.value.is_empty() {
        return Err(RejectReason::ValueProvided);
    }
    if put.ignore_lease && put.lease.is_some() {
        return Err(RejectReason::LeaseProvided);
    }
    Ok(())
}

pub(super) fn check_key(key: &[u8]) -> Result<(), RejectReason> {
    if key.is_empty() { Err(RejectReason::EmptyKey) } else { Ok(()) }
}

/// Copies a key-value for a range response.
fn to_returned(kv: &KeyValue, keys_only: bool) -> KeyValue {
    let mut returned = kv.clone();
    if keys_only {
        returned.value = ByteString::default();
    }
    returned
}

pub(super) fn int(size: usize) -> i64 {
    i64::try_from(size).unwrap_or(i64::MAX)
}

/// Returns the latest value at or before a revision.
fn value_at<V>(versions: &Map<Revision, V>, revision: Revision) -> Option<&V> {
    versions.range(..=revision).next_back().map(|(_, value)| value)
}
