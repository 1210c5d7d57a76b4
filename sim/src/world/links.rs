//! The connections of a member: core's link machines, on simulated connections.
//!
//! ```text
//!   Link --dial--> Greeting --> peer's Link: accepted --> Agreed --> dialled --> route
//!     ^                                                                           |
//!     +--- ticks, heartbeats, ends of connections            envelopes <----------+
//! ```
//! Only some plans have connections. In all others, members always reach each other, except for
//! cuts and disturbed messages.
//!
//! Not here: what a connection carries (`network/connections.rs`).

use std::collections::BTreeMap;

use quorate_core::link::{ConnectionId, Input, Link, News, Output, TWO_WAY};
use quorate_core::member;
use quorate_core::types::Ticks;

use super::{Event, Name, World};
use crate::clock::{MILLI, Micros, SECOND};
use crate::counters::Counter;
use crate::network::connections::{End, EndOwner, Signal};
use crate::plan::Actor;
use crate::verdict::{Invariant, Violation};

/// The time until the system reports that a machine cannot be reached.
const UNREACHED: Micros = SECOND;
/// What arrives for a stalled process is tried again after this time.
const RETRY: Micros = 20 * MILLI;
/// After the faults, members that can dial each other must be connected within this time. It takes
/// up to 3 s to notice that a connection is dead or that an attempt has failed. After a pause the
/// next attempt must succeed.
const CONNECTED: Micros = 6 * SECOND;

/// How many connections a member accepts on which nobody has sent a greeting yet.
pub(super) const SILENT_CONNECTIONS: usize = 16;

/// The connections to one peer.
#[derive(Debug)]
pub(super) struct PeerLink {
    link: Link,
    open: BTreeMap<ConnectionId, End>,
    accepted: u64,
    /// The last attempt that the peer has accepted.
    dialled: Option<u64>,
    route: Option<End>,
    /// Those of the peer, once the store has listed it.
    urls: Option<Vec<String>>,
}

/// How an envelope leaves.
pub(super) enum Route {
    /// Members are always connected in this plan.
    Any,
    /// Over this connection.
    Over(End),
    /// Not at all.
    None,
}

impl World {
    /// The connections of a process that starts, by peer.
    pub(super) fn new_peer_links(&self, member: usize) -> BTreeMap<usize, PeerLink> {
        if self.plan.settings.connections == 0 {
            return BTreeMap::new();
        }
        let peer_link = || PeerLink {
            link: Link::new(1 + self.plan.settings.dead_addresses as usize, self.planted)
                .with_prompt_redial(),
            open: BTreeMap::new(),
            accepted: 0,
            dialled: None,
            route: None,
            urls: None,
        };
        (0..self.hosts.len())
            .filter(|peer| *peer != member)
            .map(|peer| (peer, peer_link()))
            .collect()
    }

    /// The store of a member lists a peer with these URLs.
    pub(super) fn readdress(&mut self, member: usize, peer: usize, urls: &[String]) {
        let Some(peer_link) = self.peer_link(member, peer) else { return };
        let before = peer_link.urls.replace(urls.to_vec());
        if before.is_some_and(|before| before != urls) {
            let addresses = 1 + self.plan.settings.dead_addresses as usize;
            self.step_link(member, peer, Input::Addresses(addresses));
        }
    }

    /// How a message to a member leaves.
    pub(super) fn route(&mut self, member: usize, to: usize) -> Route {
        if self.plan.settings.connections == 0 {
            return Route::Any;
        }
        let Some(end) = self.peer_link(member, to).and_then(|peer_link| peer_link.route) else {
            self.counters.count(Counter::Unconnected);
            return Route::None;
        };
        self.counters.add(Counter::OverPeers, end.side as u64);
        if self.network.connections.is_unanswered(end) {
            let (from, to) = (Name(member), Name(to));
            let what = format!("{from} speaks on a connection that {to} was never told is open");
            self.fail(Violation { invariant: Invariant::Liveness, what });
        }
        Route::Over(end)
    }

