//! The reference model of the keyspace: a plain list of all changes.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::range_request::SortOrder;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::response_op::Response as OpResponse;
use quorate_core::api::etcdserverpb::{
    CompactionResponse, Compare, DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse,
    RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{KeyRange, RequestError};

/// A change: its main and sub revision, the key, and the new key-value (`None` for a delete).
pub type Change = (i64, u64, Bytes, Option<KeyValue>);

/// The complete history, oldest first.
#[derive(Clone)]
pub struct Model {
    pub revision: i64,
    pub mark: Option<i64>,
    pub past: Vec<Change>,
    /// Whether the current transaction has written anything.
    wrote: bool,
}

/// The branches that a transaction takes.
struct Path {
    succeeded: bool,
    nested: Vec<Path>,
}

impl Model {
    pub fn new() -> Self {
        Self { revision: 1, mark: None, past: Vec::new(), wrote: false }
    }

    pub fn at(&self, revision: i64) -> BTreeMap<&Bytes, &KeyValue> {
        let mut kvs = BTreeMap::new();
        for (main, _, key, kv) in &self.past {
            if *main <= revision {
                kvs.remove(key);
                kvs.extend(kv.iter().map(|kv| (key, kv)));
            }
        }
        kvs
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { revision: self.revision, ..Default::default() })
    }

    fn write(&mut self, key: &Bytes, kv: Option<KeyValue>) {
        let sub = self.past.iter().rev().take_while(|change| change.0 == self.revision).count();
        self.past.push((self.revision, sub as u64, key.clone(), kv));
    }

    fn begin_revision(&mut self) {
        self.revision += i64::from(!self.wrote);
        self.wrote = true;
    }

    pub fn put(&mut self, put: &PutRequest) -> Result<PutResponse, RequestError> {
        self.wrote = false;
        if put.lease != 0 {
            return Err(RequestError::LeaseNotFound);
        }
        self.check_put(put)?;
        Ok(self.run_put(put))
    }

    fn check_put(&self, put: &PutRequest) -> Result<(), RequestError> {
        let missing = !self.at(self.revision).contains_key(&put.key);
        if missing && (put.ignore_lease || put.ignore_value) {
            return Err(RequestError::KeyNotFound);
        }
        if put.lease != 0 { Err(RequestError::LeaseNotFound) } else { Ok(()) }
    }

    fn run_put(&mut self, put: &PutRequest) -> PutResponse {
        let old = self.at(self.revision).get(&put.key).map(|kv| (*kv).clone());
        self.begin_revision();
        let mut new = old.clone().unwrap_or(KeyValue {
            key: put.key.clone(),
            create_revision: self.revision,
            ..Default::default()
        });
        new.mod_revision = self.revision;
        new.version += 1;
        if !put.ignore_value {
            new.value = put.value.clone();
        }
        self.write(&put.key, Some(new));
        PutResponse { header: self.header(), prev_kv: old.filter(|_| put.prev_kv) }
    }

    pub fn delete(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        self.wrote = false;
        self.run_delete(delete)
    }

    fn run_delete(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        let range = KeyRange::new(&delete.key, &delete.range_end);
        let now = self.at(self.revision);
        let gone: Vec<KeyValue> =
            now.values().filter(|kv| range.contains(&kv.key)).map(|kv| (*kv).clone()).collect();
        for kv in &gone {
            self.begin_revision();
            self.write(&kv.key, None);
        }
        let deleted = gone.len() as i64;
        let prev_kvs = if delete.prev_kv { gone } else { Vec::new() };
        DeleteRangeResponse { header: self.header(), deleted, prev_kvs }
    }

    pub fn compact(&mut self, revision: i64) -> Result<CompactionResponse, RequestError> {
        if revision < 0 || self.mark.is_some_and(|compacted| revision <= compacted) {
            return Err(RequestError::Compacted);
        }
        if revision > self.revision {
            return Err(RequestError::FutureRevision);
        }
        self.mark = Some(revision);
        Ok(CompactionResponse { header: self.header() })
    }

    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, RequestError> {
        if request.revision > self.revision {
            return Err(RequestError::FutureRevision);
        }
        let at = if request.revision <= 0 { self.revision } else { request.revision };
        if self.mark.is_some_and(|compacted| at < compacted) {
            return Err(RequestError::Compacted);
        }
        let range = KeyRange::new(&request.key, &request.range_end);
        let found = self.at(at);
        let mut kvs: Vec<KeyValue> =
            found.values().filter(|kv| range.contains(&kv.key)).map(|kv| (*kv).clone()).collect();
        let count = kvs.len() as i64;
        let limit = if request.limit > 0 { request.limit as usize } else { usize::MAX };
        let filters = [
            request.min_mod_revision,
            request.max_mod_revision,
            request.min_create_revision,
            request.max_create_revision,
        ];
        kvs.retain(|kv| {
            (filters[0] == 0 || kv.mod_revision >= filters[0])
                && (filters[1] == 0 || kv.mod_revision <= filters[1])
                && (filters[2] == 0 || kv.create_revision >= filters[2])
                && (filters[3] == 0 || kv.create_revision <= filters[3])
        });
        kvs.sort_by(|a, b| order(request, a, b));
        let more = kvs.len() > limit && !request.count_only;
        kvs.truncate(if request.count_only { 0 } else { limit });
        if request.keys_only {
            kvs.iter_mut().for_each(|kv| kv.value.clear());
        }
        Ok(RangeResponse { header: self.header(), kvs, more, count })
    }

    pub fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResponse, RequestError> {
        self.wrote = false;
        let path = self.decide(txn);
        self.check(txn, &path)?;
        let mut response = self.run(txn, &path);
        response.header = self.header();
        Ok(response)
    }

    fn decide(&self, txn: &TxnRequest) -> Path {
        let now = self.at(self.revision);
        let succeeded = txn.compare.iter().all(|compare| {
            let range = KeyRange::new(&compare.key, &compare.range_end);
            let found: Vec<_> = now.values().filter(|kv| range.contains(&kv.key)).collect();
            let missing = found.is_empty() && compare.target != CompareTarget::Value as i32;
            found.iter().all(|kv| holds(compare, kv))
                && (!found.is_empty() || (missing && holds(compare, &KeyValue::default())))
        });
        let nested = taken(txn, succeeded).iter().map(|op| match &op.request {
            Some(Op::RequestTxn(nested)) => self.decide(nested),
            _ => Path { succeeded: true, nested: Vec::new() },
        });
        Path { succeeded, nested: nested.collect() }
    }

    fn check(&self, txn: &TxnRequest, path: &Path) -> Result<(), RequestError> {
        for (op, nested) in taken(txn, path.succeeded).iter().zip(&path.nested) {
            match op.request.as_ref().unwrap() {
                Op::RequestRange(range) if range.revision > self.revision => {
                    return Err(RequestError::FutureRevision);
                }
                Op::RequestRange(range) => {
                    let below = range.revision < self.mark.unwrap_or(-1);
                    if range.revision != 0 && below {
                        return Err(RequestError::Compacted);
                    }
                }
                Op::RequestPut(put) => self.check_put(put)?,
                Op::RequestDeleteRange(_) => {}
                Op::RequestTxn(txn) => self.check(txn, nested)?,
            }
        }
        Ok(())
    }

    fn run(&mut self, txn: &TxnRequest, path: &Path) -> TxnResponse {
        let mut responses = Vec::new();
        for (op, nested) in taken(txn, path.succeeded).iter().zip(&path.nested) {
            let response = Some(match op.request.as_ref().unwrap() {
                Op::RequestRange(range) => OpResponse::ResponseRange(self.range(range).unwrap()),
                Op::RequestPut(put) => OpResponse::ResponsePut(self.run_put(put)),
                Op::RequestDeleteRange(delete) => {
                    OpResponse::ResponseDeleteRange(self.run_delete(delete))
                }
                Op::RequestTxn(txn) => OpResponse::ResponseTxn(self.run(txn, nested)),
            });
            responses.push(ResponseOp { response });
        }
        let header = Some(ResponseHeader::default());
        TxnResponse { header, succeeded: path.succeeded, responses }
    }

    /// Returns the changes that are the live versions at `revision`.
    fn live_at(&self, revision: i64) -> Vec<&Change> {
        let mut newest = BTreeMap::new();
        for change in self.past.iter().filter(|change| change.0 <= revision) {
            newest.insert(&change.2, change);
        }
        newest.into_values().filter(|change| change.3.is_some()).collect()
    }

    /// Computes HashKV from its definition (KV-32).
    pub fn hash_kv(&self, revision: i64) -> u32 {
        let (compacted, live) = (self.mark.unwrap_or(-1), self.live_at(revision));
        let retained = if live.is_empty() { self.live_at(compacted) } else { live };
        let mut bytes = b"key".to_vec();
        for change @ (main, sub, key, kv) in self.past.iter().filter(|it| it.0 <= revision) {
            let below = *main <= compacted;
            if (*main == compacted && kv.is_none()) || (below && !retained.contains(&change)) {
                continue;
            }
            bytes.extend(main.to_be_bytes());
            bytes.push(b'_');
            bytes.extend(sub.to_be_bytes());
            bytes.extend(kv.is_none().then_some(b't'));
            let tombstone = KeyValue { key: key.clone(), ..Default::default() };
            bytes.extend(kv.as_ref().unwrap_or(&tombstone).encode_to_vec());
        }
        crc32c::crc32c(&bytes)
    }

    /// Returns the changes that remain once compaction has finished (KV-25).
    pub fn settled(&self) -> Vec<&Change> {
        let compacted = self.mark.unwrap_or(0);
        let live = self.live_at(compacted);
        self.past.iter().filter(|change| change.0 >= compacted || live.contains(change)).collect()
    }
}

