//! Closes removed WAL segments in the background.
//!
//! Unlinking a file is fast, but its last close frees its pages and blocks, which would delay WAL
//! fsyncs by milliseconds. The WAL thread therefore keeps a segment open while removing it, and
//! passes it here. The directory changes exactly as planned, and after a crash the file system
//! frees the blocks.

use std::fs::File;
use std::sync::mpsc::{SyncSender, sync_channel};

use crate::error::Error;
use crate::supervisor::spawn;

/// The queue limit. Each file holds a descriptor and disk space.
const MAX_QUEUED: usize = 6;

/// The WAL thread's handle to the closing thread.
#[derive(Debug)]
pub(crate) struct Closer(SyncSender<File>);

impl Closer {
    /// Starts the thread, which exits when the handle is dropped.
    pub(crate) fn start() -> Result<Self, Error> {
        let (files, received) = sync_channel(MAX_QUEUED);
        spawn("close", move || received.into_iter().for_each(drop))?;
        Ok(Self(files))
    }

    /// Closes a file in the background, or immediately if the queue is full.
    pub(crate) fn close(&self, file: File) {
        drop(self.0.try_send(file));
    }
}
