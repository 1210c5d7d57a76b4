//! Fuzzes the journal and manifest parsers.

use quorate_fuzz::fuzz::Fuzz;
use xxhash_rust::xxh3::xxh3_64;

use super::scratch;
use crate::backend::check::parse_runs;
use crate::backend::journal::Journal;

/// Frames `input` as a batch with a valid checksum. Its first byte is the number of changes.
fn batch(input: &[u8]) -> Vec<u8> {
    let Some((count, changes)) = input.split_first() else { return Vec::new() };
    let head = [&[1, *count, 0, 0, 0][..], &7_u64.to_le_bytes()].concat();
    [&head, changes, &[3], &xxh3_64(changes).to_le_bytes(), b"FJL\x03"].concat()
}

#[test]
fn fuzz_journals() {
    let change = |kind, key: &[u8], value: &[u8]| {
        let (short, long) = ((key.len() as u16).to_le_bytes(), (value.len() as u32).to_le_bytes());
        [&[2, kind, 0][..], &[0; 8], &short, &long, &long, key, value].concat()
    };
    let clear = [&[4][..], &[0; 8]].concat();
    let seeds = [
        [&[2][..], &change(0, b"key", b"value"), &change(1, b"key", b"")].concat(),
        [&[2][..], &clear, &change(0, b"key", b"value")].concat(),
        batch(&[&[1][..], &clear].concat()),
    ];
    let directory = scratch();
    let path = directory.path().join("0.jnl");
    let fuzz = Fuzz::new("journals").seeds(seeds).tried(3000);
    fuzz.run(|input| {
        for bytes in [input.to_vec(), batch(input)] {
            std::fs::write(&path, &bytes).unwrap();
            let (mut last, mut rows) = (None, 0);
            let journal = Journal::read(path.clone(), &mut last, |batch| {
                rows += batch.changes.iter().filter(|change| change.row.is_some()).count();
            });
            assert!(rows <= bytes.len());
            let _ = journal.unwrap().corruption();
        }
    });
}

#[test]
fn fuzz_table_lists() {
    let table = [&[9; 8][..], &[0], &[7; 16], &[5; 8]].concat();
    let seeds = [[&[2, 1, 1, 0, 0, 0][..], &table, &[1, 1, 0, 0, 0], &table].concat()];
    Fuzz::new("table-lists").seeds(seeds).run(|mut input| drop(parse_runs(&mut input)));
}
