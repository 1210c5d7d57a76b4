//! Key prefixes in the proxy.

use quorate_core::api::KeyRange;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseTimeToLiveResponse, PutRequest, RangeRequest, RangeResponse,
    RequestOp, TxnRequest, WatchCreateRequest,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::v3electionpb::{CampaignRequest, LeaderRequest};
use quorate_core::api::v3lockpb::LockRequest;
use quorate_core::proxy::Namespace;
use quorate_testkit::proxy::namespace::world;

fn range(key: &'static str, end: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), range_end: end.into(), ..RangeRequest::default() }
}

#[test]
fn a_range_reaches_the_keys_below_the_prefix_and_no_others() {
    let keys = ["", "a", "app/", "app/\0", "app/a", "app/b", "app/zz", "app0", "b", "zz"];
    let space = Namespace::new("app/");
    for (key, end) in [("a", ""), ("a", "b"), ("a", "\0"), ("\0", "\0"), ("b", "zzz"), ("b", "a")] {
        let plain = range(key, end);
        let inside = space.inside(plain.clone());
        for whole in keys {
            let is_in = KeyRange::new(&inside.key, &inside.range_end).contains(whole.as_bytes());
            let known = whole.strip_prefix("app/");
            let naive = known.is_some_and(|known| {
                KeyRange::new(&plain.key, &plain.range_end).contains(known.as_bytes())
            });
            assert_eq!(is_in, naive, "{whole:?} in {key:?}..{end:?}");
        }
    }
}

#[test]
fn an_empty_key_is_prefixed_only_for_watches() {
    let space = Namespace::new("app/");
    assert_eq!(space.inside(range("", "")).key, "");
    let watch = WatchCreateRequest { range_end: "\0".into(), ..WatchCreateRequest::default() };
    let watch = space.inside(watch);
    assert_eq!((&watch.key[..], &watch.range_end[..]), (&b"app/\0"[..], &b"app0"[..]));
}

#[test]
fn nested_transactions_are_prefixed_and_responses_stripped() {
    let space = Namespace::new("p");
    let put =
        |key: &str| Op::RequestPut(PutRequest { key: key.to_owned().into(), ..Default::default() });
    let delete = |key: &str, end: &str| {
        let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
        Op::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
    };
    let txn = |key: &str, operation| {
        let compare = vec![Compare { key: key.to_owned().into(), ..Compare::default() }];
        let success = vec![RequestOp { request: Some(operation) }];
        TxnRequest { compare, success, failure: Vec::new() }
    };
    let outer = |a: &str, b: &str, inner| txn(a, Op::RequestTxn(txn(b, inner)));
    assert_eq!(space.inside(outer("a", "b", put("c"))), outer("pa", "pb", put("pc")));
    assert_eq!(space.inside(txn("a", delete("c", "\0"))), txn("pa", delete("pc", "q")));
    let response = |key: &'static str| RangeResponse {
        kvs: vec![KeyValue { key: key.into(), ..KeyValue::default() }],
        ..RangeResponse::default()
    };
    assert_eq!(space.outside(response("pkey")), response("key"));
    assert_eq!(Namespace::new("").inside(range("a", "\0")), range("a", "\0"));
}

#[test]
fn empty_names_and_lease_keys_do_not_escape_the_namespace() {
    let space = Namespace::new("app/");
    assert_eq!(space.inside(LockRequest::default()).name, "app/");
    assert_eq!(space.inside(CampaignRequest::default()).name, "app/");
    assert_eq!(space.inside(LeaderRequest::default()).name, "app/");
    let keys = vec!["app/k".into(), "k".into(), "other/x".into()];
    assert_eq!(space.outside(LeaseTimeToLiveResponse { keys, ..Default::default() }).keys, ["k"]);
}

#[test]
fn a_namespace_behaves_like_a_dedicated_store() {
    (0..100).for_each(world);
}
