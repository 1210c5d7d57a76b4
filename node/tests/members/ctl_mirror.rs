//! `make-mirror` between Quorate and etcd, compared with that of `etcdctl`.

use std::iter;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::common::cluster::started;
use crate::common::etcd::Etcd;
use crate::common::secured::Secured;
use crate::common::session::Stream;
use crate::common::tls::QUORATE;
use crate::common::{Server, run_to_exit, wait};

/// How often a mirror prints its count.
const COUNT_INTERVAL: Duration = Duration::from_secs(30);

fn command(program: &[&str], endpoint: &str, line: &str) -> Command {
    let mut command = Command::new(program[0]);
    command.args(&program[1..]).args(line.split(' '));
    command.env("ETCDCTL_ENDPOINTS", endpoint).stdin(Stdio::null());
    // `quorate ctl` warns about this variable, as 3.6 does.
    if program == ["etcdctl"] {
        command.env("ETCDCTL_API", "3");
    }
    command
}

fn ctl(endpoint: &str, line: &str) -> String {
    let (code, text) = run_to_exit(command(&QUORATE, endpoint, line));
    assert_eq!(code, Some(0), "{line}: {text}");
    text
}

/// Starts a mirror that runs until it is dropped.
fn mirror(program: &[&str], source: &str, line: &str) -> Stream {
    let mut command = command(program, source, &format!("make-mirror {line}"));
    Stream::new(command.stdout(Stdio::piped()).spawn().unwrap(), line)
}

fn quorate() -> (Server, String) {
    let mut server = Server::single();
    server.run();
    let endpoint = server.client_url.strip_prefix("http://").unwrap().to_owned();
    (server, endpoint)
}

/// Writes `count` keys, in transactions of 100.
fn fill(endpoint: &str, prefix: &str, count: usize) {
    let lines: Vec<_> = (0..count).map(|n| format!("put {prefix}{n} value-{n}\n")).collect();
    for puts in lines.chunks(100) {
        txn(endpoint, &puts.concat());
    }
}

/// Runs a transaction of these lines.
fn txn(endpoint: &str, lines: &str) {
    let mut child = command(&QUORATE, endpoint, "txn")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let text = format!("\n{lines}\n\n");
    std::io::Write::write_all(&mut child.stdin.take().unwrap(), text.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success());
}

/// Waits until the copy equals the source, and fails if it stops changing before that. etcdctl
/// needs one fsync per key, so the total time depends on the disk.
fn wait_same(what: &str, source: (&str, &str), copy: (&str, &str)) {
    let (expected, mut copied) = (ctl(source.0, source.1), String::new());
    assert_ne!(expected, "");
    while copied != expected {
        copied = wait(what, || Some(ctl(copy.0, copy.1)).filter(|now| *now != copied));
    }
}

#[test]
fn ctl_and_etcdctl_mirror_the_same_keys() {
    let Some(etcd) = Etcd::start("ctl_and_etcdctl_mirror_the_same_keys") else { return };
    let ((_source, source), (_ours, ours), (_theirs, theirs)) = (quorate(), quorate(), quorate());
    // More than one page.
    fill(&source, "k/", 1050);
    fill(&source, "other/", 10);
    ctl(&source, "put k/large --ignore-value=false -- v");
    let all = "get --prefix ''";
    let all = all.replace("''", "");
    let mut by_us = mirror(&QUORATE, &source, &ours);
    let mut by_them = mirror(&["etcdctl"], &source, &theirs);
    // A third mirror writes to etcd, under another prefix.
    let _renamed =
        mirror(&QUORATE, &source, &format!("--prefix k/ --dest-prefix copy/ {}", etcd.endpoint));
    // Write both during and after the initial copy.
    for round in 0..10 {
        ctl(&source, &format!("put k/{round} changed"));
        ctl(&source, &format!("del k/1{round}"));
        fill(&source, &format!("k/round-{round}/"), 20);
    }
    wait_same("our copy", (&source, &all), (&ours, &all));
    wait_same("that of etcdctl", (&source, &all), (&theirs, &all));
    let values = |prefix| format!("get --prefix {prefix} --print-value-only");
    wait_same("the renamed copy", (&source, &values("k/")), (&etcd.endpoint, &values("copy/")));
    assert_eq!(ctl(&etcd.endpoint, "get --prefix k/"), "", "under the old name");
    assert_eq!(ctl(&etcd.endpoint, "get --prefix copy/other"), "");
    // Both report at the same interval. The counts include changes, so they may differ.
    for mirror in [&mut by_us, &mut by_them] {
        let mut count =
            || mirror.next_periodic_line(COUNT_INTERVAL).trim_end().parse::<u32>().unwrap();
        // A slow machine may not have copied all of them when the first count comes.
        let count = iter::repeat_with(&mut count).find(|count| *count >= 1061).unwrap();
        assert!(count < 2000, "{count}");
    }
}

