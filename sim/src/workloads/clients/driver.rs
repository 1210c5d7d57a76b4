//! The loop of a client: wait, send a request, and receive the reply or time out.

use quorate_checks::history::Outcome;
use quorate_core::api::Credentials;
use quorate_core::router::Request as ApiRequest;
use quorate_core::types::LeaseId;
use quorate_timeline::Lane;

use super::requests::{RequestBuilder, watch_request};
use super::statistics::count_reply;
use super::watcher::Watcher;
use super::{Clients, Pending, identity, repeated_keys};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros};
use crate::cluster::Cluster;
use crate::cluster::checker::Checker;
use crate::cluster::event::Event;
use crate::cluster::events;
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::record::{self, OpenCall};
use crate::cluster::reply::Reply;
use crate::cluster::timeline::{self, Phase};
use crate::plan::{AvailabilityCheck, Keys, Lease, Op, Put, PutLease, Range, Request, WRITE_PAUSE};
use crate::workloads::tokens;

/// The first operation number for probes and retries.
const PROBE_NUMBER_BASE: u32 = 1_000_000;
/// The first operation number for lease renewals. Each planned operation has a block of numbers.
const RENEWAL_NUMBER_BASE: u32 = 2_000_000;
const RENEWALS_PER_OP: u32 = 100;
/// Each client numbers its sessions in a range of this size.
pub(crate) const SESSIONS_PER_CLIENT: u64 = 100_000;
/// The lease that all probers renew in the mixed workload, and its TTL in seconds.
const SHARED_LEASE: i64 = 78;
const SHARED_TTL: i64 = 3;
/// The shared lease is renewed during a short window at the start of each interval.
const RENEWAL_INTERVAL: Micros = 1300 * MILLI;
const RENEWAL_WINDOW: Micros = 60 * MILLI;
/// The lease that is granted after the faults to check expiry.
pub(crate) const LONG_LEASE: LeaseId = LeaseId(77);

impl Clients {
    /// Keeps a prober writing while a follower is catching up or being disturbed, unless the prober
    /// is connected to that follower.
    fn continue_writing(&mut self, cluster: &mut Cluster, client: usize) {
        let member = self.member(client);
        let catches_up = cluster.timeline.lagging.is_some_and(|lagging| lagging != member);
        if (catches_up && !cluster.hosts[member].retired)
            || timeline::is_spared_by_disturbance(cluster, member)
        {
            let put = Put { key: client as u8, size: Some(0), lease: PutLease::None, prev: false };
            let request = mixed_request(cluster, client).unwrap_or(Request::Put(put));
            self.queue_probe(client, request);
        }
    }

    /// Makes the probers send requests again.
    pub(crate) fn resume_probers(&mut self, cluster: &mut Cluster) {
        for client in self.all_probers() {
            self.continue_writing(cluster, client);
            cluster.schedule_after(1, Event::SendRequest { client });
        }
    }

    pub(crate) fn start_clients(&mut self, cluster: &mut Cluster) {
        for client in 0..self.planned {
            self.schedule_next_op(cluster, client);
        }
    }

    /// Queues a put and a read of all keys for every prober.
    pub(crate) fn start_probers(&mut self, cluster: &mut Cluster) {
        let everything =
            Range { keys: Keys::From(0), limit: 0, at: None, serializable: false, only: None };
        let mut expiry_check_ttl = cluster.plan.settings.expiry_check_ttl;
        for client in self.all_probers() {
            if !cluster.serves(self.list[client].member) {
                continue;
            }
            let put = Put { key: client as u8, size: Some(0), lease: PutLease::None, prev: true };
            let ttl = std::mem::take(&mut expiry_check_ttl).cast_signed();
            let lease = Lease::Id(LONG_LEASE.0);
            let grant = (ttl > 0).then_some(Request::Grant { lease, ttl });
            let requests = [Request::Put(put), Request::Range(everything.clone())];
            self.list[client].probe_queue = grant.into_iter().chain(requests).collect();
            cluster.schedule_after(1, Event::SendRequest { client });
        }
    }

    fn schedule_next_op(&mut self, cluster: &mut Cluster, client: usize) {
        if let Some(op) = self.list[client].script.front() {
            cluster.schedule_after(op.think, Event::SendRequest { client });
        }
    }

    pub(crate) fn send_next(&mut self, cluster: &mut Cluster, client: usize) {
        let is_prober = client >= self.first_prober();
        if (!is_prober && cluster.timeline.phase != Phase::Safety)
            || self.list[client].pending.is_some()
        {
            return;
        }
        let (number, request) = if is_prober {
            let Some(request) = self.list[client].probe_queue.front().cloned() else { return };
            self.probes += 1;
            (PROBE_NUMBER_BASE + self.probes, request)
        } else {
            let Some(op) = self.list[client].script.pop_front() else { return };
            (op.number, op.request)
        };
        self.dispatch(cluster, client, number, &request);
    }

