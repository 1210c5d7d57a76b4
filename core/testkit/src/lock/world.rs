//! Interleaves the steps of Lock and Election calls, while leases are revoked, keys are deleted,
//! and former leaders resign or proclaim.
//!
//! ```text
//!   run all calls until they block --> every waiter has a key, and is not first in the queue
//!                                  --> the observer knows the leader and its value
//! ```
//! In a simulated cluster, clients time out and retry, which would hide a missed wakeup.

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use quorate_core::api::v3electionpb::{LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use quorate_core::api::v3lockpb::UnlockRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::lock::{Request, Work};
use quorate_core::random::Random;

use crate::lock::harness::{Room, text};
use crate::narration::brief;
use crate::store::harness::span;

const STEPS: usize = 150;
const CLIENTS: [&str; 5] = ["a", "b", "c", "d", "e"];
const OBSERVER: &str = "o";

/// Runs one seed. Returns how many waiting calls were checked, and how often a former leader used a
/// key that had been recreated.
pub fn run(seed: u64) -> [usize; 2] {
    let (mut random, mut room, mut counts) = (Random::new(seed), Room::new(), [0; 2]);
    let mut values = BTreeMap::new();
    room.begin(OBSERVER, Request::Observe(LeaderRequest { name: "e".into() }));
    for _ in 0..STEPS {
        let who = CLIENTS[random.below(CLIENTS.len() as u64) as usize];
        let lease = 10 + random.below(3).cast_signed();
        match (random.below(24), room.calls.contains_key(who)) {
            (0..5, false) => {
                values.remove(who);
                room.lock(who, lease);
            }
            (roll @ 5..12, false) => {
                let value = if roll < 7 { "" } else { who };
                values.insert(who, value);
                room.campaign(who, lease, value);
            }
            (0..14, true) => step(&mut room, who, values.get(who).copied()),
            (14, true) => {
                narrate!("{who} cancels its call");
                room.calls.get_mut(who).unwrap().give_up();
            }
            (15, _) => _ = room.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: lease })),
            (16..18, _) => {
                _ = room.apply(Action::LeaseGrant(LeaseGrantRequest { id: lease, ttl: 60 }));
            }
            (18, _) => {
                let key = format!("l/{lease:x}").into();
                at_once(&mut room, Request::Unlock(UnlockRequest { key }));
            }
            (19..22, _) if room.leaders.contains_key(who) => {
                let leader = room.leaders[who].clone();
                counts[1] += usize::from(speak(&mut room, leader, random.below(2) == 0));
            }
            (22, _) => counts[0] += check_waiters(&mut room),
            _ => _ = room.step(OBSERVER),
        }
    }
    [counts[0] + check_waiters(&mut room), counts[1]]
}

/// Advances a call, and checks that a candidate's key has its value as soon as it is queued,
/// whatever the key held before (LO-9).
fn step(room: &mut Room, who: &'static str, value: Option<&str>) {
    let place = |room: &Room| room.calls.get(who).and_then(Work::place);
    let had_place = place(room).is_some();
    room.step(who);
    if let (false, Some(place), Some(value)) = (had_place, place(room), value) {
        let found = room.node.get(text(&place.key)).map(|it| it.value);
        expect_eq!(found, Some(value.to_owned().into()), "LO-9: {place:?}");
    }
}

fn at_once(room: &mut Room, request: Request) {
    narrate!("another client calls {}", brief(&request));
    let mut call = Work::new(request, None);
    while room.go_on("somebody", &mut call) {}
}

/// Checks that Resign and Proclaim take effect only for the current leader (LO-10). Returns whether
/// the key has been recreated since the election.
fn speak(room: &mut Room, leader: LeaderKey, resigns: bool) -> bool {
    let key = text(&leader.key).to_owned();
    let before = room.node.get(&key);
    let leads = before.as_ref().is_some_and(|it| it.create_revision == leader.rev);
    let leader = Some(leader);
    let request = match resigns {
        true => Request::Resign(ResignRequest { leader }),
        false => Request::Proclaim(ProclaimRequest { leader, value: "news".into() }),
    };
    at_once(room, request);
    let after = room.node.get(&key);
    if leads {
        expect_eq!(after.map(|it| it.value), (!resigns).then(|| "news".into()), "LO-10: {key}");
    } else {
        expect_eq!(after, before, "LO-10: a former leader has changed {key}");
    }
    !leads && before.is_some()
}

/// Runs all calls until they block, checks the waiters, and returns their number.
fn check_waiters(room: &mut Room) -> usize {
    narrate!("all calls run until they block");
    room.run();
    let candidates = room.node.range(&span("e/", "e0")).kvs;
    let leader = candidates.into_iter().min_by_key(|it| it.create_revision);
    assert!(leader.is_none() || leader == room.observed, "LO-12: {leader:?} was not observed");
    for (who, call) in room.calls.iter().filter(|(who, _)| **who != OBSERVER) {
        let place = call.place().unwrap();
        let before = room.queue(&place.key, 0).iter().position(|it| *it == place.created);
        assert!(before.is_some(), "LO-5: {who} waits without its key: {place:?}");
        assert!(before > Some(0), "LO-2: {who} waits, and is the first: {place:?}");
    }
    room.calls.len() - 1
}
