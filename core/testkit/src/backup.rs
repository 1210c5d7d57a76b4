//! Takes backups in steps while the store changes, and restores them.

use bytes::Bytes;
use quorate_core::random::Random;
use quorate_core::store::{
    Backup, BackupStep, Database, HashStep, KvHash, Loader, Reader, Restoration, Store, Summary,
    blocking,
};
use quorate_core::types::ClusterId;

use crate::store::harness::Node;

/// Returns a backup taken with no concurrent changes.
pub fn full_backup(store: &Store) -> Vec<u8> {
    let mut backup = store.back_up();
    run_to_completion(&mut backup, usize::MAX, |backup, budget| {
        blocking(|values| backup.step(store, budget, values))
    })
}

fn run_to_completion(
    backup: &mut Backup,
    budget: usize,
    mut step: impl FnMut(&mut Backup, usize) -> BackupStep,
) -> Vec<u8> {
    let mut file = Vec::new();
    loop {
        match step(backup, budget) {
            BackupStep::Counting => {
                assert!(file.is_empty(), "the backup counts after sending data");
            }
            BackupStep::Part(part, size) => {
                file.extend(part);
                assert!(
                    file.len() as u64 <= size,
                    "the backup has {} bytes; expected {size}",
                    file.len()
                );
            }
            BackupStep::Replaced => panic!("the store was not replaced"),
            BackupStep::Done => return file,
        }
    }
}

/// Applies a random put, delete or compaction. Key lengths vary, and some values exceed a page.
pub fn change(node: &mut Node, random: &mut Random) {
    let key = format!("{:01$}", random.below(20), 1 + random.below(60) as usize);
    match random.below(10) {
        0 => drop(node.delete(&key, "")),
        1 => drop(node.compact(node.store.revision() - random.below(9).cast_signed())),
        2 => drop(node.remove_compacted(1 + random.below(5) as usize)),
        3 => drop(node.put(&key, &"x".repeat(random.below(20_000) as usize))),
        _ => drop(node.put(&key, &"x".repeat(random.below(300) as usize))),
    }
}

/// Checks that each key in a branch page is the first key of its child, which etcd's lookups rely
/// on.
pub fn check_branches(file: &[u8]) {
    let word = |at: usize| u32::from_le_bytes(file[at..at + 4].try_into().unwrap()) as usize;
    let (is_branch, count) = (|page: usize| file[page + 8] == 1, |page| word(page + 10) & 0xffff);
    let key = |page: usize, nth: usize| {
        let element = page + 16 + 16 * nth;
        let numbers = if is_branch(page) { element } else { element + 4 };
        let from = element + word(numbers);
        &file[from..from + word(numbers + 4)]
    };
    let mut page = 3 * 4096;
    while page < file.len() {
        assert!(!is_branch(page) || count(page) >= 2, "etcd takes no branch with one child");
        for nth in (0..count(page)).filter(|_| is_branch(page)) {
            let child = word(page + 16 + 16 * nth + 8) * 4096;
            expect_eq!(key(page, nth), key(child, 0), "a branch leads to another page");
        }
        page += 4096 * (1 + word(page + 12));
    }
}

/// Checks that a backup taken in steps captures the state at its start, despite concurrent changes.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let mut node = Node::new();
    (0..random.below(300)).for_each(|_| change(&mut node, &mut random));
    narrate!("take a backup at revision {}, and restore it", node.store.revision());
    let expected = full_backup(&node.store);
    check_restored(expected.clone(), &node.store, seed);
    let mut backup = node.store.back_up();
    let budget = 1 + random.below(9000) as usize;
    narrate!("take the same backup in steps, while the store changes");
    let file = run_to_completion(&mut backup, budget, |backup, budget| {
        (0..random.below(3)).for_each(|_| change(&mut node, &mut random));
        narrate!("backup step with budget {budget}");
        blocking(|values| backup.step(&node.store, budget, values))
    });
    assert!(file == expected, "seed {seed}: {} and {} bytes", file.len(), expected.len());
}

