//! Injects faults into a real cluster, and undoes them after their scheduled duration.
//!
//! Invariants:
//! - Every fault is undone before the next step, or by [`heal`].
//! - A member that was not stopped is still running.

pub(crate) mod disk;
mod files;
mod migration;
mod storage;

pub(crate) use files::remove;
pub(crate) use migration::migrate;

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::Cluster;
use crate::expected::Guarantees;
use crate::forward::{Rules, Throttle};
use crate::schedule::{Fault, Members, NetworkFault, Step};

/// The reason why a round stopped early.
#[derive(Debug)]
pub(crate) enum RoundError {
    /// The cluster misbehaved.
    Violation(String),
    /// The harness failed, which implies nothing about the server.
    Harness(String),
}

/// Errors from `Member` and `Cluster` are violations.
impl From<String> for RoundError {
    fn from(message: String) -> Self {
        Self::Violation(message)
    }
}

impl RoundError {
    /// Returns the error message.
    pub(crate) fn into_text(self) -> String {
        let (Self::Violation(text) | Self::Harness(text)) = self;
        text
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn start_failed(error: io::Error) -> RoundError {
    RoundError::Harness(format!("cannot start a member: {error}"))
}

/// Injects the faults of one step, and undoes them.
///
/// # Errors
/// The cluster misbehaved, or the harness failed.
pub(crate) async fn run_step(
    cluster: &mut Cluster,
    step: &Step,
    guarantees: Guarantees,
) -> Result<(), RoundError> {
    sleep(step.delay).await;
    check_running(cluster)?;
    if let Fault::Storage(harm) = step.fault {
        return storage::run(cluster, harm, step.duration, guarantees).await;
    }
    let begin = Instant::now();
    inject(cluster, &step.fault).await?;
    if let Some((from, fault, duration)) = &step.overlapping {
        sleep(*from).await;
        inject(cluster, fault).await?;
        sleep(*duration).await;
        undo(cluster, fault)?;
    }
    sleep_until(begin + step.duration).await;
    undo(cluster, &step.fault)
}

/// Kills all members at once.
///
/// # Errors
/// One of them cannot be killed.
pub(crate) async fn kill_all(cluster: &mut Cluster) -> Result<(), RoundError> {
    let all = Fault::Kill(Members((0..cluster.members.len()).collect()));
    inject(cluster, &all).await
}

/// Restores all links, and resumes or restarts all members.
///
/// # Errors
/// A process cannot be started.
pub(crate) fn heal(cluster: &mut Cluster) -> Result<(), RoundError> {
    cluster.set_link_rules(Rules::default());
    for member in &mut cluster.members {
        member.signal(Signal::CONT);
        if !member.is_started() {
            member.start().map_err(start_failed)?;
        }
    }
    Ok(())
}

/// Checks that no member has exited unexpectedly.
fn check_running(cluster: &mut Cluster) -> Result<(), RoundError> {
    for member in &mut cluster.members {
        if let Some(status) = member.exit_status() {
            return Err(RoundError::Violation(format!(
                "{} exited unexpectedly ({status})",
                member.name()
            )));
        }
    }
    Ok(())
}

async fn inject(cluster: &mut Cluster, fault: &Fault) -> Result<(), RoundError> {
    match fault {
        Fault::Kill(targets) => {
            // Signal all members before waiting for any, so that they die simultaneously.
            targets.0.iter().for_each(|index| cluster.members[*index].signal(Signal::KILL));
            for index in &targets.0 {
                cluster.members[*index].stop(Signal::KILL).await?;
            }
        }
        Fault::Terminate(targets) => {
            targets.0.iter().for_each(|index| cluster.members[*index].signal(Signal::TERM));
            for index in &targets.0 {
                cluster.members[*index].stop(Signal::TERM).await?;
            }
        }
        Fault::Pause(targets) => {
            targets.0.iter().for_each(|index| cluster.members[*index].signal(Signal::STOP));
        }
        Fault::Network(partition) => {
            cluster.set_link_rules(rules(*partition, cluster.members.len()));
        }
        Fault::Storage(harm) => unreachable!("{harm} is handled separately"),
    }
    Ok(())
}

fn undo(cluster: &mut Cluster, fault: &Fault) -> Result<(), RoundError> {
    match fault {
        Fault::Kill(targets) | Fault::Terminate(targets) => {
            for index in &targets.0 {
                cluster.members[*index].start().map_err(start_failed)?;
            }
        }
        Fault::Pause(targets) => {
            targets.0.iter().for_each(|index| cluster.members[*index].signal(Signal::CONT));
        }
        Fault::Network(_) => cluster.set_link_rules(Rules::default()),
        Fault::Storage(harm) => unreachable!("{harm} is handled separately"),
    }
    Ok(())
}

/// Returns the proxy rules that implement a network fault.
fn rules(partition: NetworkFault, members: usize) -> Rules {
    let links_of = |one: usize| {
        let others = (0..members).filter(move |other| *other != one);
        others.flat_map(move |other| [(one, other), (other, one)])
    };
    match partition {
        NetworkFault::Isolate(one) => {
            Rules { blocked: links_of(one).collect(), ..Rules::default() }
        }
        NetworkFault::OneWay(from, to) => {
            Rules { blocked: [(from, to)].into(), ..Rules::default() }
        }
        NetworkFault::HalfOpen(from, to) => {
            Rules { stalled: [(from, to)].into(), ..Rules::default() }
        }
        NetworkFault::Stall(one) => Rules { stalled: links_of(one).collect(), ..Rules::default() },
        NetworkFault::Slow(one, delay) => {
            Rules { slow: links_of(one).collect(), delay, ..Rules::default() }
        }
        NetworkFault::Throttle { member, mbit_per_second, round_trip } => {
            let affected = member.map_or(0..members, |one| one..one + 1);
            let slow: BTreeSet<_> = affected.flat_map(links_of).collect();
            let throttled =
                slow.iter().map(|link| (*link, Throttle::new(mbit_per_second))).collect();
            Rules { slow, delay: round_trip / 2, throttled, ..Rules::default() }
        }
    }
}

/// How long members may take to serve again after all faults are undone. Startup, election and
/// snapshot take seconds, but debug builds on shared cores are slow.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::schedule::Schedule;

    #[tokio::test]
    async fn a_member_exit_is_a_violation_but_a_log_file_error_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let schedule =
            Schedule { members: 1, ..Schedule::generate(1, &[crate::schedule::Kind::Kill]) };
        // Only the last of a member's ports is listened on.
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let (command, port) = (["true".to_owned()], free + 1 - crate::cluster::PORTS);
        let mut cluster = Cluster::new(&schedule, &command, directory.path(), port).await.unwrap();
        let log = directory.path().join("m1.log");
        std::fs::create_dir(&log).unwrap();
        assert!(matches!(heal(&mut cluster), Err(RoundError::Harness(_))));
        std::fs::remove_dir(&log).unwrap();
        heal(&mut cluster).unwrap();
        while cluster.members[0].exit_status().is_none() {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(matches!(check_running(&mut cluster), Err(RoundError::Violation(_))));
    }
}
