//! Reads that continue after a snapshot has replaced their store.

use prost::Message;
use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest};
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::store::{HashStep, Left, Loader, Reader, Step, Store, StreamStep, blocking};
use quorate_core::types::{ClusterId, Term};

fn apply(store: &mut Store, action: Action) {
    let command = Command { action: Some(action), ..Default::default() }.encode_to_vec().into();
    store.apply(&[Entry { index: store.applied().index.next(), term: Term(1), command }]);
}

fn put(store: &mut Store, key: &'static str) {
    apply(store, Action::Put(PutRequest { key: key.into(), ..Default::default() }));
}

#[test]
fn a_read_does_not_continue_in_a_snapshot_from_the_middle_of_a_sweep() {
    let mut follower = Store::new();
    put(&mut follower, "a");
    put(&mut follower, "b");
    let all = RangeRequest { key: "a".into(), range_end: "z".into(), ..Default::default() };
    let Ok(Step::More(range)) = follower.range(&all, None, 1) else { panic!("b is unread") };
    let Ok(HashStep::More(hash)) = follower.hash_kv(0, None, 1) else { panic!("b is unread") };
    let Ok(StreamStep::Page(_, page)) = follower.stream(&all, None, 1) else {
        panic!("b is unread")
    };

    // The leader removes the version of b that those reads need.
    let mut leader = follower.clone();
    put(&mut leader, "b");
    put(&mut leader, "c");
    apply(&mut leader, Action::Compact(CompactionRequest { revision: 5, physical: false }));
    let swept = leader.remove_compacted(3);
    assert_eq!((swept.rows.len(), swept.left), (1, Left::More));

    let mut reader = Reader::new(ClusterId(1), Loader::new());
    reader
        .part(
            &blocking(|values| leader.capture(ClusterId(1)).next(&leader, usize::MAX, values))
                .bytes,
        )
        .unwrap();
    let installed = reader.finish(leader.applied()).unwrap();
    assert_eq!(installed.range(&all, Some(range), 10).unwrap_err(), RequestError::Compacted);
    assert_eq!(installed.hash_kv(0, Some(hash), 10).unwrap_err(), RequestError::Compacted);
    assert_eq!(installed.stream(&all, Some(page), 10).unwrap_err(), RequestError::Compacted);
    assert!(installed.range(&all, None, 10).is_ok() && installed.hash_kv(0, None, 10).is_ok());
}
