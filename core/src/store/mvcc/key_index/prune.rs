//! Removes compacted changes and keys from the index.
//!
//! ```text
//!   [ a  b ] [ c  d ] [ e  f  g ]   without d, the second page is small
//!   [ a  b  c ] [ e  f  g ]         and is merged with the first
//! ```
//!
//! An underfull page is merged with a neighbor if both fit into one. Each removal therefore does
//! bounded work, and the tree never degenerates into nearly empty pages.

use super::{Content, KeyIndex, Node, child};
use crate::store::mvcc::history::History;
use crate::store::mvcc::page::Page;

impl KeyIndex {
    /// Removes the oldest changes of a key, and the key if none is left.
    pub(crate) fn forget(&mut self, key: &[u8], oldest: usize) {
        self.root.forget(key, oldest);
        while let Content::Inner(page) = &mut self.root.content {
            if page.items().len() > 1 {
                break;
            }
            self.root = page.remove(0);
        }
    }
}

impl Node {
    /// Returns whether a live key was removed.
    fn forget(&mut self, key: &[u8], oldest: usize) -> bool {
        let removed = match &mut self.content {
            Content::Leaf(page) => forget_in(page, key, oldest),
            Content::Inner(page) => {
                let position = child(page, key);
                let removed = page.item_mut(position).forget(key, oldest);
                merge_if_small(page, position);
                removed
            }
        };
        self.live -= usize::from(removed);
        removed
    }

    fn is_small(&self) -> bool {
        match &self.content {
            Content::Leaf(page) => page.is_small(),
            Content::Inner(page) => page.is_small(),
        }
    }

    fn fits_with(&self, upper: &Self) -> bool {
        match (&self.content, &upper.content) {
            (Content::Leaf(lower), Content::Leaf(upper)) => lower.fits_with(upper),
            (Content::Inner(lower), Content::Inner(upper)) => lower.fits_with(upper),
            (Content::Leaf(_), Content::Inner(_)) | (Content::Inner(_), Content::Leaf(_)) => {
                unreachable!("neighbours are on one level")
            }
        }
    }

    fn append(&mut self, upper: Self) {
        self.live += upper.live;
        self.changed = self.changed.max(upper.changed);
        match (&mut self.content, upper.content) {
            (Content::Leaf(lower), Content::Leaf(upper)) => lower.append(upper),
            (Content::Inner(lower), Content::Inner(upper)) => lower.append(upper),
            (Content::Leaf(_), Content::Inner(_)) | (Content::Inner(_), Content::Leaf(_)) => {
                unreachable!("neighbours are on one level")
            }
        }
    }
}

fn forget_in(page: &mut Page<History>, key: &[u8], oldest: usize) -> bool {
    let position = page.find(key).expect("what is removed is in the index");
    let history = page.item_mut(position);
    let existed = history.live().is_some();
    if history.forget(oldest) {
        return false;
    }
    page.remove(position);
    existed
}

fn merge_if_small(page: &mut Page<Node>, position: usize) {
    if !page.items()[position].is_small() {
        return;
    }
    for lower in [position.checked_sub(1), Some(position)].into_iter().flatten() {
        let Some([first, second]) = page.items().get(lower..lower + 2) else { continue };
        if first.fits_with(second) {
            let upper = page.remove(lower + 1);
            return page.item_mut(lower).append(upper);
        }
    }
}
