//! Startup plans. Every seed of a sweep runs one; these tests show that they can fail, and what
//! they reach.

use std::sync::{Arc, Mutex};

use quorate_sim::base::violation::Invariant;
use quorate_sim::run::startup::StartupPlan;

/// Runs a plan that must hold, and returns its events.
fn events(plan: &StartupPlan) -> String {
    let lines = Arc::new(Mutex::new(Vec::new()));
    let sink = Arc::clone(&lines);
    let verdict = plan.run(Some(Box::new(move |line| sink.lock().unwrap().push(line.to_owned()))));
    assert_eq!(verdict, Ok(()), "{plan}");
    lines.lock().unwrap().join("\n")
}

fn plan(lines: &str) -> StartupPlan {
    format!("quorate startup plan 1\n{}", lines.replace("; ", "\n")).parse().unwrap()
}

#[test]
fn random_seeds_find_the_split_brain_of_the_old_handshake() {
    let old = |seed| format!("{}old-handshake", StartupPlan::draw(seed)).parse::<StartupPlan>();
    let splits =
        |plan: &StartupPlan| plan.run(None).is_err_and(|it| it.what.contains("split brain"));
    let found = (1..20).map(|seed| old(seed).unwrap()).find(splits).expect("no seed finds it");
    let shrunk = found.shrink(Invariant::ElectionSafety).to_string();
    assert!(shrunk.lines().count() < 10, "{shrunk}");
    assert!(events(&shrunk.replace("old-handshake", "").parse().unwrap()).contains("is rejected"));
}

#[test]
fn random_seeds_find_that_a_copy_stops_its_original_without_the_probe() {
    let unprobed = |plan: &StartupPlan| format!("{plan}no-probe").parse::<StartupPlan>().unwrap();
    let stops = |plan: &StartupPlan| {
        unprobed(plan).run(None).is_err_and(|it| it.invariant == Invariant::MemberMustStart)
    };
    let found = (1..20).map(StartupPlan::draw).find(stops).expect("no seed finds it");
    assert_eq!(found.run(None), Ok(()));
    for lines in [
        "seed 17; members 3; run-copies 1 crash 36",
        "members 3; run-copy 2",
        "members 3; run-forced-copy 2 partitioned",
        "seed 2; add 3 crash 18; run-copies 1 partitioned crash 5",
    ] {
        assert!(stops(&plan(lines)), "{lines}");
        assert_eq!(plan(lines).run(None), Ok(()), "{lines}");
    }
}

#[test]
fn seeds_reach_every_outcome() {
    let all: String = (1..150).map(|seed| events(&StartupPlan::draw(seed))).collect();
    for event in [
        "is rejected: replaced",
        "is rejected: copy",
        "is rejected: removed",
        "Disputed",
        "Probing",
        "Duplicate",
        "ConnectedElsewhere",
        "WrongRecipient",
        "does not start: member",
        "with its own --data-dir",
        "--force-new-cluster: permanently",
        "was already applied",
        "this member has no data",
        "fetches the keyspace",
        "is interrupted: crash",
        "is interrupted: power-loss",
        "is interrupted: disk-full",
    ] {
        assert!(all.contains(event), "no seed has reached \"{event}\"");
    }
}

#[test]
fn a_startup_can_be_interrupted_between_any_two_operations() {
    for step in [
        "rebuild 1",
        "add 3",
        "restart 1",
        "lose-backend 2",
        "force 2",
        "restore 1",
        "empty-disk 1",
    ] {
        for kind in ["crash", "power-loss"] {
            let run =
                |n: &u64| events(&plan(&format!("seed {n}; add 2; backup 1; {step} {kind} {n}")));
            let operations = (0..).take_while(|n| run(n).contains("is interrupted")).count();
            assert!(operations > 6, "{step}: {operations} operations");
        }
    }
}

#[test]
fn plans_that_once_failed_hold() {
    for lines in [
        // Short-lived connections had lengthened the pause between redials.
        "seed 103; add 2; old-flags 1 partitioned disk-full 0; restart 1; empty-disk 1",
        // Only the WAL lists the newest member.
        "seed 771; add-learner 4 power-loss 5; wrong-disk 4",
        "seed 82; add-learner 3; force 3 power-loss 26",
        // The learner has no evidence against the copy, and must not record its start.
        "seed 1; copy 1; add-learner 2; add 3; old-disk 1",
        // The copy was forced in an earlier cluster with the same IDs.
        "members 3; force 1; copy 1; rebuild 1; add 4; old-disk 1",
    ] {
        assert_eq!(plan(lines).run(None), Ok(()), "{lines}");
    }
}

#[test]
fn a_plan_reads_back_and_runs_the_same_way() {
    let drawn = StartupPlan::draw(7);
    let saved = format!("\u{feff}# a remark\n{drawn}").replace('\n', " \r\n");
    assert_eq!(saved.parse().as_ref(), Ok(&drawn));
    assert_eq!(events(&drawn), events(&drawn));
    for line in ["add", "add 0", "add 5", "grow 1", "add 1 crash", "add 1 burn 3", "members 9"] {
        let error = format!("quorate startup plan 1\n{line}").parse::<StartupPlan>().unwrap_err();
        assert!(error.to_string().starts_with("line 2: expected"), "{error}");
    }
}
