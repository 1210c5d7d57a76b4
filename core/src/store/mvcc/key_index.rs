//! The ordered index of all keys with a history: a B+ tree of packed pages.
//!
//! ```text
//!                  [ ""              "c" ]                inner: separators
//!                   /                   \
//!        [ ""    "b"   "bo" ]         [ "c"   "fo" ]
//!        /        |       \            /         \
//!   [ a a1 a2 ] [ b bb ] [ box by ] [ cat do ] [ fog x ]  leaf: keys and their histories
//! ```
//! A child holds the keys at or above its separator and below the next one; separators are as short
//! as possible. Every node has the number of keys below it that exist. So the count of a range,
//! which every answer to a range request has (KV-12), costs a visit to a few nodes and not to every
//! key. By the same numbers, a walk over the present keys passes by nodes whose keys are all deleted: locks and
//! queues leave many of those until the next compaction.
//!
//! Every node also has the revision of the last change below it. At any later revision it had the keys that it has now.
//! So the count at an older revision costs a visit to the leaves that have changed since. Clients that list many
//! keys ask for each page at the revision of the first one.
//!
//! Invariants:
//! - K1. The first separator of an inner node is the one that its parent has for it; the first one
//!   of the root is empty. So every key belongs to exactly one leaf.
//! - K2. `live` of a node is the number of keys below it that exist now.
//! - K3. All leaves are on one level.
//! - K4. No change below a node is newer than its `changed`.
//!
//! Not here: the layout of a page (`page.rs`), the pairs (`record.rs`).

mod prune;

use alloc::vec::Vec;
use core::slice;

use super::Revision;
use super::history::{Change, History};
use super::page::{Page, shared_len};
use crate::api::KeyRange;

/// All keys in order.
#[derive(Clone, Debug)]
pub struct KeyIndex {
    root: Node,
}

#[derive(Clone, Debug)]
struct Node {
    live: usize,
    changed: i64,
    below: Below,
}

#[derive(Clone, Debug)]
enum Below {
    Leaf(Page<History>),
    Inner(Page<Node>),
}

/// The histories of a range, in key order.
#[derive(Debug)]
pub struct Walk<'a> {
    range: KeyRange<'a>,
    /// Nodes that have changed after this revision are visited.
    at: i64,
    /// Whether the others are, too, if they have keys that exist.
    visits_unchanged: bool,
    histories: slice::Iter<'a, History>,
    /// The children of each inner node on the path that are not visited yet, the root first.
    path: Vec<slice::Iter<'a, Node>>,
}

impl KeyIndex {
    /// An empty index.
    pub fn new() -> Self {
        Self { root: Node::new(Below::Leaf(Page::new())) }
    }

    /// How many keys exist now.
    pub fn live(&self) -> usize {
        self.root.live
    }

    /// The history of a key.
    pub fn get(&self, key: &[u8]) -> Option<&History> {
        let mut node = &self.root;
        loop {
            match &node.below {
                Below::Leaf(page) => return page.find(key).ok().map(|place| &page.items()[place]),
                Below::Inner(page) => node = &page.items()[child(page, key)],
            }
        }
    }

    /// Appends a change to the history of a key, and creates the history if there is none. Returns
    /// the revision of the previous pair, if the key existed.
    pub fn change(&mut self, key: &[u8], change: Change) -> Option<Revision> {
        let before = self.root.change(key, change);
        if self.root.is_full() {
            let (separator, upper) = self.root.split();
            let mut page = Page::new();
            page.insert(0, &separator, upper);
            let lower = core::mem::replace(&mut self.root, Node::new(Below::Leaf(Page::new())));
            page.insert(0, &[], lower);
            self.root = Node::new(Below::Inner(page));
        }
        before
    }

    /// How many keys of a range exist now.
    pub fn count(&self, range: KeyRange<'_>) -> usize {
        if range.is_empty() { 0 } else { self.root.count(range) }
    }

    /// The histories of a range in key order: at least those of the keys that have changed after a revision.
    pub fn changed_after<'a>(&'a self, range: KeyRange<'a>, at: i64) -> Walk<'a> {
        Walk { visits_unchanged: false, ..self.walk(range, at) }
    }

    /// The histories of a range in key order: at least those of the keys that exist at a revision.
    pub fn walk<'a>(&'a self, range: KeyRange<'a>, at: i64) -> Walk<'a> {
        let (mut histories, mut path): (&[History], _) = (&[], Vec::new());
        match range {
            KeyRange::One(key) => histories = self.get(key).map_or(&[], slice::from_ref),
            KeyRange::Span(..) if range.is_empty() => {}
            KeyRange::Span(..) | KeyRange::From(_) => path.push(slice::from_ref(&self.root).iter()),
        }
        Walk { range, at, visits_unchanged: true, histories: histories.iter(), path }
    }
}

impl<'a> Iterator for Walk<'a> {
    type Item = &'a History;

