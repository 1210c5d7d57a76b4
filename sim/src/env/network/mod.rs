//! The links between members, which can drop, duplicate, delay and reorder messages, and can be
//! partitioned.
//!
//! ```text
//!   envelope --encode, decode--> cut? lost? how late? twice? --> in flight --> inbox
//!                                 ^ decided by link, kind, term, index and copy (`base/keyed_rng.rs`)
//! ```
//! Random decisions about a message depend on its identity, not on when it is sent. The identity
//! consists of its link, kind, term, index or round, and the number of earlier messages that match
//! in all of these. Each fault also decides independently. So removing a fault or a message from a
//! plan does not affect the others. Without faults, a link preserves order, like TCP. With a
//! `bandwidth`, each message also waits until earlier ones have been sent. In plans with
//! `network streams`, `streams.rs` carries the messages over these links instead.
//!
//! Invariants:
//! - The outcome for a message depends on the seed, its identity and the faults on its link. Only a
//!   `bandwidth` makes its timing depend on other messages.
//! - A message arrives unchanged by encoding and decoding.

pub(crate) mod connections;
mod latencies;
pub(crate) mod streams;
mod upload;

use std::num::NonZeroU64;

use quorate_core::raft::{self, AppendEntries, Custom, Envelope, Message, ReadId};

use crate::base::counters::{Counter, Counters};
use crate::base::fast_map::FastMap;
use crate::base::ids::index_of;
use crate::base::keyed_rng::{ALWAYS, KeyedRng};
use crate::base::time::{MILLI, Micros, SECOND};
use crate::plan::{DroppedMessage, FaultKind, LinkLatency, Settings};

use connections::{Connections, End};
use latencies::Latencies;
use upload::{Bottleneck, Upload};

/// A message in flight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageId(u32);

/// A fault that disturbs messages, on the links of one member or on all.
#[derive(Clone, Copy, Debug)]
struct LinkFault {
    fault: u32,
    member: Option<usize>,
    kind: Kind,
    rate: u32,
    max_delay: Micros,
    has_hit: bool,
}

impl LinkFault {
    /// Returns the source of its further decisions about a message, if it affects that message.
    fn roll(&self, rng: KeyedRng, from: usize, to: usize) -> Option<KeyedRng> {
        let here = self.member.is_none_or(|member| member == from || member == to);
        let roll = rng.named("fault").of(u64::from(self.fault));
        (here && roll.happens(self.rate)).then_some(roll)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Loss,
    Duplicate,
    Reorder,
    Delay,
}

/// What the faults do to one message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
struct Disturbance {
    lost: bool,
    /// Added to its latency; later messages of the link wait for it.
    delay: Micros,
    /// Added to its latency; later messages of the link overtake it.
    overtaken_for: Option<Micros>,
    /// The delay after which a duplicate arrives.
    repeated_after: Option<Micros>,
}

/// A message that is to be sent.
pub(crate) struct Outgoing {
    /// The message.
    pub envelope: Envelope,
    /// The length of its [`encoded`] form.
    pub size: usize,
    /// The end of the connection that it is sent from, in plans with connections.
    pub over: Option<End>,
}

struct InFlight {
    from: usize,
    to: usize,
    /// The end of the connection that it was sent from, in plans with connections.
    over: Option<End>,
    /// `None` if a partition has dropped the message.
    envelope: Option<Envelope>,
    sent: Micros,
    /// Its position among the messages that its link was given at that instant, from 1.
    position: u32,
}

/// Encodes a message as a real link would, and asserts that it decodes to the same message.
#[must_use]
pub(crate) fn encoded(envelope: &Envelope) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(64);
    raft::encode(envelope, &mut bytes);
    let decoded = raft::decode(&bytes).ok();
    assert_eq!(decoded.as_ref(), Some(envelope), "the encoding does not round-trip");
    bytes
}

