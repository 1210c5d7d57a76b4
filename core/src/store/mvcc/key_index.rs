//! The key index: a B+ tree of prefix-compressed pages that maps each key to its history.
//!
//! ```text
//!                  [ ""              "c" ]                inner: separators
//!                   /                   \
//!        [ ""    "b"   "bo" ]         [ "c"   "fo" ]
//!        /        |       \            /         \
//!   [ a a1 a2 ] [ b bb ] [ box by ] [ cat do ] [ fog x ]  leaf: keys and their histories
//! ```
//!
//! A child holds the keys from its separator up to, but excluding, the next. Separators are as
//! short as possible. Every node counts the live keys in its subtree, so the count in a range
//! response (KV-12) visits only a few nodes. Scans also use the counts to skip subtrees of deleted
//! keys, which locks and queues accumulate between compactions.
//!
//! Every node also records the latest revision that changed its subtree, so counting at an older
//! revision visits only the leaves changed since. This matters for paginated lists, which request
//! every page at the revision of the first.
//!
//! Invariants:
//! - An inner node's first separator equals its separator in the parent, and the root's is
//!   empty. Every key therefore belongs to exactly one leaf.
//! - `live` is the number of live keys in the subtree.
//! - All leaves have the same depth.
//! - No change in the subtree is newer than `changed`.

mod prune;

use alloc::vec::Vec;
use core::slice;

use super::history::{Change, History};
use super::page::{Page, shared_len};
use super::{MAX_LOAD_COST, Revision};
use crate::api::KeyRange;

/// All keys in order.
#[derive(Clone, Debug)]
pub(crate) struct KeyIndex {
    root: Node,
}

#[derive(Clone, Debug)]
struct Node {
    live: usize,
    changed: i64,
    content: Content,
}

#[derive(Clone, Debug)]
enum Content {
    Leaf(Page<History>),
    Inner(Page<Node>),
}

/// The histories of a range, in key order.
#[derive(Clone, Debug)]
pub(crate) struct Walk<'a> {
    range: KeyRange<'a>,
    /// Nodes that have changed after this revision are visited.
    at: i64,
    /// Whether to also visit unchanged nodes that have live keys.
    visits_unchanged: bool,
    histories: slice::Iter<'a, History>,
    /// The unvisited children at each level, starting at the root.
    path: Vec<slice::Iter<'a, Node>>,
}

impl KeyIndex {
    pub(crate) fn new() -> Self {
        Self { root: Node::new(Content::Leaf(Page::new())) }
    }

    /// Returns the number of live keys.
    pub(crate) fn live(&self) -> usize {
        self.root.live
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&History> {
        let mut node = &self.root;
        loop {
            match &node.content {
                Content::Leaf(page) => {
                    return page.find(key).ok().map(|position| &page.items()[position]);
                }
                Content::Inner(page) => node = &page.items()[child(page, key)],
            }
        }
    }

    /// Appends a change to a key's history, creating it if necessary. Returns the revision of the
    /// previous version, if the key was live.
    pub(crate) fn change(&mut self, key: &[u8], change: Change) -> Option<Revision> {
        let before = self.root.change(key, change);
        if self.root.is_full() {
            let (separator, upper) = self.root.split();
            let mut page = Page::new();
            page.insert(0, &separator, upper);
            let lower = core::mem::replace(&mut self.root, Node::new(Content::Leaf(Page::new())));
            page.insert(0, &[], lower);
            self.root = Node::new(Content::Inner(page));
        }
        before
    }

    /// Returns the number of live keys in `range`.
    pub(crate) fn count(&self, range: KeyRange<'_>) -> usize {
        if range.is_empty() { 0 } else { self.root.count(range) }
    }

    /// Iterates in key order over a superset of the histories in `range` that changed after `at`.
    pub(crate) fn changed_after<'a>(&'a self, range: KeyRange<'a>, at: i64) -> Walk<'a> {
        Walk { visits_unchanged: false, ..self.walk(range, at) }
    }

    /// Iterates in key order over a superset of the histories in `range` that were live at `at`.
    pub(crate) fn walk<'a>(&'a self, range: KeyRange<'a>, at: i64) -> Walk<'a> {
        let (mut histories, mut path): (&[History], _) = (&[], Vec::new());
        match range {
            KeyRange::One(key) => histories = self.get(key).map_or(&[], slice::from_ref),
            KeyRange::Span(..) if range.is_empty() => {}
            KeyRange::Span(..) | KeyRange::From(_) => path.push(slice::from_ref(&self.root).iter()),
        }
        Walk { range, at, visits_unchanged: true, histories: histories.iter(), path }
    }

    /// Returns the number of changes.
    pub(super) fn audit(&self) -> usize {
        self.root.audit(self.root.height())
    }
}

impl<'a> Walk<'a> {
    /// Returns the visible versions among the next few keys, without advancing.
    pub(crate) fn ahead(&self) -> impl Iterator<Item = Revision> + use<'a> {
        let at = self.at;
        self.clone().take(MAX_LOAD_COST).filter_map(move |history| history.at(at))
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
            match &node.content {
                Content::Leaf(_) | Content::Inner(_) if !is_visited => {}
                Content::Leaf(page) => self.histories = keys_in(page, self.range).iter(),
                Content::Inner(page) => self.path.push(children_in(page, self.range).iter()),
            }
        }
    }
}

