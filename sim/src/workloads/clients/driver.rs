//! The loop of a client: wait, send a request, and receive the reply or time out.

use quorate_checks::history::Outcome;
use quorate_core::api::Credentials;
use quorate_core::router::Request as ApiRequest;
use quorate_core::types::LeaseId;

use super::requests::{RequestBuilder, watch_request};
use super::statistics::count_reply;
use super::watcher::Watcher;
use super::{Clients, Pending, identity, repeated_keys};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros};
use crate::cluster::Cluster;
use crate::cluster::checker::Checker;
use crate::cluster::event::Event;
use crate::cluster::hooks::CallResult;
use crate::cluster::record::{self, OpenCall};
use crate::cluster::reply::Reply;
use crate::cluster::router::CallOrigin;
use crate::cluster::timeline::{self, Phase};
use crate::plan::types::{
    AvailabilityCheck, Keys, Lease, Op, Put, PutLease, Range, Request, WRITE_PAUSE,
};
use crate::workloads::tokens;

/// The first operation number for probes and retries.
const PROBES: u32 = 1_000_000;
/// The first operation number for lease renewals. Each planned operation has a block of numbers.
const RENEWALS: u32 = 2_000_000;
const RENEWALS_EACH: u32 = 100;
/// Each client numbers its sessions in a range of this size.
pub const SESSIONS_PER_CLIENT: u64 = 100_000;
/// The lease that all probers renew in the mixed workload, and its TTL in seconds.
const SHARED_LEASE: i64 = 78;
const SHARED_TTL: i64 = 3;
/// The shared lease is renewed during a short window at the start of each interval.
const RENEWED_EVERY: Micros = 1300 * MILLI;
const RENEWED_FOR: Micros = 60 * MILLI;
/// The lease that is granted after the faults to check expiry.
pub const LONG_LEASE: LeaseId = LeaseId(77);

impl Clients {
    /// Keeps a prober writing while a follower is catching up or being disturbed, unless the prober
    /// is connected to that follower.
    fn write_on(&mut self, cluster: &mut Cluster, client: usize) {
        let member = self.member(client);
        let catches_up = cluster.timeline.lagging.is_some_and(|lagging| lagging != member);
        if (catches_up && !cluster.hosts[member].retired)
            || timeline::writes_undisturbed(cluster, member)
        {
            let put = Put { key: client as u8, size: Some(0), lease: PutLease::None, prev: false };
            let request = further_request(cluster, client).unwrap_or(Request::Put(put));
            self.want(client, request);
        }
    }

    /// Makes the probers send requests again.
    pub fn resume_probers(&mut self, cluster: &mut Cluster) {
        for client in self.all_probers() {
            self.write_on(cluster, client);
            cluster.schedule_after(1, Event::Ask { client });
        }
    }

    pub fn open_clients(&mut self, cluster: &mut Cluster) {
        for client in 0..self.planned {
            self.think(cluster, client);
        }
    }

    /// Queues a put and a read of all keys for every prober.
    pub fn open_probers(&mut self, cluster: &mut Cluster) {
        let everything =
            Range { keys: Keys::From(0), limit: 0, at: None, serializable: false, only: None };
        let mut long = cluster.plan.settings.expiry_check_ttl;
        for client in self.all_probers() {
            if !cluster.serves(self.list[client].member) {
                continue;
            }
            let put = Put { key: client as u8, size: Some(0), lease: PutLease::None, prev: true };
            let ttl = std::mem::take(&mut long).cast_signed();
            let lease = Lease::Id(LONG_LEASE.0);
            let grant = (ttl > 0).then_some(Request::Grant { lease, ttl });
            let wants = [Request::Put(put), Request::Range(everything.clone())];
            self.list[client].wants = grant.into_iter().chain(wants).collect();
            cluster.schedule_after(1, Event::Ask { client });
        }
    }

    fn think(&mut self, cluster: &mut Cluster, client: usize) {
        if let Some(op) = self.list[client].script.front() {
            cluster.schedule_after(op.think, Event::Ask { client });
        }
    }

    pub fn ask(&mut self, cluster: &mut Cluster, client: usize) {
        let prober = client >= self.probers();
        if (!prober && cluster.timeline.phase != Phase::Safety)
            || self.list[client].pending.is_some()
        {
            return;
        }
        let (number, request) = if prober {
            let Some(request) = self.list[client].wants.front().cloned() else { return };
            self.probes += 1;
            (PROBES + self.probes, request)
        } else {
            let Some(op) = self.list[client].script.pop_front() else { return };
            (op.number, op.request)
        };
        self.do_now(cluster, client, number, &request);
    }

