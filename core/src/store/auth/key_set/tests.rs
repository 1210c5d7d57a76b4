#![allow(clippy::unwrap_used)]

use alloc::vec::Vec;

use super::KeySet;
use crate::api::KeyRange;
use crate::random::Random;

fn set(ranges: &[(&str, &str)]) -> KeySet {
    let ranges = ranges.iter().map(|(key, end)| KeyRange::new(key.as_bytes(), end.as_bytes()));
    KeySet::new(ranges)
}

fn covers(set: &KeySet, key: &str, end: &str) -> bool {
    set.covers(KeyRange::new(key.as_bytes(), end.as_bytes()))
}

#[test]
fn adjacent_ranges_are_merged() {
    let halves = set(&[("a", "c"), ("c", "e"), ("k", "")]);
    assert!(covers(&halves, "b", "d") && covers(&halves, "a", "e") && covers(&halves, "k", ""));
    assert!(covers(&halves, "k", "k\0"), "the interval of a single key");
    for (key, end) in [("a", "f"), ("e", ""), ("k", "l"), ("k\0", ""), ("b", "\0"), ("", "")] {
        assert!(!covers(&halves, key, end), "{key:?}..{end:?}");
    }
    let open = set(&[("b", "\0"), ("a", "b")]);
    assert!(covers(&open, "a", "\0") && covers(&open, "z", "") && !covers(&open, "\0", "\0"));
}

#[test]
fn empty_range_is_checked_by_its_start_key() {
    let set = set(&[("b", "d"), ("x", "a")]);
    assert!(covers(&set, "c", "a") && !covers(&set, "d", "a") && !covers(&set, "x", "a"));
}

/// The model uses one-letter keys: a range is covered if each key and each gap after it is in some
/// range.
#[test]
fn a_set_covers_what_its_ranges_cover_together() {
    let key = |at: u64| [b'a' + at as u8];
    for seed in 0..3000 {
        let mut random = Random::new(seed);
        let mut draw = || {
            let first = random.below(6);
            let end = first + 1 + random.below(3);
            (first, end, random.below(4))
        };
        let given: Vec<(u64, u64, u64)> = (0..1 + seed % 4).map(|_| draw()).collect();
        let (first, end, kind) = draw();
        let bytes: Vec<_> = given.iter().map(|(first, end, _)| (key(*first), key(*end))).collect();
        let range = |(first, end): &'_ ([u8; 1], [u8; 1]), kind| -> Option<(Vec<u8>, Vec<u8>)> {
            Some(match kind {
                0 => (first.to_vec(), Vec::new()),
                1 => (first.to_vec(), [0].to_vec()),
                _ => (first.to_vec(), end.to_vec()),
            })
        };
        let owned: Vec<_> =
            bytes.iter().zip(&given).filter_map(|(it, (_, _, kind))| range(it, *kind)).collect();
        let set = KeySet::new(owned.iter().map(|(key, end)| KeyRange::new(key, end)));
        // Position 2n stands for letter n, and 2n + 1 for all longer keys that start with it.
        let positions = |first: u64, end: u64, kind: u64| match kind {
            0 => 2 * first..2 * first + 1,
            1 => 2 * first..40,
            _ => 2 * first..2 * end,
        };
        let has = |position: u64| {
            given.iter().any(|(f, e, kind)| positions(*f, *e, *kind).contains(&position))
        };
        let expected = positions(first, end, kind).all(has);
        let (start, until) = range(&(key(first), key(end)), kind).unwrap();
        assert_eq!(set.covers(KeyRange::new(&start, &until)), expected, "seed {seed}: {set:?}");
    }
}

/// Returns whether `set` covers the sorted `keys`, and the number of lookups that took.
fn covers_all(set: &KeySet, keys: &[Vec<u8>]) -> (bool, usize) {
    let mut lookups = 0;
    let covers = set.covers_all(|from| {
        lookups += 1;
        keys.iter().map(Vec::as_slice).find(|key| *key >= from)
    });
    (covers, lookups)
}

#[test]
fn keys_are_covered_together_if_each_one_is() {
    let letters = ["a", "b", "b\0", "bb", "c", "d", "e", "f", "g"];
    for set in [set(&[]), set(&[("b", ""), ("c", "e")]), set(&[("a", "b"), ("f", "\0")])] {
        for choice in 0..1 << letters.len() {
            let chosen = letters.iter().enumerate().filter(|(at, _)| choice >> at & 1 == 1);
            let keys: Vec<Vec<u8>> = chosen.map(|(_, key)| key.as_bytes().to_vec()).collect();
            let each = keys.iter().all(|key| set.covers(KeyRange::One(key)));
            assert_eq!(covers_all(&set, &keys).0, each, "{keys:?} in {set:?}");
        }
    }
}

#[test]
fn covers_all_takes_one_lookup_per_interval() {
    let under = |prefix: u8| (0..=255).map(move |last| [prefix, last].to_vec());
    let keys: Vec<Vec<u8>> = under(b'a').chain(under(b'x')).collect();
    assert_eq!(covers_all(&set(&[("a", "b"), ("k", "l"), ("x", "y")]), &keys), (true, 3));
}
