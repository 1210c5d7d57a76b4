//! Generates legal histories from a seed, with concurrent clients, timeouts and stale reads.
//!
//! It first draws each operation's invocation, return and linearization point. The model then
//! executes the requests in the order of those points, so the history is legal by construction.

use std::num::NonZeroU64;
use std::sync::Arc;

use quorate_checks::history::{
    ByteString, ClientId, CompactRequest, Compare, Comparison, DeleteRangeRequest, History, Lease,
    LeaseEnd, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, Micros, OpNumber, Operation, Outcome, PutRequest, RangeRequest, Record,
    Rejection, Request, Response, Revision, Target, TxnOperation, TxnRequest, WatchEvent,
};
use quorate_checks::model::kv::State;

/// A splitmix64 pseudorandom number generator.
pub(crate) struct Rng(pub u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ z >> 31
    }

    /// Returns a number below `end`.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.next() % end.max(1)
    }

    /// Like `below`, for signed revisions and counts.
    pub(crate) fn signed(&mut self, end: i64) -> i64 {
        self.below(end as u64) as i64
    }

    pub(crate) fn chance(&mut self, permille: u64) -> bool {
        self.below(1000) < permille
    }
}

/// The parameters of a generated history. Probabilities are per thousand.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Shape {
    pub clients: u64,
    pub operations: u64,
    pub keys: u64,
    pub writes: u64,
    /// The share of writes that are deletes.
    pub deletes: u64,
    /// The share of reads and deletes that have a range end.
    pub ranges: u64,
    pub serializable: u64,
    pub unknown: u64,
    pub rejected: u64,
    /// The number of distinct values. With few, different writes look identical.
    pub values: u64,
    /// The longest pause between two operations of a client. An operation takes up to 100.
    pub pause: u64,
    /// The share of operations that are transactions.
    pub txns: u64,
    /// The share of branches that also have open-ended deletes (TX-17).
    pub repeats: u64,
    /// The share of operations that are lease requests. If 0, the history does not record leases.
    pub leases: u64,
    /// The probability that a lease expires before each operation.
    pub expiries: u64,
    /// The share of expirations that the history records.
    pub recorded_expiries: u64,
    /// The share of operations that are compactions.
    pub compactions: u64,
}

/// The timing of an operation, which is drawn before its content.
struct Slot {
    client: u64,
    invoked: u64,
    returned: u64,
    /// The linearization point, if `effective` is set.
    effect: u64,
    effective: bool,
    unknown: bool,
    write: bool,
}

/// Generates a legal history.
pub(crate) fn history(shape: Shape, seed: u64) -> History {
    timeline(shape, seed).0
}

/// Generates a legal history, with the time and the events of each revision.
pub(crate) fn timeline(shape: Shape, seed: u64) -> (History, Vec<(u64, Vec<WatchEvent>)>) {
    let mut rng = Rng(seed);
    let slots = slots(shape, &mut rng);
    let mut order: Vec<usize> = (0..slots.len()).collect();
    order.sort_by_key(|slot| slots[*slot].effect);
    let mut state = State::new();
    if shape.leases == 0 {
        state = state.granted(lease(7), 60).expect("the first of its kind");
    }
    // Use up the IDs that clients choose, so that the model never assigns them.
    for id in 1..=4 {
        let granted = state.granted(lease(id), 60).expect("the first of its kind");
        state = granted.end_lease(lease(id)).expect("it was granted");
    }
    let mut records: Vec<Option<Record>> = slots.iter().map(|_| None).collect();
    let mut events = Vec::new();
    for slot in order {
        let at = slots[slot].effect;
        let (after, recorded) = expire(shape, &mut rng, &state, at);
        if after.revision() > state.revision() {
            events.push((at, after.events()));
        }
        records.extend(recorded.map(|end| Some(Record::LeaseEnd(end))));
        let (served, operation) = operate(shape, &mut rng, &after, slot, &slots[slot]);
        if served.revision() > after.revision() {
            events.push((at, served.events()));
        }
        records[slot] = Some(Record::Operation(operation));
        state = served;
    }
    let history = History::of(records.into_iter().flatten()).expect("well formed");
    (history, events)
}

/// Randomly expires a lease, and randomly decides whether to record that.
fn expire(shape: Shape, rng: &mut Rng, state: &State, at: u64) -> (State, Option<LeaseEnd>) {
    let alive = state.leases();
    if shape.leases == 0 || alive.is_empty() || !rng.chance(shape.expiries) {
        return (state.clone(), None);
    }
    let lease = alive[rng.below(alive.len() as u64) as usize];
    let after = state.end_lease(lease).expect("it is alive");
    let revision = (after.revision() > state.revision()).then(|| after.revision());
    let end = LeaseEnd { lease, at: Micros(at + rng.below(50)), revision };
    (after, rng.chance(shape.recorded_expiries).then_some(end))
}

