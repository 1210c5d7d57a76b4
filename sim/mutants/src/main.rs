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
mod draw;
mod hunt;
mod known;
mod program;
mod reach;
mod report;
mod weave;

use std::fmt::Display;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::{Mutex, PoisonError};
use std::thread;

use clap::Parser;

use crate::draw::{Mutant, draw};
use crate::hunt::Hunters;
use crate::known::Known;
use crate::report::Report;
use crate::weave::Tree;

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
    #[arg(long, value_parser = seeds, default_value = "1..1000")]
    seeds: Range<u64>,
    /// Mutate only files whose path contains this text.
    #[arg(long, default_value = "")]
    within: String,
    /// Run only the mutants with these numbers in the report.
    #[arg(long, value_delimiter = ',')]
    only: Vec<usize>,
    /// Directory in which to build the mutated source.
    #[arg(long, default_value = "target/mutants")]
    folder: PathBuf,
}

fn seeds(text: &str) -> Result<Range<u64>, String> {
    let parts = text.split_once("..").map(|(first, end)| (first.parse(), end.parse()));
    match parts {
        Some((Ok(first), Ok(end))) if first < end => Ok(first..end),
        _ => Err("expected a half-open range of seeds, such as 1..1000".to_owned()),
    }
}

/// A fatal error, with its message.
pub struct Failed(pub String);

impl Failed {
    /// Creates an error that names the affected file.
    pub fn file(file: &Path, why: &dyn Display) -> Self {
        Self(format!("{}: {why}", file.display()))
    }
}

fn main() -> ExitCode {
    match hunt_all(&Options::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failed(why)) => {
            eprintln!("error: {why}");
            ExitCode::from(2)
        }
    }
}

fn hunt_all(options: &Options) -> Result<(), Failed> {
    fs::create_dir_all(&options.folder).map_err(|why| Failed::file(&options.folder, &why))?;
    let folder =
        options.folder.canonicalize().map_err(|why| Failed::file(&options.folder, &why))?;
    let tree = Tree::copy(Path::new("."), &folder)?;
    eprintln!("building the core with {} mutants", options.count);
    // Draw extra mutants, because about a fifth do not compile.
    let drawn = draw(possible(&tree, &options.within)?, options.seed, options.count * 3 / 2 + 10);
    let mutants = tree.weave(drawn, options.count)?;
    let hunters = Hunters::build(&tree, options.seeds.clone())?;
    let known = Known::read(include_str!("../equivalent.txt"));
    for gone in known.gone(&tree.sources) {
        println!("equivalent.txt has an entry whose lines are gone: {gone}\n");
    }
    let report = Mutex::new(Report::new(known));
    let is_asked = |number: &usize| options.only.is_empty() || options.only.contains(number);
    at_once((0..mutants.len()).filter(is_asked), |number| {
        let found = hunters.hunt(number)?;
        let mutant = &mutants[number];
        let mut report = report.lock().unwrap_or_else(PoisonError::into_inner);
        report.add(&tree.sources[&mutant.file], (number, mutant), found);
        Ok(())
    })?;
    report.into_inner().unwrap_or_else(PoisonError::into_inner).finish(&options.seeds);
    Ok(())
}

/// Runs `job` on each item, with one thread per CPU. Returns the results in input order.
fn at_once<T: Send, R: Send>(
    items: impl Iterator<Item = T> + Send,
    job: impl Fn(T) -> Result<R, Failed> + Sync,
) -> Result<Vec<R>, Failed> {
    let items = Mutex::new(items.enumerate());
    let next = || items.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || -> Result<Vec<_>, Failed> {
        let jobs = std::iter::from_fn(next);
        jobs.map(|(place, item)| Ok((place, job(item)?))).collect()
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
    results.sort_by_key(|(place, _)| *place);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// Returns all possible mutants of the files whose path contains `within`.
fn possible(tree: &Tree, within: &str) -> Result<Vec<Mutant>, Failed> {
    let is_meant = |file: &Path| {
        let name = file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let path = file.to_string_lossy();
        let is_code = name.ends_with(".rs") && !["tests.rs", "planted.rs"].contains(&name);
        is_code && !path.contains("/tests/") && path.contains(within)
    };
    let mut possible = Vec::new();
    for (file, source) in tree.sources.iter().filter(|(file, _)| is_meant(file)) {
        let changes = changes::find(source).map_err(|why| Failed::file(file, &why))?;
        possible.extend(changes.into_iter().map(|change| Mutant { file: file.clone(), change }));
    }
    Ok(possible)
}

/// Runs a command and returns its stdout, or an error if it fails.
pub fn run(command: &mut Command) -> Result<String, Failed> {
    let output = command.output().map_err(|why| Failed(format!("{command:?}: {why}")))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let why = String::from_utf8_lossy(&output.stderr).into_owned();
    Err(Failed(format!("{command:?} has failed:\n{why}")))
}
