//! Tests the workarounds for fjall: backpressure, journal rotation and sequence numbers.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use fjall::{AbstractTree, KeyspaceCreateOptions};
use quorate_core::store::{RefillStep, Row};

use super::scratch;
use crate::backend::{
    KEYSPACE, MEMTABLE, Recovery, Storage, StorageError, builder, journal, options,
};

fn row(bytes: usize) -> Vec<Row> {
    vec![Row { key: "key".into(), value: Some(Bytes::from(vec![1; bytes])) }]
}

fn without_worker(path: &Path, options: KeyspaceCreateOptions) -> Storage {
    let database = builder(path).worker_threads_unchecked(0).open().unwrap();
    let rows = database.keyspace(KEYSPACE, || options).unwrap();
    Storage { path: path.into(), database, rows, progress: Default::default(), cleared: None }
}

#[test]
fn no_write_leaves_a_full_memtable_to_the_worker() {
    let directory = scratch();
    let storage = Storage::open(directory.path()).unwrap();
    // Block the worker in its first flush.
    let _busy = storage.rows.tree.get_flush_lock();
    for _ in 0..3 {
        storage.write(row(200 << 10)).unwrap();
        assert!(storage.rows.tree.active_memtable().size() <= MEMTABLE);
    }
}

#[test]
fn a_journal_ends_though_only_large_batches_empty_the_memtable() {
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
fn batches_are_counted_on_after_all_rows_were_removed() {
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
fn rows_replace_those_of_the_tables_after_the_journals_and_the_lock_were_lost() {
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
fn a_batch_with_the_highest_number_counts_as_torn() {
    let directory = scratch();
    let open = || Recovery::read(directory.path()).unwrap().open().unwrap();
    open().write(row(1)).unwrap();
    let path = directory.path().join("0.jnl");
    let journal = File::options().write(true).open(path).unwrap();
    journal.write_all_at(&[0x80], 12).unwrap();
    let flaw = Recovery::read(directory.path()).unwrap().flaw().unwrap();
    assert!(flaw.ends_with("0.jnl at byte 0: a batch number is out of range"), "{flaw}");
    open().write(row(2)).unwrap();
}

/// Without a worker, the fourth sealed memtable would halt the writer forever.
#[test]
fn writes_go_on_while_the_worker_does_not_flush() {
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
fn a_merge_takes_in_removals_that_are_on_their_way_to_a_table() {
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
fn a_stopped_member_is_defragmented_though_the_worker_has_ended() {
    let directory = scratch();
    let storage = without_worker(directory.path(), options());
    storage.write(row(1000)).unwrap();
    storage.defragment().unwrap();
    assert_eq!(storage.rows.tree.table_count(), 1);
}

#[test]
fn a_merge_that_finds_damage_is_not_tried_again() {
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
    assert!(matches!(tables.merge(), Err(StorageError::Damage(_))));
    assert!(
        tables.merge().unwrap_err().to_string().starts_with("a table merge detected corruption")
    );
}

#[test]
fn tables_that_a_merge_has_replaced_count_as_its_room_until_they_are_released() {
    let directory = scratch();
    let storage = without_worker(directory.path(), KeyspaceCreateOptions::default());
    (1..=3).for_each(|_| storage.write_table(row(1 << 16)).unwrap());
    let tables = storage.tables();
    tables.release_former().unwrap();
    // fjall does not count the last kilobyte of each file.
    let in_tables = || tables.bytes_of_merge() >> 16;
    assert_eq!(in_tables(), 0);
    storage.rows.tree.major_compact(u64::MAX, 0).unwrap();
    assert_eq!(in_tables(), 3);
    tables.release_former().unwrap();
    assert_eq!(in_tables(), 0);
}

/// A blocked writer would merge the tables, so their number shows that none was blocked.
#[test]
fn small_and_large_batches_go_on_beside_a_long_merge_and_are_found_after_it() {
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
fn who_waits_for_a_merge_that_nobody_begins_does_it() {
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
        storage.rows.tree.compact(crate::backend::pace::merges(), 0).unwrap();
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
