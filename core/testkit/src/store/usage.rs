//! The usage scan, against a model that groups and sorts all keys at once.

use std::collections::BTreeMap;

use quorate_core::random::Random;
use quorate_core::store::{Store, Usage, UsageEntry, UsageQuery, UsageReport, UsageScan};

use super::harness::{Node, pick};
use crate::narration::silently;

/// Runs one seed, in which writes and compactions continue between the steps of a scan.
pub fn world(seed: u64) {
    let (mut node, mut random) = (Node::new(), Random::new(seed));
    let mut keys = BTreeMap::<String, u64>::new();
    for _ in 0..100 {
        let (key, growth) = silently(|| change(&mut node, &mut random));
        narrate!("a change of {key} adds {growth} bytes");
        *keys.entry(key).or_default() += growth;
    }
    let prefix = *pick(&mut random, &["", "/", "a", "/a/"]);
    let mut query = UsageQuery::new(prefix.into());
    query.depth = draw(&mut random, 4);
    query.top = *pick(&mut random, &[0, 3, 1000]);
    keys.retain(|key, _| key.starts_with(prefix));
    let live_keys = keys.keys().filter(|key| node.get(key).is_some()).count() as u64;
    let mut groups = BTreeMap::<String, u64>::new();
    for (key, size) in &keys {
        *groups.entry(group(key, prefix, query.depth)).or_default() += size;
    }

    let budget = *pick(&mut random, &[0, 1, 7, usize::MAX]);
    narrate!("a scan with a budget of {budget} starts: {query:?}");
    let mut scan = UsageScan::new(query.clone());
    let report = loop {
        if let Some(report) = scan.step(&node.store, budget) {
            break report;
        }
        if random.below(4) == 0 {
            change(&mut node, &mut random);
            let revision = node.put("last", "");
            node.compact(revision).unwrap();
            node.remove_compacted(100);
        }
    };
    expect_eq!(bytes(report.total), keys.values().sum::<u64>(), "the total size");
    expect_eq!(report.total.live_keys, live_keys, "the number of live keys");
    expect_eq!(sizes(&report.prefixes), largest(groups, query.top), "the largest prefixes");
    expect_eq!(sizes(&report.keys), largest(keys, query.top), "the largest keys");
    expect_eq!(node.store.readers(), 0, "the readers after the scan");
}

/// Returns the report, and the number of steps that it took.
pub fn scan(store: &Store, query: &UsageQuery, budget: usize) -> (UsageReport, usize) {
    let mut scan = UsageScan::new(query.clone());
    (1..).find_map(|steps| Some((scan.step(store, budget)?, steps))).unwrap()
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
pub fn change(node: &mut Node, random: &mut Random) -> (String, u64) {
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
