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
//! Invariants:
//! - If the peer reads from any open connection, one of those is the route. Connections with
//!   confirmed delivery take precedence.
//! - A connection is replaced only by a newer one dialed by the same side that has received data. A
//!   handshake is not enough.
//! - At most [`MAX_CONNECTIONS`] connections are open.
//! - While no dialed connection works, the member redials at most [`MAX_BACKOFF`] after the last
//!   attempt.

pub mod bulk;
mod connection;
mod dial;
mod timeout_scale;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use self::connection::Connection;
use self::dial::Dialler;
use crate::types::Ticks;

pub use self::dial::{HANDSHAKE_TIMEOUT, MAX_BACKOFF, MIN_BACKOFF};
pub use self::timeout_scale::TimeoutScale;

/// The maximum number of connections to one peer: a current and a draining one in each direction,
/// and an accepted one that has only completed the handshake.
pub const MAX_CONNECTIONS: usize = 5;

const HEARTBEAT_INTERVAL: Ticks = Ticks(100);
/// A connection is considered broken if the peer has not confirmed delivery on it for this long.
const CONFIRMATION_TIMEOUT: Ticks = Ticks(300);
/// A replaced connection is closed after being idle for this long.
const DRAIN_TIMEOUT: Ticks = Ticks(200);
/// A reachable peer that has not dialed back within this time probably cannot.
const DIAL_BACK_TIMEOUT: Ticks = Ticks(1000);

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
    /// The peer accepted the handshake of this attempt.
    Dialled(u64),
    /// An attempt has failed, for this reason.
    Failed(u64, String),
    /// The handshake of the inbound connection with this number has completed.
    Accepted(u64),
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
    Tell(LinkNotice),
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
pub enum LinkNotice {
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
    scale: TimeoutScale,
    dialler: Dialler,
    open: Vec<Connection>,
    route: Option<ConnectionId>,
    next_beat: Ticks,
    /// Whether it was reported that messages go over the peer's connection only.
    detour_reported: bool,
    /// Since when the peer has been reachable without dialing back. `None` once that is reported.
    one_way_since: Option<Ticks>,
}

impl Link {
    /// Creates a link to a peer with this many `addresses`. The first dial attempt is due
    /// immediately.
    #[must_use]
    pub fn new(addresses: usize, scale: TimeoutScale) -> Self {
        Self {
            now: Ticks(0),
            scale,
            dialler: Dialler::new(addresses, scale.ticks(HANDSHAKE_TIMEOUT)),
            open: Vec::new(),
            route: None,
            next_beat: HEARTBEAT_INTERVAL,
            detour_reported: false,
            one_way_since: Some(Ticks(0)),
        }
    }

    /// Consumes one input; appends to `out` what the caller must do, in order.
    pub fn step(&mut self, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Tick(ticks) => self.on_tick(ticks, out),
            Input::Reached(attempt) => self.dialler.on_reached(attempt, self.now),
            Input::Dialled(attempt) => self.on_dialled(attempt, out),
            Input::Failed(attempt, reason) => {
                if self.dialler.is_trying(attempt) {
                    self.fail(reason, out);
                }
            }
            Input::Accepted(number) => self.on_accepted(number, out),
            Input::Heard(id) => {
                // Only the first arrival on a connection can change the route.
                if !self.on_received(id) {
                    return;
                }
            }
            Input::Beat(id, beat) => self.on_beat(id, &beat),
            Input::Addresses(addresses) => self.dialler.set_addresses(addresses, self.now),
            Input::Broken(id, reason) => self.on_broken(id, reason, out),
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
        // If the network has dropped its reset, a connection outlives the peer's process.
        let (now, timeout) = (self.now, self.scale.ticks(CONFIRMATION_TIMEOUT));
        let silent = self.open.extract_if(.., |conn| conn.is_silent(now, timeout));
        out.extend(silent.map(|conn| Output::Close(conn.id)));
        self.step(Input::Failed(attempt, reason), out);
        is_evidence && self.dialler.on_refused()
    }

