//! The feature level that a transaction requires, from comparing all pairs of its operations
//! (TX-8, TX-17). It shares no code with the core's validation.

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};

/// What a transaction requires. A later variant takes precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Required {
    Base,
    RepeatedKeys,
    /// It changes a key twice in a way that no level allows.
    Rejection,
}

pub(crate) fn required(txn: &TxnRequest) -> Required {
    of_branch(&txn.success).max(of_branch(&txn.failure))
}

fn of_branch(branch: &[RequestOp]) -> Required {
    let ops: Vec<&Op> = branch.iter().filter_map(|op| op.request.as_ref()).collect();
    let mut highest = Required::Base;
    for (index, earlier) in ops.iter().enumerate() {
        if let Op::RequestTxn(nested) = earlier {
            highest = highest.max(required(nested));
        }
        for later in &ops[index + 1..] {
            let are_nested = matches!((earlier, later), (Op::RequestTxn(_), Op::RequestTxn(_)));
            for first in leaves(earlier) {
                let pairs =
                    leaves(later).into_iter().map(|second| of_pair(first, second, are_nested));
                highest = pairs.fold(highest, Required::max);
            }
        }
    }
    highest
}

fn of_pair(first: &Op, second: &Op, are_nested: bool) -> Required {
    let is_exempt = match (first, second) {
        (Op::RequestPut(one), Op::RequestPut(other)) if one.key == other.key => false,
        (Op::RequestPut(put), Op::RequestDeleteRange(delete)) if covers(delete, &put.key) => {
            are_nested || delete.range_end == "\0"
        }
        (Op::RequestDeleteRange(delete), Op::RequestPut(put)) if covers(delete, &put.key) => {
            delete.range_end == "\0" && !put.ignore_value && !put.ignore_lease
        }
        _ => return Required::Base,
    };
    if is_exempt { Required::RepeatedKeys } else { Required::Rejection }
}

/// The operation itself, or those in both branches of a nested transaction.
fn leaves(op: &Op) -> Vec<&Op> {
    let Op::RequestTxn(txn) = op else { return vec![op] };
    txn.success
        .iter()
        .chain(&txn.failure)
        .filter_map(|op| op.request.as_ref())
        .flat_map(leaves)
        .collect()
}

fn covers(delete: &DeleteRangeRequest, key: &[u8]) -> bool {
    match &delete.range_end[..] {
        [] => delete.key == key,
        [0] => delete.key <= key,
        end => delete.key <= key && key < end,
    }
}
