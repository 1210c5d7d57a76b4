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

use super::files::{self, Damage};
use super::{RECOVERY, Stop, disk, unstarted};
use crate::cluster::Cluster;
use crate::expected::{Promises, Return};
use crate::schedule::Harm;

/// How long to poll a member that must not serve requests.
const SILENCE: Duration = Duration::from_secs(5);

/// Injects a storage fault into one member, and undoes it.
///
/// # Errors
/// The cluster misbehaved, or the harness failed.
pub async fn carry_out(
    cluster: &mut Cluster,
    harm: Harm,
    lasts: Duration,
    promises: Promises,
) -> Result<(), Stop> {
    cluster.ready(RECOVERY).await?;
    let (Harm::Disk(who) | Harm::Flip(who, _) | Harm::Wipe(who, _) | Harm::Old(who)) = harm;
    let data = cluster.members[who].data().to_owned();
    let io = unable(&data);
    let damage = match harm {
        Harm::Disk(_) => {
            full(cluster, who, lasts, promises).await?;
            return Ok(cluster.disarm_alarms().await?);
        }
        Harm::Flip(_, draw) => {
            cluster.members[who].stop(Signal::KILL).await?;
            Damage::flip(&data, draw).map_err(io)?
        }
        Harm::Wipe(_, None) => {
            cluster.members[who].stop(Signal::KILL).await?;
            Damage::replace(&data, None).map_err(io)?
        }
        Harm::Wipe(_, Some(behind)) => return forget(cluster, who, behind, lasts).await,
        Harm::Old(_) => {
            let old = older(cluster, who, lasts).await?;
            Damage::replace(&data, Some(&old)).map_err(io)?
        }
    };
    sleep(lasts).await;
    let returned = start(cluster, who).await?;
    let file = damage.file(&data);
    promises.allow(harm, &returned, file.as_deref()).map_err(|why| {
        format!("{}, after \"{harm}\"{}: {why}", cluster.members[who].name(), in_file(&damage))
    })?;
    if let Return::Refused(_) = returned {
        damage.undo().map_err(io)?;
        whole(cluster, who, "after its files were restored").await?;
    } else if let Damage::Replaced { aside, .. } = damage {
        files::remove(&aside).map_err(io)?;
    }
    Ok(())
}

fn unable(path: &Path) -> impl Fn(io::Error) -> Stop + Copy {
    move |error| Stop::Unable(format!("{}: {error}", path.display()))
}

fn in_file(damage: &Damage) -> String {
    match damage {
        Damage::Flipped { file, at, bit } => {
            format!(" (bit {bit} of byte {at} of {})", file.display())
        }
        Damage::Replaced { .. } => String::new(),
    }
}

/// Starts a member, and waits until it serves or exits.
async fn start(cluster: &mut Cluster, who: usize) -> Result<Return, Stop> {
    let before = cluster.members[who].said().len();
    cluster.members[who].start().map_err(unstarted)?;
    match cluster.answers(who, Instant::now() + RECOVERY).await {
        Ok(()) => Ok(Return::Whole),
        Err(why) => {
            if cluster.members[who].ended().is_none() {
                return Err(Stop::Found(format!("{why}; the process is still running")));
            }
            cluster.members[who].stop(Signal::KILL).await?;
            let said = cluster.members[who].said();
            Ok(Return::Refused(said.get(before..).unwrap_or(&said).to_owned()))
        }
    }
}

/// Starts a member that must recover.
async fn whole(cluster: &mut Cluster, who: usize, how: &str) -> Result<(), Stop> {
    match start(cluster, who).await? {
        Return::Whole => Ok(()),
        Return::Refused(said) => {
            let last = said.lines().last().unwrap_or("(no output)").to_owned();
            let name = cluster.members[who].name();
            Err(Stop::Found(format!("{name} failed to start {how}: {last}")))
        }
    }
}

/// Copies a member's directory, lets the member make more progress, and stops it. Returns the copy.
async fn older(cluster: &mut Cluster, who: usize, lasts: Duration) -> Result<PathBuf, Stop> {
    let data = cluster.members[who].data().to_owned();
    let old = data.with_extension("old");
    cluster.members[who].stop(Signal::KILL).await?;
    files::remove(&old).and_then(|()| files::copy(&data, &old)).map_err(unable(&old))?;
    whole(cluster, who, "after SIGKILL").await?;
    sleep(lasts).await;
    cluster.ready(RECOVERY).await?;
    cluster.members[who].stop(Signal::KILL).await?;
    Ok(old)
}

/// Lets one member fall behind, wipes another, and starts only these two. They must not form a
/// quorum, which would lose acknowledged writes.
async fn forget(
    cluster: &mut Cluster,
    who: usize,
    behind: usize,
    lasts: Duration,
) -> Result<(), Stop> {
    cluster.members[behind].stop(Signal::KILL).await?;
    sleep(lasts).await;
    for place in (0..cluster.members.len()).filter(|place| *place != behind) {
        cluster.members[place].stop(Signal::KILL).await?;
    }
    let data = cluster.members[who].data().to_owned();
    let damage = Damage::replace(&data, None).map_err(unable(&data))?;
    for place in [behind, who] {
        cluster.members[place].start().map_err(unstarted)?;
        sleep(Duration::from_millis(700)).await;
    }
    if cluster.answers(behind, Instant::now() + SILENCE).await.is_ok() {
        let name = |place: usize| cluster.members[place].name();
        return Err(Stop::Found(format!(
            "{} served a request although its only running peer, {}, had lost its data directory: \
             writes acknowledged only by that peer and a third member are lost",
            name(behind),
            name(who),
        )));
    }
    cluster.members[who].stop(Signal::KILL).await?;
    damage.undo().map_err(unable(&data))?;
    for member in cluster.members.iter_mut().filter(|member| !member.is_started()) {
        member.start().map_err(unstarted)?;
    }
    Ok(cluster.ready(RECOVERY).await?)
}

/// Fills a member's disk for a while.
async fn full(
    cluster: &mut Cluster,
    who: usize,
    lasts: Duration,
    promises: Promises,
) -> Result<(), Stop> {
    let disk = cluster.members[who].disk().to_owned();
    let io = unable(&disk);
    let before = cluster.members[who].said().len();
    disk::fill(&disk).map_err(io)?;
    sleep(lasts).await;
    let ended = cluster.members[who].ended().is_some();
    if ended {
        let said = cluster.members[who].said();
        let said = Return::Refused(said.get(before..).unwrap_or(&said).to_owned());
        promises
            .allow(Harm::Disk(who), &said, None)
            .map_err(|why| format!("{}, whose disk is full: {why}", cluster.members[who].name()))?;
        cluster.members[who].stop(Signal::KILL).await?;
    }
    disk::free(&disk).map_err(io)?;
    if ended {
        return whole(cluster, who, "after disk space was freed").await;
    }
    // It may have run out of space just before the disk was freed.
    match cluster.answers(who, Instant::now() + RECOVERY).await {
        Err(_) if cluster.members[who].ended().is_some() => {
            cluster.members[who].stop(Signal::KILL).await?;
            whole(cluster, who, "after disk space was freed").await
        }
        answered => Ok(answered?),
    }
}
