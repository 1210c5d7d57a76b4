//! Injects faults into a real cluster, and undoes them after their scheduled duration.
//!
//! Invariants:
//! - Every fault is undone before the next step, or by [`heal`].
//! - A member that was not stopped is still running.

mod damaged;
pub mod disk;
mod files;
mod migration;

pub use files::remove;
pub use migration::migrate;

use std::io;
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::Cluster;
use crate::expected::Promises;
use crate::forward::Rules;
use crate::schedule::{Cut, Fault, Members, Step};

/// The reason why a round stopped early.
#[derive(Debug)]
pub enum Stop {
    /// The cluster misbehaved.
    Found(String),
    /// The harness failed, which implies nothing about the server.
    Unable(String),
}

/// Errors from `Member` and `Cluster` are violations.
impl From<String> for Stop {
    fn from(what: String) -> Self {
        Self::Found(what)
    }
}

impl Stop {
    /// Returns the error message.
    pub fn into_text(self) -> String {
        let (Self::Found(text) | Self::Unable(text)) = self;
        text
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for `map_err`")]
fn unstarted(error: io::Error) -> Stop {
    Stop::Unable(format!("cannot start a member: {error}"))
}

/// Injects the faults of one step, and undoes them.
///
/// # Errors
/// The cluster misbehaved, or the harness failed.
pub async fn carry_out(cluster: &mut Cluster, step: &Step, promises: Promises) -> Result<(), Stop> {
    sleep(step.after).await;
    all_run(cluster)?;
    if let Fault::Harm(harm) = step.fault {
        return damaged::carry_out(cluster, harm, step.lasts, promises).await;
    }
    let begin = Instant::now();
    make(cluster, &step.fault).await?;
    if let Some((from, fault, lasts)) = &step.meanwhile {
        sleep(*from).await;
        make(cluster, fault).await?;
        sleep(*lasts).await;
        undo(cluster, fault)?;
    }
    sleep_until(begin + step.lasts).await;
    undo(cluster, &step.fault)
}

/// Kills all members at once.
///
/// # Errors
/// One of them cannot be killed.
pub async fn kill_all(cluster: &mut Cluster) -> Result<(), Stop> {
    let all = Fault::Kill(Members((0..cluster.members.len()).collect()));
    make(cluster, &all).await
}

/// Restores all links, and resumes or restarts all members.
///
/// # Errors
/// A process cannot be started.
pub fn heal(cluster: &mut Cluster) -> Result<(), Stop> {
    cluster.obey(Rules::default());
    for member in &mut cluster.members {
        member.signal(Signal::CONT);
        if !member.is_started() {
            member.start().map_err(unstarted)?;
        }
    }
    Ok(())
}

/// Checks that no member has exited unexpectedly.
fn all_run(cluster: &mut Cluster) -> Result<(), Stop> {
    for member in &mut cluster.members {
        if let Some(status) = member.ended() {
            return Err(Stop::Found(format!("{} exited unexpectedly ({status})", member.name())));
        }
    }
    Ok(())
}

async fn make(cluster: &mut Cluster, fault: &Fault) -> Result<(), Stop> {
    match fault {
        Fault::Kill(who) => {
            // Signal all members before waiting for any, so that they die simultaneously.
            who.0.iter().for_each(|place| cluster.members[*place].signal(Signal::KILL));
            for place in &who.0 {
                cluster.members[*place].stop(Signal::KILL).await?;
            }
        }
        Fault::Terminate(who) => {
            who.0.iter().for_each(|place| cluster.members[*place].signal(Signal::TERM));
            for place in &who.0 {
                cluster.members[*place].stop(Signal::TERM).await?;
            }
        }
        Fault::Pause(who) => {
            who.0.iter().for_each(|place| cluster.members[*place].signal(Signal::STOP));
        }
        Fault::Cut(cut) => cluster.obey(rules(*cut, cluster.members.len())),
        Fault::Harm(harm) => unreachable!("{harm} is handled separately"),
    }
    Ok(())
}

fn undo(cluster: &mut Cluster, fault: &Fault) -> Result<(), Stop> {
    match fault {
        Fault::Kill(who) | Fault::Terminate(who) => {
            for place in &who.0 {
                cluster.members[*place].start().map_err(unstarted)?;
            }
        }
        Fault::Pause(who) => {
            who.0.iter().for_each(|place| cluster.members[*place].signal(Signal::CONT));
        }
        Fault::Cut(_) => cluster.obey(Rules::default()),
        Fault::Harm(harm) => unreachable!("{harm} is handled separately"),
    }
    Ok(())
}

/// Returns the proxy rules that implement a network fault.
fn rules(cut: Cut, members: usize) -> Rules {
    let around = |one: usize| {
        let others = (0..members).filter(move |other| *other != one);
        others.flat_map(move |other| [(one, other), (other, one)])
    };
    match cut {
        Cut::Alone(one) => Rules { refused: around(one).collect(), ..Rules::default() },
        Cut::OneWay(from, to) => Rules { refused: [(from, to)].into(), ..Rules::default() },
        Cut::HalfOpen(from, to) => Rules { held: [(from, to)].into(), ..Rules::default() },
        Cut::Silent(one) => Rules { held: around(one).collect(), ..Rules::default() },
        Cut::Slow(one, delay) => Rules { slow: around(one).collect(), delay, ..Rules::default() },
    }
}

/// How long members may take to serve again after all faults are undone. Startup, election and
/// snapshot take seconds, but debug builds on shared cores are slow.
pub const RECOVERY: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::schedule::Schedule;

    #[tokio::test]
    async fn a_member_that_ends_is_a_finding_and_a_log_that_cannot_be_opened_is_not() {
        let directory = tempfile::tempdir().unwrap();
        let schedule = Schedule { members: 1, ..Schedule::draw(1, &[crate::schedule::Kind::Kill]) };
        // Only the last of a member's ports is listened on.
        let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let (command, port) = (["true".to_owned()], free + 1 - crate::cluster::PORTS);
        let mut cluster = Cluster::new(&schedule, &command, directory.path(), port).await.unwrap();
        let log = directory.path().join("m1.log");
        std::fs::create_dir(&log).unwrap();
        assert!(matches!(heal(&mut cluster), Err(Stop::Unable(_))));
        std::fs::remove_dir(&log).unwrap();
        heal(&mut cluster).unwrap();
        while cluster.members[0].ended().is_none() {
            sleep(Duration::from_millis(10)).await;
        }
        assert!(matches!(all_run(&mut cluster), Err(Stop::Found(_))));
    }
}
