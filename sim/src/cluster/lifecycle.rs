//! A member's own calls: it publishes its URLs after startup, and transfers leadership before
//! shutdown.
//!
//! Each boot has a different URL, so that an earlier publication cannot pass for the current one.

use quorate_core::api::{Failure, Unavailable};
use quorate_core::maintenance::CompactionInput;
use quorate_core::member::{
    Publish, PublishInput, PublishStep, Resign, ResignInput, ResignStep, Resigned,
};
use quorate_core::request::RequestOutcome;
use quorate_core::router::{Call, Caller, Request};
use quorate_core::types::Ticks;
use quorate_core::watch::WatchInput;
use quorate_timeline::Category;

use super::checker::Check;
use super::event::Event;
use super::hooks::{CallResult, Hooks};
use super::member_time::MemberTime;
use super::origin::CallOrigin;
use super::{
    Cluster, Name, activities, archiver, backups, compactor, corruption_check, membership, process,
    releases, v2_expiry, values, watch_hub,
};
use crate::base::counters::Counter;
use crate::base::ids::id;
use crate::base::time::{MILLI, Micros, SECOND, Span};
use crate::base::violation::{Invariant, Violation};

/// The time limit for a graceful shutdown, on the member's own clock.
const STOP_TIMEOUT: Micros = 3 * SECOND;
/// The maximum delay between the leadership transfer and the exit of the process.
const MAX_EXIT_DELAY: Micros = 5 * MILLI;

/// The state of a process's URL publication and graceful shutdown.
#[derive(Debug)]
pub(crate) struct Lifecycle {
    publish: Option<Publish>,
    resign: Option<Resign>,
    /// When its shutdown began.
    stopping: Option<MemberTime>,
}

impl Lifecycle {
    /// Creates the state of a new process.
    pub(crate) fn new(publishes: bool) -> Self {
        Self { publish: publishes.then(Publish::default), resign: None, stopping: None }
    }
}

/// Advances a member's background tasks after a turn of consensus.
pub(crate) fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, ticks: u64) -> Check {
    membership::exit_if_removed(cluster, hooks, member);
    let Some(view) = cluster.hosts[member].view() else { return Ok(()) };
    compactor::step(cluster, hooks, member, CompactionInput::Tick(Ticks(ticks)));
    corruption_check::tick(cluster, member, ticks);
    activities::observe(cluster, member);
    values::tick(cluster, hooks, member);
    backups::back_up(cluster, hooks, member);
    archiver::poll(cluster, hooks, member);
    if cluster.hosts[member].process.is_none() {
        return Ok(()); // A read error has stopped it.
    }
    releases::tick(cluster, hooks, member);
    v2_expiry::tick(cluster, member, ticks);
    step_publish(cluster, member, PublishInput::Tick(Ticks(ticks)));
    step_publish(cluster, member, PublishInput::Led(view.leader.is_some()));
    let stopping = cluster.hosts[member].as_running().and_then(|it| it.lifecycle.stopping);
    let Some(since) = stopping else { return Ok(()) };
    let waited = cluster.time_of(member).clock_since(since);
    if step_resign(cluster, member, ResignInput::Tick(Ticks(ticks))) && waited > STOP_TIMEOUT {
        let what = format!(
            "{} has been shutting down for {}; expected at most {}",
            Name(member),
            Span(waited),
            Span(STOP_TIMEOUT)
        );
        return Violation::of(Invariant::Liveness, what);
    }
    Ok(())
}

/// Begins a graceful shutdown.
pub(crate) fn stop(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let (leads, now) = (cluster.hosts[member].leads(), cluster.time_of(member));
    // A process that is still starting has no leadership to transfer.
    let Some(running) = cluster.hosts[member].running() else {
        return process::crash(cluster, hooks, member, false);
    };
    running.lifecycle.resign = Some(Resign::default());
    running.lifecycle.stopping = Some(now);
    cluster.out.count(Counter::Stops);
    step_resign(cluster, member, ResignInput::Told { leads });
}

