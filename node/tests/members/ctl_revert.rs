//! `ctl revert`, against Quorate and etcd.

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Stdio};

use quorate_core::api::etcdserverpb::request_op::Request;
use quorate_core::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};

use crate::common::etcd::Release;
use crate::common::{Server, quorate, run_to_exit};

pub(crate) fn command(server: &Server, line: &str) -> Command {
    let mut command = quorate();
    command.args(["ctl", "--command-timeout=30s", "--dial-timeout=30s"]);
    command.args(["--endpoints", &server.client_url]).args(line.split(' '));
    command
}

/// Runs commands that are separated by semicolons and must succeed. Returns their output.
pub(crate) fn ctl(server: &Server, lines: &str) -> String {
    let run = |line| {
        let (code, output) = run_to_exit(command(server, line));
        assert_eq!(code, Some(0), "{line}: {output}");
        output
    };
    lines.split("; ").map(run).collect()
}

/// Runs a revert that must skip keys. Returns its output, without the error.
pub(crate) fn partial(server: &Server, line: &str) -> String {
    let (code, output) = run_to_exit(command(server, line));
    assert_eq!(code, Some(7), "{line}: {output}");
    output.split_once("Error: the revert is incomplete").unwrap().0.to_owned()
}

pub(crate) fn revision(server: &Server) -> i64 {
    let response: serde_json::Value = serde_json::from_str(&ctl(server, "get x -w json")).unwrap();
    response["header"]["revision"].as_i64().unwrap()
}

pub(crate) fn grant(server: &Server) -> String {
    ctl(server, "lease grant 3600").split(' ').nth(1).unwrap().to_owned()
}

/// Starts Quorate, and then each installed etcd.
fn servers(test: &str, flag: &'static str) -> impl Iterator<Item = Server> {
    let etcds = [Release::installed(test), Release::three_five(test)].into_iter().flatten();
    let etcds = etcds.map(|etcd| Server::single().into_program(&etcd.server));
    [Server::single()].into_iter().chain(etcds).map(move |server| {
        let mut server = server.with(flag);
        server.run();
        server
    })
}

async fn fill(server: &Server, keys: &[String]) {
    let put = |key: &String| {
        let put = PutRequest { key: key.clone().into(), value: "v".into(), ..Default::default() };
        RequestOp { request: Some(Request::RequestPut(put)) }
    };
    for keys in keys.chunks(100) {
        let txn = TxnRequest { success: keys.iter().map(put).collect(), ..Default::default() };
        server.client().await.kv.txn(txn).await.unwrap();
    }
}

#[test]
fn only_the_accident_is_undone() {
    for server in servers("only_the_accident_is_undone", "--max-txn-ops=3") {
        let ctl = |lines: &str| ctl(&server, lines);
        let (live, lost) = (grant(&server), grant(&server));
        for key in "p/changed p/deleted p/later p/recreated p/same p/unrelated q".split(' ') {
            ctl(&format!("put {key} old"));
        }
        ctl(&format!("put p/leased old --lease {live}; put p/lost old --lease {lost}"));
        let before = revision(&server);
        ctl("put p/changed bad; put p/created bad; put p/later bad; put p/same old; put q bad");
        ctl("del p/deleted; del p/leased; del p/lost; del p/recreated");
        let (through, line) = (revision(&server), format!("revert --prefix p/ --rev {before}"));
        assert!(ctl(&line).ends_with(&format!("--through {through} --yes\n")));
        assert_eq!(revision(&server), through);

        ctl("put p/later new; put p/recreated new; del p/recreated; put p/unrelated new");
        ctl(&format!("lease revoke {lost}; put z 1"));
        let line = format!("{line} --through {through}");
        let report = format!(
            "skip \"p/later\": it changed after revision {through}\n\
             skip \"p/lost\": its lease has expired or was revoked\n\
             skip \"p/recreated\": it changed after revision {through}\n\
             restore \"p/changed\"\ndelete \"p/created\"\nrestore \"p/deleted\"\n\
             restore \"p/leased\"\n"
        );
        assert_eq!(ctl(&line).split("Preview: 3 to restore").next().unwrap(), report);
        let line = line + " --yes";
        assert_eq!(partial(&server, &line).split("Reverted").next().unwrap(), report);
        assert_eq!(
            ctl("get p r").replace('\n', " "),
            "p/changed old p/deleted old p/later new p/leased old p/same old p/unrelated new q bad "
        );
        assert!(ctl(&format!("lease timetolive --keys {live}")).contains("p/leased"));

        ctl("del p/deleted");
        assert!(
            partial(&server, &line)
                .ends_with("0 restored, 0 deleted, 3 already reverted, 4 skipped\n")
        );
        ctl(&format!("compaction {through}"));
        let (code, output) = run_to_exit(command(&server, &line));
        assert!(code == Some(1) && output.contains("compacted; `quorate utl archive"), "{output}");
    }
}

