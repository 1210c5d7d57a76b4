//! Notices a destination that accepts no listings. An idle member makes no other requests that
//! would show the loss of its bucket.

use alloc::vec::Vec;

use super::{Slot, Task};

/// The consecutive failures from which the destination counts as unusable.
const FAILURES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Listings {
    outstanding: Vec<Slot>,
    failures: u32,
}

impl Listings {
    pub(crate) fn on_start(&mut self, slot: Slot, task: &Task) {
        if task.is_listing() {
            self.outstanding.push(slot);
        }
    }

    pub(crate) fn on_result(&mut self, slot: Slot, is_ok: bool) {
        if let Some(position) = self.outstanding.iter().position(|it| *it == slot) {
            self.outstanding.swap_remove(position);
            self.failures = if is_ok { 0 } else { self.failures.saturating_add(1) };
        }
    }

    pub(crate) fn are_failing(&self) -> bool {
        self.failures >= FAILURES
    }
}