/// Checks that the restored store matches the original, also after a restart.
fn check_restored(mut file: Vec<u8>, store: &Store, seed: u64) {
    expect_eq!(file.len() % 4096, 0, "the bytes after the last page");
    check_branches(&file);
    // For two seeds in three, make one of the meta pages stale.
    if seed % 3 < 2 {
        make_meta_page_stale(&mut file, (seed % 3) as usize);
    }
    let summary = Summary::read(&Database::open(Bytes::from(file.clone())).unwrap()).unwrap();
    expect_eq!(
        (summary.keys, summary.size),
        (store.keys(), file.len() as u64),
        "the backup's key count and size"
    );
    let restored = restore(file.clone(), None).unwrap();
    expect_eq!(
        (hash(&restored), restored.keys()),
        (hash(store), store.keys()),
        "seed {seed}: the restored hash and key count"
    );
    expect_eq!(
        loaded(&restored).full_hash(),
        restored.full_hash(),
        "seed {seed}: the hash after a reload"
    );
    check_revision_bump(file, &restored, seed);
}

/// Checks that restoring with a revision bump gives a distinct store with the same keys.
fn check_revision_bump(file: Vec<u8>, restored: &Store, seed: u64) {
    narrate!("restore with the revision bumped by 1000");
    let bumped = restore(file, Some(1000)).unwrap();
    let (revision, compacted) = (bumped.revision(), bumped.compact_revision());
    expect_eq!(
        (revision, compacted),
        (restored.revision() + 1000, revision),
        "the bumped revision and compact revision"
    );
    assert_ne!(bumped.state_hash(), restored.state_hash(), "the bump must change the hash");
    expect_eq!(loaded(&bumped).keys(), restored.keys(), "the key count after a bump");
    let again = restore(full_backup(&bumped), None).map(|again| hash(&again));
    expect_eq!(again, Ok(hash(&bumped)), "seed {seed}: no record has the raised revision");
}

/// Makes one of the two meta pages older and points it elsewhere, as in any database that has been
/// written to.
fn make_meta_page_stale(file: &mut [u8], older: usize) {
    let body = older * 4096 + 16;
    let offset = |word: usize| body + 16 + 8 * word;
    // Point the root at the freelist page, and lower the transaction ID.
    file[offset(0)..][..8].copy_from_slice(&2u64.to_le_bytes());
    file[offset(4)..][..8].copy_from_slice(&0u64.to_le_bytes());
    let sum = |bytes: &[u8]| {
        bytes.iter().fold(0xcbf2_9ce4_8422_2325_u64, |sum, byte| {
            (sum ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3)
        })
    };
    let newer = (1 - older) * 4096 + 16;
    file[newer + 48..][..8].copy_from_slice(&9u64.to_le_bytes());
    for body in [body, newer] {
        let sum = sum(&file[body..body + 56]).to_le_bytes();
        file[body + 56..][..8].copy_from_slice(&sum);
    }
}

pub fn restore(file: Vec<u8>, bump: Option<i64>) -> Result<Store, String> {
    let restoration = Restoration { members: Vec::new(), bump };
    let database = Database::open(Bytes::from(file)).map_err(|error| error.to_string())?;
    Store::restore(&database, restoration).map_err(|error| error.to_string())
}

pub fn hash(store: &Store) -> KvHash {
    match store.hash_kv(0, None, usize::MAX).unwrap() {
        HashStep::Done(hash) => hash,
        HashStep::More(_) => panic!("the budget is unlimited"),
    }
}

/// Serializes and reloads the store, as a restart would.
pub fn loaded(store: &Store) -> Store {
    let mut reader = Reader::new(ClusterId(1), Loader::new());
    let mut capture = store.capture(ClusterId(1));
    loop {
        let part = blocking(|values| capture.next(store, 1000, values));
        reader.part(&part.bytes).unwrap();
        if part.last {
            return reader.finish(store.applied()).unwrap();
        }
    }
}
