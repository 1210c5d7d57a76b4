//! Reads the base that is about to replace earlier generations, because a listing cannot show that
//! it is corrupted.

use alloc::vec::Vec;
use core::time::Duration;

use super::catalog::{Generation, Object};
use super::format::GenerationId;
use super::retention::ATTEMPTS;

#[derive(Debug, Default)]
pub(super) struct BaseCheck {
    /// The successor in the current round, and its unread parts.
    successor: Option<GenerationId>,
    parts: Vec<Object>,
    is_running: bool,
    failures: u32,
    /// The last base that was intact, and until when that is trusted. Without this, a removal that
    /// keeps failing would read the base in every round.
    passed: Option<(GenerationId, Duration)>,
}

/// Why the earlier generations must stay.
pub(super) enum CheckFailure {
    Corrupted(GenerationId),
    Unreadable,
}

impl BaseCheck {
    pub(crate) fn select(&mut self, successor: &Generation) {
        (self.successor, self.parts) = (Some(successor.id()), successor.base().to_vec());
    }

    /// Starts the check, unless the successor has passed it recently. Returns whether it has.
    pub(crate) fn has_passed_or_start(&mut self, now: Duration) -> bool {
        let has_passed =
            self.passed.is_some_and(|(id, until)| Some(id) == self.successor && now < until);
        self.is_running = !has_passed && !self.parts.is_empty();
        !self.is_running
    }

    /// Returns the part to read next, while the check runs.
    pub(crate) fn next_part(&self) -> Option<&Object> {
        self.parts.last().filter(|_| self.is_running)
    }

    /// Records whether that part is intact, or `None` if the read has failed.
    pub(crate) fn on_read(
        &mut self,
        is_intact: Option<bool>,
        trusted_until: Duration,
    ) -> Result<(), CheckFailure> {
        let id = self.successor.expect("a check is running");
        self.failures = if is_intact.is_none() { self.failures + 1 } else { 0 };
        let failure = match is_intact {
            Some(true) => {
                self.parts.pop();
                if self.parts.is_empty() {
                    self.passed = Some((id, trusted_until));
                }
                return Ok(());
            }
            None if self.failures < ATTEMPTS => return Ok(()),
            None => CheckFailure::Unreadable,
            Some(false) => CheckFailure::Corrupted(id),
        };
        *self = Self::default();
        Err(failure)
    }
}
