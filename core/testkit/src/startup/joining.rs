//! The reference model of a new directory that asks its peers whether it may join.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::random::Random;
use quorate_core::startup::{Input, JoinReply, RejectReason, Verdict};
use quorate_core::types::{NodeId, Ticks};

use super::OWN;
use super::history::{MAX_ID, draw_ids};
use super::scenario::mostly;
use crate::faults::one_in;
use crate::store::harness::pick;

const RETRY_TICKS: u64 = 20;
const TIMEOUT_TICKS: u64 = 200;

pub(crate) struct Joining {
    peers: BTreeMap<NodeId, Peer>,
    /// Whether it was added to a running cluster, and so is not yet a voter.
    was_added: bool,
    /// Whether it needs every initial member for a bootstrap.
    needs_all: bool,
    now: u64,
}

#[derive(Clone, Copy, Default)]
struct Peer {
    reply: Option<JoinReply>,
    /// Whether a request has completed, failed or timed out.
    was_tried: bool,
    is_pending: bool,
    /// When the pending request times out, or the next one is due.
    deadline: u64,
}

impl Joining {
    pub(crate) fn new(peers: &BTreeSet<NodeId>, was_added: bool, needs_all: bool) -> Self {
        let peers = peers.iter().map(|id| (*id, Peer::default())).collect();
        Self { peers, was_added, needs_all, now: 0 }
    }

    pub(crate) fn draw_input(&self, random: &mut Random) -> Input {
        let peer = NodeId(2 + random.below(MAX_ID - 1));
        let certain = [RejectReason::Replaced, RejectReason::Copy, RejectReason::Removed];
        let refused = JoinReply::Refused(mostly(random, RejectReason::Seen, 4, &certain));
        let accepted =
            JoinReply::Remembered { founder: !one_in(random, 4), joined: one_in(random, 2) };
        match random.below(10) {
            0 if self.was_added => {
                Input::Voters(&(&draw_ids(random, 2) - &[OWN].into()) | &[peer].into())
            }
            0..4 => Input::Tick(Ticks(*pick(random, &[1, 1, 19, 20, 30, 49, 99]))),
            4 => Input::Unreached(peer),
            _ => Input::Answered(
                peer,
                mostly(random, accepted, 3, &[refused, JoinReply::CannotTell]),
            ),
        }
    }

    /// Returns the peers to send a request to.
    pub(crate) fn step(&mut self, input: &Input) -> Vec<NodeId> {
        match input {
            Input::Tick(ticks) => return self.tick(*ticks),
            Input::Answered(id, reply) => self.complete(*id, Some(*reply)),
            Input::Unreached(id) => self.complete(*id, None),
            Input::Voters(voters) => {
                let peer = |id: &NodeId| (*id, self.peers.get(id).copied().unwrap_or_default());
                self.peers = voters.iter().map(peer).collect();
            }
        }
        Vec::new()
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        let voters = self.peers.len() + usize::from(!self.was_added);
        let is_majority = |count: usize| 2 * count > voters;
        let (mut replies, mut running, mut initial, mut refusing) = (0, 0, 0, 0);
        for reply in self.peers.values().filter_map(|peer| peer.reply) {
            replies += 1;
            match reply {
                JoinReply::Remembered { founder, joined } => {
                    initial += usize::from(founder);
                    running += usize::from(joined);
                }
                JoinReply::Refused(RejectReason::Seen) => refusing += 1,
                JoinReply::Refused(reason) => return Some(Verdict::Refuse(reason)),
                JoinReply::CannotTell => {}
            }
        }
        // It counts itself only if nothing suggests that the cluster already exists.
        let bootstraps =
            !self.was_added && initial == replies && self.peers.values().all(|it| it.was_tried);
        let lacks_member = self.needs_all && running == 0 && initial < self.peers.len();
        if is_majority(running) || (bootstraps && !lacks_member && is_majority(initial + 1)) {
            return Some(Verdict::Join);
        }
        let is_hopeless = refusing > 0 && !is_majority(self.peers.len() - refusing);
        is_hopeless.then_some(Verdict::Refuse(RejectReason::Replaced))
    }

    fn tick(&mut self, ticks: Ticks) -> Vec<NodeId> {
        self.now += ticks.0;
        let mut recipients = Vec::new();
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.deadline <= self.now) {
            peer.was_tried |= peer.is_pending;
            peer.is_pending = !peer.is_pending;
            peer.deadline = self.now + if peer.is_pending { TIMEOUT_TICKS } else { RETRY_TICKS };
            recipients.extend(peer.is_pending.then_some(*id));
        }
        recipients
    }

    fn complete(&mut self, id: NodeId, reply: Option<JoinReply>) {
        if let Some(peer) = self.peers.get_mut(&id) {
            let (reply, deadline) = (reply.or(peer.reply), self.now + RETRY_TICKS);
            *peer = Peer { reply, was_tried: true, is_pending: false, deadline };
        }
    }
}
