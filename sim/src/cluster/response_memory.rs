//! Drives the core's [`ResponseMemory`] for slow readers and watch streams.
//!
//! Each [`Ticket`] records what its response has requested and what its client has done, so that
//! the checker need not ask the core.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_core::limits::LoadKind;
use quorate_core::router::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};
use quorate_core::types::Ticks;
use quorate_core::watch::StreamId;
use quorate_timeline::Category;

use super::event::ReadEvent;
use super::hooks::Hooks;
use super::{Cluster, router, slow_readers, stream_queues};
use crate::base::counters::Counter;
use crate::base::time::{Micros, TICK};
use crate::plan::Settings;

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
pub(crate) enum Owner {
    SlowReader(u32),
    Stream(StreamId),
}

/// The response memory of one process.
#[derive(Debug)]
pub(crate) struct Budget {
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
    /// When the earliest pending event for sharing values is due.
    share_scheduled: Option<Micros>,
}

#[derive(Debug)]
pub(crate) struct Ticket {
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
    /// Whether it is in the large pool.
    pub is_large: bool,
    pub value: ValueState,
}

/// What has happened to the value that a response is sending.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ValueState {
    /// The bytes that it waits for.
    pub wanted: Option<usize>,
    /// The bytes that it has loaded or is loading, if they exceed a piece.
    pub borrowed: usize,
    /// When its first piece was sent, since it was loaded.
    pub sent_since: Option<Micros>,
    /// Whether it had to release the value.
    pub is_lost: bool,
    /// The size limit of its latest piece.
    piece: usize,
}

impl Owner {
    pub(crate) fn connection(self) -> u64 {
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
    pub(crate) fn new(settings: &Settings) -> Self {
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
            share_scheduled: None,
        }
    }

    /// The reserved bytes, as the member reports them.
    pub(crate) fn reported_bytes(&self) -> usize {
        self.memory.reserved()
    }

    /// Whether another client gets memory for a small response, which it reads immediately.
    pub(crate) fn admits_small(&mut self, bytes: usize) -> bool {
        if self.tickets.is_empty() {
            return true;
        }
        let id = self.memory.open(CONNECTIONS);
        let is_granted = self.memory.reserve(id, bytes.min(self.limits.small));
        self.memory.close(id);
        is_granted
    }

    /// Grows a reservation, or makes it wait. Call [`perform_actions`] afterwards.
    pub(crate) fn reserve(&mut self, owner: Owner, bytes: usize, now: Micros) -> bool {
        let Some(ticket) = self.tickets.get_mut(&owner) else { return true };
        if bytes > ticket.bytes {
            let factor = if ticket.max_bytes > self.limits.small { 2 } else { 1 };
            (ticket.bytes, ticket.max_bytes) = (bytes, factor * bytes);
        }
        self.requests += 1;
        ticket.is_large |= bytes > self.limits.small;
        ticket.waiting = (!self.memory.reserve(ticket.id, bytes)).then_some((self.requests, now));
        ticket.waiting.is_none()
    }

    /// Call [`perform_actions`] afterwards.
    pub(crate) fn shrink(&mut self, owner: Owner, bytes: usize) {
        let Some(ticket) = self.tickets.get_mut(&owner) else { return };
        (ticket.bytes, ticket.max_bytes) = (ticket.bytes.min(bytes), ticket.max_bytes.min(bytes));
        ticket.is_large = ticket.bytes > self.limits.small;
        self.memory.shrink(ticket.id, bytes);
    }

    /// From now on, a response may reserve only what it `held` and three of the smallest pieces.
    /// Call [`perform_actions`] afterwards.
    pub(crate) fn start_stream(&mut self, owner: Owner, held: usize) {
        let Some(ticket) = self.tickets.get_mut(&owner) else { return };
        let bytes = held + 3 * self.limits.small / 16;
        (ticket.bytes, ticket.max_bytes) = (ticket.bytes.min(bytes), ticket.max_bytes.min(bytes));
        self.memory.start_stream(ticket.id, held);
        // Either pool is right for a stream that reserves little.
        ticket.is_large |= self.memory.large_bytes(ticket.id) > 0;
    }

    pub(crate) fn next_piece(&mut self, owner: Owner, now: Micros) -> usize {
        let ticket = self.tickets.get_mut(&owner).expect("it is sending");
        ticket.value.piece = self.memory.next_piece(ticket.id, Duration::from_micros(now));
        ticket.value.piece
    }

    /// Call [`perform_actions`] afterwards.
    pub(crate) fn borrow_values(&mut self, owner: Owner, bytes: usize, now: Micros) -> bool {
        let Ticket { id, value, .. } = self.tickets.get_mut(&owner).expect("it is sending");
        let is_granted = self.memory.borrow_values(*id, bytes, Duration::from_micros(now));
        if !is_granted {
            (value.wanted, value.borrowed, value.sent_since) = (Some(bytes), 0, None);
        } else if bytes > value.piece.max(value.borrowed) {
            (value.borrowed, value.sent_since) = (bytes, None);
        }
        is_granted
    }

    pub(crate) fn load_kind(&self, owner: Owner) -> LoadKind {
        self.memory.load_kind(self.tickets[&owner].id)
    }

