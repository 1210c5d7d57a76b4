//! A member's client address and its current incarnation.
//!
//! A restart may bring back an older state, so a history treats each incarnation as a separate
//! endpoint. The counter increases at every start and stop. A response is attributed to an
//! incarnation only if the counter did not change during the request.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A member's name, client port and incarnation.
#[derive(Debug)]
pub(crate) struct Address {
    name: String,
    port: u16,
    incarnation: AtomicU64,
}

impl Address {
    /// Creates the address of a member that has not started yet.
    pub(crate) fn new(name: String, port: u16) -> Self {
        Self { name, port, incarnation: AtomicU64::new(0) }
    }

    /// Returns the member's name in flags, logs and reports.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the client URL.
    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Returns the current incarnation.
    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation.load(Ordering::SeqCst)
    }

    /// Records that the member started or stopped.
    pub(crate) fn next_incarnation(&self) {
        self.incarnation.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns the endpoint name of an incarnation in a history.
    pub(crate) fn endpoint(&self, incarnation: u64) -> Arc<str> {
        Arc::from(format!("{}.{incarnation}", self.name))
    }
}
