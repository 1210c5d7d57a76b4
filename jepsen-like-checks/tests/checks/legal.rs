//! Unusual but legal histories, to guard against false positives.

use crate::build::{delete, get, kv, legal, put, range};

#[test]
fn an_empty_history() {
    assert_eq!(legal(vec![]), 0);
}

#[test]
fn a_read_of_the_empty_store() {
    legal(vec![get(1, 0..10, "a").returns(1, &[]), range(2, 0..9, "a", "\0").returns(1, &[])]);
}

#[test]
fn an_indeterminate_write_is_applied_much_later() {
    let late = legal(vec![
        put(1, 0..10, "a", "late").timed_out(),
        put(2, 20..30, "a", "x").wrote(2),
        get(3, 40..50, "a").returns(2, &[kv("a", "x", 2, 2, 1)]),
        get(4, 900..910, "a").returns(3, &[kv("a", "late", 2, 3, 2)]),
    ]);
    assert_eq!(late, 1);
}

#[test]
fn an_indeterminate_write_is_never_applied() {
    let never = legal(vec![
        put(1, 0..10, "a", "never").timed_out(),
        put(2, 20..30, "a", "x").wrote(2),
        get(3, 40..50, "a").returns(2, &[kv("a", "x", 2, 2, 1)]),
    ]);
    assert_eq!(never, 0);
}

#[test]
fn an_indeterminate_put_shows_only_in_the_version() {
    let unseen = legal(vec![
        put(1, 0..5, "a", "x").wrote(2),
        put(2, 6..7, "a", "unseen").timed_out(),
        put(3, 8..9, "b", "other").timed_out(),
        put(4, 10..15, "a", "y").wrote(4),
        get(5, 20..25, "a").returns(4, &[kv("a", "y", 2, 4, 3)]),
    ]);
    assert_eq!(unseen, 1);
}

#[test]
fn an_indeterminate_delete_shows_only_in_the_create_revision() {
    let unseen = legal(vec![
        put(1, 0..5, "a", "x").wrote(2),
        delete(2, 6..7, "a", "").timed_out(),
        put(3, 6..7, "a", "unseen").timed_out(),
        put(4, 10..15, "a", "y").wrote(4),
        get(5, 20..25, "a").returns(4, &[kv("a", "y", 4, 4, 1)]),
    ]);
    assert_eq!(unseen, 1);
}

#[test]
fn two_identical_indeterminate_writes_take_effect_once_each() {
    let both = legal(vec![
        put(1, 0..5, "a", "x").timed_out(),
        put(2, 0..5, "a", "x").timed_out(),
        get(3, 10..15, "a").returns(3, &[kv("a", "x", 2, 3, 2)]),
    ]);
    assert_eq!(both, 2);
}

#[test]
fn an_indeterminate_write_seen_by_a_keys_only_read() {
    let seen = legal(vec![
        put(1, 0..5, "a", "x").timed_out(),
        put(2, 0..5, "a", "y").timed_out(),
        get(3, 10..15, "a").keys_only().returns(2, &[kv("a", "", 2, 2, 1)]),
        get(4, 20..25, "a").returns(3, &[kv("a", "x", 2, 3, 2)]),
    ]);
    assert_eq!(seen, 2);
}

#[test]
fn overlapping_writes_in_the_other_order() {
    legal(vec![
        put(1, 0..100, "a", "x").wrote(3),
        put(2, 50..60, "a", "y").wrote(2),
        get(3, 110..120, "a").returns(3, &[kv("a", "x", 2, 3, 2)]),
    ]);
}

#[test]
fn operations_that_touch_at_their_ends_overlap() {
    legal(vec![put(1, 0..10, "a", "x").wrote(3), put(2, 10..20, "a", "y").wrote(2)]);
}

#[test]
fn a_read_sees_a_write_that_has_not_returned() {
    legal(vec![
        put(1, 0..100, "a", "x").wrote(2),
        get(2, 10..20, "a").returns(2, &[kv("a", "x", 2, 2, 1)]),
        get(3, 10..30, "a").returns(1, &[]),
    ]);
}

#[test]
fn a_stale_serializable_read() {
    legal(vec![
        put(1, 0..10, "a", "x").wrote(2),
        put(2, 20..30, "a", "y").wrote(3),
        get(3, 40..50, "a").serializable().returns(2, &[kv("a", "x", 2, 2, 1)]),
        get(4, 60..70, "a").serializable().returns(1, &[]),
        get(5, 80..90, "a").returns(3, &[kv("a", "y", 2, 3, 2)]),
    ]);
}

#[test]
fn reads_of_old_revisions() {
    legal(vec![
        put(1, 0..10, "a", "x").wrote(2),
        delete(2, 20..30, "a", "").deleted(3, 1),
        put(3, 40..50, "a", "y").wrote(4),
        get(4, 60..70, "a").at(2).returns(4, &[kv("a", "x", 2, 2, 1)]),
        get(5, 60..70, "a").at(3).returns(4, &[]),
        get(6, 60..70, "a").at(4).returns(4, &[kv("a", "y", 4, 4, 1)]),
        get(7, 60..70, "a").at(1).serializable().returns(2, &[]),
    ]);
}

