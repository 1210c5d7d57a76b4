//! `check perf` and `check datascale`. These tests cover their effect on the cluster, not the
//! machine's speed.

use std::process::Stdio;
use std::time::{Duration, Instant};

use crate::common::secured::Secured;
use crate::common::session::{Stream, compare, compare_servers};
use crate::common::tls::QUORATE;
use crate::common::wait;

/// A check rejects an unknown workload, and a prefix that already has keys.
#[test]
fn check_rejects_unknown_workloads_and_nonempty_prefixes() {
    compare("check_rejects_unknown_workloads_and_nonempty_prefixes", |run| {
        run.ctl("put mine 1");
        for check in ["perf", "datascale"] {
            run.ctl(&format!("check {check} --load zz"));
            run.ctl(&format!("check {check} --prefix mi"));
        }
        run.ctl("get --prefix m -w json");
    });
}

/// The full check takes a minute, so the test interrupts it. It must still clean up.
#[test]
fn a_check_keeps_to_its_rate_and_removes_its_keys() {
    compare_servers("a_check_keeps_to_its_rate_and_removes_its_keys", |run| {
        run.ctl("put mine 1");
        let revision = |text: &str| {
            let (_, rest) = text.split_once("\"revision\":").unwrap();
            rest.split(',').next().unwrap().parse::<u32>().unwrap()
        };
        let begin = Instant::now();
        let mut check = run.start("check perf --auto-compact --auto-defrag");
        // Two seconds of the load.
        let seen = wait("300 puts", || {
            let seen = revision(&run.query("get mine -w json"));
            (seen > 302).then_some(seen)
        });
        let max = begin.elapsed().as_millis() * 150 / 1000 + 3;
        assert!(u128::from(seen) <= max, "{seen} revisions, and {max} are allowed");
        check.signal("INT");
        let lines = check.next_lines(8);
        let marks = [
            "Compacting with revision ",
            "Compacted with revision ",
            "Defragmenting \"127.0.0.1:",
            "Defragmented \"127.0.0.1:",
            "hroughput ",
            "lowest request took ",
            "tddev ",
            "",
        ];
        for (line, mark) in lines.iter().zip(marks) {
            assert!(line.contains(mark), "{lines:?}");
        }
        assert!(["PASS\n", "FAIL\n"].contains(&lines[7].as_str()), "{lines:?}");
        assert!(begin.elapsed() < Duration::from_secs(30));
        assert_eq!(run.query("get --from-key a"), "mine\n1\n");
    });
}

#[test]
fn memory_is_measured_and_the_keys_are_removed() {
    compare_servers("memory_is_measured_and_the_keys_are_removed", |run| {
        let output = run.query("check datascale");
        let title = "Start data scale check for work load [10000 key-value pairs, 1024 bytes per \
                     key-value, 50 concurrent clients].\n";
        let rest = output.strip_prefix(title).unwrap_or_else(|| panic!("{output}"));
        let figure = rest.strip_prefix("PASS: Approximate system memory used : ").unwrap();
        let figure: f64 = figure.strip_suffix(" MB.\n").unwrap().parse().unwrap();
        assert!((0.0..500.0).contains(&figure), "{figure}");
        assert_eq!(run.query("get --from-key a"), "");
        // Each key was put once, and then all were deleted at once.
        run.ctl("get a -w json");
    });
}

/// Runs the check as root over mTLS, which also applies to fetching the metrics.
#[test]
fn an_interrupted_check_reports_the_interruption() {
    for secured in Secured::each("an_interrupted_check_reports_the_interruption") {
        let line = "--user root:root's --dial-timeout 20s --command-timeout 20s check datascale";
        let program = Some("program");
        let mut command = secured.ca.command(&QUORATE, &secured.url(0), program, line);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let mut check = Stream::new(child, line);
        let title = check.next_lines(1).concat();
        assert!(title.starts_with("Start data scale check for work load [10000 "), "{title}");
        // Returns `None` if the request fails because the machine is busy.
        let has_keys = || {
            let line = "--user root:root's get --prefix /etcdctl --keys-only --limit 1";
            let (code, text) = secured.ca.ctl(&QUORATE, &secured.url(0), program, line);
            (code == Some(0)).then_some(!text.is_empty())
        };
        wait("the first keys", || has_keys().filter(|has_keys| *has_keys));
        check.signal("TERM");
        let (code, error) = check.wait_for_exit();
        assert_eq!(code, Some(7), "{error}");
        let text = "Error: the check stopped early, after ";
        assert!(error.starts_with(text) && error.ends_with(" of 10000 keys\n"), "{error}");
        assert!(!wait("an answer", has_keys), "keys are left");
    }
}
