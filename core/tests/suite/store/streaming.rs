//! Responses that refer to their values, compared with those of a store that holds everything.

use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::Duration;

use prost::Message;
use quorate_core::api::Response;
use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::*;
use quorate_core::api::short_header;
use quorate_core::api::wire::command::Action;
use quorate_core::random::Random;
use quorate_core::request::RequestOutcome;
use quorate_core::router::{Call, Limits, Next, Request, Response as Routed, Route};
use quorate_core::store::{
    CacheBypass, Found, Held, LazyMessage, OmittedPairs, RecordResponse, Store, Values,
    ValuesRemoved,
};
use quorate_core::types::{NodeId, RequestId};
use quorate_testkit::single_member::LIMITS;
use quorate_testkit::store::cached::{Cached, filled};
use quorate_testkit::store::harness::{Node, all, delete, put};

use super::cache::txn;

/// Reads a range as the server does. `reserve` decides on its memory.
pub(crate) fn find(
    store: &mut Store,
    range: &RangeRequest,
    mut reserve: impl FnMut(usize) -> bool,
) -> Found {
    let range = RangeRequest { serializable: true, ..range.clone() };
    let (limits, bypass) = (Limits { page: 50, ..LIMITS }, CacheBypass::default());
    let mut route = Route::new(Call::of_client(Request::Range(range)), false, &limits).unwrap();
    *route.values() = Values::deferred().streaming_after(500);
    while route.next() == Next::ReadStore {
        let values = route.values();
        values.load();
        bypass.offer(values, || Some(store.cache(values)));
        route
            .read_store(
                store,
                |_| None,
                || unreachable!("a range needs no view"),
                &limits,
                &mut reserve,
            )
            .unwrap();
    }
    let Routed::Range(found) = route.finish() else { panic!("not a range") };
    found
}

pub(crate) fn send(
    store: &mut Store,
    mut message: LazyMessage,
    max: usize,
) -> Result<Vec<u8>, ValuesRemoved> {
    let (mut sent, mut values, len) = (Vec::new(), Values::deferred(), message.len());
    let bypass = CacheBypass::default();
    bypass.offer(&values, || Some(true)); // An earlier load has filled the cache.
    while !message.is_empty() {
        match message.next_piece(|| &*store, max, &mut values) {
            Poll::Ready(piece) => sent.extend(piece?),
            Poll::Pending => {
                values.load();
                bypass.offer(&values, || Some(store.cache(&values)));
            }
        }
    }
    assert_eq!(sent.len(), len);
    Ok(sent)
}

fn read(store: &mut Store, range: &RangeRequest) -> RangeResponse {
    let found = find(store, range, |_| true);
    let header = short_header(found.revision());
    RangeResponse::decode(&send(store, found.into_message(header), 1 << 18).unwrap()[..]).unwrap()
}

fn compact_all(cached: &mut Cached) {
    let revision = cached.node.store.revision();
    cached.apply(Action::Compact(CompactionRequest { revision, physical: false }), |_| {});
    cached.node.remove_compacted(usize::MAX);
    cached.evict();
}

#[test]
fn slices_of_any_size_form_the_message_although_values_are_released_between_them() {
    let mut cached = Cached::filled();
    let (store, range) = (&mut cached.node.store, RangeRequest { limit: 30, ..all() });
    let message = |store: &mut Store| find(store, &range, |_| true).into_message(short_header(1));
    let whole = message(store);
    let whole = send(store, whole, usize::MAX).unwrap();
    for seed in 0..20 {
        let (mut random, mut message) = (Random::new(seed), message(store));
        let (mut sent, mut values) = (Vec::new(), Values::deferred());
        while !message.is_empty() {
            let max = 1 << random.below(9);
            let Poll::Ready(slice) = message.next_slice(|| &*store, max, &mut values) else {
                values.load();
                continue;
            };
            assert!((1..=max).contains(&slice.as_ref().unwrap().len()));
            sent.extend(slice.unwrap());
            if random.below(3) == 0 {
                values = Values::deferred();
            }
        }
        assert!(sent == whole, "seed {seed}");
    }
}

#[test]
fn values_with_long_common_prefixes_are_sorted_without_holding_them() {
    for seed in 0..40 {
        let (mut random, mut node, mut kvs) = (Random::new(seed), Node::new(), Vec::new());
        for n in 0..80 {
            let mut value = String::new();
            for _ in 0..random.below(5) {
                let run = ["\0", "a", "b"][random.below(3) as usize];
                value += &run.repeat([1, 7, 8, 300][random.below(4) as usize]);
            }
            node.try_put(put(&format!("k{n:02}"), &value)).unwrap();
            kvs.push((format!("k{n:02}"), value));
        }
        let mut cached = Cached::new(node, 0, 10);
        for (order, limit) in [(SortOrder::Ascend, 0), (SortOrder::Descend, 1 + seed as i64)] {
            let (sort_target, sort_order) = (SortTarget::Value.into(), order.into());
            let range = RangeRequest { sort_target, sort_order, limit, ..all() };
            let mut expected = kvs.clone();
            expected.sort_by(|(_, a), (_, b)| if limit == 0 { a.cmp(b) } else { b.cmp(a) });
            expected.truncate(if limit == 0 { usize::MAX } else { limit as usize });
            let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
            let actual = read(&mut cached.node.store, &range).kvs;
            assert!(
                actual.iter().map(|it| (text(&it.key), text(&it.value))).eq(expected),
                "{seed}"
            );
        }
    }
}

