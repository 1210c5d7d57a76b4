//! Writes a data directory entry by entry, and remembers what it should contain.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use quorate_core::api::authpb::Permission;
use quorate_core::api::etcdserverpb::*;
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, Caller, Command};
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::snap::file_name;
use quorate_core::startup::Markers;
use quorate_core::store::{
    BackupStep, Database, FULL_BATCH_BYTES, Image, Restoration, Step, Store, blocking,
};
use quorate_core::types::{ClusterId, HardState, LogId, NodeId, Term};
use quorate_core::wal::{self, Found, Identity, Layout, Wal, Write};
use tempfile::TempDir;

use crate::backend::tests::{files, scratch, written};
use crate::backend::{Storage, journal};
use crate::datadir::DataDir;
use crate::disk::Disk;
use crate::shared_file::SharedFile;
use crate::startup::offline::{Salvage, salvage_stopped};

const IDENTITY: Identity = Identity { cluster: ClusterId(7), member: NodeId(1) };
const LAYOUT: Layout = Layout { segment_size: 8 << 10 };

/// Where a checkpoint goes.
#[derive(Clone, Copy)]
pub(crate) enum CheckpointTarget {
    Journal,
    /// To the journal, and then to a table.
    Flushed,
    Table,
    /// To a table, after which all tables are merged.
    Merged,
    /// To a snapshot file whose installation is interrupted.
    Snapshot,
}

