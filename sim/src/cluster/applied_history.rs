//! Records what each revision changed and when each lease expired, as entries are first applied.
//!
//! With these records, the history checkers need not guess at changes that no client saw.

use std::collections::BTreeMap;

use quorate_checks::history;
use quorate_core::store::{Effects, Fact, Kind, Written};
use quorate_core::types::LeaseId;

use crate::base::time::Micros;
use crate::base::violation::Violation;
use crate::cluster::record;

/// The records so far.
#[derive(Debug, Default)]
pub(crate) struct AppliedHistory {
    /// The events of each revision.
    revisions: BTreeMap<i64, history::Revealed>,
    lease_ends: Vec<history::LeaseEnd>,
    /// The last entry that some store has applied.
    index: u64,
    /// The newest compact revision.
    compact_revision: i64,
}

/// What an entry did when it was applied for the first time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FirstApplied {
    /// Whether the entry removed an expired lease.
    pub lease_expired: bool,
}

impl AppliedHistory {
    /// Records that a store applied entry `index`. `expiring` is the lease that the entry expires,
    /// if any. Returns `None` if another store applied the entry first.
    pub(crate) fn record_apply(
        &mut self,
        now: Micros,
        index: u64,
        expiring: Option<LeaseId>,
        effects: &Effects,
    ) -> Option<FirstApplied> {
        if !self.is_first(index) {
            return None;
        }
        self.index = index;
        let revision = effects.events.first().map(|written| written.at.main);
        if let Some(main) = revision {
            let events = effects.events.iter().map(event).collect();
            let revision = history::Revision(main);
            self.revisions.insert(main, history::Revealed { revision, events });
        }
        // Either fact qualifies, because a leader may also revoke a lease without a client's
        // request.
        let ended = |lease: &LeaseId| {
            let over = [Fact::LeaseExpired(*lease), Fact::LeaseRevoked(*lease)];
            effects.facts.iter().any(|fact| over.contains(fact))
        };
        let ended = expiring.filter(ended).and_then(|id| history::Lease::new(id.0));
        let (at, revision) = (history::Micros(now), revision.map(history::Revision));
        self.lease_ends.extend(ended.map(|lease| history::LeaseEnd { lease, at, revision }));
        Some(FirstApplied { lease_expired: ended.is_some() })
    }

    /// Whether no store has applied this entry yet.
    pub(crate) const fn is_first(&self, index: u64) -> bool {
        index > self.index
    }

    /// The newest compact revision of any store.
    pub(crate) const fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Records the compact revision of the store that applied last. Returns whether it advanced.
    pub(crate) fn record_compaction(&mut self, compact_revision: i64) -> bool {
        let new = compact_revision > self.compact_revision;
        self.compact_revision = compact_revision.max(self.compact_revision);
        new
    }

    /// Returns the changes of each revision, in order.
    pub(crate) fn revisions(&self) -> impl Iterator<Item = &history::Revealed> {
        self.revisions.values()
    }

    /// Adds the first change in which `effects` differ from the same revision on another member.
    pub(crate) fn with_difference(&self, mut violation: Violation, effects: &Effects) -> Violation {
        let actual = Vec::from_iter(effects.events.iter().map(event));
        let first = actual.first().and_then(|event| self.revisions.get(&event.revision().0));
        let expected = first.map_or(&[][..], |revealed| &revealed.events);
        let describe = |event: Option<&history::WatchEvent>| match event {
            None => "nothing".to_owned(),
            Some(it) if it.kind == history::EventKind::Delete => format!("delete {}", it.kv.key),
            Some(history::WatchEvent { kv, .. }) => {
                let lease = kv.lease.map_or(String::new(), |lease| format!(", lease {lease}"));
                format!(
                    "put {} = {} (version {}, created at revision {}{lease})",
                    kv.key, kv.value, kv.version, kv.create_revision.0
                )
            }
        };
        let mut pairs =
            (0..actual.len().max(expected.len())).map(|at| (actual.get(at), expected.get(at)));
        if let Some((actual, expected)) = pairs.find(|(actual, expected)| actual != expected) {
            let (actual, expected) = (describe(actual), describe(expected));
            violation.what +=
                &format!("\nThe first change that differs is {actual}; expected {expected}");
        }
        violation
    }

    /// Whether a revision removed a key.
    pub(crate) fn removes(&self, revision: i64) -> bool {
        let removal = |event: &history::WatchEvent| event.kind == history::EventKind::Delete;
        self.revisions.get(&revision).is_some_and(|revealed| revealed.events.iter().any(removal))
    }

    /// Returns all records.
    pub(crate) fn take_records(&mut self) -> impl Iterator<Item = history::Record> + use<> {
        let ends = std::mem::take(&mut self.lease_ends).into_iter().map(history::Record::LeaseEnd);
        let revealed = std::mem::take(&mut self.revisions).into_values();
        ends.chain(revealed.map(history::Record::Revealed))
    }
}

fn event(written: &Written) -> history::WatchEvent {
    let pair = record::pair(&written.record.key_value());
    match written.record.kind() {
        Kind::Put => history::WatchEvent { kind: history::EventKind::Put, kv: pair, prev_kv: None },
        Kind::Tombstone => {
            let (key, mod_revision) = (pair.key, history::Revision(written.at.main));
            let kv = history::KeyValue { key, mod_revision, ..history::KeyValue::default() };
            history::WatchEvent { kind: history::EventKind::Delete, kv, prev_kv: None }
        }
    }
}
