//! Drives the core's [`ResponseMemory`] for slow readers and watch streams.
//!
//! Each [`Ticket`] records what its response has requested and what its client has done, so that
//! the checker need not ask the core.

use std::collections::BTreeMap;
use std::fmt;

use quorate_core::router::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};
use quorate_core::types::Ticks;
use quorate_core::watch::StreamId;

use super::event::ReadEvent;
use super::hooks::Hooks;
use super::{Cluster, Name, router, slow_readers, stream_queues};
use crate::base::counters::Counter;
use crate::base::time::{Micros, TICK};
use crate::plan::types::Settings;

/// The server's default.
const CAPACITY: usize = 256 << 20;
/// The capacity and the largest small response beside slow readers, whose responses are tiny.
const SCALED: (usize, usize) = (2048, 256);
/// The slow readers of a member take turns on this many connections.
const CONNECTIONS: u64 = 3;
/// The ratios of the timeouts and of the time between two checks, as in the server.
const STALLS_PER_PIN: u64 = 6;
const CHECKS_PER_STALL: u64 = 10;

/// The recipient of a response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Owner {
    SlowReader(u32),
    Stream(StreamId),
}

/// The response memory of one process.
#[derive(Debug)]
pub struct Budget {
    pub limits: ResponseLimits,
    pub tickets: BTreeMap<Owner, Ticket>,
    /// When each connection last released a response.
    pub released: BTreeMap<u64, Micros>,
    /// The time between two checks for stalled clients.
    pub period: Micros,
    memory: ResponseMemory,
    requests: u64,
    /// When the pending check was scheduled. A pause can delay it beyond its period.
    check_scheduled: Option<Micros>,
}

#[derive(Debug)]
pub struct Ticket {
    id: ResponseId,
    /// The bytes that the response holds or waits for.
    pub bytes: usize,
    /// The same, with the spare memory that a growing response may get.
    pub max_bytes: usize,
    /// While it waits for memory, its position in the order of requests, and since when.
    pub waiting: Option<(u64, Micros)>,
    /// Since when its client has accepted none of the pending bytes.
    pub unread_since: Option<Micros>,
    /// For how long the member's checks have seen that.
    pub seen_stalled: Micros,
}

impl Owner {
    pub fn connection(self) -> u64 {
        match self {
            Self::SlowReader(number) => u64::from(number) % CONNECTIONS,
            Self::Stream(stream) => CONNECTIONS + 1 + stream.0,
        }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlowReader(number) => write!(f, "slow reader {number}"),
            Self::Stream(stream) => stream.fmt(f),
        }
    }
}

impl Budget {
    pub fn new(settings: &Settings) -> Self {
        let mut limits = ResponseLimits::new(CAPACITY);
        if settings.slow_read_every > 0 {
            (limits.capacity, limits.small) = SCALED;
        }
        let pin = settings.response_pin_timeout.div_ceil(TICK);
        let stall = pin.div_ceil(STALLS_PER_PIN);
        (limits.pin_timeout, limits.stall_timeout) = (Ticks(pin), Ticks(stall));
        Self {
            limits,
            tickets: BTreeMap::new(),
            released: BTreeMap::new(),
            period: stall.div_ceil(CHECKS_PER_STALL) * TICK,
            memory: ResponseMemory::new(limits),
            requests: 0,
            check_scheduled: None,
        }
    }

    /// The reserved bytes, as the member reports them.
    pub fn reported_bytes(&self) -> usize {
        self.memory.reserved()
    }

    /// Whether another client gets memory for a small response, which it reads immediately.
    pub fn admits_small(&mut self, bytes: usize) -> bool {
        if self.tickets.is_empty() {
            return true;
        }
        let id = self.memory.open(CONNECTIONS);
        let is_granted = self.memory.reserve(id, bytes.min(self.limits.small));
        self.memory.close(id);
        is_granted
    }

    /// Grows a reservation, or makes it wait. Call [`perform_actions`] afterwards.
    pub fn reserve(&mut self, owner: Owner, bytes: usize, now: Micros) -> bool {
        let Some(ticket) = self.tickets.get_mut(&owner) else { return true };
        if bytes > ticket.bytes {
            let factor = if ticket.max_bytes > self.limits.small { 2 } else { 1 };
            (ticket.bytes, ticket.max_bytes) = (bytes, factor * bytes);
        }
        self.requests += 1;
        ticket.waiting = (!self.memory.reserve(ticket.id, bytes)).then_some((self.requests, now));
        ticket.waiting.is_none()
    }

    /// Call [`perform_actions`] afterwards.
    pub fn shrink(&mut self, owner: Owner, bytes: usize) {
        let Some(ticket) = self.tickets.get_mut(&owner) else { return };
        (ticket.bytes, ticket.max_bytes) = (ticket.bytes.min(bytes), ticket.max_bytes.min(bytes));
        self.memory.shrink(ticket.id, bytes);
    }

    pub fn is_waiting(&self, owner: Owner) -> bool {
        self.tickets.get(&owner).is_some_and(|ticket| ticket.waiting.is_some())
    }

