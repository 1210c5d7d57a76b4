//! Sends responses piece by piece, to clients that read slowly or stop reading.
//!
//! As in the server, a response reserves memory, and loads the values of a piece when its client
//! has read the previous one. Its pin delays the removal of compacted history until a timeout.
//! After that timeout or a snapshot install, the response may fail as compacted.

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::ResponseHeader;
use quorate_core::api::{Failure, Refusal, short_header};
use quorate_core::router::{Call, Request, Reservation, Response, ResponseBudget, Route};
use quorate_core::store::{Found, FoundTxn, InParts, Pin, Record, Store, Values};

use super::event::ReadEvent;
use super::hooks::{CallResult, Hooks};
use super::loader::{self, Waiter};
use super::router::{self, CallOrigin};
use super::{Cluster, Name, backend_reads, values};
use crate::base::counters::Counter;
use crate::base::time::Micros;
use crate::base::violation::{Invariant, Violation};

/// These requests stand for ranges that are large enough to take many steps.
pub const STEP_KEYS: usize = 6;
/// Simulated responses are tiny, so each of their bytes reserves this many.
const MEMORY_SCALE: usize = 1024;
const BUDGET: usize = 4 << 20;
/// Responses up to this size are exempt from the budget.
const SMALL: usize = 256 << 10;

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
    budget: ResponseBudget,
}

#[derive(Debug)]
struct Reader {
    read: SlowRead,
    pace: Pace,
    /// The request, between two of its steps.
    route: Option<Route>,
    body: Option<Body>,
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
}

#[derive(Debug)]
struct Body {
    message: Message,
    header: Option<ResponseHeader>,
    pin: Option<Pin>,
    memory: usize,
    _reservation: Reservation,
}

#[derive(Debug)]
enum Message {
    Range(Found),
    Txn(FoundTxn),
}

impl SlowReaders {
    pub fn new() -> Self {
        Self { all: BTreeMap::new(), budget: ResponseBudget::new(BUDGET) }
    }

    /// Returns the number of unfinished responses.
    pub fn responses(&self) -> usize {
        self.bodies().count()
    }

    /// Records that a snapshot has replaced the store that the pins belong to.
    pub fn on_install(&mut self) {
        self.all.values_mut().for_each(|reader| reader.read.is_unpinned = true);
    }

    fn bodies(&self) -> impl Iterator<Item = &Body> {
        self.all.values().filter_map(|reader| reader.body.as_ref())
    }
}

/// Sends a range or a read-only transaction to a member.
pub fn submit(cluster: &mut Cluster, member: usize, number: u32, call: Call, pace: Pace) {
    let Some(running) = cluster.hosts[member].running() else { return };
    let (request, received) = (call.request.clone(), Vec::new());
    let read = SlowRead {
        number,
        request,
        announced: None,
        preloaded: 0,
        largest_load: (0, pace.piece_bytes),
        received,
        is_unpinned: false,
    };
    running.readers.all.insert(number, Reader { read, pace, route: None, body: None });
    cluster.submit(member, CallOrigin::SlowRead(number), call);
}

/// Delays the next step of a request, so that a compaction or a snapshot can precede it.
pub fn suspend(cluster: &mut Cluster, member: usize, number: u32, route: Route) {
    let Some(reader) = reader(cluster, member, number) else { return };
    reader.route = Some(route);
    let pause = reader.pace.pause.unwrap_or(0);
    let pause = values::within_faults(cluster, pause);
    router::schedule(cluster, member, pause, ReadEvent::RequestResumes(number));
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
    let begun = result.and_then(|response| match response {
        Response::Range(found) => begin(cluster, member, number, found, Message::Range),
        Response::Txn(found) => begin(cluster, member, number, found, Message::Txn),
        other => panic!("unexpected response to a range: {other:?}"),
    });
    match begun {
        Ok(()) => send(cluster, hooks, member, number, Values::deferred()),
        Err(failure) => finish(cluster, hooks, member, number, Err(failure)),
    }
}

fn begin<F: InParts>(
    cluster: &mut Cluster,
    member: usize,
    number: u32,
    mut found: F,
    wrap: fn(F) -> Message,
) -> Result<(), Failure> {
    let memory = found.memory() * MEMORY_SCALE;
    let reservation = reserve(cluster, member, memory)?;
    let Some(reader) = reader(cluster, member, number) else { return Ok(()) };
    let (revision, keys, pin) = (found.revision(), found.pairs(), found.take_pin());
    let header = short_header(revision);
    reader.read.preloaded = found.memory().saturating_sub(keys * size_of::<Record>());
    reader.read.announced = Some((revision, found.encoded_len(header)));
    reader.body =
        Some(Body { message: wrap(found), header, pin, memory, _reservation: reservation });
    if let Some(timeout) = reader.pace.timeout {
        let timeout = values::within_faults(cluster, timeout);
        router::schedule(cluster, member, timeout, ReadEvent::ClientLeaves(number));
    }
    let timeout = cluster.plan.settings.response_pin_timeout;
    router::schedule(cluster, member, timeout, ReadEvent::PinExpires(number));
    cluster.log(format_args!(
        "{} responds to slow reader {number} with {keys} keys at revision {revision}",
        Name(member)
    ));
    Ok(())
}

