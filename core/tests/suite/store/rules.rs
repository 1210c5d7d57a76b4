//! One test for each keyspace rule, named by its ID in `docs/semantics.md`.

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{RequestError, Response};
use quorate_core::store::{Step, Store};
use quorate_core::types::{Index, LogId, Term};
use quorate_testkit::store::harness::{
    self, Node, all, configuration, delete, entry, keys, one, outcome, publish, put, read,
    request_id, span,
};

fn store_with(kvs: &[(&str, &str)]) -> Node {
    let mut node = Node::new();
    for (key, value) in kvs {
        node.put(key, value);
    }
    node
}

fn at(revision: i64, request: RangeRequest) -> RangeRequest {
    RangeRequest { revision, ..request }
}

fn sorted(target: SortTarget, order: SortOrder) -> RangeRequest {
    RangeRequest { sort_target: target.into(), sort_order: order.into(), ..all() }
}

#[test]
fn kv_1_a_store_begins_at_revision_1_and_the_first_write_gets_2() {
    let mut node = Node::new();
    assert_eq!(node.store.revision(), 1);
    assert_eq!(node.range(&all()).header.unwrap().revision, 1);
    assert_eq!(node.put("a", "1"), 2);
}

#[test]
fn kv_2_main_grows_by_one_per_transaction_whatever_it_changes() {
    let mut node = store_with(&[("a", "1"), ("b", "1"), ("c", "1")]);
    assert_eq!(node.store.revision(), 4);
    assert_eq!(node.delete("a", "c").header.unwrap().revision, 5, "two keys, one revision");
    assert_eq!(node.put("a", "2"), 6);
}

#[test]
fn kv_3_what_changes_nothing_does_not_raise_the_revision() {
    let mut node = store_with(&[("a", "1")]);
    let applied = node.run(Action::DeleteRange(delete("x", "")));
    assert!(applied.rows.is_empty());
    let Ok(Response::DeleteRange(response)) = outcome(&applied) else { panic!() };
    assert_eq!((response.deleted, response.header.unwrap().revision), (0, 2));
    assert_eq!(node.put("a", "2"), 3);
}

#[test]
fn kv_4_a_key_has_create_revision_mod_revision_version_and_lease() {
    let mut node = store_with(&[("a", "1"), ("b", "1"), ("a", "2"), ("a", "3")]);
    let a = node.get("a").unwrap();
    assert_eq!((a.create_revision, a.mod_revision, a.version, a.lease), (2, 5, 3, 0));
    node.put("c", "");
    let c = node.get("c").unwrap();
    assert_eq!((c.create_revision, c.mod_revision, c.version, c.value.len()), (6, 6, 1, 0));
}

#[test]
fn kv_5_a_put_after_a_delete_starts_a_new_generation() {
    let mut node = store_with(&[("a", "1"), ("a", "2")]);
    node.delete("a", "");
    assert_eq!(node.get("a"), None);
    node.put("a", "3");
    let a = node.get("a").unwrap();
    assert_eq!((a.create_revision, a.mod_revision, a.version), (5, 5, 1));
    let versions = [(2, Some(1)), (3, Some(2)), (4, None), (5, Some(1))];
    for (revision, version) in versions {
        let then = node.range(&at(revision, one("a"))).kvs.pop();
        assert_eq!(then.map(|kv| kv.version), version, "at {revision}");
    }
    assert_eq!(node.delete("a", "").deleted, 1);
    assert_eq!(node.delete("a", "").deleted, 0, "it writes nothing a second time");
    assert_eq!(node.store.revision(), 6);
}

#[test]
fn kv_7_keys_are_ordered_as_unsigned_bytes_and_never_empty() {
    let mut node = Node::new();
    for key in [&[0xff][..], &[0x80, 0], &[0x7f, 0xff], &[0], &[0, 0], &[0x80]] {
        node.try_put(PutRequest { key: Bytes::copy_from_slice(key), ..Default::default() })
            .unwrap();
    }
    let found: Vec<Vec<u8>> = node.range(&all()).kvs.iter().map(|kv| kv.key.to_vec()).collect();
    let expected: [&[u8]; 6] = [&[0], &[0, 0], &[0x7f, 0xff], &[0x80], &[0x80, 0], &[0xff]];
    assert_eq!(found, expected);
    assert_eq!(read(&node.store, &one("")).unwrap_err(), RequestError::EmptyKey);
}

