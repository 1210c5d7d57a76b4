//! A new data directory asks the other members before it counts in any quorum.
//!
//! ```text
//!            ask everybody, again and again
//!   answers: remembered, by one that had promised nothing   a founder like this one
//!            remembered, by one that has joined             the cluster exists already
//!            refused                                        the member has another directory
//!            cannot tell                                    a release without this question
//!   verdict: join | refuse | none yet
//! ```
//! Founders wait until each of the others has answered or could not be reached: a member that has
//! taken part may just answer later than those that have not.
//!
//! Not here: why these counts are enough (`mod.rs`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Known, Refusal};
use crate::quorum::majority;
use crate::types::{NodeId, Ticks};

/// Between an answer and the next question to the same member.
const PAUSE: Ticks = Ticks(20);
/// After this a member counts as not reached, for now.
const TIMEOUT: Ticks = Ticks(100);

/// A member that may not vote yet.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub struct Newcomer {
    others: BTreeMap<NodeId, Other>,
    /// So many others that have joined let it in.
    quorum: usize,
    /// Whether it may found the cluster together with others.
    may_found: bool,
    verdict: Option<Verdict>,
}

/// One of the members that are asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
struct Other {
    /// The newest answer. It stays valid while the member is not reached.
    answer: Option<JoinReply>,
    /// Whether it answered, or was not reached, since this start.
    tried: bool,
    next: Next,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
enum Next {
    /// It is asked after this.
    Ask(Ticks),
    /// It was asked, and its answer may still take so long.
    JoinReply(Ticks),
}

const NOT_ASKED: Other = Other { answer: None, tried: false, next: Next::Ask(Ticks(0)) };

/// Everything that can happen to a newcomer.
#[derive(Clone, PartialEq, Eq, Debug, Hash)]
pub enum Input {
    /// Time passes.
    Tick(Ticks),
    /// A member that was asked has answered.
    Answered(NodeId, JoinReply),
    /// A member that was asked was not reached.
    Unreached(NodeId),
    /// These are the voters of the running cluster that this member was added to.
    Voters(BTreeSet<NodeId>),
}

/// What another member says to a newcomer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum JoinReply {
    /// It remembers this directory.
    Remembered {
        /// It had promised nothing when it first heard of it.
        founder: bool,
        /// It has joined itself.
        joined: bool,
    },
    /// It refuses this directory.
    Refused(Refusal),
    /// It runs a release that does not know the question.
    CannotTell,
}

/// Everything that a newcomer can ask for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Output {
    /// Ask this member.
    Ask(NodeId),
    /// It is decided. Nothing follows.
    Decided(Verdict),
}

/// The decision about a newcomer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Verdict {
    /// It joins: make that durable, then vote and acknowledge.
    Join,
    /// Its member took part with another state of its data.
    Refuse(Refusal),
}

impl JoinReply {
    /// The answer of a member: the result of [`Roster::meet`](super::Roster::meet), and whether the
    /// member has `joined` itself.
    #[must_use]
    pub fn new(met: Result<Known, Refusal>, joined: bool) -> Self {
        match met {
            Ok(known) => Self::Remembered { founder: known.founder, joined },
            Err(refusal) => Self::Refused(refusal),
        }
    }
}

impl Newcomer {
    /// A newcomer among these other members. It asks with its first tick; without others, it has
    /// its verdict already.
    #[must_use]
    pub fn new(others: impl IntoIterator<Item = NodeId>) -> Self {
        let others: BTreeMap<_, _> = others.into_iter().map(|id| (id, NOT_ASKED)).collect();
        let quorum = majority(others.len() + 1);
        let mut newcomer = Self { others, quorum, may_found: true, verdict: None };
        newcomer.verdict = newcomer.decide();
        newcomer
    }

    /// A member that was added to a running cluster. It waits for [`Input::Voters`].
    #[must_use]
    pub fn added() -> Self {
        Self { others: BTreeMap::new(), quorum: 1, may_found: false, verdict: None }
    }

    /// The decision about it, if there is one.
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

    /// How many others that have joined let it in.
    #[must_use]
    pub fn quorum(&self) -> usize {
        self.quorum
    }

    /// The other members, with the newest answer of each.
    pub fn answers(&self) -> impl Iterator<Item = (NodeId, Option<JoinReply>)> + '_ {
        self.others.iter().map(|(id, other)| (*id, other.answer))
    }

    /// The members whose answers show that the cluster exists already.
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

    /// The voters may change while this member asks them.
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
            // The cluster exists, so only a quorum without this member can let it in.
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
