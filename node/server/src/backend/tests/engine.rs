//! Tests the workarounds for fjall: backpressure, journal rotation and sequence numbers.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use fjall::{AbstractTree, KeyspaceCreateOptions};
use quorate_core::store::{RefillStep, Row};

use super::{files, scratch};
use crate::backend::{
    KEYSPACE, MEMTABLE_BYTES, Recovery, Storage, StorageError, builder, journal, options,
};

fn row(bytes: usize) -> Vec<Row> {
    vec![Row { key: "key".into(), value: Some(Bytes::from(vec![1; bytes])) }]
}

pub(crate) fn without_worker(path: &Path, options: KeyspaceCreateOptions) -> Storage {
    let database = builder(path).worker_threads_unchecked(0).open().unwrap();
    let rows = database.keyspace(KEYSPACE, || options).unwrap();
    Storage {
        memtable_bytes: MEMTABLE_BYTES,
        path: path.into(),
        database,
        rows,
        progress: Default::default(),
        journal_with_clear: None,
    }
}

/// CI also runs this with fjall's `lz4` feature, which changes its defaults.
#[test]
fn journals_and_tables_are_not_compressed() {
    let directory = scratch();
    let storage = without_worker(directory.path(), options());
    storage.write(row(50_000)).unwrap();
    assert_eq!(Recovery::read(directory.path()).unwrap().corruption(), None);
    storage.defragment().unwrap();
    assert!(files(storage.rows.path()).values().any(|file| file.len() > 50_000));
}

#[test]
fn writer_rotates_full_memtable() {
    let directory = scratch();
    let storage = Storage::open(directory.path()).unwrap();
    // Block the worker in its first flush.
    let _busy = storage.rows.tree.get_flush_lock();
    for _ in 0..3 {
        storage.write(row(200 << 10)).unwrap();
        assert!(storage.rows.tree.active_memtable().size() <= MEMTABLE_BYTES);
    }
}

#[test]
fn journal_rotates_when_only_large_batches_flush() {
    let directory = scratch();
    let storage = Storage::open(directory.path()).unwrap();
    for _ in 0..700 {
        storage.write(row(100 << 10)).unwrap();
        storage.write_table(row(1)).unwrap();
        storage.flush().unwrap();
    }
    let newest = journal::list(directory.path()).unwrap().pop().unwrap();
    assert!(!newest.ends_with("0.jnl"), "{} bytes", fs::metadata(newest).unwrap().len());
}

/// One process exits right after a clear. The next starts another journal and exits too.
#[test]
fn sequence_numbers_continue_after_clear() {
    let directory = scratch();
    let open = || Recovery::read(directory.path()).unwrap().open().unwrap();
    let mut storage = open();
    (0..100).for_each(|_| storage.write(row(1)).unwrap());
    storage.step(RefillStep::Clear).unwrap();
    drop(storage);
    open().write(row(2)).unwrap();
    File::create(directory.path().join("1.jnl")).unwrap();
    assert_eq!(open().rows.get("key").unwrap().as_deref(), Some(&[1, 1][..]));
}

#[test]
fn new_rows_override_tables_after_losing_journals_and_lock() {
    let directory = scratch();
    let open = || Recovery::read(directory.path()).unwrap().open().unwrap();
    let storage = open();
    (0..100).for_each(|_| storage.write(row(1)).unwrap());
    storage.rows.rotate_memtable_and_wait().unwrap();
    drop(storage);
    let lost = journal::list(directory.path()).unwrap().into_iter();
    lost.chain([directory.path().join("lock")]).for_each(|file| fs::remove_file(file).unwrap());
    open().write(row(2)).unwrap();
    assert_eq!(open().rows.get("key").unwrap().as_deref(), Some(&[1, 1][..]));
}

#[test]
fn out_of_range_sequence_number_is_treated_as_torn() {
    let directory = scratch();
    let open = || Recovery::read(directory.path()).unwrap().open().unwrap();
    open().write(row(1)).unwrap();
    let path = directory.path().join("0.jnl");
    let journal = File::options().write(true).open(path).unwrap();
    journal.write_all_at(&[0x80], 12).unwrap();
    let corruption = Recovery::read(directory.path()).unwrap().corruption().unwrap();
    assert!(
        corruption.ends_with("0.jnl at byte 0: a batch number is out of range"),
        "{corruption}"
    );
    open().write(row(2)).unwrap();
}

/// Without a worker, the fourth sealed memtable would halt the writer forever.
#[test]
fn writes_continue_while_worker_does_not_flush() {
    let directory = scratch();
    let storage = without_worker(directory.path(), KeyspaceCreateOptions::default());
    for bytes in 200_000..200_010 {
        storage.write(row(bytes)).unwrap();
        assert!(storage.rows.tree.sealed_memtable_count() < 4);
        assert_eq!(storage.rows.get("key").unwrap().unwrap().len(), bytes);
    }
}

