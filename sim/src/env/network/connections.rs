//! Individual connections between members, and their faults.
//!
//! ```text
//!   dial --> is the peer dialable? does its reply arrive? --> a connection with two ends
//!                                                            either end may be muted
//! ```
//! A partition blocks all traffic between two members, but these faults are narrower. A connection
//! may silently become one-way for the rest of its life. A member may be able to dial but not be
//! dialed, because its DNS name is published late or its address has changed.
//!
//! Invariants:
//! - The behavior of a connection depends on the seed, the two members, and the dialer's boot and
//!   attempt numbers.
//! - Signals arrive in the order in which they were sent, as with TCP. A signal's latency only
//!   determines when the next queued one arrives.

use std::collections::VecDeque;

use quorate_core::link::{Beat, ConnectionId};

use super::latencies::Latencies;
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::Micros;
use crate::plan::{LinkLatency, Settings};

/// One of the two ends of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct End {
    /// The index of the connection.
    pub connection: usize,
    /// 0 for the end of the member that dialled, 1 for the other one.
    pub side: usize,
}

/// The process that owns an end of a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EndOwner {
    /// The member's index, from 0.
    pub host: usize,
    /// The boot number of its process.
    pub boot: u64,
    /// Its local ID for the connection.
    pub id: ConnectionId,
}

