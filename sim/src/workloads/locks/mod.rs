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

use bytes::Bytes;
use quorate_checks::history::{Operation, Outcome};
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchResponse};
use quorate_core::api::v3electionpb::ResignRequest;
use quorate_core::api::{Credentials, Subject};
use quorate_core::lock::{Next, Place, Request as LockRequest, Response as LockResponse, Work};
use quorate_core::router::{Call, Caller, Request};
use quorate_core::watch::{Ending, StreamId, WatchInput};

use self::cleanup::{excuses, removes};
use self::contenders::LockClients;
use self::observers::ElectionObservers;
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::event::Event;
use crate::cluster::hooks::CallResult;
use crate::cluster::record::{self, OpenCall};
use crate::cluster::reply::Reply;
use crate::cluster::router::CallOrigin;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, watch_hub};

/// The first operation number for lock clients and their calls.
const OPERATIONS: u32 = 3_000_000;
/// The first session number for the services.
const SESSIONS: u64 = 1_000_000_000;
/// The first watch stream ID for the services. Lower IDs belong to clients.
const STREAMS: u64 = 1 << 40;
/// The maximum time until a member notices that a client has disconnected.
const GONE: Micros = 1500 * MILLI;

/// The lock clients, the election observers, and their open calls.
#[derive(Debug, Default)]
pub struct LockCalls {
    open: BTreeMap<u64, LockCall>,
    by_stream: BTreeMap<StreamId, u64>,
    begun: u64,
    operations: u32,
    streams: u64,
    pub record: Vec<Operation>,
    pub clients: LockClients,
    pub observers: ElectionObservers,
}

#[derive(Debug)]
pub struct LockCall {
    steps: Steps,
    member: usize,
    /// The waiting client, or `None` once it has stopped waiting.
    client: Option<Asker>,
    observes: bool,
    session: u64,
    asked: Option<OpenCall>,
    watches: Option<(StreamId, Vec<WatchCreateRequest>)>,
    /// Whether the member has noticed that the client disconnected.
    is_given_up: bool,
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
pub enum Asker {
    /// A client that acquires locks.
    Contender(usize),
    /// A client that observes an election.
    Observer(usize),
}

/// A single request, or the state machine of a Lock or Election call.
#[derive(Debug)]
pub enum Steps {
    /// A single KV or lease request.
    Once(Request),
    Work(Box<Work>),
}

/// The result of a call, as its client sees it.
#[derive(Debug)]
pub enum Told {
    /// The reply to a plain request.
    Plain(Box<Reply>),
    /// The lock was acquired.
    Granted(Place),
    /// Any other successful service response.
    Done,
    /// An error or a timeout.
    Failed,
}

impl LockCalls {
    /// Returns whether only observers have open calls.
    pub fn are_idle(&self) -> bool {
        self.open.values().all(|call| call.observes)
    }

    /// Starts a plain request, and returns its operation number.
    pub fn begin_plain(
        &mut self,
        cluster: &mut Cluster,
        client: Asker,
        session: u64,
        request: Request,
    ) -> u32 {
        let number = OPERATIONS + self.operations + 1;
        self.begin_lock_call(cluster, client, session, Steps::Once(request));
        number
    }

    /// Starts a call to the Lock or Election service.
    pub fn begin_work(&mut self, cluster: &mut Cluster, client: Asker, request: LockRequest) {
        let session = SESSIONS + self.begun;
        let resigns = match &request {
            LockRequest::Resign(ResignRequest { leader: Some(it) }) => {
                Some((it.key.clone(), it.rev))
            }
            _ => None,
        };
        let work = Box::new(Work::new(request, None));
        self.begin_lock_call(cluster, client, session, Steps::Work(work));
        if let Some(call) = self.open.get_mut(&self.begun) {
            call.resigns = resigns;
        }
    }

    fn begin_lock_call(
        &mut self,
        cluster: &mut Cluster,
        client: Asker,
        session: u64,
        steps: Steps,
    ) {
        self.begun += 1;
        let id = self.begun;
        let (member, patience) = match client {
            Asker::Contender(client) => self.clients.lock_client_waits(cluster, client, id),
            Asker::Observer(observer) => self.observers.observer_waits(cluster, observer, id),
        };
        let call = LockCall {
            steps,
            member,
            client: Some(client),
            observes: matches!(client, Asker::Observer(_)),
            session,
            asked: None,
            watches: None,
            is_given_up: false,
            is_granted: false,
            has_failed: false,
            compacted: 0,
            resigns: None,
        };
        self.open.insert(id, call);
        cluster.schedule_after(patience, Event::LockPatienceOver { call: id });
        self.go_on_with_lock(cluster, id);
    }

    /// Returns whether an observer should keep waiting for the final leader. A new call would hide
    /// any update that this one missed.
    pub fn waits_for_the_last(&self, cluster: &Cluster, id: u64) -> bool {
        let client = self.open.get(&id).and_then(|call| call.client);
        let Some(Asker::Observer(observer)) = client else { return false };
        cluster.timeline.phase != Phase::Safety && self.observers.has_put(observer)
    }

