//! Sends responses piece by piece, to clients that read slowly or stop reading.
//!
//! As in the server, a read waits for its memory, and loads the values of a piece when its client
//! has read the previous one. A stalled client loses its response when others wait for its memory,
//! and its pin when the removal of compacted history waits.

use std::collections::BTreeMap;
use std::task::Poll;

use quorate_core::api::{Failure, Unavailable, short_header};
use quorate_core::router::{
    Call, Request, Response, ResponseAction, ResponseId, ResponseLimits, ResponseMemory, Route,
};
use quorate_core::store::{InParts, LazyMessage, Pin, Record, Values};
use quorate_core::types::Ticks;

use super::event::ReadEvent;
use super::hooks::{CallResult, Hooks};
use super::loader::{self, Waiter};
use super::router::{self, CallOrigin};
use super::{Cluster, Name, backend_reads, values};
use crate::base::counters::Counter;
use crate::base::time::{Micros, TICK};
use crate::base::violation::{Invariant, Violation};

/// The keys per step. It is small so that these requests behave like large ranges, which take many
/// steps.
pub const STEP_KEYS: usize = 6;
/// Simulated responses are tiny, and so are the limits of their memory.
const CAPACITY: usize = 2048;
const SMALL: usize = 256;
/// The readers of a member take turns on this many connections.
const CONNECTIONS: u32 = 3;
/// The ratio of the pin timeout to the stall timeout, as in the server.
const STALLS_PER_PIN: u64 = 6;

/// How a client reads. When the faults end, it reads the rest at once or disconnects.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    pub piece_bytes: usize,
    /// The time that it takes for a piece, or `None` if it never reads one.
    pub pause: Option<Micros>,
    /// When it disconnects, counted from the start of the response.
    pub timeout: Option<Micros>,
}

/// The slow readers of one process, by number.
#[derive(Debug)]
pub struct SlowReaders {
    all: BTreeMap<u32, Reader>,
    memory: ResponseMemory,
    /// The time between two checks for stalled clients, which is also the stall timeout.
    period: Micros,
    is_check_scheduled: bool,
}

#[derive(Debug)]
struct Reader {
    id: ResponseId,
    read: SlowRead,
    pace: Pace,
    /// The request, between two of its steps.
    route: Option<Route>,
    /// Since when it waits for memory.
    waiting_since: Option<Micros>,
    /// Since when its client has not accepted the last piece.
    pending_since: Option<Micros>,
    body: Option<(LazyMessage, Option<Pin>)>,
}

/// A request, and what its client has received.
#[derive(Debug)]
pub struct SlowRead {
    pub number: u32,
    pub request: Request,
    /// The revision and the length of the response, once it has begun.
    pub announced: Option<(i64, usize)>,
    /// The bytes of values that the response held when it began.
    pub preloaded: usize,
    /// The maximum number of values that were loaded for one piece, and the size of a piece.
    pub largest_load: (usize, usize),
    pub received: Vec<u8>,
    /// Whether a timeout or a snapshot install has ended the protection of its values.
    pub is_unpinned: bool,
    pub interruption: Option<Interruption>,
}

/// Why a member did not complete a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Interruption {
    ValuesRemoved,
    Canceled {
        /// Whether it had made no progress for the stall timeout.
        had_stalled: bool,
        /// Whether any response was waiting for memory.
        was_needed: bool,
    },
}

impl SlowReaders {
    pub fn new(pin_timeout: Micros) -> Self {
        let mut limits = ResponseLimits::new(CAPACITY);
        let stall = (pin_timeout / STALLS_PER_PIN).div_ceil(TICK).max(1);
        (limits.small, limits.stall_timeout) = (SMALL, Ticks(stall));
        limits.pin_timeout = Ticks(pin_timeout.div_ceil(TICK));
        let memory = ResponseMemory::new(limits);
        Self { all: BTreeMap::new(), memory, period: stall * TICK, is_check_scheduled: false }
    }

    /// Returns the number of unfinished responses.
    pub fn responses(&self) -> usize {
        self.all.values().filter(|reader| reader.body.is_some()).count()
    }

    /// Records that a snapshot has replaced the store that the pins belong to.
    pub fn on_install(&mut self) {
        self.all.values_mut().for_each(|reader| reader.read.is_unpinned = true);
    }

    /// Whether another client gets memory for a small response, which it reads immediately.
    pub fn admits_small(&mut self, bytes: usize) -> bool {
        if self.all.is_empty() {
            return true;
        }
        let id = self.memory.open(CONNECTIONS.into());
        let is_granted = self.memory.reserve(id, bytes.min(SMALL));
        self.memory.close(id);
        is_granted
    }

