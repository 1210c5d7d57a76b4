//! Connections between processes: dialing, handshakes, heartbeats and probes.
//!
//! A member dials only the peers that it lists, at the times that the core's `Link` chooses. A
//! connection closes with either process or a partition, but a power cut leaves it open and silent.

use std::collections::{BTreeSet, VecDeque};

use quorate_core::link::{self, Beat, ConnectionId};
use quorate_core::member::Input;
use quorate_core::startup::{Deferral, HandshakeError, Hello, Start};
use quorate_core::types::{NodeId, Ticks};
use quorate_core::version;

use super::cluster::Cluster;
use super::member::{Member, Remote};
use super::plan::MACHINES;

/// Lets one tick pass for the connections of the process on machine `at`.
pub(super) fn tick(cluster: &mut Cluster, at: usize) {
    let joined = cluster.machines[at].member().filter(|it| it.admission.roster().has_joined());
    let Some(member) = joined else { return };
    let connected = member.connections.keys().map(|(peer, _)| peer);
    let peers: BTreeSet<NodeId> = member.peers.keys().chain(connected).copied().collect();
    for peer in peers {
        poll(cluster, at, peer);
        tick_link(cluster, at, peer);
    }
}

/// The machine that receives what the process on `at` sends to `peer`.
pub(super) fn route(cluster: &Cluster, at: usize, peer: NodeId) -> Option<usize> {
    let mut open = cluster.machines[at].member()?.connections.iter();
    let found = open.find(|((to, _), remote)| *to == peer && works(cluster, at, remote));
    found.map(|(_, remote)| remote.machine)
}

/// Closes the connections of a process that `select` picks.
pub(super) fn close_selected(member: &mut Member, select: impl Fn(ConnectionId) -> bool) {
    let selected: Vec<_> = member.connections.keys().copied().filter(|it| select(it.1)).collect();
    selected.into_iter().for_each(|(peer, id)| close(member, peer, id));
}

fn works(cluster: &Cluster, at: usize, remote: &Remote) -> bool {
    let both = cluster.machines[at].member().zip(cluster.reachable(at, remote.machine));
    both.is_some_and(|(ours, theirs)| {
        let end = theirs.connections.get(&(ours.identity.member, remote.id));
        theirs.boot == remote.boot && end.is_some_and(|end| end.boot == ours.boot)
    })
}

/// Exchanges probes, and notices closed connections.
fn poll(cluster: &mut Cluster, at: usize, peer: NodeId) -> Option<()> {
    let open = cluster.machines[at].member()?.connections.iter();
    let open = open.filter(|((to, _), it)| *to == peer && !cluster.silent.contains_key(&it.boot));
    let open: Vec<_> = open.map(|((_, id), remote)| (*id, works(cluster, at, remote))).collect();
    let member = cluster.machines[at].member_mut()?;
    member.processes.tick(peer, Ticks(1));
    if !member.peers.contains_key(&peer) {
        member.processes.on_dial_failure(peer, 0);
    }
    let probed = member.processes.take_probes(peer, cluster.now);
    for (id, works) in open {
        if !works {
            close(member, peer, id);
            continue;
        }
        member.processes.on_received(peer, id);
        if probed.contains(&id) {
            member.processes.on_probe_response(peer, cluster.now);
        }
    }
    Some(())
}

/// Advances the link to `peer`, which dials and sends heartbeats.
fn tick_link(cluster: &mut Cluster, at: usize, peer: NodeId) -> Option<()> {
    let url = cluster.address_of(at, peer)?;
    let to = if cluster.redirected == Some(url) { url + MACHINES } else { url };
    let mut inputs = VecDeque::from([link::Input::Tick(Ticks(1))]);
    while let Some(input) = inputs.pop_front() {
        for output in step_link(cluster.machines[at].member_mut()?, peer, input) {
            match output {
                link::Output::Dial { attempt, .. } => {
                    inputs.push_back(dial(cluster, at, peer, to, attempt));
                }
                link::Output::Beat(id, beat) => {
                    inputs.extend(send_heartbeat(cluster, at, peer, id, &beat));
                }
                link::Output::Close(id) => close(cluster.machines[at].member_mut()?, peer, id),
                link::Output::Route(_) | link::Output::Tell(_) => {}
            }
        }
    }
    Some(())
}

