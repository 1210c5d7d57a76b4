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
use quorate_checks::explain::{AnyFinding, Finding};
use quorate_checks::history::{Healthy, History, PutRequest, RangeRequest, Record, Request};
use quorate_checks::lease::Bounds;
use quorate_checks::revision::endpoints;
use quorate_checks::{FullReport, examine_all};
use rustix::fs::statvfs;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use crate::client::Reply;
use crate::cluster::Cluster;
use crate::expected::Promises;
use crate::faults::{self, RECOVERY, Stop};
use crate::load::{Load, Scene};
use crate::operator::Operator;
use crate::random::Random;
use crate::recorder::Tally;
use crate::report::say;
use crate::schedule::Schedule;

const SPAN: Duration = Duration::from_secs(42);
/// Covers a TTL of 2 s plus the time that a store may take to expire the lease.
const CALM: Duration = Duration::from_secs(13);
/// How long members may take to converge after the writes stop.
const AGREEING: Duration = Duration::from_secs(30);
/// With less free disk space than this, a failure is not attributed to the server.
const LEAST_ROOM: u64 = 128 << 20;

/// The configuration of a round.
#[derive(Debug)]
pub struct Round {
    /// The cluster size and the faults.
    pub schedule: Schedule,
    /// The server, with flags for all members.
    pub command: Vec<String>,
    /// The server that replaces it during the round, if any.
    pub migrates_to: Option<Vec<String>>,
    /// The guarantees to check.
    pub promises: Promises,
    /// The round's working directory.
    pub directory: PathBuf,
    /// The first of its ports.
    pub port: u16,
}

/// The result of a round.
#[derive(Debug)]
pub struct Outcome {
    /// What clients saw.
    pub history: History,
    /// Totals for the history.
    pub tally: Tally,
    /// The number of steps that were executed.
    pub steps: usize,
    /// The result of checking the history.
    pub judged: Result<FullReport, AnyFinding>,
    /// Violations that were observed directly, such as a crash.
    pub wrong: Vec<String>,
}

impl Round {
    /// Runs the round and reports its progress.
    ///
    /// # Errors
    /// The harness failed, which implies nothing about the server.
    pub async fn run(&self, line: &ProgressBar) -> Result<Outcome, String> {
        let mut cluster =
            Cluster::new(&self.schedule, &self.command, &self.directory, self.port).await?;
        faults::heal(&mut cluster).map_err(Stop::into_text)?;
        if let Some(span) = self.schedule.first_life {
            sleep(span).await;
            faults::kill_all(&mut cluster).await.map_err(Stop::into_text)?;
            faults::heal(&mut cluster).map_err(Stop::into_text)?;
        }
        if let Err(why) = cluster.ready(RECOVERY).await {
            return self.stillborn(cluster, &why).await;
        }
        let scene = Scene::new(cluster.addresses.clone(), self.promises);
        let mut random = Random::new(!self.schedule.seed);
        let load = Load::start(&scene, &mut random);
        let operator = Operator::start(cluster.addresses.clone(), random.fork());
        let (steps, mut ended) = self.torment(&mut cluster, &scene, line).await;
        if ended.is_ok() {
            line.set_message("faults healed: waiting for all members");
            ended = calm(&mut cluster, &scene, line).await;
        }
        drop(operator);
        load.stop().await?;
        let mut wrong = Vec::from_iter(ended.err().map(|stop| self.finding(stop)).transpose()?);
        if wrong.is_empty() {
            line.set_message("running final requests and comparing hashes");
            wrong.extend(last_words(&scene, &mut random).await.err());
            wrong.extend(cluster.holds_one_state(AGREEING).await.err());
        }
        wrong.extend(stop(&mut cluster, self.promises).await);
        cluster.close().await;
        line.set_message("checking the history");
        let tally = scene.recorder.tally();
        if wrong.is_empty() && tally.events == 0 {
            wrong.push("no watcher received any event".to_owned());
        }
        let history = History::of(scene.recorder.take());
        let history = history.map_err(|(_, why)| format!("the history is malformed: {why}"))?;
        let history = history.with_locks(scene.recorder.take_locks());
        let bounds = self.promises.leases();
        let (history, judged) = tokio::task::spawn_blocking(move || {
            let judged = judge(&history, bounds);
            (history, judged)
        })
        .await
        .map_err(|error| format!("the checker failed: {error}"))?;
        Ok(Outcome { history, tally, steps, judged, wrong })
    }

    /// Returns the message of a violation, or an error if the server is not at fault.
    fn finding(&self, stop: Stop) -> Result<String, String> {
        let free = statvfs(&self.directory).map(|disk| disk.f_bavail * disk.f_frsize);
        match stop {
            Stop::Found(what) if free.is_ok_and(|free| free < LEAST_ROOM) => {
                Err(format!("the disk of {} is nearly full, and {what}", self.directory.display()))
            }
            Stop::Found(what) => Ok(what),
            Stop::Unable(why) => Err(why),
        }
    }

