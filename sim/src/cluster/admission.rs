//! Drives the core's admission protocol, which decides whether a data directory may join the
//! cluster.
//!
//! Its messages are subject to partitions. The identity file is written atomically here;
//! `env/disk/tests.rs` covers crashes during that write.

use std::collections::BTreeMap;

use quorate_core::startup::{
    self, Admission, AdmissionState, HandshakeError, Incarnation, Input, Introduction, JoinReply,
    LISTEN, Newcomer, RejectReason, Roster, Start, Started, Status,
};
use quorate_core::store::Store;
use quorate_core::types::{Term, Ticks};
use quorate_timeline::Category;

use super::checker::{Check, Checker};
use super::event::Event;
use super::hooks::Hooks;
use super::host::Stage;
use super::symptoms::Symptom;
use super::timeline::Phase;
use super::{Cluster, Name, boot, membership, planner, process};
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::time::{Micros, SECOND, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::env::data_directory::DataDirectory;

/// The tick interval of a member that has not joined yet.
const JOIN_TICK_INTERVAL: Ticks = Ticks(5);
/// If the cluster bootstraps during the run, its members start within this time.
const FIRST_START_WINDOW: Micros = 2 * SECOND;

/// A request from a member that has not joined yet to one of its peers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JoinRequest {
    pub(super) from: usize,
    /// The sender's boot number.
    pub(super) boot: u64,
    pub(super) to: usize,
}

/// The latest start of each peer that each member has accepted, keyed by (member, peer).
pub(crate) type AcceptedStarts = BTreeMap<(usize, usize), Start>;

/// A peer's reply and introduction, or `None` if the peer was unreachable.
pub(crate) type JoinResponse = Option<Box<(JoinReply, Introduction)>>;

/// Schedules the first start of every machine.
pub(crate) fn start_all(cluster: &mut Cluster, checker: &mut dyn Checker) {
    for host in 0..cluster.hosts.len() {
        cluster.schedule_at(first_start(cluster, host), Event::Start { host });
    }
    introduce_all(cluster, checker);
}

/// Returns the time of a machine's first start.
fn first_start(cluster: &Cluster, member: usize) -> Micros {
    if !cluster.plan.settings.bootstrap {
        return 0;
    }
    cluster.keyed_rng("first start").of(member as u64).below(FIRST_START_WINDOW)
}

/// If the cluster was bootstrapped before the run, records each member in every other member's
/// roster.
fn introduce_all(cluster: &mut Cluster, checker: &mut dyn Checker) {
    if cluster.plan.settings.bootstrap {
        return;
    }
    let members = cluster.plan.settings.members as usize;
    let rosters: Vec<Roster> =
        (0..members).map(|member| Roster::new(incarnation(cluster, member))).collect();
    let intro = rosters.iter().zip(0..).map(|(roster, member)| roster.introduce(id(member)));
    let intro: Vec<Introduction> =
        intro.map(|intro| Introduction { joined: true, ..intro }).collect();
    for (member, mut roster) in rosters.into_iter().enumerate() {
        for other in intro.iter().filter(|intro| intro.member != id(member)) {
            let met = roster.meet(other, Status::default());
            assert!(met.is_ok(), "a new roster rejects no peer");
        }
        save(cluster, checker, member, &roster);
    }
}

/// Returns the unique ID of the data directory that this start would create.
pub(crate) fn incarnation(cluster: &Cluster, member: usize) -> Incarnation {
    Incarnation(
        cluster.keyed_rng("directory").of(member as u64).of(cluster.hosts[member].boots).number(),
    )
}

fn save(cluster: &mut Cluster, checker: &mut dyn Checker, member: usize, roster: &Roster) {
    let disk = &mut cluster.hosts[member].data.identity;
    roster.save().iter().for_each(|op| disk.execute(op));
    cluster.report(checker.on_roster_saved(cluster, member, roster));
}

