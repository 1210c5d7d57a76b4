//! A command that has not been proposed yet, and what the router knows of its size and its feature
//! level.

use prost::Message as _;

use super::{WaitLimits, WriteCapacity};
use crate::api::Unavailable;
use crate::api::wire::command::Action;
use crate::feature::{FeatureLevel, ReportedLevels};
use crate::request::{RequestLimits, check_txn, cost, kept_bytes, may_repeat_keys, txn_level};
use crate::store::Store;
use crate::types::NodeId;

/// The limit on the values that one command stores again with `ignore_value`. They stay in memory
/// until the backend has them. It is below the member's limit on pending bytes, so any call can
/// run.
const MAX_KEPT_BYTES: u64 = WaitLimits::DEFAULT.bytes as u64 / 2;

#[derive(Debug)]
pub(super) struct Proposal {
    pub action: Action,
    /// The feature level at which the command is validated.
    pub level: FeatureLevel,
    /// The bytes that it stores again with `ignore_value`, or `None` until they are measured.
    kept_bytes: Option<u64>,
}

impl Proposal {
    /// Wraps a command that stores no value again.
    pub(crate) fn new(action: Action) -> Self {
        Self { action, level: FeatureLevel::BASE, kept_bytes: Some(0) }
    }

    /// Wraps a command that may have puts with `ignore_value`.
    pub(crate) fn of_puts(action: Action, limits: RequestLimits) -> Self {
        let mut proposal = Self::new(action);
        let keeps_values = kept_bytes(&proposal.action, |_| 1) > 0;
        // An invalid transaction must fail validation, instead of raising an alarm for its size.
        if keeps_values && !proposal.is_invalid_txn(limits) {
            proposal.kept_bytes = None;
        }
        proposal
    }

    fn is_invalid_txn(&self, limits: RequestLimits) -> bool {
        matches!(&self.action, Action::Txn(txn) if check_txn(txn, limits.txn_ops).is_err())
    }

    /// Whether its size is known.
    pub(crate) fn is_measured(&self) -> bool {
        self.kept_bytes.is_some()
    }

    /// Reads the sizes of the values that it stores again.
    pub(crate) fn measure(&mut self, store: &Store) {
        self.kept_bytes = Some(kept_bytes(&self.action, |key| store.value_len(key)));
    }

    /// Whether it may need a feature level above the base.
    pub(crate) fn may_need_features(&self) -> bool {
        matches!(&self.action, Action::Txn(txn) if may_repeat_keys(txn))
    }

    /// Raises its level to what it needs, if the cluster has reached that or all members support it.
    pub(crate) fn enable_features(
        &mut self,
        store: &Store,
        reported: &ReportedLevels,
    ) -> Result<(), Unavailable> {
        let Action::Txn(txn) = &self.action else { return Ok(()) };
        let Some(level) = txn_level(txn) else { return Ok(()) };
        if level <= self.level {
            return Ok(());
        }
        let members = store.members().iter().map(|member| NodeId(member.id));
        if level <= store.feature_level() || reported.all_support(members, level)? {
            self.level = level;
            // At the base level, the transaction was invalid, and so was not to be measured.
            self.kept_bytes = None;
        }
        Ok(())
    }

    /// Whether the quota and the disks have space for it.
    pub(crate) fn fits(&self, capacity: WriteCapacity) -> bool {
        capacity.fits(cost(&self.action) + self.kept_bytes.unwrap_or(0))
    }

    /// Whether it would keep too many values in memory.
    pub(crate) fn is_too_large(&self) -> bool {
        self.kept_bytes.is_some_and(|bytes| bytes > MAX_KEPT_BYTES)
    }

    /// Estimates the memory that it holds until it completes.
    pub(crate) fn weight(&self) -> usize {
        let kept = self.kept_bytes.unwrap_or(0).min(MAX_KEPT_BYTES) as usize;
        if let Action::Put(put) = &self.action {
            put.key.len() + put.value.len() + kept
        } else if let Action::Txn(txn) = &self.action {
            txn.encoded_len() + kept
        } else if let Action::V2Change(_) = &self.action {
            cost(&self.action) as usize
        } else {
            0
        }
    }
}
