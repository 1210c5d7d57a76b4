//! Requests that nobody can fulfil, each with the one refusal that the semantics give it.
//!
//! ```text
//!   next to some calls of clients --nonsense--> any member --> refused, and with this text?
//! ```
//! Programs compare these texts, and a request that is refused must change nothing on any member. Whatever the
//! state of the cluster is, the answer is the same: so each request here is about what never exists, or is
//! malformed.
//!
//! Not here: the requests (`refusals/keys.rs` and others), refusals that depend on what there is
//! (`rights/users.rs`, `judge.rs`).

mod cluster;
mod conflicts;
mod keys;
mod txns;
mod users;

pub(super) use keys::NO_LEASE;

use quorate_core::api::{Failure, Refusal};
use quorate_core::router::{Request, Response};

use super::calls::CallOrigin;
use super::{Name, World};
use crate::counters::Counter;
use crate::verdict::{Invariant, Violation};

/// One in so many calls of clients is accompanied by such a request.
const EVERY: u64 = 24;

/// A request, and the text of its refusal.
type Nonsense = (Request, &'static str);

impl World {
    /// Sometimes sends such a request next to the call of this number.
    pub(super) fn ask_nonsense_sometimes(&mut self, member: usize, number: u32) {
        if self.fate("nonsense").of(u64::from(number)).below(EVERY) > 0 {
            return;
        }
        let (request, _) = self.nonsense(number);
        let call = self.call_of_operator(request);
        self.put_call(member, CallOrigin::Nonsense(number), call);
    }

    /// The request next to the call of this number.
    fn nonsense(&self, number: u32) -> Nonsense {
        let fate = self.fate("nonsense").of(u64::from(number)).named("what");
        let settings = &self.plan.settings;
        match fate.below(10) {
            0..4 => keys::draw(fate, settings),
            4..7 => txns::draw(fate),
            7 => cluster::draw(fate, settings),
            _ => users::draw(fate, settings),
        }
    }

    /// Such a request was answered.
    pub(super) fn judge_nonsense(
        &mut self,
        member: usize,
        number: u32,
        told: &Result<Response, Failure>,
    ) {
        let has_quota = self.plan.settings.quota > 0;
        let (request, refusal) = self.nonsense(number);
        match told {
            Err(Failure::Unavailable(_)) => {}
            Err(Failure::Refused(Refusal::NoSpace | Refusal::Corrupt)) if has_quota => {}
            Err(Failure::Refused(why)) if why.to_string() == refusal => {
                self.counters.count(Counter::NonsenseRefused);
            }
            told => {
                let what = format!(
                    "{} answers {told:?} to what must be refused ({refusal}): {request:?}",
                    Name(member)
                );
                self.fail(Violation { invariant: Invariant::Refusals, what });
            }
        }
    }
}