#[test]
fn mirror_starts_at_rev_and_survives_restarts_of_both_servers() {
    let ((mut source, from), (mut copy, to)) = (quorate(), quorate());
    for line in ["put a/1 old", "put a/2 old", "put a/3 new", "put b new", "del a/1"] {
        ctl(&from, line);
    }
    let _mirror = mirror(&QUORATE, &from, &format!("--rev 4 --prefix a/ {to}"));
    let _root = mirror(&QUORATE, &from, &format!("--prefix a/ --no-dest-prefix {to}"));
    wait("the copies", || {
        (ctl(&to, "get --from-key 1") == "2\nold\n3\nnew\na/3\nnew\n").then_some(())
    });
    for (round, server) in [&mut copy, &mut source].into_iter().enumerate() {
        server.kill();
        server.start();
        server.wait_ready();
        ctl(&from, &format!("put a/3 after-{round}"));
        let expected = format!("after-{round}\n");
        for key in ["3", "a/3"] {
            let line = format!("get {key} --print-value-only");
            wait("the change", || (ctl(&to, &line) == expected).then_some(()));
        }
    }
}

#[test]
fn a_revision_that_changes_a_key_twice_is_mirrored() {
    let ((_source, from), (_copy, to)) = (quorate(), quorate());
    txn(&from, "put a/1 old\nput a/2 old\n");
    txn(&from, "del a/ --from-key\nput a/1 new\n");
    txn(&from, "put a/3 brief\ndel a/3 --from-key\n");
    ctl(&from, "put a/4 last");
    let _mirror = mirror(&QUORATE, &from, &format!("--rev 2 {to}"));
    let expected = "a/1\nnew\na/4\nlast\n";
    wait("the copy", || (ctl(&to, "get --prefix a/") == expected).then_some(()));
}

#[test]
fn the_advice_after_a_compaction_removes_deleted_keys_and_no_others() {
    let ((_source, from), (_copy, to)) = (quorate(), quorate());
    // Each side has more than one page, and the stale keys lie before, among and after the others.
    fill(&from, "a/k", 1100);
    fill(&to, "b/k1-stale", 1100);
    txn(&to, "put b/ stale\nput b/k7 old\nput b/z stale\nput b own\nput b0 own\n");
    ctl(&from, "compaction 5");
    let line = format!("--prefix a/ --dest-prefix b/ {to}");
    let (_, advice) = run_to_exit(command(&QUORATE, &from, &format!("make-mirror --rev 2 {line}")));
    assert!(advice.contains("start again with --prune and without --rev"), "{advice}");
    let _mirror = mirror(&QUORATE, &from, &format!("--prune {line}"));
    let expected = ctl(&from, "get --prefix a/").replace("a/", "b/");
    let expected = format!("b\nown\n{expected}b0\nown\n");
    wait("the copy", || (ctl(&to, "get --prefix b") == expected).then_some(()));
}

