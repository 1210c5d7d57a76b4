//! Which failures of a leader cause an election before the election timeout.

use std::sync::mpsc;

use quorate_sim::plan::Plan;
use quorate_sim::run::{Engine, simulate};
use quorate_timeline::{Event, Kind};

const SETTINGS: &str = "duration 8s; latency 500us; jitter 1ms; scheduling-delay 50us; \
    wal-segment-bytes 65536; backend-batch-interval 50ms; backend-sync-interval 500ms; clients 1; \
    client-timeout 2s; rejecting-firewalls on; background-requests on";
const FAULT_SECOND: f64 = 5.0;

/// Returns the simulated seconds from a fault to the next election, if there is one.
fn pause(seed: u64, members: u64, fault: &str) -> Option<f64> {
    let text = format!(
        "quorate plan 4; seed {seed}; members {members}; {SETTINGS}; \
         fault 1 at {FAULT_SECOND}s for 3s {fault}"
    );
    let plan: Plan = text.replace(';', "\n").parse().unwrap();
    let (sender, elections) = mpsc::channel::<f64>();
    let reader = Box::new(move |event: Event| {
        if matches!(event.kind, Kind::Role { role: "leader", .. }) {
            sender.send(event.time as f64 / 1e6).unwrap();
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

/// Runs the lines of a plan, which must pass, and returns its trace.
fn trace(lines: &str) -> String {
    let plan: Plan = format!("quorate plan 4; {lines}").replace(';', "\n").parse().unwrap();
    let (sender, trace) = mpsc::channel();
    let reader = Box::new(move |event: Event| sender.send(format!("{event}\n")).unwrap());
    assert_eq!(simulate(plan, Engine::Raw, None, Some(reader)).verdict, Ok(()), "{lines}");
    trace.try_iter().collect()
}

#[test]
fn a_learner_finds_all_urls_of_the_leader_dead_but_does_not_campaign() {
    let trace = trace(
        "spare-machines 1; dead-peer-urls 2; fault 1 at 3s for 1ms members 4 add-learner; \
         fault 2 at 7s for 500ms crash leader",
    );
    let outage = trace.split_once("is killed").unwrap().1.split_once("end fault 2").unwrap().0;
    assert!(outage.contains("n4 suspects") && outage.contains("leads term"), "{outage}");
    assert!(!outage.contains("n4 turns pre-candidate"), "{outage}");
}

#[test]
fn every_backend_that_can_be_replaced_can_be_lost() {
    let truncated = "compaction-batch 1; trailing-entries 0";
    for (members, wal, lost) in [(1, "", 1), (3, "", 3), (1, truncated, 0), (3, truncated, 2)] {
        let trace =
            trace(&format!("members {members}; {wal}; fault 1 at 9s for 1s lose-backend all"));
        assert_eq!(trace.matches("has lost its").count(), lost, "{members} members; {wal}");
    }
}

#[test]
fn a_learner_at_the_base_level_is_rejected_only_after_the_level_has_risen() {
    for (first_txn, is_rejected) in [("2s", true), ("7s", false)] {
        let txn = "txn then put k1 size 8 else put k2 size 8 end";
        let trace = trace(&format!(
            "spare-machines 1; base-level-count 1; repeated-txn-keys on; \
             fault 1 at 4s for 1ms members 4 add-learner; op 1 client 0 think {first_txn} {txn}"
        ));
        let faults = trace.split_once(" heal\n").unwrap().0;
        assert_eq!(faults.contains("n4 is upgraded"), is_rejected, "{first_txn}");
    }
}
