//! The model of one member: the writes that it has requested, and which of them are durable.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::member::View;
use quorate_core::raft::{Custom, Entry, Envelope, Message};
use quorate_core::types::{HardState, Index, LogId, NodeId, Term};
use quorate_timeline::Subject;

use super::{Check, Turn};
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::log_model::{LogModel, LogWrite};

/// What the Raft checker knows of a member. It survives a crash, as the disk does.
#[derive(Debug)]
pub(crate) struct MemberModel {
    member: usize,
    /// The log after all requested writes.
    pub requested: LogModel,
    /// The log after all writes that are durable.
    pub durable: LogModel,
    /// The durable log before each loss of data. These logs were part of earlier quorums.
    lost: Vec<LogModel>,
    /// The last entry that it acknowledged, while its repaired log has not caught up to that entry.
    lost_ack: Option<LogId>,
    /// Requested writes that are not durable yet.
    pending: VecDeque<LogWrite>,
    /// Durable votes.
    votes: BTreeMap<Term, NodeId>,
    applied: Index,
    revision: i64,
}

impl MemberModel {
    pub(crate) fn new(member: usize, initial: LogModel) -> Self {
        Self {
            member,
            requested: initial.clone(),
            durable: initial,
            lost: Vec::new(),
            lost_ack: None,
            pending: VecDeque::new(),
            votes: BTreeMap::new(),
            applied: Index(0),
            revision: 0,
        }
    }

    pub(crate) fn durable_vote(&self, term: Term) -> Option<NodeId> {
        self.votes.get(&term).copied()
    }

    /// Returns the last entry that it acknowledged and then lost, until its log has caught up.
    pub(crate) fn lost_ack(&self) -> Option<LogId> {
        self.lost_ack
    }

    /// Checks and adopts the log that a restart recovered.
    pub(crate) fn on_start(&mut self, recovered: LogModel, promised: Option<LogId>) -> Check {
        self.check_start(&recovered, promised)?;
        self.pending.clear();
        self.note_vote(recovered.hard);
        (self.requested, self.durable) = (recovered.clone(), recovered);
        (self.applied, self.revision) = (Index(0), 0);
        self.clear_recovered_ack();
        Ok(())
    }

    /// Checks that a restart recovers everything durable, plus any prefix of the pending writes. It
    /// must also remember the last entry that it acknowledged and lost (`promised`), until its log
    /// has caught up.
    pub(crate) fn check_start(&self, recovered: &LogModel, promised: Option<LogId>) -> Check {
        if !self.any_possible_state(|state| state.matches_recovered(recovered)) {
            let what = format!(
                "{} restarts with {} and entries up to {}; expected what it had persisted: {} \
                 and entries up to {}",
                self.name(),
                recovered.hard,
                recovered.last(),
                self.durable.hard,
                self.durable.last()
            );
            return Err(Violation::new(Invariant::Durability, what)
                .about([subjects::index(self.durable.last()), Subject::Member(self.member)]));
        }
        self.check_lost_ack(recovered, promised)
    }

    /// Checks that a member remembers its lost acknowledgment until it has caught up, even if its
    /// WAL is corrupted again.
    fn check_lost_ack(&self, recovered: &LogModel, promised: Option<LogId>) -> Check {
        let knows = |lost_ack| {
            recovered.last_id().is_as_recent_as(lost_ack)
                || promised.is_some_and(|promised| promised.is_as_recent_as(lost_ack))
        };
        match self.lost_ack.filter(|lost_ack| !knows(*lost_ack)) {
            Some(lost_ack) => {
                let (name, last) = (self.name(), recovered.last_id());
                let what = format!(
                    "{name} restarts with entries up to {last} and {}; expected it to remember \
                     that it acknowledged entry {lost_ack}",
                    show_loss(promised)
                );
                Err(Violation::new(Invariant::Durability, what)
                    .about([subjects::entry(lost_ack), Subject::Member(self.member)]))
            }
            None => Ok(()),
        }
    }

    /// Checks and adopts the log that results from repairing a corrupted WAL.
    pub(crate) fn on_repaired(&mut self, recovered: LogModel, promised: Option<LogId>) -> Check {
        self.check_repaired(&recovered, promised)?;
        self.note_vote(recovered.hard); // It may not have been synced before.
        self.on_loss(recovered);
        self.lost_ack = promised;
        Ok(())
    }

