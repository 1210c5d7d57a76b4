//! The consensus actor: drains its inbox, and passes the outputs to the WAL writer, the network,
//! the applier and the router.
//!
//! After a pause it handles the waiting messages first and the elapsed time last, as the server
//! does.

use quorate_core::limits::Load;
use quorate_core::member::{Input, Round};
use quorate_core::quorum::Configuration;
use quorate_core::raft::{AppendEntries, Custom, Envelope, Message};
use quorate_core::types::{NodeId, Term, Ticks};
use quorate_timeline::Category;

use super::checker::Check;
use super::event::{Event, Step};
use super::events;
use super::hooks::Hooks;
use super::links::{self, Route};
use super::symptoms::Symptom;
use super::{
    Cluster, Name, admission, disk_reports, late_responses, lifecycle, observations, router,
    streams, watch_hub,
};
use crate::base::counters::Counter;
use crate::base::ids::index_of;
use crate::base::keyed_rng::fold;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::raft_model::Turn;
use crate::env::network::{MessageId, Outgoing, encoded};
use crate::plan::{Actor, Moment};

/// The sender, term and send time of a message from a leader.
pub(crate) type Arrival = (usize, Term, Micros);

/// Delivers a peer message to its recipient's inbox.
pub(crate) fn deliver(cluster: &mut Cluster, hooks: &mut Hooks, message: MessageId) {
    let Some((envelope, over, sent)) = cluster.network.arrive(message) else { return };
    if over.is_none_or(|end| links::on_receive(cluster, hooks, end)) {
        receive(cluster, hooks, envelope, sent);
    }
}

/// Queues a message that has arrived at its recipient's machine.
pub(crate) fn receive(cluster: &mut Cluster, hooks: &mut Hooks, envelope: Envelope, sent: Micros) {
    let member = index_of(envelope.to);
    cluster.report(hooks.checker.on_deliver(cluster, member, &envelope));
    if !admission::accepts_messages(cluster, hooks, index_of(envelope.from), member) {
        return;
    }
    let Some(running) = cluster.hosts[member].running() else { return };
    if running.received.admit(&envelope).is_err() {
        return cluster.out.count(Counter::InboxOverflows);
    }
    cluster.report(hooks.checker.before_enqueue(cluster, member));
    events::raft::arrival(cluster, member, &envelope, sent);
    let Some(running) = cluster.hosts[member].running() else { return };
    running.arrivals.extend(arrival(&envelope, sent));
    running.inbox.push(Input::Receive(envelope));
    cluster.out.count(Counter::Delivered);
    cluster.wake(member, Actor::Consensus);
}

/// Handles a tick of a member's local clock.
pub(crate) fn tick(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    boot: u64,
    timer: u64,
) -> Check {
    let host = &cluster.hosts[member];
    if !cluster.is_alive(member, boot) || host.timer != timer || host.is_stalled(Actor::Consensus) {
        return Ok(());
    }
    run(cluster, hooks, member)?;
    set_tick_timer(cluster, member);
    Ok(())
}

/// Schedules the next tick of the member's own clock.
pub(crate) fn set_tick_timer(cluster: &mut Cluster, member: usize) {
    let host = &mut cluster.hosts[member];
    host.timer += 1;
    let (timer, clock, local) = (host.timer, host.clock, host.clock.local(cluster.now));
    let (Some(boot), Some(running)) = (host.boot(), host.running()) else { return };
    // A stopped clock has no next tick. This function is called again when it resumes.
    if let Some(time) = clock.time(running.ticker.next(local)) {
        cluster.schedule_at(time.max(cluster.now + 1), Event::Tick { host: member, boot, timer });
    }
}

/// Lets the election timer expire at the start of the actor's next turn.
pub(crate) fn force_timeout(cluster: &mut Cluster, member: usize) {
    if let Some(running) = cluster.hosts[member].running() {
        running.is_timeout_forced = true;
        cluster.wake(member, Actor::Consensus);
    }
}

