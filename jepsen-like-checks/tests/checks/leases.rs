//! The lease checker accepts valid histories, and reports the right rule for each violation.

use quorate_checks::history::{
    Healthy, History, Lease, LeaseEnd, LeaseGrantRequest, LeaseGrantResponse,
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Micros, Operation, Record, Request, Response,
    Revealed, Revision, WatchEvent,
};
use quorate_checks::lease::{self, Bounds, Counters, Fault, Rule};
use quorate_checks::linearizable;
use quorate_checks::linearizable::Verdict;

use crate::build::{OperationBuilder, get, kv, put, request};
use crate::generate::{Rng, lease};

const SECOND: u64 = 1_000_000;

fn grant(number: u64, at: u64, id: i64, ttl: i64) -> Operation {
    let body = LeaseGrantRequest { ttl, lease: Some(lease(id)) };
    let response = LeaseGrantResponse { revision: Revision(1), lease: lease(id), ttl };
    call(number, at, Request::LeaseGrant(body)).with_response(Response::LeaseGrant(response))
}

fn call(number: u64, at: u64, body: Request) -> OperationBuilder {
    request(number, at..at + 10, body)
}

fn keep_alive(number: u64, at: u64, id: i64) -> OperationBuilder {
    call(number, at, Request::LeaseKeepAlive(LeaseKeepAliveRequest { lease: lease(id) }))
}

fn renewed(number: u64, at: u64, id: i64, ttl: i64) -> Operation {
    let response = LeaseKeepAliveResponse { revision: Revision(1), ttl };
    keep_alive(number, at, id).with_response(Response::LeaseKeepAlive(response))
}

fn time_to_live(number: u64, at: u64, id: i64, ttl: i64) -> Operation {
    let body = LeaseTimeToLiveRequest { lease: lease(id), keys: false };
    let response = LeaseTimeToLiveResponse { revision: Revision(1), ttl, ..Default::default() };
    call(number, at, Request::LeaseTimeToLive(body))
        .with_response(Response::LeaseTimeToLive(response))
}

fn revoke(number: u64, at: u64, id: i64) -> OperationBuilder {
    call(number, at, Request::LeaseRevoke(LeaseRevokeRequest { lease: lease(id) }))
}

fn revoked(number: u64, at: u64, id: i64, revision: i64) -> Operation {
    let response = LeaseRevokeResponse { revision: Revision(revision) };
    revoke(number, at, id).with_response(Response::LeaseRevoke(response))
}

fn end(id: i64, at: u64, revision: Option<i64>) -> Record {
    Record::LeaseEnd(LeaseEnd {
        lease: lease(id),
        at: Micros(at),
        revision: revision.map(Revision),
    })
}

fn healthy(from: u64, until: u64) -> Record {
    Record::Healthy(Healthy { from: Micros(from), until: Micros(until) })
}

fn check(operations: Vec<Operation>, facts: Vec<Record>) -> Result<Counters, Box<Fault>> {
    let records = operations.into_iter().map(Record::Operation).chain(facts);
    let history = History::of(records).expect("well formed");
    lease::check(&history, Bounds::default())
}

#[test]
fn a_valid_lease_lifecycle() {
    let counters = check(
        vec![
            grant(1, 0, 7, 5),
            renewed(2, 3 * SECOND, 7, 5),
            renewed(3, 6 * SECOND, 7, 5),
            time_to_live(4, 7 * SECOND, 7, 4),
            renewed(5, 12 * SECOND, 7, 0),
            time_to_live(6, 13 * SECOND, 7, -1),
        ],
        vec![end(7, 11_500_000, None), healthy(0, 60 * SECOND)],
    )
    .expect("fine");
    assert_eq!((counters.leases, counters.deaths, counters.renewals), (1, 3, 2));
    assert_eq!((counters.overdue, counters.lives), (1, 3));
}

