//! Follows one call at the program's side of the network, and reports it to the [`Observer`].

use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    LeaseGrantResponse, TxnRequest, WatchRequest, WatchResponse,
};
use quorate_core::lock::Request as Lock;
use quorate_core::router::Request as Router;
use quorate_core::types::LeaseId;
use quorate_sim::run::world::session::Session;
use quorate_timeline::CallOutcome;
use tonic::{Code, Status};

use super::findings::Line;
use super::observer::Observer;
use crate::cluster::{Cluster, lock};
use crate::journal::{SHOWN_CHARS, shown};
use crate::network::Call;
use crate::services::{AUTHENTICATE, Decoded, WATCH};
use crate::watch_keys::{Keys, StreamWatches};

const WRITES: [&str; 9] = [
    "Put",
    "DeleteRange",
    "Txn",
    "Compact",
    "LeaseGrant",
    "LeaseRevoke",
    "Unlock",
    "Proclaim",
    "Resign",
];
const CONTENDERS: [&str; 2] = ["Lock", "Campaign"];
const STREAMS: [&str; 4] = ["Watch", "LeaseKeepAlive", "Observe", "RangeStream"];

/// Both directions of a call share this. It is dropped once both have ended.
pub(crate) struct ObservedCall {
    call: Call,
    began: Duration,
    observer: Arc<Mutex<Observer>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    first_request: Option<Bytes>,
    /// The leases of the latest request.
    leases: Vec<LeaseId>,
    watches: StreamWatches<Watch>,
    has_response: bool,
    has_ended: bool,
}

struct Watch {
    keys: Keys,
    request: Line,
    /// Whether the program has asked to cancel it.
    is_unwanted: bool,
}

impl ObservedCall {
    /// Returns `None` unless the call belongs to a program that gets a report.
    pub(crate) fn begin(call: &Call) -> Option<Arc<Self>> {
        let observer = Arc::clone(call.connection.as_ref()?.observer.as_ref()?);
        let (sim, name) = (&call.sim, call.method.name());
        if WRITES.contains(&name) || CONTENDERS.contains(&name) {
            lock(&observer).on_write(call.number, CONTENDERS.contains(&name));
        }
        let has_met_fault = lock(&observer).has_met_fault;
        if !has_met_fault
            && sim.has_seeded_faults()
            && (!sim.added_latency().is_zero()
                || sim.0.cluster.with(|session| session.is_healthy()) == Some(false))
        {
            lock(&observer).on_fault();
        }
        let began = sim.0.cluster.elapsed();
        Some(Arc::new(Self { call: call.clone(), began, observer, state: Mutex::default() }))
    }

    pub(crate) fn on_request(&self, message: &Bytes) {
        let (mut state, mut observer) = (lock(&self.state), lock(&self.observer));
        let is_first = state.first_request.is_none();
        state.first_request.get_or_insert_with(|| message.clone());
        let request = match self.call.method.decode(message.clone()) {
            Ok(request) => request,
            Err(status) if status.code() == Code::Unimplemented => {
                return observer.on_unsupported(status.message());
            }
            Err(_) => return,
        };
        observer.calls += u64::from(is_first);
        let mut targets = Targets::default();
        targets.add_request(&request);
        observer.findings.on_read(self.call.number, &targets.reads);
        state.leases = targets.leases;
        let Decoded::Watch(WatchRequest { request_union: Some(request) }) = request else { return };
        match request {
            RequestUnion::CreateRequest(create) => {
                let keys = Keys::new(&create.key, &create.range_end);
                let text = format!("watches {:.SHOWN_CHARS$}", shown(&create).to_string());
                let request = self.line(&text);
                observer.has_watched = true;
                observer.findings.on_watch(&keys, request.clone());
                state.watches.on_create(Watch { keys, request, is_unwanted: false });
            }
            RequestUnion::CancelRequest(cancel) => {
                if let Some(watch) = state.watches.get_mut(cancel.watch_id) {
                    watch.is_unwanted = true;
                }
            }
            RequestUnion::ProgressRequest(_) => {}
        }
    }

