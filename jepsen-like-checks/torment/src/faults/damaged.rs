//! A member whose directory is damaged while it is stopped, and what it does when it is started.
//!
//! ```text
//! all are well --> stop it --> damage --> (the others go on) --> start it --> whole, or ended in words?
//!                                                                                 |
//!                     whole <-- start it <-- make the damage good <-- ended ------+
//! ```
//!
//! The second start matters: a refusal that changes files makes the damage worse.
//!
//! Not here: which of the two it may do (`expected.rs`), the damage itself (`faults/files.rs`).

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

/// How long members that must not answer are asked.
const SILENCE: Duration = Duration::from_secs(5);

/// Does harm to one member, and makes it good again.
///
/// # Errors
/// The cluster did what it must not do, or this program could not do its part.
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

/// Starts a member, and waits for what it does.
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

/// Starts a member that must be whole.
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

/// A copy of a member's directory, from before it went on for a while.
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

/// Writes are acknowledged without `behind`. Then `who` loses its directory and meets only `behind`: the
/// two must not take themselves for a quorum.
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

/// Lets a member's disk be full for a while.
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
    // It may have given up just now, for lack of room.
    match cluster.answers(who, Instant::now() + RECOVERY).await {
        Err(_) if cluster.members[who].ended().is_some() => {
            cluster.members[who].stop(Signal::KILL).await?;
            whole(cluster, who, "after disk space was freed").await
        }
        answered => Ok(answered?),
    }
}
