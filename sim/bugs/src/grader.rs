//! Grades an exercise by running a simulator that contains the learner's code.
//!
//! Short plans that expose typical mistakes run first, because they shrink quickly even without
//! optimization. Random plans follow, for unanticipated mistakes.

use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Result;
use crate::exercise::Exercise;
use crate::workspace::{read, target_directory};

/// The short plans. The name of each starts with the number of the exercise that it targets.
const PLANS: &str = "sim/bugs/exercises";
const RANDOM_PLANS: usize = 16;
/// Plans for slow links simulate minutes. Without optimization, that can exceed [`CPU_SECONDS`].
const MAX_PLAN_MICROS: u64 = 30_000_000;
/// One engine is enough, and halves the time.
const RAW: &str = "--engine=raw";
const SHRINK_SECONDS: &str = "10";
/// One simulation takes about ten seconds at most. Elapsed time would also count a busy machine.
const CPU_SECONDS: u32 = 60;
/// In blocks of 512 bytes. A loop that prints would otherwise fill the disk.
const OUTPUT_BLOCKS: u32 = 1 << 20;
const SIGXCPU: i32 = 24;
const SIGXFSZ: i32 = 25;
const MAX_PRINTED_LINES: usize = 20;
const SUMMARY: &str = "=== Failure summary ===\n";
/// The small worlds that test cases which a cluster rarely reaches.
const DIRECT_TESTS: [&str; 3] = ["election timer", "vote counting", "conflicting entries"];

pub(crate) struct Grader<'a> {
    simulator: PathBuf,
    exercise: &'a Exercise,
    /// The directory for generated plans and the timeline page.
    output: PathBuf,
}

enum Failure {
    Plan(PathBuf),
    /// The output of a direct test.
    Direct(String),
}

impl<'a> Grader<'a> {
    pub(crate) fn new(simulator: PathBuf, exercise: &'a Exercise) -> Result<Self> {
        let output = target_directory().join(format!("exercise/{}", exercise.number));
        fs::create_dir_all(&output)?;
        Ok(Self { simulator, exercise, output })
    }

