//! Records which mutants each seed and test reaches in a baseline run, with no mutant enabled.
//!
//! ```text
//!   seed 1 --> hash 4711, reaches mutants 3, 7, 12
//!   tests  --> `traces::..` reaches mutant 3, `quorum::..` reaches mutant 9
//! ```
//! Runs are deterministic, so a seed or test that never reaches a mutant cannot detect it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::FatalError;
use crate::program::{Exit, RunMode, run};

/// The CPU time limit of a baseline run.
const BASELINE_CPU_SECONDS: u64 = 600;

/// The mutants reached, by thread name.
type Reached = BTreeMap<String, BTreeSet<usize>>;

/// The baseline result of a seed.
pub(crate) struct Seed {
    pub number: u64,
    /// The hash of all events in the run.
    pub hash: u64,
    mutants: BTreeSet<usize>,
}

/// A test binary, and the mutants that each of its tests reaches.
pub(crate) struct Tests {
    pub program: PathBuf,
    /// The duration of the baseline run.
    pub seconds: u64,
    by_test: Reached,
}

impl Seed {
    /// Runs a seed with no mutant enabled.
    pub(crate) fn observe(
        simulator: &Path,
        number: u64,
        folder: &Path,
    ) -> Result<Self, FatalError> {
        let mut command = Command::new(simulator);
        let range = format!("{number}..{}", number + 1);
        command.args(["sweep", "--threads", "1", "--seeds", &range]);
        let file = folder.join(format!("seed-{number}"));
        let (hash, reached) = observe(&mut command, &file, |output, _| hash(output))?;
        Ok(Self { number, hash, mutants: reached.into_values().flatten().collect() })
    }

    pub(crate) fn reaches(&self, mutant: usize) -> bool {
        self.mutants.contains(&mutant)
    }
}

impl Tests {
    /// Runs a test binary with no mutant enabled.
    pub(crate) fn observe(
        program: PathBuf,
        core: &Path,
        folder: &Path,
    ) -> Result<Self, FatalError> {
        let file = folder.join(program.file_name().unwrap_or_default());
        let mut command = Command::new(&program);
        // With a single thread, tests would not run on threads named after them.
        command.args(["--test-threads", "2"]).current_dir(core);
        let (seconds, by_test) = observe(&mut command, &file, |_, took| took.as_secs() + 1)?;
        Ok(Self { program, seconds, by_test })
    }

    /// Returns the tests that reach `mutant`.
    pub(crate) fn reaching(&self, mutant: usize) -> Vec<&str> {
        let reaching = self.by_test.iter().filter(|(_, mutants)| mutants.contains(&mutant));
        reaching.map(|(name, _)| name.as_str()).collect()
    }
}

/// Parses the hash in a sweep's output, which is the sum of the hashes of its seeds.
pub(crate) fn hash(output: &str) -> u64 {
    let hash = output.lines().find_map(|line| line.strip_prefix("hash: "));
    hash.and_then(|hash| u64::from_str_radix(hash, 16).ok()).unwrap_or_default()
}

/// Runs a baseline, and returns its summary value and coverage. Both are cached in files until the
/// binary is rebuilt.
fn observe(
    program: &mut Command,
    file: &Path,
    summarize: impl Fn(&str, Duration) -> u64,
) -> Result<(u64, Reached), FatalError> {
    let modified = |file: &Path| fs::metadata(file).and_then(|it| it.modified()).ok();
    let done = file.with_extension("done");
    if modified(&done) <= modified(Path::new(program.get_program())) {
        // A run that reaches no mutant writes nothing.
        fs::write(file, "").map_err(|error| FatalError::file(file, &error))?;
        let start = Instant::now();
        let output = match run(program, RunMode::Coverage(file), BASELINE_CPU_SECONDS)? {
            Exit::Passed(output) => output,
            Exit::Failed(output) => {
                return Err(FatalError(format!("{program:?} fails without any change:\n{output}")));
            }
            Exit::TimedOut => return Err(FatalError(format!("{program:?} does not end"))),
        };
        let number = summarize(&output, start.elapsed()).to_string();
        fs::write(&done, number).map_err(|error| FatalError::file(&done, &error))?;
    }
    let read = |file| fs::read_to_string(file).map_err(|error| FatalError::file(file, &error));
    let number = read(&done)?.parse().map_err(|error| FatalError::file(&done, &error))?;
    let mut reached = Reached::new();
    for (thread, mutant) in read(file)?.lines().filter_map(|line| line.rsplit_once(' ')) {
        let mutant = mutant.parse().map_err(|error| FatalError::file(file, &error))?;
        reached.entry(thread.to_owned()).or_default().insert(mutant);
    }
    Ok((number, reached))
}