/// The links of one cluster. Members are indexed from 0.
pub(crate) struct Network {
    /// The individual connections, in plans that simulate them.
    pub connections: Connections,
    rng: KeyedRng,
    members: usize,
    latencies: Latencies,
    jitter: Micros,
    jitter_period: Option<NonZeroU64>,
    /// The bandwidth of each link, in bytes per second.
    bandwidth: Option<NonZeroU64>,
    /// When each link finishes sending its queued messages.
    busy_until: Vec<Micros>,
    /// The other traffic on each link. Empty if there is none.
    uploads: Vec<Upload>,
    /// The number of active partitions on each link.
    cuts: Vec<u32>,
    link_faults: Vec<LinkFault>,
    /// How many messages there were of each identity.
    copies: FastMap<u64, u32>,
    /// When the last message that keeps the order arrives, by link.
    last_arrivals: Vec<Micros>,
    /// The send time and position of the last message, by link.
    last_sends: Vec<(Micros, u32)>,
    in_flight: Vec<Option<InFlight>>,
    free: Vec<u32>,
}

impl Network {
    /// Creates a network without faults.
    #[must_use]
    pub(crate) fn new(settings: &Settings, latencies: &[LinkLatency]) -> Self {
        let members = settings.machines();
        let connections = Connections::new(settings, latencies);
        let latencies = Latencies::new(settings, latencies);
        Self {
            connections,
            rng: KeyedRng::new(settings.seed, "link"),
            members,
            uploads: uploads(settings, &latencies),
            latencies,
            jitter: settings.jitter,
            jitter_period: NonZeroU64::new(settings.jitter_period),
            bandwidth: NonZeroU64::new(settings.bandwidth),
            busy_until: vec![0; members * members],
            cuts: vec![0; members * members],
            link_faults: Vec::new(),
            copies: FastMap::default(),
            last_arrivals: vec![0; members * members],
            last_sends: vec![(0, 0); members * members],
            in_flight: Vec::new(),
            free: Vec::new(),
        }
    }

    /// Sends a message. Calls `schedule` once per arrival: zero, one or two times.
    pub(crate) fn transmit(
        &mut self,
        now: Micros,
        Outgoing { envelope, size, over }: Outgoing,
        counters: &mut Counters,
        schedule: &mut impl FnMut(Micros, MessageId),
    ) {
        let (from, to) = (index_of(envelope.from), index_of(envelope.to));
        let rng = self.next_rng(&envelope);
        counters.count(Counter::Sent);
        let link = self.link(from, to);
        let (last_time, last_position) = self.last_sends[link];
        let position = if last_time == now { last_position + 1 } else { 1 };
        self.last_sends[link] = (now, position);
        if self.cuts[link] > 0 {
            return counters.count(Counter::DroppedByPartition);
        }
        if over.is_some_and(|end| !self.connections.carries(end)) {
            return counters.count(Counter::Muted);
        }
        let disturbance = self.disturb(rng, from, to);
        if disturbance.lost {
            return counters.count(Counter::Lost);
        }
        let left = self.departure(now, link, size);
        let at = self.arrival(left, rng, (from, to), disturbance, counters);
        let copy = disturbance.repeated_after.map(|later| (later, envelope.clone()));
        let message =
            |envelope| InFlight { from, to, over, envelope: Some(envelope), sent: now, position };
        schedule(at, self.put_in_flight(message(envelope)));
        if let Some((later, envelope)) = copy {
            counters.count(Counter::Duplicated);
            schedule(at + later, self.put_in_flight(message(envelope)));
        }
    }

    /// Takes an arriving message, with the receiving end of its connection, if any, and its send
    /// time. Returns `None` if a partition has dropped it.
    pub(crate) fn arrive(&mut self, id: MessageId) -> Option<(Envelope, Option<End>, Micros)> {
        let message = self.in_flight[id.0 as usize].take().expect("a message arrives once");
        self.free.push(id.0);
        Some((message.envelope?, message.over.map(End::other), message.sent))
    }

