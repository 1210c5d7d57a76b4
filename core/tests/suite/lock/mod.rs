//! Transcripts of Lock and Election calls against one synchronous store.
//!
//! ```text
//!   a, b, c   contenders, with the leases 10, 11 and 12
//!   run       every call runs until it waits for an event or returns
//! ```
//! Each test compares the whole transcript, so any extra, reordered or wrong request fails it.

mod world;

use quorate_core::api::etcdserverpb::LeaseRevokeRequest;
use quorate_core::api::v3electionpb::{LeaderRequest, ProclaimRequest, ResignRequest};
use quorate_core::api::v3lockpb::{LockRequest, UnlockRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::lock::{Next, Request, Work};
use quorate_testkit::lock::harness::Room;

/// Runs all calls, and compares the transcript with `lines`.
fn says(room: &mut Room, lines: &[&str]) {
    assert_eq!(room.run().lines().collect::<Vec<_>>(), lines);
}

/// Each waiter watches its predecessor, and reads again only when that key is deleted.
#[test]
fn a_lock_is_handed_on_in_the_order_of_asking() {
    let mut room = Room::new();
    room.lock("a", 10);
    says(&mut room, &["a: read l/a, put l/a, read the first if it may", "a is told: l/a is yours"]);
    room.lock("b", 11);
    says(
        &mut room,
        &["b: read l/b, put l/b, read the first if it may", "b: read l/b, read the last up to 2"],
    );
    room.lock("c", 12);
    says(
        &mut room,
        &["c: read l/c, put l/c, read the first if it may", "c: read l/c, read the last up to 3"],
    );
    room.begin("unlock", Request::Unlock(UnlockRequest { key: "l/a".into() }));
    says(
        &mut room,
        &[
            "unlock: delete l/a",
            "unlock is told: done",
            "b: read l/b, read the last up to 2",
            "b is told: l/b is yours",
        ],
    );
    room.begin("unlock", Request::Unlock(UnlockRequest { key: "l/b".into() }));
    says(
        &mut room,
        &[
            "unlock: delete l/b",
            "unlock is told: done",
            "c: read l/c, read the last up to 3",
            "c is told: l/c is yours",
        ],
    );
}

/// Its successor then waits for its predecessor.
#[test]
fn who_gives_up_leaves_the_queue() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.lock("b", 11);
    room.run();
    room.lock("c", 12);
    room.run();
    room.calls.get_mut("b").unwrap().give_up();
    says(&mut room, &["b: delete l/b if it may", "c: read l/c, read the last up to 3"]);
    room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    says(&mut room, &["c: read l/c, read the last up to 3", "c is told: l/c is yours"]);
}

/// The delete fails without a leader. A leftover key would acquire the lock with no client to use
/// it.
#[test]
fn who_gives_up_while_there_is_no_leader_asks_again() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.lock("b", 11);
    room.run();
    let b = room.calls.get_mut("b").unwrap();
    b.give_up();
    let asked = b.next();
    for why in [
        Unavailable::LeaderChanged,
        Unavailable::Timeout,
        Unavailable::TimeoutLeaderLost,
        Unavailable::NeverProposed,
    ] {
        b.answered(Err(Failure::Unavailable(why)));
        assert_eq!(b.next(), asked, "{why}");
    }
    says(&mut room, &["b: delete l/b if it may"]);
}

/// A client that retries keeps its queue position, whichever call completes.
#[test]
fn a_repeated_call_takes_no_second_place() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.run();
    room.lock("b", 11);
    room.run();
    room.lock("b again", 11);
    says(
        &mut room,
        &[
            "b again: read l/b, put l/b, read the first if it may",
            "b again: read l/b, read the last up to 2",
        ],
    );
    room.calls.get_mut("b").unwrap().give_up();
    says(&mut room, &["b: delete l/b if it may"]);
    room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    says(&mut room, &["b again: read l/b, read the last up to 2", "b again is told: l/b is yours"]);
}

#[test]
fn who_got_no_lease_has_nothing_to_revoke() {
    let mut call = Work::new(Request::Lock(LockRequest { name: "l".into(), lease: 0 }), None);
    call.admitted(Ok(()));
    call.answered(Err(Unavailable::NoLeader.into()));
    call.told(true);
    assert_eq!(call.next(), Next::Done);
}

#[test]
fn a_call_that_gives_up_or_is_refused_before_its_member_is_ready_does_nothing() {
    let lock = Request::Lock(LockRequest { name: "l".into(), lease: 10 });
    let observe = Request::Observe(LeaderRequest { name: "e".into() });
    for request in [lock, observe, Request::Unlock(UnlockRequest { key: "l/a".into() })] {
        let [mut gone, mut refused] = [(); 2].map(|()| Work::new(request.clone(), None));
        assert!(matches!(gone.next(), Next::Admit(_)), "{request:?}");
        gone.give_up();
        refused.admitted(Err(Unavailable::TooManyRequests));
        assert!(matches!(refused.next(), Next::Tell(Err(_))), "{request:?}");
        refused.told(true);
        assert_eq!([gone.next(), refused.next()], [Next::Done, Next::Done]);
    }
}

