//! Limits for connections, so that they never use up the file descriptors that the member needs.
//!
//! ```text
//!   what the process may open:  | own files | store | members | clients ............. |
//!                                                             a further one is refused
//! ```
//! A member that cannot open its next log file must end. So each kind of connection has a share of
//! its own, and the rest is for the member. A client's connection above the share is refused at
//! once instead of left to wait, so that the client can try another endpoint.
//!
//! On the port of members, a connection counts until the other side has greeted, which a member
//! does at once. Silent connections must not keep members out: the oldest one is closed for a new
//! one if there is no room, and all are closed after a while, but those on which a member waits for a hash.
//!
//! Not here: sockets, what the process may open at all, and connections that members have greeted
//! on (`link/`).

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::planted::Bug;
use crate::types::Ticks;

/// Descriptors for the log and its removed files, snapshots, the store's journals, the listening sockets, the connections
/// that this member opens, and the runtime.
const OWN: usize = 80;
/// Descriptors that the store keeps open for its tables: a quarter, within these bounds.
const STORE: (usize, usize) = (16, 900);
/// Tables that a merge may open out of `OWN`.
const MERGED: usize = 30;
/// The most reads of tables that clients run at once.
const MAX_READS: usize = 64;
/// Connections of other members: an eighth, within these bounds.
const MEMBERS: (usize, usize) = (16, 64);
/// A connection without a greeting is closed after this.
const SILENCE: Ticks = Ticks::from_millis(10_000);
/// The smallest useful share for clients: a member's own tools need some.
const FEWEST_CLIENTS: usize = 16;

/// How the descriptors of a process are divided.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shares {
    /// For tables of the store.
    pub store: usize,
    /// For connections on the port of members.
    pub members: usize,
    /// For connections on the port of clients.
    pub clients: usize,
}

/// A process may open too few descriptors for a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooFew {
    /// What would be enough.
    pub enough: usize,
}

/// The connections of one kind.
#[derive(Debug)]
pub struct Connections {
    share: usize,
    /// How long each may stay. If there is a limit, a further one replaces the oldest; if none, it
    /// is refused.
    timeout: Option<Ticks>,
    now: Ticks,
    /// When each began, by its number; none if it may stay. Numbers grow.
    open: BTreeMap<u64, Option<Ticks>>,
    last: u64,
    /// Whether it was reported that there is no room.
    reported: bool,
}

/// A connection was admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entered {
    /// Its number.
    pub number: u64,
    /// The one that must be closed for it.
    pub instead_of: Option<u64>,
}

/// There is no room for a further connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Full {
    /// Whether to report this: once, until half of the share was free again.
    pub news: bool,
}

impl Shares {
    /// Divides what a process may open.
    pub fn of(limit: usize) -> Result<Self, TooFew> {
        let shares = Self::divide(limit);
        if shares.clients >= FEWEST_CLIENTS {
            return Ok(shares);
        }
        Err(TooFew { enough: OWN + STORE.0 + MEMBERS.0 + FEWEST_CLIENTS })
    }

    /// Tables that may wait for a merge, which opens all of them. A quarter of the store's share is for that.
    #[must_use]
    pub const fn unmerged_tables(self) -> usize {
        MERGED + self.store / 4
    }

    /// Reads of tables that clients may run at once. Each may hold a file that is not among the
    /// cached tables. Up to a quarter of the store's share is for that.
    #[must_use]
    pub const fn table_reads(self) -> usize {
        if self.store / 4 < MAX_READS { self.store / 4 } else { MAX_READS }
    }

    /// Tables that stay open for readers: the rest of the store's share.
    #[must_use]
    pub const fn cached_tables(self) -> usize {
        self.store - self.store / 4 - self.table_reads()
    }

    fn divide(limit: usize) -> Self {
        let rest = limit.saturating_sub(OWN);
        let store = (rest / 4).clamp(STORE.0, STORE.1);
        let members = (rest / 8).clamp(MEMBERS.0, MEMBERS.1);
        Self { store, members, clients: rest.saturating_sub(store + members) }
    }
}

impl Connections {
    /// For at most `share` connections of clients.
    #[must_use]
    pub const fn of_clients(share: usize) -> Self {
        let open = BTreeMap::new();
        Self { share, timeout: None, now: Ticks(0), open, last: 0, reported: false }
    }

    /// For at most `share` connections on the port of members without a greeting.
    #[must_use]
    pub fn of_members(share: usize, _: Option<Bug>) -> Self {
        Self { timeout: Some(SILENCE), ..Self::of_clients(share) }
    }

    /// Admits a connection, if there is room or another one can be closed. Each admitted connection
    /// must [`leave`](Self::leave).
    pub fn enter(&mut self) -> Result<Entered, Full> {
        let mut instead_of = None;
        if self.open.len() >= self.share {
            if self.timeout.is_none() {
                let news = !core::mem::replace(&mut self.reported, true);
                return Err(Full { news });
            }
            instead_of = self.open.pop_first().map(|(number, _)| number);
        }
        self.last += 1;
        self.open.insert(self.last, Some(self.now));
        Ok(Entered { number: self.last, instead_of })
    }

