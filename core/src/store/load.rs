//! Builds a store from its rows, and validates each of them.
//!
//! ```text
//!   in key order:  a (position)   k 2.0  k 3.0  k 3.1t ..   l  m  n  r  s  u  v  w  x
//!                       |             |
//!                what to expect    each must be consistent with those before it
//! ```
//! All store invariants are checked on the rows, so that corruption is reported at startup instead
//! of causing wrong responses later. Nothing here panics.
//!
//! The checks:
//! - Keys strictly increase, and the position row comes first.
//! - Above the compact revision, no revision is missing, and each record is a valid successor of
//!   its key's previous record (KV-4, KV-5). At or below it, records may have been removed.
//! - The lease of every live key exists.
//! - No record remains that a finished removal should have deleted.
//! - The sums over all rows match the position row.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::Store;
use super::alarms::Alarms;
use super::auth::Auth;
use super::cluster::Cluster;
use super::lease::{Leases, Span};
use super::mvcc::{KeySpace, Kind, Loading, Recent, Record, Removal, Revision, View};
use super::rows::{Damage, Position, RowKey, Tally};
use super::v2::V2Keys;
use super::versions::Version;
use crate::feature::FeatureLevel;
use crate::types::LeaseId;

/// Builds a store from rows in key order.
#[derive(Debug)]
pub struct Loader {
    partial: Option<PartialStore>,
    last_key: Vec<u8>,
    /// How much superseded history stays in memory, or `None` for all of it.
    recent: Option<Recent>,
    /// The limit on all values in memory.
    cache: Option<u64>,
}

/// The state built from the rows read so far.
#[derive(Debug)]
struct PartialStore {
    position: Position,
    keyspace: KeySpace,
    leases: Leases,
    /// The keys that have a lease. They are attached at the end, because records precede leases.
    attached: BTreeMap<Box<[u8]>, LeaseId>,
    cluster: Cluster,
    auth: Auth,
    alarms: Alarms,
    version: Version,
    v2: V2Keys,
    tally: Tally,
    newest: Option<Revision>,
    /// Whether the position has sums to verify the rows against.
    has_sums: bool,
}

impl Loader {
    /// Creates a loader that keeps all values in memory.
    #[must_use]
    pub fn new() -> Self {
        Self { partial: None, last_key: Vec::new(), recent: None, cache: None }
    }

    /// Keeps only `recent` superseded values in memory, and at most `bytes` of values in all, so
    /// that startup needs no more memory than the running member. Values must not be read until
    /// [`Store::archive_in`] attaches the backend with these rows.
    #[must_use]
    pub fn caching(self, recent: Recent, bytes: u64) -> Self {
        Self { recent: Some(recent), cache: Some(bytes), ..self }
    }

    /// Prepares for rows that no store has written, such as a backup's. They are validated against
    /// `position`, except for its sums.
    pub(super) fn with_position(self, position: Position) -> Self {
        Self { partial: Some(PartialStore { has_sums: false, ..self.start_at(position) }), ..self }
    }

    fn start_at(&self, position: Position) -> PartialStore {
        let mut partial = PartialStore::at(position);
        if let Some(recent) = self.recent {
            partial.keyspace.archive_in(Arc::new(Loading), recent);
        }
        if let Some(bytes) = self.cache {
            partial.keyspace.limit_cache(bytes);
        }
        partial
    }

