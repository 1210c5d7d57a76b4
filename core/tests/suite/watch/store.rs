//! The watch hub with the real store: live events, and events read from history.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest, WatchCreateRequest};
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::store::Store;
use quorate_core::types::{Index, Term};
use quorate_core::watch::{Hub, Settings, StreamId, WatchActor, WatchInput};
use quorate_testkit::backup::{full_backup, restore};
use quorate_testkit::store::backend::DiskCopy;
use quorate_testkit::store::harness::{Node, put};
use quorate_testkit::watch::harness::{SETTINGS, watch, watch_from};

fn entry(index: u64, action: Action) -> Entry {
    let command = Command { member: 7, boot: 9, n: index, caller: None, action: Some(action) };
    Entry { index: Index(index), term: Term(1), command: Bytes::from(command.encode_to_vec()) }
}

fn drain(watching: &mut WatchActor, store: &Store, inputs: Vec<WatchInput>) -> Vec<String> {
    let (mut inputs, mut received) = (VecDeque::from(inputs), Vec::new());
    loop {
        let dispatch = watching.drain(&mut inputs, store);
        received.extend(dispatch.messages.iter().map(|(id, message)| format!("{id} {message}")));
        if !dispatch.more {
            return received;
        }
    }
}

fn open(stream: u64) -> WatchInput {
    WatchInput::Open { stream: StreamId(stream), needs_leader: false, subject: Subject::Anonymous }
}

#[test]
fn live_and_historical_events_are_identical() {
    let mut store = Store::new();
    let mut watching = WatchActor::new(Hub::new(SETTINGS, store.revision(), 0));
    let mut drain = |store: &Store, inputs| drain(&mut watching, store, inputs);
    let mut live = watch("k", "l");
    live.prev_kv = true;
    let received = drain(&store, vec![open(1), WatchInput::Create(StreamId(1), live.clone())]);
    assert_eq!(received, ["s1 created watch=0 revision=1"]);

    let put = |key: &'static str, value: &'static str| {
        Action::Put(PutRequest { key: key.into(), value: value.into(), ..Default::default() })
    };
    let delete = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let actions = [put("k1", "a"), put("x", "?"), put("k1", "b"), put("k2", "c")];
    let actions = actions.into_iter().chain([Action::DeleteRange(delete)]);
    let entries: Vec<Entry> = (1..).zip(actions).map(|(index, a)| entry(index, a)).collect();
    let effects = store.apply(&entries);
    let received = drain(&store, vec![WatchInput::published(effects.events, &store)]);
    let events = "events watch=0 revision=6, 2 put k1=a, 4 put k1=b (was a @2), 5 put k2=c, \
                  6 delete k1 (was b @4), 6 delete k2 (was c @5)";
    assert_eq!(received, [format!("s1 {events}")]);

    live = watch_from("k", "l", 1);
    live.prev_kv = true;
    let received = drain(&store, vec![open(2), WatchInput::Create(StreamId(2), live)]);
    // Reading from history gives the same events.
    let pieces = "s2 created watch=0 revision=6|\
                  s2 events watch=0 revision=6, 2 put k1=a, 4 put k1=b (was a @2), 5 put k2=c, \
                  6 delete k1 (was b @4), 6 delete k2 (was c @5)";
    assert_eq!(received.join("|"), pieces);
}

#[test]
fn the_disk_is_read_only_for_keys_that_are_watched() {
    let mut node = Node::new();
    let copy = DiskCopy::of(&mut node.store, 1);
    for change in 0..3000 {
        node.put(if change % 300 == 0 { "quiet" } else { "busy" }, "v");
    }
    node.flush();
    copy.follow(&node.disk, node.store.revision());
    node.store.archive(usize::MAX);
    // Returns the numbers of puts and previous values received, and of backend reads and records
    // needed.
    let catch_up = |key, prev_kv| {
        let settings =
            Settings { queue: usize::MAX, all_queues: usize::MAX, fetch: 1000, ..SETTINGS };
        let mut watching = WatchActor::new(Hub::new(settings, node.store.revision(), 0));
        let request = WatchCreateRequest { prev_kv, ..watch_from(key, "", 1) };
        let inputs = vec![open(1), WatchInput::Create(StreamId(1), request)];
        let received = drain(&mut watching, &node.store, inputs).concat();
        let work = [&copy.reads, &copy.records].map(|count| count.swap(0, Ordering::Relaxed));
        ([" put ", "(was "].map(|word| received.matches(word).count()), work)
    };
    assert_eq!(catch_up("never", true), ([0, 0], [0, 0]));
    let (received, [_, records]) = catch_up("quiet", true);
    assert!(received == [10, 9] && records <= 80, "{received:?} from {records} records");
    let (received, [reads, _]) = catch_up("busy", false);
    assert!(received == [2990, 0] && reads <= 40, "{received:?} from {reads} reads");
}

#[test]
fn a_watcher_can_start_at_a_bumped_revision_that_has_no_change() {
    let mut node = Node::new();
    node.put("k", "old");
    let mut store = restore(full_backup(&node.store), Some(1000)).unwrap();
    let watch_messages = |store: &Store| {
        let hub = Hub::new(SETTINGS, store.revision(), store.compact_revision());
        let inputs = vec![open(1), WatchInput::Create(StreamId(1), watch_from("k", "", 1002))];
        drain(&mut WatchActor::new(hub), store, inputs)
    };
    assert_eq!(watch_messages(&store), ["s1 created watch=0 revision=1002"]);
    let _ = store.apply(&[entry(2, Action::Put(put("k", "new")))]);
    assert_eq!(watch_messages(&store)[1..], ["s1 events watch=0 revision=1003, 1003 put k=new"]);
}
