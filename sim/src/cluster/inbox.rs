//! The inbox of the consensus actor. In some runs, proposals wait here to be batched.

use std::time::Duration;

use quorate_core::member::{Gathering, Input, Urgency};
use quorate_core::wal::Write;

use crate::base::time::{MILLI, Micros};

/// How long proposals gather at most.
const GATHER: Duration = Duration::from_micros(MILLI);

/// The inputs, in the order in which they came.
#[derive(Debug)]
pub struct Inputs {
    waiting: Vec<Input>,
    gathering: Option<Gathering>,
}

impl Inputs {
    /// The inbox of a process that starts. Proposals gather while at least `crowd` requests wait
    /// for an answer; with 0 they never do.
    pub fn new(first: Option<Input>, crowd: u64) -> Self {
        let gathering = (crowd > 0).then(|| Gathering::new(crowd as usize, GATHER));
        Self { waiting: first.into_iter().collect(), gathering }
    }

    pub fn push(&mut self, input: Input) {
        self.waiting.push(input);
    }

    pub fn all(&self) -> &[Input] {
        &self.waiting
    }

    /// What consensus handles now: everything if a tick is over, else perhaps not the proposals.
    /// Proposals come last.
    pub fn take(&mut self, local: Micros, ticked: bool) -> Vec<Input> {
        let waiting = std::mem::take(&mut self.waiting);
        let Some(gathering) = &mut self.gathering else { return waiting };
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

    /// Takes an emptied list back: there is one for each tick.
    pub fn reuse(&mut self, emptied: Vec<Input>) {
        if self.waiting.capacity() == 0 {
            self.waiting = emptied;
        }
    }

    /// Notes what consensus has written. Returns whether the proposals that wait can be handled
    /// now.
    pub fn go_on(&mut self, writes: &[Write], requests: usize, local: Micros) -> bool {
        let Some(gathering) = &mut self.gathering else { return false };
        let now = Duration::from_micros(local);
        gathering.note_writes(writes, requests, now);
        !self.waiting.is_empty() && gathering.wait(now).is_none()
    }
}