#[test]
fn kv_8_a_range_is_one_key_an_interval_or_everything_from_a_key_on() {
    let mut node = store_with(&[("a", ""), ("b", ""), ("ba", ""), ("c", ""), ("d", "")]);
    let cases = [
        ("b", "", vec!["b"]),
        ("bb", "", vec![]),
        ("b", "d", vec!["b", "ba", "c"]),
        ("b", "b", vec![]),
        ("d", "a", vec![]),
        ("b", "\0", vec!["b", "ba", "c", "d"]),
        ("\0", "\0", vec!["a", "b", "ba", "c", "d"]),
        ("e", "\0", vec![]),
    ];
    for (key, end, expected) in cases {
        let response = node.range(&span(key, end));
        assert_eq!(keys(&response), expected, "[{key}, {end})");
        assert_eq!(response.count, expected.len() as i64, "[{key}, {end})");
    }
    assert_eq!(node.delete("d", "a").deleted, 0);
    assert_eq!(node.delete("b", "c").deleted, 2);
    assert_eq!(node.delete("\0", "\0").deleted, 3);
}

#[test]
fn kv_10_past_revisions_are_readable_and_future_ones_are_rejected() {
    let node = store_with(&[("a", "1"), ("a", "2")]);
    for present in [0, -1, i64::MIN, 3] {
        let now = node.range(&at(present, one("a"))).kvs.pop().unwrap();
        assert_eq!(now.value, "2", "at {present}");
    }
    assert_eq!(node.range(&at(2, one("a"))).kvs[0].value, "1");
    assert_eq!(node.range(&at(1, one("a"))).count, 0);
    for future in [4, i64::MAX] {
        assert_eq!(read(&node.store, &at(future, one("a"))), Err(RequestError::FutureRevision));
        assert_eq!(
            read(&node.store, &at(future, span("b", "a"))),
            Err(RequestError::FutureRevision)
        );
    }
}

#[test]
fn kv_11_the_header_shows_the_current_revision_never_the_requested_one() {
    let node = store_with(&[("a", "1"), ("a", "2"), ("b", "1")]);
    for revision in [0, 2, 3, 4] {
        assert_eq!(node.range(&at(revision, one("a"))).header.unwrap().revision, 4);
    }
}

#[test]
fn kv_12_limit_truncates_and_sets_more_but_does_not_affect_count() {
    let node = store_with(&[("a", ""), ("b", ""), ("c", "")]);
    let cases = [(0, 3, false), (-5, 3, false), (1, 1, true), (2, 2, true), (3, 3, false)];
    for (limit, expected, more) in cases.into_iter().chain([(i64::MAX, 3, false)]) {
        let response = node.range(&RangeRequest { limit, ..all() });
        let seen = (response.kvs.len(), response.more, response.count);
        assert_eq!(seen, (expected, more, 3), "limit {limit}");
    }
}

#[test]
fn kv_13_filters_apply_before_the_limit_and_do_not_change_the_count() {
    let node = store_with(&[("a", ""), ("b", ""), ("c", ""), ("a", ""), ("d", "")]);
    // create, mod: a 2 5, b 3 3, c 4 4, d 6 6
    let filtered = |min_mod, max_mod, min_create, max_create, limit| {
        let response = node.range(&RangeRequest {
            min_mod_revision: min_mod,
            max_mod_revision: max_mod,
            min_create_revision: min_create,
            max_create_revision: max_create,
            limit,
            ..all()
        });
        assert_eq!(response.count, 4);
        (keys(&response).concat(), response.more)
    };
    assert_eq!(filtered(4, 0, 0, 0, 0), ("acd".into(), false));
    assert_eq!(filtered(0, 4, 0, 0, 0), ("bc".into(), false));
    assert_eq!(filtered(0, 0, 3, 0, 0), ("bcd".into(), false));
    assert_eq!(filtered(0, 0, 0, 3, 0), ("ab".into(), false));
    assert_eq!(filtered(4, 5, 3, 6, 0), ("c".into(), false));
    assert_eq!(filtered(4, 0, 0, 0, 2), ("ac".into(), true));
    assert_eq!(filtered(4, 0, 0, 0, 3), ("acd".into(), false));
    assert_eq!(filtered(0, -1, 0, 0, 0), (String::new(), false), "only 0 is not set");
    assert_eq!(filtered(-1, 0, 0, 0, 0), ("abcd".into(), false));
}

