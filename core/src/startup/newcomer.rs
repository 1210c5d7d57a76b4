//! The join protocol: a new data directory registers with its peers before it participates in any
//! quorum. See `mod.rs` for why the required counts are sufficient.
//!
//! ```text
//!   response to a join request                meaning
//!   recorded, by a peer with no Raft state    the peer is bootstrapping too
//!   recorded, by a peer that has joined       the cluster already exists
//!   rejected                                  this member had another directory
//!   unsupported                               the peer's release predates join requests
//! ```
//! Requests repeat until there is a verdict. Before bootstrapping, a member waits until every peer
//! has responded or proved unreachable, because one that has already participated may simply be
//! slower.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Known, Refusal};
use crate::quorum::majority;
use crate::types::{NodeId, Ticks};

/// The delay between a response and the next request to the same peer.
const PAUSE: Ticks = Ticks(20);
/// The timeout for a join request.
const TIMEOUT: Ticks = Ticks(100);

/// The join state of a member that may not vote yet.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Newcomer {
    others: BTreeMap<NodeId, Other>,
    /// The number of joined peers that must record this directory.
    quorum: usize,
    /// Whether this is an initial member, which may bootstrap the cluster.
    may_found: bool,
    verdict: Option<Verdict>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
struct Other {
    /// The latest reply. It stays valid while the peer is unreachable.
    answer: Option<JoinReply>,
    /// Whether a request to it has completed or failed since startup.
    tried: bool,
    next: Next,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
enum Next {
    /// Send a request after this delay.
    Ask(Ticks),
    /// A request is in flight, and times out after this long.
    JoinReply(Ticks),
}

const NOT_ASKED: Other = Other { answer: None, tried: false, next: Next::Ask(Ticks(0)) };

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
    Refused(Refusal),
    /// The peer's release does not support join requests.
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
    Refuse(Refusal),
}

impl JoinReply {
    /// Builds a reply from the result of [`Roster::meet`](super::Roster::meet), and whether the
    /// responding member has `joined`.
    #[must_use]
    pub fn new(met: Result<Known, Refusal>, joined: bool) -> Self {
        match met {
            Ok(known) => Self::Remembered { founder: known.founder, joined },
            Err(refusal) => Self::Refused(refusal),
        }
    }
}

impl Newcomer {
    /// Creates the state of an initial member. The first tick sends the requests. Without peers,
    /// the verdict is immediate.
    #[must_use]
    pub fn new(others: impl IntoIterator<Item = NodeId>) -> Self {
        let others: BTreeMap<_, _> = others.into_iter().map(|id| (id, NOT_ASKED)).collect();
        let quorum = majority(others.len() + 1);
        let mut newcomer = Self { others, quorum, may_found: true, verdict: None };
        newcomer.verdict = newcomer.decide();
        newcomer
    }

    /// Creates the state of a member that was added to a running cluster. It waits for
    /// [`Input::Voters`].
    #[must_use]
    pub fn added() -> Self {
        Self { others: BTreeMap::new(), quorum: 1, may_found: false, verdict: None }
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
            Input::Tick(ticks) => self.pass(ticks, out),
            Input::Answered(from, answer) => self.settle(from, Some(answer)),
            Input::Unreached(from) => self.settle(from, None),
            Input::Voters(voters) => self.renew(&voters),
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
        self.others.iter().map(|(id, other)| (*id, other.answer))
    }

    /// Returns the peers whose replies show that the cluster already exists.
    pub fn opponents(&self) -> impl Iterator<Item = NodeId> + '_ {
        let opposes = |answer| match answer {
            Some(JoinReply::Refused(_) | JoinReply::Remembered { founder: false, .. }) => true,
            Some(JoinReply::Remembered { founder: true, .. } | JoinReply::CannotTell) | None => {
                false
            }
        };
        self.answers().filter(move |(_, answer)| opposes(*answer)).map(|(id, _)| id)
    }

    fn pass(&mut self, ticks: Ticks, out: &mut Vec<Output>) {
        for (id, other) in &mut self.others {
            let (Next::Ask(left) | Next::JoinReply(left)) = other.next;
            let left = Ticks(left.0.saturating_sub(ticks.0));
            other.next = match other.next {
                Next::Ask(_) if left == Ticks(0) => {
                    out.push(Output::Ask(*id));
                    Next::JoinReply(TIMEOUT)
                }
                Next::Ask(_) => Next::Ask(left),
                Next::JoinReply(_) if left == Ticks(0) => {
                    other.tried = true;
                    Next::Ask(PAUSE)
                }
                Next::JoinReply(_) => Next::JoinReply(left),
            };
        }
    }

    /// Updates the voters, which can change while this member is joining.
    fn renew(&mut self, voters: &BTreeSet<NodeId>) {
        self.others.retain(|id, _| voters.contains(id));
        for voter in voters {
            self.others.entry(*voter).or_insert(NOT_ASKED);
        }
        self.quorum = majority(voters.len());
    }

    fn settle(&mut self, from: NodeId, answer: Option<JoinReply>) {
        let Some(other) = self.others.get_mut(&from) else { return };
        *other = Other { answer: answer.or(other.answer), tried: true, next: Next::Ask(PAUSE) };
    }

    fn decide(&self) -> Option<Verdict> {
        let (others, quorum) = (self.others.len(), self.quorum);
        let count = |is: fn(JoinReply) -> bool| {
            self.others.values().filter(|other| other.answer.is_some_and(is)).count()
        };
        if let Some(why) = self.refusals().find(|why| why.is_certain()) {
            return Some(Verdict::Refuse(why));
        }
        if count(|answer| matches!(answer, JoinReply::Remembered { joined: true, .. })) >= quorum {
            return Some(Verdict::Join);
        }
        if self.opponents().next().is_some() || !self.may_found {
            // The cluster exists, so only a quorum without this member can admit it.
            let refusals = self.refusals().count();
            let hopeless = refusals > 0 && others - refusals < quorum;
            return hopeless.then_some(Verdict::Refuse(Refusal::Replaced));
        }
        let founders =
            count(|answer| matches!(answer, JoinReply::Remembered { founder: true, .. }));
        let heard_all = self.others.values().all(|other| other.tried);
        let all_tell = count(|answer| answer == JoinReply::CannotTell) == 0;
        (founders + 1 >= quorum && heard_all && all_tell).then_some(Verdict::Join)
    }

    fn refusals(&self) -> impl Iterator<Item = Refusal> + '_ {
        self.others.values().filter_map(|other| match other.answer {
            Some(JoinReply::Refused(why)) => Some(why),
            Some(JoinReply::Remembered { .. } | JoinReply::CannotTell) | None => None,
        })
    }
}
