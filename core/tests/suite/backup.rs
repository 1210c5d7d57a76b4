//! Backup and restore.

use bytes::Bytes;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::Member;
use quorate_core::api::etcdserverpb::{AuthRoleAddRequest, LeaseGrantRequest};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, LeaseCheckpoint, LeaseRemaining};
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::request;
use quorate_core::store::{Database, Store, Summary};
use quorate_core::types::{Index, Term};
use quorate_testkit::backup::{change, check_branches, full_backup, hash, loaded, restore, world};
use quorate_testkit::store::auth::{add_role, add_user, grant_permission};
use quorate_testkit::store::harness::Node;

#[test]
fn a_backup_is_consistent_despite_concurrent_writes() {
    (0..60).for_each(world);
}

#[test]
fn a_revision_bump_that_risks_overflow_is_rejected() {
    let file = full_backup(&Node::new().store);
    let raised = |bump| restore(file.clone(), Some(bump)).map(|store| store.revision());
    let highest = 9 * 10i64.pow(18);
    assert_eq!(raised(highest - 1), Ok(highest));
    for bump in [highest, i64::MAX - 1, i64::MAX] {
        assert!(raised(bump).unwrap_err().contains("too high to allow further writes"));
    }
}

/// Such a compaction removes nothing, but HashKV reports it (KV-27). etcd reads it from
/// `finishedCompactRev`.
#[test]
fn a_compaction_at_0_is_restored() {
    let mut node = Node::new();
    node.put("key", "value");
    let restored = |node: &Node| hash(&loaded(&restore(full_backup(&node.store), None).unwrap()));
    assert_eq!(restored(&node).compacted, -1);
    node.compact(0).unwrap();
    assert_eq!(restored(&node).compacted, 0);
    node.remove_compacted(100);
    assert_eq!(restored(&node), hash(&node.store));
    let (file, name) = (full_backup(&node.store), b"finishedCompactRev");
    assert!(file.windows(name.len()).any(|window| window == name));
}

/// etcd's revision bump leaves a record without a key.
#[test]
fn an_empty_record_is_not_counted_as_a_key() {
    let mut node = Node::new();
    node.put("key", "value");
    let mut file = full_backup(&node.store);
    let at = [&2i64.to_be_bytes()[..], b"_", &[0; 8]].concat();
    let offset = file.windows(at.len()).position(|window| *window == at).unwrap();
    file[offset - 4..offset].fill(0); // the length of the value
    let summary = Summary::read(&Database::open(Bytes::from(file)).unwrap()).unwrap();
    assert_eq!((summary.keys, summary.revision), (0, 2));
}

/// etcd may hold a range twice in a role (AU-4).
#[test]
fn duplicate_permissions_of_a_role_are_merged() {
    use Type::{Read, Readwrite, Write};
    for (one, other, both) in
        [(Read, Write, Readwrite), (Readwrite, Read, Readwrite), (Read, Read, Read)]
    {
        let mut node = Node::new();
        node.execute(add_role("dev")).unwrap();
        node.execute(grant_permission("dev", one.into(), "key-1", "")).unwrap();
        node.execute(grant_permission("dev", other.into(), "key-2", "")).unwrap();
        let mut file = full_backup(&node.store);
        let offset = file.windows(5).position(|window| window == b"key-2").unwrap();
        file[offset + 4] = b'1';
        let permissions = restore(file, None).unwrap().role("dev").unwrap().perm;
        let kinds: Vec<i32> = permissions.iter().map(|it| it.perm_type).collect();
        assert_eq!(kinds, [i32::from(both)], "{one:?} and {other:?}");
    }
}

/// etcd records its storage version since 3.6.
#[test]
fn the_summary_reports_the_storage_version() {
    let mut file = full_backup(&Node::new().store);
    let (before, after) = (b"consistent_index", b"storageVersion3.6.0");
    let offset = file.windows(before.len()).position(|window| window == before).unwrap();
    file[offset..][..after.len()].copy_from_slice(after);
    // The first element of its page: the lengths of its key and its value.
    let element = offset / 4096 * 4096 + 16;
    file[element + 8] = 14;
    file[element + 12] = 5;
    let summary = Summary::read(&Database::open(Bytes::from(file)).unwrap()).unwrap();
    assert_eq!(summary.version, "3.6.0");
}

