//! Hashes that stand for states.
//!
//! A member's state has no `Hash`, but it prints itself: `Debug` is derived, and names every field of the
//! core's types but random numbers, which decide nothing here (`node.rs`). What only counts is left out:
//! else the same state would come back under a new number for ever. A test compares what is found with
//! and without it.

use std::fmt::{self, Write as _};
use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::quality::{FixedState, FoldHasher};

/// A field, and the type that it is in; none if it has no other type's name.
pub type Field = (Option<&'static str>, &'static str);

/// Fields that decide nothing. The first three count how often something has happened; the fourth tells
/// what every voter holds, and here only the store decides what is discarded.
pub const COUNTERS: &[Field] = &[CHANGES, LISTED, LEASE_ROUND, SETTLED];
/// While no write is under way, their numbers do not matter either.
pub const IDLE_COUNTERS: &[Field] = &[
    CHANGES,
    LISTED,
    LEASE_ROUND,
    SETTLED,
    (None, "requested"),
    (None, "term_write"),
    (None, "durable"),
];
const CHANGES: Field = (None, "changes");
const LISTED: Field = (None, "members_version");
const SETTLED: Field = (None, "replicated_index");
/// Those of reads count in answers, too.
const LEASE_ROUND: Field = (Some("Rounds"), "round");

/// The hash of a value.
pub fn hash_of(value: &impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

/// The hash of what a value prints, but for the numbers in some fields.
pub fn print_of(value: &impl fmt::Debug, without: &[Field]) -> u128 {
    let halves = [0, 0x9e37_79b9_7f4a_7c15].map(|seed| FixedState::with_seed(seed).build_hasher());
    let mut print = Print { halves, without, last: None, types: Vec::new(), is_left_out: false };
    write!(print, "{value:?}").expect("a hash takes everything");
    let [one, other] = print.halves;
    u128::from(one.finish()) << 64 | u128::from(other.finish())
}

struct Print<'a> {
    halves: [FoldHasher<'static>; 2],
    without: &'a [Field],
    /// The last word, and the types whose fields are being printed, if they are named in `without`.
    last: Option<&'static str>,
    types: Vec<Option<&'static str>>,
    /// Whether the number that may come next is left out.
    is_left_out: bool,
}

impl Print<'_> {
    fn is_field_left_out(&self, name: &str) -> bool {
        let inside = self.types.last().copied().flatten();
        let is_it = |(of, field): &Field| *field == name && (of.is_none() || *of == inside);
        self.without.iter().any(is_it)
    }
}

impl fmt::Write for Print<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        if self.is_left_out && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(());
        }
        match text {
            " { " => self.types.push(self.last),
            " }" => drop(self.types.pop()),
            _ => {}
        }
        self.last = self.without.iter().find_map(|(of, _)| of.filter(|of| *of == text));
        if !matches!(text, ": " | "Index" | "(") {
            self.is_left_out = self.is_field_left_out(text);
        }
        self.halves.iter_mut().for_each(|half| half.write(text.as_bytes()));
        Ok(())
    }
}
