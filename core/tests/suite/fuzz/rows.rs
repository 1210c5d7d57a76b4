//! Fuzzes the loading of keyspace rows, from the backend and from snapshots.

use bytes::Bytes;
use crc32c::crc32c_append;
use quorate_core::api::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserGrantRoleRequest, CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, V2Change, V2Put, v2_change};
use quorate_core::digest::Digest;
use quorate_core::store::{Loader, Reader, Store, blocking};
use quorate_core::types::ClusterId;
use quorate_fuzz::fuzz::Fuzz;
use quorate_testkit::store::harness::{
    Disk, Node, all, configuration, delete, entry, load, publish, put, read,
};

const CLUSTER: ClusterId = ClusterId(1);
const POSITION: &[u8] = b"a";

/// Returns a store with rows of all kinds.
pub(crate) fn filled() -> Node {
    let mut node = Node::new();
    node.run(configuration(&[1, 2, 3]));
    node.run(publish(2, "two"));
    node.run(Action::LeaseGrant(LeaseGrantRequest { ttl: 60, id: 7 }));
    node.run(Action::LeaseGrant(LeaseGrantRequest { ttl: 60, id: -7 }));
    node.run(Action::Put(PutRequest { lease: 7, ..put("leased", "x") }));
    for key in ["a", "b", "a", "c", "b"] {
        node.put(key, "value");
    }
    node.delete("a", "");
    node.put("a", "again");
    for path in ["/a/b", "/a/c"] {
        let change = v2_change::Change::Put(V2Put { value: "v".into(), ..V2Put::default() });
        node.run(Action::V2Change(V2Change { path: path.into(), change: Some(change) }));
    }
    let root = || "root".to_owned();
    let user =
        AuthUserAddRequest { name: root(), hashed_password: "hash".into(), ..Default::default() };
    let grant = AuthRoleGrantPermissionRequest { name: root(), perm: Some(Default::default()) };
    for change in [
        Change::UserAdd(user),
        Change::RoleAdd(AuthRoleAddRequest { name: root() }),
        Change::RoleGrantPermission(grant),
        Change::UserGrantRole(AuthUserGrantRoleRequest { user: root(), role: root() }),
    ] {
        node.run(Action::Auth(AuthCommand { change: Some(change) }));
    }
    node
}

/// Returns three such stores: uncompacted, partly compacted, and fully compacted with auth enabled.
pub(crate) fn stores() -> Vec<Node> {
    let all = [(0, false), (1, false), (100, true)].map(|(swept, enables_auth)| {
        let mut node = filled();
        if swept > 0 {
            node.compact(5).unwrap();
            node.remove_compacted(swept);
        }
        if enables_auth {
            let change = Some(Change::Enable(AuthEnableRequest {}));
            node.run(Action::Auth(AuthCommand { change }));
        }
        node.flush();
        node
    });
    all.into()
}

/// Encodes each row as key length, value length, key and value.
fn joined(disk: &Disk) -> Vec<u8> {
    let row = |(key, value): (&Vec<u8>, &Vec<u8>)| {
        [&[key.len() as u8, value.len() as u8], &key[..], &value[..]].concat()
    };
    disk.iter().flat_map(row).collect()
}

fn split(mut input: &[u8]) -> Disk {
    let mut disk = Disk::new();
    while let [key, value, rest @ ..] = input {
        let (key, rest) = rest.split_at(rest.len().min(usize::from(*key)));
        let (value, rest) = rest.split_at(rest.len().min(usize::from(*value)));
        disk.insert(key.to_vec(), value.to_vec());
        input = rest;
    }
    disk
}

/// Fixes the checksums in the position row.
fn fix_checksums(disk: &mut Disk) {
    let others = || disk.iter().filter(|(key, _)| *key != POSITION);
    let sum = others().fold(0, |sum: u64, (key, value)| {
        let mut digest = Digest::new(0);
        digest.bytes(key);
        digest.bytes(value);
        sum.wrapping_add(digest.finish())
    });
    let size: usize = others().map(|(key, value)| key.len() + value.len()).sum();
    let Some(position) = disk.get_mut(POSITION).filter(|position| position.len() == 76) else {
        return;
    };
    position[56..64].copy_from_slice(&sum.to_be_bytes());
    let noted = u64::from_be_bytes(position[64..72].try_into().unwrap()).max(size as u64);
    position[64..72].copy_from_slice(&noted.to_be_bytes());
    let checksum = crc32c::crc32c(&position[..72]);
    position[72..].copy_from_slice(&checksum.to_be_bytes());
}

