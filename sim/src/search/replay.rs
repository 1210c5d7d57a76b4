//! Replays stored plans. Each has failed once; now it must hold, and still test what it was stored
//! for.
//!
//! ```text
//!   traces/regressions/*.plan --correct core--> fails? does not reach its counters (stale)?
//!                             --planted bug---> does not break the invariant that it names?
//! ```
//! The code changes, and one day a plan may no longer reach the rare situation that it was stored
//! for. Such a plan is stale and fails the test, so that a new one is found, or it is removed.
//!
//! Not here: the lines of a plan that say what it must reach (`plan/types/expect.rs`).

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::base::bug::Bug;
use crate::base::counters::{Counter, Counters};
use crate::base::violation::Violation;
use crate::plan::types::{Broken, Expect, Plan};
use crate::run::Outcome;
use crate::run::{Engine, simulate};

/// What is wrong with a stored plan.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Bad {
    /// An invariant does not hold, without any planted bug.
    Fails(Violation),
    /// Counters that it does not reach: which, what was expected, and what it was.
    Stale(Vec<(Counter, u64, u64)>),
    /// With the bug that it names, the invariant holds; and what it breaks instead, if anything.
    Blind(Broken, Option<Violation>),
}

impl fmt::Display for Bad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fails(violation) => write!(f, "fails: {violation}"),
            Self::Stale(missed) => {
                f.write_str("is stale:")?;
                missed.iter().try_for_each(|(what, least, count)| {
                    write!(f, " {} is {count}, expected at least {least};", what.name())
                })
            }
            Self::Blind(Broken { bug, invariant }, found) => {
                write!(f, "with {bug}, expected a violation of {invariant}, ")?;
                match found {
                    None => f.write_str("but the run passes"),
                    Some(violation) => write!(f, "but found {violation}"),
                }
            }
        }
    }
}

/// Runs a stored plan without any planted bug.
///
/// # Errors
/// It does not hold, or it is stale.
pub fn replay(plan: &Plan) -> Result<(), Bad> {
    let outcome = simulate(plan.clone(), Engine::Raw, None, None);
    outcome.verdict.map_err(Bad::Fails)?;
    let missed: Vec<_> = plan.expect.missed(&outcome.counters).collect();
    if missed.is_empty() { Ok(()) } else { Err(Bad::Stale(missed)) }
}

/// Runs a stored plan with the bug that it names, if it names one.
///
/// # Errors
/// The invariant does not break.
pub fn replay_planted(plan: &Plan) -> Result<Option<Bug>, Bad> {
    let Some(broken) = plan.expect.broken else { return Ok(None) };
    let found = simulate(plan.clone(), Engine::Raw, Some(broken.bug), None).verdict.err();
    if found.as_ref().is_some_and(|found| found.invariant == broken.invariant) {
        return Ok(Some(broken.bug));
    }
    Err(Bad::Blind(broken, found))
}

/// What a failing plan must reach when it is stored: every counter that is above 0 only because of
/// its faults. `outcome` is that of its run.
#[must_use]
pub fn expectation(plan: &Plan, planted: Option<Bug>, outcome: &Outcome) -> Expect {
    let broken = |bug| outcome.verdict.as_ref().err().map(|found| (bug, found.invariant));
    let broken = planted.and_then(broken).map(|(bug, invariant)| Broken { bug, invariant });
    let mut faultless = plan.clone();
    faultless.faults.clear();
    let without = match plan.faults.len() {
        0 => Counters::default(),
        _ => simulate(faultless, Engine::Raw, None, None).counters,
    };
    let with = match planted {
        None => outcome.counters.clone(),
        Some(_) => simulate(plan.clone(), Engine::Raw, None, None).counters,
    };
    let due = |what: &Counter| with.get(*what) > 0 && without.get(*what) == 0;
    let at_least = Counter::ALL.iter().copied().filter(due).map(|what| (what, 1)).collect();
    Expect { at_least, broken }
}

/// The plans that are stored in a directory, by name. A directory that does not exist holds none.
///
/// # Errors
/// It cannot be read.
pub fn stored(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "plan"));
    paths.sort();
    Ok(paths)
}