pub(crate) fn run(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) -> Check {
    if let Some(running) = cluster.hosts[member].running()
        && std::mem::take(&mut running.is_timeout_forced)
        && running.consensus.campaign()
    {
        hooks.checker.on_forced_timeout(cluster, member)?;
    }
    let host = &mut cluster.hosts[member];
    let local = host.clock.local(cluster.now);
    let Some(running) = host.running() else { return Ok(()) };
    let ticks = running.ticker.elapsed(local);
    let mut inputs = running.inbox.take(local, ticks > 0);
    if ticks > 0 {
        inputs.push(Input::Tick(Ticks(ticks)));
    }
    let before = running.view;
    running.received.taken(Load::received(&inputs));
    for input in &inputs {
        events::raft::input(cluster, member, input);
    }
    cluster.raft_model.on_heard(member, &mut inputs.iter().filter_map(sender));
    hooks.checker.on_inputs(cluster, member, &inputs)?;
    cluster.member_times[member].advance(Ticks(ticks));
    if ticks > 0 {
        disk_reports::tick(cluster, hooks, member, Ticks(ticks));
        streams::tick(cluster, member);
    }
    let Some(running) = cluster.hosts[member].running() else { return Ok(()) };
    let trace = &mut cluster.out.trace;
    let note = |input: &Input| trace.note_input(format_args!("{} {input}", Name(member)));
    let round = running.consensus.drain(inputs.drain(..).inspect(note));
    // These plans restore only copies that the handshake rejects.
    if let Some(found) = running.consensus.divergence().or(running.consensus.take_contradiction()) {
        return Violation::of(Invariant::Assertion, format!("at {}: {found}", Name(member)));
    }
    running.inbox.reuse(inputs);
    running.view = running.consensus.view();
    let turn = Turn { before, after: running.view };
    let requests = running.waiters.len();
    if running.inbox.finish_turn(&round.writes, requests, local) {
        cluster.wake(member, Actor::Consensus);
    }
    events::raft::decisions(cluster, member, &turn, &round);
    hooks.checker.on_round(cluster, member, &turn, &round, ticks > 0)?;
    if let Some(running) = cluster.hosts[member].running() {
        running.arrivals.clear();
    }
    watch_hub::tick(cluster, member, ticks);
    if ticks > 0 {
        super::state_check::tick(cluster, member, Ticks(ticks))?;
        observations::tick(cluster, member, Ticks(ticks));
        links::tick(cluster, hooks, member, ticks);
        if cluster.plan.settings.learner_reads && cluster.is_learner(member) {
            hooks.callers.on_learner_tick(cluster, member);
        }
    }
    // Most ticks change nothing.
    if !round.is_empty() || turn.before != turn.after {
        dispatch_outputs(cluster, hooks, member, round, &turn)?;
    }
    let (election, check_quorum) = (cluster.election_timeout(), cluster.plan.settings.check_quorum);
    cluster.raft_model.on_contact(member, &turn, ticks > 0, election, check_quorum)?;
    hooks.checker.on_turn_end(cluster, member, &turn, ticks > 0)?;
    lifecycle::tick(cluster, hooks, member, ticks)
}

fn dispatch_outputs(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    round: Round,
    turn: &Turn,
) -> Check {
    let Some(boot) = cluster.hosts[member].boot() else { return Ok(()) };
    record_writes(cluster, hooks, member, &round, turn)?;
    cluster.raft_model.on_turn(member, turn)?;
    hooks.checker.on_outputs(cluster, member, turn, &round)?;
    let has_writes = !round.writes.is_empty();
    if let Some(running) = cluster.hosts[member].running().filter(|_| has_writes) {
        running.writes.extend(round.writes);
        cluster.wake(member, Actor::Wal);
    }
    if turn.was_elected() {
        cluster.out.count(Counter::Elections);
        hooks.moment(cluster, member, Moment::Leads);
    }
    if turn.committed() {
        hooks.moment(cluster, member, Moment::Commits);
    }
    send_all(cluster, hooks, member, boot, round.sends)?;
    if !cluster.is_alive(member, boot) {
        return Ok(());
    }
    let applies = !round.apply.is_empty() || round.install.is_some();
    for order in &round.orders {
        cluster.log(member, Category::Snapshots, format_args!("{order}"));
    }
    if !round.orders.is_empty() {
        hooks.checker.on_snapshot_orders(cluster, member, turn, &round.orders)?;
    }
    let (orders, ordered) = (round.orders, cluster.hosts[member].running());
    if let Some(running) = ordered {
        let has_orders = !orders.is_empty();
        running.snapshots.enqueue(orders);
        running.snapshots.install = running.snapshots.install.or(round.install);
        running.entries.extend(round.apply);
        if has_orders && running.snapshots.is_last_chunk_next() {
            hooks.moment(cluster, member, Moment::ReceivesLastChunk);
        }
        if applies {
            cluster.wake(member, Actor::Applier);
        }
        if has_orders {
            cluster.wake(member, Actor::Snapshotter);
        }
    }
    router::deliver_responses(cluster, hooks, member, round.answers);
    Ok(())
}