    /// Handles a cluster that never became ready. That is a violation only if it was killed during
    /// bootstrap, and an undisturbed cluster does start.
    async fn stillborn(&self, cluster: Cluster, why: &str) -> Result<Outcome, String> {
        let said = cluster.members[0].said();
        cluster.close().await;
        if self.schedule.first_life.is_none() || !self.starts_undisturbed().await {
            let last = said.lines().last().unwrap_or("(no output)");
            return Err(format!(
                "the cluster failed to start: {why}; last log line of m1: {last}; the full logs \
                 are in {}",
                self.directory.display()
            ));
        }
        let history = History::default();
        Ok(Outcome {
            judged: judge(&history, self.promises.leases()),
            history,
            tally: Tally::default(),
            steps: 0,
            wrong: vec![format!(
                "the cluster failed to restart after being killed during bootstrap: {why}"
            )],
        })
    }

    async fn starts_undisturbed(&self) -> bool {
        let schedule = Schedule { steps: Vec::new(), ..self.schedule.clone() };
        let directory = self.directory.join("undisturbed");
        let made = std::fs::create_dir(&directory).map_err(|error| error.to_string());
        let started = async {
            made?;
            let mut cluster = Cluster::new(&schedule, &self.command, &directory, self.port).await?;
            faults::heal(&mut cluster).map_err(Stop::into_text)?;
            cluster.ready(RECOVERY).await
        };
        started.await.is_ok()
    }

    /// Runs the schedule until time is up. Returns the number of executed steps, and the result of
    /// the last.
    async fn torment(
        &self,
        cluster: &mut Cluster,
        scene: &Scene,
        line: &ProgressBar,
    ) -> (usize, Result<(), Stop>) {
        let end = Instant::now() + SPAN;
        let report = |step: String| {
            let at = scene.recorder.now().0 / 1_000_000;
            line.suspend(|| say(&format!("{at:5} s  {step}")));
        };
        if let Some(command) = &self.migrates_to {
            let mut random = Random::new(self.schedule.seed.rotate_left(32));
            if let Err(why) = faults::migrate(cluster, command, &mut random, report).await {
                return (0, Err(why));
            }
        }
        for (place, step) in self.schedule.steps.iter().enumerate() {
            if Instant::now() >= end {
                return (place, Ok(()));
            }
            report(step.to_string());
            let tally = scene.recorder.tally();
            line.set_message(format!(
                "{} responses, {} unknown: {step}",
                tally.answered, tally.unknown
            ));
            if let Err(why) = faults::carry_out(cluster, step, self.promises).await {
                return (place + 1, Err(why));
            }
        }
        (self.schedule.steps.len(), Ok(()))
    }
}

/// Runs all checkers, including the endpoint rule, since each incarnation of a member is its own
/// endpoint.
fn judge(history: &History, bounds: Bounds) -> Result<FullReport, AnyFinding> {
    let report = examine_all(history, bounds)?;
    endpoints(history).map_err(Finding::Order)?;
    Ok(report)
}

/// Undoes all faults, waits for recovery, and records the quiet period as a healthy interval.
async fn calm(cluster: &mut Cluster, scene: &Scene, line: &ProgressBar) -> Result<(), Stop> {
    faults::heal(cluster)?;
    let ready = cluster.ready(RECOVERY).await;
    ready.map_err(|why| {
        format!("the cluster did not recover after all faults were healed: {why}")
    })?;
    let from = scene.recorder.now();
    line.set_message("waiting for leases to expire");
    sleep(CALM).await;
    let until = scene.recorder.now();
    scene.recorder.keep(Record::Healthy(Healthy { from, until }));
    Ok(())
}

/// Reads the whole keyspace and writes once through each member, so that lost writes show in the
/// history.
async fn last_words(scene: &Scene, random: &mut Random) -> Result<(), String> {
    for (place, address) in scene.members.iter().enumerate() {
        let mut client = scene.client(random.fork()).of(place);
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let value = format!("{}.last", client.id().0).into();
        let put = PutRequest { key: "k0".into(), value, ..Default::default() };
        for ask in [Request::Range(all), Request::Put(put)] {
            let kind = ask.kind();
            if !matches!(client.ask(ask).await, Reply::Ok(_)) {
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
async fn stop(cluster: &mut Cluster, promises: Promises) -> Vec<String> {
    let mut wrong = Vec::new();
    cluster.members.iter().for_each(|member| member.signal(Signal::TERM));
    for member in &mut cluster.members {
        wrong.extend(member.stop(Signal::TERM).await.err());
        let said = member.said();
        let crash = promises.crash(&said);
        wrong.extend(crash.map(|line| format!("{} logged: {line}", member.name())));
    }
    wrong
}
