//! The compact state of a cluster, and its enabled actions.
//!
//! Two reductions omit some interleavings:
//! - A pre-vote round completes atomically with its timeout. Any subset of the peers may be
//!   unreachable for it.
//! - Once the crash budget is spent, writes become durable immediately. So slow disks are explored
//!   only while a crash is still possible.
//!
//! Only heartbeats that a timeout causes are sent. Any other is dropped, such as a new leader's
//! first one, to which its first append is equivalent.
//!
//! Member states, messages and histories are IDs into a [`StepCache`], which interns them.

use quorate_core::types::NodeId;

use super::Bounds;
use super::history::match_logs;
use super::table::{Cause, InternedId, Kind, MessageSummary, Step, StepCache};
use super::wire::{Arrival, Wire};
use crate::base::violation::Violation;

/// A set of members, as bits.
type Reach = u8;

/// All members, the messages in flight, and the remaining budget.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Cluster {
    /// The state of each member.
    pub nodes: Vec<InternedId>,
    wire: Wire,
    remaining: Budget,
    /// The history that the invariants need (`history.rs`).
    history: InternedId,
}

/// How often something may happen.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, clap::Args)]
pub struct Budget {
    /// Maximum number of election timeouts. Each may start a new term.
    #[arg(long, default_value_t = 2)]
    pub timeouts: u8,
    /// Maximum number of leader timeouts. Each sends heartbeats and checks for a quorum.
    #[arg(long, default_value_t = 0)]
    pub heartbeats: u8,
    /// Maximum number of linearizable reads, at any member.
    #[arg(long, default_value_t = 0)]
    pub reads: u8,
    /// Maximum number of Raft log compactions, after which a lagging follower needs a snapshot.
    #[arg(long, default_value_t = 0)]
    pub discards: u8,
    /// Maximum number of puts.
    #[arg(long, default_value_t = 0)]
    pub puts: u8,
    /// Maximum number of members to remove, starting with the last one.
    #[arg(long, default_value_t = 1)]
    pub removals: u8,
    /// Maximum number of members to add.
    #[arg(long, default_value_t = 0)]
    pub additions: u8,
    /// Maximum number of crashes and restarts. A crash loses writes that were not fsynced.
    #[arg(long, default_value_t = 1)]
    pub crashes: u8,
    /// Maximum number of messages lost before a later one arrives on the same link.
    #[arg(long, default_value_t = 0)]
    pub lost: u8,
    /// Maximum number of reordered messages.
    #[arg(long, default_value_t = 0)]
    pub early: u8,
    /// Maximum number of duplicated messages.
    #[arg(long, default_value_t = 0)]
    pub repeated: u8,
}

/// An enabled action.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Action {
    /// The member that takes the step.
    pub node: usize,
    /// The event that it handles.
    pub cause: Cause,
    /// The peers that receive its pre-vote requests.
    pub reach: Reach,
    /// The index of the message to deliver, and how it arrives.
    message: Option<(usize, Arrival)>,
    remaining: Budget,
}

impl Cluster {
    /// Creates the initial state.
    pub(crate) fn new(nodes: Vec<InternedId>, remaining: Budget, history: InternedId) -> Self {
        Self { nodes, wire: Wire::default(), remaining, history }
    }

    /// Returns all enabled actions.
    pub(crate) fn actions(&self, table: &StepCache, bounds: &Bounds) -> Vec<Action> {
        let mut all = Vec::with_capacity(32);
        self.arrivals(table, &mut all);
        for node in 0..self.nodes.len() {
            self.events(node, table, bounds, &mut all);
        }
        all
    }

    fn arrivals(&self, table: &StepCache, all: &mut Vec<Action>) {
        for (at, message_id, messages_ahead) in self.wire.messages(table) {
            let mut enable = |arrival, remaining| {
                let (node, cause) = (table.message(message_id).to, Cause::Receive(message_id));
                let message = Some((at, arrival));
                all.push(Action { node, cause, reach: Reach::MAX, message, remaining });
            };
            if let Some(lost) = self.remaining.lost.checked_sub(messages_ahead) {
                let remaining = Budget { lost, ..self.remaining };
                enable(Arrival::InOrder, remaining);
                if let Some(repeated) = remaining.repeated.checked_sub(1) {
                    enable(Arrival::Duplicated, Budget { repeated, ..remaining });
                }
            }
            if let Some(early) = self.remaining.early.checked_sub(1).filter(|_| messages_ahead > 0)
            {
                enable(Arrival::Reordered, Budget { early, ..self.remaining });
            }
        }
    }

