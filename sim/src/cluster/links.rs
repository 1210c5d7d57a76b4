//! Drives the core's peer links over simulated connections.
//!
//! Only some plans simulate connections. In the others, members reach each other unless a network
//! fault prevents it.

use std::collections::BTreeMap;

use quorate_core::link::bulk::Channel;
use quorate_core::link::{ConnectionId, Input, Link, LinkNotice, Output};
use quorate_core::member;
use quorate_core::types::Ticks;
use quorate_timeline::Category;

use super::checker::LinkEvent;
use super::event::Event;
use super::hooks::Hooks;
use super::host::Host;
use super::symptoms::Symptom;
use super::{Cluster, Name, feature_levels, passwords, streams};
use crate::base::counters::Counter;
use crate::base::time::{MILLI, Micros, SECOND};
use crate::base::violation::{Invariant, Violation};
use crate::env::network::connections::{End, EndOwner, Signal};
use crate::plan::Actor;

/// The failure of a dial to a port on which no process listens, or that a firewall rejects.
const REFUSED: &str = "connection refused";
/// The time until the system reports that a machine cannot be reached.
const UNREACHABLE_TIMEOUT: Micros = SECOND;
/// The delay before a signal for a stalled process is delivered again.
const RETRY_DELAY: Micros = 20 * MILLI;
/// After the faults, members that can dial each other must be connected within this time. It takes
/// up to 3 s to notice that a connection is dead or that an attempt has failed. After a pause the
/// next attempt must succeed.
const RECONNECT_TIMEOUT: Micros = 6 * SECOND;
/// The maximum number of accepted connections whose handshake has not begun.
pub(crate) const SILENT_CONNECTIONS: usize = 16;

/// The connections to one peer.
#[derive(Debug)]
pub(crate) struct PeerLink {
    link: Link,
    open: BTreeMap<ConnectionId, End>,
    accepted: u64,
    /// The last attempt that the peer has accepted.
    dialled: Option<u64>,
    pub route: Option<End>,
    pub channel: Channel,
    /// The peer's URLs, once the store lists it.
    urls: Option<Vec<String>>,
}

impl PeerLink {
    pub(crate) fn spare_route(&self) -> Option<End> {
        self.open.get(&self.link.spare_route()?).copied()
    }
}

/// The path of an outgoing message.
pub(crate) enum Route {
    /// Members are always connected in this plan.
    Any,
    /// The message is sent over this connection.
    Over(End),
    /// There is no connection, so the message is dropped.
    None,
}

/// Creates the links of a new process, by peer.
pub(crate) fn new_peer_links(cluster: &Cluster, member: usize) -> BTreeMap<usize, PeerLink> {
    if !cluster.plan.settings.has_peer_connections() {
        return BTreeMap::new();
    }
    let peer_link = || PeerLink {
        link: Link::new(peer_urls(cluster), cluster.plan.settings.timeout_scale()),
        channel: Channel::new(
            cluster.election_timeout(),
            cluster.plan.settings.packet_bytes as usize,
        ),
        open: BTreeMap::new(),
        accepted: 0,
        dialled: None,
        route: None,
        urls: None,
    };
    (0..cluster.hosts.len())
        .filter(|peer| *peer != member)
        .map(|peer| (peer, peer_link()))
        .collect()
}

/// The number of peer URLs of each member. Only the last one works.
pub(crate) fn peer_urls(cluster: &Cluster) -> usize {
    1 + cluster.plan.settings.dead_peer_urls as usize
}

/// Whether members report refused connections to Raft.
pub(crate) fn has_fast_failover(cluster: &Cluster) -> bool {
    cluster.plan.settings.fast_failover && cluster.plan.settings.has_peer_connections()
}

/// Whether a member has a connection to a peer, or a dial in progress.
pub(crate) fn has_socket(cluster: &Cluster, member: usize, peer: usize) -> bool {
    let link = cluster.hosts[member].peer_links().and_then(|links| links.get(&peer));
    link.is_some_and(|link| !link.open.is_empty())
}

