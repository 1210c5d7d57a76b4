//! Persisting and loading the store: every batch boundary is a consistent state, and all corruption
//! is detected.

use std::collections::BTreeMap;

use quorate_core::api::RequestError;
use quorate_core::api::etcdserverpb::RangeRequest;
use quorate_core::api::wire::command::Action;
use quorate_core::random::Random;
use quorate_core::store::{FULL_BATCH_BYTES, Image, Left, Loader, Store};
use quorate_core::types::Index;
use quorate_testkit::store::harness::{
    Disk, Node, all, configuration, delete, entry, keys, load, pick, publish, put, read, write,
};

/// Generates a log with membership entries, puts, deletes, rejected commands and no-ops.
fn mixed_log(seed: u64, entries: u64) -> Vec<Option<Action>> {
    let mut random = Random::new(seed);
    let mut log = vec![Some(configuration(&[1, 2, 3])), None, Some(publish(2, "two"))];
    let names = ["a", "b", "ba", "c", "d"];
    for n in 0..entries {
        let key = pick(&mut random, &names);
        log.push(match random.below(12) {
            0 => None,
            1 => Some(Action::DeleteRange(delete("b", "d"))),
            2..4 => Some(Action::DeleteRange(delete(key, ""))),
            4 => Some(Action::Put(quorate_core::api::etcdserverpb::PutRequest {
                ignore_value: true,
                ..put(key, "")
            })),
            5 => Some(publish(random.below(5), &n.to_string())),
            _ => Some(Action::Put(put(key, &n.to_string()))),
        });
    }
    log
}

/// Returns the backend and the store after each entry.
fn boundaries(seed: u64, entries: u64) -> Vec<(Disk, Store)> {
    let (mut store, mut image, mut disk) =
        (Store::new(), Image::new(FULL_BATCH_BYTES), Disk::new());
    let mut all = Vec::new();
    for (n, action) in mixed_log(seed, entries).into_iter().enumerate() {
        image.push(store.apply(&[entry(n as u64 + 1, action)]).rows);
        let batches = image.take(&store);
        assert_eq!((batches.len(), batches[0].applied), (1, store.applied()));
        write(&mut disk, &batches[0]);
        all.push((disk.clone(), store.clone()));
    }
    all
}

fn assert_equal(a: &Store, b: &Store) {
    assert_eq!(a.full_hash(), b.full_hash());
    assert_eq!(a.position_row(), b.position_row());
    assert_eq!((a.applied(), a.state_hash()), (b.applied(), b.state_hash()));
    assert_eq!((a.revision(), a.keys(), a.members()), (b.revision(), b.keys(), b.members()));
    assert_eq!((a.size_in_use(), a.size()), (b.size_in_use(), b.size()));
    for revision in 0..=a.revision() {
        let request = RangeRequest { revision, ..all() };
        assert_eq!(read(a, &request), read(b, &request));
    }
}

#[test]
fn every_batch_boundary_is_the_store_after_one_entry() {
    for seed in 0..5 {
        for (disk, store) in boundaries(seed, 60) {
            assert_equal(&load(&disk).unwrap(), &store);
        }
    }
}

/// A crash loses the last batches, and replaying the log restores them (KV-31).
#[test]
fn a_replay_from_any_boundary_ends_in_the_same_store() {
    let log = mixed_log(9, 60);
    let boundaries = boundaries(9, 60);
    let (last_disk, last) = boundaries.last().unwrap();
    for (disk, _) in &boundaries {
        let (mut store, mut image, mut disk) =
            (load(disk).unwrap(), Image::new(FULL_BATCH_BYTES), disk.clone());
        for n in store.applied().index.0..log.len() as u64 {
            image.push(store.apply(&[entry(n + 1, log[n as usize].clone())]).rows);
        }
        assert_equal(&store, last);
        image.take(&store).iter().for_each(|batch| write(&mut disk, batch));
        assert_eq!(disk, *last_disk);
    }
}

#[test]
fn rows_accumulate_until_a_batch_is_taken() {
    let mut image = Image::new(FULL_BATCH_BYTES);
    let mut store = Store::new();
    let applied = store.apply(&[entry(1, Some(Action::Put(put("a", "1"))))]);
    let bytes: usize = applied.rows.iter().map(|row| row.weight()).sum();
    image.push(applied.rows);
    assert_eq!(image.bytes(), bytes);
    image.push(store.apply(&[entry(2, None)]).rows);
    let batch = image.take(&store).remove(0);
    assert_eq!((batch.rows.len(), batch.applied.index), (2, Index(2)));
    assert_eq!(batch.rows[1], store.position_row(), "the position comes last");
    assert_eq!(image.bytes(), 0);
    assert_eq!(image.take(&store)[0].rows.len(), 1, "with nothing new, the position alone");
}

