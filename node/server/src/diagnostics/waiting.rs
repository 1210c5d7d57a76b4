//! The reason why a starting member cannot serve yet.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use quorate_core::wal::Identity;

/// What a member waits for that has no key space, from its start on.
pub const NEEDS_STORE: &str = "its backend is corrupted, and it needs a snapshot from a peer";

/// What a start waits for.
pub struct Waiting {
    /// As the end of the sentence `this member cannot serve yet: ..`.
    what: &'static str,
    /// Why no other member has helped so far.
    trouble: Mutex<String>,
    /// Which member this is, if it knows that already.
    pub identity: Option<Identity>,
    /// Since when it waits.
    pub since: Instant,
}

impl Waiting {
    /// Begins now.
    pub fn new(what: &'static str, identity: Option<Identity>) -> Arc<Self> {
        Arc::new(Self { what, trouble: Mutex::default(), identity, since: Instant::now() })
    }

    /// Notes why no other member has helped. Returns whether that is news, for the log.
    pub fn note(&self, trouble: &str) -> bool {
        let mut noted = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
        let is_news = *noted != trouble;
        trouble.clone_into(&mut noted);
        is_news
    }

    /// The sentence for other members. It stays the same, so that their logs have it once.
    pub fn reason(&self) -> String {
        format!("this member cannot serve yet: {}", self.what)
    }

    /// The same for clients and operators, with what is going on at the moment.
    pub fn detailed_reason(&self) -> String {
        let detail = self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let colon = if detail.is_empty() { "" } else { ": " };
        format!("{}{colon}{detail}", self.reason())
    }
}
