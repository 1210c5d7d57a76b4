//! Drives the core's state machine for calls of the Lock and Election services.
//!
//! Each call dies with its member's process. The requests that it makes are recorded as those of a
//! separate client, so that the linearizability checker sees every write.
//!
//! Invariants:
//! - An abandoned call leaves no key that it was the last to put.
//! - An abandoned call does not delete the key of a client that holds the lock.
//! - A client whose resignation succeeded no longer leads.
//! - A call whose watch was compacted does not watch from that revision again.
//! - An abandoned call waits for no other client.
//! - An abandoned call does not begin.

mod cleanup;
mod contenders;
mod observers;

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use quorate_checks::history::{Operation, Outcome};
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::v3electionpb::ResignRequest;
use quorate_core::api::{Credentials, Subject};
use quorate_core::lock::{
    LockTask, Next, QueuePosition, Request as LockRequest, Response as LockResponse,
};
use quorate_core::router::{Call, Caller, Request};
use quorate_core::watch::{CloseReason, StreamId, WatchInput};
use quorate_timeline::{Category, Lane};

use self::cleanup::{deleted_any, may_leave_key};
use self::contenders::LockClients;
use self::observers::ElectionObservers;
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::event::Event;
use crate::cluster::events;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::record::{self, OpenCall};
use crate::cluster::reply::Reply;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, watch_hub};
use crate::workloads::lane_of_session;

/// The first operation number for lock clients and their calls.
const OPERATION_BASE: u32 = 3_000_000;
/// The first session number for the services.
pub(crate) const SESSION_BASE: u64 = 1_000_000_000;
/// The first watch stream ID for the services. Lower IDs belong to clients.
const STREAM_BASE: u64 = 1 << 40;

pub(crate) fn client_lane(client: usize) -> Lane {
    Lane::Named("lock client", Some(client as u64))
}

pub(crate) fn observer_lane(observer: usize) -> Lane {
    Lane::Named("observer", Some(observer as u64))
}
/// The maximum time until a member notices that a client has disconnected.
const MAX_DISCONNECT_DELAY: Micros = 1500 * MILLI;

/// The lock clients, the election observers, and their open calls.
#[derive(Debug, Default)]
pub(crate) struct LockCalls {
    open: BTreeMap<u64, LockCall>,
    by_stream: BTreeMap<StreamId, u64>,
    last_call_id: u64,
    operations: u32,
    streams: u64,
    pub record: Vec<Operation>,
    pub clients: LockClients,
    pub observers: ElectionObservers,
}

#[derive(Debug)]
pub(crate) struct LockCall {
    steps: Steps,
    member: usize,
    /// The waiting client, or `None` once it has stopped waiting.
    client: Option<LockCaller>,
    observes: bool,
    session: u64,
    pending: Option<OpenCall>,
    watches: Option<(StreamId, Vec<WatchCreateRequest>)>,
    /// Whether the member has noticed that the client disconnected.
    is_abandoned: bool,
    /// Whether the result was delivered to the client.
    is_granted: bool,
    /// Whether the last request failed permanently, in which case a key may be left behind.
    has_failed: bool,
    /// The compact revision that canceled its last watch.
    compacted: i64,
    /// For Resign, the leader's key and its create revision.
    resigns: Option<(Bytes, i64)>,
}

/// The client that makes a call.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LockCaller {
    /// A client that acquires locks.
    Contender(usize),
    /// A client that observes an election.
    Observer(usize),
}

/// A single request, or the state machine of a Lock or Election call.
#[derive(Debug)]
pub(crate) enum Steps {
    /// A single KV or lease request.
    Plain(Request),
    Service(Box<LockTask>),
}

/// The result of a call, as its client sees it.
#[derive(Debug)]
pub(crate) enum LockOutcome {
    /// The reply to a plain request.
    Plain(Box<Reply>),
    /// The lock was acquired.
    Granted(QueuePosition),
    /// Any other successful service response.
    Done,
    /// An error or a timeout.
    Failed,
}

impl LockCalls {
    /// Returns whether only observers have open calls.
    pub(crate) fn are_idle(&self) -> bool {
        self.open.values().all(|call| call.observes)
    }

    /// Starts a plain request, and returns its operation number.
    pub(crate) fn begin_plain(
        &mut self,
        cluster: &mut Cluster,
        client: LockCaller,
        session: u64,
        request: Request,
    ) -> u32 {
        let number = OPERATION_BASE + self.operations + 1;
        self.begin_lock_call(cluster, client, session, Steps::Plain(request));
        number
    }

