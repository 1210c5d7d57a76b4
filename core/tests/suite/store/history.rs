//! MVCC history, compaction and HashKV.

use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::compare::CompareResult;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{Compare, RangeRequest, RequestOp, TxnRequest};
use quorate_core::random::Random;
use quorate_core::store::{HashStep, Left, Step, TxnStep};
use quorate_testkit::store::harness::{Node, all, load};
use quorate_testkit::store::history::{Seen, run};

#[test]
fn random_histories_of_transactions_and_compactions() {
    let mut seen = Seen::default();
    for seed in 0..45 {
        let new = run(seed, 200);
        seen.written += new.written;
        seen.refused += new.refused;
        seen.only_read += new.only_read;
        seen.repeating += new.repeating;
        seen.compactions += new.compactions;
        seen.removed += new.removed;
        seen.restarts_amid_removal += new.restarts_amid_removal;
        seen.pinned += new.pinned;
        seen.reads_across_compaction += new.reads_across_compaction;
        seen.archived += new.archived;
        seen.history_reads += new.history_reads;
        seen.keys_changed_twice += new.keys_changed_twice;
        seen.hashes_remembered += new.hashes_remembered;
    }
    let Seen { written, refused, only_read, repeating, compactions, removed, pinned, .. } = seen;
    let counts = [written, refused, only_read, repeating, compactions, removed, pinned];
    let rare = [seen.restarts_amid_removal, seen.reads_across_compaction, seen.archived];
    assert!(seen.history_reads > 1000, "{seen:?}");
    assert!(seen.keys_changed_twice > 100 && seen.hashes_remembered > 20, "{seen:?}");
    assert!(counts.iter().all(|count| *count > 50) && rare.iter().all(|n| *n > 10), "{seen:?}");
}

/// With many keys, index and record pages are split, emptied and merged.
#[test]
fn compaction_removes_all_obsolete_rows_of_a_large_store() {
    let mut node = Node::new();
    let mut random = Random::new(1);
    let names: Vec<String> = (0..3000).map(|n| format!("/registry/{}/{n}", n % 7)).collect();
    for round in 0..6 {
        for _ in 0..4000 {
            let key = &names[random.below(3000) as usize];
            match random.below(3) {
                0 => _ = node.delete(key, ""),
                _ => _ = node.put(key, "value"),
            }
        }
        if round == 4 {
            node.delete("/registry/", "/registry0");
            node.put("the tombstones", "are older than the mark");
        }
        let expected = node.range(&all());
        node.compact(node.store.revision()).unwrap();
        while node.remove_compacted(100) == Left::More {
            assert_eq!(node.range(&RangeRequest { limit: 1, ..all() }).count, expected.count);
        }
        assert_eq!(node.range(&all()), expected);
        let stored = node.store.clone();
        node.flush();
        let loaded = load(&node.disk).unwrap();
        assert_eq!(loaded.full_hash(), stored.full_hash());
        let rows = node.disk.keys().filter(|key| key[0] == b'k').count();
        assert!(rows <= node.store.keys() + 1, "{rows} rows for {} keys", node.store.keys());
    }
}

/// Between two steps, a snapshot with less history replaces the store.
#[test]
fn incremental_reads_fail_or_restart_if_the_store_is_replaced() {
    let (mut before, mut after) = (Node::new(), Node::new());
    for key in ["a", "b", "c"] {
        before.put(key, "1");
        after.put(key, "1");
    }
    after.put("a", "2");
    after.compact(after.store.revision()).unwrap();
    assert_eq!(after.remove_compacted(100), Left::Nothing);

    let range = RequestOp { request: Some(Op::RequestRange(all())) };
    let txn = TxnRequest { success: vec![range], ..TxnRequest::default() };
    let Ok(Step::More(read)) = before.store.range(&all(), None, 1) else { panic!("three keys") };
    let Ok(TxnStep::More(reads)) = before.store.read_txn(&txn, None, 1) else { panic!("as many") };
    let Ok(HashStep::More(hashes)) = before.store.hash_kv(0, None, 1) else { panic!("as many") };
    let compacted = Some(RequestError::Compacted);
    assert_eq!(after.store.range(&all(), Some(read), 1).err(), compacted);
    let restarted = after.store.read_txn(&txn, Some(reads), 9);
    let Ok(TxnStep::Done(restarted)) = restarted else { panic!("the transaction must restart") };
    assert_eq!(restarted.response().header.unwrap().revision, after.store.revision());
    assert_eq!(after.store.hash_kv(0, Some(hashes), 1).err(), compacted);
}

/// The keys at the hashed revision still exist, but their earlier versions do not.
#[test]
fn a_hash_fails_if_the_replacing_store_lacks_older_history() {
    let (mut before, mut after) = (Node::new(), Node::new());
    for value in ["1", "2", "3", "4"] {
        before.put("a", value);
        after.put("a", value);
    }
    let first_step = || match before.store.hash_kv(0, None, 1) {
        Ok(HashStep::More(cursor)) => Some(cursor),
        other => panic!("there are four pairs: {other:?}"),
    };
    let Ok(HashStep::Done(whole)) = before.store.hash_kv(0, None, 9) else { panic!("four pairs") };
    let same = after.store.hash_kv(0, first_step(), 9);
    assert!(matches!(same, Ok(HashStep::Done(hash)) if hash == whole), "{same:?}");
    after.compact(after.store.revision() - 1).unwrap();
    assert_eq!(after.remove_compacted(100), Left::Nothing);
    assert_eq!(after.store.hash_kv(0, first_step(), 9).err(), Some(RequestError::Compacted));
}

#[test]
fn a_compare_restarts_if_the_replacing_store_lacks_its_revision() {
    let (mut before, mut after) = (Node::new(), Node::new());
    for key in ["a", "b", "c"] {
        before.put(key, "1");
        after.put(key, "1");
    }
    let (key, range_end) = ("a".into(), "z".into());
    let result = CompareResult::Greater.into();
    let compare = vec![Compare { key, range_end, result, ..Compare::default() }];
    let txn = TxnRequest { compare, ..TxnRequest::default() };
    let Ok(TxnStep::More(cursor)) = before.store.read_txn(&txn, None, 1) else { panic!("3 keys") };
    after.put("c", "2");
    after.compact(after.store.revision()).unwrap();
    assert_eq!(after.remove_compacted(100), Left::Nothing);
    let Ok(TxnStep::Done(restarted)) = after.store.read_txn(&txn, Some(cursor), 9) else {
        panic!("it ends")
    };
    let restarted = restarted.response();
    assert_eq!(
        (restarted.succeeded, restarted.header.unwrap().revision),
        (true, after.store.revision())
    );
}

#[test]
fn a_store_without_a_backend_removes_history_but_archives_and_retains_none() {
    let mut node = Node::new();
    node.put("a", "old");
    let revision = node.put("a", "new");
    assert_eq!(node.store.archive(10), 0);
    node.compact(revision).unwrap();
    let (swept, spill) = node.store.remove_or_retain_compacted(10, u64::MAX);
    spill.run();
    assert_eq!((swept.rows.len(), node.store.retained_bytes()), (1, 0));
}

#[test]
fn a_compaction_that_was_not_hashed_before_its_removal_has_no_hash() {
    let mut node = Node::new();
    node.put("a", "old");
    let revision = node.put("a", "new");
    node.compact(revision).unwrap();
    node.remove_compacted(10);
    assert!(!node.store.hash_compaction(10));
    assert_eq!(node.store.compaction_hash(revision), None);
}
