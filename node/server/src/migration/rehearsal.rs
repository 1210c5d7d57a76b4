//! Shows that a member can start from converted data, by running the installation and the first
//! startup in scratch directories.
//!
//! They are inside the real directories, so they have the same file systems and permissions. They
//! also get an empty stand-in for each real file, so the startup meets the same leftovers.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use quorate_common::fs::{make_directory, remove_all_if_there};
use quorate_core::migration::{Stage, Status};
use quorate_core::wal::Identity;
use rustix::fs::{Access, access};
use rustix::process::geteuid;
use tracing::subscriber::{NoSubscriber, with_default};

use super::archive::Archive;
use super::install;
use crate::auth::Authenticator;
use crate::config::Config;
use crate::datadir::DataDir;
use crate::datadir::fence::Fence;
use crate::error::{Error, ErrorKind};
use crate::etcd::wal_path;
use crate::startup::existing::Joining;
use crate::startup::load::load_scratch;
use crate::startup::peers::ClusterLocator;
use crate::startup::security::Security;

const SCRATCH: &str = "quorate-rehearsal-";

/// Scratch directories, which are deleted when this is dropped.
pub(crate) struct Rehearsal<'a> {
    real: &'a Config,
    scratch: Config,
    /// Dry runs may overlap with each other, and with the migration.
    _lock: File,
}

impl<'a> Rehearsal<'a> {
    pub(crate) fn new(real: &'a Config) -> Result<Self, Error> {
        let (root, wal) = (&real.data_dir, wal_path(&real.data_dir, real.wal_dir.as_deref()));
        check_permissions(root, &wal)?;
        let failed = |error: io::Error| Error::file("write to", root, error);
        let lock = File::open(root.join("member/snap")).map_err(failed)?;
        lock.lock().map_err(failed)?;
        remove_scratch(root, Some(&wal));
        // Name it by user, so that leftovers of a killed dry run as root cannot block etcd's user.
        let user = geteuid().as_raw();
        let data_dir = root.join(format!("member/{SCRATCH}{user}"));
        let scratch_wal = wal.join(format!("{SCRATCH}wal-{user}"));
        let scratch = Config { data_dir, wal_dir: Some(scratch_wal.clone()), ..real.clone() };
        let rehearsal = Self { real, scratch, _lock: lock };
        let unused_wal =
            Some("member/wal").filter(|it| root.join(it) != wal && root.join(it).is_dir());
        for part in ["", "member", "member/snap"].into_iter().chain(unused_wal) {
            mirror(&root.join(part), &rehearsal.scratch.data_dir.join(part)).map_err(failed)?;
        }
        mirror(&wal, &scratch_wal).and_then(|()| rehearsal.copy_certificates()).map_err(failed)?;
        Ok(rehearsal)
    }

    /// Returns the scratch directory's fence, which must get the converted data before
    /// [`Self::run`].
    pub(crate) fn fence(&self) -> Fence {
        Fence::of(&self.scratch.data_dir)
    }

    /// Starts as if this member's log had been chosen.
    pub(crate) fn run(self, status: &Status) -> Result<(), Error> {
        let explain = |reason: String| {
            let paths = |config: &Config| {
                [wal_path(&config.data_dir, config.wal_dir.as_deref()), config.data_dir.clone()]
                    .map(|path| path.display().to_string())
            };
            let names = paths(&self.scratch).into_iter().zip(paths(self.real));
            let reason =
                names.fold(reason, |reason, (scratch, real)| reason.replace(&scratch, &real));
            format!(
                "Quorate would not start from the converted data: {reason}; check the disk, and move \
                 away any file there that etcd did not create"
            )
        };
        with_default(NoSubscriber::new(), || self.start(status))
            .map_err(|error| error.map_message(explain))
    }

    fn start(&self, status: &Status) -> Result<(), Error> {
        let (config, fence, choice) = (&self.scratch, self.fence(), Some(status.log.clone()));
        let decided = Status { stage: Stage::Decided.into(), choice, ..status.clone() };
        fence.raise()?;
        install::run(config, &fence, decided)?;
        let data = DataDir::open(&config.data_dir, config.wal_dir.as_deref())?;
        let state = load_scratch(config, &data, &NoPeers)?;
        let urls = state.started.members.iter().flat_map(|member| &member.peer_ur_ls);
        Security::read(config)?.complete(config, data.root(), urls)?;
        Authenticator::new(&config.auth, status.identity().cluster).map(drop)
    }

    /// A member reuses the certificates that etcd generated for `--auto-tls` and `--peer-auto-tls`.
    fn copy_certificates(&self) -> io::Result<()> {
        for part in ["fixtures/client", "fixtures/peer"] {
            let (from, to) = (self.real.data_dir.join(part), self.scratch.data_dir.join(part));
            for name in ["cert.pem", "key.pem"].iter().filter(|name| from.join(name).exists()) {
                make_directory(&to)?;
                fs::copy(from.join(name), to.join(name))?;
            }
        }
        Ok(())
    }
}

impl Drop for Rehearsal<'_> {
    fn drop(&mut self) {
        remove_scratch(&self.real.data_dir, self.real.wal_dir.as_deref());
    }
}

struct NoPeers;

impl ClusterLocator for NoPeers {
    fn find(&self, _: Option<Identity>, _: &'static str) -> Result<Joining, Error> {
        Err(ErrorKind::Startup.with("it would need a snapshot from a peer"))
    }
}

/// Deletes all scratch directories, including those of killed processes.
pub(crate) fn remove_scratch(root: &Path, wal: Option<&Path>) {
    let listings = [root.join("member"), wal_path(root, wal)].into_iter().flat_map(fs::read_dir);
    for file in listings.flatten().flatten() {
        if file.file_name().to_string_lossy().starts_with(SCRATCH)
            && let Err(error) = remove_all_if_there(&file.path())
        {
            tracing::warn!("cannot delete the temporary {}: {error}", file.path().display());
        }
    }
}

/// A stand-in does not have the permissions of its original.
fn check_permissions(root: &Path, wal: &Path) -> Result<(), Error> {
    let own = ["member", "member/snap", "member/lock"].map(|part| root.join(part));
    let paths = [root.to_owned(), wal.to_owned(), Fence::of(root).path()].into_iter().chain(own);
    let mut paths = paths.chain(Archive::of(root, Some(wal)).etcd()).filter(|path| path.exists());
    paths.try_for_each(|path| {
        let writable = access(&path, Access::WRITE_OK);
        writable.map_err(|error| Error::file("write to", &path, error.into()))
    })
}

fn mirror(real: &Path, scratch: &Path) -> io::Result<()> {
    make_directory(scratch)?;
    fs::read_dir(real)?.try_for_each(|file| {
        let file = file?;
        let placeholder = scratch.join(file.file_name());
        if file.path().is_dir() { fs::create_dir(placeholder) } else { fs::write(placeholder, "") }
    })
}
