//! Locks, elections and `Grpc-Timeout` over the JSON gateway, compared with etcd.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::common::etcd::Etcd;
use crate::common::{Server, http_post, http_post_with, wait};
use crate::gateway_against_etcd::without_cluster_fields;

/// `a`, `a/1f` and `e` in base64.
const LOCK: &str = "YQ==";
const LOCK_KEY: &str = "YS8xZg==";
const ELECTION: &str = "ZQ==";

/// Reduces a response to its comparable parts. For an error, those are its code and message.
fn normalize((status, text): (u16, String)) -> (u16, Value) {
    let line = text.lines().next().unwrap_or_default();
    let value = without_cluster_fields(
        serde_json::from_str(line).unwrap_or_else(|_| panic!("no JSON: {text}")),
    );
    match value.get("code") {
        Some(code) => (status, json!([code, value["message"]])),
        None => (status, value),
    }
}

fn post(url: &str, path: &str, body: &Value) -> (u16, Value) {
    normalize(http_post(url, &format!("/v3/{path}"), &body.to_string()))
}

fn post_with_timeout(url: &str, timeout: &str, path: &str, body: &Value) -> (u16, Value) {
    let header = format!("Grpc-Timeout: {timeout}");
    normalize(http_post_with(url, &format!("/v3/{path}"), &header, &body.to_string()))
}

/// Waits until the range contains `wanted` keys.
fn wait_contenders(url: &str, first: &str, end: &str, wanted: &str) {
    let range = json!({ "key": first, "range_end": end, "count_only": true });
    wait("contenders", || {
        let (_, response) = post(url, "kv/range", &range);
        (response["count"].as_str().unwrap_or("0") == wanted).then_some(())
    });
}

/// Records a server's responses to every method of both services.
fn transcript(url: &str) -> Vec<(u16, Value)> {
    let mut lines = Vec::new();
    for lease in [31, 47] {
        post(url, "lease/grant", &json!({ "ID": lease, "TTL": 60 }));
    }
    let lock = |lease| json!({ "name": LOCK, "lease": lease });
    lines.push(post(url, "lock/lock", &lock(99)));
    lines.push(post(url, "lock/lock", &lock(31)));
    lines.push(post_with_timeout(url, "300m", "lock/lock", &lock(47)));
    wait_contenders(url, "YS8=", "YTA=", "1");
    lines.push(post(url, "lock/unlock", &json!({ "key": LOCK_KEY })));
    lines.push(post_with_timeout(url, "30S", "lock/lock", &lock(47)));

    let name = json!({ "name": ELECTION });
    lines.push(post(url, "election/leader", &name));
    let campaign = |lease, value| json!({ "name": ELECTION, "lease": lease, "value": value });
    let won = post(url, "election/campaign", &campaign(31, "eA=="));
    let leader = won.1["leader"].clone();
    lines.push(won);
    lines.push(post(url, "election/leader", &name));
    let proclaim = json!({ "leader": leader, "value": "eQ==" });
    lines.push(post(url, "election/proclaim", &proclaim));
    // This stream would never finish without a timeout.
    lines.push(post_with_timeout(url, "500m", "election/observe", &name));
    let next = thread::scope(|scope| {
        let waiter = scope.spawn(|| post(url, "election/campaign", &campaign(47, "eg==")));
        wait_contenders(url, "ZS8=", "ZTA=", "2");
        assert!(!waiter.is_finished(), "two lead");
        lines.push(post(url, "election/resign", &json!({ "leader": leader })));
        waiter.join().unwrap()
    });
    lines.push(next);
    lines
}

#[test]
fn gateway_lock_responses_match_etcd() {
    let mut server = Server::single();
    server.run();
    let ours = transcript(&server.client_url);
    assert_eq!(ours[1], (200, json!({ "header": { "revision": "2" }, "key": LOCK_KEY })));
    assert_eq!(ours[2], (504, json!([4, "context deadline exceeded"])));
    if let Some(etcd) = Etcd::start("gateway_lock_responses_match_etcd") {
        let mut theirs = transcript(&format!("http://{}", etcd.endpoint));
        // etcd uses a different code if its lock notices the deadline before its gateway does.
        if theirs[2] == (500, json!([2, "context deadline exceeded"])) {
            theirs[2] = ours[2].clone();
        }
        assert_eq!(ours, theirs);
    }
}

#[test]
fn stream_fails_at_its_deadline() {
    let mut server = Server::single();
    server.run();
    let begin = Instant::now();
    let watch = r#"{"create_request": {"key": "YQ=="}}"#;
    let header = "Grpc-Timeout: 700m";
    let (status, text) = http_post_with(&server.client_url, "/v3/watch", header, watch);
    assert!(begin.elapsed() >= Duration::from_millis(700), "{text}");
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let [created, end] = &lines[..] else { panic!("{text}") };
    assert_eq!((status, &created["result"]["created"]), (200, &json!(true)));
    assert_eq!(end["error"], json!({ "code": 4, "message": "context deadline exceeded" }));
}

#[test]
fn invalid_timeout_is_rejected() {
    let mut server = Server::single();
    server.run();
    let range = json!({ "key": LOCK });
    for invalid in ["soon", "5", "5s", "S"] {
        let (status, response) = post_with_timeout(&server.client_url, invalid, "kv/range", &range);
        assert_eq!((status, &response[0]), (400, &json!(3)), "{invalid}: {response}");
        let text = response[1].as_str().unwrap();
        assert!(text.starts_with(&format!("invalid grpc-timeout: {invalid}; ")), "{text}");
    }
    assert_eq!(post_with_timeout(&server.client_url, "99999999H", "kv/range", &range).0, 200);
}
