//! The mixed load of `quorate bench fleet`.

use std::thread;

use crate::common::cluster::started;
use crate::common::{Server, quorate, run_to_exit, wait};
use crate::stalled_clients::metric;

fn fleet(member: &Server, args: &[&str], expected_code: i32) -> String {
    let mut bench = quorate();
    bench.args(["bench", "fleet", "--endpoints", &member.client_url]).args(args);
    let (code, output) = run_to_exit(bench);
    assert_eq!(code, Some(expected_code), "{output}");
    output
}

#[test]
fn fleet_sends_every_heartbeat_once_the_store_is_filled() {
    let mut member = Server::single();
    member.run();
    assert!(fleet(&member, &[], 1).contains("--fill"));
    fleet(&member, &["--fill", "--nodes=7", "--objects=150"], 0);
    assert_eq!(member.post("/v3/kv/compaction", r#"{"revision":3}"#).0, 200);
    let output = fleet(&member, &["--rate=3", "--seconds=10"], 0);
    assert!(output.contains("writes 30 ") && output.contains("lists 10 "), "{output}");
    assert!(
        fleet(&member, &["--endpoints=https://localhost:1"], 2).contains("does not support TLS")
    );
}

#[test]
fn fleet_retries_the_heartbeats_that_time_out() {
    let members = started(&[]);
    fleet(&members[0], &["--fill", "--nodes=7", "--objects=1"], 0);
    let has_count = |name, least| (metric(&members[0], name) >= least).then_some(());
    thread::scope(|scope| {
        let load = scope.spawn(|| fleet(&members[0], &["--rate=7", "--seconds=8"], 0));
        wait("a heartbeat", || has_count("etcd_debugging_mvcc_current_revision", 3.0));
        members[1..].iter().for_each(|member| member.signal("STOP"));
        wait("a timeout", || has_count("etcd_server_proposals_failed_total", 1.0));
        members[1..].iter().for_each(|member| member.signal("CONT"));
        assert!(load.join().unwrap().contains("writes 56 "));
    });
}
