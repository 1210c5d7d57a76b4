//! Violations that client observations alone prove, each next to a similar legal history.

use std::slice::from_ref;

use quorate_checks::check;
use quorate_checks::explain::explain;
use quorate_checks::history::History;
use quorate_checks::lease::Bounds;
use serde_json::{Value, json};

/// Builds an operation that takes 10 us and has its own client. Without a response, its outcome is
/// unknown.
fn op(at: u64, kind: &str, request: &Value, response: Option<Value>) -> Value {
    let mut line = json!({"op": at, "client": at, "invoked": at, "request": {kind: request}});
    line["outcome"] = json!({"unknown": "timeout"});
    if let Some(response) = response {
        (line["returned"], line["outcome"]) = (json!(at + 10), json!({"ok": {kind: response}}));
    }
    line
}

fn put(at: u64, value: &str, revision: Option<i64>) -> Value {
    let response = revision.map(|revision| json!({"revision": revision}));
    op(at, "put", &json!({"key": "a", "value": value}), response)
}

fn get(at: u64, key: &str, revision: i64, kvs: &[Value]) -> Value {
    let response = json!({"revision": revision, "count": kvs.len(), "kvs": kvs});
    op(at, "range", &json!({"key": key}), Some(response))
}

fn key_value(value: &str, created: i64, modified: i64) -> Value {
    let version = modified - created + 1;
    json!({"key": "a", "value": value, "create_revision": created, "mod_revision": modified, "version": version})
}

/// Builds a watch on `a` that receives one put event.
fn watch(at: u64, kv: &Value, prev_kv: Option<&Value>) -> Value {
    let revision = &kv["mod_revision"];
    let request = json!({"key": "a", "start_revision": revision, "prev_kv": prev_kv.is_some()});
    let event = json!({"kind": "put", "kv": kv, "prev_kv": prev_kv});
    let messages = json!([{"at": 1, "revision": 1, "created": true}, {"at": at, "revision": revision, "events": [event]}]);
    json!({"watch": 1, "client": 0, "stream": 1, "invoked": 0, "request": request, "messages": messages, "end": "running"})
}

/// Asserts that each history is legal (`None`), or that its explanation contains the given text.
fn assert_verdicts(cases: &[(&[Value], Option<&str>)]) {
    for (lines, expected) in cases {
        let header = json!({"format": "quorate-history", "version": 2});
        let text: Vec<String> = [&header].into_iter().chain(*lines).map(Value::to_string).collect();
        let history = History::read(text.join("\n").as_bytes()).expect("a history");
        match (check(&history, Bounds::default()), expected) {
            (Ok(_), None) => {}
            (Err(violation), Some(expected)) => {
                let report = explain(&history, &violation).to_string();
                let words: Vec<&str> = report.split_whitespace().collect();
                assert!(words.join(" ").contains(expected), "{report}");
            }
            (verdict, _) => panic!("{verdict:?} of {text:#?}"),
        }
    }
}

#[test]
fn a_put_event_needs_a_matching_request_and_is_visible_to_later_reads() {
    let seen = watch(50, &key_value("x", 2, 2), None);
    let mut rejected = put(20, "x", Some(2));
    rejected["outcome"] =
        json!({"refused": {"code": "Unavailable", "message": "etcdserver: too many requests"}});
    let without_cause = Some("no matching put had been sent by then");
    assert_verdicts(&[
        (from_ref(&seen), None),
        (&[put(20, "x", None), seen.clone(), get(45, "b", 1, &[])], None),
        (&[put(20, "x", None), seen.clone(), get(60, "b", 1, &[])], Some("was sent later")),
        (&[put(20, "y", None), seen.clone()], without_cause),
        (&[put(60, "x", None), seen.clone()], without_cause),
        (&[rejected, seen.clone()], without_cause),
        (&[put(20, "x", Some(2)), watch(50, &key_value("x", 2, 3), None)], without_cause),
    ]);
}

#[test]
fn an_event_is_checked_against_an_unread_previous_put() {
    let after = |kv, prev_kv: Option<&Value>| {
        [put(10, "x", Some(2)), put(30, "y", Some(3)), watch(50, &kv, prev_kv)]
    };
    assert_verdicts(&[
        (&after(key_value("y", 2, 3), Some(&key_value("x", 2, 2))), None),
        (
            &after(key_value("y", 2, 3), Some(&key_value("z", 2, 2))),
            Some("with a prev_kv other than"),
        ),
        (&after(key_value("y", 3, 3), None), Some("as a new key")),
    ]);
}

