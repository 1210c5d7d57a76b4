//! The released types convert to and from the current ones, and run on the same simulator.

#![allow(deprecated, reason = "this tests the deprecated API")]

use quorate_core::planted::Bug;
use quorate_sim::base::{bug, counters, violation};
use quorate_sim::counters::Counter;
use quorate_sim::plan::types;
use quorate_sim::sweep::{Failure, Sweep};
use quorate_sim::world::World;
use quorate_sim::{Engine, Invariant, Plan, Violation, run};

#[test]
fn generated_plans_convert_without_loss() {
    for seed in 0..500 {
        let bug = Some(Bug::ALL[seed as usize % Bug::ALL.len()]);
        for plan in [Plan::draw(seed), Plan::dense(seed), Plan::of(seed, bug).for_hunting(bug)] {
            assert_eq!(Plan::try_from(types::Plan::from(plan.clone())).as_ref(), Ok(&plan));
            assert!(plan.to_string().starts_with("quorate plan 2\n"));
            assert_eq!(plan.to_string().parse(), Ok(plan));
        }
    }
}

#[test]
fn a_conversion_fails_rather_than_dropping_anything() {
    let plan = types::Plan::from(Plan::draw(1));
    let mut mixed_levels = plan.clone();
    mixed_levels.settings.learner_reads = false;
    assert!(Plan::try_from(mixed_levels).unwrap_err().to_string().contains("learner-reads off"));
    let text = format!("{}expect bug evidence-borrowed to break liveness", Plan::draw(1));
    assert!(text.parse::<types::Plan>().is_ok() && text.parse::<Plan>().is_err());

    let bugs: Vec<_> = bug::Bug::all().flat_map(Bug::try_from).collect();
    assert_eq!(bugs, Bug::ALL);
    assert!(bugs.iter().all(|it| bug::Bug::from(*it).name() == it.name()));
    let counters = counters::Counter::ALL.iter().copied().flat_map(Counter::try_from);
    assert_eq!(counters.collect::<Vec<_>>(), Counter::ALL);
    let invariants = violation::Invariant::ALL.iter().copied().flat_map(Invariant::try_from);
    assert_eq!(invariants.collect::<Vec<_>>(), Invariant::ALL);
}

#[test]
fn released_names_and_numbers_are_printed_as_they_were_read() {
    let mut plan = Plan { faults: Vec::new(), ops: Vec::new(), ..Plan::draw(1) };
    (plan.settings.moves, plan.settings.progress) = (2, 105_000);
    let text = format!(
        "{plan}fault 1 when 2 keeps nth 1 after 0s for 1s stall it courier\n\
         expect bug torn-tail-refused to break nobody turns away from a leader\n"
    );
    assert_eq!(text.parse::<Plan>().unwrap().to_string(), text);
    assert_eq!(quorate_sim::bugs::expected(Bug::TornTailRefused), [Invariant::MemberMustStart]);
}

#[test]
fn a_sweep_and_an_outside_engine_run_the_plans_that_seeds_draw() {
    for seed in 1..13 {
        let outcome = run(Plan::draw(seed), Engine::Raw, None, None);
        assert_eq!(Sweep::new(seed..seed + 1, Engine::Raw).run(|| {}).counters, outcome.counters);

        let mut world = World::new(Plan::draw(seed), None, None);
        let (mut queue, mut order) = (std::collections::BTreeMap::new(), 0_u64..);
        while !world.is_over() {
            queue.extend(world.take_scheduled().map(|(at, event)| ((at, order.next()), event)));
            let ((at, _), event) = queue.pop_first().unwrap();
            world.turn(at, event);
        }
        assert_eq!(world.close().hash, outcome.hash);
    }
}

#[test]
fn a_sweep_offers_to_shrink_only_cluster_failures() {
    for (invariant, offered) in [(Invariant::Liveness, true), (Invariant::SmallWorlds, false)] {
        let violation = Violation { invariant, what: String::new() };
        let report = Failure { seed: 7, engine: Engine::Raw, planted: None, violation }.to_string();
        assert!(report.contains("replay: make sim SEED=7"), "{report}");
        assert_eq!(report.contains("make shrink"), offered, "{report}");
    }
}
