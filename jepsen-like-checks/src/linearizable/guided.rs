//! The revision-guided judge: linear where a search is exponential.
//!
//! In general, deciding linearizability means searching for an order. A store with revisions tells
//! the order itself: every answer says which revision it made or saw. What is left is to believe
//! nothing else:
//!
//! ```text
//! 1. each revision is made by one write            index.rs   sort
//! 2. revision order agrees with real-time order    order.rs   sweep over the times
//! 3. every revision seen has a write               gaps.rs    unanswered writes fill the gaps
//! 4. replayed in this order, every answer is right search.rs  one state goes through all revisions
//! ```
//!
//! If all four hold, "writes by revision, each read behind the write whose state it shows" is an
//! order that explains all answers; if one fails, no order can, since any order must give each
//! write its revision. Only 3 leaves a choice, among writes whose outcome nobody knows, and only
//! where no answer ever shows what was written.
//!
//! A history must begin with an empty store and hold every write to it.
//!
//! The files, in reading order:
//!
//! ```text
//! index  role  partial_index  keys  txn_keys        the history sorted by revision
//! order  refusals                                   rules that need no state
//! gaps  effects                                     revisions without an answered write
//! search  store_state  lease_states  answers        the replay, and what it compares
//!   state_dependent  diagnose
//! candidate_writes  fitting  lease_timelines        what may have filled a gap
//! lookahead  key_facts  fact_collector              what later answers say about that
//!   uncertain_keys
//! watched                                           which candidate the watch events suggest
//! conflict  backjumping                             where to step back to
//! passes  fast_map                                  speed
//! ```
//!
//! Not here: the judge that tries orders (`wgl.rs`).

use super::{Budget, Counters, Rejection, Undecided, Verdict};
use crate::history::History;

mod answers;
mod backjumping;
mod candidate_writes;
mod conflict;
mod diagnose;
mod effects;
mod fact_collector;
mod fast_map;
mod fitting;
mod gaps;
mod index;
mod key_facts;
mod keys;
mod lease_states;
mod lease_timelines;
mod lookahead;
mod order;
mod partial_index;
mod passes;
mod refusals;
mod role;
mod search;
mod state_dependent;
mod store_state;
mod txn_keys;
mod uncertain_keys;
mod watched;

use gaps::Gaps;
use index::HistoryIndex;
use search::{End, Search};
use watched::Watched;

pub use passes::Passes;

/// Judges a history by its revisions.
#[must_use]
pub fn judge(history: &History, budget: Budget) -> Verdict {
    judge_with(history, budget, Passes::suiting(history.operations().len()))
}

/// Judges a history by its revisions. The verdict is the same however the passes are made.
#[must_use]
pub fn judge_with(history: &History, budget: Budget, passes: Passes) -> Verdict {
    match decide(history, budget, passes) {
        Ok(verdict) => verdict,
        Err(rejection) => Verdict::Illegal(rejection),
    }
}

fn decide(history: &History, budget: Budget, passes: Passes) -> Result<Verdict, Box<Rejection>> {
    let index = HistoryIndex::new(history, passes)?;
    let order = order::check(&index)?;
    let refusals = || {
        refusals::check(&index, &order)?;
        Ok(Counters::of(history))
    };
    let replay = || {
        let gaps = Gaps::new(&index, &order)?;
        let watched = Watched::new(history.watches(), &index, &gaps);
        Ok(Search::new(&index, &gaps, &order, watched).run(budget.steps))
    };
    let (counters, end) = passes.both(refusals, replay)?;
    match end {
        End::Agreed { took_effect, steps } => {
            let counters = Counters { took_effect, steps, ..counters };
            Ok(Verdict::Linearizable(counters))
        }
        End::Disagreed { closest, tried: false } => Err(closest),
        End::Disagreed { closest, tried: true } => {
            let unseen = index.unanswered_writes.len() + index.known_leases.granted.len();
            Err(Box::new(Rejection::NoPlacement(unseen, closest)))
        }
        End::Spent => Ok(Verdict::Unknown(Undecided::Steps(budget.steps))),
    }
}