/// Reserves memory in two steps, as a read does while its result grows.
fn reserve(cluster: &mut Cluster, member: usize, bytes: usize) -> Result<Reservation, Failure> {
    let readers = &cluster.hosts[member].as_running().expect("it is responding").readers;
    let held: usize = readers.bodies().map(|body| body.memory).filter(|it| *it > SMALL).sum();
    let reserved = readers.budget.reserve(bytes / 2).and_then(|mut reservation| {
        readers.budget.grow(&mut reservation, bytes).map(|()| reservation)
    });
    let fits = bytes <= SMALL || held + bytes <= BUDGET;
    if reserved.is_ok() != fits {
        let (actual, expected) = if fits { ("rejected", "accept") } else { ("accepted", "reject") };
        let what = format!(
            "{} {actual} a response of {bytes} bytes while others hold {held} of {BUDGET}; \
             expected it to {expected} it",
            Name(member)
        );
        cluster.fail(Violation::new(Invariant::BoundedMemory, what));
    }
    Ok(reserved?)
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
    let Some(Reader { read, pace, body: Some(body), .. }) = running.readers.all.get_mut(&number)
    else {
        return;
    };
    let (store, Pace { piece_bytes, pause, .. }) = (&running.store, *pace);
    let out = (&mut body.header, &mut read.received);
    let sent = backend_reads::step(|| match &mut body.message {
        Message::Range(found) => encode(found, store, piece_bytes, &mut values, out),
        Message::Txn(found) => encode(found, store, piece_bytes, &mut values, out),
    });
    read.largest_load.0 = read.largest_load.0.max(values.requested().count());
    match sent {
        Err(error) => backend_reads::exit(cluster, hooks, member, error),
        Ok(Err(refusal)) => finish(cluster, hooks, member, number, Err(refusal.into())),
        Ok(Ok(true)) => finish(cluster, hooks, member, number, Ok(())),
        Ok(Ok(false)) if values.is_waiting() => {
            loader::push(cluster, hooks, member, Waiter::SlowReader(number), values);
        }
        Ok(Ok(false)) => {
            if let Some(pause) = pause.map(|pause| values::within_faults(cluster, pause)) {
                router::schedule(cluster, member, pause, ReadEvent::ClientReads(number));
            }
        }
    }
}

/// Encodes a piece, or requests its values. Returns whether the response is complete.
fn encode(
    found: &mut impl InParts,
    store: &Store,
    max: usize,
    values: &mut Values,
    (header, out): (&mut Option<ResponseHeader>, &mut Vec<u8>),
) -> Result<bool, Refusal> {
    if found.needs_values() {
        found.fill(store, max, values)?;
    }
    if found.needs_values() {
        assert!(values.is_waiting(), "a response neither got its next values nor requested them");
        return Ok(false);
    }
    Ok(found.take_part(header.take(), max, out))
}

/// Lets compaction remove the values that a client has not read in time.
pub fn unpin(cluster: &mut Cluster, member: usize, number: u32) {
    let Some(reader) = reader(cluster, member, number) else { return };
    if reader.body.as_mut().and_then(|body| body.pin.take()).is_some() {
        reader.read.is_unpinned = true;
        cluster.log(format_args!("{} unpins the history of slow reader {number}", Name(member)));
    }
}

/// Drops the response of a client that has disconnected.
pub fn disconnect(cluster: &mut Cluster, member: usize, number: u32) {
    if remove(cluster, member, number).is_some() {
        cluster.log(format_args!("{} drops slow reader {number}, which has left", Name(member)));
        cluster.out.count(Counter::ResponsesAbandoned);
    }
}

fn finish(
    cluster: &mut Cluster,
    hooks: &mut Hooks,
    member: usize,
    number: u32,
    result: Result<(), Failure>,
) {
    let Some(read) = remove(cluster, member, number) else { return };
    let name = Name(member);
    match &result {
        Ok(()) => {
            cluster.log(format_args!("{name} completes its response to slow reader {number}"));
        }
        Err(why) => cluster.log(format_args!("{name} fails slow reader {number}: {why}")),
    }
    cluster.report(hooks.checker.on_slow_read(cluster, member, &read, &result));
}

fn remove(cluster: &mut Cluster, member: usize, number: u32) -> Option<SlowRead> {
    let running = cluster.hosts[member].running()?;
    let Reader { read, body, .. } = running.readers.all.remove(&number)?;
    let message = body.map(|body| body.message);
    let pins = running.store.readers();
    drop(message);
    let hidden = pins - running.store.readers();
    if hidden > 0 {
        let what = format!(
            "{} held {hidden} pins for slow reader {number} that no timeout releases; expected none",
            Name(member)
        );
        cluster.fail(Violation::new(Invariant::NoLeak, what));
    }
    Some(read)
}

fn reader(cluster: &mut Cluster, member: usize, number: u32) -> Option<&mut Reader> {
    cluster.hosts[member].running()?.readers.all.get_mut(&number)
}
