//! Every error of transactions and compactions, and etcd's edge cases.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, Compare, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response, Unavailable};
use quorate_core::request::{
    MAX_TXN_DEPTH, MAX_TXN_OPS, RequestOutcome, TxnKind, check_txn, txn_kind,
};
use quorate_core::store::{Left, Store};
use quorate_testkit::store::harness::{self, Node, delete, entry, one, outcome, put, span};

fn op(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn puts(key: &str) -> RequestOp {
    op(Op::RequestPut(put(key, "v")))
}

fn deletes(key: &str, end: &str) -> RequestOp {
    op(Op::RequestDeleteRange(delete(key, end)))
}

fn ranges(request: RangeRequest) -> RequestOp {
    op(Op::RequestRange(request))
}

fn then(success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, ..Default::default() }
}

fn nested(success: Vec<RequestOp>, failure: Vec<RequestOp>) -> RequestOp {
    op(Op::RequestTxn(TxnRequest { success, failure, ..Default::default() }))
}

fn compare(target: i32, result: i32, key: &str, union: Option<TargetUnion>) -> Compare {
    let key = Bytes::copy_from_slice(key.as_bytes());
    Compare { result, target, key, range_end: Bytes::new(), target_union: union }
}

#[test]
fn tx_8_a_key_changes_once_per_branch() {
    let clash = Err(RequestError::DuplicateKey);
    let end = "\0";
    let cases = [
        (vec![puts("a"), puts("b")], Ok(())),
        (vec![puts("a"), puts("a")], clash),
        (vec![puts("a"), deletes("a", "")], clash),
        (vec![deletes("a", ""), puts("a")], clash),
        (vec![deletes("a", "c"), puts("b")], clash),
        (vec![deletes("a", "c"), puts("c")], Ok(())),
        (vec![deletes("c", "a"), puts("b")], Ok(())),
        (vec![deletes("a", ""), deletes("a", "c"), deletes("b", end)], Ok(())),
        (vec![deletes("c", "x"), deletes("a", "d"), puts("m")], clash),
        // Both branches of a nested transaction conflict with the parent branch and with siblings,
        // in any order.
        (vec![nested(vec![puts("a")], vec![puts("a")])], Ok(())),
        (vec![nested(vec![puts("a")], vec![deletes("a", "")])], Ok(())),
        (vec![nested(vec![puts("a")], vec![]), puts("a")], clash),
        (vec![puts("a"), nested(vec![], vec![puts("a")])], clash),
        (vec![puts("a"), nested(vec![], vec![deletes("a", "b")])], clash),
        (vec![deletes("a", "b"), nested(vec![], vec![puts("a")])], clash),
        (vec![nested(vec![puts("a")], vec![]), nested(vec![puts("a")], vec![])], clash),
        (vec![nested(vec![deletes("a", "")], vec![]), nested(vec![puts("a")], vec![])], clash),
        (vec![nested(vec![puts("a"), puts("a")], vec![])], clash),
        (vec![nested(vec![nested(vec![puts("a")], vec![])], vec![]), puts("a")], clash),
        // These two need a higher feature level (TX-17).
        (vec![nested(vec![puts("a")], vec![]), nested(vec![deletes("a", "")], vec![])], clash),
        (vec![deletes("a", end), puts("b")], clash),
    ];
    for (list, expected) in cases {
        let of_failure = TxnRequest { failure: list.clone(), ..Default::default() };
        assert_eq!(check_txn(&of_failure, MAX_TXN_OPS), expected, "{of_failure:?}");
        assert_eq!(check_txn(&then(list.clone()), MAX_TXN_OPS), expected, "{list:?}");
    }
    // The two branches of one transaction may use the same key.
    let both = TxnRequest { success: vec![puts("a")], failure: vec![puts("a")], compare: vec![] };
    assert_eq!(check_txn(&both, MAX_TXN_OPS), Ok(()));
}

