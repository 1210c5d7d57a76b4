//! The clients, which record what they asked, what was answered, and when.
//!
//! ```text
//!   ask --> arrives at a member --> .. --> reply --> recorded --> thinks --> asks again
//!    |                                       |
//!    +-- no answer in time: outcome unknown -+    a later answer is ignored
//! ```
//! A client asks one thing after the other. When a call fails, it may go to the next member. In any
//! case it is a new session from then on, because no store promises that two connections see the
//! same past.
//!
//! Each client has a *keeper*, which renews leases while the client does other things, by single
//! calls or over a stream (`clients/keeper.rs`). After the faults there is one more client per
//! member, a *prober*, which demands answers.
//!
//! Invariants:
//! - C1. A call is recorded as refused only if it surely had no effect; in doubt its outcome is
//!   unknown.
//!
//! Not here: the messages (`clients/call.rs`), what a client knows (`clients/known.rs`), how the
//! record is judged (`judge.rs`).

mod call;
mod identity;
mod keeper;
mod known;
mod reply;
mod streams;
mod tally;
mod users;
mod watcher;

use std::collections::VecDeque;

use quorate_checks::history::{Operation, Outcome, Record};
use quorate_core::api::Credentials;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::router::Request as ApiRequest;

use super::catch_up::WRITE_PAUSE;
use super::liveness::{LONG_LEASE, Phase};
use super::{Event, World};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::plan::{Keys, Lease, Op, Plan, Put, PutLease, Range, Request};
use crate::record::{self, OpenCall};

pub use call::key_name;
pub use identity::token;
pub use keeper::KeepAliveStreams;
pub use reply::Reply;

use call::RequestBuilder;
use keeper::Keepers;
use known::{Known, KnownToAny};
use streams::Streams;
use tally::count_reply;

/// Operations of probers, and those that are asked again, are numbered from here.
const PROBES: u32 = 1_000_000;
/// Renewals of a keeper are numbered from here, so many for each operation.
const RENEWALS: u32 = 2_000_000;
const RENEWALS_EACH: u32 = 100;

/// All clients.
#[derive(Debug)]
pub struct Clients {
    list: Vec<Client>,
    /// How many of them follow the plan. They come first, then their keepers, then the probers.
    planned: usize,
    record: Vec<Operation>,
    streams: Streams,
    keepers: Keepers,
    known_to_any: KnownToAny,
    probes: u32,
}

#[derive(Debug)]
struct Client {
    member: usize,
    sessions: u64,
    script: VecDeque<Op>,
    pending: Option<Pending>,
    reply: Option<Reply>,
    known: Known,
    /// What a prober must still ask.
    wants: VecDeque<Request>,
    /// What it asks again if there is no answer.
    insists_on: Option<Request>,
    /// The log-in whose token it uses.
    token: Option<u32>,
}

#[derive(Debug)]
struct Pending {
    asked: OpenCall,
    call: ApiRequest,
    /// What the client has shown to prove who it is.
    credentials: Credentials,
    /// The pages of a streamed range that it has taken.
    pages: Vec<Vec<KeyValue>>,
    /// Which member has accepted the call, and which process of it. The client may have moved since, for
    /// the sake of a stream.
    endpoint: Option<(usize, u64)>,
    /// The newest revision that any client had seen when it asked.
    newest: i64,
}

impl Clients {
    pub fn new(plan: &Plan) -> Self {
        let (members, machines) = (plan.settings.members as usize, plan.settings.machines());
        let planned = plan.settings.clients as usize;
        let places =
            (0..planned).chain(0..planned).map(|client| client % members).chain(0..machines);
        let mut list: Vec<Client> = places.map(Client::new).collect();
        for op in &plan.ops {
            list[usize::from(op.client)].script.push_back(op.clone());
        }
        Self {
            list,
            planned,
            record: Vec::new(),
            streams: Streams::default(),
            keepers: Keepers::default(),
            known_to_any: KnownToAny::default(),
            probes: 0,
        }
    }

    pub fn len(&self) -> usize {
        self.list.len()
    }

    /// The member and the content of a call that is on its way.
    pub fn call(&self, client: usize, number: u32) -> Option<(usize, ApiRequest, Credentials)> {
        let pending = self.on_its_way(client, number)?;
        Some((self.list[client].member, pending.call.clone(), pending.credentials.clone()))
    }

    /// What a client has shown with such a call.
    pub fn credentials(&self, client: usize, number: u32) -> Option<&Credentials> {
        self.on_its_way(client, number).map(|pending| &pending.credentials)
    }