#[test]
fn an_overdue_lease_may_still_be_renewed() {
    let body = LeaseTimeToLiveRequest { lease: lease(7), keys: false };
    let response = LeaseTimeToLiveResponse { ttl: -1, granted_ttl: 2, ..Default::default() };
    let late = call(2, 4 * SECOND, Request::LeaseTimeToLive(body));
    let late = late.with_response(Response::LeaseTimeToLive(response));
    let life =
        |second| check(vec![grant(1, 0, 7, 2), second, renewed(3, 5 * SECOND, 7, 2)], vec![]);
    assert!(life(late).is_ok(), "the next leader may renew it");
    assert_eq!(life(time_to_live(2, 4 * SECOND, 7, -1)).unwrap_err().rule, Rule::RenewedDead);
}

/// A revocation and a new grant are concurrent, and afterward the lease does not exist.
#[test]
fn a_revoke_explains_a_removal_unless_the_grant_has_a_later_revision() {
    let history = |revoked: i64, granted: i64| {
        let (revoke, regrant) = (
            Request::LeaseRevoke(LeaseRevokeRequest { lease: lease(7) }),
            Request::LeaseGrant(LeaseGrantRequest { ttl: 6, lease: Some(lease(7)) }),
        );
        let response = LeaseRevokeResponse { revision: Revision(revoked) };
        let regranted = LeaseGrantResponse { revision: Revision(granted), lease: lease(7), ttl: 6 };
        vec![
            grant(1, 0, 7, 1),
            request(2, 950_000..1_500_000, revoke).with_response(Response::LeaseRevoke(response)),
            request(3, 960_000..1_500_000, regrant).with_response(Response::LeaseGrant(regranted)),
            time_to_live(4, 1_600_000, 7, -1),
        ]
    };
    check(history(5, 5), vec![]).expect("it may have been granted, and revoked after that");
    let fault = check(history(5, 6), vec![]).expect_err("it was revoked, and granted after that");
    assert_eq!(fault.rule, Rule::EndedEarly);
}

#[test]
fn a_renewal_may_overlap_an_expiry_if_the_id_is_granted_again() {
    let late = 6 * SECOND;
    let (end, renewal) = (time_to_live(2, late, 7, -1), renewed(3, late + 2, 7, 5));
    check(vec![grant(1, 0, 7, 5), end, renewal, grant(4, late + 4, 7, 5)], vec![]).expect("fine");
}

#[test]
fn each_violation_reports_its_rule() {
    let second = |ttl| vec![grant(1, 0, 7, ttl)];
    let with = |more: Vec<Operation>| {
        let mut operations = vec![grant(1, 0, 7, 5)];
        operations.extend(more);
        operations
    };
    let no_lease = "etcdserver: requested lease not found";
    let cases: Vec<(Rule, Vec<Operation>, Vec<Record>)> = vec![
        (Rule::EndedEarly, second(5), vec![end(7, 4 * SECOND, None)]),
        (Rule::EndedEarly, with(vec![renewed(2, 4 * SECOND, 7, 0)]), vec![]),
        (Rule::EndedEarly, with(vec![time_to_live(2, 4 * SECOND, 7, -1)]), vec![]),
        (Rule::EndedEarly, with(vec![revoke(2, SECOND, 7).rejected_with(no_lease)]), vec![]),
        (
            Rule::EndedEarly,
            with(vec![renewed(2, 4 * SECOND, 7, 5), renewed(3, 8 * SECOND, 7, 0)]),
            vec![],
        ),
        (
            Rule::EndedEarly,
            with(vec![renewed(2, 6 * SECOND, 7, 5)]),
            vec![end(7, 6 * SECOND + 5, None)],
        ),
        (Rule::EndedEarly, with(vec![grant(2, 4 * SECOND, 7, 5)]), vec![]),
        (
            Rule::RenewedDead,
            with(vec![renewed(2, 7 * SECOND, 7, 5)]),
            vec![end(7, 6 * SECOND, None)],
        ),
        (Rule::RenewedDead, with(vec![revoked(2, 100, 7, 1), renewed(3, 200, 7, 5)]), vec![]),
        (
            Rule::Overdue,
            with(vec![time_to_live(2, 40 * SECOND, 7, 3)]),
            vec![healthy(0, 60 * SECOND)],
        ),
        (
            Rule::Overdue,
            with(vec![put(2, 40 * SECOND..41 * SECOND, "a", "x").leased(7).wrote(2)]),
            vec![healthy(0, 60 * SECOND)],
        ),
        (
            Rule::KeyLeft,
            with(vec![
                put(2, 100..110, "a", "x").leased(7).wrote(2),
                revoked(3, 200, 7, 2),
                get(4, 300..310, "a").returns(2, &[leased(kv("a", "x", 2, 2, 1))]),
            ]),
            vec![],
        ),
    ];
    let mut covered: Vec<Rule> = Vec::new();
    for (at, (rule, operations, facts)) in cases.into_iter().enumerate() {
        let fault = check(operations, facts).expect_err("a fault");
        assert_eq!(fault.rule, rule, "case {at}: {fault}");
        covered.push(rule);
    }
    covered.push(Rule::KeyTaken); // Tested below, because it needs the server's log.
    for rule in Rule::ALL {
        assert!(covered.contains(&rule), "no case breaks {rule}");
    }
}

