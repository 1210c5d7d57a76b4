//! Drives the core's request router, as the server does.
//!
//! A call is admitted, and then waits for consensus or reads the store until it is done. A read may
//! take several steps, and the applier can run between them.

use quorate_core::api::{Failure, TokenId};
use quorate_core::member::Input;
use quorate_core::request::{Request as ConsensusRequest, RequestOutcome};
use quorate_core::router::{
    Admission, Call, Caller, MemberState, Next, Request, Route, WaitLimits,
};
use quorate_core::store::Values;
use quorate_core::types::RequestId;

use super::event::{Event, ReadEvent};
use super::events;
use super::hooks::Hooks;
use super::loader::{self, Waiter};
use super::origin::CallOrigin;
use super::response_memory::{self, Owner};
use super::symptoms::Symptom;
use super::timeline::Phase;
use super::{
    Cluster, Name, backend_reads, disk_space, feature_levels, lazy_responses, lifecycle, passwords,
    responses, slow_readers, stream_queues, values,
};
use crate::base::counters::Counter;
use crate::base::spec;
use crate::base::time::{Micros, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::plan::Actor;

/// The percentage of processes that get a small request queue.
const SMALL_QUEUE_PERCENT: u64 = 5;
/// The capacity of a small request queue.
const SMALL_QUEUE: usize = 3;

/// A call at a member.
#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "every call is admitted, so a box would save nothing"
)]
pub(crate) enum PendingCall {
    /// It has arrived, or has waited until the member was ready.
    New(CallOrigin, Call),
    /// It was admitted. The route tracks its progress.
    Admitted(CallOrigin, Route),
}

impl PendingCall {
    /// Returns the origin of the call.
    pub(crate) fn origin(&self) -> CallOrigin {
        match self {
            Self::New(origin, _) | Self::Admitted(origin, _) => *origin,
        }
    }
}

/// Returns the limits on the calls that may wait at a member.
pub(crate) fn wait_limits(cluster: &Cluster, member: usize) -> WaitLimits {
    let rng = cluster.keyed_rng("request queue").of(member as u64).of(cluster.hosts[member].boots);
    let small = rng.below(100) < SMALL_QUEUE_PERCENT && cluster.plan.settings.small_request_queues;
    WaitLimits {
        calls: if small { SMALL_QUEUE } else { usize::MAX },
        bytes: cluster.plan.settings.pending_request_bytes as usize,
    }
}

pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    // The others stay queued, so that their clients notice if a call stops the process.
    for _ in 0..running.calls.len() {
        let next = cluster.hosts[member].running().and_then(|running| running.calls.pop_front());
        let Some(item) = next else { return };
        cluster.out.trace.note_input(format_args!("{} at {}", item.origin(), Name(member)));
        match item {
            PendingCall::New(origin, call) => admit(cluster, hooks, member, origin, call),
            PendingCall::Admitted(origin, route) => advance(cluster, hooks, member, origin, route),
        }
    }
}

/// Whether the caller still waits for a call whose admission has just been decided.
fn is_wanted(cluster: &mut Cluster, hooks: &mut Hooks, origin: CallOrigin) -> bool {
    if let CallOrigin::Application(number) = origin {
        return hooks.callers.admit_application_call(number);
    }
    let CallOrigin::Lock(id, _) = origin else { return true };
    hooks.callers.admit_lock_call(cluster, id)
}