    /// Drops the records of past messages and connections, in a run without `network streams`.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn forget_past(&mut self) {
        self.copies.clear();
        let used: Vec<End> = self.in_flight.iter().flatten().filter_map(|it| it.over).collect();
        self.connections.free_closed(&used);
    }

    /// When a disk report or a state hash arrives, unless it is lost. It does not delay other messages.
    pub(crate) fn report_arrival(&self, now: Micros, from: usize, to: usize) -> Option<Micros> {
        let rng = self.rng.named("disk report").of(self.link(from, to) as u64).of(now);
        let Disturbance { lost, delay, overtaken_for, .. } = self.disturbance(rng, from, to);
        let latency =
            self.latency(from, to) + rng.below(self.jitter + 1) + overtaken_for.unwrap_or(0);
        (!lost && !self.is_cut(from, to)).then_some(now + latency + delay)
    }

    /// The minimum one-way latency of a link.
    pub(crate) fn latency(&self, from: usize, to: usize) -> Micros {
        self.latencies.between(from, to)
    }

    /// Whether the link from `from` to `to` is partitioned.
    #[must_use]
    pub(crate) fn is_cut(&self, from: usize, to: usize) -> bool {
        self.cuts[self.link(from, to)] > 0
    }

    /// Starts or heals a partition of these links.
    pub(crate) fn cut(&mut self, links: &[(usize, usize)], on: bool) {
        for &(from, to) in links {
            let link = self.link(from, to);
            self.cuts[link] = if on { self.cuts[link] + 1 } else { self.cuts[link] - 1 };
        }
    }

    /// Whether two members reach each other, both ways.
    #[must_use]
    pub(crate) fn is_open(&self, from: usize, to: usize) -> bool {
        self.cuts[self.link(from, to)] == 0 && self.cuts[self.link(to, from)] == 0
    }

    /// Whether a `loss` fault drops every message of a member.
    pub(crate) fn loses_everything(&self, member: usize) -> bool {
        let mut faults =
            self.link_faults.iter().filter(|it| it.member.is_none_or(|it| it == member));
        faults.any(|fault| fault.kind == Kind::Loss && fault.rate >= ALWAYS)
    }

    /// Returns the link and the send time of each message in flight.
    pub(crate) fn in_transit(&self) -> impl Iterator<Item = ((usize, usize), Micros)> {
        let messages = self.in_flight.iter().flatten().filter(|it| it.envelope.is_some());
        messages.map(|message| ((message.from, message.to), message.sent))
    }

    /// Drops all messages in flight on these links. Returns how many there were.
    pub(crate) fn drop_in_flight(&mut self, links: &[(usize, usize)]) -> u64 {
        let mut taken = 0;
        for message in self.in_flight.iter_mut().flatten() {
            if links.contains(&(message.from, message.to)) && message.envelope.take().is_some() {
                taken += 1;
            }
        }
        taken
    }

    /// Drops one message in flight, and returns it.
    pub(crate) fn drop_one(
        &mut self,
        DroppedMessage { link, sent }: DroppedMessage,
    ) -> Option<Envelope> {
        let is_selected = |it: &&mut InFlight| {
            (it.from + 1, it.to + 1) == (link.0.into(), link.1.into())
                && it.envelope.is_some()
                && sent.is_none_or(|sent| sent == (it.sent, it.position))
        };
        let selected = self.in_flight.iter_mut().flatten().filter(is_selected);
        selected.max_by_key(|it| (it.sent, it.position))?.envelope.take()
    }

    /// Starts a message fault on one member's links, or on all links if `member` is `None`. Returns
    /// `false` if `what` is not a message fault.
    pub(crate) fn inject(&mut self, fault: u32, what: &FaultKind, member: Option<usize>) -> bool {
        let (kind, rate, max_delay) = match *what {
            FaultKind::Loss(_, rate) => (Kind::Loss, rate, 0),
            FaultKind::Duplicate(_, rate) => (Kind::Duplicate, rate, 0),
            FaultKind::Reorder(_, rate, max_delay) => (Kind::Reorder, rate, max_delay),
            FaultKind::Delay(_, rate, max_delay) => (Kind::Delay, rate, max_delay),
            FaultKind::Crash(_)
            | FaultKind::PowerLoss(_)
            | FaultKind::Stop(_)
            | FaultKind::IdleConnections(_)
            | FaultKind::Pause(_)
            | FaultKind::Stall(..)
            | FaultKind::SlowDisk(..)
            | FaultKind::FailingDisk(_)
            | FaultKind::FullDisk(_)
            | FaultKind::LowDiskSpace(_)
            | FaultKind::Wipe(_)
            | FaultKind::LoseBackend(_)
            | FaultKind::OldCopy(_)
            | FaultKind::Corrupt(..)
            | FaultKind::Isolate { .. }
            | FaultKind::Cut(..)
            | FaultKind::CutRoles(..)
            | FaultKind::Undialable(_)
            | FaultKind::AddressChange(_)
            | FaultKind::OneWay(_)
            | FaultKind::Drift(..)
            | FaultKind::Jump(..)
            | FaultKind::Timeout(_)
            | FaultKind::Drop(_)
            | FaultKind::OnFollower(..)
            | FaultKind::Members(..) => return false,
        };
        self.link_faults.push(LinkFault { fault, member, kind, rate, max_delay, has_hit: false });
        true
    }

    /// Whether an active message fault has affected a Raft message.
    pub(crate) fn has_hit(&self, fault: u32) -> bool {
        self.link_faults.iter().any(|each| each.fault == fault && each.has_hit)
    }

    /// Removes a message fault.
    pub(crate) fn end_fault(&mut self, fault: u32) {
        self.link_faults.retain(|each| each.fault != fault);
    }

    /// Heals all partitions, and removes all message faults.
    pub(crate) fn heal(&mut self) {
        self.cuts.fill(0);
        self.link_faults.clear();
    }

    fn link(&self, from: usize, to: usize) -> usize {
        from * self.members + to
    }

    fn next_rng(&mut self, envelope: &Envelope) -> KeyedRng {
        let rng = identity(self.rng, envelope);
        let copy = self.copies.entry(rng.number()).or_insert(0);
        *copy += 1;
        rng.of(u64::from(*copy))
    }

    /// Decides what the faults do to a message, and records which of them had an effect.
    fn disturb(&mut self, rng: KeyedRng, from: usize, to: usize) -> Disturbance {
        let disturbance = self.disturbance(rng, from, to);
        for fault in self.link_faults.iter_mut().filter(|fault| !fault.has_hit) {
            let applies = fault.kind == Kind::Loss || !disturbance.lost;
            fault.has_hit = applies && fault.roll(rng, from, to).is_some();
        }
        disturbance
    }

    fn disturbance(&self, rng: KeyedRng, from: usize, to: usize) -> Disturbance {
        let mut disturbance = Disturbance::default();
        for each in &self.link_faults {
            let Some(roll) = each.roll(rng, from, to) else { continue };
            let by = roll.named("delay").below(each.max_delay + 1);
            match each.kind {
                Kind::Loss => disturbance.lost = true,
                Kind::Duplicate => {
                    disturbance.repeated_after = Some(roll.named("delay").below(20 * MILLI));
                }
                Kind::Reorder => disturbance.overtaken_for = Some(by),
                Kind::Delay => disturbance.delay += by,
            }
        }
        disturbance
    }

    /// When the last byte of a message leaves.
    fn departure(&mut self, now: Micros, link: usize, bytes: usize) -> Micros {
        if let Some(upload) = self.uploads.get_mut(link) {
            return upload.departure(now, bytes);
        }
        let Some(bandwidth) = self.bandwidth else { return now };
        self.busy_until[link] = self.busy_until[link].max(now) + bytes as u64 * SECOND / bandwidth;
        self.busy_until[link]
    }

    /// The additional latency of a stream's frame that leaves at `departure`.
    fn frame_jitter(&self, frame: KeyedRng, link: usize, departure: Micros) -> Micros {
        let of_period = |period| self.rng.named("jitter").of(link as u64).of(departure / period);
        self.jitter_period.map_or(frame, of_period).below(self.jitter + 1)
    }

    fn arrival(
        &mut self,
        now: Micros,
        rng: KeyedRng,
        (from, to): (usize, usize),
        disturbance: Disturbance,
        counters: &mut Counters,
    ) -> Micros {
        let link = self.link(from, to);
        let latency = self.latency(from, to) + rng.named("latency").below(self.jitter + 1);
        counters.add(Counter::Delayed, u64::from(disturbance.delay > 0));
        let in_order = (now + latency + disturbance.delay).max(self.last_arrivals[link] + 1);
        if let Some(longer) = disturbance.overtaken_for {
            counters.count(Counter::Reordered);
            return in_order + longer;
        }
        self.last_arrivals[link] = in_order;
        in_order
    }

    fn put_in_flight(&mut self, message: InFlight) -> MessageId {
        if let Some(slot) = self.free.pop() {
            self.in_flight[slot as usize] = Some(message);
            return MessageId(slot);
        }
        self.in_flight.push(Some(message));
        MessageId(self.in_flight.len() as u32 - 1)
    }
}