    pub fn set_unread_since(&mut self, owner: Owner, since: Option<Micros>) {
        if let Some(ticket) = self.tickets.get_mut(&owner).filter(|it| it.unread_since != since) {
            (ticket.unread_since, ticket.seen_stalled) = (since, 0);
        }
    }
}

/// Registers a response, unless it has a ticket.
pub fn open(cluster: &mut Cluster, member: usize, owner: Owner) {
    let Some(Budget { tickets, memory, .. }) = budget(cluster, member) else { return };
    tickets.entry(owner).or_insert_with(|| {
        let id = match owner {
            Owner::SlowReader(_) => memory.open(owner.connection()),
            Owner::Stream(_) => memory.open_watch(owner.connection()),
        };
        Ticket { id, bytes: 0, max_bytes: 0, waiting: None, unread_since: None, seen_stalled: 0 }
    });
    schedule_check(cluster, member);
}

/// Releases the memory of a response, if it has a ticket.
pub fn close(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, owner: Owner) {
    let now = cluster.now;
    let Some(budget) = budget(cluster, member) else { return };
    let Some(ticket) = budget.tickets.remove(&owner) else { return };
    if ticket.bytes > 0 && ticket.waiting.is_none() {
        budget.released.insert(owner.connection(), now);
    }
    budget.memory.close(ticket.id);
    perform_actions(cluster, hooks, member);
}

/// Traces and checks a reservation that was just denied.
pub fn report_wait(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, owner: Owner) {
    cluster.log(format_args!("{} delays {owner} for memory", Name(member)));
    cluster.out.count(Counter::ResponsesDelayed);
    cluster.report(hooks.checker.on_response_wait(cluster, member, owner));
}

/// Reports to the core which clients have stalled since the last check.
pub fn check_clients(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Budget { tickets, memory, period, check_scheduled, .. } = &mut running.budget;
    let (previous, mut stalled) = (check_scheduled.take(), Vec::new());
    for ticket in tickets.values_mut() {
        if ticket.unread_since.is_some_and(|since| Some(since) < previous) {
            ticket.seen_stalled += *period;
            stalled.push(ticket.id);
        }
    }
    memory
        .tick(Ticks(*period / TICK), running.held.is_history_pinned(), |id| stalled.contains(&id));
    perform_actions(cluster, hooks, member);
    cluster.report(hooks.checker.on_clients_checked(cluster, member));
    schedule_check(cluster, member);
}

fn schedule_check(cluster: &mut Cluster, member: usize) {
    let now = cluster.now;
    let Some(budget) = budget(cluster, member) else { return };
    if !budget.tickets.is_empty() && budget.check_scheduled.is_none() {
        budget.check_scheduled = Some(now);
        let period = budget.period;
        router::schedule(cluster, member, period, ReadEvent::ClientsAreChecked);
    }
}

/// Resumes, unpins and cancels responses, as the core has decided.
pub fn perform_actions(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(actions) = budget(cluster, member).map(|it| it.memory.take_actions()) else { return };
    let mut canceled = Vec::new();
    for (id, action) in actions {
        let running = cluster.hosts[member].running().expect("it has actions");
        let found = running.budget.tickets.iter().find(|(_, ticket)| ticket.id == id);
        let owner = *found.expect("a closed response has no actions").0;
        let has_effect = match owner {
            _ if action != ResponseAction::Unpin => true,
            Owner::SlowReader(number) => running.readers.unpin(number),
            Owner::Stream(stream) => running.streams.unpin(stream),
        };
        if has_effect {
            cluster.report(hooks.checker.on_response_action(cluster, member, owner, action));
            record(cluster, member, owner, action);
            canceled.extend((action == ResponseAction::Cancel).then_some(owner));
        }
    }
    cluster.report(hooks.checker.on_response_memory(cluster, member));
    // Closing a ticket causes further actions, so it comes last.
    for owner in canceled {
        match owner {
            Owner::SlowReader(number) => slow_readers::cancel(cluster, hooks, member, number),
            Owner::Stream(stream) => stream_queues::fail(cluster, hooks, member, stream),
        }
    }
}

fn record(cluster: &mut Cluster, member: usize, owner: Owner, action: ResponseAction) {
    let budget = budget(cluster, member).expect("it has an action");
    let (ticket, name) = (budget.tickets.get_mut(&owner).expect("it has an action"), Name(member));
    if action == ResponseAction::Resume {
        ticket.waiting = None;
        let event = match owner {
            Owner::SlowReader(number) => ReadEvent::RequestResumes(number),
            Owner::Stream(stream) => ReadEvent::StreamContinues(stream),
        };
        router::schedule(cluster, member, 1, event);
    } else if action == ResponseAction::Cancel {
        let buffered = if ticket.waiting.take().is_some() { 0 } else { budget.limits.small };
        (ticket.bytes, ticket.max_bytes) = (buffered, buffered);
        cluster.out.count(Counter::ResponsesCanceled);
        cluster.log(format_args!("{name} cancels {owner}, which has stalled"));
    } else {
        cluster.out.count(Counter::ResponsesUnpinned);
        cluster.log(format_args!("{name} unpins the history of {owner}"));
    }
}

fn budget(cluster: &mut Cluster, member: usize) -> Option<&mut Budget> {
    Some(&mut cluster.hosts[member].running()?.budget)
}
