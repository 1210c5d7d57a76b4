//! Where a run comes from, and the commands that repeat it.

use std::fmt;
use std::path::PathBuf;

use crate::base::shell::quote;

/// The source of a plan.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A seed.
    Seed(u64),
    /// A plan file.
    File(PathBuf),
}

/// Prints the variables that select the plan in `make sim` and `make shrink`.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed(seed) => write!(f, "SEED={seed}"),
            Self::File(file) => write!(f, "PLAN={}", quote(&file.to_string_lossy())),
        }
    }
}
