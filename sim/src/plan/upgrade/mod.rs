//! Upgrades saved plans, playground links and experiments as they are read. No other module knows
//! of an old format.
//!
//! ```text
//!   formats 1 and 2 --format2.rs--> format 3 --format3.rs--> format 4 --> the parser
//! ```
//! Each step translates statements, which remember the line that the user wrote. A setting keeps
//! its value, even if it was omitted and the default has changed. A setting or an expectation that
//! no longer exists gets a warning.
//!
//! Formats 1 and 2 accepted invalid lines with a warning. `correction.rs` makes such a plan valid,
//! so that whatever is saved or shrunk from it can be read again.

mod correction;
mod format2;
mod format3;
#[cfg(test)]
mod tests;

use super::text::parser::{Source, Statement};
use super::text::{Parsed, PlanError};
use super::{Setting, Settings};

/// Statements in a later format than they were written in.
#[derive(Default)]
pub(crate) struct Upgraded<'a> {
    pub statements: Vec<Statement<'a>>,
    pub warnings: Vec<String>,
}

/// Reads the lines after the header of a plan whose format is not the current one.
pub(super) fn read_plan(format: &str, lines: &[Source<'_>]) -> Result<Parsed, PlanError> {
    match format.parse() {
        Ok(1 | 2) => {
            let mut parsed = read_format3(format2::upgrade(lines).map_err(PlanError)?)?;
            parsed.warnings.append(&mut parsed.problems);
            parsed.warnings.extend(correction::correct(&mut parsed.plan));
            Ok(parsed)
        }
        Ok(3) => read_format3(Upgraded { statements: Statement::all(lines), warnings: Vec::new() }),
        _ => Err(PlanError(format!(
            "unknown plan format {format}; this release reads formats 1 to 4"
        ))),
    }
}

/// Like [`read_plan`], for a link. Up to format 3, the playground put invalid lines into links.
pub(super) fn read_link(format: &str, lines: &[Source<'_>]) -> Result<Parsed, PlanError> {
    let mut parsed = read_plan(format, lines)?;
    parsed.problems.clear();
    parsed.warnings.extend(correction::correct(&mut parsed.plan));
    Ok(parsed)
}

fn read_format3(old: Upgraded<'_>) -> Result<Parsed, PlanError> {
    let Upgraded { statements, mut warnings } = format3::upgrade(old.statements);
    warnings.extend(old.warnings);
    Ok(Parsed { warnings, ..Parsed::from_statements(&statements)? })
}

/// Whether this is the header of an experiment whose lines are in plan format 3.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn is_old_experiment(header: &str) -> bool {
    header.split_whitespace().eq(["quorate", "experiment", "1"])
}

/// Returns the plan of one variant of the experiment with this header, in the current format.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn experiment_variant<'a>(header: &str, lines: &[Source<'a>]) -> Upgraded<'a> {
    let statements = Statement::all(lines);
    if is_old_experiment(header) {
        format3::upgrade(statements)
    } else {
        Upgraded { statements, warnings: Vec::new() }
    }
}

/// If a line that the parser has rejected has an old keyword, says what has become of it.
pub(super) fn explain(line: &str) -> Option<String> {
    let keyword = line.split_whitespace().next()?;
    if current_setting(keyword).is_some() {
        return None;
    }
    format3::explain(line).or_else(|| format2::explain(keyword))
}

fn current_setting(keyword: &str) -> Option<&'static Setting> {
    Settings::ALL.iter().find(|setting| setting.keyword() == keyword)
}

fn renamed(old: &str, new: &str) -> String {
    format!("\"{old}\" is now \"{new}\"")
}
