//! Users, roles and authentication. `etcdctl` and `quorate ctl` must print the same output, and
//! leave their servers in the same state.
//!
//! The installed etcdctl is 3.4. The last sessions check the differences of 3.6 against its
//! documented behavior.

use std::io::Write;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, Stdio};

use crate::common::etcd::Etcd;
use crate::common::session::{Session, Stream, compare};
use crate::common::terminal::Terminal;
use crate::common::{Server, quorate};

/// Splits `text` into commands at `|` and at newlines.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.split(['\n', '|']).map(str::trim).filter(|line| !line.is_empty())
}

const FORMATS: [&str; 4] = ["simple", "json", "fields", "table"];

#[test]
fn users() {
    compare("users", |run| {
        for line in lines(
            "user add | user add a b | user add '' --no-password | user add :x | user add a:
             user add root:r | user add root:r | user add h:x --new-user-password=y
             user add n --no-password | user add n2:x --no-password --new-user-password y
             user add a b:c | user | user nonsense | user add --zz | user add x:y --no-password=2
             role add r | role add s | user grant-role a r | user grant-role a s | user grant-role a r
             user grant-role a | user grant-role a r s | user grant-role nobody r
             user grant-role a nothing | user revoke-role a | user revoke-role a r
             user revoke-role a r | user revoke-role nobody r | user delete | user delete n
             user delete n | user delete a h:x | user passwd | user passwd a b | user get | user get a b
             user list a",
        ) {
            run.ctl(line);
        }
        for (line, stdin) in [
            ("user add piped", "secret\nsecret\n"),
            ("user add piped", "secret\nsecret\n"),
            ("user add cut", "secret\nsecret"),
            ("user add blanks", " secret \r\nsecret\n"),
            ("user add not", "secret\nsecrets\n"),
            ("user add not", "\nsecret\n"),
            ("user add not", ""),
            ("user add read --interactive=false", "secret\nmore\n"),
            ("user add read2 --interactive=false", "secret"),
            ("user passwd root", "rr\nrr\n"),
            ("user passwd root", "r\nrr\n"),
            ("user passwd a --interactive=false", "a-secret\n"),
            ("user passwd nobody --interactive=false", "a-secret\n"),
        ] {
            run.typed(line, stdin);
        }
        for format in FORMATS {
            for line in lines(
                "user add FORMAT:x | user grant-role FORMAT s | user revoke-role FORMAT s
                 user get a | user get nobody | user get n2:x | user get a --detail | user list",
            ) {
                run.ctl(&format!("{} -w {format}", line.replace("FORMAT", format)));
            }
            run.typed(&format!("user passwd {format} --interactive=false -w {format}"), "y\n");
            run.ctl(&format!("user delete {format} -w {format}"));
        }
        run.state("user list");
        run.state("user get a");
        run.state("auth enable");
        for user in lines(
            "a:a-secret | h:x --password y | piped:secret | cut:secret | blanks:secret
             read:secret | read2:secret | root:rr | root:r | n2:x --password y",
        ) {
            // With the correct password, the error is a missing permission.
            run.state(&format!("get k --user {user}"));
        }
    });
}

