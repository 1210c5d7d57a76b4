//! Remembers a few wrong passwords of each client, so that a repeat needs no check.
//!
//! After a password change, clients that retry the old one would otherwise take every turn of those
//! that share their address and have the new one.

use alloc::collections::{BTreeMap, VecDeque};

use crate::types::Ticks;

const MAX_PASSWORDS: usize = 8;
const MAX_CLIENTS: usize = 8192;
/// The time after its last failure for which a client is remembered.
const RETENTION: Ticks = Ticks::from_millis(600_000);

/// A keyed hash of a password and of the stored hash that it is checked against. So it stops
/// matching when the password changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Guess(pub [u8; 16]);

/// The wrong passwords of each client `C`.
#[derive(Debug)]
pub(super) struct WrongPasswords<C> {
    clients: BTreeMap<C, Client>,
    /// No client expires before this time.
    next_expiry: Ticks,
}

#[derive(Debug, Default)]
struct Client {
    /// Each with its number of failures, the least recent first.
    guesses: VecDeque<(Guess, u32)>,
    last_failure: Ticks,
}

impl<C: Ord + Copy> WrongPasswords<C> {
    pub(crate) fn new() -> Self {
        Self { clients: BTreeMap::new(), next_expiry: RETENTION }
    }

    /// Forgets the clients that have not failed for a long time.
    pub(crate) fn expire(&mut self, now: Ticks) {
        if now < self.next_expiry {
            return;
        }
        self.clients.retain(|_, client| now.0 - client.last_failure.0 < RETENTION.0);
        let oldest = self.clients.values().map(|client| client.last_failure).min();
        self.next_expiry = Ticks(oldest.unwrap_or(now).0 + RETENTION.0);
    }

    pub(crate) fn contains(&self, client: C, guess: Guess) -> bool {
        let client = self.clients.get(&client);
        client.is_some_and(|client| client.guesses.iter().any(|(known, _)| *known == guess))
    }

    /// Records a failure. Returns the number of earlier ones with this password.
    pub(crate) fn record(&mut self, client: C, guess: Guess, now: Ticks) -> u32 {
        if self.clients.len() >= MAX_CLIENTS && !self.clients.contains_key(&client) {
            let oldest = self.clients.iter().min_by_key(|(_, client)| client.last_failure);
            let (&oldest, _) = oldest.expect("the table is full");
            self.clients.remove(&oldest);
        }
        let Client { guesses, last_failure } = self.clients.entry(client).or_default();
        let position = guesses.iter().position(|(known, _)| *known == guess);
        let earlier = position.and_then(|at| guesses.remove(at)).map_or(0, |(_, count)| count);
        if guesses.len() == MAX_PASSWORDS {
            guesses.pop_front();
        }
        guesses.push_back((guess, earlier.saturating_add(1)));
        *last_failure = now;
        earlier
    }
}
