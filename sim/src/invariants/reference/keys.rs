//! The model's key-values at all revisions, and the effect of a single request on them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_checks::history::KeyRange;
use quorate_core::api::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::store::{Record, Written};

use crate::base::wording;

/// All key-values, with their full history.
#[derive(Debug)]
pub(crate) struct Keys {
    /// The current revision.
    pub revision: i64,
    /// The compact revision, or `None` before the first compaction.
    pub compacted: Option<i64>,
    history: BTreeMap<Bytes, Vec<(i64, Option<KeyValue>)>>,
    /// The changes of the current entry: the key, the new key-value, and the event's `prev_kv`.
    changes: Vec<(Bytes, Option<KeyValue>, Option<KeyValue>)>,
}

impl Default for Keys {
    fn default() -> Self {
        Self { revision: 1, compacted: None, history: BTreeMap::new(), changes: Vec::new() }
    }
}

impl Keys {
    /// Starts a new entry.
    pub(crate) fn begin(&mut self) {
        self.changes.clear();
    }

    /// Returns the key-value of a key at a revision.
    pub(crate) fn get(&self, key: &[u8], at: i64) -> Option<&KeyValue> {
        kv_at(self.history.get(key)?, at)
    }

    /// Returns the key-values of a range at a revision.
    pub(crate) fn within(&self, key: &[u8], range_end: &[u8], at: i64) -> Vec<KeyValue> {
        let range = KeyRange::new(key, range_end);
        let from_key = self
            .history
            .range::<[u8], _>((std::ops::Bound::Included(key), std::ops::Bound::Unbounded));
        let inside = from_key.take_while(|(key, _)| range.contains(key));
        inside.filter_map(|(_, all)| kv_at(all, at).cloned()).collect()
    }

    /// Whether a put uses `ignore_value` or `ignore_lease` on a missing key.
    pub(crate) fn requires_missing_key(&self, put: &PutRequest) -> bool {
        (put.ignore_value || put.ignore_lease) && self.get(&put.key, self.revision).is_none()
    }

    /// Executes a put.
    pub(crate) fn put(&mut self, put: &PutRequest) -> PutResponse {
        let before = self.get(&put.key, self.revision).cloned();
        let at = self.next_revision();
        let previous = before.as_ref();
        let kv = KeyValue {
            key: put.key.clone(),
            create_revision: previous.map_or(at, |previous| previous.create_revision),
            mod_revision: at,
            version: previous.map_or(1, |previous| previous.version + 1),
            value: match previous {
                Some(previous) if put.ignore_value => previous.value.clone(),
                _ => put.value.clone(),
            },
            lease: match previous {
                Some(previous) if put.ignore_lease => previous.lease,
                _ => put.lease,
            },
        };
        let prev_kv = before.filter(|_| put.prev_kv);
        self.change(&put.key, Some(kv));
        PutResponse { header: header(self.revision), prev_kv }
    }

    /// Deletes the keys of a range.
    pub(crate) fn delete(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        let deleted = self.within(&delete.key, &delete.range_end, self.revision);
        self.delete_all(&deleted);
        DeleteRangeResponse {
            header: header(self.revision),
            deleted: deleted.len() as i64,
            prev_kvs: if delete.prev_kv { deleted } else { Vec::new() },
        }
    }

    /// Deletes the keys attached to a lease.
    pub(crate) fn delete_attached(&mut self, lease: i64) {
        let present = self.history.values().filter_map(|all| kv_at(all, self.revision));
        let deleted: Vec<KeyValue> = present.filter(|kv| kv.lease == lease).cloned().collect();
        self.delete_all(&deleted);
    }

    /// Describes how a store's events differ from the model's, if they do.
    pub(crate) fn difference(&self, written: &[Written], lacks_previous: bool) -> Option<String> {
        let same = written.len() == self.changes.len()
            && written.iter().zip(&self.changes).zip(0..).all(|((written, change), sub)| {
                let (key, after, before) = change;
                (written.at.main, written.at.sub) == (self.revision, sub)
                    && record_matches(&written.record, key, after.as_ref())
                    && written.previous.is_some() == before.is_some()
                    && written
                        .previous
                        .as_ref()
                        .is_none_or(|it| lacks_previous || record_matches(it, key, before.as_ref()))
            });
        (!same).then(|| {
            let actual = written.iter().map(|it| Event {
                revision: (it.at.main, it.at.sub.into()),
                key: it.record.view().key.escape_ascii().to_string(),
                kv: key_value(&it.record),
                prev_kv: it.previous.as_ref().and_then(key_value),
            });
            let expected = self.changes.iter().zip(0..).map(|((key, after, before), sub)| Event {
                revision: (self.revision, sub),
                key: key.escape_ascii().to_string(),
                kv: after.clone(),
                prev_kv: before.clone(),
            });
            let (actual, expected) = (Vec::from_iter(actual), Vec::from_iter(expected));
            format!("the events are {}", wording::contrast(&actual, &expected))
        })
    }

    fn delete_all(&mut self, deleted: &[KeyValue]) {
        for kv in deleted {
            self.next_revision();
            self.change(&kv.key, None);
        }
    }

    /// Returns the revision for the next change. All changes of an entry share one.
    fn next_revision(&mut self) -> i64 {
        self.revision += i64::from(self.changes.is_empty());
        self.revision
    }

    fn change(&mut self, key: &Bytes, kv: Option<KeyValue>) {
        let creates = kv.as_ref().is_some_and(|kv| kv.version == 1);
        let before = self.get(key, self.revision - 1).filter(|_| !creates).cloned(); // WA-9
        self.history.entry(key.clone()).or_default().push((self.revision, kv.clone()));
        self.changes.push((key.clone(), kv, before));
    }
}

fn kv_at(all: &[(i64, Option<KeyValue>)], at: i64) -> Option<&KeyValue> {
    all.iter().rev().find(|(since, _)| *since <= at)?.1.as_ref()
}

/// Whether a record matches this key-value or, for `None`, is a tombstone of `key`.
fn record_matches(record: &Record, key: &[u8], kv: Option<&KeyValue>) -> bool {
    let view = record.view();
    let Some(kv) = kv else { return view.is_tombstone() && view.key == key };
    (view.key, view.value, view.lease) == (&kv.key[..], &kv.value[..], kv.lease)
        && (view.create, view.modified) == (kv.create_revision, kv.mod_revision)
        && view.version == kv.version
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

/// A put, or a delete if it has no `kv`.
#[derive(Debug)]
#[expect(dead_code, reason = "a verdict prints the fields")]
struct Event {
    revision: (i64, u64),
    key: String,
    kv: Option<KeyValue>,
    prev_kv: Option<KeyValue>,
}

/// Returns a header with only the revision. The responding member fills in the rest.
#[allow(clippy::unnecessary_wraps, reason = "it is the field of a message")]
pub(crate) fn header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}
