//! Conflict sets for backjumping: the keys and leases that a contradiction depends on.
//!
//! Only choices that changed one of them can have caused the contradiction. If a response showed a
//! key's complete state, earlier choices are irrelevant too, because they must all lead to that
//! state.
//!
//! ```text
//! revision      5 gap      6 read       7 gap      8 read
//! key a         put?       a=x          put?       a=z, but the state has a=y
//!               |-- cannot matter --|   |-- may matter: the conflict is "a since 6" --|
//! ```
//!
//! Two states that agree on a conflict's keys and leases therefore reach the same contradiction.
//! Between gaps, a key's state depends only on its own previous state: an acknowledged write
//! reports what it did, and a lease removal tests only each key's own lease. Likewise, whether a
//! lease exists depends only on whether it existed before. A key attached to a lease that cannot
//! exist is a separate contradiction.
//!
//! Invariant: a contradiction persists regardless of other keys and leases, and of the choices at
//! gaps that the conflict excludes.

use std::collections::BTreeSet;

use super::keys::{KeyId, Span};
use crate::history::Lease;

/// What a contradiction depends on.
#[derive(Clone)]
pub(super) enum Conflict {
    /// Any earlier choice may be the cause.
    Everything,
    /// Only choices that changed these keys or leases may be the cause.
    Only(Dependencies),
}

/// Key ranges, each with the revision after which its changes matter, and leases.
#[derive(Clone, Default)]
pub(super) struct Dependencies {
    /// Sorted. There are few, and they are searched far more often than added to.
    keys: Vec<(Span, i64)>,
    leases: BTreeSet<Lease>,
}

impl Dependencies {
    fn add(&mut self, keys: Span, since: i64) {
        match self.keys.binary_search_by_key(&keys, |(keys, _)| *keys) {
            Ok(index) => self.keys[index].1 = since.min(self.keys[index].1),
            Err(index) => self.keys.insert(index, (keys, since)),
        }
    }
}

impl Default for Conflict {
    fn default() -> Self {
        Self::Only(Dependencies::default())
    }
}

impl Conflict {
    pub(super) fn on_keys(keys: Span, since: i64) -> Self {
        Self::Only(Dependencies { keys: vec![(keys, since)], leases: BTreeSet::new() })
    }

    pub(super) fn on_lease(lease: Lease) -> Self {
        Self::Only(Dependencies { keys: Vec::new(), leases: BTreeSet::from([lease]) })
    }

    pub(super) fn append(&mut self, other: Self) {
        match (self, other) {
            (Self::Everything, _) => {}
            (dependencies, Self::Everything) => *dependencies = Self::Everything,
            (Self::Only(dependencies), Self::Only(other)) => {
                dependencies.leases.extend(other.leases);
                for (keys, since) in other.keys {
                    dependencies.add(keys, since);
                }
            }
        }
    }

    /// Whether a change to any key in the span at revision `gap` may be the cause.
    pub(super) fn depends_on_keys(&self, gap: i64, keys: Span) -> bool {
        match self {
            Self::Everything => true,
            Self::Only(dependencies) => {
                dependencies.keys.iter().any(|(span, since)| *since < gap && span.overlaps(keys))
            }
        }
    }

    /// Whether a change to any of `keys` at revision `gap` may be the cause.
    pub(super) fn depends_on_any(&self, gap: i64, mut keys: impl Iterator<Item = KeyId>) -> bool {
        matches!(self, Self::Everything)
            || keys.any(|key| self.depends_on_keys(gap, Span::one(key)))
    }

    /// Returns the explicitly listed leases. `Everything` lists none.
    pub(super) fn leases(&self) -> impl Iterator<Item = Lease> {
        let leases = match self {
            Self::Everything => None,
            Self::Only(dependencies) => Some(dependencies.leases.iter().copied()),
        };
        leases.into_iter().flatten()
    }

    /// Whether a change to the state of `lease` may be the cause.
    pub(super) fn depends_on_lease(&self, lease: Lease) -> bool {
        match self {
            Self::Everything => true,
            Self::Only(dependencies) => dependencies.leases.contains(&lease),
        }
    }
}