    pub(crate) fn on_response(&self, message: &Bytes) {
        let Call { sim, number, method, .. } = &self.call;
        let mut state = lock(&self.state);
        state.has_response = true;
        if method.path() == WATCH {
            let response = WatchResponse::decode(message.clone()).expect("a member has encoded it");
            return self.on_watch_response(&mut state, &response);
        }
        let ttl = |lease: &LeaseId| sim.0.cluster.with(|it| it.ttl_of_used_lease(*lease))?;
        let ttls: Vec<_> = state.leases.iter().filter_map(ttl).collect();
        let mut observer = lock(&self.observer);
        for ttl in ttls {
            observer
                .on_lease_held(Duration::from_secs(ttl.0.unsigned_abs()), sim.fault_time_left());
        }
        observer.on_outcome(*number);
        // A streamed range can still fail.
        if method.name() != "RangeStream" {
            observer.findings.on_read_succeeded(*number);
        }
        if method.name() == "LeaseGrant" {
            let grant =
                LeaseGrantResponse::decode(message.clone()).expect("a member has encoded it");
            observer.findings.on_lease_granted(LeaseId(grant.id));
        }
    }

    fn on_watch_response(&self, state: &mut State, response: &WatchResponse) {
        let mut observer = lock(&self.observer);
        for pair in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            observer.findings.on_event(&pair.key);
        }
        let Some(Watch { keys, request, is_unwanted }) = state.watches.on_response(response) else {
            return;
        };
        if is_unwanted {
            observer.findings.on_watch_closed(&keys, self.now());
        } else if response.compact_revision > 0 {
            let line = self.line(&format!(
                "the watch on {keys} is canceled by the compaction at revision {}",
                response.compact_revision
            ));
            observer.canceled_watches.add(line.clone());
            observer.findings.on_watch_compacted(&keys, request, line);
        } else {
            let reason = &response.cancel_reason;
            observer
                .canceled_watches
                .add(self.line(&format!("the watch on {keys} is canceled: {reason}")));
            observer.findings.on_watch_broken(&keys);
        }
    }

    /// Records the member's status.
    pub(crate) fn on_status(&self, status: &Status) {
        let (code, message) = (status.code(), status.message());
        match code {
            Code::Ok => {
                lock(&self.state).has_ended = true;
                lock(&self.observer).findings.on_read_succeeded(self.call.number);
            }
            // A member has this code for its own timeout too.
            Code::DeadlineExceeded
                if self.call.timeout.is_some_and(|it| self.began + it <= self.now()) =>
            {
                self.fail(CallOutcome::Unknown, "unknown: the program gave up at its deadline");
            }
            Code::Unknown | Code::Unavailable | Code::DeadlineExceeded => {
                lock(&self.observer).on_fault();
                self.fail(CallOutcome::Unknown, &format!("unknown: {message} ({code:?})"));
            }
            _ => self.refuse(&format!("refused: {message} ({code:?})"), message),
        }
    }

    pub(crate) fn on_broken(&self) {
        self.fail(CallOutcome::Unknown, "unknown: the connection broke");
    }

    fn refuse(&self, outcome: &str, message: &str) {
        lock(&self.observer).on_outcome(self.call.number);
        // Clients that have a password expect this response.
        if self.call.method.path() == AUTHENTICATE {
            lock(&self.state).has_ended = true;
            return self.log(CallOutcome::Rejected, outcome);
        }
        self.fail(CallOutcome::Rejected, outcome);
        if message == RequestError::LeaseNotFound.status().1 {
            collect_applied(&self.call.sim.0.cluster, &self.observer);
            let state = lock(&self.state);
            let line = self.failure(&state, outcome);
            for lease in &state.leases {
                lock(&self.observer).findings.on_write_refused(*lease, &line);
            }
        }
    }

    fn fail(&self, kind: CallOutcome, outcome: &str) {
        self.log(kind, outcome);
        let mut state = lock(&self.state);
        let (line, mut observer) = (self.failure(&state, outcome), lock(&self.observer));
        state.has_ended = true;
        for Watch { keys, .. } in std::mem::take(&mut state.watches).iter() {
            observer.findings.on_watch_broken(keys);
        }
        observer.findings.on_read_failed(self.call.number, &line);
        observer.failed_calls.add(line);
    }

    /// Returns a line that has both the outcome and the request.
    fn failure(&self, state: &State, outcome: &str) -> Line {
        let method = &self.call.method;
        let request = match state.first_request.clone().map(|bytes| method.decode(bytes)) {
            Some(Ok(request)) => shown(request.fields()).to_string(),
            Some(Err(_)) | None => method.name().to_owned(),
        };
        self.line(&format!("{outcome}, in {request:.SHOWN_CHARS$}"))
    }

    fn line(&self, text: &str) -> Line {
        Line {
            time: self.now(),
            text: format!("{} #{} {text}", self.call.client, self.call.number),
        }
    }

    fn log(&self, kind: CallOutcome, outcome: &str) {
        self.call.sim.record_call(0, false, || self.call.returned(kind, outcome.to_owned()));
    }

    fn now(&self) -> Duration {
        self.call.sim.0.cluster.elapsed()
    }
}

