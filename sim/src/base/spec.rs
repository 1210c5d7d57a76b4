//! Rules that the checkers need, restated from `docs/semantics.md` and the Raft paper.
//!
//! The core has its own version of each. The duplication is deliberate: a checker that called the
//! core would share its mistakes.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::TxnRequest;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::quorum::Configuration;
use quorate_core::types::NodeId;

/// The default of `--max-request-bytes`.
pub const MAX_REQUEST_BYTES: usize = 1536 << 10;
/// The maximum TTL of a lease, in seconds (LE-2).
pub const MAX_TTL: i64 = 9_000_000_000;
/// The default of `--max-txn-ops` (TX-9).
pub const MAX_TXN_OPS: usize = 128;
/// The maximum nesting of transactions (TX-10).
pub const MAX_TXN_DEPTH: usize = 45;

/// Whether a transaction bypasses the Raft log: both branches contain only ranges (KV-23).
pub fn is_read_only(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).all(|op| matches!(op.request, Some(Op::RequestRange(_))))
}

/// Whether a transaction is read-only and has a linearizable range in either branch (KV-23).
pub fn is_linearizable_read(txn: &TxnRequest) -> bool {
    let mut ops = txn.success.iter().chain(&txn.failure);
    is_read_only(txn)
        && ops.any(|op| matches!(&op.request, Some(Op::RequestRange(it)) if !it.serializable))
}

/// Whether a node votes in either half of a configuration.
pub fn is_voter(configuration: &Configuration, node: NodeId) -> bool {
    configuration.voters.contains(&node) || configuration.outgoing.contains(&node)
}

/// Whether more than half of the voters agree; in a joint configuration, of both sets (§6).
pub fn is_quorum(configuration: &Configuration, agrees: impl Fn(NodeId) -> bool) -> bool {
    let is_majority =
        |set: &BTreeSet<NodeId>| 2 * set.iter().filter(|node| agrees(**node)).count() > set.len();
    let Configuration { voters, outgoing } = configuration;
    is_majority(voters) && (outgoing.is_empty() || is_majority(outgoing))
}
