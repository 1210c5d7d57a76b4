//! Startup errors: a member names the problem and its remedy, exits with a meaningful code, and
//! overwrites nothing.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use crate::common::{Server, files, quorate, run_to_exit, wait};

fn run_with_flags(flags: &[&str]) -> (Option<i32>, String) {
    let mut command = quorate();
    command.args(flags);
    run_to_exit(command)
}

#[track_caller]
fn assert_fails_with(result: &(Option<i32>, String), code: i32, words: &[&str]) {
    assert_eq!(result.0, Some(code), "{}", result.1);
    for word in words {
        assert!(result.1.contains(word), "\"{word}\" is not in: {}", result.1);
    }
}

/// Hashes the data directory, except for the lock file that every start opens.
fn data(server: &Server) -> BTreeMap<PathBuf, u64> {
    let mut files = files(&server.data);
    files.retain(|path, _| path.file_name().is_none_or(|name| name != "lock"));
    files
}

#[test]
fn invalid_flags_are_rejected() {
    let unknown = run_with_flags(&["--nmae", "x"]);
    assert_fails_with(
        &unknown,
        2,
        &["flag provided but not defined: -nmae", "did you mean --name?"],
    );
    assert_fails_with(&run_with_flags(&["-unknown-thing"]), 2, &["not defined: -unknown-thing"]);
    assert_fails_with(&run_with_flags(&["start"]), 1, &["\"start\" is not a valid flag"]);
    assert_fails_with(&run_with_flags(&["--heartbeat-interval=x"]), 1, &["heartbeat-interval"]);
    assert_fails_with(
        &run_with_flags(&["--election-timeout", "200"]),
        1,
        &["--election-timeout[200ms] should be at least as 5 times as --heartbeat-interval[100ms]"],
    );
    assert_fails_with(
        &run_with_flags(&["--listen-client-urls=http://127.0.0.1:1"]),
        1,
        &["--advertise-client-urls is required when --listen-client-urls is set explicitly"],
    );
    let tls = run_with_flags(&["--listen-peer-urls=https://127.0.0.1:1"]);
    assert_fails_with(&tls, 1, &["https://127.0.0.1:1 needs a certificate", "--peer-cert-file"]);
    assert_fails_with(&run_with_flags(&["--initial-cluster-state=old"]), 1, &["new, existing"]);
    assert_fails_with(&run_with_flags(&["--initial-cluster=a"]), 1, &["not of the form name=url"]);
    let mut clash = quorate();
    clash.env("ETCD_NAME", "a").args(["--name", "b"]);
    assert_fails_with(&run_to_exit(clash), 1, &["conflicting environment variable \"ETCD_NAME\""]);
}

#[test]
fn environment_variables_are_validated_like_flags() {
    let mut command = quorate();
    command.env("ETCD_ELECTION_TIMEOUT", "1");
    assert_fails_with(&run_to_exit(command), 1, &["--election-timeout[1ms]"]);
}

#[test]
fn port_in_use_is_reported() {
    let server = Server::single();
    let address = server.client_url.strip_prefix("http://").unwrap();
    let _taken = TcpListener::bind(address).unwrap();
    let result = server.run_expecting_failure();
    assert_fails_with(&result, 1, &["--listen-client-urls", address, "in use"]);
    assert!(!server.data.exists(), "it made a data directory for nothing");
}

#[test]
fn initial_cluster_must_match_this_member() {
    let server = Server::single();
    let mut command = server.command();
    command.arg("--name=other");
    assert_fails_with(&run_to_exit(command), 1, &["couldn't find local name \"other\"", "m0"]);
    let mut command = server.command();
    command.arg("--initial-cluster=m0=http://127.0.0.1:1");
    assert_fails_with(&run_to_exit(command), 1, &["http://127.0.0.1:1", "must be the same"]);
    let mut command = server.command();
    command.arg("--initial-cluster-state=existing");
    assert_fails_with(&run_to_exit(command), 1, &["existing", "lists no other member"]);
    assert!(!server.data.exists(), "a refused start left something behind");
}

