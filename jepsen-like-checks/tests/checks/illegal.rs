//! Handwritten illegal histories, each of which must be rejected for a specific reason.

use quorate_checks::history::{
    KeyValue, Lease, LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest,
    LeaseRevokeResponse, Operation, PutResponse, RangeResponse, Request, Response, Revision,
    TxnResponse, TxnResult,
};
use quorate_checks::linearizable::guided::Passes;
use quorate_checks::linearizable::{Budget, Fault, Flaw, OrderFault, Verdict, guided, wgl};
use quorate_checks::model::kv::RejectReason;

use crate::build::{
    compact, delete, flaw, get, history, illegal, kv, order_fault, put, range, request,
};

#[test]
fn a_lost_update() {
    let x = kv("a", "x", 2, 2, 1);
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").wrote(3),
            put(3, 40..50, "b", "z").wrote(4),
            get(4, 60..70, "a").returns(4, std::slice::from_ref(&x)),
        ],
        &[2, 4],
    );
    assert!(matches!(&flaw, Flaw::LostWrite(_, Some(returned)) if *returned == x), "{flaw}");
}

#[test]
fn an_acknowledged_key_that_is_gone() {
    let flaw =
        flaw(vec![put(1, 0..10, "a", "x").wrote(2), get(2, 20..30, "a").returns(2, &[])], &[1, 2]);
    assert!(matches!(flaw, Flaw::LostWrite(_, None)), "{flaw}");
}

#[test]
fn a_deleted_key_that_is_back() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            delete(2, 20..30, "a", "").deleted(3, 1),
            get(3, 40..50, "a").returns(3, &[kv("a", "x", 2, 2, 1)]),
        ],
        &[2, 3],
    );
    assert!(matches!(flaw, Flaw::LostWrite(_, Some(_))), "{flaw}");
}

#[test]
fn a_stale_read() {
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").wrote(2), get(2, 20..30, "a").returns(1, &[])],
        &[1, 2],
    );
    assert!(matches!(fault, OrderFault::StaleRead { .. }), "{fault}");
}

#[test]
fn a_stale_delete_of_nothing() {
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").wrote(2), delete(2, 20..30, "a", "").deleted(1, 0)],
        &[1, 2],
    );
    assert!(matches!(fault, OrderFault::StaleRead { .. }), "{fault}");
}

#[test]
fn a_read_older_than_an_earlier_serializable_read() {
    let fault = order_fault(
        vec![
            put(1, 0..100, "a", "x").wrote(2),
            get(2, 10..20, "a").serializable().returns(2, &[kv("a", "x", 2, 2, 1)]),
            get(3, 30..40, "a").returns(1, &[]),
        ],
        &[2, 3],
    );
    assert!(matches!(fault, OrderFault::StaleRead { .. }), "{fault}");
}

#[test]
fn a_value_that_was_never_written() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            get(2, 20..30, "a").returns(2, &[kv("a", "ghost", 2, 2, 1)]),
        ],
        &[2],
    );
    assert!(matches!(flaw, Flaw::NeverWritten(_)), "{flaw}");
}

#[test]
fn a_key_that_was_never_written() {
    let flaw = flaw(vec![get(1, 0..10, "a").returns(2, &[kv("a", "ghost", 2, 2, 1)])], &[1]);
    assert!(matches!(flaw, Flaw::NeverWritten(_)), "{flaw}");
}

#[test]
fn a_rejected_write_that_is_visible() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").rejected(),
            get(2, 20..30, "a").returns(2, &[kv("a", "x", 2, 2, 1)]),
        ],
        &[1, 2],
    );
    assert!(matches!(flaw, Flaw::RejectedWriteSeen(..)), "{flaw}");
}

#[test]
fn two_writes_of_one_revision() {
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").wrote(2), put(2, 0..10, "b", "y").wrote(2)],
        &[1, 2],
    );
    assert!(matches!(fault, OrderFault::DuplicateRevision(..)), "{fault}");
}

#[test]
fn a_revision_that_no_write_made() {
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").wrote(2), put(2, 20..30, "a", "y").wrote(4)],
        &[2],
    );
    assert!(matches!(fault, OrderFault::NobodyWrote(Revision(3), _)), "{fault}");
}

