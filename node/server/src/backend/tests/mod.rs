//! Checks that fjall behaves as the simulator assumes (`sim/src/env/backend.rs`): the backend
//! recovers to a batch boundary. After a kill, that is the last batch. After a power failure, it is
//! no earlier than the last sync, whichever unsynced pages are lost.
//!
//! ```text
//!   writer (a process of its own)   batches, syncs, snapshots, and a kill in the middle
//!        |                                          |
//!        v                                          v
//!   store/, synced/ (the journal at its last sync) --lose pages--> Recovery --> equal to the model
//! ```
//! Entries are derived from a seed, so the expected store can be rebuilt for any index.

mod cold_data;
mod engine;
mod foreign;
pub(crate) mod writer;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use fjall::AbstractTree;
use quorate_core::random::Random;
use quorate_core::store::{RefillStep, Row};
use quorate_core::types::{ClusterId, Index};
use tempfile::TempDir;

use self::writer::{Progress, Writer, store_at};
use super::{Recovery, Storage, journal};

const PAGE: usize = 4096;

/// Creates a temporary directory, in memory if possible. The tests simulate data loss themselves,
/// so they need not wait for a disk.
pub(crate) fn scratch() -> TempDir {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { tempfile::tempdir_in(memory) } else { tempfile::tempdir() }.unwrap()
}

/// Returns the length without trailing zeros.
pub(crate) fn written(bytes: &[u8]) -> usize {
    let Some(last) = bytes.chunks(PAGE).rposition(|page| page != &[0; PAGE][..page.len()]) else {
        return 0;
    };
    let page = &bytes[last * PAGE..][..PAGE.min(bytes.len() - last * PAGE)];
    last * PAGE + page.iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1)
}

/// Reads all files under `root`.
pub(crate) fn files(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut recovered = BTreeMap::new();
    for entry in fs::read_dir(root).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            recovered.extend(files(&path));
        } else {
            recovered.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    recovered
}

/// Drops random unsynced pages of the newest journal, and returns their number.
fn lose_pages(writer: &Writer, random: &mut Random) -> usize {
    let path = journal::list(&writer.store()).unwrap().pop().unwrap();
    let written = fs::read(&path).unwrap();
    let synced = fs::read(writer.synced().join(path.file_name().unwrap())).unwrap_or_default();
    let (mut left, mut end, mut lost) = (written.clone(), synced.len(), 0);
    let rate = 1 + random.below(8);
    for (at, page) in written.chunks(PAGE).enumerate().map(|(n, page)| (n * PAGE, page)) {
        let mut before = [0; PAGE];
        let known = synced.get(at..).unwrap_or_default();
        let known = &known[..known.len().min(page.len())];
        before[..known.len()].copy_from_slice(known);
        let before = &before[..page.len()];
        if before != page && random.below(8) < rate {
            left[at..at + page.len()].copy_from_slice(before);
            lost += 1;
        } else if before != page {
            end = end.max(at + page.len());
        }
    }
    // The new file size may or may not have reached the disk.
    if random.below(2) == 0 {
        left.truncate(end.max(1));
    }
    fs::write(path, left).unwrap();
    lost
}

/// Checks the state recovered after a crash.
fn check(writer: &Writer, progress: Progress, power_loss: bool) {
    let context = || format!("{writer:?} {progress:?} power={power_loss}");
    let before = files(&writer.store());
    let recovered =
        Recovery::read(&writer.store()).unwrap_or_else(|error| panic!("{error}: {}", context()));
    let position = recovered.position().unwrap_or_else(|error| panic!("{error}: {}", context()));
    match position {
        None => assert!(
            progress.is_installing || progress.oldest(power_loss) == 0,
            "lost: {}",
            context()
        ),
        Some(position) => {
            let Index(at) = position.index;
            let span = progress.oldest(power_loss)..=progress.newest;
            assert!(span.contains(&at), "came back at {at}: {}", context());
            let store =
                recovered.load(u64::MAX).unwrap_or_else(|error| panic!("{error}: {}", context()));
            assert_eq!(store.full_hash(), store_at(writer.seed, at).full_hash(), "{}", context());
        }
    }
    drop(recovered);
    assert_eq!(before, files(&writer.store()), "recovery changed a file: {}", context());
}