#[tokio::test]
async fn data_directory_in_use_is_rejected() {
    let mut server = Server::single();
    server.run();
    let rival = Server::single();
    let mut command = rival.command();
    command.arg(format!("--data-dir={}", server.data.display()));
    assert_fails_with(
        &run_to_exit(command),
        1,
        &["is in use by another process", server.data.to_str().unwrap()],
    );
    server.client().await.put("a", "still there").await.unwrap();
}

#[test]
fn data_directory_of_another_member_is_rejected() {
    let mut members = Server::cluster(2);
    for member in &mut members {
        member.start();
    }
    members[0].wait_ready();
    for member in &mut members {
        assert!(member.stop("TERM").success());
    }
    let before = data(&members[0]);
    let mut command = members[1].command();
    command.arg(format!("--data-dir={}", members[0].data.display()));
    let result = run_to_exit(command);
    let (mine, theirs) = (&members[1].peer_url, &members[0].peer_url);
    assert_fails_with(&result, 1, &[mine, theirs, "(m0", "(m1)", "its own --data-dir"]);
    assert_eq!(before, data(&members[0]), "another member's data changed");
}

#[test]
fn stored_data_takes_precedence_over_the_cluster_token() {
    let mut server = Server::single();
    server.run();
    assert!(server.stop("TERM").success());
    let mut command = server.command();
    let mut child = command.arg("--initial-cluster-token=other").spawn().unwrap();
    wait("health", || std::net::TcpStream::connect(&server.client_url[7..]).ok());
    assert_eq!(server.get("/health?serializable=true").0, 200);
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Flips a bit in the first or last occurrence of `pattern` in a WAL file, and returns the file's
/// path.
fn flip_a_bit(wal: &Path, pattern: &[u8], last: bool) -> PathBuf {
    for path in files(wal).into_keys() {
        let mut bytes = fs::read(&path).unwrap();
        let mut windows = bytes.windows(pattern.len());
        let is_match = |window: &[u8]| window == pattern;
        let offset = if last { windows.rposition(is_match) } else { windows.position(is_match) };
        if let Some(offset) = offset {
            bytes[offset] ^= 1;
            fs::write(&path, &bytes).unwrap();
            return path;
        }
    }
    panic!("the log does not hold what was put");
}

/// The newest batch exists only in the WAL, so it cannot be repaired.
#[tokio::test]
async fn corruption_at_the_end_of_the_wal_prevents_startup() {
    let mut server = Server::single();
    server.run();
    let client = server.client().await;
    for n in 0..50 {
        client.put(&format!("k{n}"), &"v".repeat(100)).await.unwrap();
    }
    server.kill();
    let path = flip_a_bit(&server.data.join("member/wal"), &[b'v'; 40], true);
    let before = data(&server);
    let result = server.run_expecting_failure();
    assert_fails_with(&result, 1, &[path.file_name().unwrap().to_str().unwrap()]);
    assert_eq!(before, data(&server), "the corrupted WAL was changed");
}

#[tokio::test]
async fn wal_corruption_that_the_backend_covers_is_repaired() {
    let mut server = Server::single();
    server.run();
    let client = server.client().await;
    for n in 0..50 {
        client.put(&format!("k{n}"), &"v".repeat(100)).await.unwrap();
    }
    assert!(server.stop("TERM").success());
    let path = flip_a_bit(&server.data.join("member/wal"), &[b'v'; 40], false);
    server.run();
    let log = server.log();
    assert!(log.contains("WAL without data loss"), "{log}");
    assert!(log.contains(path.to_str().unwrap()), "{log}");
    let client = server.client().await;
    for n in 0..50 {
        let value = client.get(&format!("k{n}")).await.unwrap();
        assert_eq!(value.as_deref(), Some(&*"v".repeat(100)), "k{n}");
    }
    server.kill();
    server.run();
}

#[test]
fn backend_without_its_wal_is_rejected() {
    let mut server = Server::single();
    server.run();
    assert!(server.stop("TERM").success());
    fs::remove_dir_all(server.data.join("member/wal")).unwrap();
    let before = data(&server);
    assert_fails_with(&server.run_expecting_failure(), 1, &["member/wal", "no WAL"]);
    assert_eq!(before, data(&server), "the backend was changed");
}