/// etcd's database stores members as JSON.
#[test]
fn a_member_with_quotes_in_its_name_is_backed_up() {
    let mut store = Store::new();
    let member = Member { id: 1, name: r#"the "first""#.to_owned(), ..Member::default() };
    let command = request::bootstrap_command(vec![member]);
    store.apply(&[Entry { index: Index(1), term: Term(1), command }]);
    let (file, name) = (full_backup(&store), br#""name":"the \"first\"""#);
    assert!(file.windows(name.len()).any(|window| window == name));
}

#[test]
fn leases_and_users_are_encoded_as_etcd_does_by_default() {
    let mut node = Node::new();
    node.execute(Action::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 100 })).unwrap();
    let left = LeaseRemaining { id: 7, since: node.store.applied().index.0, remaining: Some(9) };
    node.run(Action::LeaseCheckpoint(LeaseCheckpoint { leases: vec![left] }));
    assert!(node.store.leases().all(|(_, span)| span.remaining.is_some()));
    node.execute(add_user("ann")).unwrap();
    let database = Database::open(Bytes::from(full_backup(&node.store))).unwrap();
    let first = |name| database.bucket(name).unwrap().unwrap().next_pair().unwrap().unwrap().value;
    assert_eq!(first("lease")[..], [0x08, 7, 0x10, 100], "its id and its TTL");
    assert!(first("authUsers").ends_with(&[0x22, 0]), "empty options");
}

#[test]
fn a_value_too_large_for_a_snapshot_is_rejected() {
    for (mib, fits) in [(32, true), (33, false)] {
        let mut node = Node::new();
        node.put("key", &"x".repeat(mib << 20));
        let rejection = restore(full_backup(&node.store), None).err();
        assert_eq!(
            rejection.map(|error| error.contains("revision 2 is 33 MiB")),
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
        let file = full_backup(&node.store);
        check_branches(&file);
        assert_eq!(hash(&restore(file, None).unwrap()), hash(&node.store), "{keys} keys");
    }
}

/// Some of these values end exactly at a page boundary.
#[test]
fn values_of_any_length_are_restored() {
    for length in 3800..4100 {
        let mut node = Node::new();
        node.put("key", &"x".repeat(length));
        let restored = restore(full_backup(&node.store), None).unwrap();
        assert_eq!(hash(&restored), hash(&node.store), "{length} bytes");
    }
}

/// In etcd's database the name of a role is a key, and two of these fill more than a page.
#[test]
fn role_names_of_any_length_are_restored() {
    for (length, roles) in [(2024, 3), (2025, 2), (4100, 9), (32 << 10, 40)] {
        let mut node = Node::new();
        for role in 0..roles {
            let name = format!("{role:0length$}");
            let change = Some(Change::RoleAdd(AuthRoleAddRequest { name }));
            node.execute(Action::Auth(AuthCommand { change })).unwrap();
        }
        let file = full_backup(&node.store);
        check_branches(&file);
        assert_eq!(restore(file, None).unwrap().roles().roles, node.store.roles().roles);
    }
}

/// A database has two meta pages, because one may be torn.
#[test]
fn one_intact_meta_page_is_enough() {
    let mut node = Node::new();
    node.put("key", "value");
    let file = full_backup(&node.store);
    for page in 0..2 {
        let mut corrupted = file.clone();
        corrupted[4096 * page + 16..][..64].fill(0x5a);
        assert_eq!(hash(&restore(corrupted, None).unwrap()), hash(&node.store), "page {page}");
    }
}

/// A backup file is untrusted: any content must produce a store or an error.
#[test]
fn a_corrupted_backup_never_panics() {
    let mut random = Random::new(7);
    let mut node = Node::new();
    (0..150).for_each(|_| change(&mut node, &mut random));
    let file = full_backup(&node.store);
    let mut errors = 0;
    for _ in 0..3000 {
        let mut corrupted = file.clone();
        for _ in 0..=random.below(3) {
            // Page and element headers are near the start of a page.
            let page = 4096 * random.below(file.len() as u64 / 4096);
            let within = if random.below(2) == 0 { 100 } else { 4096 };
            let offset = page + random.below(within);
            corrupted[offset as usize] = random.below(256) as u8;
        }
        if random.below(10) == 0 {
            corrupted.truncate(random.below(file.len() as u64) as usize);
        }
        errors += u32::from(restore(corrupted, None).is_err());
    }
    assert!(errors > 1000, "only {errors} were noticed");
}
