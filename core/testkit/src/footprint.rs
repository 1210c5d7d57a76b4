//! How much a state machine holds, by what it prints of itself.
//!
//! An entry that is forgotten in some table changes no answer. So a machine that everybody has left is held against a new
//! one, whatever fields it has.

use std::fmt::Debug;

/// Its counters and times may differ, but none of its tables.
pub fn assert_holds_no_more<T: Debug>(used: &T, new: &T) {
    let items = |machine: &T| format!("{machine:#?}").lines().count();
    assert!(items(used) <= items(new), "everybody has left, and it holds {used:?}");
}
