//! One test per watch rule, in terms of the messages that the client reads.

use bytes::Bytes;
use prost::Message;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::WatchCreateRequest;
use quorate_core::api::mvccpb::Event;
use quorate_core::store::Kind;
use quorate_core::types::{Term, Ticks};
use quorate_core::watch::{CloseReason, Settings, StreamId, WatchInput};
use quorate_testkit::watch::harness::{Rig, SETTINGS, watch, watch_from};
use quorate_testkit::watch::ledger::Op;

const S: StreamId = StreamId(1);

/// A rig with one open stream and three revisions: 2, 3 and 4.
fn rig() -> Rig {
    let mut rig = Rig::new(SETTINGS);
    rig.open(1);
    rig.put("a", "one");
    rig.put("b", "two");
    rig.put("a", "three");
    rig
}

#[test]
fn watch_ids_are_assigned_or_requested_and_never_reassigned() {
    let mut rig = rig();
    let chosen = |watch_id| WatchCreateRequest { watch_id, ..watch("a", "") };
    for request in [watch("a", ""), chosen(1), chosen(-7), watch("a", ""), chosen(2)] {
        rig.create(1, request);
    }
    rig.cancel(1, 2);
    rig.create(1, watch("a", ""));
    let duplicate = "\"mvcc: duplicate watch ID provided on the WatchStream\"";
    assert_eq!(
        rig.read_all(1),
        [
            "created watch=0 revision=4",
            "created watch=1 revision=4",
            "created watch=-7 revision=4",
            "created watch=2 revision=4",
            &format!("refused watch=-1 revision=4 because {duplicate}"),
            "canceled watch=2 revision=4",
            "created watch=3 revision=4",
        ]
    );
    rig.settle();
}

/// A client that reads its responses may keep sending requests.
#[test]
fn a_stream_that_sends_requests_without_reading_is_closed() {
    let full = |rig: &mut Rig| {
        while rig.watching.hub().queued(S).unwrap() < SETTINGS.queue {
            rig.create(1, watch("a", ""));
        }
    };
    let mut reader = rig();
    for _ in 0..10 {
        full(&mut reader);
        (0..SETTINGS.unread_requests).for_each(|_| reader.create(1, watch("a", "")));
        reader.read_all(1);
    }
    assert_eq!(reader.streams[&S].ended, None);
    full(&mut reader);
    reader.input(WatchInput::Progress(S));
    let before = reader.streams[&S].waiting.len();
    reader.input(WatchInput::Progress(S));
    assert_eq!(reader.streams[&S].waiting.len(), before, "it has enough to read");
    (0..SETTINGS.unread_requests).for_each(|_| reader.cancel(1, 77));
    assert_eq!(reader.streams[&S].ended, None);
    reader.cancel(1, 77);
    assert_eq!(reader.streams[&S].ended, Some(CloseReason::TooManyRequests));
}

#[test]
fn an_empty_range_is_rejected_and_an_empty_key_is_the_smallest() {
    let mut rig = rig();
    let empty = "refused watch=-1 revision=4 because \"mvcc: watcher range is empty\"";
    rig.create(1, watch("b", "a"));
    rig.create(1, watch("b", "b"));
    rig.create(1, watch_from("", "\0", 2));
    let messages = rig.read_all(1);
    assert_eq!(messages[..3], [empty, empty, "created watch=0 revision=4"]);
    assert_eq!(messages[3], "events watch=0 revision=4, 2 put a=one, 3 put b=two, 4 put a=three");
    rig.create(1, watch("", ""));
    rig.put("\0", "smallest");
    let messages = rig.read_all(1);
    assert!(
        messages.iter().any(|line| line.starts_with("events watch=1 revision=5")),
        "{messages:?}"
    );
    rig.settle();
}

#[test]
fn a_watch_without_a_start_begins_after_the_stores_revision() {
    let mut rig = rig();
    // Revision 5 is applied but not yet published when the watcher is created.
    rig.transact(&[Op::Put("a", "known".into())]);
    rig.create(1, watch("a", ""));
    rig.publish();
    assert_eq!(rig.read_all(1), ["created watch=0 revision=5"]);
    rig.put("a", "news");
    assert_eq!(rig.read_all(1), ["events watch=0 revision=6, 6 put a=news"]);
}

