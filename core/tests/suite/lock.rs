//! Locks and elections on one store that answers at once: who asks for what, and who is told what.
//!
//! ```text
//!   a     contends for a lock, with lease 10; b with 11, c with 12
//!   run   everybody goes on until he waits for a change, or has been told something
//! ```
//! Each test is the whole conversation: a call that asks too often, in the wrong order or for the wrong key
//! differs.
//!
//! Not here: members that fail and clients that are paused, which the simulator has (`sim/src/world/lock*`).

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, TxnRequest, WatchCreateRequest, WatchResponse,
};
use quorate_core::api::mvccpb::Event;
use quorate_core::api::mvccpb::event::EventType;
use quorate_core::api::v3electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use quorate_core::api::v3lockpb::{LockRequest, UnlockRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Failure, Refusal, Response as Applied, Unavailable};
use quorate_core::lock::{Next, Request, Response, Work};
use quorate_core::router;

use crate::store::support::{Node, outcome};

/// A store, and the calls that are made of other calls.
struct Room {
    node: Node,
    calls: BTreeMap<&'static str, Work>,
    /// Each change of a key so far, with its revision.
    changes: Vec<(i64, Event)>,
    /// The watches of each call, and how many of the changes they have been through.
    watches: BTreeMap<&'static str, (Vec<WatchCreateRequest>, usize)>,
    leaders: BTreeMap<&'static str, LeaderKey>,
    lines: Vec<String>,
}

impl Room {
    /// With the leases 10 to 12.
    fn new() -> Self {
        let mut room = Self {
            node: Node::new(),
            calls: BTreeMap::new(),
            changes: Vec::new(),
            watches: BTreeMap::new(),
            leaders: BTreeMap::new(),
            lines: Vec::new(),
        };
        for id in 10..13 {
            room.apply(Action::LeaseGrant(LeaseGrantRequest { id, ttl: 60 })).unwrap();
        }
        room
    }

    fn begin(&mut self, who: &'static str, request: Request) {
        self.calls.insert(who, Work::new(request, None));
    }

    fn lock(&mut self, who: &'static str, lease: i64) {
        self.begin(who, Request::Lock(LockRequest { name: "l".into(), lease }));
    }

    fn campaign(&mut self, who: &'static str, lease: i64) {
        let (name, value) = ("e".into(), who.into());
        self.begin(who, Request::Campaign(CampaignRequest { name, lease, value }));
    }

