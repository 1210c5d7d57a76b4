//! Removes faults, clients, operations and members.

use std::collections::{BTreeMap, BTreeSet};

use super::Shrinker;
use crate::base::ddmin::ddmin;
use crate::base::time::{MILLI, Micros};
use crate::plan::validation::{Line, problems};
use crate::plan::{Op, Plan, Settings};

impl Shrinker<'_> {
    /// Removes the operations that were never sent, and the time after the failure.
    pub(super) fn drop_unsent(&mut self) {
        let send_times = &self.trial.send_times;
        let mut candidate = self.plan.clone();
        candidate.ops.retain(|op| send_times.contains_key(&op.number));
        let end = self.trial.end.next_multiple_of(MILLI);
        candidate.settings.duration = candidate.settings.duration.min(end);
        self.attempt(candidate);
    }

    pub(super) fn drop_faults(&mut self) {
        let ids = self.plan.faults.iter().map(|fault| fault.id).collect();
        ddmin(ids, |kept| {
            let mut candidate = self.plan.clone();
            candidate.faults.retain(|fault| kept.contains(&fault.id));
            self.attempt(candidate)
        });
    }

    /// Gives links the common latency.
    pub(super) fn drop_latencies(&mut self) {
        let links = self.plan.latencies.iter().flat_map(|line| line.links.clone()).collect();
        ddmin(links, |kept| {
            let mut candidate = self.plan.clone();
            for line in &mut candidate.latencies {
                line.links.retain(|link| kept.contains(link));
            }
            self.attempt(candidate)
        });
    }

    /// Removes whole clients, with all their operations.
    pub(super) fn drop_clients(&mut self) {
        let clients: BTreeSet<u8> = self.plan.ops.iter().map(|op| op.client).collect();
        ddmin(clients.into_iter().collect(), |kept| {
            let candidate = self.with_ops(|op| kept.contains(&op.client));
            self.attempt(candidate)
        });
    }

    /// Minimizes the numbers of lock clients and election observers.
    pub(super) fn drop_lock_clients(&mut self) {
        let settings: [fn(&mut Settings) -> &mut u64; 2] =
            [|all| &mut all.lock_clients, |all| &mut all.election_observers];
        for setting in settings {
            for clients in 0..*setting(&mut self.plan.settings) {
                let mut candidate = self.plan.clone();
                *setting(&mut candidate.settings) = clients;
                if self.attempt(candidate) {
                    break;
                }
            }
        }
    }

    pub(super) fn drop_ops(&mut self) {
        let numbers = self.plan.ops.iter().map(|op| op.number).collect();
        ddmin(numbers, |kept| {
            let candidate = self.with_ops(|op| kept.contains(&op.number));
            self.attempt(candidate)
        });
    }

    /// Looks for the smallest number of members with which the run still fails.
    pub(super) fn drop_members(&mut self) {
        for members in 1..self.plan.settings.members {
            let mut candidate = self.plan.clone();
            candidate.settings.members = members;
            // Settings that need the removed members go with them.
            for problem in problems(&candidate) {
                if let Line::Setting(setting) = problem.line {
                    (setting.reset)(&mut candidate.settings);
                }
            }
            if self.attempt(candidate) {
                return;
            }
        }
    }

    /// Gives the clients that are left the lowest numbers: first so that each stays connected to
    /// its member, then without regard to that.
    pub(super) fn renumber_clients(&mut self) {
        let members = self.plan.settings.members;
        let last = self.plan.ops.iter().map(|op| u64::from(op.client)).max();
        let mut candidate = self.plan.clone();
        candidate.settings.clients = last.map_or(1, |last| last + 1);
        self.attempt(candidate);
        for classes in [members, 1] {
            let candidate = self.renumbered(classes);
            self.attempt(candidate);
        }
    }

    /// Each client gets the lowest free number that is equal to its own modulo `classes`.
    fn renumbered(&self, classes: u64) -> Plan {
        let mut candidate = self.plan.clone();
        let old: BTreeSet<u8> = candidate.ops.iter().map(|op| op.client).collect();
        let mut new: BTreeMap<u8, u8> = BTreeMap::new();
        for client in old {
            let class = (u64::from(client) % classes) as u8;
            let peers = new.keys().filter(|other| u64::from(**other) % classes == u64::from(class));
            let number = class + peers.count() as u8 * classes as u8;
            new.insert(client, number);
        }
        for op in &mut candidate.ops {
            op.client = new[&op.client];
        }
        candidate.settings.clients = new.values().max().map_or(1, |last| u64::from(*last) + 1);
        candidate
    }

    /// Returns the plan with only the selected operations. Their send times are preserved by adding
    /// the duration of the removed ones to the think times.
    fn with_ops(&self, kept: impl Fn(&Op) -> bool) -> Plan {
        let spans = self.spans();
        let mut candidate = self.plan.clone();
        let mut gaps: BTreeMap<u8, Micros> = BTreeMap::new();
        candidate.ops.retain_mut(|op| {
            let gap = gaps.remove(&op.client).unwrap_or_default() + op.think;
            let kept = kept(op);
            if kept {
                op.think = gap;
            } else {
                gaps.insert(op.client, gap + spans.get(&op.number).copied().unwrap_or_default());
            }
            kept
        });
        candidate
    }

    /// Returns how long each operation blocked its client.
    fn spans(&self) -> BTreeMap<u32, Micros> {
        let send_times = &self.trial.send_times;
        let mut last: BTreeMap<u8, (u32, Micros)> = BTreeMap::new();
        let mut spans = BTreeMap::new();
        for op in &self.plan.ops {
            let Some(at) = send_times.get(&op.number).copied() else { continue };
            if let Some((number, before)) = last.insert(op.client, (op.number, at)) {
                spans.insert(number, at.saturating_sub(before).saturating_sub(op.think));
            }
        }
        spans
    }
}
