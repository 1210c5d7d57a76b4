//! The clients and operators that send requests to the cluster.
//!
//! [`Clients`] follow the plan, and [`LockCalls`] use the Lock and Election services. Both record a
//! history that is checked when the run ends. The other modules send additional requests alongside
//! the clients' calls, and invariants check those responses immediately.

pub(crate) mod alarms;
pub(crate) mod application;
pub(crate) mod auth_queries;
pub(crate) mod clients;
pub(crate) mod invalid;
mod locks;
pub(crate) mod operator;
mod range_probes;
mod slow_reads;
pub(crate) mod tokens;
pub(crate) mod v2;

use quorate_core::api::etcdserverpb::WatchResponse;
use quorate_core::request::RequestOutcome;
use quorate_core::router::{Call, Caller, Request, Route};
use quorate_core::types::{NodeId, RequestId};
use quorate_core::watch::{CloseReason, StreamId};
use quorate_timeline::Lane;

use self::application::{Application, Output};
use self::clients::{Clients, identity, range_streams};
use self::locks::LockCalls;
use self::slow_reads::SlowReads;
use crate::cluster::Cluster;
use crate::cluster::checker::{Checker, ClientCall};
use crate::cluster::compactor;
use crate::cluster::hooks::{CallResult, Callers};
use crate::cluster::origin::CallOrigin;
use crate::cluster::reply::Reply;
use crate::cluster::timeline::Phase;
use crate::plan::Settings;

/// All workloads of a run.
#[derive(Debug)]
pub(crate) struct Workloads {
    pub clients: Clients,
    pub locks: LockCalls,
    pub application: Option<Application>,
    slow_reads: SlowReads,
    /// The number of the last interval in which the operator requested a downgrade.
    downgrades: u64,
}

impl Workloads {
    /// Creates the workloads and schedules their first requests.
    pub(crate) fn start(cluster: &mut Cluster) -> Self {
        let (mut clients, mut locks) = (Clients::new(&cluster.plan), LockCalls::default());
        clients.start_clients(cluster);
        locks.clients.start(cluster);
        locks.observers.start(cluster);
        Self { clients, locks, application: None, slow_reads: SlowReads::default(), downgrades: 0 }
    }

    /// Delivers a client's call. Returns the member if the call is a linearizable range.
    pub(crate) fn arrive(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        client: usize,
        number: u32,
    ) -> Option<usize> {
        let (member, request, credentials) = self.clients.call(client, number)?;
        // A client that wants to move leadership finds the leader first.
        let is_transfer = matches!(request, Request::MoveLeader(_));
        let member = cluster.leader().filter(|_| is_transfer).unwrap_or(member);
        let is_linearizable_range =
            matches!(&request, Request::Range(range) if !range.serializable);
        let request = range_streams::vary_request(cluster, number, request);
        let boot = cluster.hosts[member].boot();
        let origin = CallOrigin::Client(client, number);
        let caller = Caller::Client { needs_leader: false, credentials };
        cluster.report(checker.on_client_request(cluster, member, number, &request));
        tokens::race_password_change(cluster, number, &request);
        if cluster.submit(member, origin, Call { caller, request }) {
            self.clients.connected(client, member, boot.unwrap_or_default());
            if cluster.plan.settings.background_requests {
                operator::observe_sometimes(cluster, member, number);
                range_probes::probe_sometimes(cluster, checker, member, number);
                v2::use_v2_sometimes(cluster, member, number);
            }
            if cluster.plan.settings.invalid_requests {
                invalid::send_sometimes(cluster, member, number);
                auth_queries::query_auth_sometimes(cluster, member, number);
                alarms::raise_alarm_sometimes(cluster, member, number);
            }
        } else {
            self.clients.reply(cluster, origin, Reply::NoMember);
        }
        self.slow_reads.start_sometimes(cluster, number);
        is_linearizable_range.then_some(member)
    }

    fn send_to_application(&mut self, output: Output) {
        if let Some(application) = &mut self.application {
            application.outputs.push(output);
        }
    }

    /// Sends a downgrade request if the next one is due.
    fn downgrade_if_due(&mut self, cluster: &mut Cluster, member: usize) {
        let interval = cluster.now / cluster.plan.settings.downgrade_interval;
        if cluster.timeline.phase == Phase::Safety && interval > self.downgrades {
            self.downgrades = interval;
            operator::request_downgrade(cluster, member, interval);
        }
    }
}