/// A connection-level event, as opposed to a Raft message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Signal {
    /// The peer has dialed and sent its handshake.
    Greeting,
    /// The handshake has reached the peer's machine.
    Reached,
    /// The peer has accepted the handshake.
    Agreed,
    /// The attempt to connect has failed.
    Failed(&'static str),
    /// A heartbeat of the connection.
    Beat(Beat),
    /// The other end was closed.
    Gone(&'static str),
}

#[derive(Debug)]
struct Connection {
    rng: KeyedRng,
    owners: [Option<EndOwner>; 2],
    /// The members at the two ends, whether they have accepted it or not.
    hosts: [usize; 2],
    /// The sides whose outgoing data is dropped.
    muted: [bool; 2],
    /// Whether the handshake response was lost, so the dialer will abandon the connection.
    unanswered: bool,
    /// The boot numbers of the two processes, which outlast their ownership.
    boots: [u64; 2],
    sent: u64,
    /// What is in flight to each of the two ends, in the order in which it was sent.
    signals: [VecDeque<Signal>; 2],
}

/// All connections of a run.
#[derive(Debug)]
pub(crate) struct Connections {
    rng: KeyedRng,
    latencies: Latencies,
    jitter: Micros,
    all: Vec<Connection>,
    /// The closed connections whose indexes can be used again.
    free: Vec<usize>,
    /// The number of active faults that make each member undialable.
    undialable: Vec<u32>,
    /// The number of active faults that make each member's connections one-way.
    one_way: Vec<u32>,
    /// The links on which a firewall refuses connections, each with its fault.
    rejected: Vec<(u32, (usize, usize))>,
}

impl Connections {
    /// Creates an empty set of connections.
    #[must_use]
    pub(crate) fn new(settings: &Settings, latencies: &[LinkLatency]) -> Self {
        let members = settings.machines();
        let mut undialable = vec![0; members];
        if let Some(member) = (settings.undialable_member as usize).checked_sub(1) {
            undialable[member] = 1;
        }
        Self {
            rng: KeyedRng::new(settings.seed, "connection"),
            latencies: Latencies::new(settings, latencies),
            jitter: settings.jitter,
            all: Vec::new(),
            free: Vec::new(),
            undialable,
            one_way: vec![0; members],
            rejected: Vec::new(),
        }
    }

    /// Opens a connection to member `to`, and returns the dialer's end.
    pub(crate) fn dial(&mut self, dialler: EndOwner, to: usize) -> End {
        let ConnectionId::Dialled(attempt) = dialler.id else {
            panic!("{dialler:?} does not dial")
        };
        let rng = self.rng.of(dialler.host as u64).of(to as u64).of(dialler.boot).of(attempt);
        let (owners, hosts) = ([Some(dialler), None], [dialler.host, to]);
        let (muted, unanswered) = ([false; 2], false);
        let signals = Default::default();
        let new = Connection {
            rng,
            owners,
            hosts,
            muted,
            unanswered,
            boots: [dialler.boot, 0],
            sent: 0,
            signals,
        };
        let connection = self.free.pop().unwrap_or(self.all.len());
        match self.all.get_mut(connection) {
            Some(closed) => *closed = new,
            None => self.all.push(new),
        }
        End { connection, side: 0 }
    }

    /// Frees the closed connections, unless a signal or one of the messages `in_flight` needs them.
    #[cfg(not(target_family = "wasm"))]
    pub(super) fn free_closed(&mut self, in_flight: &[End]) {
        let is_unused = |index: &usize| {
            let Connection { owners, signals, .. } = &self.all[*index];
            *owners == [None; 2]
                && signals.iter().all(VecDeque::is_empty)
                && in_flight.iter().all(|end| end.connection != *index)
        };
        self.free = (0..self.all.len()).filter(is_unused).collect();
    }

    /// Accepts a connection. It becomes one-way if either member has a one-way fault.
    pub(crate) fn accept(&mut self, end: End, owner: EndOwner) {
        self.all[end.connection].owners[end.side] = Some(owner);
        self.all[end.connection].boots[end.side] = owner.boot;
        if self.all[end.connection].hosts.iter().any(|host| self.one_way[*host] > 0) {
            self.mute_one_side(end.connection);
        }
    }

    /// Returns the boot number of the process at an end.
    pub(crate) fn process(&self, end: End) -> u64 {
        self.all[end.connection].boots[end.side]
    }

    /// Returns the source of random decisions about what is sent from an end.
    pub(super) fn rng(&self, end: End) -> KeyedRng {
        self.all[end.connection].rng.of(end.side as u64)
    }

    /// Records that the handshake response was lost.
    pub(crate) fn mark_unanswered(&mut self, end: End) {
        self.all[end.connection].unanswered = true;
    }

    /// Whether the handshake response was lost.
    #[must_use]
    pub(crate) fn is_unanswered(&self, end: End) -> bool {
        self.all[end.connection].unanswered
    }

    /// Whether a member can be dialled at all.
    #[must_use]
    pub(crate) fn can_be_dialled(&self, host: usize) -> bool {
        self.undialable[host] == 0
    }

    /// Starts or ends a fault that makes a member undialable.
    pub(crate) fn set_undialable(&mut self, host: usize, on: bool) {
        self.undialable[host] =
            if on { self.undialable[host] + 1 } else { self.undialable[host] - 1 };
    }

    /// Starts or ends a fault that makes a member's open and new connections one-way. They stay
    /// one-way after the fault. Returns the number of open connections affected.
    pub(crate) fn set_one_way(&mut self, host: usize, on: bool) -> u64 {
        self.one_way[host] = if on { self.one_way[host] + 1 } else { self.one_way[host] - 1 };
        let affected = if on { self.open_to(host) } else { Vec::new() };
        affected.iter().for_each(|connection| self.mute_one_side(*connection));
        affected.len() as u64
    }

    /// Silently drops all further traffic on a member's open connections, as if its address had
    /// changed.
    pub(crate) fn mute_all(&mut self, host: usize) {
        for connection in self.open_to(host) {
            self.all[connection].muted = [true; 2];
        }
    }

    /// Begins a fault that refuses connections on these links. Returns the ends of the established
    /// connections, which the caller must reset.
    pub(crate) fn begin_rejecting(&mut self, fault: u32, links: &[(usize, usize)]) -> Vec<End> {
        self.rejected.extend(links.iter().map(|link| (fault, *link)));
        let is_hit = |connection: &usize| {
            let Connection { hosts: [from, to], owners, .. } = self.all[*connection];
            owners.iter().all(Option::is_some) && self.is_rejected(from, to)
        };
        let ends = |connection| [0, 1].map(|side| End { connection, side });
        (0..self.all.len()).filter(is_hit).flat_map(ends).collect()
    }

    pub(crate) fn end_rejecting(&mut self, fault: u32) {
        self.rejected.retain(|(id, _)| *id != fault);
    }

    pub(crate) fn is_rejected(&self, from: usize, to: usize) -> bool {
        self.rejected.iter().any(|(_, link)| [(from, to), (to, from)].contains(link))
    }

    /// Returns the process that owns an end, unless the end is closed.
    #[must_use]
    pub(crate) fn owner(&self, end: End) -> Option<EndOwner> {
        self.all[end.connection].owners[end.side]
    }

    /// The member at an end.
    #[must_use]
    pub(crate) fn host(&self, end: End) -> usize {
        self.all[end.connection].hosts[end.side]
    }

    /// Closes an end.
    pub(crate) fn drop_end(&mut self, end: End) {
        self.all[end.connection].owners[end.side] = None;
    }

    /// The open ends of a process.
    #[must_use]
    pub(crate) fn ends_of(&self, host: usize, boot: u64) -> Vec<End> {
        let held =
            |owner: &Option<EndOwner>| owner.is_some_and(|it| (it.host, it.boot) == (host, boot));
        let ends = |(connection, each): (usize, &Connection)| {
            let side = each.owners.iter().position(held)?;
            Some(End { connection, side })
        };
        self.all.iter().enumerate().filter_map(ends).collect()
    }

    /// Whether what is sent at an end arrives at the other one.
    #[must_use]
    pub(crate) fn carries(&self, end: End) -> bool {
        !self.all[end.connection].muted[end.side]
    }

    /// Draws the latency of the next signal.
    pub(crate) fn next_latency(&mut self, end: End) -> Micros {
        let connection = &mut self.all[end.connection];
        connection.sent += 1;
        let (from, to) = (connection.hosts[end.side], connection.hosts[end.other().side]);
        self.latencies.between(from, to)
            + connection.rng.named("latency").of(connection.sent).below(self.jitter + 1)
    }

    /// Puts a signal for an end in flight.
    pub(crate) fn put(&mut self, end: End, signal: Signal) {
        self.all[end.connection].signals[end.side].push_back(signal);
    }

    /// Takes the oldest signal in flight to an end.
    pub(crate) fn take(&mut self, end: End) -> Option<Signal> {
        self.all[end.connection].signals[end.side].pop_front()
    }

    fn open_to(&self, host: usize) -> Vec<usize> {
        let open = |each: &Connection| {
            each.hosts.contains(&host) && each.owners.iter().any(Option::is_some)
        };
        (0..self.all.len()).filter(|at| open(&self.all[*at])).collect()
    }

    fn mute_one_side(&mut self, index: usize) {
        let connection = &mut self.all[index];
        if connection.muted == [false; 2] {
            connection.muted[connection.rng.named("one way").below(2) as usize] = true;
        }
    }
}

impl End {
    /// The end on the other side.
    #[must_use]
    pub const fn other(self) -> Self {
        Self { connection: self.connection, side: 1 - self.side }
    }
}
