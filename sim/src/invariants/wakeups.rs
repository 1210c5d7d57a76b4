//! The applier wakes consensus when a read can proceed. The read must not wait for the next tick.

use std::collections::BTreeSet;

use quorate_core::member::{Input, Round};
use quorate_core::request::RequestOutcome;
use quorate_core::types::RequestId;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::raft_model::Turn;
use crate::cluster::{Cluster, Name};

/// The members that were woken since their last turn, and what the current turn handles.
#[derive(Debug, Default)]
pub(crate) struct Wakeups {
    woken: BTreeSet<usize>,
    only_applied: bool,
}

impl Checker for Wakeups {
    fn on_apply_wakeup(&mut self, _: &Cluster, member: usize) -> Check {
        self.woken.insert(member);
        Ok(())
    }

    fn on_inputs(&mut self, _: &Cluster, _: usize, inputs: &[Input]) -> Check {
        self.only_applied = has_only_applied(inputs);
        Ok(())
    }

    /// Checks that applied entries unblock no read in a turn for which the applier did not wake
    /// consensus.
    fn on_round(&mut self, _: &Cluster, member: usize, _: &Turn, round: &Round, _: bool) -> Check {
        // A write may leave the leader as the only voter, which confirms its reads.
        let only_applied = self.only_applied && round.writes.is_empty();
        let woken = self.woken.remove(&member);
        // Lease responses are exempt: they may have waited for a leader change, which ends without
        // a wakeup.
        let reads = |(_, response): &&(RequestId, RequestOutcome)| {
            matches!(response, RequestOutcome::Readable)
        };
        match round.answers.iter().find(reads).filter(|_| only_applied && !woken) {
            None => Ok(()),
            Some((id, _)) => {
                let what = format!(
                    "{} delays read request {id} until the next tick; expected a response as \
                     soon as its read index was applied",
                    Name(member)
                );
                Violation::of(Invariant::Latency, what)
            }
        }
    }
}

/// Whether the inputs consist only of applied entries and ticks.
fn has_only_applied(inputs: &[Input]) -> bool {
    inputs.iter().all(|input| matches!(input, Input::Applied { .. } | Input::Tick(_)))
}