#[test]
fn crash_loses_only_unsynced_batches() {
    crash_writers(4);
}

#[test]
#[ignore = "long: run `make test-long`"]
fn crash_loses_only_unsynced_batches_at_length() {
    crash_writers(10);
}

fn crash_writers(seeds: usize) {
    let (mut lost, mut runs) = (0, 0);
    for seed in 0..seeds as u64 {
        let writer = Writer::new(seed);
        let mut random = Random::new(seed);
        for run in 0..5 {
            let progress = writer.run_once(run);
            let power_loss = random.below(3) > 0;
            lost += if power_loss { lose_pages(&writer, &mut random) } else { 0 };
            check(&writer, progress, power_loss);
            runs += usize::from(progress.newest > 0);
        }
    }
    assert!(lost > 2 * seeds && runs > 2 * seeds, "only {lost} pages were lost in {runs} lives");
}

/// Creates a stopped backend whose newest journal has rows that no table has.
fn stopped_writer() -> Writer {
    let writer = Writer::new(100);
    for run in 0.. {
        writer.run_once(run);
        if run >= 2 && ends_in_journal(&writer.store()) {
            break;
        }
    }
    writer
}

/// Whether the newest journal advances the backend's position. It does not if the kill came when it
/// was new or fully flushed, or during a snapshot installation.
fn ends_in_journal(store: &Path) -> bool {
    let end = || Recovery::read(store).and_then(|recovered| recovered.position()).unwrap();
    let newest = journal::list(store).unwrap().pop().unwrap();
    let mut first = [0];
    let journal = File::options().read(true).write(true).open(newest).unwrap();
    journal.read_exact_at(&mut first, 0).unwrap();
    let intact = end();
    journal.write_all_at(&[0], 0).unwrap();
    let shorter = end();
    journal.write_all_at(&first, 0).unwrap();
    shorter.zip(intact).is_some_and(|(shorter, intact)| shorter.index < intact.index)
}

#[test]
fn recovery_leaves_corrupt_files_unchanged() {
    let writer = stopped_writer();
    let store = writer.store();
    let intact = Recovery::read(&store).unwrap().load(u64::MAX).unwrap();
    let (mut rejected, mut shorter) = (0, 0);
    for (path, bytes) in files(&store) {
        let used = written(&bytes);
        for at in
            [0, used / 3, used / 2, used.saturating_sub(1)].into_iter().filter(|at| *at < used)
        {
            let file = File::options().write(true).open(&path).unwrap();
            file.write_all_at(&[bytes[at] ^ 0x10], at as u64).unwrap();
            let corrupted = files(&store);
            match Recovery::read(&store).and_then(|recovered| recovered.load(u64::MAX)) {
                Err(_) => rejected += 1,
                // The WAL has the entries that a journal lost.
                Ok(recovered) if recovered.applied() != intact.applied() => shorter += 1,
                Ok(recovered) => {
                    assert_eq!(recovered.full_hash(), intact.full_hash(), "{path:?} at {at}");
                }
            }
            assert_eq!(corrupted, files(&store), "{path:?} at {at}: recovery changed a file");
            file.write_all_at(&[bytes[at]], at as u64).unwrap();
        }
    }
    assert!(rejected > 5 && shorter > 0, "{rejected} refused, {shorter} shorter");
    let again = Recovery::read(&store).unwrap().load(u64::MAX).unwrap();
    assert_eq!((again.applied(), again.full_hash()), (intact.applied(), intact.full_hash()));
}

