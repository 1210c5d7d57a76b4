//! Every lesson has a solution that violates no invariant. The browser test also shows each flaw.

use quorate_play::Playground;
use serde_json::{Value, json};

/// The plan lines that solve each lesson without its flaw. `OLD => NEW` edits the lesson's plan.
const SOLUTIONS: &[(&str, &str)] = &[
    ("elections", "fault at 4s for 600s crash 3"),
    (
        "split-votes",
        "fault at 5s for 600s crash 1
         fault at 5s for 0s timeout 2
         fault at 5s for 0s timeout 3",
    ),
    ("persistent-vote", "fault at 2s for 1s crash 3\nfault at 4s for 0s timeout 2"),
    ("log", "fault at 4s for 3s crash 3\nop client 0 think 5s put k1"),
    ("conflicts", "fault at 4s for 10s isolate 1\nop client 0 think 5s put k1"),
    ("election-restriction", "op client 0 think 3s put k1\nfault at 5s for 0s timeout 3"),
    (
        "figure-8",
        "600s isolate 1 => 2s isolate 1
         600s isolate 2 => 10s isolate 2
         fault at 11s for 600s crash 1",
    ),
    ("pre-vote", "pre-vote off => pre-vote on\nfault at 3s for 10s isolate 3"),
    ("reads", "fault at 3s for 600s isolate 1\nop client 0 think 10s range k1"),
    (
        "retries",
        "repeat 2 op client 0 think 5s txn if version k1 = 0 then put k1 else range k1 end",
    ),
    ("snapshots", "fault at 3s for 8s crash 3\nrepeat 4 op client 0 think 1s put k1"),
    ("membership", "fault at 4s for 1s members 4 add"),
    (
        "revisions",
        "op client 0 think 4s range k1
         op client 1 think 4s range k1
         op client 0 think 1s txn if mod k1 = seen then put k1 else range k1 end
         op client 1 think 2s txn if mod k1 = seen then put k1 else range k1 end",
    ),
    (
        "watches",
        "op client 2 think 4s watch s1 k1
         fault at 5s for 4s crash 3
         op client 0 think 6s put k1",
    ),
    ("leases", "op client 0 think 4s grant l1 ttl 3\nop client 0 put k1 lease l1"),
    ("fencing", "unfenced-writes off"),
];

fn send(playground: &mut Playground, request: &Value) -> Value {
    let response = playground.call(&request.to_string());
    serde_json::from_str(&response).expect("an answer is JSON")
}

fn about() -> Value {
    send(&mut Playground::default(), &json!({ "about": null }))
}

/// Runs a lesson with more lines, and returns the whole run.
fn run(lesson: &Value, more: &str) -> Value {
    let text = |value: &Value| value.as_str().expect("a plan").to_owned();
    let mut plan = text(&about()["cluster"]) + &text(&lesson["plan"]) + "\nduration 20s\n";
    for line in more.lines().map(str::trim) {
        plan = match line.split_once(" => ") {
            Some((old, new)) => plan.replace(old, new),
            None => plan + line + "\n",
        };
    }
    let playground = &mut Playground::default();
    let opened = send(playground, &json!({"open": {"plan": plan, "lesson": lesson["name"]}}));
    assert_eq!(opened["error"], Value::Null, "{plan}");
    send(playground, &json!({"run": {"to": 250_000_000}}))
}

#[test]
fn every_lesson_is_solvable() {
    let (about, mut unsolved) = (about(), Vec::new());
    let lessons = about["lessons"].as_array().expect("a list");
    assert_eq!(lessons.len(), SOLUTIONS.len());
    for (lesson, (name, solution)) in lessons.iter().zip(SOLUTIONS) {
        assert_eq!(lesson["name"], *name);
        // Once the faults have ended, a lesson's goal may happen without the user.
        let is_done_unaided = run(lesson, "")["done"].as_u64().is_some_and(|at| at < 20_000_000);
        let solved = run(lesson, solution);
        let (done, verdict) = (&solved["done"], &solved["end"]["verdict"]);
        println!("{name}: {is_done_unaided} {done} {verdict}");
        if is_done_unaided || done.is_null() || !verdict.is_null() {
            unsolved.push(name);
        }
    }
    assert!(unsolved.is_empty(), "{unsolved:?}");
}

