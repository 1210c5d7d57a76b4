//! Log warnings about slow requests. With a threshold of 0, every request is slow.

use std::time::Instant;

use quorate_core::api::etcdserverpb::RangeRequest;

use crate::common::{SOON, Server, wait};

const APPLY: &str = "apply request took too long";
const REQUEST: &str = "request stats";

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_request_is_logged_with_timings_but_without_its_value() {
    let mut server = Server::single()
        .with("--warning-apply-duration=0s")
        .with("--experimental-warning-unary-request-duration=1ns");
    server.run();
    let client = server.client().await;
    let range = RangeRequest { key: "name".into(), ..Default::default() };
    for parts in [
        &[APPLY, "KV/Put", "name", "value_size:8", "took=", "expected-duration=0ns"][..],
        &[APPLY, "read-only range ", "name", "range_response_count:1", "store="],
        &[
            REQUEST,
            "/etcdserverpb.KV/Put",
            "name",
            "start time=",
            "request size=16",
            "remote=127.0.0.1:",
            "consensus=",
        ],
    ] {
        // Each kind of warning is limited to 10 lines per second, which other requests may have
        // used.
        let begin = Instant::now();
        while !server.log().lines().any(|line| parts.iter().all(|part| line.contains(part))) {
            assert!(begin.elapsed() < SOON, "no line with {parts:?}");
            client.put("name", "a secret").await.unwrap();
            client.range(range.clone()).await.unwrap();
        }
    }
    assert!(!server.log().contains("secret"));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_request_warnings_are_rate_limited_and_counted() {
    let mut server = Server::single().with("--warning-unary-request-duration=1ns");
    server.run();
    let client = server.client().await;
    for _ in 0..300 {
        client.put("k", "").await.unwrap();
    }
    let logged = || {
        let log = server.log();
        let lines = log.lines().filter(|line| line.contains(REQUEST));
        let suppressed = |line: &str| {
            let (_, number) = line.split_once("lines-left-out=").unwrap();
            number.split(' ').next().unwrap().parse::<usize>().unwrap()
        };
        let all: Vec<usize> = lines.map(suppressed).collect();
        (all.len(), all.iter().sum::<usize>())
    };
    let mut puts = 300;
    wait("a line that counts the others", || {
        tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(client.put("k", "")).unwrap();
        });
        puts += 1;
        (logged().1 > 0).then_some(())
    });
    let (lines, suppressed) = logged();
    assert!(lines < puts / 2 && lines + suppressed <= puts, "{lines} and {suppressed} of {puts}");
}

#[test]
fn a_flag_conflicts_with_its_experimental_alias() {
    let server = Server::single()
        .with("--warning-apply-duration=1s")
        .with("--experimental-warning-apply-duration=1s");
    let (code, text) = server.run_expecting_failure();
    assert_eq!(code, Some(1));
    assert!(text.contains("cannot set --experimental-warning-apply-duration and"), "{text}");
}
