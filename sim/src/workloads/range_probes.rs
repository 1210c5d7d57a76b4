//! Reads that use every option of a range: sorting, filters, limits and revisions.
//!
//! Some are transactions that first compare ranges of keys. A member evaluates those in steps, and
//! must not lose its state between two of them.

use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use quorate_core::router::Request;

use super::clients::requests::key_name;
use super::operator;
use crate::base::keyed_rng::KeyedRng;
use crate::cluster::Cluster;
use crate::cluster::checker::Checker;
use crate::cluster::origin::CallOrigin;

/// The number of keys that probes choose from.
const KEYS: u64 = 12;

/// Occasionally sends a range probe alongside client call `number`.
pub(crate) fn probe_sometimes(
    cluster: &mut Cluster,
    checker: &mut dyn Checker,
    member: usize,
    number: u32,
) {
    let rng = cluster.keyed_rng("read-fields").of(u64::from(number));
    let every = cluster.plan.settings.range_probe_every;
    if every == 0 || rng.below(every) > 0 {
        return;
    }
    let revision = cluster.hosts[member].store().map_or(0, |store| store.revision());
    let range = draw(rng, revision);
    let in_txn = rng.named("txn").below(4) == 0;
    let compares = if in_txn { draw_compares(rng, revision) } else { Vec::new() };
    cluster.report(checker.on_range_probe(cluster, member, number, &range, &compares));
    let request = if in_txn {
        let success = vec![RequestOp { request: Some(Op::RequestRange(range)) }];
        Request::Txn(TxnRequest { compare: compares, success, ..TxnRequest::default() })
    } else {
        Request::Range(range)
    };
    let call = operator::root_call(cluster, request);
    cluster.submit(member, CallOrigin::FieldRead(number), call);
}

/// Generates a range request with random options.
pub(crate) fn draw(rng: KeyedRng, newest: i64) -> RangeRequest {
    let number = |name: &str, below: u64| rng.named(name).below(below).cast_signed();
    let key = key_name(rng.named("key").below(KEYS) as u8);
    let range_end = match number("end", 6) {
        0 => Vec::new().into(),
        1 => key_name(rng.named("last").below(KEYS) as u8),
        _ => vec![0].into(),
    };
    // Set each filter rarely, so that some keys still match.
    let bound = |name: &str| {
        let used = number(name, 6) == 0;
        if used { (newest - rng.named(name).named("at").below(20).cast_signed()).max(0) } else { 0 }
    };
    RangeRequest {
        key,
        range_end,
        limit: [0, 0, 1, 2, 3, 7][number("limit", 6) as usize],
        revision: if number("old", 3) == 0 { (newest - number("revision", 6)).max(0) } else { 0 },
        sort_order: number("order", 3) as i32,
        sort_target: number("target", 5) as i32,
        serializable: number("serializable", 2) == 0,
        keys_only: number("keys-only", 6) == 0,
        count_only: number("count-only", 8) == 0,
        min_mod_revision: bound("min-mod"),
        max_mod_revision: bound("max-mod"),
        min_create_revision: bound("min-create"),
        max_create_revision: bound("max-create"),
    }
}

/// Generates up to two compares, using revisions close to `newest`.
pub(crate) fn draw_compares(rng: KeyedRng, newest: i64) -> Vec<Compare> {
    let one = |number| {
        let rng = rng.of(number);
        let below = |name: &str, bound: u64| rng.named(name).below(bound);
        let recent = (newest - below("back", 12).cast_signed()).max(0);
        let (target, wanted) = match below("target", 5) {
            0 => (CompareTarget::Version, TargetUnion::Version(below("version", 3).cast_signed())),
            1 => (
                CompareTarget::Create,
                TargetUnion::CreateRevision(recent * below("ever", 2).cast_signed()),
            ),
            2 => (
                CompareTarget::Mod,
                TargetUnion::ModRevision(recent * below("ever", 2).cast_signed()),
            ),
            3 => (CompareTarget::Lease, TargetUnion::Lease(0)),
            _ => (CompareTarget::Value, TargetUnion::Value("5".into())),
        };
        let result = [
            CompareResult::Equal,
            CompareResult::Greater,
            CompareResult::Greater,
            CompareResult::Less,
            CompareResult::NotEqual,
        ][below("result", 5) as usize];
        Compare {
            result: result.into(),
            target: target.into(),
            key: key_name(below("key", KEYS) as u8),
            range_end: if below("end", 3) == 0 { "".into() } else { vec![0].into() },
            target_union: Some(wanted),
        }
    };
    (0..rng.named("compares").below(3)).map(one).collect()
}