pub(crate) struct Fixture {
    root: TempDir,
    pub store: Store,
    /// Every key and value that was ever proposed.
    pub proposed: BTreeSet<(Bytes, Bytes)>,
    pub term: Term,
    storage: Option<Storage>,
    image: Image,
    wal: Wal,
    disk: Disk,
    writes: u64,
    pending: Vec<Entry>,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let root = scratch();
        let data = DataDir::open(root.path(), None).unwrap();
        let (mut disk, mut ops) =
            (Disk::new(&data.wal()), Markers::of_restored(IDENTITY.cluster, 1));
        ops.iter().for_each(|op| Disk::new(data.member()).execute(op).unwrap());
        Wal::create_empty(IDENTITY, &mut ops);
        ops.iter().for_each(|op| disk.execute(op).unwrap());
        let Ok(Found::Log(log)) = wal::recover(&disk, LAYOUT) else { panic!("no WAL") };
        Self {
            root,
            store: Store::new(),
            proposed: BTreeSet::new(),
            term: Term(1),
            storage: Some(Storage::open(&data.store()).unwrap()),
            image: Image::new(FULL_BATCH_BYTES),
            wal: log.wal,
            disk,
            writes: 0,
            pending: Vec::new(),
        }
    }

    /// Creates a stopped member with a random history.
    pub(crate) fn random(seed: u64) -> Self {
        let (mut member, mut random) = (Self::new(), Random::new(seed));
        let has_auth = !seed.is_multiple_of(3);
        if has_auth {
            member.enable_auth();
        }
        let targets = [
            CheckpointTarget::Flushed,
            CheckpointTarget::Table,
            CheckpointTarget::Table,
            CheckpointTarget::Merged,
            CheckpointTarget::Journal,
        ];
        let targets: Vec<_> = (0..5).map(|_| targets[random.below(5) as usize]).collect();
        let last = [
            CheckpointTarget::Journal,
            CheckpointTarget::Table,
            CheckpointTarget::Snapshot,
            CheckpointTarget::Journal,
        ];
        for target in targets.into_iter().chain([last[seed as usize % 4]]).map(Some).chain([None]) {
            for _ in 0..40 {
                member.step(&mut random, has_auth);
                if random.below(3) == 0 {
                    member.sync();
                }
            }
            target.into_iter().for_each(|target| member.checkpoint(target));
        }
        member.stop();
        member
    }

    fn step(&mut self, random: &mut Random, has_auth: bool) {
        let (key, id) = (format!("k{}", random.below(60)), 1 + random.below(4) as i64);
        let value = format!("secret{}.", self.store.applied().index.0);
        let value = value.repeat(1 + random.below(70) as usize);
        let revision = (self.store.revision() - 20).max(1);
        match random.below(30) {
            0..3 => self.delete(&key),
            3..5 => self.grant(id),
            5 => self.apply(Action::LeaseRevoke(LeaseRevokeRequest { id })),
            6 => self.apply(Action::Compact(CompactionRequest { revision, physical: false })),
            7 if has_auth => self.permit(random.below(2) == 0),
            8..12 => self.put(&key, &value, id),
            12..15 => self.create(&key, &value),
            _ => self.put(&key, &value, 0),
        }
    }

    fn apply(&mut self, action: Action) {
        let caller = Some(Caller { user: "root".into(), ..Default::default() });
        let command = Command { caller, action: Some(action), ..Default::default() };
        let (index, command) = (self.store.applied().index.next(), command.encode_to_vec().into());
        let entry = Entry { index, term: self.term, command };
        self.image.push(self.store.replay(&entry).rows);
        self.pending.push(entry);
    }

    fn request(&mut self, key: &str, value: &str, lease: i64) -> PutRequest {
        let [key, value] = [key, value].map(|it| Bytes::from(it.to_owned()));
        self.proposed.insert((key.clone(), value.clone()));
        PutRequest { key, value, lease, ..Default::default() }
    }

    pub(crate) fn put(&mut self, key: &str, value: &str, lease: i64) {
        let put = self.request(key, value, lease);
        self.apply(Action::Put(put));
    }

    /// Puts a key if it does not exist.
    pub(crate) fn create(&mut self, key: &str, value: &str) {
        let put = self.request(key, value, 0);
        let target_union = Some(compare::TargetUnion::Version(0));
        let compare = vec![Compare { key: put.key.clone(), target_union, ..Default::default() }];
        let success = vec![RequestOp { request: Some(request_op::Request::RequestPut(put)) }];
        self.apply(Action::Txn(TxnRequest { compare, success, failure: Vec::new() }));
    }

    fn delete(&mut self, key: &str) {
        let key = key.to_owned().into();
        self.apply(Action::DeleteRange(DeleteRangeRequest { key, ..Default::default() }));
    }

    pub(crate) fn grant(&mut self, id: i64) {
        self.apply(Action::LeaseGrant(LeaseGrantRequest { id, ttl: 500 }));
    }

    fn auth(&mut self, change: Change) {
        self.apply(Action::Auth(AuthCommand { change: Some(change) }));
    }

    pub(crate) fn enable_auth(&mut self) {
        let [name, user, role, hashed_password] =
            ["root", "root", "root", "secret"].map(String::from);
        self.auth(Change::UserAdd(AuthUserAddRequest {
            name,
            hashed_password,
            ..Default::default()
        }));
        self.auth(Change::UserGrantRole(AuthUserGrantRoleRequest { user, role }));
        self.auth(Change::RoleAdd(AuthRoleAddRequest { name: "dev".into() }));
        self.auth(Change::Enable(Default::default()));
    }

    /// Grants or revokes a permission for the key `guarded`.
    pub(crate) fn permit(&mut self, grants: bool) {
        let (role, key, range_end) = ("dev".into(), "guarded".into(), Bytes::new());
        self.auth(if grants {
            let perm = Some(Permission { key, range_end, perm_type: 0 });
            Change::RoleGrantPermission(AuthRoleGrantPermissionRequest { name: role, perm })
        } else {
            Change::RoleRevokePermission(AuthRoleRevokePermissionRequest { role, key, range_end })
        });
    }

    /// Writes the pending entries as one WAL batch.
    pub(crate) fn sync(&mut self) {
        if !self.pending.is_empty() {
            self.write_wal(None);
        }
    }

    fn write_wal(&mut self, discard: Option<LogId>) {
        self.writes += 1;
        let (hard, mut ops) = (HardState { term: self.term, vote: None }, Vec::new());
        let entries = std::mem::take(&mut self.pending);
        let _ = self.wal.plan(
            &[Write { number: self.writes, hard_state: hard, entries, compact_through: discard }],
            &mut ops,
        );
        ops.iter().for_each(|op| self.disk.execute(op).unwrap());
    }

    /// Persists the store, and discards the log. Pending entries never reach the WAL.
    pub(crate) fn checkpoint(&mut self, target: CheckpointTarget) {
        self.image.push(self.store.remove_compacted(30).rows);
        let rows = self.image.take(&self.store).remove(0).rows;
        let storage = self.storage.as_ref().unwrap();
        match target {
            CheckpointTarget::Journal => storage.write(rows).unwrap(),
            CheckpointTarget::Flushed => {
                storage.write(rows).unwrap();
                storage.rows.rotate_memtable_and_wait().unwrap();
            }
            CheckpointTarget::Table => storage.write_table(rows).unwrap(),
            CheckpointTarget::Merged => {
                storage.write_table(rows).and_then(|()| storage.defragment()).unwrap();
            }
            CheckpointTarget::Snapshot => {
                let (mut capture, mut bytes) = (self.store.capture(IDENTITY.cluster), Vec::new());
                while {
                    let chunk = blocking(|values| capture.next(&self.store, 4096, values));
                    bytes.extend(&chunk.bytes);
                    !chunk.last
                } {}
                fs::write(self.path("snap").join(file_name(capture.id())), bytes).unwrap();
            }
        }
        self.pending.clear();
        self.write_wal(Some(self.store.applied()));
    }

    pub(crate) fn stop(&mut self) {
        self.sync();
        self.storage = None;
        // Most of a journal is preallocated, and would only slow the tests down.
        for path in journal::list(&self.path("store")).unwrap() {
            let bytes = fs::read(&path).unwrap();
            fs::write(path, &bytes[..bytes.len().min(written(&bytes) + 100)]).unwrap();
        }
    }

    pub(crate) fn path(&self, below_member: &str) -> PathBuf {
        self.root.path().join("member").join(below_member)
    }

    /// Changes the first byte of the last occurrence of `text` in a directory.
    pub(crate) fn corrupt(&self, directory: &str, text: &str) {
        let found = files(&self.path(directory)).into_iter().rev().find_map(|(path, bytes)| {
            Some((bytes.windows(text.len()).rposition(|it| it == text.as_bytes())?, path, bytes))
        });
        let (at, path, mut bytes) = found.unwrap();
        bytes[at] ^= 0x20;
        fs::write(path, bytes).unwrap();
    }

    pub(crate) fn salvage(&self, without_auth: bool) -> Result<Salvage, String> {
        salvage_stopped(&DataDir::open_read_only(self.root.path(), None).unwrap(), without_auth)
    }
}

/// Backs a store up to `path`, and restores it.
pub(crate) fn round_trip(store: &Store, path: &Path) -> Store {
    let (mut backup, mut bytes) = (store.back_up(), Vec::new());
    loop {
        match blocking(|values| backup.step(store, 1 << 20, values)) {
            BackupStep::Counting => {}
            BackupStep::Part(part, _) => bytes.extend(part),
            BackupStep::Done | BackupStep::Replaced => break,
        }
    }
    fs::write(path, bytes).unwrap();
    let database = Database::open(SharedFile::open(path).unwrap()).unwrap();
    Store::restore(&database, Restoration::default()).unwrap()
}

pub(crate) fn key_values(store: &Store) -> BTreeMap<Bytes, KeyValue> {
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let Ok(Step::Done(found)) = store.range(&all, None, usize::MAX) else { panic!("unfinished") };
    found.kvs.into_iter().map(|kv| (kv.key.clone(), kv)).collect()
}