#[test]
fn a_write_below_the_first_revision() {
    let fault = order_fault(vec![put(1, 0..10, "a", "x").wrote(1)], &[1]);
    assert!(matches!(fault, OrderFault::RevisionOutOfRange(_, Revision(2))), "{fault}");
    let fault = order_fault(vec![get(1, 0..10, "a").returns(-3, &[])], &[1]);
    assert!(matches!(fault, OrderFault::RevisionOutOfRange(_, Revision(1))), "{fault}");
}

#[test]
fn revisions_of_absurd_size() {
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").timed_out(), put(2, 20..30, "a", "y").wrote(i64::MAX)],
        &[2],
    );
    assert!(matches!(fault, OrderFault::NobodyWrote(Revision(3), _)), "{fault}");
}

#[test]
fn revision_order_against_real_time() {
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").wrote(3), put(2, 20..30, "a", "y").wrote(2)],
        &[1, 2],
    );
    assert!(matches!(fault, OrderFault::WriteOrder { .. }), "{fault}");
}

#[test]
fn a_read_from_the_future() {
    let fault = order_fault(
        vec![
            get(1, 0..10, "a").returns(2, &[kv("a", "x", 2, 2, 1)]),
            put(2, 20..30, "a", "x").wrote(2),
        ],
        &[1, 2],
    );
    assert!(matches!(fault, OrderFault::ReadFromFuture { .. }), "{fault}");
}

#[test]
fn a_key_value_newer_than_the_header() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..50, "a", "y").wrote(3),
            get(3, 20..50, "a").returns(2, &[kv("a", "y", 2, 3, 2)]),
        ],
        &[3],
    );
    assert!(matches!(flaw, Flaw::NewerThanRevision(_)), "{flaw}");
}

#[test]
fn an_old_read_of_a_revision_that_the_header_does_not_reach() {
    let fault = order_fault(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..50, "a", "y").wrote(3),
            get(3, 20..50, "a").at(3).returns(2, &[kv("a", "y", 2, 3, 2)]),
        ],
        &[3],
    );
    assert!(matches!(fault, OrderFault::MustBeRejected(..)), "{fault}");
}

#[test]
fn an_empty_key_that_is_served() {
    let fault = order_fault(vec![put(1, 0..10, "", "x").wrote(2)], &[1]);
    assert!(matches!(fault, OrderFault::MustBeRejected(..)), "{fault}");
}

#[test]
fn an_existing_revision_rejected_as_future() {
    let future = "etcdserver: mvcc: required revision is a future revision";
    let fault = order_fault(
        vec![put(1, 0..10, "a", "x").wrote(2), get(2, 20..30, "a").at(2).rejected_with(future)],
        &[1, 2],
    );
    assert!(matches!(fault, OrderFault::UnjustRejection { .. }), "{fault}");
}

#[test]
fn a_wrong_number_of_deleted_keys() {
    let deleted = |count| {
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "b", "y").wrote(3),
            delete(3, 40..50, "a", "\0").deleted(4, count),
        ]
    };
    assert_eq!(flaw(deleted(1), &[3]), Flaw::WrongDeleted(2, 1));
    assert_eq!(flaw(deleted(3), &[3]), Flaw::WrongDeleted(2, 3));
}

#[test]
fn a_delete_that_misses_an_existing_key() {
    let flaw = flaw(
        vec![put(1, 0..10, "a", "x").wrote(2), delete(2, 20..30, "a", "").deleted(2, 0)],
        &[2],
    );
    assert_eq!(flaw, Flaw::WrongDeleted(1, 0));
}

#[test]
fn a_wrong_version_or_create_revision() {
    let returning = |stored| {
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").wrote(3),
            get(3, 40..50, "a").returns(3, &[stored]),
        ]
    };
    let version = flaw(returning(kv("a", "y", 2, 3, 1)), &[3]);
    assert!(matches!(version, Flaw::WrongAlgebra("version", 2, _)), "{version}");
    let create = flaw(returning(kv("a", "y", 3, 3, 2)), &[3]);
    assert!(matches!(create, Flaw::WrongAlgebra("create revision", 2, _)), "{create}");
}

