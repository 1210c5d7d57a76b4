//! The key space in a data directory, as a start finds it: its durable copy, or a received snapshot whose
//! installation was cut short.
//!
//! Not here: what becomes of a damaged one (`repair.rs`), the files themselves (`serve/storage/`).

use quorate_core::actors;
use quorate_core::snap::{Opening, SnapshotFiles, file_name};
use quorate_core::store::Store;
use quorate_core::types::Index;
use quorate_core::wal::{Identity, Recovered};

use super::datadir::DataDir;
use crate::serve::disk::Disk;
use crate::serve::room::{check_room_for_merge, measure};
use crate::serve::storage::{Recovery, Storage, StorageError, read_snapshot};

/// Why a key space is not used.
pub enum Unusable {
    /// It is damaged, or lost.
    Damaged(String),
    /// Something else, which no other key space would mend.
    Refused(String),
}

impl From<Unusable> for String {
    fn from(why: Unusable) -> Self {
        match why {
            Unusable::Damaged(what) => format!("{what}; nothing was changed"),
            Unusable::Refused(why) => why,
        }
    }
}

impl From<String> for Unusable {
    fn from(why: String) -> Self {
        Self::Refused(why)
    }
}

/// How much of the durable copy is taken into memory.
type Load = fn(&Recovery) -> Result<Store, StorageError>;

/// The key space in a data directory, and what belongs to it.
pub struct Contents {
    /// Its files.
    pub found: Recovery,
    /// What they hold.
    pub store: Store,
    /// The snapshot whose installation was cut short, if that is where the store is from.
    pub resumed: Option<String>,
    /// The directory of received snapshots.
    pub snap: Disk,
    /// Which snapshots are there.
    pub snapshot_files: SnapshotFiles,
}

impl Contents {
    /// Reads it for a member that runs, and leaves older history on the disk. It must fit the log.
    pub fn read(data: &DataDir, recovered: &Recovered) -> Result<Self, Unusable> {
        Self::read_by(Recovery::load_recent, data, recovered)
    }

    /// The same with all history in memory.
    pub fn read_whole(data: &DataDir, recovered: &Recovered) -> Result<Self, Unusable> {
        Self::read_by(Recovery::load, data, recovered)
    }

    fn read_by(load: Load, data: &DataDir, recovered: &Recovered) -> Result<Self, Unusable> {
        let found = Recovery::read(&data.store()).map_err(|error| refused(data, &error))?;
        let snap = Disk::new(&data.snap());
        let snapshot_files = SnapshotFiles::open(&snap)?;
        let (store, resumed) = load_store(data, (&found, load), &snapshot_files, recovered)?;
        actors::fit(recovered, &store).map_err(|misfit| {
            let (log, store) = (data.wal(), data.store());
            format!("{} and {}: {misfit}; nothing was changed", log.display(), store.display())
        })?;
        Ok(Self { found, store, resumed, snap, snapshot_files })
    }

    /// An empty one, for a member that is to get that of another one.
    pub fn none(data: &DataDir) -> Result<Self, String> {
        let found = Recovery::read(&data.store()).map_err(|error| refused(data, &error))?;
        let snap = Disk::new(&data.snap());
        let snapshot_files = SnapshotFiles::open(&snap)?;
        Ok(Self { found, store: Store::new(), resumed: None, snap, snapshot_files })
    }
}

/// Removes received snapshots that never became whole. One of them may have filled the disk, and even to read the key
/// space takes some room.
pub fn remove_drafts(data: &DataDir) -> Result<(), String> {
    let mut snap = Disk::new(&data.snap());
    let drafts = SnapshotFiles::drafts(&snap)?;
    drafts.iter().try_for_each(|op| snap.execute(op)).map_err(|failed| failed.to_string())
}

