//! No member outlives `torment`, however it is terminated.
//!
//! The members in these tests only sleep.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Starts `torment` through `launcher`, which is `env` or `nohup`.
fn torment(launcher: &str, directory: &Path) -> Child {
    let server = directory.join("a server's file");
    let mut script = fs::File::create(&server).unwrap();
    script.write_all(b"#!/bin/sh\nexec sleep 600\n").unwrap();
    script.set_permissions(fs::Permissions::from_mode(0o755)).unwrap();
    drop(script);
    Command::new(launcher)
        .arg(env!("CARGO_BIN_EXE_torment"))
        .arg("--server")
        .arg(&server)
        .arg("--directory")
        .arg(directory.join("rounds"))
        .args(["--seed", "1", "--minutes", "1"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap()
}

/// Returns the children of `parent` that have exec'd the fake server.
fn children(parent: u32) -> Vec<String> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let is_ours = |name: &String| {
        let fields = stat(name);
        fields.is_some_and(|(program, _, ours)| program == "sleep" && ours == parent.to_string())
    };
    names.filter(is_ours).collect()
}

/// Returns the name, state and parent ID of a process.
fn stat(process: &str) -> Option<(String, String, String)> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    let (before, after) = stat.rsplit_once(')')?;
    let mut fields = after.split_whitespace().map(str::to_owned);
    Some((before.split_once('(')?.1.to_owned(), fields.next()?, fields.next()?))
}

/// Whether a process exists and is not a zombie.
fn is_running(process: &str) -> bool {
    stat(process).is_some_and(|(_, state, _)| state != "Z")
}

fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    let begin = Instant::now();
    while !condition() {
        assert!(begin.elapsed() < TIMEOUT, "waited too long for {what}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn assert_members_exit_on(signal: Signal, code: Option<i32>) {
    let directory = tempfile::tempdir().unwrap();
    let mut torment = torment("env", directory.path());
    let mut members = Vec::new();
    wait("three members", || {
        members = children(torment.id());
        members.len() == 3
    });
    kill_process(Pid::from_child(&torment), signal).unwrap();
    assert_eq!(torment.wait().unwrap().code(), code);
    // Cleanup must also cover members with their own tmpfs, where the system supports that.
    let is_empty = directory.path().join("rounds").read_dir().unwrap().next().is_none();
    assert_eq!(is_empty, code.is_some());
    wait("the members to end", || !members.iter().any(|member| is_running(member)));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn members_exit_after_sigkill() {
    assert_members_exit_on(Signal::KILL, None);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn members_exit_after_sigint() {
    assert_members_exit_on(Signal::INT, Some(2));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn members_exit_after_sigterm() {
    assert_members_exit_on(Signal::TERM, Some(2));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn sighup_stays_ignored_under_nohup() {
    let directory = tempfile::tempdir().unwrap();
    let mut torment = torment("nohup", directory.path());
    let path = format!("/proc/{}/status", torment.id());
    let is_in = |set: &str, signal: Signal| {
        let status = fs::read_to_string(&path).unwrap();
        let mask = status.lines().find_map(|line| line.strip_prefix(set)).unwrap();
        u64::from_str_radix(mask.trim(), 16).unwrap() >> (signal.as_raw() - 1) & 1 == 1
    };
    wait("its members", || children(torment.id()).len() == 3);
    wait("its signal handlers", || is_in("SigCgt:", Signal::TERM));
    let is_ignored = is_in("SigIgn:", Signal::HUP);
    kill_process(Pid::from_child(&torment), Signal::TERM).unwrap();
    torment.wait().unwrap();
    assert!(is_ignored);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn an_invalid_option_reports_the_valid_values() {
    let error_for = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_torment"));
        let output = command.args(["--server", "x"]).args(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(2));
        String::from_utf8(output.stderr).unwrap()
    };
    let text = error_for(&["--faults", "kill,earthquake"]);
    assert!(text.contains("earthquake") && text.contains("pause"), "{text}");
    let text = error_for(&["--minutes", "0"]);
    assert!(text.contains("--minutes") && text.contains("1..=1440"), "{text}");
    let text = error_for(&["--seed", "many"]);
    assert!(text.contains("--seed") && text.contains("many"), "{text}");
}
