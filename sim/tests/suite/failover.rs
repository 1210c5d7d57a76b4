//! Which failures of a leader cause an election before the election timeout.

use std::sync::mpsc;

use quorate_sim::plan::types::Plan;
use quorate_sim::run::{Engine, simulate};

const SETTINGS: &str = "duration 8s; heartbeat 100ms; election 1s; latency 500us; jitter 1ms; \
    service 50us; disk-write 100us; disk-sync 1ms; segment 65536; discard 1000; tail 1000; \
    part 1000; store-every 50ms; store-sync 500ms; page 100; lease-checkpoint 300s; \
    progress 1s; clients 1; patience 2s; connections 2";
const FAULT_SECOND: f64 = 5.0;

/// Returns the simulated seconds from a fault to the next election, if there is one.
fn pause(seed: u64, members: u64, fault: &str) -> Option<f64> {
    let text = format!(
        "quorate plan 2; seed {seed}; members {members}; {SETTINGS}; \
         fault 1 at {FAULT_SECOND}s for 3s {fault}"
    );
    let plan: Plan = text.replace(';', "\n").parse().unwrap();
    let (sender, elections) = mpsc::channel::<f64>();
    let reader = Box::new(move |line: &str| {
        if line.contains(" leads term ") {
            sender.send(line.split_whitespace().next().unwrap().parse().unwrap()).unwrap();
        }
    });
    assert_eq!(simulate(plan, Engine::Raw, None, Some(reader)).verdict, Ok(()), "seed {seed}");
    elections.try_iter().map(|second| second - FAULT_SECOND).find(|pause| *pause > 0.0)
}

#[test]
fn a_killed_leader_is_replaced_within_a_fifth_of_the_election_timeout() {
    for seed in 1..=10 {
        for members in [3, 5, 7] {
            let pause = pause(seed, members, "crash leader").unwrap();
            assert!(pause < 0.2, "{pause} s with seed {seed} and {members} members");
        }
    }
}

#[test]
fn a_silent_failure_takes_the_election_timeout() {
    for fault in ["power-loss leader", "pause leader", "isolate leader with 0 both drops"] {
        // The last heartbeat was up to 100 ms before the fault.
        let pause = pause(1, 3, fault).unwrap();
        assert!(pause > 0.89, "{pause} s after {fault}");
    }
}

#[test]
fn one_rejected_link_causes_no_election() {
    for link in ["1>2 2>1", "1>3 3>1", "2>3 3>2"] {
        assert_eq!(pause(1, 3, &format!("cut drops {link}")), None, "{link}");
    }
}
