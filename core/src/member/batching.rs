//! Batching: when proposals wait for others, so that they share one sync, one message and one
//! wakeup.
//!
//! ```text
//!                    a write is under way    many requests wait, and the    otherwise
//!                                            last write began just now
//!   proposals        wait for its receipt    wait until the delay is over   consumed at once
//!   all else         consumed at once        consumed at once               consumed at once
//! ```
//! A proposal that arrives while the disk is busy could not become durable before the next sync
//! anyway, so it waits and shares that one. And when many clients wait, a short delay to gather
//! their proposals costs little.
//!
//! Invariants:
//! - G1. No proposal waits beyond the next tick: with it, consensus consumes everything.
//!
//! Not here: the queue in which they wait (`node/server/src/member/queues/inbox.rs`; in the simulator a
//! list).

use core::time::Duration;

use crate::member::Input;
use crate::raft::{Envelope, Message};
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
    /// How long this input can wait.
    #[must_use]
    pub const fn of(input: &Input) -> Self {
        match input {
            // A forwarded command is a proposal like those of a member's own clients.
            Input::Request(_, Request::Propose(_))
            | Input::Receive(Envelope { message: Message::Forward { .. }, .. }) => Self::Batched,
            Input::Applied { facts, .. } if facts.is_empty() => Self::Deferred,
            Input::Tick(_)
            | Input::Receive(_)
            | Input::Request(..)
            | Input::Persisted(_)
            | Input::Applied { .. }
            | Input::Stored(_)
            | Input::Captured { .. }
            | Input::Kept { .. }
            | Input::Installed(_)
            | Input::Runs(..)
            | Input::CutOff(_) => Self::Immediate,
        }
    }
}

/// What proposals wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wait {
    /// The receipt of the write under way.
    Receipt,
    /// This moment.
    Until(Duration),
}

/// Decides whether proposals wait. Times are counted from any fixed moment.
#[derive(Debug)]
pub struct Gathering {
    /// From so many waiting requests on, proposals are delayed.
    threshold: usize,
    /// How long they are delayed, counted from the last write.
    delay: Duration,
    /// Numbers of the newest write that was requested and of the newest durable one.
    asked: u64,
    done: u64,
    delayed: bool,
    until: Duration,
}

impl Gathering {
    /// Nothing was written yet.
    #[must_use]
    pub const fn new(threshold: usize, delay: Duration) -> Self {
        Self { threshold, delay, asked: 0, done: 0, delayed: false, until: Duration::ZERO }
    }

    /// What proposals wait for, if they have to.
    #[must_use]
    pub fn wait(&self, now: Duration) -> Option<Wait> {
        if self.asked > self.done {
            return Some(Wait::Receipt);
        }
        (self.delayed && self.until > now).then_some(Wait::Until(self.until))
    }

    /// Consensus consumes these inputs.
    pub fn note_inputs(&mut self, inputs: &[Input]) {
        for input in inputs {
            if let Input::Persisted(receipt) = input {
                self.done = self.done.max(receipt.number());
            }
        }
    }

    /// Consensus has requested these writes, while `waiting` requests wait for an answer.
    pub fn note_writes(&mut self, writes: &[Write], waiting: usize, now: Duration) {
        self.delayed = waiting >= self.threshold;
        if let Some(last) = writes.last() {
            self.asked = last.number;
            self.until = now + self.delay;
        }
    }
}
