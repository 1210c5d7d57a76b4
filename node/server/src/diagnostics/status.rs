//! Publishes the Raft status after each consensus round.
//!
//! Every response needs the term, and every read checks `is_sole_voter`, so those two are atomics. All
//! other values are read together and belong to the same round.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use quorate_core::member::View;
use quorate_core::startup::Standing;
use quorate_core::types::{NodeId, Term};
use tokio::sync::watch;

/// The member's latest Raft status.
pub(crate) struct MemberStatus {
    term: AtomicU64,
    is_sole_voter: AtomicBool,
    view: Mutex<View>,
    leader: watch::Sender<Option<NodeId>>,
    leader_changes: AtomicU64,
    /// When the current leader became known, or the last one was lost.
    since: Mutex<Instant>,
    /// For handshakes. It is updated once per tick.
    standing: Mutex<Standing>,
}

impl MemberStatus {
    pub(crate) fn new(view: View, standing: Standing) -> Self {
        let (leader, _) = watch::channel(view.leader);
        let term = AtomicU64::new(view.term.0);
        let since = Mutex::new(Instant::now());
        let (is_sole_voter, leader_changes) =
            (AtomicBool::new(view.is_sole_voter), AtomicU64::new(0));
        let (view, standing) = (Mutex::new(view), Mutex::new(standing));
        Self { term, is_sole_voter, view, leader, leader_changes, since, standing }
    }

    pub(crate) fn standing(&self) -> MutexGuard<'_, Standing> {
        self.standing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes a new status, and logs stalls and leader changes.
    pub(crate) fn publish(&self, view: View, has_disk_problem: bool) {
        self.term.store(view.term.0, Ordering::Relaxed);
        self.is_sole_voter.store(view.is_sole_voter, Ordering::Relaxed);
        let before = std::mem::replace(&mut *self.lock(), view);
        if view.is_stalled && !before.is_stalled {
            let View { commit, durable, applied, .. } = view;
            let cause = if durable < commit { "slow disk" } else { "apply is making no progress" };
            tracing::warn!(%commit, %durable, %applied, "{cause}: transferring leadership");
        }
        if view.leader != before.leader {
            self.on_leader_change(view.leader);
        }
        let leader = view.leader.filter(|_| !has_disk_problem);
        self.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
    }

    pub(crate) fn term(&self) -> Term {
        Term(self.term.load(Ordering::Relaxed))
    }

    /// Whether this member alone decided commits, as of the last round.
    pub(crate) fn is_sole_voter(&self) -> bool {
        self.is_sole_voter.load(Ordering::Relaxed)
    }

    /// Returns the full status.
    pub(crate) fn view(&self) -> View {
        *self.lock()
    }

    /// Whether there is a leader, and no full or hung disk keeps this member from following it.
    pub(crate) fn follows_leader(&self) -> bool {
        self.leader.borrow().is_some()
    }

    /// Subscribes to leader changes. A member with such a disk reports no leader.
    pub(crate) fn leader(&self) -> watch::Receiver<Option<NodeId>> {
        self.leader.subscribe()
    }

    /// Returns how often a new leader became known since startup.
    pub(crate) fn leader_changes(&self) -> u64 {
        self.leader_changes.load(Ordering::Relaxed)
    }

    /// Returns how long the current leader has been known.
    pub(crate) fn leader_age(&self) -> Duration {
        self.since.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    fn on_leader_change(&self, leader: Option<NodeId>) {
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
