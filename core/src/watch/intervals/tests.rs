//! Compares lookups with a linear scan, and checks that the tree stays balanced.

use alloc::vec::Vec;

use super::*;
use crate::random::Random;

fn key(number: u64) -> Arc<[u8]> {
    Arc::from(&number.to_be_bytes()[6..])
}

fn random_interval(random: &mut Random) -> Interval {
    let (start, len) = (random.below(300), 1 + random.below(80));
    let end = if random.below(9) == 0 { End::Never } else { End::Before(key(start + len)) };
    Interval { start: key(start), end }
}

#[test]
fn lookup_matches_linear_scan() {
    let mut random = Random::new(5);
    let (mut tree, mut list) = (Intervals::default(), Vec::<(Interval, InterestId)>::new());
    for number in 0..20_000 {
        let interval = random_interval(&mut random);
        match list.iter().position(|(known, _)| *known == interval) {
            Some(position) => {
                assert_eq!(tree.get(&interval), Some(list[position].1));
                tree.remove(&interval);
                list.swap_remove(position);
            }
            None if list.len() < 200 || random.below(2) == 0 => {
                assert_eq!(tree.get(&interval), None);
                tree.insert(interval.clone(), InterestId(number));
                list.push((interval, InterestId(number)));
            }
            None => {}
        }
        let probe = key(random.below(400));
        let mut found = Vec::new();
        tree.containing(&probe, &mut |interest| found.push(interest));
        let contains = |(interval, _): &&(Interval, InterestId)| {
            interval.start <= probe && interval.end.is_beyond(&probe)
        };
        let mut expected: Vec<&(Interval, InterestId)> = list.iter().filter(contains).collect();
        expected.sort();
        assert_eq!(tree.covers(&probe), !expected.is_empty());
        assert_eq!(found, expected.into_iter().map(|(_, interest)| *interest).collect::<Vec<_>>());
    }
    assert!(list.len() > 150, "too few intervals for a meaningful test");
}

#[test]
fn sorted_inserts_keep_tree_balanced() {
    let mut tree = Intervals::default();
    for number in 0..20_000_u64 {
        let start = Arc::from(number.to_be_bytes());
        tree.insert(Interval { start, end: End::Never }, InterestId(number));
    }
    fn depth(link: &Link) -> usize {
        link.as_ref().map_or(0, |node| 1 + depth(&node.left).max(depth(&node.right)))
    }
    assert!(depth(&tree.root) < 60, "{} levels", depth(&tree.root));
}
