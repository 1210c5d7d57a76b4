//! Replays stored plans. Each once failed. It must now pass, and still test what it was stored for.
//!
//! ```text
//!   traces/regressions/*.plan --correct core--> fails? does not reach its counters (stale)?
//!                             --planted bug---> does not break the invariant that it names?
//! ```
//! As the code changes, a plan may stop reaching its rare situation. Such a plan is stale and fails
//! the test, so that it gets replaced or removed.

use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::base::bug::Bug;
use crate::base::counters::Counter;
use crate::base::violation::Violation;
use crate::plan::{Broken, Plan};
use crate::run::simulate;

/// Why the replay of a stored plan failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ReplayError {
    /// It violates an invariant without any planted bug.
    Fails(Violation),
    /// It misses these counters, as (counter, minimum, actual).
    MissesCounters(Vec<(Counter, u64, u64)>),
    /// Its planted bug does not violate the expected invariant. Holds the actual violation, if any.
    MissesBug(Broken, Option<Violation>),
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fails(violation) => write!(f, "fails: {violation}"),
            Self::MissesCounters(missed) => {
                f.write_str("is stale:")?;
                missed.iter().try_for_each(|(what, min, count)| {
                    write!(f, " {} is {count}, expected at least {min};", what.name())
                })
            }
            Self::MissesBug(Broken { bug, invariant }, found) => {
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
/// The plan fails, or is stale.
pub fn replay(plan: &Plan) -> Result<(), ReplayError> {
    let outcome = simulate(plan.clone(), plan.engine(), None, None);
    outcome.verdict.map_err(ReplayError::Fails)?;
    let missed: Vec<_> = plan.expect.missed(&outcome.counters).collect();
    if missed.is_empty() { Ok(()) } else { Err(ReplayError::MissesCounters(missed)) }
}

/// Runs a stored plan with the bug that it names, if it names one.
///
/// # Errors
/// The expected invariant is not violated.
pub fn replay_planted(plan: &Plan) -> Result<Option<Bug>, ReplayError> {
    let Some(broken) = plan.expect.broken else { return Ok(None) };
    let found = simulate(plan.clone(), plan.engine(), Some(broken.bug), None).verdict.err();
    if found.as_ref().is_some_and(|found| found.invariant == broken.invariant) {
        return Ok(Some(broken.bug));
    }
    Err(ReplayError::MissesBug(broken, found))
}

/// Returns the sorted paths of the plans in a directory, or none if the directory does not exist.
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
