//! A child process that writes to a backend and then exits abruptly.

use std::fs::{self, File, OpenOptions};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::time::Duration;
use std::{env, fmt, thread};

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::{CompactionRequest, DeleteRangeRequest, PutRequest};
use quorate_core::api::wire::Command;
use quorate_core::api::wire::command::Action;
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::snap::file_name;
use quorate_core::store::{FULL_BATCH_BYTES, Image, Loader, RefillStep, Row, Store, blocking};
use quorate_core::types::{ClusterId, Index, LogId, Term};

use super::{scratch, written};
use crate::backend::{Recovery, Storage, for_each_refill_step, journal, read_snapshot};

const ROOT: &str = "QUORATE_TEST_STORE";
const SEED: &str = "QUORATE_TEST_SEED";
const LIFE: &str = "QUORATE_TEST_LIFE";
const CLUSTER: ClusterId = ClusterId(7);

/// The directory and seed of a writer process.
pub(crate) struct Writer {
    root: tempfile::TempDir,
    pub seed: u64,
}

/// A writer's progress, as log indexes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The last indexes that were synced, fully written, and partly written.
    pub synced: u64,
    pub written: u64,
    pub newest: u64,
    /// Whether a snapshot was being installed.
    pub is_installing: bool,
}

impl Progress {
    /// Returns the lowest index that recovery may return.
    pub(crate) fn oldest(&self, power_loss: bool) -> u64 {
        if power_loss { self.synced } else { self.written }
    }
}

impl Writer {
    pub(crate) fn new(seed: u64) -> Self {
        let root = scratch();
        for name in ["store", "synced", "snap"] {
            fs::create_dir(root.path().join(name)).unwrap();
        }
        Self { root, seed }
    }

    pub(crate) fn store(&self) -> PathBuf {
        self.root.path().join("store")
    }

    /// Returns the directory with a copy of the newest journal as of its last sync.
    pub(crate) fn synced(&self) -> PathBuf {
        self.root.path().join("synced")
    }

    /// Runs the process once, until it crashes.
    pub(crate) fn run_once(&self, run: u64) -> Progress {
        let mut process = Process::new(env::current_exe().unwrap());
        process.args(["backend::tests::writer::live", "--exact", "--ignored", "--nocapture"]);
        process.env(ROOT, self.root.path()).env(SEED, self.seed.to_string());
        let output = process.env(LIFE, run.to_string()).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(KILLED), "{self:?} life {run}: {errors}");
        self.progress()
    }

    fn progress(&self) -> Progress {
        let mut progress = Progress::default();
        let notes = fs::read_to_string(self.root.path().join("notes")).unwrap_or_default();
        for (event, at) in notes.lines().filter_map(|line| line.split_once(' ')) {
            let at = at.parse().unwrap();
            match event {
                "back" => {
                    progress =
                        Progress { synced: progress.synced, written: at, newest: at, ..progress }
                }
                "begin" => progress.newest = at,
                "written" => progress.written = at,
                "synced" => (progress.synced, progress.is_installing) = (at, false),
                "refill" => (progress.newest, progress.is_installing) = (at, true),
                other => panic!("{other}"),
            }
        }
        progress
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "seed {}", self.seed)
    }
}

/// Builds the expected store as of entry `index`.
pub(crate) fn store_at(seed: u64, index: u64) -> Store {
    let mut store = Store::new();
    (1..=index).for_each(|index| drop(store.apply(&[entry(seed, index, &store)])));
    store
}

/// Generates entry `index` from the seed and the current store.
pub(crate) fn entry(seed: u64, index: u64, store: &Store) -> Entry {
    let mut random = Random::new(seed << 32 | index);
    let key = Bytes::from(format!("key {}", random.below(40)));
    let action = match random.below(12) {
        0 => Action::DeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        1 if store.revision() > 30 => {
            Action::Compact(CompactionRequest { revision: store.revision() - 20, physical: false })
        }
        _ => {
            let len = if random.below(5) == 0 { random.below(20_000) } else { random.below(300) };
            let value = (0..len).map(|at| (at * index) as u8 | 1).collect::<Vec<_>>().into();
            Action::Put(PutRequest { key, value, ..Default::default() })
        }
    };
    let command = Command { member: 1, boot: 1, n: index, caller: None, action: Some(action) };
    let command = Bytes::from(command.encode_to_vec());
    Entry { index: Index(index), term: Term(1), command }
}

/// The exit code of a simulated kill, which runs no destructors.
const KILLED: i32 = 137;

#[test]
#[ignore = "a process that other tests start"]
fn live() {
    let Some(root) = env::var_os(ROOT) else { return };
    let number = |name| env::var(name).unwrap().parse().unwrap();
    let run = WriterProcess::begin(Path::new(&root), number(SEED), number(LIFE));
    run.run();
    std::process::exit(KILLED);
}

struct WriterProcess {
    root: PathBuf,
    seed: u64,
    random: Random,
    progress_log: File,
    storage: Storage,
    store: Store,
    image: Image,
}

