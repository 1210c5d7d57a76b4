//! Transcripts of Lock and Election calls against one synchronous store.
//!
//! ```text
//!   a, b, c   contenders, with the leases 10, 11 and 12
//!   run       every call runs until it waits for an event or returns
//! ```
//! Each test compares the whole transcript, so any extra, reordered or wrong request fails it.
//!
//! | In a transcript | Meaning |
//! |---|---|
//! | `l/a`, `e/a` | A key of lock `l` or election `e`, ending in the hex lease ID: `l/63` for 99 |
//! | `a: X, Y` | The call of client `a` sends a transaction with the operations X and Y |
//! | `if it may` | That transaction has compares |
//! | `read the first` | Gets the oldest key with the prefix, which is the holder's |
//! | `read the last up to 2` | Gets the newest key with `create_revision <= 2`, the predecessor |
//! | `a is told: X` | The call responds to its client (`Next::Tell`) |
//! | `you lead with e/a since 2` | Campaign returns the leader key `e/a`, created at revision 2 |
//! | `e/a leads and says v` | The leader's key is `e/a`, and its value is `v` |

mod world;

use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, WatchResponse};
use quorate_core::api::mvccpb::event::EventType;
use quorate_core::api::mvccpb::{Event, KeyValue};
use quorate_core::api::v3electionpb::{LeaderRequest, ProclaimRequest, ResignRequest};
use quorate_core::api::v3lockpb::{LockRequest, UnlockRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::lock::{LockTask, Next, Request};
use quorate_testkit::lock::harness::LockHarness;

/// Runs all calls, and compares the transcript with `lines`.
fn assert_transcript(harness: &mut LockHarness, lines: &[&str]) {
    assert_eq!(harness.run().lines().collect::<Vec<_>>(), lines);
}

/// Each waiter watches its predecessor, and reads again only when that key is deleted.
#[test]
fn a_lock_is_granted_in_request_order() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    assert_transcript(
        &mut harness,
        &["a: read l/a, put l/a, read the first if it may", "a is told: l/a is yours"],
    );
    harness.lock("b", 11);
    assert_transcript(
        &mut harness,
        &["b: read l/b, put l/b, read the first if it may", "b: read l/b, read the last up to 2"],
    );
    harness.lock("c", 12);
    assert_transcript(
        &mut harness,
        &["c: read l/c, put l/c, read the first if it may", "c: read l/c, read the last up to 3"],
    );
    harness.begin("unlock", Request::Unlock(UnlockRequest { key: "l/a".into() }));
    assert_transcript(
        &mut harness,
        &[
            "unlock: delete l/a",
            "unlock is told: done",
            "b: read l/b, read the last up to 2",
            "b is told: l/b is yours",
        ],
    );
    harness.begin("unlock", Request::Unlock(UnlockRequest { key: "l/b".into() }));
    assert_transcript(
        &mut harness,
        &[
            "unlock: delete l/b",
            "unlock is told: done",
            "c: read l/c, read the last up to 3",
            "c is told: l/c is yours",
        ],
    );
}

/// After b cancels, c waits for a.
#[test]
fn a_canceled_waiter_leaves_the_queue() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.lock("b", 11);
    harness.run();
    harness.lock("c", 12);
    harness.run();
    harness.calls.get_mut("b").unwrap().give_up();
    assert_transcript(
        &mut harness,
        &["b: delete l/b if it may", "c: read l/c, read the last up to 3"],
    );
    harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    assert_transcript(
        &mut harness,
        &["c: read l/c, read the last up to 3", "c is told: l/c is yours"],
    );
}

/// The delete fails without a leader. A leftover key would acquire the lock with no client to use
/// it.
#[test]
fn a_canceled_waiter_retries_its_delete_without_a_leader() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.lock("b", 11);
    harness.run();
    let b = harness.calls.get_mut("b").unwrap();
    b.give_up();
    let pending = b.next();
    for error in [
        Unavailable::LeaderChanged,
        Unavailable::Timeout,
        Unavailable::TimeoutLeaderLost,
        Unavailable::NeverProposed,
    ] {
        b.on_response(Err(Failure::Unavailable(error)));
        assert_eq!(b.next(), pending, "{error}");
    }
    assert_transcript(&mut harness, &["b: delete l/b if it may"]);
}

/// A client that retries keeps its queue position, whichever call completes.
#[test]
fn a_retried_call_keeps_its_queue_position() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.run();
    harness.lock("b", 11);
    harness.run();
    harness.lock("b again", 11);
    assert_transcript(
        &mut harness,
        &[
            "b again: read l/b, put l/b, read the first if it may",
            "b again: read l/b, read the last up to 2",
        ],
    );
    harness.calls.get_mut("b").unwrap().give_up();
    assert_transcript(&mut harness, &["b: delete l/b if it may"]);
    harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    assert_transcript(
        &mut harness,
        &["b again: read l/b, read the last up to 2", "b again is told: l/b is yours"],
    );
}

