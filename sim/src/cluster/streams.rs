//! Carries frames over byte streams, and drives the core's bulk channels, in plans with
//! `network streams`.

use std::time::Duration;

use prost::Message as _;
use quorate_core::api::diagnosispb::Observation;
use quorate_core::link::Beat;
use quorate_core::link::bulk::{
    Ack, BulkFrame, Channel, FRAGMENT_OVERHEAD, Fragment, Position, Uplink, is_bulk,
};
use quorate_core::member::DiskReport;
use quorate_core::raft::{self, Envelope, Message};

use super::disk_reports::Facts;
use super::event::Event;
use super::hooks::Hooks;
use super::links::{self, Route};
use super::symptoms::Symptom;
use super::{Cluster, consensus, observations};
use crate::base::counters::Counter;
use crate::base::ids::{id, index_of};
use crate::env::network::connections::{End, Signal};
use crate::env::network::streams::{Step, Written};

const HEADER_BYTES: usize = 12;

/// What the server frames on a connection.
pub(crate) enum Frame {
    /// A message, and the size of its encoding.
    Message(Envelope, usize),
    Fragment {
        start: Position,
        is_last: bool,
        bytes: Vec<u8>,
    },
    AckRequest(u64),
    Ack(Ack),
    Beat(Beat),
    DiskReport(DiskReport, Facts),
    Observation(Box<Observation>),
}

impl Frame {
    fn bytes(&self) -> usize {
        match self {
            Self::Message(_, size) => HEADER_BYTES + size,
            Self::Fragment { bytes, .. } => FRAGMENT_OVERHEAD + bytes.len(),
            Self::AckRequest(_) => HEADER_BYTES + 9,
            Self::Ack(_) => HEADER_BYTES + 17,
            Self::Beat(beat) => HEADER_BYTES + 8 * (1 + beat.heard.len()),
            Self::DiskReport(..) => HEADER_BYTES + 1 + DiskReport::BYTES,
            Self::Observation(observation) => HEADER_BYTES + 1 + observation.encoded_len(),
        }
    }
}

/// Sends a message through the channel, or past it.
pub(crate) fn send(cluster: &mut Cluster, member: usize, envelope: Envelope, size: usize) {
    let peer = index_of(envelope.to);
    let route = match links::route(cluster, member, peer) {
        Route::Over(end) => Some(end),
        Route::Any | Route::None => None,
    };
    cluster.out.add(Counter::Sent, route.is_some().into());
    let Some((channel, now)) = channel(cluster, member, peer) else { return };
    if !is_bulk(&envelope.message) {
        channel.on_bypass(&envelope);
        send_frame(cluster, member, peer, Frame::Message(envelope, size));
    } else if channel.push(envelope, now) {
        flush(cluster, member, peer);
    }
}

/// Writes a frame that bypasses the channel, if there is a route.
pub(crate) fn send_frame(cluster: &mut Cluster, member: usize, peer: usize, frame: Frame) {
    let now = local_time(cluster, member);
    let Some(link) = links::peer_link(cluster, member, peer) else { return };
    let Some(route) = link.route else { return };
    let spare = link.channel.is_blocked(now).then(|| link.spare_route()).flatten();
    let spare = spare.filter(|end| peer_process(cluster, *end) == peer_process(cluster, route));
    write(cluster, spare.unwrap_or(route), frame);
}

pub(crate) fn write(cluster: &mut Cluster, end: End, frame: Frame) {
    let Cluster { streams, network, out, now, .. } = cluster;
    let connections = &network.connections;
    out.symptoms.note(connections.host(end), Symptom::SendsTo(connections.host(end.other())));
    if !connections.carries(end) {
        return out.count(Counter::Muted);
    }
    let written = Written { bytes: frame.bytes(), frame, at: *now };
    if let Some(at) = streams.write(network, &mut out.counters, end, written) {
        cluster.schedule_at(at, Event::Stream(end));
    }
}

/// Tells the channel that the route to a peer has changed.
pub(crate) fn on_route(cluster: &mut Cluster, member: usize, peer: usize) {
    if !cluster.plan.settings.has_peer_streams() {
        return;
    }
    let process = route(cluster, member, peer).map(|end| peer_process(cluster, end));
    let Some((channel, now)) = channel(cluster, member, peer) else { return };
    match process {
        Some(process) => channel.connect(process, now),
        None => channel.disconnect(),
    }
    flush(cluster, member, peer);
}

/// Runs before each turn of consensus that has a tick.
pub(crate) fn tick(cluster: &mut Cluster, member: usize) {
    if !cluster.plan.settings.has_peer_streams() {
        return;
    }
    let now = local_time(cluster, member);
    let Some(running) = cluster.hosts[member].running() else { return };
    let mut frames = Vec::new();
    let uplink = Uplink::of(running.peer_links.values().map(|link| link.channel.uplink()));
    for (peer, link) in &mut running.peer_links {
        let status = link.channel.tick(uplink, now);
        frames.extend(std::iter::from_fn(|| link.route.zip(next_frame(&mut link.channel, now))));
        running.consensus.report_channel(id(*peer), status);
        running.observing.iter_mut().for_each(|it| it.observer.on_channel(id(*peer), status));
    }
    frames.into_iter().for_each(|(end, frame)| write(cluster, end, frame));
}