/// Records the URLs that a member's store lists for a peer, and notifies the link if they changed.
pub(crate) fn update_peer_urls(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    peer: usize,
    urls: &[String],
) {
    let Some(peer_link) = peer_link(cluster, member, peer) else { return };
    let before = peer_link.urls.replace(urls.to_vec());
    if before.is_some_and(|before| before != urls) {
        cluster.report(hooks.checker.on_link(cluster, member, peer, LinkEvent::UrlsChanged));
        step_link(cluster, hooks, member, peer, Input::Addresses(peer_urls(cluster)));
    }
}

/// Returns the path for a message from `member` to `to`.
pub(crate) fn route(cluster: &mut Cluster, member: usize, to: usize) -> Route {
    if !cluster.plan.settings.has_peer_connections() {
        return Route::Any;
    }
    let Some(end) = peer_link(cluster, member, to).and_then(|peer_link| peer_link.route) else {
        cluster.out.count(Counter::Unconnected);
        return Route::None;
    };
    cluster.out.add(Counter::SentOverInbound, end.side as u64);
    if cluster.network.connections.is_unanswered(end) {
        let (from, to) = (Name(member), Name(to));
        let what = format!("{from} sends to {to} on a connection whose handshake did not complete");
        cluster.fail(Violation::new(Invariant::Liveness, what));
    }
    Route::Over(end)
}

/// Notifies the link that a message arrived at `end`. Returns whether a live process owns that end.
pub(crate) fn on_receive(cluster: &mut Cluster, hooks: &mut Hooks, end: End) -> bool {
    let Some(owner) = live_owner(cluster, end) else {
        reset(cluster, end);
        return false;
    };
    step_link(
        cluster,
        hooks,
        owner.host,
        cluster.network.connections.host(end.other()),
        Input::Heard(owner.id),
    );
    true
}

/// Advances the timers of a member's links, tokens and authentication attempts.
pub(crate) fn tick(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, ticks: u64) {
    if let Some(running) = cluster.hosts[member].running() {
        running.silent.tick(Ticks(ticks));
        running.tokens.tick(Ticks(ticks));
        running.log_ins.order.tick(Ticks(ticks));
    }
    passwords::check_passwords(cluster, member);
    let peers = if !cluster.plan.settings.has_peer_connections() { 0 } else { cluster.hosts.len() };
    for peer in 0..peers {
        step_link(cluster, hooks, member, peer, Input::Tick(Ticks(ticks)));
    }
}

/// Drops the connections of a dead process. Peers see them close, unless the machine lost power.
pub(crate) fn close_connections(cluster: &mut Cluster, member: usize, boot: u64, power_loss: bool) {
    for end in cluster.network.connections.ends_of(member, boot) {
        cluster.network.connections.drop_end(end);
        if !power_loss {
            send_signal(cluster, end, Signal::Gone("it was closed"));
        }
    }
}

/// Handles the next signal at one end of a connection.
pub(crate) fn on_signal(cluster: &mut Cluster, hooks: &mut Hooks, end: End) {
    let host = cluster.network.connections.host(end);
    if cluster.hosts[host].is_stalled(Actor::Consensus) {
        // The kernel buffers it until the process resumes.
        return cluster.schedule_after(RETRY_DELAY, Event::Signal(end));
    }
    let Some(signal) = cluster.network.connections.take(end) else { return };
    if signal == Signal::Greeting {
        return on_incoming(cluster, hooks, end);
    }
    let Some(owner) = live_owner(cluster, end) else {
        if matches!(signal, Signal::Beat(_)) {
            reset(cluster, end);
        }
        return;
    };
    let peer = cluster.network.connections.host(end.other());
    let attempt = match owner.id {
        ConnectionId::Dialled(number) | ConnectionId::Accepted(number) => number,
    };
    let input = match signal {
        Signal::Greeting => return,
        Signal::Reached => Input::Reached(attempt),
        Signal::Agreed => {
            cluster.out.count(Counter::Dialled);
            if let Some(peer_link) = peer_link(cluster, host, peer) {
                peer_link.dialled = Some(attempt);
            }
            cluster.report(hooks.checker.on_link(cluster, host, peer, LinkEvent::Established));
            if live_owner(cluster, end.other()).is_some() {
                feature_levels::handshake(cluster, hooks, host, peer);
            }
            Input::Dialled(attempt)
        }
        Signal::Failed(reason) => {
            forget_end(cluster, end);
            let event = if reason == REFUSED { LinkEvent::Refused } else { LinkEvent::Failed };
            cluster.report(hooks.checker.on_link(cluster, host, peer, event));
            if reason == REFUSED && has_fast_failover(cluster) {
                return on_refused(cluster, hooks, host, peer, attempt);
            }
            Input::Failed(attempt, reason.to_owned())
        }
        Signal::Beat(beat) => {
            step_link(cluster, hooks, host, peer, Input::Heard(owner.id));
            Input::Beat(owner.id, beat)
        }
        Signal::Gone(reason) => {
            forget_end(cluster, end);
            Input::Broken(owner.id, reason.to_owned())
        }
    };
    step_link(cluster, hooks, host, peer, input);
}