fn uploads(settings: &Settings, latencies: &Latencies) -> Vec<Upload> {
    if settings.upload_queue == 0 {
        return Vec::new();
    }
    let (members, rng) = (settings.machines(), KeyedRng::new(settings.seed, "uploads"));
    let upload = |link: usize| {
        let (from, to) = (link / members, link % members);
        let bottleneck = Bottleneck {
            bytes_per_second: settings.bandwidth,
            packet_bytes: settings.packet_bytes,
            round_trip: latencies.between(from, to) + latencies.between(to, from),
            queue: settings.upload_queue,
        };
        Upload::new(bottleneck, rng.of(link as u64).below(settings.duration / 3 + 1))
    };
    (0..members * members).map(upload).collect()
}

/// The identity of a message, which does not depend on what else happens in the run.
fn identity(rng: KeyedRng, envelope: &Envelope) -> KeyedRng {
    let (first, second) = match &envelope.message {
        Message::PreVote { last_log } | Message::RequestVote { last_log } => {
            (last_log.index.0, last_log.term.0)
        }
        Message::PreVoteResponse { vote_granted, proposed_term } => {
            (proposed_term.0, u64::from(*vote_granted))
        }
        Message::RequestVoteResponse { vote_granted } => (0, u64::from(*vote_granted)),
        Message::AppendEntries(AppendEntries { prev_log, entries, .. }) => {
            (prev_log.index.0, entries.len() as u64)
        }
        Message::AppendAccepted { match_index } => (match_index.0, 0),
        Message::AppendRejected { prev_log_index, hint } => (prev_log_index.0, hint.index.0),
        Message::Heartbeat { read_round, .. } => (*read_round, 0),
        Message::HeartbeatResponse { read_round } => (*read_round, 0),
        Message::Custom(Custom::Forward { command })
        | Message::Custom(Custom::Returned { command, .. }) => {
            let id = quorate_core::request::requester_of(command);
            (id.map_or(0, |id| id.boot), id.map_or(0, |id| id.n))
        }
        Message::ReadIndex { id: ReadId { session: boot, sequence: round } } => (*boot, *round),
        Message::ReadIndexResponse { id: ReadId { session: boot, sequence: round }, .. } => {
            (*boot, *round)
        }
        Message::Custom(Custom::LeaseRequests { boot, requests }) => {
            (*boot, requests.first().map_or(0, |request| request.n))
        }
        Message::Custom(Custom::LeaseResponses { boot, responses, .. }) => {
            (*boot, responses.first().map_or(0, |response| response.n))
        }
        Message::InstallSnapshot { id, chunk } | Message::RecoveryChunk { id, chunk } => {
            (id.0, chunk.offset)
        }
        Message::SnapshotAck { id, offset } | Message::RecoveryAck { id, offset } => {
            (id.0, *offset)
        }
        Message::RecoveryRequest { min_index } => (min_index.0, 0),
        Message::SnapshotRejected { id } => (id.0, 0),
        Message::TimeoutNow => (0, 0),
    };
    let link = rng.of(envelope.from.0 << 8 | envelope.to.0);
    link.named(raft::kind(&envelope.message)).of(envelope.term.0).of(first).of(second)
}

#[cfg(test)]
mod tests;
