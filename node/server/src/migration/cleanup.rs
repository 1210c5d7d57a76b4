//! Moves the fence into `member/` once every member has migrated, because etcd's tools restore a
//! backup only into an empty data directory.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::datadir::fence::Fence;
use crate::member::Member;

const INTERVAL: Duration = Duration::from_millis(100);

/// Watches a running member's view of its peers.
pub(crate) struct Cleanup {
    member: Arc<Member>,
    fence: Fence,
    is_done: AtomicBool,
}

impl Cleanup {
    /// A member without peers has its fence moved when this returns.
    pub(crate) fn new(member: Arc<Member>, fence: Fence) -> Arc<Self> {
        let cleanup = Self { member, is_done: AtomicBool::new(!fence.is_own()), fence };
        cleanup.check();
        Arc::new(cleanup)
    }

    pub(crate) async fn run(self: Arc<Self>) {
        while !self.is_done.load(Ordering::Relaxed) {
            sleep(INTERVAL).await;
            block_in_place(|| self.check());
        }
    }

    /// Moves the fence if that is due. After an error, the next start retries.
    pub(crate) fn check(&self) {
        let Self { member, fence, is_done } = self;
        if member.directory.pending_migration(&member.store()).is_none()
            && !is_done.swap(true, Ordering::Relaxed)
        {
            match fence.seal() {
                Ok(()) => tracing::info!("all members have migrated from etcd"),
                Err(error) => tracing::warn!("{error}"),
            }
        }
    }
}