    /// Validates and loads the next row.
    pub fn row(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        if key <= self.last_key.as_slice() {
            return Err(Damage::row(key, "is out of order"));
        }
        self.last_key.clear();
        self.last_key.extend_from_slice(key);
        match (RowKey::parse(key)?, &mut self.partial) {
            (RowKey::Position, _) => self.partial = Some(self.start_at(Position::parse(value)?)),
            (_, None) => return Err(Damage::row(key, "has no position before it")),
            (RowKey::Record(at, kind), Some(partial)) => {
                return partial.load_record(key, at, kind, value);
            }
            (RowKey::Lease(id), Some(partial)) => return partial.load_lease(key, id, value),
            (RowKey::Members, Some(partial)) => return partial.load_members(key, value),
            (RowKey::Alarm(alarm), Some(partial)) => {
                if !value.is_empty() {
                    return Err(Damage::row(key, "has a value"));
                }
                partial.alarms.load(alarm);
                partial.tally.add(key, value);
            }
            (RowKey::Version, Some(partial)) => {
                partial.version = Version::parse(key, value)?;
                partial.tally.add(key, value);
            }
            (RowKey::V2Node(path), Some(partial)) => {
                partial.v2.load_node(key, path, value)?;
                partial.tally.add(key, value);
            }
            (RowKey::V2Event(index), Some(partial)) => {
                partial.v2.load_event(key, index, value)?;
                partial.tally.add(key, value);
            }
            (row @ (RowKey::Role(_) | RowKey::Auth | RowKey::User(_)), Some(partial)) => {
                partial.auth.load(row, key, value)?;
                partial.tally.add(key, value);
            }
        }
        Ok(())
    }

    /// Returns the leases to which the records so far attach a key.
    pub(super) fn attached_leases(&self) -> BTreeSet<LeaseId> {
        self.partial.iter().flat_map(|partial| partial.attached.values().copied()).collect()
    }

    /// Returns the store, if no row is missing. Without any row, it is empty.
    pub fn finish(self) -> Result<Store, Damage> {
        self.partial.map_or_else(|| Ok(Store::new()), PartialStore::finish)
    }
}

impl Default for Loader {
    fn default() -> Self {
        Self::new()
    }
}

impl PartialStore {
    fn at(position: Position) -> Self {
        let removal = Removal::at(position.compacted, position.removed);
        Self {
            position,
            keyspace: KeySpace::at(position.revision, removal),
            leases: Leases::default(),
            attached: BTreeMap::new(),
            cluster: Cluster::default(),
            auth: Auth::new(),
            alarms: Alarms::default(),
            version: Version::default(),
            v2: V2Keys::default(),
            tally: Tally::default(),
            newest: None,
            has_sums: true,
        }
    }

    fn load_record(
        &mut self,
        key: &[u8],
        at: Revision,
        kind: Kind,
        value: &[u8],
    ) -> Result<(), Damage> {
        let corrupt = |what: &str| Err(Damage::row(key, what));
        let Some(view) = View::parse(value) else {
            return corrupt("is not a valid record");
        };
        if view.is_tombstone() != (kind == Kind::Tombstone) {
            return corrupt("is not consistent with its tombstone marker");
        }
        if at.main > self.position.revision {
            return corrupt("is newer than the position");
        }
        if self.should_be_removed(at, &view) {
            return corrupt("should have been removed");
        }
        if !self.is_next(at) {
            return corrupt("leaves a gap in the revisions");
        }
        if !self.has_sums
            && self.keyspace.last(view.key).is_some_and(|(last, _)| last.main == at.main)
        {
            // A backup has no feature level, so its records determine it.
            self.position.feature_level = FeatureLevel::REPEATED_KEYS;
        }
        if !self.follows(at, &view) {
            return corrupt("is inconsistent with the previous record of the same key");
        }
        let hash = self.tally.add(key, value);
        self.track_lease(&view);
        self.keyspace.restore(at, &view, value, hash);
        if self.keyspace.has_to_archive() {
            self.keyspace.archive(usize::MAX);
        }
        self.newest = Some(at);
        Ok(())
    }

    /// Tracks a key's lease, which its newest record determines.
    fn track_lease(&mut self, view: &View<'_>) {
        if view.lease != 0 {
            self.attached.insert(view.key.into(), LeaseId(view.lease));
        } else if !self.attached.is_empty() {
            self.attached.remove(view.key);
        }
    }

    fn load_lease(&mut self, key: &[u8], id: LeaseId, value: &[u8]) -> Result<(), Damage> {
        let span = Span::parse(key, value)?;
        if span.since > self.position.applied.index {
            return Err(Damage::row(key, "is newer than the position"));
        }
        self.tally.add(key, value);
        self.leases.grant(id, span);
        Ok(())
    }