fn leased(stored: quorate_checks::history::KeyValue) -> quorate_checks::history::KeyValue {
    quorate_checks::history::KeyValue { lease: Some(lease(7)), ..stored }
}

fn revealed(revision: i64, events: Vec<WatchEvent>) -> Record {
    Record::Revealed(Revealed { revision: Revision(revision), events })
}

#[test]
fn an_expiry_deletes_exactly_the_attached_keys() {
    use quorate_checks::history::{EventKind, KeyValue};
    let puts = |key: &str, revision, is_attached: bool| {
        let stored = kv(key, "x", revision, revision, 1);
        crate::random_watches::event(
            EventKind::Put,
            if is_attached { leased(stored) } else { stored },
        )
    };
    let deleted = |key: &str| {
        let kv = KeyValue { key: key.into(), mod_revision: Revision(5), ..KeyValue::default() };
        crate::random_watches::event(EventKind::Delete, kv)
    };
    let facts = |removed: &[&str]| {
        vec![
            revealed(2, vec![puts("a", 2, true)]),
            revealed(3, vec![puts("b", 3, true)]),
            revealed(4, vec![puts("c", 4, false)]),
            revealed(5, removed.iter().map(|key| deleted(key)).collect()),
            end(7, 6 * SECOND, Some(5)),
        ]
    };
    let counters = check(vec![grant(1, 0, 7, 5)], facts(&["a", "b"])).expect("fine");
    assert_eq!(counters.removals, 1);
    for (removed, rule) in
        [(&["a"][..], Rule::KeyLeft), (&["a", "b", "c"], Rule::KeyTaken), (&[], Rule::KeyLeft)]
    {
        let fault = check(vec![grant(1, 0, 7, 5)], facts(removed)).expect_err("a fault");
        assert_eq!(fault.rule, rule, "{fault}");
    }
}

#[test]
fn ambiguous_histories_are_accepted() {
    let assert_valid = |operations, facts| check(operations, facts).expect("fine");
    // It may have been revoked.
    assert_valid(
        vec![grant(1, 0, 7, 5), revoke(2, 100, 7).timed_out(), renewed(3, 200, 7, 0)],
        vec![],
    );
    // It may have been granted again.
    let again = LeaseGrantRequest { ttl: 5, lease: Some(lease(7)) };
    let again = call(3, 300, Request::LeaseGrant(again)).timed_out();
    assert_valid(
        vec![grant(1, 0, 7, 5), revoked(2, 100, 7, 1), again, renewed(4, 400, 7, 5)],
        vec![],
    );
    // It may have been renewed.
    let maybe = keep_alive(2, 4 * SECOND, 7).timed_out();
    let alive = time_to_live(3, 40 * SECOND, 7, 1);
    assert_valid(vec![grant(1, 0, 7, 5), maybe, alive], vec![healthy(0, 60 * SECOND)]);
    // The cluster was not healthy for long enough.
    assert_valid(
        vec![grant(1, 0, 7, 5), time_to_live(2, 40 * SECOND, 7, 1)],
        vec![healthy(30 * SECOND, 44 * SECOND)],
    );
}

