//! Tests of the lock checker. The histories are JSON text, as an external program would record
//! them.

use quorate_checks::explain::{Violation, explain};
use quorate_checks::history::{History, Kind, Problem};
use quorate_checks::lease::Bounds;
use quorate_checks::lock::{Rule, check};

/// Returns a lock record whose key was `created` at one revision and acquired at `revision`. The
/// lease ID equals the client ID.
fn lock(client: u64, created: i64, revision: i64, operations: &str) -> String {
    let (invoked, returned) = (revision * 100, revision * 100 + 50);
    format!(
        r#"{{"lock":{{"client":{client},"key":"jobs/{client:x}","lease":{client},"created":{created},"revision":{revision},"invoked":{invoked},"returned":{returned},"operations":[{operations}]}}}}"#
    )
}

/// Returns a put that created `revision`.
fn put(op: u64, client: u64, revision: i64) -> String {
    let (invoked, returned) = (revision * 100, revision * 100 + 50);
    format!(
        r#"{{"op":{op},"client":{client},"invoked":{invoked},"returned":{returned},"request":{{"put":{{"key":"report","value":"{op}"}}}},"outcome":{{"ok":{{"put":{{"revision":{revision}}}}}}}}}"#
    )
}

fn history(lines: &[String]) -> History {
    let text = format!("{{\"format\":\"quorate-history\",\"version\":2}}\n{}", lines.join("\n"));
    History::read(text.as_bytes()).expect("a history")
}

fn violated_rule(lines: &[String]) -> Option<Rule> {
    check(&history(lines)).err().map(|fault| fault.rule)
}

#[test]
fn holders_one_after_the_other_are_legal() {
    let lines = [lock(1, 2, 2, "7"), put(7, 1, 4), lock(2, 3, 5, "8"), put(8, 2, 6)];
    let counters = check(&history(&lines)).expect("legal");
    assert_eq!((counters.locks, counters.fenced), (2, 1), "the last holder has no successor");
}

#[test]
fn a_write_after_the_next_holder_is_found_and_explained() {
    let lines = [lock(1, 2, 2, "7"), lock(2, 3, 5, ""), put(7, 1, 6)];
    assert_eq!(violated_rule(&lines), Some(Rule::Fenced));
    let history = history(&lines);
    let fault = check(&history).expect_err("a write under a lost lock");
    let text = explain(&history, &Violation::Lock(fault)).to_string();
    assert!(text.contains("(A) client 2 sent at 500 us: lock \"jobs/2\""), "{text}");
    assert!(text.contains("(B) client 1 sent at 600 us: put \"report\" = \"7\""), "{text}");
    // Writes that do not rely on the lock are not checked.
    assert_eq!(violated_rule(&[lock(1, 2, 2, ""), lock(2, 3, 5, ""), put(7, 1, 6)]), None);
}

#[test]
fn the_full_check_includes_the_lock_checker() {
    // The puts of the lock keys are omitted, so only the locks can make the history illegal.
    let legal = [lock(1, 2, 2, "7"), put(7, 1, 2), lock(2, 3, 4, ""), put(8, 2, 3)];
    let report = quorate_checks::check(&history(&legal), Bounds::default()).expect("legal");
    assert_eq!((report.locks.locks, report.locks.fenced), (2, 1));
    assert!(
        report.to_string().ends_with("\n2 locks: 1 fenced writes checked against the next holder")
    );

    let late = history(&[lock(1, 1, 1, "8"), put(7, 2, 2), lock(2, 2, 2, ""), put(8, 1, 3)]);
    let violation =
        quorate_checks::check(&late, Bounds::default()).expect_err("a write under a lost lock");
    assert!(
        matches!(&violation, Violation::Lock(fault) if fault.rule == Rule::Fenced),
        "{violation}"
    );
}

#[test]
fn two_holders_at_one_revision_are_found() {
    // The older key acquires the lock at revision 6, so it existed when the newer one acquired it.
    assert_eq!(violated_rule(&[lock(1, 2, 6, ""), lock(2, 3, 5, "")]), Some(Rule::OneHolder));
    // The order of the records and later holders do not matter.
    let three = [lock(3, 9, 9, ""), lock(2, 3, 5, ""), lock(1, 2, 6, "")];
    assert_eq!(violated_rule(&three), Some(Rule::OneHolder));
    // Locks with different names are independent.
    let other = lock(2, 3, 5, "").replace("jobs/", "other/");
    assert_eq!(violated_rule(&[lock(1, 2, 6, ""), other]), None);
}

#[test]
fn acquiring_a_lock_after_its_lease_expired_is_detected() {
    let end = |revision| {
        format!(r#"{{"lease_end":{{"lease":1,"at":{},"revision":{revision}}}}}"#, revision * 100)
    };
    assert_eq!(violated_rule(&[lock(1, 2, 6, ""), end(4)]), Some(Rule::OneHolder));
    // The lease expired after the acquisition, or before the key was created.
    assert_eq!(violated_rule(&[lock(1, 2, 6, ""), end(7)]), None);
    assert_eq!(violated_rule(&[lock(1, 5, 6, ""), end(4)]), None);
}

#[test]
fn acquisitions_are_checked_against_known_changes_to_their_keys() {
    let key = |op, client, revision| {
        put(op, client, revision).replace("report", &format!("jobs/{client}"))
    };
    let delete = r#"{"op":9,"client":1,"invoked":300,"returned":350,"request":{"delete_range":{"key":"jobs/1"}},"outcome":{"ok":{"delete_range":{"revision":3,"deleted":1}}}}"#;
    let with_third = |third: &str| {
        [key(7, 1, 2), lock(1, 2, 2, ""), third.into(), key(8, 2, 4), lock(2, 4, 4, "")]
    };
    assert_eq!(violated_rule(&with_third(delete)), None);
    assert_eq!(violated_rule(&with_third("")), None, "the changes of revision 3 are unknown");
    let early = [key(7, 1, 2), delete.into(), lock(1, 2, 3, "")];
    for (lines, expected) in [
        (&with_third(&put(9, 1, 3))[..], "had not been deleted"),
        (&early, "was deleted at revision 3"),
    ] {
        let history = history(lines);
        let fault = check(&history).expect_err("an invalid holder");
        let text = explain(&history, &Violation::Lock(fault)).to_string();
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn locks_round_trip() {
    let read = history(&[lock(1, 2, 2, "7"), put(7, 1, 4)]);
    let text = read.write(Vec::new()).expect("a vector takes everything");
    assert_eq!(History::read(&text[..]).expect("a history"), read);
}

#[test]
fn the_error_for_a_malformed_lock_includes_an_example() {
    let text = "{\"format\":\"quorate-history\",\"version\":2}\n{\"lock\":{\"client\":1}}\n";
    let error = History::read(text.as_bytes()).expect_err("most is missing");
    let shown = error.to_string();
    assert!(shown.contains("line 2") && shown.contains("\"created\":5"), "{shown}");
    assert!(matches!(error.problem, Problem::NoRecord(Kind::Lock, _)), "{shown}");
}