    /// An envelope has arrived over a connection. Returns whether a process still has this end.
    pub(super) fn on_heard(&mut self, end: End) -> bool {
        let Some(owner) = self.live_owner(end) else {
            self.reset(end);
            return false;
        };
        self.step_link(
            owner.host,
            self.network.connections.host(end.other()),
            Input::Heard(owner.id),
        );
        true
    }

    /// Time has passed for a member.
    pub(super) fn pass_link_time(&mut self, member: usize, ticks: u64) {
        if let Some(running) = self.hosts[member].running() {
            running.silent.tick(Ticks(ticks));
            running.tokens.tick(Ticks(ticks));
            running.log_ins.order.tick(Ticks(ticks));
        }
        self.check_passwords(member);
        let peers = if self.plan.settings.connections == 0 { 0 } else { self.hosts.len() };
        for peer in 0..peers {
            self.step_link(member, peer, Input::Tick(Ticks(ticks)));
        }
    }

    /// A process has ended. Its machine closes the connections, unless it has lost power.
    pub(super) fn end_connections(&mut self, member: usize, boot: u64, power: bool) {
        for end in self.network.connections.ends_of(member, boot) {
            self.network.connections.drop_end(end);
            if !power {
                self.send_signal(end, Signal::Gone("it was closed"));
            }
        }
    }

    /// The next signal has arrived at an end of a connection.
    pub(super) fn on_signal(&mut self, end: End) {
        let host = self.network.connections.host(end);
        if self.hosts[host].is_stalled(Actor::Consensus) {
            // The machine keeps it until the process runs again.
            return self.schedule_after(RETRY, Event::Signal(end));
        }
        let Some(signal) = self.network.connections.take(end) else { return };
        if signal == Signal::Greeting {
            return self.on_greeting(end);
        }
        let Some(owner) = self.live_owner(end) else {
            if matches!(signal, Signal::Beat(_)) {
                self.reset(end);
            }
            return;
        };
        let peer = self.network.connections.host(end.other());
        let attempt = match owner.id {
            ConnectionId::Dialled(number) | ConnectionId::Accepted(number) => number,
        };
        let input = match signal {
            Signal::Greeting => return,
            Signal::Reached => Input::Reached(attempt),
            Signal::Agreed => {
                self.counters.count(Counter::Dialled);
                if let Some(peer_link) = self.peer_link(host, peer) {
                    peer_link.dialled = Some(attempt);
                }
                Input::Dialled(attempt, TWO_WAY)
            }
            Signal::Failed(why) => {
                self.forget_end(end);
                Input::Failed(attempt, why.to_owned())
            }
            Signal::Beat(beat) => {
                self.step_link(host, peer, Input::Heard(owner.id));
                Input::Beat(owner.id, beat)
            }
            Signal::Gone(why) => {
                self.forget_end(end);
                Input::Broken(owner.id, why.to_owned())
            }
        };
        self.step_link(host, peer, input);
    }

    /// Whether all members that can dial each other are connected. One that nobody can dial must
    /// have dialled the others.
    pub(super) fn are_connected(&self) -> bool {
        let in_service = |member: &usize| !self.hosts[*member].retired;
        let dialled = |member: usize, peer: usize| {
            !self.network.connections.can_be_dialled(peer)
                || self.hosts[member]
                    .peer_links()
                    .is_some_and(|peer_links| peer_links[&peer].link.is_reached())
        };
        self.plan.settings.connections == 0
            || (0..self.hosts.len()).filter(in_service).all(|member| {
                (0..self.hosts.len())
                    .filter(in_service)
                    .all(|peer| member == peer || dialled(member, peer))
            })
    }

    /// Whether a member speaks to another one, or that one to it, over a connection that has died unnoticed.
    pub(super) fn has_dead_route(&self, member: usize) -> bool {
        let is_dead = |from: usize, to: usize| {
            let route = self.hosts[from].peer_links().and_then(|links| links.get(&to)?.route);
            route.is_some_and(|end| !self.network.connections.carries(end))
        };
        let mut peers = (0..self.hosts.len()).filter(|peer| !self.hosts[*peer].retired);
        peers.any(|peer| is_dead(member, peer) || is_dead(peer, member))
    }

