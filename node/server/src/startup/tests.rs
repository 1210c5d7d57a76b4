//! Corrupts each file of a data directory. Startup must either recover every acknowledged write, or
//! fail with that file's path and change nothing, so that restoring the file recovers everything.
//! If a peer is available, it replaces a corrupt backend.
//!
//! ```text
//!   idle         identity, WAL, tables, journal
//!   installing   the same, plus a received snapshot after which the WAL has restarted
//! ```

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::slice::from_ref;

use bytes::Bytes;
use quorate_core::api::etcdserverpb;
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::request;
use quorate_core::snap::file_name;
use quorate_core::startup::{RunningCluster, Started};
use quorate_core::store::{FULL_BATCH_BYTES, Image, Store, blocking};
use quorate_core::types::{Index, LogId, Term};
use quorate_core::wal::{Identity, Recovered, Wal, Write};
use tempfile::TempDir;

use super::existing::Joining;
use super::load::load_or_bootstrap;
use super::offline::defragment_stopped;
use super::peers::ClusterLocator;
use crate::backend::tests::writer::entry;
use crate::backend::tests::{files, scratch, written};
use crate::backend::{Recovery, Storage};
use crate::config::{self, Config, Task};
use crate::datadir::DataDir;
use crate::disk::Disk;
use crate::error::{Classify, Error, ErrorKind};
use crate::member::threads::DurableState;

const SEED: u64 = 11;
/// The number of entries that are truncated from the WAL, and the total.
const HEAD: u64 = 60;
const ENTRIES: u64 = 90;
/// The number of bit flips per file, unless the `FLIPS` environment variable is set.
const FLIPS: u64 = 4;

fn config(root: &Path) -> Box<Config> {
    let flags = [OsString::from("--data-dir"), root.into()];
    match config::read(&flags, &[]) {
        Ok(Task::Serve(config)) => config,
        _ => panic!("these flags start a member"),
    }
}

/// A member that is driven directly, without threads.
struct Member {
    recovered: Recovered,
    store: Store,
    storage: Storage,
    disk: Disk,
    image: Image,
    writes: u64,
}

/// A fake cluster: this member's IDs in it, and the store that it would send. `None` if there are
/// no peers.
type FakePeers = Option<(Identity, Store)>;

impl ClusterLocator for FakePeers {
    fn find(&self, own: Option<Identity>, _: &str) -> Result<Joining, Error> {
        let (identity, store) =
            self.clone().ok_or("there is no other member").or_kind(ErrorKind::Startup)?;
        assert_eq!(own, Some(identity));
        Ok((identity, RunningCluster::of(identity.cluster, &store).unwrap()))
    }
}

impl Member {
    fn bootstrap(root: &Path, data: &DataDir) -> Self {
        let DurableState {
            started: Started { wal: recovered, mut store, .. }, storage, disk, ..
        } = load_or_bootstrap(&config(root), data, &FakePeers::None).unwrap();
        let mut image = Image::new(FULL_BATCH_BYTES);
        recovered.entries.iter().for_each(|entry| image.push(store.apply(from_ref(entry)).rows));
        Self { recovered, store, storage, disk, image, writes: 0 }
    }

    fn persist(&mut self, entries: Vec<Entry>, discard: Option<LogId>) {
        self.writes += 1;
        let write = Write {
            number: self.writes,
            hard_state: self.recovered.hard,
            entries,
            compact_through: discard,
        };
        let mut plan = Vec::new();
        let receipt = self.recovered.wal.plan(&[write], &mut plan);
        plan.iter().for_each(|op| self.disk.execute(op).unwrap());
        receipt.synced();
    }

    /// Writes the entries up to `last` to the WAL, the store and the backend.
    fn advance_to(&mut self, last: u64) {
        for index in self.store.applied().index.0 + 1..=last {
            let entry = entry(SEED, index, &self.store);
            self.persist(vec![entry.clone()], None);
            self.image.push(self.store.apply(&[entry]).rows);
        }
        for batch in self.image.take(&self.store) {
            self.storage.write(batch.rows).unwrap();
        }
    }

