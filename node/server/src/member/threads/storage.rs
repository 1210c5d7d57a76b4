//! The storage thread: it writes the durable copy. A second thread monitors fjall.
//!
//! A write to fjall waits while fjall's own worker thread is behind. If that has ended, for example
//! because the disk is full, the write waits for ever and reports nothing. The monitor finds that
//! out and stops the member. It also frees what that worker has replaced (`backend/tables.rs`).
//!
//! Not here: the database (`mod.rs`), when rows are handed over (`apply.rs`), the room of
//! removed history (`reclaim.rs`).

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};

use fjall::{Database, PersistMode};
use quorate_core::member::Input;
use quorate_core::snap::file_name;
use quorate_core::store::Batch;
use quorate_core::types::{Index, LogId};

use super::apply::Work;
use super::reclaim::Reclaimer;
use crate::backend::error::give_up;
use crate::backend::{History, Storage, Tables};
use crate::member::Member;
use crate::member::etcd_log::Checkpoints;
use crate::member::queues::inbox::Inbox;
use crate::supervisor::{fail_with, spawn};

/// The rows that fjall replays from its journal are a second copy of the store's. From so many bytes on, they
/// are worth a table.
const REPLAYED_BYTES: u64 = 1 << 20;
/// A start writes that table only to a disk with so much room: the member may have ended on a full one.
const ROOM: u64 = 256 << 20;
/// How often the monitor checks fjall.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the thread owns.
pub struct StorageThread {
    /// The database.
    pub storage: Storage,
    /// What the store reads again from it.
    pub history: Arc<History>,
    /// How many rows are only in its journal and in memory.
    pub unflushed: usize,
    /// To the apply thread.
    pub work: Arc<Inbox<Work>>,
    /// The last entry in it at the start.
    pub loaded: Index,
    /// Logs some of the syncs.
    pub checkpoints: Checkpoints,
    /// From the apply thread.
    pub tasks: Receiver<Task>,
    /// The directory of received snapshots.
    pub snap: PathBuf,
    /// Its consensus is told what is durable.
    pub member: Arc<Member>,
}

/// A change of the durable copy.
pub enum Task {
    /// Write these rows.
    Write(Batch),
    /// Replace it by this received snapshot, from whose file `history` reads until then.
    Refill { snapshot: LogId, history: Arc<History> },
}

impl StorageThread {
    /// Runs until the apply thread has ended.
    pub fn run(mut self) {
        let _monitor = self.monitor();
        let mut reclaimer = Reclaimer::start(&self.member).unwrap_or_else(|error| fail_with(error));
        self.renew();
        if self.storage.replayed_bytes() >= REPLAYED_BYTES
            && self.member.space.free_on_disk() >= ROOM
        {
            self.flush();
        }
        self.let_go();
        while let Ok(task) = self.tasks.recv() {
            match task {
                Task::Write(batch) => {
                    let removed = batch.removed;
                    self.write(batch);
                    reclaimer.note(removed);
                }
                Task::Refill { snapshot, history } => self.refill(snapshot, history),
            }
        }
    }

    /// Makes durable what an earlier process has written, before the log may be shortened for it.
    fn renew(&self) {
        let renewed = self.storage.renew();
        renewed.unwrap_or_else(|error| give_up(&self.storage.path, &error));
        self.member.inbox.push(Input::Stored(self.loaded));
    }

    fn write(&mut self, batch: Batch) {
        let Batch { rows, applied, revision, removed, large } = batch;
        self.unflushed += rows.len();
        let begin = Instant::now();
        let storage = &self.storage;
        let written = storage.write_batch(rows, large);
        written.unwrap_or_else(|error| give_up(&storage.path, &error));
        self.member.metrics.disk.store_writes.observe(begin.elapsed());
        self.note(revision);
        self.sync(applied, removed);
        // In fjall's memory a row takes 200 bytes besides its own, and keeps what the store has archived.
        let most = self.member.store().batch_rows();
        if self.unflushed >= most {
            self.flush();
        }
    }

    fn flush(&mut self) {
        self.unflushed = 0;
        self.storage.flush().unwrap_or_else(|error| give_up(&self.storage.path, &error));
    }

    /// Tells the store that it has all rows up to this revision.
    fn note(&self, revision: i64) {
        self.history.note(revision);
        self.let_go();
    }

    /// Lets the apply thread archive, if it is time for that.
    fn let_go(&self) {
        if self.member.store().has_to_archive() {
            self.work.push(Work::Archive);
        }
    }

    fn refill(&mut self, snapshot: LogId, history: Arc<History>) {
        let begin = Instant::now();
        let file = self.snap.join(file_name(snapshot));
        let refilled = self.storage.refill(self.member.identity.cluster, &file);
        refilled.unwrap_or_else(|error| give_up(&self.storage.path, &error));
        history.move_to(&self.storage.path, self.storage.rows.clone());
        self.history = history;
        self.let_go();
        self.member.metrics.server.installing.set(0);
        tracing::info!(%snapshot, seconds = begin.elapsed().as_secs_f32(), "stored a snapshot");
        self.member.inbox.push(Input::Installed(snapshot));
    }

    fn sync(&mut self, applied: LogId, removed: Option<i64>) {
        let begin = Instant::now();
        self.checkpoints.save(self.member.identity.member, applied.index, || {
            self.storage.sync().unwrap_or_else(|error| give_up(&self.storage.path, &error));
        });
        self.member.metrics.disk.store_syncs.observe(begin.elapsed());
        self.member.inbox.push(Input::Stored(applied.index));
        self.member.update_held(|held| held.synced(removed));
        self.member.space.note_tables(|| self.member.store());
    }

    /// The thread runs until the returned sender is dropped.
    fn monitor(&self) -> Sender<()> {
        let (end, ended) = channel();
        let (path, database) = (self.storage.path.clone(), self.storage.database.clone());
        let (tables, member) = (self.storage.tables(), Arc::clone(&self.member));
        let thread = spawn("engine", move || {
            while ended.recv_timeout(CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                check_engine(&path, &database, &tables);
                // Somebody else may have filled the disk, or made room.
                member.space.note_tables(|| member.store());
            }
        });
        thread.unwrap_or_else(|error| fail_with(error));
        end
    }
}

fn check_engine(path: &Path, database: &Database, tables: &Tables) {
    if let Err(error) = database.persist(PersistMode::Buffer) {
        give_up(path, &error.into());
    }
    tables.release_former().unwrap_or_else(|error| give_up(path, &error));
}
