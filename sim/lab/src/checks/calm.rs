//! The checks of a run without faults: a stable leader, the budget of messages, and the disk's size.

use super::{Check, Property};
use crate::plan::{CALM_DURATION, Plan};
use crate::protocol::{Millis, NodeId, Report};
use crate::stage::Stage;

/// From this time on, one node must lead.
const ELECTED_BY: Millis = 3000;
/// The heartbeat interval of the Python solution.
const REFERENCE_HEARTBEAT: Millis = 50;
const BUDGET_FACTOR: u64 = 10;
/// The stored size up to this commit index is compared with the size after twice as many entries.
pub(super) const EARLY_ENTRIES: u64 = 60;

#[derive(Debug, Default)]
pub(crate) struct CalmChecker {
    leader: Option<(NodeId, u64)>,
    early_bytes: usize,
}

/// Ten times what the Python solution sends: a message and a response per follower, for each
/// heartbeat and each request.
pub(crate) fn budget(plan: &Plan) -> u64 {
    let rounds = CALM_DURATION / REFERENCE_HEARTBEAT + plan.requests.len() as u64;
    BUDGET_FACTOR * 2 * u64::from(plan.nodes - 1) * rounds
}

pub(crate) fn check_budget(plan: &Plan, now: Millis, messages: u64) -> Check {
    if plan.stage < Stage::Replication || messages <= budget(plan) {
        return Ok(());
    }
    let what = format!(
        "without any fault, the nodes have sent {messages} messages in {now} ms; the budget for \
         {CALM_DURATION} ms is {}",
        budget(plan)
    );
    Property::MessageBudget.fails(what)
}

impl CalmChecker {
    pub(crate) fn check_leader(&mut self, now: Millis, reports: &[(NodeId, &Report)]) -> Check {
        if now < ELECTED_BY {
            return Ok(());
        }
        let term = reports.iter().map(|(_, report)| report.term).max().unwrap_or(0);
        let leader = reports.iter().find(|(_, report)| report.is_leader() && report.term == term);
        let leader = leader.map(|(node, _)| (*node, term));
        let what = match self.leader.or(leader) {
            None => format!(
                "there is no leader after {ELECTED_BY} ms without a fault; the latest term is {term}"
            ),
            Some((node, term)) if leader != Some((node, term)) => {
                format!("n{node} led term {term}, but was deposed without any fault")
            }
            Some(_) => {
                self.leader = leader;
                return Ok(());
            }
        };
        Property::StableLeader.fails(what)
    }

    /// The student designs the disk's format, so only its growth can be judged.
    pub(crate) fn check_disk(&mut self, node: NodeId, commit: u64, bytes: usize) -> Check {
        if commit <= EARLY_ENTRIES {
            self.early_bytes = self.early_bytes.max(bytes);
        }
        if commit <= 2 * EARLY_ENTRIES || bytes <= self.early_bytes * 3 / 2 + 200 {
            return Ok(());
        }
        let what = format!(
            "n{node} stores {bytes} bytes after {commit} entries, but no node stored more than {} \
             during the first {EARLY_ENTRIES}",
            self.early_bytes
        );
        Property::BoundedStorage.fails(what)
    }
}
