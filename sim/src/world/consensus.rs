//! The consensus actor: handles all that waits in its inbox, and passes the outputs on.
//!
//! ```text
//!   inbox, then the ticks of its own clock --> Consensus::drain --> writes --> log
//!                                                                   sends  --> network
//!                                                                   apply  --> applier
//!                                                                   answers -> clients
//! ```
//! After a pause it handles the waiting messages first and the time that has passed last, as the
//! server does.

use quorate_core::actors::{Load, Round};
use quorate_core::member::Input;
use quorate_core::quorum::Configuration;
use quorate_core::raft::{Envelope, Message, View};
use quorate_core::request::Request;
use quorate_core::types::{NodeId, Ticks};
use quorate_core::wal::Write;

use super::links::Route;
use super::patience::leading;
use super::promptness::has_only_applied;
use super::read_quorum::arrival;
use super::{Event, Name, World, told_commit};
use crate::counters::Counter;
use crate::fate::fold;
use crate::ids::index_of;
use crate::network::{MessageId, Outgoing, encoded};
use crate::oracle::Turn;
use crate::plan::{Actor, Moment};
use crate::verdict::{Invariant, Violation};

impl World {
    /// A message arrives.
    pub(super) fn deliver(&mut self, message: MessageId) {
        let Some((envelope, over, sent)) = self.network.arrive(message) else { return };
        if over.is_some_and(|end| !self.on_heard(end)) {
            return;
        }
        self.check_question(&envelope);
        let member = index_of(envelope.to);
        if !self.is_heard(index_of(envelope.from), member) {
            return;
        }
        let limit = self.plan.settings.inbox as usize;
        let Some(running) = self.hosts[member].running() else { return };
        let waiting = if limit > 0 { bytes(running.inbox.all()) } else { 0 };
        if running.received.admit(&envelope).is_err() {
            return self.counters.count(Counter::Unheard);
        }
        running.arrivals.extend(arrival(&envelope, sent));
        running.inbox.push(Input::Receive(envelope));
        self.counters.count(Counter::Delivered);
        self.wake(member, Actor::Consensus);
        if waiting > limit {
            let what =
                format!("{waiting} bytes wait for consensus of {}, not {limit}", Name(member));
            self.fail(Violation { invariant: Invariant::BoundedMemory, what });
        }
    }

    /// A tick of a member's own clock is over.
    pub(super) fn tick(&mut self, member: usize, boot: u64, timer: u64) -> Result<(), Violation> {
        let host = &self.hosts[member];
        if !self.is_alive(member, boot) || host.timer != timer || host.is_stalled(Actor::Consensus)
        {
            return Ok(());
        }
        self.run_consensus(member)?;
        self.set_tick_timer(member);
        Ok(())
    }

    /// Schedules the next tick of the member's own clock.
    pub(super) fn set_tick_timer(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        host.timer += 1;
        let (timer, clock, local) = (host.timer, host.clock, host.clock.local(self.now));
        let (Some(boot), Some(running)) = (host.boot(), host.running()) else { return };
        // A clock that stands still has no next tick. When it runs again, this is called again.
        if let Some(time) = clock.time(running.ticker.next(local)) {
            self.schedule_at(time.max(self.now + 1), Event::Tick { host: member, boot, timer });
        }
    }

    pub(super) fn run_consensus(&mut self, member: usize) -> Result<(), Violation> {
        let host = &mut self.hosts[member];
        let local = host.clock.local(self.now);
        let Some(running) = host.running() else { return Ok(()) };
        let ticks = running.ticker.elapsed(local);
        let mut inputs = running.inbox.take(local, ticks > 0);
        if ticks > 0 {
            inputs.push(Input::Tick(Ticks(ticks)));
        }
        let before = running.view;
        for input in inputs.iter().filter(|input| is_traced(input)) {
            let line = format_args!("{} {input}", Name(member));
            match numbers_of(input) {
                Some([kind, first, second]) => {
                    self.trace.numbers(self.now, &[member as u64, kind, first, second], line);
                }
                None => self.trace.event(self.now, line),
            }
        }
        running.received.taken(Load::received(&inputs));
        self.oracle.on_heard(member, inputs.iter().filter_map(sender));
        let (spoke, only_applied) =
            (inputs.iter().filter_map(leading).max(), has_only_applied(&inputs));
        let told = inputs.iter().filter_map(told_commit::told).max();
        self.note_parts(member, &inputs)?;
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        let round = running.consensus.drain(inputs.drain(..));
        running.inbox.reuse(inputs);
        running.view = running.consensus.view();
        let turn = Turn { before, after: running.view };
        let requests = running.waiters.len();
        if running.inbox.go_on(&round.writes, requests, local) {
            self.wake(member, Actor::Consensus);
        }
        self.note_heard(member, &turn);
        told_commit::check(member, &turn, told)?;
        // A leader that is left as the only voter then needs nobody's word.
        let only_applied = only_applied && round.writes.is_empty();
        self.check_deferral(member, only_applied, &round.answers)?;
        self.pass_hub_time(member, ticks);
        if ticks > 0 {
            self.check_lease_questions(member)?;
            self.check_proposals(member)?;
            self.pass_link_time(member, ticks);
            self.read_at_early_learner(member);
        }
        // Most ticks change nothing.
        if !round.is_empty() || turn.before != turn.after {
            self.pass_on(member, round, &turn)?;
        }
        self.oracle.on_contact(member, &turn, (ticks > 0, self.election_timeout()))?;
        self.check_leader_stays(member, &turn)?;
        self.check_patience(member, &turn, spoke, ticks > 0)?;
        self.pass_lifecycle_time(member, ticks)
    }

