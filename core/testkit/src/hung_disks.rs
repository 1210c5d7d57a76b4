//! A member whose disk hangs for longer than a cluster's run lasts (MA-12).

use quorate_core::diagnosis::Observer;
use quorate_core::member::{Hang, Input};
use quorate_core::raft::{Custom, Envelope, Message};
use quorate_core::random::Random;
use quorate_core::router::DiskSpace;
use quorate_core::snap::{Chunk, OutgoingId};
use quorate_core::types::{Index, LogId, NodeId, Term, Ticks};

use crate::prompt_cluster::PromptCluster;
use crate::store::harness::pick;

const STEP: Ticks = Ticks::from_millis(100);
const STEP_MS: u64 = 100;
/// The steps after which a disk counts as hung.
const TIMEOUT_STEPS: u64 = 100;
const DISK: DiskSpace = DiskSpace { size: 100 << 30, free: 50 << 30, merging: 0 };

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Work {
    Wal,
    Snapshot,
    Apply,
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    match random.below(5) {
        0 => stall_followers(&mut random),
        1 => delay_new_term(&mut random),
        2 => hang_follower(Work::Wal, false),
        _ => hang_follower(*pick(&mut random, &[Work::Wal, Work::Snapshot, Work::Apply]), true),
    }
}

/// A follower that the quorum has left behind must act as if it had no leader, but not too early.
/// The leader of an older release sends no reports.
fn hang_follower(work: Work, has_reports: bool) {
    let mut cluster = PromptCluster::new(3);
    narrate!("this work of n2 hangs: {work:?}. Its leader sends reports: {has_reports}");
    let follower = &mut cluster.members[1];
    follower.held_writes = (work != Work::Apply).then(Vec::new);
    follower.held_entries = (work == Work::Apply).then(Vec::new);
    if work == Work::Snapshot {
        let term = follower.consensus.raft_node().current_term();
        let snapshot = LogId { index: Index(1000), term };
        let chunk = Chunk { snapshot, offset: 0, bytes: vec![0].into(), last: false, total: 2 };
        let message = Message::InstallSnapshot { id: OutgoingId(1), chunk };
        follower.handle(Input::Receive(Envelope { from: NodeId(1), to: NodeId(2), term, message }));
        cluster.loses = |it| it.to == NodeId(2) && matches!(it.message, Message::AppendEntries(_));
    }
    cluster.put(0);
    let expected = if work == Work::Apply { Hang::Apply } else { Hang::Write };
    for step in 1..=TIMEOUT_STEPS + 2 {
        let report = cluster.members[0].consensus.disk_report(NodeId(2));
        let follower = &mut cluster.members[1].consensus;
        if has_reports {
            follower.report_peer_disks(NodeId(1), report);
        }
        let hang = follower.tick_disks(STEP, [DISK; 2], 0).hang;
        narrate!("after {} ms, n2 reports this hung work: {hang:?}", step * STEP_MS);
        if !(TIMEOUT_STEPS..=TIMEOUT_STEPS + 1).contains(&step) {
            let expected = (step > TIMEOUT_STEPS).then_some(expected);
            expect_eq!(hang, expected, "the hung work after {} ms", step * STEP_MS);
        }
        cluster.pass(STEP);
    }
}

/// A leader whose followers persist nothing reports how long its entry has waited.
fn stall_followers(random: &mut Random) {
    let (mut cluster, mut observer) = (PromptCluster::new(3), Observer::default());
    narrate!("the WALs of n2 and n3 hang, and n1 appends an entry");
    cluster.members[1..].iter_mut().for_each(|member| member.held_writes = Some(Vec::new()));
    cluster.put(0);
    for step in 0..=random.below(9) {
        cluster.pass(STEP);
        let leader = &cluster.members[0].consensus;
        observer.tick(STEP, leader);
        let waited = observer.observe(leader, None).commit_wait_ms;
        expect_eq!(waited, step * STEP_MS, "the milliseconds that the entry has waited");
    }
    // No other member would serve its watchers better.
    for _ in 0..2 * TIMEOUT_STEPS {
        let hang = cluster.members[1].consensus.tick_disks(STEP, [DISK; 2], 0).hang;
        narrate!("{STEP_MS} ms pass, and n2 reports this hung work: {hang:?}");
        expect_eq!(hang, None, "the hung work of a follower whose quorum waits too");
    }
}

/// A forwarded proposal that waits for the new term to be durable is not sent twice.
fn delay_new_term(random: &mut Random) {
    let mut cluster = PromptCluster::new(3);
    narrate!("n2 learns of a new term while its WAL hangs, and forwards a put");
    let follower = &mut cluster.members[1];
    let term = Term(follower.consensus.raft_node().current_term().0 + 1);
    let heartbeat = || {
        let message = Message::Heartbeat {
            leader_commit: Index(0),
            read_round: 0,
            replicated_index: Index(0),
        };
        Input::Receive(Envelope { from: NodeId(3), to: NodeId(2), term, message })
    };
    follower.held_writes = Some(Vec::new());
    follower.handle(heartbeat());
    cluster.put(1);
    let follower = &mut cluster.members[1];
    for _ in 0..10 + random.below(30) {
        narrate!("n2 receives a heartbeat, and {STEP_MS} ms pass");
        follower.handle(heartbeat());
        follower.handle(Input::Tick(STEP));
    }
    let is_forward = |it: &Envelope| matches!(it.message, Message::Custom(Custom::Forward { .. }));
    let forwards = follower.resume_writes().into_iter().filter(is_forward).count();
    expect_eq!(forwards, 1, "the copies of the proposal that n2 sends");
}
