//! `make torment`: fault injection into a real cluster of any etcd-compatible server.
//!
//! - A seed determines which faults happen, and when (`schedule.rs`).
//! - The faults are injected with signals, a peer proxy and file changes (`faults.rs`,
//!   `forward.rs`).
//! - Clients run a workload and record all that they see (`load/`, `client.rs`, `recorder.rs`).
//! - An operator defragments and backs up the members (`operator.rs`).
//! - `quorate-checks` checks the resulting history (`round.rs`, `report.rs`).
//!
//! The server is a black box, controlled through its API, flags and process. Only the `.proto`
//! files are shared with Quorate.
//!
//! Everything runs on one thread, because a member is killed when the thread that spawned it exits
//! (`child.rs`).

mod address;
mod child;
mod client;
mod cluster;
mod expected;
mod faults;
mod forward;
mod load;
mod member;
mod operator;
mod options;
mod platform;
mod ports;
mod random;
mod recorder;
mod report;
mod round;
mod schedule;
mod wire;

use std::cell::Cell;
use std::fs;
use std::mem::MaybeUninit;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use clap::Parser;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::signal::unix::{SignalKind, signal};

use expected::Guarantees;
use options::Options;
use report::{Failure, Total, print_line};
use round::{Outcome, Round};
use schedule::{Kind, Schedule};

