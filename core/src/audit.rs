//! The switch for invariant checks that are too costly for a server.
//!
//! A state machine's `check_invariants` runs after each step. Its checks that take constant time are
//! always on. An *audit* recomputes totals and indexes from the whole state, and runs only in
//! simulations and tests. It changes nothing, so the switch cannot affect a run that passes.

use core::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// An audit visits about this many items per step, on average.
const ITEMS_PER_STEP: usize = 16;

static IS_ENABLED: AtomicBool = AtomicBool::new(cfg!(test));

/// Turns on audits for the rest of the process.
pub fn enable() {
    // A store would move the flag between the caches of a sweep's threads.
    if !IS_ENABLED.load(Relaxed) {
        IS_ENABLED.store(true, Relaxed);
    }
}

/// Whether to audit a state of `items` items. A small one is audited after each step, and a larger
/// one proportionally less often. `clock` is any number that advances with the steps.
pub(crate) fn is_due(clock: u64, items: impl FnOnce() -> usize) -> bool {
    IS_ENABLED.load(Relaxed) && clock.is_multiple_of(1 + (items() / ITEMS_PER_STEP) as u64)
}
