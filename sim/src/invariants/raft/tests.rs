//! Every check must be able to fail: each test builds a small cluster that breaks one invariant.

use bytes::Bytes;
use prost::Message as _;
use quorate_core::api::etcdserverpb::{Member, PutRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Command, Voters as Changed};
use quorate_core::member::View;
use quorate_core::quorum::Configuration;
use quorate_core::raft::Message;
use quorate_core::request::{Request, bootstrap_command};
use quorate_core::types::LeaseCounts;
use quorate_testkit::single_member::propose;

use quorate_core::raft::RoleKind;

use super::*;

/// A checker for three members and a spare machine, and the number of each one's last write.
struct Cluster(RaftChecker, [u64; 4]);

impl Cluster {
    fn new() -> Self {
        let hard = HardState { term: Term(1), vote: None };
        Self(RaftChecker::new((3, 4), hard, &bootstrap_entry()), [0; 4])
    }

    /// Requests a write, and makes it durable.
    fn write(&mut self, member: usize, term: u64, vote: u64, entries: &[Entry]) -> Check {
        self.request_write(member, term, vote, entries)?;
        self.0.on_receipt(member, self.1[member], true)
    }

    fn request_write(&mut self, member: usize, term: u64, vote: u64, entries: &[Entry]) -> Check {
        self.1[member] += 1;
        let vote = (vote > 0).then_some(NodeId(vote));
        let hard = HardState { term: Term(term), vote };
        let write = Write {
            number: self.1[member],
            hard_state: hard,
            entries: entries.to_vec(),
            compact_through: None,
        };
        self.0.on_write(member, &write, &idle_turn(term, RoleKind::Follower, 1)).map(drop)
    }

    /// Makes a member leader, with its own vote and that of the next member.
    fn elect(&mut self, member: usize, term: u64) -> Check {
        for voter in [member, (member + 1) % 3] {
            self.write(voter, term, member as u64 + 1, &[])?;
        }
        self.lead(member, term)
    }

    fn lead(&mut self, member: usize, term: u64) -> Check {
        self.lead_with_commit(member, term, 1)
    }

    /// Like `lead`, for a member with this commit index.
    fn lead_with_commit(&mut self, member: usize, term: u64, commit: u64) -> Check {
        let turn = Turn {
            before: view(term, RoleKind::Candidate, commit),
            after: view(term, RoleKind::Leader, commit),
        };
        self.0.on_turn(member, &turn)
    }

    fn commit(&mut self, member: usize, term: u64, role: RoleKind, commit: u64) -> Check {
        let turn = Turn { before: view(term, role, 1), after: view(term, role, commit) };
        self.0.on_turn(member, &turn)
    }
}

fn bootstrap_entry() -> Entry {
    let members = (1..=3).map(|id| Member { id, ..Member::default() });
    Entry { index: Index(1), term: Term(1), command: bootstrap_command(members.collect()) }
}

fn view(term: u64, role: RoleKind, commit: u64) -> View {
    View {
        id: NodeId(1),
        term: Term(term),
        vote: None,
        role,
        leader: None,
        is_only_voter: false,
        is_sole_voter: false,
        is_stalled: false,
        is_under_repair: false,
        commit: Index(commit),
        applied: Index(0),
        base: LogId::default(),
        last: LogId::default(),
        durable: Index(0),
        pending: 0,
        leases: LeaseCounts::default(),
    }
}

fn idle_turn(term: u64, role: RoleKind, commit: u64) -> Turn {
    Turn { before: view(term, role, commit), after: view(term, role, commit) }
}

fn entry(index: u64, term: u64, command: &str) -> Entry {
    let command = Bytes::from(command.to_owned());
    Entry { index: Index(index), term: Term(term), command }
}

fn assert_violates<T: std::fmt::Debug>(check: Result<T, Violation>, invariant: Invariant) {
    assert_eq!(check.expect_err("expected a violation").invariant, invariant);
}

#[test]
fn detects_two_leaders_in_one_term() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.elect(0, 2), Ok(()));
    assert_violates(cluster.elect(1, 2), Invariant::ElectionSafety);
}

