//! Backups that are made in steps, while the store goes on changing; and the way back.

use bytes::Bytes;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::{AuthRoleAddRequest, LeaseGrantRequest, Member};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, LeaseCheckpoint, LeaseRemaining};
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::request;
use quorate_core::store::{
    Backup, BackupStep, Database, HashStep, KvHash, Loader, Reader, Restoration, Store, Summary,
};
use quorate_core::types::{ClusterId, Index, Term};

use crate::store::support::Node;
use crate::store::users::{add_role, add_user, allow};

/// The file, if nothing happens meanwhile.
pub fn at_once(store: &Store) -> Vec<u8> {
    let mut backup = store.back_up();
    whole(&mut backup, usize::MAX, |backup, budget| backup.step(store, budget))
}

fn whole(
    backup: &mut Backup,
    budget: usize,
    mut step: impl FnMut(&mut Backup, usize) -> BackupStep,
) -> Vec<u8> {
    let mut file = Vec::new();
    loop {
        match step(backup, budget) {
            BackupStep::Counting => assert!(file.is_empty()),
            BackupStep::Part(part, size) => {
                file.extend(part);
                assert!(file.len() as u64 <= size);
            }
            BackupStep::Replaced => panic!("nobody has replaced it"),
            BackupStep::Done => return file,
        }
    }
}

/// Changes the store: keys of all lengths, values beyond a page, deletes, compactions.
fn change(node: &mut Node, random: &mut Random) {
    let key = format!("{:01$}", random.below(20), 1 + random.below(60) as usize);
    match random.below(10) {
        0 => drop(node.delete(&key, "")),
        1 => drop(node.compact(node.store.revision() - random.below(9).cast_signed())),
        2 => drop(node.sweep(1 + random.below(5) as usize)),
        3 => drop(node.put(&key, &"x".repeat(random.below(20_000) as usize))),
        _ => drop(node.put(&key, &"x".repeat(random.below(300) as usize))),
    }
}

/// Whoever looks for a key, as etcd does, goes from page to page by the first key of each.
fn check_branches(file: &[u8]) {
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
            assert_eq!(key(page, nth), key(child, 0), "a branch leads to another page");
        }
        page += 4096 * (1 + word(page + 12));
    }
}

/// A backup is made in steps while the store changes, and restores the moment at which it was begun.
pub fn world(seed: u64) {
    let mut random = Random::new(seed);
    let mut node = Node::new();
    (0..random.below(300)).for_each(|_| change(&mut node, &mut random));
    let expected = at_once(&node.store);
    check_restored(expected.clone(), &node.store, seed);
    let mut backup = node.store.back_up();
    let budget = 1 + random.below(9000) as usize;
    let file = whole(&mut backup, budget, |backup, budget| {
        (0..random.below(3)).for_each(|_| change(&mut node, &mut random));
        backup.step(&node.store, budget)
    });
    assert!(file == expected, "seed {seed}: {} and {} bytes", file.len(), expected.len());
}

/// What is restored is what was backed up, also after the next start.
fn check_restored(mut file: Vec<u8>, store: &Store, seed: u64) {
    assert_eq!(file.len() % 4096, 0);
    check_branches(&file);
    // Two of three files have an older root, and the third is as it was written.
    if seed % 3 < 2 {
        age_a_root(&mut file, (seed % 3) as usize);
    }
    let summary = Summary::read(&Database::open(Bytes::from(file.clone())).unwrap()).unwrap();
    assert_eq!((summary.keys, summary.size), (store.keys(), file.len() as u64));
    let restored = restore(file.clone(), None).unwrap();
    assert_eq!((hash(&restored), restored.keys()), (hash(store), store.keys()), "seed {seed}");
    assert_eq!(loaded(&restored).full_hash(), restored.full_hash(), "seed {seed}");
    check_raised(file, &restored, seed);
}

/// The same file with a raised revision gives another store with the same keys.
fn check_raised(file: Vec<u8>, restored: &Store, seed: u64) {
    let raised = restore(file, Some(1000)).unwrap();
    let (revision, compacted) = (raised.revision(), raised.compact_revision());
    assert_eq!((revision, compacted), (restored.revision() + 1000, revision));
    assert_ne!(raised.state_hash(), restored.state_hash(), "they seem to be of one backup");
    assert_eq!(loaded(&raised).keys(), restored.keys());
    let again = restore(at_once(&raised), None).map(|again| hash(&again));
    assert_eq!(again, Ok(hash(&raised)), "seed {seed}: no record has the raised revision");
}

#[test]
fn a_backup_restores_one_moment_whatever_happens_while_it_is_made() {
    (0..60).for_each(world);
}

