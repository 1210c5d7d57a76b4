//! Virtual time.

use std::fmt;
use std::str::FromStr;

use super::decimal::scaled;

/// Microseconds, in virtual time or on one member's clock.
pub type Micros = u64;

/// One millisecond.
pub const MILLI: Micros = 1_000;
/// One second.
pub const SECOND: Micros = 1_000_000;
/// The unit in which the core counts time.
pub const TICK: Micros = 10 * MILLI;
/// The drift of a stopped clock, in parts per million.
pub const FROZEN: i64 = -1_000_000;

/// A duration, formatted in the largest unit that needs no fraction.
pub(crate) struct Span(pub(crate) Micros);

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            span if span % SECOND == 0 => write!(f, "{}s", span / SECOND),
            span if span % MILLI == 0 => write!(f, "{}ms", span / MILLI),
            span => write!(f, "{span}us"),
        }
    }
}

impl FromStr for Span {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let parse =
            |(suffix, unit): (&str, Micros)| scaled(word.strip_suffix(suffix)?, unit).map(Self);
        let span = [("m", 60 * SECOND), ("s", SECOND), ("ms", MILLI), ("us", 1)]
            .into_iter()
            .find_map(parse);
        span.ok_or_else(|| {
            format!("\"{word}\" is not a duration in m, s, ms or us, to a whole microsecond")
        })
    }
}