    /// Reserves the memory that a step of a request needs. If not, the request must start over.
    pub fn reserve(&mut self, number: u32, bytes: usize, now: Micros) -> bool {
        let Some(reader) = self.all.get_mut(&number) else { return true };
        let is_granted = self.memory.reserve(reader.id, bytes);
        reader.waiting_since = (!is_granted).then_some(now);
        is_granted
    }
}

/// Sends a range or a read-only transaction to a member.
pub fn submit(cluster: &mut Cluster, member: usize, number: u32, call: Call, pace: Pace) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let read = SlowRead {
        number,
        request: call.request.clone(),
        announced: None,
        preloaded: 0,
        largest_load: (0, pace.piece_bytes),
        received: Vec::new(),
        is_unpinned: false,
        interruption: None,
    };
    let id = running.readers.memory.open(u64::from(number % CONNECTIONS));
    let reader = Reader {
        id,
        read,
        pace,
        route: None,
        waiting_since: None,
        pending_since: None,
        body: None,
    };
    running.readers.all.insert(number, reader);
    schedule_check(cluster, member);
    cluster.submit(member, CallOrigin::SlowRead(number), call);
}

/// Delays the next step of a request, so that a compaction or a snapshot can precede it.
pub fn suspend(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32, route: Route) {
    let Some(reader) = reader(cluster, member, number) else { return };
    reader.route = Some(route);
    let pause = reader.pace.pause.unwrap_or(0);
    if reader.waiting_since.is_some() {
        cluster.log(format_args!("{} delays slow reader {number} for memory", Name(member)));
        cluster.out.count(Counter::ResponsesDelayed);
    } else {
        let pause = values::within_faults(cluster, pause);
        router::schedule(cluster, member, pause, ReadEvent::RequestResumes(number));
    }
    perform_actions(cluster, hooks, member);
}

pub fn resume(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    if let Some(route) = reader(cluster, member, number).and_then(|reader| reader.route.take()) {
        router::advance(cluster, hooks, member, CallOrigin::SlowRead(number), route);
    }
}

/// Begins a response.
pub fn respond(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    result: CallResult,
) {
    let ((revision, keys, held), mut message) = match result {
        Ok(Response::Range(it)) => {
            let header = short_header(it.revision());
            ((it.revision(), it.pairs(), it.memory()), it.into_message(header))
        }
        Ok(Response::Txn(it)) => {
            let header = short_header(it.revision());
            ((it.revision(), it.pairs(), it.memory()), it.into_message(header))
        }
        Ok(other) => panic!("unexpected response to a range: {other:?}"),
        Err(failure) => return finish(cluster, hooks, member, number, Err(failure)),
    };
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(reader) = running.readers.all.get_mut(&number) else { return };
    running.readers.memory.shrink(reader.id, message.memory());
    reader.read.preloaded = held.saturating_sub(keys * size_of::<Record>());
    reader.read.announced = Some((revision, message.len()));
    let pin = message.take_pin();
    reader.body = Some((message, pin));
    if let Some(timeout) = reader.pace.timeout {
        let timeout = values::within_faults(cluster, timeout);
        router::schedule(cluster, member, timeout, ReadEvent::ClientLeaves(number));
    }
    cluster.log(format_args!(
        "{} responds to slow reader {number} with {keys} keys at revision {revision}",
        Name(member)
    ));
    perform_actions(cluster, hooks, member);
    send(cluster, hooks, member, number, Values::deferred());
}

/// Sends the next piece, unless its values must be loaded first.
pub fn send(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    mut values: Values,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(Reader { read, pace, pending_since, body: Some((message, _)), .. }) =
        running.readers.all.get_mut(&number)
    else {
        return;
    };
    let (store, Pace { piece_bytes, pause, .. }) = (&running.store, *pace);
    let piece = backend_reads::step(|| message.next_piece(|| store, piece_bytes, &mut values));
    read.largest_load.0 = read.largest_load.0.max(values.requested().count());
    *pending_since = None;
    match piece {
        Err(error) => backend_reads::exit(cluster, hooks, member, error),
        Ok(Poll::Pending) => {
            loader::push(cluster, hooks, member, Waiter::SlowReader(number), values);
        }
        Ok(Poll::Ready(Err(_))) => {
            interrupt(cluster, hooks, member, number, Interruption::ValuesRemoved);
        }
        Ok(Poll::Ready(Ok(piece))) => {
            read.received.extend_from_slice(&piece);
            *pending_since = Some(cluster.now);
            if message.is_empty() {
                finish(cluster, hooks, member, number, Ok(()));
            } else if let Some(pause) = pause.map(|pause| values::within_faults(cluster, pause)) {
                router::schedule(cluster, member, pause, ReadEvent::ClientReads(number));
            }
        }
    }
}

