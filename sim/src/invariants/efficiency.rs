//! Members do no unnecessary work: retries, snapshots, messages, connections and entries are
//! bounded.
//!
//! A small cluster survives wasted work, but a large one does not. Each kind of work has a budget
//! of several times what is needed.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::member::Input;
use quorate_core::raft::{AppendEntries, Custom, Envelope, Message, RoleKind};
use quorate_core::request::requester_of;
use quorate_core::snap::SnapshotTask;
use quorate_core::types::{Index, NodeId, Term};
use quorate_core::wal::Write;

use crate::base::fast_map::FastMap;
use crate::base::ids::index_of;
use crate::base::keyed_rng::fold;
use crate::base::time::{MILLI, Micros, SECOND, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::links;
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, Name};
use crate::plan::FaultKind;
use crate::plan::Settings;

/// The number of times that the same request may be sent without waiting.
const REPEATS: u64 = 4;
/// One more retry is allowed per interval of this length.
const REPEAT_EVERY: Micros = 300 * MILLI;
/// The extra retries of a ReadIndex request, which is retried faster at first (KV-21). This covers
/// the shortest heartbeat interval.
const EARLY_REPEATS: u64 = 3;
/// The maximum number of identical requests sent at once, after waiting for their term to become
/// durable.
const MAX_BURST: u64 = 16;
/// The number of snapshots that may be started for a member, plus one per boot and per election
/// timeout.
const BASE_SNAPSHOT_BUDGET: u64 = 8;
/// The number of unexplained messages that a stable cluster may send.
const MESSAGE_SLACK: u64 = 100;

/// The work that members have done.
#[derive(Debug, Default)]
pub(crate) struct Efficiency {
    /// Peer requests, by the sender's boot number and the message digest.
    requests: FastMap<(u64, u64), Attempts>,
    /// Outgoing snapshots, by sender, its boot number, and receiver.
    snapshots: BTreeMap<(usize, u64, NodeId), StartedSnapshots>,
    /// For each member, the size of the last command that it has written at each index.
    sizes: BTreeMap<usize, Vec<usize>>,
    stable_period: Option<StablePeriod>,
    /// The lowest commit index among the AppendEntries requests of the current turn.
    leader_commit: Option<Index>,
}

/// The transmissions of one request.
#[derive(Debug, Default)]
struct Attempts {
    first: MemberTime,
    last: Micros,
    times: u64,
    /// The number of copies sent at time `last`.
    burst: u64,
}

/// The snapshots that a process has begun for one member.
#[derive(Debug, Default)]
struct StartedSnapshots {
    first: MemberTime,
    /// Their number, excluding those that were needed because the log outgrew its retention limit
    /// since the previous one.
    times: u64,
    /// The applied index when the latest one began.
    applied: usize,
    /// The bytes sent of the latest one.
    sent: u64,
}

/// The activity since the cluster became stable and idle.
#[derive(Debug)]
struct StablePeriod {
    since: Micros,
    sent: u64,
    /// The number of calls and committed entries when the period began.
    work: u64,
    own_entries: BTreeSet<(Term, u64)>,
    /// The number of calls when `own_entries` was last reset. After a renewal, a lease's checkpoint
    /// may equal an earlier one.
    calls: u64,
    /// The digests of snapshot chunks and their acknowledgments.
    chunks: BTreeSet<u64>,
}

impl Checker for Efficiency {
    fn on_inputs(&mut self, _: &Cluster, _: usize, inputs: &[Input]) -> Check {
        let commits = inputs.iter().filter_map(|input| {
            let Input::Receive(envelope) = input else { return None };
            let Message::AppendEntries(AppendEntries { leader_commit: commit, .. }) =
                envelope.message
            else {
                return None;
            };
            Some(commit)
        });
        self.leader_commit = commits.min();
        Ok(())
    }