    fn apply(&mut self, action: Action) -> Result<Applied, Refusal> {
        let effects = self.node.run(action);
        for written in &effects.events {
            let is_put = !written.record.view().is_tombstone();
            let r#type = if is_put { EventType::Put } else { EventType::Delete }.into();
            let mut kv = written.record.key_value();
            kv.mod_revision = written.at.main;
            let kv = Some(kv);
            self.changes.push((written.at.main, Event { r#type, kv, prev_kv: None }));
        }
        outcome(&effects)
    }

    /// Everybody goes on as far as possible. Returns what was asked and told meanwhile.
    fn run(&mut self) -> String {
        let mut before = None;
        while before != Some(self.lines.len()) {
            before = Some(self.lines.len());
            for who in self.calls.keys().copied().collect::<Vec<_>>() {
                let mut call = self.calls.remove(who).unwrap();
                while self.go_on(who, &mut call) {}
                if call.next() != Next::Done {
                    self.calls.insert(who, call);
                }
            }
        }
        std::mem::take(&mut self.lines).join("\n")
    }

    fn go_on(&mut self, who: &'static str, call: &mut Work) -> bool {
        match call.next() {
            Next::Admit(_) => call.admitted(Ok(())),
            Next::Call(request) => {
                let (line, action) = asked(request);
                self.lines.push(format!("{who}: {line}"));
                let answer = self.apply(action).map(router::Response::Applied);
                call.answered(answer.map_err(Failure::Refused));
            }
            Next::Watch(requests) => {
                let Some(message) = self.change(who, requests) else { return false };
                call.watched(&message);
            }
            Next::Tell(told) => {
                let line = self.told(who, told);
                self.lines.push(format!("{who} is told: {line}"));
                call.told(true);
            }
            Next::Done => return false,
        }
        true
    }

    /// The next change that one of these watches hears.
    fn change(
        &mut self,
        who: &'static str,
        requests: Vec<WatchCreateRequest>,
    ) -> Option<WatchResponse> {
        let (open, through) = self.watches.entry(who).or_default();
        if *open != requests {
            (*open, *through) = (requests, 0);
        }
        while let Some((revision, event)) = self.changes.get(*through) {
            *through += 1;
            let key = &event.kv.as_ref().unwrap().key;
            let is_meant = |it: &WatchCreateRequest| {
                let in_range = it.key == *key || (it.key < *key && *key < it.range_end);
                let filtered = it.filters.contains(&i32::from(event.r#type == 1));
                in_range && !filtered && *revision >= it.start_revision
            };
            if open.iter().any(is_meant) {
                return Some(WatchResponse { events: vec![event.clone()], ..Default::default() });
            }
        }
        None
    }

    fn told(
        &mut self,
        who: &'static str,
        told: Result<Response, quorate_core::lock::Failure>,
    ) -> String {
        match told {
            Ok(Response::Lock(granted)) => format!("{} is yours", text(&granted.key)),
            Ok(Response::Campaign(elected)) => {
                let leader = elected.leader.unwrap();
                let line = format!("you lead with {} since {}", text(&leader.key), leader.rev);
                self.leaders.insert(who, leader);
                line
            }
            Ok(Response::Leader(news)) => {
                let kv = news.kv.unwrap();
                format!("{} leads and says {}", text(&kv.key), text(&kv.value))
            }
            Ok(Response::Unlock(_) | Response::Proclaim(_) | Response::Resign(_)) => "done".into(),
            Err(why) => why.status().1.to_owned(),
        }
    }
}

fn text(bytes: &[u8]) -> &str {
    core::str::from_utf8(bytes).unwrap()
}

/// What a call asks for, and in a line.
fn asked(request: router::Request) -> (String, Action) {
    match request {
        router::Request::Txn(txn) => (steps(&txn), Action::Txn(txn)),
        router::Request::DeleteRange(delete) => {
            (format!("delete {}", text(&delete.key)), Action::DeleteRange(delete))
        }
        router::Request::LeaseGrant(grant) => {
            let grant = LeaseGrantRequest { id: 99, ..grant };
            (format!("grant a lease for {}s", grant.ttl), Action::LeaseGrant(grant))
        }
        router::Request::LeaseRevoke(revoke) => {
            (format!("revoke {}", revoke.id), Action::LeaseRevoke(revoke))
        }
        other => panic!("no lock asks for {other:?}"),
    }
}

fn steps(txn: &TxnRequest) -> String {
    let step = |op: &Op| match op {
        Op::RequestRange(range) if range.range_end.is_empty() => {
            format!("read {}", text(&range.key))
        }
        Op::RequestRange(range) if range.max_create_revision > 0 => {
            format!("read the last up to {}", range.max_create_revision)
        }
        Op::RequestRange(_) => "read the first".to_owned(),
        Op::RequestPut(put) => format!("put {}", text(&put.key)),
        Op::RequestDeleteRange(delete) => format!("delete {}", text(&delete.key)),
        Op::RequestTxn(_) => panic!("no lock asks for this"),
    };
    let steps = txn.success.iter().map(|op| step(op.request.as_ref().unwrap()));
    let steps = steps.collect::<Vec<_>>().join(", ");
    if txn.compare.is_empty() { steps } else { format!("{steps} if it may") }
}

/// Compares what was asked and told with these lines.
fn says(room: &mut Room, lines: &[&str]) {
    assert_eq!(room.run().lines().collect::<Vec<_>>(), lines);
}

/// Each waits for the one before it, and asks only when that one has gone.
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

/// The one behind him then waits for the one before him.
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

/// Without a leader nothing is deleted. A key that stays would get the lock for nobody.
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

/// A client repeats its call: it keeps its place, whichever call is answered.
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

/// Whoever has lost his lease has lost his place.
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

/// A repeated call has put the key of an earlier one again, so that one must take its place anew.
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
    assert!(room.go_on("b", &mut b), "it hears that nobody is before it");
    assert!(room.go_on("b", &mut b), "and looks");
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

/// He leaves nothing behind.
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

/// A call without a lease gets one of its own, and takes it along when it gives up.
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

/// An observer hears of each leader and each of its values, and only a leader can speak.
#[test]
fn an_election_is_observed() {
    let mut room = Room::new();
    room.begin("o", Request::Observe(LeaderRequest { name: "e".into() }));
    room.begin("x", Request::Leader(LeaderRequest { name: "e".into() }));
    says(&mut room, &["o: read the first", "x: read the first", "x is told: election: no leader"]);
    room.campaign("a", 10);
    room.campaign("b", 11);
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
