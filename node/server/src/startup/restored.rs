//! Creates a member's data directory from a backup.
//!
//! ```text
//!   <data-dir>/member.new/  wal/    starts after the store's applied entry
//!                           store/  all keys
//!   complete and synced --> <data-dir>/member/
//! ```
//!
//! A directory that a crash left incomplete therefore never looks like a member's. Startup rejects
//! it, and the next restore removes it.
//!
//! Like a bootstrapping member, a restored one has never voted or acknowledged entries, and
//! contacts its peers before it votes. The cluster ID identifies the backup.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::{self, Path, PathBuf};
use std::{fs, io};

use quorate_common::command_line::check_path_or_name;
use quorate_common::fs::{make_directory, remove_all_if_there, sync_directory};
use quorate_core::startup::Markers;
use quorate_core::store::{RESTORED, Store};
use quorate_core::wal::{Identity, Wal};

use crate::backend::Storage;
use crate::config::ids::restored_cluster_id;
use crate::config::initial_cluster::InitialCluster;
use crate::datadir::fence::FENCE;
use crate::datadir::{DRAFT, LOST_AND_FOUND};
use crate::disk::Disk;
use crate::member::threads::random_id;

/// Where a restored member's data goes.
#[derive(Clone, Debug)]
pub struct Target {
    /// The data directory.
    pub data: PathBuf,
    /// The WAL directory, if it is outside the data directory.
    pub wal: Option<PathBuf>,
}

impl Target {
    /// Rejects a data directory that is not empty, or a WAL directory that exists.
    pub fn check(&self) -> Result<(), String> {
        check_path_or_name("the new data directory", &self.data)?;
        self.wal.iter().try_for_each(|wal| check_path_or_name("--wal-dir", wal))?;
        let data = self.data.display();
        let is_ignorable = |file: fs::DirEntry| {
            [DRAFT, FENCE, LOST_AND_FOUND].iter().any(|it| file.file_name() == *it)
        };
        let is_free = match fs::read_dir(&self.data) {
            Ok(mut files) => files.all(|file| file.is_ok_and(is_ignorable)),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        };
        if !is_free {
            return Err(format!(
                "data-dir \"{data}\" not empty or could not be read: restore into a new directory"
            ));
        }
        match self.wal.as_ref().filter(|wal| wal.exists()) {
            Some(wal) => Err(format!("wal-dir \"{}\" exists", wal.display())),
            None => Ok(()),
        }
    }

    /// Creates the data directory of the local member in the given initial cluster. `store` must
    /// come from [`Store::restore`].
    pub fn create(&self, initial: &InitialCluster<'_>, store: &Store) -> Result<Identity, String> {
        let bootstrap = initial.identity(store.members());
        let cluster = restored_cluster_id(bootstrap.cluster, store.state_hash());
        let identity = Identity { cluster, ..bootstrap };
        self.undo_on_failure(|| self.write(identity, store))?;
        Ok(identity)
    }

    /// Runs `work`, and removes the unfinished directories if it fails or unwinds.
    pub fn undo_on_failure<T, E>(&self, work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        let existed = self.data.exists();
        let result = catch_unwind(AssertUnwindSafe(work));
        if !matches!(result, Ok(Ok(_))) {
            // The first error is the one to report.
            let _ = remove_all_if_there(&self.data.join(DRAFT));
            let _ = self.wal.as_ref().map(|wal| remove_all_if_there(wal));
            let _ = (!existed).then(|| fs::remove_dir(&self.data));
        }
        result.unwrap_or_else(|failure| resume_unwind(failure))
    }

    /// Returns where to write the WAL. A path under `member` is mapped into `draft`, which is
    /// renamed later.
    fn draft_wal_path(&self, draft: &Path, member: &Path) -> PathBuf {
        let Some(wal) = &self.wal else { return draft.join("wal") };
        let below = || {
            let (wal, member) = (path::absolute(wal).ok()?, path::absolute(member).ok()?);
            Some(draft.join(wal.strip_prefix(member).ok()?))
        };
        below().unwrap_or_else(|| wal.clone())
    }

    fn write(&self, identity: Identity, store: &Store) -> Result<(), String> {
        let (draft, member) = (self.data.join(DRAFT), self.data.join("member"));
        let failed = |path: &Path, error: &dyn std::fmt::Display| {
            format!("cannot write {}: {error}", path.display())
        };
        remove_all_if_there(&draft).map_err(|error| failed(&draft, &error))?;
        let (wal, rows) = (self.draft_wal_path(&draft, &member), draft.join("store"));
        for directory in [&draft, &wal, &rows, &draft.join("snap")] {
            make_directory(directory).map_err(|error| failed(directory, &error))?;
        }
        Storage::create(&rows, identity.cluster, store).map_err(|error| failed(&rows, &error))?;
        let marker = Markers::of_restored(identity.cluster, random_id());
        let mut plan = marker.clone();
        Wal::create_behind(identity, RESTORED, &mut plan);
        for (mut disk, ops) in [(Disk::new(&wal), plan), (Disk::new(&draft), marker)] {
            ops.iter().try_for_each(|op| disk.execute(op)).map_err(|error| error.to_string())?;
        }
        let synced = sync_directory(&draft).and_then(|()| fs::rename(&draft, &member));
        let synced = synced.and_then(|()| {
            // As a draft again, it is removed along with its WAL.
            sync_directory(&self.data).inspect_err(|_| drop(fs::rename(&member, &draft)))
        });
        synced.map_err(|error| failed(&member, &error))
    }
}
