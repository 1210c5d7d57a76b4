//! The thread that creates the log's next file while the log still writes to the present one.
//!
//! It executes the planner's operations in order and reports the result. If a file cannot be made,
//! the member goes on: the log thread tries again when it needs the file.
//!
//! Not here: when a file is made ahead and what it is called (core's `wal/preallocate.rs`).

use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};

use quorate_core::wal::{FileOp, Preallocated, Preallocation};

use crate::disk::Disk;
use crate::error::{Error, ErrorKind};
use crate::supervisor::{self, fail_with, spawn};

/// The log's side of the thread.
#[derive(Debug)]
pub struct Preallocator {
    orders: Sender<Preallocation>,
    results: Receiver<Preallocated>,
}

impl Preallocator {
    /// Starts the thread for the log in this directory. It ends with its owner.
    pub fn start(directory: &Path) -> Result<Self, Error> {
        let (orders, received) = channel();
        let (finished, results) = channel();
        let mut disk = Disk::new(directory);
        let work = move || {
            for order in received {
                if finished.send(execute(&mut disk, order)).is_err() {
                    return;
                }
            }
        };
        spawn("preallocate", work)?;
        Ok(Self { orders, results })
    }

    /// Hands an order over.
    pub fn order(&self, order: Preallocation) {
        let sent = self.orders.send(order);
        supervisor::check();
        assert!(sent.is_ok(), "the preallocate thread lives as long as the log");
    }

    /// The result of an order, if there is one by now.
    pub fn try_result(&self) -> Option<Preallocated> {
        self.results.try_recv().ok()
    }

    /// Waits for the result of an order.
    pub fn wait_for_result(&self) -> Option<Preallocated> {
        let result = self.results.recv().ok();
        supervisor::check();
        result
    }
}

fn execute(disk: &mut Disk, order: Preallocation) -> Preallocated {
    for op in &order.ops {
        match disk.execute(op) {
            Ok(()) => {}
            Err(failed) if matches!(op, FileOp::Create { .. }) => {
                tracing::warn!("{failed}; continuing with the current WAL segment");
                return order.failed();
            }
            Err(failed) => {
                fail_with(ErrorKind::Storage.with(format!("{failed}; exiting")).caused_by(failed))
            }
        }
    }
    disk.close_all();
    order.done()
}