#[test]
fn a_negative_start_is_rejected_as_compacted() {
    let mut rig = rig();
    rig.create(1, watch_from("a", "", -1));
    let reason = "\"etcdserver: mvcc: required revision has been compacted\"";
    assert_eq!(rig.read_all(1), [format!("refused watch=-1 revision=4 because {reason}")]);
}

#[test]
fn a_watch_can_start_at_the_compact_revision_but_not_below() {
    let mut rig = rig();
    rig.ledger.mark = 3;
    rig.publish();
    rig.create(1, watch_from("a", "c", 2));
    rig.create(1, WatchCreateRequest { prev_kv: true, ..watch_from("a", "c", 3) });
    assert_eq!(
        rig.read_all(1),
        [
            "created watch=0 revision=4",
            "canceled watch=0 revision=0 compacted=3",
            "created watch=1 revision=4",
            // An event at the compact revision has no previous value. Later ones do, even if that
            // value is older.
            "events watch=1 revision=4, 3 put b=two, 4 put a=three (was one @2)",
        ]
    );
}

#[test]
fn fully_filtered_events_produce_no_message() {
    let mut rig = rig();
    let filtered = |filters| WatchCreateRequest { filters, ..watch("a", "c") };
    rig.create(1, filtered(vec![0]));
    rig.create(1, filtered(vec![1]));
    rig.create(1, filtered(vec![0, 1]));
    assert_eq!(rig.read_all(1).len(), 3);
    rig.put("a", "x");
    rig.transact(&[Op::Delete("a"), Op::Put("b", "y".into())]);
    rig.publish();
    assert_eq!(
        rig.read_all(1),
        [
            "events watch=1 revision=5, 5 put a=x",
            "events watch=0 revision=6, 6 delete a",
            "events watch=1 revision=6, 6 put b=y",
        ]
    );
    rig.settle();
}

