//! Where a run comes from, and the commands that repeat it.

use std::fmt;
use std::path::PathBuf;

use crate::base::shell::quote;
use crate::plan::generator::Generator;

/// The source of a plan.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A seed.
    Seed(u64, Generator),
    /// A plan file.
    File(PathBuf),
}

/// Prints the variables that select the plan in `make sim` and `make shrink`.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed(seed, Generator::Current) => write!(f, "SEED={seed}"),
            Self::Seed(seed, Generator::Format2) => write!(f, "SEED={seed} GENERATOR=0.3"),
            Self::Seed(seed, Generator::V0_4) => write!(f, "SEED={seed} GENERATOR=0.4"),
            Self::Seed(seed, Generator::V0_5) => write!(f, "SEED={seed} GENERATOR=0.5"),
            Self::File(file) => write!(f, "PLAN={}", quote(&file.to_string_lossy())),
        }
    }
}