#[test]
fn kv_14_every_target_sorts_both_ways() {
    let node =
        store_with(&[("a", "3"), ("b", "1"), ("c", "2"), ("c", "2"), ("a", "3"), ("a", "3")]);
    // version: a 3, b 1, c 2; create: a 2, b 3, c 4; mod: b 3, c 5, a 7; value: b c a
    let cases = [
        (SortTarget::Key, "abc", "cba"),
        (SortTarget::Version, "bca", "acb"),
        (SortTarget::Create, "abc", "cba"),
        (SortTarget::Mod, "bca", "acb"),
        (SortTarget::Value, "bca", "acb"),
    ];
    for (target, up, down) in cases {
        let orders = [(SortOrder::None, up), (SortOrder::Ascend, up), (SortOrder::Descend, down)];
        for (order, expected) in orders {
            let response = node.range(&sorted(target, order));
            assert_eq!(keys(&response).concat(), expected, "{target:?} {order:?}");
        }
        let first = node.range(&RangeRequest { limit: 1, ..sorted(target, SortOrder::Descend) });
        assert_eq!(keys(&first).concat(), down[..1], "the limit comes after sorting");
        assert!(first.more);
    }
}

#[test]
fn kv_14_unknown_sort_options_are_rejected() {
    let node = store_with(&[("a", "")]);
    for (sort_target, sort_order) in [(5, 0), (0, 3), (-1, 1)] {
        let request = RangeRequest { sort_target, sort_order, ..all() };
        assert_eq!(read(&node.store, &request), Err(RequestError::InvalidSortOption));
    }
}

/// Without an order, etcd sorts only the first `limit + 1` keys.
#[test]
fn kv_14_a_target_without_an_order_sorts_before_the_limit() {
    let node = store_with(&[("d", "1"), ("c", "2"), ("b", "3"), ("a", "4")]);
    for target in [SortTarget::Create, SortTarget::Mod, SortTarget::Value] {
        let response = node.range(&RangeRequest { limit: 2, ..sorted(target, SortOrder::None) });
        assert_eq!((keys(&response).concat(), response.more), ("dc".into(), true), "{target:?}");
    }
    let request = RangeRequest { limit: 2, ..sorted(SortTarget::Mod, SortOrder::None) };
    let filtered = node.range(&RangeRequest { min_mod_revision: 1, ..request });
    assert_eq!((keys(&filtered).concat(), filtered.more), ("dc".into(), true));
}

#[test]
fn kv_14_values_sort_beyond_a_common_prefix_and_ties_by_key() {
    let values = ["1234567b", "1234567", "", "1234567a", "\0", "1234567b", "123456", "ä"];
    let keys_and_values: Vec<_> = "a b c d e f g h".split(' ').zip(values).collect();
    let node = store_with(&keys_and_values);
    for (order, whole) in [(SortOrder::Ascend, "cegbdafh"), (SortOrder::Descend, "hafdbgec")] {
        for limit in 1..=whole.len() {
            let request = RangeRequest { limit: limit as i64, ..sorted(SortTarget::Value, order) };
            assert_eq!(keys(&node.range(&request)).concat(), whole[..limit]);
        }
    }
}

#[test]
fn no_step_sorts_more_keys_than_its_budget() {
    let mut node = Node::new();
    (0..100).for_each(|n| _ = node.put(&format!("k{n:02}"), ""));
    let request = sorted(SortTarget::Mod, SortOrder::Descend);
    let (mut cursor, mut steps) = (None, 1);
    while let Step::More(more) = node.store.range_records(&request, cursor, 10).unwrap() {
        (cursor, steps) = (Some(more), steps + 1);
    }
    assert_eq!(steps, 30, "ten each to read, to sort, and to look up the values");
}

#[test]
fn kv_15_keys_only_and_count_only() {
    let node = store_with(&[("a", "2"), ("b", "1")]);
    let sort = sorted(SortTarget::Value, SortOrder::Ascend);
    let response = node.range(&RangeRequest { keys_only: true, ..sort });
    assert_eq!(keys(&response), ["b", "a"], "values still sort");
    assert!(response.kvs.iter().all(|kv| kv.value.is_empty() && kv.version == 1));
    let response = node.range(&RangeRequest { count_only: true, limit: 1, ..all() });
    assert_eq!((response.kvs.len(), response.more, response.count), (0, false, 2));
    let filtered = RangeRequest { count_only: true, min_mod_revision: 3, ..all() };
    assert_eq!(node.range(&filtered).count, 2);
    assert_eq!(node.range(&at(2, filtered)).count, 1);
}