fn admit(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, origin: CallOrigin, call: Call) {
    let learner = cluster.is_learner(member);
    // The server reads this separately from the store, and the cluster may grow in between.
    let seems_alone = cluster.keyed_rng("seems alone").of(cluster.now).below(8) == 0;
    cluster.report(hooks.checker.before_admit(cluster, member, origin, &call.request));
    let levels = feature_levels::reported(cluster, member);
    let values = values::of_call(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return };
    let view = running.view;
    let ready = running.waiters.is_ready();
    let has_leader = view.leader.is_some() && !running.disks.hides_leader();
    let auth_enabled = running.store.auth().is_enabled();
    let limits = running.limits;
    let state = MemberState { ready, has_leader, learner };
    let is_linearizable = is_linearizable_read(&call.request);
    let route = match call.admission(state) {
        Admission::Enter if !ready && must_wait(&call) => {
            let what = format!(
                "{} served a client before it was ready; expected the request to wait",
                Name(member)
            );
            return cluster.fail(Violation::new(Invariant::AccurateResponses, what));
        }
        Admission::Enter => {
            Route::new(call, auth_enabled, &limits).map_err(Failure::from).and_then(|mut route| {
                if let Some(levels) = levels.filter(|_| route.may_need_features()) {
                    route.enable_features(&running.store, &levels)?;
                }
                *route.values() = values;
                Ok(route.with_sole_voter(view.is_sole_voter || seems_alone))
            })
        }
        Admission::Refuse(reason) => Err(reason.into()),
        Admission::Wait => match running.waiters.wait_until_ready(PendingCall::New(origin, call)) {
            Ok(_) => return cluster.out.count(Counter::EarlyCalls),
            Err(reason) => Err(reason.into()),
        },
    };
    if !is_wanted(cluster, hooks, origin) {
        return;
    }
    match route {
        Ok(route) if is_linearizable && route.next() == Next::ReadStore => {
            read_store(cluster, hooks, member, origin, route, true);
        }
        Ok(route) => advance(cluster, hooks, member, origin, route),
        Err(failure) => responses::respond(cluster, hooks, member, origin, Err(failure)),
    }
}

/// Takes a call as far as it gets without waiting.
pub(crate) fn advance(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    mut route: Route,
) {
    if cluster.hosts[member].as_running().is_none() {
        return;
    }
    match route.next() {
        Next::Consensus => submit_to_consensus(cluster, hooks, member, origin, route),
        Next::ReadStore if route.values().is_waiting() => {
            load(cluster, hooks, member, origin, route);
        }
        Next::ReadStore => read_store(cluster, hooks, member, origin, route, false),
        Next::Verify => passwords::await_password(cluster, hooks, member, origin, route),
        Next::Send => hooks.callers.on_page(cluster, hooks.checker, member, origin, route),
        Next::Done if matches!(origin, CallOrigin::SlowRead(_)) => {
            responses::respond(cluster, hooks, member, origin, Ok(route.finish()));
        }
        Next::Done => lazy_responses::begin(cluster, hooks, member, origin, (route.finish(), None)),
    }
}

/// Schedules an event for the current process of a member.
pub(crate) fn schedule(cluster: &mut Cluster, member: usize, delay: Micros, event: ReadEvent) {
    if let Some(boot) = cluster.hosts[member].boot() {
        cluster.schedule_after(delay, Event::Read { host: member, boot, event });
    }
}

/// Continues a load or a response. They stall with the router.
pub(crate) fn on_read_event(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    event: ReadEvent,
) {
    if cluster.hosts[member].is_stalled(Actor::Router) {
        cluster.out.symptoms.note(member, Symptom::Works(Actor::Router));
        return schedule(cluster, member, values::within_faults(cluster, TICK), event);
    }
    cluster.out.trace.note_input(format_args!("a step of a read at {}", Name(member)));
    match event {
        ReadEvent::ThreadStarts => loader::take(cluster, hooks, member),
        ReadEvent::LoadIsLate(load) => loader::retry(cluster, hooks, member, load),
        ReadEvent::LoadReads(load) => loader::read(cluster, hooks, member, load),
        ReadEvent::LoadReturns(load) => loader::finish(cluster, hooks, member, load),
        ReadEvent::ClientReads(reader) => slow_readers::next_piece(cluster, hooks, member, reader),
        ReadEvent::ValuesAreShared => response_memory::share_values(cluster, hooks, member),
        ReadEvent::RequestResumes(reader) => slow_readers::resume(cluster, hooks, member, reader),
        ReadEvent::ClientLeaves(reader) => slow_readers::disconnect(cluster, hooks, member, reader),
        ReadEvent::ClientsAreChecked => response_memory::check_clients(cluster, hooks, member),
        ReadEvent::ResponseBegins(number) => {
            lazy_responses::send(cluster, hooks, member, number, Values::deferred());
        }
        ReadEvent::StreamContinues(stream) => stream_queues::flush(cluster, hooks, member, stream),
    }
}