    fn on_its_way(&self, client: usize, number: u32) -> Option<&Pending> {
        self.list[client].pending.as_ref().filter(|pending| pending.asked.number == number)
    }

    /// A process of the member has accepted a call.
    pub fn connected(&mut self, client: usize, member: usize, boot: u64) {
        if let Some(pending) = &mut self.list[client].pending {
            pending.endpoint = Some((member, boot));
        }
    }

    /// Keeps a page of a streamed range. Returns how many there are; none if the client waits no more.
    pub fn take_page(&mut self, client: usize, number: u32, page: Vec<KeyValue>) -> Option<usize> {
        let pending = self.list[client].pending.as_mut();
        let pending = pending.filter(|pending| pending.asked.number == number)?;
        pending.pages.push(page);
        Some(pending.pages.len())
    }

    /// The pages of a streamed range that a client has taken.
    pub fn pages(&self, client: usize, number: u32) -> impl Iterator<Item = &KeyValue> {
        let pending = self.list[client].pending.as_ref();
        let pending = pending.filter(|pending| pending.asked.number == number);
        pending.into_iter().flat_map(|pending| pending.pages.iter().flatten())
    }

    /// Keeps an answer that is on its way. Returns whether the client still waits for it.
    pub fn post(&mut self, client: usize, number: u32, reply: Reply) -> bool {
        let client = &mut self.list[client];
        let waits = client.pending.as_ref().is_some_and(|pending| pending.asked.number == number);
        if waits && client.reply.is_none() {
            let pages = client.pending.as_mut().map(|it| std::mem::take(&mut it.pages));
            client.reply = Some(reply.behind(pages.unwrap_or_default()));
            return true;
        }
        false
    }

    /// Whether no client of the plan waits for an answer.
    pub fn are_idle(&self) -> bool {
        self.list[..self.probers()].iter().all(|client| client.pending.is_none())
    }

    /// Whether every prober got all its answers.
    pub fn are_content(&self) -> bool {
        self.list[self.all_probers()].iter().all(|prober| prober.wants.is_empty())
    }

    /// A member is down for good: nothing is asked of it any more.
    pub fn give_up_member(&mut self, member: usize) {
        let probers = self.all_probers();
        let theirs = self.list[probers].iter_mut().filter(|prober| prober.member == member);
        theirs.for_each(|prober| prober.wants.clear());
    }

    /// A renewal that was asked for over a stream and not answered.
    pub fn unanswered(&self) -> Option<String> {
        self.keepers.unanswered()
    }

    /// A watcher that should have been told of its progress by now, if there is one at these members.
    pub fn neglected(&self, members: &[usize], newest: i64, since: Micros) -> Option<String> {
        self.streams.neglected(members, newest, since)
    }

    /// Whether every watcher has seen everything up to a revision.
    pub fn have_seen(&self, revision: i64) -> bool {
        self.streams.have_seen(revision)
    }

    /// A watcher that has not seen everything up to a revision, if there is one.
    pub fn laggard(&self, revision: i64) -> Option<String> {
        self.streams.laggard(revision)
    }

    /// The records of all clients. Calls that are still open have an unknown outcome.
    pub fn close(&mut self) -> Vec<Record> {
        for client in &mut self.list {
            if let Some(pending) = client.pending.take() {
                let why = "the run ended".to_owned();
                self.record.extend(pending.asked.into_record(Outcome::Unknown { why }, None));
            }
        }
        self.record.extend(self.keepers.close());
        let operations = std::mem::take(&mut self.record).into_iter().map(Record::Operation);
        operations.chain(self.streams.close().into_iter().map(Record::Watch)).collect()
    }

    /// The clients that demand answers after the faults.
    pub fn all_probers(&self) -> std::ops::Range<usize> {
        self.probers()..self.list.len()
    }

    /// The member that a client talks to.
    pub fn member(&self, client: usize) -> usize {
        self.list[client].member
    }

    /// One more thing that a prober is to ask.
    pub fn want(&mut self, prober: usize, request: Request) {
        self.list[prober].wants.push_back(request);
    }

    fn probers(&self) -> usize {
        2 * self.planned
    }
}

impl Client {
    fn new(member: usize) -> Self {
        Self {
            member,
            sessions: 1,
            script: VecDeque::new(),
            pending: None,
            reply: None,
            known: Known::new(),
            wants: VecDeque::new(),
            insists_on: None,
            token: None,
        }
    }
}

impl World {
    pub(super) fn open_clients(&mut self) {
        for client in 0..self.clients.planned {
            self.think(client);
        }
    }