/// The storage thread has just started a flush, so the active memtable is empty.
#[test]
fn merge_includes_deletions_being_flushed() {
    let directory = scratch();
    let storage = Storage::open(directory.path()).unwrap();
    storage.write_table(row(1 << 20)).unwrap();
    storage.write(vec![Row { key: "key".into(), value: None }]).unwrap();
    let busy = storage.rows.tree.get_flush_lock();
    storage.flush().unwrap();
    let tables = storage.tables();
    let merge = std::thread::spawn(move || tables.merge().unwrap());
    std::thread::sleep(std::time::Duration::from_millis(200));
    drop(busy);
    assert_eq!(merge.join().unwrap().1, 0);
}

#[test]
fn offline_defragmentation_needs_no_worker() {
    let directory = scratch();
    let storage = without_worker(directory.path(), options());
    storage.write(row(1000)).unwrap();
    storage.defragment().unwrap();
    assert_eq!(storage.rows.tree.table_count(), 1);
}

#[test]
fn merge_is_not_retried_after_corruption() {
    let directory = scratch();
    let storage = without_worker(directory.path(), options());
    for _ in 0..2 {
        storage.write(row(1000)).unwrap();
        storage.rows.rotate_memtable().unwrap();
        storage.flush_sealed().unwrap();
    }
    let table = fs::read_dir(storage.rows.path().join("tables")).unwrap().next().unwrap();
    let table = File::options().write(true).open(table.unwrap().path()).unwrap();
    table.write_all_at(b"rot", 50).unwrap();
    let tables = storage.tables();
    assert!(matches!(tables.merge(), Err(StorageError::Corrupt(_))));
    assert!(
        tables.merge().unwrap_err().to_string().starts_with("a table merge detected corruption")
    );
}

#[test]
fn replaced_tables_are_merge_overhead_until_released() {
    let directory = scratch();
    let storage = without_worker(directory.path(), KeyspaceCreateOptions::default());
    (1..=3).for_each(|_| storage.write_table(row(1 << 16)).unwrap());
    let tables = storage.tables();
    tables.release_old_versions().unwrap();
    // fjall does not count the last kilobyte of each file.
    let in_tables = || tables.merge_overhead() >> 16;
    assert_eq!(in_tables(), 0);
    storage.rows.tree.major_compact(u64::MAX, 0).unwrap();
    assert_eq!(in_tables(), 3);
    tables.release_old_versions().unwrap();
    assert_eq!(in_tables(), 0);
}

/// A blocked writer would merge the tables, so their number shows that none was blocked.
#[test]
fn batches_written_during_long_merge_are_recovered() {
    let directory = scratch();
    let storage = without_worker(directory.path(), KeyspaceCreateOptions::default());
    for bytes in 1..=40 {
        storage.write_batch(row(bytes), bytes % 2 == 1).unwrap();
    }
    assert!(storage.rows.tree.l0_run_count() > 30);
    drop(storage);
    let storage = Recovery::read(directory.path()).unwrap().open().unwrap();
    assert_eq!(storage.rows.get("key").unwrap().unwrap().len(), 40);
    storage.write(row(41)).unwrap();
    assert_eq!(storage.rows.get("key").unwrap().unwrap().len(), 41);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn blocked_writer_runs_the_merge() {
    let directory = scratch();
    let storage = without_worker(directory.path(), KeyspaceCreateOptions::default());
    (1..=30).for_each(|bytes| storage.write_table(row(bytes)).unwrap());
    storage.write(Vec::new()).unwrap();
    assert_eq!(storage.rows.tree.l0_run_count(), 0);
    assert_eq!(storage.rows.get("key").unwrap().unwrap().len(), 30);
}

/// Returns the bytes read from disk to look up one of 20,000 rows in a merged table, after a
/// restart.
#[cfg(target_os = "linux")]
fn bytes_for_one_row(options: KeyspaceCreateOptions) -> u64 {
    let directory = scratch();
    let storage = without_worker(directory.path(), options);
    let value = Some(Bytes::from(vec![1; 500]));
    let row = |number: u32| Row { key: format!("{number:05}").into(), value: value.clone() };
    storage.write_table((0..20_000).map(row).collect()).unwrap();
    while storage.rows.tree.l0_run_count() > 0 {
        storage.write_table(vec![row(0)]).unwrap();
        storage.rows.tree.compact(crate::backend::backpressure::merge_strategy(), 0).unwrap();
    }
    drop(storage);
    let storage = Storage::open(directory.path()).unwrap();
    let read = || -> u64 {
        let counts = fs::read_to_string("/proc/thread-self/io").unwrap();
        counts.lines().find_map(|line| line.strip_prefix("rchar: ")?.parse().ok()).unwrap()
    };
    let before = read();
    assert_eq!(storage.rows.get("12345").unwrap().unwrap().len(), 500);
    read() - before
}

#[test]
#[cfg(target_os = "linux")]
fn a_row_is_found_without_reading_the_whole_index_of_its_table() {
    let [ours, defaults] = [options(), KeyspaceCreateOptions::default()].map(bytes_for_one_row);
    assert!(
        ours < 16_000 && defaults > 50_000,
        "{ours} bytes, and {defaults} with fjall's defaults"
    );
}
