//! Warnings, findings and reports, for shell scripts that use the JSON gateway.

use std::fs;
use std::io::{self, Write as _};
use std::process::Command;

use crate::{assert_contains, chaos, output};

/// `post PATH JSON [SECONDS]` calls the first member. The keys `a` and `b` are YQ== and Yg==.
const POST: &str = r#"url=${ETCD_ENDPOINTS%%,*}
    post() { curl -sN --noproxy '*' -m ${3:-60} -d "$2" $url/v3/$1; echo; }
    put() { post kv/put '{"key":"YQ==","lease":"'${1:-0}'"}'; }
    "#;
const CANCELED_WATCH: &str = r#"put; put; put; post kv/compaction '{"revision":4}'
    post watch '{"create_request":{"key":"YQ==","start_revision":2}}' 2"#;
const GET: &str = r#"post kv/range '{"key":"YQ=="}'"#;

/// Reports the current test as skipped if curl is missing.
fn lacks_curl() -> bool {
    let is_missing = Command::new("curl").arg("--version").output().is_err();
    if is_missing {
        let thread = std::thread::current();
        // The test harness would hide the output of `eprintln!`.
        let _ = writeln!(
            io::stderr(),
            "SKIPPED {}: curl cannot be run",
            thread.name().unwrap_or_default()
        );
    }
    is_missing
}

#[track_caller]
fn run(flags: &str, script: &str, code: i32) -> String {
    output(chaos(flags).args(["sh", "-c", &format!("{POST}{script}")]), code)
}

fn timeline(text: &str) -> String {
    let path = text.lines().find_map(|line| line.strip_prefix("timeline: "));
    fs::read_to_string(path.expect("it names a timeline")).expect("the timeline exists")
}