pub(crate) fn lease(id: i64) -> Lease {
    Lease::new(id).expect("not 0")
}

fn slots(shape: Shape, rng: &mut Rng) -> Vec<Slot> {
    let mut clocks: Vec<u64> = (0..shape.clients).map(|_| rng.below(100)).collect();
    let slots = (0..shape.operations).map(|number| {
        let client = number % shape.clients;
        let clock = &mut clocks[client as usize];
        let invoked = *clock;
        let returned = invoked + rng.below(100);
        *clock = returned + rng.below(shape.pause);
        let unknown = rng.chance(shape.unknown);
        let rejected = !unknown && rng.chance(shape.rejected);
        // An indeterminate operation may take effect much later, or never.
        let late = if rng.chance(300) { 3_000 } else { 150 };
        let effect =
            invoked + if unknown { rng.below(late) } else { rng.below(returned - invoked + 1) };
        let effective = if unknown { rng.chance(500) } else { !rejected };
        let write = rng.chance(shape.writes);
        Slot { client, invoked, returned, effect, effective, unknown, write }
    });
    slots.collect()
}

fn operate(
    shape: Shape,
    rng: &mut Rng,
    state: &State,
    number: usize,
    slot: &Slot,
) -> (State, Operation) {
    let number = number as u64;
    let request = request(shape, rng, state, number, slot.write);
    let (after, result) = if slot.effective {
        match serve(rng, state, &request) {
            Ok((after, response)) => (after, Ok(response)),
            Err(text) => (state.clone(), Err(text)),
        }
    } else {
        (state.clone(), Err("etcdserver: too many requests".to_owned()))
    };
    let returned = Micros(slot.returned);
    let outcome = match result {
        _ if slot.unknown => Outcome::Unknown { why: "timeout".to_owned() },
        Ok(response) => Outcome::Ok { returned, response },
        Err(message) => {
            Outcome::Rejected { returned, rejection: Rejection { code: "Any".to_owned(), message } }
        }
    };
    let operation = Operation {
        number: OpNumber(number),
        client: ClientId(slot.client),
        endpoint: rng.chance(500).then(|| Arc::from("n1")),
        invoked: Micros(slot.invoked),
        request,
        outcome,
    };
    (after, operation)
}

fn request(shape: Shape, rng: &mut Rng, state: &State, number: u64, writes: bool) -> Request {
    if rng.chance(shape.txns) {
        return Request::Txn(txn(shape, rng, state, number, 2));
    }
    if rng.chance(shape.leases) {
        return lease_request(shape, rng, state);
    }
    if rng.chance(shape.compactions) {
        let near = state.revision().0 - rng.signed(6) + i64::from(rng.chance(100));
        return Request::Compact(CompactRequest { revision: Revision(near), physical: false });
    }
    if writes { write(shape, rng, number) } else { Request::Range(read(shape, rng, state)) }
}

fn serve(rng: &mut Rng, state: &State, request: &Request) -> Result<(State, Response), String> {
    let member = Revision((state.revision().0 - rng.signed(4)).max(1));
    let stale = request.is_serializable().then(|| state.read_as_of(member, request)).flatten();
    match stale {
        Some(response) => response
            .map(|response| (state.clone(), response))
            .map_err(|rejected| rejected.to_string()),
        None => state.step(request).map_err(|rejected| rejected.to_string()),
    }
}

fn lease_request(shape: Shape, rng: &mut Rng, state: &State) -> Request {
    let alive = state.leases();
    let some = alive.get(rng.below(alive.len() as u64) as usize).copied();
    let one = some.filter(|_| rng.chance(700)).unwrap_or_else(|| lease(1 + rng.signed(4)));
    match rng.below(8) {
        0..=3 => Request::LeaseGrant(LeaseGrantRequest {
            ttl: 5,
            lease: rng.chance(800).then(|| lease(1 + rng.signed(4))),
        }),
        4 | 5 => Request::LeaseRevoke(LeaseRevokeRequest { lease: one }),
        6 => Request::LeaseKeepAlive(LeaseKeepAliveRequest { lease: one }),
        _ if shape.leases > 500 => Request::LeaseLeases(LeaseLeasesRequest {}),
        _ => Request::LeaseTimeToLive(LeaseTimeToLiveRequest { lease: one, keys: true }),
    }
}

