//! Parses a seed, such as `7`, or a range that excludes its end, such as `1..101`.
//!
//! Flags, experiments and the environment all use this syntax. The crate has no dependencies, so that
//! the lab and the Raft harness stay quick to build.

use std::ops::Range;
use std::{env, fmt};

/// The variable that overrides the seeds of a test.
pub const SEEDS_VARIABLE: &str = "QUORATE_SIM_SEEDS";

/// Why a text selects no seeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SeedsError {
    /// It is neither a number nor a range.
    Malformed,
    /// The range does not end after its start.
    Empty,
    /// No range can include this seed.
    TooLarge,
}

impl fmt::Display for SeedsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Malformed => f.write_str("expected a seed such as 7, or a range such as 1..101"),
            Self::Empty => f.write_str("no seeds: a range excludes its end"),
            Self::TooLarge => write!(f, "the largest seed is {}", u64::MAX - 1),
        }
    }
}

impl std::error::Error for SeedsError {}

/// Parses a seed or a range of seeds.
///
/// # Errors
/// The text is malformed, or selects no seed.
pub fn parse_seeds(text: &str) -> Result<Range<u64>, SeedsError> {
    let number = |text: &str| text.trim().parse::<u64>().map_err(|_| SeedsError::Malformed);
    let seeds = match text.split_once("..") {
        Some((start, end)) => number(start)?..number(end)?,
        None => {
            let seed = number(text)?;
            seed..seed.checked_add(1).ok_or(SeedsError::TooLarge)?
        }
    };
    if seeds.is_empty() { Err(SeedsError::Empty) } else { Ok(seeds) }
}

/// Returns the seeds that [`SEEDS_VARIABLE`] selects, unless it is unset or empty.
///
/// # Panics
/// If its value is invalid.
#[must_use]
pub fn selected_seeds() -> Option<Range<u64>> {
    let text = env::var_os(SEEDS_VARIABLE).filter(|text| !text.is_empty())?;
    match parse_seeds(&text.to_string_lossy()) {
        Ok(seeds) => Some(seeds),
        Err(error) => panic!("{SEEDS_VARIABLE} is \"{}\"; {error}", text.display()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_selects_at_least_one_seed() {
        for (text, expected) in [
            ("7", Ok(7..8)),
            ("1..101", Ok(1..101)),
            (" 0 .. 2 ", Ok(0..2)),
            ("5..5", Err(SeedsError::Empty)),
            ("9..1", Err(SeedsError::Empty)),
            ("18446744073709551615", Err(SeedsError::TooLarge)),
            ("", Err(SeedsError::Malformed)),
            ("-1", Err(SeedsError::Malformed)),
            ("1..", Err(SeedsError::Malformed)),
            ("1..=5", Err(SeedsError::Malformed)),
        ] {
            assert_eq!(parse_seeds(text), expected, "{text}");
        }
    }
}