/// Dials the process on machine `to`, and returns the result for the link.
fn dial(cluster: &mut Cluster, at: usize, peer: NodeId, to: usize, attempt: u64) -> link::Input {
    if !handshake(cluster, at, peer, to) {
        return link::Input::Failed(attempt, String::new());
    }
    connect(cluster, at, to, attempt);
    link::Input::Dialled(attempt)
}

/// Returns the heartbeat with which the other end confirms this one, if the connection works.
fn send_heartbeat(
    cluster: &Cluster,
    at: usize,
    peer: NodeId,
    id: ConnectionId,
    beat: &Beat,
) -> Option<link::Input> {
    let remote = cluster.machines[at].member()?.connections.get(&(peer, id))?;
    let confirmation = Beat { heard: vec![beat.name], ..Beat::default() };
    works(cluster, at, remote).then_some(link::Input::Beat(id, confirmation))
}

/// Returns whether both sides accept the connection.
fn handshake(cluster: &mut Cluster, at: usize, peer: NodeId, to: usize) -> bool {
    let Some((ours, theirs)) = cluster.pair(at, to) else {
        if let Some(ours) = cluster.machines[at].member_mut() {
            ours.processes.on_dial_failure(peer, 1);
        }
        return false;
    };
    let outcome = exchange(ours, peer, theirs);
    match outcome {
        Ok(outcome) => cluster.log(format_args!("n{} dials n{}: {outcome:?}", at + 1, to + 1)),
        Err(deferral) => cluster.log(format_args!("n{} dials n{}: {deferral:?}", at + 1, to + 1)),
    }
    cluster.persist(to);
    cluster.persist(at);
    outcome == Ok(Ok(()))
}

type Outcome = Result<Result<(), HandshakeError>, Deferral>;

fn exchange(ours: &mut Member, peer: NodeId, theirs: &mut Member) -> Outcome {
    let request = hello(ours, peer);
    let outcome = receive(theirs, &request);
    if request.to != theirs.identity {
        ours.processes.on_dial_failure(peer, 1);
        return outcome;
    }
    ours.processes.on_dial_response(peer, process(theirs));
    let outcome = outcome.inspect_err(|_| ours.admission.on_deferred())?;
    let response = hello(theirs, ours.identity.member);
    Ok(receive(ours, &response)?.and(outcome))
}

fn hello(member: &Member, peer: NodeId) -> Hello {
    member.admission.hello(peer, &member.store, member.processes.connected(peer))
}

fn receive(member: &mut Member, hello: &Hello) -> Outcome {
    member.admission.screen_hello(hello, &mut member.processes)?;
    Ok(member.admission.on_hello(hello, &member.store))
}

fn connect(cluster: &mut Cluster, at: usize, to: usize, attempt: u64) {
    cluster.accepted += 1;
    let ids = (ConnectionId::Dialled(attempt), ConnectionId::Accepted(cluster.accepted));
    for (from, machine, (own, id)) in [(at, to, ids), (to, at, (ids.1, ids.0))] {
        let (ours, theirs) = cluster.pair(from, machine).expect("both accepted the handshake");
        let peer = theirs.identity.member;
        ours.connections.insert((peer, own), Remote { machine, boot: theirs.boot, id });
        // The release in a handshake tells a member without a keyspace that it may ask this peer.
        if ours.store.members().is_empty() {
            ours.inbox.push(Input::PeerRelease(peer, version::Release::FIRST));
        }
        for replaced in ours.processes.on_open(peer, own, process(theirs)) {
            close(ours, peer, replaced);
        }
    }
}

fn close(member: &mut Member, peer: NodeId, id: ConnectionId) {
    member.connections.remove(&(peer, id));
    member.processes.on_close(peer, id);
    step_link(member, peer, link::Input::Broken(id, String::new()));
}

fn step_link(member: &mut Member, peer: NodeId, input: link::Input) -> Vec<link::Output> {
    let mut out = Vec::new();
    if let Some(peer) = member.peers.get_mut(&peer) {
        peer.link.step(input, &mut out);
    }
    out
}

fn process(member: &Member) -> Start {
    member.admission.introduce().start
}