fn taken(txn: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &txn.success } else { &txn.failure }
}

fn holds(compare: &Compare, kv: &KeyValue) -> bool {
    let union = compare.target_union.clone();
    let order = match (compare.target(), union) {
        (CompareTarget::Version, Some(TargetUnion::Version(n))) => kv.version.cmp(&n),
        (CompareTarget::Version, _) => kv.version.cmp(&0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(n))) => kv.create_revision.cmp(&n),
        (CompareTarget::Create, _) => kv.create_revision.cmp(&0),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(n))) => kv.mod_revision.cmp(&n),
        (CompareTarget::Mod, _) => kv.mod_revision.cmp(&0),
        (CompareTarget::Value, Some(TargetUnion::Value(value))) => kv.value.cmp(&value),
        (CompareTarget::Value, _) => kv.value.cmp(&Bytes::new()),
        (CompareTarget::Lease, Some(TargetUnion::Lease(n))) => kv.lease.cmp(&n),
        (CompareTarget::Lease, _) => kv.lease.cmp(&0),
    };
    match compare.result() {
        CompareResult::Equal => order == Ordering::Equal,
        CompareResult::NotEqual => order != Ordering::Equal,
        CompareResult::Greater => order == Ordering::Greater,
        CompareResult::Less => order == Ordering::Less,
    }
}

