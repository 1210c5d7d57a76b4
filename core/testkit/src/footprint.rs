//! Detects leaks in a state machine from the size of its `Debug` output.
//!
//! A leaked table entry changes no response. So an idle state machine is compared with a new one,
//! which works for any fields.

use std::fmt::Debug;

/// Asserts that `used` holds no more entries than `new`. Counters and times may differ.
pub fn assert_no_leaks<T: Debug>(used: &T, new: &T) {
    let items = |machine: &T| format!("{machine:#?}").lines().count();
    assert!(items(used) <= items(new), "an idle state machine still holds {used:?}");
}
