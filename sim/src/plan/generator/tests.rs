use std::collections::BTreeSet;

use super::*;
use crate::plan::Settings;
use crate::plan::validation::problems;

fn names(seeds: u64) -> BTreeSet<&'static str> {
    (1..=seeds).flat_map(|seed| Generated::new(seed, None).scenarios).collect()
}

#[test]
fn the_default_seeds_contain_every_scenario() {
    let drawn = names(1000);
    let all = FOCUSED.iter().map(|it| it.name).chain(MIXED.iter().map(|it| it.name));
    let missing: Vec<_> = all.filter(|name| !drawn.contains(name)).collect();
    assert_eq!(missing, [""; 0]);
}

#[test]
fn every_generated_plan_is_valid() {
    for seed in 1..=1000 {
        for plan in [Plan::draw(seed), Plan::dense(seed), Plan::busy(seed)] {
            if let Some(problem) = problems(&plan).first() {
                panic!("seed {seed}: {}: {}", problem.line.text(&plan), problem.reason);
            }
        }
    }
}

/// A scenario may not remove or change a fault or an operation. It may change a setting that an
/// earlier one has changed only to add something, or to tighten a limit.
#[test]
fn no_scenario_undoes_an_earlier_one() {
    const GROWING: [&str; 5] = [
        "clients",
        "spare_machines",
        "dead_peer_urls",
        "range_step_keys",
        "compaction_batch_limit",
    ];
    const SHRINKING: [&str; 3] = ["compaction_batch", "trailing_entries", "snapshot_chunk_bytes"];
    for seed in 1..=500 {
        let mut draft = Draft::new(seed, Density::Dense, None);
        let mut changed = BTreeSet::new();
        for scenario in MIXED {
            let before = draft.plan.clone();
            if !scenario.try_to_add(&mut draft) {
                continue;
            }
            let after = &draft.plan;
            let step = format!("seed {seed}, {}", scenario.name);
            assert!(after.faults.starts_with(&before.faults), "{step}");
            let old_ops = after.ops.iter().filter(|op| op.number as usize <= before.ops.len());
            assert!(old_ops.eq(&before.ops), "{step}");
            for setting in after.settings.differences(&before.settings) {
                let is_first_change = changed.insert(setting.field);
                let value = |plan: &Plan| (setting.print)(&plan.settings).parse::<u64>().ok();
                let is_allowed = is_first_change
                    || (GROWING.contains(&setting.field) && value(after) > value(&before))
                    || (SHRINKING.contains(&setting.field) && value(after) < value(&before))
                    // A larger workload raises the minimum that an earlier scenario has set.
                    || (setting.field == "snapshot_chunk_bytes" && after.ops != before.ops);
                assert!(is_allowed, "{step}: {}", setting.field);
            }
        }
    }
}

#[test]
fn a_planted_bug_changes_only_the_lock_clients() {
    let without_locks = |mut plan: Plan| {
        plan.settings.lock_clients = 0;
        plan.settings.election_observers = 0;
        plan.settings.repeated_lock_requests = false;
        plan
    };
    for bug in [Bug::all().find(|it| it.needs_locks()), Bug::all().find(|it| !it.needs_worlds())] {
        assert!(bug.is_some());
        for seed in 1..=100 {
            let planted = Generated::new(seed, bug).plan;
            assert_eq!(without_locks(planted), without_locks(Plan::draw(seed)));
        }
    }
}

/// The mechanisms that the server always has, and that these settings turn off.
fn turned_off(settings: &Settings) -> Vec<&'static str> {
    let mechanisms = [
        ("streams", settings.has_peer_streams()),
        ("connections", settings.has_peer_connections()),
        ("pre-vote", settings.pre_vote),
        ("check-quorum", settings.check_quorum),
        ("fast-failover", settings.fast_failover),
        ("publish-attributes", settings.publish_attributes),
        ("feature-levels", settings.feature_levels),
        ("disk-reports", settings.disk_reports),
        ("batching", settings.batching_threshold > 0),
    ];
    mechanisms.into_iter().filter(|(_, is_on)| !is_on).map(|(name, _)| name).collect()
}

#[test]
fn four_in_five_seeds_run_every_mechanism_and_the_others_turn_off_each() {
    assert_eq!(turned_off(&Settings::DEFAULT), [""; 0]);
    let all: Vec<Settings> = (1..=1000).map(|seed| Plan::draw(seed).settings).collect();
    let complete = all.iter().filter(|it| it.base_level_count == 0 && turned_off(it).is_empty());
    assert!(complete.count() >= 800);
    let off: BTreeSet<_> = all.iter().flat_map(turned_off).collect();
    assert_eq!(off.len(), 9, "{off:?}");
}
