//! Shares the memory for responses between connections, from a read's first step until its client
//! has received the last byte.
//!
//! ```text
//!   reserve --fits--> held --release--> the next waiting response
//!      '-----> waits, holding nothing     '-- or canceled, if its client stalls while others wait
//! ```
//!
//! Small and large responses have separate pools, so a small one never queues behind a large one.
//! Canceling a large response frees all but the bytes that the transport has buffered. Those, like
//! small responses, stay until the client reads or disconnects, so they count in the small pool.
//!
//! A streamed response reserves only its references and its smallest pieces. It
//! [borrows](PieceMemory) anything more from the unreserved part of the large pool.
//!
//! Invariants:
//! - A waiting response holds no reservation, so responses never wait for each other in a cycle.
//! - Large responses are admitted in arrival order, except that a connection above its share yields
//!   to other waiting connections.
//! - Each connection may hold `small` bytes in the small pool, whatever the others hold.
//! - A response is canceled only after `stall_timeout` without progress, and only if another
//!   response needs its memory or it is blocked by its own client.
//! - Watch streams may exceed the large pool by a quarter, so their events do not wait for reads.

mod reservations;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use self::reservations::{ByPool, Connection, Response, State};
use super::piece_memory::{LoadKind, PIECE_RANGE, PIECES_PER_STREAM, PieceMemory};
use crate::audit;
use crate::types::Ticks;

/// The limits of [`ResponseMemory`].
#[derive(Clone, Copy, Debug)]
pub struct ResponseLimits {
    /// The bytes that large responses share. Small ones share another quarter of that.
    pub capacity: usize,
    /// The maximum size of a small response.
    pub small: usize,
    /// How long a client may accept nothing while other responses wait.
    pub stall_timeout: Ticks,
    /// How long a client may accept nothing while the removal of compacted history waits.
    pub pin_timeout: Ticks,
}

/// Identifies a response. Never reused.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct ResponseId(u64);

/// What the driver must do with a response.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResponseAction {
    /// Continue it: it has the memory that it waited for.
    Resume,
    /// Drop everything that it holds, and fail it.
    Cancel,
    /// Stop protecting its values from compaction.
    Unpin,
    /// Drop the value that it has partly sent. Only a driver that borrows values gets this.
    ReleaseValue,
}

/// The reservations of one member's responses.
#[derive(Debug)]
pub struct ResponseMemory {
    limits: ResponseLimits,
    responses: BTreeMap<ResponseId, Response>,
    connections: BTreeMap<u64, Connection>,
    total: ByPool<usize>,
    pieces: PieceMemory,
    /// The part of the large pool that watch streams hold.
    watch_bytes: usize,
    /// The connections that hold or wait for memory of the large pool.
    active_connections: usize,
    /// The connections with responses that wait for each pool.
    queued: ByPool<BTreeSet<u64>>,
    waiting: usize,
    longest_delay: Ticks,
    actions: Vec<(ResponseId, ResponseAction)>,
    /// The last number assigned as a response ID or queue position.
    last: u64,
}

impl ResponseLimits {
    /// A response up to this size needs no reservation: its request takes as much memory.
    pub const EXEMPT: usize = 8 << 10;

    /// Returns the server's limits for `capacity` bytes.
    #[must_use]
    pub const fn new(capacity: usize) -> Self {
        let (stall_timeout, pin_timeout) = (Ticks::from_millis(10_000), Ticks::from_millis(60_000));
        Self { capacity, small: 256 << 10, stall_timeout, pin_timeout }
    }

    /// The smallest piece of a streamed response. The largest equals a small response.
    pub(super) fn min_piece(&self) -> usize {
        (self.small / PIECE_RANGE).max(1)
    }
}

impl ResponseMemory {
    /// Creates an empty budget.
    #[must_use]
    pub fn new(limits: ResponseLimits) -> Self {
        Self {
            limits,
            responses: BTreeMap::new(),
            connections: BTreeMap::new(),
            total: ByPool::default(),
            pieces: PieceMemory::new(limits),
            watch_bytes: 0,
            active_connections: 0,
            queued: ByPool::default(),
            waiting: 0,
            longest_delay: Ticks(0),
            actions: Vec::new(),
            last: 0,
        }
    }

    /// Returns the reserved bytes.
    #[must_use]
    pub fn reserved(&self) -> usize {
        self.total.small + self.total.large + self.pieces.bytes()
    }

