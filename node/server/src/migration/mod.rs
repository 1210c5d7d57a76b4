//! Migrates the data directory of an etcd member in place (`--migrate-from-etcd`).
//!
//! ```text
//!   convert.rs    reads etcd's files, and writes them as a snapshot     fails without a trace
//!   fence         etcd can no longer start                              `utl unfence` undoes it
//!   agree.rs      drives the core's agreement with the peers            exchange.rs talks to them
//!   install.rs    moves etcd's files aside, and creates a WAL           then the normal startup
//! ```
//! A restart resumes from the status in the fence. `dry_run.rs` only reports what would fail.

mod agree;
mod convert;
mod data_file;
pub mod dry_run;
mod exchange;
mod install;

use std::fs::File;

use quorate_core::migration::{Stage, Status};
use quorate_core::types::NodeId;

use self::convert::Conversion;
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::datadir::lock_directory;
use crate::error::{Classify, Error, ErrorKind};
use crate::etcd;
use crate::startup::waiting::Doors;
use crate::supervisor::Supervisor;

/// A migration that is not complete.
pub struct Migration {
    fence: Fence,
    status: Status,
    /// On the data directory, and on etcd's database: an etcd that passed the fence just before it
    /// was raised is waiting for that lock.
    _locks: (File, Option<File>),
}

impl Migration {
    /// Converts and fences the directory, or resumes. Returns `None` if there is nothing to migrate.
    pub fn begin(config: &Config) -> Result<Option<Self>, Error> {
        let (root, fence) = (&config.data_dir, Fence::of(&config.data_dir));
        // The normal startup reports a directory that cannot be inspected.
        let has_etcd = etcd::is_here(root).unwrap_or(false);
        if !has_etcd && !fence.exists() {
            return Ok(None);
        }
        let directory = lock_directory(root, "--data-dir")?;
        let database = has_etcd.then(|| etcd::lock(root)).transpose();
        let _locks = (directory, database.or_kind(ErrorKind::DataDirLocked)?);
        let status = match fence.read().or_kind(ErrorKind::Startup)? {
            Some(status) if status.stage() < Stage::Complete => {
                check_held(&fence, &status).or_kind(ErrorKind::Startup)?;
                Some(status)
            }
            _ if !has_etcd => None,
            earlier => start(config, &fence, earlier.is_some()).or_kind(ErrorKind::Startup)?,
        };
        Ok(status.map(|status| Self { fence, status, _locks }))
    }

    /// Agrees with the peers on the data, and installs it. Returns `false` after a shutdown.
    pub fn finish(self, doors: &Doors<'_>, supervisor: &Supervisor) -> Result<bool, Error> {
        let agreed = agree::run(doors, supervisor, &self.fence, self.status);
        let Some(decided) = agreed.or_kind(ErrorKind::Startup)? else { return Ok(false) };
        install::run(doors.config, &self.fence, decided).or_kind(ErrorKind::Storage)?;
        Ok(true)
    }
}

/// Returns `None` if the flags do not ask for a migration. The normal startup then rejects etcd's data.
fn start(config: &Config, fence: &Fence, has_migrated: bool) -> Result<Option<Status>, String> {
    let (root, shown) = (&config.data_dir, config.data_dir.display());
    let is_restored = || etcd::is_restored(root, config.wal_dir.as_deref());
    if has_migrated {
        if !is_restored() {
            return Err(format!(
                "{shown} has already migrated, so the etcd files in it are stale; nothing was \
                 changed. Put this member's Quorate files back, or replace the member"
            ));
        }
        fence.remove()?;
    } else if !config.migrate_from_etcd && !is_restored() {
        if !fence.exists() {
            return Ok(None);
        }
        return Err(format!(
            "{shown} is fenced for a migration from etcd: start with --migrate-from-etcd to continue, \
             or run `quorate utl unfence --data-dir {shown}` to return to etcd"
        ));
    }
    tracing::info!("converting the data of etcd in {shown}");
    let converted = Conversion::read(config).and_then(|conversion| conversion.write(fence));
    let status = converted.map_err(|why| {
        let way_back = if fence.exists() { " after `quorate utl unfence`" } else { "" };
        format!("cannot migrate from etcd: {why}; etcd can start on {shown} again{way_back}")
    })?;
    fence.raise()?;
    tracing::info!(
        "fenced {shown}, whose etcd log ends at term {}, index {}",
        status.log.term,
        status.log.index
    );
    Ok(Some(status))
}

/// A member that has lost data which it offered or accepted must not count toward a quorum (MG3).
fn check_held(fence: &Fence, status: &Status) -> Result<(), String> {
    for log in status.choice.iter().chain([&status.log]).filter(|_| status.decision().is_none()) {
        let path = fence.converted(NodeId(log.owner));
        if path.metadata().map(|file| file.len()).ok() != Some(log.size) {
            return Err(format!(
                "{} is missing or truncated, and the migration from etcd relies on it: put it back, \
                 or let the other members finish and then replace this one",
                path.display()
            ));
        }
    }
    Ok(())
}
