//! Grades a student's Raft, in any language. The handout is `docs/lab/README.md`.
//!
//! ```text
//!   seed --> plan --> run: nodes (processes) <--JSON lines--> network, disks, timers, clients
//!                      \\--> checks --> failure --> shrink --> summary, timeline
//! ```
//! The lab knows nothing of Quorate's Raft, or of the student's messages. Any correct Raft passes.

mod args;
mod checks;
mod grade;
mod guardian;
mod json;
mod keyed_rng;
mod kits;
mod plan;
mod process;
mod procfs;
mod protocol;
mod report;
mod run;
mod search;
mod stage;
mod sweep;
mod tally;
mod trace;
mod watchdog;

use std::fmt::Display;
use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use clap::Parser as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::Value;
use signal_hook::consts::{SIGINT, SIGQUIT, SIGTERM};

use crate::args::{Args, Subcommand};
use crate::grade::Grader;
use crate::guardian::Guardian;
use crate::process::{Abort, Program};
use crate::search::Search;
use crate::stage::Stage;
use crate::sweep::Sweep;

/// The file descriptors of one run: three for each node, and those of one that is starting.
const DESCRIPTORS_PER_JOB: u64 = 32;
const RESERVED_DESCRIPTORS: u64 = 16;

/// In the order of their precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Verdict {
    Passed,
    /// Nothing has failed, but the runs have not tested what they should, or the lab could not run.
    Inconclusive,
    Failed,
}

fn main() -> ExitCode {
    let (args, mut grades) = (Args::parse(), Vec::new());
    let (verdict, error) = match execute(&args, &mut grades) {
        Ok(verdict) => (verdict, None),
        Err(Abort::Interrupted) => return ExitCode::from(130),
        Err(Abort::Error(error)) => (Verdict::Inconclusive, Some(error)),
    };
    if args.json {
        say(json::grades(verdict, &grades, error.as_deref()));
    }
    if let Some(error) = error {
        eprintln!("error: {error}");
    }
    match verdict {
        Verdict::Passed => ExitCode::SUCCESS,
        Verdict::Failed => ExitCode::FAILURE,
        Verdict::Inconclusive => ExitCode::from(2),
    }
}

/// With `--json`, it adds the grade of each stage to `grades`.
fn execute(args: &Args, grades: &mut Vec<Value>) -> Result<Verdict, Abort> {
    if let Some(Subcommand::New { kit, directory }) = &args.subcommand {
        say(kit.copy(directory).map_err(Abort::Error)?);
        return Ok(Verdict::Passed);
    }
    let stages = if args.stage.is_empty() { &Stage::ALL[..] } else { &args.stage };
    if args.keep.is_some() && (stages.len() > 1 || args.seeds.end - args.seeds.start > 1) {
        return Err(Abort::Error("a shrunk run needs its one stage and its one seed".to_owned()));
    }
    let search = Search { program: &Arc::new(program(args)?), jobs: jobs(args) };
    let mut worst = Verdict::Passed;
    for stage in stages {
        let sweep = Sweep::new(search, *stage, args.seeds.clone(), args.options)?;
        if args.json {
            let (verdict, grade) = json::grade(&sweep, args.allow_nondeterminism)?;
            worst = worst.max(verdict);
            grades.push(grade);
        } else if let verdict = (Grader { args, sweep }).grade()?
            && verdict != Verdict::Passed
        {
            return Ok(verdict);
        }
    }
    Ok(worst)
}

fn program(args: &Args) -> Result<Program, Abort> {
    if let Some(directory) = args.dir.as_ref().filter(|path| !path.is_dir()) {
        return Err(Abort::Error(format!("{} is not a directory", directory.display())));
    }
    // SIGHUP keeps its disposition, which `nohup` sets. If it ends the lab, the guardian ends the nodes.
    let is_interrupted = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGQUIT, SIGTERM] {
        let registered = signal_hook::flag::register(signal, Arc::clone(&is_interrupted));
        registered.map_err(|error| Abort::Error(format!("cannot handle signals: {error}")))?;
    }
    // A command in quotes is one for the shell, unless it is the name of a file.
    let is_file = |name| args.dir.clone().unwrap_or_default().join(name).exists();
    let command = match &args.command[..] {
        [line] if line.contains(' ') && !is_file(line) => {
            ["sh", "-c", line].map(str::to_owned).into()
        }
        words => words.to_vec(),
    };
    let guardian = Guardian::start().map_err(|error| {
        Abort::Error(format!("cannot start /bin/sh to watch the nodes: {error}"))
    })?;
    Ok(Program {
        command,
        directory: args.dir.clone(),
        limits: args.limits,
        guardian,
        is_interrupted,
    })
}

/// Returns how many runs the descriptors allow at once, after raising their soft limit.
fn jobs(args: &Args) -> usize {
    let wanted =
        args.jobs.or(std::thread::available_parallelism().ok()).map_or(1, NonZeroUsize::get);
    let needed =
        DESCRIPTORS_PER_JOB.saturating_mul(wanted as u64).saturating_add(RESERVED_DESCRIPTORS);
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current.is_some_and(|current| current < needed) {
        let current = Some(maximum.map_or(needed, |maximum| maximum.min(needed)));
        // If that fails, fewer runs share the limit.
        let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
    }
    let available = getrlimit(Resource::Nofile).current.unwrap_or(needed).min(needed);
    (available.saturating_sub(RESERVED_DESCRIPTORS) / DESCRIPTORS_PER_JOB).max(1) as usize
}

/// Prints a line. A closed stdout, as with `| head`, leaves only the exit code.
fn say(line: impl Display) {
    let _ = writeln!(io::stdout(), "{line}");
}
