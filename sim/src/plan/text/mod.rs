//! The text format of a plan. `docs/plans.md` is its reference.
//!
//! The text names only the settings that differ from the server's, and a line that cannot mean what
//! it says is an error.

mod expect;
mod fault;
mod links;
mod op;
pub(crate) mod parser;
#[cfg(test)]
mod tests;
mod users;
pub(crate) mod words;
mod workload;

use std::fmt;
use std::str::FromStr;

pub use self::parser::Parsed;
use self::words::{Read, Words, number};
use super::{Plan, Settings};

/// The first line of a plan.
pub(crate) const HEADER: &str = "quorate plan 4";

/// Why a text is not a plan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlanError(pub(super) String);

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for PlanError {}

/// Prints the plan, without validating it.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{HEADER}")?;
        for setting in self.settings.differences(&Settings::DEFAULT) {
            writeln!(f, "{}", setting.line(&self.settings))?;
        }
        self.latencies.iter().try_for_each(|links| writeln!(f, "{links}"))?;
        self.faults.iter().try_for_each(|fault| writeln!(f, "{fault}"))?;
        self.ops.iter().try_for_each(|op| writeln!(f, "{op}"))?;
        self.expect.fmt(f)
    }
}

/// Reads a plan, and discards the warnings.
impl FromStr for Plan {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        Parsed::new(text).map(|parsed| parsed.plan)
    }
}
