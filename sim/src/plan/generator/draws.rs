//! The random choices of one scenario.
//!
//! Each scenario has a stream of its own, keyed by its name. So adding or changing a scenario
//! leaves the choices of the others as they are.

use quorate_core::random::Random;

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::{MILLI, Micros, TICK};
use crate::plan::Target;

/// The granularity of short durations.
const STEP: Micros = 10;

pub(crate) struct Draws(Random);

impl Draws {
    pub(super) fn new(seed: u64, scenario: &str) -> Self {
        Self(Random::new(KeyedRng::new(seed, "scenario").named(scenario).number()))
    }

    /// Returns a number in `0..bound`.
    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.0.below(bound)
    }

    /// Returns a number in `low..=high`, or `low` if that range is empty.
    pub(super) fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high.saturating_sub(low) + 1)
    }

    pub(super) fn either_sign(&mut self, low: u64, high: u64) -> i64 {
        let size = self.between(low, high).cast_signed();
        if self.chance(50) { -size } else { size }
    }

    pub(super) fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize].clone()
    }

    pub(super) fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns a duration in whole milliseconds, which keeps plans readable.
    pub(super) fn span(&mut self, low: Micros, high: Micros) -> Micros {
        self.millis(low / MILLI, high / MILLI)
    }

    /// Returns a duration between two numbers of milliseconds.
    pub(super) fn millis(&mut self, low: u64, high: u64) -> Micros {
        self.between(low, high) * MILLI
    }

    /// Returns a duration in whole ticks, the resolution of the core.
    pub(super) fn ticks(&mut self, low: Micros, high: Micros) -> Micros {
        self.between(low / TICK, high / TICK) * TICK
    }

    /// Returns a short duration, in steps of 10 microseconds.
    pub(super) fn short_span(&mut self, low: Micros, high: Micros) -> Micros {
        self.between(low / STEP, high / STEP) * STEP
    }

    /// Returns the number of one of the first `count` machines.
    pub(super) fn member(&mut self, count: u64) -> u8 {
        self.between(1, count) as u8
    }

    /// Returns the leader with this probability, and otherwise one of the first `count` machines.
    pub(super) fn leader_or_member(&mut self, percent: u64, count: u64) -> Target {
        if self.chance(percent) { Target::Leader } else { Target::Member(self.member(count)) }
    }
}
