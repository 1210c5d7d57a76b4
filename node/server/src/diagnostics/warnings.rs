//! Collects a member's lasting warnings from its threads, for its view.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use quorate_common::descriptors;
use quorate_core::api::diagnosispb::{Warning, WarningCause};
use quorate_core::diagnosis::Warnings;
use quorate_core::types::NodeId;

pub(crate) struct MemberWarnings {
    started: Instant,
    state: Mutex<State>,
    /// The requests that were rejected for overload. Their path must not take a lock.
    overloads: AtomicU64,
}

struct State {
    warnings: Warnings,
    /// The last value of each counter whose increase is a warning.
    counters: BTreeMap<WarningCause, u64>,
}

impl MemberWarnings {
    pub(crate) fn new() -> Self {
        // An embedding program may have run other members before.
        let counters = [(WarningCause::FileDescriptors, descriptors::shortages())].into();
        let state = Mutex::new(State { warnings: Warnings::default(), counters });
        Self { started: Instant::now(), state, overloads: AtomicU64::new(0) }
    }

    pub(crate) fn record(&self, cause: WarningCause, peer: Option<NodeId>) {
        self.state.lock().warnings.record(cause, peer, self.started.elapsed());
    }

    pub(crate) fn clear(&self, cause: WarningCause) {
        self.state.lock().warnings.clear(cause);
    }

    /// Records the warning if an attempt has failed, and otherwise clears it.
    pub(crate) fn on_attempt(&self, cause: WarningCause, is_ok: bool) {
        if is_ok { self.clear(cause) } else { self.record(cause, None) }
    }

    pub(crate) fn count_overload(&self) {
        self.overloads.fetch_add(1, Ordering::Relaxed);
    }

    /// `rejected_clients` is the number of connections that the client port has rejected.
    pub(crate) fn list(&self, rejected_clients: u64) -> Vec<Warning> {
        let (mut state, now) = (self.state.lock(), self.started.elapsed());
        for (cause, count) in [
            (WarningCause::ConnectionLimit, rejected_clients),
            (WarningCause::FileDescriptors, descriptors::shortages()),
            (WarningCause::Overload, self.overloads.load(Ordering::Relaxed)),
        ] {
            if state.counters.insert(cause, count).unwrap_or(0) < count {
                state.warnings.record(cause, None, now);
            }
        }
        state.warnings.list(now)
    }
}
