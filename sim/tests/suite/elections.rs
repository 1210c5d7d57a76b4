//! Generated plans also pass with election settings that the server does not use.

use quorate_sim::base::time::SECOND;
use quorate_sim::plan::text::Parsed;
use quorate_sim::plan::{AvailabilityCheck, Plan};
use quorate_sim::run::{Engine, simulate, simulate_cluster};

#[test]
fn generated_plans_pass_with_other_election_settings() {
    let mut failures = Vec::new();
    for seed in 0..60 {
        let mut plan = Plan::draw(seed);
        let settings = &mut plan.settings;
        (settings.pre_vote, settings.check_quorum) = (seed % 4 == 0, seed % 3 == 0);
        let longest = [0, 0, 0, 2, 4][seed as usize % 5] * settings.election_timeout;
        settings.max_election_timeout = longest.min(20 * SECOND);
        if !settings.pre_vote {
            settings.availability_check = AvailabilityCheck::Off;
            (settings.catchup_check, settings.slow_link_check) = (false, false);
            (settings.diagnosis_check, settings.fair_share_check) = (false, false);
        }
        plan.to_string().parse::<Plan>().unwrap();
        let verdict = simulate_cluster(plan, Engine::Raw, None, None).verdict;
        failures.extend(verdict.err().map(|violation| format!("seed {seed}: {violation}")));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn forced_timeouts_and_dropped_messages_violate_nothing() {
    for seed in 1..41 {
        let text = Plan::draw(seed).to_string().replace("small-worlds on\n", "");
        let forced = (0..12).map(|n| {
            format!("fault at {}ms for 0s timeout {}\n", 300 + 170 * n, ["all", "follower"][n % 2])
        });
        let dropped = (1..9).map(|n| format!("fault when 1 appends nth {n} for 0s drop 1>2\n"));
        let mut plan =
            Parsed::lenient(&(text + &String::from_iter(forced.chain(dropped)))).unwrap().plan;
        // These checks allow no further faults.
        let it = &mut plan.settings;
        (it.require_success, it.isolation_check, it.diagnosis_check) = (false, false, false);
        (it.slow_link_check, it.fair_share_check) = (false, false);
        let outcome = simulate(plan, Engine::Raw, None, None);
        assert_eq!(outcome.verdict, Ok(()), "seed {seed}");
    }
}