    /// Sends a request. The client waits for the responses to calls, but not to watches and
    /// renewals.
    fn do_now(&mut self, cluster: &mut Cluster, client: usize, number: u32, request: &Request) {
        match request {
            Request::Keep { lease, every, times } => {
                self.keep(cluster, client, number, *lease, (*every, *times));
                self.think(cluster, client);
            }
            Request::Watch(watch) => {
                let known = &self.list[client].known;
                let start = watch.from.map_or(0, |point| known.revision(point, &self.known_to_any));
                let watcher = Watcher::new(client, number, watch_request(watch, start));
                self.streams.watch(cluster, &mut self.list, (client, watch.stream), watcher);
                self.think(cluster, client);
            }
            Request::Cancel(op) => {
                self.streams.cancel(cluster, client, *op);
                self.think(cluster, client);
            }
            Request::Progress(stream) => {
                self.streams.ask_progress(cluster, client, *stream);
                self.think(cluster, client);
            }
            Request::Pace(stream, every) => {
                self.streams.pace(client, *stream, *every);
                self.think(cluster, client);
            }
            Request::Close(stream) => {
                self.streams.close_stream(cluster, client, *stream);
                self.think(cluster, client);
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
            | Request::MoveLeader(_) => self.call_out(cluster, client, number, request),
        }
    }

    /// Schedules periodic renewals of a lease on the client's keeper.
    fn keep(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        number: u32,
        lease: Lease,
        (every, times): (Micros, u32),
    ) {
        let index = self.planned + client;
        let (member, own) = (self.list[client].member, self.list[client].known.own);
        let keeper = &mut self.list[index];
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
            self.think(cluster, index);
        }
    }

    fn call_out(&mut self, cluster: &mut Cluster, client: usize, number: u32, request: &Request) {
        let known_to_any = self.known_to_any;
        let pads_in_front = cluster.plan.settings.common_value_prefixes
            && cluster.fate("value prefix").below(2) == 0;
        let caller = &mut self.list[client];
        let asking = RequestBuilder {
            client: client as u8,
            number,
            known: &caller.known,
            known_to_any: &known_to_any,
            writes: 0,
            pads_in_front,
        };
        let Some(mut call) = asking.call(request) else { return self.think(cluster, client) };
        if let ApiRequest::Txn(txn) = &mut call
            && cluster.plan.settings.repeated_txn_keys
        {
            repeated_keys::add_deletes(txn, cluster.fate("repeated keys").of(u64::from(number)));
        }
        let credentials = identity::credentials(cluster, &self.list, client, &call);
        let keepers = self.planned..self.probers();
        let caller = &mut self.list[client];
        let session = client as u64 * SESSIONS_PER_CLIENT + caller.sessions;
        let asked =
            OpenCall { number, session, invoked: cluster.now, request: record::request(&call) };
        cluster.out.count(Counter::Calls);
        if let ApiRequest::Range(range) = &call {
            cluster.out.add(Counter::OldReads, u64::from(range.revision > 0));
        }
        let keeps = keepers.contains(&client) && cluster.plan.settings.keep_alive_read_delay > 0;
        if let (ApiRequest::KeepAlive(lease), true) = (&call, keeps) {
            caller.sessions += 1; // Several of its requests are in progress at once.
            self.keepers.renew(cluster, &mut self.list, client, *lease, asked);
            return self.think(cluster, client);
        }
        let insists =
            cluster.plan.settings.retry_auth_changes && matches!(request, Request::Users(_));
        caller.insists_on = insists.then(|| request.clone());
        let (member, patience) = (caller.member, cluster.plan.settings.client_timeout);
        let newest = known_to_any.newest;
        caller.pending =
            Some(Pending { asked, call, credentials, pages: Vec::new(), endpoint: None, newest });
        cluster.log(format_args!("c{client} asks n{} #{number} {request}", member + 1));
        cluster.schedule_after(
            cluster.plan.settings.scheduling_delay,
            Event::CallArrives { client, number },
        );
        cluster.schedule_after(patience, Event::GiveUp { client, number });
    }

    pub fn give_up(&mut self, cluster: &mut Cluster, client: usize, number: u32) {
        let caller = &self.list[client];
        if caller.pending.as_ref().is_some_and(|pending| pending.asked.number == number) {
            let why = "no answer in time".to_owned();
            self.finish(cluster, client, Some(Outcome::Unknown { why }), false);
        }
    }

    pub fn take_reply(&mut self, cluster: &mut Cluster, client: usize, number: u32) {
        let caller = &mut self.list[client];
        let Some(pending) = caller.pending.as_ref().filter(|it| it.asked.number == number) else {
            return;
        };
        let Some(reply) = caller.reply.take() else { return };
        caller.known.learn(&pending.call, &reply, &mut self.known_to_any);
        count_reply(&mut cluster.out.counters, &pending.call, &reply, pending.newest);
        if matches!((&pending.call, &reply), (ApiRequest::LogIn { .. }, Reply::Auth(_))) {
            caller.token = Some(number);
            // The next call may reach a member that has not applied the Authenticate yet.
            let moves = cluster.fate("logged in").of(u64::from(number)).below(2) == 0;
            if moves && cluster.plan.settings.client_failover {
                let caller = &mut self.list[client];
                caller.member = (caller.member + 1) % cluster.hosts.len();
            }
            cluster.out.count(Counter::LogIns);
        }
        let answered = reply.is_an_answer();
        self.finish(cluster, client, record::outcome(&reply, cluster.now), answered);
    }

