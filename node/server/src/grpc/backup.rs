//! A backup as a client gets it: the file in small pieces, and behind it its SHA-256.
//!
//! The file is made as its client reads it, so a slow one costs no memory.
//!
//! Not here: what is in the file (core's `Backup`).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use quorate_common::net::executor;
use quorate_core::api::etcdserverpb::SnapshotResponse;
use quorate_core::store::{Backup, BackupStep};
use tokio::time::{Sleep, sleep};
use tokio_stream::Stream;
use tonic::Status;

use crate::member::Member;

/// Bytes of records that are read while the store is locked once.
const STEP: usize = 512 << 10;
/// The same while they are only counted, which takes a few milliseconds.
const COUNTED: usize = 8 << 20;
/// Between two steps that send nothing. Its thread serves other connections meanwhile.
const PAUSE: Duration = Duration::from_millis(1);
/// Bytes in a message. **Departure**: etcd sends 32 KiB. Both ends have less to do with larger ones.
const PIECE: usize = 256 << 10;

/// The messages of one backup.
pub struct BackupStream {
    member: Arc<Member>,
    /// None when the checksum was sent.
    backup: Option<(Backup, digest::Context)>,
    /// What was read and not sent yet.
    rest: Bytes,
    /// Bytes of the file that are still to come.
    remaining: Option<u64>,
    pause: Option<Pin<Box<Sleep>>>,
    /// The version of the cluster, which its client shows.
    version: String,
    begin: Instant,
}

impl BackupStream {
    /// Begins one of the present state.
    pub fn new(member: Arc<Member>) -> Self {
        let version = member.store().version().release.whole();
        let backup = Some((member.store().back_up(), digest::Context::new(&SHA256)));
        Self {
            member,
            backup,
            rest: Bytes::new(),
            remaining: None,
            pause: None,
            version,
            begin: Instant::now(),
        }
    }

    fn piece(&mut self) -> SnapshotResponse {
        let blob = self.rest.split_to(self.rest.len().min(PIECE));
        let remaining_bytes = self.remaining.unwrap_or(0).saturating_sub(blob.len() as u64);
        self.remaining = Some(remaining_bytes);
        let version = self.version.clone();
        SnapshotResponse { header: None, remaining_bytes, blob, version }
    }
}

impl Drop for BackupStream {
    fn drop(&mut self) {
        self.member.metrics.disk.backups.observe(self.begin.elapsed());
    }
}

impl Stream for BackupStream {
    type Item = Result<SnapshotResponse, Status>;

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<SnapshotResponse, Status>>> {
        executor::leave_at_next_wait(); // Its steps would hold up the other calls of its connection.
        loop {
            if let Some(pause) = &mut self.pause {
                ready!(pause.as_mut().poll(context));
                self.pause = None;
            }
            if !self.rest.is_empty() {
                return Poll::Ready(Some(Ok(self.piece())));
            }
            let this = &mut *self;
            let Some((backup, sum)) = &mut this.backup else { return Poll::Ready(None) };
            let budget = if backup.is_counting() { COUNTED } else { STEP };
            let step = backup.step(&this.member.store(), budget);
            match step {
                BackupStep::Counting => this.pause = Some(Box::pin(sleep(PAUSE))),
                BackupStep::Part(bytes, size) => {
                    sum.update(&bytes);
                    this.rest = bytes.into();
                    this.remaining.get_or_insert(size);
                }
                BackupStep::Replaced => {
                    this.backup = None;
                    let why = "this lagging member has just installed a snapshot: retry the backup";
                    return Poll::Ready(Some(Err(Status::unavailable(why))));
                }
                BackupStep::Done => {
                    let sum = this.backup.take().map(|(_, sum)| sum.finish());
                    let sum = sum.map_or_else(Bytes::new, |it| Bytes::copy_from_slice(it.as_ref()));
                    this.rest = sum;
                    return Poll::Ready(Some(Ok(this.piece())));
                }
            }
        }
    }
}
