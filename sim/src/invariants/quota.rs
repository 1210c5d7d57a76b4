//! Writes respect the quota and the free disk space (MA-2).
//!
//! The expected outcome follows the manual, not the core's arithmetic.

use prost::Message as _;
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::member::SpaceState;
use quorate_core::request::Request as ConsensusRequest;
use quorate_core::store::{Step, Store};

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::disk_space::{self, KV_OVERHEAD};
use crate::cluster::{Cluster, Name};

/// The bytes charged for a lease.
const LEASE: u64 = 64;
/// An upper bound on the bytes charged per byte of a request.
const MAX_CHARGE_PER_BYTE: u64 = 48;

/// Checks each write that a member proposes or rejects.
pub(crate) struct Quota;

impl Checker for Quota {
    /// Checks a request of `weight` bytes that a member has just proposed or rejected. It must accept
    /// what certainly fits, and must not propose what exceeds any of its limits.
    fn on_routed(
        &mut self,
        cluster: &Cluster,
        member: usize,
        weight: usize,
        routed: &Result<ConsensusRequest, RequestError>,
    ) -> Check {
        let Some((quota, store)) = disk_space::quota(cluster).zip(cluster.hosts[member].store())
        else {
            return Ok(());
        };
        let (spare, used) = (disk_space::spare(cluster, member), store.size_in_use());
        let of_quota = quota.saturating_sub(used);
        // `pauses.rs` has verified this state.
        let left = match disk_space::state(cluster, member) {
            SpaceState::Available | SpaceState::Paused => of_quota,
            SpaceState::QuorumFull => 0,
            _ => of_quota.min(spare),
        };
        let action = proposed(routed);
        let is_rejected = matches!(routed, Err(RequestError::NoSpace))
            || weight > 0 && matches!(action, Some(Action::RaisedAlarm(_)));
        let charge = action.map_or(0, |action| minimum_charge(&action, store));
        let wrong = if is_rejected && KV_OVERHEAD + MAX_CHARGE_PER_BYTE * weight as u64 <= left {
            format!("rejects a write of {weight} bytes")
        } else if charge > left {
            format!("proposes a write of {charge} bytes")
        } else {
            return Ok(());
        };
        let what = format!(
            "{} {wrong}, but {left} bytes are available: it uses {used} of a quota of {quota}, \
             with {spare} usable on its disks",
            Name(member)
        );
        Violation::of(Invariant::AccurateResponses, what)
    }
}

/// The command that was handed to consensus, if any.
fn proposed(routed: &Result<ConsensusRequest, RequestError>) -> Option<Action> {
    let Ok(ConsensusRequest::Propose(command)) = routed else { return None };
    Command::decode(command.clone()).ok()?.action
}

/// The capacity that a command needs at least.
fn minimum_charge(action: &Action, store: &Store) -> u64 {
    if let Action::Put(put) = action {
        charge_of_put(put) + kept_value(put, store)
    } else if let Action::Txn(txn) = action {
        charge_of_txn(txn)
    } else if let Action::LeaseGrant(_) = action {
        LEASE
    } else {
        0
    }
}

fn charge_of_put(put: &PutRequest) -> u64 {
    KV_OVERHEAD + (put.key.len() + put.value.len()) as u64
}

/// Either branch may run, so the larger one must fit.
fn charge_of_txn(txn: &TxnRequest) -> u64 {
    let charge = |op: &RequestOp| match &op.request {
        Some(Op::RequestPut(put)) => charge_of_put(put),
        Some(Op::RequestTxn(nested)) => charge_of_txn(nested),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => 0,
    };
    u64::max(txn.success.iter().map(charge).sum(), txn.failure.iter().map(charge).sum())
}

/// The size of the value that a put with `ignore_value` stores again.
fn kept_value(put: &PutRequest, store: &Store) -> u64 {
    let get = RangeRequest { key: put.key.clone(), ..RangeRequest::default() };
    match put.ignore_value.then(|| store.range(&get, None, usize::MAX)) {
        Some(Ok(Step::Done(found))) => found.kvs.first().map_or(0, |kv| kv.value.len() as u64),
        Some(Ok(Step::More(_)) | Err(_)) | None => 0,
    }
}
