//! When a member waits for the store, and what it retains meanwhile. Only a waiting member needs
//! immediate apply notifications from its driver.

use bytes::Bytes;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::PutRequest;
use quorate_core::member::{Input, Output};
use quorate_core::raft::Bounds;
use quorate_core::request::{self, MAX_REQUEST_BYTES, Request};
use quorate_core::types::{Index, Ticks};
use quorate_testkit::single_member::{Alone, id};

#[test]
fn only_a_read_makes_a_leader_wait_for_the_store() {
    let mut alone = Alone::new(1);
    (0..1000).for_each(|_| alone.take_in([Input::Tick(Ticks(1))]));
    assert!(alone.member.awaits_store(), "a new leader waits for its first entry");
    alone.apply();
    assert!(!alone.member.awaits_store());

    let put = PutRequest { key: "key".into(), ..Default::default() };
    let put = alone.call(|id| request::put(id, put, MAX_REQUEST_BYTES).unwrap());
    alone.take_in([put]);
    assert_eq!(alone.committed.len(), 1, "it is committed");
    assert!(!alone.member.awaits_store(), "the store responds to a put");

    let read = alone.call(|_| Request::Read);
    alone.take_in([read]);
    assert!(alone.told.is_empty(), "what was put before is not applied");
    assert!(alone.member.awaits_store());
    alone.apply();
    assert_eq!(alone.told, [Output::Readable(id(2))]);
    assert!(!alone.member.awaits_store());
}

#[test]
fn few_entries_are_discarded_too_if_they_are_large() {
    let mut alone = Alone::new(1);
    alone.pass(1000);
    let mut put = |bytes: usize| {
        let value = vec![0; bytes].into();
        let put = PutRequest { key: "key".into(), value, ..Default::default() };
        let put = alone.call(|id| request::put(id, put, MAX_REQUEST_BYTES).unwrap());
        alone.run([put]);
        let stored = alone.store.applied().index;
        alone.run([Input::Stored(stored)]);
        alone.member.view().base.index == stored
    };
    let discarded = |puts: [bool; 20]| puts.iter().filter(|discarded| **discarded).count();
    assert_eq!(discarded([(); 20].map(|()| put(100))), 0, "20 entries are not worth a write");
    assert_eq!(discarded([(); 20].map(|()| put(1 << 20))), 1, "16 MiB are");
}

#[test]
fn an_old_command_is_freed_before_the_store_is_durable() {
    let mut alone = Alone::new(1);
    alone.pass(1000);
    let mut put = || {
        let put = PutRequest { key: "key".into(), ..Default::default() };
        let put = alone.call(|id| request::put(id, put, MAX_REQUEST_BYTES).unwrap());
        let Input::Request(_, Request::Propose(command)) = &put else { panic!("{put:?}") };
        let command = command.clone();
        alone.run([put]);
        command
    };
    let commands: Vec<_> = (0..Bounds::REAL.loaded + 10).map(|_| put()).collect();
    let (old, recent) = commands.split_at(10);
    assert!(old.iter().all(Bytes::is_unique) && !recent.iter().any(Bytes::is_unique));
    assert_eq!(alone.member.view().base.index, Index(0), "a crash would need them");
}

#[test]
fn an_answered_request_leaves_nothing_behind_after_the_next_tick() {
    let mut alone = Alone::new(1);
    alone.pass(1000);
    let read = alone.call(|_| Request::Read);
    alone.run([read]);
    assert_eq!(alone.told, [Output::Readable(id(1))]);
    alone.pass(1);
    assert_eq!(alone.member.under_way().next(), None);
}

/// A stalled disk must not exhaust memory.
#[test]
fn only_so_many_bytes_wait_for_the_disk() {
    let mut alone = Alone::new(1);
    alone.pass(1000);
    assert_eq!(large_puts_taken(&mut alone), 8, "256 MiB");
    alone.member.handle(Input::Tick(Ticks(100_000)));
    alone.member.flush(&mut Vec::new());
    assert_eq!(alone.member.view().pending, 0, "they have timed out");
    assert_eq!(large_puts_taken(&mut alone), 0, "they are still in the log");
}

/// Their clients may have canceled long ago, freeing capacity for further requests.
#[test]
fn only_so_many_bytes_wait_for_a_leader_and_only_until_their_time_is_over() {
    let mut leaderless = Alone::new(3);
    for _ in 0..2 {
        assert_eq!(large_puts_taken(&mut leaderless), 8, "256 MiB");
        leaderless.pass(1000);
    }
}

/// Returns how many 32 MiB puts a member accepts while none is persisted.
fn large_puts_taken(alone: &mut Alone) -> usize {
    let put = PutRequest { value: vec![0; 32 << 20].into(), ..Default::default() };
    let put = request::put(id(1), PutRequest { key: "key".into(), ..put }, usize::MAX).unwrap();
    let mut is_taken = || {
        let put = alone.call(|_| put.clone());
        let mut outputs = Vec::new();
        alone.member.handle(put);
        alone.member.flush(&mut outputs);
        let refusal = |it: &Output| matches!(it, Output::Reply(_, Unavailable::TooManyRequests));
        !outputs.iter().any(refusal)
    };
    (0..20).take_while(|_| is_taken()).count()
}
