//! The bulk messages that a peer has not acknowledged.
//!
//! A slow link can take minutes for a full queue, so messages that have become useless are dropped:
//! entries and chunks that Raft has given up on, and proposals whose requests have timed out. A
//! message is encoded only when its turn comes, and until then shares its data with the Raft log.
//! Small AppendEntries that wait together are merged, because headers would otherwise fill the link.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use super::{Fragment, Position};
use crate::audit;
use crate::member::load;
use crate::raft::{self, AppendEntries, Custom, Envelope, Message};
use crate::snap::OutgoingId;
use crate::types::{Index, Term};

/// Messages are accepted while fewer bytes are queued.
const MAX_BYTES: usize = 64 << 20;
/// Merged requests stay small, because a follower acknowledges only whole ones.
const MAX_MERGED_BYTES: usize = 16 << 10;
/// A larger encoding buffer is freed when the queue is empty.
const MAX_IDLE_BUFFER: usize = 64 << 10;

#[derive(Debug, Default)]
pub(super) struct Queue {
    messages: VecDeque<Queued>,
    bytes: usize,
    next_number: u64,
    /// Everything before this position was written to the current route, or dropped.
    sent: Position,
    acknowledged: Position,
    /// The encoding of the message with the number `encoded`.
    buffer: Vec<u8>,
    encoded: Option<u64>,
    /// No route has carried any part of the messages from this number on, so they may change.
    first_unstarted: u64,
    request_timeout: Duration,
    term: Term,
    replication: Option<Replication>,
    recovery: Option<OutgoingId>,
}

#[derive(Debug)]
struct Queued {
    number: u64,
    envelope: Envelope,
    bytes: usize,
    queued_at: Duration,
}

/// What the leader has queued last.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Replication {
    EntriesThrough(Index),
    Snapshot(OutgoingId),
}

/// Whether a bulk message is more than a poll or a commit index.
pub(super) fn has_data(message: &Message) -> bool {
    !matches!(message, Message::AppendEntries(AppendEntries { entries, .. }) if entries.is_empty())
}

fn is_replication(queued: &Queued) -> bool {
    matches!(queued.envelope.message, Message::AppendEntries(_) | Message::InstallSnapshot { .. })
}

/// Extends an AppendEntries by `next`, if that continues it.
fn merge(first: &mut Envelope, next: &Envelope) -> bool {
    let (Message::AppendEntries(request), Message::AppendEntries(more)) =
        (&mut first.message, &next.message)
    else {
        return false;
    };
    let end = request.entries.last().map_or(request.prev_log.index, |entry| entry.index);
    if first.term != next.term || end != more.prev_log.index {
        return false;
    }
    request.entries.extend_from_slice(&more.entries);
    request.leader_commit = more.leader_commit;
    request.commit_only &= more.commit_only;
    true
}

impl Queue {
    pub(crate) fn new(request_timeout: Duration) -> Self {
        Self { request_timeout, ..Self::default() }
    }

    pub(crate) fn push(&mut self, envelope: Envelope, now: Duration) -> bool {
        self.observe_term(envelope.term);
        self.drop_replaced(&envelope.message);
        if self.bytes >= MAX_BYTES {
            return false;
        }
        let (number, bytes) = (self.next_number, load(&envelope).bytes);
        self.bytes += bytes;
        if let Some(last) = self.messages.back_mut()
            && last.number >= self.first_unstarted
            && last.bytes + bytes <= MAX_MERGED_BYTES
            && merge(&mut last.envelope, &envelope)
        {
            last.bytes += bytes;
            return true;
        }
        self.next_number += 1;
        self.messages.push_back(Queued { number, envelope, bytes, queued_at: now });
        true
    }

    /// Drops what this member has queued as the leader of an earlier term.
    pub(crate) fn observe_term(&mut self, term: Term) {
        if term > self.term {
            self.term = term;
            self.drop_if(is_replication);
        }
    }

