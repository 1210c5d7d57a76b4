//! Determines which faults had no effect, so that a plan does not pass without testing anything.
//!
//! A fault gets a reason for having none when it begins, and keeps it until the run disproves it.
//! This module only observes.

use super::{Active, reconfiguration};
use crate::base::counters::Counter;
use crate::cluster::Cluster;
use crate::cluster::symptoms::Symptom;
use crate::plan::{Actor, FaultKind, Files, InFlight, MemberOp};

/// Why a fault had no effect.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum NoEffect {
    NotTriggered,
    NoTarget,
    Neutral,
    NotRunning,
    NoWork,
    NoFileOperation,
    NoSync,
    NoNewFile,
    NotDialed,
    NoTraffic,
    NoMessage,
    Unrecoverable,
    NoSnapshot,
    NotRemoved,
    AlreadyDone,
    NotApplied,
    NotInFlight,
    NoTimer,
}

/// What is known about each fault that has begun, by its index in the plan.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    reasons: Vec<Option<NoEffect>>,
    /// The membership changes that no member has applied, each with its target.
    changes: Vec<(usize, MemberOp, usize)>,
}

impl Effects {
    /// Observes a fault just before it is applied.
    pub(super) fn begin(&mut self, cluster: &Cluster, active: &Active) {
        self.reasons.resize(cluster.plan.faults.len(), Some(NoEffect::NotTriggered));
        self.reasons[active.index] = self.initial_reason(cluster, active);
    }

    fn initial_reason(&mut self, cluster: &Cluster, active: &Active) -> Option<NoEffect> {
        use FaultKind::*;
        let (index, settings) = (active.index, &cluster.plan.settings);
        let (fault, symptoms) = (&cluster.plan.faults[index], &cluster.out.symptoms);
        let targets = || active.targets.iter().map(|(member, _)| *member);
        let is_down = targets().all(|member| cluster.hosts[member].process.is_none());
        let is_empty = fault.lasts == 0 || cluster.now >= settings.duration;
        let until = |symptom, reason| {
            targets().for_each(|member| symptoms.wait_for(index, member, symptom));
            Some(reason)
        };
        match fault.what {
            // A rate of zero is the baseline of an experiment, and means what it says.
            Loss(_, 0) | Duplicate(_, 0) | Reorder(_, 0, _) | Delay(_, 0, _) | Drift(_, 0) => None,
            Drop(_) => Some(NoEffect::NotInFlight),
            _ if active.targets.is_empty() && active.links.is_empty() => Some(NoEffect::NoTarget),
            SlowDisk(_, 1) | Jump(_, 0) | Reorder(.., 0) | Delay(.., 0) => Some(NoEffect::Neutral),
            Pause(_) | Stall(..) | Drift(..) | LowDiskSpace(_) if is_empty => {
                Some(NoEffect::Neutral)
            }
            Stall(_, actor) if !is_down && actor != Actor::Consensus => {
                until(Symptom::Works(actor), NoEffect::NoWork)
            }
            Timeout(_) => {
                let has_timer = |member: usize| {
                    let host = &cluster.hosts[member];
                    host.view().is_some() && !host.leads() && !cluster.is_learner(member)
                };
                (!targets().any(has_timer)).then_some(NoEffect::NoTimer)
            }
            // Only the TTLs of v2 keys depend on a clock's offset at startup.
            Jump(..) if settings.v2_requests => None,
            Crash(_) | PowerLoss(_) | Stop(_) | Pause(_) | Stall(..) | IdleConnections(_)
            | Jump(..) => is_down.then_some(NoEffect::NotRunning),
            Drift(..) | LowDiskSpace(_) | AddressChange(_) | OneWay(_) => {
                is_down.then(|| until(Symptom::Runs, NoEffect::NotRunning))?
            }
            SlowDisk(..) => until(Symptom::UsesDisk, NoEffect::NoFileOperation),
            FailingDisk(_) => until(Symptom::IoError, NoEffect::NoSync),
            FullDisk(_) => until(Symptom::NoSpace, NoEffect::NoNewFile),
            Undialable(_) => until(Symptom::IsDialed, NoEffect::NotDialed),
            Cut(_, InFlight::Drops) | CutRoles(_, InFlight::Drops)
                if settings.rejecting_firewalls =>
            {
                None
            }
            Isolate { .. } | Cut(..) | CutRoles(..) => {
                for (from, to) in &active.links {
                    symptoms.wait_for(index, *from, Symptom::SendsTo(*to));
                }
                Some(NoEffect::NoTraffic)
            }
            Loss(..) | Duplicate(..) | Reorder(..) | Delay(..) => Some(NoEffect::NoMessage),
            Corrupt(_, Files::Snapshot) => Some(NoEffect::NoSnapshot),
            Wipe(_) | LoseBackend(_) | OldCopy(_) | Corrupt(..) => Some(NoEffect::Unrecoverable),
            Members(_, MemberOp::Return) => Some(NoEffect::NotRemoved),
            Members(_, op) => {
                let mut reason = NoEffect::AlreadyDone;
                for target in targets() {
                    if !reconfiguration::is_applied(cluster, fault.id, op, target) {
                        self.changes.push((index, op, target));
                        reason = NoEffect::NotApplied;
                    }
                }
                Some(reason)
            }
            OnFollower(..) => unreachable!("`Faults::new` has unwrapped it"),
        }
    }

    /// Credits a fault with the immediate effects since [`immediate`] returned `before`.
    pub(super) fn credit(&mut self, cluster: &Cluster, index: usize, before: u64) {
        if immediate(cluster) > before {
            self.reasons[index] = None;
        }
    }

    /// Observes a fault just before it ends.
    pub(super) fn end(&mut self, cluster: &Cluster, index: usize) {
        if cluster.out.symptoms.end(index) || cluster.network.has_hit(cluster.plan.faults[index].id)
        {
            self.reasons[index].take_if(|reason| *reason != NoEffect::Neutral);
        }
    }

    /// Observes the member lists. A change can be applied long after its fault has ended.
    pub(super) fn check_changes(&mut self, cluster: &Cluster) {
        for &(index, op, target) in &self.changes {
            let id = cluster.plan.faults[index].id;
            self.reasons[index].take_if(|_| reconfiguration::is_applied(cluster, id, op, target));
        }
    }

    /// Returns why each fault of the plan had no effect, or `None` if it had one.
    pub(crate) fn close(mut self, cluster: &Cluster) -> Vec<Option<NoEffect>> {
        self.check_changes(cluster);
        self.reasons.resize(cluster.plan.faults.len(), Some(NoEffect::NotTriggered));
        self.reasons
    }
}

/// Counts the effects that occur at the instant when a fault begins or ends.
pub(crate) fn immediate(cluster: &Cluster) -> u64 {
    let counters = [
        Counter::WalsLost,
        Counter::BitsFlipped,
        Counter::DirectoriesLost,
        Counter::StoresLost,
        Counter::OldCopiesRestored,
        Counter::PartitionedInFlight,
        Counter::RemovedStarted,
    ];
    counters.iter().map(|counter| cluster.out.counters.get(*counter)).sum()
}