fn main() -> ExitCode {
    if let Some(code) = child::exec_member(std::env::args_os().skip(1)) {
        return code;
    }
    let mut options = Options::parse();
    if !platform::IS_SUPPORTED {
        eprintln!("torment: fault injection into real processes requires Linux");
        return ExitCode::from(2);
    }
    if let Err(reason) = select_faults(&mut options) {
        eprintln!("torment: {reason}");
        return ExitCode::from(2);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let result = runtime.map_err(|error| error.to_string()).and_then(|runtime| {
        runtime.block_on(async {
            tokio::select! {
                result = torment(&options) => result,
                name = interrupted() => Err(format!("received {name}; stopped all members")),
            }
        })
    });
    match result {
        Ok(None) => ExitCode::SUCCESS,
        Ok(Some(failure)) => ExitCode::from(failure.code()),
        Err(reason) => {
            eprintln!("torment: {reason}");
            ExitCode::from(2)
        }
    }
}

/// Selects the requested faults, or by default all that the server's guarantees cover and this
/// machine supports.
fn select_faults(options: &mut Options) -> Result<(), String> {
    let is_explicit = !options.faults.is_empty();
    if !is_explicit {
        options.faults = options.promises.faults();
    }
    if !options.faults.contains(&Kind::Disk) {
        return Ok(());
    }
    match faults::disk::enter_mount_namespace() {
        Err(error) if is_explicit => {
            Err(format!("--faults disk: cannot mount a size-limited file system: {error}"))
        }
        Err(error) => {
            print_line(&format!(
                "skipping disk faults: cannot mount a size-limited file system: {error}"
            ));
            options.faults.retain(|kind| *kind != Kind::Disk);
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}

/// Waits for a termination signal, and returns its name.
async fn interrupted() -> &'static str {
    let wait = async |kind: SignalKind| match signal(kind) {
        Ok(mut signal) => signal.recv().await.is_some(),
        Err(_) => std::future::pending().await,
    };
    tokio::select! {
        _ = wait(SignalKind::interrupt()) => "SIGINT",
        _ = wait(SignalKind::terminate()) => "SIGTERM",
        _ = wait(SignalKind::hangup()), if !ignores_hangup() => "SIGHUP",
    }
}

/// Whether this process runs under `nohup`.
fn ignores_hangup() -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action, the call only fills in the current one. Zeros are valid too.
    let action = unsafe {
        libc::sigaction(libc::SIGHUP, std::ptr::null(), action.as_mut_ptr());
        action.assume_init()
    };
    action.sa_sigaction == libc::SIG_IGN
}

/// Splits a command at spaces, unless all of it is the name of a file.
fn words(command: &str) -> Vec<String> {
    if Path::new(command).is_file() {
        return vec![command.to_owned()];
    }
    command.split_whitespace().map(str::to_owned).collect()
}

/// Runs one round per requested minute, and stops at the first failure.
async fn torment(options: &Options) -> Result<Option<Failure>, String> {
    let first = options.seed.unwrap_or_else(seed_from_clock);
    let progress_bar = progress();
    let mut total = Total::default();
    for seed in (0..options.minutes).map(|offset| first.wrapping_add(offset)) {
        let schedule = Schedule::generate(seed, &options.faults);
        let ports = cluster::PORTS * u16::try_from(schedule.members).unwrap_or(0);
        let directory = options.directory.join(format!("seed-{seed}"));
        let scratch = Scratch::new(&directory)?;
        let port = ports::find_range(options.port, ports)?;
        progress_bar.set_prefix(format!("seed {seed}"));
        let round = Round {
            schedule,
            command: words(options.from.as_ref().unwrap_or(&options.server)),
            migrates_to: options.from.as_ref().map(|_| words(&options.server)),
            guarantees: options.promises,
            directory,
            port,
        };
        progress_bar.suspend(|| print_line(&report::heading(&round.schedule)));
        let outcome = round.run(&progress_bar).await.inspect_err(|_| scratch.keep())?;
        total.add(&round, &outcome);
        if let Some(failure) = conclude(options, &round, &outcome, &scratch, &progress_bar) {
            print_line(&failure.summary(seed, &total));
            return Ok(Some(failure));
        }
    }
    progress_bar.finish_and_clear();
    print_line(&format!("torment: no violations found; {total}"));
    Ok(None)
}

/// Prints the verdict of a round, and keeps its files unless it passed.
fn conclude(
    options: &Options,
    round: &Round,
    outcome: &Outcome,
    scratch: &Scratch,
    progress_bar: &ProgressBar,
) -> Option<Failure> {
    let Some((failure, explanation)) = report::failure(outcome) else {
        let seed = round.schedule.seed;
        progress_bar.suspend(|| {
            print_line(&format!("seed {seed}: no violations found in {} steps", outcome.steps));
        });
        return None;
    };
    progress_bar.finish_and_clear();
    let instructions = rerun_instructions(options, round);
    print_line(&format!("\n{explanation}\n\n{instructions}"));
    scratch.keep();
    match report::save(round, outcome, &instructions) {
        Ok(Some(page)) => print_line(&format!("page:    {}", page.display())),
        Ok(None) => {}
        Err(error) => print_line(&format!("cannot save the history: {error}")),
    }
    Some(failure)
}

/// Returns the instructions for rerunning a round and rechecking its history.
fn rerun_instructions(options: &Options, round: &Round) -> String {
    let kinds: Vec<String> = options.faults.iter().map(ToString::to_string).collect();
    let directory = round.directory.display();
    let history = quote(&format!("{directory}/history.json"));
    let server = match (&options.from, options.promises) {
        (Some(etcd), _) => format!("FROM={} ", quote(etcd)),
        (None, Guarantees::Etcd) => format!("ETCD={} ", quote(&options.server)),
        (None, Guarantees::Quorate) => String::new(),
    };
    format!(
        "saved in {directory}\n\
         rerun:   make torment {server}SEED={} MINUTES=1 FAULTS={}\n\
         recheck: cargo run --release -p quorate-check -- {history}",
        round.schedule.seed,
        kinds.join(","),
    )
}

/// Quotes a word for the shell, if it needs that.
fn quote(word: &str) -> String {
    shlex::try_quote(word).expect("an argument or a path has no NUL byte").into_owned()
}

fn progress() -> ProgressBar {
    let style = ProgressStyle::with_template("{spinner} {elapsed} {prefix}: {wide_msg}");
    let progress_bar = ProgressBar::new_spinner().with_style(style.expect("a valid template"));
    progress_bar.enable_steady_tick(Duration::from_millis(200));
    progress_bar
}

/// The directory of a round, which is deleted on drop unless `keep` was called.
struct Scratch {
    directory: PathBuf,
    kept: Cell<bool>,
}

impl Scratch {
    /// Creates an empty directory. A saved failure from an earlier run is renamed, because it may
    /// not reproduce.
    fn new(directory: &Path) -> Result<Self, String> {
        let mut names = (1..).map(|count: u64| directory.with_extension(count.to_string()));
        let cleared = match names.find(|aside| !aside.exists()) {
            Some(aside) if directory.join(report::SCHEDULE).exists() => {
                fs::rename(directory, aside)
            }
            Some(_) | None => faults::remove(directory),
        };
        let created = cleared.and_then(|()| fs::create_dir_all(directory));
        created.map_err(|error| format!("{}: {error}", directory.display()))?;
        Ok(Self { directory: directory.to_owned(), kept: Cell::new(false) })
    }

    fn keep(&self) {
        self.kept.set(true);
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.kept.get() {
            for member in fs::read_dir(&self.directory).into_iter().flatten().flatten() {
                faults::disk::destroy(&member.path());
            }
            // A failed cleanup is harmless.
            faults::remove(&self.directory).ok();
        }
    }
}

fn seed_from_clock() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_millis() as u64 % 1_000_000_000
}

