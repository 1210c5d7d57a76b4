//! `quorate-sim experiment`: runs a plan over a grid of settings and seeds.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use clap::Args;
use quorate_sim::report::experiment::{problems, table, write};
use quorate_sim::search::experiment::Experiment;

use super::source::{IDLE_FAULTS, IgnoreArg, read_text, show_ignored, warn};
use crate::{CliError, CliResult, conclude, file_error, no_verdict, progress, show};

#[derive(Args)]
pub(crate) struct ExperimentArgs {
    /// An experiment file, or a shipped experiment: figure-16, partial-partitions or regions.
    name: Option<PathBuf>,
    /// Directory for the results (default: target/experiments/NAME).
    #[arg(long)]
    out: Option<PathBuf>,
    /// Use these seeds instead of the file's, such as 1..11 (the end is exclusive).
    #[arg(long, value_parser = quorate_seeds::parse_seeds)]
    seeds: Option<Range<u64>>,
    #[command(flatten)]
    ignore: IgnoreArg,
    /// Print the experiment's file instead of running it, as a start for your own.
    #[arg(long, conflicts_with_all = ["out", "seeds"])]
    print: bool,
}

pub(crate) fn experiment(args: &ExperimentArgs) -> CliResult {
    let name = args.name.as_deref().ok_or_else(|| not_found("no experiment was named"))?;
    let text = match Experiment::SHIPPED.iter().find(|(shipped, _)| Path::new(shipped) == name) {
        Some((_, text)) if !name.is_file() => (*text).to_owned(),
        _ => read_text(name).map_err(|CliError(reason)| not_found(&reason))?,
    };
    if args.print {
        show(&text);
        return Ok(true);
    }
    let mut experiment: Experiment = text.parse().map_err(|error| file_error(name, &error))?;
    warn(name, &experiment.warnings());
    if let Some(seeds) = args.seeds.clone() {
        experiment = experiment.with_seeds(seeds).map_err(|error| CliError(error.to_string()))?;
    }
    if let Some(ignored) = args.ignore.checks {
        experiment.ignore(ignored);
    }
    let default = || Path::new("target/experiments").join(name.file_stem().unwrap_or_default());
    let out = args.out.clone().unwrap_or_else(default);
    // Fail before the runs rather than after them.
    fs::create_dir_all(&out).map_err(|error| file_error(&out, &error))?;

    let bar = progress(experiment.run_count(), "runs");
    let results = experiment.run(|| bar.inc(1));
    bar.finish_and_clear();
    let written = write(&results, &out);
    say!("{}", table(&results));
    show_ignored(experiment.ignored());
    problems(&results, &out).iter().for_each(|problem| eprintln!("{problem}"));
    written.map_err(|error| file_error(&out, &error))?;
    say!("{} runs; CSV files and plots: {}", experiment.run_count(), out.display());
    if results.passed() && results.has_only_idle_faults() {
        return Err(no_verdict(IDLE_FAULTS));
    }
    let runs = results.variants.iter().flat_map(|variant| &variant.runs);
    conclude(runs.filter_map(|run| run.violation.as_ref()))
}

fn not_found(reason: &str) -> CliError {
    let names: Vec<&str> = Experiment::SHIPPED.iter().map(|(name, _)| *name).collect();
    CliError(format!("{reason}; expected an experiment file, or one of {}", names.join(", ")))
}
