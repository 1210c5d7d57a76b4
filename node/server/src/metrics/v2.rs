//! Operation counts for `/v2/stats`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use quorate_common::clock::now;
use quorate_core::api::wire::V2Action;
use serde_json::{Map, Value};

/// The kinds of changes, each with the prefix of its JSON keys.
const CHANGES: [(V2Action, &str); 6] = [
    (V2Action::V2Set, "sets"),
    (V2Action::V2Delete, "delete"),
    (V2Action::V2Update, "update"),
    (V2Action::V2Create, "create"),
    (V2Action::V2CompareAndSwap, "compareAndSwap"),
    (V2Action::V2CompareAndDelete, "compareAndDelete"),
];

/// The v2 operations since startup. Each pair of counters is `[failures, successes]`.
#[derive(Debug)]
pub(crate) struct Counts {
    pub start: (Instant, i64),
    gets: [AtomicU64; 2],
    changes: [[AtomicU64; 2]; CHANGES.len()],
    expired: AtomicU64,
    waiting: AtomicU64,
}

impl Counts {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            start: (Instant::now(), now()),
            gets: Default::default(),
            changes: Default::default(),
            expired: AtomicU64::default(),
            waiting: AtomicU64::default(),
        })
    }

    pub(crate) fn count_get(&self, is_ok: bool) {
        self.gets[usize::from(is_ok)].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an applied change, regardless of which member proposed it.
    pub(crate) fn count_change(&self, (action, is_ok): (V2Action, bool)) {
        match CHANGES.iter().position(|(counted, _)| *counted == action) {
            Some(at) => &self.changes[at][usize::from(is_ok)],
            None => &self.expired,
        }
        .fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a long-polling request until the guard is dropped.
    pub(crate) fn begin_wait(self: &Arc<Self>) -> WaitGuard {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        WaitGuard(Arc::clone(self))
    }

    pub(crate) fn json(&self) -> Value {
        let number = |counter: &AtomicU64| Value::from(counter.load(Ordering::Relaxed));
        let mut all = Map::new();
        let changes = CHANGES.iter().zip(&self.changes).map(|((_, name), counts)| (*name, counts));
        for (name, [failures, successes]) in [("gets", &self.gets)].into_iter().chain(changes) {
            all.insert(format!("{name}Success"), number(successes));
            all.insert(format!("{name}Fail"), number(failures));
        }
        all.insert("expireCount".to_owned(), number(&self.expired));
        all.insert("watchers".to_owned(), number(&self.waiting));
        all.into()
    }
}

/// Keeps a long-polling request counted.
pub(crate) struct WaitGuard(Arc<Counts>);

impl Drop for WaitGuard {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}
