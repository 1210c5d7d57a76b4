//! The coverage of a run: the kinds of lines in its trace, and its nonzero counters.
//!
//! ```text
//!   2.041337 n2 send 2 -> 1 @4 AppendAccepted matched=17      send -> AppendAccepted
//!   4.165000 begin fault 15 when anyone leads nth 1 ..         begin fault when anyone leads nth ..
//! ```
//! Without its numbers, a line describes what happened but not to which member. There are a few
//! hundred such kinds. Everything that is traced is covered, so new faults and messages need no
//! change here. Client lines are ignored, because the plan already determines the requests.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use quorate_timeline::{Event, Lane};

use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::base::keyed_rng::fold;
use crate::plan::Plan;
use crate::run::Outcome;
use crate::run::{Engine, simulate};
use crate::search::watch_plan;

/// The hash of one unit of coverage.
pub type Feature = u64;

/// The number of words of a line that are hashed.
const WORDS: usize = 5;

/// Runs a plan, and returns its outcome and its coverage.
#[must_use]
pub fn reach(plan: Plan, planted: Option<Bug>) -> (Outcome, BTreeSet<Feature>) {
    let reached = Arc::new(Mutex::new(BTreeSet::new()));
    let lines = Arc::clone(&reached);
    let reader = move |event: Event| {
        if let Some(feature) = feature(&event) {
            lines.lock().unwrap_or_else(PoisonError::into_inner).insert(feature);
        }
    };
    let _guard = watch_plan(&plan, planted);
    let outcome = simulate(plan, Engine::Raw, planted, Some(Box::new(reader)));
    let mut reached = std::mem::take(&mut *reached.lock().unwrap_or_else(PoisonError::into_inner));
    let moved = Counter::ALL.iter().filter(|counter| outcome.counters.get(**counter) > 0);
    reached.extend(moved.map(|counter| fold(counter.name().as_bytes())));
    (outcome, reached)
}

/// Returns the feature of an event, or `None` for a client's.
fn feature(event: &Event) -> Option<Feature> {
    if matches!(event.lane, Lane::Client(_)) {
        return None;
    }
    let mut hash = 0;
    let words =
        event.text.split(' ').filter(|word| !word.bytes().any(|byte| byte.is_ascii_digit()));
    for word in words.take(WORDS) {
        hash = fold(word.as_bytes()) ^ u64::rotate_left(hash, 5);
    }
    Some(hash)
}