/// The report is far larger than a pipe, so the command cannot finish until the test reads it.
#[tokio::test]
async fn an_interrupted_revert_continues_and_spares_concurrent_writes() {
    let keys: Vec<_> = (0..2500).map(|n| format!("p/{n:0200}")).collect();
    for server in servers("an_interrupted_revert_continues", "--max-txn-ops=128") {
        fill(&server, &keys).await;
        let lease = grant(&server);
        ctl(&server, &format!("put p/y v --lease {lease}"));
        let before = revision(&server);
        ctl(&server, "del --prefix p/");
        let line = format!("revert --prefix p/ --rev {before} --through {} --yes", before + 1);
        let start = || {
            let mut child = command(&server, &line).stdout(Stdio::piped()).spawn().unwrap();
            let mut report = BufReader::new(child.stdout.take().unwrap());
            report.read_line(&mut String::new()).unwrap();
            (child, report)
        };
        let (mut first, _unread) = start();
        first.kill().unwrap();
        assert!(!first.wait().unwrap().success());

        let (mut second, mut report) = start();
        ctl(&server, &format!("put {} concurrent; lease revoke {lease}", keys[2400]));
        let mut rest = String::new();
        report.read_to_string(&mut rest).unwrap();
        assert_eq!(second.wait().unwrap().code(), Some(7));
        assert!(rest.ends_with(" 2 skipped\n") && !rest.contains(" 0 already"));
        let all = server.client().await.all().await.kvs;
        assert_eq!((all.len(), &all[2400].value[..]), (keys.len(), &b"concurrent"[..]));
        assert!(all.iter().all(|kv| kv.version == 1), "each key was written once");
    }
}

#[test]
fn permission_for_the_prefix_is_enough() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    ctl(&server, &format!("put p/shared 1 --lease {0}; put r 1 --lease {0}", grant(&server)));
    ctl(&server, "put p/a 1; put p/b 1; del --prefix p/; put p/b 2; del p/b; put q 1");
    ctl(&server, "role add p; role grant-permission p readwrite p/ --prefix; user add u:u");
    ctl(&server, "user grant-role u p; user add root:r; user grant-role root root; auth enable");
    let report = partial(&server, "revert --user u:u --prefix p/ --rev 5 --through 6 --yes");
    assert!(report.ends_with("1 restored, 0 deleted, 0 already reverted, 2 skipped\n"), "{report}");
    assert!(report.contains("skip \"p/shared\": permission denied"), "{report}");
}

#[test]
fn invalid_arguments_change_nothing() {
    let mut server = Server::single();
    server.run();
    ctl(&server, "put a 1");
    for (flags, reason) in [
        ("--rev 1 --through 2", "requires --prefix"),
        ("--prefix= --through 2", "positive --rev"),
        ("--prefix= --rev 1", "--yes requires --through"),
        ("--prefix= --rev 2 --through 1", "less than --rev"),
        ("--prefix= --rev 1 --through 3", "must not exceed the revision, 2"),
    ] {
        let (code, output) = run_to_exit(command(&server, &format!("revert --yes {flags}")));
        assert!(code == Some(128) && output.contains(reason), "{flags}: {output}");
    }
    assert_eq!(revision(&server), 2);
}

#[test]
fn a_closed_output_makes_a_revert_partial() {
    let mut server = Server::single();
    server.run();
    ctl(&server, "put k1 a; put k2 b; del --prefix k");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut revert = command(&server, "revert --prefix k --rev 3 --through 4 --yes");
    let output = revert.stdout(writer).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(7) && error.contains("after 2 keys"), "{error}");
}