    /// A connection has ended, or a member has greeted on it. It may have been closed before.
    pub fn leave(&mut self, number: u64) {
        self.open.remove(&number);
        // One free place does not count: a client that reconnects at once would cause a report each
        // time.
        if self.open.len() <= self.share / 2 {
            self.reported = false;
        }
    }

    /// A member has asked something on a connection that takes long. It still counts, and may be closed to make room.
    pub fn stay(&mut self, number: u64) {
        self.open.entry(number).and_modify(|since| *since = None);
    }

    /// Time has passed. Returns the connections that are to be closed.
    pub fn tick(&mut self, ticks: Ticks) -> Vec<u64> {
        self.now.0 += ticks.0;
        if self.open.is_empty() {
            return Vec::new();
        }
        let (now, timeout) = (self.now, self.timeout);
        let late = |since: Option<Ticks>| {
            since.zip(timeout).is_some_and(|(since, it)| since.0 + it.0 <= now.0)
        };
        self.open.extract_if(.., |_, since| late(*since)).map(|(number, _)| number).collect()
    }

    /// How many there are.
    #[must_use]
    pub fn open(&self) -> usize {
        self.open.len()
    }

    /// How many there may be.
    #[must_use]
    pub const fn share(&self) -> usize {
        self.share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_leaves_the_member_its_own() {
        for (limit, expected) in [
            (128, Shares { store: 16, members: 16, clients: 16 }),
            (256, Shares { store: 44, members: 22, clients: 110 }),
            (1024, Shares { store: 236, members: 64, clients: 644 }),
            (1 << 20, Shares { store: 900, members: 64, clients: (1 << 20) - 1044 }),
        ] {
            assert_eq!(Shares::of(limit), Ok(expected), "{limit}");
        }
        assert_eq!(Shares::of(127), Err(TooFew { enough: 128 }));
        assert_eq!(Shares::of(0), Err(TooFew { enough: 128 }));
    }

    #[test]
    fn all_uses_together_stay_within_the_limit() {
        for limit in 128..5000 {
            let shares = Shares::of(limit).unwrap();
            let tables = shares.cached_tables() + shares.table_reads() + shares.unmerged_tables();
            assert_eq!(OWN - MERGED + tables + shares.members + shares.clients, limit);
            assert!((4..=MAX_READS).contains(&shares.table_reads()), "{limit}");
        }
    }

    #[test]
    fn clients_that_do_not_fit_are_refused_until_somebody_leaves_and_it_is_said_once() {
        let mut connections = Connections::of_clients(4);
        let enter = |connections: &mut Connections| connections.enter().map(|it| it.number);
        assert_eq!([(); 4].map(|()| enter(&mut connections)), [Ok(1), Ok(2), Ok(3), Ok(4)]);
        assert_eq!(enter(&mut connections), Err(Full { news: true }));
        assert_eq!(enter(&mut connections), Err(Full { news: false }));
        connections.leave(2);
        assert_eq!(enter(&mut connections), Ok(5), "there was room again");
        assert_eq!(enter(&mut connections), Err(Full { news: false }), "the same crowd");
        connections.leave(1);
        connections.leave(5);
        assert_eq!([(); 2].map(|()| enter(&mut connections)), [Ok(6), Ok(7)]);
        assert_eq!(enter(&mut connections), Err(Full { news: true }), "another crowd");
        assert_eq!((connections.open(), connections.share()), (4, 4));
        assert_eq!(connections.tick(Ticks(1 << 40)), [], "clients may be silent");
    }

    #[test]
    fn on_the_port_of_members_the_silent_make_room_and_do_not_stay() {
        let mut connections = Connections::of_members(2, None);
        let enter = |connections: &mut Connections| connections.enter().unwrap();
        assert_eq!(enter(&mut connections), Entered { number: 1, instead_of: None });
        assert_eq!(connections.tick(Ticks(1)), []);
        assert_eq!(enter(&mut connections), Entered { number: 2, instead_of: None });
        assert_eq!(enter(&mut connections), Entered { number: 3, instead_of: Some(1) });
        connections.leave(1);
        connections.leave(3);
        assert_eq!(connections.tick(Ticks(SILENCE.0 - 1)), []);
        assert_eq!(connections.tick(Ticks(1)), [2]);
        assert_eq!(connections.open(), 0);
    }

    #[test]
    fn a_connection_with_a_long_question_stays_until_its_room_is_needed() {
        let mut connections = Connections::of_members(1, None);
        let asking = connections.enter().unwrap().number;
        connections.stay(asking);
        assert_eq!(connections.tick(Ticks(100 * SILENCE.0)), []);
        assert_eq!(connections.enter().unwrap().instead_of, Some(asking));
        connections.stay(asking);
        assert_eq!(connections.open(), 1, "what was closed does not come back");
    }
}