#[test]
fn batches_grow_with_the_store() {
    let (mut store, mut image) = (Store::new(), Image::new(FULL_BATCH_BYTES));
    let mut sizes = Vec::new();
    for index in 1..=460_000 {
        image.push(store.apply(&[entry(index, Some(Action::Put(put("a", ""))))]).rows);
        if image.is_full() {
            let batch = image.take(&store).remove(0);
            assert!(batch.large);
            sizes.push(batch.rows.len() - 1);
        }
    }
    assert_eq!(sizes[..17], [10_000; 17]);
    assert_eq!(sizes[17], 170_000 / 16);
    assert!(sizes.is_sorted() && sizes.last() == Some(&25_000), "{sizes:?}");
}

#[test]
fn commands_that_change_nothing_fill_one_batch_and_not_the_next() {
    let (store, mut image) = (Store::new(), Image::new(FULL_BATCH_BYTES));
    let large = entry(1, Some(Action::Put(put("a", &"v".repeat(1 << 20)))));
    image.note(&vec![large; 32]);
    assert!(image.is_full());
    image.take(&store);
    assert!(!image.is_full());
}

#[test]
fn no_row_at_all_is_an_empty_store() {
    assert_equal(&Loader::new().finish().unwrap(), &Store::new());
    let mut loader = Loader::new();
    let position = Store::new().position_row();
    loader.row(&position.key, position.value.as_deref().unwrap()).unwrap();
    assert_equal(&loader.finish().unwrap(), &Store::new());
}

fn table() -> Disk {
    boundaries(3, 25).pop().unwrap().0
}

#[test]
fn every_flipped_bit_is_found() {
    let table = table();
    for (key, value) in &table {
        for bit in 0..8 * (key.len() + value.len()) {
            let (mut key_now, mut value_now) = (key.clone(), value.clone());
            match bit.checked_sub(8 * key.len()) {
                None => key_now[bit / 8] ^= 1 << (bit % 8),
                Some(bit) => value_now[bit / 8] ^= 1 << (bit % 8),
            }
            let mut corrupted = table.clone();
            corrupted.remove(key);
            corrupted.insert(key_now, value_now);
            load(&corrupted).expect_err("a flipped bit");
        }
    }
}

#[test]
fn every_lost_row_is_found() {
    let table = table();
    for key in table.keys() {
        let mut corrupted = table.clone();
        corrupted.remove(key);
        load(&corrupted).expect_err("a lost row");
    }
}

#[test]
fn every_truncated_or_extended_row_is_found() {
    let table = table();
    for (key, value) in &table {
        for len in 0..=value.len() + 1 {
            let mut resized = value.clone();
            resized.resize(len, 0);
            let mut corrupted = table.clone();
            corrupted.insert(key.clone(), resized.clone());
            assert!(load(&corrupted).is_err() || resized == *value);
        }
    }
}

#[test]
fn rows_out_of_order_or_twice_are_found() {
    let table: Vec<_> = table().into_iter().collect();
    for index in 0..table.len() {
        for other in 0..=index {
            let mut loader = Loader::new();
            let mut rows = table.iter().take(index + 1).chain([&table[other]]);
            assert!(rows.any(|(key, value)| loader.row(key, value).is_err()));
        }
    }
}

#[test]
fn arbitrary_rows_never_panic() {
    let table = table();
    let mut random = Random::new(11);
    let rows: Vec<_> = table.iter().collect();
    for _ in 0..20_000 {
        let mut corrupted: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        for (key, value) in &rows {
            let (mut key, mut value) = ((*key).clone(), (*value).clone());
            match random.below(40) {
                0 => value.clone_from(pick(&mut random, &rows).1),
                1 => key.clone_from(pick(&mut random, &rows).0),
                2 => _ = key.pop(),
                3 => _ = value.pop(),
                4 => value.push(random.below(256) as u8),
                5 => key.push(random.below(256) as u8),
                6 => value.fill(random.below(256) as u8),
                _ => {}
            }
            corrupted.insert(key, value);
        }
        assert!(load(&corrupted).is_err() || corrupted == table);
    }
}