/// The encoding is standard protobuf, and watchers with the same options share its bytes.
#[test]
fn an_event_is_encoded_once() {
    let mut rig = rig();
    let previous = |key: &str, end: &str| WatchCreateRequest { prev_kv: true, ..watch(key, end) };
    rig.create(1, previous("a", ""));
    rig.create(1, previous("a", "c"));
    rig.create(1, watch("a", ""));
    assert_eq!(rig.read_all(1).len(), 3);
    rig.transact(&[Op::Put("a", "new".into()), Op::Delete("b")]);
    rig.publish();
    let shared = |rig: &mut Rig| rig.read(1).unwrap().segments().to_vec();
    let [one, plain, both] = [shared(&mut rig), shared(&mut rig), shared(&mut rig)];
    let address = |bytes: &Bytes| (bytes.as_ptr(), bytes.len());
    assert_eq!(address(&one[0]), address(&both[0]), "two watchers, two encodings");
    assert_ne!(one[0], plain[0]);
    for (event, change) in both.iter().zip(rig.ledger.between(5, 5)) {
        let mut kv = change.record.key_value();
        kv.mod_revision = 5;
        let prev_kv = change.previous.as_ref().map(|record| record.key_value());
        let r#type = i32::from(change.record.kind() == Kind::Tombstone);
        let expected = Event { r#type, kv: Some(kv), prev_kv };
        // The tag of field 11, followed by the standard encoding.
        assert_eq!(event[0], 11 << 3 | 2);
        assert_eq!(event[1..], expected.encode_length_delimited_to_vec());
    }
}

#[test]
fn a_large_message_is_fragmented_only_on_request() {
    let mut rig = rig();
    rig.create(1, WatchCreateRequest { fragment: true, ..watch("a", "\0") });
    rig.create(1, watch("a", "\0"));
    assert_eq!(rig.read_all(1).len(), 2);
    let keys = ["a", "b", "c", "d", "e", "f"];
    rig.transact(&keys.map(|key| Op::Put(key, "x".repeat(60))));
    rig.publish();
    let sizes: Vec<(bool, usize)> = std::iter::from_fn(|| rig.read(1))
        .map(|message| (message.head().fragment, message.response().events.len()))
        .collect();
    assert_eq!(sizes, [(true, 2), (true, 2), (false, 2), (false, 6)]);
    rig.settle();
}

#[test]
fn a_progress_request_is_served_only_if_all_watchers_are_synced() {
    let mut rig = rig();
    let request_progress = |rig: &mut Rig| rig.input(WatchInput::Progress(S));
    request_progress(&mut rig);
    assert!(rig.read_all(1).is_empty(), "there is no watcher");
    rig.create(1, watch("a", ""));
    request_progress(&mut rig);
    assert_eq!(rig.read_all(1), ["created watch=0 revision=4", "progress watch=-1 revision=4"]);
    // A watcher with a future start blocks progress for the whole stream.
    rig.create(1, watch_from("a", "", 9));
    request_progress(&mut rig);
    assert_eq!(rig.read_all(1), ["created watch=1 revision=4"]);
    rig.cancel(1, 1);
    // The store is ahead, but the change is not published yet.
    rig.transact(&[Op::Put("a", "x".into())]);
    request_progress(&mut rig);
    assert_eq!(rig.read_all(1), ["canceled watch=1 revision=4", "progress watch=-1 revision=4"]);
    rig.cancel(1, 0);
    request_progress(&mut rig);
    assert_eq!(rig.read_all(1), ["canceled watch=0 revision=4"], "the watcher has gone");
}

#[test]
fn idle_watchers_get_periodic_progress_notifications() {
    let mut rig = rig();
    let notify = |key: &str| WatchCreateRequest { progress_notify: true, ..watch(key, "") };
    rig.create(1, notify("a"));
    rig.create(1, notify("b"));
    rig.create(1, watch("c", ""));
    assert_eq!(rig.read_all(1).len(), 3);
    rig.put("b", "x");
    assert_eq!(rig.read_all(1), ["events watch=1 revision=5, 5 put b=x"]);
    let Ticks(rest) = rig.watching.hub().next_timeout().expect("a round is due");
    assert!((100..110).contains(&rest), "{rest} is not ten percent around");
    rig.input(WatchInput::Tick(Ticks(rest - 1)));
    assert!(rig.read_all(1).is_empty(), "too early");
    rig.input(WatchInput::Tick(Ticks(1)));
    assert_eq!(rig.read_all(1), ["progress watch=0 revision=5"]);
    rig.input(WatchInput::Tick(Ticks(110)));
    assert_eq!(rig.read_all(1), ["progress watch=0 revision=5", "progress watch=1 revision=5"]);
    rig.input(WatchInput::Close(S));
    assert_eq!(rig.watching.hub().next_timeout(), None);
}

#[test]
fn canceling_an_unknown_watcher_is_ignored() {
    let mut rig = rig();
    rig.create(1, watch("a", ""));
    rig.cancel(1, 5);
    rig.cancel(1, 0);
    rig.cancel(1, 0);
    rig.put("a", "x");
    assert_eq!(rig.read_all(1), ["created watch=0 revision=4", "canceled watch=0 revision=4"]);
}

/// A client that does not read costs only a bounded queue and a resume revision, and catches up
/// later.
#[test]
fn a_slow_client_delays_no_other_and_loses_nothing() {
    let mut rig = rig();
    rig.open(2);
    for stream in [1, 2] {
        rig.create(stream, watch("a", "c"));
        assert_eq!(rig.read_all(stream).len(), 1);
    }
    for number in 0..1000 {
        rig.put("a", &format!("value {number}"));
        assert_eq!(rig.read_all(2).len(), 1, "the other stream is not delayed");
        let queued = rig.watching.hub().queued(S).unwrap();
        assert!(queued < SETTINGS.queue + 100, "{queued} bytes wait");
    }
    assert_eq!(rig.watching.hub().counts().slow, 1);
    let messages = rig.read_all(1);
    assert!(messages.last().unwrap().ends_with("1004 put a=value 999"), "{:?}", messages.last());
    assert!(messages.len() < 500, "many revisions share a message: {}", messages.len());
    rig.settle();
}

/// New events come as fast as the history is read, so the first watcher never catches up.
#[test]
fn a_lagging_watcher_is_not_starved_by_other_lagging_watchers() {
    let mut rig = Rig::new(Settings { fetch: 1, queue: usize::MAX, ..SETTINGS });
    (1..=2).for_each(|stream| rig.open(stream));
    (0..20).for_each(|_| rig.put("a", "before"));
    rig.create(1, watch_from("a", "", 10));
    rig.create(2, watch_from("a", "", 2));
    (0..40).for_each(|_| rig.put("a", "meanwhile"));
    assert!(rig.streams[&StreamId(2)].waiting.len() > 5);
    rig.settle();
}

#[test]
fn compaction_overtakes_a_slow_client() {
    let mut rig = rig();
    rig.create(1, watch("a", "c"));
    (0..50).for_each(|_| rig.put("a", "and so on"));
    rig.ledger.mark = 50;
    rig.publish();
    let messages = rig.read_all(1);
    assert_eq!(messages.last().unwrap(), "canceled watch=0 revision=0 compacted=50");
    rig.create(1, watch_from("a", "c", 50));
    assert_eq!(rig.read_all(1)[0], "created watch=0 revision=54".replace("=0", "=1"));
    rig.settle();
}

#[test]
fn watchers_continue_after_a_snapshot_install() {
    let mut rig = rig();
    rig.create(1, watch("a", "c"));
    rig.create(1, watch_from("a", "c", 6));
    rig.create(1, watch_from("a", "c", 7));
    assert_eq!(rig.read_all(1).len(), 3);
    rig.transact(&[Op::Put("a", "5".into())]);
    rig.transact(&[Op::Put("b", "6".into())]);
    rig.install();
    assert_eq!(
        rig.read_all(1),
        ["events watch=0 revision=6, 5 put a=5, 6 put b=6", "events watch=1 revision=6, 6 put b=6",]
    );
    // The snapshot is compacted beyond the last delivered revision, so the events in between are
    // lost.
    rig.transact(&[Op::Put("a", "7".into())]);
    rig.transact(&[Op::Put("a", "8".into())]);
    rig.ledger.mark = 8;
    rig.install();
    let compacted = |id| format!("canceled watch={id} revision=0 compacted=8");
    assert_eq!(rig.read_all(1), [0, 1, 2].map(compacted));
}

#[test]
fn streams_close_on_leader_loss_and_on_shutdown() {
    let mut rig = rig();
    let id = StreamId(2);
    rig.open(2);
    rig.input(WatchInput::Close(id));
    rig.input(WatchInput::Open { stream: id, needs_leader: true, subject: Subject::Anonymous });
    // The next progress notification is due after the no-leader deadline.
    rig.create(1, WatchCreateRequest { progress_notify: true, ..watch("a", "") });
    let leader = |known| WatchInput::Leader { term: Term(3), known };
    for known in [false, true, false] {
        rig.input(leader(known));
        rig.input(WatchInput::Tick(Ticks(299)));
        assert_eq!(rig.streams[&id].ended, None, "not for three elections");
    }
    assert_eq!(rig.watching.hub().next_timeout(), Some(Ticks(1)));
    rig.input(WatchInput::Tick(Ticks(1)));
    assert_eq!(rig.streams[&id].ended, Some(CloseReason::NoLeader));
    assert_eq!(rig.streams[&S].ended, None, "this stream does not require a leader");
    rig.input(WatchInput::Close(id));
    rig.open(2);
    rig.input(WatchInput::Close(id));
    rig.input(WatchInput::Open { stream: id, needs_leader: true, subject: Subject::Anonymous });
    assert_eq!(rig.streams[&id].ended, Some(CloseReason::NoLeader), "a new one ends at once");
    rig.input(WatchInput::Stop);
    assert_eq!(rig.streams[&S].ended, Some(CloseReason::Stopped));
    rig.open(3);
    assert_eq!(rig.streams[&StreamId(3)].ended, Some(CloseReason::Stopped), "it came too late");
    // Messages sent earlier may still be read after the last stream has closed.
    rig.input(WatchInput::Drained { stream: S, bytes: 1 });
}

#[test]
fn requests_that_arrive_after_their_stream_has_closed_are_ignored() {
    let mut rig = rig();
    rig.create(1, watch("a", ""));
    rig.input(WatchInput::Stop);
    rig.read_all(1);
    rig.cancel(1, 0);
    rig.input(WatchInput::Progress(S));
    assert_eq!(rig.read_all(1), [""; 0]);
}
