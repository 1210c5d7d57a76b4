//! etcd's log lines that start scripts and operators' tools wait for.

use std::os::unix::process::CommandExt;

use crate::common::cluster::started;
use crate::common::front::ProxyProcess;
use crate::common::terminal::Terminal;
use crate::common::tls::{LOCAL, QUORATE, TestCa, members, secure};
use crate::common::{Server, wait};

fn wait_for(server: &Server, line: &str) {
    wait(line, || server.log().contains(line).then_some(()));
}

#[test]
fn members_and_proxies_log_their_peers() {
    let mut servers = started(&[]);
    let sync = ["--endpoints-auto-sync-interval=100ms"];
    let proxy = ProxyProcess::start("grpc-proxy", &[&servers[0].client_url], &sync);
    wait("a new endpoint", || proxy.log().contains(&servers[1].client_url).then_some(()));
    servers[2].kill();
    servers[2].run();
    wait_for(&servers[2], "established TCP streaming connection with remote peer");
    wait_for(&servers[2], "published local member to cluster through raft");
    wait_for(&servers[2], "serving client traffic insecurely");
}

#[test]
fn a_rejected_connection_is_logged_on_both_sides() {
    let ca = TestCa::new("authority");
    ca.issue("member", &LOCAL);
    ca.issue("stranger", &LOCAL);
    let mut servers = members(2, &["--peer-cert-allowed-cn=member"]).into_iter();
    let [mut member, mut rejected] = ["member", "stranger"].map(|name| {
        let flags = ca.mtls_flags(name);
        flags.iter().fold(servers.next().unwrap(), |server, flag| server.with(flag))
    });
    member.start();
    rejected.start();
    wait_for(&member, "rejected connection on peer endpoint");
    wait_for(&member, "client certificate authentication failed");
    wait_for(&rejected, "remote error: tls: bad certificate");
    wait("a rejected client", || {
        ca.ctl(&QUORATE, &secure(&member.client_url), None, "get k --command-timeout=300ms");
        member.log().contains("rejected connection on client endpoint").then_some(())
    });
}

#[test]
fn flags_are_reported_in_etcds_words() {
    let flags = [
        "--log-format=json",
        "--snapshot-catchup-entries=1000",
        "--bootstrap-defrag-threshold-megabytes=1000",
        "--max-snapshots=10",
        "--v2-deprecation=gone",
    ];
    let mut server = flags.into_iter().fold(Server::single(), Server::with);
    server.run();
    for line in [
        r#""snapshot-count":10000,"snapshot-catchup-entries":1000"#,
        r#""v2-deprecation":"write-only""#,
        "Skipping defragmentation",
        "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8",
        "--v2-deprecation is deprecated and scheduled for removal in v3.8. The default value is",
    ] {
        assert!(server.log().contains(line), "{line}");
    }
    let (code, text) =
        Server::single().with("--listen-metrics-urls=https://127.0.0.1:1").run_expecting_failure();
    assert!(code == Some(1) && text.contains("must be provided for metrics secure url"), "{text}");
}

#[test]
fn a_terminal_gets_json_only_under_the_name_etcd() {
    // This member logs its configuration, and exits because it has no cluster to join.
    let server = Server::single().without("--log-format").with("--initial-cluster-state=existing");
    for (name, is_json) in [("/usr/bin/etcd", true), ("quorate", false)] {
        let (mut terminal, mut command) = (Terminal::new(), server.command());
        command.arg0(name);
        terminal.start(command).wait().unwrap();
        terminal.wait("member add prints\r\n");
        assert_eq!(terminal.screen.starts_with(r#"{"level":"#), is_json, "{}", terminal.screen);
    }
}
