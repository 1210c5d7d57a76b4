//! The keyspace, compared with its reference model.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::random::Random;
use quorate_testkit::store::harness::{Node, pick};
use quorate_testkit::store::keyspace::{restart, run, run_on_few};

/// Returns enough keys to split pages on several levels, with long shared prefixes.
fn many(random: &mut Random) -> Vec<Bytes> {
    let key = |random: &mut Random| {
        let (area, name) = (random.below(9), random.below(100_000));
        let tail = "x".repeat(random.below(3) as usize);
        Bytes::from(format!("/{}/{name}{tail}", "registry/".repeat(area as usize % 3)))
    };
    (0..30_000).map(|_| key(random)).collect()
}

#[test]
fn random_commands_on_few_keys() {
    for seed in 0..20 {
        run_on_few(seed, 300, 4);
    }
}

#[test]
fn random_commands_on_some_hundred_keys() {
    for seed in 100..104 {
        let mut keys = many(&mut Random::new(seed));
        keys.truncate(400);
        run(seed, keys, 1200, 1);
    }
}

/// Keys as long as a page or longer make both leaf and inner pages split by size.
#[test]
fn random_commands_on_long_keys() {
    let long = |n: u64| Bytes::from(format!("{}{n}", "k".repeat(6000 * (n as usize % 4))));
    run(7, (0..200).map(long).collect(), 600, 1);
}

#[test]
fn tens_of_thousands_of_keys_in_three_orders() {
    let mut random = Random::new(5);
    let mut rising = many(&mut random);
    rising.sort();
    let falling = rising.iter().rev().cloned().collect();
    for keys in [many(&mut random), rising, falling] {
        check_against_map(&keys, &mut random);
    }
}

/// Compares the current revision with an ordered map, because the model is too slow for this many
/// keys.
fn check_against_map(keys: &[Bytes], random: &mut Random) {
    let mut node = Node::new();
    let mut now = BTreeMap::new();
    for key in keys {
        let put = PutRequest { key: key.clone(), ..Default::default() };
        node.try_put(put).unwrap();
        now.insert(key.clone(), node.store.revision());
    }
    for _ in 0..2000 {
        let (key, range_end) = (pick(random, keys).clone(), pick(random, keys).clone());
        let span = RangeRequest { key: key.clone(), range_end, limit: 20, ..Default::default() };
        let delete = random.below(10) == 0;
        let expected: Vec<(&Bytes, &i64)> = if span.range_end > span.key {
            now.range(key.clone()..span.range_end.clone()).collect()
        } else {
            Vec::new()
        };
        let found = node.range(&span);
        assert_eq!(found.count, expected.len() as i64);
        assert_eq!(found.more, expected.len() > 20);
        let first = expected.iter().take(20).map(|(key, at)| (*key, **at));
        assert!(found.kvs.iter().map(|kv| (&kv.key, kv.mod_revision)).eq(first));
        if delete {
            now.remove(&key);
            let delete = DeleteRangeRequest { key, ..Default::default() };
            node.execute(Action::DeleteRange(delete)).unwrap();
        }
    }
    assert_eq!(node.store.keys(), now.len());
    restart(&mut node);
}