    /// Starts a call to the Lock or Election service.
    pub(crate) fn begin_service_call(
        &mut self,
        cluster: &mut Cluster,
        client: LockCaller,
        request: LockRequest,
    ) {
        let session = SESSION_BASE + self.last_call_id;
        let resigns = match &request {
            LockRequest::Resign(ResignRequest { leader: Some(it) }) => {
                Some((it.key.clone(), it.rev))
            }
            _ => None,
        };
        let work = Box::new(LockTask::new(request));
        self.begin_lock_call(cluster, client, session, Steps::Service(work));
        if let Some(call) = self.open.get_mut(&self.last_call_id) {
            call.resigns = resigns;
        }
    }

    fn begin_lock_call(
        &mut self,
        cluster: &mut Cluster,
        client: LockCaller,
        session: u64,
        steps: Steps,
    ) {
        self.last_call_id += 1;
        let id = self.last_call_id;
        let (member, timeout) = match client {
            LockCaller::Contender(client) => self.clients.prepare_call(cluster, client, id),
            LockCaller::Observer(observer) => self.observers.prepare_call(cluster, observer, id),
        };
        let call = LockCall {
            steps,
            member,
            client: Some(client),
            observes: matches!(client, LockCaller::Observer(_)),
            session,
            pending: None,
            watches: None,
            is_abandoned: false,
            is_granted: false,
            has_failed: false,
            compacted: 0,
            resigns: None,
        };
        self.open.insert(id, call);
        cluster.schedule_after(timeout, Event::LockTimeout { call: id });
        self.advance(cluster, id);
    }

    /// Returns whether an observer should keep waiting for the final leader. A new call would hide
    /// any update that this one missed.
    pub(crate) fn awaits_final_leader(&self, cluster: &Cluster, id: u64) -> bool {
        let client = self.open.get(&id).and_then(|call| call.client);
        let Some(LockCaller::Observer(observer)) = client else { return false };
        cluster.timeline.phase != Phase::Safety && self.observers.has_put(observer)
    }

    /// Handles a client timeout. The member notices the disconnect later.
    pub(crate) fn on_timeout(&mut self, cluster: &mut Cluster, id: u64) {
        self.abandon_call(cluster, id)
            .into_iter()
            .for_each(|client| self.notify_caller(cluster, client, LockOutcome::Failed));
    }

    /// Starts a call and abandons it immediately.
    pub(crate) fn begin_and_abandon(
        &mut self,
        cluster: &mut Cluster,
        client: LockCaller,
        request: LockRequest,
    ) {
        self.begin_service_call(cluster, client, request);
        self.abandon_call(cluster, self.last_call_id);
    }

    /// Detaches and returns the waiting client, and schedules the disconnect.
    fn abandon_call(&mut self, cluster: &mut Cluster, id: u64) -> Option<LockCaller> {
        let client = self.open.get_mut(&id)?.client.take()?;
        let delay = cluster.keyed_rng("lock client gone").of(id).below(MAX_DISCONNECT_DELAY);
        cluster.schedule_after(delay, Event::LockClientGone { call: id });
        Some(client)
    }

    fn notify_caller(&mut self, cluster: &mut Cluster, client: LockCaller, outcome: LockOutcome) {
        match client {
            LockCaller::Contender(client) => self.clients.on_outcome(cluster, client, outcome),
            LockCaller::Observer(observer) => {
                self.observers.on_outcome(cluster, observer, &outcome);
            }
        }
    }

    /// Cancels a call when the member notices that its client has disconnected.
    pub(crate) fn on_disconnect(&mut self, cluster: &mut Cluster, id: u64) {
        if let Some(call) = self.open.get_mut(&id)
            && let Steps::Service(work) = &mut call.steps
        {
            work.give_up();
            call.is_abandoned = true;
            cluster.out.count(Counter::LocksAbandoned);
            self.advance(cluster, id);
        }
    }