    /// Checks that a request is not retried too often.
    fn on_send(
        &mut self,
        cluster: &Cluster,
        member: usize,
        envelope: &Envelope,
        digest: u64,
    ) -> Check {
        if self.stable_period.is_some() || cluster.timeline.phase != Phase::Safety {
            self.count_message(cluster, member, envelope, digest)?;
        }
        let Some((repeats, every)) = retry_budget(cluster, &envelope.message) else {
            return Ok(());
        };
        let (now, time) = (cluster.now, cluster.time_of(member));
        let new = || Attempts { first: time, ..Attempts::default() };
        let attempts =
            self.requests.entry((cluster.hosts[member].boots, digest)).or_insert_with(new);
        if attempts.times > 0 && attempts.last == now {
            attempts.burst += 1;
        } else {
            (attempts.last, attempts.burst) = (now, 1);
            attempts.times += 1;
        }
        let span = time.elapsed_since(attempts.first);
        let limit = repeats + span / every;
        if attempts.times <= limit && attempts.burst <= MAX_BURST {
            return Ok(());
        }
        let what = format!(
            "{}, {} times in {} and {} at once; expected at most {limit} and {MAX_BURST}",
            wording::sends(envelope),
            attempts.times,
            Span(span),
            attempts.burst
        );
        Violation::of(Invariant::Efficiency, what)
    }

    fn on_write(&mut self, cluster: &Cluster, member: usize, turn: &Turn, write: &Write) -> Check {
        self.check_unapplied(cluster, member, write, turn)?;
        self.note_entry_sizes(member, write);
        self.check_own_entries(cluster, member, write, turn)
    }

    /// Checks that a member does not start too many snapshots.
    fn on_snapshot_orders(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        orders: &[SnapshotTask],
    ) -> Check {
        let retention = cluster.plan.settings.catch_up_bytes as usize;
        let applied = turn.after.applied.0 as usize;
        for order in orders {
            let SnapshotTask::Read { to, offset, .. } = *order else { continue };
            let (now, receiver) = (cluster.time_of(member), &cluster.hosts[index_of(to)]);
            if offset == 0 && cluster.is_stable() && receiver.process.is_none() {
                let what = format!("{} starts a snapshot for n{to}, which is down", Name(member));
                return Violation::of(Invariant::Efficiency, what);
            }
            let key = (member, cluster.hosts[member].boots, to);
            let new = || StartedSnapshots { first: now, applied, ..StartedSnapshots::default() };
            let started = self.snapshots.entry(key).or_insert_with(new);
            let sent = std::mem::replace(&mut started.sent, offset);
            if offset > 0 {
                continue;
            }
            let before = std::mem::replace(&mut started.applied, applied);
            let sizes = self.sizes.get(&member).into_iter().flatten();
            let grown: usize = sizes.take(applied + 1).skip(before + 1).sum();
            started.times += u64::from(grown <= retention.max(sent as usize));
            let (times, span) = (started.times, now.elapsed_since(started.first));
            let limit = BASE_SNAPSHOT_BUDGET
                + receiver.boots
                + span / cluster.plan.settings.election_timeout;
            if times > limit {
                let what = format!(
                    "{} starts {times} snapshots for n{to} in {}; expected at most {limit}",
                    Name(member),
                    Span(span)
                );
                return Violation::of(Invariant::Efficiency, what);
            }
        }
        Ok(())
    }

    /// Checks that a connected member does not dial again, once there has been time to replace the
    /// connections that faults broke. The partition of the catch-up check is such a fault too.
    fn on_redundant_dial(&mut self, cluster: &Cluster, member: usize, peer: usize) -> Check {
        let has_reconnected = cluster
            .timeline
            .reconnected_at
            .is_none_or(|then| cluster.now > then + links::reconnect_timeout(cluster));
        let settled = links::must_be_connected(cluster) && has_reconnected && cluster.is_stable();
        let is_due = settled && !cluster.plan.settings.has_availability_check();
        if is_due {
            let (from, to) = (Name(member), Name(peer));
            let what = format!("{from} dials {to} although they are connected");
            return Violation::of(Invariant::Efficiency, what);
        }
        Ok(())
    }

