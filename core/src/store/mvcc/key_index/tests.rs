//! Tests of the tree's shape under random insertions and removals.

use alloc::collections::BTreeMap;
use alloc::string::ToString;
use alloc::vec::Vec;

use super::*;
use crate::random::Random;

/// Checks a subtree against the invariants, and returns its depth and leaf count.
fn check(node: &Node) -> (usize, usize) {
    assert!(node.changed >= node.content.changed(), "a change is newer than `changed`");
    match &node.content {
        Content::Leaf(page) => {
            assert_eq!(node.live, live_among(page.items()), "wrong count of live keys");
            (1, 1)
        }
        Content::Inner(page) => {
            let live: usize = page.items().iter().map(|child| child.live).sum();
            assert_eq!(node.live, live, "wrong count of live keys");
            let below: Vec<_> = page.items().iter().map(check).collect();
            assert!(
                below.windows(2).all(|pair| pair[0].0 == pair[1].0),
                "leaf depths differ: {below:?}"
            );
            (below[0].0 + 1, below.iter().map(|(_, leaves)| leaves).sum())
        }
    }
}

/// Merging keeps the tree proportional to its current keys, regardless of its peak size.
#[test]
fn a_tree_shrinks_with_its_keys() {
    let mut random = Random::new(3);
    let (mut index, mut model) = (KeyIndex::new(), BTreeMap::<Vec<u8>, bool>::new());
    let mut at = Revision { main: 1, sub: 0 };
    for round in 0..4 {
        while model.len() < 20_000 {
            at.main += 1;
            let key = random.below(1 << 40).to_string().into_bytes();
            index.change(&key, Change::put(at));
            model.insert(key, true);
        }
        let (depth, full) = check(&index.root);
        assert!(depth >= 3 && full < 20_000 / 40, "round {round}: {full} leaves, {depth} levels");
        let mut keys: Vec<Vec<u8>> = model.keys().cloned().collect();
        while keys.len() > 100 {
            let key = keys.swap_remove(random.below(keys.len() as u64) as usize);
            index.forget(&key, 1);
            model.remove(&key);
            if keys.len().is_multiple_of(1000) {
                let (_, leaves) = check(&index.root);
                assert!(leaves <= 1 + keys.len() / 10, "{leaves} leaves for {} keys", keys.len());
                assert_eq!(index.live(), keys.len());
            }
        }
        assert_eq!(index.walk(KeyRange::From(&[]), at.main).count(), model.len());
        assert!(model.keys().all(|key| index.get(key).is_some()), "all that stay are found");
    }
}

#[test]
fn a_scan_of_live_keys_skips_most_deleted_ones() {
    let mut index = KeyIndex::new();
    let at = |main| Revision { main, sub: 0 };
    let keys = || (0..50_000u32).map(|key| (key, key.to_be_bytes()));
    keys().for_each(|(_, key)| _ = index.change(&key, Change::put(at(2))));
    let deleted = keys().filter(|(number, _)| ![7, 31_000, 49_999].contains(number));
    deleted.for_each(|(_, key)| _ = index.change(&key, Change::delete(at(3))));
    let walk = |at| index.walk(KeyRange::From(&[]), at);
    assert_eq!(walk(3).filter_map(History::live).count(), 3);
    assert!(walk(3).count() < 500, "{} keys were visited", walk(3).count());
    assert_eq!(walk(2).count(), 50_000);
}