#[test]
fn the_gateway_serves_json_and_rejects_bad_input() {
    if lacks_curl() {
        return;
    }
    let script = format!(
        r#"curl -s --noproxy '*' $url/version $url/health; put; {GET}; post kv/put '{{"key":5}}'
        post auth/authenticate '{{"name":"root","password":"hunter'2'"}}'; exit 1"#
    );
    let text = run("--seeds 1 --fault-seconds 0", &script, 1);
    assert_contains(&text, &[r#""etcdcluster":"3.6.0""#, r#""health":"true""#, r#""count":"1""#]);
    assert_contains(
        &text,
        &[r#"{"code":3,"#, r#"{"code":9,"message":"etcdserver: authentication is not enabled"}"#],
    );
    assert!(!timeline(&text).contains("hunter2"));
    let text = run("--seeds 1 --fault-seconds 0", r#"post kv/put '{"key":"a b!"}'"#, 2);
    assert_contains(&text, &["no call was served. The first one failed", "InvalidArgument"]);
}

#[test]
fn a_seed_fails_if_every_request_is_unsupported() {
    if lacks_curl() {
        return;
    }
    let flags = "--seeds 1 --fault-seconds 0";
    for (request, reason) in [
        ("curl -sk --noproxy '*' https${url#http}/version", "TLS is not simulated"),
        ("curl -s --noproxy '*' $url/version $url/v2/keys/a", "/v2/keys/a is not simulated"),
        ("post auth/user/list {}", "/etcdserverpb.Auth/UserList is not simulated"),
    ] {
        let failed = run(flags, &format!("{request}; true"), 1);
        assert_contains(&failed, &["every request was refused as unsupported", reason]);
        let passed = run(flags, &format!("{request}; put"), 0);
        assert_contains(&passed, &["warning: requests were refused as unsupported", reason]);
    }
}

#[test]
fn a_run_names_what_it_has_not_tested() {
    if lacks_curl() {
        return;
    }
    let script = r#"post lease/grant '{"ID":7,"TTL":300}'; put 7"#;
    let text = run("--seeds 1 --warm-up 100", script, 2);
    assert_contains(&text, &["the program met no fault", "a TTL of 300s outlasts the faults"]);
    assert!(!text.contains("passed"), "{text}");
    let calm = "--seeds 1..3 --fault-seconds 0";
    assert_contains(&run(calm, "put", 0), &["seed 2: passed", "not checked: faults"]);
    // A cache may skip the tests after their first run.
    let text = run(calm, "[ $QUORATE_CHAOS_SEED = 2 ] || put", 2);
    assert_contains(&text, &["seed 1: passed", "seed 2: no verdict"]);
    assert!(!run("--seeds 1 --warm-up 100 --fault-seconds 400", script, 2).contains("TTL of"));
    let watcher = r#"post watch '{"create_request":{"key":"YQ=="}}' 1"#;
    assert_contains(&run("--seeds 1 --warm-up 100", watcher, 2), &["watched keys but wrote none"]);
}

#[test]
fn before_and_after_share_the_cluster_but_not_its_faults() {
    if lacks_curl() {
        return;
    }
    let before = format!("{POST} for i in 1 2 3 4 5; do put | grep -q revision || exit 1; done");
    let after =
        format!(r#"{POST} {GET} | grep '"version":"5"' && [ -e $QUORATE_CHAOS_FAULTS_ENDED ]"#);
    let mut command = chaos("--seeds 1..5 --repeat 2 --fault-seconds 100");
    let text = output(command.args(["--before", &before, "--after", &after, "sleep", "1"]), 2);
    assert_contains(
        &text,
        &["seed 1: run 1 of 2: no verdict", "seed 4: run 2 of 2: no verdict", "(calls: 0,"],
    );
    for flag in ["--before", "--after"] {
        let text = output(chaos("--seeds 1").args([flag, "exit 3", "echo", "it ran"]), 1);
        assert_contains(&text, &[&format!("the {flag} command: exit status: 3"), "'exit 3'"]);
        assert_eq!(text.starts_with("it ran"), flag == "--after", "{text}");
    }
}

#[test]
fn the_warm_up_begins_at_the_first_connection_and_a_file_marks_the_end_of_the_faults() {
    if lacks_curl() {
        return;
    }
    let script = "sleep 5; [ ! -e $QUORATE_CHAOS_FAULTS_ENDED ] && put | grep revision || exit 1
        until [ -e $QUORATE_CHAOS_FAULTS_ENDED ]; do sleep 0.1; done; put | grep revision";
    let text = run("--seeds 1 --warm-up 2 --fault-seconds 1", &format!("{script} && exit 7"), 1);
    assert_contains(&text, &["exit status: 7"]);
}

#[test]
fn a_report_keeps_early_clues_and_the_timeline_has_the_output() {
    if lacks_curl() {
        return;
    }
    let script = format!(
        r#"echo "first $((6 * 7))" >&2; post lease/grant '{{"ID":7,"TTL":1}}'; {CANCELED_WATCH}
        until post lease/timetolive '{{"ID":7}}' | grep -q '"-1"'; do sleep 0.5; done
        for i in $(seq 101 125); do put $i; done; for i in $(seq 11); do {GET}; done; exit 1"#
    );
    let text = run("--seeds 1 --fault-seconds 0", &script, 1);
    assert_contains(
        &text,
        &["Canceled watches (1):", "the watch on \"a\" is canceled by the compaction"],
    );
    assert_contains(
        &text,
        &["Expired leases (1):", "lease 7 expires", "Failed calls (25):", "... 5 more"],
    );
    assert_contains(&text, &["lease: 110", "lease: 116"]);
    assert!(!text.contains("lease: 111") && !text.contains("lease: 115"), "{text}");
    let page = timeline(&text);
    assert_contains(&page, &["output: first 42", "first failed call: c"]);
    // Each call has had a connection of its own, with a new number.
    let calls = page.matches("\"asks n1 #").count();
    assert_contains(&text, &[&format!("c{calls} asks n1 #{calls} ")]);
}

#[test]
fn a_report_says_whether_an_abandoned_write_took_effect() {
    if lacks_curl() {
        return;
    }
    // Each attempt creates its own key, so a read without faults shows which ones took effect.
    let script = r#"i=1000; until [ -e $QUORATE_CHAOS_FAULTS_ENDED ]; do i=$((i + 1))
        post kv/put '{"key":"'$(printf key$i | base64)'"}' 1 >/dev/null; sleep 0.1; done"#;
    let after = format!(
        r#"{POST} post kv/range '{{"key":"AA==","range_end":"AA==","keys_only":true}}' |
        grep -o '"key":"[^"]*' | cut -c8- | while read key; do echo stored $(echo $key | base64 -d); done; exit 1"#
    );
    let mut seen = [false; 3];
    for first in crate::attempts().map(|attempt| 6 * attempt) {
        let runs = (first..first + 6).map(|seed| {
            let mut command = chaos(&format!("--seeds {seed} --fault-seconds 6"));
            command.args(["--after", &after, "sh", "-c", &format!("{POST}{script}")]);
            std::thread::spawn(move || output(&mut command, 1))
        });
        for text in Vec::from_iter(runs).into_iter().map(|run| run.join().unwrap()) {
            for line in text.lines().filter(|line| line.contains(" unknown: ")) {
                let Some((_, rest)) = line.split_once("{key: ") else { continue };
                let is_stored = text.contains(&format!("stored {}\n", &rest[..7]));
                let effect =
                    if is_stored { "; it took effect at" } else { "; it did not take effect" };
                assert!(line.contains(effect), "{line} in {text}");
                seen[usize::from(is_stored)] = true;
                seen[2] |= is_stored && line.contains("the program gave up");
            }
        }
        if seen == [true; 3] {
            return;
        }
    }
}

#[test]
fn a_report_says_that_the_simulator_was_late() {
    if lacks_curl() {
        return;
    }
    let text = run(
        "--seeds 1 --fault-seconds 0",
        "put; kill -STOP $PPID; sleep 2; kill -CONT $PPID; exit 1",
        1,
    );
    assert_contains(&text, &["the simulator itself was late by"]);
}

#[test]
fn a_finding_fails_its_seed_unless_its_kind_is_allowed() {
    if lacks_curl() {
        return;
    }
    let script = format!(
        r#"post lease/grant '{{"ID":7,"TTL":1}}'; {CANCELED_WATCH}
        post watch '{{"create_request":{{"key":"Yg=="}}}}' &
        post kv/range '{{"key":"Yg==","revision":2}}'
        until post lease/timetolive '{{"ID":7}}' | grep -q '"-1"'; do sleep 0.5; done
        for i in 1 2 3 4; do put 7; sleep 2; done; sleep 9"#
    );
    let flags = "--seeds 1 --fault-seconds 0";
    let findings =
        ["warning: a dead watch", "warning: a dead lease", "warning: a lost resynchronization"];
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let all = "--allow dead-watch,dead-lease --allow lost-resynchronization";
            let text = run(&format!("{flags} {all}"), &script, 0);
            assert_contains(&text, &findings);
            assert_contains(
                &text,
                &["The usual fix: retry the read", "lease 7 expires", "seed 1: passed"],
            );
            assert_contains(&timeline(&text), &["finding: a dead watch"]);
        });
        scope.spawn(|| {
            // A read of `--after` clears nothing.
            let mut command = chaos(&format!("{flags} --allow dead-lease,lost-resynchronization"));
            command.args([
                "--after",
                &format!("{POST}{GET}"),
                "sh",
                "-c",
                &format!("{POST}{script}"),
            ]);
            assert_contains(&output(&mut command, 1), &["failed at", "add --allow dead-watch"]);
        });
        let mut command = chaos(flags);
        command.args(["--before", &format!("{POST}{CANCELED_WATCH}"), "sleep", "11"]);
        assert!(!output(&mut command, 2).contains("dead watch"));
    });
}

#[test]
fn a_run_continues_once_the_invariants_are_no_longer_checked() {
    if lacks_curl() {
        return;
    }
    let script = r#"for i in 1 2 3 4 5 6; do
        { printf '{"key":"YQ==","value":"'; head -c 900000 /dev/zero | base64 | tr -d '\n'; echo '"}'; } |
          post kv/put @- | grep revision || exit 2; sleep 0.1; done; exit 1"#;
    let text = run("--seeds 1 --fault-seconds 0", script, 1);
    assert_contains(&text, &["the application failed", "exit status: 1"]);
    assert_contains(&timeline(&text), &["the invariants are no longer checked"]);
    let text = run("--seeds 1 --fault-seconds 0", &script.replace("; exit 1", ""), 0);
    assert_contains(&text, &["not checked: ", "Quorate's own invariants"]);
}

#[test]
fn a_call_that_is_cut_off_is_reported_when_the_program_sends_it_and_gives_up() {
    if lacks_curl() {
        return;
    }
    // Recorded later, an abandoned read would seem to follow its own retry.
    let script =
        r#"for i in 1 2 3 4; do post kv/range '{"key":"YQ=="}' 0.5 >/dev/null; done; exit 1"#;
    for seed in crate::attempts() {
        let text = run(&format!("--seeds {seed} --fault-seconds 100"), script, 1);
        let time = |line: &str| line.split_whitespace().next().unwrap().parse::<f64>().unwrap();
        let Some(fault) =
            text.lines().find(|line| line.contains("cut off c0 for ") && !line.ends_with("ms"))
        else {
            continue;
        };
        let lasts: f64 = fault.rsplit(' ').next().unwrap().trim_end_matches('s').parse().unwrap();
        let is_during = |line: &&str| (time(fault)..time(fault) + lasts).contains(&time(line));
        let count =
            |word| text.lines().filter(|line| line.contains(word)).filter(is_during).count();
        if count(" asks n1 ") >= 2 && count("the program gave up, in Range") >= 2 {
            return;
        }
    }
}