    /// Returns the snapshot that a peer would receive.
    fn snapshot(&self) -> (LogId, Vec<u8>) {
        let mut capture = self.store.capture(self.recovered.identity.cluster);
        let (snapshot, mut bytes) = (capture.id(), Vec::new());
        while {
            let chunk = blocking(|values| capture.next(&self.store, 4096, values));
            bytes.extend(&chunk.bytes);
            !chunk.last
        } {}
        (snapshot, bytes)
    }

    /// Receives a later snapshot and restarts the WAL after it, without updating the backend.
    fn receive_snapshot(&mut self, snap: &Path) {
        for index in self.store.applied().index.0 + 1..=2 * ENTRIES {
            self.store.apply(&[entry(SEED, index, &self.store)]);
        }
        let (snapshot, bytes) = self.snapshot();
        fs::write(snap.join(file_name(snapshot)), bytes).unwrap();
        self.persist(Vec::new(), Some(snapshot));
    }
}

/// Returns a killed member's data directory, the hash of its store, and peers with the same state.
fn killed(installing: bool) -> (TempDir, u64, FakePeers) {
    let directory = scratch();
    let root = directory.path().join("data");
    let data = DataDir::open(&root, None).unwrap();
    let mut member = Member::bootstrap(&root, &data);
    member.advance_to(HEAD);
    member.storage.rows.rotate_memtable_and_wait().unwrap();
    member.storage.sync().unwrap();
    member.persist(Vec::new(), Some(member.store.applied()));
    member.advance_to(ENTRIES);
    if installing {
        member.receive_snapshot(&data.snap());
    }
    let (hash, peers) =
        (member.store.full_hash(), (member.recovered.identity, member.store.clone()));
    drop(member);
    // Drop the journal's preallocated space, which every test case would copy.
    let journal = data.store().join("0.jnl");
    let used = written(&fs::read(&journal).unwrap());
    File::options().write(true).open(journal).unwrap().set_len(used as u64 + 1).unwrap();
    (directory, hash, Some(peers))
}

/// Runs startup, replays the WAL and returns the store's hash.
fn start(root: &Path, others: &FakePeers) -> Result<u64, String> {
    let data = DataDir::open(root, None).map_err(|error| error.to_string())?;
    let Started { wal: recovered, mut store, lacks_store, .. } =
        load_or_bootstrap(&config(root), &data, others).map_err(|error| error.to_string())?.started;
    if let Some((_, peers)) = others.as_ref().filter(|_| lacks_store) {
        assert!(peers.applied().index >= recovered.base.index, "the peer's snapshot is too old");
        store = peers.clone();
    }
    let applied = store.applied().index;
    let replayed = recovered.entries.iter().filter(|entry| entry.index > applied);
    replayed.for_each(|entry| drop(store.apply(from_ref(entry))));
    Ok(store.full_hash())
}

/// The member exited while catching up. Its log has the bootstrap entry, but not the one that adds
/// it.
#[test]
fn added_member_missing_from_own_log_queries_peers() {
    let (_other, _, peers) = killed(false);
    let (identity, store) = peers.clone().unwrap();
    let directory = scratch();
    let root = directory.path().join("data");
    let data = DataDir::open(&root, None).unwrap();
    let initial_member = etcdserverpb::Member { id: 7, ..Default::default() };
    let bootstrap = Entry {
        index: Index(1),
        term: Term(1),
        command: request::bootstrap_command(vec![initial_member]),
    };
    let (mut disk, mut plan) = (Disk::new(&data.wal()), Vec::new());
    Wal::create(identity, bootstrap, &mut plan);
    plan.iter().for_each(|op| disk.execute(op).unwrap());
    let state = load_or_bootstrap(&config(&root), &data, &peers).unwrap();
    assert_eq!(state.started.members, store.members());
}

#[derive(Debug)]
enum Corruption {
    Flip { at: u64, bit: u64 },
    Truncate { at: u64 },
    Remove,
}

impl Corruption {
    fn sample(random: &mut Random, bytes: &[u8]) -> Vec<Self> {
        let used = written(bytes) as u64;
        let count = std::env::var("FLIPS").map_or(FLIPS, |count| count.parse().unwrap());
        let flips = (0..count).map(|_| Self::Flip { at: random.below(used), bit: random.below(8) });
        let mut some: Vec<Self> = flips.collect();
        some.extend([Self::Truncate { at: random.below(used) }, Self::Remove]);
        some
    }

