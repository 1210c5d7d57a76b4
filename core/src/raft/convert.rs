//! Converts between the messages and outputs of `quorate_raft` and those of this crate.
//!
//! Every conversion only moves fields; none allocates.

use quorate_raft::{AppendEntries, ReadId, SnapshotTask};

use super::{Envelope, Message, Output};
use crate::entry::{Entry, Group};
use crate::snap::{Order, ReceivedChunk};
use crate::wal::Write;

type RaftMessage = quorate_raft::Message<Entry, Message>;
type RaftOutput = quorate_raft::Output<Entry, Message>;

/// Generates both directions from one table, using each side as a pattern and as an expression.
macro_rules! message_pairs {
    ($($ours:ident $our_fields:tt = $theirs:ident $their_fields:tt,)+) => {
        #[inline]
        pub(super) fn to_raft(message: Message) -> RaftMessage {
            match message {
                $(Message::$ours $our_fields => RaftMessage::$theirs $their_fields,)+
                // `Member` handles these itself.
                Message::ReadIndex { .. }
                | Message::Forward { .. }
                | Message::Returned { .. }
                | Message::AskLeases { .. }
                | Message::TellLeases { .. } => RaftMessage::Custom(message),
            }
        }

        #[inline]
        fn from_raft(message: RaftMessage) -> Message {
            match message {
                $(RaftMessage::$theirs $their_fields => Message::$ours $our_fields,)+
                RaftMessage::ReadIndexResponse { id, index } => {
                    Message::ReadIndex { boot: id.session, round: id.sequence, index }
                }
                RaftMessage::Custom(message) => message,
                other => unreachable!("{other:?} has no wire format"),
            }
        }
    };
}

message_pairs! {
    RequestPreVote { last } = PreVote { last_log: last },
    PreVote { granted, term } = PreVoteResponse { vote_granted: granted, proposed_term: term },
    RequestVote { last } = RequestVote { last_log: last },
    Vote { granted } = RequestVoteResponse { vote_granted: granted },
    Append { prev: prev_log, entries, commit: leader_commit, quiet: commit_only } =
        AppendEntries(AppendEntries { prev_log, entries, leader_commit, commit_only }),
    AppendAccepted { matched } = AppendAccepted { match_index: matched },
    AppendRejected { prev, hint } = AppendRejected { prev_log_index: prev, hint },
    Heartbeat { commit, round, settled } =
        Heartbeat { leader_commit: commit, read_round: round, replicated_index: settled },
    HeartbeatEcho { round } = HeartbeatResponse { read_round: round },
    AskReadIndex { boot, round } = ReadIndex { id: ReadId { session: boot, sequence: round } },
    Snapshot { outgoing, chunk } = InstallSnapshot { id: outgoing, chunk },
    SnapshotKept { outgoing, end } = SnapshotAck { id: outgoing, offset: end },
    SnapshotRefused { outgoing } = SnapshotRejected { id: outgoing },
    AskState { from } = RecoveryRequest { min_index: from },
    State { outgoing, chunk } = RecoveryChunk { id: outgoing, chunk },
    StateKept { outgoing, end } = RecoveryAck { id: outgoing, offset: end },
    TimeoutNow {} = TimeoutNow {},
}

#[inline]
pub(super) fn output(output: RaftOutput) -> Output {
    match output {
        RaftOutput::Persist(write) => Output::Persist(Write {
            number: write.number,
            hard: write.hard_state,
            entries: write.entries,
            discard: write.compact_through,
        }),
        RaftOutput::Send(quorate_raft::Envelope { from, to, term, message }) => {
            Output::Send(Envelope { from, to, term, message: from_raft(message) })
        }
        RaftOutput::Apply(entries) => Output::Apply(Group { entries }),
        RaftOutput::Snapshot(task) => snapshot_task(task),
        other => unreachable!("{other:?} has no counterpart"),
    }
}

fn snapshot_task(task: SnapshotTask) -> Output {
    Output::Snapshot(match task {
        SnapshotTask::Read { id, to, offset } => Order::Capture { outgoing: id, to, offset },
        SnapshotTask::Release { id, to, delivered } => {
            Order::Release { outgoing: id, to, arrived: delivered }
        }
        SnapshotTask::Write { id, from, chunk } => {
            Order::Keep(ReceivedChunk { incoming: id, from, chunk })
        }
        SnapshotTask::Install(snapshot) => return Output::Install(snapshot),
        SnapshotTask::Delete(snapshot) => Order::Forget(snapshot),
        other => unreachable!("{other:?} has no counterpart"),
    })
}