#[test]
fn kv_16_a_put_returns_its_revision_and_prev_kv() {
    let mut node = Node::new();
    let put = PutRequest { prev_kv: true, ..put("a", "1") };
    let first = node.try_put(put.clone()).unwrap();
    assert_eq!((first.header.unwrap().revision, first.prev_kv), (2, None));
    let before = node.get("a");
    assert_eq!(node.try_put(put.clone()).unwrap().prev_kv, before);
    node.delete("a", "");
    assert_eq!(node.try_put(put).unwrap().prev_kv, None, "a tombstone is not returned");
    assert_eq!(node.try_put(harness::put("a", "2")).unwrap().prev_kv, None);
}

#[test]
fn kv_17_ignore_value_and_ignore_lease_require_the_key() {
    let mut node = store_with(&[("a", "1"), ("gone", "1")]);
    node.delete("gone", "");
    let keep = |key| PutRequest { ignore_value: true, ignore_lease: true, ..put(key, "") };
    for key in ["b", "gone"] {
        assert_eq!(node.try_put(keep(key)), Err(RequestError::KeyNotFound));
        let lease = PutRequest { ignore_lease: true, ..put(key, "x") };
        assert_eq!(node.try_put(lease), Err(RequestError::KeyNotFound));
    }
    assert_eq!(node.store.revision(), 4, "a rejected put writes nothing");
    node.try_put(keep("a")).unwrap();
    let a = node.get("a").unwrap();
    assert_eq!((a.value, a.version, a.mod_revision), ("1".into(), 2, 5));
}

#[test]
fn kv_18_a_put_requires_its_lease_to_exist() {
    let mut node = Node::new();
    for lease in [1, -1, i64::MAX] {
        let applied = node.run(Action::Put(PutRequest { lease, ..put("a", "1") }));
        assert_eq!(outcome(&applied), Err(RequestError::LeaseNotFound));
        assert!(applied.rows.is_empty());
        let keep = PutRequest { lease, ignore_value: true, ..put("missing", "") };
        assert_eq!(
            node.try_put(keep),
            Err(RequestError::LeaseNotFound),
            "as etcd: the lease is first"
        );
    }
    assert_eq!((node.store.revision(), node.store.keys()), (1, 0));
}

#[test]
fn kv_19_a_delete_returns_the_removed_keys_in_order() {
    let mut node = store_with(&[("c", "3"), ("a", "1"), ("b", "2"), ("x", "")]);
    let kvs = node.range(&span("a", "d")).kvs;
    let applied = node.run(Action::DeleteRange(delete("a", "d")));
    let Ok(Response::DeleteRange(response)) = outcome(&applied) else { panic!() };
    assert_eq!((response.deleted, response.header.unwrap().revision), (3, 6));
    assert_eq!(response.prev_kvs, kvs);
    for (sub, row) in applied.rows.iter().enumerate() {
        let key = [b"k", &6i64.to_be_bytes()[..], &(sub as u64).to_be_bytes(), b"t"].concat();
        assert_eq!(row.key, key);
    }
    let quiet = DeleteRangeRequest { prev_kv: false, ..delete("x", "") };
    let Ok(Response::DeleteRange(response)) = node.execute(Action::DeleteRange(quiet)) else {
        panic!()
    };
    assert_eq!((response.deleted, response.prev_kvs.len()), (1, 0));
}

#[test]
fn kv_33_a_row_is_the_encoded_key_value_under_its_revision() {
    let mut node = store_with(&[("a", "1")]);
    let applied = node.run(Action::Put(put("a", "2")));
    let [row] = &applied.rows[..] else { panic!() };
    assert_eq!(row.key, [b"k", &3i64.to_be_bytes()[..], &[0; 8]].concat());
    assert_eq!(row.value, Some(node.get("a").unwrap().encode_to_vec().into()));
    let applied = node.run(Action::DeleteRange(delete("a", "")));
    let tombstone = quorate_core::api::mvccpb::KeyValue { key: "a".into(), ..Default::default() };
    assert_eq!(applied.rows[0].value, Some(tombstone.encode_to_vec().into()));
}

