//! Backpressure for peer messages that are queued for consensus.
//!
//! ```text
//!   connection --envelope--> admit --yes--> inbox --> consensus
//!                               \---no----> dropped
//! ```
//! A paused or busy member can fall behind its peers' messages. When too many bytes are queued, new
//! messages are dropped. This is safe, because peers retransmit as after any network loss.
//!
//! Messages are admitted while fewer than `limit` bytes are queued. The queue is thus bounded by
//! the limit plus one message, and a message of any size is eventually admitted.

use crate::limits::Load;
use crate::member::Input;
use crate::raft::{AppendEntries, Custom, Entry, Envelope, LeaseRequest, LeaseResponse, Message};

/// The server's inbox limit, which is far above what healthy members have in flight.
pub const INBOX_BYTES: usize = 64 << 20;

/// Tracks and limits the bytes of queued peer messages.
#[derive(Debug)]
pub struct Inbox {
    limit: usize,
    waiting: Load,
    /// Whether it was reported that messages are dropped.
    reported: bool,
}

/// A message was dropped because the inbox is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Dropped {
    /// Whether to log the drop. It is set once, and again only after the inbox has drained to half.
    pub news: bool,
}

impl Inbox {
    /// Creates an empty inbox with a limit of `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self { limit, waiting: Load::default(), reported: false }
    }

    /// Admits a message unless the inbox is full.
    pub fn admit(&mut self, envelope: &Envelope) -> Result<(), Dropped> {
        if self.waiting.bytes >= self.limit {
            let news = !core::mem::replace(&mut self.reported, true);
            return Err(Dropped { news });
        }
        self.waiting.add(load(envelope));
        Ok(())
    }

    /// Whether no message waits.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Releases the load that consensus has consumed.
    pub fn taken(&mut self, load: Load) {
        self.waiting.subtract(load);
        if self.waiting.bytes <= self.limit / 2 {
            self.reported = false;
        }
    }
}

impl Load {
    /// Returns the load of the peer messages among `inputs`.
    #[must_use]
    pub fn received(inputs: &[Input]) -> Self {
        let mut sum = Self::default();
        for input in inputs {
            if let Input::Receive(envelope) = input {
                sum.add(load(envelope));
            }
        }
        sum
    }
}

pub(crate) fn load(envelope: &Envelope) -> Load {
    let payload = match &envelope.message {
        Message::AppendEntries(AppendEntries { entries, .. }) => {
            entries.iter().map(|entry| size_of::<Entry>() + entry.command.len()).sum()
        }
        Message::Custom(Custom::Forward { command })
        | Message::Custom(Custom::Returned { command, .. }) => command.len(),
        Message::InstallSnapshot { chunk, .. } | Message::RecoveryChunk { chunk, .. } => {
            chunk.bytes.len()
        }
        Message::Custom(Custom::LeaseRequests { requests, .. }) => {
            requests.len() * size_of::<LeaseRequest>()
        }
        Message::Custom(Custom::LeaseResponses { responses, .. }) => {
            responses.len() * size_of::<LeaseResponse>()
        }
        Message::PreVote { .. }
        | Message::PreVoteResponse { .. }
        | Message::RequestVote { .. }
        | Message::RequestVoteResponse { .. }
        | Message::AppendAccepted { .. }
        | Message::AppendRejected { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatResponse { .. }
        | Message::ReadIndex { .. }
        | Message::ReadIndexResponse { .. }
        | Message::SnapshotAck { .. }
        | Message::SnapshotRejected { .. }
        | Message::RecoveryRequest { .. }
        | Message::RecoveryAck { .. }
        | Message::TimeoutNow => 0,
    };
    Load { inputs: 1, bytes: size_of::<Envelope>() + payload }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{NodeId, Term};

    #[test]
    fn inbox_is_bounded_by_bytes_but_admits_an_oversized_message() {
        let forward = |length: usize| Envelope {
            from: NodeId(1),
            to: NodeId(2),
            term: Term(1),
            message: Message::Custom(Custom::Forward { command: alloc::vec![0; length].into() }),
        };
        let mut inbox = Inbox::new(1000);
        assert_eq!(inbox.admit(&forward(1 << 20)), Ok(()), "nothing else waits");
        assert_eq!(inbox.admit(&forward(0)), Err(Dropped { news: true }));
        assert_eq!(inbox.admit(&forward(0)), Err(Dropped { news: false }));
        inbox.taken(Load::received(&[Input::Receive(forward(1 << 20))]));
        assert_eq!(inbox.admit(&forward(1000)), Ok(()));
        assert_eq!(inbox.admit(&forward(0)), Err(Dropped { news: true }), "it is full again");
    }
}
