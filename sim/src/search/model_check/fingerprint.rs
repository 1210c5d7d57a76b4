//! Fingerprints of states.
//!
//! A member's state does not implement `Hash`, so its derived `Debug` output is hashed. That
//! includes every field of the core's types except random generators, which have no effect here
//! (`node.rs`). Pure counters are omitted, or the same state would keep reappearing with new
//! values. A test compares the results with and without them.

use std::fmt::{self, Write as _};
use std::hash::{BuildHasher, Hash, Hasher};

use foldhash::quality::{FixedState, FoldHasher};

/// The name of a field's struct, or `None` for any struct, and the name of the field.
pub(crate) type Field = (Option<&'static str>, &'static str);

/// Fields that do not affect behavior. The first three are counters. The fourth is the index that
/// all voters have, which is irrelevant because only the store triggers truncation here.
pub(crate) const COUNTERS: &[Field] = &[CHANGES, MEMBERS_VERSION, LEASE_ROUND, REPLICATED_INDEX];
/// While no write is in progress, the write numbers are omitted too.
pub(crate) const IDLE_COUNTERS: &[Field] = &[
    CHANGES,
    MEMBERS_VERSION,
    LEASE_ROUND,
    REPLICATED_INDEX,
    (None, "requested"),
    (None, "term_write"),
    (None, "durable"),
];
const CHANGES: Field = (None, "leader_changes");
const MEMBERS_VERSION: Field = (None, "members_version");
const REPLICATED_INDEX: Field = (None, "replicated_index");
/// Only lease rounds are omitted. Read rounds matter, because responses carry them.
const LEASE_ROUND: Field = (Some("Rounds"), "round");

/// The hash of a value.
pub(crate) fn hash_of(value: &impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

/// Hashes a value's `Debug` output, omitting the numbers in the given fields.
pub(crate) fn fingerprint_of(value: &impl fmt::Debug, without: &[Field]) -> u128 {
    let halves = [0, 0x9e37_79b9_7f4a_7c15].map(|seed| FixedState::with_seed(seed).build_hasher());
    let mut hasher =
        DebugHasher { halves, without, last: None, types: Vec::new(), is_left_out: false };
    write!(hasher, "{value:?}").expect("hashing cannot fail");
    let [one, other] = hasher.halves;
    u128::from(one.finish()) << 64 | u128::from(other.finish())
}

struct DebugHasher<'a> {
    halves: [FoldHasher<'static>; 2],
    without: &'a [Field],
    /// The last token, if it is a struct that `without` names. `types` has the same for each
    /// enclosing struct.
    last: Option<&'static str>,
    types: Vec<Option<&'static str>>,
    /// Whether the number that may come next is left out.
    is_left_out: bool,
}

impl DebugHasher<'_> {
    fn is_field_left_out(&self, name: &str) -> bool {
        let inside = self.types.last().copied().flatten();
        let is_it = |(of, field): &Field| *field == name && (of.is_none() || *of == inside);
        self.without.iter().any(is_it)
    }
}

impl fmt::Write for DebugHasher<'_> {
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