#[test]
fn a_failed_lease_grant_needs_no_revoke() {
    let mut call = LockTask::new(Request::Lock(LockRequest { name: "l".into(), lease: 0 }));
    call.admitted(Ok(()));
    call.on_response(Err(Unavailable::NoLeader.into()));
    call.on_sent(true);
    assert_eq!(call.next(), Next::Done);
}

#[test]
fn a_call_canceled_or_rejected_before_admission_does_nothing() {
    let lock = Request::Lock(LockRequest { name: "l".into(), lease: 10 });
    let observe = Request::Observe(LeaderRequest { name: "e".into() });
    for request in [lock, observe, Request::Unlock(UnlockRequest { key: "l/a".into() })] {
        let [mut canceled, mut rejected] = [(); 2].map(|()| LockTask::new(request.clone()));
        assert!(matches!(canceled.next(), Next::Admit(_)), "{request:?}");
        canceled.give_up();
        rejected.admitted(Err(Unavailable::TooManyRequests));
        assert!(matches!(rejected.next(), Next::Tell(Err(_))), "{request:?}");
        rejected.on_sent(true);
        assert_eq!([canceled.next(), rejected.next()], [Next::Done, Next::Done]);
    }
}

/// The calls take turns, so each one finds that another has put the key since.
#[test]
fn calls_with_one_lease_put_their_key_twice_at_most() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.run();
    let request = || Request::Lock(LockRequest { name: "l".into(), lease: 11 });
    let mut calls: Vec<LockTask> = (0..20).map(|_| LockTask::new(request())).collect();
    let mut in_turns = |harness: &mut LockHarness| {
        for _ in 0..50 {
            for call in &mut calls {
                harness.watches.clear();
                harness.advance("b", call);
            }
        }
        let count = |word| harness.lines.iter().filter(|line| line.contains(word)).count();
        (count("put l/b"), count("is yours"))
    };
    assert_eq!(in_turns(&mut harness), (20, 0));
    harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    let (puts, granted) = in_turns(&mut harness);
    assert!(puts <= 40 && granted == 20, "{puts} puts, {granted} granted");
}

#[test]
fn a_waiter_fails_when_its_lease_is_revoked() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.lock("b", 11);
    harness.run();
    harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 11 })).unwrap();
    assert_transcript(
        &mut harness,
        &["b: read l/b, read the last up to 2", "b is told: mutex: session is expired"],
    );
    harness.lock("b", 11);
    assert_transcript(
        &mut harness,
        &[
            "b: read l/b, put l/b, read the first if it may",
            "b is told: etcdserver: requested lease not found",
        ],
    );
}

/// A retried call has overwritten the key, so the earlier call must put it again.
#[test]
fn a_lease_revoked_just_before_acquiring_reports_session_expired() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.run();
    harness.lock("b", 11);
    harness.run();
    harness.lock("b again", 11);
    harness.run();
    harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    let mut b = harness.calls.remove("b").unwrap();
    assert!(harness.advance("b", &mut b), "it sees its predecessor's deletion");
    assert!(harness.advance("b", &mut b), "it reads the queue");
    harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 11 })).unwrap();
    harness.calls.insert("b", b);
    assert_transcript(
        &mut harness,
        &[
            "b: read l/b, read the last up to 2",
            "b: read l/b, put l/b, read the first if it may",
            "b is told: mutex: session is expired",
            "b again: read l/b, read the last up to 2",
            "b again is told: mutex: session is expired",
        ],
    );
}

/// The waiter also deletes its key.
#[test]
fn waiters_fail_when_their_member_stops() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.run();
    harness.lock("b", 11);
    harness.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    harness.run();
    for client in ["b", "o"] {
        harness.calls.get_mut(client).unwrap().on_watch_error(Unavailable::Stopped.into());
    }
    assert_transcript(
        &mut harness,
        &[
            "b is told: etcdserver: server stopped",
            "b: delete l/b if it may",
            "o is told: etcdserver: server stopped",
        ],
    );
}

/// A call without a lease grants its own, and revokes it when canceled.
#[test]
fn a_call_without_a_lease_grants_one() {
    let mut harness = LockHarness::new();
    harness.lock("a", 10);
    harness.run();
    harness.lock("b", 0);
    assert_transcript(
        &mut harness,
        &[
            "b: grant a lease for 60s",
            "b: read l/63, put l/63, read the first if it may",
            "b: read l/63, read the last up to 2",
        ],
    );
    harness.calls.get_mut("b").unwrap().give_up();
    assert_transcript(&mut harness, &["b: revoke 99"]);
}