#[test]
fn clocks_may_be_off_within_bounds() {
    let early = vec![grant(1, 0, 7, 10), renewed(2, 9_500_000, 7, 0)];
    let history = History::new(early).expect("well formed");
    let fast = Bounds { fast: 100, ..Bounds::default() };
    assert!(lease::check(&history, Bounds::default()).is_err());
    assert!(lease::check(&history, fast).is_ok());
}

/// Generates valid lease lifecycles: a grant, timely renewals, possibly an attached key, an expiry
/// shortly after the deadline, and a keep-alive that fails.
fn random(seed: u64) -> History {
    let mut rng = Rng(seed);
    let mut records = Vec::new();
    let mut number = 0;
    let mut revision = 1;
    let mut now = 0;
    for id in 1..6 {
        let ttl = 6 + rng.signed(5);
        let mut push = |records: &mut Vec<Record>, make: &dyn Fn(u64) -> Operation| {
            number += 1;
            records.push(Record::Operation(make(number)));
        };
        push(&mut records, &|number| with_revision(grant(number, now, id, ttl), revision));
        let mut last = now;
        for _ in 0..rng.below(4) {
            now = last + 20 + rng.below(ttl as u64 * SECOND - 30);
            push(&mut records, &|number| with_revision(renewed(number, now, id, ttl), revision));
            last = now;
        }
        now = last + 20;
        let keyed = rng.chance(500);
        if keyed {
            revision += 1;
            let draft = |number| put(number, now..now + 10, &format!("k{id}"), "x").leased(id);
            push(&mut records, &|number| draft(number).wrote(revision));
        }
        // The TTL starts at some point between the request and the response.
        let due = last + rng.below(10) + ttl as u64 * SECOND + rng.below(3 * SECOND);
        revision += i64::from(keyed);
        records.push(end(id, due, keyed.then_some(revision)));
        now = due + 1;
        push(&mut records, &|number| with_revision(renewed(number, now, id, 0), revision));
        now += 20;
    }
    records.push(healthy(0, now + 100 * SECOND));
    History::of(records).expect("well formed")
}

fn with_revision(mut operation: Operation, revision: i64) -> Operation {
    use quorate_checks::history::Outcome;
    if let Outcome::Ok { response, .. } = &mut operation.outcome {
        match response {
            Response::LeaseGrant(reported) => reported.revision = Revision(revision),
            Response::LeaseKeepAlive(reported) => reported.revision = Revision(revision),
            other => panic!("unexpected: {other:?}"),
        }
    }
    operation
}

#[test]
fn correct_leases_are_never_rejected() {
    let (mut removals, mut renewals, mut overdue) = (0, 0, 0);
    for seed in 0..500 {
        let history = random(seed);
        let report = quorate_checks::check(&history, Bounds::default());
        let report = report.unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        assert!(matches!(report.order, Verdict::Linearizable(_)), "seed {seed}: {}", report.order);
        removals += report.leases.deaths;
        renewals += report.leases.renewals;
        overdue += report.leases.overdue;
    }
    assert!(
        removals > 2_000 && renewals > 2_000 && overdue > 1_000,
        "{removals} {renewals} {overdue}"
    );
}

#[test]
fn an_early_expiry_of_any_lease_is_detected() {
    for seed in 0..200 {
        let mut records = random(seed).into_records();
        let ends: Vec<&mut LeaseEnd> = records
            .iter_mut()
            .filter_map(|record| match record {
                Record::LeaseEnd(end) => Some(end),
                _ => None,
            })
            .collect();
        let count = ends.len() as u64;
        let end = ends.into_iter().nth((seed % count) as usize).expect("one of them");
        let early: Lease = end.lease;
        end.at = Micros(end.at.0.saturating_sub(5 * SECOND));
        let history = History::of(records).expect("well formed");
        let fault = lease::check(&history, Bounds::default()).expect_err("a fault");
        assert_eq!((fault.lease, fault.rule), (early, Rule::EndedEarly), "seed {seed}: {fault}");
        assert!(!matches!(linearizable::check(&history), Verdict::Unknown(_)));
    }
}
