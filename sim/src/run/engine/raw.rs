//! The raw engine: an event queue ordered by time, and then by order of scheduling.

use crate::base::time::Micros;
use crate::run::Outcome;
use crate::run::world::{Step, World};

/// Runs a world until there is a verdict.
#[must_use]
pub fn run(world: World) -> Outcome {
    let mut steps = Steps::new(world);
    while steps.step() {}
    steps.close()
}

/// A run that the caller advances one event at a time.
pub struct Steps {
    world: World,
    /// Sorted so that the next event is last. New events are usually due soon, which makes
    /// insertion cheaper than in a heap.
    waiting: Vec<Due>,
    events: Vec<Option<Step>>,
    free: Vec<usize>,
    number: u64,
}

/// An event's time, sequence number and slot in `events`, packed into one integer for fast
/// comparison.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Due(u128);

impl Due {
    /// The remaining 40 bits number the events, which suffices for a session of months.
    const SLOT_BITS: u32 = 24;

    fn new(at: Micros, number: u64, index: usize) -> Self {
        Self(u128::from(at) << 64 | u128::from(number << Self::SLOT_BITS) | index as u128)
    }

    fn at(self) -> Micros {
        (self.0 >> 64) as Micros
    }

    fn slot(self) -> usize {
        self.0 as usize % (1 << Self::SLOT_BITS)
    }

    /// Returns the number of waiting events that are due later. The last few are searched first,
    /// because most new events belong there.
    fn insertion_index(self, waiting: &[Self]) -> usize {
        let (late, soon) = waiting.split_at(waiting.len().saturating_sub(8));
        match soon.iter().rposition(|other| *other > self) {
            Some(index) => late.len() + index + 1,
            None => late.partition_point(|other| *other > self),
        }
    }
}

impl Steps {
    /// Creates a run that has not handled any event yet.
    #[must_use]
    pub fn new(world: World) -> Self {
        let (events, free) = (Vec::new(), Vec::new());
        Self { world, waiting: Vec::new(), events, free, number: 0 }
    }

    /// Handles the next event. Returns whether there was one.
    pub fn step(&mut self) -> bool {
        if self.world.is_over() {
            return false;
        }
        self.queue();
        let Some(due) = self.waiting.pop() else { return false };
        let event = self.events[due.slot()].take().expect("an event happens once");
        self.free.push(due.slot());
        self.world.turn(due.at(), event);
        true
    }

    /// Returns the time of the next event, or `None` if the run is over.
    pub fn due(&mut self) -> Option<Micros> {
        self.queue();
        let next = self.waiting.last().filter(|_| !self.world.is_over());
        next.map(|due| due.at())
    }

    /// Returns the world in its current state.
    #[must_use]
    pub fn world(&self) -> &World {
        &self.world
    }

    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn world_mut(&mut self) -> &mut World {
        &mut self.world
    }

    /// Finishes the run, and checks its history.
    #[must_use]
    pub fn close(self) -> Outcome {
        self.world.close()
    }

    /// Stops the run early, and checks the history so far.
    #[must_use]
    pub fn close_early(self) -> Outcome {
        self.world.close_early()
    }

    fn queue(&mut self) {
        for (at, event) in self.world.take_scheduled() {
            self.number += 1;
            let index = self.free.pop().unwrap_or(self.events.len());
            if index == self.events.len() {
                assert!(index < 1 << Due::SLOT_BITS, "too many events are scheduled");
                self.events.push(None);
            }
            self.events[index] = Some(event);
            let due = Due::new(at, self.number, index);
            self.waiting.insert(due.insertion_index(&self.waiting), due);
        }
    }
}