/// Queues the load of the values that a call waits for.
fn load(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    mut route: Route,
) {
    let values = std::mem::take(route.values());
    loader::push(cluster, hooks, member, Waiter::Call(origin, Box::new(route)), values);
}

/// Reads one page. `lacks_index` marks a newly admitted linearizable read, which has no read index
/// yet.
fn read_store(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    mut route: Route,
    lacks_index: bool,
) {
    cluster.out.trace.note_input(format_args!("{origin} reads the store of {}", Name(member)));
    let Some(running) = cluster.hosts[member].running() else { return };
    let (view, tokens) = (running.view, &mut running.tokens);
    let find = |token: &TokenId| tokens.authenticate(token);
    let mut limits = running.limits;
    if let CallOrigin::SlowRead(_) = origin {
        limits.page = limits.page.min(slow_readers::STEP_KEYS);
    }
    let (budget, now) = (&mut running.budget, cluster.now);
    let mut lacks_memory = false;
    let reserve = |bytes| match origin {
        CallOrigin::SlowRead(number) => budget.reserve(Owner::SlowReader(number), bytes, now),
        _ => {
            lacks_memory = !budget.admits_small(bytes);
            true
        }
    };
    let result =
        backend_reads::step(|| route.read_store(&running.store, find, || view, &limits, reserve));
    if lacks_memory {
        cluster.report(hooks.checker.on_small_read_queued(cluster, member));
    }
    match result {
        Ok(Ok(())) => {}
        Ok(Err(rejection)) => {
            return responses::respond(cluster, hooks, member, origin, Err(rejection.into()));
        }
        Err(error) => {
            // Queued, so that its client notices the exit.
            let Some(running) = cluster.hosts[member].running() else { return };
            running.calls.push_back(PendingCall::Admitted(origin, route));
            return backend_reads::exit(cluster, hooks, member, error);
        }
    }
    if lacks_index && route.next() != Next::Consensus {
        cluster.report(hooks.checker.on_local_read(cluster, member));
    }
    if route.next() == Next::ReadStore {
        cluster.out.count(Counter::SteppedReads);
        if let CallOrigin::SlowRead(number) = origin {
            return slow_readers::suspend(cluster, hooks, member, number, route);
        }
        requeue(cluster, member, PendingCall::Admitted(origin, route));
    } else {
        advance(cluster, hooks, member, origin, route);
    }
}

/// Returns the delay before a call's next step, during which the router serves other calls.
fn step_delay(cluster: &Cluster) -> Micros {
    let settings = &cluster.plan.settings;
    if cluster.timeline.phase == Phase::Safety {
        settings.scheduling_delay.max(settings.range_step_delay)
    } else {
        settings.scheduling_delay
    }
}

fn submit_to_consensus(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    origin: CallOrigin,
    mut route: Route,
) {
    let capacity = disk_space::capacity(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return };
    let id = running.waiters.id();
    let weight = route.weight();
    let routed = route.consensus_request(id, capacity, &running.limits);
    cluster.report(hooks.checker.on_routed(cluster, member, weight, &routed));
    if let (CallOrigin::Client(client, number), Ok(ConsensusRequest::Propose(command))) =
        (origin, &routed)
    {
        let call = hooks.callers.client_call(client, number);
        cluster.report(hooks.checker.on_client_proposal(cluster, member, call, command));
    }
    let Some(running) = cluster.hosts[member].running() else { return };
    let request = match routed {
        Ok(request) => request,
        Err(rejection) => {
            return responses::respond(cluster, hooks, member, origin, Err(rejection.into()));
        }
    };
    if let Err(reason) = running.waiters.wait(id, weight, PendingCall::Admitted(origin, route)) {
        return responses::respond(cluster, hooks, member, origin, Err(reason.into()));
    }
    let reads = matches!(request, ConsensusRequest::Read);
    let is_lease_request =
        matches!(request, ConsensusRequest::KeepAlive(_) | ConsensusRequest::TimeToLive(_));
    let is_proposal = matches!(request, ConsensusRequest::Propose(_));
    running.inbox.push(Input::Request(id, request));
    if is_proposal
        && let CallOrigin::Application(number) = origin
        && let Some(writes) = &mut cluster.ledger.application_writes
    {
        writes.on_proposed(number, id);
    }
    if is_lease_request {
        cluster.ledger.lease_requests.insert(id, (cluster.now, cluster.raft_model.committed()));
    }
    if reads {
        cluster.report(hooks.checker.on_read_index_request(cluster, member, id));
    }
    events::calls::routed(cluster, member, origin, id);
    if let Some(number) = origin.operation() {
        cluster.ledger.outcomes.record_request(number, id);
    }
    cluster.wake(member, Actor::Consensus);
}