/// Of the two root pages, one is older and leads elsewhere, as in any database that was written to.
fn age_a_root(file: &mut [u8], older: usize) {
    let body = older * 4096 + 16;
    let place = |word: usize| body + 16 + 8 * word;
    // The root is the list of free pages, and the number is below that of the other one.
    file[place(0)..][..8].copy_from_slice(&2u64.to_le_bytes());
    file[place(4)..][..8].copy_from_slice(&0u64.to_le_bytes());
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
    let database = Database::open(Bytes::from(file)).map_err(|why| why.to_string())?;
    Store::restore(&database, restoration).map_err(|why| why.to_string())
}

fn hash(store: &Store) -> KvHash {
    match store.hash_kv(0, None, usize::MAX).unwrap() {
        HashStep::Done(hash) => hash,
        HashStep::More(_) => panic!("the budget is unlimited"),
    }
}

/// The store that a member has after its next start.
fn loaded(store: &Store) -> Store {
    let mut reader = Reader::new(ClusterId(1), Loader::new());
    let mut capture = store.capture(ClusterId(1));
    loop {
        let part = capture.next(store, 1000);
        reader.part(&part.bytes).unwrap();
        if part.last {
            return reader.finish(store.applied()).unwrap();
        }
    }
}

#[test]
fn no_revision_is_raised_so_far_that_changes_would_overflow_it() {
    let file = at_once(&Node::new().store);
    let raised = |bump| restore(file.clone(), Some(bump)).map(|store| store.revision());
    let highest = 9 * 10i64.pow(18);
    assert_eq!(raised(highest - 1), Ok(highest));
    for bump in [highest, i64::MAX - 1, i64::MAX] {
        assert!(raised(bump).unwrap_err().contains("no room for further changes"));
    }
}

/// It gives up nothing, but HashKV tells of it (KV-27). An etcd knows of it by the finished one.
#[test]
fn a_compaction_at_0_is_restored() {
    let mut node = Node::new();
    node.put("key", "value");
    let restored = |node: &Node| hash(&loaded(&restore(at_once(&node.store), None).unwrap()));
    assert_eq!(restored(&node).compacted, -1);
    node.compact(0).unwrap();
    assert_eq!(restored(&node).compacted, 0);
    node.sweep(100);
    assert_eq!(restored(&node), hash(&node.store));
    let (file, name) = (at_once(&node.store), b"finishedCompactRev");
    assert!(file.windows(name.len()).any(|here| here == name));
}

/// Where etcd has raised a revision, it has left a record without a key.
#[test]
fn an_empty_record_is_no_key() {
    let mut node = Node::new();
    node.put("key", "value");
    let mut file = at_once(&node.store);
    let at = [&2i64.to_be_bytes()[..], b"_", &[0; 8]].concat();
    let place = file.windows(at.len()).position(|here| *here == at).unwrap();
    file[place - 4..place].fill(0); // the length of the value
    let summary = Summary::read(&Database::open(Bytes::from(file)).unwrap()).unwrap();
    assert_eq!((summary.keys, summary.revision), (0, 2));
}

/// etcd may hold a range twice in a role (AU-4).
#[test]
fn a_role_with_a_range_twice_permits_what_either_does() {
    use Type::{Read, Readwrite, Write};
    for (one, other, both) in
        [(Read, Write, Readwrite), (Readwrite, Read, Readwrite), (Read, Read, Read)]
    {
        let mut node = Node::new();
        node.answer(add_role("dev")).unwrap();
        node.answer(allow("dev", one.into(), "key-1", "")).unwrap();
        node.answer(allow("dev", other.into(), "key-2", "")).unwrap();
        let mut file = at_once(&node.store);
        let place = file.windows(5).position(|here| here == b"key-2").unwrap();
        file[place + 4] = b'1';
        let permissions = restore(file, None).unwrap().role("dev").unwrap().perm;
        let kinds: Vec<i32> = permissions.iter().map(|it| it.perm_type).collect();
        assert_eq!(kinds, [i32::from(both)], "{one:?} and {other:?}");
    }
}

/// Since version 3.6, etcd says so itself.
#[test]
fn the_version_of_a_database_is_told() {
    let mut file = at_once(&Node::new().store);
    let (before, after) = (b"consistent_index", b"storageVersion3.6.0");
    let place = file.windows(before.len()).position(|here| here == before).unwrap();
    file[place..][..after.len()].copy_from_slice(after);
    // The first element of its page: the lengths of its key and its value.
    let element = place / 4096 * 4096 + 16;
    file[element + 8] = 14;
    file[element + 12] = 5;
    let summary = Summary::read(&Database::open(Bytes::from(file)).unwrap()).unwrap();
    assert_eq!(summary.version, "3.6.0");
}

