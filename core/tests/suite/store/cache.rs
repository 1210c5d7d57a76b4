//! A store with a tiny cache that applies entries in steps, compared with one that has neither.

use std::sync::atomic::Ordering;
use std::task::Poll;

use bytes::Bytes;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::*;
use quorate_core::api::wire::command::Action;
use quorate_core::random::Random;
use quorate_core::request::RequestOutcome;
use quorate_core::store::{
    BackupStep, Database, HashStep, Restoration, Revision, Store, Values, blocking, pair_key,
};
use quorate_core::types::{ClusterId, LeaseId};
use quorate_testkit::backup::full_backup;
use quorate_testkit::store::cached::{Cached, REVOKE, draw_action, filled};
use quorate_testkit::store::generator::Draw;
use quorate_testkit::store::harness::{Node, all, all_events, delete, load, put, read_in_steps};

pub(crate) fn txn(operations: impl IntoIterator<Item = Op>) -> Action {
    let success = operations.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    Action::Txn(TxnRequest { success, ..Default::default() })
}

fn assert_same(actual: &Store, expected: &Store, draw: &mut Draw) {
    let range = draw.range(expected.revision());
    assert_eq!(read_in_steps(actual, &range, 2), read_in_steps(expected, &range, 99), "{range:?}");
    let snapshot = |store: &Store| {
        blocking(|values| store.capture(ClusterId(1)).next(store, usize::MAX, values)).bytes
    };
    assert_eq!(snapshot(actual), snapshot(expected));
    let events = |store: &Store| store.events(store.compact_revision(), i64::MAX, 999, all_events);
    assert_eq!(events(actual), events(expected));
    assert_eq!(actual.full_hash(), expected.full_hash());
    assert!(actual.keys_of(LeaseId(1)).eq(expected.keys_of(LeaseId(1))));
}

#[test]
fn results_do_not_depend_on_the_cache_and_no_step_exposes_half_an_entry() {
    let mut suspensions = 0;
    for seed in 0..60 {
        let keys = ["a", "b", "ba", "c", "d", "e", "f", "g"].map(Bytes::from).to_vec();
        let mut draw = Draw { random: Random::new(seed), keys };
        let (cache, budget) = (seed % 3 * 40, 1 + seed as usize % 4);
        let (mut plain, mut cached) = (Node::new(), Cached::new(Node::new(), cache, budget));
        for _ in 0..150 {
            let action = draw_action(&mut draw, plain.store.revision());
            let mut step = cached.apply(action.clone(), |cached| {
                suspensions += 1;
                assert_eq!(cached.node.remove_compacted(2), plain.remove_compacted(2));
                cached.evict();
                assert_same(&cached.node.store, &plain.store, &mut draw);
                assert_same(&load(&cached.node.disk).unwrap(), &plain.store, &mut draw);
            });
            step.load_omitted(&cached.node.store);
            let expected = plain.run(action);
            assert_eq!(step.effects.answers, expected.answers, "seed {seed}");
            assert_eq!(step.effects.events, expected.events, "seed {seed}");
            cached.evict();
            assert!(cached.node.store.cached_bytes() <= cache);
            assert_same(&cached.node.store, &plain.store, &mut draw);
        }
    }
    assert!(suspensions > 1000, "{suspensions}");
}

#[test]
fn large_requests_take_many_steps_and_read_no_values_that_they_do_not_need() {
    let result = compare::CompareResult::Greater.into();
    let exist = Compare { key: "k".into(), range_end: "l".into(), result, ..Default::default() };
    for action in [
        Action::DeleteRange(DeleteRangeRequest { prev_kv: false, ..delete("k", "l") }),
        REVOKE,
        txn([Op::RequestRange(RangeRequest { keys_only: true, ..all() })]),
        Action::Txn(TxnRequest { compare: vec![exist], ..Default::default() }),
    ] {
        let (mut cached, mut steps) = (Cached::filled(), 1);
        cached.applier.has_watchers = false;
        let step = cached.apply(action.clone(), |_| steps += 1);
        assert!(steps >= 100, "{steps} steps for {action:?}");
        assert_eq!(cached.reads(), 0, "{action:?}");
        assert_eq!(step.lacks_previous, !step.effects.events.is_empty());
    }
}

