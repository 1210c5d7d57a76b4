//! The names that 0.3.0 gave to the methods of [`quorate_raft`].

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_raft::LogEntry;
use ref_cast::RefCast;

use crate::entry::Entry;
use crate::planted::Bug;
use crate::quorum::Configuration;
use crate::raft::{Envelope, Message, Raft, Reader};
use crate::snap::{Chunk, ChunkResult, IncomingId, OutgoingId};
use crate::types::{Index, LogId, NodeId, Term};

/// Defines methods that call a method of `$owner`, reached through `$path`.
macro_rules! aliases {
    (@target $this:ident ($($path:tt)*)) => { $this $($path)* };
    ($receiver:ty, $owner:literal, $path:tt: $(
        $name:ident($($arg:ident: $type:ty),*) $(-> $result:ty)? = $target:ident $(, $note:tt)?;
    )+) => {$(
        #[doc = concat!("See [`", $owner, "::", stringify!($target), "`].")]
        $(#[deprecated(since = "0.4.0", note = $note)])?
        pub fn $name(self: $receiver, $($arg: $type),*) $(-> $result)? {
            aliases!(@target self $path).$target($($arg),*)
        }
    )+};
}

impl Raft {
    /// Returns the log.
    #[deprecated(since = "0.4.0", note = "use `node().log()`")]
    #[must_use]
    pub fn log(&self) -> &Log {
        Log::ref_cast(self.node().log())
    }

    aliases! { &mut Self, "Raft", ():
        send(to: NodeId, message: Message) = send_custom, "use `Raft::send_custom`";
        stored(index: Index) = checkpointed, "use `Raft::checkpointed`";
        captured(id: OutgoingId, chunk: Chunk) = chunk_read, "use `Raft::chunk_read`";
        installed(snapshot: LogId) = snapshot_installed, "use `Raft::snapshot_installed`";
        may_ask(node: NodeId, allowed: bool)
            = allow_recovery_source, "use `Raft::allow_recovery_source`";
        list_members(members: BTreeSet<NodeId>) = set_members, "use `Raft::set_members`";
        hand_over(target: NodeId) = transfer_leadership, "use `Raft::transfer_leadership`";
        cut_off(node: NodeId) = report_unreachable, "use `Raft::report_unreachable`";
        receive(envelope: Envelope) = step, "use `Raft::step`";
        kept(id: IncomingId, kept: ChunkResult) = chunk_written, "use `Raft::chunk_written`";
        take_confirmed() -> Vec<(Reader, Index)> = confirmed_reads, "use `Raft::confirmed_reads`";
    }

    aliases! { &Self, "Raft", ():
        awaits_store() -> bool = is_waiting_for_apply, "use `Raft::is_waiting_for_apply`";
        is_store_far_behind() -> bool = is_backlogged, "use `Raft::is_backlogged`";
        lacks_store() -> bool = is_recovering, "use `Raft::is_recovering`";
        term() -> Term = current_term, "use `Raft::current_term`";
        leader() -> Option<NodeId> = leader_id, "use `Raft::leader_id`";
        leads() -> bool = is_leader, "use `Raft::is_leader`";
        own_entry() -> Option<Index> = noop_index, "use `Raft::noop_index`";
        applied_index() -> Index = last_applied, "use `Raft::last_applied`";
        configuration() -> &Configuration = membership, "use `Raft::membership`";
        is_alone() -> bool = is_only_voter, "use `Raft::is_only_voter`";
        may_reconfigure() -> bool = can_change_membership, "use `Raft::can_change_membership`";
        is_handing_over() -> bool = is_transferring, "use `Raft::is_transferring`";
        transfer_target(eligible: impl Fn(NodeId) -> bool) -> Option<NodeId>
            = best_successor, "use `Raft::best_successor`";
    }
}

/// A member's Raft log.
#[deprecated(since = "0.4.0", note = "use `quorate_raft::Log`")]
#[derive(Clone, Debug, RefCast)]
#[repr(transparent)]
pub struct Log(quorate_raft::Log<Entry>);

impl Log {
    /// See [`quorate_raft::Log::new`].
    #[must_use]
    pub fn new(base: LogId, entries: Vec<Entry>, applied: LogId, voters: Configuration) -> Self {
        Self(quorate_raft::Log::new(base, entries, applied, voters))
    }

    /// Has no effect. Planted bugs are edits in `sim/bugs/`.
    #[must_use]
    pub fn with_planted(self, _: Option<Bug>) -> Self {
        self
    }

    /// Appends a leader's new command.
    pub fn append(&mut self, term: Term, command: Bytes) -> LogId {
        self.0.append(term, |id| Entry::new(id, command))
    }

    /// Returns the size of the uncommitted commands.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> u64 {
        self.bytes_between(self.committed(), self.last().index)
    }

    aliases! { &Self, "quorate_raft::Log", (.0):
        last() -> LogId = last;
        base() -> LogId = base;
        memory_base() -> Index = memory_base;
        committed() -> Index = commit_index;
        durable() -> Index = durable_index;
        applying() -> Index = applying_index;
        configuration() -> &Configuration = membership;
        may_count(node: NodeId) -> bool = may_be_voter;
        configured_at() -> Index = membership_index;
        bytes_between(after: Index, last: Index) -> u64 = bytes_between;
        tail(last: Index, bytes: u64) -> Index = tail;
        term_at(index: Index) -> Option<Term> = term;
        holds(id: LogId) -> bool = contains;
        newest_not_above(other: LogId) -> LogId = last_possible_match;
        slice(first: Index, max_bytes: usize) -> Vec<Entry> = slice;
        has_unwritten() -> bool = has_unwritten;
        has_applicable() -> bool = has_applicable;
    }

    aliases! { &mut Self, "quorate_raft::Log", (.0):
        merge(prev_log: LogId, entries: Vec<Entry>) -> Index = merge;
        commit_to(index: Index) = commit_to;
        take_unwritten(number: u64) -> Vec<Entry> = take_unwritten;
        written(number: u64) = persisted;
        take_applicable(limit: u64) -> Vec<Entry> = take_applicable;
        unload(index: Index) = evict;
        discard(index: Index) -> LogId = compact;
        begin_behind(snapshot: LogId, configuration: Configuration) = restore;
    }
}
