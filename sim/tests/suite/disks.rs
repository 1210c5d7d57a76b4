//! Full and slow disks (MA-11, MA-12).
//!
//! A member is "full" when its free disk space falls below a threshold, its reserve. It then pauses
//! appends, and uses the reserved space only if the quorum needs it.

use std::sync::mpsc;

use quorate_sim::run::{Engine, simulate};
use quorate_timeline::Event;

const PAUSES: &str = "pauses appends";
const SLOW: &str = ": an fsync takes";
const NO_SPACE: &str = "database space exceeded";

/// The trace of a run that has violated no invariant.
struct Trace(Vec<String>);

impl Trace {
    /// Runs 20 s of requests with these further lines.
    fn of(lines: &str) -> Self {
        Self::without_defaults(&format!("duration 20s; workload 400; {lines}"))
    }

    fn without_defaults(lines: &str) -> Self {
        let text = format!("quorate plan 4; client-failover off; {lines}").replace(';', "\n");
        let (sender, replay) = mpsc::channel();
        let reader = Box::new(move |event: Event| sender.send(event.to_string()).unwrap());
        let outcome = simulate(text.parse().unwrap(), Engine::Raw, None, Some(reader));
        assert_eq!(outcome.verdict, Ok(()), "{lines}");
        Self(replay.try_iter().collect())
    }

    fn count(&self, text: &str) -> usize {
        self.0.iter().filter(|line| line.contains(text)).count()
    }

    fn elections(&self) -> usize {
        self.count(" leads term ")
    }
}

#[test]
fn a_full_leader_transfers_leadership_and_pauses_without_an_alarm() {
    let run = Trace::of("isolation-check on; fault at 4s for 16s low-disk-space leader");
    assert_eq!((run.count(PAUSES), run.elections(), run.count(NO_SPACE)), (1, 2, 0));
}

#[test]
fn a_paused_member_rejects_snapshots_until_space_returns() {
    let run = Trace::of(
        "compaction-batch 10; trailing-entries 10; max-inflight-appends 4; \
         fault at 4s for 12s low-disk-space 2",
    );
    let (rejected, installed) = (run.count("SnapshotRejected"), run.count("n2 installed "));
    assert!(rejected > 0 && installed == 1, "{rejected} rejected, {installed} installed");
}

#[test]
fn members_use_their_reserve_when_no_quorum_has_space() {
    for other in ["low-disk-space 2", "crash 2", "isolate 2"] {
        let run = Trace::of(&format!(
            "fault at 4s for 16s low-disk-space 1; fault at 8s for 12s {other}"
        ));
        assert!(run.count("n1 is not paused") == 1 && run.count(NO_SPACE) > 0, "{other}");
    }
}

#[test]
fn a_paused_member_resumes_for_a_leader_that_cannot_reach_the_third() {
    for (full, links) in [(1, "2>3 3>2"), (2, "1>3 3>1"), (3, "1>2 2>1")] {
        let run = Trace::of(&format!(
            "fault at 4s for 16s low-disk-space {full}; fault at 8s for 12s cut drops {links}"
        ));
        assert!(run.count(NO_SPACE) > 0, "the alarm is committed without the links {links}");
    }
}

#[test]
fn a_full_member_raises_no_alarm_when_it_is_partitioned_or_restarted() {
    for fault in ["isolate 1", "crash 1"] {
        let run =
            Trace::of(&format!("fault at 4s for 16s low-disk-space 1; fault at 8s for 3s {fault}"));
        let alarm = |line: &&String| line.contains(NO_SPACE) && !line.contains("c0");
        assert_eq!(run.0.iter().find(alarm), None, "{fault}");
    }
}

#[test]
fn a_member_that_restarts_paused_rejects_requests_instead_of_holding_them() {
    // The first request waits for readiness until the partition heals; the second arrives while
    // appends are paused.
    let run = Trace::without_defaults(
        "duration 20s; fault at 3s for 17s low-disk-space 1; fault at 6s for 1s crash 1; \
         fault at 6s for 3s isolate 1; op client 1 think 5s put k1; \
         op client 0 think 8500ms range k1 serializable; op client 0 think 3s range k1 serializable",
    );
    assert_eq!(run.count("unknown: etcdserver: no leader"), 2);
}

#[test]
fn any_member_raises_the_alarm_when_a_majority_is_full() {
    // The only client uses member 1.
    let faults = "fault at 4s for 16s low-disk-space 2; fault at 8s for 12s low-disk-space 3";
    assert!(Trace::of(&format!("clients 1; {faults}")).count(NO_SPACE) > 0);
    let faults = "fault at 4s for 16s low-disk-space 2; fault at 8s for 5s crash 3";
    assert_eq!(Trace::of(&format!("clients 1; {faults}")).count(NO_SPACE), 0);
}

#[test]
fn a_member_takes_a_snapshot_if_its_backlog_would_fill_its_disk() {
    // The member's WAL disk has at least 32 MiB free, and at most 128. Its data disk has space.
    for (puts, snapshots) in [(2, 0), (32, 1)] {
        let puts = "op client 0 think 100ms put k1 size 1400000;".repeat(puts);
        let run = Trace::without_defaults(&format!(
            "duration 14s; op client 0 think 3s put k1; {puts} \
             fault at 2s for 12s low-disk-space 2; fault at 9s for 5s crash 3"
        ));
        let position = |text| run.0.iter().position(|line| line.contains(text)).unwrap();
        assert!(position("n2 is not paused") < position("end fault"));
        assert_eq!(run.count("n2 installs"), snapshots);
    }
}

#[test]
fn a_healthy_member_is_not_removed_while_another_is_paused() {
    let run =
        Trace::of("fault at 4s for 16s low-disk-space 2; fault at 8s for 1s members 3 remove");
    assert!(run.count("unhealthy cluster") > 0 && run.count(NO_SPACE) == 0);
}

#[test]
fn only_a_leader_that_stays_slower_than_a_quorum_transfers_leadership() {
    for (faults, transfers) in [
        ("isolation-check on; fault at 4s for 16s slow-disk leader 600", 1),
        ("fault at 4s for 4s slow-disk leader 600", 0),
        ("fault at 4s for 16s slow-disk leader 200", 0),
        ("fault at 4s for 16s slow-disk all 600", 0),
        ("fault at 4s for 16s slow-disk all 300; fault at 4s for 16s slow-disk leader 550", 0),
    ] {
        assert_eq!(Trace::of(faults).count(SLOW), transfers, "{faults}");
    }
}

#[test]
fn slow_disks_cause_at_most_one_transfer_a_minute() {
    let transfers = |second: u64| {
        let lines = format!(
            "duration 115s; workload 1500; fault at 4s for 8s slow-disk leader 520; \
             fault at {second}s for 10s slow-disk leader 520"
        );
        Trace::without_defaults(&lines).count(SLOW)
    };
    assert_eq!([transfers(30), transfers(72)], [1, 2]);
}