    /// Returns whether the solution passes, and explains why if it does not.
    pub(crate) fn grade(&self) -> Result<bool> {
        match self.find_failure()? {
            Some(Failure::Plan(plan)) => self.explain(&plan)?,
            // The steps of a small world come before its verdict, among what the learner prints.
            Some(Failure::Direct(text)) => {
                let steps = text.split("verdict: ").next().unwrap_or_default();
                println!(
                    "\n{steps}\n{}",
                    explanation(&text).split("Scenario:").next().unwrap_or_default()
                );
            }
            None => {
                self.show_printed(&self.plans()?[0].to_string_lossy())?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the first simulation that violates a guarantee.
    fn find_failure(&self) -> Result<Option<Failure>> {
        let plans = self.plans()?;
        println!("Running {} simulations...", plans.len() + DIRECT_TESTS.len());
        for plan in plans {
            let (has_passed, text) =
                self.simulate(&["run", "--quiet", RAW, "--plan", &plan.to_string_lossy()])?;
            if !has_passed {
                println!("FAILED: {}", self.heading(&text));
                return Ok(Some(Failure::Plan(plan)));
            }
        }
        for world in DIRECT_TESTS {
            let (has_passed, text) = self.simulate(&["run", "--seed", "1", "--world", world])?;
            if !has_passed {
                println!("FAILED: {}", self.heading(&text));
                return Ok(Some(Failure::Direct(text)));
            }
        }
        println!("PASSED: no simulation violated an invariant.");
        Ok(None)
    }

    /// Names the guarantee of a summary. If that cites no section, the exercise's applies.
    fn heading(&self, output: &str) -> String {
        let summary = explanation(output);
        let name = summary.lines().find_map(|line| line.strip_prefix("Guarantee: "));
        if name == Some("assertion") {
            let Exercise { guarantee, section, .. } = self.exercise;
            return format!(
                "{guarantee} (Raft paper, {section}): an assertion fails, or the code panics"
            );
        }
        let expected = summary.split("Actual:").next().unwrap_or_default();
        let cited = expected.split_once("(§").and_then(|(_, rest)| rest.split_once(')'));
        let cited = cited.map(|(section, _)| Vec::from_iter(section.split_whitespace()).join(" "));
        let section = cited.map_or(self.exercise.section.to_owned(), |it| format!("§{it}"));
        format!("{} (Raft paper, {section})", name.unwrap_or("liveness"))
    }

    /// Shrinks a failing plan, prints the result, and writes its timeline page.
    fn explain(&self, failing: &Path) -> Result<()> {
        let failing = failing.to_string_lossy();
        let file = |extension| format!("{}/counterexample.{extension}", self.output.display());
        let (plan, page) = (file("plan"), file("html"));
        println!("Shrinking the simulation...\n");
        let shrink =
            ["shrink", RAW, "--plan", &failing, "--out", &plan, "--seconds", SHRINK_SECONDS];
        let (is_shrunk, text) = self.simulate(&shrink)?;
        if !is_shrunk {
            return Err(text.into());
        }
        print!("{}", explanation(&text));
        self.show_printed(&plan)?;
        // The page suggests `make sim`, which would run the real code.
        let suggestion = format!("make sim PLAN={}", shlex::try_quote(&plan)?);
        let command = format!("make exercise N={}", self.exercise.number);
        fs::write(&page, read(&page)?.replace(&suggestion, &command))?;
        let replay = command_line(&self.simulator, &["run", "--plan", &plan])?;
        println!("\ntimeline: {page}\nreplay:   {replay}");
        Ok(())
    }

    /// Shows the last lines that the learner's code prints in a run, if there are any.
    fn show_printed(&self, plan: &str) -> Result<()> {
        let (_, trace) = self.simulate(&["run", RAW, "--plan", plan])?;
        let printed = printed_lines(&trace);
        if !printed.is_empty() {
            let (last, file) =
                (printed.len().min(MAX_PRINTED_LINES), self.output.join("trace.txt"));
            fs::write(&file, &trace)?;
            println!("\nThe last {last} of {} lines that your code printed:", printed.len());
            printed[printed.len() - last..].iter().for_each(|line| println!("  {line}"));
            println!("All of them, among the events of that run: {}", file.display());
        }
        Ok(())
    }

    fn plans(&self) -> Result<Vec<PathBuf>> {
        let mut plans =
            fs::read_dir(PLANS)?.map(|it| Ok(it?.path())).collect::<Result<Vec<_>>>()?;
        plans.retain(|file| file.extension().is_some_and(|it| it == "plan"));
        let own = format!("{PLANS}/{}-", self.exercise.number);
        plans.sort_by_key(|file| (!file.to_string_lossy().starts_with(&own), file.clone()));
        let count = plans.len() + RANDOM_PLANS;
        let mut seed = 0;
        while plans.len() < count {
            seed += 1;
            let (_, plan) = self.simulate(&["plan", "--seed", &seed.to_string()])?;
            if duration_micros(&plan).is_some_and(|micros| micros > MAX_PLAN_MICROS) {
                continue;
            }
            let file = self.output.join(format!("seed-{seed}.plan"));
            // A failure in a small world has no plan to shrink and no timeline.
            fs::write(&file, plan.replace("\nsmall-worlds on\n", "\n"))?;
            plans.push(file);
        }
        Ok(plans)
    }

    /// Runs the simulator. Returns whether it succeeded, and its output.
    fn simulate(&self, args: &[&str]) -> Result<(bool, String)> {
        run_limited(&self.simulator, args, &self.output.join("output"), CPU_SECONDS)
    }
}

/// Returns the duration of a generated plan, unless it has the default one.
fn duration_micros(plan: &str) -> Option<u64> {
    let text = plan.lines().find_map(|line| line.strip_prefix("duration "))?;
    [("us", 1), ("ms", 1_000), ("s", 1_000_000)].into_iter().find_map(|(unit, micros)| {
        let count: u64 = text.strip_suffix(unit)?.parse().ok()?;
        Some(count * micros)
    })
}

/// stdout and stderr go to one `file`, so that `println!` and `dbg!` appear among the events.
fn run_limited(
    program: &Path,
    args: &[&str],
    file: &Path,
    cpu_seconds: u32,
) -> Result<(bool, String)> {
    let (mut command, output) = (Command::new("sh"), File::create(file)?);
    let script = format!(
        r#"ulimit -c 0; ulimit -f {OUTPUT_BLOCKS}; ulimit -S -t {cpu_seconds}; exec "$0" "$@""#
    );
    command.args(["-c", &script]).arg(program).args(args);
    let status = command.stdout(output.try_clone()?).stderr(output).status()?;
    let run = command_line(program, args)?;
    let file = file.display();
    match status.code() {
        Some(0 | 1) => Ok((status.success(), read(file.to_string())?)),
        None if status.signal() == Some(SIGXCPU) => Err(format!(
            "look for an infinite loop in your code: a simulation has used {cpu_seconds} s of CPU time\n\
             replay: {run}\noutput: {file}"
        )
        .into()),
        None if status.signal() == Some(SIGXFSZ) => {
            Err(format!("`{run}` prints too much; look for an infinite loop. Its output is in {file}").into())
        }
        Some(_) | None => Err(format!("`{run}` failed ({status}). Its output is in {file}").into()),
    }
}

/// Returns a run's summary without its next command, which would run the real code.
fn explanation(output: &str) -> &str {
    let summary = output.rsplit_once(SUMMARY).map_or(output, |(_, summary)| summary);
    summary.rsplit_once("Next:").map_or(summary, |(summary, _)| summary)
}

/// Returns the lines between a trace's events, each after the time and member of the preceding event.
fn printed_lines(trace: &str) -> Vec<String> {
    let (mut printed, mut before_last_event, mut event) = (Vec::new(), 0, None);
    // The summary after the verdict repeats some events.
    let trace = trace.rsplit_once("\nverdict: ").map_or(trace, |(events, _)| events);
    for line in trace.lines() {
        // An event begins with its number and its time.
        let mut words = line.split_whitespace().skip(1);
        let time = words.next().and_then(|word| word.split_once('.'));
        let is_number = |digits: &str| digits.parse::<u64>().is_ok();
        match (time, &event) {
            (Some((seconds, micros)), _)
                if is_number(seconds) && is_number(micros) && micros.len() == 6 =>
            {
                event = Some(format!("{seconds}.{micros} {}", words.next().unwrap_or_default()));
                before_last_event = printed.len();
            }
            (_, Some(event)) => printed.push(format!("after {event}: {line}")),
            (_, None) => {}
        }
    }
    printed.truncate(before_last_event);
    printed
}

/// Formats a command for the shell.
fn command_line(program: &Path, args: &[&str]) -> Result<String> {
    let program = program.to_string_lossy();
    Ok(shlex::try_join([&*program].into_iter().chain(args.iter().copied()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cpu_time_counts_toward_an_infinite_loop() {
        let file = std::env::temp_dir().join(format!("quorate-grader-{}", std::process::id()));
        let run = |script| run_limited(Path::new("sh"), &["-c", script], &file, 1);
        assert_eq!(run("sleep 2; echo a; echo b >&2").unwrap(), (true, "a\nb\n".to_owned()));
        let error = run("while :; do :; done").unwrap_err();
        fs::remove_file(&file).unwrap();
        assert!(error.to_string().contains("infinite loop"), "{error}");
    }

    #[test]
    fn a_duration_is_read_in_each_unit() {
        let plans = ["duration 455s", "seed 1\nduration 24980ms", "duration 7us", "seed 1"];
        assert_eq!(
            plans.map(duration_micros),
            [Some(455_000_000), Some(24_980_000), Some(7), None]
        );
    }

    #[test]
    fn printed_lines_are_those_between_events() {
        let trace = "seed 1\n  1   0.000010 n2 start 1\n1.5 votes\n  2   0.000020 heal\n\
                     verdict: VIOLATION\nHistory:\n  2  0.000020 heal\n";
        assert_eq!(printed_lines(trace), ["after 0.000010 n2: 1.5 votes"]);
    }
}
