//! Evaluates the comparisons of a transaction naively.

use std::cmp::Ordering;

use quorate_core::api::etcdserverpb::Compare;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::mvccpb::KeyValue;

use crate::base::spec;

/// Whether a compare holds for the key-values of its range (TX-4, TX-5).
pub(crate) fn holds(compare: &Compare, kvs: &[KeyValue]) -> bool {
    let compare = spec::canonical_compare(compare);
    let order = |kv: &KeyValue| match compare.target_union.as_ref().expect("it is canonical") {
        TargetUnion::Version(wanted) => kv.version.cmp(wanted),
        TargetUnion::CreateRevision(wanted) => kv.create_revision.cmp(wanted),
        TargetUnion::ModRevision(wanted) => kv.mod_revision.cmp(wanted),
        TargetUnion::Lease(wanted) => kv.lease.cmp(wanted),
        TargetUnion::Value(wanted) => kv.value.cmp(wanted),
    };
    let fits = |kv: &KeyValue| match compare.result() {
        CompareResult::Equal => order(kv) == Ordering::Equal,
        CompareResult::Greater => order(kv) == Ordering::Greater,
        CompareResult::Less => order(kv) == Ordering::Less,
        CompareResult::NotEqual => order(kv) != Ordering::Equal,
    };
    match kvs {
        [] => compare.target() != CompareTarget::Value && fits(&KeyValue::default()),
        kvs => kvs.iter().all(fits),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_compare_must_hold_for_every_key() {
        let compare = |result: CompareResult| Compare {
            result: result.into(),
            target: CompareTarget::Version.into(),
            target_union: Some(TargetUnion::Version(1)),
            ..Compare::default()
        };
        let kv = |version| KeyValue { version, ..KeyValue::default() };
        let (greater, less) = (compare(CompareResult::Greater), compare(CompareResult::Less));
        assert!(holds(&greater, &[kv(2), kv(3)]) && !holds(&greater, &[kv(2), kv(1)]));
        assert!(holds(&less, &[]) && !holds(&greater, &[]), "a missing key has version 0");
    }
}