    fn pass_on(&mut self, member: usize, round: Round, turn: &Turn) -> Result<(), Violation> {
        let Some(boot) = self.hosts[member].boot() else { return Ok(()) };
        self.pass_writes(member, &round, turn)?;
        self.check_arrival(member, &round)?;
        self.note_dropped_parts(member, &round);
        self.oracle.on_turn(member, turn)?;
        let asked = !round.writes.is_empty();
        if asked {
            self.check_configuration(member)?;
        }
        if let Some(running) = self.hosts[member].running().filter(|_| asked) {
            running.writes.extend(round.writes);
            self.wake(member, Actor::Log);
        }
        if turn.was_elected() {
            self.counters.count(Counter::Elections);
            self.trace
                .event(self.now, format_args!("{} leads term {}", Name(member), turn.after.term));
            self.lease_grace.leads(turn.after.term, self.now);
            self.note_late_election();
            self.moment(member, Moment::Leads);
        }
        if turn.changed_role() {
            self.note_leading(member, turn.was_elected());
            let View { role, term, .. } = turn.after;
            self.trace
                .event(self.now, format_args!("{} turns {role} in term {term}", Name(member)));
        }
        if turn.committed() {
            self.moment(member, Moment::Commits);
        }
        self.pass_sends(member, boot, round.sends)?;
        if !self.is_alive(member, boot) {
            return Ok(());
        }
        let applies = !round.apply.is_empty() || round.install.is_some();
        for order in &round.orders {
            self.trace.numbers(
                self.now,
                &[member as u64],
                format_args!("{} {order}", Name(member)),
            );
        }
        self.check_snapshots(member, &round.orders, turn)?;
        let (orders, ordered) = (round.orders, self.hosts[member].running());
        if let Some(running) = ordered {
            let carries = !orders.is_empty();
            running.snapshots.order(orders);
            running.snapshots.install = running.snapshots.install.or(round.install);
            running.entries.extend(round.apply);
            if carries && running.snapshots.await_last_part() {
                self.moment(member, Moment::Completes);
            }
            if applies {
                self.wake(member, Actor::Applier);
            }
            if carries {
                self.wake(member, Actor::Snapshotter);
            }
        }
        self.answer(member, round.answers);
        Ok(())
    }

    /// A member counts by the newest configuration in its log, and by no other one.
    fn check_configuration(&mut self, member: usize) -> Result<(), Violation> {
        let Some(running) = self.hosts[member].running() else { return Ok(()) };
        let (counts, right) =
            (running.consensus.configuration(), self.oracle.configuration_of(member));
        // A newcomer knows nobody before it has a log.
        if counts == right || *counts == Configuration::default() {
            return Ok(());
        }
        let what = format!("{} counts {counts}, and its log says {right}", Name(member));
        Violation::of(Invariant::Membership, what)
    }

    fn pass_writes(&mut self, member: usize, round: &Round, turn: &Turn) -> Result<(), Violation> {
        for write in &round.writes {
            self.note_former_voters(member, write);
            let line = format_args!("{} persist {write}", Name(member));
            self.trace.numbers(self.now, &numbers_of_write(member, write), line);
            let replaced = self.oracle.on_write(member, write, turn)?;
            self.check_seen_releases(member, write, turn)?;
            self.check_unapplied(member, write, turn)?;
            self.note_entry_sizes(member, write);
            self.check_own_entries(member, write, turn)?;
            self.counters.add(Counter::Truncations, u64::from(replaced > 0));
            if write.entries.iter().any(|entry| Configuration::in_command(&entry.command).is_some())
            {
                self.moment(member, Moment::Reconfigures);
            }
        }
        Ok(())
    }

    pub(super) fn send(&mut self, member: usize, envelope: Envelope, size: usize) {
        let over = match self.route(member, index_of(envelope.to)) {
            Route::Any => None,
            Route::Over(end) => Some(end),
            Route::None => return,
        };
        let scheduled = &mut self.scheduled;
        let mut schedule = |time, message| scheduled.push((time, Event::Deliver(message)));
        let message = Outgoing { envelope, size, over };
        self.network.send(self.now, message, &mut self.counters, &mut schedule);
    }