#[test]
fn a_missing_leased_key_reveals_an_early_expiry() {
    let granted = json!({"revision": 1, "lease": 7, "ttl": 60});
    let grant = op(10, "lease_grant", &json!({"ttl": 60, "lease": 7}), Some(granted));
    let attach = op(30, "put", &json!({"key": "a", "lease": 7}), Some(json!({"revision": 2})));
    let gone = |at| get(at, "a", 3, &[]);
    let before = |other: Value| [grant.clone(), attach.clone(), other, gone(90)];
    assert_verdicts(&[
        (&[grant.clone(), attach.clone(), gone(61_000_000)], None),
        (&before(op(50, "delete_range", &json!({"key": "a", "range_end": "b"}), None)), None),
        (&before(op(50, "lease_revoke", &json!({"lease": 7}), None)), None),
        (
            &before(op(50, "delete_range", &json!({"key": "b"}), None)),
            Some("must not expire before"),
        ),
    ]);
}

#[test]
fn a_read_reveals_that_a_former_lock_key_still_exists() {
    let contender =
        |client: u64| op(10 * client, "put", &json!({"key": format!("j/{client}")}), None);
    let lock = |client: u64| {
        let (key, revision) = (format!("j/{client}"), client + 1);
        json!({"lock": {"client": client, "key": key, "lease": client, "created": revision, "revision": revision, "invoked": 10 * client, "returned": 10 * client + 5}})
    };
    let first = json!({"key": "j/1", "create_revision": 2, "mod_revision": 2, "version": 1});
    let read = |at, revision| {
        [contender(1), contender(2), lock(1), lock(2), get(at, "j/1", revision, from_ref(&first))]
    };
    assert_verdicts(&[(&read(15, 2), None), (&read(40, 3), Some("still existed at revision 3"))]);
    let mut in_a_transaction = read(40, 3);
    in_a_transaction[4] = in_txn(in_a_transaction[4].take());
    // The holder reads and deletes its key, and the next client acquires the lock at that revision.
    let mut unlocks = in_txn(get(40, "j/1", 3, from_ref(&first)));
    let (request, response) = (json!({"key": "j/1"}), json!({"revision": 4, "deleted": 1}));
    let add = |list: &mut Value, part| list.as_array_mut().expect("a list").push(part);
    add(&mut unlocks["request"]["txn"]["success"], json!({"delete_range": request}));
    add(&mut unlocks["outcome"]["ok"]["txn"]["responses"], json!({"delete_range": response}));
    unlocks["outcome"]["ok"]["txn"]["revision"] = json!(4);
    let mut next = lock(2);
    (next["lock"]["revision"], next["lock"]["returned"]) = (json!(4), json!(60));
    assert_verdicts(&[(&[contender(1), contender(2), lock(1), next, unlocks], None)]);
    let mut twin = lock(2);
    (twin["lock"]["created"], twin["lock"]["revision"]) = (json!(2), json!(2));
    assert_verdicts(&[
        (&in_a_transaction, Some("still existed at revision 3")),
        (
            &[contender(1), contender(2), lock(1), twin],
            Some("two keys acquired the lock with the same fencing token 2"),
        ),
    ]);
}

const SECOND: u64 = 1_000_000;

fn grant(ttl: i64) -> Value {
    op(0, "lease_grant", &json!({"ttl": ttl}), Some(json!({"revision": 1, "lease": 7, "ttl": ttl})))
}

fn renew(at: u64, ttl: Option<i64>) -> Value {
    let response = ttl.map(|ttl| json!({"revision": 1, "ttl": ttl}));
    op(at, "lease_keep_alive", &json!({"lease": 7}), response)
}

/// Wraps an operation in a transaction.
fn in_txn(mut line: Value) -> Value {
    line["request"] = json!({"txn": {"success": [line["request"]]}});
    if let Some(response) = line["outcome"].get("ok") {
        let revision = &response.get("put").unwrap_or(&response["range"])["revision"];
        let response = json!({"revision": revision, "succeeded": true, "responses": [response]});
        line["outcome"] = json!({"ok": {"txn": response}});
    }
    line
}

