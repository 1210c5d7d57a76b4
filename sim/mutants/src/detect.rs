//! Runs a mutant against the simulator's seeds, and then against the core's tests.
//!
//! ```text
//!   mutant --> the seeds that reach it --all pass--> the tests that reach it
//! ```
//! Tests run only if no seed fails, so a mutant that a test detects is one that the simulator
//! misses.

use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;

use crate::coverage::{Seed, Tests, hash};
use crate::instrument::Tree;
use crate::program::{Exit, RunMode, run};
use crate::{FatalError, parallel_map};

/// The size of the first batch of seeds, which detects most mutants.
const FIRST_BATCH: usize = 8;
/// If a mutant leaves this many runs unchanged, the remaining seeds are skipped.
const MAX_UNCHANGED_RUNS: usize = 32;
/// The base CPU time limit of a process. One seed takes about 1/30 s.
const MIN_CPU_SECONDS: u64 = 6;

/// The simulator and test binaries, with their baseline results.
pub(crate) struct Detectors {
    simulator: PathBuf,
    seeds: Vec<Seed>,
    tests: Vec<Tests>,
    /// The working directory for tests.
    core: PathBuf,
}

/// What detected a mutant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum FoundBy {
    /// A seed, with the violated invariant.
    Seed(u64, String),
    /// A test of the core, after all seeds passed.
    Test(String),
    /// The mutant survived. `differs` is true if it changed any run.
    Nothing { differs: bool },
}

impl Detectors {
    /// Builds the binaries, and checks that they pass with no mutant enabled.
    pub(crate) fn build(tree: &Tree, seeds: Range<u64>) -> Result<Self, FatalError> {
        tree.build(&["build", "--package", "quorate-sim"])?;
        let simulator = tree.root.join("../build/release/quorate-sim");
        let core = tree.root.join("core");
        let built = tree.build(&[
            "test",
            "--package=quorate-core",
            "--package=quorate-raft",
            "--lib",
            "--test=*",
            "--no-run",
            "--message-format",
            "json",
        ])?;
        let mut programs = Vec::new();
        for line in built.lines() {
            let artifact: Value = serde_json::from_str(line).unwrap_or_default();
            programs.extend(artifact["executable"].as_str().map(PathBuf::from));
        }
        let folder = tree.root.join("../fuzz");
        std::fs::create_dir_all(&folder).map_err(|error| FatalError::file(&folder, &error))?;
        let seeds = parallel_map(seeds, |seed| Seed::observe(&simulator, seed, &folder))?;
        let tests = programs.into_iter().map(|it| Tests::observe(it, &core, &folder));
        let mut tests = tests.collect::<Result<Vec<_>, _>>()?;
        tests.sort_by_key(|tests| tests.seconds);
        Ok(Self { simulator, seeds, tests, core })
    }

    /// Tries to detect a mutant with the seeds, then with the tests.
    pub(crate) fn detect(&self, mutant: usize) -> Result<FoundBy, FatalError> {
        let reaching: Vec<_> = self.seeds.iter().filter(|seed| seed.reaches(mutant)).collect();
        let (first, rest) = reaching.split_at(FIRST_BATCH.min(reaching.len()));
        let (second, rest) = rest.split_at((MAX_UNCHANGED_RUNS - FIRST_BATCH).min(rest.len()));
        let mut differs = false;
        for (number, part) in [first, second, rest].into_iter().enumerate() {
            if number == 2 && !differs {
                break;
            }
            // A sweep takes a range of consecutive seeds.
            for consecutive in part.chunk_by(|one, next| one.number + 1 == next.number) {
                match self.sweep(mutant, consecutive)? {
                    Ok(hash) => {
                        let baseline =
                            consecutive.iter().fold(0, |sum: u64, it| sum.wrapping_add(it.hash));
                        differs |= hash != baseline;
                    }
                    Err((seed, reason)) => return Ok(FoundBy::Seed(seed, reason)),
                }
            }
        }
        for tests in &self.tests {
            if let Some(test) = self.test(mutant, tests)? {
                return Ok(FoundBy::Test(test));
            }
        }
        Ok(FoundBy::Nothing { differs })
    }

    /// Runs consecutive seeds. Returns their combined hash, or the first failing seed and the
    /// reason.
    fn sweep(
        &self,
        mutant: usize,
        consecutive: &[&Seed],
    ) -> Result<Result<u64, (u64, String)>, FatalError> {
        let (Some(first), Some(last)) = (consecutive.first(), consecutive.last()) else {
            return Ok(Ok(0));
        };
        let mut sweep = Command::new(&self.simulator);
        let range = format!("{}..{}", first.number, last.number + 1);
        sweep.args(["sweep", "--threads", "1", "--failures", "1", "--seeds", &range]);
        let cpu_seconds = MIN_CPU_SECONDS + consecutive.len() as u64 / 4;
        Ok(match run(&mut sweep, RunMode::Mutant(mutant), cpu_seconds)? {
            Exit::Passed(output) => Ok(hash(&output)),
            Exit::TimedOut => Err((first.number, "would not end".to_owned())),
            Exit::Failed(output) => {
                // seed 12, engine raw: leader completeness: ..
                let failure = output.lines().find_map(|line| line.strip_prefix("seed "));
                let mut parts = failure.unwrap_or_default().splitn(3, [',', ':']);
                let seed = parts.next().and_then(|it| it.parse().ok()).unwrap_or(first.number);
                let reason = parts.nth(1).unwrap_or("the simulator ended").trim();
                Err((seed, reason.split(": ").next().unwrap_or(reason).to_owned()))
            }
        })
    }

    /// Returns the first test in this binary that detects the mutant.
    fn test(&self, mutant: usize, tests: &Tests) -> Result<Option<String>, FatalError> {
        let reaching = tests.reaching(mutant);
        if reaching.is_empty() {
            return Ok(None);
        }
        let mut command = Command::new(&tests.program);
        command.args(["--test-threads", "1", "--exact"]).args(&reaching).current_dir(&self.core);
        Ok(match run(&mut command, RunMode::Mutant(mutant), MIN_CPU_SECONDS + 3 * tests.seconds)? {
            Exit::Passed(_) => None,
            Exit::TimedOut => Some(format!("{}, or another one, which would not end", reaching[0])),
            Exit::Failed(output) => Some(failed_test(&output).unwrap_or(reaching[0]).to_owned()),
        })
    }
}

/// Returns the first failed test in a test binary's output.
pub(crate) fn failed_test(output: &str) -> Option<&str> {
    let mut lines = output.lines().filter_map(|line| line.strip_prefix("test "));
    lines.find_map(|line| line.strip_suffix(" ... FAILED"))
}