    fn events(&self, node: usize, table: &StepCache, bounds: &Bounds, all: &mut Vec<Action>) {
        let (remaining, summary) = (self.remaining, table.node(self.nodes[node]));
        let mut enable = |cause, reach, remaining| {
            all.push(Action { node, cause, reach, message: None, remaining });
        };
        if summary.is_writing {
            enable(Cause::Persist, Reach::MAX, remaining);
        }
        if let Some(crashes) = remaining.crashes.checked_sub(1) {
            enable(Cause::Crash, Reach::MAX, Budget { crashes, ..remaining });
        }
        if let Some(reads) = remaining.reads.checked_sub(1).filter(|_| !summary.is_reading) {
            enable(Cause::Read, Reach::MAX, Budget { reads, ..remaining });
        }
        if let Some(discards) =
            remaining.discards.checked_sub(1).filter(|_| summary.base < summary.applied)
        {
            enable(Cause::CompactLog, Reach::MAX, Budget { discards, ..remaining });
        }
        if !summary.leads() {
            if let Some(timeouts) = remaining
                .timeouts
                .checked_sub(1)
                .filter(|_| !self.is_symmetric_duplicate(node, bounds))
            {
                let others = (0..1 << self.nodes.len()).filter(|reach| reach & 1 << node == 0);
                others.for_each(|reach| {
                    enable(Cause::Timeout, reach, Budget { timeouts, ..remaining });
                });
            }
            return;
        }
        if let Some(heartbeats) = remaining.heartbeats.checked_sub(1) {
            enable(Cause::Timeout, Reach::MAX, Budget { heartbeats, ..remaining });
        }
        if let Some(puts) = remaining.puts.checked_sub(1) {
            enable(Cause::Put, Reach::MAX, Budget { puts, ..remaining });
        }
        if let Some(removals) = remaining.removals.checked_sub(1) {
            let last =
                NodeId(u64::from(bounds.members - bounds.budget.removals + remaining.removals));
            enable(Cause::Remove(last), Reach::MAX, Budget { removals, ..remaining });
        }
        if let Some(additions) = remaining.additions.checked_sub(1) {
            let next = NodeId(u64::from(bounds.members + bounds.budget.additions - additions));
            enable(Cause::Add(next), Reach::MAX, Budget { additions, ..remaining });
        }
    }

    /// Symmetry reduction: members that are neither added nor removed are interchangeable, so only
    /// the first of them may have the first timeout. This ignores that a leadership transfer
    /// prefers the last of several equal targets.
    fn is_symmetric_duplicate(&self, node: usize, bounds: &Bounds) -> bool {
        let stay = usize::from(bounds.members - bounds.budget.removals);
        self.remaining.timeouts == bounds.budget.timeouts && (1..stay).contains(&node)
    }

    /// Returns the state after an action.
    pub(crate) fn after(&self, action: &Action, table: &mut StepCache) -> Result<Self, Violation> {
        let mut after = Self { remaining: action.remaining, ..self.clone() };
        if let Some((at, arrival)) = action.message {
            after.wire.take(at, arrival, table);
        }
        after.step(action.node, action.cause, action.reach, table)?;
        for node in 0..after.nodes.len() {
            while after.remaining.crashes == 0 && table.node(after.nodes[node]).is_writing {
                after.step(node, Cause::Persist, Reach::MAX, table)?;
            }
        }
        after.wire.drop_obsolete(&after.nodes, table);
        Ok(after)
    }

    fn step(
        &mut self,
        node: usize,
        cause: Cause,
        reach: Reach,
        table: &mut StepCache,
    ) -> Result<(), Violation> {
        let before = self.nodes[node];
        let Step { next, sends, read_index } = table.step(before, cause)?;
        if next != before || read_index.is_some() {
            self.nodes[node] = next;
            self.history = table.next_history(self.history, node, (before, next), read_index)?;
            let (now, was) = (table.node(next), table.node(before));
            for other in self.nodes.iter().filter(|other| now.log != was.log && **other != next) {
                match_logs(&now.log, &table.node(*other).log)?;
            }
        }
        for message_id in sends.iter().copied() {
            let MessageSummary { to, kind, .. } = table.message(message_id);
            match kind {
                Kind::PreVote if reach & 1 << to == 0 => {}
                Kind::PreVote => self.step(to, Cause::Receive(message_id), Reach::MAX, table)?,
                Kind::Heartbeat if cause != Cause::Timeout => {}
                Kind::Heartbeat
                | Kind::ForCandidate
                | Kind::ForLeader
                | Kind::ForReader
                | Kind::RejectedVote
                | Kind::Other => {
                    self.wire.put(message_id, table);
                }
            }
        }
        Ok(())
    }
}