fn attach(at: u64) -> Value {
    op(at, "put", &json!({"key": "a", "value": "x", "lease": 7}), Some(json!({"revision": 2})))
}

#[test]
fn a_lease_that_was_overdue_is_not_excused_by_a_later_renewal() {
    let healthy = json!({"healthy": {"from": 0, "until": 200 * SECOND}});
    let (late, overdue) = (100 * SECOND, Some("it must expire by"));
    assert_verdicts(&[
        (&[grant(2), renew(late, Some(2)), healthy.clone()], overdue),
        (&[grant(2), attach(late), renew(late + 50, None), healthy.clone()], overdue),
        (&[grant(2), in_txn(attach(late)), healthy.clone()], overdue),
        (&[grant(2), renew(SECOND, None), attach(late), healthy.clone()], None),
        (&[grant(95), renew(late, Some(95)), healthy], None),
    ]);
}

#[test]
fn transactions_reveal_lease_expiry_like_other_requests() {
    let (missed, early) = (get(40, "a", 3, &[]), Some("must not expire before"));
    let mut rejected = in_txn(attach(20));
    rejected["outcome"] = json!({"refused": {"code": "NotFound", "message": "etcdserver: requested lease not found"}});
    assert_verdicts(&[
        (&[grant(60), in_txn(attach(20)), missed.clone()], early),
        (&[grant(60), attach(20), in_txn(missed)], early),
        (&[grant(60), rejected], early),
        (
            &[grant(1), renew(5 * SECOND, Some(0)), attach(6 * SECOND)],
            Some("had expired or been revoked"),
        ),
    ]);
}

#[test]
fn only_a_write_that_can_come_between_explains_a_key_that_is_gone() {
    let delete = |at, end| op(at, "delete_range", &json!({"key": "a", "range_end": end}), None);
    let with = |write| [grant(60), attach(20), get(40, "a", 3, &[]), write];
    let early = Some("must not expire before");
    assert_verdicts(&[
        (&with(put(60, "y", Some(4))), early),
        (&with(delete(51, "")), early),
        (&with(delete(50, "")), None),
        (&with(delete(15, "")), None),
        (&with(delete(15, "b")), None),
    ]);
}

#[test]
fn a_spurious_event_for_an_indeterminate_put_is_detected() {
    let (lost, seen) = (put(20, "x", None), watch(50, &key_value("x", 2, 2), None));
    let other = op(21, "put", &json!({"key": "b", "value": "y"}), None);
    let (first, second) = (put(5, "w", Some(2)), watch(50, &key_value("x", 2, 3), None));
    let mut twice = seen.clone();
    twice["messages"].as_array_mut().unwrap().push(second["messages"][1].clone());
    let mut leased = key_value("x", 2, 2);
    leased["lease"] = json!(7);
    assert_verdicts(&[
        (&[lost.clone(), other.clone(), seen, get(60, "a", 2, &[])], Some("found no such key")),
        (
            &[first, lost.clone(), other, second, get(60, "a", 3, &[key_value("w", 2, 2)])],
            Some("found mod revision 2 at revision 3"),
        ),
        (&[lost.clone(), twice.clone()], Some("already accounts for another revision")),
        (&[lost.clone(), put(22, "x", None), twice], None),
        (&[lost, watch(50, &leased, None)], Some("no matching put had been sent")),
    ]);
}

#[test]
fn a_watch_reports_no_future_revision_or_unrequested_cancellation() {
    let watch_with = |message: Value, end: Value| {
        let messages = json!([{"at": 1, "revision": 1, "created": true}, message]);
        json!({"watch": 1, "client": 0, "stream": 1, "invoked": 0, "request": {"key": "b"}, "messages": messages, "end": end})
    };
    let progress = |at| watch_with(json!({"at": at, "revision": 2}), json!("running"));
    let end = |request| {
        watch_with(
            json!({"at": 9, "revision": 1, "canceled": true}),
            json!({"canceled": {"asked": request}}),
        )
    };
    assert_verdicts(&[
        (&[put(20, "x", Some(2)), progress(19)], Some("sent later and returned revision 1")),
        (&[put(20, "x", Some(2)), progress(21)], None),
        (&[end(10)], Some("an unrequested cancellation")),
        (&[end(8)], None),
    ]);
}
