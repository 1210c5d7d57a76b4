//! Reads the log, and mends it if it is damaged and that breaks no promise.
//!
//! ```text
//!   damaged, and the key space has what cannot be read   mended, and nothing is lost
//!   damaged, and entries are lost                        mended; another member brings them back
//!   the newest promise cannot be read                    the start ends, and names the file
//! ```
//! The damaged files are given up only when the key space is synced and the new log durable.
//!
//! Not here: what is made of the log, and what the member may do until it has all entries again (core's
//! `wal/mend.rs` and `raft/forgotten.rs`).

use quorate_core::types::LogId;
use quorate_core::wal::{self, Damage, Found, Recovered};

use super::datadir::DataDir;
use super::existing::others;
use super::key_space::{refused, unwritten};
use super::load::{LAYOUT, damaged, or_replace};
use super::owner;
use crate::serve::config::Config;
use crate::serve::disk::Disk;
use crate::serve::storage::{Recovery, StorageError};

/// Reads the log; none if there is none.
pub fn read_or_mend(
    config: &Config,
    data: &DataDir,
    disk: &mut Disk,
) -> Result<Option<Recovered>, String> {
    loop {
        match wal::recover(disk, LAYOUT) {
            Ok(Found::Nothing) => return Ok(None),
            Ok(Found::Log(recovered)) => {
                return owner::check(data, recovered.identity.cluster).map(|()| Some(recovered));
            }
            Err(damage) => mend(config, data, disk, &damage)?,
        }
    }
}

fn mend(config: &Config, data: &DataDir, disk: &mut Disk, damage: &Damage) -> Result<(), String> {
    wal::owner(disk).map_or(Ok(()), |log| owner::check(data, log.cluster))?;
    let beyond_repair = |damage| or_replace(config, disk, damaged(disk, damage));
    let key_space = KeySpace::read(data)?;
    let mending = wal::mend(disk, LAYOUT, key_space.stored, damage).map_err(beyond_repair)?;
    let is_alone = !key_space.has_others && others(config).is_empty();
    if mending.lost.is_some() && is_alone {
        return Err(beyond_repair(damage.clone())); // Nobody has what is missing.
    }
    key_space.sync(data)?;
    for op in &mending.plan {
        disk.execute(op).map_err(|failed| failed.to_string())?;
    }
    let damage = damage.clone().within(&disk.directory().display().to_string());
    let what = damage.fact();
    match mending.lost {
        None => tracing::warn!("the log was damaged and is mended, and nothing is lost: {what}"),
        Some(last) => tracing::warn!(
            "the log was damaged and is mended: {what}; entries up to {last} that this member has \
             acknowledged are lost: it votes only for members that have them, and does not lead until it \
             has got them back; if no such member is left, see --force-new-cluster"
        ),
    }
    Ok(())
}

/// What the durable copy of the key space has to do with a damaged log.
struct KeySpace {
    /// Its files, if they can be read.
    found: Option<Recovery>,
    /// The last entry in it; 0@0 if it cannot be read, and is replaced later in the start.
    stored: LogId,
    /// Whether it knows of other members that count.
    has_others: bool,
}

impl KeySpace {
    fn read(data: &DataDir) -> Result<Self, String> {
        let read = || {
            let found = Recovery::read(&data.store())?;
            let store = found.load_recent()?;
            Ok((found, store))
        };
        match read() {
            Ok((found, store)) => Ok(Self {
                found: Some(found),
                stored: store.applied(),
                has_others: store.configuration().all().count() > 1,
            }),
            Err(StorageError::Damage(_)) => {
                Ok(Self { found: None, stored: LogId::default(), has_others: false })
            }
            Err(error @ StorageError::Failed(_)) => Err(refused(data, &error).into()),
        }
    }

    /// Entries that it holds will be in no log any more. What was read may be in the page cache only.
    fn sync(self, data: &DataDir) -> Result<(), String> {
        let Some(found) = self.found.filter(|_| self.stored != LogId::default()) else {
            return Ok(());
        };
        let synced = found.open().and_then(|storage| storage.renew());
        synced.map_err(|error| unwritten(data, &error))
    }
}
