//! The model's key-values at all revisions, and the effect of a single request on them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checks::history::KeyRange;
use quorate_core::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::store::{Record, Written};

use crate::invariants::wording;

/// All key-values, with their full history.
#[derive(Debug)]
pub struct Keys {
    /// The current revision.
    pub revision: i64,
    /// The compact revision, or `None` before the first compaction.
    pub compacted: Option<i64>,
    pairs: BTreeMap<Bytes, Vec<(i64, Option<KeyValue>)>>,
    /// The changes of the current entry: the key, the new key-value, and the event's `prev_kv`.
    changes: Vec<(Bytes, Option<KeyValue>, Option<KeyValue>)>,
}

impl Default for Keys {
    fn default() -> Self {
        Self { revision: 1, compacted: None, pairs: BTreeMap::new(), changes: Vec::new() }
    }
}

impl Keys {
    /// Starts a new entry.
    pub fn begin(&mut self) {
        self.changes.clear();
    }

    /// Returns the key-value of a key at a revision.
    pub fn pair(&self, key: &[u8], at: i64) -> Option<&KeyValue> {
        pair_at(self.pairs.get(key)?, at)
    }

    /// Returns the key-values of a range at a revision.
    pub fn within(&self, key: &[u8], range_end: &[u8], at: i64) -> Vec<KeyValue> {
        let range = KeyRange::new(key, range_end);
        let behind = self
            .pairs
            .range::<[u8], _>((std::ops::Bound::Included(key), std::ops::Bound::Unbounded));
        let inside = behind.take_while(|(key, _)| range.contains(key));
        inside.filter_map(|(_, all)| pair_at(all, at).cloned()).collect()
    }

    /// Whether a put uses `ignore_value` or `ignore_lease` on a missing key.
    pub fn lacks(&self, put: &PutRequest) -> bool {
        (put.ignore_value || put.ignore_lease) && self.pair(&put.key, self.revision).is_none()
    }

    /// Executes a put.
    pub fn put(&mut self, put: &PutRequest) -> PutResponse {
        let before = self.pair(&put.key, self.revision).cloned();
        let at = self.next();
        let kept = before.as_ref();
        let pair = KeyValue {
            key: put.key.clone(),
            create_revision: kept.map_or(at, |kept| kept.create_revision),
            mod_revision: at,
            version: kept.map_or(1, |kept| kept.version + 1),
            value: match kept {
                Some(kept) if put.ignore_value => kept.value.clone(),
                _ => put.value.clone(),
            },
            lease: match kept {
                Some(kept) if put.ignore_lease => kept.lease,
                _ => put.lease,
            },
        };
        let prev_kv = before.filter(|_| put.prev_kv);
        self.change(&put.key, Some(pair));
        PutResponse { header: header(self.revision), prev_kv }
    }

    /// Deletes the keys of a range.
    pub fn delete(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        let gone = self.within(&delete.key, &delete.range_end, self.revision);
        self.delete_all(&gone);
        DeleteRangeResponse {
            header: header(self.revision),
            deleted: gone.len() as i64,
            prev_kvs: if delete.prev_kv { gone } else { Vec::new() },
        }
    }

    /// Deletes the keys attached to a lease.
    pub fn delete_attached(&mut self, lease: i64) {
        let present = self.pairs.values().filter_map(|all| pair_at(all, self.revision));
        let gone: Vec<KeyValue> = present.filter(|pair| pair.lease == lease).cloned().collect();
        self.delete_all(&gone);
    }

    /// Describes how a store's events differ from the model's, if they do.
    pub fn difference(&self, told: &[Written]) -> Option<String> {
        let same = told.len() == self.changes.len()
            && told.iter().zip(&self.changes).zip(0..).all(|((told, change), sub)| {
                let (key, after, before) = change;
                (told.at.main, told.at.sub) == (self.revision, sub)
                    && is_pair(&told.record, key, after.as_ref())
                    && told.previous.is_some() == before.is_some()
                    && told.previous.as_ref().is_none_or(|it| is_pair(it, key, before.as_ref()))
            });
        (!same).then(|| {
            let actual = told.iter().map(|it| {
                let previous = it.previous.as_ref().and_then(key_value);
                describe_event(
                    (it.at.main, it.at.sub),
                    it.record.view().key,
                    key_value(&it.record).as_ref(),
                    previous.as_ref(),
                )
            });
            let expected = self.changes.iter().zip(0..).map(|((key, after, before), sub)| {
                describe_event((self.revision, sub), key, after.as_ref(), before.as_ref())
            });
            format!(
                "the events are {}",
                wording::contrast(&Vec::from_iter(actual), &Vec::from_iter(expected))
            )
        })
    }

    fn delete_all(&mut self, gone: &[KeyValue]) {
        for pair in gone {
            self.next();
            self.change(&pair.key, None);
        }
    }

    /// Returns the revision for the next change. All changes of an entry share one.
    fn next(&mut self) -> i64 {
        self.revision += i64::from(self.changes.is_empty());
        self.revision
    }

    fn change(&mut self, key: &Bytes, pair: Option<KeyValue>) {
        let creates = pair.as_ref().is_some_and(|pair| pair.version == 1);
        let before = self.pair(key, self.revision - 1).filter(|_| !creates).cloned(); // WA-9
        self.pairs.entry(key.clone()).or_default().push((self.revision, pair.clone()));
        self.changes.push((key.clone(), pair, before));
    }
}

fn pair_at(all: &[(i64, Option<KeyValue>)], at: i64) -> Option<&KeyValue> {
    all.iter().rev().find(|(since, _)| *since <= at)?.1.as_ref()
}

/// Whether a record matches this key-value or, for `None`, is a tombstone of `key`.
fn is_pair(record: &Record, key: &[u8], pair: Option<&KeyValue>) -> bool {
    let has = record.view();
    let Some(pair) = pair else { return has.is_tombstone() && has.key == key };
    (has.key, has.value, has.lease) == (&pair.key[..], &pair.value[..], pair.lease)
        && (has.create, has.modified) == (pair.create_revision, pair.mod_revision)
        && has.version == pair.version
}

/// The key-value in a record, unless it is a tombstone.
fn key_value(record: &Record) -> Option<KeyValue> {
    let view = record.view();
    (!view.is_tombstone()).then(|| KeyValue {
        key: Bytes::copy_from_slice(view.key),
        value: Bytes::copy_from_slice(view.value),
        create_revision: view.create,
        mod_revision: view.modified,
        version: view.version,
        lease: view.lease,
    })
}

fn describe_event(
    (main, sub): (i64, impl std::fmt::Display),
    key: &[u8],
    kv: Option<&KeyValue>,
    prev_kv: Option<&KeyValue>,
) -> String {
    let change = kv.map_or_else(
        || format!("DELETE {}", key.escape_ascii()),
        |kv| format!("PUT {}", wording::compact(kv)),
    );
    format!("{change} at revision {main}.{sub} with prev_kv {}", wording::compact(&prev_kv))
}

/// Returns a header with only the revision. The responding member fills in the rest.
#[allow(clippy::unnecessary_wraps, reason = "it is the field of a message")]
pub fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}