    /// Sends a request. The client waits for the responses to calls, but not to watches and
    /// renewals.
    fn dispatch(&mut self, cluster: &mut Cluster, client: usize, number: u32, request: &Request) {
        match request {
            Request::Keep { lease, every: interval, times } => {
                self.start_renewals(cluster, client, number, *lease, (*interval, *times));
                self.schedule_next_op(cluster, client);
            }
            Request::Watch(watch) => {
                let observed = &self.list[client].observed;
                let start =
                    watch.from.map_or(0, |point| observed.revision(point, &self.observed_by_any));
                let watcher = Watcher::new(client, number, watch_request(watch, start));
                self.streams.watch(cluster, &mut self.list, (client, watch.stream), watcher);
                self.schedule_next_op(cluster, client);
            }
            Request::Cancel(op) => {
                self.streams.cancel(cluster, client, *op);
                self.schedule_next_op(cluster, client);
            }
            Request::Progress(stream) => {
                self.streams.request_progress(cluster, client, *stream);
                self.schedule_next_op(cluster, client);
            }
            Request::Pace(stream, interval) => {
                self.streams.set_read_delay(client, *stream, *interval);
                self.schedule_next_op(cluster, client);
            }
            Request::Close(stream) => {
                self.streams.close_stream(cluster, client, *stream);
                self.schedule_next_op(cluster, client);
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
            | Request::MoveLeader(_) => self.send_call(cluster, client, number, request),
        }
    }

    /// Schedules periodic renewals of a lease on the client's keeper.
    fn start_renewals(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        number: u32,
        lease: Lease,
        (interval, times): (Micros, u32),
    ) {
        let index = self.planned + client;
        let (member, own) = (self.list[client].member, self.list[client].observed.own_lease);
        let keeper = &mut self.list[index];
        let idle = keeper.script.is_empty() && keeper.pending.is_none();
        if idle {
            keeper.member = member; // Otherwise a call is still in progress at its present member.
        }
        keeper.observed.own_lease = own;
        let first = RENEWAL_NUMBER_BASE + number * RENEWALS_PER_OP;
        let renewal = |number| Op {
            number,
            client: client as u8,
            think: interval,
            request: Request::KeepAlive(lease),
        };
        keeper.script = (first..first + times.min(RENEWALS_PER_OP)).map(renewal).collect();
        if idle {
            self.schedule_next_op(cluster, index);
        }
    }

    fn send_call(&mut self, cluster: &mut Cluster, client: usize, number: u32, request: &Request) {
        let observed_by_any = self.observed_by_any;
        let pads_in_front = cluster.plan.settings.common_value_prefixes
            && cluster.keyed_rng("value prefix").below(2) == 0;
        let caller = &mut self.list[client];
        let builder = RequestBuilder {
            client: client as u8,
            number,
            observed: &caller.observed,
            observed_by_any: &observed_by_any,
            writes: 0,
            pads_in_front,
        };
        let Some(mut call) = builder.build(request) else {
            return self.schedule_next_op(cluster, client);
        };
        if let ApiRequest::Txn(txn) = &mut call
            && cluster.plan.settings.repeated_txn_keys
        {
            repeated_keys::add_deletes(
                txn,
                cluster.keyed_rng("repeated keys").of(u64::from(number)),
            );
        }
        let credentials = identity::credentials(cluster, &self.list, client, &call);
        let keepers = self.planned..self.first_prober();
        let caller = &mut self.list[client];
        let session = client as u64 * SESSIONS_PER_CLIENT + caller.sessions;
        let open_call =
            OpenCall { number, session, invoked: cluster.now, request: record::request(&call) };
        cluster.out.count(Counter::Calls);
        if let ApiRequest::Range(range) = &call {
            cluster.out.add(Counter::OldReads, u64::from(range.revision > 0));
        }
        let uses_stream =
            keepers.contains(&client) && cluster.plan.settings.keep_alive_read_delay > 0;
        events::calls::sent(cluster, Lane::Client(client), caller.member, &open_call, request);
        if let (ApiRequest::KeepAlive(lease), true) = (&call, uses_stream) {
            caller.sessions += 1; // Several of its requests are in progress at once.
            self.keepers.renew(cluster, &mut self.list, client, *lease, open_call);
            return self.schedule_next_op(cluster, client);
        }
        let retries =
            cluster.plan.settings.retry_auth_changes && matches!(request, Request::Users(_));
        caller.retry_request = retries.then(|| request.clone());
        let timeout = cluster.plan.settings.client_timeout;
        let newest = observed_by_any.newest;
        caller.pending = Some(Pending {
            open_call,
            call,
            credentials,
            pages: Vec::new(),
            sent_at: cluster.now,
            endpoint: None,
            newest,
        });
        cluster.schedule_after(
            cluster.plan.settings.scheduling_delay,
            Event::CallArrives { client, number },
        );
        cluster.schedule_after(timeout, Event::CallTimeout { client, number });
    }

    pub(crate) fn on_timeout(&mut self, cluster: &mut Cluster, client: usize, number: u32) {
        let caller = &self.list[client];
        if caller.pending.as_ref().is_some_and(|pending| pending.open_call.number == number) {
            let why = "no answer in time".to_owned();
            self.finish(cluster, client, Some(Outcome::Unknown { why }), false);
        }
    }

    pub(crate) fn on_reply(&mut self, cluster: &mut Cluster, client: usize, number: u32) {
        let caller = &mut self.list[client];
        let Some(pending) = caller.pending.as_ref().filter(|it| it.open_call.number == number)
        else {
            return;
        };
        let Some(reply) = caller.reply.take() else { return };
        caller.observed.observe(&pending.call, &reply, &mut self.observed_by_any);
        count_reply(&mut cluster.out.counters, &pending.call, &reply, pending.newest);
        if matches!((&pending.call, &reply), (ApiRequest::LogIn { .. }, Reply::Auth(_))) {
            caller.token = Some(number);
            // The next call may reach a member that has not applied the Authenticate yet.
            let switches_member =
                cluster.keyed_rng("logged in").of(u64::from(number)).below(2) == 0;
            if switches_member && cluster.plan.settings.client_failover {
                let caller = &mut self.list[client];
                caller.member = (caller.member + 1) % cluster.hosts.len();
            }
            cluster.out.count(Counter::Authentications);
        }
        let responded = reply.is_an_answer();
        self.finish(cluster, client, record::outcome(&reply, cluster.now), responded);
    }

    /// Completes the pending call. A call without an outcome is omitted from the history.
    fn finish(
        &mut self,
        cluster: &mut Cluster,
        client: usize,
        outcome: Option<Outcome>,
        responded: bool,
    ) {
        let caller = &mut self.list[client];
        caller.reply = None;
        let Some(pending) = caller.pending.take() else { return };
        let lane = Lane::Client(client);
        events::calls::returned(cluster, lane, &pending.open_call, outcome.as_ref());
        cluster.out.count(match outcome {
            Some(Outcome::Ok { .. }) | None => Counter::Responses,
            Some(Outcome::Rejected { .. }) => Counter::Rejections,
            Some(Outcome::Unknown { .. }) => Counter::Unknown,
        });
        let endpoint = pending.endpoint;
        let record = outcome.and_then(|outcome| pending.open_call.into_record(outcome, endpoint));
        self.record.extend(record);
        self.continue_after_call(cluster, client, responded);
    }

    /// Schedules the client's next request, with failover or a retry if the last one got no
    /// response.
    fn continue_after_call(&mut self, cluster: &mut Cluster, client: usize, responded: bool) {
        let is_prober = client >= self.first_prober();
        let switches_member = cluster.plan.settings.client_failover && !is_prober;
        let members = cluster.hosts.len();
        let caller = &mut self.list[client];
        if !responded {
            caller.sessions += 1;
            if switches_member {
                caller.member = (caller.member + 1) % members;
                cluster.out.count(Counter::ClientFailovers);
            }
        }
        if let Some(request) = caller.retry_request.take().filter(|_| !responded) {
            self.probes += 1;
            let (number, think) =
                (PROBE_NUMBER_BASE + self.probes, cluster.plan.settings.heartbeat_interval);
            caller.script.push_front(Op { number, client: client as u8, think, request });
        }
        if !is_prober {
            return self.schedule_next_op(cluster, client);
        }
        if responded {
            caller.probe_queue.pop_front();
            if caller.probe_queue.is_empty() {
                self.continue_writing(cluster, client);
            }
        }
        let keeps_writing =
            cluster.timeline.lagging.is_some() || cluster.timeline.disturbance.is_some();
        let pause = match (responded, keeps_writing) {
            (true, false) => 1,
            (true, true) => WRITE_PAUSE,
            (false, _) => cluster.plan.settings.heartbeat_interval,
        };
        cluster.schedule_after(pause, Event::SendRequest { client });
    }

    /// Turns a member's response into the client's reply, and sends it.
    pub(crate) fn respond_to_client(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        (client, number): (usize, u32),
        result: CallResult,
    ) {
        let call = self.client_call(client, number);
        if result.is_err()
            && let Some((_, Credentials::Token(token))) = call.pending
        {
            tokens::report_rejected_token(cluster, checker, member, token, number, &result);
        }
        let reply = if self.is_interrupted(cluster, member, (client, number), &result) {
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
    pub(crate) fn reply(&mut self, cluster: &mut Cluster, origin: CallOrigin, reply: Reply) {
        match origin {
            CallOrigin::Client(client, number) => {
                if self.queue_reply(client, number, reply) {
                    cluster.schedule_after(
                        cluster.plan.settings.scheduling_delay,
                        Event::Reply { client, number },
                    );
                }
            }
            CallOrigin::Stream(client, stream) => {
                self.streams.retry_open(cluster, (client, stream));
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
            | CallOrigin::Application(_)
            | CallOrigin::Compaction(_)
            | CallOrigin::V2(..)
            | CallOrigin::V2Expiry => {}
        }
    }
}

/// Returns the request that a prober sends instead of a put in the mixed workload.
fn mixed_request(cluster: &Cluster, client: usize) -> Option<Request> {
    let kind = cluster.keyed_rng("further request").of(client as u64).of(cluster.now).below(4);
    // All probers renew the lease together, then pause long enough for a lease checkpoint.
    let kind = if cluster.now % RENEWAL_INTERVAL < RENEWAL_WINDOW { 4 } else { kind };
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
