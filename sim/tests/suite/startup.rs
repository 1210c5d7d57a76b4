//! Startup plans. Every seed of a sweep runs one; these tests show that they can fail, and what
//! they reach.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use quorate_sim::run::small_worlds::SmallWorld;
use quorate_sim::run::startup::StartupPlan;
use quorate_testkit::migration::{Mistake, world_with};
use quorate_testkit::worlds::{ALL, World};

const REFERENCE: &str = include_str!("../../../docs/startup-plans.md");

/// Runs a plan that must pass, and returns its events.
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

/// The plan that the reference shows.
fn documented_plan() -> StartupPlan {
    REFERENCE.split("```").nth(1).unwrap().trim_start_matches("text").parse().unwrap()
}

/// Plans in which a running copy of a data directory meets the peers of the original.
const RUNNING_COPIES: [&str; 4] = [
    "seed 17; members 3; run-copies 1 crash 36",
    "seed 1; members 3; run-copy 2",
    "members 3; run-forced-copy 2 partitioned",
    "seed 2; add 3 crash 18; run-copies 1 partitioned crash 5",
];

#[test]
fn an_emptied_sole_voter_is_rejected() {
    assert!(events(&documented_plan()).contains("n1 is rejected"));
}

#[test]
fn a_running_copy_does_not_stop_its_original() {
    for lines in RUNNING_COPIES {
        assert_eq!(plan(lines).run(None), Ok(()), "{lines}");
    }
}

#[cfg(planted)]
mod planted {
    use quorate_sim::base::bug::Bug;
    use quorate_sim::base::violation::Invariant;

    use super::*;

    #[test]
    fn random_seeds_find_the_split_brain_of_a_sole_voter_that_ignores_evidence() {
        Bug::activate(Some("sole-voter-ignores-evidence".parse().unwrap()));
        let verdict = documented_plan().run(None).unwrap_err().what;
        assert!(verdict.starts_with("split brain") && verdict.contains("; expected"), "{verdict}");
        let splits =
            |plan: &StartupPlan| plan.run(None).is_err_and(|it| it.what.contains("split brain"));
        let found = (1..20).map(StartupPlan::draw).find(splits).expect("no seed finds it");
        let shrunk = found.shrink(Invariant::ElectionSafety);
        assert!(shrunk.to_string().lines().count() < 9, "{shrunk}");
        Bug::activate(None);
        assert!(events(&shrunk).contains("is rejected"));
    }

    #[test]
    fn random_seeds_find_that_a_copy_stops_its_original_without_the_probe() {
        Bug::activate(Some("new-process-is-not-probed".parse().unwrap()));
        let stops = |plan: &StartupPlan| {
            plan.run(None).is_err_and(|it| it.invariant == Invariant::MemberMustStart)
        };
        let found = (1..20).map(StartupPlan::draw).find(stops).expect("no seed finds it");
        for lines in RUNNING_COPIES {
            assert!(stops(&plan(lines)), "{lines}");
        }
        Bug::activate(None);
        assert_eq!(found.run(None), Ok(()));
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
        "restoring a backup",
        "step add-beside-copy",
        " overlap ",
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
        // Only a removed member has the lost keyspace.
        "seed 2596; add 4 power-loss 34; remove 4 overlap 25; lose-any-backend 1",
        // A restarted peer reports the ID of the joiner's predecessor.
        "seed 2623; members 3; add 4 power-loss 5 overlap 49; restart 1 overlap 1; \
         remove 1 disk-full 15; add 1 crash 16 overlap 9; outage 3",
        // The copy was forced in an earlier cluster with the same IDs.
        "members 3; force 1; copy 1; rebuild 1; add 4; old-disk 1",
        // A learner is removed before it has started, while its promotion is being rejected.
        "seed 371879351; add 3; add 4 overlap 0; restart 1 crash 14; restart 1 overlap 4; \
         remove 1; power-cut 3 overlap 36; add-learner 1 power-loss 35 overlap 4; \
         add 1 disk-full 16383 overlap 16; remove 1",
    ] {
        assert_eq!(plan(lines).run(None), Ok(()), "{lines}");
    }
}