fn record_key(main: i64, sub: u64, mark: &str) -> Vec<u8> {
    [b"k", &main.to_be_bytes()[..], &sub.to_be_bytes(), mark.as_bytes()].concat()
}

type RawRow<'a> = (Vec<u8>, &'a [u8]);

/// Loads `rows` after the position row of a store with three puts, and returns the first error.
fn load_error(rows: &[RawRow<'_>]) -> String {
    let mut node = Node::new();
    for key in ["x", "y", "z"] {
        node.put(key, "");
    }
    let position = node.store.position_row();
    let mut loader = Loader::new();
    loader.row(&position.key, position.value.as_deref().unwrap()).unwrap();
    let mut rows = rows.iter();
    rows.find_map(|(key, value)| loader.row(key, value).err()).unwrap().to_string()
}

#[test]
fn corruption_errors_name_the_row_and_the_problem() {
    let a = b"\x0a\x01a\x10\x02\x18\x02\x20\x01"; // a: create 2, mod 2, version 1
    let two = record_key(2, 0, "");
    let row = "row \"k\\x00\\x00\\x00\\x00\\x00\\x00\\x00";
    let cases: [(&[RawRow<'_>], &str); 13] = [
        (&[(b"z".to_vec(), b"")], "row \"z\" has an unknown type"),
        (&[(b"k12".to_vec(), b"")], "row \"k12\" has a malformed revision"),
        (&[(record_key(2, 0, "x"), a)], "has a malformed revision"),
        (&[(record_key(2, 1 << 32, ""), a)], "has a malformed revision"),
        (&[(record_key(-2, 0, ""), a)], "has a malformed revision"),
        (&[(record_key(3, 0, ""), a)], "leaves a gap in the revisions"),
        (&[(record_key(5, 0, ""), a)], "is newer than the position"),
        (&[(record_key(2, 0, "t"), a)], "is not consistent with its tombstone marker"),
        (&[(two.clone(), b"\x0a\x01a")], "is not consistent with its tombstone marker"),
        (&[(two.clone(), b"\x0a\x01a\x20\x01\x10\x02")], "is not a valid record"),
        (&[(two.clone(), b"\x0a\x01a\x10\x03\x18\x02\x20\x01")], "is inconsistent"),
        (&[(two.clone(), a), (record_key(2, 1, "t"), b"\x0a\x01a")], "is inconsistent"),
        (&[(two, a), (record_key(3, 0, "t"), b"\x0a\x01b")], "is inconsistent"),
    ];
    for (rows, expected) in cases {
        let found = load_error(rows);
        assert!(found.contains(expected), "{found}: {expected}");
        assert!(found.contains(row) || !expected.starts_with("is not"), "{found}");
    }
}

/// A put and a tombstone with the same revision have different row keys, so the order check alone
/// passes.
#[test]
fn a_duplicate_revision_is_corruption_even_if_compacted() {
    let mut node = Node::new();
    node.put("a", "1");
    node.put("b", "1");
    node.delete("b", "");
    node.put("c", "1");
    node.compact(5).unwrap();
    node.flush();
    let rows: Vec<_> = node.disk.iter().collect();
    let mut loader = Loader::new();
    loader.row(rows[0].0, rows[0].1).unwrap();
    loader.row(rows[1].0, rows[1].1).unwrap();
    let (tombstone, value) = rows.iter().find(|(key, _)| key.ends_with(b"t")).unwrap();
    let twice = [&rows[1].0[..], b"t"].concat();
    assert_eq!(tombstone.len(), twice.len());
    let error = loader.row(&twice, value).unwrap_err().to_string();
    assert!(error.ends_with("leaves a gap in the revisions"), "{error}");
}

#[test]
fn an_unsupported_format_version_is_rejected() {
    let mut position = Store::new().position_row().value.unwrap().to_vec();
    position[7] = 3;
    let found = Loader::new().row(b"a", &sealed(position)).unwrap_err();
    assert!(found.to_string().ends_with("has an unsupported format version"));
}

/// Recomputes the checksum of a modified position row.
fn sealed(mut position: Vec<u8>) -> Vec<u8> {
    position.truncate(72);
    position.extend(crc32c::crc32c(&position).to_be_bytes());
    position
}

/// After every compaction step, the backend loads, serves the same reads, and can resume the
/// compaction.
#[test]
fn the_backend_loads_after_every_compaction_step() {
    for compacted in 1..=34 {
        let mut node = Node::new();
        for n in 0..40 {
            let key = ["a", "b", "c", "d"][n * 7 % 4];
            match n % 5 {
                3 => _ = node.delete(key, ""),
                _ => _ = node.put(key, &n.to_string()),
            }
        }
        let whole = node.store.clone();
        node.compact(compacted).unwrap();
        let mut left = Left::More;
        while left == Left::More {
            left = node.remove_compacted(3);
            node.flush();
            let mut store = load(&node.disk).unwrap();
            assert_eq!((store.revision(), store.compact_revision()), (whole.revision(), compacted));
            assert_eq!(store.full_hash(), node.store.full_hash());
            for revision in 1..=whole.revision() {
                let request = RangeRequest { revision, ..all() };
                let below = Err(RequestError::Compacted);
                let expected = if revision < compacted { below } else { read(&whole, &request) };
                assert_eq!(
                    read(&store, &request),
                    expected,
                    "mark {compacted}, revision {revision}"
                );
            }
            while store.remove_compacted(5).left == Left::More {}
            assert!(!store.has_pending_compaction());
            assert_eq!(store.full_hash(), node.store.full_hash());
        }
        assert_eq!(left, Left::Nothing);
        assert_eq!(node.store.removed(), Some(compacted));
    }
}

/// No obsolete record may remain below the recorded compaction progress.
#[test]
fn a_record_that_compaction_should_have_removed_is_corruption() {
    for is_deleted in [true, false] {
        let mut node = Node::new();
        node.put("a", "1");
        node.put("a", "2");
        if is_deleted {
            node.delete("a", "");
        } else {
            node.put("a", "3");
        }
        node.put("b", "1");
        node.compact(5).unwrap();
        node.flush();
        let position = node.disk.get_mut(b"a".as_slice()).unwrap();
        position[40..48].copy_from_slice(&5i64.to_be_bytes());
        *position = sealed(position.clone());
        let found = load(&node.disk).unwrap_err().to_string();
        assert!(found.ends_with("should have been removed"), "{found}");
    }
}

/// Compaction removes the oldest versions first, so the remaining versions of a key are contiguous.
#[test]
fn a_gap_in_a_keys_versions_is_corruption_even_if_compacted() {
    let mut node = Node::new();
    for value in ["1", "2", "3", "4"] {
        node.put("a", value);
    }
    node.flush();
    let position = node.disk.get_mut(b"a".as_slice()).unwrap();
    position[32..40].copy_from_slice(&5i64.to_be_bytes());
    *position = sealed(position.clone());
    load(&node.disk).unwrap();
    node.disk.remove(&record_key(3, 0, ""));
    let found = load(&node.disk).unwrap_err().to_string();
    assert!(found.ends_with("is inconsistent with the previous record of the same key"));
    node.disk.remove(&record_key(2, 0, ""));
    let found = load(&node.disk).unwrap_err().to_string();
    assert!(found.contains("stored digest"), "only the digest detects this: {found}");
}

/// A crash between the two batches leaves the applied index ahead of the data. The entries in
/// between are skipped forever, and startup cannot detect it (etcd #13766).
#[test]
#[cfg(planted)]
fn the_planted_bug_skips_entries_after_a_crash() {
    quorate_core::switch::activate(Some("applied-apart-from-data"));
    let mut image = Image::new(FULL_BATCH_BYTES);
    let (mut store, mut disk) = (Store::new(), Disk::new());
    let mut apply = |store: &mut Store, index: u64, key: &str| {
        image.push(store.apply(&[entry(index, Some(Action::Put(put(key, ""))))]).rows);
        image.take(store)
    };
    for batch in apply(&mut store, 1, "a") {
        write(&mut disk, &batch);
    }
    let batches = apply(&mut store, 2, "b");
    assert_eq!(batches.len(), 2);
    write(&mut disk, &batches[0]);
    let loaded = load(&disk).unwrap();
    assert_eq!(loaded.applied(), store.applied());
    assert_ne!(loaded.state_hash(), store.state_hash());
    assert_eq!(keys(&read(&loaded, &all()).unwrap()), ["a"]);
}

#[test]
fn keys_are_readable_after_a_load() {
    let (disk, store) = boundaries(4, 60).pop().unwrap();
    let before = read(&store, &all()).unwrap();
    let after = read(&load(&disk).unwrap(), &all()).unwrap();
    assert_eq!(keys(&before), keys(&after));
}
