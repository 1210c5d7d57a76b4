//! Every problem that a diagnosis reports has a cause that really happened, in every seed whose
//! members observe. `diagnosis.rs` checks the converse, in plans with one lasting fault.
//!
//! An observation describes the past, so a cause counts for a while after it has ended.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::slice;

use quorate_core::diagnosis::{Kind, Problem, Subject, diagnose};
use quorate_core::types::{Index, Term};

use crate::base::ids::index_of;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::timeline::Phase;
use crate::cluster::{Cluster, observations};
use crate::plan::{Actor, Trigger};

/// In election timeouts: how long a cause can appear in a diagnosis, and how long a follower must
/// have lacked a committed entry. The diagnosis claims four, including the acknowledgment's delay.
const MEMORY: u64 = 6;
const LAG: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct ProblemCauses {
    next_check: Micros,
    /// When each member last had each cause.
    causes: BTreeMap<(usize, Cause), Micros>,
    /// The recent commit indexes, oldest first, and when they were reached.
    commits: VecDeque<(Index, Micros)>,
    terms_with_leaders: BTreeSet<Term>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Cause {
    /// It was down, starting or stalled, or it lacked a connection to a peer.
    Absent,
    BadDisk,
    Lag,
    NoLeader,
}

impl Checker for ProblemCauses {
    fn on_turn_end(&mut self, cluster: &Cluster, member: usize, turn: &Turn, _: bool) -> Check {
        let running = cluster.hosts[member].as_running();
        // The playground's download does without the diagnosis.
        if cfg!(target_family = "wasm")
            || running.is_none_or(|it| it.observing.is_none())
            || cluster.timeline.phase != Phase::Safety
        {
            return Ok(());
        }
        if self.commits.back().is_none_or(|(index, _)| *index < turn.after.commit) {
            self.commits.push_back((turn.after.commit, cluster.now));
        }
        if turn.after.leader.is_some() {
            self.terms_with_leaders.insert(turn.after.term);
        }
        if cluster.now < self.next_check {
            return Ok(());
        }
        self.next_check = cluster.now + cluster.plan.settings.election_timeout / 2;
        self.sample(cluster);
        let views = Vec::from_iter(
            (0..cluster.hosts.len()).filter_map(|it| observations::view(cluster, it)),
        );
        for views in views.iter().map(slice::from_ref).chain([&views[..]]) {
            let problems = diagnose(views).problems;
            if let Some(problem) = problems.iter().find(|it| !self.has_cause(cluster, it)) {
                let what =
                    format!("a diagnosis reports a problem without a cause: {}", problem.text);
                return Violation::of(Invariant::Diagnosis, what);
            }
        }
        Ok(())
    }
}

impl ProblemCauses {
    fn sample(&mut self, cluster: &Cluster) {
        let (now, election) = (cluster.now, cluster.plan.settings.election_timeout);
        let is_old = |(_, at): &(Index, Micros)| at + LAG * election <= now;
        while self.commits.get(1).is_some_and(is_old) {
            self.commits.pop_front();
        }
        let old_commit = self.commits.front().filter(|it| is_old(it)).map(|(index, _)| *index);
        for (member, host) in cluster.hosts.iter().enumerate() {
            let view = host.view();
            let lacks_route = host.peer_links().is_none_or(|links| {
                links.len() + 1 < cluster.hosts.len() || links.values().any(|it| it.route.is_none())
            });
            for (cause, exists) in [
                (Cause::Absent, lacks_route || host.is_stalled(Actor::Consensus)),
                (Cause::BadDisk, host.has_bad_disk() || host.is_stalled(Actor::Applier)),
                (Cause::Lag, view.is_some_and(|view| Some(view.durable) < old_commit)),
                (Cause::NoLeader, view.is_none_or(|view| view.leader.is_none())),
            ] {
                if exists {
                    self.causes.insert((member, cause), now);
                }
            }
        }
    }

    fn has_cause(&self, cluster: &Cluster, problem: &Problem) -> bool {
        let (plan, now) = (&cluster.plan, cluster.now);
        let memory = MEMORY * plan.settings.election_timeout;
        let members = match &problem.subject {
            Subject::Cluster => Vec::from_iter(0..cluster.hosts.len()),
            subject => subject.members().into_iter().map(index_of).collect(),
        };
        let had = |member: &usize, cause| {
            self.causes.get(&(*member, cause)).is_some_and(|at| now <= at + memory)
        };
        // TCP doubles its retransmission timeout, so a stream can stall for as long again.
        let has_fault = plan.faults.iter().any(|fault| match fault.when {
            Trigger::At(start) => (start..=start + 2 * fault.lasts + memory).contains(&now),
            _ => true,
        });
        let is_cut_off = has_fault || members.iter().any(|it| had(it, Cause::Absent));
        match problem.kind {
            Kind::Unreachable | Kind::Partition | Kind::Unobserved | Kind::Stalled => is_cut_off,
            Kind::HungDisk | Kind::SlowDisk | Kind::FullDisk => had(&members[0], Cause::BadDisk),
            Kind::Lagging => had(&members[0], Cause::Lag) || is_cut_off,
            Kind::Leaderless => had(&members[0], Cause::NoLeader),
            Kind::Elections => self.terms_with_leaders.len() > 3,
            Kind::SlowLink => {
                let latencies = plan.latencies.iter().map(|it| it.latency);
                let longest =
                    latencies.fold(plan.settings.latency, u64::max) + plan.settings.jitter;
                let is_long = 2 * longest > plan.settings.election_timeout / 2;
                is_long || plan.settings.bandwidth > 0 || is_cut_off
            }
            // These runs have one cluster, and its members observe none of the rest.
            Kind::SeparateClusters
            | Kind::Alarm
            | Kind::NotServing
            | Kind::Snapshot
            | Kind::Crashes
            | Kind::Identity
            | Kind::Dial
            | Kind::Storage
            | Kind::Resources
            | Kind::BlockedLog
            | Kind::ResponseMemory
            | Kind::Quota
            | Kind::Backup
            | Kind::Certificate
            | Kind::Clock
            | Kind::MixedReleases => false,
        }
    }
}