    /// Whether the time for that is over.
    pub(super) fn must_be_connected(&self) -> bool {
        self.now > self.plan.settings.duration + CONNECTED
    }

    fn peer_link(&mut self, member: usize, peer: usize) -> Option<&mut PeerLink> {
        self.hosts[member].running()?.peer_links.get_mut(&peer)
    }

    /// The process that has an end, if it still runs.
    fn live_owner(&self, end: End) -> Option<EndOwner> {
        let owner = self.network.connections.owner(end)?;
        (self.hosts[owner.host].boot() == Some(owner.boot)).then_some(owner)
    }

    fn step_link(&mut self, member: usize, peer: usize, input: Input) {
        let Some(peer_link) = self.peer_link(member, peer) else { return };
        let mut outputs = Vec::new();
        peer_link.link.step(input, &mut outputs);
        outputs.into_iter().for_each(|output| self.follow_output(member, peer, output));
    }

    fn follow_output(&mut self, member: usize, peer: usize, output: Output) {
        let Some(peer_link) = self.peer_link(member, peer) else { return };
        match output {
            Output::Dial { attempt, address } => self.dial(member, peer, (attempt, address)),
            Output::Route(id) => {
                peer_link.route = id.and_then(|id| peer_link.open.get(&id).copied());
                let (from, to) = (Name(member), Name(peer));
                match id {
                    None => {
                        self.trace.event(self.now, format_args!("{from} has no way to {to}"));
                        if let Some(running) = self.hosts[member].running() {
                            running.inbox.push(member::Input::CutOff(super::id(peer)));
                        }
                    }
                    Some(id) => {
                        self.trace.event(self.now, format_args!("{from} speaks to {to} on {id}"));
                    }
                }
            }
            Output::Beat(id, beat) => {
                if let Some(end) = peer_link.open.get(&id).copied() {
                    self.send_signal(end, Signal::Beat(beat));
                }
            }
            Output::Close(id) => {
                if let Some(end) = peer_link.open.get(&id).copied() {
                    self.forget_end(end);
                    self.send_signal(end, Signal::Gone("it was closed"));
                }
            }
            Output::Tell(news) => self.note_news(member, peer, &news),
        }
    }

    fn note_news(&mut self, member: usize, peer: usize, news: &News) {
        self.counters.add(Counter::OneWayTold, u64::from(*news == News::OneWay));
        self.trace
            .event(self.now, format_args!("{} tells of {}: {news:?}", Name(member), Name(peer)));
    }

    fn dial(&mut self, member: usize, peer: usize, (attempt, address): (u64, usize)) {
        let Some(boot) = self.hosts[member].boot() else { return };
        let id = ConnectionId::Dialled(attempt);
        let end = self.network.connections.dial(EndOwner { host: member, boot, id }, peer);
        if let Some(peer_link) = self.peer_link(member, peer) {
            peer_link.open.insert(id, end);
        }
        if !self.network.connections.can_be_dialled(peer) {
            self.counters.count(Counter::Undialled);
            self.schedule_signal(end, Signal::Failed("the name has no address"), MILLI);
        } else if (address as u64) < self.plan.settings.dead_addresses {
            self.counters.count(Counter::DeadDialled);
            self.schedule_signal(end, Signal::Failed("connection refused"), MILLI);
        } else if self.network.is_cut(member, peer) || self.network.is_cut(peer, member) {
            self.schedule_signal(end, Signal::Failed("it was not reached"), UNREACHED);
        } else {
            self.check_dial(member, peer);
            let latency = self.network.connections.next_latency(end);
            self.schedule_signal(end.other(), Signal::Greeting, latency);
        }
    }