    /// Returns the time until the next timer is due.
    #[must_use]
    pub fn next_wakeup(&self) -> Ticks {
        let dial = if self.is_reached() { None } else { self.dialler.due() };
        let due = dial.map_or(self.next_beat, |dial| dial.min(self.next_beat));
        Ticks(due.0.saturating_sub(self.now.0))
    }

    fn on_tick(&mut self, ticks: Ticks, out: &mut Vec<Output>) {
        // A longer time means that this member was paused, not that the peer was silent.
        self.now.0 += ticks.0.min(HEARTBEAT_INTERVAL.0);
        if self.next_beat <= self.now {
            self.next_beat = Ticks(self.now.0 + HEARTBEAT_INTERVAL.0);
            self.send_heartbeats(out);
            self.report_conditions(out);
        }
        if self.open.iter().any(|conn| conn.is_dialled() && conn.is_stable(self.now)) {
            out.extend(self.dialler.on_stable().map(Output::Tell));
        }
        if let Some(attempt) = self.dialler.overdue(self.now) {
            out.push(Output::Close(ConnectionId::Dialled(attempt)));
            self.fail(self.dialler.timeout_reason(), out);
        }
        if !self.is_reached() {
            out.extend(self.dialler.dial(self.now));
        }
    }

    /// Whether an outbound connection has confirmed delivery.
    #[must_use]
    pub fn is_reached(&self) -> bool {
        self.open.iter().any(|conn| conn.is_dialled() && conn.is_confirmed(self.now, self.scale))
    }

    /// Returns a working connection other than the route. This member sends no bulk data on it.
    #[must_use]
    pub fn spare_route(&self) -> Option<ConnectionId> {
        let works =
            |conn: &&Connection| conn.is_confirmed(self.now, self.scale) && !self.is_replaced(conn);
        self.open.iter().filter(works).map(|conn| conn.id).find(|id| Some(*id) != self.route)
    }

    fn send_heartbeats(&mut self, out: &mut Vec<Output>) {
        let heard: Vec<u64> = self.open.iter_mut().filter_map(Connection::take_ack).collect();
        for conn in self.open.iter().filter(|conn| !self.is_replaced(conn)) {
            let beat = Beat { name: conn.local_id(), heard: heard.clone() };
            out.push(Output::Beat(conn.id, beat));
        }
    }

    /// Reports conditions that have lasted for a while and that the operator should fix.
    fn report_conditions(&mut self, out: &mut Vec<Output>) {
        let detour =
            self.dialler.is_failing() && matches!(self.route, Some(ConnectionId::Accepted(_)));
        if detour && !self.detour_reported {
            out.push(Output::Tell(LinkNotice::Detour));
        }
        self.detour_reported = detour;
        let dialled_by_peer = self.open.iter().any(|conn| !conn.is_dialled());
        if dialled_by_peer || !self.is_reached() {
            self.one_way_since = Some(self.now);
        } else if self
            .one_way_since
            .is_some_and(|since| self.now.0 - since.0 >= self.scale.ticks(DIAL_BACK_TIMEOUT).0)
        {
            self.one_way_since = None;
            out.push(Output::Tell(LinkNotice::OneWay));
        }
    }

    fn on_dialled(&mut self, attempt: u64, out: &mut Vec<Output>) {
        let id = ConnectionId::Dialled(attempt);
        if !self.dialler.is_trying(attempt) {
            return out.push(Output::Close(id));
        }
        self.dialler.on_dialled(self.now);
        // The handshake response proves that both directions work.
        let connection = Connection::established(id, self.now);
        // The other side uses this connection only when something has arrived on it.
        out.push(Output::Beat(id, Beat { name: connection.local_id(), heard: Vec::new() }));
        self.open.push(connection);
    }

    fn on_accepted(&mut self, number: u64, out: &mut Vec<Output>) {
        let id = ConnectionId::Accepted(number);
        let is_handshake_only = |conn: &Connection| !conn.is_dialled() && !conn.has_received();
        for former in self.open.extract_if(.., |conn| is_handshake_only(conn)) {
            out.push(Output::Close(former.id));
        }
        self.open.push(Connection::accepted(id, self.now));
        self.dialler.forget_refusals();
        // A peer that dials is up, so dialling it will probably succeed.
        self.dialler.dial_soon(self.now);
    }