    fn next(&mut self) -> Option<&'a History> {
        loop {
            if let Some(history) = self.histories.next() {
                return Some(history);
            }
            let Some(node) = self.path.last_mut()?.next() else {
                self.path.pop();
                continue;
            };
            let is_visited = node.changed > self.at || (self.visits_unchanged && node.live > 0);
            match &node.below {
                Below::Leaf(_) | Below::Inner(_) if !is_visited => {}
                Below::Leaf(page) => self.histories = keys_in(page, self.range).iter(),
                Below::Inner(page) => self.path.push(children_in(page, self.range).iter()),
            }
        }
    }
}

impl Node {
    /// A node with this content.
    fn new(below: Below) -> Self {
        let live = match &below {
            Below::Leaf(page) => live_among(page.items()),
            Below::Inner(page) => page.items().iter().map(|child| child.live).sum(),
        };
        Self { live, changed: below.changed(), below }
    }

    fn change(&mut self, key: &[u8], change: Change) -> Option<Revision> {
        let before = match &mut self.below {
            Below::Leaf(page) => change_in(page, key, change),
            Below::Inner(page) => {
                let place = child(page, key);
                let node = page.item_mut(place);
                let before = node.change(key, change);
                if node.is_full() {
                    let (separator, upper) = node.split();
                    page.insert(place + 1, &separator, upper);
                }
                before
            }
        };
        self.live += usize::from(!change.is_delete());
        self.live -= usize::from(before.is_some());
        self.changed = self.changed.max(change.at().main);
        before
    }

    fn is_full(&self) -> bool {
        match &self.below {
            Below::Leaf(page) => page.is_full(),
            Below::Inner(page) => page.is_full(),
        }
    }

    /// Splits off the upper part. Returns it with its separator.
    fn split(&mut self) -> (Vec<u8>, Self) {
        let (separator, upper) = match &mut self.below {
            Below::Leaf(page) => {
                let (mut separator, upper) = page.split();
                // The shortest prefix that is above the keys that stay.
                let len = page.last_key().map_or(0, |last| shared_len(&last, &separator) + 1);
                separator.truncate(len);
                (separator, Below::Leaf(upper))
            }
            Below::Inner(page) => {
                let (separator, upper) = page.split();
                (separator, Below::Inner(upper))
            }
        };
        let upper = Self::new(upper);
        assert!(upper.live <= self.live, "K2: {} of {} keys", upper.live, self.live);
        self.live -= upper.live;
        self.changed = self.below.changed();
        (separator, upper)
    }

    /// Only the first and the last child can hold keys outside of the range.
    fn count(&self, range: KeyRange<'_>) -> usize {
        match &self.below {
            Below::Leaf(page) => live_among(keys_in(page, range)),
            Below::Inner(page) => match children_in(page, range) {
                [first, between @ .., last] => {
                    let whole: usize = between.iter().map(|child| child.live).sum();
                    first.count(range) + whole + last.count(range)
                }
                one => one.iter().map(|child| child.count(range)).sum(),
            },
        }
    }
}

impl Below {
    /// The revision of the last change of any key in it.
    fn changed(&self) -> i64 {
        let last = match self {
            Self::Leaf(page) => page.items().iter().map(|history| history.last().at().main).max(),
            Self::Inner(page) => page.items().iter().map(|child| child.changed).max(),
        };
        last.unwrap_or(0)
    }
}

fn change_in(page: &mut Page<History>, key: &[u8], change: Change) -> Option<Revision> {
    match page.find(key) {
        Ok(place) => {
            let history = page.item_mut(place);
            let before = history.live();
            history.push(change);
            before
        }
        Err(place) => {
            page.insert(place, key, History::One(change));
            None
        }
    }
}

/// The place of the child for a key: the last one whose separator is not above it.
fn child(page: &Page<Node>, key: &[u8]) -> usize {
    match page.find(key) {
        Ok(place) => place,
        Err(above) => above.checked_sub(1).expect("K1: no key is below the first separator"),
    }
}

fn keys_in<'a>(page: &'a Page<History>, range: KeyRange<'_>) -> &'a [History] {
    let place = |key: &[u8]| page.find(key).unwrap_or_else(|place| place);
    match range {
        KeyRange::One(key) => page.find(key).map_or(&[], |place| &page.items()[place..=place]),
        KeyRange::Span(key, end) => &page.items()[place(key)..place(end)],
        KeyRange::From(key) => &page.items()[place(key)..],
    }
}

fn children_in<'a>(page: &'a Page<Node>, range: KeyRange<'_>) -> &'a [Node] {
    // A range may begin below the first separator, in an earlier node.
    let place = |key: &[u8]| page.find(key).unwrap_or_else(|above| above.saturating_sub(1));
    match range {
        KeyRange::One(key) => slice::from_ref(&page.items()[child(page, key)]),
        KeyRange::Span(key, end) => &page.items()[place(key)..=place(end)],
        KeyRange::From(key) => &page.items()[place(key)..],
    }
}

fn live_among(histories: &[History]) -> usize {
    histories.iter().filter(|history| history.live().is_some()).count()
}

#[cfg(test)]
mod tests;
