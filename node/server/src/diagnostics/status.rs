//! The state of consensus, published after each round.
//!
//! The term is in the header of every response, and each read asks whether the member is alone, so
//! these can be read without a lock. All other values are read together, and so belong to the same
//! round.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::raft::View;
use quorate_core::types::{NodeId, Term};
use tokio::sync::watch;

/// The newest state.
pub struct MemberStatus {
    term: AtomicU64,
    alone: AtomicBool,
    view: Mutex<View>,
    leader: watch::Sender<Option<NodeId>>,
    leader_changes: AtomicU64,
    /// When the present leader was found, or the last one was lost.
    since: Mutex<Instant>,
}

impl MemberStatus {
    /// Starts with the state of a member that has not done anything.
    pub fn new(view: View) -> Self {
        let (leader, _) = watch::channel(view.leader);
        let term = AtomicU64::new(view.term.0);
        let since = Mutex::new(Instant::now());
        let (alone, leader_changes) = (AtomicBool::new(view.alone), AtomicU64::new(0));
        Self { term, alone, view: Mutex::new(view), leader, leader_changes, since }
    }

    /// Replaces the state.
    pub fn publish(&self, view: View, is_paused: bool) {
        self.term.store(view.term.0, Ordering::Relaxed);
        self.alone.store(view.alone, Ordering::Relaxed);
        let before = std::mem::replace(&mut *self.lock(), view);
        if view.is_stalled && !before.is_stalled {
            let View { commit, durable, applied, .. } = view;
            let cause = if durable < commit { "slow disk" } else { "apply is making no progress" };
            tracing::warn!(%commit, %durable, %applied, "{cause}: transferring leadership");
        }
        if view.leader != before.leader {
            self.note_leader(view.leader);
        }
        let leader = view.leader.filter(|_| !is_paused);
        self.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
    }

    /// The present term.
    pub fn term(&self) -> Term {
        Term(self.term.load(Ordering::Relaxed))
    }

    /// Whether the member seemed to decide alone what is committed, a moment ago.
    pub fn is_alone(&self) -> bool {
        self.alone.load(Ordering::Relaxed)
    }

    /// The whole state.
    pub fn view(&self) -> View {
        *self.lock()
    }

    /// Whether there is a leader, and this member has not paused its appends.
    pub fn follows_leader(&self) -> bool {
        self.leader.borrow().is_some()
    }

    /// The leader, and every change of it. A member that has paused its appends shows none.
    pub fn leader(&self) -> watch::Receiver<Option<NodeId>> {
        self.leader.subscribe()
    }

    /// How many times a leader was found since the start.
    pub fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }

    /// How long the present leader has been known.
    pub fn led_for(&self) -> Duration {
        self.since.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    fn note_leader(&self, leader: Option<NodeId>) {
        let term = self.term();
        *self.since.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        match leader {
            Some(leader) => {
                self.leader_changes.fetch_add(1, Ordering::Relaxed);
                tracing::info!(%leader, %term, "found a leader");
            }
            None => tracing::warn!(%term, "lost the leader"),
        }
    }

    fn lock(&self) -> MutexGuard<'_, View> {
        self.view.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
