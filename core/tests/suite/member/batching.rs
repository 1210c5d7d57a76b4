//! Proposal batching: proposals wait for the WAL write in progress, and slightly longer under load.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::member::{Batcher, Consensus, Input, Urgency, Wait};
use quorate_core::request::Request;
use quorate_core::types::{Index, LogId, NodeId, RequestId, Term, Ticks};
use quorate_testkit::single_member::bootstrap;

const BATCH_DELAY: Duration = Duration::from_millis(1);

#[test]
fn proposals_wait_for_the_pending_write_and_longer_under_load() {
    let at = Duration::from_micros;
    let (member, mut wal, _) = bootstrap(1);
    let mut consensus = Consensus::new(member);
    let mut batcher = Batcher::new(2, BATCH_DELAY);
    assert_eq!(batcher.wait(at(0)), None, "nothing was written yet");

    // The member campaigns, and must persist its vote.
    let writes = consensus.drain([Input::Tick(Ticks(1000))]).writes;
    assert!(!writes.is_empty());
    batcher.note_writes(&writes, 1, at(10));
    assert_eq!(batcher.wait(at(5000)), Some(Wait::Receipt), "however long that takes");
    let receipt = Input::Persisted(wal.plan(&writes, &mut Vec::new()).synced());
    batcher.note_inputs(std::slice::from_ref(&receipt));
    assert_eq!(batcher.wait(at(20)), None, "a single client is not delayed");

    let writes = consensus.drain([receipt]).writes;
    assert!(!writes.is_empty(), "the leader of one begins its term with an entry");
    batcher.note_writes(&writes, 2, at(100));
    let receipt = Input::Persisted(wal.plan(&writes, &mut Vec::new()).synced());
    batcher.note_inputs(&[receipt]);
    assert_eq!(batcher.wait(at(1099)), Some(Wait::Until(at(1100))));
    assert_eq!(batcher.wait(at(1100)), None);
}

#[test]
fn only_proposals_and_apply_notifications_can_be_delayed() {
    let id = RequestId { member: NodeId(1), boot: 1, n: 1 };
    let applied =
        Input::Applied { id: LogId { index: Index(1), term: Term(1) }, facts: Vec::new() };
    assert_eq!(Urgency::of(&applied), Urgency::Deferred);
    let proposal = Request::Propose(Bytes::from_static(b"command"));
    assert_eq!(Urgency::of(&Input::Request(id, proposal)), Urgency::Batched);
    assert_eq!(Urgency::of(&Input::Request(id, Request::Read)), Urgency::Immediate);
    assert_eq!(Urgency::of(&Input::Stored(Index(1))), Urgency::Immediate);
}
