//! The v2 store.

use std::collections::BTreeSet;

use quorate_core::api::etcdserverpb::{AlarmMember, AlarmType};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::v2_change::Change;
use quorate_core::api::wire::{V2Change, V2Delete, V2Event, V2Node, V2Put};
use quorate_core::api::{RequestError, V2Response};
use quorate_core::request::{self, LARGEST_REQUEST_BYTES, RequestLimits};
use quorate_core::store::{Fact, V2Watchers, v2_path};
use quorate_core::types::Seconds;
use quorate_testkit::store::harness::{Node, load, request_id};
use quorate_testkit::store::v2::{apply_change, world};

use super::versions::has_version;

fn put(value: &str) -> V2Put {
    V2Put { value: value.into(), ..V2Put::default() }
}

/// Formats a response as its action, node and previous node, or as its error.
fn summary(response: &V2Response) -> String {
    let describe = |node: &V2Node| {
        let value = node.value.as_ref().map(|value| format!("={value}")).unwrap_or_default();
        let slash = if node.dir { "/" } else { "" };
        format!("{}{slash}{value} {}<{}", node.path, node.created, node.modified)
    };
    match &response.outcome {
        Err(error) => format!("{} {}", error.reason, error.cause),
        Ok(None) => "nothing".to_owned(),
        Ok(Some(event)) => {
            let V2Event { node, previous, .. } = event;
            let was = previous.as_ref().map(|node| format!(" was {}", describe(node)));
            let action = event.action().as_str_name();
            format!("{action} {}{}", describe(node.as_ref().unwrap()), was.unwrap_or_default())
        }
    }
}

/// The event history that is kept for waiters must not fill the store.
#[test]
fn large_values_leave_a_short_history() {
    let mut node = Node::new();
    let large = "x".repeat(1 << 20);
    (0..40).for_each(|_| drop(apply_change(&mut node, "/a", Change::Put(put(&large)))));
    let size = node.store.size_in_use() >> 20;
    assert!((10..20).contains(&size), "{size} MiB");
}

#[test]
fn the_quota_cost_of_a_put_includes_its_new_directories() {
    let (mut node, path) = (Node::new(), format!("/{}{}", "n".repeat(3000), "/a".repeat(90)));
    let change = Some(Change::Put(put("")));
    let action = Action::V2Change(V2Change { path: v2_path(&path), change });
    let (before, cost) = (node.store.size_in_use(), request::cost(&action));
    node.execute(action).unwrap();
    let grown = node.store.size_in_use() - before;
    assert!((cost / 2..=cost).contains(&grown), "{grown} bytes for {cost}");
}

