//! Reads what is left of a corrupt data directory, for `quorate utl snapshot save --salvage`.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::snap::{SnapshotFiles, file_name};
use quorate_core::startup::{Area, Directory, Keyspace, Markers, replayed};
use quorate_core::store::salvage::{self, remove_auth};
use quorate_core::store::{ReadAt, Store};
use quorate_core::types::Index;
use quorate_core::wal::{self, Damage, Extracted, Found, ReadDisk};

use crate::backend::SMALL_CACHE;
use crate::backend::salvage::{FaultyFile, ScannedFiles, scan};
use crate::datadir::DataDir;
use crate::datadir::quarantine::QUARANTINE;
use crate::disk::Disk;
use crate::startup::files::Files;
use crate::startup::load::LAYOUT;

/// The result of [`salvage_stopped`].
#[derive(Debug)]
pub struct Salvage {
    /// The keyspace to back up.
    pub store: Store,
    /// What is missing or uncertain. If this is empty, the store is complete.
    pub losses: Vec<String>,
    /// Whether an ordinary backup fails or is incomplete.
    pub is_corrupt: bool,
    /// Whether the WAL ends in an incomplete write, which was ignored.
    pub is_torn: bool,
    /// Whether clients may have seen a higher revision than the store's.
    pub is_revision_unknown: bool,
    /// Whether the files have v2 keys that the store lacks.
    pub lacks_v2_keys: bool,
}

/// A WAL directory whose unreadable sectors read as corrupt ones.
struct FaultyDisk(Disk);

/// Reads everything that is still readable. `without_auth` omits users and roles.
pub fn salvage_stopped(data: &DataDir, without_auth: bool) -> Result<Salvage, String> {
    if let Some(mut intact) = read_intact(data)? {
        if without_auth {
            remove_auth(&mut intact.store);
        }
        return Ok(intact);
    }
    let log = Extracted::read(&FaultyDisk(Disk::new(&data.wal()))).map_err(text)?;
    let mut files = ScannedFiles::default();
    let mut inventory = scan(&backend_of(data), &mut files).map_err(text)?;
    // The WAL's record of a snapshot may be what is corrupt, so go by the files.
    let snapshots = SnapshotFiles::open(&Disk::new(&data.snap()))?;
    for id in snapshots.newest_first() {
        let path = data.snap().join(file_name(id));
        let (number, file) = files.open(&path).map_err(text)?;
        if file.size() > 0 && inventory.lacks_snapshot(id, &log, &files).map_err(text)? {
            inventory.install(id, &file, number, &text(path.display()));
            break;
        }
    }
    match salvage::salvage(inventory, &log, Arc::new(files), without_auth) {
        Ok(salvage::Salvaged { store, losses, is_revision_unknown, lacks_v2_keys }) => {
            let is_torn = log.is_torn();
            Ok(Salvage {
                store,
                losses,
                is_corrupt: true,
                is_torn,
                is_revision_unknown,
                lacks_v2_keys,
            })
        }
        Err(error @ salvage::Error::Auth(_)) => Err(format!(
            "{error}. No backup was written. Check that {} is the member's WAL directory, or pass \
             its --wal-dir. Add --without-auth to save the keys without users and roles, and with \
             authentication disabled. If the backend is intact, --without-log in place of --salvage \
             keeps its users and roles, but omits the latest writes and auth changes",
            data.wal().display()
        )),
        Err(error) => Err(format!("cannot salvage {}: {error}", data.root().display())),
    }
}

/// A member that waits for a snapshot has emptied its backend, and kept the corrupted one.
fn backend_of(data: &DataDir) -> PathBuf {
    let kept = data.member().join(QUARANTINE);
    let is_empty = || {
        let position = Files::new(data, SMALL_CACHE).backend_position();
        position.is_ok_and(|position| position.is_none_or(|it| it.index == Index(0)))
    };
    if kept.exists() && is_empty() { kept } else { data.store() }
}

/// Reads the directory as an ordinary backup does. Returns `None` if it is corrupt, and an error
/// if its files are mixed up or from a later release.
fn read_intact(data: &DataDir) -> Result<Option<Salvage>, String> {
    let (mut files, disk) = (Files::new(data, SMALL_CACHE), FaultyDisk(Disk::new(&data.wal())));
    if let Some(owner) = wal::owner(&disk) {
        Markers::read(&files).and_then(|it| it.check_owner(&files, owner.cluster)).map_err(text)?;
    }
    match wal::recover(&disk, LAYOUT) {
        Ok(Found::Log(wal)) if wal.lost_through.is_none() => {
            Ok(Keyspace::read(&mut files, &wal).ok().map(|keyspace| Salvage {
                store: replayed(keyspace.store, &wal),
                losses: Vec::new(),
                is_corrupt: false,
                is_torn: wal.torn > 0,
                is_revision_unknown: false,
                lacks_v2_keys: false,
            }))
        }
        Err(corruption) if !is_salvageable(&corruption) => {
            Err(text(corruption.within(&files.path(Area::Wal))))
        }
        Ok(_) | Err(_) => Ok(None),
    }
}

/// Whether a failing disk explains the error. Intact files that do not belong together could be
/// from different histories.
pub(super) fn is_salvageable(corruption: &Damage) -> bool {
    corruption.may_be_disk_fault() || matches!(corruption, Damage::Unreadable { .. })
}

fn text(value: impl std::fmt::Display) -> String {
    value.to_string()
}

impl ReadDisk for FaultyDisk {
    type Error = String;

    fn list(&self) -> Result<Vec<String>, String> {
        self.0.list().map_err(text)
    }

    fn read(&self, name: &str) -> Result<Bytes, String> {
        let file = FaultyFile::open(&self.0.directory().join(name)).map_err(text)?;
        file.read_at(0, usize::try_from(file.size()).map_err(text)?)
    }
}
