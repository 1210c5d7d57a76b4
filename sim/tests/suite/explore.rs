//! Guided search is deterministic and generates valid plans.

use std::time::Duration;

use quorate_core::random::Random;
use quorate_sim::base::counters::Counter;
use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, Outcome, simulate};
use quorate_sim::search::explore::choice::Choice;
use quorate_sim::search::explore::{Search, vary};
use quorate_sim::search::shrink::Budget;

fn budget(runs: u64) -> Budget {
    Budget { runs, time: Duration::MAX }
}

/// Runs a batch of plans, and returns whether they added coverage.
fn adds_coverage(search: &mut Search, runs: u64, threads: usize) -> bool {
    let (reached, before) = (search.corpus().reached(), search.runs());
    let found = search.run(budget(runs), threads, &|| {});
    assert!(found.is_none() && search.runs() == before + runs, "{found:?}");
    search.corpus().reached() > reached
}

fn next_plans(search: &mut Search) -> Vec<Plan> {
    (0..20).map(|_| search.next_plan()).collect()
}

#[test]
fn search_is_deterministic_and_mutates_plans_once_coverage_stalls() {
    let is_varied = |plan: &Plan| *plan != Plan::busy(plan.settings.seed);
    let next = |seed, threads| {
        let mut search = Search::new(seed, None);
        assert!(adds_coverage(&mut search, 8, threads));
        assert!(!next_plans(&mut search).iter().any(is_varied));
        while adds_coverage(&mut search, 1, threads) {}
        let plans = next_plans(&mut search);
        assert!(plans.iter().any(is_varied));
        (search.corpus().reached(), plans)
    };
    assert_eq!(next(1, 1), next(1, 3));
    assert_ne!(Search::new(1, None).next_plan(), Search::new(2, None).next_plan());
}

#[test]
fn mutated_plans_round_trip_through_text() {
    let mut random = Random::new(1);
    let mut plan = Plan::draw(1);
    for seed in 1000..1500 {
        let old = if seed % 10 == 0 { Plan::busy(seed - 1000) } else { plan };
        plan = vary::vary(old.clone(), seed, &mut random);
        assert!(plan != old && plan.to_string().parse() == Ok(plan.clone()), "seed {seed}:\n{old}");
    }
}

#[test]
fn a_plan_that_was_run_is_not_chosen_before_a_new_one() {
    let mut choice = Choice::default();
    for seed in 0..20 {
        let (old, new) = (Plan::busy(2 * seed), Plan::busy(2 * seed + 1));
        for _ in 0..20 {
            choice.pick([old.clone()].into_iter());
        }
        assert!(choice.pick([old, new.clone()].into_iter()) == Some(new), "seed {seed}");
    }
}

#[test]
fn selection_does_not_favor_plans_with_many_faults() {
    let faults = |plan: Plan| plan.faults.len();
    let drawn = (0..1000).map(Plan::dense).map(faults).sum::<usize>() / 1000;
    let mut choice = Choice::default();
    let next = |n: u64| choice.pick((50 * n..50 * (n + 1)).map(Plan::dense));
    let chosen = (0..20).filter_map(next).map(faults).sum::<usize>() / 20;
    assert!(2 * chosen < 3 * drawn, "{chosen} faults in a chosen plan, {drawn} in any");
}

#[test]
fn dense_plans_combine_rare_features() {
    let has_all = |Plan { settings, .. }: &Plan| {
        settings.auth && settings.spare_machines > 0 && settings.backups
    };
    let dense: Vec<u64> =
        (0..1000).filter(|seed| Plan::draw(*seed) == Plan::dense(*seed)).collect();
    assert!((100..150).contains(&dense.len()), "{} of 1000 seeds draw them", dense.len());
    let usual = (0..1000).filter(|seed| !dense.contains(seed)).map(Plan::draw).filter(has_all);
    let (usual, dense) = (usual.count(), (0..1000).map(Plan::dense).filter(has_all).count());
    assert!(dense > 50 && dense > 10 * usual, "{dense} dense plans have all three, {usual} others");
}

#[test]
fn busy_plans_complete_more_calls_than_dense_plans() {
    let percent_answered = |draw: fn(u64) -> Plan| {
        let each = (0..20).map(|seed| {
            let Outcome { verdict, counters, .. } = simulate(draw(seed), Engine::Raw, None, None);
            assert_eq!(verdict, Ok(()), "seed {seed}");
            100 * counters.get(Counter::Responses) / counters.get(Counter::Calls)
        });
        each.sum::<u64>() / 20
    };
    let (busy, dense) = (percent_answered(Plan::busy), percent_answered(Plan::dense));
    assert!(busy > dense, "{busy} % in busy plans, {dense} % in dense ones");
}

#[cfg(planted)]
#[test]
fn a_planted_bug_is_found() {
    use quorate_sim::base::bug::Bug;

    let bug: Bug = "members-are-nobody".parse().unwrap();
    let found = Search::new(1, Some(bug)).run(budget(200), 2, &|| {}).expect("a finding");
    assert!(bug.may_break(found.violation.invariant), "{}", found.violation);
}
