//! What each response and each connection holds, or waits for.

use alloc::collections::BTreeMap;

use super::ResponseId;
use crate::types::Ticks;

#[derive(Debug)]
pub(super) struct Response {
    pub connection: u64,
    pub state: State,
    pub is_watch: bool,
    /// How long it has waited for its client without progress.
    pub idle: Ticks,
    /// How long it has waited for large responses of other connections.
    pub delayed: Ticks,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Holds(usize),
    /// A streamed response, which is in the large pool however little it holds.
    Streams(usize),
    /// The requested bytes, and the queue position.
    Waits(usize, u64),
    /// The bytes that remain in the transport.
    Canceled(usize),
}

#[derive(Debug, Default)]
pub(super) struct Connection {
    pub responses: usize,
    pub held: ByPool<usize>,
    /// Whether it has released memory, or sent part of a small response, since the last tick.
    pub has_progressed: bool,
    /// Its waiting responses and their sizes, by queue position. Queues are per connection, so that
    /// a long one does not slow down the others.
    pub queues: ByPool<BTreeMap<u64, (ResponseId, usize)>>,
}

#[derive(PartialEq, Debug, Default)]
pub(super) struct ByPool<T> {
    pub small: T,
    pub large: T,
}

impl State {
    pub(super) fn held(self) -> usize {
        match self {
            Self::Holds(bytes) | Self::Streams(bytes) | Self::Canceled(bytes) => bytes,
            Self::Waits(..) => 0,
        }
    }

    pub(super) fn is_large(self, small: usize) -> bool {
        match self {
            Self::Holds(bytes) | Self::Waits(bytes, _) | Self::Canceled(bytes) => bytes > small,
            Self::Streams(_) => true,
        }
    }

    pub(super) fn large_bytes(self, small: usize) -> usize {
        if self.is_large(small) { self.held() } else { 0 }
    }
}

impl Connection {
    pub(super) fn is_sharing(&self) -> bool {
        self.held.large > 0 || !self.queues.large.is_empty()
    }
}

impl<T> ByPool<T> {
    pub(super) fn of(&mut self, is_large: bool) -> &mut T {
        if is_large { &mut self.large } else { &mut self.small }
    }
}
