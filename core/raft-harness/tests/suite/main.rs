//! Tests Raft's public API with a correct state machine, and the harness with faulty ones.
#![expect(clippy::disallowed_types, reason = "the state machines need a random order")]

use std::collections::HashMap;
use std::process::Command;
use std::sync::atomic::{AtomicU8, Ordering};

use quorate_raft::StateMachine;
use quorate_raft_harness::{Culprit, FaultTest, Report};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Bug {
    RemovesInHashOrder,
    RespondsWithClock,
    SnapshotOmitsCount,
    SnapshotAndEqOmitCount,
    RestoreMerges,
    ApplyPanics,
}

/// A map whose snapshots list the same state in a different order on every node.
#[derive(Debug)]
struct Map {
    bug: Option<Bug>,
    values: HashMap<u8, u8>,
    count: u8,
}

impl Map {
    fn has(&self, bug: Bug) -> bool {
        self.bug == Some(bug)
    }
}

impl PartialEq for Map {
    fn eq(&self, other: &Self) -> bool {
        self.values == other.values
            && (self.count == other.count || self.has(Bug::SnapshotAndEqOmitCount))
    }
}

impl StateMachine for Map {
    type Response = u8;

    fn apply(&mut self, command: &[u8]) -> u8 {
        static CLOCK: AtomicU8 = AtomicU8::new(0);
        assert!(!self.has(Bug::ApplyPanics) || self.count < 150, "too many commands");
        self.count = self.count.wrapping_add(1);
        self.values.insert(command[0], self.count);
        if self.values.len() > 5 {
            let mut keys = self.values.keys().copied();
            let evicted = if self.has(Bug::RemovesInHashOrder) { keys.next() } else { keys.min() };
            self.values.retain(|key, _| Some(*key) != evicted);
        }
        if self.has(Bug::RespondsWithClock) {
            CLOCK.fetch_add(1, Ordering::Relaxed)
        } else {
            self.count
        }
    }

    fn snapshot(&self) -> Vec<u8> {
        let omits = self.has(Bug::SnapshotOmitsCount) || self.has(Bug::SnapshotAndEqOmitCount);
        let values = self.values.iter().flat_map(|(key, value)| [*key, *value]);
        [if omits { 0 } else { self.count }].into_iter().chain(values).collect()
    }

    fn restore(&mut self, snapshot: &[u8]) {
        if !self.has(Bug::RestoreMerges) {
            self.values.clear();
        }
        self.count = snapshot[0];
        self.values.extend(snapshot[1..].chunks(2).map(|pair| (pair[0], pair[1])));
    }
}

fn test(bug: Option<Bug>) -> FaultTest<'static, Map> {
    let new = move || Map { bug, values: HashMap::new(), count: 0 };
    FaultTest::new(new, |random| vec![random.below(256) as u8; 1 + random.below(20) as usize])
}

#[test]
fn raft_replicates_a_correct_state_machine_under_all_faults() {
    replicate_under_all_faults(24);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn raft_replicates_a_correct_state_machine_under_all_faults_at_length() {
    replicate_under_all_faults(120);
}

fn replicate_under_all_faults(seeds: u64) {
    let report = test(None).seeds(0..seeds).run();
    let scaled = |count_in_120_seeds: u64| count_in_120_seeds * seeds / 120;
    let Report { commands, reads, leaders, crashes, lost_writes, installed_snapshots, .. } = report;
    let Report { membership_changes, changes_with_learners, changes_across_terms, .. } = report;
    assert!(commands.min(reads) > scaled(10_000), "{report:?}");
    assert!(
        leaders.min(crashes).min(lost_writes).min(installed_snapshots) > scaled(200),
        "{report:?}"
    );
    assert!(membership_changes.min(changes_with_learners) > scaled(200), "{report:?}");
    assert!(changes_across_terms > scaled(100), "{report:?}");
}

#[test]
fn each_bug_is_blamed_on_the_state_machine() {
    for (bug, message) in [
        (Bug::RemovesInHashOrder, "apply is not deterministic"),
        (Bug::RespondsWithClock, "apply is not deterministic: the responses to command 1"),
        (Bug::SnapshotOmitsCount, "the snapshot is incomplete"),
        (Bug::SnapshotAndEqOmitCount, "uses state that the snapshot omits"),
        (Bug::RestoreMerges, "restore keeps part of the previous state"),
        (Bug::ApplyPanics, "panicked: too many commands"),
    ] {
        let failure = test(Some(bug)).try_run().unwrap_err();
        assert_eq!(failure.culprit, Culprit::StateMachine, "{bug:?}: {failure}");
        assert!(failure.message.contains(message), "{bug:?}: {failure}");
    }
}

#[test]
fn a_seed_replays_its_run() {
    assert_eq!(test(None).seeds(0..8).run(), test(None).seeds(0..8).run());
    let faulty = || test(Some(Bug::ApplyPanics));
    let failure = faulty().seeds(40..100).try_run().unwrap_err();
    assert!(failure.to_string().contains(&format!("QUORATE_SIM_SEEDS={}.", failure.seed)));
    assert_eq!(faulty().seeds(failure.seed..failure.seed + 1).try_run(), Err(failure));
}

#[test]
fn a_large_snapshot_is_transferred_in_time() {
    #[derive(PartialEq, Debug)]
    struct Blob(Vec<u8>);

    impl StateMachine for Blob {
        type Response = ();

        fn apply(&mut self, command: &[u8]) {
            self.0 = vec![command[0]; if command[0] < 128 { 0 } else { 1 << 20 }];
        }

        fn snapshot(&self) -> Vec<u8> {
            self.0.clone()
        }

        fn restore(&mut self, snapshot: &[u8]) {
            self.0 = snapshot.to_vec();
        }
    }

    let test = FaultTest::new(|| Blob(Vec::new()), |random| vec![random.below(256) as u8]);
    assert!(test.seeds(0..4).run().installed_snapshots > 0);
}

#[test]
fn the_environment_selects_a_seed_and_prints_its_events() {
    if std::env::var_os("QUORATE_SIM_SEEDS").is_some() {
        test(None).run();
        return;
    }
    let run = |seed| {
        let mut this_test = Command::new(std::env::current_exe().unwrap());
        this_test.args(["the_environment_selects", "--nocapture"]).env("QUORATE_SIM_SEEDS", seed);
        let output = this_test.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let events = run("4321");
    assert!(events.contains("seed: 4321,") && events.contains("1 passed"));
    assert_eq!(events.matches("the faults end").count(), 1);
    let sweep = run("1..3");
    assert!(sweep.contains("1 passed") && !sweep.contains("the faults end"));
    assert!(run("-1").contains("expected a seed"));
}