/// Reads the key space of a stopped member alone, whatever has become of its log.
pub fn read_without_log(data: &DataDir) -> Result<Store, String> {
    let found = Recovery::read(&data.store()).map_err(|error| refused(data, &error))?;
    let store = found.load().map_err(|error| refused(data, &error))?;
    if store.applied().index == Index(0) {
        return Err(format!("the key space in {} holds nothing yet", data.store().display()));
    }
    Ok(store)
}

/// Gives the room of what was deleted back to the file system, while the member does not run. Only the log could tell
/// whether a flaw does harm, so a key space that has one is left as it is.
pub fn defragment_stopped(data: &DataDir) -> Result<(), String> {
    let found = Recovery::read(&data.store()).map_err(|error| refused(data, &error))?;
    if let Some(flaw) = found.flaw() {
        return Err(format!("{flaw}; nothing was changed; start the member first"));
    }
    if found.position().map_err(|error| refused(data, &error))?.is_none() {
        return Ok(());
    }
    let (free, tables) = (|| measure(&data.store()).free, found.table_bytes());
    // The records are only counted where that matters.
    let store = (free() < tables).then(|| found.load_recent()).transpose();
    let in_use = store.map_err(|error| refused(data, &error))?.map(|store| store.size_in_use());
    let storage = found.open().map_err(|error| unwritten(data, &error))?;
    // To open it has removed what earlier merges had left.
    check_room_for_merge(in_use.unwrap_or(0).min(tables), free())?;
    storage.defragment().map_err(|error| unwritten(data, &error))
}

/// The store, from its durable copy; or, if a crash cut the installation of a snapshot short, from
/// the file of that snapshot, whose name is returned.
fn load_store(
    data: &DataDir,
    (found, load): (&Recovery, Load),
    snapshot_files: &SnapshotFiles,
    recovered: &Recovered,
) -> Result<(Store, Option<String>), Unusable> {
    let refused = |error: StorageError| refused(data, &error);
    let opening = snapshot_files.decide(recovered.base, found.position().map_err(refused)?);
    let opening = opening.map_err(|gap| {
        let snapshot = data.snap().join(file_name(recovered.base));
        let gap = format!("{gap}; that snapshot would be {}", snapshot.display());
        refused(StorageError::damage(found.flaw().unwrap_or(gap)))
    });
    match opening? {
        Opening::UseStore => Ok((load(found).map_err(refused)?, None)),
        Opening::Install { snapshot, name } => {
            tracing::info!(%snapshot, "installing the snapshot behind which the log begins");
            let file = data.snap().join(&name);
            let store = read_snapshot(recovered.identity.cluster, &file, snapshot);
            let store = store.map_err(|error| {
                let why = format!("cannot install {}: {error}", file.display());
                match error {
                    StorageError::Damage(_) => Unusable::Damaged(why),
                    StorageError::Failed(_) => {
                        Unusable::Refused(format!("{why}; nothing was changed"))
                    }
                }
            })?;
            Ok((store, Some(name)))
        }
    }
}

/// Opens the durable copy for writing. Replaces it by the snapshot in `resumed`, if there is one.
pub fn open_storage(
    data: &DataDir,
    found: Recovery,
    identity: Identity,
    resumed: Option<String>,
) -> Result<Storage, String> {
    let failed = |error: StorageError| unwritten(data, &error);
    let mut storage = found.open().map_err(failed)?;
    if let Some(name) = resumed {
        storage.refill(identity.cluster, &data.snap().join(name)).map_err(failed)?;
    }
    Ok(storage)
}

/// Why the database cannot be opened, in words.
pub fn unwritten(data: &DataDir, error: &StorageError) -> String {
    format!("cannot open the key space in {}: {error}", data.store().display())
}

/// What an error of the database means for a start.
pub fn refused(data: &DataDir, error: &StorageError) -> Unusable {
    let store = data.store();
    let store = store.display();
    match error {
        StorageError::Damage(what) => {
            Unusable::Damaged(format!("the key space in {store} is damaged: {what}"))
        }
        StorageError::Failed(what) => Unusable::Refused(format!(
            "cannot read the key space in {store}: {what}; nothing was changed"
        )),
    }
}
