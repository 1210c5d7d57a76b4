//! `ctl status` and `/debug/vars` on real members.

use std::net::TcpStream;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, SystemTime};

use rustix::fs::{CWD, RenameFlags};
use serde_json::{Value, json};

use crate::archive::wait_for_log;
use crate::common::cluster::{leader, put_with_retry, start_all, started};
use crate::common::etcd::{can_run, is_installed};
use crate::common::proxy::Proxy;
use crate::common::tls::{self, LOCAL, QUORATE, TestCa};
use crate::common::{Server, quorate, run_to_exit, wait, wait_within, watch};

fn ctl(member: &Server, line: &str) -> Command {
    let mut command = quorate();
    command.args(["ctl", "--endpoints", &member.client_url]).args(line.split(' '));
    command
}

/// Repeats a command until it has this exit code and prints `expected`. Returns its output.
#[track_caller]
fn wait_for(command: impl Fn() -> Command, code: i32, expected: &str) -> String {
    wait_within(Duration::from_secs(90), expected, || {
        std::thread::sleep(Duration::from_millis(200));
        let (exit, text) = run_to_exit(command());
        println!("{exit:?} {text}");
        (exit == Some(code) && text.contains(expected)).then_some(text)
    })
}

pub(crate) fn wait_for_status(member: &Server, code: i32, expected: &str) -> String {
    wait_for(|| ctl(member, "status"), code, expected)
}

#[test]
fn one_member_reports_a_healthy_a_degraded_and_a_lost_cluster() {
    let mut members = Server::cluster(3);
    wait_for_status(&members[0], 9, "unknown: no member has responded");
    members[0].start();
    wait_for_status(&members[0], 9, "m2 is unreachable from m0 (no contact so far)");
    members[1..].iter_mut().for_each(Server::start);
    let text = wait_for_status(&members[0], 0, "QUOTA USED");
    assert!(text.starts_with("The cluster serves writes, and tolerates 1 more failure.\n"));
    let status = wait("all columns", || {
        let text = wait_for(|| ctl(&members[0], "status -w json"), 0, "healthy");
        (!text.contains("null")).then(|| serde_json::from_str::<Value>(&text).unwrap())
    });
    assert_eq!(status["members"][2]["release"], env!("CARGO_PKG_VERSION"));
    assert_eq!((&status["problems"], &status["failure_tolerance"]), (&json!([]), &json!(1)));

    members[2].signal("STOP");
    let text = wait_for_status(&members[0], 8, "m2 is unreachable from m0 and m1 (last contact");
    assert!(text.contains("tolerates 0 more failures"), "{text}");
    members[1].kill();
    let text = wait_for_status(&members[0], 9, "only 1 of 3 voters");
    assert!(text.starts_with("m0 cannot serve writes without a leader or a quorum. "), "{text}");
    assert!(text.contains("is unknown") && text.contains("m1 is unreachable from m0 "), "{text}");

    members[0].stop("TERM");
    members[0].start();
    wait_for_status(&members[0], 9, "m1 is unreachable from m0 (no contact so far)");
    let endpoints = || ctl(&members[0], "endpoint status --cluster --command-timeout 2s");
    wait_for(endpoints, 7, &members[1].client_url);
}

