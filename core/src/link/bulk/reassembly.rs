//! Joins fragments into messages.
//!
//! After a change of route the sender repeats what was unacknowledged, while the old connection may
//! still deliver it. So fragments can overlap, and each byte is taken from its first copy.

use alloc::borrow::Cow;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use super::Fragment;
use crate::raft::MAX_CHUNK_BYTES;

/// The maximum size of an encoded message. It fits a snapshot chunk, or an AppendEntries with
/// either 1 MiB of commands or a single larger one.
pub const MAX_MESSAGE_BYTES: usize = MAX_CHUNK_BYTES + (1 << 20);
/// Election timeouts without a fragment after which the sender has probably dropped the message.
const PARTIAL_TIMEOUTS: u32 = 4;

/// The fragments of a message add up to this many bytes, which exceeds the maximum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Oversized(pub usize);

#[derive(Debug, Default)]
pub(super) struct Reassembly {
    process: u64,
    /// The message in `buffer`. All earlier ones were delivered or dropped.
    message: u64,
    buffer: Vec<u8>,
    /// When a message of several fragments last made progress.
    active_at: Option<Duration>,
}

impl Reassembly {
    pub(crate) fn add<'a>(
        &mut self,
        process: u64,
        Fragment { start, is_last, bytes }: Fragment<'a>,
        now: Duration,
    ) -> Result<Option<Cow<'a, [u8]>>, Oversized> {
        if process != self.process || start.message > self.message {
            (self.process, self.message) = (process, start.message);
            self.abandon();
        }
        let overlap = self.buffer.len().checked_sub(start.offset as usize);
        let new = overlap.and_then(|overlap| bytes.get(overlap..));
        let Some(new) = new.filter(|_| start.message == self.message) else { return Ok(None) };
        let length = self.buffer.len() + new.len();
        if length > MAX_MESSAGE_BYTES {
            self.abandon();
            return Err(Oversized(length));
        }
        self.message = self.message.saturating_add(is_last.into());
        if is_last && self.buffer.is_empty() {
            return Ok(Some(Cow::Borrowed(new)));
        }
        self.active_at = Some(now);
        self.buffer.extend_from_slice(new);
        Ok(is_last.then(|| Cow::Owned(mem::take(&mut self.buffer))))
    }

    /// Frees an incomplete message. Its remaining fragments are ignored.
    pub(crate) fn abandon(&mut self) {
        self.buffer = Vec::new();
    }

    /// Keeps waiting for the rest of a message, because the whole link has stalled.
    pub(crate) fn on_stall(&mut self, now: Duration) {
        if self.is_partial() {
            self.active_at = Some(now);
        }
    }

    pub(crate) fn is_partial(&self) -> bool {
        !self.buffer.is_empty()
    }

    /// Whether a large message is arriving, or has just arrived and may be followed by another.
    pub(crate) fn is_active(&self, election_timeout: Duration, now: Duration) -> bool {
        let timeouts = if self.is_partial() { PARTIAL_TIMEOUTS } else { 1 };
        self.active_at.is_some_and(|at| now.saturating_sub(at) < election_timeout * timeouts)
    }
}
