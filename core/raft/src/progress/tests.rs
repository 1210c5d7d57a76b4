//! Snapshot backoff, and the probes that can make a snapshot unnecessary.

use super::*;
use crate::{Entry, LogId, NodeId, Term};

/// Rejects a snapshot and returns the number of ticks until the next one may start.
fn reject_snapshot(progress: &mut Progress) -> u64 {
    progress.catch_up.back_off(Ticks(10));
    let mut ticks = 0;
    while progress.catch_up.is_backing_off() {
        progress.tick(&Config::new(NodeId(1), 0), false);
        ticks += 1;
    }
    ticks
}

#[test]
fn snapshot_backoff_doubles_up_to_a_maximum() {
    let mut progress = Progress::new(Index(1), &Limits::DEFAULT);
    let delays: Vec<u64> = (0..80).map(|_| reject_snapshot(&mut progress)).collect();
    assert_eq!(delays[..6], [10, 20, 40, 80, 160, 320]);
    assert!(delays[6..].iter().all(|delay| *delay == 320), "{delays:?}");
}

#[test]
fn an_acknowledgment_resets_the_snapshot_backoff() {
    let mut progress = Progress::new(Index(1), &Limits::DEFAULT);
    assert_eq!([reject_snapshot(&mut progress), reject_snapshot(&mut progress)], [10, 20]);
    progress.advance(Index(100), Index(100));
    assert_eq!(reject_snapshot(&mut progress), 10);
}

fn send_through(progress: &mut Progress, last: u64) {
    let id = |index| LogId { index: Index(index), term: Term(1) };
    progress.record_request(&AppendEntries {
        prev_log: id(progress.next_index.0 - 1),
        entries: (progress.next_index.0..=last).map(id).map(Entry::noop).collect(),
        leader_commit: Index(0),
        commit_only: false,
    });
}

/// Returns a follower that has acknowledged entry 2 but not entries 3 to 6.
fn unresponsive_follower() -> Progress {
    let mut progress = Progress::new(Index(1), &Limits::DEFAULT);
    progress.advance(Index(2), Index(0));
    send_through(&mut progress, 4);
    progress.time_out();
    send_through(&mut progress, 6);
    progress
}

#[test]
fn probes_follow_the_base_only_as_far_as_entries_were_sent() {
    let mut progress = unresponsive_follower();
    let next_index_at = |base| {
        progress.probe_at_base(Index(base));
        let next_index = progress.next_index.0;
        send_through(&mut progress, base + 10);
        next_index
    };
    assert_eq!([3, 6, 7].map(next_index_at), [4, 7, 7]);
}

#[test]
fn a_stale_acknowledgment_does_not_end_a_probe_at_the_base() {
    let mut progress = unresponsive_follower();
    progress.probe_at_base(Index(6));
    progress.advance(Index(4), Index(6));
    assert!(matches!(progress.mode, Mode::Probe { awaiting_response: false }));
    assert_eq!(progress.next_index, Index(7));
}