fn on_refused(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, peer: usize, attempt: u64) {
    let Some(peer_link) = peer_link(cluster, member, peer) else { return };
    let mut outputs = Vec::new();
    let is_down = peer_link.link.refused(attempt, REFUSED.to_owned(), &mut outputs);
    outputs.into_iter().for_each(|output| handle_output(cluster, hooks, member, peer, output));
    if is_down && let Some(running) = cluster.hosts[member].running() {
        running.consensus.report_down(crate::base::ids::id(peer));
        cluster.log(
            member,
            Category::Connections,
            format_args!("suspects that {} is down", Name(peer)),
        );
    }
}

/// A firewall resets the connections on these links, and refuses new ones until the fault ends.
pub(crate) fn reject(cluster: &mut Cluster, fault: u32, links: &[(usize, usize)]) {
    for end in cluster.network.connections.begin_rejecting(fault, links) {
        let latency = cluster.network.connections.next_latency(end);
        schedule_signal(cluster, end, Signal::Gone("connection reset"), latency);
    }
}

/// Whether every member in service is connected to every peer that it can dial.
pub(crate) fn are_connected(cluster: &Cluster) -> bool {
    are_connected_among(cluster, |host| !host.retired)
}

/// Whether members have missed the deadline for connecting. For a machine that was added after the
/// faults, it counts from the machine's start.
pub(crate) fn is_connection_overdue(cluster: &Cluster) -> bool {
    let has_had_time =
        |host: &Host| !host.retired && cluster.now > host.added_at + reconnect_timeout(cluster);
    must_be_connected(cluster) && !are_connected_among(cluster, has_had_time)
}

fn are_connected_among(cluster: &Cluster, is_included: impl Fn(&Host) -> bool) -> bool {
    let included = || (0..cluster.hosts.len()).filter(|it| is_included(&cluster.hosts[*it]));
    let dialled = |member: usize, peer: usize| {
        !cluster.network.connections.can_be_dialled(peer)
            || cluster.hosts[member]
                .peer_links()
                .is_some_and(|peer_links| peer_links[&peer].link.is_reached())
    };
    !cluster.plan.settings.has_peer_connections()
        || included().all(|member| included().all(|peer| member == peer || dialled(member, peer)))
}

/// Whether messages from or to a member are routed over a connection that has died undetected.
pub(crate) fn has_dead_route(cluster: &Cluster, member: usize) -> bool {
    let is_dead = |from: usize, to: usize| {
        route_to(cluster, from, to).is_some_and(|end| !cluster.network.connections.carries(end))
    };
    let mut peers = (0..cluster.hosts.len()).filter(|peer| !cluster.hosts[*peer].retired);
    peers.any(|peer| is_dead(member, peer) || is_dead(peer, member))
}

/// Whether what a member sends to a peer leaves on a working connection.
pub(crate) fn has_live_route(cluster: &Cluster, member: usize, peer: usize) -> bool {
    let is_live = |end: End| {
        cluster.network.connections.carries(end) && live_owner(cluster, end.other()).is_some()
    };
    !cluster.plan.settings.has_peer_connections()
        || route_to(cluster, member, peer).is_some_and(is_live)
}

fn route_to(cluster: &Cluster, member: usize, peer: usize) -> Option<End> {
    cluster.hosts[member].peer_links()?.get(&peer)?.route
}

/// Whether the deadline for reconnecting after the faults has passed.
pub(crate) fn must_be_connected(cluster: &Cluster) -> bool {
    cluster.now > cluster.plan.settings.duration + reconnect_timeout(cluster)
}

pub(crate) fn reconnect_timeout(cluster: &Cluster) -> Micros {
    cluster.plan.settings.timeout_scale().number(RECONNECT_TIMEOUT)
}

