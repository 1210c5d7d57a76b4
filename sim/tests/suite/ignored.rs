//! `--ignore` on correct code. `manual.rs` tests it with planted bugs.

use quorate_sim::plan::Plan;

use crate::summaries::{file, simulator};

const BOTH: &str = "commit-rule,leader-completeness";

#[test]
fn ignoring_a_check_changes_no_event_and_is_reported() {
    let hash = |text: &str| text.lines().find(|line| line.starts_with("hash: ")).map(str::to_owned);
    for command in [&["run", "--quiet", "--seed", "3"][..], &["sweep", "--seeds", "3..6"]] {
        let (_, usual, _) = simulator(command);
        let (code, text, _) =
            simulator(&[command, &["--ignore", "leader-completeness,commit-rule"]].concat());
        assert!(code == 0 && hash(&text).is_some() && hash(&text) == hash(&usual), "{text}");
        assert!(text.contains(&format!("\nignored: {BOTH}\n")) && !usual.contains("ignored:"));
    }
}

#[test]
fn other_checks_cannot_be_ignored() {
    let (code, _, error) = simulator(&["run", "--seed", "1", "--ignore", "election-safety"]);
    assert!(code == 2 && error.contains("commit-rule, leader-completeness"), "{error}");
    let unfenced = "../traces/seen/a_lock_without_fencing.plan";
    let (code, text, _) = simulator(&["run", "--quiet", "--plan", unfenced, "--ignore", BOTH]);
    assert!(code == 1 && text.contains(&format!(" IGNORE={BOTH} AT=")), "{text}");
}

#[test]
fn a_replay_keeps_the_flag_that_lifts_a_line_of_the_plan() {
    let unfenced = include_str!("../../../traces/seen/a_lock_without_fencing.plan");
    let unfenced = unfenced.parse::<Plan>().unwrap().to_string();
    let plan = file("lifted.plan", format!("{unfenced}ignore commit-rule\n").as_bytes());
    let (code, text, _) = simulator(&["run", "--quiet", "--plan", &plan, "--ignore", "none"]);
    assert!(code == 1 && text.contains(" IGNORE=none AT="), "{text}");
}

#[test]
fn an_experiment_saves_it_in_its_plans() {
    let experiment = file("ignored.experiment", b"quorate experiment 2\nseeds 1..2\nduration 2s\n");
    let out = format!("{}/ignored", env!("CARGO_TARGET_TMPDIR"));
    let (code, text, _) =
        simulator(&["experiment", &experiment, "--out", &out, "--ignore", "commit-rule"]);
    assert!(code == 0 && text.contains("ignored: commit-rule\n"), "{text}");
    let plan = format!("{out}/variant-1.plan");
    assert!(simulator(&["run", "--quiet", "--plan", &plan]).1.contains("ignored: commit-rule\n"));
    assert!(
        !simulator(&["run", "--quiet", "--plan", &plan, "--ignore", "none"]).1.contains("ignored:")
    );
}