    /// Sends one message after the other, so that a fault can come between any two.
    fn pass_sends(
        &mut self,
        member: usize,
        boot: u64,
        sends: Vec<Envelope>,
    ) -> Result<(), Violation> {
        for envelope in sends {
            if !self.is_alive(member, boot) {
                break;
            }
            let bytes = encoded(&envelope);
            let (line, to) = (format_args!("{} send {envelope}", Name(member)), envelope.to.0);
            let digest = fold(&bytes);
            self.trace.numbers(self.now, &[member as u64, to, digest], line);
            self.oracle.on_send(member, &envelope)?;
            self.check_message(member, &envelope, digest)?;
            self.repeat_late_answers(member, &envelope, bytes.len());
            self.note_kept_part(member, &envelope);
            self.note_asker(member, &envelope);
            if matches!(envelope.message, Message::TimeoutNow) {
                self.ask_next_leader(envelope.to);
            }
            let moment = moment_of(&envelope.message);
            self.send(member, envelope, bytes.len());
            if let Some(moment) = moment {
                self.moment(member, moment);
            }
        }
        Ok(())
    }
}

/// The member whose message an input is.
fn sender(input: &Input) -> Option<NodeId> {
    match input {
        Input::Receive(envelope) => Some(envelope.from),
        Input::Tick(_)
        | Input::Request(..)
        | Input::Persisted(_)
        | Input::Applied { .. }
        | Input::Stored(_)
        | Input::Captured { .. }
        | Input::Kept { .. }
        | Input::Installed(_)
        | Input::Runs(..)
        | Input::CutOff(_) => None,
    }
}

/// The bytes of waiting commands from other members, counted independently of the core.
fn bytes(inbox: &[Input]) -> usize {
    let commands = inbox.iter().map(|input| match input {
        Input::Receive(Envelope { message: Message::Append { entries, .. }, .. }) => {
            entries.iter().map(|entry| entry.command.len()).sum()
        }
        Input::Receive(Envelope { message: Message::Forward { command }, .. }) => command.len(),
        _ => 0,
    });
    commands.sum()
}

/// The numbers that the line of an input consists of, if it is a frequent one.
fn numbers_of(input: &Input) -> Option<[u64; 3]> {
    match input {
        // The rest is in its line when it was sent.
        Input::Receive(envelope) => Some([0, envelope.from.0, 0]),
        Input::Persisted(receipt) => Some([1, receipt.number(), 0]),
        Input::Applied { id, .. } => Some([2, id.index.0, id.term.0]),
        Input::Stored(index) => Some([3, index.0, 0]),
        Input::Request(id, Request::Propose(_)) => Some([4, id.boot, id.n]),
        Input::Request(id, Request::Read) => Some([5, id.boot, id.n]),
        Input::Tick(_)
        | Input::Request(..)
        | Input::Captured { .. }
        | Input::Kept { .. }
        | Input::Installed(_)
        | Input::Runs(..)
        | Input::CutOff(_) => None,
    }
}

/// The same for the line of a write.
fn numbers_of_write(member: usize, write: &Write) -> [u64; 8] {
    let Write { number, hard, entries, discard } = write;
    let (vote, last) = (hard.vote.map_or(0, |vote| vote.0), write.last().unwrap_or_default());
    let (count, discard) = (entries.len() as u64, discard.unwrap_or_default().index.0);
    [member as u64, *number, hard.term.0, vote, count, last.index.0, last.term.0, discard]
}

/// Whether an input is worth a line of the trace. Single ticks are not: there are too many.
fn is_traced(input: &Input) -> bool {
    match input {
        Input::Tick(ticks) => ticks.0 > 1,
        Input::Receive(_)
        | Input::Request(..)
        | Input::Persisted(_)
        | Input::Applied { .. }
        | Input::Stored(_)
        | Input::Captured { .. }
        | Input::Kept { .. }
        | Input::Installed(_)
        | Input::Runs(..)
        | Input::CutOff(_) => true,
    }
}

fn moment_of(message: &Message) -> Option<Moment> {
    match message {
        Message::AppendAccepted { .. } => Some(Moment::Accepts),
        Message::Vote { granted: true } => Some(Moment::Votes),
        Message::Append { entries, .. } if !entries.is_empty() => Some(Moment::Appends),
        Message::AskLeases { .. } => Some(Moment::AsksLeases),
        Message::Append { .. }
        | Message::Vote { granted: false }
        | Message::RequestPreVote { .. }
        | Message::PreVote { .. }
        | Message::RequestVote { .. }
        | Message::AppendRejected { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatEcho { .. }
        | Message::Forward { .. }
        | Message::Returned { .. }
        | Message::AskReadIndex { .. }
        | Message::ReadIndex { .. }
        | Message::TellLeases { .. }
        | Message::Snapshot { .. }
        | Message::SnapshotKept { .. }
        | Message::SnapshotRefused { .. }
        | Message::AskState { .. }
        | Message::State { .. }
        | Message::StateKept { .. }
        | Message::TimeoutNow => None,
    }
}