#[test]
fn each_change_does_what_etcd_does() {
    let mut node = Node::new();
    let is = |exists| V2Put { exists: Some(exists), ..put("v") };
    let dir = V2Put { dir: true, ..V2Put::default() };
    let if_value = |old: &str| V2Put { previous_value: old.into(), ..put("w") };
    let if_index = |previous_index| V2Put { previous_index, ..put("x") };
    let (all, recursive) =
        (V2Delete::default(), V2Delete { recursive: true, ..V2Delete::default() });
    let only_dir = V2Delete { dir: true, ..V2Delete::default() };
    let if_deleted = |old: &str| V2Delete { previous_value: old.into(), ..V2Delete::default() };
    for (path, change, expected) in [
        ("/a/b", Change::Put(put("1")), "V2_SET /a/b=1 1<1"),
        ("/a/b", Change::Put(put("2")), "V2_SET /a/b=2 2<2 was /a/b=1 1<1"),
        ("/a/b", Change::Put(is(false)), "Key already exists /a/b"),
        ("/a/c", Change::Put(is(true)), "Key not found /a/c"),
        ("/a/b/c", Change::Put(put("3")), "Not a directory /a/b"),
        ("/a", Change::Put(put("3")), "Not a file /a"),
        ("/", Change::Put(put("3")), "Root is read only /"),
        ("/a/b", Change::Put(is(true)), "V2_UPDATE /a/b=v 2<3 was /a/b=2 2<2"),
        ("/a/b", Change::Put(if_value("u")), "Compare failed [u != v]"),
        ("/a/b", Change::Put(if_value("v")), "V2_COMPARE_AND_SWAP /a/b=w 2<4 was /a/b=v 2<3"),
        ("/a/b", Change::Put(if_index(3)), "Compare failed [3 != 4]"),
        (
            "/a/b",
            Change::Put(V2Put { previous_index: 3, ..if_value("u") }),
            "Compare failed [u != w] [3 != 4]",
        ),
        ("/a/b", Change::Put(if_index(4)), "V2_COMPARE_AND_SWAP /a/b=x 2<5 was /a/b=w 2<4"),
        ("/a", Change::Put(if_index(1)), "Not a file /a"),
        ("/q", Change::Append(put("1")), "V2_CREATE /q/00000000000000000006=1 6<6"),
        ("/q", Change::Append(put("2")), "V2_CREATE /q/00000000000000000007=2 7<7"),
        ("/d", Change::Put(dir.clone()), "V2_SET /d/ 8<8"),
        ("/d", Change::Put(dir), "Not a file /d"),
        ("/q", Change::Delete(all.clone()), "Not a file /q"),
        ("/q", Change::Delete(only_dir.clone()), "Directory not empty /q"),
        ("/q", Change::Delete(recursive), "V2_DELETE /q/ 6<9 was /q/ 6<6"),
        ("/d", Change::Delete(only_dir), "V2_DELETE /d/ 8<10 was /d/ 8<8"),
        ("/a/b", Change::Delete(if_deleted("y")), "Compare failed [y != x]"),
        ("/a/b", Change::Delete(if_deleted("x")), "V2_COMPARE_AND_DELETE /a/b 2<11 was /a/b=x 2<5"),
        ("/a/b", Change::Delete(all), "Key not found /a/b"),
    ] {
        let response = apply_change(&mut node, path, change.clone());
        assert_eq!(summary(&response), expected, "{path} {change:?}");
        assert_eq!(response.index, node.store.v2_index());
    }
    assert_eq!(summary(&node.store.v2_get("/a", false)), "V2_GET /a/ 1<1");
    assert_eq!(node.store.keys(), 0, "v2 keys are separate from v3 keys");
    assert_eq!(node.store.revision(), 1);
}

#[test]
fn the_first_v2_change_stores_the_cluster_version() {
    let mut node = Node::new();
    assert!(!has_version(&node.store));
    let change = V2Change { path: "/a".into(), change: Some(Change::Put(put("1"))) };
    let first = node.run(Action::V2Change(change.clone()));
    assert!(first.facts.iter().any(|fact| matches!(fact, Fact::Version(_))));
    assert!(has_version(&node.store));
    assert!(node.run(Action::V2Change(change)).facts.is_empty());
}

#[test]
fn a_wait_returns_the_first_matching_event() {
    let mut node = Node::new();
    apply_change(&mut node, "/a/b", Change::Put(put("1")));
    apply_change(&mut node, "/a/_h/c", Change::Put(put("2")));
    let refresh = V2Put { refresh: true, exists: Some(true), expiration: Some(9), ..put("") };
    apply_change(&mut node, "/a/b", Change::Put(refresh));
    apply_change(&mut node, "/ab", Change::Put(put("4")));
    let recursive = V2Delete { recursive: true, ..V2Delete::default() };
    apply_change(&mut node, "/a", Change::Delete(recursive));
    for (path, recursive, since, expected) in [
        ("/a/b", false, 1, "V2_SET /a/b=1 1<1"),
        ("/a", false, 1, "V2_DELETE /a/ 1<5 was /a/ 1<1"),
        ("/a", true, 1, "V2_SET /a/b=1 1<1"),
        // Hidden keys and refreshes are skipped.
        ("/a", true, 2, "V2_DELETE /a/ 1<5 was /a/ 1<1"),
        ("/a/_h", true, 2, "V2_SET /a/_h/c=2 2<2"),
        ("/", true, 2, "V2_SET /ab=4 4<4"),
        // The key was deleted with its directory.
        ("/a/b", false, 2, "V2_DELETE /a/ 1<5 was /a/ 1<1"),
        ("/a/b", false, 6, "nothing"),
        ("/a/b", false, 0, "nothing"),
        ("/a/b", false, 1000, "nothing"),
    ] {
        let response = node.store.v2_event(path, recursive, since);
        assert_eq!(summary(&response), expected, "{path} {recursive} {since}");
    }
    for _ in 0..1000 {
        apply_change(&mut node, "/n", Change::Put(put("")));
    }
    let late = node.store.v2_event("/n", false, 4);
    let gone = "The event in requested index is outdated and cleared \
                the requested history has been cleared [5/4]";
    assert_eq!(summary(&late), gone);
}

