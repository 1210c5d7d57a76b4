//! Questions about leases that a leader has forgotten, or answers as of too early a time.
//!
//! ```text
//!   n2 asks the leader | which falls | n2 leads ............................ | no answer: "timed out"
//!                                      and could have answered its own clients all the time
//! ```
//! To a client that looks like a member that is cut off. But a leader hears a quorum, and needs no disk for such an
//! answer. What was committed when the question came must be applied by then: it may have ended the lease.
//!
//! Not here: calls that are answered late (`promptness.rs`).

use std::collections::BTreeMap;

use quorate_core::api::etcdserverpb::LeaseTimeToLiveRequest;
use quorate_core::request::Answer;
use quorate_core::router::Request;
use quorate_core::types::{NodeId, RequestId};

use super::refusals::NO_LEASE;
use super::{Name, World, id};
use crate::clock::{Micros, SECOND};
use crate::ids::index_of;
use crate::verdict::{Invariant, Violation};

/// Whoever has led for so long must have answered what is as old.
const LONG: Micros = 2 * SECOND;

/// What is known of such questions.
#[derive(Debug, Default)]
pub struct LeaseQuestions {
    /// When each one came that has no answer yet, and how many entries were committed then.
    open: BTreeMap<RequestId, (Micros, u64)>,
    /// Since when each member leads.
    leads: BTreeMap<usize, Micros>,
}

impl LeaseQuestions {
    /// A member is asked something for a client, while so many entries are committed.
    pub fn asked(&mut self, id: RequestId, now: Micros, committed: u64) {
        self.open.insert(id, (now, committed));
    }

    /// The first question that this run of a member has not answered.
    fn oldest(&self, member: NodeId, boot: u64) -> Option<(&RequestId, &(Micros, u64))> {
        let call = |n| RequestId { member, boot, n };
        self.open.range(call(0)..=call(u64::MAX)).next()
    }
}

impl World {
    /// Consensus has given these answers.
    pub(super) fn judge_lease_answers(&mut self, member: usize, answers: &[(RequestId, Answer)]) {
        let LeaseQuestions { open, leads } = &mut self.lease_questions;
        if open.is_empty() {
            return;
        }
        let applied = self.hosts[member].view().map_or(0, |view| view.applied.0);
        let mut wrong = None;
        for (id, answer) in answers {
            let Some((asked, committed)) = open.remove(id) else { continue };
            let led = leads.get(&member).is_some_and(|since| *since < asked);
            if led && applied < committed && matches!(answer, Answer::Lease(_)) {
                wrong.get_or_insert((*id, committed));
            }
        }
        if let Some((id, committed)) = wrong {
            let what = format!(
                "{} answers {id} as of entry {applied}, and {committed} was committed before",
                Name(member)
            );
            self.fail(Violation { invariant: Invariant::AnswersHold, what });
        }
    }

    /// Somebody asks for a lease at a member that the leader asks to lead: so the question comes to a leader
    /// that follows already.
    pub(super) fn ask_next_leader(&mut self, to: NodeId) {
        let member = index_of(to);
        if self.lease_questions.oldest(to, self.hosts[member].boots).is_some() {
            return;
        }
        let request = Request::TimeToLive(LeaseTimeToLiveRequest { id: NO_LEASE, keys: false });
        self.ask_as_operator(member, request);
    }

    /// A member leads from now on, or does so no longer.
    pub(super) fn note_leading(&mut self, member: usize, leads: bool) {
        if leads {
            self.lease_questions.leads.insert(member, self.now);
        } else {
            self.lease_questions.leads.remove(&member);
        }
    }

    /// Time has passed for a member. If it leads, no question may be as old as that.
    pub(super) fn check_lease_questions(&mut self, member: usize) -> Result<(), Violation> {
        let questions = &self.lease_questions;
        let is_long = |since: &Micros| self.now - since > LONG;
        let host = &self.hosts[member];
        if questions.open.is_empty() || !questions.leads.get(&member).is_some_and(is_long) {
            return Ok(());
        }
        // What is asked may still have to be applied.
        let is_behind = host.view().is_none_or(|view| view.applied < view.commit);
        let oldest = questions.oldest(id(member), host.boots);
        match oldest.filter(|(_, (since, _))| is_long(since) && !is_behind) {
            None => Ok(()),
            Some((id, (since, _))) => {
                let what =
                    format!("{} leads, and has not answered {id} since {since} us", Name(member));
                Violation::of(Invariant::Promptness, what)
            }
        }
    }
}
