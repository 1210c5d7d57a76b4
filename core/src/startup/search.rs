//! Searches the known peer addresses for a running cluster that lists this member.
//!
//! ```text
//!   query each address in turn --lists this member--> found
//!          ^          |
//!          |          | none does
//!          +- pause --+-- five rounds had responses without this member --> give up
//! ```
//! One response proves nothing, because a lagging member may not know this one yet. Rounds without
//! any response are not counted, because all machines may be down for days.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::api::etcdserverpb::Member;
use crate::store::Store;
use crate::types::{ClusterId, Index, NodeId, Ticks};
use crate::wal::Identity;

/// The delay between rounds.
const PAUSE: Ticks = Ticks::from_millis(1000);
/// The number of rounds with a response after which the search fails.
const MAX_ROUNDS: u32 = 5;

/// A running cluster, as one of its members reports it.
#[derive(Clone, Debug)]
pub struct RunningCluster {
    /// The cluster ID.
    pub id: ClusterId,
    /// All members.
    pub members: Vec<Member>,
    /// The voters.
    pub voters: BTreeSet<NodeId>,
}

impl RunningCluster {
    /// Creates a report from its parts.
    #[must_use]
    pub fn new(id: ClusterId, members: Vec<Member>, voters: BTreeSet<NodeId>) -> Self {
        Self { id, members, voters }
    }

    /// Returns the report of a member with this store, or `None` until it has applied an entry.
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
    addresses: usize,
    next: usize,
    /// Whether any member has responded in this round.
    has_response: bool,
    /// The number of earlier rounds with a response.
    rounds: u32,
}

/// What to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SearchStep {
    /// Query the address with this index.
    Ask(usize),
    /// Wait for this long before the next round.
    Pause(Ticks),
    /// This process is not a member of the cluster.
    GiveUp,
}

impl Search {
    /// Creates a search over the given number of addresses.
    #[must_use]
    pub fn new(addresses: usize) -> Self {
        Self { addresses, next: 0, has_response: false, rounds: 0 }
    }

    /// Returns the next step. Report the response to the previous query first.
    pub fn step(&mut self) -> SearchStep {
        if self.next < self.addresses {
            self.next += 1;
            return SearchStep::Ask(self.next - 1);
        }
        self.next = 0;
        self.rounds += u32::from(core::mem::take(&mut self.has_response));
        if self.rounds < MAX_ROUNDS { SearchStep::Pause(PAUSE) } else { SearchStep::GiveUp }
    }

    /// Records a response that does not list this member.
    pub fn not_listed(&mut self) {
        self.has_response = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_in_turn_and_counts_only_rounds_with_responses() {
        let mut search = Search::new(2);
        let round = [SearchStep::Ask(0), SearchStep::Ask(1), SearchStep::Pause(PAUSE)];
        for _ in 0..1000 {
            assert_eq!([search.step(), search.step(), search.step()], round, "no responses");
        }
        for rounds in 1..MAX_ROUNDS {
            search.step();
            search.not_listed();
            search.step();
            search.not_listed();
            assert_eq!(search.step(), SearchStep::Pause(PAUSE), "{rounds} rounds");
        }
        assert_eq!([search.step(), search.step(), search.step()], round, "no responses");
        search.step();
        search.step();
        search.not_listed();
        assert_eq!(search.step(), SearchStep::GiveUp);
    }
}