#[test]
fn an_oversized_response_stops_loading_and_does_not_change_the_effect() {
    let read_and_put = txn([Op::RequestRange(all()), Op::RequestPut(put("a", "b"))]);
    for action in [Action::DeleteRange(delete("k", "l")), read_and_put] {
        let (mut plain, mut cached) = (filled(1000, 100), Cached::filled());
        cached.applier.response_bytes = 5000;
        plain.run(action.clone());
        let step = cached.apply(action, |_| {});
        assert_eq!(step.effects.answers[0].1, RequestOutcome::Failed(Unavailable::AnswerTooLarge));
        assert!(cached.backend.records.load(Ordering::Relaxed) < 100);
        assert_eq!(cached.node.store.position_row(), plain.store.position_row());
    }
}

#[test]
#[should_panic = "the archive lacks 2.0"]
fn a_corrupted_value_stops_apply() {
    let mut cached = Cached::filled();
    cached.node.disk.values_mut().nth(1).unwrap()[50] ^= 1;
    cached.evict();
    cached.apply(Action::Put(PutRequest { ignore_value: true, ..put("k0000", "") }), |_| {});
}

/// Runs HashKV in steps of `budget` records.
fn hash_in_steps(store: &Store, budget: usize) -> u32 {
    let mut cursor = None;
    loop {
        match store.hash_kv(0, cursor, budget).unwrap() {
            HashStep::Done(found) => return found.hash,
            HashStep::More(next) => cursor = Some(next),
        }
    }
}

#[test]
fn a_hash_reads_each_evicted_value_once_and_in_long_runs() {
    let expected = hash_in_steps(&filled(1000, 100).store, 1000);
    for (budget, reads) in [(1, 1000), (300, 4), (1000, 1)] {
        let cached = Cached::filled();
        assert_eq!(hash_in_steps(&cached.node.store, budget), expected);
        assert_eq!(cached.backend.records.load(Ordering::Relaxed), 1000);
        assert_eq!(cached.reads(), reads);
    }
}

#[test]
#[should_panic = "the archive lacks 701.0"]
fn a_corrupted_value_stops_a_hash() {
    let mut cached = Cached::filled();
    let key = pair_key(Revision { main: 701, sub: 0 });
    cached.node.disk.get_mut(&key[..]).unwrap()[50] ^= 1;
    cached.backend.follow(&cached.node.disk, cached.node.store.revision());
    hash_in_steps(&cached.node.store, 300);
}

#[test]
#[should_panic = "the archive lacks 1001.0"]
fn a_missing_value_stops_a_hash() {
    let mut cached = Cached::filled();
    cached.node.disk.remove(&pair_key(Revision { main: 1001, sub: 0 })[..]).unwrap();
    cached.backend.follow(&cached.node.disk, cached.node.store.revision());
    hash_in_steps(&cached.node.store, 300);
}

#[test]
fn loaded_values_return_to_the_cache_up_to_its_capacity() {
    let mut cached = Cached::filled();
    let store = &mut cached.node.store;
    store.limit_cache(10_000);
    let (mut backup, mut values) = (store.back_up(), Values::deferred());
    while backup.step(store, 1000, &mut values) != Poll::Ready(BackupStep::Done) {
        values.load();
        store.cache(&values);
        assert!(store.cached_bytes() <= 10_000);
    }
    let reads = cached.reads();
    assert!(cached.node.get("k0999").unwrap().value.ends_with(b" 999"));
    assert_eq!(cached.reads(), reads);
    assert!(cached.node.get("k0500").unwrap().value.ends_with(b" 500"));
    assert_eq!(cached.reads(), reads + 1);
}

#[test]
fn a_backup_is_restored_without_holding_its_values() {
    let file = Bytes::from(full_backup(&filled(2000, 3000).store));
    let open = || Database::open(file.clone()).unwrap();
    let whole = Store::restore(&open(), Restoration::default()).unwrap();
    let streamed =
        Store::open_backup(open(), Restoration::default(), |error| panic!("{error}")).unwrap();
    assert!((1..=1 << 20).contains(&streamed.cached_bytes()));
    assert_eq!(streamed.full_hash(), whole.full_hash());
    assert!(full_backup(&streamed) == full_backup(&whole));
}
