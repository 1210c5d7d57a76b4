//! The thread that preallocates the next WAL segment, as the core's `wal/preallocate.rs` plans it.
//!
//! Failing to create the file is not fatal: the WAL thread retries when it needs the segment.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use quorate_core::api::diagnosispb::WarningCause;
use quorate_core::wal::{FileOp, Preallocated, Preallocation};

use crate::disk::Disk;
use crate::error::{Error, ErrorKind};
use crate::member::Member;
use crate::supervisor::{self, fail_with, spawn};

/// The WAL thread's handle to the preallocator.
#[derive(Debug)]
pub(crate) struct Preallocator {
    jobs: Sender<Preallocation>,
    results: Receiver<Preallocated>,
}

impl Preallocator {
    /// Starts the thread for a WAL directory. It exits when the handle is dropped.
    pub(crate) fn start(directory: &Path, member: Arc<Member>) -> Result<Self, Error> {
        let (jobs, received) = channel();
        let (finished, results) = channel();
        let mut disk = Disk::new(directory);
        let work = move || {
            for job in received {
                if finished.send(execute(&mut disk, job, &member)).is_err() {
                    return;
                }
            }
        };
        spawn("preallocate", work)?;
        Ok(Self { jobs, results })
    }

    /// Queues a job.
    pub(crate) fn submit(&self, order: Preallocation) {
        let sent = self.jobs.send(order);
        supervisor::check();
        assert!(sent.is_ok(), "the preallocate thread lives as long as the WAL thread");
    }

    /// Returns a finished job's result without waiting.
    pub(crate) fn try_result(&self) -> Option<Preallocated> {
        self.results.try_recv().ok()
    }

    /// Waits for a job's result.
    pub(crate) fn wait_for_result(&self) -> Option<Preallocated> {
        let result = self.results.recv().ok();
        supervisor::check();
        result
    }
}

fn execute(disk: &mut Disk, job: Preallocation, member: &Member) -> Preallocated {
    let warnings = &member.view.warnings;
    for op in &job.ops {
        match disk.execute(op) {
            Ok(()) => warnings.clear(WarningCause::WalSegment),
            Err(error) if matches!(op, FileOp::Create { .. }) => {
                warnings.record(WarningCause::WalSegment, None);
                tracing::warn!("{error}; continuing with the current WAL segment");
                return job.failed();
            }
            Err(_) if member.outlives_failed_write() => return job.failed(),
            Err(error) => {
                fail_with(ErrorKind::Storage.with(format!("{error}; exiting")).caused_by(error))
            }
        }
    }
    disk.close_all();
    job.done()
}
