//! Injects a storage fault into one member, and checks how it reacts.
//!
//! Once the cluster is healthy, the member is stopped and its directory corrupted, while the others
//! keep running. On restart, it must either serve or exit with an error, as `expected.rs`
//! specifies. If it exits, the corruption is undone and the next start must succeed, which shows
//! that the failed start did not make things worse.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::files::{self, Corruption};
use super::{RECOVERY_TIMEOUT, RoundError, disk, start_failed};
use crate::cluster::Cluster;
use crate::expected::{Guarantees, StartOutcome};
use crate::schedule::StorageFault;

/// How long to poll a member that must not serve requests.
const NO_QUORUM_WAIT: Duration = Duration::from_secs(5);

/// Injects a storage fault into one member, and undoes it.
///
/// # Errors
/// The cluster misbehaved, or the harness failed.
pub(crate) async fn run(
    cluster: &mut Cluster,
    fault: StorageFault,
    duration: Duration,
    guarantees: Guarantees,
) -> Result<(), RoundError> {
    cluster.ready(RECOVERY_TIMEOUT).await?;
    let (StorageFault::Disk(target)
    | StorageFault::Flip(target, _)
    | StorageFault::Wipe(target, _)
    | StorageFault::Old(target)) = fault;
    let data = cluster.members[target].data().to_owned();
    let io = harness_error(&data);
    let corruption = match fault {
        StorageFault::Disk(_) => {
            fill_disk(cluster, target, duration, guarantees).await?;
            return Ok(cluster.disarm_alarms().await?);
        }
        StorageFault::Flip(_, random) => {
            cluster.members[target].stop(Signal::KILL).await?;
            Corruption::flip(&data, random).map_err(io)?
        }
        StorageFault::Wipe(_, None) => {
            cluster.members[target].stop(Signal::KILL).await?;
            Corruption::replace(&data, None).map_err(io)?
        }
        StorageFault::Wipe(_, Some(lagging)) => {
            return wipe_with_lagging_peer(cluster, target, lagging, duration).await;
        }
        StorageFault::Old(_) => {
            let old = make_outdated_copy(cluster, target, duration).await?;
            Corruption::replace(&data, Some(&old)).map_err(io)?
        }
    };
    sleep(duration).await;
    let outcome = start(cluster, target).await?;
    let file = corruption.file(&data);
    guarantees.check_reaction(fault, &outcome, file.as_deref()).map_err(|reason| {
        format!(
            "{}, after \"{fault}\"{}: {reason}",
            cluster.members[target].name(),
            in_file(&corruption)
        )
    })?;
    if let StartOutcome::Exited(_) = outcome {
        corruption.undo().map_err(io)?;
        start_serving(cluster, target, "after its files were restored").await?;
    } else if let Corruption::Replaced { aside, .. } = corruption {
        files::remove(&aside).map_err(io)?;
    }
    Ok(())
}

fn harness_error(path: &Path) -> impl Fn(io::Error) -> RoundError + Copy {
    move |error| RoundError::Harness(format!("{}: {error}", path.display()))
}

fn in_file(corruption: &Corruption) -> String {
    match corruption {
        Corruption::Flipped { file, at, bit } => {
            format!(" (bit {bit} of byte {at} of {})", file.display())
        }
        Corruption::Replaced { .. } => String::new(),
    }
}

/// Starts a member, and waits until it serves or exits.
async fn start(cluster: &mut Cluster, target: usize) -> Result<StartOutcome, RoundError> {
    let before = cluster.members[target].output().len();
    cluster.members[target].start().map_err(start_failed)?;
    match cluster.wait_until_serving(target, Instant::now() + RECOVERY_TIMEOUT).await {
        Ok(()) => Ok(StartOutcome::Serving),
        Err(reason) => {
            if cluster.members[target].exit_status().is_none() {
                return Err(RoundError::Violation(format!(
                    "{reason}; the process is still running"
                )));
            }
            cluster.members[target].stop(Signal::KILL).await?;
            let output = cluster.members[target].output();
            Ok(StartOutcome::Exited(output.get(before..).unwrap_or(&output).to_owned()))
        }
    }
}

