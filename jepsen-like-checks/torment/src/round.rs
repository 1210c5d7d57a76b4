//! One round: bootstraps a cluster, injects faults under load, lets it recover, and checks the
//! history.
//!
//! ```text
//! bootstrap --> load ------------------------------------> final reads --> stop --> check
//!                +-- faults --> heal --> quiet period --+
//! ```
//!
//! The quiet period is long enough for an unrenewed lease to become overdue.

use std::path::PathBuf;
use std::time::Duration;

use indicatif::ProgressBar;
use quorate_checks::explain::Violation;
use quorate_checks::history::{Healthy, History, PutRequest, RangeRequest, Record, Request};
use quorate_checks::lease::Bounds;
use quorate_checks::revision::endpoints;
use quorate_checks::{Report, check};
use rustix::fs::statvfs;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use crate::client::Reply;
use crate::cluster::Cluster;
use crate::expected::Guarantees;
use crate::faults::{self, RECOVERY_TIMEOUT, RoundError};
use crate::load::{Load, LoadContext};
use crate::operator::Operator;
use crate::random::Random;
use crate::recorder::Tally;
use crate::report::print_line;
use crate::schedule::Schedule;

const FAULT_PERIOD: Duration = Duration::from_secs(42);
/// Covers a TTL of 2 s plus the time that a store may take to expire the lease.
const QUIET_PERIOD: Duration = Duration::from_secs(13);
/// How long members may take to converge after the writes stop.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(30);
/// With less free disk space than this, a failure is not attributed to the server.
const MIN_FREE_BYTES: u64 = 128 << 20;

/// The configuration of a round.
#[derive(Debug)]
pub(crate) struct Round {
    /// The cluster size and the faults.
    pub schedule: Schedule,
    /// The server, with flags for all members.
    pub command: Vec<String>,
    /// The server that replaces it during the round, if any.
    pub migrates_to: Option<Vec<String>>,
    /// The guarantees to check.
    pub guarantees: Guarantees,
    /// The round's working directory.
    pub directory: PathBuf,
    /// The first of its ports.
    pub port: u16,
}

/// The result of a round.
#[derive(Debug)]
pub(crate) struct Outcome {
    /// What clients saw.
    pub history: History,
    /// Totals for the history.
    pub tally: Tally,
    /// The number of steps that were executed.
    pub steps: usize,
    /// The result of checking the history.
    pub checked: Result<Report, Violation>,
    /// Violations that were observed directly, such as a crash.
    pub violations: Vec<String>,
}

impl Round {
    /// Runs the round and reports its progress.
    ///
    /// # Errors
    /// The harness failed, which implies nothing about the server.
    pub(crate) async fn run(&self, progress_bar: &ProgressBar) -> Result<Outcome, String> {
        let mut cluster =
            Cluster::new(&self.schedule, &self.command, &self.directory, self.port).await?;
        faults::heal(&mut cluster).map_err(RoundError::into_text)?;
        if let Some(delay) = self.schedule.bootstrap_kill_delay {
            sleep(delay).await;
            faults::kill_all(&mut cluster).await.map_err(RoundError::into_text)?;
            faults::heal(&mut cluster).map_err(RoundError::into_text)?;
        }
        if let Err(reason) = cluster.ready(RECOVERY_TIMEOUT).await {
            return self.handle_failed_bootstrap(cluster, &reason).await;
        }
        let context = LoadContext::new(cluster.addresses.clone(), self.guarantees);
        let mut random = Random::new(!self.schedule.seed);
        let load = Load::start(&context, &mut random);
        let operator = Operator::start(cluster.addresses.clone(), random.fork());
        let (steps, mut result) = self.inject_faults(&mut cluster, &context, progress_bar).await;
        if result.is_ok() {
            progress_bar.set_message("faults healed: waiting for all members");
            result = recover(&mut cluster, &context, progress_bar).await;
        }
        drop(operator);
        load.stop().await?;
        let mut violations =
            Vec::from_iter(result.err().map(|stop| self.classify_error(stop)).transpose()?);
        if violations.is_empty() {
            progress_bar.set_message("running final requests and comparing hashes");
            violations.extend(final_requests(&context, &mut random).await.err());
            violations.extend(cluster.wait_until_consistent(CONVERGENCE_TIMEOUT).await.err());
        }
        violations.extend(stop(&mut cluster, self.guarantees).await);
        cluster.close().await;
        progress_bar.set_message("checking the history");
        let tally = context.recorder.tally();
        if violations.is_empty() && tally.events == 0 {
            violations.push("no watcher received any event".to_owned());
        }
        let history = History::of(context.recorder.take());
        let history =
            history.map_err(|(_, reason)| format!("the history is malformed: {reason}"))?;
        let bounds = self.guarantees.leases();
        let (history, checked) = tokio::task::spawn_blocking(move || {
            let checked = check_history(&history, bounds);
            (history, checked)
        })
        .await
        .map_err(|error| format!("the checker failed: {error}"))?;
        Ok(Outcome { history, tally, steps, checked, violations })
    }

    /// Returns the message of a violation, or an error if the server is not at fault.
    fn classify_error(&self, stop: RoundError) -> Result<String, String> {
        let free = statvfs(&self.directory).map(|disk| disk.f_bavail * disk.f_frsize);
        match stop {
            RoundError::Violation(message) if free.is_ok_and(|free| free < MIN_FREE_BYTES) => Err(
                format!("the disk of {} is nearly full, and {message}", self.directory.display()),
            ),
            RoundError::Violation(message) => Ok(message),
            RoundError::Harness(error) => Err(error),
        }
    }

