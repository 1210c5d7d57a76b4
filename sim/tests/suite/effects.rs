//! A fault gets a warning exactly if it had no effect, and the manual's plans get none.

use std::fs;
use std::path::PathBuf;

use quorate_sim::plan::Plan;
use quorate_sim::report::skipped::warnings;
use quorate_sim::run::{Engine, simulate};

use crate::layers::files;
use crate::summaries::{file, simulator};

const SETTINGS: &str = "duration 5s\nwal-segment-bytes 4096\n";
const DOWN: &str = "fault at 2.5s for 2s crash 1";
const WRITES: &str = "op client 0 think 3s put k1\nrepeat 9 op client 0 put k1 size 2000";
const SPARE: &str = "spare-machines 1";

fn warning(fault: &str, others: &str) -> String {
    // A stream neither duplicates nor reorders messages.
    let needs_messages = ["duplicate ", "reorder ", "drop "].iter().any(|it| fault.contains(it));
    let network = if needs_messages { "network connections\n" } else { "" };
    let text = format!("quorate plan 4\n{SETTINGS}{network}fault at 3s for {fault}\n{others}");
    let plan: Plan = text.parse().unwrap();
    let outcome = simulate(plan.clone(), Engine::Raw, None, None);
    assert_eq!(outcome.verdict, Ok(()), "{fault}");
    warnings(&plan, &outcome).into_iter().filter(|it| it.contains(": fault 1 ")).collect()
}

#[test]
fn the_circumstances_decide_whether_a_fault_has_an_effect() {
    let (wiped, removed) = ("fault at 2.5s for 1s wipe 2", "fault at 2s for 0s members 1 remove");
    let added = "spare-machines 1\nfault at 2s for 0s members 4 add-learner";
    for (faults, idle, reason, busy) in [
        ("crash 1,power-loss 1,stop 1,pause 1,idle-connections 1", DOWN, "not running", ""),
        ("drift 1 5%,jump 1 1s,low-disk-space 1", DOWN, "not running", ""),
        ("one-way 1,address-change 1,stall 1 consensus", DOWN, "not running", ""),
        ("loss 1 50%,duplicate 1 50%,delay 1 50% 1ms,reorder 1 50% 1ms", DOWN, "no Raft", ""),
        ("stall 1 wal,stall follower apply", "", "no work", WRITES),
        ("slow-disk 1 5", "", "no file operation", WRITES),
        ("failing-disk 1", "", "neither synced", WRITES),
        ("full-disk 1", "", "no WAL segment", WRITES),
        ("undialable 1", "", "no peer dialed", "fault at 3s for 0.1s crash 2"),
        ("cut lands follower1>follower2", "network messages\nfast-failover off", "nothing", ""),
        ("wipe 1,old-copy 1,lose-backend 1,corrupt 1 wal", wiped, "could not recover", ""),
        ("members 4 promote,members 4 update,members 4 remove", SPARE, "rejected", added),
        ("members 4 add-learner", added, "already", SPARE),
        ("members 1 return", "", "not been removed", removed),
    ] {
        for fault in faults.split(',').map(|fault| format!("1s {fault}")) {
            let found = warning(&fault, idle);
            assert!(found.contains(reason), "{fault}: {found}");
            assert_eq!(warning(&fault, busy), "");
        }
    }
}

#[test]
fn a_fault_that_is_too_small_has_no_effect() {
    for fault in [
        "1s slow-disk 1 1",
        "1s jump 1 0",
        "0s pause 1",
        "1s delay 1 50% 0s",
        "1s reorder 1 50% 0s",
        "1us isolate 1 lands",
        "1s corrupt 1 snapshot",
    ] {
        assert!(warning(fault, "").starts_with("no effect"), "{fault}");
    }
    assert_eq!(warning("1s loss all 0", ""), "", "a rate of zero is intended");
}

/// Runs the command that takes this text, and returns its exit code, output and warnings.
pub(crate) fn run(name: &str, text: &str) -> (i32, String, String) {
    let path = file(name, text.as_bytes());
    match text.split(' ').nth(1).unwrap() {
        "experiment" => simulator(&["experiment", &path, "--out", &format!("{path}.out")]),
        "startup" => simulator(&["startup", "--plan", &path]),
        _ => simulator(&["run", "--quiet", "--plan", &path]),
    }
}

#[test]
fn sweeps_and_experiments_count_the_runs_without_effect() {
    let lines = format!("{SETTINGS}fault at 3s for 1s loss all 10\nfault at 3s for 1s loss 1 90%");
    let plan = file("rates.plan", format!("quorate plan 4\n{lines}").as_bytes());
    for (code, _, warnings) in [
        simulator(&["sweep", "--seeds=1..4", "--plan", &plan]),
        run("rates.experiment", &format!("quorate experiment 2\nseeds 1..4\n{lines}")),
    ] {
        assert_eq!((code, warnings.lines().count()), (0, 1), "{warnings}");
        assert!(warnings.contains("in 3 of 3 runs, no effect") && warnings.ends_with("all 10\n"));
    }
}

#[test]
fn the_plans_of_the_manual_run_without_a_warning() {
    let mut pages = files(PathBuf::from("../docs"));
    pages.retain(|page| page.extension() == Some("md".as_ref()));
    pages.extend(["../README.md", "src/plan/mod.rs"].map(PathBuf::from));
    let mut count = 0;
    for page in pages {
        let text = fs::read_to_string(&page).unwrap().replace("//!", "");
        let blocks = text.split("```").skip(1).step_by(2).filter_map(|it| it.split_once('\n'));
        let headers = ["quorate plan ", "quorate startup plan ", "quorate experiment "];
        for plan in blocks
            .map(|it| it.1.trim())
            .filter(|it| headers.iter().any(|header| it.starts_with(header)))
        {
            let shows_failure = plan.contains("unfenced-writes");
            let mut results = vec![run("manual", plan)];
            if plan.starts_with(headers[0]) {
                let path = file("manual", plan.as_bytes());
                results.push(simulator(&["run", "--quiet", "--engine=madsim", "--plan", &path]));
            }
            for (code, _, warnings) in results {
                assert_eq!((code, &*warnings), (shows_failure.into(), ""), "{page:?}: {plan}");
            }
            count += 1;
        }
    }
    assert!(count >= 5, "found only {count} plans");
}
