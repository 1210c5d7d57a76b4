//! The join protocol: a new data directory registers with its peers before it participates in any
//! quorum. See `mod.rs` for why the required counts are sufficient.
//!
//! ```text
//!   response to a join request                meaning
//!   recorded, by a peer with no Raft state    the peer is bootstrapping too
//!   recorded, by a peer that has joined       the cluster already exists
//!   rejected                                  this member had another directory
//!   unsupported                               the peer serves no join requests, like etcd
//! ```
//! Requests repeat until there is a verdict. A bootstrap needs [all](Bootstrap::AllMembers) initial
//! members. If a quorum is enough, a member still waits until every peer has responded or proved
//! unreachable, because one that has already participated may simply be slower.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Known, RejectReason};
use crate::link::TimeoutScale;
use crate::quorum::majority;
use crate::types::{NodeId, Ticks};

/// The delay between a response and the next request to the same peer.
const RETRY_INTERVAL: Ticks = Ticks(20);
/// The timeout for a join request. It allows for the three round trips of a request over TLS, each of
/// half an election timeout.
const TIMEOUT: Ticks = Ticks(200);

/// Which of the initial members must take part in a bootstrap.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Bootstrap {
    /// All of them. A member that is down may have the data that the others have lost.
    AllMembers,
    /// A quorum, because this member starts with data, or the operator has chosen that.
    Quorum,
}

/// The join state of a member that may not vote yet.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Newcomer {
    peers: BTreeMap<NodeId, Peer>,
    /// The number of joined peers that must record this directory.
    quorum: usize,
    /// `None` unless this is an initial member, which may bootstrap the cluster.
    bootstrap: Option<Bootstrap>,
    timeout: Ticks,
    verdict: Option<Verdict>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
struct Peer {
    /// The latest reply. It stays valid while the peer is unreachable.
    reply: Option<JoinReply>,
    /// Whether a request to it has completed or failed since startup.
    tried: bool,
    next: Next,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
enum Next {
    /// Send a request after this delay.
    Ask(Ticks),
    /// A request is in flight, and times out after this long.
    AwaitReply(Ticks),
}

const NEW_PEER: Peer = Peer { reply: None, tried: false, next: Next::Ask(Ticks(0)) };

/// An input to a `Newcomer`.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Input {
    /// Time passes.
    Tick(Ticks),
    /// A peer responded to a join request.
    Answered(NodeId, JoinReply),
    /// A join request did not reach this peer.
    Unreached(NodeId),
    /// These are the voters of the running cluster that this member was added to.
    Voters(BTreeSet<NodeId>),
}

/// The response to a join request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum JoinReply {
    /// The peer has recorded this directory.
    Remembered {
        /// Whether the peer had not yet voted or acknowledged entries when it first recorded it.
        founder: bool,
        /// Whether the peer itself has joined.
        joined: bool,
    },
    /// The peer rejects this directory.
    Refused(RejectReason),
    /// The peer does not serve join requests, for example because it still runs etcd.
    CannotTell,
}

/// An action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Output {
    /// Send a join request to this peer.
    Ask(NodeId),
    /// The verdict. This is the last output.
    Decided(Verdict),
}

/// The decision about a newcomer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Verdict {
    /// The member joins. Persist that before it votes or acknowledges entries.
    Join,
    /// The member is rejected, because it has participated with other data.
    Refuse(RejectReason),
}

impl JoinReply {
    /// Builds a reply from the result of [`Roster::meet`](super::Roster::meet), and whether the
    /// responding member has `joined`.
    #[must_use]
    pub fn new(result: Result<Known, RejectReason>, joined: bool) -> Self {
        match result {
            Ok(known) => Self::Remembered { founder: known.founder, joined },
            Err(reason) => Self::Refused(reason),
        }
    }
}

impl Newcomer {
    /// Creates the state of an initial member. The first tick sends the requests. Without peers,
    /// the verdict is immediate.
    #[must_use]
    pub fn new(
        peers: impl IntoIterator<Item = NodeId>,
        bootstrap: Bootstrap,
        scale: TimeoutScale,
    ) -> Self {
        let peers: BTreeMap<_, _> = peers.into_iter().map(|id| (id, NEW_PEER)).collect();
        let quorum = majority(peers.len() + 1);
        let mut newcomer = Self {
            peers,
            quorum,
            bootstrap: Some(bootstrap),
            timeout: scale.ticks(TIMEOUT),
            verdict: None,
        };
        newcomer.verdict = newcomer.decide();
        newcomer
    }

    /// Creates the state of a member that was added to a running cluster. It waits for
    /// [`Input::Voters`].
    #[must_use]
    pub fn added(scale: TimeoutScale) -> Self {
        Self {
            peers: BTreeMap::new(),
            quorum: 1,
            bootstrap: None,
            timeout: scale.ticks(TIMEOUT),
            verdict: None,
        }
    }

    /// Returns the verdict, if one has been reached.
    #[must_use]
    pub fn verdict(&self) -> Option<Verdict> {
        self.verdict
    }

