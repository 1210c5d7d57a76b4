//! Grades an exercise by running a simulator that contains the learner's code.
//!
//! Short plans that expose typical mistakes run first, because they shrink quickly even without
//! optimization. Random plans follow, for unanticipated mistakes.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use crate::Result;
use crate::workspace::{read, target_directory};

/// The short plans. The name of each starts with the number of the exercise that it targets.
const PLANS: &str = "sim/bugs/exercises";
const RANDOM_PLANS: u64 = 16;
const SHRINK_SECONDS: &str = "10";
/// One simulation takes a few seconds at most.
const TIMEOUT: Duration = Duration::from_secs(60);

pub struct Grader {
    simulator: PathBuf,
    exercise: usize,
    /// The directory for generated plans and the timeline page.
    output: PathBuf,
}

impl Grader {
    pub fn new(simulator: PathBuf, exercise: usize) -> Result<Self> {
        let output = target_directory().join(format!("exercise/{exercise}"));
        fs::create_dir_all(&output)?;
        Ok(Self { simulator, exercise, output })
    }

    /// Returns the first plan that violates an invariant.
    pub fn find_failure(&self) -> Result<Option<PathBuf>> {
        let plans = self.plans()?;
        println!("Running {} simulations...", plans.len());
        for plan in &plans {
            if !self.simulate(&["run", "--quiet", "--plan", &plan.to_string_lossy()])?.0 {
                println!("FAILED: {} violates an invariant.", plan.display());
                return Ok(Some(plan.clone()));
            }
        }
        println!("PASSED: no simulation violated an invariant.");
        Ok(None)
    }

    /// Shrinks a failing plan, prints the result, and writes its timeline page.
    pub fn explain(&self, failing: &Path) -> Result<()> {
        let failing = failing.to_string_lossy();
        let file = |extension| format!("{}/counterexample.{extension}", self.output.display());
        let (plan, page) = (file("plan"), file("html"));
        println!("Shrinking it...\n");
        let shrink = ["shrink", "--plan", &failing, "--out", &plan, "--seconds", SHRINK_SECONDS];
        let (is_shrunk, text) = self.simulate(&shrink)?;
        if !is_shrunk {
            return Err(text.into());
        }
        let is_story = |line: &&str| ["#", "fault ", "op "].iter().any(|it| line.starts_with(it));
        read(&plan)?.lines().filter(is_story).for_each(|line| println!("  {line}"));
        self.simulate(&["run", "--quiet", "--plan", &plan, "--html", &page])?;
        // The page suggests `make sim`, which would run the real code.
        let usual = format!("make sim PLAN={plan} ENGINE=raw");
        fs::write(
            &page,
            read(&page)?.replace(&usual, &format!("make exercise N={}", self.exercise)),
        )?;
        println!("\ntimeline: {page}\nreplay:   {} run --plan {plan}", self.simulator.display());
        Ok(())
    }

    fn plans(&self) -> Result<Vec<PathBuf>> {
        let mut plans =
            fs::read_dir(PLANS)?.map(|it| Ok(it?.path())).collect::<Result<Vec<_>>>()?;
        plans.retain(|file| file.extension().is_some_and(|it| it == "plan"));
        let own = format!("{PLANS}/{}-", self.exercise);
        plans.sort_by_key(|file| (!file.to_string_lossy().starts_with(&own), file.clone()));
        for seed in 1..=RANDOM_PLANS {
            let (_, plan) =
                self.simulate(&["plan", "--format", "3", "--seed", &seed.to_string()])?;
            let file = self.output.join(format!("seed-{seed}.plan"));
            // A failure in a small world has no plan to shrink and no timeline.
            fs::write(&file, plan.replace("\nsmall-worlds on\n", "\n"))?;
            plans.push(file);
        }
        Ok(plans)
    }

    /// Runs the simulator. Returns whether it succeeded, and its output.
    fn simulate(&self, args: &[&str]) -> Result<(bool, String)> {
        let mut command = Command::new(&self.simulator);
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| self.output.join(name));
        command.args(args).stdout(File::create(&stdout)?).stderr(File::create(&stderr)?);
        let status = run_with_timeout(&mut command, TIMEOUT)?;
        if !matches!(status.code(), Some(0 | 1)) {
            return Err(format!("{command:?} failed ({status}):\n{}", read(stderr)?).into());
        }
        Ok((status.success(), read(stdout)?))
    }
}

fn run_with_timeout(command: &mut Command, timeout: Duration) -> Result<ExitStatus> {
    let mut child = command.spawn().map_err(|error| format!("{command:?}: {error}"))?;
    let start = Instant::now();
    while start.elapsed() < timeout {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        thread::sleep(Duration::from_millis(5));
    }
    child.kill()?;
    child.wait()?;
    Err(format!("{command:?} did not finish in {timeout:?}: look for an infinite loop").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_infinite_loop_is_stopped_and_reported() {
        let mut command = Command::new("sh");
        command.args(["-c", "while :; do :; done"]);
        let error = run_with_timeout(&mut command, Duration::from_millis(10)).unwrap_err();
        assert!(error.to_string().contains("infinite loop"), "{error}");
    }
}