/// The calls take turns, so each one finds that another has put the key since.
#[test]
fn calls_with_one_lease_put_their_key_twice_at_most() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.run();
    let request = || Request::Lock(LockRequest { name: "l".into(), lease: 11 });
    let mut calls: Vec<Work> = (0..20).map(|_| Work::new(request(), None)).collect();
    let mut in_turns = |room: &mut Room| {
        for _ in 0..50 {
            for call in &mut calls {
                room.watches.clear();
                room.go_on("b", call);
            }
        }
        let count = |word| room.lines.iter().filter(|line| line.contains(word)).count();
        (count("put l/b"), count("is yours"))
    };
    assert_eq!(in_turns(&mut room), (20, 0));
    room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    let (puts, granted) = in_turns(&mut room);
    assert!(puts <= 40 && granted == 20, "{puts} puts, {granted} granted");
}

#[test]
fn a_lease_that_ends_takes_the_place_along() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.lock("b", 11);
    room.run();
    room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 11 })).unwrap();
    says(
        &mut room,
        &["b: read l/b, read the last up to 2", "b is told: mutex: session is expired"],
    );
    room.lock("b", 11);
    says(
        &mut room,
        &[
            "b: read l/b, put l/b, read the first if it may",
            "b is told: etcdserver: requested lease not found",
        ],
    );
}

/// A retried call has overwritten the key, so the earlier call must put it again.
#[test]
fn a_lease_that_ends_just_before_its_turn_is_no_other_failure() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.run();
    room.lock("b", 11);
    room.run();
    room.lock("b again", 11);
    room.run();
    room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 10 })).unwrap();
    let mut b = room.calls.remove("b").unwrap();
    assert!(room.go_on("b", &mut b), "it sees its predecessor's deletion");
    assert!(room.go_on("b", &mut b), "it reads the queue");
    room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: 11 })).unwrap();
    room.calls.insert("b", b);
    says(
        &mut room,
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
fn who_waits_is_told_when_his_member_stops() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.run();
    room.lock("b", 11);
    room.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    room.run();
    for who in ["b", "o"] {
        room.calls.get_mut(who).unwrap().unwatched(Unavailable::Stopped.into());
    }
    says(
        &mut room,
        &[
            "b is told: etcdserver: server stopped",
            "b: delete l/b if it may",
            "o is told: etcdserver: server stopped",
        ],
    );
}

/// A call without a lease grants its own, and revokes it when canceled.
#[test]
fn a_call_without_a_lease_makes_one() {
    let mut room = Room::new();
    room.lock("a", 10);
    room.run();
    room.lock("b", 0);
    says(
        &mut room,
        &[
            "b: grant a lease for 60s",
            "b: read l/63, put l/63, read the first if it may",
            "b: read l/63, read the last up to 2",
        ],
    );
    room.calls.get_mut("b").unwrap().give_up();
    says(&mut room, &["b: revoke 99"]);
}

/// An observer receives each leader and each of its values, and only the leader can proclaim.
#[test]
fn an_election_is_observed() {
    let mut room = Room::new();
    room.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    room.begin("x", Request::Leader(LeaderRequest { name: "e".into() }));
    says(&mut room, &["o: read the first", "x: read the first", "x is told: election: no leader"]);
    room.campaign("a", 10, "a");
    room.campaign("b", 11, "b");
    says(
        &mut room,
        &[
            "a: read e/a, put e/a, read the first",
            "a is told: you lead with e/a since 2",
            "b: read e/b, put e/b, read the first",
            "b: read e/b, read the last up to 2",
            "o is told: e/a leads and says a",
        ],
    );
    let of_a = room.leaders.get("a").cloned();
    let proclaim = |value: &'static str| {
        Request::Proclaim(ProclaimRequest { leader: of_a.clone(), value: value.into() })
    };
    room.begin("a", proclaim("news"));
    says(
        &mut room,
        &["a: put e/a if it may", "a is told: done", "o is told: e/a leads and says news"],
    );
    room.begin("a", Request::Resign(ResignRequest { leader: of_a.clone() }));
    says(
        &mut room,
        &[
            "a: delete e/a if it may",
            "a is told: done",
            "b: read e/b, read the last up to 2",
            "b is told: you lead with e/b since 3",
            "o: read the first",
            "o is told: e/b leads and says b",
        ],
    );
    room.begin("a", proclaim("more"));
    says(&mut room, &["a: put e/a if it may", "a is told: election: not leader"]);
    room.begin("x", Request::Leader(LeaderRequest { name: "e".into() }));
    says(&mut room, &["x: read the first", "x is told: e/b leads and says b"]);
}

#[test]
fn who_speaks_for_a_leader_must_name_him() {
    let mut room = Room::new();
    room.begin("p", Request::Proclaim(ProclaimRequest { leader: None, value: "news".into() }));
    room.begin("r", Request::Resign(ResignRequest { leader: None }));
    says(
        &mut room,
        &[
            "p is told: \"leader\" field must be provided",
            "r is told: \"leader\" field must be provided",
        ],
    );
}
