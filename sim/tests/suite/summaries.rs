//! What the command line prints for a failure, and the plans that it writes.

use std::fs;
use std::process::Command;

use quorate_sim::base::violation::{Invariant, Violation};
use quorate_sim::report::summary::{MAX_LINES, Summary};
use quorate_sim::run::small_worlds::{SmallWorld, WorldFailure};
use quorate_testkit::worlds::World;

/// This plan fails without a planted bug.
pub(crate) const UNFENCED: &str = "../traces/seen/a_lock_without_fencing.plan";

/// Returns the exit code, the output and the warnings.
pub(crate) fn simulator(args: &[&str]) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_quorate-sim")).args(args).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

pub(crate) fn file(name: &str, bytes: &[u8]) -> String {
    let path = format!("{}/{name}", env!("CARGO_TARGET_TMPDIR"));
    fs::write(&path, bytes).unwrap();
    path
}

#[test]
fn a_failed_replay_ends_with_its_summary() {
    let (code, output, _) = simulator(&["run", "--plan", UNFENCED]);
    assert!(code == 1 && output.starts_with("quorate plan 4\n"));
    let summary = &output[output.find("=== Failure summary").unwrap()..];
    assert!(summary.lines().count() <= MAX_LINES, "{summary}");
    for part in ["Guarantee: fencing", "Expected:", "token 5", "lock client", "History of lease"] {
        assert!(summary.contains(part), "{part}: {summary}");
    }
    assert!(summary.contains(&format!("Next:      make sim PLAN={UNFENCED} AT=")), "{summary}");
}

#[test]
fn a_summary_keeps_both_sides_of_a_long_comparison_and_the_last_steps() {
    let what = format!("left: {0}\nright: {0}", "välue ".repeat(5000));
    let steps: Vec<String> = (0..100).map(|step| format!("step\n{step}")).collect();
    let violation = Violation::new(Invariant::Assertion, what);
    let summary = Summary::of_steps(&violation, &steps, "make it".to_owned()).to_string();
    assert_eq!(summary.lines().count(), MAX_LINES);
    assert!(summary.lines().all(|line| line.chars().count() <= 120));
    assert!(summary.contains("right: ") && summary.ends_with("step 99\nNext:      make it"));
}

#[test]
fn a_printed_plan_fails_again() {
    let (code, output, errors) = simulator(&["plan", "--plan", UNFENCED]);
    assert!(code == 0 && output.lines().any(|line| line == "quorate plan 4"), "{errors}");
    let written = file("written.plan", output.as_bytes());
    assert_eq!(simulator(&["run", "--quiet", "--plan", &written]).0, 1);
}

#[test]
fn a_run_warns_of_faults_that_had_no_effect() {
    let text = "\u{feff}quorate plan 4\r\nfault at 0s for 1s crash leader\r\n\
                fault when 1 installs for 1s crash 1\r\nfault at 3s for 1s crash leader\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (code, _, warnings) = simulator(&["run", "--plan", &file("idle.plan", &utf16)]);
    assert_eq!((code, warnings.lines().count()), (0, 2), "{warnings}");
    assert!(warnings.contains("at that time: fault 1 ") && warnings.contains("duration: fault 2 "));
}

#[test]
fn a_saved_file_may_have_a_byte_order_mark_but_no_malformed_bytes() {
    for (command, header) in [
        (&["plan", "--plan"][..], "quorate plan 4"),
        (&["startup", "--plan"], "quorate startup plan 1"),
    ] {
        let run = |bytes: &[u8]| simulator(&[command, &[&file("saved.plan", bytes)]].concat());
        let text = format!("\u{feff}{header}\n# caf\u{e9}\n");
        let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for saved in [text.as_bytes(), &utf16] {
            let (code, _, error) = run(saved);
            assert_eq!(code, 0, "{error}");
        }
        let latin1 = [header.as_bytes(), b"\n# caf\xe9\n"].concat();
        for (saved, reason) in [
            (&latin1[..], "line 2: not valid UTF-8"),
            (&utf16[..utf16.len() - 1], "line 2: not valid UTF-16BE"),
        ] {
            let (code, _, error) = run(saved);
            assert!(code == 2 && error.contains(reason), "{error}");
        }
    }
}

