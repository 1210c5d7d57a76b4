//! The keyspace at the current revision of the replay, with an undo log for backtracking.
//!
//! Responses are checked in revision order, so one mutable state is enough. The undo log records
//! what each change replaced, and is also used to diagnose mismatches.
//!
//! ```text
//! revision   2: put a     3: put b    4: put a         rewind to 3:
//! undo log   a was -      b was -     a was (2)        a becomes (2) again
//! ```
//!
//! A Fenwick tree counts the existing keys of a range in O(log keys).
//!
//! Invariants:
//! - The tree counts exactly the keys that exist.
//! - Revisions in the undo log never decrease.
//! - `attached` lists each key under its own lease only.

use std::collections::{BTreeMap, BTreeSet};

use super::index::{Change, HistoryIndex};
use super::keys::{KeyId, Span};
use crate::history::{ByteString, KeyValue, Lease, Revision};

/// The value and metadata of an existing key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct StoredKv<'h> {
    pub(super) value: &'h ByteString,
    pub(super) lease: Option<Lease>,
    pub(super) created: i64,
    pub(super) modified: i64,
    pub(super) version: i64,
}

impl StoredKv<'_> {
    pub(super) fn to_key_value(self, key: &[u8]) -> KeyValue {
        KeyValue {
            key: ByteString::from(key),
            value: self.value.clone(),
            create_revision: Revision(self.created),
            mod_revision: Revision(self.modified),
            version: self.version,
            lease: self.lease,
        }
    }
}

/// What a change replaced.
struct Undo<'h> {
    revision: i64,
    key: KeyId,
    before: Option<StoredKv<'h>>,
}

/// The keyspace at one revision.
pub(super) struct StoreState<'h> {
    kvs: Vec<Option<StoredKv<'h>>>,
    live: Fenwick,
    /// The keys attached to each lease. Leases without keys are omitted.
    attached: BTreeMap<Lease, BTreeSet<KeyId>>,
    undo_log: Vec<Undo<'h>>,
}

impl<'h> StoreState<'h> {
    pub(super) fn new(index: &HistoryIndex<'h>) -> Self {
        let keys = index.keys.len();
        Self {
            kvs: vec![None; keys],
            live: Fenwick::new(keys),
            attached: BTreeMap::new(),
            undo_log: Vec::with_capacity(index.writes.len()),
        }
    }

