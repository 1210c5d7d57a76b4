//! Fuzzes backup files in etcd's database format.

use bytes::Bytes;
use quorate_core::store::{BackupStep, Database, Restoration, Store, Summary, blocking};
use quorate_fuzz::fuzz::Fuzz;

use super::rows::{exercise, stores};

const PAGE: usize = 4096;
/// The metadata in each of the first two pages. Its checksum follows.
const META: std::ops::Range<usize> = 16..72;

fn backup_of(store: &Store) -> Vec<u8> {
    let (mut backup, mut file) = (store.back_up(), Vec::new());
    loop {
        match blocking(|values| backup.step(store, usize::MAX, values)) {
            BackupStep::Counting => {}
            BackupStep::Part(part, _) => file.extend(part),
            BackupStep::Replaced => panic!("the store was not replaced"),
            BackupStep::Done => return file,
        }
    }
}

/// Encodes each page as its length and content, without trailing zeros.
fn packed(file: &[u8]) -> Vec<u8> {
    let page = |page: &[u8]| {
        let len = page.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        [&(len as u16).to_le_bytes()[..], &page[..len]].concat()
    };
    file.chunks(PAGE).flat_map(page).collect()
}

fn unpacked(mut input: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    while let Some((len, rest)) = input.split_first_chunk::<2>() {
        let len = usize::from(u16::from_le_bytes(*len)).min(rest.len()).min(PAGE);
        let (content, rest) = rest.split_at(len);
        file.extend_from_slice(content);
        file.resize(file.len().next_multiple_of(PAGE), 0);
        input = rest;
    }
    for page in file.chunks_mut(PAGE).take(2) {
        let sum = page[META].iter().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| {
            (sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        });
        page[META.end..META.end + 8].copy_from_slice(&sum.to_le_bytes());
    }
    file
}

#[test]
fn fuzz_backups() {
    let files: Vec<Vec<u8>> = stores().iter().map(|node| backup_of(&node.store)).collect();
    assert!(files.iter().all(|file| unpacked(&packed(file)) == *file));
    let seeds = files.iter().map(|file| packed(file));
    // Two input bytes can expand to a whole page.
    let fuzz = Fuzz::new("backups").seeds(seeds).memory(20_000).tried(8000);
    fuzz.run(|input| {
        let Ok(database) = Database::open(Bytes::from(unpacked(input))) else { return };
        let summary = Summary::read(&database);
        for bump in [None, Some(1000)] {
            let Ok(store) = Store::restore(&database, Restoration { members: Vec::new(), bump })
            else {
                continue;
            };
            if let (Ok(summary), None) = (&summary, bump) {
                assert_eq!(summary.keys, store.keys());
            }
            exercise(store);
        }
    });
}
