//! Bootstraps a cluster whose initial members start late and lose messages, while those that have
//! joined begin to serve.
//!
//! No data directory is lost or copied, so no member may be rejected, and all must eventually join.

use quorate_core::link::TimeoutScale;
use quorate_core::random::Random;
use quorate_core::startup::{Bootstrap, Incarnation, Input, JoinReply, Known, Newcomer, Output};
use quorate_core::startup::{RejectReason, Roster, Status, Verdict};
use quorate_core::types::{NodeId, Ticks};

use crate::faults::one_in;

struct Member {
    roster: Roster,
    newcomer: Newcomer,
    is_up: bool,
    /// Whether it has participated: it has Raft state, and the store records that it was ready.
    has_served: bool,
}

struct Cluster {
    members: Vec<Member>,
    /// Pending join requests, as sender and recipient.
    requests: Vec<(usize, usize)>,
}

/// Runs one seed. Returns how many members joined after the others had begun to serve.
pub fn world(seed: u64) -> usize {
    let mut random = Random::new(seed);
    let count = 3 + random.below(3) as usize;
    let bootstrap = if seed.is_multiple_of(3) { Bootstrap::AllMembers } else { Bootstrap::Quorum };
    narrate!("{count} initial members, all down; a bootstrap needs: {bootstrap:?}");
    let mut cluster = Cluster::new(count, bootstrap);
    for _ in 0..random.below(200) {
        let [one, other] = [(); 2].map(|()| random.below(count as u64) as usize);
        let joined = cluster.members.iter().filter(|it| it.roster.has_joined()).count();
        let (member, has_quorum) = (&mut cluster.members[one], joined > count / 2);
        match random.below(8) {
            _ if !member.is_up => member.is_up = one_in(&mut random, 4),
            0..4 if !cluster.requests.is_empty() => {
                let request = random.below(cluster.requests.len() as u64) as usize;
                let request = cluster.requests.swap_remove(request);
                cluster.respond(request, one_in(&mut random, 4));
            }
            _ if !member.roster.has_joined() => {
                cluster.step(one, Input::Tick(Ticks(random.below(40))));
            }
            4..7 => member.has_served |= has_quorum,
            _ if one != other && cluster.members[other].is_up => {
                expect_eq!(
                    cluster.handshake(one, other).err(),
                    None,
                    "the error of the handshake from {one} to {other}"
                );
            }
            _ => {}
        }
    }
    let has_served = cluster.members.iter().any(|it| it.has_served);
    let late = cluster.members.iter().filter(|it| has_served && !it.roster.has_joined()).count();
    cluster.settle();
    late
}

impl Cluster {
    fn new(count: usize, bootstrap: Bootstrap) -> Self {
        let member = |own: u64| Member {
            roster: Roster::new(Incarnation(own + 1)),
            newcomer: Newcomer::new(
                (0..count as u64).filter(|it| *it != own).map(NodeId),
                bootstrap,
                TimeoutScale::default(),
            ),
            is_up: false,
            has_served: false,
        };
        Self { members: (0..count as u64).map(member).collect(), requests: Vec::new() }
    }

    fn step(&mut self, index: usize, input: Input) {
        let mut out = Vec::new();
        narrate!("n{index}: {input:?}");
        self.members[index].newcomer.step(input, &mut out);
        for output in out {
            narrate!("  -> {output:?}");
            match output {
                Output::Ask(NodeId(other)) => self.requests.push((index, other as usize)),
                Output::Decided(Verdict::Join) => self.members[index].roster.join(),
                Output::Decided(Verdict::Refuse(reason)) => {
                    panic!("{index} is refused: {reason:?}")
                }
            }
        }
    }

    fn respond(&mut self, (from, to): (usize, usize), is_lost: bool) {
        let (id, Member { roster, is_up, .. }) = (NodeId(to as u64), &self.members[to]);
        let (has_joined, is_up) = (roster.has_joined(), *is_up);
        if !is_up {
            self.step(from, Input::Unreached(id));
        } else if !is_lost {
            let reply = JoinReply::new(self.handshake(from, to), has_joined);
            self.step(from, Input::Answered(id, reply));
        }
    }

    /// Sends a handshake from `one` to `other`.
    fn handshake(&mut self, one: usize, other: usize) -> Result<Known, RejectReason> {
        narrate!(
            "n{one} sends a handshake to n{other} (has served: {} and {})",
            self.members[one].has_served,
            self.members[other].has_served
        );
        let introduction = self.members[one].roster.introduce(NodeId(one as u64));
        let promised = self.members[other].has_served;
        let published = promised && self.members[one].has_served;
        self.members[other]
            .roster
            .meet(&introduction, Status { promised, published, ..Status::default() })
    }

    /// Runs for three seconds without faults, and asserts that all members have joined.
    fn settle(&mut self) {
        narrate!("all members are up, and no message is lost");
        self.members.iter_mut().for_each(|member| member.is_up = true);
        for _ in 0..15 {
            (0..self.members.len()).for_each(|index| self.step(index, Input::Tick(Ticks(20))));
            std::mem::take(&mut self.requests).into_iter().for_each(|it| self.respond(it, false));
        }
        for Member { roster, newcomer, .. } in &self.members {
            assert!(roster.has_joined(), "a member never joined: {newcomer:?}");
        }
    }
}