impl Drop for ObservedCall {
    fn drop(&mut self) {
        let State { has_response, has_ended, .. } = *lock(&self.state);
        let name = self.call.method.name();
        let is_stream = STREAMS.contains(&name);
        if has_ended || (has_response && !is_stream) {
            return;
        }
        if lock(&self.observer).has_exited {
            if !is_stream {
                self.fail(CallOutcome::Unknown, "unknown: the program gave up, or exited first");
            }
            return;
        }
        if self.call.connection.as_ref().is_some_and(|connection| connection.is_broken()) {
            return self.on_broken();
        }
        if !is_stream || name == "RangeStream" {
            return self.fail(CallOutcome::Unknown, "unknown: the program gave up");
        }
        for Watch { keys, .. } in lock(&self.state).watches.iter() {
            lock(&self.observer).findings.on_watch_closed(keys, self.now());
        }
    }
}

/// Passes on the writes and expiries since the last call.
pub(crate) fn collect_applied(cluster: &Cluster, observer: &Mutex<Observer>) {
    let all = cluster.with(Session::take_applied).unwrap_or_default();
    let mut observer = lock(observer);
    for (time, applied) in all {
        observer.on_applied(Duration::from_micros(time), applied);
    }
}

/// The keys that a request reads, and the leases that it uses.
#[derive(Default)]
struct Targets {
    reads: Vec<Keys>,
    leases: Vec<LeaseId>,
}

impl Targets {
    fn add_request(&mut self, request: &Decoded) {
        match request {
            Decoded::Router(Router::Range(range) | Router::RangeStream(range)) => {
                self.reads.push(Keys::new(&range.key, &range.range_end));
            }
            Decoded::Router(Router::Txn(txn)) => self.add_txn(txn),
            Decoded::Router(Router::Put(put)) => self.add_lease(put.lease),
            Decoded::Router(Router::KeepAlive(lease)) => self.add_lease(lease.0),
            Decoded::Lock(Lock::Lock(lock)) => self.add_lease(lock.lease),
            Decoded::Lock(Lock::Campaign(campaign)) => self.add_lease(campaign.lease),
            Decoded::Router(_) | Decoded::Lock(_) | Decoded::Watch(_) | Decoded::Health(_) => {}
        }
    }

    fn add_txn(&mut self, txn: &TxnRequest) {
        for operation in txn.success.iter().chain(&txn.failure) {
            match &operation.request {
                Some(Op::RequestRange(range)) => {
                    self.reads.push(Keys::new(&range.key, &range.range_end));
                }
                Some(Op::RequestPut(put)) => self.add_lease(put.lease),
                Some(Op::RequestTxn(nested)) => self.add_txn(nested),
                Some(Op::RequestDeleteRange(_)) | None => {}
            }
        }
    }

    fn add_lease(&mut self, id: i64) {
        if id != 0 && !self.leases.contains(&LeaseId(id)) {
            self.leases.push(LeaseId(id));
        }
    }
}