impl Callers for Workloads {
    fn client_call(&self, client: usize, number: u32) -> ClientCall<'_> {
        self.clients.client_call(client, number)
    }

    fn on_response(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        origin: CallOrigin,
        result: CallResult,
    ) {
        if let CallOrigin::Client(client, number) = origin {
            self.clients.respond_to_client(cluster, checker, member, (client, number), result);
        } else if let CallOrigin::Stream(client, stream) = origin {
            self.clients.streams.on_open_response(
                cluster,
                &mut self.clients.list,
                member,
                (client, stream),
                &result,
            );
        } else if let CallOrigin::Lock(call, _) = origin {
            self.locks.on_call_result(cluster, call, result);
        } else if let CallOrigin::Application(number) = origin {
            self.send_to_application(Output::Response(number, result));
        } else if let CallOrigin::NewToken(number) = origin {
            tokens::report_rejected_token(
                cluster,
                checker,
                member,
                &identity::token(number),
                number,
                &result,
            );
        } else {
            assert!(matches!(origin, CallOrigin::Roles(_)), "no workload waits for {origin:?}");
            tokens::read_with_jwt(cluster, member, &result);
        }
    }

    fn on_page(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        origin: CallOrigin,
        route: Route,
    ) {
        if let CallOrigin::Application(number) = origin {
            return self
                .send_to_application(application::take_page(cluster, member, number, route));
        }
        self.clients.send_page(cluster, checker, member, origin, route);
    }

    fn admit_lock_call(&mut self, cluster: &mut Cluster, id: u64) -> bool {
        self.locks.on_admitted(cluster, id)
    }

    fn admit_application_call(&mut self, number: u32) -> bool {
        self.application.as_mut().is_some_and(|application| !application.canceled.remove(&number))
    }

    fn on_keep_alive(
        &mut self,
        cluster: &mut Cluster,
        member: usize,
        id: RequestId,
        response: &RequestOutcome,
    ) -> bool {
        self.clients.keepers.on_response(cluster, &mut self.clients.record, member, id, response)
    }

    fn on_watch_response(
        &mut self,
        cluster: &mut Cluster,
        checker: &mut dyn Checker,
        member: usize,
        stream: StreamId,
        message: (WatchResponse, usize),
    ) {
        if self.application.is_some() {
            self.send_to_application(Output::Watch(stream, message.0, message.1));
        } else if !self.locks.on_watch_response(cluster, stream, &message.0, message.1) {
            self.clients.streams.deliver(cluster, checker, member, stream, message);
        }
    }

    fn on_watch_end(&mut self, cluster: &mut Cluster, stream: StreamId, ending: CloseReason) {
        if self.application.is_some() {
            self.send_to_application(Output::WatchEnd(stream, ending));
        } else if !self.locks.on_watch_end(cluster, stream, ending) {
            self.clients.streams.end_stream(cluster, stream, ending.reason());
        }
    }

    fn on_crash(&mut self, cluster: &mut Cluster, member: usize, lost: &[CallOrigin]) {
        self.clients.streams.disconnect_member(cluster, member);
        self.clients.keepers.disconnect_member(cluster, &mut self.clients.record, member);
        self.locks.disconnect_member(cluster, member);
        self.send_to_application(Output::Crash);
        for origin in lost {
            self.clients.reply(cluster, *origin, Reply::Lost);
        }
    }

    fn on_retired(&mut self, member: usize) {
        self.clients.stop_probing_member(member);
    }

    fn on_learner_tick(&mut self, cluster: &mut Cluster, member: usize) {
        operator::read_at_early_learner(cluster, member);
    }

    fn on_release_tick(&mut self, cluster: &mut Cluster, member: usize) {
        self.downgrade_if_due(cluster, member);
    }

    fn on_timeout_now(&mut self, cluster: &mut Cluster, to: NodeId) {
        operator::query_transfer_target(cluster, to);
    }
}

/// The number of clients: those of the plan, a keeper for each, and a prober for each machine.
pub(crate) fn client_count(cluster: &Cluster) -> usize {
    client_count_of(&cluster.plan.settings)
}

/// The same, from the settings alone.
pub(crate) fn client_count_of(settings: &Settings) -> usize {
    2 * settings.clients as usize + settings.machines()
}

/// Returns the name that the trace has for a session of the history.
pub(crate) fn lane_of_session(settings: &Settings, session: u64) -> Lane {
    if session >= compactor::FIRST_CLIENT_ID {
        return Lane::Member((session - compactor::FIRST_CLIENT_ID) as usize);
    }
    if session >= locks::SESSION_BASE {
        return Lane::Named("lock service", None);
    }
    let number = session / clients::driver::SESSIONS_PER_CLIENT;
    match number.checked_sub(client_count_of(settings) as u64) {
        None => Lane::Client(number as usize),
        Some(other) if other < settings.lock_clients => locks::client_lane(other as usize),
        Some(other) => locks::observer_lane((other - settings.lock_clients) as usize),
    }
}
