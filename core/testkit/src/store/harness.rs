//! A store with an in-memory Raft log and backend, and builders for requests.
#![allow(clippy::wildcard_enum_match_arm)]

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Member, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Caller, Command, Configuration, Publish};
use quorate_core::api::{RequestError, Response};
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::request::RequestOutcome;
use quorate_core::store::{
    Batch, Damage, Detail, Effects, FULL_BATCH_BYTES, Image, Left, Loader, RecordResponse,
    Revision, Row, Step, Store, TxnStep,
};
use quorate_core::types::{Index, NodeId, RequestId, Term};

use crate::narration::brief;

/// The rows of the backend.
pub type Disk = BTreeMap<Vec<u8>, Vec<u8>>;

/// A store with its unflushed rows, its backend and its log.
#[derive(Debug)]
pub struct Node {
    /// Identifies the node in a replay.
    pub name: &'static str,
    pub store: Store,
    pub image: Image,
    pub disk: Disk,
    pub log: Vec<Entry>,
}

impl Node {
    pub fn new() -> Self {
        Self::named("store")
    }

    pub fn named(name: &'static str) -> Self {
        let (store, image) = (Store::new(), Image::new(FULL_BATCH_BYTES));
        Self { name, store, image, disk: Disk::new(), log: Vec::new() }
    }

    fn narrate(&self, action: &Action) {
        narrate!("{} at revision {}: {}", self.name, self.store.revision(), brief(action));
    }

    /// Appends a command to the log and applies it.
    pub fn run(&mut self, action: Action) -> Effects {
        self.narrate(&action);
        let entry = entry(self.log.len() as u64 + 1, Some(action));
        self.log.push(entry.clone());
        let effects = self.store.apply(&[entry]);
        self.image.push(effects.rows.clone());
        effects
    }

    /// Like `run`, on behalf of `caller`.
    pub fn run_as(&mut self, caller: Option<Caller>, action: Action) -> Effects {
        self.narrate(&action);
        let mut entry = entry(self.log.len() as u64 + 1, Some(action));
        let command = Command::decode(entry.command).unwrap();
        entry.command = Command { caller, ..command }.encode_to_vec().into();
        self.log.push(entry.clone());
        let effects = self.store.apply(&[entry]);
        self.image.push(effects.rows.clone());
        effects
    }

    pub fn execute(&mut self, action: Action) -> Result<Response, RequestError> {
        outcome(&self.run(action))
    }

    pub fn try_put(&mut self, put: PutRequest) -> Result<PutResponse, RequestError> {
        match self.execute(Action::Put(put))? {
            Response::Put(response) => Ok(response),
            other => panic!("a put answered {other:?}"),
        }
    }

    /// Puts a key, and returns the new revision.
    pub fn put(&mut self, key: &str, value: &str) -> i64 {
        self.try_put(put(key, value)).unwrap().header.unwrap().revision
    }

    pub fn delete(&mut self, key: &str, end: &str) -> DeleteRangeResponse {
        match self.execute(Action::DeleteRange(delete(key, end))).unwrap() {
            Response::DeleteRange(response) => response,
            other => panic!("a delete answered {other:?}"),
        }
    }

    pub fn compact(&mut self, revision: i64) -> Result<Response, RequestError> {
        self.execute(Action::Compact(CompactionRequest { revision, physical: false }))
    }

    /// Runs one step of removing compacted history.
    pub fn remove_compacted(&mut self, budget: usize) -> Left {
        narrate!("{}: remove compacted history, with budget {budget}", self.name);
        let swept = self.store.remove_compacted(budget);
        self.image.push(swept.rows);
        swept.left
    }

    pub fn txn(&mut self, txn: TxnRequest) -> Result<TxnResponse, RequestError> {
        match self.execute(Action::Txn(txn))? {
            Response::Txn(response) => Ok(response),
            other => panic!("a transaction answered {other:?}"),
        }
    }

    pub fn range(&self, request: &RangeRequest) -> RangeResponse {
        read(&self.store, request).unwrap()
    }

    pub fn get(&self, key: &str) -> Option<KeyValue> {
        self.range(&one(key)).kvs.pop()
    }

    /// Writes all pending rows to the backend.
    pub fn flush(&mut self) {
        narrate!("{}: flush to the backend", self.name);
        for batch in self.image.take(&self.store) {
            write(&mut self.disk, &batch);
        }
    }
}

/// Returns the only response in `effects`.
pub fn outcome(effects: &Effects) -> Result<Response, RequestError> {
    match &effects.answers[..] {
        [(_, RequestOutcome::Applied(outcome))] => outcome.clone(),
        other => panic!("expected one response: {other:?}"),
    }
}