impl WriterProcess {
    fn begin(root: &Path, seed: u64, run: u64) -> Self {
        let mut random = Random::new(seed << 8 | run);
        let mut progress_log =
            OpenOptions::new().create(true).append(true).open(root.join("notes")).unwrap();
        let found = Recovery::read(&root.join("store")).unwrap();
        let store = found.position().unwrap().map(|_| found.load(u64::MAX).unwrap());
        let mut storage = found.open().unwrap();
        let store = store.unwrap_or_else(|| resume(root, &mut storage));
        assert_eq!(
            load(&storage).full_hash(),
            store.full_hash(),
            "fjall recovered a different store"
        );
        writeln!(progress_log, "back {}", store.applied().index.0).unwrap();
        fs::read_dir(root.join("snap"))
            .unwrap()
            .for_each(|file| fs::remove_file(file.unwrap().path()).unwrap());
        // Half of the runs exit at a random time.
        if random.below(2) == 0 {
            let after = Duration::from_micros(random.below(60_000));
            thread::spawn(move || {
                thread::sleep(after);
                std::process::exit(KILLED);
            });
        }
        let image = Image::new(FULL_BATCH_BYTES);
        let mut run =
            Self { root: root.to_owned(), seed, random, progress_log, storage, store, image };
        journal::rewrite_newest(&run.storage.path).unwrap();
        run.sync();
        run
    }

    fn run(mut self) {
        // After a snapshot, tables cannot bypass the journal for a long time, so some seeds install
        // none.
        let refills = self.seed.is_multiple_of(2);
        for _ in 0..self.random.below(60) {
            match self.random.below(20) {
                0 if refills => self.refill(),
                1..4 => self.sync(),
                4..7 => self.write_table(),
                _ => self.write(),
            }
        }
    }

    fn record(&mut self, event: &str) {
        let at = self.store.applied().index.0;
        // Use a single write, so that a kill cannot leave a partial line.
        self.progress_log.write_all(format!("{event} {at}\n").as_bytes()).unwrap();
    }

    fn apply(&mut self, entries: u64) {
        for _ in 0..entries {
            let entry = entry(self.seed, self.store.applied().index.0 + 1, &self.store);
            self.image.push(self.store.apply(&[entry]).rows);
        }
    }

    fn write(&mut self) {
        let rows = self.next_rows();
        self.storage.write(rows).unwrap();
        self.record("written");
    }

    fn write_table(&mut self) {
        let rows = self.next_rows();
        self.storage.write_table(rows).unwrap();
        self.record("written");
    }

    fn next_rows(&mut self) -> Vec<Row> {
        let entries = 1 + self.random.below(5);
        self.apply(entries);
        self.image.push(self.store.remove_compacted(5).rows);
        self.record("begin");
        self.image.take(&self.store).into_iter().flat_map(|batch| batch.rows).collect()
    }

    fn sync(&mut self) {
        self.storage.sync().unwrap();
        record_sync(&self.root, &self.storage);
        self.record("synced");
    }

    /// Installs a snapshot of a later state.
    fn refill(&mut self) {
        self.apply(30);
        self.image.clear();
        let mut capture = self.store.capture(CLUSTER);
        let file = self.root.join("snap").join(file_name(capture.id()));
        let mut bytes = Vec::new();
        while {
            let chunk = blocking(|values| capture.next(&self.store, 4096, values));
            bytes.extend(&chunk.bytes);
            !chunk.last
        } {}
        fs::write(self.root.join("draft"), bytes).unwrap();
        fs::rename(self.root.join("draft"), &file).unwrap();
        self.record("refill");
        install(&self.root, &mut self.storage, &file);
        self.store = read_snapshot(CLUSTER, &file, self.store.applied()).unwrap();
        self.record("written");
        self.sync();
        fs::remove_file(file).unwrap();
    }
}

/// Copies the newest journal, which was just synced. A power loss keeps these pages.
fn record_sync(root: &Path, storage: &Storage) {
    let journal = journal::list(&storage.path).unwrap().pop().unwrap();
    let synced = root.join("synced");
    // Renamed, so that a kill leaves the copy whole. fjall pads the journal with 64 MiB of zeros.
    let bytes = fs::read(&journal).unwrap();
    fs::write(synced.join("draft"), &bytes[..written(&bytes)]).unwrap();
    fs::rename(synced.join("draft"), synced.join(journal.file_name().unwrap())).unwrap();
}

/// Runs the steps of `Storage::refill`, and records each sync before the step that relies on it.
fn install(root: &Path, storage: &mut Storage, file: &Path) {
    let run = |step| {
        let is_sync = step == RefillStep::Sync;
        storage.step(step)?;
        if is_sync {
            record_sync(root, storage);
        }
        Ok(())
    };
    for_each_refill_step(CLUSTER, file, run).unwrap();
}

/// Finishes an interrupted snapshot installation, as startup does.
fn resume(root: &Path, storage: &mut Storage) -> Store {
    let Some(file) = fs::read_dir(root.join("snap")).unwrap().next() else { return Store::new() };
    let file = file.unwrap().path();
    let index =
        u64::from_str_radix(&file.file_stem().unwrap().to_string_lossy()[..16], 16).unwrap();
    let store =
        read_snapshot(CLUSTER, &file, LogId { index: Index(index), term: Term(1) }).unwrap();
    install(root, storage, &file);
    store
}

/// Loads the store through fjall's own API.
fn load(storage: &Storage) -> Store {
    let mut loader = Loader::new();
    for guard in storage.rows.range::<&[u8], _>(..) {
        let (key, value) = guard.into_inner().unwrap();
        loader.row(&key, &value).unwrap();
    }
    loader.finish().unwrap()
}
