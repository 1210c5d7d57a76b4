//! The reference model of the WAL, and a generator of random writes.

use std::sync::OnceLock;

use bytes::Bytes;
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::types::{ClusterId, HardState, Index, LogId, NodeId, Term};
use quorate_core::wal::{
    Damage, FileOp, Found, Identity, Layout, Receipt, Recovered, Wal, Write, recover,
};

use crate::narration::with_reader;
use crate::wal::disk::Disk;

pub const IDENTITY: Identity = Identity { cluster: ClusterId(0xc1), member: NodeId(0xa11ce) };

/// More writes than a process makes in a small world.
const WRITES: u64 = 2000;

/// The logical contents of a WAL.
#[derive(Clone, PartialEq, Debug)]
pub struct Model {
    pub hard: HardState,
    pub base: LogId,
    pub entries: Vec<Entry>,
}

/// The sizes of generated entries.
#[derive(Clone, Copy)]
pub struct EntrySizes {
    /// The maximum command size of an ordinary entry.
    pub command: u64,
    /// The size of the occasional all-zero entry.
    pub zeros: usize,
}

pub fn layout(segment_size: u64) -> Layout {
    Layout { segment_size }
}

pub fn id(index: u64, term: u64) -> LogId {
    LogId { index: Index(index), term: Term(term) }
}

pub fn entry(index: u64, term: u64, command: &[u8]) -> Entry {
    Entry { index: Index(index), term: Term(term), command: Bytes::copy_from_slice(command) }
}

pub fn bootstrap_entry() -> Entry {
    entry(1, 1, b"the founding members")
}

pub fn hard(term: u64, vote: Option<u64>) -> HardState {
    HardState { term: Term(term), vote: vote.map(NodeId) }
}

pub fn write(number: u64, hard: HardState, entries: Vec<Entry>) -> Write {
    Write { number, hard_state: hard, entries, compact_through: None }
}

pub fn creation() -> Vec<FileOp> {
    let mut ops = Vec::new();
    Wal::create(IDENTITY, bootstrap_entry(), &mut ops);
    ops
}

/// Creates and opens a WAL that holds the bootstrap entry.
pub fn bootstrapped(layout: Layout) -> (Disk, Wal) {
    let mut disk = Disk::default();
    disk.run_all(&creation());
    let wal = reopen(&mut disk, layout).wal;
    (disk, wal)
}

/// Returns the receipt for write `number`. Only a WAL can create receipts, and those with the same
/// number are equal, so these come from a scratch WAL.
pub fn receipt(number: u64) -> Receipt {
    static RECEIPTS: OnceLock<Vec<Receipt>> = OnceLock::new();
    let receipts = RECEIPTS.get_or_init(|| {
        let mut wal = with_reader(|_| {}, || bootstrapped(layout(1 << 16))).1;
        let write = |number| write(number, Model::bootstrapped().hard, Vec::new());
        (1..=WRITES).map(|number| wal.plan(&[write(number)], &mut Vec::new()).synced()).collect()
    });
    receipts[number as usize - 1]
}

/// Recovers the WAL and runs its repairs.
pub fn reopen(disk: &mut Disk, layout: Layout) -> Recovered {
    narrate!("recover from {:?}", disk.names());
    let log = found(recover(disk, layout)).expect("a log was made here");
    disk.run_all(&log.repairs);
    log
}

pub fn found(found: Result<Found, Damage>) -> Option<Recovered> {
    match found.unwrap_or_else(|error| panic!("{error}")) {
        Found::Nothing => None,
        Found::Log(log) => Some(log),
    }
}

/// Plans and executes the writes, and checks the receipt.
pub fn run(disk: &mut Disk, wal: &mut Wal, writes: &[Write]) -> Vec<FileOp> {
    let mut ops = Vec::new();
    for write in writes {
        narrate!("plan {write}");
    }
    let unsynced = wal.plan(writes, &mut ops);
    disk.run_all(&ops);
    expect_eq!(
        unsynced.synced().number(),
        writes[writes.len() - 1].number,
        "the number of the last synced write"
    );
    ops
}

/// Builds a WAL from fewer than the given number of random writes.
pub fn grown(layout: Layout, seed: u64, max_writes: u64, sizes: EntrySizes) -> Disk {
    let mut random = Random::new(seed);
    let (mut disk, mut wal) = bootstrapped(layout);
    let mut model = Model::bootstrapped();
    for number in 1..=random.below(max_writes) {
        let next = model.random_write(number, sizes, &mut random);
        run(&mut disk, &mut wal, std::slice::from_ref(&next));
        model.apply(&next);
    }
    disk
}

