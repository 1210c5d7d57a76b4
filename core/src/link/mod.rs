//! The connections to one other member: which of them carries messages, when to dial, what to
//! report to the operator.
//!
//! ```text
//!                 this member           the other one
//!   dialled 4         |=====================>|     each side sends over whichever is open:
//!   accepted 7        |<=====================|     its own first, as long as that works
//!                     |                      |
//!                     |--beat "you are 4; I hear you on 7" -->|      each second, on all of them
//! ```
//! A member may be able to dial others that cannot dial it: its name is published late, or its
//! address has changed. And a connection may still work in one direction when it has stopped
//! working in the other. So each side sends beats on every connection, which name those on which it
//! has received something (*heard* the other side).
//!
//! Its own connection comes first because only that is tied to the peer's URL and certificate: anybody can greet in the
//! peer's name, a running copy of it, too. The price is that TCP acknowledges messages with packets of their own.
//!
//! A member of the first release (protocol 2) sends only on connections that it has dialled,
//! receives only on those that it has accepted, and sends no beats.
//!
//! Invariants:
//! - C1. While any connection is open from which the peer reads messages, one of these is the route
//!   for them; and one on which the peer is known to receive them, if there is any.
//! - C2. A connection is closed only in favour of a newer one of the same dialler on which
//!   something has arrived: a greeting is not enough.
//! - C3. At most [`MOST`] connections are open.
//! - C4. While no connection that this member has dialled works, it dials, at the latest
//!   [`PAUSES`]`.1` after the last attempt.
//!
//! Not here: sockets, names and the bytes of a greeting (`node/server/src/peer/`); whether a peer's
//! messages may be accepted at all.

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

/// The protocols between members that this release supports: two members use the newest common one.
pub const PROTOCOLS: RangeInclusive<u64> = 2..=DISK_REPORTS;
/// From this one on both sides send on each connection, and there are beats.
pub const TWO_WAY: u64 = 3;
/// From this one on each side answers the other's probes, which measure how long a message takes.
pub const PROBES: u64 = 4;
/// From this one on members exchange [reports](crate::member::DiskReport) about their disks.
pub const DISK_REPORTS: u64 = 5;
/// Whether a member that speaks this protocol can apply commands about users. An older release stops
/// for ever at such an entry of the log, so there must be none while it takes part.
#[must_use]
pub const fn knows_users(protocol: u64) -> bool {
    protocol >= TWO_WAY
}

/// Connections to one peer, at most. Of those that either side dialled: the one in use, the one
/// before, which may still carry messages, and of the peer's one that was only greeted.
pub const MOST: usize = 5;

/// Between two beats.
const BEAT: Ticks = Ticks(100);
/// If the peer has not confirmed for so long that it receives something on a connection, that does
/// not work.
const CONFIRMATION_TIMEOUT: Ticks = Ticks(300);
/// A connection that was replaced is closed when nothing has arrived on it for so long.
const DRAIN_TIMEOUT: Ticks = Ticks(200);
/// A peer that is reached and has not dialled for so long probably cannot.
const ONE_WAY: Ticks = Ticks(1000);

/// A connection, by who has dialled it. Numbers grow.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub enum ConnectionId {
    /// The peer has dialled it.
    Accepted(u64),
    /// This member has dialled it: the number of the attempt.
    Dialled(u64),
}

/// Everything that can happen to the connections.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// Time has passed.
    Tick(Ticks),
    /// An attempt has reached the peer, which was greeted and has not answered yet.
    Reached(u64),
    /// The peer has accepted an attempt; with the newest protocol that both support.
    Dialled(u64, u64),
    /// An attempt has failed, for this reason.
    Failed(u64, String),
    /// The peer has dialled, greeted, and been answered.
    Accepted(u64, u64),
    /// Something arrived on a connection: to be reported the first time, and once between two
    /// ticks.
    Heard(ConnectionId),
    /// A beat arrived on a connection.
    Beat(ConnectionId, Beat),
    /// A connection has ended.
    Broken(ConnectionId, String),
    /// The peer has so many addresses from here on. None: it cannot be dialled.
    Addresses(usize),
}

/// Everything that the connections can ask for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Output {
    /// Dial the peer at one of its addresses.
    Dial {
        /// The number of the attempt.
        attempt: u64,
        /// Which address, counted from 0.
        address: usize,
    },
    /// Messages go over this connection from here on; none: they are lost.
    Route(Option<ConnectionId>),
    /// Send a beat.
    Beat(ConnectionId, Beat),
    /// Close a connection, or give up an attempt. Further inputs about it are not needed.
    Close(ConnectionId),
    /// Report this to the operator.
    Tell(News),
}

/// What the two ends of a connection tell each other about all connections between them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Beat {
    /// The sender's name for the connection that carries this.
    pub name: u64,
    /// The connections on which the sender has received something since its last beat, by the
    /// receiver's names.
    pub heard: Vec<u64>,
}

/// What is reported to the operator.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum News {
    /// Dialling fails, for a reason that was not reported yet.
    Unreached {
        /// Which address.
        address: usize,
        /// The reason.
        why: String,
    },
    /// Messages go over a connection that the peer has dialled, because dialling it fails.
    Detour,
    /// The peer is reached, after it was not.
    Reached,
    /// A connection that had worked has ended.
    Lost(String),
    /// The peer is reached, and does not reach this member.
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
    /// Since when the peer has not dialled though it is reached; none if that was reported.
    undialled: Option<Ticks>,
}

impl Link {
    /// No connection to a peer that has so many addresses, and the first attempt due at once.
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
                // The usual case: nothing follows from it.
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

    /// The time until something is due, if there is no other input.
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

    /// Whether a connection that this member has dialled is heard.
    #[must_use]
    pub fn is_reached(&self) -> bool {
        self.open.iter().any(|each| each.is_dialled() && each.is_heard(self.now))
    }

    /// Sends beats: on which connections the peer was heard, and this member's name for each.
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
        // The answer to the greeting has shown that both directions work.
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

    /// Returns whether it was the first time. A dialler sends only after it was answered, so it has
    /// then received something, too.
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

    /// Whether something has arrived on a later connection of the same dialler.
    fn is_replaced(&self, connection: &Connection) -> bool {
        self.open.iter().any(|it| it.replaces(connection))
    }

    /// Closes connections that were replaced, once they carry no more messages.
    fn close_replaced(&mut self, out: &mut Vec<Output>) {
        let newer = |each: &Connection| self.open.iter().filter(|it| it.replaces(each)).count();
        let drained =
            |each: &Connection| !each.has_beats() || each.is_silent(self.now, DRAIN_TIMEOUT);
        // Of each dialler, one may go on for a while.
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
        assert!(self.open.len() <= MOST, "C3: {:?}", self.open);
        let heard = |each: &&Connection| each.listens() && each.is_heard(self.now);
        let mut heard = self.open.iter().filter(heard).map(|each| Some(each.id)).peekable();
        let reliable = heard.peek().is_none() || heard.any(|each| each == self.route);
        assert!(reliable, "C1: {:?} of {:?}", self.route, self.open);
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
