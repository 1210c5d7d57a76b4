//! Read indexes: whoever may read has applied all that anybody knew to be committed when the question came.
//!
//! ```text
//!   n2 --ask 1--> leader --index 7, round 1--> n2        n2 is started again
//!                                      '- - - late - - -> n2 asks 1 anew: 7 is no answer to that
//! ```
//! Clients notice an old index only if they have seen more, so each permission to read is judged when it is given. In
//! plans with late answers, the answers to a process reach the next one a second time, right when it has asked the same.
//! On a real network this happens to what waits for a connection while the member is started again.
//!
//! Not here: what clients saw (`judge.rs`), which explains better what is wrong and is asked first.

use std::collections::BTreeMap;
use std::fmt::Display;

use quorate_core::raft::{Envelope, Message};
use quorate_core::types::RequestId;

use super::liveness::Phase;
use super::{Name, World};
use crate::clock::Micros;
use crate::counters::Counter;
use crate::fast_map::FastMap;
use crate::ids::index_of;
use crate::verdict::{Invariant, Violation};

/// What is known of read indexes in a run.
#[derive(Debug, Default)]
pub struct ReadIndexes {
    /// When each question came, and how many entries were committed then.
    asked: FastMap<RequestId, (Micros, u64)>,
    /// The answers of the leader, by member and question, each with the run of the process that has answered
    /// and its size.
    answers: BTreeMap<(usize, Topic), (u64, Envelope, usize)>,
    /// The first permission that was wrong.
    wrong: Option<Violation>,
}

/// What a question is about, whichever run of a process has asked it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Topic {
    /// A read index, with the number of the round.
    Read(u64),
    /// Leases, with the number of the first question.
    Lease(u64),
}

impl ReadIndexes {
    /// Whether all permissions to read were right.
    pub fn verdict(&mut self) -> Result<(), Violation> {
        self.wrong.take().map_or(Ok(()), Err)
    }
}

impl World {
    /// A member asks whether its store is recent enough.
    pub(super) fn note_read(&mut self, id: RequestId) {
        let committed = self.oracle.committed();
        self.read_indexes.asked.insert(id, (self.now, committed));
    }

    /// A member is told that its store is recent enough.
    pub(super) fn judge_readable(&mut self, member: usize, id: RequestId) {
        if let Some(asked) = self.read_indexes.asked.remove(&id) {
            self.judge_permission(member, &id, asked);
        }
    }

    /// A member that seems to decide alone has begun a linearizable read without asking consensus.
    pub(super) fn judge_read_at_once(&mut self, member: usize) {
        self.judge_permission(
            member,
            &"a call that has just come",
            (self.now, self.oracle.committed()),
        );
    }

    fn judge_permission(
        &mut self,
        member: usize,
        id: &dyn Display,
        (at, committed): (Micros, u64),
    ) {
        let Some(store) = self.hosts[member].store() else { return };
        let applied = store.applied().index.0;
        let name = Name(member);
        let what = if applied < committed {
            format!(
                "{name} reads for {id} as of entry {applied}; {committed} was committed before the question"
            )
        } else if !self.is_confirmed(at) {
            format!("{name} reads for {id}, and no quorum has heard a leader since {at} us")
        } else {
            return;
        };
        let violation = Violation { invariant: Invariant::AnswersHold, what };
        self.read_indexes.wrong.get_or_insert(violation);
    }

    /// In plans with late answers: keeps an answer, and sends those again that the asker's former process got
    /// to the same question.
    pub(super) fn repeat_late_answers(&mut self, member: usize, envelope: &Envelope, size: usize) {
        if self.plan.settings.late_answers == 0 || self.phase != Phase::Safety {
            return;
        }
        if let Some((_, topic)) = answer(&envelope.message) {
            let boot = self.hosts[member].boots;
            let to = index_of(envelope.to);
            self.read_indexes.answers.insert((to, topic), (boot, envelope.clone(), size));
        }
        let Some((asker, topic)) = question(&envelope.message) else { return };
        let Some((boot, late, size)) = self.read_indexes.answers.remove(&(member, topic)) else {
            return;
        };
        let sender = index_of(late.from);
        let is_old = answer(&late.message).is_some_and(|(meant_for, _)| meant_for != asker);
        if is_old && self.is_alive(sender, boot) {
            self.counters.count(Counter::LateAnswers);
            self.send(sender, late, size);
        }
    }
}

/// The run that an answer is meant for, and what it is about.
fn answer(message: &Message) -> Option<(u64, Topic)> {
    match message {
        Message::ReadIndex { boot, round, .. } => Some((*boot, Topic::Read(*round))),
        Message::TellLeases { boot, answers, .. } => {
            Some((*boot, Topic::Lease(answers.first()?.n)))
        }
        _ => None,
    }
}

/// The run that asks a question, and what it is about.
fn question(message: &Message) -> Option<(u64, Topic)> {
    match message {
        Message::AskReadIndex { boot, round } => Some((*boot, Topic::Read(*round))),
        Message::AskLeases { boot, questions } => Some((*boot, Topic::Lease(questions.first()?.n))),
        _ => None,
    }
}
