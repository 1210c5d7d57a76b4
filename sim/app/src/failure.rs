//! The report of a failed seed, and the file of its timeline page.

use std::backtrace::Backtrace;
use std::path::PathBuf;
use std::time::Duration;
use std::{env, fmt, fs, io, thread};

use quorate_seeds::SEEDS_VARIABLE;
use quorate_sim::base::shell::quote;
use quorate_sim::base::violation::{Invariant, Violation};

/// Which side of a test has failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Culprit {
    /// The test or one of its tasks panicked, returned an error, or did not finish.
    Application,
    /// The cluster violated an invariant. This is a bug in Quorate or its simulator.
    Cluster,
    /// The check of the clients' history reached its limit, so the test has no verdict.
    Checker,
}

/// The first seed that failed.
#[non_exhaustive]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// Which side has failed.
    pub culprit: Culprit,
    /// The panic, error or violation.
    pub message: String,
    /// The simulated time since the members started.
    pub time: Duration,
    /// Whether a second run of the seed had the same events, and failed too.
    pub is_reproducible: bool,
    /// The timeline page, or the reason why there is none.
    pub timeline: io::Result<PathBuf>,
    pub(crate) details: Box<Details>,
}

/// The parts of a failure that only its report shows.
pub(crate) struct Details {
    pub test: String,
    pub backtrace: Option<Box<Backtrace>>,
    /// The faults and last calls, of a shrunk run if there is one.
    pub journal: String,
    pub is_on_tokio: bool,
}

impl Culprit {
    /// Returns the side that a violation blames, and its description, unless the application's own
    /// error is the result. That error needs no verdict on the history.
    pub(crate) fn of(violation: &Violation, has_error: bool) -> Option<(Self, String)> {
        if violation.invariant == Invariant::Application {
            None
        } else if violation.invariant == Invariant::Undecided {
            (!has_error).then(|| (Self::Checker, violation.what.clone()))
        } else {
            Some((Self::Cluster, format!("violation of {violation}")))
        }
    }

    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Application => "",
            Self::Cluster => "This is a bug in Quorate or its simulator. Please report it.\n",
            Self::Checker => {
                "Shorten the run, or let the application read or watch what it writes.\n"
            }
        }
    }
}

impl fmt::Display for Culprit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Application => "the application",
            Self::Cluster => "the cluster",
            Self::Checker => "the history check",
        })
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, culprit, message, time, .. } = self;
        let Details { test, backtrace, journal, is_on_tokio } = &*self.details;
        writeln!(f, "seed {seed}: {culprit} failed at {:.3} s: {message}", time.as_secs_f64())?;
        if let Some(backtrace) = backtrace {
            writeln!(f, "{backtrace}")?;
        }
        f.write_str(culprit.advice())?;
        // madsim makes `pthread_attr_init` fail, which the standard library asserts.
        if ["library/std/src/sys/", "thread", "left: -1"].iter().all(|it| message.contains(it)) {
            writeln!(f, "Threads cannot be simulated. Use a task, or test with `quorate-chaos`.")?;
        }
        if message.contains("Tokio 1.x runtime") {
            writeln!(
                f,
                "Use `madsim::task` and `madsim::time` instead of tokio's tasks and timers, and \
                 `Client::from_channel` instead of `Client::connect`. Or enable the feature \
                 `tokio-bridge`, and call `Test::on_tokio`."
            )?;
        }
        if !self.is_reproducible && *is_on_tokio {
            writeln!(
                f,
                "A second run of this seed differed. `Channel::url` uses real TCP, so prefer \
                 `Client::from_channel`. Also look for other I/O, and state that outlives a run."
            )?;
        } else if !self.is_reproducible {
            writeln!(
                f,
                "A second run of this seed differed. Look for `select!` without `biased;`, \
                 `tokio::sync::watch`, real I/O, and state that outlives a run."
            )?;
        }
        f.write_str(journal)?;
        match &self.timeline {
            Ok(path) => writeln!(f, "timeline: {}", path.display())?,
            Err(error) => writeln!(f, "no timeline: {error}")?,
        }
        write!(f, "replay: {}", replay_command(test, *seed))
    }
}

/// Shows the report, because that is how `unwrap` and a test that returns an error print it.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl std::error::Error for Failure {}

/// Returns the name of the current test, which the test harness gives to its thread.
pub(crate) fn test_name() -> String {
    thread::current().name().filter(|name| *name != "main").unwrap_or_default().to_owned()
}

pub(crate) fn replay_command(test: &str, seed: u64) -> String {
    // Cargo passes its environment on to the test.
    let flags = env::var("RUSTFLAGS").map(|flags| format!("RUSTFLAGS={} ", quote(&flags)));
    let runs_ignored = env::args_os().any(|it| it == "--ignored" || it == "--include-ignored");
    let ignored = if runs_ignored { " -- --include-ignored" } else { "" };
    format!("{SEEDS_VARIABLE}={seed} {}cargo test {test}{ignored}", flags.unwrap_or_default())
}

/// Writes a page below cargo's target directory, or the current one if the test has been moved.
pub(crate) fn write_page(test: &str, seed: u64, page: &str) -> io::Result<PathBuf> {
    let binary = env::current_exe()?;
    let deps = binary.parent().filter(|directory| directory.ends_with("deps"));
    let target = deps.and_then(|deps| deps.ancestors().nth(2));
    let directory = target.unwrap_or(".".as_ref()).join("timelines");
    let binary = binary.file_stem().unwrap_or_default().to_string_lossy();
    let name = format!("{}-{test}-{seed}", binary.split('-').next().unwrap_or_default());
    let name = name.replace("::", "-").replace(|it: char| !it.is_alphanumeric() && it != '_', "-");
    let path = directory.join(name + ".html");
    match fs::create_dir_all(directory).and_then(|()| fs::write(&path, page)) {
        Ok(()) => Ok(path),
        Err(error) => {
            Err(io::Error::new(error.kind(), format!("cannot write {}: {error}", path.display())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_undecided_history_is_no_pass_and_hides_no_error_of_the_application() {
        for (invariant, has_error, expected) in [
            (Invariant::Undecided, false, Some(Culprit::Checker)),
            (Invariant::Undecided, true, None),
            (Invariant::Linearizability, true, Some(Culprit::Cluster)),
            (Invariant::Application, true, None),
        ] {
            let blamed = Culprit::of(&Violation::new(invariant, String::new()), has_error);
            assert_eq!(blamed.map(|(culprit, _)| culprit), expected, "{invariant:?}");
        }
    }
}
