//! What a run has reached: the kinds of lines in its trace, and the counters that moved.
//!
//! ```text
//!   2.041337 n2 send 2 -> 1 @4 append-accepted matched=17      send -> append-accepted
//!   4.165000 begin fault 15 when anyone leads nth 1 ..         begin fault when anyone leads nth ..
//! ```
//! Without its numbers a line says what happened, and not to whom. A cluster has some hundreds of such
//! kinds. Whatever the simulator traces counts, so new faults and messages need no change here.
//!
//! Not here: what clients ask, which the plan says already.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::base::fate::fold;
use crate::plan::types::Plan;
use crate::run::Outcome;
use crate::run::{Engine, simulate};
use crate::search::watch_plan;

/// Something that a run can reach, as a hash.
pub type Feature = u64;

/// So many words of a line count.
const WORDS: usize = 5;

/// Runs a plan, and returns with its outcome what it has reached.
#[must_use]
pub fn reach(plan: Plan, planted: Option<Bug>) -> (Outcome, BTreeSet<Feature>) {
    let reached = Arc::new(Mutex::new(BTreeSet::new()));
    let lines = Arc::clone(&reached);
    let reader = move |line: &str| {
        if let Some(feature) = feature(line) {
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

/// What kind of line this is; none for those of clients.
fn feature(line: &str) -> Option<Feature> {
    let (_, what) = line.trim_start().split_once(' ')?;
    if what.starts_with('c') {
        return None;
    }
    let mut hash = 0;
    let words = what.split(' ').filter(|word| !word.bytes().any(|byte| byte.is_ascii_digit()));
    for word in words.take(WORDS) {
        hash = fold(word.as_bytes()) ^ u64::rotate_left(hash, 5);
    }
    Some(hash)
}