/// Continues a startup once the planner is done.
pub(crate) fn begin_admission(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    mut started: Box<Started>,
) -> Check {
    let settings = &cluster.plan.settings;
    let scale = settings.timeout_scale();
    let was_introduced = !settings.bootstrap && member < settings.members as usize;
    if was_introduced && !cluster.hosts[member].data_lost && !started.roster.has_joined() {
        started.roster.join();
        save(cluster, hooks.checker, member, &started.roster);
    }
    let admission = Admission::new(&started, scale);
    let state = admission.state();
    let Some(process) = &mut cluster.hosts[member].process else { return Ok(()) };
    let boot = process.boot;
    process.admission = Some(admission);
    if state == AdmissionState::Admitted {
        return boot::open_store(cluster, hooks, member, *started);
    }
    process.stage = Stage::Waiting(started);
    if cluster.hosts.len() == 1 {
        // No other machine could dial it, so the idle time is skipped.
        return step_admission(cluster, hooks, member, Input::Tick(scale.ticks(LISTEN)));
    }
    cluster.log(member, Category::Members, format_args!("waits: {state:?}"));
    cluster.schedule_after(1, Event::JoinTick { host: member, boot });
    Ok(())
}

pub(crate) fn schedule_join_tick(cluster: &mut Cluster, member: usize) {
    let boot = cluster.hosts[member].boots;
    cluster.schedule_after(JOIN_TICK_INTERVAL.0 * TICK, Event::JoinTick { host: member, boot });
}

/// Ticks a member that is still starting or waiting for admission.
pub(crate) fn on_join_tick(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    boot: u64,
) -> Check {
    if !cluster.is_alive(member, boot) {
        return Ok(());
    }
    membership::exit_if_removed(cluster, hooks, member);
    let was_added = match cluster.hosts[member].process.as_ref().map(|process| &process.stage) {
        Some(Stage::Starting(_)) => return planner::continue_startup(cluster, hooks, member),
        Some(Stage::Waiting(started)) => started.voters.is_some(),
        Some(Stage::Running(_)) | None => return Ok(()),
    };
    if all_initial_peers_retired(cluster, member) || depends_on_retired_members(cluster, member) {
        // Otherwise it would wait until an operator replaces it.
        process::retire(cluster, hooks, member, RejectReason::Replaced);
        return Ok(());
    }
    schedule_join_tick(cluster, member);
    if was_added && let Some(found) = planner::cluster_as_reported(cluster, member) {
        step_admission(cluster, hooks, member, Input::Voters(found.voters))?;
    }
    step_admission(cluster, hooks, member, Input::Tick(JOIN_TICK_INTERVAL))
}

/// Whether an initial member with a new data directory has no peer to contact: its flags name only
/// the other initial members, and all of them are retired.
fn all_initial_peers_retired(cluster: &Cluster, member: usize) -> bool {
    let initial_count = cluster.plan.settings.members as usize;
    let mut others = (0..initial_count).filter(|other| *other != member);
    newcomer(cluster, member).is_some()
        && member < initial_count
        && others.all(|other| cluster.hosts[other].retired)
}

/// Whether, after the faults, only retired members could decide the admission of a new data
/// directory. All others have replied, and some of them remember a different directory for this
/// member.
fn depends_on_retired_members(cluster: &Cluster, member: usize) -> bool {
    let Some(newcomer) = newcomer(cluster, member) else { return false };
    let (mut accepted, mut rejected, mut lost) = (0, 0, 0);
    for (other, reply) in newcomer.answers() {
        match reply {
            Some(JoinReply::Remembered { joined: true, .. }) => accepted += 1,
            Some(JoinReply::Refused(_)) => rejected += 1,
            // A retired member may have replied before it had joined.
            Some(JoinReply::Remembered { joined: false, .. } | JoinReply::CannotTell) | None => {
                match cluster.hosts[index_of(other)].retired {
                    true => lost += 1,
                    false => return false,
                }
            }
        }
    }
    let quorum = newcomer.quorum();
    let is_undecided = accepted < quorum && accepted + lost >= quorum;
    cluster.timeline.phase != Phase::Safety && rejected > 0 && is_undecided
}

