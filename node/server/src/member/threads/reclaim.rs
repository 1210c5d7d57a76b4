//! The thread that automatically frees the disk space of compacted history.
//!
//! It checks whether to merge after each removal becomes durable, because an earlier merge would
//! keep the rows. Merging is too slow for the storage thread.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use crate::error::Error;
use crate::member::Member;
use crate::supervisor::spawn;

/// The storage thread's handle to the reclaim thread.
pub struct Reclaimer {
    /// The compact revision of the last reported removal.
    removed: Option<i64>,
    wakeups: SyncSender<()>,
}

impl Reclaimer {
    /// Starts the thread.
    pub fn start(member: &Arc<Member>) -> Result<Self, Error> {
        let (wakeups, woken) = sync_channel(1);
        let member = Arc::clone(member);
        spawn("reclaim", move || run(&member, &woken))?;
        Ok(Self { removed: None, wakeups })
    }

    /// Reports that the removal up to this compact revision is durable.
    pub fn notify(&mut self, removed: Option<i64>) {
        if std::mem::replace(&mut self.removed, removed) != removed {
            // This fails if a wakeup is already pending.
            let _ = self.wakeups.try_send(());
        }
    }
}

fn run(member: &Member, woken: &Receiver<()>) {
    for () in woken {
        if let Err(error) = member.space.reclaim(|| member.store().size_in_use()) {
            tracing::warn!("cannot reclaim disk space after compaction: {error}");
        }
        member.space.refresh_tables(|| member.store());
    }
}
