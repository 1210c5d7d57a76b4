//! Answers to physical compactions, which wait until removal is durable (KV-26).
//!
//! Not here: removal (`compact.rs`).

use alloc::vec::Vec;

use crate::request::Answer;
use crate::types::RequestId;

/// The answers that wait (Y2 in `compact.rs`).
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Held {
    durable: Option<i64>,
    waiting: Vec<(i64, RequestId, Answer)>,
}

impl Held {
    /// Holds an answer until removal up to the compact revision `revision` is durable.
    pub fn hold(&mut self, revision: i64, id: RequestId, answer: Answer) {
        self.waiting.push((revision, id, answer));
    }

    /// Adds the answers that another one holds.
    pub fn append(&mut self, mut other: Self) {
        self.waiting.append(&mut other.waiting);
    }

    /// Notes the `removed` of a batch that was synced, or of the table at start.
    pub fn synced(&mut self, removed: Option<i64>) {
        self.durable = self.durable.max(removed);
    }

    /// Returns the answers that need not wait any more.
    pub fn release(&mut self) -> Vec<(RequestId, Answer)> {
        let due = self.waiting.extract_if(.., |(revision, ..)| Some(*revision) <= self.durable);
        due.map(|(_, id, answer)| (id, answer)).collect()
    }

    /// Whether some answer could be released if a batch with this `removed` were synced.
    #[must_use]
    pub fn would_release(&self, removed: Option<i64>) -> bool {
        self.waiting.iter().any(|(revision, ..)| Some(*revision) <= removed)
    }

    /// Whether a batch with this `removed` is known to be synced.
    #[must_use]
    pub fn is_durable(&self, removed: Option<i64>) -> bool {
        removed <= self.durable
    }

    /// Whether no answer waits.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