    /// Handles a client timeout. The member notices the disconnect later.
    pub fn lock_patience_over(&mut self, cluster: &mut Cluster, id: u64) {
        self.leave_call(cluster, id)
            .into_iter()
            .for_each(|client| self.tell_asker(cluster, client, Told::Failed));
    }

    /// Starts a call and abandons it immediately.
    pub fn begin_and_leave(&mut self, cluster: &mut Cluster, client: Asker, request: LockRequest) {
        self.begin_work(cluster, client, request);
        self.leave_call(cluster, self.begun);
    }

    /// Detaches and returns the waiting client, and schedules the disconnect.
    fn leave_call(&mut self, cluster: &mut Cluster, id: u64) -> Option<Asker> {
        let client = self.open.get_mut(&id)?.client.take()?;
        let delay = cluster.fate("lock client gone").of(id).below(GONE);
        cluster.schedule_after(delay, Event::LockClientGone { call: id });
        Some(client)
    }

    fn tell_asker(&mut self, cluster: &mut Cluster, client: Asker, told: Told) {
        match client {
            Asker::Contender(client) => self.clients.tell_lock_client(cluster, client, told),
            Asker::Observer(observer) => self.observers.tell_observer(cluster, observer, &told),
        }
    }

    /// Cancels a call when the member notices that its client has disconnected.
    pub fn lock_client_gone(&mut self, cluster: &mut Cluster, id: u64) {
        if let Some(call) = self.open.get_mut(&id)
            && let Steps::Work(work) = &mut call.steps
        {
            work.give_up();
            call.is_given_up = true;
            cluster.out.count(Counter::LocksGivenUp);
            self.go_on_with_lock(cluster, id);
        }
    }

    /// Drives a call until it has to wait.
    fn go_on_with_lock(&mut self, cluster: &mut Cluster, id: u64) {
        while let Some(call) = self.open.get_mut(&id) {
            if call.asked.is_some() {
                return;
            }
            let next = match &call.steps {
                Steps::Once(request) => Next::Call(request.clone()),
                Steps::Work(work) => work.next(),
            };
            match next {
                // The request queues at the member like any other, which then calls
                // `lock_admitted`.
                Next::Admit(request) | Next::Call(request) => {
                    return self.call_for_lock(cluster, id, request);
                }
                Next::Watch(requests) => return self.watch_for_lock(cluster, id, requests),
                Next::Tell(result) => {
                    let Steps::Work(work) = &mut call.steps else { return };
                    // An observer receives a stream of responses.
                    if let (Some(Asker::Observer(observer)), Ok(LockResponse::Leader(news))) =
                        (call.client, &result)
                    {
                        work.told(true);
                        self.hear_of_leader(cluster, observer, news);
                        continue;
                    }
                    if let Err(why) = &result {
                        let (code, text) = why.status();
                        let line = format_args!("lock call {id} fails: {code:?}, {text}");
                        cluster.log(line);
                        if text.ends_with("leader changed") && work.place().is_some() {
                            let what = format!(
                                "lock call {id} failed on a leader change; expected a retry"
                            );
                            cluster.fail(Violation::new(Invariant::Liveness, what));
                            return;
                        }
                    }
                    let place = work.place().filter(|place| place.granted.is_some());
                    let resigned = call.resigns.take().filter(|_| result.is_ok());
                    let member = call.member;
                    let client = call.client.take();
                    work.told(client.is_some());
                    call.is_granted = client.is_some();
                    let told = match (result, place) {
                        (Ok(_), Some(place)) => Told::Granted(place),
                        (Ok(_), None) => Told::Done,
                        (Err(_), _) => Told::Failed,
                    };
                    if let Some((key, created)) = resigned
                        && cleanup::has_pair(cluster, member, &key, |kv| {
                            kv.create_revision == created
                        })
                    {
                        let what = format!(
                            "{key:?} (revision {created}) remains after Resign; expected no key"
                        );
                        cluster.fail(Violation::new(Invariant::NothingLeft, what));
                    }
                    if let Some(client) = client {
                        self.tell_asker(cluster, client, told);
                    }
                }
                Next::Done => return self.end_lock_call(cluster, id),
            }
        }
    }

    fn call_for_lock(&mut self, cluster: &mut Cluster, id: u64, request: Request) {
        self.operations += 1;
        let number = OPERATIONS + self.operations;
        let invoked = cluster.now;
        let Some(call) = self.open.get_mut(&id) else { return };
        let asked =
            OpenCall { number, session: call.session, invoked, request: record::request(&request) };
        call.asked = Some(asked);
        let member = call.member;
        let caller = Caller::Client { needs_leader: false, credentials: Credentials::None };
        if !cluster.submit(member, CallOrigin::Lock(id, number), Call { caller, request }) {
            self.lose_lock_call(cluster, id, "connection refused");
        }
    }