#[test]
fn co_4_equal_logs_make_equal_hashes_and_any_difference_shows() {
    let write = |value: &str| store_with(&[("a", "1"), ("b", value), ("c", "3")]).store;
    assert_eq!(write("2").state_hash(), write("2").state_hash());
    assert_eq!(write("2").full_hash(), write("2").full_hash());
    assert_ne!(write("2").state_hash(), write("3").state_hash());
    assert_ne!(write("2").full_hash(), write("3").full_hash());
    // A rejected command changes only the position, but still affects the state hash.
    let mut rejected = store_with(&[("a", "1")]);
    let mut silent = store_with(&[("a", "1")]);
    rejected.run(Action::Put(PutRequest { lease: 5, ..put("a", "1") }));
    silent.run(Action::DeleteRange(delete("x", "")));
    assert_ne!(rejected.store.state_hash(), silent.store.state_hash());
}

#[test]
fn cl_7_a_member_publishes_its_name_and_urls() {
    let mut node = Node::new();
    node.run(configuration(&[9, 3, 5]));
    let ids: Vec<u64> = node.store.members().iter().map(|member| member.id).collect();
    assert_eq!(ids, [3, 5, 9]);
    assert!(node.store.members().iter().all(|member| member.name.is_empty()));
    assert_eq!(node.execute(publish(5, "five")), Ok(Response::Done));
    let five = &node.store.members()[1];
    assert_eq!((&*five.name, &*five.client_ur_ls[0]), ("five", "http://five:2379"));
    assert_eq!(five.peer_ur_ls, ["http://5:2380"]);
    let non_member = node.run(publish(4, "four"));
    assert!(non_member.rows.is_empty() && node.store.members().len() == 3);
    node.run(configuration(&[3]));
    assert_eq!(node.store.members().len(), 1);
    assert_eq!(node.store.revision(), 1, "members are no keys");
}

#[test]
fn an_entry_responds_only_to_its_requester() {
    let mut store = Store::new();
    let nothing = store.apply(&[entry(1, None)]);
    assert_eq!((nothing.answers.len(), nothing.rows.len()), (0, 0));
    assert_eq!(store.applied(), LogId { index: Index(1), term: Term(1) });
    let applied = store.apply(&[entry(2, Some(Action::Put(put("a", "1"))))]);
    assert_eq!(applied.answers[0].0, request_id(2));
    assert_eq!(store.applied(), LogId { index: Index(2), term: Term(1) });
}

#[test]
#[should_panic(expected = "out of order")]
fn an_entry_is_not_applied_twice() {
    let mut store = Store::new();
    store.apply(&[entry(1, None)]);
    store.apply(&[entry(1, None)]);
}

#[test]
#[should_panic(expected = "entry 1@1 is no command")]
fn an_undecodable_entry_panics() {
    let mut bad = entry(1, None);
    bad.command = Bytes::from_static(b"\xff\xff");
    Store::new().apply(&[bad]);
}

/// The applier and the readers of a member are different threads.
#[test]
fn stores_and_cursors_are_send_and_sync() {
    fn check<T: Send + Sync>() {}
    check::<Store>();
    check::<Step>();
    check::<quorate_core::store::Image>();
}

#[test]
fn sizes_are_the_bytes_of_the_rows() {
    let mut node = store_with(&[("a", "1"), ("b", "22")]);
    node.run(configuration(&[1, 2]));
    node.run(publish(1, "one"));
    node.delete("a", "");
    node.run(configuration(&[2]));
    node.flush();
    let position = node.store.position_row();
    let all: usize = node.disk.iter().map(|(key, value)| key.len() + value.len()).sum();
    let size = (all - position.weight()) as u64;
    assert_eq!(node.store.size_in_use(), size);
    assert!(node.store.size() > size, "the removed member freed bytes");
}

#[test]
fn a_long_read_sees_one_revision_and_does_not_hinder_writers() {
    let mut node = Node::new();
    for n in 0..1000 {
        node.put(&format!("k{n:04}"), "old");
    }
    let requests =
        [all(), at(500, all()), sorted(SortTarget::Value, SortOrder::Descend), at(1, all())];
    for request in requests {
        let whole = node.range(&request);
        let mut cursor = None;
        let mut steps = 0;
        let response = loop {
            match node.store.range(&request, cursor, 10).unwrap() {
                Step::Done(response) => break response,
                Step::More(more) => cursor = Some(more),
            }
            node.put(&format!("k{steps:04}x"), "new");
            node.delete(&format!("k{:04}", steps * 7 % 1000), "");
            steps += 1;
        };
        assert!(steps >= 99, "{steps} steps");
        assert_eq!(response, whole);
    }
}