/// Avoids duplicate and empty ranges: etcd's handling of them depends on their order, and 3.4
/// accepts more than 3.6.
#[test]
fn roles() {
    compare("roles", |run| {
        for line in lines(
            "role | role nonsense | role add | role add r s | role add '' | role add r | role add r
             role get | role get r | role get nothing | role get r s | role list r | role delete
             role delete nothing | role grant-permission r | role grant-permission r read
             role grant-permission r FOO | role grant-permission r FOO a
             role grant-permission nothing read a | role grant-permission r read a
             role grant-permission r write a | role grant-permission r READ b c
             role grant-permission r ReadWrite c d e
             role grant-permission r read foo --from-key | role grant-permission r write foo --prefix
             role grant-permission r read '' | role grant-permission r write '' --prefix
             role add s | role grant-permission s read '' --from-key | role get s
             role grant-permission s read '' x | role grant-permission s read '' x --prefix
             role grant-permission r read a b --prefix | role grant-permission r read a b --from-key
             role grant-permission r read a --from-key --prefix
             role add t | role grant-permission t read '' --from-key --prefix | role get t
             role grant-permission r write \u{e9}<&> | role grant-permission r read \u{e9} --prefix",
        ) {
            run.ctl(line);
        }
        for format in FORMATS {
            for line in lines(
                "role add FORMAT | role grant-permission FORMAT readwrite a b | role get FORMAT
                 role get r | role list | role revoke-permission FORMAT a b | role delete FORMAT",
            ) {
                run.ctl(&format!("{} -w {format}", line.replace("FORMAT", format)));
                run.ctl(&format!("{} -w {format} --hex", line.replace("FORMAT", format)));
            }
        }
        run.state("role get r -w json");
        for line in lines(
            "role revoke-permission | role revoke-permission r | role revoke-permission r none
             role revoke-permission nothing a | role revoke-permission r a
             role revoke-permission r b c | role revoke-permission r c | role revoke-permission r c d e
             role revoke-permission r foo --prefix | role revoke-permission r foo --from-key
             role revoke-permission r '' | role revoke-permission r '' --prefix
             role revoke-permission r '' --from-key | role revoke-permission r a b --prefix
             role revoke-permission r a --prefix --from-key",
        ) {
            run.ctl(line);
        }
        run.state("role get r -w json");
        run.ctl("role delete r");
        run.state("role list");
    });
}

/// Uses a single server, because IDs in protobuf output cannot be masked.
#[test]
fn auth_responses_in_protobuf_format() {
    let Some(etcd) = Etcd::start("auth_responses_in_protobuf_format") else { return };
    let observed = |mut command: Command, line: &str| {
        let words = line.split(' ').chain(["-w", "protobuf"]);
        command.args(words).env("ETCDCTL_API", "3").env("ETCDCTL_ENDPOINTS", &etcd.endpoint);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        output.stdout
    };
    for line in lines(
        "user add NAME:x | role add NAME | role grant-permission NAME write a c
         user grant-role NAME NAME | user get theirs | role get theirs | user list | role list
         user revoke-role NAME NAME | role revoke-permission NAME a c | role delete NAME
         user delete NAME",
    ) {
        let theirs = observed(Command::new("etcdctl"), &line.replace("NAME", "theirs"));
        let mut ours = quorate();
        ours.arg("ctl");
        assert_eq!(observed(ours, &line.replace("NAME", "ours")), theirs, "{line}");
    }
}

/// Creates users and enables authentication.
fn enable(run: &mut Session) {
    for line in lines(
        "auth enable | auth disable | user add root:r | user add bob:b | user add none --no-password
         role add reader | role grant-permission reader read a c | user grant-role bob reader
         put a 1 | auth enable x | auth enable | auth disable x",
    ) {
        run.ctl(line);
    }
}

