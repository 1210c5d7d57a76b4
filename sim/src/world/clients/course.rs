//! What a client does next: it thinks, asks, takes the answer or gives up, and goes on.
//!
//! Not here: the picture of that, and what a client holds (`../clients.rs`).

use quorate_checks::history::Outcome;
use quorate_core::router::Request as ApiRequest;

use super::super::catch_up::WRITE_PAUSE;
use super::super::liveness::{LONG_LEASE, Phase};
use super::super::{Event, World};
use super::call::RequestBuilder;
use super::tally::count_reply;
use super::{Pending, Reply};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::plan::{Keys, Lease, Op, Put, PutLease, Range, Request};
use crate::record::{self, OpenCall};

/// Operations of probers, and those that are asked again, are numbered from here.
const PROBES: u32 = 1_000_000;
/// Renewals of a keeper are numbered from here, so many for each operation.
const RENEWALS: u32 = 2_000_000;
const RENEWALS_EACH: u32 = 100;

impl World {
    pub(in crate::world) fn open_clients(&mut self) {
        for client in 0..self.clients.planned {
            self.think(client);
        }
    }

    /// Lets every prober ask for a put and a read of all keys.
    pub(in crate::world) fn open_probers(&mut self) {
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

    pub(in crate::world) fn ask(&mut self, client: usize) {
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
        let pads_in_front =
            self.plan.settings.has_extended_oddities() && self.fate("value prefix").below(2) == 0;
        let caller = &mut self.clients.list[client];
        let asking = RequestBuilder {
            client: client as u8,
            number,
            known: &caller.known,
            known_to_any: &known_to_any,
            writes: 0,
            pads_in_front,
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

    pub(in crate::world) fn give_up(&mut self, client: usize, number: u32) {
        let caller = &self.clients.list[client];
        if caller.pending.as_ref().is_some_and(|pending| pending.asked.number == number) {
            let why = "no answer in time".to_owned();
            self.finish(client, Some(Outcome::Unknown { why }), false);
        }
    }

    pub(in crate::world) fn take_reply(&mut self, client: usize, number: u32) {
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