    /// Lets every prober ask for a put and a read of all keys.
    pub(super) fn open_probers(&mut self) {
        let everything =
            Range { keys: Keys::From(0), limit: 0, at: None, serializable: false, only: None };
        let mut long = self.plan.settings.long_lease;
        for client in self.clients.all_probers() {
            if !self.serves(self.clients.list[client].member) {
                continue;
            }
            let put = Put { key: client as u8, size: Some(0), lease: PutLease::None, prev: true };
            let ttl = std::mem::take(&mut long).cast_signed();
            let lease = Lease::Id(LONG_LEASE.0);
            let grant = (ttl > 0).then_some(Request::Grant { lease, ttl });
            let wants = [Request::Put(put), Request::Range(everything.clone())];
            self.clients.list[client].wants = grant.into_iter().chain(wants).collect();
            self.schedule_after(1, Event::Ask { client });
        }
    }

    fn think(&mut self, client: usize) {
        if let Some(op) = self.clients.list[client].script.front() {
            self.schedule_after(op.think, Event::Ask { client });
        }
    }

    pub(super) fn ask(&mut self, client: usize) {
        let prober = client >= self.clients.probers();
        if (!prober && self.phase != Phase::Safety) || self.clients.list[client].pending.is_some() {
            return;
        }
        let (number, request) = if prober {
            let Some(request) = self.clients.list[client].wants.front().cloned() else { return };
            self.clients.probes += 1;
            (PROBES + self.clients.probes, request)
        } else {
            let Some(op) = self.clients.list[client].script.pop_front() else { return };
            (op.number, op.request)
        };
        self.do_now(client, number, &request);
    }

    /// Sends a request. The client waits for the answers to calls, but not to watches and renewals.
    fn do_now(&mut self, client: usize, number: u32, request: &Request) {
        match request {
            Request::Keep { lease, every, times } => {
                self.keep(client, number, *lease, *every, *times);
                self.think(client);
            }
            Request::Watch(watch) => {
                self.watch(client, number, watch);
                self.think(client);
            }
            Request::Cancel(op) => {
                self.cancel(client, *op);
                self.think(client);
            }
            Request::Progress(stream) => {
                self.ask_progress(client, *stream);
                self.think(client);
            }
            Request::Pace(stream, every) => {
                self.pace(client, *stream, *every);
                self.think(client);
            }
            Request::Close(stream) => {
                self.close_stream(client, *stream);
                self.think(client);
            }
            Request::Put(_)
            | Request::Delete(_)
            | Request::Range(_)
            | Request::Txn(_)
            | Request::Compact { .. }
            | Request::Grant { .. }
            | Request::Revoke(_)
            | Request::KeepAlive(_)
            | Request::TimeToLive { .. }
            | Request::Leases
            | Request::LogIn
            | Request::Users(_)
            | Request::MoveLeader(_) => self.call_out(client, number, request),
        }
    }

    /// Lets the client's keeper renew a lease for some time.
    fn keep(&mut self, client: usize, number: u32, lease: Lease, every: Micros, times: u32) {
        let index = self.clients.planned + client;
        let (member, own) = (self.clients.list[client].member, self.clients.list[client].known.own);
        let keeper = &mut self.clients.list[index];
        let idle = keeper.script.is_empty() && keeper.pending.is_none();
        if idle {
            keeper.member = member; // Otherwise a call is still in progress at its present member.
        }
        keeper.known.own = own;
        let first = RENEWALS + number * RENEWALS_EACH;
        let renewal = |number| Op {
            number,
            client: client as u8,
            think: every,
            request: Request::KeepAlive(lease),
        };
        keeper.script = (first..first + times.min(RENEWALS_EACH)).map(renewal).collect();
        if idle {
            self.think(index);
        }
    }

