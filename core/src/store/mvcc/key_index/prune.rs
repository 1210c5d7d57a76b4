//! Removes changes and keys from the index, and frees their memory.
//!
//! ```text
//!   [ a  b ] [ c  d ] [ e  f  g ]   without d, the second page is small
//!   [ a  b  c ] [ e  f  g ]         and is merged with the first
//! ```
//! A page that has become small is merged with a neighbour, if both fit into one page. So a removal
//! does a bounded amount of work, and never leaves a tree of nearly empty pages.
//!
//! Not here: which changes are removed (`compact.rs`).

use super::{Below, KeyIndex, Node, child};
use crate::store::mvcc::history::History;
use crate::store::mvcc::page::Page;

impl KeyIndex {
    /// Removes the oldest changes of a key, and the key if none is left.
    pub fn forget(&mut self, key: &[u8], oldest: usize) {
        self.root.forget(key, oldest);
        while let Below::Inner(page) = &mut self.root.below {
            if page.items().len() > 1 {
                break;
            }
            self.root = page.remove(0);
        }
    }
}

impl Node {
    /// Returns whether a key was removed that existed.
    fn forget(&mut self, key: &[u8], oldest: usize) -> bool {
        let removed = match &mut self.below {
            Below::Leaf(page) => forget_in(page, key, oldest),
            Below::Inner(page) => {
                let place = child(page, key);
                let removed = page.item_mut(place).forget(key, oldest);
                merge_if_small(page, place);
                removed
            }
        };
        self.live -= usize::from(removed);
        removed
    }

    fn is_small(&self) -> bool {
        match &self.below {
            Below::Leaf(page) => page.is_small(),
            Below::Inner(page) => page.is_small(),
        }
    }

    /// Whether it can be merged with the next node.
    fn fits_with(&self, upper: &Self) -> bool {
        match (&self.below, &upper.below) {
            (Below::Leaf(lower), Below::Leaf(upper)) => lower.fits_with(upper),
            (Below::Inner(lower), Below::Inner(upper)) => lower.fits_with(upper),
            (Below::Leaf(_), Below::Inner(_)) | (Below::Inner(_), Below::Leaf(_)) => {
                unreachable!("K3: neighbours are on one level")
            }
        }
    }

    /// Appends the content of the next node.
    fn append(&mut self, upper: Self) {
        self.live += upper.live;
        self.changed = self.changed.max(upper.changed);
        match (&mut self.below, upper.below) {
            (Below::Leaf(lower), Below::Leaf(upper)) => lower.append(upper),
            (Below::Inner(lower), Below::Inner(upper)) => lower.append(upper),
            (Below::Leaf(_), Below::Inner(_)) | (Below::Inner(_), Below::Leaf(_)) => {
                unreachable!("K3: neighbours are on one level")
            }
        }
    }
}

fn forget_in(page: &mut Page<History>, key: &[u8], oldest: usize) -> bool {
    let place = page.find(key).expect("M3: what is removed is in the index");
    let history = page.item_mut(place);
    let existed = history.live().is_some();
    if history.forget(oldest) {
        return false;
    }
    page.remove(place);
    existed
}

/// Merges a child with a neighbour if it has become small.
fn merge_if_small(page: &mut Page<Node>, place: usize) {
    if !page.items()[place].is_small() {
        return;
    }
    for lower in [place.checked_sub(1), Some(place)].into_iter().flatten() {
        let Some([first, second]) = page.items().get(lower..lower + 2) else { continue };
        if first.fits_with(second) {
            let upper = page.remove(lower + 1);
            return page.item_mut(lower).append(upper);
        }
    }
}
