//! Streams a backup to a client in chunks, followed by its SHA-256.
//!
//! The core's `Backup` generates the file as the client reads, so a slow client costs no extra
//! memory.

use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use quorate_common::grpc::protocol::status;
use quorate_common::net::executor;
use quorate_core::api::etcdserverpb::SnapshotResponse;
use quorate_core::api::{Failure, Unavailable};
use quorate_core::store::{Backup, BackupStep, Values};
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::member::Member;

/// The bytes of records read per acquisition of the store's lock.
const STEP_BYTES: usize = 512 << 10;
/// The same limit while records are only being counted, which takes a few milliseconds.
const COUNT_STEP_BYTES: usize = 8 << 20;
/// The pause between counting steps, which lets the thread serve other connections.
const PAUSE: Duration = Duration::from_millis(1);
/// The size of a message. Difference from etcd: it sends 32 KiB, but larger messages cost both ends
/// less.
const CHUNK_BYTES: usize = 256 << 10;
/// The memory of a backup in progress: its loaded values, their pages, and the pieces in transit.
pub(crate) const MEMORY: usize = 3 * STEP_BYTES;

/// How long a backup waits for a read index. A client's usual timeout is 5 s.
const READ_INDEX_WAIT: Duration = Duration::from_secs(3);

/// Waits briefly until the store has all acknowledged writes, and returns whether it does. It leaves
/// half of the client's `deadline` for a backup without them.
pub(crate) async fn catch_up(member: &Member, deadline: Option<Duration>) -> bool {
    let limit = deadline.map_or(READ_INDEX_WAIT, |deadline| READ_INDEX_WAIT.min(deadline / 2));
    let read = async {
        loop {
            match member.catch_up().await {
                Err(Failure::Unavailable(Unavailable::LeaderChanged)) => {}
                result => return result.is_ok(),
            }
        }
    };
    timeout(limit, read).await.unwrap_or(false)
}

/// The messages of one backup.
pub(crate) struct BackupStream {
    member: Arc<Member>,
    /// `None` once the checksum has been produced.
    backup: Option<(Backup, digest::Context)>,
    /// Bytes that are generated but not sent yet.
    unsent: Bytes,
    /// The bytes of the file that remain to be sent.
    remaining: Option<u64>,
    /// The cluster version, which the client displays.
    version: String,
    begin: Instant,
}

impl BackupStream {
    /// Starts a backup of the current state.
    pub(crate) fn start(
        member: Arc<Member>,
    ) -> impl Stream<Item = Result<SnapshotResponse, Status>> {
        let version = member.store().version().release.to_semver();
        let backup = Some((member.store().back_up(), digest::Context::new(&SHA256)));
        let (unsent, begin) = (Bytes::new(), Instant::now());
        let state = Self { member, backup, unsent, remaining: None, version, begin };
        let next = |mut state: Self| async { Ok(state.next().await?.map(|piece| (piece, state))) };
        stream::try_unfold(state, next).fuse()
    }

    async fn next(&mut self) -> Result<Option<SnapshotResponse>, Status> {
        executor::leave_at_next_wait(); // Avoid delaying the connection's other requests.
        let mut values = Values::deferred();
        while self.unsent.is_empty() {
            let Some((backup, sum)) = &mut self.backup else { return Ok(None) };
            let budget = if backup.is_counting() { COUNT_STEP_BYTES } else { STEP_BYTES };
            let step = backup.step(&self.member.store(), budget, &mut values);
            match step {
                Poll::Pending => self.member.loads.load(&mut values).await.map_err(status)?,
                Poll::Ready(BackupStep::Counting) => sleep(PAUSE).await,
                Poll::Ready(BackupStep::Part(bytes, size)) => {
                    sum.update(&bytes);
                    self.unsent = bytes.into();
                    self.remaining.get_or_insert(size);
                }
                Poll::Ready(BackupStep::Replaced) => {
                    let reason =
                        "this lagging member has just installed a snapshot: retry the backup";
                    return Err(Status::unavailable(reason));
                }
                Poll::Ready(BackupStep::Done) => {
                    self.unsent = Bytes::copy_from_slice(sum.clone().finish().as_ref());
                    self.backup = None;
                }
            }
        }
        Ok(Some(self.take_chunk()))
    }

    fn take_chunk(&mut self) -> SnapshotResponse {
        let blob = self.unsent.split_to(self.unsent.len().min(CHUNK_BYTES));
        let remaining_bytes = self.remaining.unwrap_or(0).saturating_sub(blob.len() as u64);
        self.remaining = Some(remaining_bytes);
        let version = self.version.clone();
        SnapshotResponse { header: None, remaining_bytes, blob, version }
    }
}

impl Drop for BackupStream {
    fn drop(&mut self) {
        self.member.metrics.disk.backups.observe(self.begin.elapsed().as_secs_f64());
    }
}
