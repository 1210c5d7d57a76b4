//! Interleaves the steps of Lock and Election calls, while leases are revoked, keys are deleted,
//! requests fail, and former leaders resign or proclaim.
//!
//! ```text
//!   run all calls until they block --> every waiter has a key, and is not first in the queue
//!                                  --> the observer knows the leader and its value
//! ```
//! In a simulated cluster, clients time out and retry, which would hide a missed wakeup.

use std::collections::BTreeMap;

use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RequestOp};
use quorate_core::api::v3electionpb::{LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use quorate_core::api::v3lockpb::UnlockRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::lock::{LockTask, Next, Request};
use quorate_core::random::Random;
use quorate_core::router;

use crate::lock::harness::{FIRST_OWN_LEASE, LockHarness, text};
use crate::narration::brief;
use crate::store::harness::{pick, span};

const STEPS: usize = 150;
const CLIENTS: [&str; 5] = ["a", "b", "c", "d", "e"];
const OBSERVER: &str = "o";

/// Runs one seed. Returns how many waiting calls were checked, and how often a former leader used a
/// key that had been recreated.
pub fn run(seed: u64) -> [usize; 2] {
    let (mut random, mut harness, mut counts) = (Random::new(seed), LockHarness::new(), [0; 2]);
    let mut values = BTreeMap::new();
    harness.begin(OBSERVER, Request::Observe(LeaderRequest { name: "e".into() }));
    for _ in 0..STEPS {
        let client = CLIENTS[random.below(CLIENTS.len() as u64) as usize];
        // A call without a lease is granted one.
        let lease = *pick(&mut random, &[0, 10, 10, 11, 11, 12, 12]);
        match (random.below(26), harness.calls.contains_key(client)) {
            (0..5, false) => {
                values.remove(client);
                harness.lock(client, lease);
            }
            (roll @ 5..12, false) => {
                let value = if roll < 7 { "" } else { client };
                values.insert(client, value);
                harness.campaign(client, lease, value);
            }
            (0..14, true) => step(&mut harness, client, values.get(client).copied()),
            (14, true) => {
                narrate!("{client} cancels its call");
                harness.calls.get_mut(client).unwrap().give_up();
            }
            (15, _) if lease == 0 => {
                for id in FIRST_OWN_LEASE..harness.next_lease {
                    _ = harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id }));
                }
            }
            (15, _) => _ = harness.apply(Action::LeaseRevoke(LeaseRevokeRequest { id: lease })),
            (16..18, _) if lease != 0 => {
                _ = harness.apply(Action::LeaseGrant(LeaseGrantRequest { id: lease, ttl: 60 }));
            }
            (18, _) => {
                let key = format!("l/{lease:x}").into();
                run_call(&mut harness, Request::Unlock(UnlockRequest { key }));
            }
            (19..22, _) if harness.leaders.contains_key(client) => {
                let leader = harness.leaders[client].clone();
                counts[1] +=
                    usize::from(resign_or_proclaim(&mut harness, leader, random.below(2) == 0));
            }
            (24..26, true) => lose_leader(client, harness.calls.get_mut(client).unwrap()),
            (22, _) => counts[0] += check_waiters(&mut harness),
            _ => _ = harness.step(OBSERVER),
        }
    }
    [counts[0] + check_waiters(&mut harness), counts[1]]
}

/// Advances a call, and checks that a candidate's key has its value as soon as it is queued,
/// whatever the key held before (LO-9).
fn step(harness: &mut LockHarness, client: &'static str, value: Option<&str>) {
    let lock_key = |harness: &LockHarness| harness.calls.get(client).and_then(LockTask::position);
    let had_key = lock_key(harness).is_some();
    harness.step(client);
    if let (false, Some(lock_key), Some(value)) = (had_key, lock_key(harness), value) {
        let found = harness.node.get(text(&lock_key.key)).map(|it| it.value);
        expect_eq!(found, Some(value.to_owned().into()), "LO-9: the value of {lock_key:?}");
    }
}

/// Fails the next request of a call, before it is proposed. A call that is in the queue must retry
/// its check or its cleanup, and one that is not admitted must do nothing.
fn lose_leader(client: &str, call: &mut LockTask) {
    match call.next() {
        Next::Admit(_) => {
            narrate!("{client} is not admitted");
            call.admitted(Err(Unavailable::NoLeader));
            assert!(matches!(call.next(), Next::Tell(Err(_))), "{client} continues: {call:?}");
        }
        Next::Call(request) => {
            let is_cleanup = match &request {
                router::Request::Txn(txn) => txn.success.iter().any(is_delete),
                other => matches!(other, router::Request::LeaseRevoke(_)),
            };
            expect_eq!(call.is_leaving(), is_cleanup, "whether {} is a cleanup", brief(&request));
            narrate!("the request of {client} meets a leader change");
            call.on_response(Err(Unavailable::LeaderChanged.into()));
            if is_cleanup {
                expect_eq!(call.next(), Next::Call(request), "the step after a failed cleanup");
            }
        }
        Next::Watch(_) | Next::Tell(_) | Next::Done => {}
    }
}

fn is_delete(operation: &RequestOp) -> bool {
    matches!(operation.request, Some(Op::RequestDeleteRange(_)))
}

fn run_call(harness: &mut LockHarness, request: Request) {
    narrate!("another client calls {}", brief(&request));
    let mut call = LockTask::new(request);
    while harness.advance("somebody", &mut call) {}
}

/// Checks that Resign and Proclaim take effect only for the current leader (LO-10). Returns whether
/// the key has been recreated since the election.
fn resign_or_proclaim(harness: &mut LockHarness, leader: LeaderKey, resigns: bool) -> bool {
    let key = text(&leader.key).to_owned();
    let before = harness.node.get(&key);
    let leads = before.as_ref().is_some_and(|it| it.create_revision == leader.rev);
    let leader = Some(leader);
    let request = match resigns {
        true => Request::Resign(ResignRequest { leader }),
        false => Request::Proclaim(ProclaimRequest { leader, value: "news".into() }),
    };
    run_call(harness, request);
    let after = harness.node.get(&key);
    if leads {
        expect_eq!(
            after.map(|it| it.value),
            (!resigns).then(|| "news".into()),
            "LO-10: the value of {key}"
        );
    } else {
        expect_eq!(after, before, "LO-10: a former leader has changed {key}");
    }
    !leads && before.is_some()
}

/// Runs all calls until they block, checks the waiters, and returns their number.
fn check_waiters(harness: &mut LockHarness) -> usize {
    narrate!("all calls run until they block");
    harness.run();
    let candidates = harness.node.range(&span("e/", "e0")).kvs;
    let leader = candidates.into_iter().min_by_key(|it| it.create_revision);
    assert!(leader.is_none() || leader == harness.observed, "LO-12: {leader:?} was not observed");
    for (client, call) in harness.calls.iter().filter(|(client, _)| **client != OBSERVER) {
        let lock_key = call.position().unwrap();
        let before = harness.queue(&lock_key.key, 0).iter().position(|it| *it == lock_key.created);
        assert!(before.is_some(), "LO-5: {client} waits without its key: {lock_key:?}");
        assert!(before > Some(0), "LO-2: {client} waits, and is the first: {lock_key:?}");
    }
    harness.calls.len() - 1
}