#[test]
fn a_failed_assertion_shows_the_first_field_that_differs() {
    for (left, right, shown) in [
        (
            "Ok(R { kvs: [K { v: 1 }, K { v: 2 }] })",
            "Ok(R { kvs: [K { v: 1 }, K { v: 3 }] })",
            "kvs[1].v is 2; expected 3",
        ),
        (r#"K { k: "é\", [", v: 1 }"#, r#"K { k: "é\", [", v: 2 }"#, "v is 1; expected 2"),
        ("[K { v: 1 }]", "[K { v: 1 }, K { v: 2 }]", "[1] is nothing; expected K { v: 2 }"),
        ("{7: Some(1)}", "{7: None}", "[7] is 1; expected None"),
        ("Err(Gone)", "Ok(K { k: 0, v: 1 })", "found Err(Gone); expected K { v: 1 }"),
        ("Some(K { k: 1, v: 1 })", "K { k: 1, v: 2 }", "v is 1; expected 2"),
        ("[1, 2]", "[1]", "found [1, 2]; expected [1]"),
    ] {
        let what = format!("assertion `left == right` failed: x\n  left: {left}\n right: {right}");
        let violation = Violation::new(Invariant::Assertion, what);
        let summary = Summary::of_steps(&violation, &[], String::new()).to_string();
        assert!(summary.contains(&format!("Actual:    x: {shown}\n")), "{summary}");
    }
}

#[test]
fn a_summary_keeps_the_scenario_of_a_small_world() {
    let world = World { name: "broken", run: |_| panic!("wrong"), guarantee: "it passes" };
    let mut failure = WorldFailure::find([SmallWorld::Model(world)], 1).unwrap();
    failure.steps = (0..100).map(|step| format!("step {step}")).collect();
    failure.steps[0] = format!("== {}last field", "field ".repeat(60));
    let summary = Summary::of_small_world(&failure, 1, None).to_string();
    assert_eq!(summary.lines().count(), MAX_LINES);
    for part in ["Scenario:  field", "last field\n", "step 99\n"] {
        assert!(summary.contains(part), "{summary}");
    }
}

#[test]
fn a_sweep_of_a_plan_saves_a_failed_seed_for_its_replay() {
    let (directory, plan) = (env!("CARGO_TARGET_TMPDIR"), fs::canonicalize(UNFENCED).unwrap());
    let mut sweep = Command::new(env!("CARGO_BIN_EXE_quorate-sim"));
    sweep.args(["sweep", "--failures=1", "--threads=1", "--plan"]).arg(plan);
    let output = sweep.current_dir(directory).output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.code() == Some(1) && text.contains("Guarantee: fencing"), "{text}");
    let violation = text.lines().next().unwrap().split_once(": ").unwrap().1;
    let saved = text.split_once("PLAN=").unwrap().1.split_whitespace().next().unwrap();
    let (code, replay, _) = simulator(&["run", "--plan", &format!("{directory}/{saved}")]);
    assert!(code == 1 && replay.contains(violation), "{replay}");
}

#[test]
fn a_timeline_has_the_logs_at_every_step() {
    let page = format!("{}/logs.html", env!("CARGO_TARGET_TMPDIR"));
    simulator(&["run", "--quiet", "--plan", "../docs/tour/plans/conflict.plan", "--html", &page]);
    let page = fs::read_to_string(page).unwrap();
    // The role, term, commit index and base of n1, and its entries from index 3.
    let put = page.find(r#",0,"leader",2,2,0,3,[[2,"put k1"]]]"#).unwrap();
    assert!(page[put..].contains(r#",0,"follower",4,4,0,3,[[3,"no-op"],[4,"no-op"]]]"#));
}
