//! Sends responses piece by piece, to clients that read slowly or stop reading.
//!
//! As in the server, a read waits for its memory, and loads the values of a piece when its client
//! has read the previous one. A slow client loses a partly sent value when others wait for that
//! memory. A stalled client loses its response when others wait for the memory of its references,
//! and its pin when the removal of compacted history waits.

use std::collections::BTreeMap;
use std::task::Poll;

use quorate_core::api::{Failure, Unavailable, short_header};
use quorate_core::limits::LoadKind;
use quorate_core::router::{Call, Request, Response, Route};
use quorate_core::store::{LazyMessage, Pin, Record, RecordResponse, Values};
use quorate_timeline::Category;

use super::event::ReadEvent;
use super::hooks::{CallResult, Hooks};
use super::loader::{self, Waiter};
use super::origin::CallOrigin;
use super::response_memory::{self, Owner};
use super::{Cluster, Name, backend_reads, router, values};
use crate::base::counters::Counter;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};

/// The keys per step. It is small so that these requests behave like large ranges, which take many
/// steps.
pub(crate) const STEP_KEYS: usize = 6;

/// How a client reads. When the faults end, it reads the rest at once or disconnects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// It pauses after reading this many bytes.
    pub burst_bytes: usize,
    /// The length of that pause, or `None` if it never reads.
    pub pause: Option<Micros>,
    /// When it disconnects, counted from the start of the response.
    pub timeout: Option<Micros>,
}

/// The slow readers of one process, by number.
#[derive(Debug, Default)]
pub(crate) struct SlowReaders {
    all: BTreeMap<u32, Reader>,
}

#[derive(Debug)]
struct Reader {
    read: SlowRead,
    pace: Pace,
    /// The request, between two of its steps.
    route: Option<Route>,
    body: Option<(LazyMessage, Option<Pin>)>,
    /// The size limit of the current piece.
    piece_bytes: usize,
    /// The bytes that the client has read since its last pause.
    burst: usize,
    /// A partly sent value, or the request for one while the reader waits for its memory.
    values: Option<Values>,
}

/// A request, and what its client has received.
#[derive(Debug)]
pub(crate) struct SlowRead {
    pub number: u32,
    pub request: Request,
    /// The revision and the length of the response, once it has begun.
    pub announced: Option<(i64, usize)>,
    /// The bytes of values that the response held when it began.
    pub preloaded: usize,
    /// The number of values and the size of the piece that has loaded the most values per byte.
    pub largest_load: (usize, usize),
    pub received: Vec<u8>,
    /// Whether a timeout or a snapshot install has ended the protection of its values.
    pub is_unpinned: bool,
    pub interruption: Option<Interruption>,
}

/// Why a member did not complete a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Interruption {
    ValuesRemoved,
    Canceled,
}

impl SlowReaders {
    /// Returns the number of unfinished responses.
    pub(crate) fn responses(&self) -> usize {
        self.all.values().filter(|reader| reader.body.is_some()).count()
    }

    /// Returns the length of each response that holds a pin.
    pub(crate) fn pinned(&self) -> impl Iterator<Item = usize> {
        let pinned = self
            .all
            .values()
            .filter(|reader| !reader.read.is_unpinned && matches!(reader.body, Some((_, Some(_)))));
        pinned.filter_map(|reader| Some(reader.read.announced?.1))
    }

    /// Records that a snapshot has replaced the store that the pins belong to.
    pub(crate) fn on_install(&mut self) {
        self.all.values_mut().for_each(|reader| reader.read.is_unpinned = true);
    }

    /// Drops a partly sent value.
    pub(crate) fn release_value(&mut self, number: u32) {
        self.all.get_mut(&number).expect("it has a value").values = None;
    }

    /// Returns the bytes of the loaded values that a reader has between two pieces.
    pub(crate) fn kept_bytes(&self, number: u32) -> usize {
        let values = self.all.get(&number).and_then(|reader| reader.values.as_ref());
        values.filter(|values| !values.is_waiting()).map_or(0, Values::memory)
    }

