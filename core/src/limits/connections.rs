//! Connection limits, which keep connections from exhausting the member's file descriptors.
//!
//! ```text
//!   descriptor limit:  | reserved | store | peers | clients ............. |
//! ```
//! A member that cannot open its next WAL segment must exit, so each kind of connection has a fixed
//! share. An excess client connection is rejected immediately, so that the client can try another
//! endpoint.
//!
//! On the peer port, a connection occupies the share only until its handshake, which a member sends
//! immediately. Silent connections must not lock out peers: when the share is full, a new
//! connection evicts the oldest. They also time out, unless a peer is waiting on them for a HashKV
//! response.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use crate::link::TimeoutScale;
use crate::types::Ticks;

/// Descriptors reserved for the WAL (including removed segments), snapshots, the store's journals,
/// listeners, outgoing connections and the runtime.
const RESERVED: usize = 80;
/// Descriptors that the store keeps open for its tables (SSTable files): a quarter, within these
/// bounds.
const STORE: (usize, usize) = (16, 900);
/// The number of tables that a merge (an LSM compaction) may open out of `RESERVED`.
const MERGE_TABLES: usize = 30;
/// The maximum number of concurrent table reads for clients.
const MAX_READS: usize = 64;
/// Descriptors for peer connections: an eighth, within these bounds.
const PEERS: (usize, usize) = (16, 64);
const HANDSHAKE_TIMEOUT: Ticks = Ticks::from_millis(10_000);
/// The smallest useful share for clients: a member's own tools need some.
const MIN_CLIENTS: usize = 16;

/// How the descriptors of a process are divided.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Shares {
    /// For tables of the store.
    pub store: usize,
    /// For peer connections.
    pub members: usize,
    /// For client connections.
    pub clients: usize,
}

/// The file descriptor limit is too low to run a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooFewDescriptors {
    /// The minimum limit.
    pub enough: usize,
}

/// Tracks and limits either client or peer connections.
#[derive(Debug)]
pub struct Connections {
    share: usize,
    /// The maximum lifetime of a connection. If set, an excess connection evicts the oldest;
    /// otherwise it is rejected.
    timeout: Option<Ticks>,
    now: Ticks,
    /// Start times by increasing connection number. `None` exempts a connection from the timeout.
    open: BTreeMap<u64, Option<Ticks>>,
    last: u64,
    /// Whether reaching the limit has been reported.
    reported: bool,
}

/// A connection was admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Entered {
    /// Its number.
    pub number: u64,
    /// The evicted connection, which the driver must close.
    pub instead_of: Option<u64>,
}

/// The connection limit has been reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Full {
    /// Whether to log this rejection. It is set once, and again only after half of the share has
    /// been free.
    pub news: bool,
}

impl Shares {
    /// Divides the process's file descriptor limit.
    pub fn of(limit: usize) -> Result<Self, TooFewDescriptors> {
        let shares = Self::divide(limit);
        if shares.clients >= MIN_CLIENTS {
            return Ok(shares);
        }
        Err(TooFewDescriptors { enough: RESERVED + STORE.0 + PEERS.0 + MIN_CLIENTS })
    }

    /// Returns how many tables may await a merge, which opens all of them. A quarter of the store's
    /// share is reserved for this.
    #[must_use]
    pub const fn unmerged_tables(self) -> usize {
        MERGE_TABLES + self.store / 4
    }

    /// Returns the maximum number of concurrent table reads for clients. Each may hold an uncached
    /// file. Up to a quarter of the store's share is reserved for this.
    #[must_use]
    pub const fn table_reads(self) -> usize {
        if self.store / 4 < MAX_READS { self.store / 4 } else { MAX_READS }
    }

    /// Returns how many tables stay open for readers: the rest of the store's share.
    #[must_use]
    pub const fn cached_tables(self) -> usize {
        self.store - self.store / 4 - self.table_reads()
    }

    /// Whether all tables stay open. With so many descriptors, clients leave enough for any store.
    #[must_use]
    pub const fn keeps_tables_open(self) -> bool {
        const AMPLE: usize = 8192;
        self.clients >= AMPLE
    }

    fn divide(limit: usize) -> Self {
        let rest = limit.saturating_sub(RESERVED);
        let store = (rest / 4).clamp(STORE.0, STORE.1);
        let members = (rest / 8).clamp(PEERS.0, PEERS.1);
        Self { store, members, clients: rest.saturating_sub(store + members) }
    }
}

impl Connections {
    /// Creates a limit of `share` client connections.
    #[must_use]
    pub const fn of_clients(share: usize) -> Self {
        let open = BTreeMap::new();
        Self { share, timeout: None, now: Ticks(0), open, last: 0, reported: false }
    }

    /// Creates a limit of `share` peer connections that await their handshake.
    #[must_use]
    pub fn of_members(share: usize, scale: TimeoutScale) -> Self {
        Self { timeout: Some(scale.ticks(HANDSHAKE_TIMEOUT)), ..Self::of_clients(share) }
    }

    /// Admits a connection if there is capacity, or if another can be evicted. Each admitted
    /// connection must [`leave`](Self::leave).
    pub fn enter(&mut self) -> Result<Entered, Full> {
        let mut evicted = None;
        if self.open.len() >= self.share {
            if self.timeout.is_none() {
                let should_log = !core::mem::replace(&mut self.reported, true);
                return Err(Full { news: should_log });
            }
            evicted = self.open.pop_first().map(|(number, _)| number);
        }
        self.last += 1;
        self.open.insert(self.last, Some(self.now));
        Ok(Entered { number: self.last, instead_of: evicted })
    }

