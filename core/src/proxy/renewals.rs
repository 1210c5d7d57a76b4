//! Keep-alives of many clients, joined: one request to the member for all who ask about a lease.
//!
//! ```text
//!   client a: lease 7 --> asked ------> member ------> answer for a
//!   client b: lease 7 --> later --+                      |
//!   client c: lease 7 --> later --+--> asked <-----------+   then for b and c together
//! ```
//! Whoever asks while a request is under way is answered by the next one: the answer to the first
//! does not show that the lease was renewed after the second had come.
//!
//! Invariants:
//! - R1. A client is answered by a request that was sent after its own had come.
//! - R2. At most one request for a lease is under way.
//!
//! Not here: the order of answers on a client's stream (`router/keep_alive.rs`).

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::types::LeaseId;

/// The renewals that are under way for clients of this kind.
#[derive(Debug)]
pub struct Renewals<Client> {
    rounds: BTreeMap<LeaseId, Round<Client>>,
}

#[derive(Debug)]
struct Round<Client> {
    /// Who gets the answer to the request that is under way.
    asked: Vec<Client>,
    /// Who came since it was sent.
    later: Vec<Client>,
}

/// What follows from an answer.
#[derive(PartialEq, Eq, Debug)]
pub struct Renewed<Client> {
    /// Who gets it.
    pub clients: Vec<Client>,
    /// Whether the lease is to be renewed once more, for others.
    pub again: bool,
}

impl<Client> Default for Renewals<Client> {
    fn default() -> Self {
        Self { rounds: BTreeMap::new() }
    }
}

impl<Client> Renewals<Client> {
    /// A client wants a lease renewed. Returns whether a request is to be sent now.
    pub fn ask(&mut self, lease: LeaseId, client: Client) -> bool {
        if let Some(round) = self.rounds.get_mut(&lease) {
            round.later.push(client);
            return false;
        }
        self.rounds.insert(lease, Round { asked: vec![client], later: Vec::new() });
        true
    }

    /// The member has answered the request for a lease. An answer that nobody waits for has no
    /// clients.
    pub fn answered(&mut self, lease: LeaseId) -> Renewed<Client> {
        let Some(round) = self.rounds.get_mut(&lease) else {
            return Renewed { clients: Vec::new(), again: false };
        };
        let next = core::mem::take(&mut round.later);
        let again = !next.is_empty();
        let clients = core::mem::replace(&mut round.asked, next);
        if !again {
            self.rounds.remove(&lease);
        }
        Renewed { clients, again }
    }

    /// The connection is a new one. Returns the leases to ask about again: everybody who waits is
    /// answered by these requests.
    pub fn restart(&mut self) -> Vec<LeaseId> {
        for round in self.rounds.values_mut() {
            round.asked.append(&mut round.later);
        }
        self.rounds.keys().copied().collect()
    }

    /// Everybody who waits, when there is no hope for an answer.
    pub fn give_up(&mut self) -> Vec<Client> {
        let rounds = core::mem::take(&mut self.rounds).into_values();
        rounds.flat_map(|round| round.asked.into_iter().chain(round.later)).collect()
    }

    /// Whether nobody waits.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.rounds.is_empty()
    }
}
