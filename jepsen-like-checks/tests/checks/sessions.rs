//! Revisions never decrease within a session, in real time, or at an endpoint.

use std::sync::Arc;

use quorate_checks::history::Operation;
use quorate_checks::linearizable::{Fault, OrderFault, Scope, Verdict};
use quorate_checks::{linearizable, revision};

use crate::build::{get, history, kv, put};

fn blamed(result: Result<usize, Box<Fault>>) -> (Scope, Vec<u64>) {
    let fault = result.expect_err("a fault");
    let numbers = fault.operations().iter().map(|number| number.0).collect();
    match *fault {
        Fault::Order(OrderFault::RevisionWentBack { scope, .. }) => (scope, numbers),
        other => panic!("{other}"),
    }
}

fn at(endpoint: &str, operation: Operation) -> Operation {
    Operation { endpoint: Some(Arc::from(endpoint)), ..operation }
}

#[test]
fn the_revision_decreases_within_a_session() {
    // The clock cannot order the two, the session can.
    let history = history(vec![
        put(1, 0..10, "a", "x").by(7).wrote(2),
        get(2, 10..20, "a").by(7).returns(1, &[]),
    ]);
    assert_eq!(blamed(revision::sessions(&history)), (Scope::Session, vec![1, 2]));
    assert_eq!(revision::real_time(&history), Ok(0));
    assert!(matches!(linearizable::check(&history), Verdict::Illegal(_)));
}

#[test]
fn numbers_order_a_session_within_one_microsecond() {
    let session = |first, second| {
        history(vec![
            put(1, 5..5, "a", "x").by(7).wrote(first),
            put(2, 5..5, "a", "y").by(7).wrote(second),
        ])
    };
    assert_eq!(revision::sessions(&session(2, 3)), Ok(1));
    assert_eq!(blamed(revision::sessions(&session(3, 2))), (Scope::Session, vec![1, 2]));
}

#[test]
fn the_revision_decreases_across_clients() {
    let history =
        history(vec![put(1, 0..10, "a", "x").wrote(2), get(2, 11..20, "a").returns(1, &[])]);
    assert_eq!(revision::sessions(&history), Ok(0));
    assert_eq!(blamed(revision::real_time(&history)), (Scope::RealTime, vec![1, 2]));
}

#[test]
fn a_serializable_read_may_lag_but_constrains_later_reads() {
    let x = kv("a", "x", 2, 2, 1);
    let ahead = vec![
        put(1, 0..90, "a", "x").wrote(2),
        get(2, 10..20, "a").serializable().returns(2, std::slice::from_ref(&x)),
        get(3, 30..40, "a").serializable().returns(1, &[]),
    ];
    assert_eq!(revision::real_time(&history(ahead.clone())), Ok(0));
    let mut behind = ahead;
    behind.push(get(4, 30..40, "a").returns(1, &[]));
    assert_eq!(blamed(revision::real_time(&history(behind))), (Scope::RealTime, vec![2, 4]));
}

#[test]
fn the_revision_decreases_at_an_endpoint() {
    let x = kv("a", "x", 2, 2, 1);
    let with_endpoint = |second: &str| {
        history(vec![
            at("n1", put(1, 0..10, "a", "x").wrote(2)),
            at("n2#1", get(2, 20..30, "a").serializable().returns(2, std::slice::from_ref(&x))),
            at(second, get(3, 40..50, "a").serializable().returns(1, &[])),
        ])
    };
    assert_eq!(blamed(revision::endpoints(&with_endpoint("n2#1"))), (Scope::Endpoint, vec![2, 3]));
    assert_eq!(revision::endpoints(&with_endpoint("n2#2")), Ok(0));
}
