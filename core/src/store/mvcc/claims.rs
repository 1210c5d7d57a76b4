//! Claims name the records that a reader at its client's pace will return.
//!
//! Readers register them without exclusive access to the store, and often without any access. The
//! core has no threads to park, so the locks here spin, and are held only for work in memory.

use alloc::sync::{Arc, Weak};
use alloc::vec::Vec;
use core::ops::Range;
use core::panic::RefUnwindSafe;

use spin::mutex::SpinMutex;

use super::compact::Removed;
use super::{Kind, Reference, Revision};
use crate::api::KeyRange;
use crate::api::etcdserverpb::RangeRequest;

/// A set of records.
#[derive(Debug)]
pub(crate) enum Scope {
    /// Exactly these, in order.
    Records(Vec<Revision>),
    /// The versions of a range that were live at revision `at`.
    Keys { key: Vec<u8>, range_end: Vec<u8>, at: i64 },
    /// All stored records between two revisions, even if they are compacted.
    Stored(Range<Revision>),
}

/// The records that one reader needs.
#[derive(Debug)]
pub(crate) struct Claim {
    pub id: u64,
    /// Removal up to this compact revision does not affect the reader.
    pub compacted: Option<i64>,
    /// It changes only while the reader holds the store, so never during a step of removal.
    scope: SpinMutex<Scope>,
    registry: Arc<Claims>,
}

/// The claims on one keyspace.
#[derive(Debug, Default)]
pub(crate) struct Claims(SpinMutex<Registry>);

#[derive(Debug, Default)]
struct Registry {
    /// Some may have been dropped.
    claims: Vec<Weak<Claim>>,
    next_id: u64,
}

// No panic can leave either half updated.
impl RefUnwindSafe for Claim {}
impl RefUnwindSafe for Claims {}

impl Scope {
    pub(crate) fn records(references: impl Iterator<Item = Reference>) -> Self {
        let mut revisions: Vec<Revision> = references.map(Reference::at).collect();
        revisions.sort_unstable();
        Self::Records(revisions)
    }

    /// The keys of `request` from `first` on.
    pub(crate) fn keys(request: &RangeRequest, first: &[u8], at: i64) -> Self {
        Self::Keys { key: first.to_vec(), range_end: request.range_end.to_vec(), at }
    }

    /// The records from `from` through the main revision `last`.
    pub(crate) fn stored(from: Revision, last: i64) -> Self {
        Self::Stored(from..Revision { main: last, sub: u32::MAX })
    }

    /// Returns revisions that enclose all its records.
    fn bounds(&self) -> Range<Revision> {
        match self {
            Self::Records(all) => match all.first().zip(all.last()) {
                Some((first, last)) => *first..last.successor(),
                None => Revision::OLDEST..Revision::OLDEST,
            },
            Self::Keys { at, .. } => Revision::OLDEST..Revision { main: *at, sub: u32::MAX },
            Self::Stored(bounds) => bounds.clone(),
        }
    }

    /// Whether it contains a record that is within its bounds.
    fn contains(&self, record: &Removed) -> bool {
        match self {
            Self::Records(all) => all.binary_search(&record.at).is_ok(),
            Self::Keys { key, range_end, at } => {
                *at < record.superseded
                    && record.stored.kind() == Kind::Put
                    && KeyRange::new(key, range_end).contains(record.stored.key())
            }
            Self::Stored(_) => true,
        }
    }
}

impl Claim {
    /// Returns the claimed records among `removed`, which is in revision order.
    pub(crate) fn select<'a>(&self, removed: &[&'a Removed]) -> Vec<&'a Removed> {
        let scope = self.scope.lock();
        let Range { start, end } = scope.bounds();
        let from_start = removed[removed.partition_point(|it| it.at < start)..].iter().copied();
        from_start.take_while(|it| it.at < end).filter(|it| scope.contains(it)).collect()
    }

    /// Whether the reader may look up its records by key.
    pub(crate) fn is_by_key(&self) -> bool {
        matches!(*self.scope.lock(), Scope::Keys { .. })
    }

    /// Replaces the scope with a subset of it.
    pub(crate) fn shrink(&self, scope: Scope) {
        *self.scope.lock() = scope;
    }

    pub(crate) fn is_in(&self, registry: &Arc<Claims>) -> bool {
        Arc::ptr_eq(&self.registry, registry)
    }
}

impl Claims {
    /// Registers a claim, which lasts until it is dropped.
    pub(crate) fn add(self: &Arc<Self>, compacted: Option<i64>, scope: Scope) -> Arc<Claim> {
        let Registry { claims, next_id } = &mut *self.0.lock();
        if claims.len() == claims.capacity() {
            claims.retain(|claim| claim.strong_count() > 0);
            claims.reserve(claims.len());
        }
        let (scope, registry) = (SpinMutex::new(scope), Arc::clone(self));
        let claim = Arc::new(Claim { id: *next_id, compacted, scope, registry });
        claims.push(Arc::downgrade(&claim));
        *next_id += 1;
        claim
    }

    pub(crate) fn active(&self) -> Vec<Arc<Claim>> {
        self.0.lock().claims.iter().filter_map(Weak::upgrade).collect()
    }

    /// Returns the number of references to all claims.
    pub(crate) fn holders(&self) -> usize {
        self.0.lock().claims.iter().map(Weak::strong_count).sum()
    }
}
