//! Validates transactions, and identifies those that need no proposal.
//!
//! The compares and each branch are limited in length. A nested transaction may use what its parent
//! leaves of the limit.
//!
//! No two operations of a branch may change the same key, whichever nested branches run (TX-8).
//! Only deletes may overlap each other.
//!
//! ```text
//!   [ put a ]  [ delete b..d ]  [ txn: success [ put e ]   failure [ put e, delete f ] ]
//!   |<- 1 -->| |<---- 2 ----->| |<-- 3: only one branch runs, so the two may overlap ->|
//! ```
//!
//! etcd does not check a put against an open-ended delete, or a nested put against the deletes of
//! later nested transactions. [`FeatureLevel::REPEATED_KEYS`] has the same two exceptions (TX-17).
//! A put that keeps the value or lease still cannot follow a delete of its key, which crashes etcd.

use alloc::collections::{BTreeMap, BTreeSet};
use core::ops::Bound;

use super::{check_put, check_range};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::{RequestOp, TxnRequest};
use crate::api::{KeyRange, RequestError};
use crate::feature::FeatureLevel;

/// etcd's default for `max-txn-ops`.
pub const MAX_TXN_OPS: usize = 128;
/// The maximum nesting depth. The protobuf decoder accepts 100 levels of nested messages, and each
/// nested transaction takes two.
///
/// Difference from etcd: it has no limit besides `max-txn-ops`.
pub const MAX_TXN_DEPTH: usize = 45;

/// How a transaction is executed (KV-23).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TxnKind {
    /// It may write, or contains another transaction: it goes through the log.
    Write,
    /// It only reads, and at least one of its reads is linearizable.
    LinearizableRead,
    /// All its operations are serializable reads: the local store is enough.
    SerializableRead,
}

/// Classifies a transaction. One without operations is a serializable read.
#[must_use]
pub fn txn_kind(txn: &TxnRequest) -> TxnKind {
    let mut kind = TxnKind::SerializableRead;
    for operation in txn.success.iter().chain(&txn.failure) {
        let Some(Op::RequestRange(range)) = &operation.request else { return TxnKind::Write };
        if !range.serializable {
            kind = TxnKind::LinearizableRead;
        }
    }
    kind
}

/// Validates a transaction, allowing `max_ops` compares and as many operations per branch. Checks
/// that depend on the store happen at apply time. Every release can apply a transaction that
/// passes.
pub fn check_txn(txn: &TxnRequest, max_ops: usize) -> Result<(), RequestError> {
    check_txn_at(txn, max_ops, FeatureLevel::BASE)
}

/// Like [`check_txn`], for members that all support `level`.
pub fn check_txn_at(
    txn: &TxnRequest,
    max_ops: usize,
    level: FeatureLevel,
) -> Result<(), RequestError> {
    check_parts(txn, max_ops, MAX_TXN_DEPTH)?;
    let repeats = level >= FeatureLevel::REPEATED_KEYS;
    Touched::by_branch(&txn.success, repeats)?;
    Touched::by_branch(&txn.failure, repeats)?;
    Ok(())
}

/// Returns the lowest level at which a transaction is valid, if there is one.
pub(crate) fn txn_level(txn: &TxnRequest) -> Option<FeatureLevel> {
    let levels = [FeatureLevel::BASE, FeatureLevel::REPEATED_KEYS];
    levels.into_iter().find(|level| check_txn_at(txn, usize::MAX, *level).is_ok())
}

/// Whether a transaction may need more than the base level. Unlike [`txn_level`], it does not
/// allocate.
pub(crate) fn may_repeat_keys(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|operation| match &operation.request {
        Some(Op::RequestDeleteRange(delete)) => {
            matches!(KeyRange::new(&delete.key, &delete.range_end), KeyRange::From(_))
        }
        Some(Op::RequestTxn(_)) => true,
        Some(Op::RequestRange(_) | Op::RequestPut(_)) | None => false,
    })
}

fn check_parts(txn: &TxnRequest, max_ops: usize, depth: usize) -> Result<(), RequestError> {
    let used = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    let left = max_ops.checked_sub(used).ok_or(RequestError::TooManyOps)?;
    if txn.compare.iter().any(|compare| compare.key.is_empty()) {
        return Err(RequestError::EmptyKey);
    }
    for operation in txn.success.iter().chain(&txn.failure) {
        check_operation(operation, left, depth)?;
    }
    Ok(())
}

fn check_operation(
    operation: &RequestOp,
    max_ops: usize,
    depth: usize,
) -> Result<(), RequestError> {
    match &operation.request {
        Some(Op::RequestRange(range)) => check_range(range),
        Some(Op::RequestPut(put)) => check_put(put),
        Some(Op::RequestDeleteRange(delete)) if delete.key.is_empty() => {
            Err(RequestError::EmptyKey)
        }
        Some(Op::RequestDeleteRange(_)) => Ok(()),
        Some(Op::RequestTxn(nested)) => {
            let depth = depth.checked_sub(1).ok_or(RequestError::TooManyOps)?;
            check_parts(nested, max_ops, depth)
        }
        None => Err(RequestError::KeyNotFound), // etcd's error for an unset operation.
    }
}

