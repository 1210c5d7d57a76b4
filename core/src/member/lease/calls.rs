//! Clients' calls about leases, from their member to the leader and back.
//!
//! ```text
//!   arrived --> fresh --put--> asked --answered--> (applied that far?) --> out
//!                 ^              |
//!                 +--------------+  no answer for a while, or another leader: asked again
//! ```
//! A question may be asked twice: renewing twice does no harm, and the first answer counts.
//!
//! Not here: how the leader answers (`member/lease.rs`).

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::member::ASK_AGAIN;
use crate::raft::LeaseQuestion;
use crate::types::{Index, LeaseId, LeaseLife, Ticks};

/// Calls by their request number.
#[derive(Clone, Debug, Default)]
pub struct Calls {
    open: BTreeMap<u64, Open>,
    fresh: Vec<u64>,
    /// Answered, but with a state that this member has not applied yet.
    early: BTreeMap<u64, (Index, Option<LeaseLife>)>,
    /// The same calls, by the index that they wait for.
    awaited: BTreeSet<(Index, u64)>,
    /// When to look for questions without an answer.
    next_repeat: Ticks,
}

#[derive(Clone, Debug)]
struct Open {
    lease: LeaseId,
    renew: bool,
    asked: Ticks,
}

impl Calls {
    /// A call arrives.
    pub fn arrived(&mut self, n: u64, lease: LeaseId, renew: bool) {
        self.open.insert(n, Open { lease, renew, asked: Ticks(0) });
        self.fresh.push(n);
    }

    /// Whether there are questions to send.
    pub fn has_fresh(&self) -> bool {
        !self.fresh.is_empty()
    }

    /// The questions to send now.
    pub fn take_fresh(&mut self, now: Ticks) -> Vec<LeaseQuestion> {
        if self.next_repeat <= now {
            self.next_repeat = Ticks(now.0 + ASK_AGAIN.0);
        }
        let mut questions = Vec::with_capacity(self.fresh.len());
        for n in self.fresh.drain(..) {
            if let Some(open) = self.open.get_mut(&n) {
                open.asked = now;
                questions.push(LeaseQuestion { n, lease: open.lease, renew: open.renew });
            }
        }
        questions
    }

    /// Questions without an answer for `ASK_AGAIN` are repeated.
    pub fn repeat_late(&mut self, now: Ticks) {
        if self.open.is_empty() || now < self.next_repeat {
            return;
        }
        let again = |open: &Open| Ticks(open.asked.0 + ASK_AGAIN.0);
        let late = self.open.iter().filter(|(_, open)| again(open) <= now);
        self.fresh = late.map(|(n, _)| *n).collect();
        let others = self.open.values().map(again).filter(|at| *at > now);
        self.next_repeat = others.min().unwrap_or(Ticks(now.0 + ASK_AGAIN.0));
    }

    /// The leader changed: all open questions go to the new one.
    pub fn leader_changed(&mut self) {
        self.fresh = self.open.keys().copied().collect();
    }

    /// The answer to a call, from a store that had applied `index`. Returns whether it may go to
    /// the client now. The answer about a TTL is completed with keys from this member's store, and
    /// so waits until that has applied as much.
    pub fn answered(
        &mut self,
        n: u64,
        life: Option<LeaseLife>,
        index: Index,
        applied: Index,
    ) -> bool {
        let Some(open) = self.open.remove(&n) else { return false };
        let out = open.renew || index <= applied;
        if !out {
            self.early.insert(n, (index, life));
            self.awaited.insert((index, n));
        }
        out
    }

    /// The answers that waited for a store that has applied up to `applied`.
    pub fn take_ready(&mut self, applied: Index) -> Vec<(u64, Option<LeaseLife>)> {
        let mut ready = Vec::new();
        while let Some((_, n)) = self.awaited.first().copied().filter(|(at, _)| *at <= applied) {
            self.awaited.pop_first();
            ready.extend(self.early.remove(&n).map(|(_, life)| (n, life)));
        }
        ready
    }

    /// How many calls wait for an answer, or for the store.
    pub fn open(&self) -> usize {
        self.open.len() + self.early.len()
    }

    /// Whether an answer waits for the store to catch up.
    pub fn await_store(&self) -> bool {
        !self.early.is_empty()
    }

    /// Forgets a call that has timed out. Returns whether it waited here.
    pub fn forget(&mut self, n: u64) -> bool {
        let early = self.early.remove(&n);
        early.is_some_and(|(index, _)| self.awaited.remove(&(index, n)))
            || self.open.remove(&n).is_some()
    }
}
