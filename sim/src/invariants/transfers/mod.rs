//! Each leadership transfer has a cause: a request, the leader's removal, or its own disk or store.

mod fsyncs;

use std::collections::VecDeque;

use quorate_core::member::{DiskOutput, Input, Round, SpaceState};
use quorate_core::raft::RoleKind;
use quorate_core::request::Request;
use quorate_core::types::{Index, NodeId};
use quorate_core::wal::Write;

use self::fsyncs::Fsyncs;
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::base::spec;
use crate::base::time::{Micros, SECOND, Span, TICK};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::member_time::MemberTime;
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name, disk_reports};

/// The terms of MA-12.
const SLOW_PERIOD: Micros = 5 * SECOND;
const SLOW_FACTOR: u64 = 4;
const COOLDOWN: Micros = 60 * SECOND;
/// How much longer than its WAL a leader's store may stall.
const APPLY_GRACE: Micros = 3 * SECOND;

pub(crate) struct Transfers(Vec<Member>);

#[derive(Clone, Default)]
struct Member {
    fsyncs: Fsyncs,
    was_transferring: bool,
    /// Whether the current turn has a request, or slow fsyncs that were verified.
    has_cause: bool,
    /// While it leads, the commit indexes that it has not applied, and when it reached each.
    commits: VecDeque<(Index, MemberTime)>,
    /// When its process last transferred because of slow fsyncs, in true time and in its own.
    slow_transfer: Option<(Micros, MemberTime)>,
}

impl Member {
    /// Returns how long a committed entry has waited for the leader's WAL, or for its store beyond
    /// the grace period.
    fn track_stall(&mut self, Turn { before, after }: &Turn, now: MemberTime) -> Micros {
        if after.role != RoleKind::Leader {
            self.commits.clear();
            return 0;
        }
        if after.commit > self.commits.back().map_or(after.applied, |(commit, _)| *commit) {
            self.commits.push_back((after.commit, now));
        }
        while self.commits.pop_front_if(|(commit, _)| *commit <= before.applied).is_some() {}
        let wait = |done| {
            let oldest = self.commits.get(self.commits.partition_point(|it| it.0 <= done));
            oldest.map_or(0, |(_, since)| now.usable_since(*since))
        };
        wait(before.durable).max(wait(before.applied).saturating_sub(APPLY_GRACE))
    }
}

impl Transfers {
    pub(crate) fn new(machines: usize) -> Self {
        Self(vec![Member::default(); machines])
    }

    /// Describes the condition of MA-12 that is not met, if there is one.
    fn unmet_condition(&self, cluster: &Cluster, member: usize, target: NodeId) -> Option<String> {
        let (own, running) = (&self.0[member].fsyncs, cluster.hosts[member].as_running()?);
        let slow = own.slow_for(cluster.plan.settings.election_timeout / 2);
        if slow < SLOW_PERIOD {
            let (slow, period) = (Span(slow), Span(SLOW_PERIOD));
            return Some(format!("they have been slow for only {slow}; expected {period}"));
        }
        let is_faster = |peer| {
            disk_reports::recent(cluster, member, peer).is_some_and(|facts| {
                let theirs = self.0[index_of(peer)].fsyncs.latency_at(facts.sent);
                facts.spare > 0 && SLOW_FACTOR * theirs < own.latency()
            })
        };
        if !is_faster(target) {
            return Some("that member's disk is full, or not four times as fast".to_owned());
        }
        if !spec::is_quorum(running.consensus.configuration(), is_faster) {
            return Some("no quorum is four times as fast".to_owned());
        }
        self.0.iter().enumerate().find_map(|(other, state)| {
            let (at, time) = state.slow_transfer?;
            let report = disk_reports::current(cluster, member, id(other));
            let is_known = other == member || report.is_some_and(|facts| facts.sent >= at);
            let age = cluster.time_of(other).clock_since(time);
            (is_known && age < COOLDOWN)
                .then(|| format!("{} did so {} ago; expected a minute", Name(other), Span(age)))
        })
    }
}

impl Checker for Transfers {
    fn on_running(&mut self, cluster: &Cluster, member: usize) -> Check {
        let state = &mut self.0[member];
        state.fsyncs.restart(cluster.now);
        (state.was_transferring, state.slow_transfer) = (false, None);
        Ok(())
    }

    fn on_inputs(&mut self, cluster: &Cluster, member: usize, inputs: &[Input]) -> Check {
        let state = &mut self.0[member];
        state.fsyncs.begin_turn(inputs, cluster.plan.settings.heartbeat_interval);
        state.has_cause = inputs
            .iter()
            .any(|it| matches!(it, Input::Request(_, Request::MoveLeader(_) | Request::Resign)));
        Ok(())
    }

    fn on_disks(&mut self, cluster: &Cluster, member: usize, output: &DiskOutput) -> Check {
        let Some((target, _)) = output.slow_transfer else { return Ok(()) };
        if let Some(what) = self.unmet_condition(cluster, member, target) {
            return violation(member, &format!("to n{target} because of slow fsyncs, but {what}"));
        }
        let state = &mut self.0[member];
        (state.has_cause, state.slow_transfer) =
            (true, Some((cluster.now, cluster.time_of(member))));
        Ok(())
    }

    fn before_write(&mut self, _: &Cluster, member: usize, write: &Write) -> Check {
        self.0[member].fsyncs.on_write(write.number);
        Ok(())
    }

    fn on_round(
        &mut self,
        cluster: &Cluster,
        member: usize,
        turn: &Turn,
        _: &Round,
        _: bool,
    ) -> Check {
        let (host, state) = (&cluster.hosts[member], &mut self.0[member]);
        let Some(running) = host.as_running() else { return Ok(()) };
        state.fsyncs.end_turn(cluster.now);
        let stalled = state.track_stall(turn, cluster.time_of(member));
        let is_transferring = running.consensus.raft_node().is_transferring();
        let was_transferring = std::mem::replace(&mut state.was_transferring, is_transferring);
        if !is_transferring || was_transferring || state.has_cause || host.removal_requested {
            return Ok(());
        }
        // `pauses.rs` has verified this state.
        let cause = if running.disks.state == SpaceState::Paused {
            Counter::FullDiskTransfers
        } else if stalled + TICK >= 2 * cluster.plan.settings.election_timeout {
            Counter::StallTransfers
        } else {
            let stalled = Span(stalled);
            let what = "without a request, a removal or a bad disk";
            return violation(member, &format!("{what}, after a stall of only {stalled}"));
        };
        cluster.out.tally(cause, 1);
        Ok(())
    }
}

fn violation(member: usize, what: &str) -> Check {
    Violation::of(Invariant::TransferCause, format!("{} transfers leadership {what}", Name(member)))
}