impl Model {
    pub fn bootstrapped() -> Self {
        Self { hard: hard(1, None), base: LogId::default(), entries: vec![bootstrap_entry()] }
    }

    pub fn of(log: &Recovered) -> Self {
        Self { hard: log.hard, base: log.base, entries: log.entries.clone() }
    }

    pub fn last(&self) -> LogId {
        self.entries.last().map_or(self.base, Entry::id)
    }

    /// Returns the ID of the entry at `index`, which may be the base.
    pub fn at(&self, index: Index) -> Option<LogId> {
        match index.0.checked_sub(self.base.index.0)? {
            0 => Some(self.base),
            offset => self.entries.get(offset as usize - 1).map(Entry::id),
        }
    }

    /// Returns whether the log contains the entry, or has discarded its index.
    pub fn covers(&self, id: LogId) -> bool {
        id.index < self.base.index || self.at(id.index) == Some(id)
    }

    pub fn apply(&mut self, write: &Write) {
        self.hard = write.hard_state;
        if let Some(mark) = write.compact_through.filter(|mark| mark.index > self.base.index) {
            let held = self.entries.iter().any(|entry| entry.id() == mark);
            self.entries.retain(|entry| held && entry.index > mark.index);
            self.base = mark;
        }
        if let Some(first) = write.entries.first() {
            self.entries.retain(|entry| entry.index < first.index);
        }
        self.entries.extend(write.entries.iter().cloned());
    }

    /// Generates a valid next write.
    pub fn random_write(&self, number: u64, sizes: EntrySizes, random: &mut Random) -> Write {
        let hard = self.random_hard_state(random);
        let discard = self.random_discard(hard, random);
        let mut after = self.clone();
        after.apply(&Write {
            number,
            hard_state: hard,
            entries: Vec::new(),
            compact_through: discard,
        });
        let entries = after.random_entries(sizes, random);
        Write { number, hard_state: hard, entries, compact_through: discard }
    }

    fn random_hard_state(&self, random: &mut Random) -> HardState {
        let HardState { term, vote } = self.hard;
        match random.below(8) {
            0 => hard(term.0 + 1, None),
            1 => hard(term.0 + 1 + random.below(3), Some(1 + random.below(3))),
            2 if vote.is_none() => hard(term.0, Some(1 + random.below(3))),
            _ => self.hard,
        }
    }

    fn random_discard(&self, hard: HardState, random: &mut Random) -> Option<LogId> {
        let kept = self.entries.len() as u64;
        match random.below(50) {
            // An existing entry, or the current base.
            0 | 1 if kept > 0 => {
                Some(self.entries[usize::try_from(random.below(kept)).unwrap()].id())
            }
            2 => Some(self.last()).filter(|last| last.index.0 > 0),
            3 => Some(self.base).filter(|base| base.index.0 > 0),
            // A snapshot beyond the log, or one that conflicts with it.
            4 => Some(id(self.last().index.0 + 1 + random.below(9), hard.term.0)),
            5 if kept > 0 => Some(id(self.base.index.0 + 1 + random.below(kept), hard.term.0)),
            _ => None,
        }
    }

    fn random_entries(&self, sizes: EntrySizes, random: &mut Random) -> Vec<Entry> {
        let kept = self.entries.len() as u64;
        let mut first = self.last().index.0 + 1;
        if kept > 0 && random.below(6) == 0 {
            first -= random.below(kept.min(12)) + 1;
        }
        let before = self.entries.iter().rfind(|entry| entry.index.0 < first);
        let floor = before.map_or(self.base, Entry::id).term.0.max(1);
        let term = floor + random.below(self.hard.term.0 - floor + 1);
        let count = if random.below(4) == 0 { 0 } else { random.below(5) };
        (first..first + count).map(|index| random_entry(index, term, sizes, random)).collect()
    }
}

fn random_entry(index: u64, term: u64, sizes: EntrySizes, random: &mut Random) -> Entry {
    let command = match random.below(20) {
        0 => vec![0; sizes.zeros],
        1 => Vec::new(),
        _ => {
            let fill = u8::try_from(random.below(256)).unwrap();
            vec![fill; usize::try_from(random.below(sizes.command + 1)).unwrap()]
        }
    };
    entry(index, term, &command)
}