fn step_admission(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, input: Input) -> Check {
    if cluster.hosts[member].as_running().is_some() {
        return Ok(());
    }
    let stepped = with_admission(cluster, hooks, member, |it, _| (it.step(input), it.state()));
    let Some((recipients, state)) = stepped else { return Ok(()) };
    for to in recipients.into_iter().map(index_of) {
        let request = JoinRequest { from: member, boot: cluster.hosts[member].boots, to };
        let delay = cluster.network.latency(request.from, request.to)
            + jitter(cluster, request, "question");
        cluster.schedule_after(delay, Event::JoinRequest(request));
    }
    match state {
        AdmissionState::Joining | AdmissionState::Listening(_) => {}
        AdmissionState::Rejected(rejection) => {
            process::retire(cluster, hooks, member, rejection.reason);
        }
        AdmissionState::Admitted => {
            if newcomer(cluster, member).is_some() {
                cluster.log(member, Category::Members, format_args!("joins"));
                cluster.out.count(Counter::Joins);
                hooks.checker.on_join(cluster, member)?;
            }
            let placeholder = Stage::Starting(Box::new(planner::new_startup(cluster, member)));
            if let Some(process) = &mut cluster.hosts[member].process
                && let Stage::Waiting(started) = std::mem::replace(&mut process.stage, placeholder)
            {
                return boot::open_store(cluster, hooks, member, *started);
            }
        }
    }
    Ok(())
}

/// Handles a join request at its recipient, and schedules the response.
pub(crate) fn on_join_request(cluster: &mut Cluster, hooks: &mut Hooks, request: JoinRequest) {
    let JoinRequest { from, to, .. } = request;
    cluster.out.symptoms.note(from, Symptom::SendsTo(to));
    cluster.out.symptoms.note(to, Symptom::SendsTo(from));
    let intro = introduce(cluster, from).filter(|_| cluster.network.is_open(from, to));
    let response = intro.and_then(|intro| {
        let term = cluster.hosts[to].view().map_or(Term(1), |view| view.term);
        let reply = with_admission(cluster, hooks, to, |it, store| {
            it.on_join_request(&intro, store, term)
        })?;
        if matches!(reply, JoinReply::Remembered { .. }) {
            cluster.report(hooks.checker.on_directory_accepted(cluster, to, intro.start.directory));
            cluster.introduced.insert((to, from), intro.start);
        }
        Some(Box::new((reply, introduce(cluster, to)?)))
    });
    cluster.schedule_after(
        cluster.network.latency(request.to, request.from) + jitter(cluster, request, "answer"),
        Event::JoinResponse(request, response),
    );
}

/// Handles the response to a join request.
pub(crate) fn on_join_response(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    request: JoinRequest,
    response: JoinResponse,
) -> Check {
    let JoinRequest { from, boot, to } = request;
    if !cluster.is_alive(from, boot) {
        return Ok(());
    }
    let met = response.filter(|_| cluster.network.is_open(from, to)).and_then(|response| {
        let (reply, intro) = *response;
        if matches!(reply, JoinReply::Remembered { .. }) {
            with_admission(cluster, hooks, from, |it, _| it.on_join_response(&intro))?.ok()?;
            cluster.introduced.insert((from, to), intro.start);
        }
        Some(reply)
    });
    cluster.hosts[from].process.iter_mut().for_each(|process| _ = process.tried.insert(to));
    let unreached = Input::Unreached(id(to));
    step_admission(
        cluster,
        hooks,
        from,
        met.map_or(unreached, |reply| Input::Answered(id(to), reply)),
    )
}

/// Returns whether `to` accepts messages from `from`. A real connection starts with a handshake, so
/// this performs one for each pair of processes.
pub(crate) fn accepts_messages(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    from: usize,
    to: usize,
) -> bool {
    let Some(running) = cluster.hosts[to].running() else { return false };
    let removed = running.store.has_removed(id(from));
    let met = cluster.hosts[to].process.as_ref().map_or(0, |process| process.peer_boots[from]);
    let boot = cluster.hosts[from].boot();
    if boot == Some(met) {
        return true;
    }
    let (Some(boot), Some(_)) = (boot, cluster.hosts[from].as_running()) else {
        // The sender has since exited. If it never completed a handshake, no connection could have
        // carried the message.
        return met > 0;
    };
    let outcomes =
        [(to, send_hello(cluster, hooks, from, to)), (from, send_hello(cluster, hooks, to, from))];
    for (member, outcome) in outcomes {
        match outcome {
            Some(Err(HandshakeError::Stale(RejectReason::Removed))) => {
                membership::retire_removed(cluster, hooks, member);
            }
            Some(Err(HandshakeError::Stale(reason))) => {
                process::retire(cluster, hooks, member, reason);
            }
            Some(_) | None => {}
        }
    }
    let accepted = outcomes.iter().all(|(_, outcome)| *outcome == Some(Ok(())));
    if accepted && removed {
        let what = format!("{} accepts messages from removed member {}", Name(to), Name(from));
        cluster.fail(Violation::new(Invariant::Membership, what));
    }
    if let Some(process) = cluster.hosts[to].process.as_mut().filter(|_| accepted) {
        process.peer_boots[from] = boot;
    }
    accepted
}