#[test]
fn sorted_and_filtered_ranges_load_no_value_before_they_are_sent() {
    let descending = RangeRequest { sort_order: SortOrder::Descend.into(), ..all() };
    for range in [
        RangeRequest { sort_target: SortTarget::Mod.into(), ..descending.clone() },
        descending,
        RangeRequest { min_mod_revision: 500, ..all() },
    ] {
        let (mut plain, mut cached) = (filled(1000, 100), Cached::filled());
        let found = find(&mut cached.node.store, &range, |_| true);
        assert_eq!((cached.reads(), found.memory()), (0, 16 * found.pairs()), "{range:?}");
        assert_eq!(read(&mut cached.node.store, &range), read(&mut plain.store, &range));
    }
}

#[test]
fn a_read_without_memory_holds_nothing_and_starts_over() {
    for denied in 0..25 {
        let (mut cached, mut needs) = (Cached::filled(), Vec::new());
        let found = find(&mut cached.node.store, &all(), |bytes| {
            needs.push(bytes);
            needs.len() != denied + 1
        });
        assert_eq!(found.pairs(), 1000);
        assert!(needs[0] >= 16 * 1000, "the first step reserves all references: {needs:?}");
        assert!(needs.len() >= 20 + if denied < 20 { denied + 1 } else { 0 }, "{needs:?}");
    }
}

#[test]
fn a_write_loads_nothing_and_its_response_survives_a_compaction_while_it_is_pinned() {
    let delete_all = || delete("k", "l");
    let nested = TxnRequest {
        success: vec![RequestOp { request: Some(Op::RequestDeleteRange(delete_all())) }],
        ..Default::default()
    };
    let actions = [
        Action::Put(PutRequest { prev_kv: true, ..put("k0001", "new") }),
        Action::DeleteRange(delete_all()),
        txn([Op::RequestRange(all()), Op::RequestPut(put("a", "b")), Op::RequestTxn(nested)]),
    ];
    for (action, is_pinned) in actions.iter().flat_map(|it| [(it, true), (it, false)]) {
        let (mut plain, mut cached) = (filled(1000, 100), Cached::filled());
        cached.applier.inline_bytes = 1000;
        let mut step = cached.apply(action.clone(), |_| {});
        assert_eq!((cached.reads(), step.lacks_previous), (0, false));
        let expected = plain.run(action.clone());
        step.omitted_previous.restore(&mut step.effects.events, &cached.node.store);
        assert_eq!(step.effects.events, expected.events);

        let RequestOutcome::Applied(Ok(partial)) = step.effects.answers.remove(0).1 else {
            panic!()
        };
        let mut message = step.omitted_pairs.remove(0).1.into_message(&partial);
        let _pin = message.take_pin().filter(|_| is_pinned);
        drop(step);
        compact_all(&mut cached);
        let sent = send(&mut cached.node.store, message, 300);
        let whole =
            sent.map(|it| RequestOutcome::Applied(Ok(OmittedPairs::decode(&partial, it.into()))));
        assert_eq!(whole, is_pinned.then(|| expected.answers[0].1.clone()).ok_or(ValuesRemoved));
    }
}

#[test]
fn small_values_skip_their_large_neighbors_and_stay_cached() {
    let mut node = Node::new();
    for n in 0..50 {
        node.try_put(put(&format!("s{n:02}"), &"s".repeat(100))).unwrap();
        node.try_put(put(&format!("x{n:02}"), &"x".repeat(20_000))).unwrap();
    }
    (0..400).for_each(|n| drop(node.try_put(put(&format!("y{n}"), &"y".repeat(100))).unwrap()));
    let mut cached = Cached::new(node, 20_000, 10);
    let small = RangeRequest { key: "s".into(), range_end: "t".into(), ..Default::default() };
    for _ in 0..3 {
        assert_eq!(read(&mut cached.node.store, &small).kvs.len(), 50);
        assert_eq!(cached.backend.records.load(Ordering::Relaxed), 50);
    }
}

#[test]
fn a_physical_compaction_waits_for_readers_for_one_second() {
    let (mut held, at) = (Held::default(), Duration::from_millis);
    held.hold(
        5,
        RequestId { member: NodeId(1), boot: 1, n: 1 },
        RequestOutcome::Applied(Ok(Response::Done)),
    );
    for (is_blocked, millis, released) in
        [(true, 0, 0), (false, 900, 0), (true, 1000, 0), (true, 1999, 0), (true, 2000, 1)]
    {
        held.note_blocked(is_blocked, at(millis));
        assert_eq!(held.release().len(), released, "at {millis} ms");
    }
}

#[test]
fn a_list_of_leases_is_read_again_once_its_memory_is_reserved() {
    let mut node = Node::new();
    node.execute(Action::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 })).unwrap();
    let mut route = Route::new(Call::of_client(Request::Leases), false, &LIMITS).unwrap();
    for (is_reserved, next) in [(false, Next::ReadStore), (true, Next::Done)] {
        let view = || unreachable!("leases need no view");
        route.read_store(&node.store, |_| None, view, &LIMITS, |_| is_reserved).unwrap();
        assert_eq!(route.next(), next);
    }
}
