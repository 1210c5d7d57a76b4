//! The usage scan.

use quorate_core::random::Random;
use quorate_core::store::{UsageEntry, UsageOrder, UsageQuery, UsageScan};
use quorate_testkit::store::harness::Node;
use quorate_testkit::store::usage::{change, scan, world};

fn everything() -> UsageQuery {
    UsageQuery::new(Vec::new())
}

#[test]
fn every_budget_gives_the_ranking_of_the_model() {
    (0..200).for_each(world);
}

#[test]
fn a_compaction_reclaims_exactly_the_history() {
    let (mut node, mut random) = (Node::new(), Random::new(1));
    for _ in 0..500 {
        change(&mut node, &mut random);
    }
    let revision = node.put("last", "");
    let (before, _) = scan(&node.store, &everything(), 50);
    assert_eq!(before.total.live_keys, node.store.keys() as u64);
    node.compact(revision).unwrap();
    node.remove_compacted(10_000);
    let (after, _) = scan(&node.store, &everything(), 50);
    assert_eq!(before.size_in_use - after.size_in_use, before.total.history_bytes);
    assert_eq!((after.total.live_bytes, after.total.history_bytes), (before.total.live_bytes, 0));
}

#[test]
fn writes_and_compactions_between_steps_do_not_change_the_report() {
    let (mut node, mut random) = (Node::new(), Random::new(2));
    for _ in 0..500 {
        change(&mut node, &mut random);
    }
    let (expected, _) = scan(&node.store, &everything(), usize::MAX);
    let mut scan = UsageScan::new(everything());
    let report = loop {
        if let Some(report) = scan.step(&node.store, 5) {
            break report;
        }
        change(&mut node, &mut random);
        let revision = node.put("last", "");
        node.compact(revision).unwrap();
        node.remove_compacted(100);
    };
    assert_eq!((report, node.store.readers()), (expected, 0));
}

#[test]
fn a_long_history_takes_many_steps_and_a_long_key_is_truncated() {
    let (mut node, long) = (Node::new(), "k".repeat(5000));
    for _ in 0..1000 {
        node.put("counter", "");
    }
    node.put(&long, "");
    let mut query = everything();
    (query.top, query.order) = (1, UsageOrder::Live);
    let (report, steps) = scan(&node.store, &query, 10);
    assert!(steps > 90, "{steps} steps");
    assert_eq!(report.total.history_versions, 999);
    assert!(report.keys[0].is_truncated && report.keys[0].name.len() == UsageEntry::MAX_NAME);
    query.order = UsageOrder::History;
    assert_eq!(scan(&node.store, &query, 10).0.keys[0].name, b"counter");
}

#[test]
fn the_scan_starts_over_when_the_store_is_replaced() {
    let (mut old, mut new) = (Node::new(), Node::new());
    for key in ["a", "b", "c"] {
        old.put(key, "old");
        new.put(key, "replaced");
    }
    let mut interrupted = UsageScan::new(everything());
    assert_eq!(interrupted.step(&old.store, 1), None);
    assert_eq!(interrupted.step(&new.store, 100), Some(scan(&new.store, &everything(), 100).0));
}
