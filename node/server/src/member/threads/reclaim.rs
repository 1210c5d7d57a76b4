//! The thread that merges tables, which is too slow for the storage thread.
//!
//! It checks for an early merge after each batch. It frees the disk space of compacted history only
//! after a removal becomes durable, because a merge before that would keep the rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use quorate_core::api::diagnosispb::WarningCause;

use crate::error::Error;
use crate::member::Member;
use crate::supervisor::spawn;

/// The storage thread's handle to the reclaim thread.
pub(crate) struct Reclaimer {
    /// The compact revision of the last reported removal.
    removed: Option<i64>,
    /// Whether the thread has yet to see that removal.
    has_removal: Arc<AtomicBool>,
    wakeups: SyncSender<()>,
}

impl Reclaimer {
    /// Starts the thread.
    pub(crate) fn start(member: &Arc<Member>) -> Result<Self, Error> {
        let (wakeups, woken) = sync_channel(1);
        let member = Arc::clone(member);
        let has_removal = Arc::<AtomicBool>::default();
        let reclaimer = Self { removed: None, has_removal: Arc::clone(&has_removal), wakeups };
        spawn("reclaim", move || run(&member, &has_removal, &woken))?;
        Ok(reclaimer)
    }

    /// Reports a durable batch, which includes the removal up to this compact revision.
    pub(crate) fn notify(&mut self, removed: Option<i64>) {
        if std::mem::replace(&mut self.removed, removed) != removed {
            self.has_removal.store(true, Ordering::SeqCst);
        }
        // This fails if a wakeup is already pending.
        let _ = self.wakeups.try_send(());
    }
}

fn run(member: &Member, has_removal: &AtomicBool, woken: &Receiver<()>) {
    for () in woken {
        if let Err(error) = member.space.merge_early() {
            member.view.warnings.record(WarningCause::Merge, None);
            tracing::warn!("cannot merge the backend's tables: {error}");
        }
        if !has_removal.swap(false, Ordering::SeqCst) {
            continue;
        }
        let reclaimed = member.space.reclaim(|| member.store().size_in_use());
        member.view.warnings.on_attempt(WarningCause::Merge, reclaimed.is_ok());
        if let Err(error) = reclaimed {
            tracing::warn!("cannot reclaim disk space after compaction: {error}");
        }
        member.space.refresh_tables(|| member.store());
    }
}
