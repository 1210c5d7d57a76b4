//! A log output that nobody reads delays only the requests that must be logged.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::process::Command;
use std::sync::mpsc;
use std::time::Duration;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use rustix::fs::OFlags;
use tokio::time::timeout;

use crate::common::{SOON, Server, quorate, wait};
use crate::stalled_clients::metric;

const DROPPED: &str = "quorate_log_lines_dropped_total";

/// Creates a FIFO beside the member's data, and returns its path.
fn fifo(member: &Server) -> String {
    let path = member.data.with_file_name("fifo").display().to_string();
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    path
}

/// Starts `command` with a full pipe as its stdout and stderr. The pipe closes with the result.
fn start_blocked(member: &mut Server, command: &Command) -> File {
    let (path, flags) = (fifo(member), OFlags::NONBLOCK.bits().cast_signed());
    let mut pipe = File::options().read(true).write(true).custom_flags(flags).open(&path).unwrap();
    while pipe.write(b"\n").is_ok() {}
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" >"$0" 2>&1"#, &path]);
    member.start_with(shell.arg(command.get_program()).args(command.get_args()));
    pipe
}

/// Starts a member that logs to stderr, and to a FIFO that has no reader. The returned function
/// starts reading it.
fn start_unread(flag: &str) -> (Server, impl FnOnce() -> mpsc::Receiver<String>) {
    let member = Server::single().with(flag);
    let path = fifo(&member);
    let mut member = member.with(&format!("--log-outputs={path},stderr"));
    member.run();
    let read = || {
        let ((sender, lines), pipe) = (mpsc::channel(), BufReader::new(File::open(path).unwrap()));
        std::thread::spawn(move || pipe.lines().try_for_each(|line| sender.send(line.unwrap())));
        lines
    };
    (member, read)
}

/// Returns a write whose line has about 30 kB.
fn verbose_txn() -> TxnRequest {
    let put = |n| PutRequest { key: format!("{n:0500}").into(), ..Default::default() };
    let success = (0..60).map(|n| RequestOp { request: Some(Op::RequestPut(put(n))) }).collect();
    TxnRequest { success, ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_with_full_pipes_serves_and_stops_with_a_request_waiting() {
    let member = Server::single().with("--log-requests=writes");
    let file = member.data.with_file_name("other.log");
    let mut member = member.with(&format!("--log-outputs=stdout,stderr,{}", file.display()));
    let command = member.command();
    let _pipe = start_blocked(&mut member, &command);
    let logged = |text| fs::read_to_string(&file).ok()?.contains(text).then_some(());
    wait("readiness", || logged("ready to serve"));
    let (writer, reader) = (member.client().await, member.client().await);
    let put = tokio::spawn(async move { writer.put("k", "v").await });
    wait("the put", || logged("KV/Put"));
    reader.get("k").await.unwrap();
    crate::ctl_status::wait_for_status(&member, 9, "has a log output that has been blocked");
    member.signal("TERM");
    assert!(member.wait_for_exit().success() && logged("stopping after SIGTERM").is_some());
    put.await.unwrap().unwrap_err();
}

#[test]
fn a_fatal_error_exits_despite_a_full_pipe() {
    let mut member = Server::single().with("--initial-cluster-state=existing");
    let command = member.command();
    let _pipe = start_blocked(&mut member, &command);
    assert_eq!(member.wait_for_exit().code(), Some(1));
}

#[test]
fn proxies_with_a_full_pipe_serve_and_stop() {
    let mut member = Server::single();
    member.run();
    for kind in ["gateway", "grpc-proxy"] {
        let (mut proxy, mut command) = (Server::single(), quorate());
        let [from, to] = [&proxy, &member].map(|it| it.client_url.replace("http://", ""));
        command.args([kind, "start", "--listen-addr", &from, "--endpoints", &to]);
        let _pipe = start_blocked(&mut proxy, &command);
        wait(kind, || proxy.try_get("/health").ok().filter(|(status, _)| *status == 200));
        proxy.signal("TERM");
        assert!(proxy.wait_for_exit().success());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_lines_are_dropped_counted_and_reported() {
    let (member, read) = start_unread("--log-level=debug");
    let mut client = member.client().await;
    for _ in 0..150 {
        client.kv.txn(verbose_txn()).await.unwrap();
    }
    assert!(metric(&member, DROPPED) > 0.0);
    assert_eq!(member.log().matches("method=\"/etcdserverpb.KV/Txn").count(), 150);
    let _lines = read();
    wait("the warning", || member.log().contains("dropped log lines").then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn logged_requests_wait_and_every_applied_write_has_its_line() {
    let (mut member, read) = start_unread("--log-requests=writes");
    let client = member.client().await;
    let write = || {
        let mut kv = client.kv.clone();
        tokio::spawn(async move { kv.txn(verbose_txn()).await.unwrap() })
    };
    let revision = async || {
        let response = timeout(SOON, client.kv.clone().txn(TxnRequest::default())).await.unwrap();
        response.unwrap().into_inner().header.unwrap().revision
    };
    let mut writes: Vec<_> = (0..150).map(|_| write()).collect();
    let request_bytes = || {
        member
            .log()
            .lines()
            .filter(|it| it.contains("client request "))
            .map(str::len)
            .sum::<usize>()
    };
    wait("a full buffer", || (request_bytes() > 4 << 20).then_some(()));
    writes.extend((0..10).map(|_| write()));
    timeout(Duration::from_millis(500), client.put("abandoned", "")).await.unwrap_err();
    assert!(revision().await <= 151 && writes.iter().all(|write| !write.is_finished()));
    assert_eq!(client.get("abandoned").await.unwrap(), None);

    let lines = read();
    for write in writes {
        timeout(SOON, write).await.unwrap().unwrap();
    }
    assert_eq!((revision().await, metric(&member, DROPPED)), (161, 0.0));
    member.kill();
    assert_eq!(lines.iter().filter(|line| line.contains("client request ")).count(), 160);
}
