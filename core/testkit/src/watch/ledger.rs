//! A minimal key history: every change, and a compact revision.
//!
//! It serves both as the hub's store and as the checker's source of truth, and lets a test
//! construct any history. The real store is checked against the same guarantees in its own tests.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::store::{Detail, Kind, Record, Revision, Store, Values, Written};
use quorate_core::watch::{Audience, Fetch, Fetched, HistoryChunk, StoreAccess, WatchInput};

/// What one transaction does to a key.
#[derive(Clone, Debug)]
pub enum Op {
    Put(&'static str, String),
    Delete(&'static str),
}

/// All changes, the current key-values, and the compact revision.
#[derive(Debug, Default)]
pub struct Ledger {
    pub changes: Vec<Written>,
    pub mark: i64,
    /// The number of history reads by the hub.
    pub reads: Cell<usize>,
    /// The number of changes that those reads returned.
    pub given: Cell<usize>,
    /// Whether a read may stop short of its budget, as it does with large values.
    pub has_short_pieces: bool,
    kvs: BTreeMap<&'static str, KeyValue>,
}

impl Ledger {
    pub fn current(&self) -> i64 {
        self.changes.last().map_or(1, |change| change.at.main)
    }

    /// Applies a transaction, and returns its changes. Deleting a missing key has no effect.
    pub fn transact(&mut self, ops: &[Op]) -> Vec<Written> {
        let main = self.current() + 1;
        let (mut written, mut touched) = (Vec::new(), BTreeSet::new());
        for op in ops {
            let at = Revision { main, sub: u32::try_from(written.len()).unwrap() };
            let (Op::Put(key, _) | Op::Delete(key)) = op;
            if !touched.insert(*key) {
                continue; // A transaction changes a key once.
            }
            let before = self.kvs.get(key).cloned();
            let previous = before.as_ref().map(record);
            let record = match op {
                Op::Put(key, value) => self.put(key, value, main, before),
                Op::Delete(key) if self.kvs.remove(key).is_some() => {
                    record(&KeyValue { key: bytes(key), ..Default::default() })
                }
                Op::Delete(_) => continue,
            };
            written.push(Written { at, record, previous });
        }
        self.changes.extend(written.iter().cloned());
        written
    }

    fn put(
        &mut self,
        key: &'static str,
        value: &str,
        main: i64,
        before: Option<KeyValue>,
    ) -> Record {
        let (created, version) =
            before.map_or((main, 0), |before| (before.create_revision, before.version));
        let kv = KeyValue {
            key: bytes(key),
            create_revision: created,
            mod_revision: main,
            version: version + 1,
            value: value.as_bytes().to_vec().into(),
            lease: 0,
        };
        let record = record(&kv);
        self.kvs.insert(key, kv);
        record
    }

    /// Returns the changes in the revisions `from..=to`.
    pub fn between(&self, from: i64, to: i64) -> impl Iterator<Item = &Written> {
        let begin = self.changes.partition_point(|change| change.at.main < from);
        self.changes[begin..].iter().take_while(move |change| change.at.main <= to)
    }

    /// Returns the version of `key` just before revision `main`, ignoring compaction.
    pub fn before(&self, key: &[u8], main: i64) -> Option<KeyValue> {
        let older = self.between(0, main - 1).filter(|change| change.record.key() == key);
        let newest = older.last()?;
        (newest.record.kind() == Kind::Put).then(|| newest.record.key_value())
    }
}

impl StoreAccess for Ledger {
    fn now(&self) -> [WatchInput; 2] {
        let now =
            WatchInput::Now { revision: self.current(), compacted: self.mark, corrupt: Vec::new() };
        [now, WatchInput::auth(&Store::new())]
    }

    fn read(&self, fetch: Fetch, audience: &Audience<'_>, _: &mut Values) -> Fetched {
        Fetched::Ready(self.history(fetch, audience))
    }
}

impl Ledger {
    fn history(&self, fetch: Fetch, audience: &Audience<'_>) -> WatchInput {
        let Fetch { from, to, budget } = fetch;
        assert!(from <= to && to <= self.current(), "no history: {fetch:?}");
        self.reads.update(|reads| reads + 1);
        if from < self.mark {
            return WatchInput::Compacted(self.mark);
        }
        let budget =
            if self.has_short_pieces { 1 + self.reads.get().pow(2) % 7 % budget } else { budget };
        let (mut changes, mut last) = (Vec::new(), from);
        for (visited, change) in self.between(from, to).enumerate() {
            if visited >= budget && last != change.at.main {
                return WatchInput::History(HistoryChunk { from, changes, to: last });
            }
            last = change.at.main;
            let Some(detail) = audience.needs(change.record.key()) else { continue };
            let mut change = change.clone();
            if change.at.main - 1 < self.mark || detail == Detail::Alone {
                change.previous = None;
            }
            self.given.update(|given| given + 1);
            changes.push(change);
        }
        WatchInput::History(HistoryChunk { from, changes, to })
    }
}

fn bytes(key: &str) -> bytes::Bytes {
    key.as_bytes().to_vec().into()
}

fn record(kv: &KeyValue) -> Record {
    Record::parse(&kv.encode_to_vec()).expect("an encoded pair is a record")
}