/// Compares by the sort target. Ties stay in key order.
fn order(request: &RangeRequest, a: &KeyValue, b: &KeyValue) -> Ordering {
    use quorate_core::api::etcdserverpb::range_request::SortTarget;
    let ascending = match request.sort_target() {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Version => a.version.cmp(&b.version),
        SortTarget::Create => a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => a.value.cmp(&b.value),
    };
    if request.sort_order() == SortOrder::Descend { ascending.reverse() } else { ascending }
}

/// Returns whether a branch changes a key twice (TX-8). `keys` must include every key that is put.
pub fn repeats(list: &[RequestOp], keys: &[Bytes]) -> bool {
    let lists_of = |op: &RequestOp| match &op.request {
        Some(Op::RequestTxn(nested)) => vec![nested.success.clone(), nested.failure.clone()],
        _ => vec![],
    };
    let nested_repeat = list.iter().flat_map(lists_of).any(|list| repeats(&list, keys));
    let clash = |key: &Bytes| {
        let units: Vec<(bool, bool)> = list.iter().map(|op| touches(op, key)).collect();
        let puts = units.iter().filter(|unit| unit.0).count();
        let other_delete = |at: usize| units.iter().enumerate().any(|(n, it)| n != at && it.1);
        puts > 1 || units.iter().enumerate().any(|(n, unit)| unit.0 && other_delete(n))
    };
    nested_repeat || keys.iter().collect::<BTreeSet<_>>().into_iter().any(clash)
}

/// Like [`repeats`], but with the exceptions of TX-17.
pub fn conflicts(list: &[RequestOp]) -> bool {
    let is_nested = |op: &RequestOp| matches!(op.request, Some(Op::RequestTxn(_)));
    let covers = |delete: &DeleteRangeRequest, put: &PutRequest| {
        KeyRange::new(&delete.key, &delete.range_end).contains(&put.key)
    };
    let clash = |first: &RequestOp, second: &RequestOp| {
        let later = writes(second);
        let mut pairs = writes(first).into_iter().flat_map(|a| later.iter().map(move |b| (a, *b)));
        pairs.any(|pair| match pair {
            (Op::RequestPut(one), Op::RequestPut(other)) => one.key == other.key,
            (Op::RequestDeleteRange(delete), Op::RequestPut(put)) if covers(delete, put) => {
                delete.range_end != "\0" || put.ignore_value || put.ignore_lease
            }
            (Op::RequestPut(put), Op::RequestDeleteRange(delete)) if covers(delete, put) => {
                delete.range_end != "\0" && !(is_nested(first) && is_nested(second))
            }
            _ => false,
        })
    };
    list.iter().enumerate().any(|(at, op)| {
        list[at + 1..].iter().any(|later| clash(op, later))
            || matches!(&op.request, Some(Op::RequestTxn(it))
                if conflicts(&it.success) || conflicts(&it.failure))
    })
}

/// The puts and deletes in all branches of an operation.
fn writes(op: &RequestOp) -> Vec<&Op> {
    match op.request.as_ref().unwrap() {
        Op::RequestRange(_) => vec![],
        Op::RequestTxn(it) => it.success.iter().chain(&it.failure).flat_map(writes).collect(),
        write @ (Op::RequestPut(_) | Op::RequestDeleteRange(_)) => vec![write],
    }
}

/// Whether an operation may put a key, and whether it may delete it.
fn touches(op: &RequestOp, key: &Bytes) -> (bool, bool) {
    match op.request.as_ref().unwrap() {
        Op::RequestRange(_) => (false, false),
        Op::RequestPut(put) => (put.key == *key, false),
        Op::RequestDeleteRange(delete) => {
            (false, KeyRange::new(&delete.key, &delete.range_end).contains(key))
        }
        Op::RequestTxn(nested) => {
            let all = nested.success.iter().chain(&nested.failure).map(|op| touches(op, key));
            all.fold((false, false), |a, b| (a.0 || b.0, a.1 || b.1))
        }
    }
}
