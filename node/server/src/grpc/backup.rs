//! A backup as a client gets it: the file in small pieces, and behind it its SHA-256.
//!
//! The file is made as its client reads it, so a slow one costs no memory.
//!
//! Not here: what is in the file (core's `Backup`).

use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use quorate_common::grpc::protocol::status;
use quorate_common::net::executor;
use quorate_core::api::etcdserverpb::SnapshotResponse;
use quorate_core::store::{Backup, BackupStep, Values};
use tokio::time::sleep;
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
/// The memory of a backup in progress: its loaded values, their pages, and the pieces in transit.
pub const MEMORY: usize = 3 * STEP;

/// The messages of one backup.
pub struct BackupStream {
    member: Arc<Member>,
    /// None when the checksum was sent.
    backup: Option<(Backup, digest::Context)>,
    /// What was read and not sent yet.
    rest: Bytes,
    /// Bytes of the file that are still to come.
    remaining: Option<u64>,
    /// The version of the cluster, which its client shows.
    version: String,
    begin: Instant,
}

impl BackupStream {
    /// Begins one of the present state.
    pub fn start(member: Arc<Member>) -> impl Stream<Item = Result<SnapshotResponse, Status>> {
        let version = member.store().version().release.whole();
        let backup = Some((member.store().back_up(), digest::Context::new(&SHA256)));
        let (rest, begin) = (Bytes::new(), Instant::now());
        let state = Self { member, backup, rest, remaining: None, version, begin };
        let next = |mut state: Self| async { Ok(state.next().await?.map(|piece| (piece, state))) };
        stream::try_unfold(state, next).fuse()
    }

    async fn next(&mut self) -> Result<Option<SnapshotResponse>, Status> {
        executor::leave_at_next_wait(); // Its steps would hold up the other calls of its connection.
        let mut values = Values::deferred();
        while self.rest.is_empty() {
            let Some((backup, sum)) = &mut self.backup else { return Ok(None) };
            let budget = if backup.is_counting() { COUNTED } else { STEP };
            let step = backup.step_with(&self.member.store(), budget, &mut values);
            match step {
                Poll::Pending => self.member.loads.load(&mut values).await.map_err(status)?,
                Poll::Ready(BackupStep::Counting) => sleep(PAUSE).await,
                Poll::Ready(BackupStep::Part(bytes, size)) => {
                    sum.update(&bytes);
                    self.rest = bytes.into();
                    self.remaining.get_or_insert(size);
                }
                Poll::Ready(BackupStep::Replaced) => {
                    let why = "this lagging member has just installed a snapshot: retry the backup";
                    return Err(Status::unavailable(why));
                }
                Poll::Ready(BackupStep::Done) => {
                    self.rest = Bytes::copy_from_slice(sum.clone().finish().as_ref());
                    self.backup = None;
                }
            }
        }
        Ok(Some(self.piece()))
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
