//! The thread that gives back the room of compacted history without being asked.
//!
//! It looks at the sizes once after each removal of history has become durable: before that, a merge would
//! keep the rows. A merge takes long, so the storage thread does not do it.
//!
//! Not here: whether a merge is worth it (core's `maintenance/auto_defrag.rs`), the merge (`backend/tables.rs`).

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use crate::error::Error;
use crate::member::Member;
use crate::supervisor::spawn;

/// The storage thread's side of it.
pub struct Reclaimer {
    /// The compact revision of the last removal that the thread was told of.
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

    /// The removal up to this compact revision is durable.
    pub fn note(&mut self, removed: Option<i64>) {
        if std::mem::replace(&mut self.removed, removed) != removed {
            // An error: a wakeup is waiting already.
            let _ = self.wakeups.try_send(());
        }
    }
}

fn run(member: &Member, woken: &Receiver<()>) {
    for () in woken {
        if let Err(error) = member.space.reclaim(|| member.store().size_in_use()) {
            tracing::warn!("cannot reclaim disk space after compaction: {error}");
        }
        member.space.note_tables(|| member.store());
    }
}