/// The keys that a part of a transaction may change.
#[derive(Default)]
struct Touched<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Spans<'a>,
    /// The first key of the open-ended deletes that TX-17 exempts. They are not in `deletes`.
    deleted_from: Option<&'a [u8]>,
    /// The last key of a put that keeps the value or lease.
    last_kept: Option<&'a [u8]>,
}

impl<'a> Touched<'a> {
    /// Collects the keys of a branch, and fails if its operations conflict. `repeats` enables
    /// TX-17.
    fn by_branch(branch: &'a [RequestOp], repeats: bool) -> Result<Self, RequestError> {
        let (mut all, mut direct_puts) = (Self::default(), BTreeSet::new());
        for operation in branch {
            let touched = Self::by_operation(operation, repeats)?;
            let is_nested = matches!(operation.request, Some(Op::RequestTxn(_)));
            let protected = if repeats && is_nested { &direct_puts } else { &all.puts };
            if all.forbids_puts_of(&touched) || touched.deletes.cover_any(protected) {
                return Err(RequestError::DuplicateKey);
            }
            if repeats && !is_nested {
                direct_puts.extend(&touched.puts);
            }
            all.join(touched);
        }
        Ok(all)
    }

    fn by_operation(operation: &'a RequestOp, repeats: bool) -> Result<Self, RequestError> {
        let mut touched = Self::default();
        match &operation.request {
            Some(Op::RequestRange(_)) | None => {}
            Some(Op::RequestPut(put)) => {
                touched.puts.insert(&put.key);
                touched.last_kept = (put.ignore_value || put.ignore_lease).then_some(&put.key);
            }
            Some(Op::RequestDeleteRange(delete)) => {
                match KeyRange::new(&delete.key, &delete.range_end) {
                    KeyRange::From(first) if repeats => touched.deleted_from = Some(first),
                    range @ (KeyRange::One(_) | KeyRange::Span(..) | KeyRange::From(_)) => {
                        touched.deletes.insert(range);
                    }
                }
            }
            Some(Op::RequestTxn(nested)) => {
                touched = Self::by_branch(&nested.success, repeats)?;
                touched.join(Self::by_branch(&nested.failure, repeats)?);
            }
        }
        Ok(touched)
    }

    fn forbids_puts_of(&self, later: &Self) -> bool {
        later.puts.iter().any(|key| self.puts.contains(key) || self.deletes.cover(key))
            || self.deleted_from.is_some_and(|first| Some(first) <= later.last_kept)
    }

    fn join(&mut self, other: Self) {
        self.deleted_from = self.deleted_from.into_iter().chain(other.deleted_from).min();
        self.last_kept = self.last_kept.max(other.last_kept);
        self.puts.extend(other.puts);
        for (first, end) in other.deletes.0 {
            self.deletes.join(first, end);
        }
    }
}

/// A set of keys, as disjoint spans indexed by their first key.
#[derive(Default)]
struct Spans<'a>(BTreeMap<&'a [u8], End<'a>>);

/// The upper bound of a span, ordered by position.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End<'a> {
    Key(&'a [u8], EndKind),
    Never,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EndKind {
    Excluded,
    Included,
}

impl End<'_> {
    fn covers(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(end, EndKind::Excluded) => key < *end,
            Self::Key(end, EndKind::Included) => key <= *end,
            Self::Never => true,
        }
    }
}

impl<'a> Spans<'a> {
    fn insert(&mut self, range: KeyRange<'a>) {
        match range {
            KeyRange::One(key) => self.join(key, End::Key(key, EndKind::Included)),
            KeyRange::Span(..) if range.is_empty() => {}
            KeyRange::Span(first, end) => self.join(first, End::Key(end, EndKind::Excluded)),
            KeyRange::From(first) => self.join(first, End::Never),
        }
    }

    /// Adds a span, and merges it with those that it overlaps.
    fn join(&mut self, mut first: &'a [u8], mut end: End<'a>) {
        if let Some((before, other)) = self.0.range(..=first).next_back()
            && other.covers(first)
        {
            (first, end) = (before, end.max(*other));
        }
        while let Some((overlapped, other)) = self.0.range(first..).next()
            && end.covers(overlapped)
        {
            let overlapped = *overlapped;
            end = end.max(*other);
            self.0.remove(overlapped);
        }
        self.0.insert(first, end);
    }

    fn cover(&self, key: &[u8]) -> bool {
        self.0.range(..=key).next_back().is_some_and(|(_, end)| end.covers(key))
    }

    fn cover_any(&self, keys: &BTreeSet<&[u8]>) -> bool {
        self.0.iter().any(|(first, end)| {
            let next = keys.range::<[u8], _>((Bound::Included(*first), Bound::Unbounded)).next();
            next.is_some_and(|key| end.covers(key))
        })
    }
}
