//! Lends streamed responses the memory for their values, out of what their references leave free.
//!
//! ```text
//!   next piece --> [borrow a large value, load it] --> encode --> the transport holds two pieces
//!                     ^                 kept for its next pieces, unless another response needs it
//!                     '---- loading it again is rate-limited, and comes after all first loads
//! ```
//!
//! Pieces cannot be taken back from the transport, so they grow only while the client keeps up. A
//! value that exceeds a piece can be, because the backend still has it.
//!
//! Invariants:
//! - Pieces above the minimum size take at most an eighth of the capacity.
//! - A borrowed value serves at least one piece, so every load makes progress.
//! - If no value is borrowed, the next one is lent whatever its size.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use super::response_memory::{ResponseAction, ResponseId, ResponseLimits};
use crate::types::duration;

/// Two pieces are in the transport while a third is loaded and encoded.
pub(crate) const PIECES_PER_STREAM: usize = 3;
/// The ratio of the largest piece to the smallest.
pub(crate) const PIECE_RANGE: usize = 16;
/// Beside other streams, a client must read this many pieces' worth promptly for a piece size.
const PROOF_PIECES: usize = 8;
/// The ratio of the stall timeout to the time from which a client is slow: 200 ms in the server.
const SLOW_PER_STALL: u32 = 50;
/// The largest pieces' worth that may be loaded again in that time: 65 MB/s in the server.
const RELOADED_PIECES: u128 = 50;

/// Why a response loads a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum LoadKind {
    /// It has reached that value.
    #[default]
    First,
    /// It had to release that value. The load must not fill the cache or delay other loads.
    Repeated,
}

#[derive(Debug)]
pub(super) struct PieceMemory {
    limits: ResponseLimits,
    slow: Duration,
    streams: BTreeMap<ResponseId, Stream>,
    /// The memory of pieces above the minimum size, and of borrowed values.
    growth_bytes: usize,
    value_bytes: usize,
    /// The capacity that reservations leave free.
    unreserved: usize,
    waiting: BTreeMap<Position, (ResponseId, usize)>,
    last_position: u64,
    /// The streams that keep a value while they wait for their client, by its first piece.
    keepers: BTreeSet<(Duration, ResponseId)>,
    next_reload: Duration,
    now: Duration,
}

type Position = (LoadKind, u64);

#[derive(Debug, Default)]
struct Stream {
    piece: usize,
    growth_bytes: usize,
    /// When the transport got the last piece, and the bytes since the client was last slow.
    sent_at: Option<Duration>,
    prompt_bytes: usize,
    value: Value,
    next_load: LoadKind,
}

#[derive(Clone, Copy, Debug, Default)]
enum Value {
    #[default]
    None,
    Waits(Position),
    /// `since` is the time of its first piece.
    InUse {
        bytes: usize,
        since: Option<Duration>,
    },
    Kept {
        bytes: usize,
        since: Duration,
    },
}

type Actions = Vec<(ResponseId, ResponseAction)>;