#[test]
fn logins() {
    compare("logins", |run| {
        run.ctl("get a --user root:r");
        enable(run);
        for user in lines(
            "--user bob:b | --user bob --password b | --user nobody:x | --user none:x | --user bob:
             --user :b | --user bob:b --password b | --password b | --user=",
        ) {
            for line in lines("get a | get z | put a 1 | user get bob") {
                run.ctl(&format!("{user} {line}"));
            }
        }
        // After wrong passwords, the next attempt is delayed beyond etcdctl's default timeout.
        for user in ["--user root:r", "--user root:wrong --dial-timeout=9s"] {
            for line in lines(
                "get a | get z | put a 1 | del a | member list | lease list | lease grant
                 lease timetolive 77 | lease keep-alive 77 --once | endpoint health -w json
                 endpoint status -w protobuf | endpoint hashkv -w json | user list | role get reader
                 get | compaction 99 | move-leader 77",
            ) {
                run.ctl(&format!("{user} {line}"));
            }
            run.typed(&format!("{user} txn"), "\nget a\n\n\n");
        }
        // 3.4 allows the other commands without authentication.
        for line in lines(
            "get a | get z | put a 1 | del a | endpoint health -w json | user list | role get reader",
        ) {
            run.ctl(line);
        }
        run.typed("txn", "\nget a\n\n\n");
        for (line, stdin) in [
            ("--user root get a", "r\n"),
            ("--user bob get a -w json", "b"),
            ("--user root get a", "wrong\n"),
            ("--user root get a", ""),
            ("--user root user add late", "late\nlate\nr\n"),
            ("--user root user passwd late --interactive=false", "later\nr\n"),
            ("--user root txn", "r\n\nget a\n\n\n"),
        ] {
            run.typed(line, stdin);
        }
        let variables = [("ETCDCTL_USER", "bob"), ("ETCDCTL_PASSWORD", "b")];
        run.with("get a", &variables, "");
        run.with("get a", &[("ETCDCTL_USER", "bob:b")], "");
        run.with("get a --user root:r", &[("ETCDCTL_USER", "bob:b")], "");
        run.state("--user late:later get a");
        run.ctl("--user root:r user delete root");
        run.ctl("--user bob:b auth disable");
        run.ctl("auth disable");
        run.ctl("--user root:r auth disable");
        run.ctl("--user root:wrong auth disable");
        run.ctl("--user root:wrong get a");
    });
}

#[test]
fn watches_of_users() {
    compare("watches_of_users", |run| {
        enable(run);
        for line in lines(
            "watch a | watch a --user bob:wrong | watch z --user bob:b | watch a z --user bob:b
             lease keep-alive 77 --user bob:wrong | watch a --rev 1 --user none:x",
        ) {
            run.ctl(line);
        }
        let mut stream = run.start("watch a c --rev 2 --user bob:b");
        stream.wait_lines(3);
        run.ctl("--user root:r put b 2");
        run.record_lines(stream, 6);
    });
}

/// Setting a password invalidates the user's tokens, even if it is unchanged.
#[test]
fn ctl_reauthenticates_after_a_rejected_token() {
    compare("ctl_reauthenticates_after_a_rejected_token", |run| {
        enable(run);
        let mut stream = run.start("txn -i --user bob:b");
        stream.wait_lines(1);
        run.typed("--user root:r user passwd bob --interactive=false", "b\n");
        for line in ["", "get a", "", ""] {
            stream.type_line(line);
        }
        run.record_exit(stream);
    });
}

/// Not compared, because the installed etcdctl duplicates an event after authenticating again.
#[test]
fn a_watch_reauthenticates() {
    let Some(etcd) = Etcd::start("a_watch_reauthenticates") else { return };
    let mut run = Session::on(etcd);
    enable(&mut run);
    let mut stream = run.start("watch -i --user bob:b");
    stream.type_line("watch a --rev 2");
    stream.wait_lines(3);
    run.typed("--user root:r user passwd bob --interactive=false", "b\n");
    stream.type_line("watch b");
    stream.type_line("watch a --rev 2");
    stream.wait_lines(6);
    run.ctl("--user root:r put b 2");
    run.ctl("--user root:r put a 2");
    stream.wait_lines(15);
}