    fn apply(&self, path: &Path, bytes: &[u8]) {
        let file = || File::options().write(true).open(path).unwrap();
        match *self {
            Self::Flip { at, bit } => {
                file().write_all_at(&[bytes[at as usize] ^ 1 << bit], at).unwrap();
            }
            Self::Truncate { at } => file().set_len(at).unwrap(),
            Self::Remove => fs::remove_file(path).unwrap(),
        }
    }
}

/// Starts from a copy of the directory with one corrupt file. Returns whether startup was rejected,
/// or an error if it misbehaved.
fn try_with(
    intact: &[(PathBuf, Bytes)],
    path: &Path,
    corruption: &Corruption,
    (hash, others): (u64, &FakePeers),
) -> Result<bool, String> {
    let directory = scratch();
    let root = directory.path().join("data");
    for (path, bytes) in intact {
        fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
        fs::write(root.join(path), &bytes[..written(bytes)]).unwrap();
        File::options()
            .write(true)
            .open(root.join(path))
            .unwrap()
            .set_len(bytes.len() as u64)
            .unwrap();
    }
    let file = root.join(path);
    corruption.apply(&file, &fs::read(&file).unwrap());
    // If a directory lost its only file, startup cannot know that file's name.
    let directory = file.parent().unwrap();
    let is_mark = |file: fs::DirEntry| file.file_name().as_encoded_bytes().starts_with(b"cluster-");
    let is_empty = fs::read_dir(directory).unwrap().flatten().all(is_mark);
    let name = if is_empty { directory } else { &file }.to_str().unwrap();
    let before = files(&root);
    match start(&root, others) {
        Ok(found) if found == hash => Ok(false),
        Ok(_) => Err("it starts without something".to_owned()),
        Err(error) if !error.contains(name) => Err(format!("not named: {error}")),
        Err(error) if files(&root) != before => Err(format!("files were changed: {error}")),
        Err(_) => Ok(true),
    }
}

/// Corrupts each file in several ways, and calls `check` with its path and whether startup was
/// rejected.
fn corrupt_each_file(installing: bool, with_others: bool, mut check: impl FnMut(&Path, bool)) {
    let (directory, hash, peers) = killed(installing);
    let others = peers.filter(|_| with_others);
    let root = directory.path().join("data");
    let intact: Vec<(PathBuf, Bytes)> = files(&root)
        .into_iter()
        .map(|(path, bytes)| (path.strip_prefix(&root).unwrap().to_owned(), bytes.into()))
        .collect();
    let (mut random, mut failures) = (Random::new(SEED), Vec::new());
    for (path, bytes) in intact.iter().filter(|(_, bytes)| written(bytes) > 0) {
        for corruption in Corruption::sample(&mut random, bytes) {
            match try_with(&intact, path, &corruption, (hash, &others)) {
                Ok(was_rejected) => check(path, was_rejected),
                Err(problem) => {
                    failures.push(format!("{} {corruption:?}: {problem}", path.display()));
                }
            }
        }
    }
    assert!(failures.is_empty(), "installing: {installing}\n{}", failures.join("\n"));
    assert_eq!(start(&root, &None), Ok(hash));
}

#[test]
fn corrupt_file_is_harmless_or_reported() {
    for installing in [false, true] {
        let mut rejected = 0;
        corrupt_each_file(installing, false, |_, was_rejected| {
            rejected += usize::from(was_rejected);
        });
        assert!(rejected > 20, "only {rejected} were rejected");
    }
}

#[test]
fn corrupt_backend_is_replaced_from_peer() {
    for installing in [false, true] {
        let mut started = 0;
        corrupt_each_file(installing, true, |path, was_rejected| {
            let is_log = ["member/wal", "member/identity"].iter().any(|log| path.starts_with(log));
            // A later release may have written a store of another version.
            if !is_log && !path.ends_with("version") {
                assert!(!was_rejected, "{}", path.display());
                started += 1;
            }
        });
        assert!(started > 20, "only {started} backend corruptions were tested");
    }
}