/// Starts a member that must recover.
async fn start_serving(
    cluster: &mut Cluster,
    target: usize,
    context: &str,
) -> Result<(), RoundError> {
    match start(cluster, target).await? {
        StartOutcome::Serving => Ok(()),
        StartOutcome::Exited(output) => {
            let last = output.lines().last().unwrap_or("(no output)").to_owned();
            let name = cluster.members[target].name();
            Err(RoundError::Violation(format!("{name} failed to start {context}: {last}")))
        }
    }
}

/// Copies a member's directory, lets the member make more progress, and stops it. Returns the copy.
async fn make_outdated_copy(
    cluster: &mut Cluster,
    target: usize,
    duration: Duration,
) -> Result<PathBuf, RoundError> {
    let data = cluster.members[target].data().to_owned();
    let old = data.with_extension("old");
    cluster.members[target].stop(Signal::KILL).await?;
    files::remove(&old).and_then(|()| files::copy(&data, &old)).map_err(harness_error(&old))?;
    start_serving(cluster, target, "after SIGKILL").await?;
    sleep(duration).await;
    cluster.ready(RECOVERY_TIMEOUT).await?;
    cluster.members[target].stop(Signal::KILL).await?;
    Ok(old)
}

/// Lets one member fall behind, wipes another, and starts only these two. They must not form a
/// quorum, which would lose acknowledged writes.
async fn wipe_with_lagging_peer(
    cluster: &mut Cluster,
    target: usize,
    lagging: usize,
    duration: Duration,
) -> Result<(), RoundError> {
    cluster.members[lagging].stop(Signal::KILL).await?;
    sleep(duration).await;
    for index in (0..cluster.members.len()).filter(|index| *index != lagging) {
        cluster.members[index].stop(Signal::KILL).await?;
    }
    let data = cluster.members[target].data().to_owned();
    let corruption = Corruption::replace(&data, None).map_err(harness_error(&data))?;
    for index in [lagging, target] {
        cluster.members[index].start().map_err(start_failed)?;
        sleep(Duration::from_millis(700)).await;
    }
    if cluster.wait_until_serving(lagging, Instant::now() + NO_QUORUM_WAIT).await.is_ok() {
        let name = |index: usize| cluster.members[index].name();
        return Err(RoundError::Violation(format!(
            "{} served a request although its only running peer, {}, had lost its data directory: \
             writes acknowledged only by that peer and a third member are lost",
            name(lagging),
            name(target),
        )));
    }
    cluster.members[target].stop(Signal::KILL).await?;
    corruption.undo().map_err(harness_error(&data))?;
    for member in cluster.members.iter_mut().filter(|member| !member.is_started()) {
        member.start().map_err(start_failed)?;
    }
    Ok(cluster.ready(RECOVERY_TIMEOUT).await?)
}

/// Fills a member's disk for a while.
async fn fill_disk(
    cluster: &mut Cluster,
    target: usize,
    duration: Duration,
    guarantees: Guarantees,
) -> Result<(), RoundError> {
    let disk = cluster.members[target].disk().to_owned();
    let io = harness_error(&disk);
    let before = cluster.members[target].output().len();
    disk::fill(&disk).map_err(io)?;
    sleep(duration).await;
    let has_exited = cluster.members[target].exit_status().is_some();
    if has_exited {
        let output = cluster.members[target].output();
        let output = StartOutcome::Exited(output.get(before..).unwrap_or(&output).to_owned());
        guarantees.check_reaction(StorageFault::Disk(target), &output, None).map_err(|reason| {
            format!("{}, whose disk is full: {reason}", cluster.members[target].name())
        })?;
        cluster.members[target].stop(Signal::KILL).await?;
    }
    disk::free(&disk).map_err(io)?;
    if has_exited {
        return start_serving(cluster, target, "after disk space was freed").await;
    }
    // It may have run out of space just before the disk was freed.
    match cluster.wait_until_serving(target, Instant::now() + RECOVERY_TIMEOUT).await {
        Err(_) if cluster.members[target].exit_status().is_some() => {
            cluster.members[target].stop(Signal::KILL).await?;
            start_serving(cluster, target, "after disk space was freed").await
        }
        result => Ok(result?),
    }
}
