//! The thread that closes removed files of the log.
//!
//! To remove the name of a file is quick. To free its pages and blocks takes milliseconds, in which the log thread would
//! sync nothing. That is done when the file is closed last. So the log thread keeps it open while it removes it, and
//! hands it over. The directory changes just as the planner says, and after a crash the file system frees the rest.
//!
//! Not here: which files are removed, and when (core's `wal/plan.rs`).

use std::fs::File;
use std::sync::mpsc::{SyncSender, sync_channel};

use crate::error::Error;
use crate::supervisor::spawn;

/// Files that may wait. Each takes a descriptor, and room on the disk.
const WAITING: usize = 6;

/// The log's side of the thread.
#[derive(Debug)]
pub struct Closer(SyncSender<File>);

impl Closer {
    /// Starts the thread. It ends with its owner.
    pub fn start() -> Result<Self, Error> {
        let (files, received) = sync_channel(WAITING);
        spawn("close", move || received.into_iter().for_each(drop))?;
        Ok(Self(files))
    }

    /// Has the thread close a file. If too many wait, it is closed here.
    pub fn close(&self, file: File) {
        drop(self.0.try_send(file));
    }
}