/// Lets the retransmission timers of all stalled streams expire now.
pub(crate) fn retransmit_now(cluster: &mut Cluster) {
    for end in cluster.streams.expire_timers(cluster.now) {
        cluster.schedule_at(cluster.now, Event::Stream(end));
    }
}

/// Whether a stream will still deliver a request to take over leadership.
pub(crate) fn holds_timeout_now(cluster: &Cluster) -> bool {
    let mut frames = cluster.streams.frames().map(|(_, written)| &written.frame);
    frames.any(|it| matches!(it, Frame::Message(Envelope { message: Message::TimeoutNow, .. }, _)))
}

/// Handles the next event of the stream that starts at `end`.
pub(crate) fn on_event(cluster: &mut Cluster, hooks: &mut Hooks, end: End) {
    let Cluster { streams, network, out, now, .. } = cluster;
    let (step, next) = streams.step(network, &mut out.counters, end, *now);
    if let Some(at) = next {
        cluster.schedule_at(at, Event::Stream(end));
    }
    match step {
        Step::Arrives(written) => receive(cluster, hooks, end.other(), written),
        Step::TimesOut => links::schedule_signal(cluster, end, Signal::Gone("timed out"), 1),
        Step::Waits => {}
    }
}

fn receive(cluster: &mut Cluster, hooks: &mut Hooks, end: End, written: Written<Frame>) {
    if !links::on_receive(cluster, hooks, end) {
        return;
    }
    let [member, peer] = [end, end.other()].map(|end| cluster.network.connections.host(end));
    let process = peer_process(cluster, end);
    let Some((channel, now)) = channel(cluster, member, peer) else { return };
    match written.frame {
        Frame::Message(envelope, _) => consensus::receive(cluster, hooks, envelope, written.at),
        Frame::Fragment { start, is_last, bytes } => {
            let message =
                channel.on_fragment(process, Fragment { start, is_last, bytes: &bytes }, now);
            if let Some(bytes) = message.expect("fragments exceed the maximum message size") {
                let envelope = raft::decode(&bytes).expect("a reassembled message is invalid");
                cluster.out.add(Counter::FragmentedMessages, (start.offset > 0).into());
                consensus::receive(cluster, hooks, envelope, written.at);
            }
        }
        Frame::AckRequest(id) => {
            if route(cluster, member, peer).is_some_and(|it| peer_process(cluster, it) == process) {
                send_frame(cluster, member, peer, Frame::Ack(Ack::new(id, now)));
            }
        }
        Frame::Ack(ack) => {
            channel.on_ack(ack, now);
            flush(cluster, member, peer);
        }
        Frame::Beat(beat) => links::schedule_signal(cluster, end, Signal::Beat(beat), 1),
        Frame::Observation(observation) => {
            if let Some(observations) = observations::of(cluster, member) {
                observations.receive(id(peer), *observation, now);
            }
        }
        Frame::DiskReport(report, facts) => {
            if let Some(running) = cluster.hosts[member].running() {
                running.disks.receive(id(peer), report, facts);
            }
        }
    }
}

/// Writes what the channel's window allows.
fn flush(cluster: &mut Cluster, member: usize, peer: usize) {
    while let Some(end) = route(cluster, member, peer)
        && let Some((channel, now)) = channel(cluster, member, peer)
        && let Some(frame) = next_frame(channel, now)
    {
        write(cluster, end, frame);
    }
}

fn next_frame(channel: &mut Channel, now: Duration) -> Option<Frame> {
    Some(match channel.next_frame(now)? {
        BulkFrame::Fragment(Fragment { start, is_last, bytes }) => {
            Frame::Fragment { start, is_last, bytes: bytes.to_vec() }
        }
        BulkFrame::AckRequest(id) => Frame::AckRequest(id),
    })
}

fn route(cluster: &mut Cluster, member: usize, peer: usize) -> Option<End> {
    links::peer_link(cluster, member, peer)?.route
}

fn peer_process(cluster: &Cluster, end: End) -> u64 {
    cluster.network.connections.process(end.other())
}

/// Returns a member's channel to a peer, and the time on its clock.
fn channel(cluster: &mut Cluster, member: usize, peer: usize) -> Option<(&mut Channel, Duration)> {
    let now = local_time(cluster, member);
    Some((&mut links::peer_link(cluster, member, peer)?.channel, now))
}

pub(crate) fn local_time(cluster: &Cluster, member: usize) -> Duration {
    let host = &cluster.hosts[member];
    Duration::from_micros(host.clock_origin + host.clock.local(cluster.now))
}
