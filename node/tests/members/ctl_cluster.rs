//! `quorate ctl` and `etcdctl` against three members: leadership transfer, and failover of watches
//! and leases.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use tonic::Status;

use crate::common::cluster::started;
use crate::common::ports::free_port;
use crate::common::session::Stream;
use crate::common::{Server, etcd, quorate, run_to_exit, wait};

/// Omits the scheme, with which etcdctl 3.4 would send an invalid HTTP/2 authority.
fn endpoint(server: &Server) -> &str {
    server.client_url.strip_prefix("http://").unwrap()
}

/// Builds a client command with these members as endpoints.
fn command(program: &[&str], servers: &[&Server], line: &str) -> Command {
    let endpoints: Vec<_> = servers.iter().copied().map(endpoint).collect();
    let mut command = Command::new(program[0]);
    command
        .args(&program[1..])
        .args(line.split(' '))
        .env("ETCDCTL_API", "3")
        .env("ETCDCTL_ENDPOINTS", endpoints.join(","))
        .stdin(Stdio::null());
    command
}

const QUORATE: [&str; 2] = [env!("CARGO_BIN_EXE_quorate"), "ctl"];

fn ctl(servers: &[&Server], line: &str) -> Output {
    command(&QUORATE, servers, line).output().unwrap()
}

/// Returns each member's index and ID, and whether it is the leader.
fn members(servers: &[Server]) -> Vec<(usize, String, bool)> {
    let statuses = servers.iter().enumerate().map(|(index, server)| {
        let output = ctl(&[server], "endpoint status");
        let line = String::from_utf8(output.stdout).unwrap();
        let cells: Vec<_> = line.trim_end().split(", ").collect();
        (index, cells[1].to_owned(), cells[8] == "true")
    });
    statuses.collect()
}

#[test]
fn move_leader_transfers_leadership_to_its_target() {
    let servers = started(&[]);
    let all: Vec<_> = servers.iter().collect();
    let mut programs = vec![QUORATE.to_vec()];
    if etcd::is_installed("move_leader_transfers_leadership_to_its_target, for etcdctl") {
        programs.push(vec!["etcdctl"]);
    }
    for program in programs {
        let before = wait("a leader", || {
            let members = members(&servers);
            members.iter().any(|member| member.2).then_some(members)
        });
        let (_, old, _) = before.iter().find(|member| member.2).unwrap();
        let (index, new, _) = before.iter().find(|member| !member.2).unwrap();
        // A follower cannot transfer leadership.
        let follower = &servers[*index];
        let rejected =
            command(&program, &[follower], &format!("move-leader {new}")).output().unwrap();
        let text = format!("Error: no leader endpoint given at [{}]\n", endpoint(follower));
        assert_eq!(rejected.status.code(), Some(128), "{rejected:?}");
        assert!(String::from_utf8_lossy(&rejected.stderr).ends_with(&text), "{rejected:?}");
        let moved = command(&program, &all, &format!("move-leader {new}")).output().unwrap();
        let text = format!("Leadership transferred from {old} to {new}\n");
        assert_eq!(String::from_utf8_lossy(&moved.stdout), text, "{moved:?}");
        wait("the new leader to say so", || members(&servers)[*index].2.then_some(()));
    }
}

fn start(servers: &[&Server], line: &str) -> Stream {
    let mut command = command(&QUORATE, servers, line);
    Stream::new(command.stdout(Stdio::piped()).spawn().unwrap(), line)
}

#[test]
fn watches_and_leases_outlive_the_member_that_served_them() {
    let mut servers = started(&[]);
    let all: Vec<_> = servers.iter().collect();
    let granted = String::from_utf8(ctl(&all, "lease grant 20").stdout).unwrap();
    let lease = granted.split(' ').nth(1).unwrap().to_owned();
    ctl(&all, &format!("put leased v --lease {lease}"));
    let mut watch = start(&all, "watch key --rev 1");
    let mut keeper = start(&all, &format!("lease keep-alive {lease}"));
    let alive = [format!("lease {lease} keepalived with TTL(20)\n")];
    assert_eq!(keeper.next_lines(1), alive);
    ctl(&all, "put key 0");
    assert_eq!(watch.next_lines(3), ["PUT\n", "key\n", "0\n"]);
    // Both streams use the first endpoint, and fail over to the next.
    for round in ["1", "2", "3"] {
        servers[0].kill();
        let others: Vec<_> = servers[1..].iter().collect();
        let put = || ctl(&others, &format!("put key {round}")).status.success().then_some(());
        wait("the others to take a put", put);
        // An unacknowledged put may have been applied, so there may be duplicates.
        assert_eq!(watch.next_lines(3).concat(), format!("PUT\nkey\n{round}\n"));
        servers[0].start();
        servers[0].wait_ready();
        servers.rotate_left(1);
    }
    assert_eq!(keeper.next_lines(1), alive);
    let all: Vec<_> = servers.iter().collect();
    let left = ctl(&all, "get leased --print-value-only");
    assert_eq!(String::from_utf8_lossy(&left.stdout), "v\n");
}