    /// A member that has dialled another one needs no second connection, once the faults have been over for long
    /// enough to replace those that they broke. To cut a follower off afterwards is such a fault, too.
    fn check_dial(&mut self, member: usize, peer: usize) {
        let is_mended = self.let_back_in.is_none_or(|then| self.now > then + CONNECTED);
        let settled = self.must_be_connected() && is_mended && self.is_at_peace();
        let is_due = settled && self.plan.settings.disturbance == 0;
        let dialled = self.peer_link(member, peer).and_then(|peer_link| {
            peer_link.open.get(&ConnectionId::Dialled(peer_link.dialled?)).copied()
        });
        // After a loss of power the other end is gone.
        let is_connected = dialled.is_some_and(|end| self.live_owner(end.other()).is_some());
        if is_due && is_connected {
            let (from, to) = (Name(member), Name(peer));
            let what = format!("{from} dials {to} though they are connected");
            self.fail(Violation { invariant: Invariant::Thrift, what });
        }
    }

    /// A greeting has arrived: the member at this end was dialled.
    fn on_greeting(&mut self, end: End) {
        let (host, peer) =
            (self.network.connections.host(end), self.network.connections.host(end.other()));
        let boot = self.hosts[host].boot();
        let (Some(boot), Some(_)) = (boot, self.peer_link(host, peer)) else {
            return self.schedule_signal(end.other(), Signal::Failed("connection refused"), MILLI);
        };
        if !self.has_room(host) {
            return self.schedule_signal(end.other(), Signal::Failed("connection reset"), MILLI);
        }
        let Some(peer_link) = self.peer_link(host, peer) else { return };
        peer_link.accepted += 1;
        let number = peer_link.accepted;
        let id = ConnectionId::Accepted(number);
        peer_link.open.insert(id, end);
        self.network.connections.accept(end, EndOwner { host, boot, id });
        self.schedule_signal(end.other(), Signal::Reached, MILLI / 10);
        if !self.send_signal(end, Signal::Agreed) {
            self.network.connections.mark_unanswered(end);
        }
        self.step_link(host, peer, Input::Accepted(number, TWO_WAY));
    }

    /// Whether a member accepts one more connection before its dialler has sent a greeting.
    fn has_room(&mut self, member: usize) -> bool {
        let Some(running) = self.hosts[member].running() else { return false };
        let entered = running.silent.enter();
        entered.is_ok_and(|it| {
            running.silent.leave(it.number);
            true
        })
    }

    /// Opens more connections to a member than it accepts, and sends no greeting on them.
    pub(super) fn connect_strangers(&mut self, member: usize) {
        let Some(running) = self.hosts[member].running() else { return };
        let replaced =
            (0..2 * SILENT_CONNECTIONS).filter_map(|_| running.silent.enter().ok()?.instead_of);
        let replaced = replaced.count() as u64;
        self.counters.add(Counter::SilentReplaced, replaced);
    }

    /// Sends a signal to the other end. Returns whether it will arrive.
    fn send_signal(&mut self, end: End, signal: Signal) -> bool {
        let (from, to) =
            (self.network.connections.host(end), self.network.connections.host(end.other()));
        let latency = self.network.connections.next_latency(end);
        let carried = self.network.connections.carries(end) && !self.network.is_cut(from, to);
        if carried {
            self.schedule_signal(end.other(), signal, latency);
        }
        carried
    }

    /// Something has arrived at an end that no process has any more: the sender is told, if it can
    /// be reached.
    fn reset(&mut self, end: End) {
        if self.hosts[self.network.connections.host(end)].boot().is_some() {
            self.send_signal(end, Signal::Gone("connection reset"));
        }
    }

    fn schedule_signal(&mut self, end: End, signal: Signal, span: Micros) {
        self.network.connections.put(end, signal);
        self.schedule_after(span, Event::Signal(end));
    }

    fn forget_end(&mut self, end: End) {
        let Some(owner) = self.network.connections.owner(end) else { return };
        let peer = self.network.connections.host(end.other());
        self.network.connections.drop_end(end);
        if let Some(peer_link) = self.peer_link(owner.host, peer) {
            peer_link.open.remove(&owner.id);
        }
    }
}