pub(crate) fn peer_link(
    cluster: &mut Cluster,
    member: usize,
    peer: usize,
) -> Option<&mut PeerLink> {
    cluster.hosts[member].running()?.peer_links.get_mut(&peer)
}

/// Returns the process that owns an end, if it is still running.
fn live_owner(cluster: &Cluster, end: End) -> Option<EndOwner> {
    let owner = cluster.network.connections.owner(end)?;
    (cluster.hosts[owner.host].boot() == Some(owner.boot)).then_some(owner)
}

fn step_link(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, peer: usize, input: Input) {
    let Some(peer_link) = peer_link(cluster, member, peer) else { return };
    let mut outputs = Vec::new();
    peer_link.link.step(input, &mut outputs);
    outputs.into_iter().for_each(|output| handle_output(cluster, hooks, member, peer, output));
}

fn handle_output(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    peer: usize,
    output: Output,
) {
    let Some(peer_link) = peer_link(cluster, member, peer) else { return };
    match output {
        Output::Dial { attempt, address } => dial(cluster, hooks, member, peer, (attempt, address)),
        Output::Route(id) => {
            peer_link.route = id.and_then(|id| peer_link.open.get(&id).copied());
            streams::on_route(cluster, member, peer);
            let to = Name(peer);
            match id {
                None => {
                    cluster.log(member, Category::Connections, format_args!("has no way to {to}"));
                    if let Some(running) = cluster.hosts[member].running() {
                        running.inbox.push(member::Input::Unreachable(crate::base::ids::id(peer)));
                    }
                }
                Some(id) => {
                    cluster.log(
                        member,
                        Category::Connections,
                        format_args!("speaks to {to} on {id}"),
                    );
                }
            }
        }
        Output::Beat(id, beat) => {
            let Some(end) = peer_link.open.get(&id).copied() else { return };
            if cluster.plan.settings.has_peer_streams() {
                streams::write(cluster, end, streams::Frame::Beat(beat));
            } else {
                send_signal(cluster, end, Signal::Beat(beat));
            }
        }
        Output::Close(id) => {
            if let Some(end) = peer_link.open.get(&id).copied() {
                forget_end(cluster, end);
                send_signal(cluster, end, Signal::Gone("it was closed"));
            }
        }
        Output::Tell(news) => log_notice(cluster, member, peer, &news),
    }
}

fn log_notice(cluster: &mut Cluster, member: usize, peer: usize, news: &LinkNotice) {
    cluster.out.add(Counter::OneWayWarnings, u64::from(*news == LinkNotice::OneWay));
    cluster.log(member, Category::Connections, format_args!("tells of {}: {news:?}", Name(peer)));
}

fn dial(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    peer: usize,
    (attempt, address): (u64, usize),
) {
    let Some(boot) = cluster.hosts[member].boot() else { return };
    cluster.report(hooks.checker.on_link(
        cluster,
        member,
        peer,
        LinkEvent::Dialing { url: address },
    ));
    let id = ConnectionId::Dialled(attempt);
    let end = cluster.network.connections.dial(EndOwner { host: member, boot, id }, peer);
    if let Some(peer_link) = peer_link(cluster, member, peer) {
        peer_link.open.insert(id, end);
    }
    if !cluster.network.connections.can_be_dialled(peer) {
        cluster.out.count(Counter::Undialled);
        cluster.out.symptoms.note(peer, Symptom::IsDialed);
        schedule_signal(cluster, end, Signal::Failed("the name has no address"), MILLI);
    } else if (address as u64) < cluster.plan.settings.dead_peer_urls {
        cluster.out.count(Counter::DeadDialled);
        schedule_signal(cluster, end, Signal::Failed(REFUSED), MILLI);
    } else if cluster.network.connections.is_rejected(member, peer) {
        schedule_signal(cluster, end, Signal::Failed(REFUSED), MILLI);
    } else if cluster.network.is_cut(member, peer) || cluster.network.is_cut(peer, member) {
        cluster.out.symptoms.note(member, Symptom::SendsTo(peer));
        cluster.out.symptoms.note(peer, Symptom::SendsTo(member));
        schedule_signal(cluster, end, Signal::Failed("it was not reached"), UNREACHABLE_TIMEOUT);
    } else {
        if is_connected(cluster, member, peer) {
            cluster.report(hooks.checker.on_redundant_dial(cluster, member, peer));
        }
        let latency = cluster.network.connections.next_latency(end);
        schedule_signal(cluster, end.other(), Signal::Greeting, latency);
    }
}

