//! `lock` and `elect` behave the same with both clients and both servers, and the clients
//! interoperate.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use crate::common::etcd::Etcd;
use crate::common::secured::Secured;
use crate::common::session::{Session, Stream, compare, compare_servers};
use crate::common::tls::QUORATE;
use crate::common::{Server, wait};
use crate::ctl_revert::{command, ctl};

/// Waits until exactly `count` keys have this prefix.
fn wait_keys(run: &Session, prefix: &str, count: usize) {
    wait(&format!("{count} keys under {prefix}"), || {
        let keys = run.query(&format!("get --prefix {prefix} --keys-only"));
        let seen = keys.lines().filter(|line| !line.is_empty()).count();
        (seen == count).then_some(())
    });
}

#[test]
fn locks() {
    compare("locks", |run| {
        for line in [
            "lock",
            "lock a --ttl x",
            "lock a -- printenv ETCD_LOCK_KEY ETCD_LOCK_REV",
            "lock a -- false",
            "lock a -- /no/such/program",
            "lock a no-such-program",
            "lock a/b -- printenv ETCD_LOCK_REV",
            "get --prefix a -w json",
        ] {
            run.ctl(line);
        }
        for format in ["simple", "json", "fields"] {
            let mut holder = run.start(&format!("lock a -w {format}"));
            holder.wait_lines(if format == "json" { 1 } else { 2 });
            let mut next = run.start("lock a -- printenv ETCD_LOCK_REV");
            wait_keys(run, "a/", 2);
            let waiting = run.start("lock a");
            wait_keys(run, "a/", 3);
            assert!(next.is_silent(), "both clients hold the lock");
            // An interrupted waiter deletes its key.
            waiting.signal("TERM");
            run.record_exit(waiting);
            wait_keys(run, "a/", 2);
            holder.signal("INT");
            run.record_exit(holder);
            next.wait_lines(1);
            run.record_exit(next);
            run.ctl("get --prefix a -w json");
        }
        // This comes last, because etcdctl then holds the lock until its lease expires.
        run.ctl("lock a -w table");
    });
}

#[test]
fn locks_that_are_lost() {
    compare("locks_that_are_lost", |run| {
        let mut holder = run.start("lock a --ttl 3");
        let key = holder.next_lines(1).concat();
        let lease = key.trim_end().strip_prefix("a/").unwrap().to_owned();
        run.ctl(&format!("lease revoke {lease}"));
        run.record_exit(holder);
        // A killed holder's lock expires with its lease.
        let mut killed = run.start("lock a --ttl 2");
        killed.wait_lines(2);
        drop(killed);
        run.ctl("lock a -- echo mine");
    });
}

/// Runs a script under the lock `a`. Returns the lock's key, which the script must print.
fn hold(server: &Server, ttl: u32, script: &str) -> (Stream, String) {
    let mut command = command(server, &format!("lock a --ttl {ttl} -- sh -c"));
    command.arg(script).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut holder = Stream::new(command.spawn().unwrap(), "lock");
    let key = holder.next_lines(1).concat().trim_end().to_owned();
    (holder, key)
}

/// The work runs in a child of the shell. It reports SIGTERM, and exits with 0.
#[cfg(target_os = "linux")]
const NESTED_WORK: &str = r#"(trap 'echo terminated; exit 0' TERM; echo "$ETCD_LOCK_KEY"
    while :; do sleep 0.1; done); echo continued"#;

/// The same, in a process whose parent exits before the key is printed.
#[cfg(target_os = "linux")]
const ORPHANED_WORK: &str = r#"exec 3>&1
    ready=$( (trap 'echo terminated >&3; exit 0' TERM; exec >&-; while :; do sleep 0.1; done) &)
    echo "$ETCD_LOCK_KEY"; sleep 3600"#;