    /// Lets compaction remove a response's values. Returns whether they were pinned.
    pub(crate) fn unpin(&mut self, number: u32) -> bool {
        let Some(Reader { read, body: Some((_, pin)), .. }) = self.all.get_mut(&number) else {
            return false;
        };
        read.is_unpinned |= pin.is_some();
        pin.take().is_some()
    }
}

impl Reader {
    /// Returns when the client has read a piece, if it ever does.
    fn pause_after(&mut self, bytes: usize) -> Option<Micros> {
        self.burst += bytes;
        let is_over = self.burst >= self.pace.burst_bytes;
        self.burst %= self.pace.burst_bytes;
        self.pace.pause.map(|pause| if is_over { pause } else { 0 })
    }
}

/// Sends a range or a read-only transaction to a member.
pub(crate) fn submit(cluster: &mut Cluster, member: usize, number: u32, call: Call, pace: Pace) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let read = SlowRead {
        number,
        request: call.request.clone(),
        announced: None,
        preloaded: 0,
        largest_load: (0, 1),
        received: Vec::new(),
        is_unpinned: false,
        interruption: None,
    };
    let reader =
        Reader { read, pace, route: None, body: None, piece_bytes: 0, burst: 0, values: None };
    running.readers.all.insert(number, reader);
    response_memory::open(cluster, member, Owner::SlowReader(number));
    cluster.submit(member, CallOrigin::SlowRead(number), call);
}

/// Delays the next step of a request, so that a compaction or a snapshot can precede it.
pub(crate) fn suspend(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    route: Route,
) {
    let Some(reader) = reader(cluster, member, number) else { return };
    reader.route = Some(route);
    let (pause, owner) = (reader.pace.pause.unwrap_or(0), Owner::SlowReader(number));
    if cluster.hosts[member].as_running().is_some_and(|it| it.budget.is_waiting(owner)) {
        response_memory::report_wait(cluster, hooks, member, owner);
    } else {
        let pause = values::within_faults(cluster, pause);
        router::schedule(cluster, member, pause, ReadEvent::RequestResumes(number));
    }
    response_memory::perform_actions(cluster, hooks, member);
}

pub(crate) fn resume(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    let Some(reader) = reader(cluster, member, number) else { return };
    if let Some(route) = reader.route.take() {
        router::advance(cluster, hooks, member, CallOrigin::SlowRead(number), route);
    } else if let Some(values) = reader.values.take() {
        load(cluster, hooks, member, number, values);
    }
}

/// Begins a response.
pub(crate) fn respond(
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
    running.budget.start_stream(Owner::SlowReader(number), message.held_memory());
    reader.read.preloaded = held.saturating_sub(keys * size_of::<Record>());
    reader.read.announced = Some((revision, message.len()));
    let pin = message.take_pin();
    reader.body = Some((message, pin));
    if let Some(timeout) = reader.pace.timeout {
        let timeout = values::within_faults(cluster, timeout);
        router::schedule(cluster, member, timeout, ReadEvent::ClientLeaves(number));
    }
    cluster.log(
        member,
        Category::Clients,
        format_args!("responds to slow reader {number} with {keys} keys at revision {revision}"),
    );
    response_memory::perform_actions(cluster, hooks, member);
    next_piece(cluster, hooks, member, number);
}

/// Starts a piece, because the client has read the previous one.
pub(crate) fn next_piece(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(reader) = running.readers.all.get_mut(&number) else { return };
    reader.piece_bytes = running.budget.next_piece(Owner::SlowReader(number), cluster.now);
    let values = reader.values.take().unwrap_or_else(Values::deferred);
    send(cluster, hooks, member, number, values);
}