#[test]
fn a_recreated_key_that_keeps_its_version() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            delete(2, 20..30, "a", "").deleted(3, 1),
            put(3, 40..50, "a", "y").wrote(4),
            get(4, 60..70, "a").returns(4, &[kv("a", "y", 2, 4, 2)]),
        ],
        &[4],
    );
    assert!(matches!(flaw, Flaw::WrongAlgebra("version", 1, _)), "{flaw}");
}

#[test]
fn a_range_that_mixes_two_revisions() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").wrote(3),
            put(3, 40..50, "b", "z").wrote(4),
            range(4, 60..70, "a", "\0").returns(4, &[kv("a", "x", 2, 2, 1), kv("b", "z", 4, 4, 1)]),
        ],
        &[4],
    );
    let Flaw::MixedRevisions { replaced, .. } = &flaw else { panic!("{flaw}") };
    assert_eq!(*replaced, Revision(3));
}

#[test]
fn an_indeterminate_write_that_appears_and_disappears() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "ghost").timed_out(),
            get(3, 40..50, "a").returns(3, &[kv("a", "ghost", 2, 3, 2)]),
            put(4, 60..70, "b", "y").wrote(4),
            get(5, 80..90, "a").returns(4, &[kv("a", "x", 2, 2, 1)]),
        ],
        &[2, 5],
    );
    assert!(matches!(flaw, Flaw::LostWrite(..)), "{flaw}");
}

#[test]
fn an_indeterminate_write_that_takes_effect_twice() {
    let flaw = illegal(
        vec![
            put(1, 0..10, "a", "x").timed_out(),
            get(2, 20..30, "a").returns(3, &[kv("a", "x", 2, 3, 2)]),
        ],
        &[2],
    );
    assert!(matches!(flaw, Fault::Order(OrderFault::NobodyWrote(..))), "{flaw}");
}

#[test]
fn an_indeterminate_write_seen_before_it_was_invoked() {
    let fault = order_fault(
        vec![
            get(1, 0..10, "a").returns(2, &[kv("a", "x", 2, 2, 1)]),
            put(2, 20..30, "a", "x").timed_out(),
        ],
        &[1],
    );
    assert!(matches!(fault, OrderFault::NobodyWrote(..)), "{fault}");
}

#[test]
fn indeterminate_writes_that_cannot_fill_the_gaps() {
    // `a` is unchanged, so both gaps must be puts of `b`, but there is only one.
    let fault = illegal(
        vec![
            put(1, 0..1, "a", "x").wrote(2),
            put(2, 2..3, "b", "y").timed_out(),
            put(3, 2..3, "a", "z").timed_out(),
            put(4, 10..11, "c", "w").wrote(5),
            get(5, 20..30, "a").returns(5, &[kv("a", "x", 2, 2, 1)]),
        ],
        &[4],
    );
    assert!(matches!(fault, Fault::Order(OrderFault::NobodyWrote(..))), "{fault}");
}

#[test]
fn indeterminate_writes_that_all_contradict_a_count() {
    // Either put at revision 3 gives two keys, not three.
    let fault = illegal(
        vec![
            put(1, 0..1, "a", "x").wrote(2),
            put(2, 2..3, "b", "y").timed_out(),
            put(3, 2..3, "c", "z").timed_out(),
            put(4, 10..11, "a", "w").wrote(4),
            range(5, 20..30, "a", "\0").count_only().returns_page(4, &[], false, 3),
        ],
        &[5],
    );
    let Fault::NoPlacement(2, closest) = fault else { panic!("{fault}") };
    assert!(matches!(*closest, Fault::Content(_)), "{closest}");
}

#[test]
fn a_wrong_prev_kv() {
    let replaced = |prev| {
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").wrote(3),
            put(3, 40..50, "a", "z").prev().replaced(4, prev),
        ]
    };
    let right = kv("a", "y", 2, 3, 2);
    let old = kv("a", "x", 2, 2, 1);
    let expected = Flaw::WrongPrevKv(Some(right.clone()), Some(old.clone()));
    assert_eq!(flaw(replaced(Some(old)), &[3]), expected);
    assert_eq!(flaw(replaced(None), &[3]), Flaw::WrongPrevKv(Some(right), None));
}

#[test]
fn an_unrequested_prev_kv() {
    let stored = kv("a", "x", 2, 2, 1);
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").replaced(3, Some(stored.clone())),
        ],
        &[2],
    );
    assert_eq!(flaw, Flaw::WrongPrevKv(None, Some(stored)));
}