    /// Handles a cluster that never became ready. That is a violation only if it was killed during
    /// bootstrap, and an undisturbed cluster does start.
    async fn handle_failed_bootstrap(
        &self,
        cluster: Cluster,
        error: &str,
    ) -> Result<Outcome, String> {
        let output = cluster.members[0].output();
        cluster.close().await;
        if self.schedule.bootstrap_kill_delay.is_none() || !self.starts_undisturbed().await {
            let last = output.lines().last().unwrap_or("(no output)");
            return Err(format!(
                "the cluster failed to start: {error}; last log line of m1: {last}; the full logs \
                 are in {}",
                self.directory.display()
            ));
        }
        let history = History::default();
        Ok(Outcome {
            checked: check_history(&history, self.guarantees.leases()),
            history,
            tally: Tally::default(),
            steps: 0,
            violations: vec![format!(
                "the cluster failed to restart after being killed during bootstrap: {error}"
            )],
        })
    }

    async fn starts_undisturbed(&self) -> bool {
        let schedule = Schedule { steps: Vec::new(), ..self.schedule.clone() };
        let directory = self.directory.join("undisturbed");
        let created = std::fs::create_dir(&directory).map_err(|error| error.to_string());
        let started = async {
            created?;
            let mut cluster = Cluster::new(&schedule, &self.command, &directory, self.port).await?;
            faults::heal(&mut cluster).map_err(RoundError::into_text)?;
            cluster.ready(RECOVERY_TIMEOUT).await
        };
        started.await.is_ok()
    }

    /// Runs the schedule until time is up. Returns the number of executed steps, and the result of
    /// the last.
    async fn inject_faults(
        &self,
        cluster: &mut Cluster,
        context: &LoadContext,
        progress_bar: &ProgressBar,
    ) -> (usize, Result<(), RoundError>) {
        let deadline = Instant::now() + FAULT_PERIOD;
        let report = |step: String| {
            let at = context.recorder.now().0 / 1_000_000;
            progress_bar.suspend(|| print_line(&format!("{at:5} s  {step}")));
        };
        if let Some(command) = &self.migrates_to {
            let mut random = Random::new(self.schedule.seed.rotate_left(32));
            if let Err(error) = faults::migrate(cluster, command, &mut random, report).await {
                return (0, Err(error));
            }
        }
        for (index, step) in self.schedule.steps.iter().enumerate() {
            if Instant::now() >= deadline {
                return (index, Ok(()));
            }
            report(step.to_string());
            let tally = context.recorder.tally();
            progress_bar.set_message(format!(
                "{} responses, {} unknown: {step}",
                tally.completed, tally.unknown
            ));
            if let Err(error) = faults::run_step(cluster, step, self.guarantees).await {
                return (index + 1, Err(error));
            }
        }
        (self.schedule.steps.len(), Ok(()))
    }
}

/// Runs all checkers, including the endpoint rule, since each incarnation of a member is its own
/// endpoint.
fn check_history(history: &History, bounds: Bounds) -> Result<Report, Violation> {
    let report = check(history, bounds)?;
    endpoints(history).map_err(Violation::Order)?;
    Ok(report)
}

/// Undoes all faults, waits for recovery, and records the quiet period as a healthy interval.
async fn recover(
    cluster: &mut Cluster,
    context: &LoadContext,
    progress_bar: &ProgressBar,
) -> Result<(), RoundError> {
    faults::heal(cluster)?;
    let ready = cluster.ready(RECOVERY_TIMEOUT).await;
    ready.map_err(|error| {
        format!("the cluster did not recover after all faults were healed: {error}")
    })?;
    let from = context.recorder.now();
    progress_bar.set_message("waiting for leases to expire");
    sleep(QUIET_PERIOD).await;
    let until = context.recorder.now();
    context.recorder.record(Record::Healthy(Healthy { from, until }));
    Ok(())
}

/// Reads the whole keyspace and writes once through each member, so that lost writes show in the
/// history.
async fn final_requests(context: &LoadContext, random: &mut Random) -> Result<(), String> {
    for (index, address) in context.members.iter().enumerate() {
        let mut client = context.client(random.fork()).pinned_to(index);
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let value = format!("{}.last", client.id().0).into();
        let put = PutRequest { key: "k0".into(), value, ..Default::default() };
        for request in [Request::Range(all), Request::Put(put)] {
            let kind = request.kind();
            if !matches!(client.call(request).await, Reply::Ok(_)) {
                return Err(format!(
                    "{} failed a {kind} request after all faults were healed",
                    address.name()
                ));
            }
        }
    }
    Ok(())
}

/// Stops all members with SIGTERM. Returns any failures to stop, and crashes in their logs.
async fn stop(cluster: &mut Cluster, guarantees: Guarantees) -> Vec<String> {
    let mut violations = Vec::new();
    cluster.members.iter().for_each(|member| member.signal(Signal::TERM));
    for member in &mut cluster.members {
        violations.extend(member.stop(Signal::TERM).await.err());
        let output = member.output();
        let crash = guarantees.find_crash(&output);
        violations
            .extend(crash.map(|progress_bar| format!("{} logged: {progress_bar}", member.name())));
    }
    violations
}