    /// Attaches every key to its lease, which must exist.
    fn attach(&mut self) -> Result<(), Damage> {
        for (key, id) in core::mem::take(&mut self.attached) {
            if !self.leases.attach(id, &key) {
                let key = key.escape_ascii();
                let what = format!("key \"{key}\" is attached to lease {id}, which does not exist");
                return Err(Damage::table(what));
            }
        }
        Ok(())
    }

    fn load_members(&mut self, key: &[u8], value: &[u8]) -> Result<(), Damage> {
        self.cluster = Cluster::parse(key, value)?;
        self.tally.add(key, value);
        Ok(())
    }

    /// Whether a finished removal should have deleted this record. Below its revision, only the
    /// newest record of each key remains, and no tombstone. All records at that revision remain.
    fn should_be_removed(&self, at: Revision, view: &View<'_>) -> bool {
        let removed = self.position.removed.filter(|removed| at.main <= *removed);
        removed.is_some_and(|removed| {
            let dead = view.is_tombstone() && at.main < removed;
            dead || self.keyspace.last(view.key).is_some_and(|(last, _)| last.main < removed)
        })
    }

    /// Whether `at` follows the previous record without a gap. Above the compact revision, every
    /// main revision must be present, with consecutive sub revisions from 0. Duplicates must be
    /// checked too, because a put and a tombstone have different row keys.
    fn is_next(&self, at: Revision) -> bool {
        let compacted = self.compacted();
        if self.newest.is_some_and(|newest| newest >= at) {
            return false;
        }
        let first = at == Revision { main: compacted.max(1) + 1, sub: 0 };
        let above = self.newest.filter(|newest| newest.main > compacted);
        let next = above.map_or(first, |newest| newest.precedes(at));
        next || (1 < at.main && at.main <= compacted)
    }

    /// Whether a record is a valid successor of its key's previous record.
    fn follows(&self, at: Revision, view: &View<'_>) -> bool {
        let last = self.keyspace.last(view.key);
        let may_repeat = self.position.feature_level >= FeatureLevel::REPEATED_KEYS;
        let conflicts = |(before, record): (Revision, &Record)| {
            before.main == at.main
                && (!may_repeat || record.view().is_tombstone() == view.is_tombstone())
        };
        if last.is_some_and(conflicts) {
            return false; // KV-6
        }
        let alive = last.map(|(_, record)| record.view()).filter(|before| !before.is_tombstone());
        // Removal deletes the oldest records first, so the first remaining one may have any
        // version.
        let may_be_truncated = last.is_none() && at.main <= self.compacted();
        if view.is_tombstone() {
            return alive.is_some() || may_be_truncated;
        }
        let is_creation = view.create == at.main && view.version == 1;
        let is_update = 0 < view.create && view.create < at.main && view.version > 1;
        let continues = |before: View<'_>| {
            view.create == before.create && view.version.checked_sub(1) == Some(before.version)
        };
        view.modified == at.main
            && alive.map_or(is_creation || (may_be_truncated && is_update), continues)
    }

    fn compacted(&self) -> i64 {
        self.position.compacted.unwrap_or(0)
    }

    fn finish(mut self) -> Result<Store, Damage> {
        self.attach()?;
        let compacted = self.compacted();
        let Self {
            mut position,
            keyspace,
            leases,
            cluster,
            auth,
            alarms,
            version,
            v2,
            tally,
            newest,
            has_sums,
            ..
        } = self;
        if !has_sums {
            (position.sum, position.size) = (tally.sum, tally.bytes);
        }
        let reached = newest.map_or(1, |newest| newest.main).max(compacted);
        if reached != position.revision {
            let (revision, at) = (position.revision, position.applied);
            let what =
                format!("its records end at {reached}, but position {at} has revision {revision}");
            return Err(Damage::table(what));
        }
        if tally.sum != position.sum || tally.bytes > position.size {
            let what = "a row is missing or changed: the rows do not match the stored digest";
            return Err(Damage::table(what.into()));
        }
        let Position { feature_level, applied, state_hash, size, .. } = position;
        let auth = Arc::new(auth);
        Ok(Store {
            applied,
            keyspace,
            leases,
            cluster,
            auth,
            alarms,
            version,
            feature_level,
            v2,
            state_hash,
            earlier_hashes: VecDeque::new(),
            tally,
            size,
        })
    }
}
