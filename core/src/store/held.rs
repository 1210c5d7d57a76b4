//! Holds the responses to physical compactions until the removal of history is durable (KV-26).
//!
//! On a full disk, a reader can delay that removal for as long as its client takes. The responses
//! then stop waiting, and the history is removed afterward.

use alloc::vec::Vec;
use core::time::Duration;

use crate::request::RequestOutcome;
use crate::types::RequestId;

/// How long readers may delay a response. Most reads finish sooner.
const MAX_BLOCKED: Duration = Duration::from_secs(1);

/// The held responses of physical compactions.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Held {
    durable: Option<i64>,
    waiting: Vec<(i64, RequestId, RequestOutcome)>,
    /// The first and the latest time at which removal was found blocked, while it is.
    blocked: Option<(Duration, Duration)>,
    is_retaining: bool,
}

impl Held {
    /// Holds a response until removal up to the compact revision `revision` is durable.
    pub fn hold(&mut self, revision: i64, id: RequestId, response: RequestOutcome) {
        self.waiting.push((revision, id, response));
    }

    /// Takes over the responses that `other` holds.
    pub fn append(&mut self, mut other: Self) {
        self.waiting.append(&mut other.waiting);
    }

    /// Records the `removed` revision of a synced batch, or of the backend at startup.
    pub fn synced(&mut self, removed: Option<i64>) {
        self.durable = self.durable.max(removed);
    }

    /// Reports whether readers block removal, after each of its steps. `now` is any monotonic time.
    pub fn note_blocked(&mut self, is_blocked: bool, now: Duration) {
        let since = self.blocked.map_or(now, |(since, _)| since);
        self.blocked = is_blocked.then_some((since, now));
    }

    /// Whether readers blocked the last step of removal.
    #[must_use]
    pub fn is_blocked(&self) -> bool {
        self.blocked.is_some()
    }

    /// Reports whether removed records are retained for readers, after each step of removal.
    pub fn note_retaining(&mut self, is_retaining: bool) {
        self.is_retaining = is_retaining;
    }

    /// Whether compacted history occupies disk space because of readers.
    #[must_use]
    pub fn is_history_pinned(&self) -> bool {
        self.is_blocked() || self.is_retaining
    }

    /// Takes the responses that no longer need to wait.
    pub fn release(&mut self) -> Vec<(RequestId, RequestOutcome)> {
        let is_overdue = self.blocked.is_some_and(|(since, now)| now >= since + MAX_BLOCKED);
        let is_due =
            |(revision, ..): &mut (i64, _, _)| is_overdue || Some(*revision) <= self.durable;
        let due = self.waiting.extract_if(.., is_due);
        due.map(|(_, id, response)| (id, response)).collect()
    }

    /// Whether syncing a batch with this `removed` would release a response.
    #[must_use]
    pub fn would_release(&self, removed: Option<i64>) -> bool {
        self.waiting.iter().any(|(revision, ..)| Some(*revision) <= removed)
    }

    /// Whether a batch with this `removed` is known to be synced.
    #[must_use]
    pub fn is_durable(&self, removed: Option<i64>) -> bool {
        removed <= self.durable
    }

    /// Whether no response is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
