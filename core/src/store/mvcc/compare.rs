//! Evaluates the compares of a transaction.
//!
//! ```text
//!   compare   key or range | VERSION CREATE MOD VALUE LEASE | = > < != | operand
//!                                     |
//!   every key that exists there:  its field -------------------+---> must hold for all
//!   no key exists there:          zero; a VALUE compare fails (TX-5)
//! ```
//!
//! As in etcd, the operand is zero if it is unset or set for another target, an unknown target
//! compares as equal, and an unknown operator always succeeds.
//!
//! Invariants:
//! - All compares see the revision just before the transaction (TX-2).

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::task::Poll;

use super::record::View;
use super::{KeySpace, Values};
use crate::api::KeyRange;
use crate::api::etcdserverpb::Compare;
use crate::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

/// The progress of a compare.
#[derive(Debug, Default)]
pub(crate) struct CompareCursor {
    /// The next key to visit, or `None` at the start.
    next: Option<Vec<u8>>,
    /// Whether one of the visited keys exists.
    found: bool,
}

impl KeySpace {
    /// Continues a compare at revision `at`, charging the visited keys to `budget`. Returns whether
    /// it holds, or `None` if the budget ran out or values must be loaded.
    pub(crate) fn compare(
        &self,
        compare: &Compare,
        at: i64,
        cursor: &mut CompareCursor,
        budget: &mut usize,
        values: &mut Values,
    ) -> Option<bool> {
        let keys = KeyRange::new(&compare.key, &compare.range_end);
        let next = cursor.next.take();
        let keys = next.as_deref().map_or(keys, |next| keys.resume_at(next));
        let mut walk = self.index.walk(keys, at);
        while let Some(history) = walk.next() {
            let found = history.at(at).map(|at| (at, self.records.get(at)));
            let metadata = found.and_then(|(_, stored)| stored.metadata());
            let record = match found {
                _ if *budget == 0 => Poll::Pending,
                Some(found) if metadata.is_none() || targets_value(compare) => {
                    self.read(found, || walk.ahead(), *budget, values).map(Some)
                }
                Some(_) | None => Poll::Ready(metadata),
            };
            let Poll::Ready(record) = record else {
                cursor.next = Some(self.key_of(history).to_vec());
                return None;
            };
            *budget -= 1;
            let Some(record) = record else { continue };
            cursor.found = true;
            if !matches(compare, &record.view()) {
                return Some(false);
            }
        }
        Some(cursor.found || (!targets_value(compare) && matches(compare, &View::default())))
    }
}

fn targets_value(compare: &Compare) -> bool {
    compare.target == CompareTarget::Value as i32
}

fn matches(compare: &Compare, actual: &View<'_>) -> bool {
    let order = order(compare, actual);
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => order == Ordering::Equal,
        Ok(CompareResult::Greater) => order == Ordering::Greater,
        Ok(CompareResult::Less) => order == Ordering::Less,
        Ok(CompareResult::NotEqual) => order != Ordering::Equal,
        Err(_) => true,
    }
}

/// Compares the target field with the operand (TX-4, TX-6).
fn order(compare: &Compare, actual: &View<'_>) -> Ordering {
    let operand = compare.target_union.as_ref();
    match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Version) => {
            let Some(TargetUnion::Version(operand)) = operand else {
                return actual.version.cmp(&0);
            };
            actual.version.cmp(operand)
        }
        Ok(CompareTarget::Create) => {
            let Some(TargetUnion::CreateRevision(operand)) = operand else {
                return actual.create.cmp(&0);
            };
            actual.create.cmp(operand)
        }
        Ok(CompareTarget::Mod) => {
            let Some(TargetUnion::ModRevision(operand)) = operand else {
                return actual.modified.cmp(&0);
            };
            actual.modified.cmp(operand)
        }
        Ok(CompareTarget::Value) => {
            let Some(TargetUnion::Value(operand)) = operand else { return actual.value.cmp(&[]) };
            actual.value.cmp(operand.as_ref())
        }
        Ok(CompareTarget::Lease) => {
            let Some(TargetUnion::Lease(operand)) = operand else { return actual.lease.cmp(&0) };
            actual.lease.cmp(operand)
        }
        Err(_) => Ordering::Equal,
    }
}
