//! Tests early merges on a scaled-down backend: what they write, and that they preserve the rows.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::Bytes;
use fjall::AbstractTree;
use quorate_core::maintenance::EarlyMerge;
use quorate_core::random::Random;
use quorate_core::router::DiskSpace;
use quorate_core::store::{Revision, Row, pair_key, position_key};

use super::engine::without_worker;
use super::scratch;
use crate::backend::backpressure::merge_strategy;
use crate::backend::check::{Checked, check};
use crate::backend::reader::TableReader;
use crate::backend::{Recovery, Storage, options};

const SMALLEST: EarlyMerge = EarlyMerge { table_bytes: 16 << 10 };
const EMPTY_DISK: DiskSpace = DiskSpace { size: 1 << 40, free: 1 << 40, merging: 0 };
const HOT_KEYS: usize = 20;

/// Generates the rows of a store that compacts each overwritten record at once.
#[derive(Default)]
struct Model {
    revision: i64,
    /// The row key of each key's record.
    records: BTreeMap<usize, Bytes>,
    rows: BTreeMap<Bytes, Bytes>,
}

impl Model {
    fn put(&mut self, keys: impl Iterator<Item = usize>) -> Vec<Row> {
        let value = Some(Bytes::from(format!("{:500}", self.revision)));
        let mut batch = vec![Row { key: position_key().to_vec().into(), value: value.clone() }];
        for key in keys {
            self.revision += 1;
            let record = Bytes::from(pair_key(Revision { main: self.revision, sub: 0 }).to_vec());
            let old = self.records.insert(key, record.clone());
            batch.extend(old.map(|key| Row { key, value: None }));
            batch.push(Row { key: record, value: value.clone() });
        }
        for Row { key, value } in batch.clone() {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
        batch
    }
}

/// Returns the bytes of all tables that overwrites of the hot keys create, and the backend's growth.
fn cost_beside(cold_keys: usize) -> (u64, u64) {
    let directory = scratch();
    let (storage, mut model) = (without_worker(directory.path(), options()), Model::default());
    storage.write_table(model.put(0..HOT_KEYS + cold_keys)).unwrap();
    storage.defragment().unwrap();
    let (tables, mut sizes) = (storage.tables(), BTreeMap::new());
    let before = tables.bytes();
    for _ in 0..100 {
        storage.write_table(model.put(0..HOT_KEYS)).unwrap();
        storage.rows.tree.compact(merge_strategy(), u64::MAX).unwrap(); // As fjall's worker does.
        let version = storage.rows.tree.current_version();
        sizes.extend(version.iter_tables().map(|table| (table.id(), table.metadata.file_size)));
        tables.merge_early(SMALLEST, EMPTY_DISK).unwrap();
    }
    (sizes.values().sum::<u64>() - before, tables.bytes() - before)
}

#[test]
fn ten_times_more_cold_data_adds_at_most_a_fifth_to_the_bytes_written() {
    let [(small, _), (large, growth)] = [500, 5000].map(cost_beside);
    assert!(large <= small + small / 5, "{small} and {large} bytes");
    assert!(growth < large / 5, "{growth} of {large} bytes remain");
}

/// Creates a backend whose next early merge rewrites its cold data.
fn due_for_a_merge(path: &Path) -> Storage {
    let (storage, mut model) = (without_worker(path, options()), Model::default());
    storage.write_table(model.put(0..1000)).unwrap();
    for _ in 0..EarlyMerge::THRESHOLD {
        storage.write_table(model.put(0..HOT_KEYS)).unwrap();
    }
    storage
}

#[test]
fn no_early_merge_begins_that_could_use_the_disk_reserve() {
    let directory = scratch();
    let storage = due_for_a_merge(directory.path());
    let tables = storage.tables();
    let needed = EMPTY_DISK.reserve() + tables.bytes();
    for (free, levels) in [(needed, 0), (needed + 1, 1)] {
        tables.merge_early(SMALLEST, DiskSpace { free, merging: 1000, ..EMPTY_DISK }).unwrap();
        assert_eq!(merged_levels(&storage), levels, "{free} bytes free");
    }
}

#[test]
fn an_early_merge_that_finds_corruption_gives_the_remedy() {
    let directory = scratch();
    let storage = due_for_a_merge(directory.path());
    let version = storage.rows.tree.current_version();
    let cold = version.iter_tables().max_by_key(|table| table.metadata.file_size).unwrap();
    let file = File::options().write(true).open(&*cold.path).unwrap();
    file.write_all_at(b"rot", cold.metadata.file_size / 2).unwrap();
    let error = storage.tables().merge_early(SMALLEST, EMPTY_DISK).unwrap_err().to_string();
    assert!(error.contains("restart the member to repair it"), "{error}");
}

#[test]
fn early_merges_beside_the_worker_lose_and_resurrect_no_row() {
    let directory = scratch();
    let (mut model, mut random, mut max_levels) = (Model::default(), Random::new(1), 0);
    for _restart in 0..4 {
        let storage = Recovery::read(directory.path()).unwrap().open().unwrap();
        let tables = storage.tables();
        for _ in 0..60 {
            std::thread::scope(|scope| {
                scope.spawn(|| tables.merge_early(SMALLEST, EMPTY_DISK).unwrap());
                for _ in 0..=random.below(3) {
                    let keys = (0..20).map(|_| random.below(8000) as usize);
                    storage.write_table(model.put(keys)).unwrap();
                }
            });
            max_levels = max_levels.max(merged_levels(&storage));
        }
        for (key, value) in &model.rows {
            assert_eq!(storage.rows.get(key).unwrap().as_deref(), Some(&value[..]));
        }
        drop((tables, storage));
        let Ok(Checked::Keyspace { directory, runs, .. }) = check(directory.path()) else {
            panic!("the backend is lost");
        };
        let reader = TableReader::open(&directory, &runs).unwrap();
        let rows = reader.range(&[], &[u8::MAX]).map(Result::unwrap);
        let rows = rows.map(|(key, value)| (Bytes::from(key), Bytes::from(value)));
        assert!(rows.eq(model.rows.clone()));
    }
    assert!(max_levels > 1, "no early merge ran");
}

fn merged_levels(storage: &Storage) -> usize {
    storage.rows.tree.current_version().iter_levels().skip(1).filter(|it| !it.is_empty()).count()
}