#[test]
#[cfg(target_os = "linux")]
fn a_lost_lock_terminates_its_command_and_the_children() {
    let mut server = Server::single();
    server.run();
    let assert_terminated = |mut holder: Stream, cause: &str| {
        assert_eq!(holder.next_lines(1), ["terminated\n"]);
        let (code, errors) = holder.wait_for_exit();
        assert!(code == Some(7) && errors.contains(cause), "{code:?}: {errors}");
    };
    // With this TTL, no renewal is due that could reveal the loss.
    let (holder, key) = hold(&server, 3600, NESTED_WORK);
    ctl(&server, &format!("lease revoke {}", key.strip_prefix("a/").unwrap()));
    assert_terminated(holder, "was revoked");
    let (holder, key) = hold(&server, 3600, NESTED_WORK);
    ctl(&server, &format!("del {key}"));
    assert_terminated(holder, "its key was deleted");
    let (holder, key) = hold(&server, 3600, ORPHANED_WORK);
    ctl(&server, &format!("del {key}"));
    assert_terminated(holder, "its key was deleted");
    let (holder, _) = hold(&server, 5, NESTED_WORK);
    server.kill();
    assert_terminated(holder, "not renewed in time");
}

#[test]
fn a_lock_that_is_lost_as_its_command_finishes_is_reported() {
    let mut server = Server::single();
    server.run();
    let delete = format!("{} --endpoints {} del", QUORATE.join(" "), server.client_url);
    let script = format!("trap '' TERM; echo $ETCD_LOCK_KEY; exec {delete} $ETCD_LOCK_KEY");
    assert_eq!(hold(&server, 3600, &script).0.wait_for_exit().0, Some(7));
}

#[test]
fn a_command_outlasts_a_compaction_and_a_restart_within_the_ttl() {
    let mut server = Server::single();
    server.run();
    let directory = tempfile::tempdir().unwrap();
    let done = directory.path().join("done");
    let script = format!("echo $ETCD_LOCK_KEY; until [ -e {done:?} ]; do sleep 0.1; done");
    let (mut holder, _) = hold(&server, 3600, &script);
    ctl(&server, "put b 1; put b 2; put b 3; compaction 5");
    server.kill();
    server.run();
    let watching = "etcd_debugging_mvcc_watcher_total 1\n";
    wait("the holder's watch", || server.get("/metrics").1.contains(watching).then_some(()));
    fs::write(&done, "").unwrap();
    let (code, errors) = holder.wait_for_exit();
    assert_eq!(code, Some(0), "{errors}");
}

/// etcdctl 3.4 exits with 1 for any failure of the command.
#[test]
fn lock_exits_with_the_code_of_its_command() {
    compare_servers("lock_exits_with_the_code_of_its_command", |run| {
        run.ctl("lock a -- sh -c exit\t7");
        assert_eq!(run.last(), "Error: exit status 7\nSome(7)");
        run.ctl("lock a -- sh -c kill\t-KILL\t$$");
        assert_eq!(run.last(), "Error: signal: killed\nSome(255)");
        // A signal does not release the lock while the command runs.
        let mut holder = run.start("lock a -- sh -c echo\ton;sleep\t2;echo\toff");
        holder.wait_lines(1);
        holder.signal("TERM");
        run.ctl("get --prefix a/ --keys-only");
        assert!(run.last().starts_with("a/"), "{}", run.last());
        run.record_exit(holder);
        assert_eq!(run.last(), "on\noff\n\nSome(0)");
    });
}

#[test]
fn elections() {
    compare("elections", |run| {
        for line in ["elect", "elect e", "elect e p --listen", "elect e p q", "elect e -l -- p"] {
            run.ctl(line);
        }
        for (format, lines) in [("simple", 2), ("json", 1), ("fields", 12)] {
            let mut listener = run.start(&format!("elect e --listen -w {format}"));
            let mut first = run.start(&format!("elect e one -w {format}"));
            first.wait_lines(lines);
            listener.wait_lines(lines);
            let mut second = run.start("elect e two");
            wait_keys(run, "e/", 2);
            assert!(second.is_silent(), "two leaders were elected");
            let third = run.start("elect e three");
            wait_keys(run, "e/", 3);
            third.signal("INT");
            run.record_exit(third);
            first.signal("TERM");
            run.record_exit(first);
            second.wait_lines(2);
            listener.wait_lines(2 * lines);
            listener.signal("INT");
            run.record_exit(listener);
            second.signal("INT");
            run.record_exit(second);
            run.ctl("get --prefix e -w json");
        }
        run.ctl("elect e p -w table");
    });
}