    /// Handles the member's admission of a request. Returns whether it should still be executed.
    pub fn lock_admitted(&mut self, cluster: &mut Cluster, id: u64) -> bool {
        let Some(call) = self.open.get_mut(&id) else { return true };
        let Steps::Work(work) = &mut call.steps else { return true };
        match work.next() {
            Next::Admit(_) if call.is_given_up => {
                let what = format!(
                    "lock call {id} began after its client left; expected it to be canceled"
                );
                cluster.fail(Violation::new(Invariant::NothingLeft, what));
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
    pub fn lock_answered(&mut self, cluster: &mut Cluster, id: u64, told: CallResult) {
        let now = cluster.now;
        let Some(call) = self.open.get_mut(&id) else { return };
        let Some(asked) = call.asked.take() else { return };
        let member = call.member;
        let reply = told.clone().map_or_else(Reply::Failed, Reply::of);
        call.has_failed = told.as_ref().is_err_and(excuses);
        let endpoint = cluster.hosts[member].boot().map(|boot| (member, boot));
        let operation = record::outcome(&reply, now)
            .and_then(|outcome| asked.into_record(outcome, endpoint))
            .map(record::without_sorted);
        self.record.extend(operation);
        match &mut call.steps {
            Steps::Work(work) => {
                let removed = work.place().filter(|_| removes(&reply)).zip(reply.revision());
                work.answered(told);
                if let Some((place, at)) = removed {
                    self.clients.check_removed(cluster, &place, at);
                }
                self.go_on_with_lock(cluster, id);
            }
            Steps::Once(_) => {
                let client = call.client;
                self.open.remove(&id);
                if let Some(client) = client {
                    self.tell_asker(cluster, client, Told::Plain(Box::new(reply)));
                }
            }
        }
    }

    fn watch_for_lock(
        &mut self,
        cluster: &mut Cluster,
        id: u64,
        requests: Vec<WatchCreateRequest>,
    ) {
        let Some(call) = self.open.get(&id) else { return };
        if call.is_given_up {
            let what =
                format!("lock call {id} waits after its client left; expected it to be canceled");
            return cluster.fail(Violation::new(Invariant::Efficiency, what));
        }
        if call.watches.as_ref().is_some_and(|(_, open)| *open == requests) {
            return;
        }
        let member = call.member;
        self.close_lock_watches(cluster, id);
        self.streams += 1;
        let stream = StreamId(STREAMS + self.streams);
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
    pub fn lock_watched(
        &mut self,
        cluster: &mut Cluster,
        stream: StreamId,
        message: &WatchResponse,
        bytes: usize,
    ) -> bool {
        let Some(id) = self.by_stream.get(&stream).copied() else { return false };
        let Some(call) = self.open.get_mut(&id) else { return true };
        let member = call.member;
        if let Steps::Work(work) = &mut call.steps {
            work.watched(message);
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
        self.go_on_with_lock(cluster, id);
        true
    }

    /// Handles the termination of a watch stream. Returns whether it belonged to a lock call.
    pub fn lock_unwatched(&mut self, cluster: &mut Cluster, stream: StreamId, why: Ending) -> bool {
        let Some(id) = self.by_stream.remove(&stream) else { return false };
        let Some(call) = self.open.get_mut(&id) else { return true };
        call.watches = None;
        // As in the server, a call with a pending request notices only when it watches again.
        if call.asked.is_none()
            && let Steps::Work(work) = &mut call.steps
        {
            work.unwatched(why.unavailable().into());
        }
        self.go_on_with_lock(cluster, id);
        true
    }

    /// Fails all calls on a member that has stopped.
    pub fn break_locks(&mut self, cluster: &mut Cluster, member: usize) {
        let calls = self.open.iter().filter(|(_, call)| call.member == member);
        let lost: Vec<u64> = calls.map(|(id, _)| *id).collect();
        lost.into_iter().for_each(|id| self.lose_lock_call(cluster, id, "connection lost"));
    }

    fn lose_lock_call(&mut self, cluster: &mut Cluster, id: u64, why: &str) {
        let Some(call) = self.open.remove(&id) else { return };
        self.by_stream.retain(|_, owner| *owner != id);
        if let Some(asked) = call.asked {
            let unknown = Outcome::Unknown { why: why.to_owned() };
            let endpoint = cluster.hosts[call.member].boot().map(|boot| (call.member, boot));
            self.record.extend(asked.into_record(unknown, endpoint));
        }
        if let Some(client) = call.client {
            self.tell_asker(cluster, client, Told::Failed);
        }
    }

    fn end_lock_call(&mut self, cluster: &mut Cluster, id: u64) {
        self.close_lock_watches(cluster, id);
        let Some(call) = self.open.remove(&id) else { return };
        if let Some(client) = call.client {
            self.tell_asker(cluster, client, Told::Done);
        }
        cleanup::check_nothing_left(cluster, &call);
    }
}