#[test]
fn a_delete_that_removed_something_else() {
    let stored = kv("b", "x", 2, 2, 1);
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            delete(2, 20..30, "a", "\0").prev().deleted_with_prev(
                3,
                1,
                std::slice::from_ref(&stored),
            ),
        ],
        &[2],
    );
    assert!(matches!(flaw, Flaw::WrongPrevKv(Some(_), None)), "{flaw}");
}

#[test]
fn a_wrong_count_or_more() {
    let (a, b) = (kv("a", "x", 2, 2, 1), kv("b", "y", 3, 3, 1));
    let returning = |kvs: &[_], more, count| {
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "b", "y").wrote(3),
            range(3, 40..50, "a", "\0").limit(1).returns_page(3, kvs, more, count),
        ]
    };
    let one = std::slice::from_ref(&a);
    assert_eq!(flaw(returning(one, true, 1), &[3]), Flaw::WrongCount(2, 1));
    assert_eq!(flaw(returning(one, false, 2), &[3]), Flaw::WrongMore(true));
    assert_eq!(flaw(returning(&[a.clone(), b], true, 2), &[3]), Flaw::TooManyPairs(2, 1));
}

#[test]
fn an_unsorted_or_out_of_range_result() {
    let (a, b) = (kv("a", "x", 2, 2, 1), kv("b", "y", 3, 3, 1));
    let returning = |key: &str, end: &str, kvs: &[_]| {
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "b", "y").wrote(3),
            range(3, 40..50, key, end).returns(3, kvs),
        ]
    };
    let disordered = flaw(returning("a", "\0", &[b.clone(), a.clone()]), &[3]);
    assert_eq!(disordered, Flaw::OutOfOrder(a.clone()));
    let outside = flaw(returning("a", "b", &[a, b.clone()]), &[3]);
    assert_eq!(outside, Flaw::OutsideRange(b));
}

#[test]
fn values_in_a_keys_only_response() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            get(2, 20..30, "a").keys_only().returns(2, &[kv("a", "x", 2, 2, 1)]),
        ],
        &[2],
    );
    assert!(matches!(flaw, Flaw::WrongPair(..)), "{flaw}");
}

#[test]
fn a_serializable_read_of_uncommitted_data() {
    let flaw = flaw(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..90, "a", "y").wrote(3),
            get(3, 40..50, "a").serializable().returns(2, &[kv("a", "y", 2, 3, 2)]),
        ],
        &[3],
    );
    assert!(matches!(flaw, Flaw::NewerThanRevision(_)), "{flaw}");
}

#[test]
fn faults_read_as_sentences() {
    let fault = illegal(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").wrote(3),
            get(3, 40..50, "a").returns(3, &[kv("a", "x", 2, 2, 1)]),
        ],
        &[2, 3],
    );
    assert_eq!(
        fault.to_string(),
        "operation 3 (range \"a\", 40 to 50 us, revision 3) must reflect \
         revision 3, but it missed operation 2 (put \"a\", 20 to 30 us, \
         revision 3) and returned \"a\" = \"x\" (created at 2, modified at 2, version 1)",
    );
}

/// Builds a transaction that puts `b` if `a` has this version, and otherwise reads `a`.
fn if_version(number: u64, at: u64, version: i64) -> crate::build::OperationBuilder {
    use quorate_checks::history::{
        Compare, Comparison, PutRequest, RangeRequest, Request, Target, TxnOperation, TxnRequest,
    };
    let compare = vec![Compare {
        key: "a".into(),
        range_end: Default::default(),
        result: Comparison::Equal,
        target: Target::Version(version),
    }];
    let put = PutRequest { key: "b".into(), value: "y".into(), ..PutRequest::default() };
    let get = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let (success, failure) = (vec![TxnOperation::Put(put)], vec![TxnOperation::Range(get)]);
    request(number, at..at + 10, Request::Txn(TxnRequest { compare, success, failure }))
}

fn txn_response(revision: i64, succeeded: bool, responses: Vec<TxnResult>) -> Response {
    Response::Txn(TxnResponse { revision: Revision(revision), succeeded, responses })
}

fn put_result(revision: i64) -> TxnResult {
    TxnResult::Put(PutResponse { revision: Revision(revision), prev_kv: None })
}