#[test]
fn deletes_that_find_nothing_make_no_revision() {
    legal(vec![
        delete(1, 0..10, "a", "").deleted(1, 0),
        put(2, 20..30, "a", "x").wrote(2),
        delete(3, 40..50, "b", "a").deleted(2, 0),
        delete(4, 60..70, "a", "\0").prev().deleted_with_prev(3, 1, &[kv("a", "x", 2, 2, 1)]),
        delete(5, 80..90, "a", "").deleted(3, 0),
    ]);
}

#[test]
fn limits_counts_and_keys() {
    let (a, b, c) = (kv("a", "1", 2, 2, 1), kv("b", "2", 3, 3, 1), kv("c", "3", 4, 4, 1));
    legal(vec![
        put(1, 0..1, "a", "1").wrote(2),
        put(2, 2..3, "b", "2").wrote(3),
        put(3, 4..5, "c", "3").wrote(4),
        range(4, 10..20, "a", "\0").limit(2).returns_page(4, &[a.clone(), b.clone()], true, 3),
        range(5, 10..20, "a", "\0").limit(3).returns(4, &[a.clone(), b.clone(), c]),
        range(6, 10..20, "a", "c").count_only().returns_page(4, &[], false, 2),
        range(7, 10..20, "a", "c").count_only().limit(1).returns_page(4, &[], false, 2),
        range(8, 10..20, "b", "c").keys_only().returns(4, &[kv("b", "", 3, 3, 1)]),
        range(9, 10..20, "c", "b").returns(4, &[]),
        range(10, 10..20, "\0", "\0").limit(1).returns_page(4, &[a], true, 3),
    ]);
}

#[test]
fn reads_rejected_for_a_future_revision() {
    let future = "etcdserver: mvcc: required revision is a future revision";
    legal(vec![
        put(1, 0..100, "a", "x").wrote(2),
        get(2, 10..20, "a").at(2).rejected_with(future),
        get(3, 110..120, "a").at(3).rejected_with(future),
        get(4, 110..120, "a").at(2).serializable().rejected_with(future),
    ]);
}

#[test]
fn rejected_writes_have_no_effect() {
    legal(vec![
        put(1, 0..10, "a", "x").rejected(),
        delete(2, 0..10, "a", "").rejected(),
        get(3, 20..30, "a").returns(1, &[]),
        put(4, 20..30, "", "x").rejected(),
        put(5, 20..30, "", "x").timed_out(),
    ]);
}

#[test]
fn an_unrecorded_expiry_deletes_the_attached_keys() {
    use quorate_checks::history::{
        KeyValue, Lease, LeaseGrantRequest, LeaseGrantResponse, Request, Response, Revision,
    };
    let lease = Lease::new(7).expect("not 0");
    let request = Request::LeaseGrant(LeaseGrantRequest { ttl: 5, lease: Some(lease) });
    let response = LeaseGrantResponse { revision: Revision(1), lease, ttl: 5 };
    let stored = KeyValue { lease: Some(lease), ..kv("a", "x", 2, 2, 1) };
    let ended = legal(vec![
        crate::build::request(1, 0..10, request).with_response(Response::LeaseGrant(response)),
        put(2, 20..30, "a", "x").leased(7).wrote(2),
        put(3, 40..50, "b", "y").leased(7).wrote(3),
        get(4, 60..70, "a").returns(3, &[stored]),
        get(5, 80..90, "a").returns(4, &[]),
        get(6, 80..90, "b").returns(4, &[]),
    ]);
    assert_eq!(ended, 1);
}

#[test]
fn an_indeterminate_transaction_takes_effect_atomically() {
    let whole = legal(vec![
        crate::build::txn_puts(1, 0..10, &[("a", "1"), ("b", "2")]).timed_out(),
        range(2, 20..30, "a", "\0").returns(2, &[kv("a", "1", 2, 2, 1), kv("b", "2", 2, 2, 1)]),
    ]);
    assert_eq!(whole, 1);
}

/// Of two indeterminate writes, the one that would have kept the lease alive did not happen. Only
/// the response after the second grant reveals that.
#[test]
fn a_lease_is_granted_again_after_an_indeterminate_write() {
    use quorate_checks::history::{
        Lease, LeaseGrantRequest, LeaseGrantResponse, PutRequest, Request, Response, Revision,
        TxnOperation, TxnRequest,
    };
    let lease = Lease::new(7).expect("not 0");
    let grant = |number, begin, revision| {
        let request = Request::LeaseGrant(LeaseGrantRequest { ttl: 5, lease: Some(lease) });
        let response = LeaseGrantResponse { revision: Revision(revision), lease, ttl: 5 };
        crate::build::request(number, begin..begin + 10, request)
            .with_response(Response::LeaseGrant(response))
    };
    let leased = PutRequest {
        key: "a".into(),
        value: "never".into(),
        lease: Some(lease),
        ..PutRequest::default()
    };
    let txn = TxnRequest { success: vec![TxnOperation::Put(leased)], ..TxnRequest::default() };
    let happened = legal(vec![
        grant(1, 0, 1),
        crate::build::request(2, 20..30, Request::Txn(txn)).timed_out(),
        put(3, 20..30, "a", "x").timed_out(),
        grant(4, 40, 2),
        delete(5, 60..70, "a", "").prev().deleted_with_prev(3, 1, &[kv("a", "x", 2, 2, 1)]),
    ]);
    assert_eq!(happened, 1);
}
