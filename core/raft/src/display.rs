//! One line of text for each message and output, for traces and log output.

use core::fmt;

use crate::{
    AppendEntries, ChunkOutcome, Envelope, LogEntry, Message, Output, ReadId, SnapshotTask, Write,
};

impl<E, M> Message<E, M> {
    /// Returns the name of the message's variant, such as `AppendEntries`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::RequestVote { .. } => "RequestVote",
            Self::RequestVoteResponse { .. } => "RequestVoteResponse",
            Self::AppendEntries(_) => "AppendEntries",
            Self::AppendAccepted { .. } => "AppendAccepted",
            Self::AppendRejected { .. } => "AppendRejected",
            Self::Heartbeat { .. } => "Heartbeat",
            Self::HeartbeatResponse { .. } => "HeartbeatResponse",
            Self::PreVote { .. } => "PreVote",
            Self::PreVoteResponse { .. } => "PreVoteResponse",
            Self::TimeoutNow => "TimeoutNow",
            Self::ReadIndex { .. } => "ReadIndex",
            Self::ReadIndexResponse { .. } => "ReadIndexResponse",
            Self::InstallSnapshot { .. } => "InstallSnapshot",
            Self::SnapshotAck { .. } => "SnapshotAck",
            Self::SnapshotRejected { .. } => "SnapshotRejected",
            Self::RecoveryRequest { .. } => "RecoveryRequest",
            Self::RecoveryChunk { .. } => "RecoveryChunk",
            Self::RecoveryAck { .. } => "RecoveryAck",
            Self::Custom(_) => "Custom",
        }
    }
}

impl<E: LogEntry, M: fmt::Display> fmt::Display for Envelope<E, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} -> {} @{} {}", self.from, self.to, self.term, self.message)
    }
}

impl<E: LogEntry, M: fmt::Display> fmt::Display for Message<E, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind();
        match self {
            Self::RequestVote { last_log } | Self::PreVote { last_log } => {
                write!(f, "{kind} last={last_log}")
            }
            Self::RequestVoteResponse { vote_granted } => {
                write!(f, "{kind} {}", yes_or_no(*vote_granted))
            }
            Self::AppendEntries(request) => write!(f, "{kind} {request}"),
            Self::AppendAccepted { match_index } => write!(f, "{kind} matched={match_index}"),
            Self::AppendRejected { prev_log_index, hint } => {
                write!(f, "{kind} prev={prev_log_index} hint={hint}")
            }
            Self::Heartbeat { leader_commit, read_round, replicated_index } => write!(
                f,
                "{kind} commit={leader_commit} round={read_round} settled={replicated_index}"
            ),
            Self::HeartbeatResponse { read_round } => write!(f, "{kind} round={read_round}"),
            Self::PreVoteResponse { proposed_term, vote_granted } => {
                write!(f, "{kind} {} for {proposed_term}", yes_or_no(*vote_granted))
            }
            Self::TimeoutNow => f.write_str(kind),
            Self::ReadIndex { id } => write!(f, "{kind} {id}"),
            Self::ReadIndexResponse { id, index } => write!(f, "{kind} {id} index={index}"),
            Self::InstallSnapshot { id, chunk } | Self::RecoveryChunk { id, chunk } => {
                write!(f, "{kind} {chunk} outgoing={id}")
            }
            Self::SnapshotAck { id, offset } | Self::RecoveryAck { id, offset } => {
                write!(f, "{kind} outgoing={id} bytes={offset}")
            }
            Self::SnapshotRejected { id } => write!(f, "{kind} outgoing={id}"),
            Self::RecoveryRequest { min_index } => write!(f, "{kind} {min_index}"),
            Self::Custom(message) => message.fmt(f),
        }
    }
}

impl<E: LogEntry> fmt::Display for AppendEntries<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "prev={} commit={}", self.prev_log, self.leader_commit)?;
        if self.commit_only {
            f.write_str(" commit-only")?;
        }
        if !self.entries.is_empty() {
            write!(f, " entries {}", Span(&self.entries))?;
        }
        Ok(())
    }
}

impl fmt::Display for ReadId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{}", self.session, self.sequence)
    }
}

impl<E: LogEntry, M: fmt::Display> fmt::Display for Output<E, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Persist(write) => write!(f, "persist {write}"),
            Self::Send(envelope) => write!(f, "send {envelope}"),
            Self::Apply(entries) => write!(f, "apply {}", Span(entries)),
            Self::Snapshot(task) => task.fmt(f),
        }
    }
}

impl<E: LogEntry> fmt::Display for Write<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "w{} {}", self.number, self.hard_state)?;
        if !self.entries.is_empty() {
            write!(f, " entries {}", Span(&self.entries))?;
        }
        if let Some(base) = self.compact_through {
            write!(f, " discard {base}")?;
        }
        Ok(())
    }
}

impl fmt::Display for SnapshotTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read { id, offset, .. } => write!(f, "capture {id} from {offset}"),
            Self::Release { id, .. } => write!(f, "release {id}"),
            Self::Write { id, chunk, .. } => write!(f, "keep {id}: {chunk}"),
            Self::Install(snapshot) => write!(f, "install {snapshot}"),
            Self::Delete(snapshot) => write!(f, "forget {snapshot}"),
        }
    }
}

impl<Q> fmt::Display for ChunkOutcome<Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partial(end) => write!(f, "{end} bytes"),
            Self::Complete(_) => f.write_str("whole"),
            Self::Rejected => f.write_str("refused"),
        }
    }
}

/// Displays the first and the last of consecutive entries.
struct Span<'a, E>(&'a [E]);

impl<E: LogEntry> fmt::Display for Span<'_, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            [] => f.write_str("nothing"),
            [only] => write!(f, "{}", only.id()),
            [first, .., last] => write!(f, "{}..{}", first.id(), last.id()),
        }
    }
}

const fn yes_or_no(is_granted: bool) -> &'static str {
    if is_granted { "yes" } else { "no" }
}
