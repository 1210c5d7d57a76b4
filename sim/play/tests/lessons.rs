//! Every lesson has a solution that violates no invariant.

use quorate_play::{CLUSTER, LESSONS, Playground};
use serde_json::{Value, json};

/// The plan lines that solve each lesson. By default, n3 is leader from 2.7 s on.
const SOLUTIONS: &[(&str, &str)] = &[
    ("elections", "fault 1 at 4s for 600s crash 3"),
    ("split-votes", "fault 1 at 12s for 600s crash leader"),
    (
        "log",
        "fault 1 at 4s for 3s crash 1
         op 1 client 1 think 5s put k1 size 0",
    ),
    (
        "conflicts",
        "fault 1 at 4s for 8s isolate 3 with 0 both drops
         op 1 client 2 think 4200ms put k1 size 0",
    ),
    (
        "figure-8",
        "fault 1 at 4s for 600ms isolate 3 with 0 both drops
         op 1 client 2 think 4200ms put k1 size 0
         fault 2 at 4500ms for 6s crash 3
         fault 3 when anyone leads nth 1 after 4500ms for 600s crash it",
    ),
    (
        "reads",
        "fault 1 at 4s for 600s drift 3 -900000
         fault 2 at 4s for 600s isolate 3 with 0 both drops",
    ),
    (
        "snapshots",
        "fault 1 at 4s for 6s crash 1
         op 1 client 1 think 5s put k1 size 0
         op 2 client 1 think 100ms put k1 size 0
         op 3 client 1 think 100ms put k1 size 0
         op 4 client 1 think 100ms put k1 size 0",
    ),
    ("membership", "fault 1 at 4s for 1s members 4 add"),
    (
        "revisions",
        "op 1 client 0 think 4s range k1
         op 2 client 1 think 4s range k1
         op 3 client 0 think 1s txn if mod k1 = seen then put k1 size 0 else range k1 end
         op 4 client 1 think 2s txn if mod k1 = seen then put k1 size 0 else range k1 end",
    ),
    (
        "watches",
        "op 1 client 0 think 4s watch s1 k1
         fault 1 at 5s for 4s crash 1
         op 2 client 1 think 6s put k1 size 0",
    ),
    (
        "leases",
        "op 1 client 0 think 4s grant l1 ttl 3
         op 2 client 0 think 0s put k1 size 0 lease l1",
    ),
    ("fencing", "unfenced 0"),
];

/// How long to simulate at first, in microseconds. The faults are over by then.
const RUN_TIME: u64 = 25_000_000;

fn send(playground: &mut Playground, request: &Value) -> Value {
    let response = playground.ask(&request.to_string());
    serde_json::from_str(&response).expect("an answer is JSON")
}

#[test]
fn every_lesson_is_solvable() {
    let mut unsolved = Vec::new();
    for (lesson, (name, solution)) in LESSONS.iter().zip(SOLUTIONS) {
        assert_eq!(lesson.name, *name);
        let mut playground = Playground::default();
        let mut done = |more: &str| {
            let plan = format!("{CLUSTER}{}\n{more}\nduration 20s\n", lesson.plan);
            let opened = send(&mut playground, &json!({"open": {"plan": plan, "lesson": name}}));
            assert_eq!(opened["error"], Value::Null, "{name}");
            let mut update = send(&mut playground, &json!({"run": {"to": RUN_TIME}}));
            if update["end"].is_null() {
                update = send(&mut playground, &json!({"run": {"to": 10 * RUN_TIME}}));
            }
            (update["done"].clone(), update["end"]["verdict"].clone())
        };
        let (before, _) = done("");
        let (after, verdict) = done(solution);
        println!("{name}: {before} {after} {verdict}");
        if !before.is_null() || after.is_null() || !verdict.is_null() {
            unsolved.push(name);
        }
    }
    assert!(unsolved.is_empty(), "{unsolved:?}");
}