    /// Drives a call until it has to wait.
    fn advance(&mut self, cluster: &mut Cluster, id: u64) {
        while let Some(call) = self.open.get_mut(&id) {
            if call.pending.is_some() {
                return;
            }
            let next = match &call.steps {
                Steps::Plain(request) => Next::Call(request.clone()),
                Steps::Service(work) => work.next(),
            };
            match next {
                // The request queues at the member like any other, which then calls
                // `on_admitted`.
                Next::Admit(request) | Next::Call(request) => {
                    return self.send_request(cluster, id, request);
                }
                Next::Watch(requests) => return self.open_watches(cluster, id, requests),
                Next::Tell(result) => {
                    let Steps::Service(work) = &mut call.steps else { return };
                    // An observer receives a stream of responses.
                    if let (
                        Some(LockCaller::Observer(observer)),
                        Ok(LockResponse::Leader(leader)),
                    ) = (call.client, &result)
                    {
                        work.on_sent(true);
                        self.on_leader_response(cluster, observer, leader);
                        continue;
                    }
                    if let Err(reason) = &result {
                        let (code, text) = reason.status();
                        let lane = lane_of_session(&cluster.plan.settings, call.session);
                        let line = format_args!("fails lock call {id}: {code:?}, {text}");
                        cluster.out.trace.log(cluster.now, lane, Category::Clients, line);
                        if text.ends_with("leader changed") && work.position().is_some() {
                            let message = format!(
                                "lock call {id} failed on a leader change; expected a retry"
                            );
                            cluster.fail(Violation::new(Invariant::Liveness, message));
                            return;
                        }
                    }
                    let lock_key = work.position().filter(|lock_key| lock_key.granted.is_some());
                    let resigned = call.resigns.take().filter(|_| result.is_ok());
                    let member = call.member;
                    let client = call.client.take();
                    work.on_sent(client.is_some());
                    call.is_granted = client.is_some();
                    let outcome = match (result, lock_key) {
                        (Ok(_), Some(lock_key)) => LockOutcome::Granted(lock_key),
                        (Ok(_), None) => LockOutcome::Done,
                        (Err(_), _) => LockOutcome::Failed,
                    };
                    if let Some((key, created)) = resigned
                        && cleanup::has_key(cluster, member, &key, |kv| {
                            kv.create_revision == created
                        })
                    {
                        let message = format!(
                            "{key:?} (revision {created}) remains after Resign; expected no key"
                        );
                        cluster.fail(Violation::new(Invariant::NothingLeft, message));
                    }
                    if let Some(client) = client {
                        self.notify_caller(cluster, client, outcome);
                    }
                }
                Next::Done => return self.end_lock_call(cluster, id),
            }
        }
    }

    fn send_request(&mut self, cluster: &mut Cluster, id: u64, request: Request) {
        self.operations += 1;
        let number = OPERATION_BASE + self.operations;
        let invoked = cluster.now;
        let Some(call) = self.open.get_mut(&id) else { return };
        let pending =
            OpenCall { number, session: call.session, invoked, request: record::request(&request) };
        let member = call.member;
        let lane = lane_of_session(&cluster.plan.settings, call.session);
        let text: &dyn fmt::Display = pending.request.as_ref().map_or(&"a request", |it| it);
        events::calls::sent(cluster, lane, member, &pending, text);
        call.pending = Some(pending);
        let caller = Caller::Client { needs_leader: false, credentials: Credentials::None };
        if !cluster.submit(member, CallOrigin::Lock(id, number), Call { caller, request }) {
            self.fail_call(cluster, id, "connection refused");
        }
    }

    /// Handles the member's admission of a request. Returns whether it should still be executed.
    pub(crate) fn on_admitted(&mut self, cluster: &mut Cluster, id: u64) -> bool {
        let Some(call) = self.open.get_mut(&id) else { return true };
        let Steps::Service(work) = &mut call.steps else { return true };
        match work.next() {
            Next::Admit(_) if call.is_abandoned => {
                let message = format!(
                    "lock call {id} began after its client left; expected it to be canceled"
                );
                cluster.fail(Violation::new(Invariant::NothingLeft, message));
                return false;
            }
            Next::Admit(_) => work.admitted(Ok(())), // A rejection arrives as the response.
            Next::Done => {
                self.end_lock_call(cluster, id);
                return false;
            }
            Next::Call(_) | Next::Watch(_) | Next::Tell(_) => {}
        }
        true
    }

    /// Handles the response to a call's pending request.
    pub(crate) fn on_call_result(&mut self, cluster: &mut Cluster, id: u64, result: CallResult) {
        let now = cluster.now;
        let Some(call) = self.open.get_mut(&id) else { return };
        let Some(pending) = call.pending.take() else { return };
        let member = call.member;
        let reply = result.clone().map_or_else(Reply::Failed, Reply::of);
        call.has_failed = result.as_ref().is_err_and(may_leave_key);
        let endpoint = cluster.hosts[member].boot().map(|boot| (member, boot));
        let outcome = record::outcome(&reply, now);
        let lane = lane_of_session(&cluster.plan.settings, call.session);
        events::calls::returned(cluster, lane, &pending, outcome.as_ref());
        let operation = outcome
            .and_then(|outcome| pending.into_record(outcome, endpoint))
            .map(record::without_sorted);
        self.record.extend(operation);
        match &mut call.steps {
            Steps::Service(work) => {
                let removed = work.position().filter(|_| deleted_any(&reply)).zip(reply.revision());
                work.on_response(result);
                if let Some((lock_key, at)) = removed {
                    self.clients.check_removed(cluster, &lock_key, at);
                }
                self.advance(cluster, id);
            }
            Steps::Plain(_) => {
                let client = call.client;
                self.open.remove(&id);
                if let Some(client) = client {
                    self.notify_caller(cluster, client, LockOutcome::Plain(Box::new(reply)));
                }
            }
        }
    }

