//! The cost of catching up must be proportional to watchers plus history, not to their product.

use quorate_core::watch::Settings;
use quorate_testkit::watch::harness::{Rig, SETTINGS, watch, watch_from};
use quorate_testkit::watch::ledger::Op;

const WATCHERS: usize = 300;
/// The number of steps needed to visit every watcher once.
const TURNS: usize = WATCHERS / SETTINGS.watchers_per_step;
const REVISIONS: usize = 500;

/// Creates watchers of a rarely written key, which all lag after a snapshot installation.
fn lagging_watchers() -> Rig {
    let mut rig = Rig::new(Settings { queue: usize::MAX, ..SETTINGS });
    rig.open(1);
    (0..WATCHERS).for_each(|_| rig.create(1, watch("quiet", "")));
    (0..REVISIONS).for_each(|_| rig.transact(&[Op::Put("busy", "v".into())]));
    rig.transact(&[Op::Put("quiet", "v".into())]);
    rig.install();
    rig
}

#[test]
fn many_watchers_far_behind_share_one_pass_through_the_history() {
    let mut rig = lagging_watchers();
    rig.settle();
    let reads = rig.ledger.reads.get();
    assert!(reads <= TURNS + REVISIONS / SETTINGS.fetch + 1, "{reads} reads");
}

#[test]
fn a_compaction_cancels_lagging_watchers_only_if_it_overtakes_their_scan() {
    for (compacted, left) in [(50, WATCHERS), (400, 0)] {
        let mut rig = lagging_watchers();
        (0..TURNS + 20).for_each(|_| rig.catch_up());
        rig.ledger.mark = compacted;
        rig.settle();
        assert_eq!(rig.watching.hub().counts().watchers, left, "compacted at {compacted}");
    }
}

#[test]
fn a_watcher_that_misses_a_history_scan_is_served_by_the_next() {
    let mut rig = lagging_watchers();
    (0..TURNS + 20).for_each(|_| rig.catch_up());
    rig.open(2);
    rig.create(2, watch_from("busy", "", 2));
    let messages = rig.read_all(2);
    assert!(
        messages.last().is_some_and(|last| last.ends_with("501 put busy=v")),
        "{:?}",
        messages.last()
    );
    rig.settle();
}

/// The client reads a message whenever the hub has nothing to do.
fn read_slowly(rig: &mut Rig) {
    while rig.watching.hub().counts().slow > 0 {
        if rig.more {
            rig.catch_up();
        } else {
            rig.read(1).expect("watchers wait only for a client that has something to read");
        }
    }
    rig.settle();
}

#[test]
fn draining_a_small_queue_does_not_wake_every_watcher() {
    let mut rig = Rig::new(SETTINGS);
    rig.open(1);
    for _ in 0..WATCHERS {
        rig.create(1, watch("a", ""));
        rig.read_all(1);
    }
    rig.put("a", "for all");
    read_slowly(&mut rig);
    let reads = rig.ledger.reads.get();
    assert!(reads <= 2 * TURNS, "{reads} reads");
}

#[test]
fn large_events_of_one_revision_are_not_read_again_for_each_message() {
    let mut rig = Rig::new(Settings { watchers_per_step: WATCHERS, ..SETTINGS });
    rig.open(1);
    let mut puts = Vec::new();
    for number in 0..WATCHERS {
        let key = format!("key {number}").leak();
        rig.create(1, watch(key, ""));
        rig.read_all(1);
        puts.push(Op::Put(key, "v".repeat(SETTINGS.queue / 3)));
    }
    rig.transact(&puts);
    rig.publish();
    read_slowly(&mut rig);
    let given = rig.ledger.given.get();
    assert!((WATCHERS / 2..=2 * WATCHERS).contains(&given), "{given} changes");
}