/// In etcd's database a member is a text in JSON.
#[test]
fn a_member_with_quotes_in_its_name_is_backed_up() {
    let mut store = Store::new();
    let member = Member { id: 1, name: r#"the "first""#.to_owned(), ..Member::default() };
    let command = request::found(vec![member]);
    store.apply(&[Entry { index: Index(1), term: Term(1), command }]);
    let (file, name) = (at_once(&store), br#""name":"the \"first\"""#);
    assert!(file.windows(name.len()).any(|here| here == name));
}

#[test]
fn leases_and_users_are_written_as_an_etcd_with_its_defaults_writes_them() {
    let mut node = Node::new();
    node.answer(Action::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 100 })).unwrap();
    let left = LeaseRemaining { id: 7, since: node.store.applied().index.0, remaining: Some(9) };
    node.run(Action::LeaseCheckpoint(LeaseCheckpoint { leases: vec![left] }));
    assert!(node.store.leases().all(|(_, span)| span.remaining.is_some()));
    node.answer(add_user("ann")).unwrap();
    let database = Database::open(Bytes::from(at_once(&node.store))).unwrap();
    let first = |name| database.bucket(name).unwrap().unwrap().next_pair().unwrap().unwrap().value;
    assert_eq!(first("lease")[..], [0x08, 7, 0x10, 100], "its id and its TTL");
    assert!(first("authUsers").ends_with(&[0x22, 0]), "empty options");
}

#[test]
fn a_value_that_no_snapshot_could_carry_is_refused() {
    for (mib, fits) in [(32, true), (33, false)] {
        let mut node = Node::new();
        node.put("key", &"x".repeat(mib << 20));
        let refused = restore(at_once(&node.store), None).err();
        assert_eq!(
            refused.map(|why| why.contains("revision 2 has 33 MiB")),
            (!fits).then_some(true)
        );
    }
}

/// Each value has a leaf, and 123 leaves fill a branch.
#[test]
fn the_last_leaf_is_not_alone_in_its_branch() {
    let mut node = Node::new();
    for keys in 1..=130 {
        node.put(&format!("k{keys}"), &"x".repeat(5000));
        let file = at_once(&node.store);
        check_branches(&file);
        assert_eq!(hash(&restore(file, None).unwrap()), hash(&node.store), "{keys} keys");
    }
}

/// Some of these values end where their page does.
#[test]
fn a_value_of_any_length_comes_back() {
    for length in 3800..4100 {
        let mut node = Node::new();
        node.put("key", &"x".repeat(length));
        let restored = restore(at_once(&node.store), None).unwrap();
        assert_eq!(hash(&restored), hash(&node.store), "{length} bytes");
    }
}

/// In etcd's database the name of a role is a key, and two of these fill more than a page.
#[test]
fn names_of_any_length_come_back() {
    for (length, roles) in [(2024, 3), (2025, 2), (4100, 9), (32 << 10, 40)] {
        let mut node = Node::new();
        for role in 0..roles {
            let name = format!("{role:0length$}");
            let change = Some(Change::RoleAdd(AuthRoleAddRequest { name }));
            node.answer(Action::Auth(AuthCommand { change })).unwrap();
        }
        let file = at_once(&node.store);
        check_branches(&file);
        assert_eq!(restore(file, None).unwrap().roles().roles, node.store.roles().roles);
    }
}

/// A database begins with two descriptions of itself, as one may be half written.
#[test]
fn one_whole_beginning_is_enough() {
    let mut node = Node::new();
    node.put("key", "value");
    let file = at_once(&node.store);
    for page in 0..2 {
        let mut damaged = file.clone();
        damaged[4096 * page + 16..][..64].fill(0x5a);
        assert_eq!(hash(&restore(damaged, None).unwrap()), hash(&node.store), "page {page}");
    }
}

/// Nobody knows where a file comes from: whatever is in it, the result is a store or an error.
#[test]
fn a_damaged_backup_is_an_error_and_no_panic() {
    let mut random = Random::new(7);
    let mut node = Node::new();
    (0..150).for_each(|_| change(&mut node, &mut random));
    let file = at_once(&node.store);
    let mut errors = 0;
    for _ in 0..3000 {
        let mut damaged = file.clone();
        for _ in 0..=random.below(3) {
            // Heads of pages and elements are near the beginning of a page.
            let page = 4096 * random.below(file.len() as u64 / 4096);
            let within = if random.below(2) == 0 { 100 } else { 4096 };
            let place = page + random.below(within);
            damaged[place as usize] = random.below(256) as u8;
        }
        if random.below(10) == 0 {
            damaged.truncate(random.below(file.len() as u64) as usize);
        }
        errors += u32::from(restore(damaged, None).is_err());
    }
    assert!(errors > 1000, "only {errors} were noticed");
}
