//! The flags of one startup, and the state in which it finds its data directory.
//!
//! The identity file and the markers are written here as released versions store them.

use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::snap::{Chunk, SnapshotFiles};
use quorate_core::startup::{Options, RunningCluster};
use quorate_core::types::{ClusterId, HardState, Index, LogId, NodeId, Term};
use quorate_core::version::Release;
use quorate_core::wal::{self, FileOp, Found, Wal, Write};

use super::directory::{Contents, DataDirectory, Health};
use super::history::{History, LENGTH, member};
use super::{IDENTITY, LAYOUT, OTHER_CLUSTER, OWN};
use crate::faults::one_in;
use crate::store::harness::pick;
use crate::wal::disk::Disk;

/// The incarnation and the number of starts in an existing identity file.
pub(crate) const RECORDED: (u64, u64) = (0xd1, 0x1f);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WalState {
    Intact,
    Missing,
    Torn,
    Corrupted,
    /// Its entries have other terms than the backend's.
    Forked,
    StrayFile,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IdentityFile {
    Missing,
    NotJoined,
    /// One peer has accepted its join request.
    Joining,
    Joined,
    Rejected,
    Corrupted,
    LaterFormat,
}

/// The cluster and the random number in the name of an owner marker.
pub(crate) type Owner = Option<(ClusterId, u64)>;

#[derive(Debug)]
pub(crate) struct Scenario {
    pub wal: WalState,
    /// The WAL has the entries after `base`, up to `last`.
    pub base: usize,
    pub last: usize,
    pub has_voted: bool,
    pub backend: Health,
    /// The last entry in the backend.
    pub applied: usize,
    /// A received snapshot at `base`.
    pub snapshot: Option<Health>,
    pub identity: IdentityFile,
    pub owner: Owner,
    pub wal_owner: Owner,
    pub was_forced: bool,
    pub cut_off: Option<NodeId>,
    pub has_no_quota: bool,
    /// The member whose peer URLs the flags advertise.
    pub advertised: NodeId,
    pub options: Options,
}

/// What the peers in `--initial-cluster` report.
pub(crate) fn running_cluster() -> RunningCluster {
    let voters = [2, 3, 4].map(NodeId).into();
    RunningCluster::new(IDENTITY.cluster, (1..=5).map(member).collect(), voters)
}

/// Returns `usual` or, with a chance of one in `odds`, any of the `others`.
pub(crate) fn mostly<T: Copy>(random: &mut Random, usual: T, odds: u64, others: &[T]) -> T {
    if one_in(random, odds) { *pick(random, others) } else { usual }
}

impl Scenario {
    pub(crate) fn draw(history: &History, random: &mut Random) -> Self {
        use IdentityFile as File;
        use WalState::{Corrupted, Forked, Intact, Missing, StrayFile, Torn};
        let faults = [Missing, Missing, Torn, Corrupted, Corrupted, Corrupted, Forked, StrayFile];
        let wal = mostly(random, Intact, 2, &faults);
        let last = if wal == Missing { 0 } else { between(random, 0, LENGTH) };
        let base = if one_in(random, 2) { 0 } else { between(random, 0, last) };
        let applied = between(random, base, last);
        let applied = mostly(random, applied, 3, &[0, 0, base.max(1) - 1, LENGTH.min(last + 1)]);
        let damage = [Health::Corrupted, Health::Corrupted, Health::Unreadable];
        let backend = mostly(random, Health::Intact, 8, &damage);
        let new = *pick(random, &[File::Missing, File::NotJoined, File::Joining]);
        let unreadable = *pick(random, &[File::Corrupted, File::LaterFormat]);
        let identities = [new, new, File::Joined, File::Rejected, File::Rejected, unreadable];
        let owners = [None, None, None, Some((IDENTITY.cluster, 0xb)), Some((OTHER_CLUSTER, 0xa))];
        let mut options = Options::new(LAYOUT, Release::FIRST);
        options.release.minor -= u64::from(one_in(random, 30));
        options.joins_existing = !history.lists_own(1) || one_in(random, 4);
        options.names_peers = one_in(random, 2);
        options.force_new_cluster = one_in(random, 3);
        options.bootstrap_with_quorum = one_in(random, 2);
        options.quota = mostly(random, None, 2, &[Some(-1), Some(0), Some(1000)]);
        Self {
            wal,
            base,
            last,
            has_voted: one_in(random, 4),
            backend,
            applied,
            snapshot: Some(mostly(random, Health::Intact, 3, &damage))
                .filter(|_| base > 0 && backend == Health::Intact && one_in(random, 2)),
            identity: mostly(random, if last > 1 { File::Joined } else { new }, 4, &identities),
            owner: mostly(random, Some((IDENTITY.cluster, 0xa)), 4, &owners),
            wal_owner: mostly(random, Some((IDENTITY.cluster, 0xa)), 4, &owners),
            was_forced: one_in(random, 4),
            cut_off: mostly(random, None, 4, &[Some(NodeId(2)), Some(NodeId(0x1f))]),
            has_no_quota: one_in(random, 4),
            advertised: mostly(random, OWN, 8, &[NodeId(2), NodeId(4)]),
            options,
        }
    }

    pub(crate) fn build(&self, history: &History, random: &mut Random) -> DataDirectory {
        let contents =
            |index: usize, health| Contents { rows: history.rows[index].clone(), health };
        let mut dir = DataDirectory::default();
        if self.wal != WalState::Missing {
            self.write_wal(&mut dir.wal, history, random);
        }
        dir.backend = contents(self.applied, self.backend);
        dir.synced = history.rows[self.applied.min(self.base)].clone();
        if let Some(health) = self.snapshot {
            dir.snapshot = contents(self.base, health);
            receive(&mut dir.snapshots, history.stores[self.base].applied(), true);
        }
        if one_in(random, 4) {
            receive(&mut dir.snapshots, LogId { index: Index(99), term: Term(9) }, false);
        }
        let markers = [
            self.owner.map(owner_marker),
            self.was_forced.then(|| "forced".into()),
            self.cut_off.map(|id| format!("cut-off-{id}")),
            self.has_no_quota.then(|| "no-quota".into()),
            one_in(random, 8).then(|| "wal.spare".into()),
        ];
        markers.iter().flatten().for_each(|name| dir.member.replace(name, Vec::new()));
        self.wal_owner.into_iter().for_each(|it| dir.wal.replace(&owner_marker(it), Vec::new()));
        self.write_identity(&mut dir.member);
        dir
    }

    fn write_wal(&self, disk: &mut Disk, history: &History, random: &mut Random) {
        let mut ops = Vec::new();
        match self.base {
            0 => Wal::create_empty(IDENTITY, &mut ops),
            base => Wal::create_behind(IDENTITY, history.stores[base].applied(), &mut ops),
        }
        disk.run_all(&ops);
        let Ok(Found::Log(mut log)) = wal::recover(disk, LAYOUT) else { panic!("no new WAL") };
        let (mut ops, mut hard, mut number) = (log.repairs, log.hard, 0);
        let mut write = |hard, entries| {
            number += 1;
            _ = log.wal.plan(
                &[Write { number, hard_state: hard, entries, compact_through: None }],
                &mut ops,
            );
        };
        for entry in &history.entries[self.base..self.last] {
            hard.term.0 = entry.term.0 + u64::from(self.wal == WalState::Forked);
            write(hard, vec![Entry { term: hard.term, ..entry.clone() }]);
        }
        if self.has_voted {
            write(HardState { term: Term(hard.term.0 + 1), vote: Some(OWN) }, Vec::new());
        }
        if self.wal == WalState::Torn {
            let (index, term) = (Index(self.last as u64 + 1), Term(hard.term.0 + 2));
            let entry = Entry { index, term, command: vec![1; 2 * wal::SECTOR].into() };
            write(HardState { term, vote: None }, vec![entry]);
            tear(&mut ops);
        }
        disk.run_all(&ops);
        if self.wal == WalState::Corrupted {
            let name = disk.names().remove(0);
            let written = disk.bytes(&name).iter().rposition(|byte| *byte != 0).unwrap();
            disk.flip(&name, between(random, 0, written), 1);
        }
        if self.wal == WalState::StrayFile {
            disk.replace("old.wal", vec![1]);
        }
    }

    fn write_identity(&self, disk: &mut Disk) {
        let state = match self.identity {
            IdentityFile::Missing => return,
            IdentityFile::NotJoined | IdentityFile::LaterFormat => "",
            IdentityFile::Joined | IdentityFile::Corrupted => " joined\nfrom a later release",
            IdentityFile::Joining => "\nmember 2 e2 1 8 joined",
            IdentityFile::Rejected => " joined\nrejected 2 copy",
        };
        let format = 1 + u8::from(self.identity == IdentityFile::LaterFormat);
        let text =
            format!("quorate identity {format}\nown {:x} {:x} 7{state}", RECORDED.0, RECORDED.1);
        let error = u32::from(self.identity == IdentityFile::Corrupted);
        let checksum = crc32c::crc32c(text.as_bytes()) ^ error;
        disk.replace("identity", format!("{text}\nchecksum {checksum:x}\n").into());
    }
}

pub(crate) fn owner_marker((cluster, number): (ClusterId, u64)) -> String {
    format!("cluster-{cluster}-{number:x}")
}

/// Ends the operations within the last write of several sectors.
fn tear(ops: &mut Vec<FileOp>) {
    while let Some(op) = ops.pop() {
        if let FileOp::Write { name, offset, bytes } = op
            && bytes.len() > 2 * wal::SECTOR
        {
            return ops.push(FileOp::Write { name, offset, bytes: bytes.slice(..wal::SECTOR) });
        }
    }
}

fn receive(disk: &mut Disk, snapshot: LogId, is_complete: bool) {
    let chunk = Chunk { snapshot, offset: 0, bytes: "rows".into(), last: is_complete, total: 0 };
    let mut ops = Vec::new();
    SnapshotFiles::default().keep(&chunk, &mut ops);
    disk.run_all(&ops);
}

fn between(random: &mut Random, min: usize, max: usize) -> usize {
    min + random.below((max - min + 1) as u64) as usize
}