impl PieceMemory {
    pub(crate) fn new(limits: ResponseLimits) -> Self {
        Self {
            limits,
            slow: duration(limits.stall_timeout) / SLOW_PER_STALL,
            streams: BTreeMap::new(),
            growth_bytes: 0,
            value_bytes: 0,
            unreserved: limits.capacity,
            waiting: BTreeMap::new(),
            last_position: 0,
            keepers: BTreeSet::new(),
            next_reload: Duration::ZERO,
            now: Duration::ZERO,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.growth_bytes + self.value_bytes
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    pub(crate) fn next_piece(&mut self, id: ResponseId, now: Duration) -> usize {
        let ResponseLimits { capacity, small: largest, .. } = self.limits;
        let smallest = self.limits.min_piece();
        let stream = self.streams.entry(id).or_default();
        if let Value::Kept { bytes, since } = stream.value {
            self.keepers.remove(&(since, id));
            stream.value = Value::InUse { bytes, since: Some(since) };
        }
        let others = self.growth_bytes - stream.growth_bytes;
        let wanted = if stream.sent_at.is_some_and(|at| now > at + self.slow) {
            stream.prompt_bytes = 0;
            smallest
        } else if others < capacity / 16 && self.waiting.is_empty() {
            largest
        } else {
            (stream.prompt_bytes / PROOF_PIECES).min(largest)
        };
        let affordable = smallest + (capacity / 8).saturating_sub(others) / PIECES_PER_STREAM;
        let piece = wanted.min(affordable).max(smallest);
        // The previous piece may still be in the transport.
        stream.growth_bytes = PIECES_PER_STREAM * (piece.max(stream.piece) - smallest);
        (stream.piece, self.growth_bytes) = (piece, others + stream.growth_bytes);
        piece
    }

    /// Queues a stream for `bytes` of values, unless it has the memory for them.
    pub(crate) fn request(&mut self, id: ResponseId, bytes: usize) -> bool {
        let stream = &self.streams[&id];
        let held = if let Value::InUse { bytes, .. } = stream.value { bytes } else { 0 };
        if bytes <= held.max(stream.piece) {
            return true;
        }
        self.last_position += 1;
        let position = (stream.next_load, self.last_position);
        self.set(id, Value::Waits(position));
        self.waiting.insert(position, (id, bytes));
        false
    }

    pub(crate) fn load_kind(&self, id: ResponseId) -> LoadKind {
        self.streams[&id].next_load
    }

    /// Returns whether the stream may keep its value.
    pub(crate) fn on_piece(&mut self, id: ResponseId, has_value: bool, now: Duration) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        (stream.sent_at, stream.next_load) = (Some(now), LoadKind::First);
        stream.prompt_bytes = stream.prompt_bytes.saturating_add(stream.piece);
        let value = match stream.value {
            Value::InUse { bytes, since } if has_value => {
                Value::Kept { bytes, since: since.unwrap_or(now) }
            }
            Value::None | Value::Waits(_) | Value::InUse { .. } | Value::Kept { .. } => Value::None,
        };
        self.set(id, value);
        matches!(value, Value::Kept { .. })
    }

    /// Takes back everything but the pieces in the transport.
    pub(crate) fn cancel(&mut self, id: ResponseId) {
        self.set(id, Value::None);
    }

    pub(crate) fn close(&mut self, id: ResponseId) {
        self.cancel(id);
        self.growth_bytes -= self.streams.remove(&id).map_or(0, |stream| stream.growth_bytes);
    }

    pub(crate) fn advance(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    /// Takes values back for reservations and for waiting streams, and resumes those.
    pub(crate) fn share(&mut self, unreserved: usize, actions: &mut Actions) {
        self.unreserved = unreserved;
        while self.value_bytes > self.value_capacity() && self.keepers.len() > 1 {
            self.take_oldest(actions);
        }
        while self.next_share().is_some_and(|at| at <= self.now) {
            let (&(kind, _), &(id, bytes)) = self.waiting.first_key_value().expect("one is due");
            if !self.fits(bytes) {
                self.take_oldest(actions);
                continue;
            }
            if kind == LoadKind::Repeated {
                // Unused time accumulates a little, because timers fire late.
                let start = self.next_reload.max(self.now.saturating_sub(self.slow));
                self.next_reload = start + self.reload_time(bytes);
            }
            self.set(id, Value::InUse { bytes, since: None });
            actions.push((id, ResponseAction::Resume));
        }
    }

    /// Returns when [`Self::share`] can do something for the first waiting stream.
    pub(crate) fn next_share(&self) -> Option<Duration> {
        let (&(kind, _), &(_, bytes)) = self.waiting.first_key_value()?;
        let fits_at = if self.fits(bytes) { self.now } else { self.keepers.first()?.0 + self.slow };
        Some(match kind {
            LoadKind::First => fits_at,
            LoadKind::Repeated => fits_at.max(self.next_reload),
        })
    }

    fn reload_time(&self, bytes: usize) -> Duration {
        let allowed = RELOADED_PIECES * self.limits.small.max(1) as u128;
        Duration::from_nanos((self.slow.as_nanos() * bytes as u128 / allowed) as u64)
    }

    fn fits(&self, bytes: usize) -> bool {
        self.value_bytes == 0 || self.value_bytes + bytes <= self.value_capacity()
    }

    /// Values have a little memory even if references fill the capacity.
    fn value_capacity(&self) -> usize {
        self.unreserved.saturating_sub(self.growth_bytes).max(self.limits.capacity / 16)
    }

    fn take_oldest(&mut self, actions: &mut Actions) {
        let &(_, id) = self.keepers.first().expect("a stream keeps a value");
        self.set(id, Value::None);
        self.streams.get_mut(&id).expect("it kept a value").next_load = LoadKind::Repeated;
        actions.push((id, ResponseAction::ReleaseValue));
    }

    /// Changes the value of a stream, and the totals with it.
    fn set(&mut self, id: ResponseId, value: Value) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        match core::mem::replace(&mut stream.value, value) {
            Value::None => {}
            Value::Waits(position) => _ = self.waiting.remove(&position),
            Value::InUse { bytes, .. } => self.value_bytes -= bytes,
            Value::Kept { bytes, since } => {
                self.value_bytes -= bytes;
                self.keepers.remove(&(since, id));
            }
        }
        match value {
            Value::None | Value::Waits(_) => {}
            Value::InUse { bytes, .. } => self.value_bytes += bytes,
            Value::Kept { bytes, since } => {
                self.value_bytes += bytes;
                self.keepers.insert((since, id));
            }
        }
    }

    pub(super) fn audit(&self) {
        let (mut value_bytes, mut waiting, mut keepers) = (0, BTreeSet::new(), BTreeSet::new());
        for (id, stream) in &self.streams {
            let growth = PIECES_PER_STREAM * stream.piece.saturating_sub(self.limits.min_piece());
            assert!(growth <= stream.growth_bytes, "the pieces of {id:?} exceed their memory");
            match stream.value {
                Value::None => {}
                Value::Waits(position) => _ = waiting.insert(position),
                Value::InUse { bytes, .. } => value_bytes += bytes,
                Value::Kept { bytes, since } => {
                    value_bytes += bytes;
                    keepers.insert((since, *id));
                }
            }
        }
        assert_eq!(self.value_bytes, value_bytes, "the size of the borrowed values");
        assert!(self.waiting.keys().eq(&waiting), "the queue differs from the waiting streams");
        assert_eq!(self.keepers, keepers, "the streams that keep a value");
        let growth: usize = self.streams.values().map(|stream| stream.growth_bytes).sum();
        assert_eq!(self.growth_bytes, growth, "the size of the pieces above the minimum");
        assert!(growth <= self.limits.capacity / 8, "pieces have grown by {growth} bytes");
    }
}