#[test]
fn fuzz_rows() {
    let seeds = stores().into_iter().map(|node| joined(&node.disk));
    Fuzz::new("rows").seeds(seeds).memory(1000).tried(15_000).run(|input| {
        let mut disk = split(input);
        fix_checksums(&mut disk);
        match load(&disk) {
            Ok(store) => exercise(store),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    });
}

/// Reads, snapshots and modifies a store that was loaded from fuzzed rows.
pub(crate) fn exercise(mut store: Store) {
    read(&store, &all()).unwrap();
    let sent = parts(&store);
    let mut reader = Reader::new(CLUSTER, Loader::new());
    sent.iter().for_each(|part| reader.part(part).unwrap());
    let arrived = reader.finish(store.applied()).unwrap();
    assert_eq!(arrived.full_hash(), store.full_hash(), "the snapshot differs from the store");
    let revision = store.revision();
    for action in [
        Action::Put(put("a", "new")),
        Action::Compact(CompactionRequest { revision, physical: false }),
        Action::LeaseRevoke(LeaseRevokeRequest { id: 7 }),
        Action::DeleteRange(delete("\0", "\0")),
        publish(2, "another"),
    ] {
        let Some(next) = store.applied().index.0.checked_add(1) else { return };
        let mut entry = entry(next, Some(action));
        entry.term = entry.term.max(store.applied().term);
        store.apply(&[entry]);
        store.remove_compacted(usize::MAX);
    }
}

fn parts(store: &Store) -> Vec<Bytes> {
    let mut capture = store.capture(CLUSTER);
    let mut parts = vec![blocking(|values| capture.next(store, 300, values))];
    while !parts[parts.len() - 1].last {
        parts.push(blocking(|values| capture.next(store, 300, values)));
    }
    parts.into_iter().map(|part| part.bytes).collect()
}

/// Fixes a snapshot's header checksum and its chained block checksums.
fn fix_snapshot_checksums(bytes: &mut [u8]) {
    const HEADER: usize = 56;
    if bytes.len() < HEADER {
        return;
    }
    let version = u32::from_be_bytes(bytes[8..12].try_into().unwrap());
    let mut sum = crc32c_append(version, &bytes[16..HEADER]);
    bytes[12..16].copy_from_slice(&sum.to_be_bytes());
    let mut at = HEADER;
    while let Some(len) = bytes.get(at + 4..at + 8) {
        let len = u32::from_be_bytes(len.try_into().unwrap()) as usize;
        let end = bytes.len().min(at + 16 + len);
        let Some(summed) = bytes.get(at + 4..end) else { return };
        sum = crc32c_append(sum, summed);
        bytes[at..at + 4].copy_from_slice(&sum.to_be_bytes());
        at = end;
    }
}

#[test]
fn fuzz_snapshots() {
    let seeds = stores().into_iter().map(|node| parts(&node.store).concat());
    Fuzz::new("snapshots").seeds(seeds).memory(1000).run(|input| {
        let mut bytes = input.to_vec();
        fix_snapshot_checksums(&mut bytes);
        for bytes in [input, &bytes] {
            let (mut reader, mut rest) = (Reader::new(CLUSTER, Loader::new()), bytes);
            while !reader.blocks().is_done() {
                let Some(len) = reader.blocks().part_len(rest) else { return };
                let (part, after) = rest.split_at(len.min(rest.len()));
                if let Err(error) = reader.part(part) {
                    assert!(!error.to_string().is_empty());
                    return;
                }
                rest = after;
            }
            let announced = bytes[24..40].as_chunks::<8>().0;
            let [index, term] = [announced[0], announced[1]].map(u64::from_be_bytes);
            let (index, term) =
                (quorate_core::types::Index(index), quorate_core::types::Term(term));
            if let Ok(store) = reader.finish(quorate_core::types::LogId { index, term }) {
                exercise(store);
            }
        }
    });
}
