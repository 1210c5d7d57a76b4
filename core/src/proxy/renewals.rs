//! Coalesces the keep-alives of many clients into one upstream request per lease.
//!
//! ```text
//!   client a: lease 7 --> in flight ---> member ------> response for a
//!   client b: lease 7 --> queued --+                      |
//!   client c: lease 7 --> queued --+--> in flight <-------+   one request for b and c
//! ```
//! At most one request per lease is in flight. A keep-alive that arrives meanwhile waits for the
//! next one, because the first response does not prove that the lease was renewed after its
//! arrival.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::types::LeaseId;

/// The pending renewals, by lease.
#[derive(Debug)]
pub struct Renewals<Client> {
    rounds: BTreeMap<LeaseId, Round<Client>>,
}

#[derive(Debug)]
struct Round<Client> {
    /// The clients served by the request in flight.
    in_flight: Vec<Client>,
    /// The clients that arrived after it was sent.
    queued: Vec<Client>,
}

/// The result of handling an upstream response.
#[derive(PartialEq, Eq, Debug)]
pub struct Renewed<Client> {
    /// The clients that receive the response.
    pub clients: Vec<Client>,
    /// Whether to send another request, for the queued clients.
    pub again: bool,
}

impl<Client> Default for Renewals<Client> {
    fn default() -> Self {
        Self { rounds: BTreeMap::new() }
    }
}

impl<Client> Renewals<Client> {
    /// Queues a client's keep-alive. Returns whether to send a request now.
    pub fn enqueue(&mut self, lease: LeaseId, client: Client) -> bool {
        if let Some(round) = self.rounds.get_mut(&lease) {
            round.queued.push(client);
            return false;
        }
        self.rounds.insert(lease, Round { in_flight: vec![client], queued: Vec::new() });
        true
    }

    /// Handles the member's response for `lease`. An unexpected response has no clients.
    pub fn on_response(&mut self, lease: LeaseId) -> Renewed<Client> {
        let Some(round) = self.rounds.get_mut(&lease) else {
            return Renewed { clients: Vec::new(), again: false };
        };
        let next = core::mem::take(&mut round.queued);
        let again = !next.is_empty();
        let clients = core::mem::replace(&mut round.in_flight, next);
        if !again {
            self.rounds.remove(&lease);
        }
        Renewed { clients, again }
    }

    /// Handles a reconnection. Returns the leases to renew again; these requests serve all waiting
    /// clients.
    pub fn restart(&mut self) -> Vec<LeaseId> {
        for round in self.rounds.values_mut() {
            round.in_flight.append(&mut round.queued);
        }
        self.rounds.keys().copied().collect()
    }

    /// Removes and returns all waiting clients, after a permanent failure.
    pub fn give_up(&mut self) -> Vec<Client> {
        let rounds = core::mem::take(&mut self.rounds).into_values();
        rounds.flat_map(|round| round.in_flight.into_iter().chain(round.queued)).collect()
    }

    /// Whether no client is waiting.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.rounds.is_empty()
    }
}
