//! Persist before send: state is "updated on stable storage before responding to RPCs" (Figure 2).
//!
//! ```text
//!   send --> queued --flush--> held --its write is durable--> ready --> Output::Send
//! ```
//!
//! A vote or an acknowledgment stays here until the driver confirms the write that it depends on.
//! The driver cannot send it too early, because it does not have it yet.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use crate::{Envelope, Message, NodeId, Output, SnapshotTask, Term};

/// What must be durable before a message is released.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WaitFor {
    /// Nothing. A leader replicates entries while it writes them to its own disk (thesis §10.2.1).
    Nothing,
    /// The current term and vote.
    HardState,
    /// Every change so far, including log entries. Entries that a later leader replaces before the
    /// next flush are never written; no quorum can depend on them.
    AllWrites,
}

/// The messages and snapshot tasks that the driver has not received yet.
#[derive(Clone, Debug)]
pub(crate) struct Outbox<E, M> {
    from: NodeId,
    queued: Vec<(WaitFor, Envelope<E, M>)>,
    /// Messages with the number of the write that they wait for, in the order of those numbers.
    held: VecDeque<(u64, Envelope<E, M>)>,
    ready: Vec<Envelope<E, M>>,
    tasks: Vec<SnapshotTask>,
    /// The last write passed to the driver.
    requested: u64,
    /// The last write that changed the term or vote.
    term_write: u64,
    /// The last write that the driver confirmed.
    durable: u64,
}

impl<E, M> Outbox<E, M> {
    pub(crate) fn new(from: NodeId) -> Self {
        Self {
            from,
            queued: Vec::new(),
            held: VecDeque::new(),
            ready: Vec::new(),
            tasks: Vec::new(),
            requested: 0,
            term_write: 0,
            durable: 0,
        }
    }

    pub(crate) fn send(
        &mut self,
        to: NodeId,
        term: Term,
        message: Message<E, M>,
        wait_for: WaitFor,
    ) {
        self.queued.push((wait_for, Envelope { from: self.from, to, term, message }));
    }

    pub(crate) fn schedule(&mut self, task: SnapshotTask) {
        self.tasks.push(task);
    }

    /// Registers a new write and returns its number.
    pub(crate) fn begin_write(&mut self, changes_hard_state: bool) -> u64 {
        self.requested += 1;
        if changes_hard_state {
            self.term_write = self.requested;
        }
        self.requested
    }

    pub(crate) fn has_requested(&self, number: u64) -> bool {
        number <= self.requested
    }

    /// Releases the messages that waited for write `number` or an earlier one.
    pub(crate) fn persisted(&mut self, number: u64) {
        self.durable = self.durable.max(number);
        while let Some((_, envelope)) = self.held.pop_front_if(|(write, _)| *write <= number) {
            self.ready.push(envelope);
        }
    }

    /// Emits everything that need not wait. The write of this flush must already be registered.
    pub(crate) fn flush(&mut self, emit: &mut impl FnMut(Output<E, M>)) {
        self.ready.drain(..).for_each(|envelope| emit(Output::Send(envelope)));
        for (wait_for, envelope) in self.queued.drain(..) {
            let write = match wait_for {
                WaitFor::Nothing => self.durable,
                WaitFor::HardState => self.term_write,
                WaitFor::AllWrites => self.requested,
            };
            if write <= self.durable {
                emit(Output::Send(envelope));
            } else {
                let position = self.held.partition_point(|(earlier, _)| *earlier <= write);
                self.held.insert(position, (write, envelope));
            }
        }
        self.tasks.drain(..).for_each(|task| emit(Output::Snapshot(task)));
    }

    /// Whether the term and vote of the last flush are durable.
    pub(crate) fn is_hard_state_durable(&self) -> bool {
        self.term_write <= self.durable
    }

    pub(crate) fn held_messages(&self) -> usize {
        self.held.len()
    }
}
