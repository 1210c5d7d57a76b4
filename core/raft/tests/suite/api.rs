//! Opaque commands, membership changes and status, with the crate's own entry type.

use bytes::Bytes;
use quorate_raft::*;

const IDS: [NodeId; 4] = [NodeId(0), NodeId(1), NodeId(2), NodeId(3)];
const OLD: [NodeId; 3] = [IDS[0], IDS[1], IDS[2]];
const NEW: [NodeId; 3] = [IDS[1], IDS[2], IDS[3]];

/// Four nodes, of which the first three are voters.
struct Cluster {
    nodes: [Raft; 4],
    applied: [Vec<Payload>; 4],
    /// Whether the state machines are stuck in an entry.
    is_busy: bool,
}

impl Cluster {
    fn new() -> Self {
        let start = |id| {
            Raft::new(Config::new(id, id.0), InitialState::new(Membership::new(OLD)))
                .expect("the settings are valid")
        };
        Self { nodes: IDS.map(start), applied: Default::default(), is_busy: false }
    }

    /// Returns a cluster that node 0 leads.
    fn with_leader() -> Self {
        let mut cluster = Self::new();
        cluster.tick(cluster.nodes[0].node().randomized_election_timeout().0);
        cluster.settle();
        cluster
    }

    /// Advances the clock of node 0.
    fn tick(&mut self, ticks: u64) {
        (0..ticks).for_each(|_| self.nodes[0].tick(Ticks(1)));
    }

    /// Performs outputs until no node has any.
    fn settle(&mut self) {
        while let Some((n, outputs)) =
            self.nodes.iter_mut().map(Raft::flush).enumerate().find(|(_, it)| !it.is_empty())
        {
            outputs.into_iter().for_each(|output| self.perform(n, output));
        }
    }

    fn perform(&mut self, n: usize, output: Output) {
        match output {
            Output::Persist(write) => self.nodes[n].persisted(write.number),
            Output::Send(envelope) => self.nodes[envelope.to.0 as usize].step(envelope),
            Output::Apply(_) if self.is_busy => {}
            Output::Apply(entries) => {
                for entry in entries {
                    self.applied[n].push(entry.payload);
                    self.nodes[n].applied(entry.id.index);
                }
            }
            other => panic!("unexpected {other:?}"),
        }
    }
}

#[test]
fn no_command_becomes_a_membership_change_or_a_noop() {
    // Every two-byte prefix, including the tags with which Quorate's server encodes voters.
    let prefixed = (0..=u16::MAX).map(|tag| [&tag.to_be_bytes()[..], b"\x03\x0a\x01\x09"].concat());
    let commands: Vec<Bytes> = prefixed.chain([Vec::new()]).map(Bytes::from).collect();
    let mut cluster = Cluster::with_leader();
    for command in &commands {
        cluster.nodes[0].propose(command.clone()).unwrap();
    }
    cluster.settle();
    let expected: Vec<_> = commands.into_iter().map(Payload::Command).collect();
    for n in 0..OLD.len() {
        assert_eq!(cluster.nodes[n].node().membership(), &Membership::new(OLD));
        assert!(cluster.applied[n][1..] == expected, "node {n} applied different commands");
    }
}

#[test]
fn the_leader_is_replaced_through_joint_consensus() {
    let mut cluster = Cluster::with_leader();
    let new = || Membership::new(NEW);
    let leader = &mut cluster.nodes[0];
    for invalid in [new(), Membership::joint(NEW, OLD), Membership::joint(OLD, [])] {
        assert_eq!(leader.propose_membership(invalid), Err(ProposeError::InvalidChange));
    }
    leader.propose_membership(Membership::joint(OLD, NEW)).unwrap();
    assert_eq!(leader.propose_membership(new()), Err(ProposeError::ChangePending));
    cluster.settle();

    let leader = &mut cluster.nodes[0];
    for invalid in [Membership::new(IDS), Membership::joint(IDS, NEW)] {
        assert_eq!(leader.propose_membership(invalid), Err(ProposeError::InvalidChange));
    }
    assert_eq!(leader.propose_membership(new()), Err(ProposeError::RemovesLeader));
    leader.transfer_leadership(IDS[3]);
    assert_eq!(leader.propose(Bytes::new()), Err(ProposeError::Transferring));
    cluster.settle();

    assert_eq!(cluster.nodes[0].propose(Bytes::new()), Err(ProposeError::NotLeader(Some(IDS[3]))));
    cluster.nodes[3].propose_membership(new()).unwrap();
    cluster.settle();
    for applied in &cluster.applied[1..] {
        assert_eq!(applied.last(), Some(&Payload::Membership(new())));
    }
}

#[test]
fn the_status_follows_an_election() {
    let mut cluster = Cluster::new();
    let timeout = cluster.nodes[0].node().randomized_election_timeout().0;
    cluster.tick(timeout - 1);
    let node = cluster.nodes[0].node();
    assert_eq!((node.role(), node.election_elapsed()), (RoleKind::Follower, Ticks(timeout - 1)));

    cluster.tick(1);
    let node = cluster.nodes[0].node();
    assert_eq!((node.role(), node.voted_for()), (RoleKind::PreCandidate, None));
    assert!(node.votes_received().eq([IDS[0]]));

    cluster.settle();
    let node = cluster.nodes[0].node();
    assert_eq!((node.role(), node.voted_for()), (RoleKind::Leader, Some(IDS[0])));
    assert!(node.log().ids().eq([LogId { index: Index(1), term: Term(1) }]));
    let followers = node.followers().map(|(id, it)| (id.0, it.match_index().0, it.next_index().0));
    assert!(followers.eq([(1, 1, 2), (2, 1, 2)]));
}

#[test]
fn the_tail_is_the_longest_suffix_within_a_size() {
    let base = LogId { index: Index(5), term: Term(1) };
    let mut log = Log::new(base, Vec::new(), base, Membership::default());
    for _ in 0..10 {
        log.append(Term(1), |id| Entry::new(id, Bytes::from_static(&[0; 10])));
    }
    for (last, bytes, after) in
        [(15, 100, 5), (15, 99, 6), (15, 35, 12), (15, 30, 12), (10, 15, 9), (10, 50, 5)]
    {
        assert_eq!(log.tail(Index(last), bytes), Index(after), "{bytes} bytes through {last}");
    }
}

#[test]
fn a_slow_entry_moves_leadership_only_when_it_stops_making_progress() {
    let mut cluster = Cluster::with_leader();
    cluster.is_busy = true;
    cluster.nodes[0].propose("large".into()).unwrap();
    for makes_progress in [true, false] {
        for _second in 0..if makes_progress { 60 } else { 7 } {
            if makes_progress {
                cluster.nodes[0].apply_progressed();
            }
            for _ in 0..Ticks::from_millis(1000).0 {
                cluster.tick(1);
                cluster.settle();
            }
        }
        assert_eq!(cluster.nodes[0].node().is_leader(), makes_progress);
    }
}
