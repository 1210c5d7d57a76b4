//! A feature level is a set of commands that a cluster accepts only once all its members support it
//! (CL-16). Level 1 allows some transactions that both put and delete one key (TX-17).

use prost::Message as _;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use quorate_core::api::wire::Command;
use quorate_core::api::{Failure, RequestError, Unavailable};
use quorate_core::feature::{FeatureLevel, ReportedLevels};
use quorate_core::request::{self, check_txn, check_txn_at};
use quorate_core::router::{Call, Next, Request, Route, WriteCapacity};
use quorate_core::store::{Left, Store};
use quorate_core::types::NodeId;
use quorate_testkit::backup;
use quorate_testkit::single_member::LIMITS;
use quorate_testkit::store::harness::{Node, configuration, delete, load, one, put, request_id};

const BASE: FeatureLevel = FeatureLevel::BASE;
const NEW: FeatureLevel = FeatureLevel::REPEATED_KEYS;

fn put_op(put: PutRequest) -> RequestOp {
    RequestOp { request: Some(Op::RequestPut(put)) }
}

fn delete_op(key: &str, end: &str) -> RequestOp {
    RequestOp { request: Some(Op::RequestDeleteRange(delete(key, end))) }
}

fn then(success: Vec<RequestOp>) -> TxnRequest {
    TxnRequest { success, ..Default::default() }
}

fn replace_all() -> TxnRequest {
    then(vec![delete_op("a", "\0"), put_op(put("b", "new"))])
}

#[test]
fn level_1_accepts_the_put_delete_overlaps_that_etcd_accepts() {
    let nested = |it| RequestOp { request: Some(Op::RequestTxn(then(vec![it]))) };
    let (put_b, delete_from_a, delete_b) =
        (|| put_op(put("b", "v")), || delete_op("a", "\0"), || delete_op("b", ""));
    let put_b_ignore_value = || put_op(PutRequest { ignore_value: true, ..put("b", "") });
    for (list, is_valid) in [
        (vec![delete_from_a(), put_b()], true),
        (vec![put_b(), delete_from_a()], true),
        (vec![delete_from_a(), put_b(), delete_from_a()], true),
        (vec![nested(delete_from_a()), nested(put_b())], true),
        (vec![nested(put_b()), nested(delete_b())], true),
        (vec![put_b_ignore_value(), delete_from_a()], true),
        (vec![delete_from_a(), put_b_ignore_value()], false),
        (vec![nested(delete_from_a()), nested(put_b_ignore_value())], false),
        (vec![put_b(), delete_from_a(), put_b()], false),
        (vec![delete_from_a(), delete_op("a", "c"), put_b()], false),
        (vec![nested(delete_b()), nested(put_b())], false),
        (vec![nested(put_b()), delete_b()], false),
        (vec![put_b(), nested(delete_b())], false),
    ] {
        let txn = then(list);
        assert_eq!(check_txn(&txn, 9), Err(RequestError::DuplicateKey), "{txn:?}");
        assert_eq!(check_txn_at(&txn, 9, NEW).is_ok(), is_valid, "{txn:?}");
    }
}

/// Routes a transaction as far as its proposal. Members 1, 2 and so on have reported `levels`.
fn propose(store: &Store, txn: TxnRequest, levels: &[FeatureLevel]) -> Result<(), Failure> {
    let mut reported = ReportedLevels::default();
    (1..).zip(levels).for_each(|(id, level)| reported.note(NodeId(id), *level));
    let mut route = Route::new(Call::of_client(Request::Txn(txn)), false, &LIMITS)?;
    if route.may_need_features() {
        route.enable_features(store, &reported)?;
    }
    if route.next() == Next::ReadStore {
        route.read_store(
            store,
            |_| None,
            || unreachable!("a txn does not read the Raft status"),
            &LIMITS,
            |_| true,
        )?;
    }
    let proposal = route.consensus_request(
        request_id(1),
        WriteCapacity::new(None, store, NodeId(1)),
        &LIMITS,
    )?;
    let request::Request::Propose(command) = proposal else { panic!("{proposal:?}") };
    let forwarded = Command::decode(command).unwrap().action.unwrap();
    assert_eq!(request::check(&forwarded), Ok(()), "the leader would drop it");
    Ok(())
}

#[test]
fn the_first_use_needs_the_support_of_all_members() {
    let mut node = Node::new();
    node.run(configuration(&[1, 2, 3]));
    let (old, unknown) =
        (Err(RequestError::DuplicateKey.into()), Err(Unavailable::UnknownRelease.into()));
    assert_eq!(propose(&node.store, replace_all(), &[NEW, BASE, NEW]), old);
    assert_eq!(propose(&node.store, replace_all(), &[NEW, BASE]), old);
    assert_eq!(propose(&node.store, replace_all(), &[NEW, NEW]), unknown);
    assert_eq!(propose(&node.store, replace_all(), &[NEW, NEW, NEW]), Ok(()));

    let disjoint = then(vec![delete_op("c", "\0"), put_op(put("b", "v"))]);
    assert_eq!(propose(&node.store, disjoint.clone(), &[]), Ok(()));
    node.txn(disjoint).unwrap();
    assert_eq!(node.store.feature_level(), BASE);

    node.txn(replace_all()).unwrap();
    assert_eq!(propose(&node.store, replace_all(), &[NEW]), Ok(()), "members may now be down");
}

#[test]
fn the_level_survives_restarts_and_snapshots_and_changes_the_format() {
    let format = |store: &Store| store.position_row().value.unwrap()[..8].to_vec();
    let mut node = Node::new();
    node.put("b", "old");
    assert_eq!(format(&node.store), [0, 0, 0, 0, 0, 0, 0, 2]);
    node.txn(replace_all()).unwrap();
    assert_eq!(format(&node.store), [0, 0, 0, 1, 0, 0, 0, 2]);
    node.flush();
    assert_eq!(load(&node.disk).unwrap().feature_level(), NEW);
    assert_eq!(backup::loaded(&node.store).feature_level(), NEW);
}

#[test]
fn a_restored_backup_has_the_level_that_its_history_needs() {
    let restored = |node: &Node| backup::restore(backup::full_backup(&node.store), None).unwrap();
    let mut node = Node::new();
    node.put("b", "old");
    node.txn(replace_all()).unwrap();
    for (revision, level) in [(3, NEW), (4, BASE)] {
        node.put("c", "v");
        node.compact(revision).unwrap();
        while node.remove_compacted(1) == Left::More {}
        assert_eq!(node.store.feature_level(), NEW);
        assert_eq!(restored(&node).feature_level(), level);
        assert_eq!(backup::hash(&restored(&node)), backup::hash(&node.store));
    }
}

#[test]
fn only_a_transaction_needs_the_levels_of_the_members() {
    let mut node = Node::new();
    node.run(configuration(&[1, 2, 3]));
    for request in [Request::Put(put("a", "v")), Request::Range(one("a"))] {
        let mut route = Route::new(Call::of_client(request), false, &LIMITS).unwrap();
        assert_eq!(route.enable_features(&node.store, &ReportedLevels::default()), Ok(()));
    }
}