#[test]
fn mirror_reports_compaction_and_invalid_arguments() {
    let (_server, endpoint) = quorate();
    for value in ["1", "2", "3"] {
        ctl(&endpoint, &format!("put a {value}"));
    }
    ctl(&endpoint, "compaction 3");
    let table = [
        ("--rev 2 HERE", 1, "Error: etcdserver: mvcc: required revision has been compacted\n"),
        ("", 128, "Error: make-mirror takes one destination argument\n"),
        ("HERE HERE", 128, "Error: make-mirror takes one destination argument\n"),
        (
            "--dest-prefix a --no-dest-prefix HERE",
            128,
            "Error: `--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose \
             one\n",
        ),
        ("--prune --rev 2 HERE", 128, "which --rev skips; remove one of them\n"),
        ("--max-txn-ops -1 HERE", 1, "parsing \"-1\": invalid syntax\n\n"),
        ("--dest-cert x HERE", 1, "Error: --dest-cert and --dest-key must be given together\n"),
    ];
    for (line, code, text) in table {
        let line = format!("make-mirror {line}").replace("HERE", &endpoint);
        let (exit_code, output) = run_to_exit(command(&QUORATE, &endpoint, line.trim_end()));
        assert!(
            exit_code == Some(code) && output.ends_with(text),
            "{line}: {exit_code:?} {output}"
        );
    }
}

#[test]
fn the_destination_has_certificates_and_users_of_its_own() {
    let (_source, source) = quorate();
    fill(&source, "a/", 150);
    for secured in Secured::each("the_destination_has_certificates_and_users_of_its_own") {
        let file = |name| secured.ca.path(name);
        // The dial timeout includes authentication, which is slow on a busy machine.
        let line = format!(
            "--dial-timeout 20s --prefix a/ --dest-cacert {} --dest-cert {} --dest-key {} \
             --dest-user ann:ann's {}",
            file("ca.crt"),
            file("program.crt"),
            file("program.key"),
            secured.url(0)
        );
        let _mirror = mirror(&QUORATE, &source, &line);
        let get = "--user ann:ann's get --prefix a/";
        let expected = ctl(&source, "get --prefix a/");
        wait("the copy", || {
            let (_, text) = secured.ca.ctl(&QUORATE, &secured.url(0), Some("program"), get);
            (text == expected).then_some(())
        });
        // A permission error stops the mirror.
        let line = format!("make-mirror {}", line.replace("--prefix a/", "--dest-prefix z"));
        let (code, text) = run_to_exit(command(&QUORATE, &source, &line));
        assert_eq!((code, text.as_str()), (Some(1), "Error: etcdserver: permission denied\n"));
    }
}

/// The mirror's watch fails when the leader is lost, and must resume after the compacted revision.
#[test]
fn a_mirror_of_quiet_keys_outlasts_a_compaction_and_a_time_without_a_leader() {
    let mut source = started(&["--watch-progress-notify-interval=100ms"]);
    let (from, (_copy, to)) = (source[0].client_url.clone(), quorate());
    ctl(&from, "put a/1 old");
    let _mirror = mirror(&QUORATE, &from, &format!("--prefix a/ {to}"));
    let streams = |member: &Server, count| {
        let line = format!("etcd_debugging_mvcc_watch_stream_total {count}\n");
        wait(&line, || member.get("/metrics").1.contains(&line).then_some(()));
    };
    streams(&source[0], 1);
    for line in ["put b 1", "put b 2", "compact 4"] {
        ctl(&from, line);
    }
    source[1..].iter_mut().for_each(Server::kill);
    streams(&source[0], 0);
    source[1].run();
    wait("a put", || {
        (run_to_exit(command(&QUORATE, &from, "put a/1 new")).0 == Some(0)).then_some(())
    });
    wait("its copy", || (ctl(&to, "get a/1") == "a/1\nnew\n").then_some(()));
}

#[test]
fn pruning_never_deletes_the_source() {
    let ((_source, from), (_copy, to)) = (quorate(), quorate());
    ctl(&from, "put app/v2/k value");
    let flags = "--prefix app/v2/ --dest-prefix app/ --prune";
    let (code, error) =
        run_to_exit(command(&QUORATE, &from, &format!("make-mirror {flags} {from}")));
    assert!(code != Some(0) && error.contains("would delete the source's keys"), "{error}");
    assert_eq!(ctl(&from, "get --prefix app/"), "app/v2/k\nvalue\n");
    let _mirror = mirror(&QUORATE, &from, &format!("{flags} {to}"));
    wait("the copy", || (ctl(&to, "get --prefix app/") == "app/k\nvalue\n").then_some(()));
}
