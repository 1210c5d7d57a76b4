//! The inbox of the consensus actor. In some runs, proposals wait here to be batched.

use std::time::Duration;

use quorate_core::member::{Batcher, Input, Urgency};
use quorate_core::wal::Write;

use crate::base::time::{MILLI, Micros};

/// The longest that proposals wait to be batched.
const MAX_BATCH_DELAY: Duration = Duration::from_micros(MILLI);

/// The pending inputs, in order of arrival.
#[derive(Debug)]
pub(crate) struct Inputs {
    waiting: Vec<Input>,
    batching: Option<Batcher>,
}

impl Inputs {
    /// Creates an inbox. Proposals are batched while at least `threshold` requests await a
    /// response; 0 disables batching.
    pub(crate) fn new(first: Option<Input>, threshold: u64) -> Self {
        let batching = (threshold > 0).then(|| Batcher::new(threshold as usize, MAX_BATCH_DELAY));
        Self { waiting: first.into_iter().collect(), batching }
    }

    pub(crate) fn push(&mut self, input: Input) {
        self.waiting.push(input);
    }

    pub(crate) fn all(&self) -> &[Input] {
        &self.waiting
    }

    /// Takes the inputs for one turn. With batching, proposals come last, and may be held back
    /// unless a tick has elapsed.
    pub(crate) fn take(&mut self, local: Micros, ticked: bool) -> Vec<Input> {
        let waiting = std::mem::take(&mut self.waiting);
        let Some(gathering) = &mut self.batching else { return waiting };
        let waits = !ticked && gathering.wait(Duration::from_micros(local)).is_some();
        let proposes = |input: &Input| Urgency::of(input) == Urgency::Batched;
        let (proposals, mut taken): (Vec<_>, Vec<_>) = waiting.into_iter().partition(proposes);
        if waits {
            self.waiting = proposals;
        } else {
            taken.extend(proposals);
        }
        gathering.note_inputs(&taken);
        taken
    }

    /// Recycles an emptied buffer, to avoid an allocation on every tick.
    pub(crate) fn reuse(&mut self, emptied: Vec<Input>) {
        if self.waiting.capacity() == 0 {
            self.waiting = emptied;
        }
    }

    /// Records the writes of a turn. Returns whether held-back proposals can now be handled.
    pub(crate) fn finish_turn(&mut self, writes: &[Write], requests: usize, local: Micros) -> bool {
        let Some(gathering) = &mut self.batching else { return false };
        let now = Duration::from_micros(local);
        gathering.note_writes(writes, requests, now);
        !self.waiting.is_empty() && gathering.wait(now).is_none()
    }
}
