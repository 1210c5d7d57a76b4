//! Guided search: it repeats itself, and makes plans that can be run.

use std::time::Duration;

use quorate_core::random::Random;
use quorate_sim::Plan;
use quorate_sim::explore::choice::Choice;
use quorate_sim::explore::{Search, vary};
use quorate_sim::shrink::Budget;

fn budget(runs: u64) -> Budget {
    Budget { runs, time: Duration::MAX }
}

#[test]
fn a_seed_decides_the_search_on_any_number_of_threads() {
    let next = |seed, threads| {
        let mut search = Search::new(seed, None);
        let found = search.run(budget(20), threads, &|| {});
        assert!(found.is_none() && search.runs() == 20, "{found:?}");
        let plans: Vec<Plan> = (0..8).map(|_| search.next_plan()).collect();
        (search.corpus().reached(), plans)
    };
    assert_eq!(next(1, 1), next(1, 3));
    assert_ne!(next(1, 1), next(2, 1));
}

#[test]
fn varied_plans_read_back_from_their_text() {
    let mut random = Random::new(1);
    let mut plan = Plan::draw(1);
    for seed in 1000..1500 {
        let old = if seed % 10 == 0 { Plan::draw(seed - 1000) } else { plan };
        plan = vary::vary(old.clone(), seed, &mut random);
        assert!(plan != old && plan.to_string().parse() == Ok(plan.clone()), "seed {seed}:\n{old}");
    }
}

#[test]
fn rare_things_come_together_in_the_plans_that_are_chosen() {
    let has_both = |plan: &Plan| plan.settings.users > 0 && plan.settings.reserve > 0;
    let drawn = (0..1000).filter(|seed| has_both(&Plan::draw(*seed))).count();
    let mut choice = Choice::default();
    let next = |n: u64| choice.pick((50 * n..50 * (n + 1)).map(Plan::draw));
    let chosen = (0..20).filter_map(next).filter(has_both).count();
    // One plan in fifty is chosen. At random, as many of them would have both as of all.
    let (of_all, of_chosen) = (drawn * 20, chosen * 1000);
    assert!(
        of_chosen >= 5 * of_all,
        "{drawn} of 1000 have both, and {chosen} of 20 that were chosen"
    );
}

#[test]
fn rare_things_come_together_in_dense_plans() {
    let has_all = |Plan { settings, .. }: &Plan| {
        settings.users > 0 && settings.reserve > 0 && settings.backups > 0
    };
    let dense: Vec<u64> =
        (0..1000).filter(|seed| Plan::draw(*seed) == Plan::dense(*seed)).collect();
    assert!((100..150).contains(&dense.len()), "{} of 1000 seeds draw them", dense.len());
    let usual = (0..1000).filter(|seed| !dense.contains(seed)).map(Plan::draw).filter(has_all);
    let (usual, dense) = (usual.count(), (0..1000).map(Plan::dense).filter(has_all).count());
    assert!(dense > 50 && dense > 10 * usual, "{dense} dense plans have all three, {usual} others");
}

#[cfg(planted)]
#[test]
fn a_planted_bug_is_found() {
    use quorate_core::planted::Bug;
    use quorate_sim::bugs::expected;

    let bug = Bug::MembersAreNobody;
    let found = Search::new(1, Some(bug)).run(budget(200), 2, &|| {}).expect("a finding");
    assert!(expected(bug).contains(&found.violation.invariant), "{}", found.violation);
}