/// Reports to the memory budget which clients have stalled since the last check.
pub fn check_clients(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let SlowReaders { all, memory, period, is_check_scheduled } = &mut running.readers;
    let is_overdue = |since: Option<Micros>| since.is_some_and(|at| at + *period <= cluster.now);
    let is_stalled = |id| all.values().any(|it| it.id == id && is_overdue(it.pending_since));
    memory.tick(Ticks(*period / TICK), running.held.is_blocked(), is_stalled);
    *is_check_scheduled = false;
    perform_actions(cluster, hooks, member);
    schedule_check(cluster, member);
}

fn schedule_check(cluster: &mut Cluster, member: usize) {
    let Some(readers) = cluster.hosts[member].running().map(|it| &mut it.readers) else { return };
    if !readers.all.is_empty() && !std::mem::replace(&mut readers.is_check_scheduled, true) {
        let period = readers.period;
        router::schedule(cluster, member, period, ReadEvent::ClientsAreChecked);
    }
}

fn perform_actions(cluster: &mut Cluster, hooks: &mut Hooks, member: usize) {
    let Some(readers) = cluster.hosts[member].running().map(|it| &mut it.readers) else { return };
    let was_needed = readers.all.values().any(|reader| reader.waiting_since.is_some());
    let period = readers.period;
    for (id, action) in readers.memory.take_actions() {
        let Some(running) = cluster.hosts[member].running() else { return };
        let found = running.readers.all.iter_mut().find(|(_, reader)| reader.id == id);
        let Some((&number, reader)) = found else { continue };
        if action == ResponseAction::Resume {
            reader.waiting_since = None;
            router::schedule(cluster, member, 1, ReadEvent::RequestResumes(number));
        } else if action == ResponseAction::Cancel {
            let had_stalled = reader.waiting_since.is_some()
                || reader.pending_since.is_some_and(|since| since + period <= cluster.now);
            cluster.out.count(Counter::ResponsesCanceled);
            interrupt(
                cluster,
                hooks,
                member,
                number,
                Interruption::Canceled { had_stalled, was_needed },
            );
        } else if reader.body.as_mut().and_then(|(_, pin)| pin.take()).is_some() {
            reader.read.is_unpinned = true;
            cluster
                .log(format_args!("{} unpins the history of slow reader {number}", Name(member)));
        }
    }
}

/// Drops the response of a client that has disconnected.
pub fn disconnect(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    if remove(cluster, hooks, member, number).is_some() {
        cluster.log(format_args!("{} drops slow reader {number}, which has left", Name(member)));
        cluster.out.count(Counter::ResponsesAbandoned);
    }
}

fn interrupt(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    reason: Interruption,
) {
    if let Some(reader) = reader(cluster, member, number) {
        reader.read.interruption = Some(reason);
    }
    finish(cluster, hooks, member, number, Err(Unavailable::Timeout.into()));
}

fn finish(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    result: Result<(), Failure>,
) {
    let Some(read) = remove(cluster, hooks, member, number) else { return };
    let name = Name(member);
    match (&result, read.interruption) {
        (Ok(()), _) => {
            cluster.log(format_args!("{name} completes its response to slow reader {number}"));
        }
        (Err(_), Some(Interruption::ValuesRemoved)) => {
            cluster.log(format_args!("{name} fails slow reader {number}: its values are removed"));
        }
        (Err(_), Some(Interruption::Canceled { .. })) => {
            cluster.log(format_args!("{name} cancels slow reader {number}, which has stalled"));
        }
        (Err(reason), None) => {
            cluster.log(format_args!("{name} fails slow reader {number}: {reason}"));
        }
    }
    cluster.report(hooks.checker.on_slow_read(cluster, member, &read, &result));
}

fn remove(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
) -> Option<SlowRead> {
    let running = cluster.hosts[member].running()?;
    let Reader { id, read, body, .. } = running.readers.all.remove(&number)?;
    let SlowReaders { all, memory, .. } = &mut running.readers;
    memory.close(id);
    let message = body.map(|(message, _)| message);
    let pins = running.store.readers();
    drop(message);
    let leak = match (pins - running.store.readers(), memory.reserved()) {
        (hidden @ 1.., _) => Some(format!("{hidden} pins that no timeout releases")),
        (0, bytes @ 1..) if all.is_empty() => Some(format!("{bytes} bytes of response memory")),
        (0, _) => None,
    };
    if let Some(leak) = leak {
        let what = format!("{} held {leak} for slow reader {number}; expected none", Name(member));
        cluster.fail(Violation::new(Invariant::NoLeak, what));
    }
    perform_actions(cluster, hooks, member);
    Some(read)
}

fn reader(cluster: &mut Cluster, member: usize, number: u32) -> Option<&mut Reader> {
    cluster.hosts[member].running()?.readers.all.get_mut(&number)
}
