//! Snapshots of a scripted member. The script command `carry` runs the snapshot thread, `apply`
//! installs a complete snapshot, and `store` writes it to the backend.
//!
//! ```text
//!   tasks --carry--> Snapshotter --> files --> Input::Captured, Kept
//!   install --apply--> Store --> Input::Applied --store--> backend --> Input::Installed
//! ```

use std::mem::take;

use quorate_core::member::Input;
use quorate_core::snap::SnapshotTask;
use quorate_core::snap::{Opening, SnapshotFiles, SnapshotSpace};
use quorate_core::snapshotter::Snapshotter;
use quorate_core::store::{Loader, Reader, Store, Values};
use quorate_core::types::{ClusterId, LogId};
use quorate_core::wal::Identity;

use super::disk::Disk;

/// The row bytes per chunk. It is small, so that a few keys need several chunks.
const CHUNK_BYTES: usize = 120;

/// The snapshot state of one member.
pub(crate) struct Snapshots {
    snapshotter: Snapshotter,
    /// Files as they are after the last sync.
    files: Disk,
    tasks: Vec<SnapshotTask>,
    /// A complete snapshot that has not replaced the store yet.
    pub install: Option<LogId>,
    /// A snapshot that is in the store, but not yet in the backend.
    pub unpersisted: Option<LogId>,
}

impl Snapshots {
    /// Opens the snapshot files of a starting member, and removes incomplete ones.
    pub(crate) fn start(identity: Identity, mut files: Disk) -> Self {
        files.execute(SnapshotFiles::drafts(&files).expect("readable files"));
        let snapshot_files = SnapshotFiles::open(&files).expect("readable files");
        let snapshotter = Snapshotter::new(identity, CHUNK_BYTES, snapshot_files);
        Self { snapshotter, files, tasks: Vec::new(), install: None, unpersisted: None }
    }

    /// Takes the files, which survive a crash.
    pub(crate) fn files(&mut self) -> Disk {
        take(&mut self.files)
    }

    /// Queues a snapshot task.
    pub(crate) fn order(&mut self, task: SnapshotTask) {
        self.tasks.push(task);
    }

    /// Runs the queued tasks, and returns their results.
    pub(crate) fn carry(&mut self, store: &Store) -> Vec<Input> {
        take(&mut self.tasks).into_iter().filter_map(|task| self.run_task(task, store)).collect()
    }

    fn run_task(&mut self, task: SnapshotTask, store: &Store) -> Option<Input> {
        let mut ops = Vec::new();
        let result = match task {
            SnapshotTask::Read { id: outgoing, offset, .. } => {
                self.snapshotter.capture(store, outgoing, offset, &mut Values::default())
            }
            SnapshotTask::Release { id: outgoing, .. } => {
                self.snapshotter.release(outgoing);
                None
            }
            SnapshotTask::Install(_) => unreachable!("the node installs a snapshot"),
            SnapshotTask::Write { id, chunk, .. } => {
                Some(self.snapshotter.keep(id, &chunk, SnapshotSpace::ENDLESS, &mut ops).0.done())
            }
            SnapshotTask::Delete(snapshot) => {
                self.snapshotter.forget(snapshot, &mut ops);
                None
            }
        };
        self.files.execute(ops);
        result
    }

    /// Returns the store built from a complete snapshot.
    pub(crate) fn take_ready(&mut self, snapshot: LogId) -> Store {
        self.snapshotter.take_ready(snapshot)
    }
}

/// Returns a starting member's store: its backend, or the snapshot that was being installed.
pub(crate) fn open(
    cluster: ClusterId,
    files: &Disk,
    base: LogId,
    stored: Store,
) -> Result<Store, String> {
    let snapshot_files = SnapshotFiles::open(files)?;
    match snapshot_files.decide(base, Some(stored.applied()))? {
        Opening::UseStore => Ok(stored),
        Opening::Install { snapshot, name } => {
            read(cluster, files.file(&name), snapshot).map_err(|error| error.to_string())
        }
    }
}

fn read(
    cluster: ClusterId,
    mut file: &[u8],
    snapshot: LogId,
) -> Result<Store, quorate_core::store::Damage> {
    let mut reader = Reader::new(cluster, Loader::new());
    while let Some(len) = reader.blocks().part_len(file).filter(|len| *len <= file.len()) {
        let (part, rest) = file.split_at(len);
        reader.part(part)?;
        file = rest;
    }
    reader.finish(snapshot)
}
