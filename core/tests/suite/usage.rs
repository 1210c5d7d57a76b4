//! The usage scan, against a model that groups and sorts all keys at once.

use std::collections::BTreeMap;

use quorate_core::random::Random;
use quorate_core::store::{
    Store, Usage, UsageEntry, UsageOrder, UsageQuery, UsageReport, UsageScan,
};
use quorate_testkit::store::harness::Node;

/// Returns the report, and the number of steps that it took.
fn scan(store: &Store, query: &UsageQuery, budget: usize) -> (UsageReport, usize) {
    let mut scan = UsageScan::new(query.clone());
    (1..).find_map(|steps| Some((scan.step(store, budget)?, steps))).unwrap()
}

fn everything() -> UsageQuery {
    UsageQuery::new(Vec::new())
}

fn bytes(usage: Usage) -> u64 {
    usage.live_bytes + usage.history_bytes
}

fn sizes(entries: &[UsageEntry]) -> Vec<(String, u64)> {
    let size = |it: &UsageEntry| (String::from_utf8(it.name.clone()).unwrap(), bytes(it.usage));
    entries.iter().map(size).collect()
}

fn draw(random: &mut Random, below: usize) -> usize {
    random.below(below as u64) as usize
}

fn random_key(random: &mut Random) -> String {
    (0..=draw(random, 6)).map(|_| ['/', '-', 'a', 'b'][draw(random, 4)]).collect()
}

/// Writes or deletes a key. Returns it with the growth of the store.
fn change(node: &mut Node, random: &mut Random) -> (String, u64) {
    let (key, before) = (random_key(random), node.store.size_in_use());
    if draw(random, 4) == 0 {
        node.delete(&key, "");
    } else {
        node.put(&key, &"v".repeat(draw(random, 300)));
    }
    (key, node.store.size_in_use() - before)
}

fn group(key: &str, prefix: &str, depth: usize) -> String {
    let rest = &key[prefix.len()..];
    let (root, rest) = rest.strip_prefix('/').map_or(("", rest), |rest| ("/", rest));
    let segments = rest.split_inclusive('/').filter(|it| it.ends_with('/')).take(depth);
    [prefix, root].into_iter().chain(segments).collect()
}

fn largest(sizes: BTreeMap<String, u64>, top: usize) -> Vec<(String, u64)> {
    let mut sizes: Vec<_> = sizes.into_iter().filter(|(_, size)| *size > 0).collect();
    sizes.sort_by_key(|(_, size)| std::cmp::Reverse(*size));
    sizes.truncate(top);
    sizes
}

#[test]
fn every_budget_gives_the_ranking_of_the_model() {
    for seed in 0..40 {
        let (mut node, mut random) = (Node::new(), Random::new(seed));
        let mut keys = BTreeMap::<String, u64>::new();
        for _ in 0..600 {
            let (key, growth) = change(&mut node, &mut random);
            *keys.entry(key).or_default() += growth;
        }
        let prefix = ["", "/", "a", "/a/"][draw(&mut random, 4)];
        let mut query = UsageQuery::new(prefix.into());
        (query.depth, query.top) = (draw(&mut random, 4), [0, 3, 1000][draw(&mut random, 3)]);
        keys.retain(|key, _| key.starts_with(prefix));
        let mut groups = BTreeMap::<String, u64>::new();
        for (key, size) in &keys {
            *groups.entry(group(key, prefix, query.depth)).or_default() += size;
        }
        let total: u64 = keys.values().sum();
        let expected = (total, largest(groups, query.top), largest(keys, query.top));
        for budget in [0, 1, 7, usize::MAX] {
            let (report, _) = scan(&node.store, &query, budget);
            let found = (bytes(report.total), sizes(&report.prefixes), sizes(&report.keys));
            assert_eq!(found, expected, "seed {seed}, budget {budget}");
        }
    }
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