    pub(super) fn get(&self, key: KeyId) -> Option<StoredKv<'h>> {
        self.kvs[key]
    }

    /// Returns the number of existing keys in a span.
    pub(super) fn count(&self, span: Span) -> usize {
        if span.is_empty() {
            return 0;
        }
        if span.is_one() {
            return usize::from(self.kvs[span.from].is_some());
        }
        self.live.before(span.to) - self.live.before(span.from)
    }

    /// Returns the existing keys of a span, in order.
    pub(super) fn list(&self, span: Span) -> impl Iterator<Item = (KeyId, StoredKv<'h>)> {
        let one = span.is_one();
        let first = if one || span.is_empty() { 0 } else { self.live.before(span.from) };
        (first..first + self.count(span)).filter_map(move |rank| {
            let key = if one { span.from } else { self.live.nth(rank) };
            self.kvs[key].map(|kv| (key, kv))
        })
    }

    /// Applies a change at a revision. Returns how many keys it changed.
    pub(super) fn apply(&mut self, revision: i64, change: Change<'h>) -> usize {
        match change {
            Change::Put { key, value, lease } => {
                let before = self.kvs[key];
                let created = before.map_or(revision, |kv| kv.created);
                let version = before.map_or(0, |kv| kv.version) + 1;
                let kv = StoredKv { value, lease, created, modified: revision, version };
                self.set(revision, key, Some(kv));
                1
            }
            Change::Delete(span) => {
                let deleted: Vec<KeyId> = self.list(span).map(|(key, _)| key).collect();
                deleted.iter().for_each(|key| self.set(revision, *key, None));
                deleted.len()
            }
            Change::RemoveLease(lease) => {
                let deleted = self.attached.get(&lease).cloned().unwrap_or_default();
                deleted.iter().for_each(|key| self.set(revision, *key, None));
                deleted.len()
            }
            Change::Txn(_) | Change::PartialPut(_) => unreachable!("must be resolved first"),
        }
    }

    /// Returns the keys attached to a lease. The set is never empty.
    pub(super) fn attached(&self, lease: Lease) -> Option<&BTreeSet<KeyId>> {
        self.attached.get(&lease)
    }

    pub(super) fn leases_with_keys(&self) -> impl Iterator<Item = Lease> {
        self.attached.keys().copied()
    }

    /// Whether a revision changed anything.
    pub(super) fn has_changed(&self, revision: i64) -> bool {
        self.undo_log.last().is_some_and(|undo| undo.revision == revision)
    }

    /// Returns the keys changed at `revision`, which must be the latest, with their previous state.
    /// A key that was deleted and then put appears a second time, with `None`.
    pub(super) fn changes(
        &self,
        revision: i64,
    ) -> impl Iterator<Item = (KeyId, Option<StoredKv<'h>>)> {
        let newest = self.undo_log.iter().rev().take_while(move |undo| undo.revision == revision);
        let is_own = move |kv: StoredKv<'_>| kv.modified == revision;
        newest
            .filter(move |undo| !undo.before.is_some_and(is_own))
            .map(|undo| (undo.key, undo.before))
    }

    /// Undoes all changes at or after `revision`.
    pub(super) fn rewind(&mut self, revision: i64) {
        while let Some(undo) = self.undo_log.pop_if(|undo| undo.revision >= revision) {
            self.replace(undo.key, undo.before);
        }
    }

    /// Returns the first revision above `after` that changed `key`.
    pub(super) fn changed_after(&self, key: KeyId, after: i64) -> Option<i64> {
        let from = self.undo_log.partition_point(|undo| undo.revision <= after);
        self.undo_log[from..].iter().find(|undo| undo.key == key).map(|undo| undo.revision)
    }

    fn set(&mut self, revision: i64, key: KeyId, kv: Option<StoredKv<'h>>) {
        assert!(
            self.undo_log.last().is_none_or(|last| last.revision <= revision),
            "undo log out of order at revision {revision}"
        );
        let before = self.replace(key, kv);
        self.undo_log.push(Undo { revision, key, before });
    }

    fn replace(&mut self, key: KeyId, kv: Option<StoredKv<'h>>) -> Option<StoredKv<'h>> {
        let before = std::mem::replace(&mut self.kvs[key], kv);
        let (old, new) = (before.and_then(|kv| kv.lease), kv.and_then(|kv| kv.lease));
        if old != new {
            self.attach(key, old, new);
        }
        match (before.is_some(), kv.is_some()) {
            (false, true) => self.live.add(key),
            (true, false) => self.live.remove(key),
            (false, false) | (true, true) => {}
        }
        before
    }
}

impl StoreState<'_> {
    fn attach(&mut self, key: KeyId, old: Option<Lease>, new: Option<Lease>) {
        if let Some(lease) = old {
            let keys = self.attached.get_mut(&lease).expect("a leased key is in `attached`");
            keys.remove(&key);
            if keys.is_empty() {
                self.attached.remove(&lease);
            }
        }
        if let Some(lease) = new {
            self.attached.entry(lease).or_default().insert(key);
        }
    }
}

/// Counts marked keys, and finds them by rank.
struct Fenwick {
    /// `sums[i]` counts the marks among the `lowest_bit(i)` keys before key `i`.
    sums: Vec<usize>,
}

impl Fenwick {
    fn new(keys: usize) -> Self {
        Self { sums: vec![0; keys + 1] }
    }

    fn add(&mut self, key: KeyId) {
        let mut at = key + 1;
        while at < self.sums.len() {
            self.sums[at] += 1;
            at += lowest_bit(at);
        }
    }

    fn remove(&mut self, key: KeyId) {
        let mut at = key + 1;
        while at < self.sums.len() {
            assert!(self.sums[at] > 0, "key {key} was not counted");
            self.sums[at] -= 1;
            at += lowest_bit(at);
        }
    }

    /// Returns how many of the first `keys` keys are marked.
    fn before(&self, keys: usize) -> usize {
        let mut at = keys;
        let mut sum = 0;
        while at > 0 {
            sum += self.sums[at];
            at -= lowest_bit(at);
        }
        sum
    }

    /// Returns the marked key that has `rank` marked keys before it.
    fn nth(&self, rank: usize) -> KeyId {
        let mut at = 0;
        let mut left = rank;
        let mut step = self.sums.len().next_power_of_two();
        while step > 0 {
            if at + step < self.sums.len() && self.sums[at + step] <= left {
                at += step;
                left -= self.sums[at];
            }
            step /= 2;
        }
        at
    }
}

fn lowest_bit(number: usize) -> usize {
    number & number.wrapping_neg()
}