/// Events that a waiter has already scanned need not be retained for it.
#[test]
fn a_wait_can_outlast_the_event_history() {
    let mut node = Node::new();
    apply_change(&mut node, "/a", Change::Put(put("1")));
    let mut since = 2;
    for _ in 0..1200 {
        apply_change(&mut node, "/n", Change::Put(put("")));
        let response = node.store.v2_event("/a", false, since);
        assert_eq!(summary(&response), "nothing", "from {since} on");
        since = response.next_watch_index(since);
    }
    apply_change(&mut node, "/a", Change::Put(put("2")));
    let response = node.store.v2_event("/a", false, since);
    assert_eq!(
        (response.next_watch_index(since), summary(&response).starts_with("V2_SET /a=2")),
        (1203, true)
    );
}

#[test]
fn a_change_wakes_exactly_the_watchers_that_receive_it() {
    let paths = ["/", "/a", "/a/b", "/a/b/c", "/a/_hidden", "/a/_hidden/c", "/a.b", "/ab", "/z"];
    let all = Vec::from_iter(paths.iter().flat_map(|path| [(*path, false), (*path, true)]));
    let (mut node, mut watchers) = (Node::new(), V2Watchers::default());
    for (path, recursive) in &all {
        watchers.add(path, *recursive, (*path, *recursive));
    }
    let removed = watchers.add("/a", true, ("a removed watcher", true));
    watchers.remove(&removed);
    let delete = || Change::Delete(V2Delete { recursive: true, ..V2Delete::default() });
    let puts = ["/a/b/c", "/a/_hidden/c", "/ab", "/a.b"].map(|path| (path, Change::Put(put(""))));
    let deletes = ["/a/b", "/ab", "/a"].map(|path| (path, delete()));
    for (index, (path, change)) in (1..).zip(puts.into_iter().chain(deletes)) {
        apply_change(&mut node, path, change);
        let mut woken = BTreeSet::new();
        watchers.announce(&node.store, |watcher, since| {
            assert_eq!(since, index);
            woken.insert(*watcher);
        });
        let receives = |(path, recursive): &(&str, bool)| {
            summary(&node.store.v2_event(path, *recursive, index)) != "nothing"
        };
        assert_eq!(woken, all.iter().copied().filter(receives).collect(), "{path}");
    }
}

#[test]
fn all_watchers_are_woken_if_the_history_has_dropped_unannounced_events() {
    let (mut node, mut watchers) = (Node::new(), V2Watchers::default());
    watchers.add("/a", false, ());
    let mut woken = Vec::new();
    for puts in [900, 900, 1100, 1] {
        for _ in 0..puts {
            apply_change(&mut node, "/n", Change::Put(put("")));
        }
        watchers.announce(&node.store, |(), since| woken.push(since));
    }
    assert_eq!(woken, [1801]);
}

