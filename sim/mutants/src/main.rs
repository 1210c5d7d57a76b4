//! Mutation testing: changes the core one small edit at a time, and reports what detects each
//! mutant.
//!
//! ```text
//!   core --> all mutations --> random sample --> one build, with a switch per mutant
//!                                                          |
//!                    detected by a seed, by a test, or not at all
//! ```
//! Planted bugs show that the simulator finds anticipated bugs; mutants test it against
//! unanticipated ones. A surviving mutant is either equivalent, or reveals a gap in the simulator.

mod changes;
mod coverage;
mod detect;
mod draw;
mod equivalents;
mod instrument;
mod mutations;
mod program;
mod report;

use std::fmt::Display;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::{Mutex, PoisonError};
use std::thread;

use clap::Parser;

use crate::changes::Changes;
use crate::detect::Detectors;
use crate::draw::{Mutant, draw};
use crate::equivalents::Equivalents;
use crate::instrument::Tree;
use crate::report::Report;

/// Mutate the core, and report which mutants the seeds and tests detect.
#[derive(Parser)]
struct Options {
    /// Number of mutants.
    #[arg(long, default_value_t = 50)]
    count: usize,
    /// Seed that selects the mutants; the same source and seed give the same mutants.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Simulator seeds to run against each mutant, such as 1..1000.
    #[arg(long, value_parser = quorate_seeds::parse_seeds, default_value = "1..1000")]
    seeds: Range<u64>,
    /// Mutate only files whose path contains this text.
    #[arg(long, default_value = "")]
    within: String,
    /// Mutate only the lines that differ from this commit.
    #[arg(long, value_name = "COMMIT")]
    since: Option<String>,
    /// Run only the mutants with these numbers in the report.
    #[arg(long, value_delimiter = ',')]
    only: Vec<usize>,
    /// Directory in which to build the mutated source.
    #[arg(long, default_value = "target/mutants")]
    folder: PathBuf,
}

/// A fatal error, with its message.
pub struct FatalError(pub String);

impl FatalError {
    /// Creates an error that names the affected file.
    pub fn file(file: &Path, error: &dyn Display) -> Self {
        Self(format!("{}: {error}", file.display()))
    }
}

fn main() -> ExitCode {
    match run_mutants(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(FatalError(error)) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

fn run_mutants(options: &Options) -> Result<(), FatalError> {
    fs::create_dir_all(&options.folder)
        .map_err(|error| FatalError::file(&options.folder, &error))?;
    let folder =
        options.folder.canonicalize().map_err(|error| FatalError::file(&options.folder, &error))?;
    let tree = Tree::copy(Path::new("."), &folder)?;
    let mut possible = all_mutants(&tree, &options.within)?;
    if let Some(commit) = &options.since {
        let changes = Changes::since(commit, Path::new("."))?;
        possible.retain(|mutant| changes.contain(mutant, &tree.sources[&mutant.file]));
    }
    if possible.is_empty() {
        return Err(FatalError("the selected lines of the core have nothing to mutate".to_owned()));
    }
    eprintln!("building the core with {} mutants", options.count);
    // Draw extra mutants, because about a fifth do not compile.
    let drawn = draw(possible, options.seed, options.count * 3 / 2 + 10);
    let mutants = tree.instrument(drawn, options.count)?;
    let detectors = Detectors::build(&tree, options.seeds.clone())?;
    let equivalents = Equivalents::read(include_str!("../equivalent.txt"));
    for stale in equivalents.stale_entries(&tree.sources) {
        println!("equivalent.txt has an entry whose lines are gone: {stale}\n");
    }
    let report = Mutex::new(Report::new(equivalents));
    let is_selected = |number: &usize| options.only.is_empty() || options.only.contains(number);
    parallel_map((0..mutants.len()).filter(is_selected), |number| {
        let found = detectors.detect(number)?;
        let mutant = &mutants[number];
        let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
        report.add(&tree.sources[&mutant.file], (number, mutant), found);
        Ok(())
    })?;
    report.into_inner().unwrap_or_else(PoisonError::into_inner).finish(&options.seeds);
    Ok(())
}

/// Runs `job` on each item, with one thread per CPU. Returns the results in input order.
fn parallel_map<T: Send, R: Send>(
    items: impl Iterator<Item = T> + Send,
    job: impl Fn(T) -> Result<R, FatalError> + Sync,
) -> Result<Vec<R>, FatalError> {
    let items = Mutex::new(items.enumerate());
    let next = || items.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || -> Result<Vec<_>, FatalError> {
        let jobs = std::iter::from_fn(next);
        jobs.map(|(index, item)| Ok((index, job(item)?))).collect()
    };
    let mut results = Vec::new();
    thread::scope(|scope| {
        let count = thread::available_parallelism().map_or(1, usize::from);
        let workers: Vec<_> = (0..count).map(|_| scope.spawn(work)).collect();
        for worker in workers {
            results.extend(worker.join().expect("a worker does not panic")?);
        }
        Ok(())
    })?;
    results.sort_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Returns all possible mutants of the files whose path contains `within`.
fn all_mutants(tree: &Tree, within: &str) -> Result<Vec<Mutant>, FatalError> {
    let is_target = |file: &Path| {
        let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let path = file.to_string_lossy();
        let is_code = name.ends_with(".rs") && name != "tests.rs";
        is_code && !path.contains("/tests/") && path.contains(within)
    };
    let mut possible = Vec::new();
    for (file, source) in tree.sources.iter().filter(|(file, _)| is_target(file)) {
        let changes = mutations::find(source).map_err(|error| FatalError::file(file, &error))?;
        possible
            .extend(changes.into_iter().map(|mutation| Mutant { file: file.clone(), mutation }));
    }
    Ok(possible)
}

/// Runs a command and returns its stdout, or an error if it fails.
pub fn run(command: &mut Command) -> Result<String, FatalError> {
    let output = command.output().map_err(|error| FatalError(format!("{command:?}: {error}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(FatalError(format!("{command:?} has failed:\n{error}")))
}
