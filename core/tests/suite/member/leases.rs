//! Leases on a single member: its responses, and the log entries that they cost.

use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::LeaseGrantRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::member::{Input, Output};
use quorate_core::request::Request;
use quorate_core::types::{LeaseId, LeaseLife, Seconds, Ticks};
use quorate_testkit::single_member::{SingleMember, id, propose};

/// Starts the first of `voters` members. A sole voter becomes leader.
fn started(voters: u64) -> SingleMember {
    let mut node = SingleMember::new(voters);
    node.pass(1);
    node
}

fn grant(node: &mut SingleMember, id: i64, ttl: i64) -> Input {
    let grant = LeaseGrantRequest { id, ttl };
    node.call(|id| propose(id, Action::LeaseGrant(grant)).unwrap())
}

fn renew(node: &mut SingleMember, id: i64) -> Input {
    node.call(|_| Request::KeepAlive(LeaseId(id)))
}

fn exists(node: &SingleMember, id: i64) -> bool {
    node.store.leases().any(|(other, _)| other == LeaseId(id))
}

/// Returns the expected response to a renewal, with the full TTL remaining.
fn renewed(n: u64, ttl: i64) -> Output {
    Output::Lease(id(n), Some(LeaseLife { granted: Seconds(ttl), left: Seconds(ttl) }))
}

#[test]
fn a_lease_expires_within_half_a_second_after_its_ttl() {
    let mut node = started(1);
    let granted = grant(&mut node, 7, 2);
    node.run([granted]);
    node.pass(150);
    let renewal = renew(&mut node, 7);
    node.run([renewal]);
    node.pass(199);
    assert!(exists(&node, 7), "it was renewed");
    node.pass(52);
    assert!(!exists(&node, 7), "it was not renewed");
    let renewal = renew(&mut node, 7);
    node.run([renewal]);
    assert_eq!(node.told, [renewed(2, 2), Output::Lease(id(3), None)]);
}

/// After a process pause, the driver delivers queued inputs before the elapsed ticks. Renewals and
/// grants from the pause must still use the time after it.
#[test]
fn renewals_and_grants_use_the_time_after_a_process_pause() {
    let mut node = started(1);
    let granted = grant(&mut node, 7, 2);
    node.run([granted]);
    let renewal = renew(&mut node, 7);
    node.run([renewal, Input::Tick(Ticks(300))]);
    let expired = [Output::Lease(id(2), None)];
    assert_eq!(node.told, expired, "it expired before the renewal was handled");
    let mut node = started(1);
    let granted = grant(&mut node, 8, 2);
    node.run([granted, Input::Tick(Ticks(1000))]);
    node.pass(199);
    assert!(exists(&node, 8), "its time began when it was applied");
}

/// LE-10.
#[test]
fn lease_calls_fail_with_no_leader() {
    let mut node = started(3);
    let calls = [Request::KeepAlive(LeaseId(7)), Request::TimeToLive(LeaseId(7))];
    let calls = calls.map(|call| node.call(|_| call));
    node.run(calls);
    node.pass(699);
    assert!(node.told.is_empty());
    node.pass(1);
    let errors = [1, 2].map(|n| Output::Reply(id(n), Unavailable::NoLeader));
    assert_eq!(node.told, errors);
}

/// Deadlines are not replicated (LE-3), so neither renewals nor elapsed time write to the log. If
/// many leases expire together, a thousand per second are revoked (LE-4).
#[test]
fn a_lease_costs_one_entry_to_grant_and_one_to_expire() {
    const LEASES: usize = 10_000;
    const HALF_A_SECOND: u64 = 50;
    let mut node = started(1);
    let (_, before) = node.written;
    for first in (0..LEASES as i64).step_by(1000) {
        let grants: Vec<Input> = (1..=1000).map(|n| grant(&mut node, first + n, 60)).collect();
        node.run(grants);
    }
    assert_eq!(node.store.leases().count(), LEASES);
    let granted = node.written;
    assert_eq!(granted.1 - before, LEASES);

    node.pass(5000);
    for first in (0..LEASES as i64).step_by(100) {
        let renewals: Vec<Input> = (1..=100).map(|n| renew(&mut node, first + n)).collect();
        node.run(renewals);
    }
    let responses = (LEASES as u64 + 1..).take(LEASES).map(|n| renewed(n, 60));
    assert!(node.told.iter().cloned().eq(responses), "each renewal is answered, in order");
    node.pass(5999);
    assert_eq!(node.written, granted, "neither time nor renewals write anything");

    let mut max_per_interval = 0;
    for _ in 0..30 {
        let (_, before) = node.written;
        node.pass(HALF_A_SECOND);
        max_per_interval = max_per_interval.max(node.written.1 - before);
    }
    assert_eq!((node.store.leases().count(), max_per_interval), (0, 500));
    assert_eq!(node.written.1 - granted.1, LEASES, "each has ended once");
}