pub fn entry(index: u64, action: Option<Action>) -> Entry {
    let n = if action.is_some() { index } else { 0 };
    let command = Command { member: 7, boot: 9, n, caller: None, action };
    let bytes = if n == 0 { Bytes::new() } else { Bytes::from(command.encode_to_vec()) };
    Entry { index: Index(index), term: Term(1 + index / 50), command: bytes }
}

pub fn request_id(index: u64) -> RequestId {
    RequestId { member: NodeId(7), boot: 9, n: index }
}

pub fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: Bytes::copy_from_slice(key.as_bytes()),
        value: Bytes::copy_from_slice(value.as_bytes()),
        ..Default::default()
    }
}

pub fn delete(key: &str, end: &str) -> DeleteRangeRequest {
    let (key, range_end) = (key.as_bytes().to_vec().into(), end.as_bytes().to_vec().into());
    DeleteRangeRequest { key, range_end, prev_kv: true }
}

pub fn one(key: &str) -> RangeRequest {
    span(key, "")
}

pub fn span(key: &str, end: &str) -> RangeRequest {
    let (key, range_end) = (key.as_bytes().to_vec().into(), end.as_bytes().to_vec().into());
    RangeRequest { key, range_end, ..Default::default() }
}

pub fn all() -> RangeRequest {
    span("\0", "\0")
}

pub fn configuration(ids: &[u64]) -> Action {
    let member = |id: &u64| Member {
        id: *id,
        peer_ur_ls: vec![format!("http://{id}:2380")],
        ..Default::default()
    };
    let members = ids.iter().map(member).collect();
    Action::Configuration(Configuration { members, ..Configuration::default() })
}

pub fn publish(id: u64, name: &str) -> Action {
    let client_urls = vec![format!("http://{name}:2379")];
    Action::Publish(Publish { id, name: name.into(), client_urls })
}

/// Reads in one step.
pub fn read(store: &Store, request: &RangeRequest) -> Result<RangeResponse, RequestError> {
    read_in_steps(store, request, usize::MAX)
}

pub fn read_in_steps(
    store: &Store,
    request: &RangeRequest,
    budget: usize,
) -> Result<RangeResponse, RequestError> {
    let mut cursor = None;
    loop {
        match store.range(request, cursor, budget)? {
            Step::Done(response) => return Ok(response),
            Step::More(more) => cursor = Some(more),
        }
    }
}

/// Checks that a response assembled from stored records equals its protobuf encoding, byte for
/// byte.
pub fn check_encoding(store: &Store, request: &RangeRequest, response: &RangeResponse) {
    let Ok(Step::Done(found)) = store.range_records(request, None, usize::MAX) else {
        panic!("one step")
    };
    let header = ResponseHeader { revision: found.revision(), member_id: 7, ..Default::default() };
    let expected = RangeResponse { header: Some(header), ..response.clone() };
    expect_eq!(encode(&found, Some(header)), expected.encode_to_vec(), "the encoded response");
}

/// Encodes a response, and checks its announced length.
fn encode(found: &impl RecordResponse, header: Option<ResponseHeader>) -> Vec<u8> {
    let (length, mut bytes) = (found.encoded_len(header), Vec::new());
    found.encode(header, &mut bytes);
    expect_eq!(bytes.len(), length, "the encoded length");
    bytes
}

pub fn read_txn(
    store: &Store,
    request: &TxnRequest,
    budget: usize,
) -> Result<TxnResponse, RequestError> {
    let mut cursor = None;
    loop {
        match store.read_txn(request, cursor, budget)? {
            TxnStep::Done(found) => {
                let response = found.response();
                let encoded = encode(&found, found.header);
                expect_eq!(encoded, response.encode_to_vec(), "the encoded response");
                return Ok(response);
            }
            TxnStep::More(more) => cursor = Some(more),
        }
    }
}

pub fn write(disk: &mut Disk, batch: &Batch) {
    for Row { key, value } in &batch.rows {
        match value {
            Some(value) => disk.insert(key.to_vec(), value.to_vec()),
            None => disk.remove(key.as_ref()),
        };
    }
}

pub fn load(disk: &Disk) -> Result<Store, Damage> {
    load_with(Loader::new(), disk)
}

pub fn load_with(mut loader: Loader, disk: &Disk) -> Result<Store, Damage> {
    narrate!("restart from the {} rows of the backend", disk.len());
    for (key, value) in disk {
        loader.row(key, value)?;
    }
    loader.finish()
}

pub fn keys(response: &RangeResponse) -> Vec<&str> {
    response.kvs.iter().map(|kv| core::str::from_utf8(&kv.key).unwrap()).collect()
}

/// Picks a random element.
pub fn pick<'a, T>(random: &mut Random, items: &'a [T]) -> &'a T {
    &items[random.below(items.len() as u64) as usize]
}

/// A filter for [`Store::events`] that selects every event, with its previous value.
pub fn all_events(_: Revision, _: &[u8]) -> Option<Detail> {
    Some(Detail::WithPrevious)
}