#[test]
fn detects_leader_without_durable_vote() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.request_write(0, 2, 1, &[]), Ok(()));
    assert_violates(cluster.lead(0, 2), Invariant::Durability);
}

#[test]
fn detects_leader_without_quorum() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.write(0, 2, 1, &[]), Ok(()));
    assert_eq!(cluster.request_write(1, 2, 1, &[]), Ok(())); // This vote is not durable.
    assert_violates(cluster.lead(0, 2), Invariant::ElectionSafety);
}

#[test]
fn detects_same_entry_with_different_command_or_predecessor() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.write(0, 2, 1, &[entry(2, 2, "a"), entry(3, 2, "b")]), Ok(()));
    assert_violates(cluster.write(1, 2, 1, &[entry(2, 2, "c")]), Invariant::LogMatching);
    let mut cluster = Cluster::new();
    assert_eq!(cluster.write(0, 2, 1, &[entry(2, 2, "a"), entry(3, 2, "b")]), Ok(()));
    assert_eq!(cluster.write(1, 1, 0, &[entry(2, 1, "x")]), Ok(()));
    assert_violates(cluster.write(1, 2, 1, &[entry(3, 2, "b")]), Invariant::LogMatching);
}

#[test]
fn checks_log_matching_for_snapshot_and_entry_in_one_write() {
    let log = [entry(2, 2, "a"), entry(3, 2, "b"), entry(4, 2, "c")];
    let after_snapshot = |term| {
        let mut cluster = Cluster::new();
        for member in [0, 1] {
            assert_eq!(cluster.write(member, 2, 1, &log), Ok(()));
        }
        assert_eq!(cluster.commit(0, 2, RoleKind::Leader, 3), Ok(()));
        let hard = HardState { term: Term(2), vote: None };
        let discard = Some(LogId { index: Index(3), term: Term(term) });
        let write = Write {
            number: 1,
            hard_state: hard,
            entries: vec![log[2].clone()],
            compact_through: discard,
        };
        cluster.0.on_write(2, &write, &idle_turn(2, RoleKind::Follower, 1))
    };
    assert_eq!(after_snapshot(2), Ok(0));
    assert_violates(after_snapshot(1), Invariant::LogMatching);
    let mut cluster = Cluster::new();
    assert_violates(cluster.write(2, 2, 0, &log[2..]), Invariant::LogMatching); // After a gap.
}

#[test]
fn detects_leader_overwriting_its_entries() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.write(0, 2, 1, &[entry(2, 2, "a")]), Ok(()));
    let hard = HardState { term: Term(2), vote: Some(NodeId(1)) };
    let entries = vec![entry(2, 2, "a")];
    let write = Write { number: 9, hard_state: hard, entries, compact_through: None };
    let led = idle_turn(2, RoleKind::Leader, 1);
    assert_violates(cluster.0.on_write(0, &write, &led), Invariant::LeaderAppendOnly);
}

#[test]
fn detects_invalid_commits() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.write(0, 2, 1, &[entry(2, 1, "old"), entry(3, 2, "new")]), Ok(()));
    assert_violates(cluster.commit(0, 2, RoleKind::Leader, 2), Invariant::CommitRule);
    assert_violates(cluster.commit(0, 2, RoleKind::Leader, 3), Invariant::Durability);
    assert_violates(cluster.commit(1, 2, RoleKind::Follower, 2), Invariant::AppliedIsCommitted);
}

#[test]
fn detects_commit_or_apply_of_the_wrong_entry() {
    let mut cluster = Cluster::new();
    for member in [0, 1] {
        assert_eq!(cluster.write(member, 2, 1, &[entry(2, 2, "a")]), Ok(()));
    }
    assert_eq!(cluster.commit(0, 2, RoleKind::Leader, 2), Ok(()));
    assert_eq!(cluster.write(2, 3, 0, &[entry(2, 1, "z")]), Ok(()));
    assert_violates(cluster.commit(2, 3, RoleKind::Follower, 2), Invariant::StateMachineSafety);
    assert_violates(cluster.0.on_apply(2, &entry(2, 1, "z")), Invariant::StateMachineSafety);
    assert_violates(cluster.0.on_apply(1, &entry(3, 2, "b")), Invariant::AppliedIsCommitted);
    assert_violates(cluster.0.on_apply(1, &entry(2, 2, "a")), Invariant::AppliedIsCommitted);
}