fn record_writes(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    round: &Round,
    turn: &Turn,
) -> Check {
    for write in &round.writes {
        hooks.checker.before_write(cluster, member, write)?;
        cluster.out.label_entries(&write.entries);
        let replaced = cluster.raft_model.on_write(member, write, turn)?;
        hooks.checker.on_write(cluster, member, turn, write)?;
        cluster.out.add(Counter::Truncations, u64::from(replaced > 0));
        if write.entries.iter().any(|entry| Configuration::in_command(&entry.command).is_some()) {
            hooks.moment(cluster, member, Moment::Reconfigures);
        }
    }
    Ok(())
}

pub(crate) fn send(cluster: &mut Cluster, member: usize, envelope: Envelope, size: usize) {
    cluster.out.symptoms.note(member, Symptom::SendsTo(index_of(envelope.to)));
    if cluster.plan.settings.has_peer_streams() {
        return streams::send(cluster, member, envelope, size);
    }
    let over = match links::route(cluster, member, index_of(envelope.to)) {
        Route::Any => None,
        Route::Over(end) => Some(end),
        Route::None => return,
    };
    let scheduled = &mut cluster.out.scheduled;
    let cause = cluster.out.trace.current_cause();
    let mut schedule =
        |time, message| scheduled.push((time, Step { event: Event::Deliver(message), cause }));
    let message = Outgoing { envelope, size, over };
    cluster.network.transmit(cluster.now, message, &mut cluster.out.counters, &mut schedule);
}

/// Sends one message after the other, so that a fault can come between any two.
fn send_all(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    boot: u64,
    sends: Vec<Envelope>,
) -> Check {
    for envelope in sends {
        if !cluster.is_alive(member, boot) {
            break;
        }
        let bytes = encoded(&envelope);
        let digest = fold(&bytes);
        events::raft::send(cluster, member, &envelope, digest);
        cluster.raft_model.on_send(member, &envelope)?;
        hooks.checker.on_send(cluster, member, &envelope, digest)?;
        late_responses::on_send(cluster, member, &envelope, bytes.len());
        if matches!(envelope.message, Message::TimeoutNow) {
            hooks.callers.on_timeout_now(cluster, envelope.to);
        }
        let moment = moment_of(&envelope.message);
        send(cluster, member, envelope, bytes.len());
        if let Some(moment) = moment {
            hooks.moment(cluster, member, moment);
        }
    }
    Ok(())
}

/// Returns the sender, if the input is a peer message.
fn sender(input: &Input) -> Option<NodeId> {
    match input {
        Input::Receive(envelope) => Some(envelope.from),
        Input::Tick(_)
        | Input::Request(..)
        | Input::Persisted(_)
        | Input::Applied { .. }
        | Input::Stored(_)
        | Input::ChunkRead { .. }
        | Input::ChunkWritten { .. }
        | Input::Installed(_)
        | Input::PeerRelease(..)
        | Input::Unreachable(_) => None,
    }
}

fn moment_of(message: &Message) -> Option<Moment> {
    match message {
        Message::AppendAccepted { .. } => Some(Moment::Accepts),
        Message::RequestVoteResponse { vote_granted: true } => Some(Moment::Votes),
        Message::AppendEntries(AppendEntries { entries, .. }) if !entries.is_empty() => {
            Some(Moment::Appends)
        }
        Message::Custom(Custom::LeaseRequests { .. }) => Some(Moment::ForwardsLeases),
        Message::AppendEntries(_)
        | Message::RequestVoteResponse { vote_granted: false }
        | Message::PreVote { .. }
        | Message::PreVoteResponse { .. }
        | Message::RequestVote { .. }
        | Message::AppendRejected { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatResponse { .. }
        | Message::Custom(Custom::Forward { .. })
        | Message::Custom(Custom::Returned { .. })
        | Message::ReadIndex { .. }
        | Message::ReadIndexResponse { .. }
        | Message::Custom(Custom::LeaseResponses { .. })
        | Message::InstallSnapshot { .. }
        | Message::SnapshotAck { .. }
        | Message::SnapshotRejected { .. }
        | Message::RecoveryRequest { .. }
        | Message::RecoveryChunk { .. }
        | Message::RecoveryAck { .. }
        | Message::TimeoutNow => None,
    }
}

/// Returns the arrival record for an append or heartbeat, and `None` for other messages.
pub(crate) fn arrival(envelope: &Envelope, sent: Micros) -> Option<Arrival> {
    let leads = matches!(envelope.message, Message::AppendEntries(_) | Message::Heartbeat { .. });
    leads.then(|| (index_of(envelope.from), envelope.term, sent))
}