    fn call_out(&mut self, client: usize, number: u32, request: &Request) {
        let known_to_any = self.clients.known_to_any;
        let caller = &mut self.clients.list[client];
        let asking = RequestBuilder {
            client: client as u8,
            number,
            known: &caller.known,
            known_to_any: &known_to_any,
            writes: 0,
        };
        let Some(call) = asking.call(request) else { return self.think(client) };
        let credentials = self.credentials(client, &call);
        let keepers = self.clients.planned..self.clients.probers();
        let caller = &mut self.clients.list[client];
        let session = client as u64 * 100_000 + caller.sessions;
        let asked =
            OpenCall { number, session, invoked: self.now, request: record::request(&call) };
        self.counters.count(Counter::Calls);
        if let ApiRequest::Range(range) = &call {
            self.counters.add(Counter::OldReads, u64::from(range.revision > 0));
        }
        let keeps = keepers.contains(&client) && self.plan.settings.keeper_pace > 0;
        if let (ApiRequest::KeepAlive(lease), true) = (&call, keeps) {
            caller.sessions += 1; // Several of its requests are in progress at once.
            self.renew(client, *lease, asked);
            return self.think(client);
        }
        let insists = self.plan.settings.insists > 0 && matches!(request, Request::Users(_));
        caller.insists_on = insists.then(|| request.clone());
        let (member, patience) = (caller.member, self.plan.settings.patience);
        let newest = known_to_any.newest;
        caller.pending =
            Some(Pending { asked, call, credentials, pages: Vec::new(), endpoint: None, newest });
        self.trace
            .event(self.now, format_args!("c{client} asks n{} #{number} {request}", member + 1));
        self.schedule_after(self.plan.settings.service, Event::CallArrives { client, number });
        self.schedule_after(patience, Event::GiveUp { client, number });
    }

    pub(super) fn give_up(&mut self, client: usize, number: u32) {
        let caller = &self.clients.list[client];
        if caller.pending.as_ref().is_some_and(|pending| pending.asked.number == number) {
            let why = "no answer in time".to_owned();
            self.finish(client, Some(Outcome::Unknown { why }), false);
        }
    }

    pub(super) fn take_reply(&mut self, client: usize, number: u32) {
        let caller = &mut self.clients.list[client];
        let Some(pending) = caller.pending.as_ref().filter(|it| it.asked.number == number) else {
            return;
        };
        let Some(reply) = caller.reply.take() else { return };
        caller.known.learn(&pending.call, &reply, &mut self.clients.known_to_any);
        count_reply(&mut self.counters, &pending.call, &reply, pending.newest);
        if matches!((&pending.call, &reply), (ApiRequest::LogIn { .. }, Reply::Auth(_))) {
            caller.token = Some(number);
            // Its next call may come to a member that has not applied the log-in yet.
            let moves = self.fate("logged in").of(u64::from(number)).below(2) == 0;
            if moves && self.plan.settings.moves > 0 {
                let caller = &mut self.clients.list[client];
                caller.member = (caller.member + 1) % self.hosts.len();
            }
            self.counters.count(Counter::LogIns);
        }
        let answered = reply.is_an_answer();
        self.finish(client, record::outcome(&reply, self.now), answered);
    }

    /// A call is over. Without an outcome it is no part of the record.
    fn finish(&mut self, client: usize, outcome: Option<Outcome>, answered: bool) {
        let caller = &mut self.clients.list[client];
        caller.reply = None;
        let Some(pending) = caller.pending.take() else { return };
        let number = pending.asked.number;
        self.trace.event(self.now, format_args!("c{client} #{number} {}", record::Shown(&outcome)));
        self.counters.count(match outcome {
            Some(Outcome::Ok { .. }) | None => Counter::Answered,
            Some(Outcome::Refused { .. }) => Counter::Refused,
            Some(Outcome::Unknown { .. }) => Counter::Unknown,
        });
        let endpoint = pending.endpoint;
        let record = outcome.and_then(|outcome| pending.asked.into_record(outcome, endpoint));
        self.clients.record.extend(record);
        self.go_on(client, answered);
    }

    /// What a client does after a call.
    fn go_on(&mut self, client: usize, answered: bool) {
        let prober = client >= self.clients.probers();
        let moves = self.plan.settings.moves > 0 && !prober;
        let members = self.hosts.len();
        let caller = &mut self.clients.list[client];
        if !answered {
            caller.sessions += 1;
            if moves {
                caller.member = (caller.member + 1) % members;
                self.counters.count(Counter::Moves);
            }
        }
        if let Some(request) = caller.insists_on.take().filter(|_| !answered) {
            self.clients.probes += 1;
            let (number, think) = (PROBES + self.clients.probes, self.plan.settings.heartbeat);
            caller.script.push_front(Op { number, client: client as u8, think, request });
        }
        if !prober {
            return self.think(client);
        }
        if answered {
            caller.wants.pop_front();
            if caller.wants.is_empty() {
                self.write_on(client);
            }
        }
        let writes_on = self.catch_up.is_some() || self.disturbance.is_some();
        let pause = match (answered, writes_on) {
            (true, false) => 1,
            (true, true) => WRITE_PAUSE,
            (false, _) => self.plan.settings.heartbeat,
        };
        self.schedule_after(pause, Event::Ask { client });
    }
}