#[test]
fn detects_leader_missing_a_committed_entry() {
    let mut cluster = Cluster::new();
    for member in [0, 1] {
        assert_eq!(cluster.write(member, 2, 1, &[entry(2, 2, "a")]), Ok(()));
    }
    assert_eq!(cluster.commit(0, 2, RoleKind::Leader, 2), Ok(()));
    assert_eq!(cluster.elect(1, 3), Ok(()));
    assert_violates(cluster.elect(2, 4), Invariant::LeaderCompleteness);
}

#[test]
fn detects_regressing_term_commit_or_vote() {
    let mut cluster = Cluster::new();
    let role = RoleKind::Follower;
    let back = |before, after| Turn { before, after };
    let commit = back(view(2, role, 3), view(2, role, 2));
    assert_violates(cluster.0.on_turn(0, &commit), Invariant::NoRegress);
    assert_violates(
        cluster.0.on_turn(0, &back(view(2, role, 1), view(1, role, 1))),
        Invariant::NoRegress,
    );
    let voted = |id| View { vote: Some(NodeId(id)), ..view(2, role, 1) };
    assert_violates(cluster.0.on_turn(0, &back(voted(1), voted(2))), Invariant::NoRegress);
    let ahead = View { applied: Index(2), ..view(2, role, 1) };
    assert_violates(cluster.0.on_turn(0, &back(ahead, ahead)), Invariant::AppliedIsCommitted);
    let believes = View { durable: Index(7), ..view(2, role, 1) };
    assert_violates(cluster.0.on_turn(0, &back(believes, believes)), Invariant::Durability);
}

#[test]
fn detects_request_applied_twice() {
    let mut cluster = Cluster::new();
    let id = RequestId { member: NodeId(1), boot: 1, n: 1 };
    let request = PutRequest { key: Bytes::from("k"), ..PutRequest::default() };
    let Ok(Request::Propose(command)) = propose(id, Action::Put(request)) else { panic!("a put") };
    let twice = [2, 3].map(|index| Entry { command: command.clone(), ..entry(index, 2, "") });
    for member in [0, 1] {
        assert_eq!(cluster.write(member, 2, 1, &twice), Ok(()));
    }
    assert_eq!(cluster.commit(0, 2, RoleKind::Leader, 3), Ok(()));
    assert_eq!(cluster.0.on_apply(0, &twice[0]), Ok(()));
    assert_violates(cluster.0.on_apply(0, &twice[1]), Invariant::AppliedOnce);
}

#[test]
fn detects_diverging_states_and_revisions() {
    let state =
        |hash, revision, compacted| State { hash, revision, compact_revision: compacted, kv: None };
    let mut cluster = Cluster::new();
    assert_eq!(cluster.0.on_state(0, Index(5), state(77, 3, 1)), Ok(()));
    assert_violates(cluster.0.on_state(1, Index(5), state(78, 3, 1)), Invariant::ReplicaEquality);
    assert_violates(cluster.0.on_state(1, Index(5), state(77, 3, 2)), Invariant::ReplicaEquality);
    assert_violates(
        cluster.0.on_state(0, Index(6), state(79, 2, 1)),
        Invariant::RevisionMonotonicity,
    );
    assert_eq!(cluster.0.on_load(0, Index(5), state(77, 3, 1)), Ok(()));
    assert_violates(cluster.0.on_load(0, Index(5), state(70, 3, 1)), Invariant::ReplicaEquality);
    assert_violates(
        cluster.0.on_load(0, Index(5), state(77, 2, 1)),
        Invariant::RevisionMonotonicity,
    );
}