/// Sends that piece, unless its values must be loaded first.
pub(crate) fn send(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    mut values: Values,
) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let Some(reader) = running.readers.all.get_mut(&number) else { return };
    let Reader { read, body: Some((message, _)), piece_bytes: max, .. } = reader else { return };
    let (store, owner) = (&running.store, Owner::SlowReader(number));
    let piece = backend_reads::step(|| message.next_slice(|| store, *max, &mut values));
    let ((most, of_bytes), requested) = (read.largest_load, values.requested().count());
    if requested > 1 && requested * of_bytes > most * *max {
        read.largest_load = (requested, *max);
    }
    running.budget.set_unread_since(owner, None);
    match piece {
        Err(error) => backend_reads::exit(cluster, hooks, member, error),
        Ok(Poll::Pending) => {
            if running.budget.borrow_values(owner, values.memory(), cluster.now) {
                response_memory::perform_actions(cluster, hooks, member);
                return load(cluster, hooks, member, number, values);
            }
            reader.values = Some(values);
            cluster.log(
                member,
                Category::Clients,
                format_args!("delays a value of {owner} for memory"),
            );
            response_memory::perform_actions(cluster, hooks, member);
        }
        Ok(Poll::Ready(Err(_))) => {
            interrupt(cluster, hooks, member, number, Interruption::ValuesRemoved);
        }
        Ok(Poll::Ready(Ok(piece))) => {
            read.received.extend_from_slice(&piece);
            running.budget.set_unread_since(owner, Some(cluster.now));
            if message.is_empty() {
                return finish(cluster, hooks, member, number, Ok(()));
            }
            if running.budget.finish_piece(owner, values.memory() > 0, cluster.now) {
                reader.values = Some(values);
            }
            if let Some(pause) = reader.pause_after(piece.len()) {
                let pause = values::within_faults(cluster, pause);
                router::schedule(cluster, member, pause, ReadEvent::ClientReads(number));
            }
            response_memory::perform_actions(cluster, hooks, member);
        }
    }
}

/// Loads values for which the reader has the memory.
fn load(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32, values: Values) {
    let Some(running) = cluster.hosts[member].running() else { return };
    match running.budget.load_kind(Owner::SlowReader(number)) {
        LoadKind::First => loader::push(cluster, hooks, member, Waiter::SlowReader(number), values),
        LoadKind::Repeated => loader::push_repeated(cluster, hooks, member, number, values),
    }
}

/// Fails a response that has lost its memory.
pub(crate) fn cancel(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    interrupt(cluster, hooks, member, number, Interruption::Canceled);
}

/// Drops the response of a client that has disconnected.
pub(crate) fn disconnect(cluster: &mut Cluster, hooks: &mut Hooks, member: usize, number: u32) {
    if remove(cluster, hooks, member, number).is_some() {
        cluster.log(
            member,
            Category::Clients,
            format_args!("drops slow reader {number}, which has left"),
        );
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
    match (&result, read.interruption) {
        (Ok(()), _) => {
            cluster.log(
                member,
                Category::Clients,
                format_args!("completes its response to slow reader {number}"),
            );
        }
        (Err(_), Some(Interruption::ValuesRemoved)) => {
            cluster.log(
                member,
                Category::Clients,
                format_args!("fails slow reader {number}: its values are removed"),
            );
        }
        (Err(_), Some(Interruption::Canceled)) => {}
        (Err(reason), None) => {
            cluster.log(
                member,
                Category::Clients,
                format_args!("fails slow reader {number}: {reason}"),
            );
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
    let Reader { read, body, .. } = running.readers.all.remove(&number)?;
    let message = body.map(|(message, _)| message);
    let pins = running.store.readers();
    drop(message);
    if let hidden @ 1.. = pins - running.store.readers() {
        let what = format!(
            "{} held {hidden} pins for slow reader {number} that no timeout releases; expected none",
            Name(member)
        );
        cluster.fail(Violation::new(Invariant::NoLeak, what));
    }
    response_memory::close(cluster, hooks, member, Owner::SlowReader(number));
    Some(read)
}

fn reader(cluster: &mut Cluster, member: usize, number: u32) -> Option<&mut Reader> {
    cluster.hosts[member].running()?.readers.all.get_mut(&number)
}
