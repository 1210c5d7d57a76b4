//! Leases on a single member: its responses, and the log entries that they cost.

use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::LeaseGrantRequest;
use quorate_core::member::{Input, Output};
use quorate_core::request::{self, MAX_REQUEST_BYTES, Request};
use quorate_core::types::{LeaseId, LeaseLife, Seconds, Ticks};
use quorate_testkit::single_member::{Alone, id};

/// Starts the first of `voters` members. A sole voter becomes leader.
fn started(voters: u64) -> Alone {
    let mut alone = Alone::new(voters);
    alone.pass(1);
    alone
}

fn grant(alone: &mut Alone, id: i64, ttl: i64) -> Input {
    let grant = LeaseGrantRequest { id, ttl };
    alone.call(|id| request::lease_grant(id, grant, Seconds(2), MAX_REQUEST_BYTES).unwrap())
}

fn renew(alone: &mut Alone, id: i64) -> Input {
    alone.call(|_| Request::KeepAlive(LeaseId(id)))
}

fn lives(alone: &Alone, id: i64) -> bool {
    alone.store.leases().any(|(other, _)| other == LeaseId(id))
}

/// Returns the expected response to a renewal, with the full TTL remaining.
fn renewed(n: u64, ttl: i64) -> Output {
    Output::Lease(id(n), Some(LeaseLife { granted: Seconds(ttl), left: Seconds(ttl) }))
}

#[test]
fn a_lease_lives_its_ttl_and_ends_within_half_a_second_of_it() {
    let mut alone = started(1);
    let granted = grant(&mut alone, 7, 2);
    alone.run([granted]);
    alone.pass(150);
    let renewal = renew(&mut alone, 7);
    alone.run([renewal]);
    alone.pass(199);
    assert!(lives(&alone, 7), "it was renewed");
    alone.pass(52);
    assert!(!lives(&alone, 7), "nobody renewed it");
    let renewal = renew(&mut alone, 7);
    alone.run([renewal]);
    assert_eq!(alone.told, [renewed(2, 2), Output::Lease(id(3), None)]);
}

/// After a process pause, the driver delivers queued inputs before the elapsed ticks. Renewals and
/// grants from the pause must still use the time after it.
#[test]
fn a_pause_counts_for_renewals_and_grants_alike() {
    let mut alone = started(1);
    let granted = grant(&mut alone, 7, 2);
    alone.run([granted]);
    let renewal = renew(&mut alone, 7);
    alone.run([renewal, Input::Tick(Ticks(300))]);
    let ended = [Output::Lease(id(2), None)];
    assert_eq!(alone.told, ended, "it was over before the renewal was looked at");
    let mut alone = started(1);
    let granted = grant(&mut alone, 8, 2);
    alone.run([granted, Input::Tick(Ticks(1000))]);
    alone.pass(199);
    assert!(lives(&alone, 8), "its time began when it was applied");
}

/// LE-10.
#[test]
fn without_a_leader_a_lease_call_ends_with_no_leader() {
    let mut alone = started(3);
    let calls = [Request::KeepAlive(LeaseId(7)), Request::TimeToLive(LeaseId(7))];
    let calls = calls.map(|call| alone.call(|_| call));
    alone.run(calls);
    alone.pass(699);
    assert!(alone.told.is_empty());
    alone.pass(1);
    let refused = [1, 2].map(|n| Output::Reply(id(n), Unavailable::NoLeader));
    assert_eq!(alone.told, refused);
}

/// Deadlines are not replicated (LE-3), so neither renewals nor elapsed time write to the log. If
/// many leases expire together, a thousand per second are revoked (LE-4).
#[test]
fn leases_cost_the_log_an_entry_for_the_grant_and_one_for_the_end() {
    const LEASES: usize = 10_000;
    const HALF_A_SECOND: u64 = 50;
    let mut alone = started(1);
    let (_, before) = alone.written;
    for first in (0..LEASES as i64).step_by(1000) {
        let grants: Vec<Input> = (1..=1000).map(|n| grant(&mut alone, first + n, 60)).collect();
        alone.run(grants);
    }
    assert_eq!(alone.store.leases().count(), LEASES);
    let granted = alone.written;
    assert_eq!(granted.1 - before, LEASES);

    alone.pass(5000);
    for first in (0..LEASES as i64).step_by(100) {
        let renewals: Vec<Input> = (1..=100).map(|n| renew(&mut alone, first + n)).collect();
        alone.run(renewals);
    }
    let answers = (LEASES as u64 + 1..).take(LEASES).map(|n| renewed(n, 60));
    assert!(alone.told.iter().cloned().eq(answers), "each renewal is answered, in order");
    alone.pass(5999);
    assert_eq!(alone.written, granted, "neither time nor renewals write anything");

    let mut most = 0;
    for _ in 0..30 {
        let (_, before) = alone.written;
        alone.pass(HALF_A_SECOND);
        most = most.max(alone.written.1 - before);
    }
    assert_eq!((alone.store.leases().count(), most), (0, 500));
    assert_eq!(alone.written.1 - granted.1, LEASES, "each has ended once");
}
