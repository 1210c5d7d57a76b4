//! The raw engine: a queue of events, in the order of time; equal times in the order of scheduling.

use crate::base::time::Micros;
use crate::run::Outcome;
use crate::run::world::{Event, World};

/// Runs a world until there is a verdict.
#[must_use]
pub fn run(world: World) -> Outcome {
    let mut steps = Steps::new(world);
    while steps.step() {}
    steps.close()
}

/// A run that its caller takes on event by event.
pub struct Steps {
    world: World,
    /// The last one is the next. Few others are due before a new one, so inserting it moves less than in a heap.
    waiting: Vec<Due>,
    events: Vec<Option<Event>>,
    free: Vec<usize>,
    number: u32,
}

/// When an event is due, its number, and its place in `events`, from the highest bits on: single numbers are
/// compared fastest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Due(u128);

impl Due {
    fn new(at: Micros, number: u32, place: usize) -> Self {
        Self(u128::from(at) << 64 | u128::from(number) << 32 | place as u128)
    }

    fn at(self) -> Micros {
        (self.0 >> 64) as Micros
    }

    fn place(self) -> usize {
        self.0 as u32 as usize
    }

    /// How many of those that wait are due later. Most new events are among the next few.
    fn place_among(self, waiting: &[Self]) -> usize {
        let (late, soon) = waiting.split_at(waiting.len().saturating_sub(8));
        match soon.iter().rposition(|other| *other > self) {
            Some(place) => late.len() + place + 1,
            None => late.partition_point(|other| *other > self),
        }
    }
}

impl Steps {
    /// A run before its first event.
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
        let event = self.events[due.place()].take().expect("an event happens once");
        self.free.push(due.place());
        self.world.turn(due.at(), event);
        true
    }

    /// When the next event is due; none if the run is over.
    pub fn due(&mut self) -> Option<Micros> {
        self.queue();
        let next = self.waiting.last().filter(|_| !self.world.is_over());
        next.map(|due| due.at())
    }

    /// The world as it is.
    #[must_use]
    pub fn world(&self) -> &World {
        &self.world
    }

    /// Ends the run, and judges it.
    #[must_use]
    pub fn close(self) -> Outcome {
        self.world.close()
    }

    /// Ends the run before its end, and judges what clients have seen so far.
    #[must_use]
    pub fn close_early(self) -> Outcome {
        self.world.close_early()
    }

    fn queue(&mut self) {
        for (at, event) in self.world.take_scheduled() {
            self.number += 1;
            let place = self.free.pop().unwrap_or(self.events.len());
            if place == self.events.len() {
                self.events.push(None);
            }
            self.events[place] = Some(event);
            let due = Due::new(at, self.number, place);
            self.waiting.insert(due.place_among(&self.waiting), due);
        }
    }
}