#[test]
fn tx_9_the_longest_list_is_limited_and_nested_ones_get_the_remainder() {
    let many = |n: usize| (0..n).map(|n| puts(&n.to_string())).collect::<Vec<_>>();
    let compares = |n: usize| vec![compare(0, 0, "a", None); n];
    let too_many = Err(RequestError::TooManyOps);
    assert_eq!(check_txn(&then(many(MAX_TXN_OPS)), MAX_TXN_OPS), Ok(()));
    assert_eq!(check_txn(&then(many(MAX_TXN_OPS + 1)), MAX_TXN_OPS), too_many);
    let compared = |n| TxnRequest { compare: compares(n), ..Default::default() };
    assert_eq!(check_txn(&compared(MAX_TXN_OPS), MAX_TXN_OPS), Ok(()));
    assert_eq!(check_txn(&compared(MAX_TXN_OPS + 1), MAX_TXN_OPS), too_many);
    let all = TxnRequest { compare: compares(128), failure: many(128), success: many(128) };
    assert_eq!(check_txn(&all, MAX_TXN_OPS), Ok(()), "the largest counts, not the sum");
    let inside = |inner: usize, compares_outside: usize| TxnRequest {
        compare: compares(compares_outside),
        success: vec![nested(many(inner), vec![])],
        failure: vec![],
    };
    assert_eq!(check_txn(&inside(127, 1), MAX_TXN_OPS), Ok(()));
    assert_eq!(check_txn(&inside(128, 1), MAX_TXN_OPS), too_many);
    assert_eq!(check_txn(&inside(118, 10), MAX_TXN_OPS), Ok(()));
    assert_eq!(check_txn(&inside(119, 10), MAX_TXN_OPS), too_many);
}

#[test]
fn tx_10_transactions_nest_as_deep_as_their_encoding_can_be_read() {
    let deep = |levels: usize| {
        let innermost = then(vec![puts("a")]);
        (0..levels).fold(innermost, |txn, _| then(vec![op(Op::RequestTxn(txn))]))
    };
    let mut node = Node::new();
    let response = node.txn(deep(MAX_TXN_DEPTH)).unwrap();
    assert_eq!(response.header.unwrap().revision, 2);
    assert_eq!(check_txn(&deep(MAX_TXN_DEPTH + 1), MAX_TXN_OPS), Err(RequestError::TooManyOps));
}

#[test]
fn malformed_transactions_are_rejected_before_they_are_proposed() {
    let keep = PutRequest { ignore_value: true, ..put("a", "v") };
    let lease = PutRequest { ignore_lease: true, lease: 1, ..put("a", "") };
    let unsorted = RangeRequest { sort_target: 9, ..one("a") };
    let cases = [
        (puts(""), RequestError::EmptyKey),
        (deletes("", "b"), RequestError::EmptyKey),
        (ranges(one("")), RequestError::EmptyKey),
        (op(Op::RequestPut(keep)), RequestError::ValueProvided),
        (op(Op::RequestPut(lease)), RequestError::LeaseProvided),
        (ranges(unsorted), RequestError::InvalidSortOption),
        (RequestOp { request: None }, RequestError::KeyNotFound),
    ];
    for (operation, error) in cases {
        for txn in [
            then(vec![operation.clone()]),
            TxnRequest { failure: vec![operation.clone()], ..Default::default() },
            then(vec![nested(vec![], vec![operation.clone()])]),
        ] {
            assert_eq!(check_txn(&txn, MAX_TXN_OPS), Err(error), "{txn:?}");
        }
    }
    // The number of operations comes first, then compares, then operations, then duplicates.
    let empty = compare(0, 0, "", None);
    let wrong = TxnRequest { compare: vec![empty.clone()], ..then(vec![puts("a"), puts("a")]) };
    assert_eq!(check_txn(&wrong, MAX_TXN_OPS), Err(RequestError::EmptyKey));
    let wrong = TxnRequest { compare: vec![empty; 200], ..Default::default() };
    assert_eq!(check_txn(&wrong, MAX_TXN_OPS), Err(RequestError::TooManyOps));
    let wrong = then(vec![puts("a"), puts("a"), RequestOp { request: None }]);
    assert_eq!(check_txn(&wrong, MAX_TXN_OPS), Err(RequestError::KeyNotFound));
}