    /// Drops earlier entries and chunks if `message` does not continue them.
    fn drop_replaced(&mut self, message: &Message) {
        let (expected, next) =
            if let Message::AppendEntries(AppendEntries { prev_log, entries, .. }) = message
                && let Some(last) = entries.last()
            {
                (
                    Replication::EntriesThrough(prev_log.index),
                    Replication::EntriesThrough(last.index),
                )
            } else if let Message::InstallSnapshot { id, .. } = *message {
                (Replication::Snapshot(id), Replication::Snapshot(id))
            } else {
                if let Message::RecoveryChunk { id, .. } = *message
                    && self.recovery.replace(id) != Some(id)
                {
                    self.drop_if(|queued| {
                        matches!(queued.envelope.message, Message::RecoveryChunk { .. })
                    });
                }
                return;
            };
        if self.replication.replace(next) != Some(expected) {
            self.drop_if(is_replication);
        }
    }

    /// Returns up to `max_bytes` that have not been sent. Avoids a tiny last fragment.
    pub(crate) fn next_fragment(
        &mut self,
        max_bytes: usize,
        now: Duration,
    ) -> Option<Fragment<'_>> {
        let index = self.next_unsent(now)?;
        let Queued { number, ref envelope, .. } = self.messages[index];
        if self.encoded.replace(number) != Some(number) {
            self.first_unstarted = self.first_unstarted.max(number + 1);
            self.buffer.clear();
            raft::encode(envelope, &mut self.buffer);
        }
        let offset = if self.sent.message == number { self.sent.offset } else { 0 };
        let rest = &self.buffer[offset as usize..];
        let is_last = rest.len() <= max_bytes + max_bytes / 2;
        let bytes = if is_last { rest } else { &rest[..max_bytes] };
        self.sent = if is_last {
            Position { message: number + 1, offset: 0 }
        } else {
            Position { message: number, offset: offset + max_bytes as u32 }
        };
        Some(Fragment { start: Position { message: number, offset }, is_last, bytes })
    }

    /// Returns the index of the next message, after dropping proposals that no client waits for.
    fn next_unsent(&mut self, now: Duration) -> Option<usize> {
        let index = self.messages.partition_point(|queued| queued.number < self.sent.message);
        loop {
            let next = self.messages.get(index)?;
            let has_started = next.number == self.sent.message && self.sent.offset > 0;
            let has_expired =
                matches!(next.envelope.message, Message::Custom(Custom::Forward { .. }))
                    && now.saturating_sub(next.queued_at) > self.request_timeout;
            if has_started || !has_expired {
                return Some(index);
            }
            self.bytes -= next.bytes;
            self.messages.remove(index);
        }
    }

    pub(crate) fn is_all_sent(&self) -> bool {
        self.sent.message == self.next_number
    }

    pub(crate) fn position(&self) -> Position {
        self.sent
    }

    pub(crate) fn acknowledge(&mut self, position: Position) {
        self.acknowledged = position;
        while let Some(done) = self.messages.pop_front_if(|it| it.number < position.message) {
            self.bytes -= done.bytes;
        }
        if self.messages.is_empty() && self.buffer.capacity() > MAX_IDLE_BUFFER {
            self.clear();
        }
        self.check_invariants();
    }

    /// Continues from the last acknowledged byte.
    pub(crate) fn rewind(&mut self) {
        self.sent = self.acknowledged;
    }

    pub(crate) fn clear(&mut self) {
        self.drop_if(|_| true);
        self.buffer = Vec::new();
    }

    pub(crate) fn has_data(&self) -> bool {
        self.messages.iter().any(|queued| has_data(&queued.envelope.message))
    }

    /// Returns when the oldest message was queued.
    pub(crate) fn oldest(&self) -> Option<Duration> {
        self.messages.front().map(|queued| queued.queued_at)
    }

    fn drop_if(&mut self, is_obsolete: impl Fn(&Queued) -> bool) {
        self.messages.retain(|queued| !is_obsolete(queued));
        self.bytes = self.messages.iter().map(|queued| queued.bytes).sum();
    }

    fn check_invariants(&self) {
        if audit::is_due(self.next_number, || self.messages.len()) {
            let numbers = self.messages.iter().map(|queued| queued.number);
            assert!(numbers.is_sorted_by(|one, next| one < next), "messages are out of order");
            let bytes: usize = self.messages.iter().map(|queued| queued.bytes).sum();
            assert_eq!(self.bytes, bytes, "the size of the queued messages");
        }
    }
}