/// Generates a transaction. Most are valid, but some have duplicate keys.
fn txn(shape: Shape, rng: &mut Rng, state: &State, number: u64, depth: u64) -> TxnRequest {
    let compare = (0..rng.below(3)).map(|_| compare(shape, rng, number)).collect();
    let list = |rng: &mut Rng| -> Vec<TxnOperation> {
        let count = rng.below(4);
        let mut list: Vec<_> =
            (0..count).map(|at| inner(shape, rng, state, number * 8 + at, depth)).collect();
        while shape.repeats > 0 && rng.chance(shape.repeats) {
            let open = DeleteRangeRequest { range_end: "\0".into(), ..delete(shape, rng) };
            list.insert(rng.below(list.len() as u64 + 1) as usize, TxnOperation::DeleteRange(open));
        }
        list
    };
    let (success, failure) = (list(rng), list(rng));
    TxnRequest { compare, success, failure }
}

fn inner(shape: Shape, rng: &mut Rng, state: &State, number: u64, depth: u64) -> TxnOperation {
    match rng.below(8) {
        0..=2 => TxnOperation::Put(put(shape, rng, number)),
        3 => TxnOperation::DeleteRange(delete(shape, rng)),
        4 if depth > 0 => TxnOperation::Txn(txn(shape, rng, state, number, depth - 1)),
        _ => TxnOperation::Range(read(shape, rng, state)),
    }
}

fn compare(shape: Shape, rng: &mut Rng, number: u64) -> Compare {
    let result = [Comparison::Equal, Comparison::Greater, Comparison::Less, Comparison::NotEqual];
    let small = rng.signed(3);
    let near = Revision(rng.signed(20));
    let target = match rng.below(5) {
        0 => Target::Version(small),
        1 => Target::CreateRevision(if rng.chance(500) { Revision(0) } else { near }),
        2 => Target::ModRevision(near),
        3 => Target::Value(ByteString::from(format!("v{}", number % shape.values))),
        _ => Target::Lease(small),
    };
    let (key, range_end) = (key(shape, rng), range_end(shape, rng));
    Compare { key, range_end, result: result[rng.below(4) as usize], target }
}

fn key(shape: Shape, rng: &mut Rng) -> ByteString {
    ByteString::from(format!("k{:03}", rng.below(shape.keys)))
}

/// Draws a range end for one key, an open range, or a possibly empty interval.
fn range_end(shape: Shape, rng: &mut Rng) -> ByteString {
    if !rng.chance(shape.ranges) {
        return ByteString::default();
    }
    if rng.chance(300) { ByteString::from(&b"\0"[..]) } else { key(shape, rng) }
}

fn write(shape: Shape, rng: &mut Rng, number: u64) -> Request {
    if rng.chance(shape.deletes) {
        Request::DeleteRange(delete(shape, rng))
    } else {
        Request::Put(put(shape, rng, number))
    }
}

fn delete(shape: Shape, rng: &mut Rng) -> DeleteRangeRequest {
    let (key, range_end) = (key(shape, rng), range_end(shape, rng));
    DeleteRangeRequest { key, range_end, prev_kv: rng.chance(500) }
}

fn put(shape: Shape, rng: &mut Rng, number: u64) -> PutRequest {
    let attached_lease = if shape.leases == 0 {
        rng.chance(100).then(|| lease(7))
    } else {
        rng.chance(300).then(|| lease(1 + rng.signed(6)))
    };
    let ignore_value = shape.txns > 0 && rng.chance(100);
    let value = if ignore_value { String::new() } else { format!("v{}", number % shape.values) };
    PutRequest {
        key: key(shape, rng),
        value: ByteString::from(value),
        lease: attached_lease,
        prev_kv: rng.chance(300),
        ignore_value,
        ignore_lease: attached_lease.is_none() && shape.txns > 0 && rng.chance(60),
    }
}

fn read(shape: Shape, rng: &mut Rng, state: &State) -> RangeRequest {
    let newest = state.revision().0;
    // Occasionally a future revision.
    let old = Revision(1 + rng.signed(newest + newest / 8 + 1));
    let mut filter =
        || (shape.txns > 0 && rng.chance(40)).then(|| Revision(rng.signed(newest + 1)));
    let (min_mod_revision, max_create_revision) = (filter(), filter());
    RangeRequest {
        key: key(shape, rng),
        range_end: range_end(shape, rng),
        limit: if rng.chance(200) { NonZeroU64::new(rng.below(4)) } else { None },
        revision: rng.chance(150).then_some(old),
        serializable: rng.chance(shape.serializable),
        count_only: rng.chance(80),
        keys_only: rng.chance(80),
        min_mod_revision,
        max_create_revision,
        ..RangeRequest::default()
    }
}