impl Node {
    fn new(content: Content) -> Self {
        Self { live: content.live(), changed: content.changed(), content }
    }

    fn change(&mut self, key: &[u8], change: Change) -> Option<Revision> {
        let before = match &mut self.content {
            Content::Leaf(page) => change_in(page, key, change),
            Content::Inner(page) => {
                let position = child(page, key);
                let node = page.item_mut(position);
                let before = node.change(key, change);
                if node.is_full() {
                    let (separator, upper) = node.split();
                    page.insert(position + 1, &separator, upper);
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
        match &self.content {
            Content::Leaf(page) => page.is_full(),
            Content::Inner(page) => page.is_full(),
        }
    }

    /// Splits off the upper part. Returns it with its separator.
    fn split(&mut self) -> (Vec<u8>, Self) {
        let (separator, upper) = match &mut self.content {
            Content::Leaf(page) => {
                let (mut separator, upper) = page.split();
                // Use the shortest prefix that sorts after every key in the lower page.
                let len = page.last_key().map_or(0, |last| shared_len(&last, &separator) + 1);
                separator.truncate(len);
                (separator, Content::Leaf(upper))
            }
            Content::Inner(page) => {
                let (separator, upper) = page.split();
                (separator, Content::Inner(upper))
            }
        };
        let upper = Self::new(upper);
        assert!(upper.live <= self.live, "wrong live count: {} of {} keys", upper.live, self.live);
        self.live -= upper.live;
        self.changed = self.content.changed();
        (separator, upper)
    }

    /// Only the first and the last child can hold keys outside of the range.
    fn count(&self, range: KeyRange<'_>) -> usize {
        match &self.content {
            Content::Leaf(page) => live_among(keys_in(page, range)),
            Content::Inner(page) => match children_in(page, range) {
                [first, between @ .., last] => {
                    let whole: usize = between.iter().map(|child| child.live).sum();
                    first.count(range) + whole + last.count(range)
                }
                one => one.iter().map(|child| child.count(range)).sum(),
            },
        }
    }

    fn height(&self) -> usize {
        match &self.content {
            Content::Leaf(_) => 0,
            Content::Inner(page) => 1 + page.items()[0].height(),
        }
    }

    fn audit(&self, height: usize) -> usize {
        assert_eq!(self.height(), height, "all leaves have the same depth");
        assert_eq!(self.live, self.content.live(), "the number of live keys in a subtree");
        assert!(self.changed >= self.content.changed(), "a change is newer than {}", self.changed);
        match &self.content {
            Content::Leaf(page) => page.items().iter().map(History::len).sum(),
            Content::Inner(page) => page.items().iter().map(|child| child.audit(height - 1)).sum(),
        }
    }
}

impl Content {
    fn live(&self) -> usize {
        match self {
            Self::Leaf(page) => live_among(page.items()),
            Self::Inner(page) => page.items().iter().map(|child| child.live).sum(),
        }
    }

    /// Returns the latest revision that changed the subtree.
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
        Ok(position) => {
            let history = page.item_mut(position);
            let before = history.live();
            history.push(change);
            before
        }
        Err(position) => {
            page.insert(position, key, History::One(change));
            None
        }
    }
}

/// Returns the position of the last child whose separator is at most `key`.
fn child(page: &Page<Node>, key: &[u8]) -> usize {
    match page.find(key) {
        Ok(position) => position,
        Err(above) => above.checked_sub(1).expect("no key is below the first separator"),
    }
}

fn keys_in<'a>(page: &'a Page<History>, range: KeyRange<'_>) -> &'a [History] {
    let position = |key: &[u8]| page.find(key).unwrap_or_else(|position| position);
    match range {
        KeyRange::One(key) => {
            page.find(key).map_or(&[], |position| &page.items()[position..=position])
        }
        KeyRange::Span(key, end) => &page.items()[position(key)..position(end)],
        KeyRange::From(key) => &page.items()[position(key)..],
    }
}

fn children_in<'a>(page: &'a Page<Node>, range: KeyRange<'_>) -> &'a [Node] {
    // A range may begin below the first separator, in an earlier node.
    let position = |key: &[u8]| page.find(key).unwrap_or_else(|above| above.saturating_sub(1));
    match range {
        KeyRange::One(key) => slice::from_ref(&page.items()[child(page, key)]),
        KeyRange::Span(key, end) => &page.items()[position(key)..=position(end)],
        KeyRange::From(key) => &page.items()[position(key)..],
    }
}

fn live_among(histories: &[History]) -> usize {
    histories.iter().filter(|history| history.live().is_some()).count()
}

#[cfg(test)]
mod tests;
