//! Finds the intervals that contain a key: an interval tree, in which each subtree knows its
//! largest end.
//!
//! ```text
//!                    [d, k) reach z                 looking for the key "m":
//!                   /              \                - left of [d, k): reach k, nothing there
//!          [a, c) reach k       [f, z) reach z      - [d, k) itself: ends before m
//!               \               /        \          - right: [f, z) holds it; [e, g) reaches only
//!             [b, k)        [e, g)      [p, q)        g; [p, q) begins behind m
//! ```
//! Intervals are sorted by their start. If the reach of a subtree is not beyond the key, no
//! interval in it contains the key; nor does one that starts behind the key. So a look-up costs
//! O(log n) for each interval that it finds. The tree is balanced as a treap: each node has at
//! least the weight of those below it, and weights are pseudo-random.
//!
//! Invariants:
//! - V1. In order, intervals rise strictly.
//! - V2. `reach` is the largest end in the subtree.
//!
//! Not here: the watchers of an interval (`index.rs`).

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::index::InterestId;

#[cfg(test)]
mod tests;

/// Where an interval ends.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum End {
    /// Before this key.
    Before(Arc<[u8]>),
    /// Nowhere: it contains every key from its start on.
    Never,
}

/// A range of keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Interval {
    /// The first key.
    pub start: Arc<[u8]>,
    /// Its end.
    pub end: End,
}

/// A set of intervals, each with its interest.
#[derive(Debug, Default)]
pub struct Intervals {
    root: Link,
}

type Link = Option<Box<Node>>;

#[derive(Debug)]
struct Node {
    interval: Interval,
    interest: InterestId,
    weight: u64,
    reach: End,
    lower: Link,
    upper: Link,
}

impl Intervals {
    /// Adds a new interval.
    pub fn insert(&mut self, interval: Interval, interest: InterestId) {
        let weight = pseudo_random(interest.0);
        let reach = interval.end.clone();
        let node = Node { interval, interest, weight, reach, lower: None, upper: None };
        self.root = Some(insert(self.root.take(), Box::new(node)));
    }

    /// Removes an interval.
    pub fn remove(&mut self, interval: &Interval) {
        self.root = remove(self.root.take(), interval);
    }

    /// The interest of an interval.
    pub fn get(&self, interval: &Interval) -> Option<InterestId> {
        let mut link = &self.root;
        while let Some(node) = link {
            if *interval == node.interval {
                return Some(node.interest);
            }
            link = if *interval < node.interval { &node.lower } else { &node.upper };
        }
        None
    }

    /// Calls `each` for every interval that contains the key, in their order.
    pub fn containing(&self, key: &[u8], each: &mut impl FnMut(InterestId)) {
        visit(self.root.as_deref(), key, each);
    }

    /// Whether any interval contains the key.
    pub fn has(&self, key: &[u8]) -> bool {
        let mut link = self.root.as_deref();
        while let Some(node) = link {
            let lower = node.lower.as_deref();
            if *node.interval.start > *key {
                link = lower;
            } else if node.interval.end.is_beyond(key)
                || lower.is_some_and(|lower| lower.reach.is_beyond(key))
            {
                return true; // The lower ones begin early enough, too.
            } else {
                link = node.upper.as_deref();
            }
        }
        false
    }
}

impl End {
    fn is_beyond(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => *key < **end,
            Self::Never => true,
        }
    }
}

impl Node {
    /// Updates `reach` after a change below (V2).
    fn update_reach(&mut self) {
        let below = [&self.lower, &self.upper];
        let reaches = below.into_iter().flatten().map(|node| &node.reach);
        self.reach = reaches.fold(&self.interval.end, Ord::max).clone();
    }
}

fn visit(link: Option<&Node>, key: &[u8], each: &mut impl FnMut(InterestId)) {
    let Some(node) = link.filter(|node| node.reach.is_beyond(key)) else { return };
    visit(node.lower.as_deref(), key, each);
    if *node.interval.start > *key {
        return;
    }
    if node.interval.end.is_beyond(key) {
        each(node.interest);
    }
    visit(node.upper.as_deref(), key, each);
}

fn insert(link: Link, mut node: Box<Node>) -> Box<Node> {
    let Some(mut here) = link else { return node };
    assert!(node.interval != here.interval, "V1: an interval is there already");
    if node.weight > here.weight {
        (node.lower, node.upper) = split(Some(here), &node.interval);
        node.update_reach();
        return node;
    }
    let side = if node.interval < here.interval { &mut here.lower } else { &mut here.upper };
    *side = Some(insert(side.take(), node));
    here.update_reach();
    here
}

fn remove(link: Link, interval: &Interval) -> Link {
    let mut here = link.expect("V1: a removed interval is in the tree");
    if *interval == here.interval {
        return merge(here.lower, here.upper);
    }
    let side = if *interval < here.interval { &mut here.lower } else { &mut here.upper };
    *side = remove(side.take(), interval);
    here.update_reach();
    Some(here)
}

/// Splits a tree into the intervals below `at`, and the others.
fn split(link: Link, at: &Interval) -> (Link, Link) {
    let Some(mut here) = link else { return (None, None) };
    if here.interval < *at {
        let (lower, upper) = split(here.upper.take(), at);
        here.upper = lower;
        here.update_reach();
        (Some(here), upper)
    } else {
        let (lower, upper) = split(here.lower.take(), at);
        here.lower = upper;
        here.update_reach();
        (lower, Some(here))
    }
}

/// Merges two trees. All intervals of `lower` are below those of `upper`.
fn merge(lower: Link, upper: Link) -> Link {
    let (mut low, mut high) = match (lower, upper) {
        (Some(low), Some(high)) => (low, high),
        (lower, upper) => return lower.or(upper),
    };
    if low.weight >= high.weight {
        low.upper = merge(low.upper.take(), Some(high));
        low.update_reach();
        Some(low)
    } else {
        high.lower = merge(Some(low), high.lower.take());
        high.update_reach();
        Some(high)
    }
}

/// A pseudo-random weight, which is the same for the same number (the last steps of splitmix64).
fn pseudo_random(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