#[test]
fn a_plan_reads_back_and_runs_the_same_way() {
    let drawn = StartupPlan::draw(7);
    let saved = format!("# a remark\n{drawn}").replace('\n', " \r\n");
    assert_eq!(saved.parse().as_ref(), Ok(&drawn));
    assert_eq!(events(&drawn), events(&drawn));
    for line in ["add", "add 0", "add 5", "grow 1", "add 1 crash", "add 1 burn 3", "members 9"] {
        let error = format!("quorate startup plan 1\n{line}").parse::<StartupPlan>().unwrap_err();
        assert!(error.to_string().starts_with("line 2: expected"), "{error}");
    }
}

#[test]
fn an_overlapping_step_begins_before_the_cluster_settles() {
    for ticks in [0, 7] {
        let events = events(&plan(&format!("add 2 overlap {ticks}; remove 1")));
        let time = |step| {
            let line = events.lines().find(|line| line.contains(step)).unwrap();
            line.split_whitespace().next().unwrap().replace('.', "").parse::<u64>().unwrap()
        };
        assert_eq!(time("step remove") - time("step add"), ticks * 10_000);
    }
}

#[test]
fn a_sole_voter_that_loses_its_backend_recovers_as_documented() {
    let (fetch, restore, skip) = ("fetches the keyspace", "restoring a backup", "skipped");
    // The WAL of a restored member lacks the entries in the backup.
    let compacted = "backup 1; restore 1; ";
    for (lines, expected) in [
        // The WAL still has all entries.
        ("lose-any-backend 1".to_owned(), None),
        (format!("{compacted}add-learner 2; lose-any-backend 1"), Some(fetch)),
        (format!("{compacted}lose-any-backend 1"), Some(restore)),
        (format!("{compacted}lose-backend 1"), Some(skip)),
    ] {
        let events = events(&plan(&lines));
        let found = [skip, restore, fetch].into_iter().find(|it| events.contains(it));
        assert_eq!(found, expected, "{lines}");
    }
}

#[test]
fn a_joiner_does_not_record_the_copy_that_it_meets_first() {
    let events = events(&plan("members 3; add-beside-copy 4"));
    assert!((5..8).any(|copy| events.contains(&format!("n{copy} dials n4: Probing"))), "{events}");
}

fn warnings(lines: &str) -> Result<Vec<String>, String> {
    let text = format!("quorate startup plan 1; {lines}").replace("; ", "\r\n");
    StartupPlan::parse_with_warnings(&text).map(|(_, it)| it).map_err(|error| error.to_string())
}

#[test]
fn a_released_line_without_effect_gets_a_warning() {
    for (lines, expected) in [
        ("restart 2", "line 2: `restart` has no effect: machine 2 is not a member"),
        ("members 3; force 2; copy 1", "line 4: `copy` has no effect: machine 1 is not a member"),
        ("add 2; members 2", "line 2: `add` has no effect: machine 2 is already a voter"),
        ("add-learner 2; remove 1", "line 3: `remove` has no effect: machine 1 is the sole voter"),
        ("restore 1", "line 2: `restore` has no effect: no `backup` precedes it"),
        ("add 2; old-disk 1", "line 3: `old-disk` has no effect: machine 1 has no earlier `copy`"),
        ("empty-disk 1", "line 2: `empty-disk` has no effect: machine 1 has no peer"),
        ("restart 1 partitioned", "line 2: `partitioned` has no effect on `restart`"),
        ("copy 1 crash 3", "line 2: `crash` has no effect: `copy` starts no process"),
        ("seed 1; seed 2", "line 2: line 3 overrides `seed`"),
        (
            "old-handshake",
            "line 2: the setting `old-handshake` no longer exists; use \
             BUG=sole-voter-ignores-evidence instead",
        ),
        (
            "no-probe",
            "line 2: the setting `no-probe` no longer exists; use BUG=new-process-is-not-probed \
             instead",
        ),
    ] {
        assert_eq!(warnings(lines).unwrap(), [expected]);
        assert_eq!(plan(lines).run(None), Ok(()), "{lines}");
    }
    assert_eq!(warnings("add 2; copy 1; restart 1; old-disk 1 partitioned"), Ok(Vec::new()));
}

