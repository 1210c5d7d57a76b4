//! Wing and Gong's backtracking search for a linearization, with Lowe's memoization.
//!
//! The next operation must have been invoked before any unplaced operation returned. The search
//! tries each such candidate on the model, and backtracks if none matches:
//!
//! ```text
//!   [--- 1 ---]                   first 1 or 2; not 3, since 1 returned before it was invoked
//!        [------ 2 ------]
//!                [--- 3 ---]      an order is 1 2 3, 1 3 2 or 2 1 3
//! ```
//!
//! The unplaced operations form a chronological linked list of invocations and returns, so placing
//! one and undoing that are O(1). The search prunes an attempt if the same set of operations has
//! led to the same state before.
//!
//! Some events are optional:
//!
//! - An indeterminate write may be placed anywhere after its invocation, or not at all. These are
//!   tried after the completed operations.
//! - A lease may expire without a record, once per grant.
//! - An indeterminate grant without an ID may have created any lease that is used but appears in no
//!   other grant.
//!
//! A serializable read may be placed wherever its revision already exists, and must match the state
//! at that revision. An error that reveals the state is placed like a read. Revisions are checked
//! as part of a response, but never used to choose the order.
//!
//! Invariants:
//! - An operation is never placed before one that returned before its invocation.
//! - For every placed operation, the model returns the recorded response, including its header.

use std::collections::HashSet;

use super::known_leases::KnownLeases;
use super::{Budget, Counters, Fault, Undecided, Verdict, Witness, informative_error};
use crate::history::{
    History, LeaseGrantRequest, Micros, Operation, Outcome, Request, Response, Revision,
};
use crate::model::kv::{MAX_TTL, State};

mod pending;

use pending::{Entry, Event, Pending};

/// Checks that a history is linearizable by searching for an order.
#[must_use]
pub fn check(history: &History, budget: Budget) -> Verdict {
    let known_leases = KnownLeases::of(history);
    let recorded = history.lease_ends().iter().filter_map(|end| {
        let entry = |_| Entry {
            event: Event::RecordedEnd(end),
            invoked: Micros(0),
            returned: Some(end.at),
        };
        end.revision.map(entry)
    });
    let unrecorded = |event, invoked| Entry { event, invoked, returned: None };
    let grants = known_leases
        .possibly_granted
        .iter()
        .map(|(lease, at)| unrecorded(Event::AssumedGrant(*lease), *at));
    let ends =
        known_leases.granted.iter().map(|(lease, at)| unrecorded(Event::AssumedEnd(*lease), *at));
    let entries =
        history.operations().iter().filter_map(|operation| entry(&known_leases, operation));
    let entries = entries.chain(recorded).chain(grants).chain(ends).collect();
    let start = known_leases.always_alive.iter().fold(State::new(), |state, lease| {
        state.granted(*lease, 0).expect("each lease is there once")
    });
    Search::new(entries, start, budget).run(history)
}

/// Returns the entry to place for an operation, or `None` if it neither reveals nor changes the
/// state.
fn entry<'h>(known_leases: &KnownLeases, operation: &'h Operation) -> Option<Entry<'h>> {
    let (event, invoked) = (Event::Operation(operation), operation.invoked);
    let returned = match (&operation.request, &operation.outcome) {
        (_, Outcome::Ok { returned, .. }) => Some(*returned),
        (_, Outcome::Rejected { returned, .. }) => {
            known_leases.informative_error(operation)?;
            Some(*returned)
        }
        // `KnownLeases::possibly_granted` covers the leases that it may have created.
        (Request::LeaseGrant(LeaseGrantRequest { lease: None, .. }), Outcome::Unknown { .. }) => {
            return None;
        }
        (request, Outcome::Unknown { .. }) => {
            if !request.may_write() {
                return None;
            }
            None
        }
    };
    Some(Entry { event, invoked, returned })
}

struct Search<'h> {
    pending: Pending<'h>,
    state: State,
    /// The placed entries in order, each with the state before it.
    placed: Vec<(usize, State)>,
    /// The Zobrist hash of the set of placed entries.
    placed_hash: u128,
    seen: HashSet<(u128, u128)>,
    budget: Budget,
    steps: u64,
    /// The length of the longest attempt, and the entry that it could not place before its return.
    deepest: Option<(usize, usize)>,
}

impl<'h> Search<'h> {
    fn new(entries: Vec<Entry<'h>>, state: State, budget: Budget) -> Self {
        Self {
            pending: Pending::new(entries),
            state,
            placed: Vec::new(),
            placed_hash: 0,
            seen: HashSet::new(),
            budget,
            steps: 0,
            deepest: None,
        }
    }

    fn run(mut self, history: &History) -> Verdict {
        let mut cursor = self.pending.first();
        while !self.pending.is_done() {
            if let Some(undecided) = self.charge_step() {
                return Verdict::Unknown(undecided);
            }
            cursor = match self.pending.candidate(cursor) {
                Some(entry) if self.place(entry) => self.pending.first(),
                Some(_) => self.pending.after(cursor),
                None => match self.backtrack() {
                    Some(entry) => self.pending.after(self.pending.cursor_at(entry)),
                    None => return Verdict::Illegal(Box::new(self.stuck())),
                },
            };
        }
        Verdict::Linearizable(self.counters(history))
    }