#[test]
fn a_lesson_is_not_done_without_its_point() {
    let lessons = about()["lessons"].as_array().expect("a list").clone();
    for (name, shortcut) in [
        ("elections", "fault at 4s for 0s timeout follower"),
        ("log", "fault at 3s for 6s crash 1"),
        ("leases", "op client 0 think 4s grant l1 ttl 3"),
    ] {
        let lesson = lessons.iter().find(|lesson| lesson["name"] == name).expect("a lesson");
        let done = run(lesson, shortcut)["done"].as_u64();
        assert!(done.is_none_or(|at| at >= 20_000_000), "{name} is done at {done:?}");
    }
}

#[test]
fn the_first_lesson_has_no_split_vote_whenever_its_leader_crashes() {
    let lesson = &about()["lessons"][0];
    for millis in (2600..8000).step_by(130) {
        let run = run(lesson, &format!("fault at {millis}ms for 600s crash leader"));
        let spans = run["spans"].as_array().expect("a list").iter();
        let candidates =
            spans.filter(|it| it[4] == "candidate" && it[1].as_u64() < Some(20_000_000));
        assert_eq!(candidates.count(), 2, "at {millis} ms");
    }
}

#[test]
fn a_saved_link_in_format_2_still_opens() {
    let cluster = "quorate plan 2; seed 1; members 3; duration 600s; heartbeat 500ms; election 2s; \
        latency 80ms; jitter 60ms; service 1ms; disk-write 1ms; disk-sync 10ms; segment 65536; \
        discard 1000; tail 1000; part 100000; store-every 100ms; store-sync 1s; sweep 1000; \
        sweep-pause 10ms; page 1000; lease-checkpoint 300s; watch-queue 100000; \
        watch-message 100000; watch-fragment 100000; watch-fetch 1000; watch-cohort 1000; \
        progress 60s; clients 4; patience 8s; moves 0;";
    for (lesson, lines) in [
        ("elections", ""),
        ("split-votes", "members 4; seed 4; latency 600ms; jitter 100ms; election 2s"),
        ("log", ""),
        ("conflicts", ""),
        ("figure-8", ""),
        ("reads", ""),
        ("snapshots", "discard 2; tail 0; arrears 1; store-sync 100ms"),
        ("membership", "reserve 1; publishes 1"),
        ("revisions", ""),
        ("watches", ""),
        ("leases", ""),
        ("fencing", "seed 34; members 1; lock-clients 2; unfenced 1; duration 20s"),
    ] {
        let plan = format!("{cluster} {lines}").replace("; ", "\n");
        let request = json!({"read": {"text": plan, "link": true}});
        let opened = send(&mut Playground::default(), &request);
        assert_eq!(opened["error"], Value::Null, "{lesson}");
        assert!(
            opened["warnings"].to_string().contains("value-cache no longer exists"),
            "{lesson}"
        );
        assert!(opened["plan"].as_str().is_some_and(|it| it.starts_with("quorate plan 4\n")));
    }
}

#[test]
fn only_a_link_of_an_earlier_release_may_have_invalid_lines() {
    let lines = "duration 600s\nfault 1 at 9s for 1s crash 1\nduration 5s";
    for (format, link, is_valid) in [(3, true, true), (3, false, false), (4, true, false)] {
        let text = format!("quorate plan {format}\n{lines}");
        let read = send(&mut Playground::default(), &json!({"read": {"text": text, "link": link}}));
        assert_eq!(read["error"].is_null(), is_valid, "{format}: {read}");
    }
}

#[test]
fn a_click_cannot_make_a_plan_that_the_simulator_rejects() {
    let plan = "quorate plan 4\nmembers 1\nfault 1001 at 1s for 1s wipe 1";
    let opened = send(&mut Playground::default(), &json!({"open": {"plan": plan}}));
    assert!(opened["error"].to_string().contains("only a minority"), "{opened}");
}
