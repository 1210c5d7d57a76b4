//! Regression counts for work that must not grow with unrelated state. They count allocations,
//! which do not depend on the machine's speed.

use std::ops::Range;

use crate::common::{Server, send_http};
use crate::stalled_clients::metric;
use crate::v2::{read_body, start_watch};

fn allocations(server: &Server, work: impl FnOnce()) -> f64 {
    let before = metric(server, "quorate_process_allocations_total");
    work();
    metric(server, "quorate_process_allocations_total") - before
}

fn put(server: &Server, key: &str, times: usize) {
    for _ in 0..times {
        let request = format!("PUT /v2/keys/{key}?value=1");
        let (status, text) = send_http(&server.client_url, &request, "", "").unwrap();
        assert!(matches!(status, 200 | 201), "{text}");
    }
}

#[test]
fn a_v2_put_ignores_unrelated_watchers() {
    let mut server = Server::single().with("--enable-v2");
    server.run();
    let alone = allocations(&server, || put(&server, "a", 100));
    let watch = |n| start_watch(&server, &format!("/v2/keys/b/{n}?wait=true&recursive=true")).0;
    let mut watchers = Vec::from_iter((0..200).map(watch));
    let watched = allocations(&server, || put(&server, "a", 100));
    assert!(watched < 2.0 * alone, "{watched} allocations, and {alone} without watchers");

    // The history no longer has the index at which the watchers began.
    put(&server, "a", 1000);
    put(&server, "b/0/c", 1);
    assert!(read_body(watchers.swap_remove(0)).contains(r#""key":"/b/0/c""#));
}

/// Adds users, each with a role of its own.
fn add_users(server: &Server, numbers: Range<usize>) {
    for n in numbers {
        for (path, body) in [
            ("user/add", format!(r#"{{"name":"u{n}","options":{{"no_password":true}}}}"#)),
            ("role/add", format!(r#"{{"name":"r{n}"}}"#)),
            ("user/grant", format!(r#"{{"user":"u{n}","role":"r{n}"}}"#)),
            ("role/grant", format!(r#"{{"name":"r{n}","perm":{{"key":"YQ=="}}}}"#)),
        ] {
            let (status, text) = server.post(&format!("/v3/auth/{path}"), &body);
            assert_eq!(status, 200, "{text}");
        }
    }
}

#[test]
fn an_auth_change_does_not_copy_the_other_users() {
    let mut server = Server::single();
    server.run();
    add_users(&server, 0..50);
    let few = allocations(&server, || add_users(&server, 50..70));
    add_users(&server, 70..700);
    let many = allocations(&server, || add_users(&server, 700..720));
    assert!(many < 1.5 * few, "{many} allocations beside 700 users, and {few} beside 50");
}