#[test]
fn keys_expire_in_order_and_a_hundred_at_a_time() {
    let mut node = Node::new();
    for end in 0..150 {
        let expiration = Some(1000 - end);
        apply_change(&mut node, &format!("/t/{end}"), Change::Put(V2Put { expiration, ..put("") }));
    }
    let forever = V2Put { exists: Some(true), ..put("") };
    apply_change(&mut node, "/t/149", Change::Put(forever));
    assert_eq!(node.store.v2_next_end(), Some(1000 - 148));
    apply_change(&mut node, "/", Change::Expire(1000));
    assert_eq!(node.store.v2_next_end(), Some(1000 - 48));
    assert_eq!(node.store.v2_index(), 251);
    apply_change(&mut node, "/", Change::Expire(999));
    assert_eq!(node.store.v2_next_end(), Some(1000));
    let first = node.store.v2_event("/t", true, 152);
    assert_eq!(summary(&first), "V2_EXPIRE /t/148 149<152 was /t/148= 149<149");
}

/// Such a key could never be changed or deleted.
#[test]
fn no_key_is_appended_beyond_the_limits_of_a_path() {
    let error = |path: String| {
        let change = V2Change { path, change: Some(Change::Append(put(""))) };
        request::command(
            request_id(1).into(),
            Action::V2Change(change),
            Seconds(1),
            RequestLimits::USUAL,
        )
        .err()
    };
    let long = |bytes: usize| format!("/{}", "x".repeat(bytes - 1));
    assert_eq!([long(4075), "/e".repeat(99)].map(error), [None; 2]);
    assert_eq!([long(4076), "/e".repeat(100)].map(error), [Some(RequestError::TooLarge); 2]);
}

/// MA-3.
#[test]
fn keys_expire_during_a_corrupt_alarm() {
    let mut node = Node::new();
    apply_change(&mut node, "/a", Change::Put(V2Put { expiration: Some(5), ..put("") }));
    node.run(Action::RaisedAlarm(AlarmMember { member_id: 1, alarm: AlarmType::Corrupt.into() }));
    let change = V2Change { path: "/b".into(), change: Some(Change::Put(put("1"))) };
    assert_eq!(node.execute(Action::V2Change(change)), Err(RequestError::Corrupt));
    apply_change(&mut node, "/", Change::Expire(5));
    assert_eq!(summary(&node.store.v2_get("/a", false)), "Key not found /a");
}

#[test]
fn a_restart_finds_all_keys_and_events() {
    (0..120).for_each(world);
}

#[test]
fn corrupted_rows_are_rejected() {
    let mut node = Node::new();
    apply_change(&mut node, "/a/b", Change::Put(put("1")));
    apply_change(&mut node, "/a/b", Change::Put(put("2")));
    node.flush();
    let event = |index: u64| [b"x", &index.to_be_bytes()[..]].concat();
    for (key, value, part) in [
        (b"w/a".to_vec(), None, "has no parent directory"),
        (b"w/a/b".to_vec(), Some(b"\x09".to_vec()), "is not a valid v2 key"),
        (b"w/a//c".to_vec(), node.disk.get(&b"w/a/b"[..]).cloned(), "is not a valid v2 key"),
        (event(1), Some(b"\x09".to_vec()), "is not a valid v2 event"),
        (event(1), node.disk.get(&event(2)).cloned(), "is not the next event"),
        (event(2), Some([&node.disk[&event(2)][..], b"\x78\x01"].concat()), "canonically encoded"),
        (event(2), None, "do not match the stored digest"),
    ] {
        let mut disk = node.disk.clone();
        match value {
            Some(value) => disk.insert(key.clone(), value),
            None => disk.remove(&key),
        };
        let error = load(&disk).unwrap_err().to_string();
        assert!(error.contains(part), "{}: {error}", key.escape_ascii());
    }
}

/// An event holds both the old and the new value, and must fit in a snapshot chunk.
#[test]
fn a_value_may_take_half_of_the_largest_request() {
    let is_proposed = |bytes| {
        let change = Some(Change::Put(put(&"x".repeat(bytes))));
        let action = Action::V2Change(V2Change { path: "/a".into(), change });
        let origin = request_id(1).into();
        request::command(origin, action, Seconds(2), RequestLimits::LARGEST).is_ok()
    };
    let half = LARGEST_REQUEST_BYTES / 2;
    assert_eq!([is_proposed(half - 100), is_proposed(half)], [true, false]);
}