    /// Checks that the cluster stayed within its message budget while it was stable.
    fn on_settled(&mut self, cluster: &Cluster) -> Check {
        let Some(stable) = &self.stable_period else { return Ok(()) };
        let span = cluster.now - stable.since;
        let others = cluster.hosts.len() as u64 - 1;
        let heartbeat = (cluster.plan.settings.heartbeat_interval / TICK).max(1) * TICK;
        // Each heartbeat and each read round has a response. Entries also need a commit index
        // update.
        let beats = 2 * (span / heartbeat + 1);
        let max = others * (beats + 6 * (work(cluster) - stable.work)) * 3 / 2 + MESSAGE_SLACK;
        if stable.sent <= max {
            return Ok(());
        }
        let what = format!(
            "a stable cluster sends {} messages in {}; expected at most {max}",
            stable.sent,
            Span(span)
        );
        Violation::of(Invariant::Efficiency, what)
    }
}

/// Returns the end of the faults if a clock loses more than a third of the time, and otherwise 0.
/// On such a clock, two election timeouts last longer than three.
fn slow_clock_end(cluster: &Cluster) -> Micros {
    let mut actions = cluster.plan.faults.iter().map(|fault| fault.what.action());
    let is_slow = actions.any(|it| matches!(it, FaultKind::Drift(_, ppm) if *ppm < -333_333));
    if is_slow { cluster.plan.settings.duration } else { 0 }
}

impl Efficiency {
    fn count_message(
        &mut self,
        cluster: &Cluster,
        member: usize,
        envelope: &Envelope,
        digest: u64,
    ) -> Check {
        let is_quiet = matches!(
            cluster.timeline.phase,
            Phase::Lapsing(_) | Phase::Watching(..) | Phase::Settling(_)
        );
        if !is_quiet || !cluster.is_stable() {
            self.stable_period = None;
            return Ok(());
        }
        let (since, work) = (cluster.now, work(cluster));
        let stable = self.stable_period.get_or_insert_with(|| StablePeriod {
            since,
            sent: 0,
            work,
            own_entries: BTreeSet::new(),
            calls: 0,
            chunks: BTreeSet::new(),
        });
        // The first transmission of each snapshot chunk is necessary, so it is not counted.
        let is_chunk = matches!(
            envelope.message,
            Message::InstallSnapshot { .. } | Message::SnapshotAck { .. }
        );
        stable.sent += u64::from(!is_chunk || !stable.chunks.insert(digest));
        let to = &cluster.hosts[index_of(envelope.to)];
        // A removed member still receives entries for two election timeouts, so that it learns of
        // its removal.
        let grace = 3 * cluster.plan.settings.election_timeout;
        let is_over = |since: Micros| since.max(slow_clock_end(cluster)) + grace < cluster.now;
        if to.removed && to.removal_visible_at.is_none_or(is_over) {
            let what = format!(
                "{}; expected {} to send nothing to a removed member",
                wording::sends(envelope),
                Name(member)
            );
            return Violation::of(Invariant::Efficiency, what);
        }
        Ok(())
    }

    /// Records entry sizes, which show when the log has outgrown a snapshot.
    fn note_entry_sizes(&mut self, member: usize, write: &Write) {
        let sizes = self.sizes.entry(member).or_default();
        for entry in &write.entries {
            sizes.resize(entry.index.0 as usize, 0);
            sizes.push(entry.command.len());
        }
    }

    /// Checks that a follower accepts no entries while too many committed bytes are unapplied.
    fn check_unapplied(
        &self,
        cluster: &Cluster,
        member: usize,
        write: &Write,
        turn: &Turn,
    ) -> Check {
        let Turn { before, after } = turn;
        let max = cluster.plan.settings.max_unapplied_bytes as usize;
        let is_unlimited = max as u64 >= Settings::DEFAULT.max_unapplied_bytes;
        let follows = [before.role, after.role] == [RoleKind::Follower; 2];
        // Such a leader cannot send a snapshot until it has committed more entries.
        let is_needed = cluster.hosts[member].backend_lost
            && self.leader_commit.is_some_and(|commit| commit < before.base.index);
        if is_unlimited || write.entries.is_empty() || !follows || is_needed {
            return Ok(());
        }
        let sizes = self.sizes.get(&member).into_iter().flatten();
        let applied = after.applied.max(after.base.index).0 as usize;
        let waiting: usize = sizes.take(before.commit.0 as usize + 1).skip(applied + 1).sum();
        if waiting <= max {
            return Ok(());
        }
        let what = format!(
            "{} accepts entries with {waiting} bytes unapplied; the limit is {max}",
            Name(member)
        );
        Violation::of(Invariant::BoundedMemory, what)
    }