#[test]
fn restart_recovers_durable_writes_and_may_recover_pending_ones() {
    let log_with = |entries: &[Entry]| {
        let hard = HardState { term: Term(2), vote: None };
        let all: Vec<Entry> = [bootstrap_entry()].iter().chain(entries).cloned().collect();
        LogModel::new(hard, LogId::default(), &all)
    };
    let prepared = || {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.write(0, 2, 0, &[entry(2, 2, "a")]), Ok(()));
        assert_eq!(cluster.request_write(0, 2, 0, &[entry(3, 2, "b")]), Ok(()));
        cluster
    };
    let (a, b) = (entry(2, 2, "a"), entry(3, 2, "b"));
    assert_eq!(prepared().0.on_start(0, log_with(std::slice::from_ref(&a)), None), Ok(()));
    assert_eq!(prepared().0.on_start(0, log_with(&[a.clone(), b]), None), Ok(()));
    assert_violates(prepared().0.on_start(0, log_with(&[]), None), Invariant::Durability);
    let torn = log_with(&[a, entry(3, 2, "half of b")]);
    assert_violates(prepared().0.on_start(0, torn, None), Invariant::Durability);
}

#[test]
fn a_member_that_has_lost_entries_must_not_forget_that() {
    let log = |term, entries: &[Entry]| {
        let hard = HardState { term: Term(term), vote: None };
        let all: Vec<Entry> = [bootstrap_entry()].iter().chain(entries).cloned().collect();
        LogModel::new(hard, LogId::default(), &all)
    };
    let last = LogId { index: Index(3), term: Term(2) };
    let (a, b) = (entry(2, 2, "a"), entry(3, 2, "b"));
    let repaired = || {
        let mut cluster = Cluster::new();
        assert_eq!(cluster.write(0, 2, 0, &[a.clone(), b.clone()]), Ok(()));
        assert_eq!(cluster.0.on_wal_repaired(0, log(3, &[]), Some(last)), Ok(()));
        cluster
    };
    assert_eq!(repaired().0.on_start(0, log(3, &[]), Some(last)), Ok(()));
    assert_violates(repaired().0.on_start(0, log(3, &[]), None), Invariant::Durability);
    assert_violates(repaired().0.check_disk(0, &log(3, &[]), None, false), Invariant::Durability);
    assert_violates(repaired().0.on_wal_repaired(0, log(3, &[]), None), Invariant::Durability);
    assert_eq!(repaired().0.on_wal_repaired(0, log(4, &[]), Some(last)), Ok(()), "corrupted again");
    let mut cluster = repaired();
    assert_eq!(cluster.write(0, 3, 0, &[a.clone(), b.clone()]), Ok(()), "it has caught up");
    assert_eq!(cluster.0.on_start(0, log(3, &[a.clone(), b.clone()]), None), Ok(()));
}

#[test]
fn detects_votes_and_acks_sent_before_persisting() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.request_write(1, 2, 1, &[entry(2, 2, "a")]), Ok(()));
    let envelope = |message| Envelope { from: NodeId(2), to: NodeId(1), term: Term(2), message };
    let vote = envelope(Message::RequestVoteResponse { vote_granted: true });
    let accepted = envelope(Message::AppendAccepted { match_index: Index(2) });
    assert_violates(cluster.0.on_send(1, &vote), Invariant::Durability);
    let hard = HardState { term: Term(2), vote: Some(NodeId(1)) };
    let kept = LogModel::new(hard, LogId::default(), &[bootstrap_entry(), entry(2, 2, "a")]);
    let mut repaired = Cluster::new();
    assert_eq!(repaired.request_write(1, 2, 1, &[entry(2, 2, "a")]), Ok(()));
    assert_eq!(repaired.0.on_wal_repaired(1, kept, None), Ok(()), "it was written, and not synced");
    assert_eq!(repaired.0.on_send(1, &vote), Ok(()), "the repair made it durable");
    assert_violates(cluster.0.on_send(1, &accepted), Invariant::Durability);
    assert_violates(cluster.0.on_receipt(1, 1, false), Invariant::Durability);
    assert_eq!(cluster.0.on_receipt(1, 1, true), Ok(()));
    assert_eq!(cluster.0.on_send(1, &vote), Ok(()));
    assert_eq!(cluster.0.on_send(1, &accepted), Ok(()));
    let other = Envelope { to: NodeId(3), ..vote };
    assert_violates(cluster.0.on_send(1, &other), Invariant::Durability);
}