    /// Consumes one input; appends to `out` what the caller must do.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        if self.verdict.is_some() {
            return;
        }
        match input {
            Input::Tick(ticks) => self.tick(ticks, out),
            Input::Answered(from, reply) => self.on_reply(from, Some(reply)),
            Input::Unreached(from) => self.on_reply(from, None),
            Input::Voters(voters) => self.set_voters(&voters),
        }
        self.verdict = self.decide();
        out.extend(self.verdict.map(Output::Decided));
    }

    /// Returns the number of joined peers that must record this directory.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.quorum
    }

    /// Returns each peer with its latest reply.
    pub fn answers(&self) -> impl Iterator<Item = (NodeId, Option<JoinReply>)> + '_ {
        self.peers.iter().map(|(id, peer)| (*id, peer.reply))
    }

    /// Returns the initial members without which the cluster cannot be bootstrapped, and that have
    /// not responded. There are none once a peer has joined, because the cluster then exists.
    #[must_use]
    pub fn missing_members(&self) -> Vec<NodeId> {
        let has_joined = |reply| matches!(reply, Some(JoinReply::Remembered { joined: true, .. }));
        if self.bootstrap != Some(Bootstrap::AllMembers)
            || self.answers().any(|(_, reply)| has_joined(reply))
        {
            return Vec::new();
        }
        self.answers().filter(|(_, reply)| reply.is_none()).map(|(id, _)| id).collect()
    }

    /// Returns the peers whose replies show that the cluster already exists.
    pub fn opponents(&self) -> impl Iterator<Item = NodeId> + '_ {
        let opposes = |reply| match reply {
            Some(JoinReply::Refused(_) | JoinReply::Remembered { founder: false, .. }) => true,
            Some(JoinReply::Remembered { founder: true, .. } | JoinReply::CannotTell) | None => {
                false
            }
        };
        self.answers().filter(move |(_, reply)| opposes(*reply)).map(|(id, _)| id)
    }

    fn tick(&mut self, ticks: Ticks, out: &mut Vec<Output>) {
        for (id, peer) in &mut self.peers {
            let (Next::Ask(left) | Next::AwaitReply(left)) = peer.next;
            let left = Ticks(left.0.saturating_sub(ticks.0));
            peer.next = match peer.next {
                Next::Ask(_) if left == Ticks(0) => {
                    out.push(Output::Ask(*id));
                    Next::AwaitReply(self.timeout)
                }
                Next::Ask(_) => Next::Ask(left),
                Next::AwaitReply(_) if left == Ticks(0) => {
                    peer.tried = true;
                    Next::Ask(RETRY_INTERVAL)
                }
                Next::AwaitReply(_) => Next::AwaitReply(left),
            };
        }
    }

    /// Updates the voters, which can change while this member is joining.
    fn set_voters(&mut self, voters: &BTreeSet<NodeId>) {
        self.peers.retain(|id, _| voters.contains(id));
        for voter in voters {
            self.peers.entry(*voter).or_insert(NEW_PEER);
        }
        self.quorum = majority(voters.len());
    }

    fn on_reply(&mut self, from: NodeId, reply: Option<JoinReply>) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        *peer = Peer { reply: reply.or(peer.reply), tried: true, next: Next::Ask(RETRY_INTERVAL) };
    }

    fn decide(&self) -> Option<Verdict> {
        let (peers, quorum) = (self.peers.len(), self.quorum);
        let count = |is: fn(JoinReply) -> bool| {
            self.peers.values().filter(|peer| peer.reply.is_some_and(is)).count()
        };
        if let Some(reason) = self.rejections().find(|reason| reason.is_certain()) {
            return Some(Verdict::Refuse(reason));
        }
        if count(|reply| matches!(reply, JoinReply::Remembered { joined: true, .. })) >= quorum {
            return Some(Verdict::Join);
        }
        if self.opponents().next().is_some() || self.bootstrap.is_none() {
            // The cluster exists, so only a quorum without this member can admit it.
            let rejections = self.rejections().count();
            let hopeless = rejections > 0 && peers - rejections < quorum;
            return hopeless.then_some(Verdict::Refuse(RejectReason::Replaced));
        }
        let bootstrapping =
            count(|reply| matches!(reply, JoinReply::Remembered { founder: true, .. }));
        let tried_all = self.peers.values().all(|peer| peer.tried);
        let all_support_join = count(|reply| reply == JoinReply::CannotTell) == 0;
        let has_enough = bootstrapping + 1 >= quorum && self.missing_members().is_empty();
        (has_enough && tried_all && all_support_join).then_some(Verdict::Join)
    }

    fn rejections(&self) -> impl Iterator<Item = RejectReason> + '_ {
        self.peers.values().filter_map(|peer| match peer.reply {
            Some(JoinReply::Refused(reason)) => Some(reason),
            Some(JoinReply::Remembered { .. } | JoinReply::CannotTell) | None => None,
        })
    }
}