/// A member that loses its leader just after it has admitted a stream responds like this.
#[tokio::test]
async fn a_watch_is_retried_if_the_leader_is_lost_before_it_is_created() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut ctl = quorate();
    ctl.args(["ctl", "watch", "key", &format!("--endpoints={}", listener.local_addr().unwrap())]);
    let mut errors =
        [Status::unavailable("etcdserver: no leader"), Status::permission_denied("second stream")]
            .into_iter();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let mut connection = h2::server::handshake(socket).await.unwrap();
            while let Some(Ok((_, mut respond))) = connection.accept().await {
                let mut trailers = http::HeaderMap::new();
                errors.next().unwrap().add_header(&mut trailers).unwrap();
                let mut body = respond.send_response(http::Response::new(()), false).unwrap();
                body.send_trailers(trailers).unwrap();
            }
        }
    });
    let (_, output) = tokio::task::spawn_blocking(|| run_to_exit(ctl)).await.unwrap();
    assert!(output.contains("second stream"), "{output}");
}

/// Keep-alive pings alone would take 16 s to detect this.
#[test]
fn a_lease_outlives_a_member_that_falls_silent() {
    let mut servers = started(&[]);
    let follower = wait("a follower", || members(&servers).iter().position(|member| !member.2));
    servers.swap(0, follower);
    let all: Vec<_> = servers.iter().collect();
    let granted = String::from_utf8(ctl(&all, "lease grant 15").stdout).unwrap();
    let lease = granted.split(' ').nth(1).unwrap();
    let mut keeper = start(&all, &format!("lease keep-alive {lease}"));
    let alive = [format!("lease {lease} keepalived with TTL(15)\n")];
    assert_eq!(keeper.next_lines(1), alive);
    servers[0].signal("STOP");
    assert_eq!(keeper.next_lines(1), alive);
}

#[test]
fn unresponsive_or_leaderless_endpoint_is_skipped() {
    let mut healthy = Server::single();
    healthy.run();
    let mut others = started(&[]);
    others[1].signal("STOP");
    others[2].kill();
    assert!(ctl(&[&others[1], &healthy], "put a 1 --dial-timeout=500ms").status.success());
    wait("no leader", || others[0].get("/metrics").1.contains("has_leader 0").then_some(()));
    assert_eq!(ctl(&[&others[0], &healthy], "get a").stdout, b"a\n1\n");
    let alone = ctl(&[&others[0], &healthy], "get a --consistency=s");
    assert_eq!((alone.status.code(), alone.stdout), (Some(0), Vec::new()), "this needs no leader");
}

#[test]
fn streams_skip_a_member_that_is_not_ready() {
    let (mut healthy, mut not_ready) = (Server::single(), Server::cluster(3).remove(0));
    not_ready.start();
    healthy.run();
    wait("its port", || not_ready.try_get("/livez").ok());
    ctl(&[&healthy], "put key 0");
    let granted = String::from_utf8(ctl(&[&healthy], "lease grant 60").stdout).unwrap();
    let lease = granted.split(' ').nth(1).unwrap();
    let all = [&not_ready, &not_ready, &healthy];
    let mut watch = start(&all, "watch key --rev 1 --dial-timeout=500ms");
    let mut keeper = start(&all, &format!("lease keep-alive {lease} --dial-timeout=500ms"));
    assert_eq!(watch.next_lines(3), ["PUT\n", "key\n", "0\n"]);
    assert_eq!(keeper.next_lines(1), [format!("lease {lease} keepalived with TTL(60)\n")]);
}

/// The holder must not spend a second TTL trying to revoke its expired lease.
#[test]
fn disconnected_lock_holder_exits_when_its_lease_expires() {
    let mut server = Server::single();
    server.run();
    let mut command = command(&QUORATE, &[&server], "lock a --ttl 6");
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut holder = Stream::new(command.spawn().unwrap(), "lock");
    holder.next_lines(1);
    server.kill();
    let begin = Instant::now();
    assert_eq!(holder.wait_for_exit().0, Some(1));
    assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
}

