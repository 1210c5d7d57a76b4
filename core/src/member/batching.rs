//! Proposal batching, so that proposals share one fsync, one message and one wakeup.
//!
//! ```text
//!                  WAL write in flight    many pending requests,    otherwise
//!                                         and a recent write
//!   proposals      wait for its receipt   wait out the delay        immediate
//!   other inputs   immediate              immediate                 immediate
//! ```
//! A proposal that arrives while the disk is busy cannot become durable before the next fsync
//! anyway. And when many clients are waiting, a short delay to collect their proposals costs
//! little.
//!
//! No proposal waits beyond the next tick, at which consensus consumes all inputs.

use core::time::Duration;

use crate::member::Input;
use crate::raft::{Custom, Envelope, Message};
use crate::request::Request;
use crate::wal::Write;

/// How long a consensus input can wait.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Urgency {
    /// It is consumed together with the next input, unless consensus waits for it
    /// ([`Consensus::awaits_store`](super::Consensus::awaits_store)).
    Deferred,
    /// A proposal: it may wait for others.
    Batched,
    /// It is consumed at once.
    Immediate,
}

impl Urgency {
    /// Returns the urgency of `input`.
    #[must_use]
    pub const fn of(input: &Input) -> Self {
        match input {
            // A forwarded command is a proposal like those of a member's own clients.
            Input::Request(_, Request::Propose(_))
            | Input::Receive(Envelope {
                message: Message::Custom(Custom::Forward { .. }), ..
            }) => Self::Batched,
            Input::Applied { facts, .. } if facts.is_empty() => Self::Deferred,
            Input::Tick(_)
            | Input::Receive(_)
            | Input::Request(..)
            | Input::Persisted(_)
            | Input::Applied { .. }
            | Input::Stored(_)
            | Input::ChunkRead { .. }
            | Input::ChunkWritten { .. }
            | Input::Installed(_)
            | Input::PeerRelease(..)
            | Input::Unreachable(_) => Self::Immediate,
        }
    }
}

/// What proposals wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// The receipt of the write in flight.
    Receipt,
    /// This deadline.
    Until(Duration),
}

/// Decides whether proposals wait to be batched. Times are relative to any fixed epoch.
#[derive(Debug)]
pub struct Batcher {
    /// The number of pending requests at which proposals start being delayed.
    threshold: usize,
    /// How long they are delayed, counted from the last write.
    delay: Duration,
    /// Numbers of the newest write that was requested and of the newest durable one.
    requested: u64,
    durable: u64,
    delayed: bool,
    until: Duration,
}

impl Batcher {
    /// Creates a batcher that holds proposals for `delay` after a write, once `threshold` requests
    /// are pending.
    #[must_use]
    pub const fn new(threshold: usize, delay: Duration) -> Self {
        Self { threshold, delay, requested: 0, durable: 0, delayed: false, until: Duration::ZERO }
    }

    /// Returns what proposals must wait for, if anything.
    #[must_use]
    pub fn wait(&self, now: Duration) -> Option<Wait> {
        if self.requested > self.durable {
            return Some(Wait::Receipt);
        }
        (self.delayed && self.until > now).then_some(Wait::Until(self.until))
    }

    /// Records the WAL receipts among the inputs that consensus consumes.
    pub fn note_inputs(&mut self, inputs: &[Input]) {
        for input in inputs {
            if let Input::Persisted(receipt) = input {
                self.durable = self.durable.max(receipt.number());
            }
        }
    }

    /// Records the writes that consensus requested, and the number of `waiting` requests.
    pub fn note_writes(&mut self, writes: &[Write], waiting: usize, now: Duration) {
        self.delayed = waiting >= self.threshold;
        if let Some(last) = writes.last() {
            self.requested = last.number;
            self.until = now + self.delay;
        }
    }
}
