//! The program's environment, exit status, timeout and process group.

use std::fs;
use std::io::{BufRead, BufReader, read_to_string};
use std::net::TcpListener;
use std::process::{Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::{assert_contains, chaos, output};

/// Starts a process that reports if it is not killed.
const LEFTOVER: &str = "(sleep 100; echo $0 survived) &";

#[test]
fn seeds_run_until_one_fails_and_its_command_repeats_it() {
    let script =
        "echo \"it's $QUORATE_CHAOS_FAULT_SECONDS $ETCD_ENDPOINTS\"; [ $QUORATE_CHAOS_SEED != 5 ]";
    let text = output(chaos("--seeds 4..7 --fault-seconds 9 sh -c").arg(script), 1);
    assert_contains(&text, &["it's 9 http://127.0.0.1:", "seed 4: no verdict", "no call arrived"]);
    assert_contains(
        &text,
        &["seed 5: the application failed", "exit status: 1", "not the program's timing"],
    );
    assert!(!text.contains("seed 6"), "{text}");
    let after = |prefix| text.lines().find_map(|line| line.strip_prefix(prefix)).unwrap();
    assert_contains(
        &fs::read_to_string(after("timeline: ")).unwrap(),
        &["exit status: 1", "leads term"],
    );
    let again = output(Command::new("sh").args(["-c", after("repeat: ")]), 1);
    assert!(again.contains("it's 9") && !again.contains("seed 4"), "{again}");
}

#[test]
fn an_exit_or_a_timeout_kills_the_process_group() {
    let passed = output(chaos("--seeds 1 sh -c").arg(LEFTOVER), 2);
    let failed =
        output(chaos("--timeout 1 sh -c").arg(format!("trap '' TERM; {LEFTOVER} wait")), 1);
    assert_contains(&failed, &["killed after the timeout of 1s"]);
    assert!(!(passed + &failed).contains("sh survived"));
}

#[test]
fn a_signal_ends_the_process_group_with_a_report() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let script =
            format!("trap '' TERM; {LEFTOVER} trap 'echo cleaned up' TERM; echo started; wait");
        let mut child = chaos("sh -c").arg(script).stdout(Stdio::piped()).spawn().unwrap();
        let mut stdout = BufReader::new(child.stdout.take().unwrap());
        stdout.skip_until(b'\n').unwrap();
        kill_process(Pid::from_child(&child), signal).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(code));
        let text = read_to_string(stdout).unwrap();
        assert_contains(&text, &["cleaned up\n", "interrupted by a signal", "timeline: "]);
        assert!(!text.contains("sh survived") && !text.contains("seed 2"), "{text}");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_run_under_nohup_survives_a_hangup() {
    let mut nohup = Command::new("nohup");
    nohup.args([
        env!("CARGO_BIN_EXE_quorate-chaos"),
        "--seeds",
        "1",
        "sh",
        "-c",
        "kill -HUP $PPID",
    ]);
    assert_contains(&output(&mut nohup, 2), &["seed 1: no verdict"]);
}

#[test]
fn bad_input_is_explained() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--base-port {} true", taken.local_addr().unwrap().port());
    for (flags, error) in [
        ("--seeds 3..3 true", "no seeds: a range excludes its end"),
        ("--seeds x true", "expected a seed such as 7"),
        ("--timeout 1m true", "expected whole seconds"),
        ("--base-port 65535", "1..=65515"),
        ("--allow all true", "dead-watch, dead-lease, lost-resynchronization"),
        ("--seeds 1 true", "error: no verdict: no call arrived"),
        ("/no/such/program", "cannot run \"/no/such/program\""),
        (&port, "cannot listen on 127.0.0.1:"),
    ] {
        assert_contains(&output(&mut chaos(flags), 2), &[error]);
    }
}

#[test]
fn all_output_reaches_a_slow_reader_but_a_daemon_is_not_awaited() {
    let script = "setsid sleep 5 & seq 20000; printf '1%%\\r\\033]0;title\\a\\033[1m100%%\\033[0m\\r\\n'; exit 1";
    let mut command = chaos("--seeds 1 sh -c");
    let mut child = command
        .arg(script)
        .env("TMPDIR", "/nonexistent")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    std::thread::sleep(std::time::Duration::from_secs(3));
    let text = read_to_string(child.stdout.take().unwrap()).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_contains(&text, &["\n19999\n20000\n1%", "\r\nseed 1: the application failed"]);
    let page = text.lines().find_map(|line| line.strip_prefix("timeline: ")).unwrap();
    assert_contains(&fs::read_to_string(page).unwrap(), &["\"output: 100%\""]);
}