/// Builds a configuration change entry.
fn change(index: u64, term: u64, voters: &[u64], outgoing: &[u64]) -> Entry {
    let ids = |ids: &[u64]| ids.iter().copied().map(NodeId).collect();
    let next = Configuration { voters: ids(voters), outgoing: ids(outgoing) };
    let action = Some(Action::Voters(Changed::from(&next)));
    let command = Command { action, ..Command::default() }.encode_to_vec().into();
    Entry { index: Index(index), term: Term(term), command }
}

#[test]
fn successive_voters_share_a_quorum() {
    for (voters, outgoing, is_safe) in [
        (&[1, 2][..], &[1, 2, 3][..], true),
        (&[1, 2], &[], true), // One fewer: {1, 2} intersects any two of three.
        (&[1], &[], false),   // Two fewer.
        (&[1], &[1, 2, 3], true),
    ] {
        let mut cluster = Cluster::new();
        let entries = [entry(2, 2, "first"), change(3, 2, voters, outgoing)];
        cluster.elect(0, 2).unwrap();
        for member in 0..3 {
            cluster.write(member, 2, 1, &entries).unwrap();
        }
        let committed = cluster.commit(0, 2, RoleKind::Leader, 3);
        match is_safe {
            true => committed.unwrap(),
            false => assert_violates(committed, Invariant::Membership),
        }
    }
}

#[test]
fn commit_quorum_uses_the_configuration_at_commit_time() {
    for (last, is_good) in [(2, true), (3, false)] {
        let mut cluster = Cluster::new();
        cluster.elect(0, 2).unwrap();
        for member in [0, 1] {
            cluster.write(member, 2, 1, &[entry(2, 2, "a")]).unwrap();
        }
        cluster.request_write(0, 2, 1, &[change(3, 2, &[3], &[1, 2, 3])]).unwrap();
        let (leader, index) = (RoleKind::Leader, Index(last));
        let before = View { last: LogId { index, term: Term(2) }, ..view(2, leader, 1) };
        let checked = cluster.0.on_turn(0, &Turn { before, after: view(2, leader, 2) });
        if is_good { checked.unwrap() } else { assert_violates(checked, Invariant::Durability) }
    }
}

#[test]
fn member_without_entries_cannot_become_voter() {
    let mut cluster = Cluster::new();
    cluster.elect(0, 2).unwrap();
    let entries = [entry(2, 2, "first"), change(3, 2, &[1, 2, 3, 4], &[1, 2, 3])];
    assert_violates(cluster.write(0, 2, 1, &entries), Invariant::Membership);
}

#[test]
fn leader_may_promote_member_that_lost_its_data_in_this_term() {
    for (followed, is_good) in [(2, true), (1, false)] {
        let mut cluster = Cluster::new();
        cluster.elect(0, 2).unwrap();
        cluster.write(3, followed, 0, &[bootstrap_entry()]).unwrap();
        cluster.0.on_loss(3, LogModel::default());
        let entries = [entry(2, 2, "first"), change(3, 2, &[1, 2, 3, 4], &[1, 2, 3])];
        let checked = cluster.write(0, 2, 1, &entries);
        if is_good { checked.unwrap() } else { assert_violates(checked, Invariant::Membership) }
    }
}

/// Until its removal is known to be committed, it may have the only copy of that entry.
#[test]
fn removed_member_cannot_lead_after_its_removal_commits() {
    let removed = || {
        let mut cluster = Cluster::new();
        let entries = [entry(2, 2, "first"), change(3, 2, &[2, 3], &[])];
        for member in [0, 1] {
            cluster.write(member, 2, 0, &entries).unwrap();
        }
        cluster.write(0, 3, 1, &[]).unwrap();
        for voter in [1, 2] {
            cluster.write(voter, 3, 1, &[]).unwrap();
        }
        cluster
    };
    assert_eq!(removed().lead_with_commit(0, 3, 2), Ok(()));
    assert_violates(removed().lead_with_commit(0, 3, 3), Invariant::Membership);
}