/// Whether the connection that `member` last dialed to `peer` is open at both ends.
fn is_connected(cluster: &mut Cluster, member: usize, peer: usize) -> bool {
    let dialled = peer_link(cluster, member, peer).and_then(|peer_link| {
        peer_link.open.get(&ConnectionId::Dialled(peer_link.dialled?)).copied()
    });
    dialled.is_some_and(|end| live_owner(cluster, end.other()).is_some())
}

/// Accepts or rejects an incoming connection.
fn on_incoming(cluster: &mut Cluster, hooks: &mut Hooks, end: End) {
    let (host, peer) =
        (cluster.network.connections.host(end), cluster.network.connections.host(end.other()));
    let boot = cluster.hosts[host].boot();
    let (Some(boot), Some(_)) = (boot, peer_link(cluster, host, peer)) else {
        return schedule_signal(cluster, end.other(), Signal::Failed(REFUSED), MILLI);
    };
    if !can_accept(cluster, host) {
        return schedule_signal(cluster, end.other(), Signal::Failed("connection reset"), MILLI);
    }
    let Some(peer_link) = peer_link(cluster, host, peer) else { return };
    peer_link.accepted += 1;
    let number = peer_link.accepted;
    let id = ConnectionId::Accepted(number);
    peer_link.open.insert(id, end);
    cluster.network.connections.accept(end, EndOwner { host, boot, id });
    schedule_signal(cluster, end.other(), Signal::Reached, MILLI / 10);
    if !send_signal(cluster, end, Signal::Agreed) {
        cluster.network.connections.mark_unanswered(end);
    }
    cluster.report(hooks.checker.on_link(cluster, host, peer, LinkEvent::Accepted));
    if live_owner(cluster, end.other()).is_some() {
        feature_levels::handshake(cluster, hooks, host, peer);
    }
    step_link(cluster, hooks, host, peer, Input::Accepted(number));
}

/// Whether a member can accept another connection that has yet to send its handshake.
fn can_accept(cluster: &mut Cluster, member: usize) -> bool {
    let Some(running) = cluster.hosts[member].running() else { return false };
    let entered = running.silent.enter();
    entered.is_ok_and(|it| {
        running.silent.leave(it.number);
        true
    })
}

/// Opens more connections to a member than it accepts, and sends no handshake on them.
pub(crate) fn open_silent_connections(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let replaced =
        (0..2 * SILENT_CONNECTIONS).filter_map(|_| running.silent.enter().ok()?.instead_of);
    let replaced = replaced.count() as u64;
    cluster.out.add(Counter::SilentReplaced, replaced);
}

/// Sends a signal to the other end. Returns whether it will arrive.
fn send_signal(cluster: &mut Cluster, end: End, signal: Signal) -> bool {
    let (from, to) =
        (cluster.network.connections.host(end), cluster.network.connections.host(end.other()));
    let latency = cluster.network.connections.next_latency(end);
    cluster.out.symptoms.note(from, Symptom::SendsTo(to));
    let carried = cluster.network.connections.carries(end) && !cluster.network.is_cut(from, to);
    if carried {
        schedule_signal(cluster, end.other(), signal, latency);
    }
    carried
}

/// Resets a connection after data arrived at an end that no process owns, if the sender is
/// reachable.
fn reset(cluster: &mut Cluster, end: End) {
    if cluster.hosts[cluster.network.connections.host(end)].boot().is_some() {
        send_signal(cluster, end, Signal::Gone("connection reset"));
    }
}

pub(crate) fn schedule_signal(cluster: &mut Cluster, end: End, signal: Signal, span: Micros) {
    cluster.network.connections.put(end, signal);
    cluster.schedule_after(span, Event::Signal(end));
}

fn forget_end(cluster: &mut Cluster, end: End) {
    let Some(owner) = cluster.network.connections.owner(end) else { return };
    let peer = cluster.network.connections.host(end.other());
    cluster.network.connections.drop_end(end);
    if let Some(peer_link) = peer_link(cluster, owner.host, peer) {
        peer_link.open.remove(&owner.id);
    }
}