#[test]
fn newest_journal_is_rewritten() {
    let writer = stopped_writer();
    let path = journal::list(&writer.store()).unwrap().pop().unwrap();
    let (before, long_ago) =
        (fs::read(&path).unwrap(), SystemTime::now() - Duration::from_hours(1));
    File::options().write(true).open(&path).unwrap().set_modified(long_ago).unwrap();
    journal::rewrite_newest(&writer.store()).unwrap();
    assert_eq!(before, fs::read(&path).unwrap());
    assert!(path.metadata().unwrap().modified().unwrap() > long_ago, "nothing was written");
}

#[test]
fn flushed_row_is_freed_from_memory() {
    let directory = scratch();
    let storage = Storage::open(directory.path()).unwrap();
    let value = Bytes::from(vec![1; 1000]);
    storage.write(vec![Row { key: "key".into(), value: Some(value.clone()) }]).unwrap();
    assert!(!value.is_unique());
    storage.rows.rotate_memtable_and_wait().unwrap();
    // fjall's worker may still hold it for a moment.
    let is_freed = (0..1000).any(|_| {
        std::thread::sleep(Duration::from_millis(10));
        storage.tables().release_old_versions().unwrap();
        value.is_unique()
    });
    assert!(is_freed);
    assert_eq!(storage.rows.get("key").unwrap().as_deref(), Some(&*value));
}

#[test]
fn clear_deletes_table_files() {
    let directory = scratch();
    let mut storage = Storage::open(directory.path()).unwrap();
    let row = Row { key: "key".into(), value: Some("value".into()) };
    storage.write_table(vec![row]).unwrap();
    let tables = storage.rows.path().join("tables");
    assert_eq!(fs::read_dir(&tables).unwrap().count(), 1);
    storage.step(RefillStep::Clear).unwrap();
    storage.tables().release_old_versions().unwrap();
    assert_eq!(fs::read_dir(&tables).unwrap().count(), 0);
}

#[test]
fn created_backend_has_all_rows_in_merged_tables() {
    for entries in [0, 1, 2000] {
        let (directory, expected) = (scratch(), store_at(1, entries));
        Storage::create(directory.path(), ClusterId(1), &expected).unwrap();
        let recovery = Recovery::read(directory.path()).unwrap();
        assert_eq!(recovery.load(u64::MAX).unwrap().full_hash(), expected.full_hash());
        let storage = recovery.open().unwrap();
        assert_eq!(storage.rows.tree.l0_run_count(), 0);
        assert!(storage.replayed_bytes() < 1000, "only the position is in the journal");
    }
}

/// fjall's worker exits with the database, and a merge would wait for it forever.
#[test]
fn tables_that_are_closed_are_not_merged() {
    let directory = scratch();
    let storage = Storage::open(directory.path()).unwrap();
    let tables = storage.tables();
    tables.merge().unwrap();
    tables.close();
    assert!(tables.merge().unwrap_err().to_string().contains("the member is shutting down"));
}

/// After a kill during creation, the next process starts with an empty database. Leftover temporary
/// files are harmless.
#[test]
fn partially_created_database_is_recreated() {
    let created = ["lock", "0.jnl", "version", "keyspaces/0/v0", "keyspaces/1/v0"];
    for (count, has_leftovers) in
        (0..=created.len()).flat_map(|count| [(count, false), (count, true)])
    {
        let directory = scratch();
        let store = directory.path().join("store");
        let aside = if has_leftovers { "store.check/0/v0" } else { "store/lock" };
        let files = created[..count].iter().map(|name| store.join(name));
        for path in files.chain([directory.path().join(aside)]) {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, if path.ends_with("version") { "FJL\x03" } else { "" }).unwrap();
        }
        fs::create_dir_all(&store).unwrap();
        let context = || format!("{:?} litter={has_leftovers}", &created[..count]);
        let recovered =
            Recovery::read(&store).unwrap_or_else(|error| panic!("{}: {error}", context()));
        assert_eq!(recovered.position().unwrap(), None);
        recovered.open().unwrap_or_else(|error| panic!("{}: {error}", context()));
        assert!(!directory.path().join("store.check").exists(), "{}", context());
    }
}
