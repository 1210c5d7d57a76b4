//! Evaluates the comparisons of a transaction naively.

use std::cmp::Ordering;

use quorate_core::api::etcdserverpb::Compare;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::mvccpb::KeyValue;

/// Whether a compare holds for the key-values of its range (TX-4, TX-5).
pub fn holds(compare: &Compare, pairs: &[KeyValue]) -> bool {
    let order = |pair: &KeyValue| match compare.target_union.as_ref().expect("it has a target") {
        TargetUnion::Version(wanted) => pair.version.cmp(wanted),
        TargetUnion::CreateRevision(wanted) => pair.create_revision.cmp(wanted),
        TargetUnion::ModRevision(wanted) => pair.mod_revision.cmp(wanted),
        TargetUnion::Lease(wanted) => pair.lease.cmp(wanted),
        TargetUnion::Value(wanted) => pair.value.cmp(wanted),
    };
    let fits = |pair: &KeyValue| match compare.result() {
        CompareResult::Equal => order(pair) == Ordering::Equal,
        CompareResult::Greater => order(pair) == Ordering::Greater,
        CompareResult::Less => order(pair) == Ordering::Less,
        CompareResult::NotEqual => order(pair) != Ordering::Equal,
    };
    match pairs {
        [] => compare.target() != CompareTarget::Value && fits(&KeyValue::default()),
        pairs => pairs.iter().all(fits),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_compare_holds_for_all_keys_or_for_none_at_all() {
        let compare = |result: CompareResult| Compare {
            result: result.into(),
            target: CompareTarget::Version.into(),
            target_union: Some(TargetUnion::Version(1)),
            ..Compare::default()
        };
        let pair = |version| KeyValue { version, ..KeyValue::default() };
        let (greater, less) = (compare(CompareResult::Greater), compare(CompareResult::Less));
        assert!(holds(&greater, &[pair(2), pair(3)]) && !holds(&greater, &[pair(2), pair(1)]));
        assert!(holds(&less, &[]) && !holds(&greater, &[]), "a missing key has version 0");
    }
}
