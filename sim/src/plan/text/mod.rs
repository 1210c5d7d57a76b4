//! The text formats of a plan. `docs/plans.md` is their reference.
//!
//! Format 3 can express every valid plan. It names only the settings that differ from their
//! defaults, and rejects a line that cannot mean what it says. Formats 1 and 2 are frozen, and accept
//! such a line with a warning.

mod expect;
mod fault;
pub(crate) mod format2;
mod links;
pub(crate) mod numbers;
mod op;
pub(crate) mod parser;
#[cfg(test)]
mod tests;
mod users;
mod words;
mod workload;

use std::fmt;
use std::str::FromStr;

pub use self::parser::Parsed;
use self::words::{Read, Words, number};
use super::validation::{Problem, Severity, problems};
use super::{Plan, Settings};

/// A text format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// Formats 1 and 2.
    V2,
    /// Format 3.
    V3,
}

/// Why a text is not a plan, or why a plan cannot be converted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PlanError(String);

impl PlanError {
    pub(crate) fn not_in_format2(what: impl fmt::Display) -> Self {
        Self(format!("format 2 cannot express \"{what}\""))
    }
}

impl fmt::Display for PlanError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for PlanError {}

impl FromStr for Format {
    type Err = String;

    fn from_str(number: &str) -> Result<Self, String> {
        match number {
            "2" => Ok(Self::V2),
            "3" => Ok(Self::V3),
            _ => Err("expected 2 or 3".to_owned()),
        }
    }
}

impl Plan {
    /// Returns the text of the plan in this format. In format 3, faults and operations that come
    /// after its duration become comments.
    ///
    /// # Errors
    /// Format 2 cannot express a line, or format 3 would reject one.
    pub fn to_text(&self, format: Format) -> Result<String, PlanError> {
        let Self { faults, ops, expect, .. } = self;
        match format {
            Format::V2 => {
                let numbers = &format2::encode(self).map_err(PlanError::not_in_format2)?;
                Ok(format2::Text { numbers, faults, ops, expect }.to_string())
            }
            Format::V3 => {
                let mut comments = String::new();
                for Problem { line, reason, severity } in problems(self) {
                    let line = line.text(self);
                    if severity != Severity::Unreached {
                        return Err(PlanError(format!("format 3 rejects \"{line}\": {reason}")));
                    }
                    comments += &format!("# Never reached: {line}\n");
                }
                let mut reached = self.clone();
                reached.prune();
                Ok(reached.to_string() + &comments)
            }
        }
    }

    /// Returns `preferred` if it can express the plan, and otherwise a format that can.
    #[must_use]
    pub fn format(&self, preferred: Format) -> Format {
        let works = |format: &Format| self.to_text(*format).is_ok();
        [preferred, Format::V2].into_iter().find(works).unwrap_or(Format::V3)
    }

    /// Returns the text in the format that [`Self::format`] chooses.
    #[must_use]
    pub fn text(&self, preferred: Format) -> String {
        self.to_text(self.format(preferred)).unwrap_or_else(|_| self.to_string())
    }
}

/// Prints format 3, without validating the plan.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "quorate plan 3")?;
        for setting in self.settings.differences(&Settings::DEFAULT) {
            writeln!(f, "{}", setting.line(&self.settings))?;
        }
        self.latencies.iter().try_for_each(|links| writeln!(f, "{links}"))?;
        self.faults.iter().try_for_each(|fault| writeln!(f, "{fault}"))?;
        self.ops.iter().try_for_each(|op| writeln!(f, "{op}"))?;
        self.expect.fmt(f)
    }
}

/// Reads any format, and discards the warnings.
impl FromStr for Plan {
    type Err = PlanError;

    fn from_str(text: &str) -> Result<Self, PlanError> {
        Parsed::new(text).map(|parsed| parsed.plan)
    }
}