#[test]
fn an_observer_ignores_a_candidate_that_its_own_transaction_deletes() {
    let event = |kind: EventType| {
        let kv = KeyValue { key: "e/a".into(), mod_revision: 2, ..Default::default() };
        Event { r#type: kind.into(), kv: Some(kv), prev_kv: None }
    };
    for (events, is_leader) in [
        (vec![event(EventType::Put)], true),
        (vec![event(EventType::Put), event(EventType::Delete)], false),
    ] {
        let mut harness = LockHarness::new();
        harness.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
        harness.run();
        let observer = harness.calls.get_mut("o").unwrap();
        observer.on_watch_response(&WatchResponse { events, ..Default::default() });
        assert_eq!(matches!(observer.next(), Next::Tell(Ok(_))), is_leader);
    }
}

#[test]
fn an_observer_reads_again_instead_of_trusting_events_after_its_leader_is_deleted() {
    let mut harness = LockHarness::new();
    harness.campaign("a", 10, "a");
    harness.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    harness.run();
    let kv = Some(KeyValue { key: "e/a".into(), ..Default::default() });
    let event = |kind: EventType| Event { r#type: kind.into(), kv: kv.clone(), prev_kv: None };
    let events = vec![event(EventType::Delete), event(EventType::Put)];
    let observer = harness.calls.get_mut("o").unwrap();
    observer.on_watch_response(&WatchResponse { events, ..Default::default() });
    assert!(matches!(observer.next(), Next::Call(_)));
}

#[test]
fn an_observer_that_has_failed_ignores_its_watch() {
    let mut harness = LockHarness::new();
    harness.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    harness.run();
    let observer = harness.calls.get_mut("o").unwrap();
    observer
        .on_watch_response(&WatchResponse { events: vec![Event::default()], ..Default::default() });
    observer.on_watch_error(Unavailable::Stopped.into());
    observer.on_watch_error(Unavailable::NoLeader.into());
    observer.on_watch_response(&WatchResponse { canceled: true, ..Default::default() });
    assert!(!observer.is_leaving(), "it has nothing to clean up");
    assert_transcript(&mut harness, &["o is told: etcdserver: server stopped"]);
}

#[test]
fn the_key_of_a_negative_lease_has_a_sign() {
    let mut harness = LockHarness::new();
    harness.apply(Action::LeaseGrant(LeaseGrantRequest { id: -26, ttl: 60 })).unwrap();
    harness.lock("a", -26);
    assert!(harness.run().ends_with("a is told: l/-1a is yours"));
}

/// An observer receives each leader and each of its values, and only the leader can proclaim.
#[test]
fn an_election_is_observed() {
    let mut harness = LockHarness::new();
    harness.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    harness.begin("x", Request::Leader(LeaderRequest { name: "e".into() }));
    assert_transcript(
        &mut harness,
        &["o: read the first", "x: read the first", "x is told: election: no leader"],
    );
    harness.campaign("a", 10, "a");
    harness.campaign("b", 11, "b");
    assert_transcript(
        &mut harness,
        &[
            "a: read e/a, put e/a, read the first",
            "a is told: you lead with e/a since 2",
            "b: read e/b, put e/b, read the first",
            "b: read e/b, read the last up to 2",
            "o is told: e/a leads and says a",
        ],
    );
    let leader_a = harness.leaders.get("a").cloned();
    let proclaim = |value: &'static str| {
        Request::Proclaim(ProclaimRequest { leader: leader_a.clone(), value: value.into() })
    };
    harness.begin("a", proclaim("news"));
    assert_transcript(
        &mut harness,
        &["a: put e/a if it may", "a is told: done", "o is told: e/a leads and says news"],
    );
    harness.begin("a", Request::Resign(ResignRequest { leader: leader_a.clone() }));
    assert_transcript(
        &mut harness,
        &[
            "a: delete e/a if it may",
            "a is told: done",
            "b: read e/b, read the last up to 2",
            "b is told: you lead with e/b since 3",
            "o: read the first",
            "o is told: e/b leads and says b",
        ],
    );
    harness.begin("a", proclaim("more"));
    assert_transcript(&mut harness, &["a: put e/a if it may", "a is told: election: not leader"]);
    harness.begin("x", Request::Leader(LeaderRequest { name: "e".into() }));
    assert_transcript(&mut harness, &["x: read the first", "x is told: e/b leads and says b"]);
}

#[test]
fn proclaim_and_resign_require_a_leader_key() {
    let mut harness = LockHarness::new();
    harness.begin("p", Request::Proclaim(ProclaimRequest { leader: None, value: "news".into() }));
    harness.begin("r", Request::Resign(ResignRequest { leader: None }));
    assert_transcript(
        &mut harness,
        &[
            "p is told: \"leader\" field must be provided",
            "r is told: \"leader\" field must be provided",
        ],
    );
}