    /// Completes the pending call. A call without an outcome is omitted from the history.
    fn finish(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        outcome: Option<Outcome>,
        answered: bool,
    ) {
        let caller = &mut self.list[client];
        caller.reply = None;
        let Some(pending) = caller.pending.take() else { return };
        let number = pending.asked.number;
        cluster.log(format_args!("c{client} #{number} {}", record::Shown(&outcome)));
        cluster.out.count(match outcome {
            Some(Outcome::Ok { .. }) | None => Counter::Answered,
            Some(Outcome::Refused { .. }) => Counter::Refused,
            Some(Outcome::Unknown { .. }) => Counter::Unknown,
        });
        let endpoint = pending.endpoint;
        let record = outcome.and_then(|outcome| pending.asked.into_record(outcome, endpoint));
        self.record.extend(record);
        self.go_on(cluster, client, answered);
    }

    /// Schedules the client's next request, with failover or a retry if the last one got no
    /// response.
    fn go_on(&mut self, cluster: &mut Cluster, client: usize, answered: bool) {
        let prober = client >= self.probers();
        let moves = cluster.plan.settings.client_failover && !prober;
        let members = cluster.hosts.len();
        let caller = &mut self.list[client];
        if !answered {
            caller.sessions += 1;
            if moves {
                caller.member = (caller.member + 1) % members;
                cluster.out.count(Counter::Moves);
            }
        }
        if let Some(request) = caller.insists_on.take().filter(|_| !answered) {
            self.probes += 1;
            let (number, think) = (PROBES + self.probes, cluster.plan.settings.heartbeat_interval);
            caller.script.push_front(Op { number, client: client as u8, think, request });
        }
        if !prober {
            return self.think(cluster, client);
        }
        if answered {
            caller.wants.pop_front();
            if caller.wants.is_empty() {
                self.write_on(cluster, client);
            }
        }
        let writes_on =
            cluster.timeline.lagging.is_some() || cluster.timeline.disturbance.is_some();
        let pause = match (answered, writes_on) {
            (true, false) => 1,
            (true, true) => WRITE_PAUSE,
            (false, _) => cluster.plan.settings.heartbeat_interval,
        };
        cluster.schedule_after(pause, Event::Ask { client });
    }

    /// Turns a member's response into the client's reply, and sends it.
    pub fn respond_to_client(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        (client, number): (usize, u32),
        result: CallResult,
    ) {
        let call = self.client_call(client, number);
        if result.is_ok() {
            cluster.report(checker.on_client_read(cluster, member, call));
        } else if let Some((_, Credentials::Token(token))) = call.pending {
            tokens::report_rejected_token(cluster, checker, member, token, number, &result);
        }
        let reply = if self.is_broken_off(cluster, client, number, &result) {
            Reply::Lost
        } else {
            result.map_or_else(Reply::Failed, Reply::of)
        };
        cluster.report(checker.on_client_reply(cluster, member, call, &reply));
        self.check_stream(cluster, member, client, number, &reply);
        tokens::use_new_token(cluster, member, call, &reply);
        self.reply(cluster, CallOrigin::Client(client, number), reply);
    }

    /// Sends a response or a connection error to a client.
    pub fn reply(&mut self, cluster: &mut Cluster, origin: CallOrigin, reply: Reply) {
        match origin {
            CallOrigin::Client(client, number) => {
                if self.post(client, number, reply) {
                    cluster.schedule_after(
                        cluster.plan.settings.scheduling_delay,
                        Event::Reply { client, number },
                    );
                }
            }
            CallOrigin::Stream(client, stream) => {
                self.streams.refuse_stream(cluster, (client, stream));
            }
            CallOrigin::Observer
            | CallOrigin::MemberChange
            | CallOrigin::FieldRead(_)
            | CallOrigin::SlowRead(_)
            | CallOrigin::InvalidRequest(_)
            | CallOrigin::Roles(_)
            | CallOrigin::Signed(..)
            | CallOrigin::NewToken(_)
            | CallOrigin::Publish
            | CallOrigin::Resign
            | CallOrigin::Lock(..)
            | CallOrigin::Compaction(_)
            | CallOrigin::V2(..)
            | CallOrigin::V2End => {}
        }
    }
}

/// Returns the request that a prober sends instead of a put in the mixed workload.
fn further_request(cluster: &Cluster, client: usize) -> Option<Request> {
    let kind = cluster.fate("further request").of(client as u64).of(cluster.now).below(4);
    // All probers renew the lease together, then pause long enough for a lease checkpoint.
    let kind = if cluster.now % RENEWED_EVERY < RENEWED_FOR { 4 } else { kind };
    let lease = Lease::Id(SHARED_LEASE);
    let keys = Keys::One(client as u8);
    let request = match kind {
        0 => return None,
        1 => Request::Range(Range { keys, limit: 0, at: None, serializable: false, only: None }),
        2 => Request::TimeToLive { lease, keys: false },
        3 => Request::Grant { lease, ttl: SHARED_TTL },
        _ => Request::KeepAlive(lease),
    };
    (cluster.plan.settings.availability_check == AvailabilityCheck::LostMixedForwards)
        .then_some(request)
}