#[test]
fn lost_backend_is_rebuilt_from_wal_or_peer() {
    let (directory, hash, peers) = killed(false);
    let root = directory.path().join("data");
    fs::remove_dir_all(root.join("member/store")).unwrap();
    let alone = start(&root, &None).unwrap_err();
    assert!(alone.contains("member/store"), "{alone}");
    assert_eq!(start(&root, &peers), Ok(hash));

    let directory = scratch();
    let root = directory.path().join("data");
    let data = DataDir::open(&root, None).unwrap();
    let mut member = Member::bootstrap(&root, &data);
    member.advance_to(HEAD);
    let hash = member.store.full_hash();
    drop((member, data));
    fs::remove_dir_all(root.join("member/store")).unwrap();
    assert_eq!(start(&root, &None), Ok(hash), "the log has everything");
}

#[test]
fn only_newer_format_prevents_backend_replacement() {
    for (version, is_replaced) in [("", true), ("FJL", true), ("GJL\x04", true), ("FJL\x04", false)]
    {
        let (directory, hash, peers) = killed(false);
        let root = directory.path().join("data");
        fs::write(root.join("member/store/version"), version).unwrap();
        assert_eq!(start(&root, &peers).ok(), is_replaced.then_some(hash), "{version:?}");
    }
}

#[test]
fn incomplete_backend_is_not_defragmented() {
    let (directory, hash, _) = killed(false);
    let root = directory.path().join("data");
    let (keyspace, away) = (root.join("member/store/keyspaces/1"), root.join("away"));
    fs::rename(&keyspace, &away).unwrap();
    let error = defragment_stopped(&DataDir::open(&root, None).unwrap()).unwrap_err();
    assert!(error.contains("keyspaces/1/current is missing"), "{error}");
    fs::rename(away, keyspace).unwrap();
    assert_eq!(start(&root, &None), Ok(hash));
}

/// The partial snapshot may have filled the disk.
#[test]
fn partial_snapshot_is_removed_before_reading_backend() {
    let (directory, ..) = killed(false);
    let root = directory.path().join("data");
    let name = file_name(LogId { index: Index(200), term: Term(1) });
    let draft = root.join("member/snap").join(name).with_extension("tmp");
    fs::write(&draft, "half").unwrap();
    fs::remove_dir_all(root.join("member/store")).unwrap();
    assert!(start(&root, &None).is_err() && !draft.exists());
}

#[test]
fn removing_unlisted_tables_spares_listed_tables_and_stray_files() {
    let (directory, hash, _) = killed(false);
    let root = directory.path().join("data");
    let store = root.join("member/store");
    fs::write(store.join("keyspaces/1/tables/notes"), "stray").unwrap();
    let (before, left) = (files(&store), store.join("keyspaces/1/tables/99"));
    fs::write(&left, "half").unwrap();
    assert!(Recovery::read(&store).is_ok() && left.exists());
    crate::backend::remove_unlisted(&store).unwrap();
    assert!(files(&store) == before, "{:?}", files(&store).keys());
    assert_eq!(start(&root, &None), Ok(hash));
}

/// A directory in place of the file simulates a permission error, even for root.
#[test]
fn truncated_snapshot_is_discarded_but_unreadable_one_is_not() {
    let (directory, _, peers) = killed(true);
    let root = directory.path().join("data");
    let file = files(&root.join("member/snap")).into_keys().next().unwrap();
    let file = root.join("member/snap").join(file);
    let lacks_store = || {
        let data = DataDir::open(&root, None)?;
        load_or_bootstrap(&config(&root), &data, &peers).map(|state| state.started.lacks_store)
    };
    fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).unwrap();
    assert!(lacks_store().unwrap_err().to_string().contains("nothing was changed"));
    fs::remove_dir(&file).and_then(|()| fs::write(&file, "Q")).unwrap();
    assert_eq!(lacks_store(), Ok(true));
}

/// Operators may leave the flag set while the cluster grows again.
#[test]
fn leftover_force_new_cluster_allows_backend_replacement() {
    let (directory, _, peers) = killed(false);
    let root = directory.path().join("data");
    fs::remove_dir_all(root.join("member/store")).unwrap();
    let config = Config { force_new_cluster: true, ..*config(&root) };
    let needs_snapshot = || {
        let data = DataDir::open(&root, None)?;
        load_or_bootstrap(&config, &data, &peers).map(|state| state.started.lacks_store)
    };
    assert!(needs_snapshot().unwrap_err().to_string().contains("restore a backup"));
    File::create(root.join("member/forced")).unwrap();
    assert_eq!(needs_snapshot(), Ok(true));
}