#[test]
fn a_transaction_on_the_wrong_branch() {
    let first = || put(1, 0..10, "a", "x").wrote(2);
    let response = txn_response(3, true, vec![put_result(3)]);
    let wrong = if_version(2, 20, 2).with_response(response);
    assert_eq!(flaw(vec![first(), wrong], &[2]), Flaw::WrongBranch(false));
    let response = txn_response(
        2,
        false,
        vec![TxnResult::Range(RangeResponse {
            revision: Revision(2),
            kvs: vec![kv("a", "x", 2, 2, 1)],
            more: false,
            count: 1,
        })],
    );
    let wrong = if_version(2, 20, 1).with_response(response);
    assert_eq!(flaw(vec![first(), wrong], &[2]), Flaw::WrongBranch(true));
}

#[test]
fn a_wrong_header_inside_a_transaction() {
    let response = txn_response(3, true, vec![put_result(2)]);
    let operations =
        vec![put(1, 0..10, "a", "x").wrote(2), if_version(2, 20, 1).with_response(response)];
    assert_eq!(flaw(operations, &[2]), Flaw::WrongHeader(Revision(3), Revision(2)));
}

#[test]
fn responses_of_another_branch() {
    let response = txn_response(3, false, vec![put_result(3)]);
    let operations =
        vec![put(1, 0..10, "a", "x").wrote(2), if_version(2, 20, 2).with_response(response)];
    assert!(matches!(order_fault(operations, &[2]), OrderFault::WrongShape(_)));
}

#[test]
fn a_key_that_a_transaction_writes_twice() {
    let twice = crate::build::txn_puts(1, 0..10, &[("a", "1"), ("a", "2")]).txn_wrote(2);
    let fault = order_fault(vec![twice], &[1]);
    assert!(matches!(fault, OrderFault::MustBeRejected(_, RejectReason::DuplicateKey)), "{fault}");
}

#[test]
fn half_of_a_transaction() {
    let flaw = flaw(
        vec![
            crate::build::txn_puts(1, 0..10, &[("a", "1"), ("b", "2")]).txn_wrote(2),
            range(2, 20..30, "a", "\0").returns(2, &[kv("a", "1", 2, 2, 1)]),
        ],
        &[1, 2],
    );
    assert!(matches!(flaw, Flaw::LostWrite(..)), "{flaw}");
}

#[test]
fn a_read_of_a_compacted_revision() {
    let x = kv("a", "x", 2, 2, 1);
    let operations = |at, times: std::ops::Range<u64>| {
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            put(2, 20..30, "a", "y").wrote(3),
            compact(3, 40..50, 3).compacted_at(3),
            get(4, times, "a").at(2).returns(at, std::slice::from_ref(&x)),
        ]
    };
    let fault = order_fault(operations(3, 60..70), &[3, 4]);
    assert!(matches!(fault, OrderFault::CompactedRead { .. }), "{fault}");
    // A concurrent read may have come first.
    crate::build::legal(operations(3, 45..70));
}

#[test]
fn a_compact_revision_that_decreases() {
    let fault = order_fault(
        vec![
            put(1, 0..10, "a", "x").wrote(2),
            compact(2, 20..30, 2).compacted_at(2),
            compact(3, 40..50, 1).compacted_at(2),
        ],
        &[2, 3],
    );
    assert!(matches!(fault, OrderFault::MarkWentBack(..)), "{fault}");
}

#[test]
fn an_error_that_does_not_apply() {
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    let read = || get(2, 20..30, "a");
    for read in [read().at(2), read(), read().at(i64::MAX)] {
        let history = vec![put(1, 0..10, "a", "x").wrote(2), read.rejected_with(compacted)];
        let fault = order_fault(history, &[2]);
        assert!(matches!(fault, OrderFault::NoReason(_, RejectReason::Compacted)), "{fault}");
    }
    let no_lease = "etcdserver: requested lease not found";
    let fault = order_fault(
        vec![
            granted(1, 0, 1),
            put(2, 20..30, "a", "x").leased(7).rejected_with(no_lease),
            put(3, 40..50, "a", "x").leased(7).wrote(2),
        ],
        &[2],
    );
    assert!(matches!(fault, OrderFault::NoReason(_, RejectReason::LeaseNotFound)), "{fault}");
}

