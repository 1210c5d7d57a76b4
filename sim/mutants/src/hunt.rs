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

use crate::program::{End, With, run};
use crate::reach::{Seed, Tests, hash};
use crate::weave::Tree;
use crate::{Failed, at_once};

/// The size of the first batch of seeds, which detects most mutants.
const FIRST: usize = 8;
/// If a mutant leaves this many runs unchanged, the remaining seeds are skipped.
const ENOUGH: usize = 32;
/// The base CPU time limit of a process. One seed takes about 1/30 s.
const LEAST: u64 = 6;

/// The simulator and test binaries, with their baseline results.
pub struct Hunters {
    simulator: PathBuf,
    seeds: Vec<Seed>,
    tests: Vec<Tests>,
    /// The working directory for tests.
    core: PathBuf,
}

/// What detected a mutant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FoundBy {
    /// A seed, with the violated invariant.
    Seed(u64, String),
    /// A test of the core, after all seeds passed.
    Test(String),
    /// The mutant survived. `differs` is true if it changed any run.
    Nothing { differs: bool },
}

impl Hunters {
    /// Builds the binaries, and checks that they pass with no mutant enabled.
    pub fn build(tree: &Tree, seeds: Range<u64>) -> Result<Self, Failed> {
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
        let folder = tree.root.join("../reached");
        std::fs::create_dir_all(&folder).map_err(|why| Failed::file(&folder, &why))?;
        let seeds = at_once(seeds, |seed| Seed::observe(&simulator, seed, &folder))?;
        let tests = programs.into_iter().map(|it| Tests::observe(it, &core, &folder));
        let mut tests = tests.collect::<Result<Vec<_>, _>>()?;
        tests.sort_by_key(|tests| tests.seconds);
        Ok(Self { simulator, seeds, tests, core })
    }

    /// Tries to detect a mutant with the seeds, then with the tests.
    pub fn hunt(&self, mutant: usize) -> Result<FoundBy, Failed> {
        let reaching: Vec<_> = self.seeds.iter().filter(|seed| seed.reaches(mutant)).collect();
        let (first, rest) = reaching.split_at(FIRST.min(reaching.len()));
        let (second, rest) = rest.split_at((ENOUGH - FIRST).min(rest.len()));
        let mut differs = false;
        for (number, part) in [first, second, rest].into_iter().enumerate() {
            if number == 2 && !differs {
                break;
            }
            // A sweep takes a range of consecutive seeds.
            for row in part.chunk_by(|one, next| one.number + 1 == next.number) {
                match self.sweep(mutant, row)? {
                    Ok(hash) => {
                        let usual = row.iter().fold(0, |sum: u64, it| sum.wrapping_add(it.hash));
                        differs |= hash != usual;
                    }
                    Err((seed, why)) => return Ok(FoundBy::Seed(seed, why)),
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
    fn sweep(&self, mutant: usize, row: &[&Seed]) -> Result<Result<u64, (u64, String)>, Failed> {
        let (Some(first), Some(last)) = (row.first(), row.last()) else { return Ok(Ok(0)) };
        let mut sweep = Command::new(&self.simulator);
        let range = format!("{}..{}", first.number, last.number + 1);
        sweep.args(["sweep", "--threads", "1", "--failures", "1", "--seeds", &range]);
        let patience = LEAST + row.len() as u64 / 4;
        Ok(match run(&mut sweep, With::Mutant(mutant), patience)? {
            End::Passed(told) => Ok(hash(&told)),
            End::Endless => Err((first.number, "would not end".to_owned())),
            End::Failed(told) => {
                // seed 12, engine raw: leader completeness: ..
                let failure = told.lines().find_map(|line| line.strip_prefix("seed "));
                let mut parts = failure.unwrap_or_default().splitn(3, [',', ':']);
                let seed = parts.next().and_then(|it| it.parse().ok()).unwrap_or(first.number);
                let why = parts.nth(1).unwrap_or("the simulator ended").trim();
                Err((seed, why.split(": ").next().unwrap_or(why).to_owned()))
            }
        })
    }

    /// Returns the first test in this binary that detects the mutant.
    fn test(&self, mutant: usize, tests: &Tests) -> Result<Option<String>, Failed> {
        let reaching = tests.reaching(mutant);
        if reaching.is_empty() {
            return Ok(None);
        }
        let mut command = Command::new(&tests.program);
        command.args(["--test-threads", "1", "--exact"]).args(&reaching).current_dir(&self.core);
        Ok(match run(&mut command, With::Mutant(mutant), LEAST + 3 * tests.seconds)? {
            End::Passed(_) => None,
            End::Endless => Some(format!("{}, or another one, which would not end", reaching[0])),
            End::Failed(told) => Some(failed_test(&told).unwrap_or(reaching[0]).to_owned()),
        })
    }
}

/// Returns the first failed test in a test binary's output.
pub fn failed_test(told: &str) -> Option<&str> {
    let mut lines = told.lines().filter_map(|line| line.strip_prefix("test "));
    lines.find_map(|line| line.strip_suffix(" ... FAILED"))
}
