//! Rules that the checkers need, restated from `docs/semantics.md` and the Raft paper.
//!
//! The core has its own version of each. The duplication is deliberate: a checker that called the
//! core would share its mistakes.

use std::mem::discriminant;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::Compare;
use quorate_core::api::etcdserverpb::compare::{
    CompareResult, CompareTarget, TargetUnion as Operand,
};
use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::TxnRequest;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::quorum::Configuration;
use quorate_core::types::NodeId;

/// The default of `--max-request-bytes`.
pub(crate) const MAX_REQUEST_BYTES: usize = 1536 << 10;
/// The maximum TTL of a lease, in seconds (LE-2).
pub(crate) const MAX_TTL: i64 = 9_000_000_000;
/// The default of `--max-txn-ops` (TX-9).
pub(crate) const MAX_TXN_OPS: usize = 128;
/// The maximum nesting of transactions (TX-10).
pub(crate) const MAX_TXN_DEPTH: usize = 45;

/// Whether a transaction bypasses the Raft log: both branches contain only ranges (KV-23).
pub(crate) fn is_read_only(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| matches!(op.request, Some(Op::RequestRange(_))))
}

/// Whether a transaction is read-only and has a linearizable range in either branch (KV-23).
pub(crate) fn is_linearizable_read(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    is_read_only(txn)
        && ops.any(|op| matches!(&op.request, Some(Op::RequestRange(it)) if !it.serializable))
}

/// Whether a node votes in either half of a configuration.
pub(crate) fn is_voter(configuration: &Configuration, node: NodeId) -> bool {
    configuration.voters.contains(&node) || configuration.outgoing.contains(&node)
}

/// Whether more than half of the voters agree; in a joint configuration, of both sets (§6).
pub(crate) fn is_quorum(configuration: &Configuration, agrees: impl Fn(NodeId) -> bool) -> bool {
    let is_majority =
        |set: &BTreeSet<NodeId>| 2 * set.iter().filter(|node| agrees(**node)).count() > set.len();
    let Configuration { voters, outgoing } = configuration;
    is_majority(voters) && (outgoing.is_empty() || is_majority(outgoing))
}

/// Returns an equivalent compare with a known target, a known operator and a matching operand
/// (TX-6).
pub(crate) fn canonical_compare(compare: &Compare) -> Compare {
    use CompareResult::{Equal, Greater, Less, NotEqual};
    let with = |target: CompareTarget, result: CompareResult, operand| Compare {
        target: target.into(),
        result: result.into(),
        target_union: Some(operand),
        ..compare.clone()
    };
    let version = |result, operand| with(CompareTarget::Version, result, Operand::Version(operand));
    let known = (CompareTarget::try_from(compare.target), CompareResult::try_from(compare.result));
    let (target, result) = match known {
        (Ok(target), Ok(result)) => (target, result),
        (Ok(CompareTarget::Value), Err(_)) => return version(Greater, 0), // If a key exists.
        (_, Err(_)) | (Err(_), Ok(Equal)) => return version(Greater, -1), // Always.
        (Err(_), Ok(Greater | Less | NotEqual)) => return version(Less, 0), // Never.
    };
    let zero = match target {
        CompareTarget::Version => Operand::Version(0),
        CompareTarget::Create => Operand::CreateRevision(0),
        CompareTarget::Mod => Operand::ModRevision(0),
        CompareTarget::Value => Operand::Value(Bytes::new()),
        CompareTarget::Lease => Operand::Lease(0),
    };
    let operand = compare.target_union.clone().filter(|it| discriminant(it) == discriminant(&zero));
    with(target, result, operand.unwrap_or(zero))
}