#[test]
fn tx_11_a_rejected_transaction_changes_nothing() {
    let mut node = Node::new();
    for value in ["1", "2", "3"] {
        node.put("a", value);
    }
    node.compact(3).unwrap();
    let at = |revision: i64| ranges(RangeRequest { revision, ..one("a") });
    let keep = op(Op::RequestPut(PutRequest { ignore_value: true, ..put("none", "") }));
    let leased = op(Op::RequestPut(PutRequest { lease: 7, ..put("x", "") }));
    let both = PutRequest { ignore_value: true, lease: 7, ..put("none", "") };
    let cases = [
        (vec![puts("b"), keep.clone()], RequestError::KeyNotFound),
        (vec![puts("b"), leased.clone()], RequestError::LeaseNotFound),
        (vec![puts("b"), at(2)], RequestError::Compacted),
        (vec![puts("b"), at(-1)], RequestError::Compacted),
        (vec![puts("b"), at(5)], RequestError::FutureRevision),
        (vec![puts("b"), nested(vec![puts("c"), at(5)], vec![])], RequestError::FutureRevision),
        // The first invalid operation determines the error.
        (vec![puts("b"), at(5), leased.clone()], RequestError::FutureRevision),
        (vec![puts("b"), leased, at(5)], RequestError::LeaseNotFound),
        (vec![op(Op::RequestPut(both))], RequestError::KeyNotFound),
    ];
    for (list, error) in cases {
        let applied = node.run(Action::Txn(then(list.clone())));
        assert_eq!(outcome(&applied), Err(error), "{list:?}");
        assert!(applied.rows.is_empty() && applied.events.is_empty(), "{list:?}");
        assert_eq!((node.store.revision(), node.store.keys()), (4, 1));
    }
    // The compact revision itself is readable, and the branch that is not taken is not checked.
    assert!(node.txn(then(vec![puts("b"), at(3), at(4), at(0)])).is_ok());
    let never = vec![compare(CompareTarget::Version as i32, 1, "a", Some(TargetUnion::Version(9)))];
    let txn = TxnRequest { compare: never, success: vec![at(99)], failure: vec![puts("c")] };
    assert!(!node.txn(txn).unwrap().succeeded);
}

#[test]
fn tx_5_and_6_a_missing_key_compares_as_zero_and_fails_value_compares() {
    let mut node = Node::new();
    node.put("a", "");
    let (greater, not_equal) = (CompareResult::Greater as i32, CompareResult::NotEqual as i32);
    let value = CompareTarget::Value as i32;
    let results = [0, greater, CompareResult::Less as i32, not_equal];
    let mut holds = |compare: Compare| {
        let txn = TxnRequest { compare: vec![compare], ..Default::default() };
        let read = harness::read_txn(&node.store, &txn, 1).unwrap().succeeded;
        let written = TxnRequest { failure: vec![nested(vec![], vec![])], ..txn };
        assert_eq!(node.txn(written).unwrap().succeeded, read, "read and write paths agree");
        read
    };
    for result in results {
        assert!(!holds(compare(value, result, "none", None)), "a value that is not there");
        let equal = result == 0;
        for target in [0, 1, 2, CompareTarget::Lease as i32] {
            assert_eq!(holds(compare(target, result, "none", None)), equal, "{target}");
        }
        assert_eq!(holds(compare(value, result, "a", None)), equal, "wants the empty value");
    }
    // An operand for another target is treated as absent. Unknown enum values behave as in etcd.
    assert!(holds(compare(0, greater, "a", Some(TargetUnion::Value("9".into())))));
    assert!(holds(compare(9, 0, "a", None)) && !holds(compare(9, greater, "a", None)));
    assert!(holds(compare(0, 9, "a", Some(TargetUnion::Version(77)))));
    // TX-7: every key in the range must match, and an empty range is like a missing key.
    let range = |key: &str, end: &str, result| {
        let range_end = Bytes::copy_from_slice(end.as_bytes());
        Compare { range_end, ..compare(0, result, key, Some(TargetUnion::Version(1))) }
    };
    assert!(holds(range("a", "b", 0)) && !holds(range("b", "a", 0)));
    assert!(holds(range("b", "a", not_equal)));
}

