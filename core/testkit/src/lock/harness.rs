//! Runs Lock and Election calls against a single synchronous store.

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, RangeRequest, TxnRequest, WatchCreateRequest, WatchResponse,
};
use quorate_core::api::mvccpb::event::EventType;
use quorate_core::api::mvccpb::{Event, KeyValue};
use quorate_core::api::v3electionpb::{CampaignRequest, LeaderKey};
use quorate_core::api::v3lockpb::LockRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Failure, RequestError, Response as Applied};
use quorate_core::lock::{LockTask, Next, QueuePosition, Request, Response};
use quorate_core::router;
use quorate_core::types::LeaseId;

use crate::narration::brief;
use crate::store::harness::{Node, outcome, span};

/// The first ID of a lease that is granted for a call without one.
pub(super) const FIRST_OWN_LEASE: i64 = 99;

/// A store, and the Lock and Election calls in progress, by client name.
pub struct LockHarness {
    pub node: Node,
    pub calls: BTreeMap<&'static str, LockTask>,
    /// Every key change so far, with its revision.
    changes: Vec<(i64, Event)>,
    /// The watches of each call, and its position in `changes`.
    pub watches: BTreeMap<&'static str, (Vec<WatchCreateRequest>, usize)>,
    pub leaders: BTreeMap<&'static str, LeaderKey>,
    /// The leader most recently reported to any client.
    pub observed: Option<KeyValue>,
    pub lines: Vec<String>,
    /// The leases that calls were granted for themselves, until they are granted the lock.
    own_leases: BTreeMap<&'static str, i64>,
    pub(super) next_lease: i64,
}

impl LockHarness {
    /// Creates a store with the leases 10 to 12.
    pub fn new() -> Self {
        let mut harness = Self {
            node: Node::new(),
            calls: BTreeMap::new(),
            changes: Vec::new(),
            watches: BTreeMap::new(),
            leaders: BTreeMap::new(),
            observed: None,
            lines: Vec::new(),
            own_leases: BTreeMap::new(),
            next_lease: FIRST_OWN_LEASE,
        };
        for id in 10..13 {
            harness.apply(Action::LeaseGrant(LeaseGrantRequest { id, ttl: 60 })).unwrap();
        }
        harness
    }

    pub fn begin(&mut self, client: &'static str, request: Request) {
        narrate!("{client} calls {}", brief(&request));
        self.watches.remove(client);
        self.calls.insert(client, LockTask::new(request));
    }

    pub fn lock(&mut self, client: &'static str, lease: i64) {
        self.begin(client, Request::Lock(LockRequest { name: "l".into(), lease }));
    }

    pub fn campaign(&mut self, client: &'static str, lease: i64, value: &'static str) {
        let (name, value) = ("e".into(), value.into());
        self.begin(client, Request::Campaign(CampaignRequest { name, lease, value }));
    }

