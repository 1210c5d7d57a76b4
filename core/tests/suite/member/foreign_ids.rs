//! Entries that carry the ID of a pending request, and commands that only look like a change.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, MemberChange};
use quorate_core::member::{Input, Output};
use quorate_core::raft::{self, AppendEntries, Custom, Entry, Envelope, Message};
use quorate_core::request::Request;
use quorate_core::types::{LeaseId, LogId, NodeId, Term};
use quorate_testkit::single_member::{SingleMember, id};
use quorate_testkit::store::harness::{one, put, read};

fn command(n: u64, action: Action) -> Bytes {
    let (member, boot) = (id(n).member.0, id(n).boot);
    Command { member, boot, n, caller: None, action: Some(action) }.encode_to_vec().into()
}

fn put_command(n: u64) -> Bytes {
    command(n, Action::Put(put("key", "value")))
}

fn from_leader(term: u64, message: Message) -> Input {
    Input::Receive(Envelope { from: NodeId(term), to: NodeId(1), term: Term(term), message })
}

fn append(term: u64, prev_log: LogId, entries: Vec<Entry>) -> Input {
    let leader_commit = entries.last().map_or(prev_log.index, |entry| entry.index);
    let request = AppendEntries { prev_log, entries, leader_commit, commit_only: false };
    from_leader(term, Message::AppendEntries(request))
}

/// The store responds to that ID, so the member must not respond too.
#[test]
fn a_read_that_an_entry_has_completed_gets_no_second_response() {
    for read in [Request::Read, Request::TimeToLive(LeaseId(7))] {
        let mut single = SingleMember::new(1);
        single.pass(1);
        single.handle([Input::Request(id(1), Request::Propose(put_command(1)))]);
        single.handle([Input::Request(id(2), read)]);
        single.run([Input::Request(id(3), Request::Propose(put_command(2)))]);
        assert!(single.told.is_empty(), "{:?}", single.told);
    }
}

#[test]
fn a_returned_command_that_is_committed_is_not_forwarded_again() {
    let mut follower = SingleMember::new(3);
    let base = follower.member.view().last;
    let request = Input::Request(id(1), Request::Propose(put_command(1)));
    follower.run([append(2, base, Vec::new()), request]);
    let returned = Custom::Returned { term: Term(2), command: put_command(1) };
    follower.run([from_leader(2, Message::Custom(returned))]);
    let entry = Entry { index: base.index.next(), term: Term(2), command: put_command(1) };
    let last = LogId { index: entry.index, term: entry.term };
    follower.run([append(2, base, vec![entry])]);

    // The new term is durable before its leader is known, so no message waits for the WAL.
    follower.run([from_leader(3, Message::AppendAccepted { match_index: last.index })]);
    let mut outputs = Vec::new();
    follower.member.handle(append(3, last, Vec::new()));
    follower.member.flush(&mut outputs);
    assert_eq!(follower.member.view().leader, Some(NodeId(3)));
    let is_forward = |output: &Output| matches!(output, Output::Raft(raft::Output::Send(it)) if matches!(it.message, Message::Custom(_)));
    assert!(!outputs.iter().any(is_forward), "{outputs:?}");
}

/// In protobuf, the last field of a `oneof` takes precedence.
#[test]
fn a_command_that_begins_like_a_membership_change_is_its_last_action() {
    let mut single = SingleMember::new(1);
    single.pass(1);
    let change = command(1, Action::MemberChange(MemberChange::default()));
    let both = [change, put_command(1)].concat().into();
    single.run([Input::Request(id(1), Request::Propose(both))]);
    assert_eq!(read(&single.store, &one("key")).unwrap().count, 1);
}