/// One half of a handshake. Returns the recipient's outcome.
fn send_hello(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    from: usize,
    to: usize,
) -> Option<Result<(), HandshakeError>> {
    let hello = with_admission(cluster, hooks, from, |it, store| it.hello(id(to), store, None))?;
    let outcome = with_admission(cluster, hooks, to, |it, store| it.on_hello(&hello, store))?;
    if outcome.is_ok() {
        cluster.introduced.insert((to, from), hello.from.start);
        report_restarted_peers(cluster, to);
    }
    Some(outcome)
}

/// Without streams, a message can arrive from a process that its recipient has never met.
fn report_restarted_peers(cluster: &mut Cluster, member: usize) {
    if cluster.plan.settings.has_peer_streams()
        && let Some(process) = &mut cluster.hosts[member].process
        && let (Stage::Running(running), Some(admission)) = (&mut process.stage, &process.admission)
        && running.consensus.standing().is_starting
    {
        running.consensus.set_restarted_peers(admission.restarted_peers());
    }
}

/// Performs a handshake with every reachable peer. A real member dials all peers, but two simulated
/// followers may never exchange a message.
pub(crate) fn handshake_with_all(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    for other in (0..cluster.hosts.len()).filter(|other| *other != member) {
        if cluster.hosts[member].running().is_some() && cluster.network.is_open(member, other) {
            accepts_messages(cluster, hooks, member, other);
        }
    }
}

/// Whether `by` has seen a later start of `member` than the one recorded in `copy`.
pub(crate) fn knows_later_start(
    cluster: &Cluster,
    by: usize,
    member: usize,
    copy: &DataDirectory,
) -> bool {
    let Ok(Some(copied)) = startup::read(&copy.identity) else { return false };
    let Start { directory, number, .. } = copied.introduce(id(member)).start;
    let known = cluster.introduced.get(&(by, member));
    known.is_some_and(|known| known.directory == directory && known.number > number)
}

pub(crate) fn introduce(cluster: &Cluster, member: usize) -> Option<Introduction> {
    Some(cluster.hosts[member].process.as_ref()?.admission.as_ref()?.introduce())
}

pub(crate) fn newcomer(cluster: &Cluster, member: usize) -> Option<&Newcomer> {
    cluster.hosts[member].process.as_ref()?.admission.as_ref()?.newcomer()
}

/// Whether a member has joined with its present directory.
pub(crate) fn has_joined(cluster: &Cluster, member: usize) -> bool {
    let remembered = startup::read(&cluster.hosts[member].data.identity);
    remembered.is_ok_and(|roster| roster.is_some_and(|roster| roster.has_joined()))
}

/// Calls a member's admission, and persists what has changed.
fn with_admission<T>(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    call: impl FnOnce(&mut Admission, &Store) -> T,
) -> Option<T> {
    let (admission, store) = cluster.hosts[member].process.as_mut()?.admission()?;
    let result = call(admission, store);
    if !admission.take_writes().is_empty() {
        let roster = admission.roster().clone();
        save(cluster, hooks.checker, member, &roster);
    }
    Some(result)
}

fn jitter(cluster: &Cluster, request: JoinRequest, kind: &str) -> Micros {
    let JoinRequest { from, boot, to } = request;
    let rng = cluster.keyed_rng(kind).of(from as u64).of(boot).of(to as u64);
    rng.below(cluster.plan.settings.jitter + 1)
}
