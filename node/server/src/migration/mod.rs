//! Migrates the data directory of an etcd member in place (`--migrate-from-etcd`).
//!
//! ```text
//!   agree.rs      drives the core's participant                  exchange.rs talks to the peers
//!    convert.rs   writes etcd's data as a snapshot               unless the peers have taken over
//!    rehearsal.rs starts from it in a scratch directory          both fail without a trace
//!    fence        etcd can no longer start                       unfence.rs undoes it
//!   install.rs    creates a WAL for the normal startup           archive.rs moves etcd's files aside
//!   cleanup.rs    moves the fence once all members have migrated
//! ```
//! A restart resumes from the status in the fence. `dry_run.rs` only reports what would fail.

mod agree;
mod archive;
pub(crate) mod cleanup;
mod convert;
mod data_file;
pub(crate) mod dry_run;
mod exchange;
mod install;
mod rehearsal;
mod report;
pub(crate) mod unfence;

use std::fs::File;

use quorate_common::shell;
use quorate_core::link::TimeoutScale;
use quorate_core::migration::{Participant, Stage, Status};
use quorate_core::types::{LogId, NodeId};
use quorate_core::wal;

use self::convert::Source;
use self::unfence::is_freshly_restored;
use crate::config::Config;
use crate::datadir::fence::Fence;
use crate::datadir::lock_directory;
use crate::disk::Disk;
use crate::error::{Classify, Error, ErrorKind};
use crate::etcd::{self, Position};
use crate::startup::waiting::StartupListeners;
use crate::supervisor::Supervisor;

/// A migration that is not complete.
pub(crate) struct Migration {
    fence: Fence,
    start: Start,
    /// On the data directory, and on etcd's database: an etcd that passed the fence just before it
    /// was raised is waiting for that lock.
    _locks: (File, Option<File>),
}

/// The participant, and what blocks its conversion if that is already known.
type Start = (Participant, Option<Error>);

impl Migration {
    /// Locks and inspects the directory. Returns `None` if there is nothing to migrate.
    pub(crate) fn begin(listeners: &StartupListeners<'_>) -> Result<Option<Self>, Error> {
        let config = listeners.config;
        let (root, fence) = (&config.data_dir, Fence::of(&config.data_dir));
        // The normal startup reports a directory that cannot be inspected.
        let has_etcd = etcd::is_data_dir(root).unwrap_or(false);
        if !has_etcd && !fence.exists() {
            return Ok(None);
        }
        let directory = lock_directory(root, "--data-dir")?;
        let database = has_etcd.then(|| etcd::lock(root)).transpose();
        let _locks = (directory, database.or_kind(ErrorKind::DataDirLocked)?);
        let start = inspect(listeners, &fence, has_etcd).or_kind(ErrorKind::Startup)?;
        Ok(start.map(|start| Self { fence, start, _locks }))
    }

    /// Agrees with the peers on the data, and installs it. Calls `on_wait` before it waits for
    /// them indefinitely. Returns `false` after a shutdown.
    pub(crate) fn finish(
        self,
        listeners: &StartupListeners<'_>,
        supervisor: &Supervisor,
        on_wait: &dyn Fn(),
    ) -> Result<bool, Error> {
        let (config, (participant, obstacle)) = (listeners.config, self.start);
        let agreed = agree::run(listeners, supervisor, participant, obstacle, on_wait);
        let Some(decided) = agreed.or_kind(ErrorKind::Startup)? else { return Ok(false) };
        rehearsal::remove_scratch(&config.data_dir, config.wal_dir.as_deref());
        install::run(config, &self.fence, decided)?;
        Ok(true)
    }
}

/// Returns `None` if the flags do not request a migration. The normal startup then rejects etcd's
/// data.
fn inspect(
    listeners: &StartupListeners<'_>,
    fence: &Fence,
    has_etcd: bool,
) -> Result<Option<Start>, Error> {
    let config = listeners.config;
    let (root, wal) = (&config.data_dir, config.wal_dir.as_deref());
    // The operator has replaced member/, and left the fence.
    if fence.is_own() && is_freshly_restored(root, wal) {
        fence.remove()?;
    }
    if let Some(status) = unfinished(config, fence, has_etcd)? {
        return resume(config, fence, status).map(|participant| Some((participant, None)));
    }
    if !has_etcd {
        return Ok(None);
    }
    if !config.migrate_from_etcd && !Position::read(root, wal).is_ok_and(|it| it.is_restored) {
        if !fence.exists() {
            return Ok(None);
        }
        return Err(ErrorKind::Startup.with(format!(
            "{} is fenced for a migration from etcd: start with --migrate-from-etcd to continue, \
             or run `quorate utl unfence --data-dir {}` to return to etcd",
            root.display(),
            shell::quote(root)
        )));
    }
    let source = Source::read(config, &|| listeners.report_lookups())
        .map_err(|error| error.map_message(|reason| report::unreadable(config, &reason)))?;
    let obstacle = source.check_wal(config).err();
    let scale = TimeoutScale::new(config.election);
    Ok(Some((Participant::new(source.status, source.committed, scale), obstacle)))
}

/// Returns the status from which a startup resumes, if any. `has_etcd` says whether `member/` is
/// etcd's.
fn unfinished(config: &Config, fence: &Fence, has_etcd: bool) -> Result<Option<Status>, Error> {
    let shown = config.data_dir.display();
    if fence.is_returning() {
        return Err(ErrorKind::Startup.with(format!(
            "the return of {shown} to etcd was interrupted: repeat `quorate utl unfence --force`"
        )));
    }
    let wal = Disk::new(&etcd::wal_path(&config.data_dir, config.wal_dir.as_deref()));
    match fence.read()? {
        Some(status) if status.stage() < Stage::Complete => Ok(Some(status)),
        status if has_etcd && (status.is_some() || wal::owner(&wal).is_some()) => {
            Err(ErrorKind::Startup.with(format!(
                "{shown} has already migrated, so the etcd files in it are stale; nothing was \
                 changed. Put this member's Quorate files back, or replace the member. To return \
                 the whole cluster to these files, move Quorate's WAL out of {}, and lift any \
                 fence with `quorate utl unfence --force`",
                wal.directory().display()
            )))
        }
        Some(_) | None => Ok(None),
    }
}

fn resume(config: &Config, fence: &Fence, status: Status) -> Result<Participant, Error> {
    let scale = TimeoutScale::new(config.election);
    if status.stage() == Stage::Decided {
        // etcd's files were compared with the decision, and may have moved since.
        return Ok(Participant::resume(status, LogId::default(), scale));
    }
    check_held(fence, &status)?;
    let position =
        Position::read(&config.data_dir, config.wal_dir.as_deref()).or_kind(ErrorKind::Startup)?;
    Ok(Participant::resume(status, position.committed, scale))
}

/// Checks that the member still has the data that it offered or accepted. Otherwise it must not
/// count toward a quorum.
fn check_held(fence: &Fence, status: &Status) -> Result<(), Error> {
    for log in status.choice.iter().chain([&status.log]) {
        let path = fence.converted(NodeId(log.owner));
        if path.metadata().map(|file| file.len()).ok() != Some(log.size) {
            return Err(ErrorKind::Startup.with(format!(
                "{} is missing or truncated, and the migration from etcd relies on it: put it back, \
                 or let the other members finish and then replace this one, with an empty data \
                 directory. If they are not a \
                 quorum, stop them all, and return each to etcd with `quorate utl unfence --force`",
                path.display()
            )));
        }
    }
    Ok(())
}