    /// Checks a repaired log. Either it is a suffix of the durable log, or it records where that
    /// log ended and has a higher term, so that no leader relies on the lost entries. Entries lost
    /// to an earlier corruption are not expected.
    pub(crate) fn check_repaired(&self, recovered: &LogModel, promised: Option<LogId>) -> Check {
        let last = self.durable.last_id();
        let covers_loss = |promised: LogId| {
            promised.is_as_recent_as(last) && recovered.hard.term > self.durable.hard.term
        };
        let is_valid = promised.is_some_and(covers_loss)
            || self.any_possible_state(|state| state.ends_with(recovered));
        if is_valid {
            return self.check_lost_ack(recovered, promised);
        }
        let what = format!(
            "{} repairs its WAL to {}, entries up to {} and {}; it had persisted {} and entries \
             up to {last}",
            self.name(),
            recovered.hard,
            recovered.last(),
            show_loss(promised),
            self.durable.hard
        );
        Err(Violation::new(Invariant::Durability, what)
            .about([subjects::entry(last), Subject::Member(self.member)]))
    }

    /// Whether the predicate holds for the durable log plus some prefix of the pending writes.
    fn any_possible_state(&self, predicate: impl Fn(&LogModel) -> bool) -> bool {
        let mut state = self.durable.clone();
        let mut writes = self.pending.iter();
        while !predicate(&state) {
            let Some(write) = writes.next() else { return false };
            state.apply(write);
        }
        true
    }

    /// Records that the disk was lost or replaced. The model still remembers earlier votes.
    pub(crate) fn on_loss(&mut self, recovered: LogModel) {
        self.pending.clear();
        self.lost_ack = None;
        self.lost.push(self.durable.clone());
        (self.requested, self.durable) = (recovered.clone(), recovered);
        (self.applied, self.revision) = (Index(0), 0);
    }

    /// Whether this entry is durable, or was before a loss of data.
    pub(crate) fn ever_persisted(&self, index: Index, term: Term) -> bool {
        self.lost.iter().chain([&self.durable]).any(|log_model| log_model.covers(index, term))
    }

    /// Whether the leader of `term` may believe that this member has entries: it has some, or lost
    /// them in that term or later.
    pub(crate) fn holds_any(&self, term: Term) -> bool {
        let lost = self.lost.iter().filter(|log_model| log_model.hard.term >= term);
        lost.chain([&self.durable]).any(|log_model| log_model.last() > Index(0))
    }

    /// Returns the term of the entry that precedes a write's entries. If the write also resets the
    /// log to a snapshot, that is the snapshot's last entry.
    pub(crate) fn term_before(&self, change: &LogWrite) -> Option<Term> {
        let before = Index(change.first.0.checked_sub(1)?);
        let base = change.discard.filter(|discard| discard.index == before);
        base.map(|base| base.term).or_else(|| self.requested.term_at(before))
    }

    pub(crate) fn on_write(&mut self, change: LogWrite) -> usize {
        let replaced = self.requested.apply(&change);
        self.pending.push_back(change);
        replaced
    }

    pub(crate) fn on_receipt(&mut self, number: u64, is_synced: bool) -> Check {
        if !is_synced {
            let what =
                format!("{} treats WAL write w{number} as persisted before its fsync", self.name());
            return Violation::of(Invariant::Durability, what);
        }
        while let Some(change) = self.pending.pop_front_if(|change| change.number <= number) {
            self.durable.apply(&change);
            self.note_vote(change.hard);
        }
        self.clear_recovered_ack();
        Ok(())
    }

    /// Clears the lost acknowledgment once the durable log has caught up to it.
    fn clear_recovered_ack(&mut self) {
        let last = self.durable.last_id();
        self.lost_ack.take_if(|lost_ack| last.is_as_recent_as(*lost_ack));
    }

    fn note_vote(&mut self, hard: HardState) {
        if let Some(vote) = hard.vote {
            self.votes.insert(hard.term, vote);
        }
    }

    /// Checks that a vote, vote request or acknowledgment is durable before it is sent.
    pub(crate) fn on_send(&self, envelope: &Envelope) -> Check {
        let term = envelope.term;
        let is_valid = match &envelope.message {
            Message::RequestVoteResponse { vote_granted: true } => {
                self.cannot_vote_otherwise(term, envelope.to)
            }
            Message::RequestVote { .. } => self.cannot_vote_otherwise(term, envelope.from),
            Message::AppendAccepted { match_index } => self.holds(*match_index, term),
            Message::RequestVoteResponse { vote_granted: false }
            | Message::PreVote { .. }
            | Message::PreVoteResponse { .. }
            | Message::AppendEntries(_)
            | Message::AppendRejected { .. }
            | Message::Heartbeat { .. }
            | Message::HeartbeatResponse { .. }
            | Message::Custom(Custom::Forward { .. })
            | Message::Custom(Custom::Returned { .. })
            | Message::ReadIndex { .. }
            | Message::ReadIndexResponse { .. }
            | Message::Custom(Custom::LeaseRequests { .. })
            | Message::Custom(Custom::LeaseResponses { .. })
            | Message::InstallSnapshot { .. }
            | Message::SnapshotAck { .. }
            | Message::SnapshotRejected { .. }
            | Message::RecoveryRequest { .. }
            | Message::RecoveryChunk { .. }
            | Message::RecoveryAck { .. }
            | Message::TimeoutNow => true,
        };
        if is_valid {
            return Ok(());
        }
        let (hard, last) = (self.durable.hard, self.durable.last());
        let what = format!(
            "{}, but has persisted only {hard} and entries up to {last}",
            wording::sends(envelope)
        );
        Violation::of(Invariant::Durability, what)
    }