    /// Records that data arrived, and returns whether it was the first time.
    fn on_received(&mut self, id: ConnectionId) -> bool {
        let now = self.now;
        self.open.iter_mut().find(|conn| conn.id == id).is_some_and(|conn| conn.on_received(now))
    }

    fn on_beat(&mut self, id: ConnectionId, beat: &Beat) {
        let now = self.now;
        self.on_received(id);
        if let Some(connection) = self.open.iter_mut().find(|conn| conn.id == id) {
            connection.remote_id = Some(beat.name);
        }
        let ours = |conn: &&mut Connection| beat.heard.contains(&conn.local_id());
        self.open.iter_mut().filter(ours).for_each(|conn| conn.on_confirmed(now));
        if self.open.iter_mut().any(|conn| conn.is_dialled() && ours(&conn)) {
            self.dialler.on_response();
        }
    }

    fn on_broken(&mut self, id: ConnectionId, reason: String, out: &mut Vec<Output>) {
        let Some(index) = self.open.iter().position(|conn| conn.id == id) else { return };
        let connection = self.open.remove(index);
        let is_stable = connection.is_stable(self.now);
        // If two connections end together, one report is enough.
        let should_report =
            connection.is_dialled() && self.route == Some(id) || self.detour_reported;
        if connection.is_dialled() && !self.is_reached() && !self.dialler.is_busy() {
            if !is_stable {
                return self.fail(reason, out);
            }
            out.extend(self.dialler.on_stable().map(Output::Tell));
            self.dialler.back_off(self.now);
        }
        if is_stable && should_report {
            out.push(Output::Tell(LinkNotice::Lost(reason)));
        }
    }

    fn fail(&mut self, reason: String, out: &mut Vec<Output>) {
        let report = self.dialler.fail(self.now, reason);
        out.extend(
            report.map(|(address, reason)| {
                Output::Tell(LinkNotice::Unreached { address, why: reason })
            }),
        );
    }

    /// Whether a newer connection in the same direction has received data.
    fn is_replaced(&self, connection: &Connection) -> bool {
        self.open.iter().any(|it| it.replaces(connection))
    }

    /// Closes connections that were replaced, once they carry no more messages.
    fn close_replaced(&mut self, out: &mut Vec<Output>) {
        let newer = |conn: &Connection| self.open.iter().filter(|it| it.replaces(conn)).count();
        let drained = |conn: &Connection| conn.is_silent(self.now, self.scale.ticks(DRAIN_TIMEOUT));
        // In each direction, one replaced connection may keep draining.
        let is_obsolete = |conn: &&Connection| newer(conn) > 1 || newer(conn) == 1 && drained(conn);
        if !self.open.iter().any(|conn| is_obsolete(&conn)) {
            return; // The common case.
        }
        let obsolete: Vec<_> = self.open.iter().filter(is_obsolete).map(|conn| conn.id).collect();
        self.open.retain(|conn| !obsolete.contains(&conn.id));
        out.extend(obsolete.into_iter().map(Output::Close));
    }

    /// Prefers connections that work, then those that this member has dialled, then the newest.
    fn choose_route(&mut self, out: &mut Vec<Output>) {
        let usable = self.open.iter().filter(|conn| conn.has_received());
        let rank = |conn: &&Connection| (conn.is_confirmed(self.now, self.scale), conn.id);
        let best = usable.max_by_key(rank).map(|conn| conn.id);
        if best != self.route {
            self.route = best;
            out.push(Output::Route(best));
        }
    }

    fn check_invariants(&self) {
        assert!(self.open.len() <= MAX_CONNECTIONS, "too many connections: {:?}", self.open);
        let heard = |conn: &&Connection| conn.is_confirmed(self.now, self.scale);
        let mut heard = self.open.iter().filter(heard).map(|conn| Some(conn.id)).peekable();
        let reliable = heard.peek().is_none() || heard.any(|conn| conn == self.route);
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
