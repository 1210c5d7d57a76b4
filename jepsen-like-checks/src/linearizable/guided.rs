//! The revision-guided linearizability checker, which avoids an exponential search.
//!
//! Every response reports the revision that it created or observed, which fixes the order. It
//! remains to verify that:
//!
//! 1. Each revision is created by at most one write (`index.rs`).
//! 2. Revision order agrees with real-time order (`order.rs`).
//! 3. Every observed revision has a write, with indeterminate writes filling the gaps (`gaps.rs`).
//! 4. Replaying the writes in this order produces every response (`search.rs`).
//!
//! If all four hold, ordering writes by revision, with each read after the write that it observed,
//! is a linearization. If one fails, there is none, because any linearization must give each write
//! its revision. Only step 3 involves a choice, and only if no response shows what was written.
//!
//! The history must start with an empty store and contain every write.
//!
//! The modules, in reading order:
//!
//! - `index.rs`, `role.rs`, `partial_index.rs`, `keys.rs`, `txn_keys.rs`: sort the history by
//!   revision.
//! - `order.rs`, `errors.rs`: check the rules that need no state.
//! - `gaps.rs`, `effects.rs`: find revisions without an acknowledged write.
//! - `search.rs`, `store_state.rs`, `lease_states.rs`, `responses.rs`, `state_dependent.rs`,
//!   `diagnose.rs`: replay the writes and compare the responses.
//! - `candidate_writes.rs`, `fitting.rs`, `lease_timelines.rs`: find the writes that can fill a
//!   gap.
//! - `lookahead.rs`, `key_facts.rs`, `fact_collector.rs`, `uncertain_keys.rs`: prune them using
//!   later responses.
//! - `watched.rs`: choose the candidate that watch events suggest.
//! - `conflict.rs`, `backjumping.rs`: decide how far to backtrack.
//! - `passes.rs`, `fast_map.rs`: parallelism and fast hashing.

use super::{Budget, Counters, Fault, Undecided, Verdict};
use crate::history::History;

mod backjumping;
mod candidate_writes;
mod conflict;
mod diagnose;
mod effects;
mod errors;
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
mod responses;
mod role;
mod search;
mod state_dependent;
mod store_state;
mod txn_keys;
mod uncertain_keys;
mod watched;

use gaps::Gaps;
use index::HistoryIndex;
use search::{Search, SearchResult};
use watched::Watched;

pub use passes::Passes;

/// Checks that a history is linearizable, using its revisions to order the writes. The verdict does
/// not depend on `passes`.
#[must_use]
pub fn check(history: &History, budget: Budget, passes: Passes) -> Verdict {
    match decide(history, budget, passes) {
        Ok(verdict) => verdict,
        Err(fault) => Verdict::Illegal(fault),
    }
}

fn decide(history: &History, budget: Budget, passes: Passes) -> Result<Verdict, Box<Fault>> {
    let index = HistoryIndex::new(history, passes)?;
    let order = order::check(&index)?;
    let check_errors = || {
        errors::check(&index, &order)?;
        Ok(Counters::of(history))
    };
    let replay = || {
        let gaps = Gaps::new(&index, &order)?;
        let watched = Watched::new(history.watches(), &index, &gaps);
        Ok(Search::new(&index, &gaps, &order, watched).run(budget.steps))
    };
    let (counters, end) = passes.try_join(check_errors, replay)?;
    match end {
        SearchResult::Agreed { took_effect, steps } => {
            let counters = Counters { took_effect, steps, ..counters };
            Ok(Verdict::Linearizable(counters))
        }
        SearchResult::Disagreed { closest, tried: false } => Err(closest),
        SearchResult::Disagreed { closest, tried: true } => {
            let unseen = index.indeterminate_writes.len() + index.known_leases.granted.len();
            Err(Box::new(Fault::NoPlacement(unseen, closest)))
        }
        SearchResult::BudgetExhausted => Ok(Verdict::Unknown(Undecided::Steps(budget.steps))),
    }
}
