//! Manages the connections to one peer: which one carries messages, when to dial, and what to log.
//!
//! ```text
//!             this member               peer
//!   dialed 4      |=====================>|   each side can send on either connection,
//!   accepted 7    |<=====================|   and prefers the one that it dialed
//!                 |                      |
//!                 |----- heartbeat ----->|   "this is 4; I receive on 7", every second
//! ```
//! Connectivity can be asymmetric. A member may be impossible to dial because its DNS name is
//! published late or its address has changed, and a connection can fail in only one direction. Each
//! side therefore sends heartbeats on every connection, listing the connections on which it has
//! received data.
//!
//! A member prefers the connection that it dialed, because only that one is tied to the peer's URL
//! and certificate. Any process, including a running clone, can claim the peer's identity in a
//! handshake. The cost is that TCP acknowledgments need separate packets.
//!
//! A member on release 0.1.0 (protocol 2) sends only on dialed connections, receives only on
//! accepted ones, and sends no heartbeats.
//!
//! Invariants:
//! - If the peer reads from any open connection, one of those is the route. Connections with
//!   confirmed delivery take precedence.
//! - A connection is replaced only by a newer one dialed by the same side that has received data. A
//!   handshake is not enough.
//! - At most [`MOST`] connections are open.
//! - While no dialed connection works, the member redials at most [`PAUSES`]`.1` after the last
//!   attempt.

mod connection;
mod dial;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;

use self::connection::Connection;
use self::dial::Dialler;
use crate::planted::Bug;
use crate::types::Ticks;

pub use self::dial::{ANSWER, PAUSES};

/// The supported peer protocol versions. Two members use the newest that both support.
pub const PROTOCOLS: RangeInclusive<u64> = 2..=DISK_REPORTS;
/// The first protocol version with bidirectional connections and heartbeats.
pub const TWO_WAY: u64 = 3;
/// The first protocol version with latency probes.
pub const PROBES: u64 = 4;
/// The first protocol version with [disk reports](crate::member::DiskReport).
pub const DISK_REPORTS: u64 = 5;
/// Whether a member with this protocol version can apply auth commands. An older release can never
/// get past such an entry, so none may be proposed while it is a member.
#[must_use]
pub const fn knows_users(protocol: u64) -> bool {
    protocol >= TWO_WAY
}

/// The maximum number of connections to one peer: a current and a draining one in each direction,
/// and an accepted one that has only completed the handshake.
pub const MOST: usize = 5;

const BEAT: Ticks = Ticks(100);
/// A connection is considered broken if the peer has not confirmed delivery on it for this long.
const CONFIRMATION_TIMEOUT: Ticks = Ticks(300);
/// A replaced connection is closed after being idle for this long.
const DRAIN_TIMEOUT: Ticks = Ticks(200);
/// A reachable peer that has not dialed back within this time probably cannot.
const ONE_WAY: Ticks = Ticks(1000);

/// Identifies a connection by its direction and an increasing number.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum ConnectionId {
    /// An inbound connection.
    Accepted(u64),
    /// An outbound connection, with the number of its dial attempt.
    Dialled(u64),
}

/// An input to a `Link`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Time has passed.
    Tick(Ticks),
    /// This dial attempt has connected and sent its handshake, and awaits the response.
    Reached(u64),
    /// The peer accepted the handshake. Holds the attempt and the negotiated protocol version.
    Dialled(u64, u64),
    /// An attempt has failed, for this reason.
    Failed(u64, String),
    /// An inbound handshake completed. Holds the connection number and the protocol version.
    Accepted(u64, u64),
    /// Data arrived on a connection. Report the first arrival, and then one per tick.
    Heard(ConnectionId),
    /// A heartbeat arrived on a connection.
    Beat(ConnectionId, Beat),
    /// A connection has closed, for this reason.
    Broken(ConnectionId, String),
    /// The peer now has this many addresses. With zero, it cannot be dialed.
    Addresses(usize),
}