#[test]
fn a_command_without_a_time_limit_names_an_endpoint_that_it_cannot_reach() {
    let mut command = quorate();
    command.args(["ctl", &format!("--endpoints=127.0.0.1:{}", free_port()), "watch", "a"]);
    let mut child = command.stderr(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(child.stderr.take().unwrap()).lines().next().unwrap().unwrap();
    child.kill().and_then(|()| child.wait()).unwrap();
    assert!(line.contains("cannot connect to 127.0.0.1:"), "{line}");
}

#[test]
fn a_full_stderr_changes_no_exit_code() {
    let mut command = quorate();
    command.args(["ctl", "get"]).stderr(File::create("/dev/full").unwrap());
    assert_eq!(command.status().unwrap().code(), Some(128));
}

#[test]
fn an_interrupted_backup_leaves_no_file() {
    let (directory, silent) =
        (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let mut command = quorate();
    command.args(["ctl", &format!("--endpoints={}", silent.local_addr().unwrap())]);
    command.args(["snapshot", "save", "file"]).current_dir(&directory);
    let mut saving =
        Stream::new(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap(), "save");
    // Its signal handlers are installed by the time it sends anything.
    let (mut connection, _) = silent.accept().unwrap();
    connection.read_exact(&mut [0]).unwrap();
    saving.signal("TERM");
    assert_eq!(
        (saving.wait_for_exit().0, directory.path().read_dir().unwrap().count()),
        (Some(143), 0)
    );
}

#[test]
fn timeout_reports_each_unreachable_endpoint() {
    let [one, other] = [free_port(), free_port()].map(|port| format!("127.0.0.1:{port}"));
    let mut command = quorate();
    let endpoints = format!("--endpoints={one},{other}");
    command.args(["ctl", &endpoints, "--command-timeout=500ms", "get", "a"]);
    let (code, text) = run_to_exit(command);
    assert_eq!((code, text.lines().last()), (Some(1), Some("Error: context deadline exceeded")));
    for endpoint in [one, other] {
        let rejected = format!("cannot connect to {endpoint}: Connection refused");
        assert_eq!(text.matches(&rejected).count(), 1, "{text}");
    }
}

#[test]
fn a_name_selects_a_member_and_appears_in_warnings() {
    let mut first = Server::single();
    first.run();
    let run = |line: &str| run_to_exit(command(&QUORATE, &[&first], line));
    // This name is also a valid ID.
    let mut second = Server::joining("b", |url| {
        assert_eq!(run(&format!("member add b --learner --peer-urls={url}")).0, Some(0));
        format!("m0={},b={url}", first.peer_url)
    });
    second.run();
    wait("the promotion", || (run("member promote b").0 == Some(0)).then_some(()));
    assert_eq!(run(&format!("member update b --peer-urls={}", second.peer_url)).0, Some(0));
    assert_eq!(run("member remove nobody").0, Some(128));
    assert_eq!(run("move-leader b").0, Some(0));
    first.kill();
    let is_named = |line: &str| line.contains("WARN") && line.contains("name=\"m0\"");
    wait("a warning", || second.log().lines().any(is_named).then_some(()));
    first.run();
    wait("the removal", || ctl(&[&second], "member remove m0").status.success().then_some(()));
    assert!(first.wait_for_exit().success());
}

#[test]
fn without_a_quorum_endpoints_are_listed_and_timeouts_point_to_status() {
    let mut servers = started(&[]);
    assert!(ctl(&[&servers[0]], "put k v").status.success());
    servers[1..].iter_mut().for_each(Server::kill);
    for line in ["endpoint status --cluster", "endpoint health --cluster", "put k v"] {
        let output = ctl(&[&servers[0]], &format!("{line} --command-timeout=2s"));
        let [out, errors] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        assert_eq!(output.status.code(), Some(if line.contains("status") { 7 } else { 1 }));
        assert_eq!(errors.matches("`quorate ctl status`").count(), 1, "{errors}");
        assert_eq!(out.contains(endpoint(&servers[0])), line.contains("status"), "{out}");
        assert_eq!(errors.contains(endpoint(&servers[2])), line.contains("--cluster"), "{errors}");
    }
}

#[test]
fn a_command_that_reaches_only_some_endpoints_is_partial() {
    let mut server = Server::single();
    server.run();
    // A URL that is rejected fails without a timeout.
    let (good, bad) = (server.client_url.as_str(), "ftp://127.0.0.1:1");
    for line in ["endpoint status", "endpoint hashkv", "defrag"] {
        let code = |endpoints: &[&str]| {
            let mut command = quorate();
            command.args(["ctl", "--command-timeout=30s", "--endpoints", &endpoints.join(",")]);
            command.args(line.split(' '));
            run_to_exit(command).0.unwrap()
        };
        assert_eq!([code(&[good]), code(&[good, bad])], [0, 7], "{line}");
        assert!(![0, 7].contains(&code(&[bad])), "{line}");
    }
}