#[test]
fn the_status_is_that_at_the_end_of_the_wait_for_hung_endpoints() {
    let members = started(&[]);
    wait_for_status(&members[0], 0, "tolerates 1 more failure");
    members[1..].iter().for_each(|member| member.signal("STOP"));
    let endpoints = Vec::from_iter(members.iter().map(|member| &member.client_url[..])).join(",");
    let mut status = quorate();
    status.args(["ctl", "status", "--command-timeout=10s", "--endpoints", &endpoints]);
    let (code, text) = run_to_exit(status);
    assert!(code == Some(9) && text.contains("m1 is unreachable from m0"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_with_a_hung_disk_closes_its_streams_and_recovers() {
    if !can_run("a_follower_with_a_hung_disk_closes_its_streams_and_recovers", &[["strace", "-V"]])
    {
        return;
    }
    // Only fsyncs of the path `hung` block, until strace is killed. A rename starts the fault.
    let mut members = Server::cluster(3);
    start_all(&mut members);
    members[2].stop("TERM");
    let (wal, hung) = (members[2].data.join("member/wal"), members[2].data.join("hung"));
    let segments = std::fs::read_dir(&wal).unwrap().map(|it| hung.join(it.unwrap().file_name()));
    let paths = Vec::from_iter(segments.map(|path| format!("-P{}", path.display())));
    let mut strace = vec!["strace", "-Dfqq", "-o/dev/null", "-etrace=fdatasync"];
    strace.push("-einject=fdatasync:delay_enter=600s");
    strace.extend(paths.iter().map(String::as_str));
    crate::bad_disks::start_in(&mut members[2], &strace);
    let (healthy, follower) = (&members[0], &members[2]);
    wait("the restart", || follower.try_get("/readyz").ok().filter(|(code, _)| *code == 200));
    let mut required = watch::Stream::open_with(&follower.client_url, true).await.unwrap();
    let mut patient = watch::Stream::open(&follower.client_url).await;
    required.watch(watch::one("key")).await;
    patient.watch(watch::one("key")).await;

    // In one step, so that the member's directory is never missing.
    std::os::unix::fs::symlink(&hung, &hung).unwrap();
    rustix::fs::renameat_with(CWD, &wal, CWD, &hung, RenameFlags::EXCHANGE).unwrap();
    put_with_retry(&healthy.client().await, "key", "1").await;
    wait_for_status(follower, 8, "m2 has a hung disk");
    wait("a warning", || follower.log().contains("hung disk").then_some(()));
    assert_eq!(required.next().await.unwrap_err().message(), "etcdserver: no leader");
    assert!(follower.get("/readyz").1.contains("the disk makes no progress"));
    assert_eq!(follower.get("/livez").0, 200);

    let vars = members[leader(&members).await].get("/debug/vars").1;
    let raft = &serde_json::from_str::<Value>(&vars).unwrap()["raft.status"];
    let progress = raft["progress"].as_object().unwrap();
    let lagging = progress.values().filter(|it| it["match"].as_u64() < raft["commit"].as_u64());
    assert_eq!(
        (raft["raftState"].as_str(), progress.len(), lagging.count()),
        (Some("StateLeader"), 3, 1)
    );

    let status =
        std::fs::read_to_string(format!("/proc/{}/status", follower.pid().as_raw_nonzero()))
            .unwrap();
    let tracer = status.lines().find_map(|line| line.strip_prefix("TracerPid:\t")?.parse().ok());
    let tracer = rustix::process::Pid::from_raw(tracer.unwrap()).unwrap();
    rustix::process::kill_process(tracer, rustix::process::Signal::KILL).unwrap();
    assert_eq!(patient.events(1).await[0].kv.as_ref().unwrap().value, "1");
    wait("readiness", || (follower.get("/readyz").0 == 200).then_some(()));
    let mut reopened = watch::Stream::open_with(&follower.client_url, true).await.unwrap();
    assert!(reopened.watch(watch::one("key")).await.created);
}

#[test]
fn authentication_hides_only_the_urls_and_no_password_leaves_the_endpoints() {
    static SEEN: Mutex<Vec<u8>> = Mutex::new(Vec::new());
    let mut members = Server::cluster(3);
    let address = members[1].client_url.trim_start_matches("http://").to_owned();
    let proxy = Proxy::filtering(address, |bytes| SEEN.lock().unwrap().extend_from_slice(bytes));
    let advertised = format!("--advertise-client-urls=http://{}", proxy.address);
    let members =
        [members.remove(0).with("--bcrypt-cost=4"), members.remove(0).with_instead(&advertised)];
    let mut members = members.map(|it| it.with("--bootstrap-with-quorum"));
    start_all(&mut members);
    for line in ["user add root:hunter2", "auth enable"] {
        assert_eq!(run_to_exit(ctl(&members[0], line)).0, Some(0));
    }
    wait_for_status(&members[0], 8, "is unreachable from m0 and m1");
    assert!(
        SEEN.lock().unwrap().is_empty() && !members[0].get("/ui/status").1.contains("127.0.0.1")
    );

    let as_root = |member: &Server| ctl(member, "status --user root:hunter2 --command-timeout 4s");
    wait_for(|| as_root(&members[0]), 8, "tolerates 0");
    let seen = String::from_utf8_lossy(&SEEN.lock().unwrap()).into_owned();
    assert!(!seen.is_empty() && !seen.contains("hunter2") && !seen.contains("http://"));
    members[1].kill();
    wait_for(|| as_root(&members[0]), 9, "m1 is unreachable from m0");
}

#[test]
fn an_expiring_certificate_is_reported_until_it_is_replaced() {
    let (ca, mut params) = (TestCa::new("ca"), tls::params("member", &LOCAL));
    params.not_after = (SystemTime::now() + Duration::from_secs(84 * 3600)).into();
    ca.issue_as("member", params);
    let mut member =
        tls::members(1, &ca.mtls_flags("member").each_ref().map(String::as_str)).remove(0);
    member.start();
    let status =
        |certificate| ca.command(&QUORATE, &tls::secure(&member.client_url), certificate, "status");
    wait_for(|| status(Some("member")), 8, "client port that expires in 3 days");
    wait_for(|| status(None), 9, "no member has responded");
    ca.issue("member", &LOCAL);
    wait_for(|| status(Some("member")), 0, "tolerates 0");

    ca.issue("client", &LOCAL);
    std::fs::copy(ca.path("client.crt"), ca.path("member.crt")).unwrap();
    wait_for(|| status(Some("client")), 8, "cannot load a changed certificate");
    ca.issue("member", &LOCAL);
    wait_for(|| status(Some("client")), 0, "tolerates 0");
}

#[test]
fn a_peer_with_another_token_is_named() {
    let mut members = Server::cluster(3);
    let other = members.pop().unwrap().with_instead("--initial-cluster-token=typo");
    members.push(other);
    members.iter_mut().for_each(Server::start);
    wait_for_status(&members[0], 9, "the peer URL of m2 leads to a member with another cluster ID");
    wait_for_status(&members[2], 9, "the peer URL of m0 leads to a member with another cluster ID");
}

#[test]
fn a_peer_with_a_certificate_of_another_ca_is_named() {
    let cas = [TestCa::new("ours"), TestCa::new("other")];
    let flags = cas.each_ref().map(|ca| {
        ca.issue("member", &LOCAL);
        ca.mtls_flags("member")
    });
    let mut members = tls::members(3, &flags[0].each_ref().map(String::as_str));
    let other = flags[1].iter().fold(members.pop().unwrap(), |it, flag| it.with_instead(flag));
    members.push(other);
    members.iter_mut().for_each(Server::start);
    let url = tls::secure(&members[0].client_url);
    let status = || cas[0].command(&QUORATE, &url, Some("member"), "status");
    wait_for(status, 9, "the peer URL of m2 fails the TLS handshake");
}

#[test]
fn a_reloaded_certificate_that_peers_reject_is_reported_before_any_restart() {
    let (ours, other) = (TestCa::new("ours"), TestCa::new("other"));
    let flags = ["member", "renewed"].map(|name| {
        ours.issue(name, &LOCAL);
        ours.mtls_flags(name)
    });
    let mut members = tls::members(3, &flags[0].each_ref().map(String::as_str));
    let last = flags[1].iter().fold(members.pop().unwrap(), |it, flag| it.with_instead(flag));
    members.push(last);
    members.iter_mut().for_each(Server::start);
    let url = tls::secure(&members[0].client_url);
    let status = |line: &str| ours.command(&QUORATE, &url, Some("member"), line);
    wait_for(|| status("status"), 0, "tolerates 1");

    other.issue("renewed", &LOCAL);
    for file in ["renewed.crt", "renewed.key"] {
        std::fs::copy(other.path(file), ours.path(file)).unwrap();
    }
    let text = wait_for(|| status("status"), 8, "new TLS handshakes from m0 to m2 fail");
    assert!(text.contains("tolerates 1") && !text.contains("m0 to m1"), "{text}");
    wait_for(|| status("status -w json"), 8, r#""cause":"tls""#);
    let both = format!("status --endpoints {}", tls::secure(&members[2].client_url));
    wait_for(|| status(&both), 8, "but not with another endpoint");
    ours.issue("renewed", &LOCAL);
    wait_for(|| status("status"), 0, "tolerates 1");
}

#[test]
fn repeated_crashes_are_reported_until_a_graceful_restart() {
    let mut member = Server::single();
    member.run();
    for (code, expected) in [(0, "(1 crash)"), (8, "has crashed 2 times within an hour")] {
        member.kill();
        member.run();
        wait_for_status(&member, code, expected);
    }
    member.stop("TERM");
    member.run();
    assert!(!wait_for_status(&member, 0, "UPTIME").contains("crash"));
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_elections_are_reported_but_leadership_transfers_are_not() {
    let mut members = Server::cluster(3);
    start_all(&mut members);
    for index in [0, 1, 2].repeat(2) {
        members[index].stop("TERM");
        members[index].run();
    }
    wait_for_status(&members[0], 0, "tolerates 1");
    for _ in 0..4 {
        let paused = leader(&members).await;
        members[paused].signal("STOP");
        put_with_retry(&members[(paused + 1) % 3].client().await, "key", "value").await;
        members[paused].signal("CONT");
        put_with_retry(&members[paused].client().await, "key", "value").await;
    }
    wait_for_status(&members[0], 8, "Leadership is unstable");
}

#[test]
fn a_wrong_peer_url_is_reported_before_any_restart() {
    let mut members = Server::cluster(2);
    start_all(&mut members);
    let status = wait_for(|| ctl(&members[0], "status -w json"), 0, "healthy");
    let id = serde_json::from_str::<Value>(&status).unwrap()["members"][1]["id"].clone();
    let update = |url: &str| format!("member update {} --peer-urls {url}", id.as_str().unwrap());
    wait_for(|| ctl(&members[0], &update(&Server::single().peer_url)), 0, "updated");
    wait_for_status(&members[0], 8, "m0 cannot dial m1");
    wait_for(|| ctl(&members[0], &update(&members[1].peer_url)), 0, "updated");
    wait_for_status(&members[0], 0, "tolerates 0");
}

#[test]
fn rejected_clients_are_reported() {
    let mut member = Server::single().with_file_limit(128);
    member.run();
    let address = member.client_url.strip_prefix("http://").unwrap();
    let connections = Vec::from_iter((0..128).map(|_| TcpStream::connect(address).unwrap()));
    wait_for_log(&member, "rejecting new connections");
    drop(connections);
    wait_for_status(&member, 8, "rejects new clients");
}

#[test]
fn separate_clusters_with_equal_ids_are_not_healthy() {
    // Both advertise one peer URL, as with the default flags on two machines.
    let (first, second) = (Server::single(), Server::single());
    let second = second.with_instead(&format!("--initial-advertise-peer-urls={}", first.peer_url));
    let second = second.without("--initial-cluster").without("--initial-cluster-token");
    let first = first.without("--initial-cluster").without("--initial-cluster-token");
    let mut members = [first, second];
    start_all(&mut members);
    let both = format!("status --endpoints {}", members[1].client_url);
    wait_for(|| ctl(&members[0], &both), 9, "separate clusters with the same ID");
}

#[test]
fn a_lagging_backup_is_reported_without_its_url_and_other_clusters_are_rejected() {
    let mut members = [Server::single().with("--backup-url=/dev/null/secret"), Server::single()];
    start_all(&mut members);
    let text = wait_for_status(&members[0], 8, "has a backup that is lagging by");
    assert!(!text.contains("secret"), "{text}");
    let both = format!("status --endpoints {}", members[1].client_url);
    wait_for(|| ctl(&members[0], &both), 128, "belong to different clusters");
}

#[test]
fn etcd_shows_what_its_api_offers() {
    if !is_installed("etcd_shows_what_its_api_offers") {
        return;
    }
    let mut members = Vec::from_iter(Server::cluster(3).into_iter().map(Server::into_etcd));
    members.iter_mut().for_each(Server::start);
    let text = wait_for_status(&members[0], 0, "tolerates 1");
    assert_eq!([text.matches("etcd API 3.").count(), text.matches("follower").count()], [3, 2]);
    assert!(text.contains("do not report disk or link problems"), "{text}");
    members[2].kill();
    wait_for_status(&members[0], 8, "The state of m2 is unknown");
    // If m2 was the leader, the first proposal is lost.
    let alarm = r#"{"action":"ACTIVATE","alarm":"NOSPACE"}"#;
    wait("the alarm", || (members[0].post("/v3/maintenance/alarm", alarm).0 == 200).then_some(()));
    wait_for_status(&members[0], 9, "the NOSPACE alarm is active");
}

#[test]
fn an_added_member_that_waits_to_join_is_not_unreachable() {
    let mut member = Server::single();
    member.run();
    let mut added = Server::joining("new", |peer| {
        let (_, text) = run_to_exit(ctl(&member, &format!("member add new --peer-urls={peer}")));
        assert!(text.contains("does not vote until it has started and caught up"), "{text}");
        // It looks for the cluster at a wrong URL.
        format!("new={peer},old={}", Server::single().peer_url)
    });
    wait_for_status(&member, 8, "is unreachable");
    added.start();
    let text = wait_for_status(&member, 8, "is running, but waits to join");
    assert!(!text.contains("unreachable"), "{text}");
    let both = format!("status --endpoints {}", added.client_url);
    wait_for(|| ctl(&member, &both), 8, "has not joined a cluster yet");
    wait_for_status(&added, 9, "a new member cannot serve writes.");
    added.signal("STOP");
    wait_for_status(&member, 8, "is unreachable");
}

#[test]
fn a_member_that_waits_for_a_quorum_blames_no_running_member() {
    let mut members = Server::cluster(2);
    start_all(&mut members);
    let mut added = Server::joining("new", |peer| {
        let add = format!("member add new --learner --peer-urls={peer}");
        wait_for(|| ctl(&members[0], &add), 0, "added as learner");
        format!("new={peer},m0={},m1={}", members[0].peer_url, members[1].peer_url)
    });
    members[1].kill();
    added.start();
    let text = wait_for_status(&added, 9, "waiting for a quorum before it joins");
    assert!(!text.contains("m0 is unreachable"), "{text}");
}
