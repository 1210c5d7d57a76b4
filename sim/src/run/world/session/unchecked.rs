//! Lets a session run in bounded memory, by dropping the invariants and all records of the past.

use std::collections::BTreeSet;

use quorate_core::quorum::Configuration;
use quorate_core::raft::{Entry, Envelope};
use quorate_core::types::{Index, LogId, NodeId, Ticks};
use quorate_core::wal::Write;

use crate::base::violation::Violation;
use crate::cluster::Cluster;
use crate::cluster::call_outcomes::CallOutcomes;
use crate::cluster::checker::{Check, Checker};
use crate::cluster::labels::Labels;
use crate::cluster::log_model::LogModel;
use crate::cluster::raft_model::{RaftModel, State, Turn};
use crate::plan::{Fault, Trigger};

const UNUSED: &str = "only invariants and faults that lose data query the model";

/// Drops the records that only invariants and history checkers read.
pub(crate) fn forget_past(cluster: &mut Cluster) {
    drop(cluster.ledger.applied.take_records());
    cluster.ledger.outcomes = CallOutcomes::default();
    cluster.ledger.lease_requests.clear();
    cluster.out.labels = Labels::default();
    cluster.network.forget_past();
    // Events refer to a fault by its index.
    let has_ended = |it: &Fault| matches!(it.when, Trigger::At(at) if at + it.lasts < cluster.now);
    if cluster.plan.faults.iter().all(has_ended) {
        cluster.plan.faults.clear();
    }
}

/// Observes nothing.
pub(crate) struct Unchecked;

impl Checker for Unchecked {}

impl RaftModel for Unchecked {
    fn log(&self, _: usize) -> &LogModel {
        unreachable!("{UNUSED}")
    }

    fn committed(&self) -> u64 {
        0
    }

    fn voters_changed(&self) -> u64 {
        0
    }

    fn voter_sets(&self) -> Vec<&BTreeSet<NodeId>> {
        unreachable!("{UNUSED}")
    }

    fn has_one_voter(&self) -> bool {
        unreachable!("{UNUSED}")
    }

    fn terms_led(&self) -> u64 {
        0
    }

    fn on_start(&mut self, _: usize, _: LogModel, _: Option<LogId>) -> Check {
        Ok(())
    }

    fn check_disk(&self, _: usize, _: &LogModel, _: Option<LogId>, _: bool) -> Check {
        Ok(())
    }

    fn on_loss(&mut self, _: usize, _: LogModel) {}

    fn on_wal_repaired(&mut self, _: usize, _: LogModel, _: Option<LogId>) -> Check {
        Ok(())
    }

    fn has_promised(&self, _: usize) -> bool {
        unreachable!("{UNUSED}")
    }

    fn has_durable_term(&self, _: usize) -> bool {
        unreachable!("{UNUSED}")
    }

    fn configuration_of(&self, _: usize) -> &Configuration {
        unreachable!("{UNUSED}")
    }

    fn on_write(&mut self, _: usize, _: &Write, _: &Turn) -> Result<usize, Violation> {
        Ok(0)
    }

    fn on_receipt(&mut self, _: usize, _: u64, _: bool) -> Check {
        Ok(())
    }

    fn on_send(&mut self, _: usize, _: &Envelope) -> Check {
        Ok(())
    }

    fn on_turn(&mut self, _: usize, _: &Turn) -> Check {
        Ok(())
    }

    fn on_heard(&mut self, _: usize, _: &mut dyn Iterator<Item = NodeId>) {}

    fn on_contact(&mut self, _: usize, _: &Turn, _: bool, _: Ticks, _: bool) -> Check {
        Ok(())
    }

    fn on_install(&mut self, _: usize, _: LogId) -> Check {
        Ok(())
    }

    fn on_apply(&mut self, _: usize, _: &Entry) -> Check {
        Ok(())
    }

    fn on_state(&mut self, _: usize, _: Index, _: State) -> Check {
        Ok(())
    }

    fn on_load(&mut self, _: usize, _: Index, _: State) -> Check {
        Ok(())
    }

    fn check_load(&self, _: usize, _: Index, _: State) -> Check {
        Ok(())
    }
}