    /// Whether it cannot vote for another candidate in `term`, even after a restart: its vote is
    /// durable, or a later term is.
    pub(crate) fn cannot_vote_otherwise(&self, term: Term, candidate: NodeId) -> bool {
        match self.durable_vote(term) {
            Some(vote) => vote == candidate,
            None => self.durable.hard.term > term,
        }
    }

    /// Whether an acknowledgement is true: the entries up to `matched` are durable. If the log has
    /// been written in a later term since, those entries may be replaced, and it is only checked
    /// that the term of the acknowledgement is durable.
    fn holds(&self, matched: Index, term: Term) -> bool {
        if self.requested.hard.term > term {
            return self.durable.hard.term >= term;
        }
        let (durable, requested) = (&self.durable, &self.requested);
        let held = if matched < requested.base.index {
            matched <= durable.last() // It is to be discarded, but was durable, and still is.
        } else {
            matched <= durable.base.index || durable.term_at(matched) == requested.term_at(matched)
        };
        durable.hard.term >= term && held
    }

    pub(crate) fn on_turn(&mut self, turn: &Turn) -> Check {
        let Turn { before, after } = turn;
        let revoted =
            after.term == before.term && before.vote.is_some() && after.vote != before.vote;
        if after.term < before.term || after.commit < before.commit || revoted {
            let what = format!(
                "{} goes from {} to {}; term and commit index must not decrease, and a vote must \
                 not change within a term",
                self.name(),
                show(before),
                show(after)
            );
            return Violation::of(Invariant::NoRegress, what);
        }
        let believed = self.requested.term_at(after.durable).unwrap_or_default();
        // If these entries are to be discarded, only the length of the durable log can be checked.
        let discarded = after.durable < self.requested.base.index;
        let held = if discarded {
            after.durable <= self.durable.last()
        } else {
            self.durable.covers(after.durable, believed)
        };
        if !held {
            let (name, durable) = (self.name(), self.durable.last());
            let what = format!(
                "{name} treats entry {} as persisted, but its WAL lacks that entry, and ends at \
                 {durable}",
                after.durable
            );
            return Err(Violation::new(Invariant::Durability, what)
                .about([subjects::index(after.durable), Subject::Member(self.member)]));
        }
        if after.applied > after.commit {
            let what = format!(
                "{} has applied index {}; expected at most its commit index {}",
                self.name(),
                after.applied,
                after.commit
            );
            return Violation::of(Invariant::AppliedIsCommitted, what);
        }
        Ok(())
    }

    pub(crate) fn on_apply(&mut self, entry: &Entry) -> Check {
        if self.applied != Index(0) && entry.index != self.applied.next() {
            let what = format!(
                "{} applies entry {}; expected entry {} next",
                self.name(),
                entry.index,
                self.applied.next()
            );
            return Violation::of(Invariant::AppliedIsCommitted, what);
        }
        self.applied = entry.index;
        Ok(())
    }

    pub(crate) fn on_install(&mut self, index: Index) -> Check {
        if index <= self.applied {
            let what = format!(
                "{} installs a snapshot at index {index}; expected one after its applied index {}",
                self.name(),
                self.applied
            );
            return Violation::of(Invariant::AppliedIsCommitted, what);
        }
        self.applied = index;
        Ok(())
    }

    pub(crate) fn on_revision(&mut self, revision: i64) -> Check {
        if revision < self.revision {
            let what = format!(
                "the revision of {} decreases from {} to {revision}",
                self.name(),
                self.revision
            );
            return Violation::of(Invariant::RevisionMonotonicity, what);
        }
        self.revision = revision;
        Ok(())
    }

    fn name(&self) -> String {
        format!("n{}", self.member + 1)
    }
}

fn show_loss(last: Option<LogId>) -> String {
    last.map_or_else(
        || "no record of lost entries".to_owned(),
        |last| format!("a record of lost entries up to {last}"),
    )
}

fn show(view: &View) -> String {
    let View { term, commit, applied, .. } = view;
    let vote = view.vote.map_or_else(|| "-".to_owned(), |vote| format!("n{vote}"));
    format!("term={term} vote={vote} commit={commit} applied={applied}")
}