/// Handles the result of a publication or a leadership transfer.
pub(crate) fn on_response(
    cluster: &mut Cluster,
    member: usize,
    origin: CallOrigin,
    result: &CallResult,
) {
    if origin == CallOrigin::Publish {
        return step_publish(cluster, member, PublishInput::Answered(result.is_ok()));
    }
    let outcome = match result {
        Ok(_) => Ok(()),
        Err(Failure::Unavailable(reason)) => Err(*reason),
        Err(Failure::Refused(_)) => Err(Unavailable::Unhealthy),
    };
    step_resign(cluster, member, ResignInput::Answered(outcome));
}

/// Checks that a member's publication is not throttled, even if its store lags (KV-35).
pub(crate) fn check_publication(cluster: &mut Cluster, member: usize, outcome: &RequestOutcome) {
    if *outcome == RequestOutcome::Failed(Unavailable::TooManyRequests) {
        let what = format!("{} throttles the publication of its own name", Name(member));
        cluster.fail(Violation::new(Invariant::Liveness, what));
    }
}

fn step_publish(cluster: &mut Cluster, member: usize, input: PublishInput) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(publish) = &mut running.lifecycle.publish else { return };
    match publish.step(input) {
        PublishStep::Wait(_) => {}
        PublishStep::Look => {
            let (name, urls) = attributes(cluster, member);
            let store = cluster.hosts[member].store();
            let listed = store.is_none_or(|store| store.lists(id(member), &name, &urls));
            step_publish(cluster, member, PublishInput::Listed(listed));
        }
        PublishStep::Ask => {
            let (name, urls) = attributes(cluster, member);
            let call = Call { caller: Caller::System, request: Request::Publish(name, urls) };
            cluster.submit(member, CallOrigin::Publish, call);
        }
    }
}

/// Returns whether the member still waits before it stops.
fn step_resign(cluster: &mut Cluster, member: usize, input: ResignInput) -> bool {
    let Some(boot) = cluster.hosts[member].boot() else { return false };
    let Some(running) = cluster.hosts[member].running() else { return false };
    let Some(resign) = &mut running.lifecycle.resign else { return false };
    match resign.step(input) {
        ResignStep::Ask => {
            let call = Call { caller: Caller::System, request: Request::Resign };
            cluster.submit(member, CallOrigin::Resign, call)
        }
        ResignStep::Wait(_) => true,
        ResignStep::Stop(resigned) => {
            running.lifecycle.resign = None;
            cluster.out.add(Counter::Resigned, u64::from(resigned == Resigned::HandedOver));
            cluster.log(member, Category::Members, format_args!("stops: {resigned:?}"));
            // Watchers are notified if the hub runs before the process exits.
            watch_hub::send(cluster, member, WatchInput::Stop);
            let exit_delay =
                cluster.keyed_rng("exit delay").of(member as u64).of(boot).below(MAX_EXIT_DELAY);
            cluster.schedule_after(exit_delay, Event::Stopped { host: member, boot });
            false
        }
    }
}

/// Returns the members whose current URLs are missing from some member's list.
pub(crate) fn unlisted(cluster: &Cluster) -> Vec<String> {
    let in_service = |member: &usize| !cluster.hosts[*member].retired;
    let listed = |member: usize, by: usize| {
        let (name, urls) = attributes(cluster, member);
        cluster.hosts[by].store().is_some_and(|store| store.lists(id(member), &name, &urls))
    };
    let all = || (0..cluster.hosts.len()).filter(in_service);
    let unlisted = |member: &usize| !all().all(|by| listed(*member, by));
    if !cluster.plan.settings.publish_attributes {
        return Vec::new();
    }
    all().filter(unlisted).map(|member| Name(member).to_string()).collect()
}

/// Returns a member's name and the URLs of its current process.
fn attributes(cluster: &Cluster, member: usize) -> (String, Vec<String>) {
    let url = format!("sim://{}/{}", Name(member), cluster.hosts[member].boots);
    (Name(member).to_string(), vec![url])
}
