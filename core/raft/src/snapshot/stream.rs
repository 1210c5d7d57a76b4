//! Paces the chunks of one outgoing snapshot.
//!
//! ```text
//!   Ready --> Reading --> Blocked --the window opens--> Paused --a tick or two--> Ready
//!                +--the last chunk--> Done
//! ```
//!
//! The pause between chunks leaves capacity for other traffic. It lasts one tick, or two while the
//! leader is appending. It is skipped when the log has grown by more than half of the bytes sent,
//! because a follower never catches up unless the snapshot outpaces the log. It is also skipped
//! when the transport paces the chunks for a slow or distant link.

use core::ops::ControlFlow;

use super::window::ChunkWindow;
use crate::{Chunk, Config, Index, OutgoingId, Transit};

/// One snapshot being sent to one node. A method returns `Break` if the transfer has failed.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotStream {
    id: OutgoingId,
    index: Index,
    bytes_read: u64,
    stage: Stage,
    window: ChunkWindow,
    skip_pauses: bool,
    max_timeouts: u64,
    pub transit: Option<Transit>,
}

/// The state of the next chunk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    Ready,
    Reading,
    Blocked,
    Paused { extended: bool },
    Done,
    Failed,
}

impl SnapshotStream {
    /// Starts the transfer of a snapshot that includes at least `min_index`.
    pub(crate) fn new(id: OutgoingId, min_index: Index, config: &Config) -> Self {
        Self {
            id,
            index: min_index,
            bytes_read: 0,
            stage: Stage::Ready,
            window: ChunkWindow::new(config.limits.max_inflight_chunks, config.retry_timeout()),
            skip_pauses: false,
            max_timeouts: config.limits.max_chunk_timeouts,
            transit: None,
        }
    }

    pub(crate) fn id(&self) -> OutgoingId {
        self.id
    }

    /// Returns the snapshot's last index, or a lower bound until the first chunk is read.
    pub(crate) fn index(&self) -> Index {
        self.index
    }

    pub(crate) fn bytes_read(&self) -> u64 {
        self.bytes_read
    }

    pub(crate) fn ends_at(&self, offset: u64) -> bool {
        self.stage == Stage::Done && self.bytes_read == offset
    }

    /// Returns the offset of a chunk that the driver should read now, once per chunk.
    pub(crate) fn next_read(&mut self) -> Option<u64> {
        (self.stage == Stage::Ready && self.window.has_capacity()).then(|| {
            self.stage = Stage::Reading;
            self.bytes_read
        })
    }

    /// Takes the requested chunk. Any other chunk fails the transfer, so that it starts over.
    pub(crate) fn chunk_read(&mut self, chunk: Chunk) -> ControlFlow<()> {
        let index = chunk.snapshot.index;
        let has_index = if chunk.offset == 0 { index >= self.index } else { index == self.index };
        if self.stage != Stage::Reading || chunk.offset != self.bytes_read || !has_index {
            self.stage = Stage::Failed;
            return ControlFlow::Break(());
        }
        self.index = index;
        self.bytes_read = chunk.end();
        self.stage = if chunk.last { Stage::Done } else { Stage::Blocked };
        self.window.push(chunk);
        self.unblock();
        ControlFlow::Continue(())
    }

    /// Returns a chunk to send now.
    pub(crate) fn next_chunk(&mut self) -> Option<Chunk> {
        self.window.next_chunk()
    }

    /// Records that the receiver has `offset` bytes. The log has `log_bytes` after the snapshot.
    pub(crate) fn acknowledge(&mut self, offset: u64, log_bytes: u64) -> ControlFlow<()> {
        // A lower offset than before is normally a reordered response. If it is 0, or the transfer
        // is stuck, the receiver has lost chunks that are no longer available here.
        let acknowledged = self.bytes_read - self.window.bytes() as u64;
        if offset < acknowledged && (offset == 0 || self.window.is_retransmitting()) {
            return ControlFlow::Break(());
        }
        self.skip_pauses = log_bytes > self.bytes_read / 2 || self.window.is_limited_by_link();
        self.window.acknowledge(offset);
        self.unblock();
        ControlFlow::Continue(())
    }

    pub(crate) fn tick(&mut self, log_grew: bool) -> ControlFlow<()> {
        if let Stage::Paused { extended } = self.stage {
            self.stage =
                if log_grew && !extended { Stage::Paused { extended: true } } else { Stage::Ready };
        }
        self.window.is_paced = self.transit.is_some();
        if self.transit.is_some_and(|transit| transit.is_sending || transit.is_stalled) {
            self.window.age_chunks();
        } else {
            self.window.tick();
        }
        if self.stage == Stage::Failed || self.window.has_waited(self.max_timeouts) {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    fn unblock(&mut self) {
        if self.stage == Stage::Blocked && self.window.has_capacity() {
            self.stage =
                if self.skip_pauses { Stage::Ready } else { Stage::Paused { extended: false } };
        }
    }
}