    /// Checks that the leader of a stable cluster does not repeat a command that it generated
    /// itself.
    fn check_own_entries(
        &mut self,
        cluster: &Cluster,
        member: usize,
        write: &Write,
        turn: &Turn,
    ) -> Check {
        let calls = cluster.ledger.requests;
        let Some(stable) = &mut self.stable_period else { return Ok(()) };
        if stable.calls < calls {
            stable.calls = calls;
            stable.own_entries.clear();
        }
        let own = write
            .entries
            .iter()
            .filter(|entry| !entry.command.is_empty() && requester_of(&entry.command).is_none());
        for entry in own.filter(|_| turn.after.role == RoleKind::Leader) {
            let own = (entry.term, fold(&entry.command));
            let is_new = stable.own_entries.insert(own);
            if clears_checkpoints(&entry.command) {
                // An earlier renewal may have been delayed until now, so the next checkpoint may
                // equal the last.
                stable.own_entries = BTreeSet::from([own]);
            }
            // A checkpoint counts whole seconds, so more frequent ones repeat.
            if !is_new && cluster.plan.settings.lease_checkpoint_interval >= SECOND {
                let command = Command::decode(entry.command.clone()).map(|command| command.action);
                let what = format!(
                    "leader {} appends entry {}, which repeats its earlier command {}",
                    Name(member),
                    entry.index,
                    wording::brief(&command)
                );
                return Violation::of(Invariant::Efficiency, what);
            }
        }
        Ok(())
    }
}

/// Returns how often a request may be sent, and the interval that allows one more retry. Returns
/// `None` for other messages.
fn retry_budget(cluster: &Cluster, message: &Message) -> Option<(u64, Micros)> {
    match message {
        Message::Custom(Custom::Forward { .. }) | Message::Custom(Custom::LeaseRequests { .. }) => {
            Some((REPEATS, REPEAT_EVERY))
        }
        Message::ReadIndex { .. } => Some((REPEATS + EARLY_REPEATS, REPEAT_EVERY)),
        // A keyspace request is retried after each election timeout.
        Message::RecoveryRequest { .. } => {
            Some((REPEATS, cluster.plan.settings.election_timeout / 2))
        }
        Message::PreVote { .. }
        | Message::PreVoteResponse { .. }
        | Message::RequestVote { .. }
        | Message::RequestVoteResponse { .. }
        | Message::AppendEntries(_)
        | Message::AppendAccepted { .. }
        | Message::AppendRejected { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatResponse { .. }
        | Message::Custom(Custom::Returned { .. })
        | Message::ReadIndexResponse { .. }
        | Message::Custom(Custom::LeaseResponses { .. })
        | Message::InstallSnapshot { .. }
        | Message::SnapshotAck { .. }
        | Message::SnapshotRejected { .. }
        | Message::RecoveryChunk { .. }
        | Message::RecoveryAck { .. }
        | Message::TimeoutNow => None,
    }
}

/// Returns the number of calls and committed entries so far.
fn work(cluster: &Cluster) -> u64 {
    cluster.ledger.requests + cluster.raft_model.committed()
}

/// Whether the command clears lease checkpoints, as a leader does after renewals.
fn clears_checkpoints(command: &[u8]) -> bool {
    let action = Command::decode(command).ok().and_then(|command| command.action);
    let Some(Action::LeaseCheckpoint(checkpoint)) = action else { return false };
    checkpoint.leases.iter().all(|lease| lease.remaining.is_none())
}