    /// Returns the number of responses that wait.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting + self.pieces.waiting()
    }

    /// Returns the longest time for which a response had waited only for other connections, at the
    /// last tick.
    #[must_use]
    pub fn longest_delay(&self) -> Ticks {
        self.longest_delay
    }

    /// Registers a response that holds nothing yet.
    pub fn open(&mut self, connection: u64) -> ResponseId {
        self.last += 1;
        let (state, idle, delayed) = (State::Holds(0), Ticks(0), Ticks(0));
        let response = Response { connection, state, is_watch: false, idle, delayed };
        self.responses.insert(ResponseId(self.last), response);
        self.connections.entry(connection).or_default().responses += 1;
        ResponseId(self.last)
    }

    /// Registers a watch stream, which may exceed the large pool. If it waited, it would lag and
    /// could be compacted.
    pub fn open_watch(&mut self, connection: u64) -> ResponseId {
        let id = self.open(connection);
        self.responses.get_mut(&id).expect("it was just opened").is_watch = true;
        id
    }

    /// Grows a reservation to at least `bytes`. If this returns false, the response has lost its
    /// reservation, and waits for [`ResponseAction::Resume`] or [`ResponseAction::Cancel`].
    pub fn reserve(&mut self, id: ResponseId, bytes: usize) -> bool {
        let Response { connection, state, is_watch, .. } = self.responses[&id];
        let (State::Holds(held) | State::Streams(held)) = state else { return false };
        if bytes <= held {
            return true;
        }
        let ResponseLimits { capacity, small, .. } = self.limits;
        let may_grow =
            held > small && (held >= capacity / 2 || self.total.large + bytes - held <= capacity);
        if may_grow || (is_watch && bytes > small && self.watch_bytes < capacity / 4) {
            self.set(id, State::Holds(bytes));
            self.share_values();
            return true;
        }
        // Doubling bounds how often a growing read starts over.
        let bytes = if held > small { bytes.max(2 * held) } else { bytes };
        self.last += 1;
        self.set(id, State::Waits(bytes, self.last));
        self.admit(connection);
        self.take_resume(id)
    }

    /// Shrinks a reservation to at most `bytes`.
    pub fn shrink(&mut self, id: ResponseId, bytes: usize) {
        let Response { connection, state, .. } = self.responses[&id];
        if matches!(state, State::Holds(held) | State::Streams(held) if held > bytes) {
            self.pieces.close(id);
            self.set(id, State::Holds(bytes));
            self.admit(connection);
        }
    }

    /// Shrinks a reservation to the `held` bytes of a message and its smallest pieces. It leaves the
    /// small pool if it can, where it would delay the small responses of its connection.
    pub fn start_stream(&mut self, id: ResponseId, held: usize) {
        let Response { connection, state, .. } = self.responses[&id];
        let State::Holds(reserved @ 1..) = state else { return };
        let bytes = reserved.min(held + PIECES_PER_STREAM * self.limits.min_piece());
        let fits = self.queued.large.is_empty() && self.total.large + bytes <= self.limits.capacity;
        let is_large = fits || reserved > self.limits.small;
        self.set(id, if is_large { State::Streams(bytes) } else { State::Holds(bytes) });
        self.admit(connection);
    }

    /// Returns the size limit of a stream's next piece. Call it once the transport holds at most one
    /// earlier piece. Times are those of any monotonic clock.
    pub fn next_piece(&mut self, id: ResponseId, now: Duration) -> usize {
        self.pieces.next_piece(id, now)
    }

    /// Gets the memory to load `bytes` of values for that piece. If this returns false, the response
    /// waits for [`ResponseAction::Resume`].
    pub fn borrow_values(&mut self, id: ResponseId, bytes: usize, now: Duration) -> bool {
        if self.pieces.request(id, bytes) {
            return true;
        }
        self.advance(now);
        self.take_resume(id)
    }

    /// Returns how a stream must load the values of its next piece.
    #[must_use]
    pub fn load_kind(&self, id: ResponseId) -> LoadKind {
        self.pieces.load_kind(id)
    }

    /// Records that the transport has got a piece. Returns whether the response may keep the value
    /// that this piece ends in, if it `has_value`, until [`ResponseAction::ReleaseValue`].
    pub fn finish_piece(&mut self, id: ResponseId, has_value: bool, now: Duration) -> bool {
        let may_keep = self.pieces.on_piece(id, has_value, now);
        self.advance(now);
        may_keep
    }

    /// Returns when to call [`Self::advance`], if a stream waits for the memory of a value.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Duration> {
        self.pieces.next_share()
    }

    /// Takes values from slow clients for the streams that wait.
    pub fn advance(&mut self, now: Duration) {
        self.pieces.advance(now);
        self.share_values();
    }

    /// Returns the bytes that a response has reserved in the large pool.
    #[must_use]
    pub fn large_bytes(&self, id: ResponseId) -> usize {
        self.responses[&id].state.large_bytes(self.limits.small)
    }

    /// Forgets a response that was sent or dropped.
    pub fn close(&mut self, id: ResponseId) {
        self.pieces.close(id);
        self.set(id, State::Holds(0));
        let Response { connection, .. } = self.responses.remove(&id).expect("it was just set");
        self.actions.retain(|(other, _)| *other != id);
        self.admit(connection);
        let open = &mut self.connections.get_mut(&connection).expect("it had a response").responses;
        *open -= 1;
        if *open == 0 {
            self.connections.remove(&connection);
        }
    }

    /// Records that a response is being sent. If it is small, those that wait for its connection to
    /// release memory are not stalled, however long the transfer takes.
    pub fn note_progress(&mut self, id: ResponseId) {
        let Response { connection, state, .. } = self.responses[&id];
        let connection = self.connections.get_mut(&connection).expect("it has a response");
        connection.has_progressed |= state.held() > 0 && !state.is_large(self.limits.small);
    }

    /// Advances time. `is_stalled` returns whether a response has pending bytes, and its client has
    /// accepted none of them since the last call.
    pub fn tick(
        &mut self,
        elapsed: Ticks,
        is_removal_blocked: bool,
        mut is_stalled: impl FnMut(ResponseId) -> bool,
    ) {
        let ResponseLimits { small, stall_timeout, pin_timeout, .. } = self.limits;
        let open = self.connections.iter();
        let stuck: BTreeSet<u64> = open
            .filter(|(number, connection)| !connection.has_progressed && self.is_blocked(**number))
            .map(|(number, _)| *number)
            .collect();
        self.connections.values_mut().for_each(|connection| connection.has_progressed = false);
        let mut overdue = Vec::new();
        self.longest_delay = Ticks(0);
        for (id, response) in &mut self.responses {
            let is_idle = match response.state {
                State::Holds(_) | State::Streams(_) => is_stalled(*id),
                State::Waits(..) => stuck.contains(&response.connection),
                State::Canceled(_) => false,
            };
            response.idle = Ticks(if is_idle { response.idle.0 + elapsed.0 } else { 0 });
            let is_delayed = matches!(response.state, State::Waits(bytes, _) if bytes > small)
                && !stuck.contains(&response.connection)
                && self.connections[&response.connection].held.large == 0;
            response.delayed = Ticks(if is_delayed { response.delayed.0 + elapsed.0 } else { 0 });
            self.longest_delay = self.longest_delay.max(response.delayed);
            if response.idle >= stall_timeout {
                overdue.push(*id);
            }
            if response.idle >= pin_timeout && is_removal_blocked {
                self.actions.push((*id, ResponseAction::Unpin));
            }
        }
        for id in overdue {
            let Response { connection, state, idle, .. } = self.responses[&id];
            let buffered = match state {
                _ if idle < stall_timeout => continue, // It was admitted meanwhile.
                State::Holds(held) | State::Streams(held)
                    if state.is_large(small) && self.next_large().is_some() =>
                {
                    held.min(small)
                }
                State::Waits(..) if self.is_blocked(connection) => 0,
                State::Holds(_) | State::Streams(_) | State::Waits(..) | State::Canceled(_) => {
                    continue;
                }
            };
            self.pieces.cancel(id);
            self.set(id, State::Canceled(buffered));
            self.actions.push((id, ResponseAction::Cancel));
            self.admit(connection);
        }
    }

    /// Takes the pending actions.
    pub fn take_actions(&mut self) -> Vec<(ResponseId, ResponseAction)> {
        mem::take(&mut self.actions)
    }

    /// Admits what fits after a change on `connection`.
    fn admit(&mut self, connection: u64) {
        self.admit_small(connection);
        while self.total.small < self.limits.capacity / 4
            && let Some(other) = self.queued.small.first()
        {
            self.admit_small(*other);
        }
        // A response above half the capacity exceeds it, rather than waiting for an idle member.
        let capacity = self.limits.capacity;
        while let Some((id, bytes)) = self.next_large()
            && self.total.large + bytes.min(capacity.div_ceil(2)) <= capacity
        {
            self.resume(id, bytes);
        }
        self.share_values();
    }

    fn share_values(&mut self) {
        let unreserved = self.limits.capacity.saturating_sub(self.total.large);
        self.pieces.share(unreserved, &mut self.actions);
        self.check_invariants();
    }

    /// Removes the action that resumes the caller's own response. Returns whether there was one.
    fn take_resume(&mut self, id: ResponseId) -> bool {
        let resumed = self.actions.iter().rposition(|it| *it == (id, ResponseAction::Resume));
        resumed.map(|position| self.actions.remove(position)).is_some()
    }

    fn admit_small(&mut self, connection: u64) {
        while !self.is_blocked(connection)
            && let Some(&(id, bytes)) = self.connections[&connection].queues.small.values().next()
        {
            self.resume(id, bytes);
        }
    }

    fn resume(&mut self, id: ResponseId, bytes: usize) {
        self.set(id, State::Holds(bytes));
        self.actions.push((id, ResponseAction::Resume));
    }

    /// Whether a client must read what it has been sent before it gets more.
    fn is_blocked(&self, connection: u64) -> bool {
        self.connections[&connection].held.small >= self.limits.small
            && self.total.small >= self.limits.capacity / 4
    }

    /// Returns the large response to admit next, and its size.
    fn next_large(&self) -> Option<(ResponseId, usize)> {
        let share = self.limits.capacity / self.active_connections.max(1);
        let unblocked =
            self.queued.large.iter().filter(|connection| !self.is_blocked(**connection));
        let first_of_each = unblocked.filter_map(|connection| {
            let Connection { held, queues, .. } = &self.connections[connection];
            let (position, &(id, bytes)) = queues.large.first_key_value()?;
            let exceeds_share = held.large > 0 && held.large + bytes > share;
            Some((exceeds_share, position, id, bytes))
        });
        first_of_each.min().map(|(.., id, bytes)| (id, bytes))
    }

    /// Changes the state of a response, and all totals and queues with it.
    fn set(&mut self, id: ResponseId, state: State) {
        let response = self.responses.get_mut(&id).expect("the response is open");
        let (before, small) = (mem::replace(&mut response.state, state), self.limits.small);
        response.idle = Ticks(0);
        let connection = self.connections.get_mut(&response.connection).expect("it has a response");
        connection.has_progressed |= state == State::Holds(0) && before.held() > 0;
        if response.is_watch {
            self.watch_bytes += state.large_bytes(small);
            self.watch_bytes -= before.large_bytes(small);
        }
        self.active_connections -= usize::from(connection.is_sharing());
        let (was_large, is_large) = (before.is_large(small), state.is_large(small));
        *connection.held.of(was_large) -= before.held();
        *self.total.of(was_large) -= before.held();
        if let State::Waits(_, position) = before {
            let queue = connection.queues.of(was_large);
            queue.remove(&position);
            if queue.is_empty() {
                self.queued.of(was_large).remove(&response.connection);
            }
            self.waiting -= 1;
        }
        *connection.held.of(is_large) += state.held();
        *self.total.of(is_large) += state.held();
        if let State::Waits(bytes, position) = state {
            connection.queues.of(is_large).insert(position, (id, bytes));
            self.queued.of(is_large).insert(response.connection);
            self.waiting += 1;
        }
        self.active_connections += usize::from(connection.is_sharing());
    }

    fn check_invariants(&self) {
        if !audit::is_due(self.last, || self.responses.len()) {
            return;
        }
        let (mut total, mut watch_bytes, mut waiting) = (ByPool::<usize>::default(), 0, 0);
        for Response { state, is_watch, .. } in self.responses.values() {
            *total.of(state.is_large(self.limits.small)) += state.held();
            watch_bytes += if *is_watch { state.large_bytes(self.limits.small) } else { 0 };
            waiting += usize::from(matches!(state, State::Waits(..)));
        }
        assert_eq!(self.total, total, "the reserved bytes");
        assert_eq!(self.watch_bytes, watch_bytes, "the bytes that watch streams hold");
        assert_eq!(self.waiting, waiting, "the number of waiting responses");
        let sharing = self.connections.values().filter(|connection| connection.is_sharing());
        assert_eq!(self.active_connections, sharing.count(), "the connections that have a share");
        for (number, Connection { queues, .. }) in &self.connections {
            assert_eq!(self.queued.small.contains(number), !queues.small.is_empty());
            assert_eq!(self.queued.large.contains(number), !queues.large.is_empty());
        }
        self.pieces.audit();
    }
}

#[cfg(test)]
mod tests;