/// An action for the driver.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Dial the peer at one of its addresses.
    Dial {
        /// The number of the attempt.
        attempt: u64,
        /// The index of the address.
        address: usize,
    },
    /// Send messages over this connection from now on, or drop them if `None`.
    Route(Option<ConnectionId>),
    /// Send a heartbeat.
    Beat(ConnectionId, Beat),
    /// Close a connection, or give up an attempt. Further inputs about it are not needed.
    Close(ConnectionId),
    /// Log this event.
    Tell(News),
}

/// A connection-level heartbeat, which tells the receiver on which connections its data arrives.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Beat {
    /// The sender's ID for the connection that carries this heartbeat.
    pub name: u64,
    /// The receiver's IDs for the connections on which the sender has received data since its last
    /// heartbeat.
    pub heard: Vec<u64>,
}

/// A connectivity change to log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum News {
    /// Dialling fails, for a reason that was not reported yet.
    Unreached {
        /// The index of the address.
        address: usize,
        /// The reason.
        why: String,
    },
    /// Dialing fails, so messages use an inbound connection.
    Detour,
    /// The peer is reachable again.
    Reached,
    /// A working connection has closed.
    Lost(String),
    /// The peer is reachable, but does not connect to this member.
    OneWay,
}

/// The connections to one peer.
#[derive(Debug)]
pub struct Link {
    now: Ticks,
    dialler: Dialler,
    open: Vec<Connection>,
    route: Option<ConnectionId>,
    next_beat: Ticks,
    /// Whether it was reported that messages go over the peer's connection only.
    detour: bool,
    /// Since when the peer has been reachable without dialing back. `None` once that is reported.
    undialled: Option<Ticks>,
}

impl Link {
    /// Creates a link to a peer with this many `addresses`. The first dial attempt is due
    /// immediately.
    #[must_use]
    pub fn new(addresses: usize, _: Option<Bug>) -> Self {
        Self {
            now: Ticks(0),
            dialler: Dialler::new(addresses),
            open: Vec::new(),
            route: None,
            next_beat: BEAT,
            detour: false,
            undialled: Some(Ticks(0)),
        }
    }

    /// Pauses for at most 150 ms before it redials an address. Members need this to reach a
    /// stale sole voter while it [listens](crate::startup::LISTEN).
    #[must_use]
    pub fn with_prompt_redial(mut self) -> Self {
        self.dialler.is_prompt = true;
        self
    }