    fn charge_step(&mut self) -> Option<Undecided> {
        self.steps += 1;
        if self.steps > self.budget.steps {
            return Some(Undecided::Steps(self.budget.steps));
        }
        (self.seen.len() >= self.budget.states).then_some(Undecided::States(self.budget.states))
    }

    /// Tries to place an entry next. Fails if the model disagrees, or if the same entries have led
    /// to the same state before.
    fn place(&mut self, entry: usize) -> bool {
        let Some(after) = apply_event(&self.state, self.pending.event(entry)) else {
            return false;
        };
        let set = self.placed_hash ^ zobrist_key(entry);
        if !self.seen.insert((set, after.digest())) {
            return false;
        }
        self.placed_hash = set;
        self.placed.push((entry, std::mem::replace(&mut self.state, after)));
        self.pending.remove(entry);
        true
    }

    /// Undoes the last placement, and returns its entry.
    fn backtrack(&mut self) -> Option<usize> {
        let stuck = self.pending.first_return();
        if self.deepest.is_none_or(|(placed, _)| placed < self.placed.len()) {
            self.deepest = stuck.map(|entry| (self.placed.len(), entry));
        }
        let (entry, state) = self.placed.pop()?;
        self.state = state;
        self.placed_hash ^= zobrist_key(entry);
        self.pending.restore(entry);
        Some(entry)
    }

    fn stuck(&self) -> Fault {
        let (placed, entry) = self.deepest.expect("a search that failed got stuck somewhere");
        let stuck = match self.pending.event(entry) {
            Event::Operation(operation) => Witness::from(operation),
            Event::RecordedEnd(end) => Witness::from(end),
            Event::AssumedGrant(_) | Event::AssumedEnd(_) => {
                unreachable!("only what must be placed gets stuck")
            }
        };
        Fault::NoOrder { required: self.pending.required(), placed, stuck }
    }

    fn counters(&self, history: &History) -> Counters {
        let writes = self.placed.iter().zip(self.placed.iter().skip(1).map(|(_, state)| state));
        let last = self.placed.last().map(|last| (last, &self.state));
        let unknown = writes
            .chain(last)
            .filter(|((entry, before), after)| {
                self.pending.is_optional(*entry) && before.revision() < after.revision()
            })
            .count();
        Counters { took_effect: unknown, steps: self.steps, ..Counters::of(history) }
    }
}

/// Returns the state after an event, if the model agrees with its recorded result.
fn apply_event(state: &State, event: Event<'_>) -> Option<State> {
    match event {
        Event::Operation(operation) => apply_operation(state, operation),
        Event::RecordedEnd(end) => {
            let after = state.end_lease(end.lease)?;
            (Some(after.revision()) == end.revision && after.revision() > state.revision())
                .then_some(after)
        }
        Event::AssumedGrant(lease) => state.granted(lease, 0),
        Event::AssumedEnd(lease) => state.end_lease(lease),
    }
}

fn apply_operation(state: &State, operation: &Operation) -> Option<State> {
    let request = &operation.request;
    match &operation.outcome {
        Outcome::Ok { response: Response::LeaseGrant(granted), .. } => {
            let Request::LeaseGrant(grant) = request else { return None };
            let fits = granted.revision == state.revision()
                && grant.lease.is_none_or(|lease| lease == granted.lease)
                && granted.ttl >= grant.ttl.max(1)
                && grant.ttl <= MAX_TTL;
            fits.then(|| state.granted(granted.lease, granted.ttl)).flatten()
        }
        // These reveal only a revision of the replicated state. The lease checker covers the rest.
        Outcome::Ok { response, .. } if is_unlogged_lease_request(request) => {
            let seen = response.revision();
            (Revision(1) <= seen && seen <= state.revision()).then(|| state.clone())
        }
        Outcome::Ok { response, .. } if request.is_serializable() => {
            let expected = state.read_as_of(response.revision(), request)?;
            (expected.ok().as_ref() == Some(response)).then(|| state.clone())
        }
        Outcome::Ok { response, .. } => {
            // Fast path that avoids running the model: a step creates at most one revision.
            let (before, seen) = (state.revision(), response.revision());
            if seen < before || seen > Revision(before.0 + 1) {
                return None;
            }
            let (after, expected) = state.step(request).ok()?;
            (expected == *response).then_some(after)
        }
        Outcome::Rejected { .. } => {
            let reason = informative_error(operation)?;
            state.rejects(request, reason).then(|| state.clone())
        }
        Outcome::Unknown { .. } => {
            let (after, _) = state.step(request).ok()?;
            // A write that changes nothing need not be placed.
            (after.digest() != state.digest()).then_some(after)
        }
    }
}

/// Whether this is a lease request that bypasses the Raft log.
fn is_unlogged_lease_request(request: &Request) -> bool {
    matches!(
        request,
        Request::LeaseKeepAlive(_) | Request::LeaseTimeToLive(_) | Request::LeaseLeases(_)
    )
}

/// Returns an entry's pseudorandom Zobrist key. A set's hash is the XOR of its entries' keys.
fn zobrist_key(entry: usize) -> u128 {
    u128::from(splitmix64(2 * entry as u64)) << 64 | u128::from(splitmix64(2 * entry as u64 + 1))
}

/// The finalizer of splitmix64.
fn splitmix64(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    z = (z ^ z >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ z >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ z >> 31
}