#[test]
fn any_other_line_without_effect_is_rejected() {
    for (lines, expected) in [
        ("lose-any-backend 2", "line 2: `lose-any-backend` has no effect"),
        ("add 2 overlap 1; restart 3", "line 3: `restart` has no effect"),
        ("add 2 overlap 1", "line 2: `overlap` needs a next step"),
        ("force 1 overlap 1; restart 1", "line 2: `force` cannot overlap"),
        ("add 2 overlap 1; copy 2", "line 3: `copy` must wait for `add 2 overlap 1`"),
        ("add 2 overlap 1001; add 3", "line 2: expected an overlap of at most 1000"),
        ("add 2 crash 1 power-loss 2", "line 2: expected only one interruption"),
        ("seed", "line 2: expected one number"),
    ] {
        let error = warnings(lines).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
    for drawn in (0..500).map(StartupPlan::draw) {
        assert_eq!(drawn.to_string().parse(), Ok(drawn));
    }
}

#[test]
fn the_reference_lists_exactly_the_keywords_of_the_parser() {
    let mut documented = BTreeSet::new();
    for row in REFERENCE.lines().filter(|line| line.starts_with("| ")).skip(1) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        for form in cells[2].split('`').skip(1).step_by(2) {
            documented.insert(form.split(' ').next().unwrap().to_owned());
            let machine = if form.starts_with("add") { "2" } else { "1" };
            let step = if cells[1] == "Option" { "restart 1 " } else { "" };
            let lines = format!("{step}{}; restart 1", form.replace(['M', 'N'], machine));
            // Some steps need more members than this plan has.
            let error = warnings(&lines).err().filter(|it| !it.contains("has no effect"));
            assert_eq!(error, None, "{lines}");
        }
    }
    let errors = ["unknown", "add 2 unknown"].map(|line| warnings(line).unwrap_err());
    let accepted = errors.iter().flat_map(|it| it.split_once("one of ").unwrap().1.split(", "));
    assert_eq!(documented, accepted.map(String::from).collect());
}

#[test]
fn the_verdict_of_a_small_world_begins_with_its_guarantee() {
    let world = *ALL.iter().find(|world| world.name == "migration from etcd").unwrap();
    let run = |seed| _ = world_with(seed, Some(Mistake::IgnoresCommitted));
    let broken = SmallWorld::Model(World { run, ..world });
    let verdict = (0..2000).find_map(|seed| broken.run(seed, None).err()).unwrap().what;
    let (first, second) = verdict.split_once('\n').unwrap();
    assert_eq!(first, format!("migration from etcd: {}", world.guarantee));
    assert!(second.contains("; expected "), "{verdict}");
}

#[test]
fn a_lost_backend_is_fetched_from_a_member_that_a_lagging_peer_did_not_list() {
    for lines in [
        "seed 861115382; members 1; add-learner 2 power-loss 12; add 3; remove 3 crash 21 \
         overlap 9; add 4; outage 3 disk-full 511; add 2; remove 1; outage 3 disk-full 15; add \
         3 overlap 0; add-learner 1 crash 33 overlap 4; power-cut 2 power-loss 36 overlap 36; \
         lose-any-backend 4",
        "seed 861118599; members 1; add 2 overlap 25; lose-any-backend 1 power-loss 8 overlap \
         64; power-cut 2 disk-full 3; remove 1 power-loss 25 overlap 0; add 3 disk-full 15 \
         overlap 25; lose-backend 2 crash 5 overlap 9; outage 1 crash 7",
    ] {
        assert!(!events(&plan(lines)).contains("restoring a backup"), "{lines}");
    }
}