/// Builds a transaction with `times * times` reads of a 1 MiB value, followed by a put.
fn put_and_ranges(times: usize) -> (Node, TxnRequest) {
    let mut node = Node::new();
    node.put("large", &"x".repeat(1 << 20));
    let mut list = vec![nested(vec![ranges(one("large")); times], vec![]); times];
    list.push(puts("behind"));
    (node, then(list))
}

#[test]
fn tx_16_an_oversized_response_fails_but_the_writes_take_effect() {
    let (mut node, txn) = put_and_ranges(45);
    assert_eq!(node.txn(txn).unwrap().responses.len(), 46);
    let (mut node, txn) = put_and_ranges(46);
    let effects = node.run(Action::Txn(txn));
    assert!(matches!(
        effects.answers[..],
        [(_, RequestOutcome::Failed(Unavailable::AnswerTooLarge))]
    ));
    assert!(node.get("behind").is_some());
}

#[test]
fn tx_16_other_members_skip_ranges_and_reach_the_same_state() {
    for times in [2, 46] {
        let (mut proposer, txn) = put_and_ranges(times);
        let mut other = proposer.store.clone();
        proposer.run(Action::Txn(txn));
        let Ok(Response::Txn(unread)) = outcome(&other.replay(&proposer.log[1])) else { panic!() };
        assert!(prost::Message::encoded_len(&unread) < 1 << 20);
        assert_eq!(other.state_hash(), proposer.store.state_hash());
    }
}

#[test]
fn kv_23_read_only_transactions_bypass_the_log() {
    let serializable = RangeRequest { serializable: true, ..span("a", "b") };
    let (linear, local) = (ranges(one("a")), ranges(serializable));
    assert_eq!(txn_kind(&TxnRequest::default()), TxnKind::SerializableRead);
    assert_eq!(txn_kind(&then(vec![local.clone()])), TxnKind::SerializableRead);
    assert_eq!(txn_kind(&then(vec![local.clone(), linear])), TxnKind::LinearizableRead);
    assert_eq!(txn_kind(&then(vec![nested(vec![local.clone()], vec![])])), TxnKind::Write);
    let either = TxnRequest { failure: vec![puts("a")], ..then(vec![local]) };
    assert_eq!(txn_kind(&either), TxnKind::Write);
}

#[test]
fn kv_27_a_new_store_has_no_compact_revision() {
    let mut node = Node::new();
    node.put("a", "1");
    assert_eq!(node.compact(-1), Err(RequestError::Compacted));
    assert_eq!(node.compact(3), Err(RequestError::FutureRevision));
    assert!(node.compact(0).is_ok());
    assert_eq!(node.compact(0), Err(RequestError::Compacted));
    assert!(node.compact(2).is_ok());
    assert_eq!(node.compact(2), Err(RequestError::Compacted));
    assert_eq!(node.remove_compacted(10), Left::Nothing);
    assert!(node.get("a").is_some());
}

#[test]
fn kv_26_a_physical_compaction_responds_once_removal_is_durable() {
    let mut store = Store::new();
    let compaction = |revision| CompactionRequest { revision, physical: true };
    let actions = [
        Action::Put(put("a", "1")),
        Action::Put(put("a", "2")),
        Action::Compact(compaction(3)),
        Action::Compact(compaction(3)),
        Action::Compact(compaction(9)),
    ];
    let entries: Vec<_> = (1..).zip(actions).map(|(n, action)| entry(n, Some(action))).collect();
    let mut effects = store.apply(&entries);
    let responded = effects.answers.iter().map(|(id, _)| id.n).collect::<Vec<_>>();
    assert_eq!(responded, [1, 2, 5], "a future revision fails immediately");
    assert!(!effects.held.would_release(store.removed()));
    assert_eq!(store.remove_compacted(100).left, Left::Nothing);
    assert!(effects.held.would_release(store.removed()) && effects.held.release().is_empty());
    effects.held.synced(store.removed());
    let released = effects.held.release();
    assert!(matches!(&released[0].1, RequestOutcome::Applied(Ok(Response::Compact(_)))));
    assert_eq!(released[1].1, RequestOutcome::Applied(Err(RequestError::Compacted)));
    assert!(effects.held.is_empty());
}

