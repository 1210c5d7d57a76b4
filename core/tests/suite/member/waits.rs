//! When a member waits for the store, and what it retains meanwhile. Only a waiting member needs
//! immediate apply notifications from its driver.

use bytes::Bytes;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::member::{Input, Output};
use quorate_core::request::{self, Request, RequestLimits};
use quorate_core::types::Seconds;
use quorate_core::types::{Index, Ticks};
use quorate_testkit::single_member::{SingleMember, id, propose};

#[test]
fn only_a_read_makes_a_leader_wait_for_the_store() {
    let mut node = SingleMember::new(1);
    (0..1000).for_each(|_| node.handle([Input::Tick(Ticks(1))]));
    assert!(node.member.awaits_store(), "a new leader waits for its first entry");
    node.apply();
    assert!(!node.member.awaits_store());

    let put = PutRequest { key: "key".into(), ..Default::default() };
    let put = node.call(|id| propose(id, Action::Put(put)).unwrap());
    node.handle([put]);
    assert_eq!(node.committed.len(), 1, "it is committed");
    assert!(!node.member.awaits_store(), "the store responds to a put");

    let read = node.call(|_| Request::Read);
    node.handle([read]);
    assert!(node.told.is_empty(), "what was put before is not applied");
    assert!(node.member.awaits_store());
    node.apply();
    assert_eq!(node.told, [Output::Readable(id(2))]);
    assert!(!node.member.awaits_store());
}

#[test]
fn a_few_large_entries_trigger_log_truncation() {
    let mut node = SingleMember::new(1);
    node.pass(1000);
    let mut put = |bytes: usize| {
        let value = vec![0; bytes].into();
        let put = PutRequest { key: "key".into(), value, ..Default::default() };
        let put = node.call(|id| propose(id, Action::Put(put)).unwrap());
        node.run([put]);
        let stored = node.store.applied().index;
        node.run([Input::Stored(stored)]);
        node.member.view().base.index == stored
    };
    let discarded = |puts: [bool; 20]| puts.iter().filter(|discarded| **discarded).count();
    assert_eq!(discarded([(); 20].map(|()| put(100))), 0, "20 entries are not worth a write");
    assert_eq!(discarded([(); 20].map(|()| put(1 << 20))), 1, "16 MiB are");
}

#[test]
fn an_old_command_is_freed_before_the_store_is_durable() {
    let mut node = SingleMember::new(1);
    node.pass(1000);
    let mut put = || {
        let put = PutRequest { key: "key".into(), ..Default::default() };
        let put = node.call(|id| propose(id, Action::Put(put)).unwrap());
        let Input::Request(_, Request::Propose(command)) = &put else { panic!("{put:?}") };
        let command = command.clone();
        node.run([put]);
        command
    };
    let commands: Vec<_> =
        (0..quorate_core::raft::Limits::DEFAULT.cached_entries + 10).map(|_| put()).collect();
    let (old, recent) = commands.split_at(10);
    assert!(old.iter().all(Bytes::is_unique) && !recent.iter().any(Bytes::is_unique));
    assert_eq!(node.member.view().base.index, Index(0), "a crash would need them");
}

#[test]
fn a_completed_request_is_freed_by_the_next_tick() {
    let mut node = SingleMember::new(1);
    node.pass(1000);
    let read = node.call(|_| Request::Read);
    node.run([read]);
    assert_eq!(node.told, [Output::Readable(id(1))]);
    node.pass(1);
    assert_eq!(node.member.in_flight().next(), None);
}

/// A stalled disk must not exhaust memory.
#[test]
fn unpersisted_bytes_are_bounded() {
    let mut node = SingleMember::new(1);
    node.pass(1000);
    assert_eq!(large_puts_accepted(&mut node), 8, "256 MiB");
    node.member.handle(Input::Tick(Ticks(100_000)));
    node.member.flush(&mut Vec::new());
    assert_eq!(node.member.view().pending, 0, "they have timed out");
    assert_eq!(large_puts_accepted(&mut node), 0, "they are still in the log");
}

/// Their clients may have canceled long ago, freeing capacity for further requests.
#[test]
fn proposals_waiting_for_a_leader_are_bounded_and_time_out() {
    let mut leaderless = SingleMember::new(3);
    for _ in 0..2 {
        assert_eq!(large_puts_accepted(&mut leaderless), 8, "256 MiB");
        leaderless.pass(1000);
    }
}

/// Returns how many 32 MiB puts a member accepts while none is persisted.
fn large_puts_accepted(node: &mut SingleMember) -> usize {
    let put = PutRequest { value: vec![0; 32 << 20].into(), ..Default::default() };
    let put = Action::Put(PutRequest { key: "key".into(), ..put });
    let limits = RequestLimits { bytes: 64 << 20, ..RequestLimits::USUAL };
    let put = request::command(id(1).into(), put, Seconds(2), limits).unwrap();
    let mut is_accepted = || {
        let put = node.call(|_| put.clone());
        let mut outputs = Vec::new();
        node.member.handle(put);
        node.member.flush(&mut outputs);
        let is_rejection =
            |it: &Output| matches!(it, Output::Reply(_, Unavailable::TooManyRequests));
        !outputs.iter().any(is_rejection)
    };
    (0..20).take_while(|_| is_accepted()).count()
}
