//! Events know their causes, and a summary follows a violation's subjects however long ago.

use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::plan::Plan;
use quorate_sim::report::recorder::{Recorder, Recording};
use quorate_sim::report::replay::Replay;
use quorate_sim::report::summary::MAX_LINES;
use quorate_sim::run::{Engine, Outcome, simulate_cluster};
use quorate_sim::search::origin::Origin;
use quorate_timeline::{Event, Kind, Lane, Subject};

fn record(plan: &Plan, engine: Engine) -> (Outcome, Recording) {
    let recorder = Recorder::default();
    (simulate_cluster(plan.clone(), engine, None, Some(recorder.reader())), recorder.take())
}

fn tour_plan(name: &str) -> Plan {
    std::fs::read_to_string(format!("../docs/tour/plans/{name}.plan")).unwrap().parse().unwrap()
}

/// Pretends that a run has failed at its end, and checks that the history has these parts in order.
#[track_caller]
fn assert_history(plan: Plan, subject: Subject, parts: &[&str]) -> String {
    let (mut outcome, recording) = record(&plan, Engine::Raw);
    assert_eq!(outcome.verdict, Ok(()));
    outcome.verdict = Err(Violation::new(Invariant::Liveness, String::new()).about([subject]));
    let replay = Replay { plan, origin: Origin::Seed(1), engine: Engine::Raw, planted: None };
    let summary = replay.summary_of(&outcome, &recording).unwrap().to_string();
    assert!(summary.lines().count() <= MAX_LINES, "{summary}");
    let mut rest = summary.split_once("History of").unwrap().1;
    for part in parts {
        rest =
            rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in order:\n{summary}")).1;
    }
    summary
}

#[test]
fn an_entry_has_its_commands_and_who_persisted_truncated_committed_and_applied_it() {
    let parts = [
        "n1 appends 3@2: put k01",
        "n1 durable",
        "appends 3@3: no-op",
        "commits",
        "has applied 3@3",
        "n1 truncates its log from index 3",
    ];
    assert_history(tour_plan("conflict"), Subject::Entry { index: 3, term: None }, &parts);
}

#[test]
fn a_request_has_its_path_and_a_key_its_writes() {
    let parts = ["c0 asks n1 #1 put", "routes #1", "appends 3@2", "has applied 3@2", "c0 #1 ok"];
    assert_history(tour_plan("one-put"), Subject::Call(1), &parts);
    let parts = ["revision 2, put k01", "revision 3, put k01", "revision 4, put k01"];
    assert_history(tour_plan("mvcc"), Subject::keys(b"k01", b""), &parts);
}

#[test]
fn a_lease_has_its_grant_its_deadlines_and_its_end() {
    let parts =
        ["grants lease 1", "sets the deadline of lease 1", "expire lease 1", "expires lease 1"];
    assert_history(tour_plan("lease"), Subject::Lease(1), &parts);
}

#[test]
fn a_watch_has_its_creation_and_its_deliveries() {
    let parts =
        ["requests watch 1", "tells s1 created", "learns of the creation", "tells s1 events"];
    assert_history(tour_plan("watch"), Subject::Watch(1), &parts);
}

#[test]
fn a_member_has_its_role_its_progress_and_its_faults_with_the_skipped_ones_marked() {
    let text = "quorate plan 4\nwal-segment-bytes 65536\nfault 1 at 100ms for 1s crash leader\n\
                fault 2 at 3s for 1s wipe 1\nfault 3 at 3500ms for 1s wipe 3\nduration 7s";
    let parts =
        ["fault 1: skipped: crash leader", "fault 2: wipe 1, hits n1 (until", "fault 3: skipped"];
    let summary = assert_history(text.parse().unwrap(), Subject::Member(1), &parts);
    for part in ["n2 has the voters n1, n2, n3", "match", " term "] {
        assert!(summary.contains(part), "{part}: {summary}");
    }
}

#[test]
fn a_response_is_caused_by_its_request_through_a_quorum() {
    for engine in Engine::ALL {
        let events = record(&tour_plan("one-put"), engine).1.events;
        let cause = |event: &&Event| Some(&events[event.cause? as usize - 1]);
        let response = events.iter().find(|it| matches!(it.kind, Kind::Return { number: 1, .. }));
        let chain = Vec::from_iter(std::iter::successors(response, cause));
        let text = Vec::from_iter(chain.iter().map(ToString::to_string)).join("\n");
        assert!(matches!(chain.last().unwrap().kind, Kind::Call { number: 1, .. }), "{text}");
        assert!(text.contains("commits 3@2") && text.contains("durable w3"), "{text}");
    }
}

#[test]
fn every_message_is_caused_by_its_send_and_every_cause_is_earlier() {
    let mut messages = 0;
    for seed in 1..=8 {
        let events = record(&Plan::draw(seed), Engine::Raw).1.events;
        for (number, event) in (1..).zip(&events) {
            assert!(event.number == number && event.cause < Some(number), "{event}");
            if let (Kind::Receive { message }, Lane::Member(to)) = (&event.kind, event.lane) {
                let send = &events[event.cause.unwrap_or_else(|| panic!("{event}")) as usize - 1];
                assert_eq!(send.kind, Kind::Send { message: message.clone(), to });
                let is_same = send.text["send".len()..] == event.text["receive".len()..];
                assert!(is_same || message == "AppendEntries", "only those are merged: {event}");
                messages += 1;
            }
        }
    }
    assert!(messages > 1000);
}

#[test]
fn a_member_alone_has_the_changes_of_its_data() {
    let parts = ["put k01", "compacts to revision 4", "to revision 4: the puts at 2.0 3.0"];
    assert_history(tour_plan("mvcc"), Subject::Member(0), &parts);
    assert_history(tour_plan("conflict"), Subject::Member(0), &["truncates its log from index 3"]);
    assert_history(tour_plan("lease"), Subject::Member(1), &["grants lease 1", "expires lease 1"]);
}
