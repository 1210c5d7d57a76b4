//! An interval tree that finds the ranges containing a key.
//!
//! ```text
//!                    [d, k) max z                   looking for the key "m":
//!                   /              \                - left of [d, k): max k, nothing there
//!          [a, c) max k         [f, z) max z        - [d, k) itself: ends before m
//!               \               /        \          - right: [f, z) holds it; [e, g) ends at
//!             [b, k)        [e, g)      [p, q)        g; [p, q) starts after m
//! ```
//!
//! Intervals are ordered by start, and each node stores the maximum end in its subtree. A lookup
//! skips subtrees that end at or before the key or start after it, so it costs O(log n) per match.
//! The tree is balanced as a treap: nodes form a max-heap on pseudo-random priorities.
//!
//! Invariants:
//! - An in-order traversal yields strictly increasing intervals.
//! - `max_end` is the largest end in the subtree.

use alloc::boxed::Box;
use alloc::sync::Arc;

use super::index::InterestId;

#[cfg(test)]
mod tests;

/// The upper bound of an interval.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum End {
    /// An exclusive bound.
    Before(Arc<[u8]>),
    /// Unbounded.
    Never,
}

/// A range of keys.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Interval {
    /// The first key.
    pub start: Arc<[u8]>,
    /// The upper bound.
    pub end: End,
}

/// A set of intervals, each with its interest.
#[derive(Debug, Default)]
pub(crate) struct Intervals {
    root: Link,
}

type Link = Option<Box<Node>>;

#[derive(Debug)]
struct Node {
    interval: Interval,
    interest: InterestId,
    priority: u64,
    max_end: End,
    left: Link,
    right: Link,
}

impl Intervals {
    /// Adds an interval, which must not be present.
    pub(crate) fn insert(&mut self, interval: Interval, interest: InterestId) {
        let priority = pseudo_random(interest.0);
        let max_end = interval.end.clone();
        let node = Node { interval, interest, priority, max_end, left: None, right: None };
        self.root = Some(insert(self.root.take(), Box::new(node)));
    }

    /// Removes an interval, which must be present.
    pub(crate) fn remove(&mut self, interval: &Interval) {
        self.root = remove(self.root.take(), interval);
    }

    pub(crate) fn get(&self, interval: &Interval) -> Option<InterestId> {
        let mut link = &self.root;
        while let Some(node) = link {
            if *interval == node.interval {
                return Some(node.interest);
            }
            link = if *interval < node.interval { &node.left } else { &node.right };
        }
        None
    }

    /// Calls `each` for every interval that contains the key, in their order.
    pub(crate) fn containing(&self, key: &[u8], each: &mut impl FnMut(InterestId)) {
        visit(self.root.as_deref(), key, each);
    }

    /// Whether any interval contains the key.
    pub(crate) fn covers(&self, key: &[u8]) -> bool {
        let mut link = self.root.as_deref();
        while let Some(node) = link {
            let left = node.left.as_deref();
            if *node.interval.start > *key {
                link = left;
            } else if node.interval.end.is_beyond(key)
                || left.is_some_and(|left| left.max_end.is_beyond(key))
            {
                return true; // Every interval on the left also starts at or before the key.
            } else {
                link = node.right.as_deref();
            }
        }
        false
    }

    /// Returns the number of intervals.
    pub(super) fn audit(&self) -> usize {
        self.root.as_deref().map_or(0, audit)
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
    /// Recomputes `max_end` after a child has changed.
    fn update_max_end(&mut self) {
        let below = [&self.left, &self.right];
        let max_ends = below.into_iter().flatten().map(|node| &node.max_end);
        self.max_end = max_ends.fold(&self.interval.end, Ord::max).clone();
    }
}

fn visit(link: Option<&Node>, key: &[u8], each: &mut impl FnMut(InterestId)) {
    let Some(node) = link.filter(|node| node.max_end.is_beyond(key)) else { return };
    visit(node.left.as_deref(), key, each);
    if *node.interval.start > *key {
        return;
    }
    if node.interval.end.is_beyond(key) {
        each(node.interest);
    }
    visit(node.right.as_deref(), key, each);
}

fn insert(link: Link, mut node: Box<Node>) -> Box<Node> {
    let Some(mut root) = link else { return node };
    assert!(node.interval != root.interval, "duplicate interval");
    if node.priority > root.priority {
        (node.left, node.right) = split(Some(root), &node.interval);
        node.update_max_end();
        return node;
    }
    let side = if node.interval < root.interval { &mut root.left } else { &mut root.right };
    *side = Some(insert(side.take(), node));
    root.update_max_end();
    root
}

fn remove(link: Link, interval: &Interval) -> Link {
    let mut root = link.expect("a removed interval is in the tree");
    if *interval == root.interval {
        return merge(root.left, root.right);
    }
    let side = if *interval < root.interval { &mut root.left } else { &mut root.right };
    *side = remove(side.take(), interval);
    root.update_max_end();
    Some(root)
}

/// Splits a tree into the intervals below `at`, and the others.
fn split(link: Link, at: &Interval) -> (Link, Link) {
    let Some(mut root) = link else { return (None, None) };
    if root.interval < *at {
        let (left, right) = split(root.right.take(), at);
        root.right = left;
        root.update_max_end();
        (Some(root), right)
    } else {
        let (left, right) = split(root.left.take(), at);
        root.left = right;
        root.update_max_end();
        (left, Some(root))
    }
}

/// Merges two trees. Every interval in `left` must sort before those in `right`.
fn merge(left: Link, right: Link) -> Link {
    let (mut low, mut high) = match (left, right) {
        (Some(low), Some(high)) => (low, high),
        (left, right) => return left.or(right),
    };
    if low.priority >= high.priority {
        low.right = merge(low.right.take(), Some(high));
        low.update_max_end();
        Some(low)
    } else {
        high.left = merge(Some(low), high.left.take());
        high.update_max_end();
        Some(high)
    }
}

/// Derives a deterministic priority with the splitmix64 finalizer.
fn pseudo_random(number: u64) -> u64 {
    let mixed = (number ^ (number >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn audit(node: &Node) -> usize {
    let children = [&node.left, &node.right].into_iter().flatten();
    let ends = children.clone().map(|child| &child.max_end);
    assert_eq!(&node.max_end, ends.fold(&node.interval.end, Ord::max), "a subtree's largest end");
    1 + children.map(|child| audit(child)).sum::<usize>()
}
