//! Whom a member asks that does not know its cluster, and when it gives up.
//!
//! ```text
//!   ask each known place in turn --lists this member--> found
//!          ^          |
//!          |          | none does
//!          +- pause --+-- somebody has answered in five rounds, and never with this member --> it is none
//! ```
//! A member that answers may be behind, and not have heard of this one yet: so one answer proves nothing.
//! Nobody may answer for days, for all machines may be down: that is no reason to give up.
//!
//! Not here: the questions (the server's `existing.rs`).

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::api::etcdserverpb::Member;
use crate::store::Store;
use crate::types::{ClusterId, Index, NodeId, Ticks};
use crate::wal::Identity;

/// Between two rounds of questions.
const PAUSE: Ticks = Ticks::from_millis(1000);
/// After so many rounds with an answer, this member is known to be none.
const ROUNDS: u32 = 5;

/// A running cluster, as one of its members reports it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RunningCluster {
    /// The cluster ID.
    pub id: ClusterId,
    /// All members.
    pub members: Vec<Member>,
    /// The members that count toward quorums.
    pub voters: BTreeSet<NodeId>,
}

impl RunningCluster {
    /// A report as it was received.
    #[must_use]
    pub fn new(id: ClusterId, members: Vec<Member>, voters: BTreeSet<NodeId>) -> Self {
        Self { id, members, voters }
    }

    /// What a member with this keyspace reports; `None` until it has applied an entry.
    #[must_use]
    pub fn of(id: ClusterId, store: &Store) -> Option<Self> {
        (store.applied().index > Index(0))
            .then(|| Self::new(id, store.members().to_vec(), store.configuration().voters.clone()))
    }

    /// Finds the searching member in the list: by its IDs if it knows them, or else by its peer
    /// URLs. The ID of an added member cannot be derived from its flags.
    pub fn identify(
        &self,
        own: Option<Identity>,
        is_advertised: impl Fn(&Member) -> bool,
    ) -> Option<Identity> {
        self.members.iter().find_map(|member| {
            let identity = Identity { cluster: self.id, member: NodeId(member.id) };
            own.map_or_else(|| is_advertised(member), |own| own == identity).then_some(identity)
        })
    }
}

/// The search for a cluster that lists this member.
#[derive(Clone, Debug)]
pub struct Search {
    places: usize,
    next: usize,
    /// Whether somebody has answered in this round, and in how many rounds before.
    is_answered: bool,
    rounds: u32,
}

/// What to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SearchStep {
    /// Ask whoever is at this place, counted from 0.
    Ask(usize),
    /// Nobody lists this member yet: wait, and go on.
    Pause(Ticks),
    /// It is no member.
    GiveUp,
}

impl Search {
    /// Among so many places.
    #[must_use]
    pub fn new(places: usize) -> Self {
        Self { places, next: 0, is_answered: false, rounds: 0 }
    }

    /// The next step. The answer to a question, if there is one, comes before.
    pub fn step(&mut self) -> SearchStep {
        if self.next < self.places {
            self.next += 1;
            return SearchStep::Ask(self.next - 1);
        }
        self.next = 0;
        self.rounds += u32::from(core::mem::take(&mut self.is_answered));
        if self.rounds < ROUNDS { SearchStep::Pause(PAUSE) } else { SearchStep::GiveUp }
    }

    /// Somebody has answered, and does not list this member.
    pub fn not_listed(&mut self) {
        self.is_answered = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_asks_all_in_turn_and_gives_up_only_after_answers() {
        let mut search = Search::new(2);
        let round = [SearchStep::Ask(0), SearchStep::Ask(1), SearchStep::Pause(PAUSE)];
        for _ in 0..1000 {
            assert_eq!([search.step(), search.step(), search.step()], round, "nobody answers");
        }
        for answers in 1..ROUNDS {
            search.step();
            search.not_listed();
            search.step();
            search.not_listed();
            assert_eq!(search.step(), SearchStep::Pause(PAUSE), "{answers} rounds");
        }
        assert_eq!([search.step(), search.step(), search.step()], round, "nobody again");
        search.step();
        search.step();
        search.not_listed();
        assert_eq!(search.step(), SearchStep::GiveUp);
    }
}