/// Each client in turn holds the lock or leadership while the other waits.
#[test]
fn ctl_and_etcdctl_exclude_each_other() {
    compare_servers("ctl_and_etcdctl_exclude_each_other", |run| {
        let starts: [fn(&mut Session, &str) -> Stream; 2] =
            [Session::start, Session::start_etcdctl];
        for line in ["lock a", "elect a p"] {
            for [holder, waiter] in [starts, [starts[1], starts[0]]] {
                let mut holder = holder(run, line);
                holder.wait_lines(2);
                let mut waiter = waiter(run, line);
                wait_keys(run, "a/", 2);
                assert!(waiter.is_silent(), "{line}: both clients acquired it");
                holder.signal("INT");
                waiter.wait_lines(2);
                waiter.signal("INT");
                wait_keys(run, "a/", 0);
            }
        }
    });
}

/// A slow, non-atomic increment, which loses updates without a lock.
const COUNT: &str = "#!/bin/sh\nread n < \"$1\"\nsleep 0.01\necho $((n + 1)) > \"$1\"\n";

/// The lock provides mutual exclusion between concurrent `quorate ctl` and `etcdctl` processes.
#[test]
fn lock_provides_mutual_exclusion() {
    let Some(etcd) = Etcd::start("lock_provides_mutual_exclusion") else { return };
    let mut server = Server::single();
    server.run();
    for endpoint in [etcd.endpoint.as_str(), server.client_url.strip_prefix("http://").unwrap()] {
        let directory = tempfile::tempdir().unwrap();
        let (script, file) = (directory.path().join("count"), directory.path().join("n"));
        fs::write(&script, COUNT).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
        fs::write(&file, "0\n").unwrap();
        let count = |client: &[&str]| {
            for _ in 0..5 {
                let mut command = Command::new(client[0]);
                command.args(&client[1..]).args(["lock", "count", "--"]).args([&script, &file]);
                command.env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", endpoint);
                let output = command.stdin(Stdio::null()).output().unwrap();
                assert!(output.status.success(), "{output:?}");
            }
        };
        std::thread::scope(|scope| {
            for client in [&QUORATE[..], &["etcdctl"]].repeat(3) {
                scope.spawn(move || count(client));
            }
        });
        assert_eq!(fs::read_to_string(&file).unwrap(), "30\n");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn lock_command_inherits_the_huge_page_setting() {
    use std::os::unix::process::CommandExt;

    use rustix::thread::disable_transparent_huge_pages;

    let mut server = Server::single();
    server.run();
    let ctl = [&QUORATE[..], &["--endpoints", &server.client_url, "lock", "a", "--"]].concat();
    for is_forbidden in [false, true] {
        let thp_status = |before: &[&str]| {
            let line = [before, &["grep", "THP_enabled", "/proc/self/status"]].concat();
            let mut command = Command::new(line[0]);
            // SAFETY: between fork and exec, this makes one system call.
            unsafe { command.pre_exec(move || Ok(disable_transparent_huge_pages(is_forbidden)?)) };
            let output = command.args(&line[1..]).stdin(Stdio::null()).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        assert_eq!(thp_status(&ctl), thp_status(&[]), "forbidden: {is_forbidden}");
    }
}

/// A lock needs only read and write permission for the keys under its name.
#[test]
fn lock_requires_permission_on_its_prefix() {
    for secured in Secured::each("lock_requires_permission_on_its_prefix") {
        let ann = |line: &str| {
            let line = format!("--user ann:ann's --dial-timeout 20s --command-timeout 20s {line}");
            secured.ca.ctl(&QUORATE, &secured.url(0), Some("program"), &line)
        };
        assert_eq!(ann("lock a/x -- echo mine"), (Some(0), "mine\n".to_owned()));
        assert_eq!(ann("get --prefix a/x"), (Some(0), String::new()));
        let denied = (Some(1), "Error: etcdserver: permission denied\n".to_owned());
        assert_eq!(ann("lock z -- echo mine"), denied);
        assert_eq!(ann("elect z me"), denied);
    }
}