    pub fn apply(&mut self, action: Action) -> Result<Applied, RequestError> {
        let effects = self.node.run(action);
        for written in &effects.events {
            let is_put = !written.record.view().is_tombstone();
            let r#type = if is_put { EventType::Put } else { EventType::Delete }.into();
            let mut kv = written.record.key_value();
            kv.mod_revision = written.at.main;
            let kv = Some(kv);
            self.changes.push((written.at.main, Event { r#type, kv, prev_kv: None }));
        }
        outcome(&effects)
    }

    /// Runs all calls until they block. Returns the transcript of requests and results.
    pub fn run(&mut self) -> String {
        let mut before = None;
        while before != Some(self.lines.len()) {
            before = Some(self.lines.len());
            for client in self.calls.keys().copied().collect::<Vec<_>>() {
                while self.step(client) {}
            }
        }
        std::mem::take(&mut self.lines).join("\n")
    }

    /// Advances a call, and returns whether it made progress. A finished call is removed.
    pub fn step(&mut self, client: &'static str) -> bool {
        let mut call = self.calls.remove(client).unwrap();
        let progressed = self.advance(client, &mut call);
        if progressed || call.next() != Next::Done {
            self.calls.insert(client, call);
        }
        progressed
    }

    pub fn advance(&mut self, client: &'static str, call: &mut LockTask) -> bool {
        match call.next() {
            Next::Admit(_) => call.admitted(Ok(())),
            Next::Call(mut request) => {
                if let router::Request::LeaseGrant(grant) = &mut request {
                    grant.id = self.next_lease;
                    self.next_lease += 1;
                    self.own_leases.insert(client, grant.id);
                }
                let (line, action) = to_action(request);
                narrate!("{client}: {line}");
                self.lines.push(format!("{client}: {line}"));
                let response = self.apply(action).map(router::Response::Applied);
                call.on_response(response.map_err(Failure::Refused));
            }
            Next::Watch(requests) => {
                let Some(message) = self.next_event(client, requests) else { return false };
                narrate!("{client} receives {}", brief(&message.events));
                call.on_watch_response(&message);
            }
            Next::Tell(result) => {
                narrate!("{client} returns {}", brief(&result));
                if let Some(lock_key @ QueuePosition { granted: Some(at), .. }) = call.position() {
                    expect_eq!(
                        self.queue(&lock_key.key, at).first(),
                        Some(&lock_key.created),
                        "LO-2: the first revision in the queue of {lock_key:?}"
                    );
                }
                if result.is_ok() {
                    self.own_leases.remove(client);
                }
                let line = self.record_result(client, result);
                self.lines.push(format!("{client} is told: {line}"));
                call.on_sent(true);
            }
            Next::Done => {
                let lease = self.own_leases.remove(client).map(LeaseId);
                let is_leaked = self.node.store.leases().any(|(id, _)| Some(id) == lease);
                assert!(!is_leaked, "{client} has no lock, but leaves its lease {lease:?}");
                return false;
            }
        }
        true
    }

    /// Returns the sorted create revisions of all contenders for the same lock as `key`, at
    /// `revision` (0 for the current one).
    pub fn queue(&self, key: &[u8], revision: i64) -> Vec<i64> {
        let (name, _) = text(key).split_once('/').unwrap();
        let all = RangeRequest { revision, ..span(&format!("{name}/"), &format!("{name}0")) };
        let mut queue: Vec<_> =
            self.node.range(&all).kvs.iter().map(|it| it.create_revision).collect();
        queue.sort_unstable();
        queue
    }

    /// Returns the next event that matches one of the watches.
    fn next_event(
        &mut self,
        client: &'static str,
        requests: Vec<WatchCreateRequest>,
    ) -> Option<WatchResponse> {
        let (open, cursor) = self.watches.entry(client).or_default();
        if *open != requests {
            (*open, *cursor) = (requests, 0);
        }
        while let Some((revision, event)) = self.changes.get(*cursor) {
            *cursor += 1;
            let key = &event.kv.as_ref().unwrap().key;
            let matches = |it: &WatchCreateRequest| {
                let in_range = it.key == *key || (it.key < *key && *key < it.range_end);
                let filtered = it.filters.contains(&i32::from(event.r#type == 1));
                in_range && !filtered && *revision >= it.start_revision
            };
            if open.iter().any(matches) {
                return Some(WatchResponse { events: vec![event.clone()], ..Default::default() });
            }
        }
        None
    }

    fn record_result(
        &mut self,
        client: &'static str,
        result: Result<Response, quorate_core::lock::Failure>,
    ) -> String {
        match result {
            Ok(Response::Lock(granted)) => format!("{} is yours", text(&granted.key)),
            Ok(Response::Campaign(elected)) => {
                let leader = elected.leader.unwrap();
                let line = format!("you lead with {} since {}", text(&leader.key), leader.rev);
                self.leaders.insert(client, leader);
                line
            }
            Ok(Response::Leader(response)) => {
                let kv = self.observed.insert(response.kv.unwrap());
                format!("{} leads and says {}", text(&kv.key), text(&kv.value))
            }
            Ok(Response::Unlock(_) | Response::Proclaim(_) | Response::Resign(_)) => "done".into(),
            Err(error) => error.status().1.to_owned(),
        }
    }
}

pub fn text(bytes: &[u8]) -> &str {
    core::str::from_utf8(bytes).unwrap()
}

/// Converts a request into a transcript line and a store action.
fn to_action(request: router::Request) -> (String, Action) {
    match request {
        router::Request::Txn(txn) => (describe_txn(&txn), Action::Txn(txn)),
        router::Request::DeleteRange(delete) => {
            (format!("delete {}", text(&delete.key)), Action::DeleteRange(delete))
        }
        router::Request::LeaseGrant(grant) => {
            (format!("grant a lease for {}s", grant.ttl), Action::LeaseGrant(grant))
        }
        router::Request::LeaseRevoke(revoke) => {
            (format!("revoke {}", revoke.id), Action::LeaseRevoke(revoke))
        }
        other => panic!("no lock asks for {other:?}"),
    }
}

fn describe_txn(txn: &TxnRequest) -> String {
    let step = |op: &Op| match op {
        Op::RequestRange(range) if range.range_end.is_empty() => {
            format!("read {}", text(&range.key))
        }
        Op::RequestRange(range) if range.max_create_revision > 0 => {
            format!("read the last up to {}", range.max_create_revision)
        }
        Op::RequestRange(_) => "read the first".to_owned(),
        Op::RequestPut(put) => format!("put {}", text(&put.key)),
        Op::RequestDeleteRange(delete) => format!("delete {}", text(&delete.key)),
        Op::RequestTxn(_) => panic!("no lock asks for this"),
    };
    let steps = txn.success.iter().map(|op| step(op.request.as_ref().unwrap()));
    let steps = steps.collect::<Vec<_>>().join(", ");
    if txn.compare.is_empty() { steps } else { format!("{steps} if it may") }
}