#[test]
fn one_grant_is_not_revoked_many_times() {
    let revokes = (2..9).map(|number| revoked(number, 20 * number, 1));
    let history = history([granted(1, 0, 1)].into_iter().chain(revokes).collect());
    assert!(matches!(
        guided::check(&history, Budget::default(), Passes::InTurn),
        Verdict::Illegal(_)
    ));
    let alternating =
        (1..9).map(|n| if n % 2 == 1 { granted(n, 20 * n, 1) } else { revoked(n, 20 * n, 1) });
    let verdict = guided::check(
        &crate::build::history(alternating.collect()),
        Budget::default(),
        Passes::InTurn,
    );
    assert!(matches!(verdict, Verdict::Linearizable(_)), "{verdict}");
}

fn granted(number: u64, at: u64, revision: i64) -> Operation {
    let body = LeaseGrantRequest { ttl: 5, lease: Lease::new(7) };
    let lease = Lease::new(7).expect("not 0");
    let response = LeaseGrantResponse { revision: Revision(revision), lease, ttl: 5 };
    request(number, at..at + 10, Request::LeaseGrant(body))
        .with_response(Response::LeaseGrant(response))
}

fn revoked(number: u64, at: u64, revision: i64) -> Operation {
    let body = LeaseRevokeRequest { lease: Lease::new(7).expect("not 0") };
    let response = LeaseRevokeResponse { revision: Revision(revision) };
    request(number, at..at + 10, Request::LeaseRevoke(body))
        .with_response(Response::LeaseRevoke(response))
}

#[test]
fn a_put_with_a_lease_that_was_never_granted() {
    let flaw = flaw(vec![failed_revoke(1, 0), put(2, 20..30, "a", "x").leased(7).wrote(2)], &[2]);
    assert!(matches!(flaw, Flaw::DeadLease(_)), "{flaw}");
}

fn failed_revoke(number: u64, at: u64) -> Operation {
    let body = LeaseRevokeRequest { lease: Lease::new(7).expect("not 0") };
    request(number, at..at + 10, Request::LeaseRevoke(body))
        .rejected_with("etcdserver: requested lease not found")
}

#[test]
fn a_put_with_a_lease_that_was_revoked() {
    let flaw = flaw(
        vec![granted(1, 0, 1), revoked(2, 20, 1), put(3, 40..50, "a", "x").leased(7).wrote(2)],
        &[3],
    );
    assert!(matches!(flaw, Flaw::DeadLease(_)), "{flaw}");
}

#[test]
fn a_revoke_that_leaves_a_key() {
    let stored = KeyValue { lease: Lease::new(7), ..kv("a", "x", 2, 2, 1) };
    let operations = |revision, returned: &[KeyValue]| {
        vec![
            granted(1, 0, 1),
            put(2, 20..30, "a", "x").leased(7).wrote(2),
            revoked(3, 40, revision),
            get(4, 60..70, "a").returns(revision, returned),
        ]
    };
    assert!(matches!(
        flaw(operations(2, std::slice::from_ref(&stored)), &[3]),
        Flaw::KeysOfLease(_, keys) if keys.len() == 1
    ));
    assert!(matches!(
        flaw(operations(3, std::slice::from_ref(&stored)), &[3, 4]),
        Flaw::LostWrite(..)
    ));
    crate::build::legal(operations(3, &[]));
}

#[test]
fn a_grant_of_a_lease_that_is_alive() {
    let flaw = flaw(
        vec![
            granted(1, 0, 1),
            put(2, 20..30, "a", "x").leased(7).wrote(2),
            granted(3, 40, 2),
            get(4, 60..70, "a")
                .returns(2, &[KeyValue { lease: Lease::new(7), ..kv("a", "x", 2, 2, 1) }]),
        ],
        &[3],
    );
    assert!(matches!(flaw, Flaw::AliveLease(_)), "{flaw}");
}

/// Histories are untrusted input, so extreme revisions must not cause a panic.
#[test]
fn a_write_that_makes_an_impossible_revision() {
    for revision in [i64::MIN, -1, i64::MAX] {
        let history = history(vec![put(1, 0..10, "a", "x").wrote(revision)]);
        let verdict = wgl::check(&history, Budget::default());
        assert!(matches!(verdict, Verdict::Illegal(_)), "{revision}: {verdict}");
    }
}
