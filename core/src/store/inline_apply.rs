//! Identifies committed entries that are cheaper to apply than to hand to the apply thread.
//!
//! The thread that commits them may apply them inline. That blocks consensus, so their work must be
//! bounded by their size: no key ranges, historical reads or lease revocations.

use prost::Message;

use crate::api::etcdserverpb::TxnRequest;
use crate::api::etcdserverpb::request_op::Request;
use crate::api::wire::Command;
use crate::api::wire::command::Action;
use crate::entry::Entry;

const MAX_ENTRIES: usize = 8;
const MAX_BYTES: usize = 16 << 10;

/// Whether these entries can be applied within a few microseconds.
#[must_use]
pub fn can_apply_inline(entries: &[Entry]) -> bool {
    entries.len() <= MAX_ENTRIES
        && entries.iter().map(|entry| entry.command.len()).sum::<usize>() <= MAX_BYTES
        && entries.iter().all(is_cheap)
}

fn is_cheap(entry: &Entry) -> bool {
    let action = Command::decode(entry.command.clone()).ok().and_then(|command| command.action);
    let Some(action) = action else { return false };
    // `ignore_value` copies the existing value, which may be large.
    matches!(&action, Action::Put(put) if !put.ignore_value)
        || matches!(&action, Action::LeaseGrant(_))
        || matches!(&action, Action::DeleteRange(delete) if delete.range_end.is_empty())
        || matches!(&action, Action::Txn(txn) if is_cheap_txn(txn))
}

fn is_cheap_txn(txn: &TxnRequest) -> bool {
    let mut operations = txn.success.iter().chain(&txn.failure);
    txn.compare.iter().all(|compare| compare.range_end.is_empty())
        && operations.all(|operation| match &operation.request {
            Some(Request::RequestPut(put)) => !put.ignore_value,
            Some(Request::RequestRange(range)) => range.range_end.is_empty() && range.revision <= 0,
            Some(Request::RequestDeleteRange(delete)) => delete.range_end.is_empty(),
            Some(Request::RequestTxn(_)) | None => false,
        })
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::api::etcdserverpb::{
        Compare, DeleteRangeRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp,
    };
    use crate::types::{Index, Term};

    fn entry(action: Action) -> Entry {
        let command = Command { action: Some(action), ..Command::default() }.encode_to_vec();
        Entry { index: Index(2), term: Term(1), command: command.into() }
    }

    fn put(size: usize) -> Entry {
        entry(Action::Put(PutRequest { value: vec![0; size].into(), ..PutRequest::default() }))
    }

    fn in_failure_branch(request: Request) -> Action {
        let failure = vec![RequestOp { request: Some(request) }];
        Action::Txn(TxnRequest { failure, ..TxnRequest::default() })
    }

    #[test]
    fn few_small_entries_apply_inline() {
        assert!(can_apply_inline(&vec![put(256); MAX_ENTRIES]));
        assert!(!can_apply_inline(&vec![put(256); MAX_ENTRIES + 1]));
        assert!(!can_apply_inline(&[put(MAX_BYTES / 2), put(MAX_BYTES / 2)]));
    }

    #[test]
    fn entries_that_may_touch_many_keys_or_the_disk_do_not_apply_inline() {
        let (one, all) = (DeleteRangeRequest::default(), || "\0".into());
        let many = DeleteRangeRequest { range_end: all(), ..one.clone() };
        let get = RangeRequest::default;
        let compare = vec![Compare { range_end: all(), ..Compare::default() }];
        let keeps = PutRequest { ignore_value: true, ..PutRequest::default() };
        let cases = [
            (in_failure_branch(Request::RequestPut(PutRequest::default())), true),
            (in_failure_branch(Request::RequestPut(keeps.clone())), false),
            (Action::Put(keeps), false),
            (Action::DeleteRange(one.clone()), true),
            (in_failure_branch(Request::RequestDeleteRange(one)), true),
            (in_failure_branch(Request::RequestRange(get())), true),
            (Action::DeleteRange(many.clone()), false),
            (in_failure_branch(Request::RequestDeleteRange(many)), false),
            (
                in_failure_branch(Request::RequestRange(RangeRequest {
                    range_end: all(),
                    ..get()
                })),
                false,
            ),
            (
                in_failure_branch(Request::RequestRange(RangeRequest { revision: 2, ..get() })),
                false,
            ),
            (in_failure_branch(Request::RequestTxn(TxnRequest::default())), false),
            (Action::Txn(TxnRequest { compare, ..TxnRequest::default() }), false),
            (Action::LeaseRevoke(LeaseRevokeRequest::default()), false),
        ];
        for (action, expected) in cases {
            assert_eq!(can_apply_inline(&[put(1), entry(action.clone())]), expected, "{action:?}");
        }
    }
}