#[cfg(planted)]
mod planted {
    use quorate_core::store::{HashStep, Loader};
    use quorate_core::switch;

    use super::*;

    fn with(bug: &'static str, actions: Vec<Action>) -> Store {
        switch::activate(Some(bug));
        let mut store = Store::new();
        for (n, action) in (1..).zip(actions) {
            store.apply(&[entry(n, Some(action))]);
        }
        store
    }

    fn compact(revision: i64) -> Action {
        Action::Compact(CompactionRequest { revision, physical: false })
    }

    #[test]
    fn a_tombstone_at_the_compact_revision_is_missed() {
        let history =
            vec![Action::Put(put("a", "")), Action::DeleteRange(delete("a", "")), compact(3)];
        let mut store = with("tombstone-at-mark-removed", history);
        assert_eq!(store.events(3, 3, 9, harness::all_events).unwrap().changes.len(), 1);
        while store.remove_compacted(9).left == Left::More {}
        assert_eq!(store.events(3, 3, 9, harness::all_events).unwrap().changes.len(), 0);
    }

    #[test]
    fn a_rejected_transaction_is_partly_applied() {
        let late = ranges(RangeRequest { revision: 99, ..one("a") });
        let txn = Action::Txn(then(vec![puts("a"), late]));
        assert_eq!(with("txn-checked-as-it-goes", vec![txn]).keys(), 1);
    }

    #[test]
    fn a_compacted_read_depends_on_compaction_progress() {
        let read = ranges(RangeRequest { revision: 2, ..one("a") });
        let txn = Action::Txn(then(vec![puts("b"), read]));
        let history = vec![Action::Put(put("a", "1")), Action::Put(put("a", "2")), compact(3)];
        let mut one = with("compacted-by-progress", history);
        let mut other = one.clone();
        while other.remove_compacted(9).left == Left::More {}
        for store in [&mut one, &mut other] {
            store.apply(&[entry(4, Some(txn.clone()))]);
        }
        assert_ne!(one.state_hash(), other.state_hash());
    }

    #[test]
    fn members_hash_what_they_have_not_removed_yet() {
        let history = vec![Action::Put(put("a", "1")), Action::Put(put("a", "2")), compact(3)];
        let one = with("hash-counts-removed", history);
        let mut other = one.clone();
        while other.remove_compacted(9).left == Left::More {}
        let hash = |store: &Store| match store.hash_kv(3, None, 9) {
            Ok(HashStep::Done(hash)) => hash.hash,
            step => panic!("one step is enough: {step:?}"),
        };
        assert_ne!(hash(&one), hash(&other));
    }

    fn restarted(node: &mut Node, bug: &'static str) -> Store {
        node.flush();
        switch::activate(Some(bug));
        let mut loader = Loader::new();
        node.disk.iter().for_each(|(key, value)| loader.row(key, value).unwrap());
        loader.finish().unwrap()
    }

    #[test]
    fn a_restart_derives_the_revision_from_the_newest_record() {
        let mut node = Node::new();
        switch::activate(Some("revision-from-records"));
        node.put("a", "");
        node.delete("a", "");
        node.compact(3).unwrap();
        while node.remove_compacted(9) == Left::More {}
        assert!(restarted(&mut node, "revision-from-records").revision() < 3);
    }

    #[test]
    fn a_restart_brings_deleted_keys_back() {
        let mut node = Node::new();
        node.put("a", "");
        node.delete("a", "");
        assert_eq!(restarted(&mut node, "generations-mixed").keys(), 1);
    }

    #[test]
    fn a_restart_forgets_a_compaction() {
        let mut node = Node::new();
        switch::activate(Some("compaction-forgotten"));
        node.put("a", "");
        node.compact(2).unwrap();
        assert_eq!(restarted(&mut node, "compaction-forgotten").compact_revision(), 0);
    }
}
