//! A member that has lost acknowledged entries never helps to elect a candidate that lacks them,
//! including itself.
//!
//! ```text
//!   log  1 2 3 4 . . .    it had acknowledged 7@3:  it requests no votes, and grants its own
//!                                                   only for a log as recent as 7@3
//! ```
//! A wrong vote loses an entry only if it decides the election while the other copies are
//! unreachable, which takes thousands of runs. So each vote is checked when it is sent.

use std::collections::BTreeMap;

use quorate_core::raft::{Envelope, Message};
use quorate_core::types::{LogId, NodeId, Term};

use super::Check;
use crate::base::subjects;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;

/// The most recent last entry in each candidate's vote requests, per term.
#[derive(Debug, Default)]
pub(crate) struct Candidacies(BTreeMap<(NodeId, Term), LogId>);

impl Candidacies {
    /// Checks an outgoing message. `lost_ack` is the last entry that its sender acknowledged and
    /// lost, if any.
    pub(crate) fn on_send(&mut self, envelope: &Envelope, lost_ack: Option<LogId>) -> Check {
        let Envelope { from, to, term, .. } = *envelope;
        if let Message::RequestVote { last_log: last } = envelope.message {
            let known = self.0.entry((from, term)).or_insert(last);
            if last.is_as_recent_as(*known) {
                *known = last;
            }
        }
        let Some(lost_ack) = lost_ack else { return Ok(()) };
        let campaigns =
            matches!(envelope.message, Message::PreVote { .. } | Message::RequestVote { .. });
        let lacks = |last: &LogId| !last.is_as_recent_as(lost_ack);
        let votes_for_stale =
            matches!(envelope.message, Message::RequestVoteResponse { vote_granted: true })
                && self.0.get(&(to, term)).is_some_and(lacks);
        if !campaigns && !votes_for_stale {
            return Ok(());
        }
        let what = format!(
            "{}, but the candidate lacks entry {lost_ack}, which n{from} acknowledged and then lost",
            wording::sends(envelope)
        );
        Err(Violation::new(Invariant::LeaderCompleteness, what).about([subjects::entry(lost_ack)]))
    }
}
