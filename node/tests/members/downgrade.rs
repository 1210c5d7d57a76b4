//! The cluster version and downgrades, through `quorate ctl`, etcdctl and the HTTP endpoints.

use std::process::{Command, Stdio};

use crate::common::cluster::{assert_equal, started};
use crate::common::{Server, quorate, run_to_exit, wait};
use crate::membership::ctl;

const BEFORE: &str = r#"{"etcdserver":"3.6.14","etcdcluster":"3.6.0","storage":"3.6.0"}"#;
const DURING: &str = r#"{"etcdserver":"3.6.14","etcdcluster":"3.5.0","storage":"3.5.0"}"#;

/// Returns `quorate ctl`, and etcdctl if it supports `downgrade`, which 3.4 does not.
fn clients() -> Vec<Vec<&'static str>> {
    let mut help = Command::new("etcdctl");
    help.args(["downgrade", "validate", "--help"]).stdout(Stdio::null()).stderr(Stdio::null());
    let has_etcdctl = help.status().is_ok_and(|status| status.success());
    if !has_etcdctl {
        eprintln!("no etcdctl that can downgrade: only quorate ctl is tested");
    }
    let quorate = vec!["quorate", "ctl"];
    if has_etcdctl { vec![quorate, vec!["etcdctl"]] } else { vec![quorate] }
}

/// Runs a command with a client. Returns its code, and the last line that it printed.
fn run(client: &[&str], member: &Server, line: &str) -> (Option<i32>, String) {
    let mut command = match client {
        ["quorate", ..] => quorate(),
        [program, ..] => Command::new(program),
        [] => unreachable!("a client has a name"),
    };
    command.args(&client[1..]).arg(format!("--endpoints={}", member.client_url));
    let (code, text) = run_to_exit({
        command.args(line.split(' '));
        command
    });
    (code, text.lines().last().unwrap_or_default().to_owned())
}

/// Waits until every member's `/version` returns this body.
fn wait_for_version(members: &[Server], version: &str) {
    for member in members {
        wait(version, || (member.get("/version").1 == version).then_some(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn downgrade_lowers_the_cluster_version_until_canceled() {
    let mut members = started(&[]);
    wait_for_version(&members, BEFORE);
    for client in clients() {
        for (at, line, expected) in [
            (0, "downgrade validate 3.5", (0, "Downgrade validate success, cluster version 3.6")),
            (1, "downgrade cancel", (0, "Downgrade cancel success, cluster version 3.6")),
            (0, "downgrade enable 3.4", (1, "Error: etcdserver: invalid downgrade target version")),
            (
                2,
                "downgrade enable x",
                (1, "Error: etcdserver: wrong downgrade target version format"),
            ),
            (0, "downgrade enable", (128, "Error: TARGET_VERSION not provided")),
            (0, "downgrade validate 3.5 3.4", (128, "Error: too many arguments")),
            (
                1,
                "downgrade enable 3.5 -w table",
                (4, "Error: table not supported as output format"),
            ),
        ] {
            let result = run(&client, &members[at], line);
            assert_eq!(result, (Some(expected.0), expected.1.to_owned()), "{client:?} {line}");
        }
        // The last request took effect, although its output format is unsupported.
        wait_for_version(&members, DURING);
        let result = run(&client, &members[0], "downgrade validate 3.4");
        let busy = "Error: etcdserver: cluster has a downgrade job in progress";
        assert_eq!(result, (Some(1), busy.to_owned()), "{client:?}");
        let status = run(&client, &members[2], "endpoint status");
        assert!(status.1.contains(", 3.6.14, 3.5.0, "), "{status:?}");
        assert!(status.1.ends_with(", 3.5.0, true"), "{status:?}");
        let (_, metrics) = members[1].get("/metrics");
        assert!(metrics.contains("etcd_cluster_version{cluster_version=\"3.5\"} 1"));
        // The downgrade survives a restart, and members of the newer release keep running.
        members[1].stop("TERM");
        members[1].run();
        wait_for_version(&members, DURING);
        let (code, text) = run(&client, &members[1], "downgrade cancel -w json");
        assert_eq!(code, Some(0), "{text}");
        assert!(text.ends_with("\"version\":\"3.5\"}"), "{text}");
        wait_for_version(&members, BEFORE);
        let status = run(&client, &members[0], "endpoint status");
        assert!(status.1.ends_with(", , false"), "{status:?}");
    }
    ctl(&members, "put after it");
    assert_equal(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_downgrade_can_be_enabled_while_a_member_is_down() {
    let mut members = started(&[]);
    members[2].stop("TERM");
    members[0].stop("TERM");
    members[0].run();
    let client = ["quorate", "ctl"];
    let (code, text) = run(&client, &members[0], "downgrade enable 3.5");
    assert_eq!(code, Some(0), "{text}");
    members[2].run();
    wait_for_version(&members, DURING);
}
