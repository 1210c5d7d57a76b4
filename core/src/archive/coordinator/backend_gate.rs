//! Delays a backend write until a crash after it would leave no gap in the archive.
//!
//! The next process starts from the backend, and archives only the entries after it. So the earlier
//! ones must be uploaded, or saved in the spool, and their generation needs a complete base.
//!
//! ```text
//!   wait for the uploads --urgent, or after 6 minutes--> save the segments --at most 5 s--> write
//! ```
//! An urgent write waits only for the local disk, so apply never waits for the destination.

use core::time::Duration;

use super::Context;
use super::spool::Spool;
use crate::archive::Now;
use crate::types::Index;

/// Covers the longest delay of a base in a crash loop, and its upload.
const MAX_WAIT_MINUTES: u32 = 6;

/// What the storage thread does with a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackendWrite {
    /// Ask again after the next task has completed, or after the poll interval.
    Wait,
    Write,
    /// Exit without writing this batch or a later one. The next process applies their entries from
    /// the WAL, and archives them.
    Skip,
}

#[derive(Debug, Default)]
pub(super) struct BackendGate {
    waiting: Option<Waiting>,
}

#[derive(Debug)]
struct Waiting {
    index: Index,
    since: Duration,
    saving_since: Option<Duration>,
}

impl BackendGate {
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Returns the last entry that must be saved now.
    pub(crate) fn save_through(&self, cx: &Context) -> Option<Index> {
        if cx.archiver.is_shutting_down() {
            return Some(Index(u64::MAX));
        }
        self.waiting.as_ref().filter(|it| it.saving_since.is_some()).map(|it| it.index)
    }

    pub(crate) fn poll(
        &mut self,
        index: Index,
        is_urgent: bool,
        spool: &mut Spool,
        cx: &Context,
        now: Now,
    ) -> BackendWrite {
        let earlier = self.waiting.take().filter(|it| it.index == index);
        let mut waiting =
            earlier.unwrap_or(Waiting { index, since: now.monotonic, saving_since: None });
        let must_proceed = is_urgent
            || cx.archiver.is_shutting_down()
            || now.monotonic >= waiting.since + MAX_WAIT_MINUTES * cx.minute()
            // Only a backend write lets the WAL shrink.
            || spool.disk.is_some_and(|disk| disk.spare == 0);
        if must_proceed && waiting.saving_since.is_none() {
            (waiting.saving_since, spool.is_blocked) = (Some(now.monotonic), false);
        }
        let decision = waiting.decide(spool, cx, now);
        self.waiting = (decision == BackendWrite::Wait).then_some(waiting);
        decision
    }
}

impl Waiting {
    fn decide(&self, spool: &Spool, cx: &Context, now: Now) -> BackendWrite {
        let archiver = &cx.archiver;
        let is_unsaved = archiver.writers.iter().any(|writer| writer.has_unsaved(self.index));
        let needs_base = archiver.needs_base_for(self.index);
        let must_wait = match self.saving_since {
            None => is_unsaved || needs_base,
            Some(_) if needs_base && archiver.is_shutting_down() => {
                return if archiver.is_finished(now) {
                    BackendWrite::Skip
                } else {
                    BackendWrite::Wait
                };
            }
            Some(since) => {
                is_unsaved && !spool.is_blocked && now.monotonic < since + cx.minute() / 12
            }
        };
        if must_wait { BackendWrite::Wait } else { BackendWrite::Write }
    }
}