#[cfg(test)]
mod tests {
    use quorate_checks::history::History;
    use quorate_checks::linearizable::{Undecided, Verdict};

    use super::*;

    fn round_in(root: &Path) -> Round {
        Round {
            schedule: Schedule::generate(7, &[Kind::Kill]),
            command: Vec::new(),
            migrates_to: None,
            guarantees: Options::parse_from(["torment", "--server", "unused"]).promises,
            directory: root.join("seed-7"),
            port: 0,
        }
    }

    /// Concludes a round. Returns its failure, and whether its history was kept.
    fn concluded(is_decided: bool, problems: &[&str]) -> (Option<Failure>, bool) {
        let root = tempfile::tempdir().unwrap();
        let options = Options::parse_from(["torment", "--server", "unused"]);
        let round = round_in(root.path());
        let history = History::default();
        let mut checked = quorate_checks::check(&history, round.guarantees.leases()).unwrap();
        if !is_decided {
            checked.order = Verdict::Unknown(Undecided::Steps(1));
        }
        let outcome = Outcome {
            history,
            tally: recorder::Tally::default(),
            steps: 0,
            checked: Ok(checked),
            violations: problems.iter().map(ToString::to_string).collect(),
        };
        let scratch = Scratch::new(&round.directory).unwrap();
        let failure = conclude(&options, &round, &outcome, &scratch, &ProgressBar::hidden());
        drop(scratch);
        (failure, round.directory.join("history.json").exists())
    }

    #[test]
    fn an_undecided_round_fails_and_keeps_its_history() {
        assert_eq!(concluded(true, &[]), (None, false));
        assert_eq!(concluded(false, &[]), (Some(Failure::Undecided), true));
        assert_eq!(concluded(false, &["m1 crashed"]), (Some(Failure::Violation), true));
        assert_eq!(Failure::Undecided.code(), 2);
        assert!(Failure::Undecided.summary(7, &Total::default()).starts_with("torment: UNDECIDED"));
    }

    #[test]
    fn a_violation_in_the_history_is_saved_with_its_page() {
        let root = tempfile::tempdir().unwrap();
        let round = round_in(root.path());
        let put = |op: u64| {
            format!(
                r#"{{"op":{op},"client":1,"invoked":{op}0,"returned":{op}5,"request":{{"put":{{"key":"a"}}}},"outcome":{{"ok":{{"put":{{"revision":2}}}}}}}}"#
            )
        };
        let text = [r#"{"format":"quorate-history","version":2}"#, &put(1), &put(2)].join("\n");
        let history = History::read(text.as_bytes()).unwrap();
        let checked = quorate_checks::check(&history, round.guarantees.leases());
        let tally = recorder::Tally::default();
        let outcome = Outcome { history, tally, steps: 0, checked, violations: Vec::new() };
        fs::create_dir(&round.directory).unwrap();
        let page = report::save(&round, &outcome, "").unwrap().unwrap();
        assert!(fs::read_to_string(page).unwrap().contains(r#""invariant":"linearizability""#));
    }

    #[test]
    fn a_saved_failure_survives_reruns_of_its_seed() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("seed-7");
        for round in ["first", "second"] {
            Scratch::new(&directory).unwrap().keep();
            fs::write(directory.join(report::SCHEDULE), round).unwrap();
        }
        drop(Scratch::new(&directory).unwrap());
        let kept =
            |name: &str| fs::read_to_string(root.path().join(name).join(report::SCHEDULE)).ok();
        let kept = ["seed-7", "seed-7.1", "seed-7.2"].map(kept);
        assert_eq!(kept, [None, Some("first".to_owned()), Some("second".to_owned())]);
    }
}
