//! The valid values of a setting, and their text.

use std::ops::RangeInclusive;

use super::Limit;
use crate::base::time::{Micros, SECOND, Span, TICK};

/// The longest duration in a plan. Sums and products of such durations cannot overflow.
pub(crate) const MAX_TIME: Micros = 24 * 3600 * SECOND;
/// The largest count or size. It fits a `usize` on every platform, so runs are the same on all.
pub(crate) const MAX_COUNT: u64 = 1 << 31;

pub(crate) const ANY: Number = Number(0..=u64::MAX);
pub(crate) const COUNT: Number = Number(0..=MAX_COUNT);
pub(crate) const POSITIVE: Number = Number(1..=MAX_COUNT);
pub(crate) const TIME: Time = Time { min: 0, max: MAX_TIME, step: 1 };
pub(crate) const POSITIVE_TIME: Time = Time { min: 1, ..TIME };
/// The core counts time in whole ticks.
pub(crate) const TICKS: Time = TIME.in_steps_of(TICK);
pub(crate) const TICKS_OR_NEVER: Time = Time { min: 0, ..TICKS };

pub(crate) trait Domain {
    type Value;

    /// Returns the value that `word` names, if it is valid.
    fn find(&self, word: &str) -> Option<Self::Value>;

    fn print(&self, value: Self::Value) -> String;

    /// Describes the valid values, in errors and in the reference page.
    fn describe(&self) -> String;

    fn parse(&self, word: &str) -> Result<Self::Value, String> {
        self.find(word).ok_or_else(|| format!("expected {}", self.describe()))
    }
}

pub(crate) struct Number(pub RangeInclusive<u64>);

impl Domain for Number {
    type Value = u64;

    fn find(&self, word: &str) -> Option<u64> {
        word.parse().ok().filter(|number| self.0.contains(number))
    }

    fn print(&self, value: u64) -> String {
        value.to_string()
    }

    fn describe(&self) -> String {
        match (self.0.start(), *self.0.end()) {
            (_, u64::MAX) => "a 64-bit number".to_owned(),
            (min, MAX_COUNT) => format!("{min} to 2^31"),
            (min, max) => format!("{min} to {max}"),
        }
    }
}

/// The size of a file. The simulated disk holds its files in memory.
pub(crate) struct Sectors;

impl Domain for Sectors {
    type Value = u64;

    fn find(&self, word: &str) -> Option<u64> {
        Number(512..=64 << 20).find(word).filter(|bytes| bytes.is_multiple_of(512))
    }

    fn print(&self, value: u64) -> String {
        value.to_string()
    }

    fn describe(&self) -> String {
        "a multiple of 512, up to 2^26".to_owned()
    }
}

pub(crate) struct Time {
    min: Micros,
    max: Micros,
    step: Micros,
}

impl Time {
    /// Allows only positive multiples of `step`.
    pub(crate) const fn in_steps_of(self, step: Micros) -> Self {
        Self { min: step, step, ..self }
    }

    /// Limits a time that must fit the deadlines for recovery after the faults.
    pub(crate) const fn up_to(self, seconds: u64) -> Self {
        Self { max: seconds * SECOND, ..self }
    }
}

impl Domain for Time {
    type Value = Micros;

    fn find(&self, word: &str) -> Option<Micros> {
        let Span(time) = word.parse().ok()?;
        ((self.min..=self.max).contains(&time) && time.is_multiple_of(self.step)).then_some(time)
    }

    fn parse(&self, word: &str) -> Result<Micros, String> {
        word.parse::<Span>()?;
        self.find(word).ok_or_else(|| format!("expected {}", self.describe()))
    }

    fn print(&self, value: Micros) -> String {
        Span(value).to_string()
    }

    fn describe(&self) -> String {
        let range = format!("{} to {}", Span(self.min), Span(self.max));
        if self.step == 1 { range } else { format!("{range}, in steps of {}", Span(self.step)) }
    }
}

pub(crate) struct Switch;

impl Domain for Switch {
    type Value = bool;

    fn find(&self, word: &str) -> Option<bool> {
        [true, false].into_iter().find(|value| self.print(*value) == word)
    }

    fn print(&self, value: bool) -> String {
        if value { "on" } else { "off" }.to_owned()
    }

    fn describe(&self) -> String {
        "on or off".to_owned()
    }
}

/// A number, or `random`.
pub(crate) struct Drawn(pub Number);

impl Domain for Drawn {
    type Value = Limit;

    fn find(&self, word: &str) -> Option<Limit> {
        if word == "random" { Some(Limit::Random) } else { self.0.find(word).map(Limit::Fixed) }
    }

    fn print(&self, value: Limit) -> String {
        match value {
            Limit::Fixed(value) => value.to_string(),
            Limit::Random => "random".to_owned(),
        }
    }

    fn describe(&self) -> String {
        format!("{}, or random", self.0.describe())
    }
}

/// The variants of an enum, and their keywords.
pub(crate) struct OneOf<T: 'static>(pub &'static [T], pub fn(T) -> &'static str);

impl<T: Copy> Domain for OneOf<T> {
    type Value = T;

    fn find(&self, word: &str) -> Option<T> {
        self.0.iter().copied().find(|value| self.1(*value) == word)
    }

    fn print(&self, value: T) -> String {
        self.1(value).to_owned()
    }

    fn describe(&self) -> String {
        let words: Vec<&str> = self.0.iter().copied().map(self.1).collect();
        format!("one of {}", words.join(", "))
    }
}