    fn open_watches(&mut self, cluster: &mut Cluster, id: u64, requests: Vec<WatchCreateRequest>) {
        let Some(call) = self.open.get(&id) else { return };
        if call.is_abandoned {
            let message =
                format!("lock call {id} waits after its client left; expected it to be canceled");
            return cluster.fail(Violation::new(Invariant::Efficiency, message));
        }
        if call.watches.as_ref().is_some_and(|(_, open)| *open == requests) {
            return;
        }
        let member = call.member;
        self.close_lock_watches(cluster, id);
        self.streams += 1;
        let stream = StreamId(STREAM_BASE + self.streams);
        self.by_stream.insert(stream, id);
        let subject = Subject::Anonymous;
        watch_hub::send(cluster, member, WatchInput::Open { stream, needs_leader: false, subject });
        for request in &requests {
            watch_hub::send(cluster, member, WatchInput::Create(stream, request.clone()));
        }
        if let Some(call) = self.open.get_mut(&id) {
            call.watches = Some((stream, requests));
        }
        cluster.out.count(Counter::LocksAwaited);
    }

    fn close_lock_watches(&mut self, cluster: &mut Cluster, id: u64) {
        let Some(call) = self.open.get_mut(&id) else { return };
        let Some((stream, _)) = call.watches.take() else { return };
        let member = call.member;
        self.by_stream.remove(&stream);
        watch_hub::send(cluster, member, WatchInput::Close(stream));
    }

    /// Handles a watch response. Returns whether the stream belongs to a lock call.
    pub(crate) fn on_watch_response(
        &mut self,
        cluster: &mut Cluster,
        stream: StreamId,
        message: &WatchResponse,
        bytes: usize,
    ) -> bool {
        let Some(id) = self.by_stream.get(&stream).copied() else { return false };
        let Some(call) = self.open.get_mut(&id) else { return true };
        let member = call.member;
        if let Steps::Service(work) = &mut call.steps {
            work.on_watch_response(message);
        }
        if message.canceled {
            let before = std::mem::replace(&mut call.compacted, message.compact_revision);
            if message.compact_revision > 0 && before == message.compact_revision {
                let what = format!(
                    "lock call {id} watched compacted history twice; expected revision {before} or later"
                );
                cluster.fail(Violation::new(Invariant::Efficiency, what));
            }
            self.close_lock_watches(cluster, id);
        } else {
            watch_hub::send(cluster, member, WatchInput::Drained { stream, bytes });
        }
        self.advance(cluster, id);
        true
    }

    /// Handles the termination of a watch stream. Returns whether it belonged to a lock call.
    pub(crate) fn on_watch_end(
        &mut self,
        cluster: &mut Cluster,
        stream: StreamId,
        reason: CloseReason,
    ) -> bool {
        let Some(id) = self.by_stream.remove(&stream) else { return false };
        let Some(call) = self.open.get_mut(&id) else { return true };
        call.watches = None;
        // As in the server, a call with a pending request notices only when it watches again.
        if call.pending.is_none()
            && let Steps::Service(work) = &mut call.steps
        {
            work.on_watch_error(reason.unavailable().into());
        }
        self.advance(cluster, id);
        true
    }

    /// Fails all calls on a member that has stopped.
    pub(crate) fn disconnect_member(&mut self, cluster: &mut Cluster, member: usize) {
        let calls = self.open.iter().filter(|(_, call)| call.member == member);
        let lost: Vec<u64> = calls.map(|(id, _)| *id).collect();
        lost.into_iter().for_each(|id| self.fail_call(cluster, id, "connection lost"));
    }

    fn fail_call(&mut self, cluster: &mut Cluster, id: u64, reason: &str) {
        let Some(call) = self.open.remove(&id) else { return };
        self.by_stream.retain(|_, owner| *owner != id);
        if let Some(pending) = call.pending {
            let unknown = Outcome::Unknown { why: reason.to_owned() };
            let lane = lane_of_session(&cluster.plan.settings, call.session);
            events::calls::returned(cluster, lane, &pending, Some(&unknown));
            let endpoint = cluster.hosts[call.member].boot().map(|boot| (call.member, boot));
            self.record.extend(pending.into_record(unknown, endpoint));
        }
        if let Some(client) = call.client {
            self.notify_caller(cluster, client, LockOutcome::Failed);
        }
    }

    fn end_lock_call(&mut self, cluster: &mut Cluster, id: u64) {
        self.close_lock_watches(cluster, id);
        let Some(call) = self.open.remove(&id) else { return };
        if let Some(client) = call.client {
            self.notify_caller(cluster, client, LockOutcome::Done);
        }
        cleanup::check_nothing_left(cluster, &call);
    }
}