    /// Releases a connection that has closed or completed its handshake. It may already have been
    /// evicted.
    pub fn leave(&mut self, number: u64) {
        self.open.remove(&number);
        // Without hysteresis, a client that reconnects immediately would cause a report each time.
        if self.open.len() <= self.share / 2 {
            self.reported = false;
        }
    }

    /// Exempts a connection with a long-running peer request from the timeout. It still occupies
    /// the share, and can be evicted.
    pub fn exempt_from_timeout(&mut self, number: u64) {
        self.open.entry(number).and_modify(|since| *since = None);
    }

    /// Advances the clock, and returns the timed-out connections to close.
    pub fn tick(&mut self, ticks: Ticks) -> Vec<u64> {
        self.now.0 += ticks.0;
        if self.open.is_empty() {
            return Vec::new();
        }
        let (now, timeout) = (self.now, self.timeout);
        let is_expired = |since: Option<Ticks>| {
            since.zip(timeout).is_some_and(|(since, it)| since.0 + it.0 <= now.0)
        };
        self.open.extract_if(.., |_, since| is_expired(*since)).map(|(number, _)| number).collect()
    }

    /// Returns the number of open connections.
    #[must_use]
    pub fn open(&self) -> usize {
        self.open.len()
    }

    /// Returns the connection limit.
    #[must_use]
    pub const fn share(&self) -> usize {
        self.share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_exclude_reserved_descriptors() {
        for (limit, expected) in [
            (128, Shares { store: 16, members: 16, clients: 16 }),
            (256, Shares { store: 44, members: 22, clients: 110 }),
            (1024, Shares { store: 236, members: 64, clients: 644 }),
            (1 << 20, Shares { store: 900, members: 64, clients: (1 << 20) - 1044 }),
        ] {
            assert_eq!(Shares::of(limit), Ok(expected), "{limit}");
        }
        assert_eq!(Shares::of(127), Err(TooFewDescriptors { enough: 128 }));
        assert_eq!(Shares::of(0), Err(TooFewDescriptors { enough: 128 }));
    }

    #[test]
    fn all_uses_together_stay_within_the_limit() {
        for limit in 128..5000 {
            let shares = Shares::of(limit).unwrap();
            let tables = shares.cached_tables() + shares.table_reads() + shares.unmerged_tables();
            assert_eq!(RESERVED - MERGE_TABLES + tables + shares.members + shares.clients, limit);
            assert!((4..=MAX_READS).contains(&shares.table_reads()), "{limit}");
        }
    }

    #[test]
    fn excess_clients_are_rejected_and_reported_once() {
        let mut connections = Connections::of_clients(4);
        let enter = |connections: &mut Connections| connections.enter().map(|it| it.number);
        assert_eq!([(); 4].map(|()| enter(&mut connections)), [Ok(1), Ok(2), Ok(3), Ok(4)]);
        assert_eq!(enter(&mut connections), Err(Full { news: true }));
        assert_eq!(enter(&mut connections), Err(Full { news: false }));
        connections.leave(2);
        assert_eq!(enter(&mut connections), Ok(5), "a slot is free");
        assert_eq!(enter(&mut connections), Err(Full { news: false }), "already reported");
        connections.leave(1);
        connections.leave(5);
        assert_eq!([(); 2].map(|()| enter(&mut connections)), [Ok(6), Ok(7)]);
        assert_eq!(enter(&mut connections), Err(Full { news: true }), "reported again");
        assert_eq!((connections.open(), connections.share()), (4, 4));
        assert_eq!(connections.tick(Ticks(1 << 40)), [], "clients may be silent");
    }

    #[test]
    fn silent_peer_connections_are_evicted_or_time_out() {
        let mut connections = Connections::of_members(2, TimeoutScale::default());
        let enter = |connections: &mut Connections| connections.enter().unwrap();
        assert_eq!(enter(&mut connections), Entered { number: 1, instead_of: None });
        assert_eq!(connections.tick(Ticks(1)), []);
        assert_eq!(enter(&mut connections), Entered { number: 2, instead_of: None });
        assert_eq!(enter(&mut connections), Entered { number: 3, instead_of: Some(1) });
        connections.leave(1);
        connections.leave(3);
        assert_eq!(connections.tick(Ticks(HANDSHAKE_TIMEOUT.0 - 1)), []);
        assert_eq!(connections.tick(Ticks(1)), [2]);
        assert_eq!(connections.open(), 0);
    }

    #[test]
    fn connection_exempt_from_timeout_can_be_evicted() {
        let mut connections = Connections::of_members(1, TimeoutScale::default());
        let exempt = connections.enter().unwrap().number;
        connections.exempt_from_timeout(exempt);
        assert_eq!(connections.tick(Ticks(100 * HANDSHAKE_TIMEOUT.0)), []);
        assert_eq!(connections.enter().unwrap().instead_of, Some(exempt));
        connections.exempt_from_timeout(exempt);
        assert_eq!(connections.open(), 1, "what was closed does not come back");
    }
}