/// Delivers responses from consensus or the store to the calls that await them.
pub(crate) fn deliver_responses(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    mut responses: Vec<(RequestId, RequestOutcome)>,
) {
    if responses.is_empty() {
        return;
    }
    cluster.report(hooks.checker.on_responses(cluster, member, &responses));
    responses.retain(|(id, response)| {
        let is_lease_request = cluster.ledger.lease_requests.remove(id).is_some();
        !(is_lease_request && hooks.callers.on_keep_alive(cluster, member, *id, response))
    });
    let Some(running) = cluster.hosts[member].running() else { return };
    let mut completed = Vec::new();
    running.waiters.settle(responses, |id, item, response| completed.push((id, item, response)));
    let mut omitted = std::mem::take(&mut running.responses.omitted);
    for (id, item, response) in completed {
        let (origin, mut route) = match item {
            PendingCall::Admitted(origin, route) => (origin, route),
            PendingCall::New(origin, _) => {
                if let RequestOutcome::Failed(error) = response {
                    if is_wanted(cluster, hooks, origin) {
                        responses::respond(cluster, hooks, member, origin, Err(error.into()));
                    }
                    continue;
                }
                assert_eq!(response, RequestOutcome::Ready, "{id} was only waiting for readiness");
                requeue(cluster, member, item);
                continue;
            }
        };
        if origin == CallOrigin::Publish {
            lifecycle::check_publication(cluster, member, &response);
        }
        if let Err(failure) = route.on_outcome(response) {
            events::calls::answered(cluster, member, id, format_args!(" {failure}"));
            responses::respond(cluster, hooks, member, origin, Err(failure));
        } else if route.next() == Next::Done {
            events::calls::answered(cluster, member, id, format_args!(""));
            let response = (route.finish(), omitted.remove(&id));
            lazy_responses::begin(cluster, hooks, member, origin, response);
        } else {
            requeue(cluster, member, PendingCall::Admitted(origin, route));
        }
    }
}

fn requeue(cluster: &mut Cluster, member: usize, item: PendingCall) {
    let Some(running) = cluster.hosts[member].running() else { return };
    running.calls.push_back(item);
    cluster.wake_after(member, Actor::Router, step_delay(cluster));
}

/// Resumes a streamed range after its client has read a page.
pub(crate) fn page_taken(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    let Some(running) = cluster.hosts[member].running() else { return };
    if let Some((origin, route)) = running.open_pages.remove(&number) {
        advance(cluster, hooks, member, origin, route);
    }
}

/// Whether a request is a read that must see everything committed before it. Authentication is one,
/// because a password may have changed.
fn is_linearizable_read(request: &Request) -> bool {
    use Request::{Alarms, AuthStatus, LogIn, Members, Role, Roles, User, Users};
    matches!(request, Request::Range(it) | Request::RangeStream(it) if !it.serializable)
        || matches!(request, Request::Txn(txn) if spec::is_linearizable_read(txn))
        || matches!(request, Request::V2Get(get) if !get.serializable)
        || matches!(request, Members { linearizable: true } | Alarms(_))
        || matches!(request, LogIn { .. } | AuthStatus | Users | User(_) | Roles | Role(_))
}

/// Whether a member that is not ready must let a call wait (KV-22).
fn must_wait(call: &Call) -> bool {
    matches!(call.caller, Caller::Client { .. }) && !matches!(call.request, Request::Status)
}