    /// Call [`perform_actions`] afterwards.
    pub(crate) fn finish_piece(&mut self, owner: Owner, has_value: bool, now: Micros) -> bool {
        let Ticket { id, value, .. } = self.tickets.get_mut(&owner).expect("it is sending");
        let may_keep = self.memory.finish_piece(*id, has_value, Duration::from_micros(now));
        if may_keep {
            value.sent_since.get_or_insert(now);
        } else {
            (value.borrowed, value.sent_since) = (0, None);
        }
        value.is_lost = false;
        may_keep
    }

    pub(crate) fn is_waiting(&self, owner: Owner) -> bool {
        self.tickets.get(&owner).is_some_and(|ticket| ticket.waiting.is_some())
    }

    pub(crate) fn set_unread_since(&mut self, owner: Owner, since: Option<Micros>) {
        if let Some(ticket) = self.tickets.get_mut(&owner).filter(|it| it.unread_since != since) {
            (ticket.unread_since, ticket.seen_stalled) = (since, 0);
        }
    }
}

/// Registers a response, unless it has a ticket.
pub(crate) fn open(cluster: &mut Cluster, member: usize, owner: Owner) {
    let Some(Budget { tickets, memory, .. }) = budget(cluster, member) else { return };
    tickets.entry(owner).or_insert_with(|| {
        let id = match owner {
            Owner::SlowReader(_) => memory.open(owner.connection()),
            Owner::Stream(_) => memory.open_watch(owner.connection()),
        };
        Ticket {
            id,
            bytes: 0,
            max_bytes: 0,
            waiting: None,
            unread_since: None,
            seen_stalled: 0,
            is_large: false,
            value: ValueState::default(),
        }
    });
    schedule_check(cluster, member);
}

/// Releases the memory of a response, if it has a ticket.
pub(crate) fn close(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, owner: Owner) {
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
pub(crate) fn report_wait(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, owner: Owner) {
    cluster.log(member, Category::Clients, format_args!("delays {owner} for memory"));
    cluster.out.count(Counter::ResponsesDelayed);
    cluster.report(hooks.checker.on_response_wait(cluster, member, owner));
}

/// Reports to the core which clients have stalled since the last check.
pub(crate) fn check_clients(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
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

/// Lets the core take values from slow readers, for those that wait.
pub(crate) fn share_values(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let now = cluster.now;
    let Some(budget) = budget(cluster, member) else { return };
    budget.share_scheduled.take_if(|due| *due <= now);
    budget.memory.advance(Duration::from_micros(now));
    perform_actions(cluster, hooks, member);
    cluster.report(hooks.checker.on_values_shared(cluster, member));
}

fn schedule_share(cluster: &mut Cluster, member: usize) {
    let now = cluster.now;
    let Some(budget) = budget(cluster, member) else { return };
    let Some(deadline) = budget.memory.next_deadline() else { return };
    let due = (deadline.as_nanos().div_ceil(1000) as Micros).max(now + 1);
    if budget.share_scheduled.is_none_or(|scheduled| due < scheduled) {
        budget.share_scheduled = Some(due);
        router::schedule(cluster, member, due - now, ReadEvent::ValuesAreShared);
    }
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
pub(crate) fn perform_actions(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(actions) = budget(cluster, member).map(|it| it.memory.take_actions()) else { return };
    let mut canceled = Vec::new();
    for (id, action) in actions {
        let running = cluster.hosts[member].running().expect("it has actions");
        let found = running.budget.tickets.iter().find(|(_, ticket)| ticket.id == id);
        let owner = *found.expect("a closed response has no actions").0;
        let has_effect = match owner {
            Owner::SlowReader(number) if action == ResponseAction::ReleaseValue => {
                running.readers.release_value(number);
                true
            }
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
    schedule_share(cluster, member);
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
    let ticket = budget.tickets.get_mut(&owner).expect("it has an action");
    if action == ResponseAction::Resume {
        ticket.waiting = None;
        ticket.value.borrowed = ticket.value.wanted.take().unwrap_or(0);
        let event = match owner {
            Owner::SlowReader(number) => ReadEvent::RequestResumes(number),
            Owner::Stream(stream) => ReadEvent::StreamContinues(stream),
        };
        router::schedule(cluster, member, 1, event);
    } else if action == ResponseAction::Cancel {
        let buffered = if ticket.waiting.take().is_some() { 0 } else { budget.limits.small };
        (ticket.bytes, ticket.max_bytes) =
            (ticket.bytes.min(buffered), ticket.max_bytes.min(buffered));
        (ticket.is_large, ticket.value) = (false, ValueState::default());
        cluster.out.count(Counter::ResponsesCanceled);
        cluster.log(member, Category::Clients, format_args!("cancels {owner}, which has stalled"));
    } else if action == ResponseAction::ReleaseValue {
        ticket.value = ValueState { is_lost: true, ..ValueState::default() };
        cluster.log(
            member,
            Category::Clients,
            format_args!("takes a partly sent value from {owner}"),
        );
    } else {
        cluster.out.count(Counter::ResponsesUnpinned);
        cluster.log(member, Category::Clients, format_args!("unpins the history of {owner}"));
    }
}

fn budget(cluster: &mut Cluster, member: usize) -> Option<&mut Budget> {
    Some(&mut cluster.hosts[member].running()?.budget)
}