#[test]
fn a_watch_resumes_after_a_password_change_only_if_its_password_is_still_valid() {
    use crate::ctl_revert::{command, ctl};

    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    ctl(&server, "put a 1; user add root:r; user grant-role root root; auth enable");
    let set_password = |password: &str| {
        let mut passwd = command(&server, "user passwd root --interactive=false --user root:r");
        let mut child = passwd.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
        writeln!(child.stdin.take().unwrap(), "{password}").unwrap();
        assert!(child.wait().unwrap().success());
    };
    let mut watch = command(&server, "watch a --rev 2 --user root:r");
    watch.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut watch = Stream::new(watch.spawn().unwrap(), "watch");
    assert_eq!(watch.next_lines(3).concat(), "PUT\na\n1\n");
    set_password("r");
    ctl(&server, "put a 2 --user root:r");
    assert_eq!(watch.next_lines(3).concat(), "PUT\na\n2\n");
    set_password("new");
    let (code, errors) = watch.wait_for_exit();
    assert!(code == Some(5) && errors.contains("authentication failed"), "{code:?}: {errors}");
}

fn ctl(endpoint: &str, line: &str) -> Command {
    let mut command = quorate();
    command.arg("ctl").args(line.split(' ')).env("ETCDCTL_ENDPOINTS", endpoint);
    command
}

#[test]
fn a_terminal_hides_passwords() {
    let Some(etcd) = Etcd::start("a_terminal_hides_passwords") else { return };
    let mut terminal = Terminal::new();
    let mut child = terminal.start(ctl(&etcd.endpoint, "user add bob"));
    terminal.wait("Password of bob: ");
    assert!(!terminal.has_echo());
    terminal.press("sex\x7fcret\n");
    terminal.wait("Type password of bob again for confirmation: ");
    assert!(!terminal.has_echo());
    terminal.press("secret\n");
    terminal.wait("User bob created\r\n");
    assert!(child.wait().unwrap().success());
    assert!(terminal.has_echo() && !terminal.screen.contains("cret"), "{}", terminal.screen);
}

#[test]
fn terminal_echo_is_restored_however_the_prompt_ends() {
    // Ctrl-C, Ctrl-\, an empty line and EOF.
    for (keys, code, error) in [
        ("secret\x03", 130, ""),
        ("secret\x1c", 130, ""),
        ("\n", 128, "\r\nError: empty password\r\n"),
        ("\x04", 128, "\r\nError: empty password\r\n"),
    ] {
        let mut terminal = Terminal::new();
        let mut child = terminal.start(ctl("127.0.0.1:1", "user add bob"));
        terminal.wait("Password of bob: ");
        assert!(!terminal.has_echo());
        terminal.press(keys);
        terminal.wait(error);
        // Map a signal to its code as a shell does, since the test runner may ignore SIGINT.
        let status = child.wait().unwrap();
        let observed = status.code().or(status.signal().map(|signal| 128 + signal));
        assert_eq!(observed, Some(code), "{keys:?}");
        assert!(terminal.has_echo(), "{keys:?}");
    }
}

/// etcdctl 3.4 shows the root role without permissions, and lacks `auth status`.
#[test]
fn users_and_roles_of_3_6() {
    let Some(etcd) = Etcd::start("users_and_roles_of_3_6") else { return };
    let mut run = Session::on(etcd);
    enable(&mut run);
    let everything = "KV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n";
    let role = run.ctl("--user root:r role get root");
    assert_eq!(role, format!("Role root\n{everything}"));
    let user = run.ctl("--user root:r user get root --detail");
    assert_eq!(user, format!("User: root\n\nRole root\n{everything}"));
}

#[test]
fn auth_changes_and_failures_are_logged_without_secrets() {
    let mut server = Server::single();
    server.run();
    for line in lines(
        "user add root:secret1 | user grant-role root root | auth enable | get a --user root:secret2
         get a --user secret3:root | auth disable --user root:secret1",
    ) {
        quorate().args(["ctl", "--dial-timeout=30s", "--endpoints", &server.client_url]).args(line.split(' ')).output().unwrap();
    }
    let log = server.log();
    let count =
        |words| log.lines().filter(|it| it.contains(words) && it.contains("127.0.0.1")).count();
    let counts =
        ["added a user", "granted a role", "abled authentication", "invalid password"].map(count);
    assert!(counts == [1, 1, 2, 2] && !log.contains("secret"), "{log}");
}
