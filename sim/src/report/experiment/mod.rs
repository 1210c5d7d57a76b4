//! Presents the results of an experiment as a table, CSV files and SVG plots.

mod metrics;
mod plots;
mod tables;

use std::path::{Path, PathBuf};
use std::{fs, io};

pub use self::tables::table;
use super::skipped::WarningCounts;
use crate::base::shell::quote;
use crate::plan::text::Parsed;
use crate::search::experiment::{Results, Variant, variant_name};

/// Writes the CSV files, the plots and a plan for each variant into `directory`, which it creates.
///
/// # Errors
/// A file cannot be written.
pub fn write(results: &Results, directory: impl AsRef<Path>) -> io::Result<()> {
    let directory = directory.as_ref();
    fs::create_dir_all(directory)?;
    tables::write(results, directory)?;
    for (index, variant) in results.variants.iter().enumerate() {
        if let Some(plan) = &variant.plan {
            let name = variant_name(&results.axes, &variant.values);
            fs::write(plan_path(directory, index), format!("# {name}\n{plan}"))?;
        }
    }
    // An earlier experiment may have had more variants.
    let is_generated = |text: String| text.lines().nth(1) == Some("quorate plan 4");
    let plans = results.variants.iter().rposition(|it| it.plan.is_some()).map_or(0, |at| at + 1);
    let stale = (plans..).map(|index| plan_path(directory, index));
    stale
        .take_while(|it| fs::read_to_string(it).is_ok_and(is_generated))
        .try_for_each(fs::remove_file)?;
    plots::write(results, directory).map_err(io::Error::other)
}

/// Describes the violations, and the faults that had no effect. `directory` is that of [`write()`].
#[must_use]
pub fn problems(results: &Results, directory: impl AsRef<Path>) -> Vec<String> {
    let mut problems = Vec::new();
    for (index, variant) in results.variants.iter().enumerate() {
        let (name, runs) = (variant_name(&results.axes, &variant.values), variant.runs.len());
        for warning in skipped_faults(variant).lines(runs as u64) {
            problems.push(format!("warning: {name}: {warning}"));
        }
        let mut failed =
            variant.runs.iter().filter_map(|it| Some((it.seed, it.violation.as_ref()?)));
        let Some((seed, violation)) = failed.next() else { continue };
        problems.push(format!(
            "error: {name}: {} of {runs} runs failed, and are left out of the statistics\n  \
             seed {seed}: VIOLATION of {violation}",
            failed.count() + 1
        ));
        if variant.plan.is_some() {
            let path = plan_path(directory.as_ref(), index);
            let path = path.to_string_lossy();
            let path = quote(&path);
            problems.push(format!(
                "  replay: make sim ENGINE=raw PLAN={path}\n      \
                 or: quorate-sim run --engine raw --plan {path}"
            ));
        }
    }
    problems
}

/// Counts the runs in which each fault had no effect.
fn skipped_faults(variant: &Variant) -> WarningCounts {
    let mut counts = WarningCounts::default();
    if let Some(Ok(Parsed { plan, .. })) = variant.plan.as_deref().map(Parsed::lenient) {
        // A load is meant to last until the end, so unsent operations are no mistake.
        metrics::passed(variant).for_each(|run| counts.add_faults(&plan, &run.without_effect));
    }
    counts
}

fn plan_path(directory: &Path, index: usize) -> PathBuf {
    directory.join(format!("variant-{}.plan", index + 1))
}