    /// Consumes one input; appends to `out` what the caller must do, in order.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Tick(ticks) => self.on_tick(ticks, out),
            Input::Reached(attempt) => self.dialler.on_reached(attempt, self.now),
            Input::Dialled(attempt, protocol) => self.on_dialled(attempt, protocol, out),
            Input::Failed(attempt, why) => {
                if self.dialler.is_trying(attempt) {
                    self.fail(why, out);
                }
            }
            Input::Accepted(number, protocol) => self.on_accepted(number, protocol, out),
            Input::Heard(id) => {
                // Only the first arrival on a connection can change the route.
                if !self.on_heard(id) {
                    return;
                }
            }
            Input::Beat(id, beat) => self.on_beat(id, &beat),
            Input::Addresses(addresses) => self.dialler.readdress(addresses, self.now),
            Input::Broken(id, why) => self.on_broken(id, why, out),
        }
        self.close_replaced(out);
        self.choose_route(out);
        self.check_invariants();
    }

    /// Handles [`Input::Failed`] for an attempt that failed with "connection refused".
    ///
    /// Returns whether the peer appears to be down: no connection is open, and each of its addresses
    /// has refused one since. Pass that to [`Member::report_down`](crate::member::Member::report_down).
    #[must_use]
    pub fn refused(&mut self, attempt: u64, reason: String, out: &mut Vec<Output>) -> bool {
        let is_evidence = self.dialler.is_trying(attempt) && self.open.is_empty();
        self.step(Input::Failed(attempt, reason), out);
        is_evidence && self.dialler.on_refused()
    }

    /// Returns the time until the next timer is due.
    #[must_use]
    pub fn rest(&self) -> Ticks {
        let dial = if self.is_reached() { None } else { self.dialler.due() };
        let due = dial.map_or(self.next_beat, |dial| dial.min(self.next_beat));
        Ticks(due.0.saturating_sub(self.now.0))
    }

    fn on_tick(&mut self, ticks: Ticks, out: &mut Vec<Output>) {
        // A longer time means that this member was paused, not that the peer was silent.
        self.now.0 += ticks.0.min(BEAT.0);
        if self.next_beat <= self.now {
            self.next_beat = Ticks(self.now.0 + BEAT.0);
            self.beat(out);
            self.report_conditions(out);
        }
        if self.open.iter().any(|each| each.is_dialled() && each.is_good(self.now)) {
            out.extend(self.dialler.on_good().map(Output::Tell));
        }
        if let Some(attempt) = self.dialler.overdue(self.now) {
            out.push(Output::Close(ConnectionId::Dialled(attempt)));
            self.fail(dial::no_answer(), out);
        }
        if !self.is_reached() {
            out.extend(self.dialler.dial(self.now));
        }
    }

    /// Whether an outbound connection has confirmed delivery.
    #[must_use]
    pub fn is_reached(&self) -> bool {
        self.open.iter().any(|each| each.is_dialled() && each.is_heard(self.now))
    }

    fn beat(&mut self, out: &mut Vec<Output>) {
        let heard: Vec<u64> = self.open.iter_mut().filter_map(Connection::take_heard).collect();
        for each in self.open.iter().filter(|each| each.has_beats() && !self.is_replaced(each)) {
            let beat = Beat { name: each.name(), heard: heard.clone() };
            out.push(Output::Beat(each.id, beat));
        }
    }

    /// Reports conditions that have lasted for a while and that the operator should fix.
    fn report_conditions(&mut self, out: &mut Vec<Output>) {
        let detour =
            self.dialler.is_failing() && matches!(self.route, Some(ConnectionId::Accepted(_)));
        if detour && !self.detour {
            out.push(Output::Tell(News::Detour));
        }
        self.detour = detour;
        let dialled_by_peer = self.open.iter().any(|each| !each.is_dialled());
        if dialled_by_peer || !self.is_reached() {
            self.undialled = Some(self.now);
        } else if self.undialled.is_some_and(|since| self.now.0 - since.0 >= ONE_WAY.0) {
            self.undialled = None;
            out.push(Output::Tell(News::OneWay));
        }
    }

    fn on_dialled(&mut self, attempt: u64, protocol: u64, out: &mut Vec<Output>) {
        let id = ConnectionId::Dialled(attempt);
        if !self.dialler.is_trying(attempt) {
            return out.push(Output::Close(id));
        }
        self.dialler.on_dialled(self.now);
        // The handshake response proves that both directions work.
        let connection = Connection::heard(id, protocol, self.now);
        if connection.has_beats() {
            // The other side uses this connection only when something has arrived on it.
            out.push(Output::Beat(id, Beat { name: connection.name(), heard: Vec::new() }));
        }
        self.open.push(connection);
    }

    fn on_accepted(&mut self, number: u64, protocol: u64, out: &mut Vec<Output>) {
        let id = ConnectionId::Accepted(number);
        let only_greeted = |each: &Connection| !each.is_dialled() && !each.has_spoken();
        for former in self.open.extract_if(.., |each| only_greeted(each)) {
            out.push(Output::Close(former.id));
        }
        self.open.push(Connection::greeted(id, protocol, self.now));
        self.dialler.forget_refusals();
        // A peer that dials is up, so dialling it will probably succeed.
        self.dialler.hurry(self.now);
    }

    /// Records that data arrived, and returns whether it was the first time.
    fn on_heard(&mut self, id: ConnectionId) -> bool {
        let now = self.now;
        self.open.iter_mut().find(|each| each.id == id).is_some_and(|each| each.on_heard(now))
    }

    fn on_beat(&mut self, id: ConnectionId, beat: &Beat) {
        let now = self.now;
        self.on_heard(id);
        if let Some(connection) = self.open.iter_mut().find(|each| each.id == id) {
            connection.peers_name = Some(beat.name);
        }
        let ours = |each: &&mut Connection| beat.heard.contains(&each.name());
        self.open.iter_mut().filter(ours).for_each(|each| each.on_answered(now));
    }

    fn on_broken(&mut self, id: ConnectionId, why: String, out: &mut Vec<Output>) {
        let Some(at) = self.open.iter().position(|each| each.id == id) else { return };
        let connection = self.open.remove(at);
        let is_good = connection.is_good(self.now);
        // If two connections end together, one report is enough.
        let matters = connection.is_dialled() && self.route == Some(id) || self.detour;
        if connection.is_dialled() && !self.is_reached() && !self.dialler.is_busy() {
            if !is_good {
                return self.fail(why, out);
            }
            out.extend(self.dialler.on_good().map(Output::Tell));
            self.dialler.rest(self.now);
        }
        if is_good && matters {
            out.push(Output::Tell(News::Lost(why)));
        }
    }

    fn fail(&mut self, why: String, out: &mut Vec<Output>) {
        let news = self.dialler.fail(self.now, why);
        out.extend(news.map(|(address, why)| Output::Tell(News::Unreached { address, why })));
    }

    /// Whether a newer connection in the same direction has received data.
    fn is_replaced(&self, connection: &Connection) -> bool {
        self.open.iter().any(|it| it.replaces(connection))
    }

    /// Closes connections that were replaced, once they carry no more messages.
    fn close_replaced(&mut self, out: &mut Vec<Output>) {
        let newer = |each: &Connection| self.open.iter().filter(|it| it.replaces(each)).count();
        let drained =
            |each: &Connection| !each.has_beats() || each.is_silent(self.now, DRAIN_TIMEOUT);
        // In each direction, one replaced connection may keep draining.
        let is_over = |each: &&Connection| newer(each) > 1 || newer(each) == 1 && drained(each);
        let over: Vec<_> = self.open.iter().filter(is_over).map(|each| each.id).collect();
        self.open.retain(|each| !over.contains(&each.id));
        out.extend(over.into_iter().map(Output::Close));
    }

    /// Prefers connections that work, then those that this member has dialled, then the newest.
    fn choose_route(&mut self, out: &mut Vec<Output>) {
        let usable = self.open.iter().filter(|each| each.listens());
        let merit = |each: &&Connection| (each.is_heard(self.now), each.id);
        let best = usable.max_by_key(merit).map(|each| each.id);
        if best != self.route {
            self.route = best;
            out.push(Output::Route(best));
        }
    }

    fn check_invariants(&self) {
        assert!(self.open.len() <= MOST, "too many connections: {:?}", self.open);
        let heard = |each: &&Connection| each.listens() && each.is_heard(self.now);
        let mut heard = self.open.iter().filter(heard).map(|each| Some(each.id)).peekable();
        let reliable = heard.peek().is_none() || heard.any(|each| each == self.route);
        assert!(reliable, "unconfirmed route: {:?} of {:?}", self.route, self.open);
    }
}

impl ConnectionId {
    fn is_newer_than(self, other: Self) -> bool {
        match (self, other) {
            (Self::Accepted(one), Self::Accepted(other))
            | (Self::Dialled(one), Self::Dialled(other)) => one > other,
            (Self::Accepted(_), Self::Dialled(_)) | (Self::Dialled(_), Self::Accepted(_)) => false,
        }
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted(number) => write!(f, "accepted {number}"),
            Self::Dialled(attempt) => write!(f, "dialled {attempt}"),
        }
    }
}
