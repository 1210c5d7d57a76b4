//! A member would keep all its promises if its machine lost power after any disk operation.
//!
//! A copy of the disk loses power and is read as a restart would read it. The rare operations, such
//! as those of a repair, are the dangerous ones. So each kind is checked the first few times, along
//! with the operations after it, and then less and less often.

use std::collections::BTreeMap;

use quorate_core::startup::Keyspace;
use quorate_core::store::Store;
use quorate_core::types::LogId;
use quorate_core::wal::{self, FileOp, Found, Recovered};

use crate::base::counters::Counter;
use crate::base::fate::{Fate, fold};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::host::{Process, Stage};
use crate::cluster::log_model::LogModel;
use crate::cluster::raft_model::State;
use crate::cluster::{Cluster, Name};
use crate::env::backend::DurableStore;
use crate::env::data_directory::{DataDirectory, Reading};
use crate::env::disk::Disk;

/// The first times that a step comes, the steps behind it are looked at, too,
const NEW: u64 = 2;
/// namely so many.
const BEHIND: u32 = 3;
/// How often power goes in each copy.
const OUTAGES: u64 = 2;

/// Which steps a run has seen.
#[derive(Debug, Default)]
pub struct PowerLoss {
    /// How often each kind has come, by what is done to which kind of file, and how far start-up is.
    seen: BTreeMap<(u64, u8), u64>,
    /// How many further steps of a member are looked at.
    behind: BTreeMap<usize, u32>,
    /// What was last read of each member's store. Most steps are of the log, and leave the same.
    stores: BTreeMap<usize, ReadStore>,
}

/// A store that has held, and what it was read from.
#[derive(Debug)]
struct ReadStore {
    rows: DurableStore,
    snapshots: Disk,
    base: LogId,
    store: Store,
}

impl ReadStore {
    fn is_in(&self, data: &DataDirectory, base: LogId) -> bool {
        self.base == base && self.rows == data.store && self.snapshots.reads_like(&data.snapshots)
    }
}

impl PowerLoss {
    /// A step is done. Returns whether to look at what it leaves.
    fn note(&mut self, member: usize, step: (u64, u8)) -> bool {
        let times = self.seen.entry(step).or_default();
        *times += 1;
        let behind = self.behind.entry(member).or_default();
        if *times <= NEW {
            *behind = BEHIND;
            return true;
        }
        let is_behind = *behind > 0;
        *behind = behind.saturating_sub(1);
        is_behind || times.is_power_of_two()
    }

    fn check_power_loss(&mut self, cluster: &Cluster, member: usize, kind: u64) -> Check {
        let host = &cluster.hosts[member];
        let Some(process) = host.process.as_ref().filter(|_| host.founded) else { return Ok(()) };
        let stage = match process.stage {
            Stage::Starting(_) => u8::from(!host.mended),
            Stage::Waiting(_) => 2,
            Stage::Running(_) => 3,
        };
        // Until it is read, the Raft checker does not know what is in another directory.
        if (host.data_lost && stage < 3) || !self.note(member, (kind, stage)) {
            return Ok(());
        }
        cluster.out.tally(Counter::ImaginedOutages, 1);
        let fate = cluster.fate("imagined").of(member as u64).of(cluster.now);
        let mut before: Option<(Disk, Recovered)> = None;
        for nth in 0..OUTAGES {
            let host = &cluster.hosts[member];
            let mut data = host.data.clone();
            data.lose_power(host.process.as_ref(), fate.of(nth));
            let checked = self.check_remains(cluster, member, data, before.take());
            before = checked.map_err(|Violation { invariant, what, .. }| {
                let what = format!("if {} lost power now: {what}", Name(member));
                Violation::new(invariant, what)
            })?;
        }
        Ok(())
    }

    /// Reads what is left of a member as its next start would. Returns the log, if it can be read. A log that is
    /// the same as `before`, after another outage at this moment, holds as it did, and is not read again.
    fn check_remains(
        &mut self,
        cluster: &Cluster,
        member: usize,
        data: DataDirectory,
        before: Option<(Disk, Recovered)>,
    ) -> Result<Option<(Disk, Recovered)>, Violation> {
        let recovered = match before.filter(|(before, _)| before.reads_like(&data.log)) {
            Some((_, recovered)) => Some(recovered),
            None => check_remaining_log(cluster, member, &data)?,
        };
        let Some(recovered) = recovered else { return Ok(None) };
        self.check_remaining_store(cluster, member, &data, &recovered)?;
        Ok(Some((data.log, recovered)))
    }

    /// Reads the store, which must fit the log, and be equal to those of other members.
    fn check_remaining_store(
        &mut self,
        cluster: &Cluster,
        member: usize,
        data: &DataDirectory,
        recovered: &Recovered,
    ) -> Check {
        let host = &cluster.hosts[member];
        if host.store_lost || host.mended {
            return Ok(());
        }
        let known = self.stores.remove(&member);
        let read = match known.filter(|known| known.is_in(data, recovered.base)) {
            Some(known) => known,
            None => read_store(cluster, member, data, recovered)?,
        };
        let fits = quorate_core::startup::fit(recovered, &read.store);
        self.stores.insert(member, read);
        fits.or_else(|why| Violation::of(Invariant::MemberMustStart, why))
    }
}

impl DataDirectory {
    /// The machine loses power, perhaps in the middle of a step.
    fn lose_power(&mut self, process: Option<&Process>, fate: Fate) {
        if let Some(op) = process.and_then(|process| process.ops.front())
            && fate.named("in a step").below(2) == 0
        {
            self.log.interrupt(op, fate.named("interrupt"));
        }
        self.log.lose_power(fate.named("log"));
        self.snapshots.lose_power(fate.named("snapshots"));
        self.store.crash(fate.named("store"), true);
    }
}

impl Checker for PowerLoss {
    fn on_file_op(&mut self, cluster: &Cluster, member: usize, op: &FileOp) -> Check {
        self.check_power_loss(cluster, member, kind_of(op))
    }

    fn on_backend_step(&mut self, cluster: &Cluster, member: usize, step: &str) -> Check {
        self.check_power_loss(cluster, member, fold(step.as_bytes()))
    }
}

/// Reads the log, which must hold all that was promised. None if it is damaged: then there is no more to
/// check.
fn check_remaining_log(
    cluster: &Cluster,
    member: usize,
    data: &DataDirectory,
) -> Result<Option<Recovered>, Violation> {
    let host = &cluster.hosts[member];
    let cannot_start = |why: String| Violation::of(Invariant::MemberMustStart, why);
    let recovered = match wal::recover(&data.log, cluster.layout()) {
        Ok(Found::Log(recovered)) => recovered,
        Ok(Found::Nothing) => return cannot_start("its WAL would be missing".to_owned()),
        Err(_) if host.rot_unread && !host.mended => return Ok(None), // Nobody has looked at it yet.
        Err(damage) if host.rot_unread => {
            let mending = wal::mend(&data.log, cluster.layout(), data.stored(), &damage);
            let mending = match mending {
                Ok(mending) => mending,
                // What it has promised was only in what its killed process had not synced.
                Err(_) if host.data.log.has_unsynced(".wal") => return Ok(None),
                Err(why) => return cannot_start(format!("its WAL is partially repaired: {why}")),
            };
            let (write, base) = (&mending.write, mending.write.discard.unwrap_or_default());
            let back = LogModel::new(write.hard, base, &write.entries);
            return cluster.raft_model.check_disk(member, &back, mending.lost, true).map(|()| None);
        }
        Err(damage) => return cannot_start(damage.to_string()),
    };
    let back = LogModel::new(recovered.hard, recovered.base, &recovered.entries);
    cluster.raft_model.check_disk(member, &back, recovered.promised, host.mended)?;
    Ok(Some(recovered))
}

fn read_store(
    cluster: &Cluster,
    member: usize,
    data: &DataDirectory,
    wal: &Recovered,
) -> Result<ReadStore, Violation> {
    let (rows, snapshots) = (data.store.clone(), data.snapshots.clone());
    let mut dir = Reading { data, recent: None, cache: None };
    let Keyspace { store, .. } = Keyspace::read(&mut dir, wal)
        .or_else(|error| Violation::of(Invariant::MemberMustStart, error.cause))?;
    cluster.raft_model.check_load(member, store.applied().index, State::from(&store))?;
    Ok(ReadStore { rows, snapshots, base: wal.base, store })
}

/// What is done to which kind of file: segments differ in their numbers only.
fn kind_of(op: &FileOp) -> u64 {
    let (what, name) = match op {
        FileOp::Create { name, .. } => ("create", name.as_str()),
        FileOp::Write { name, .. } => ("write", name.as_str()),
        FileOp::Sync { name } => ("sync", name.as_str()),
        FileOp::Rename { to, .. } => ("rename", to.as_str()),
        FileOp::Remove { name } => ("remove", name.as_str()),
        FileOp::SyncDir => ("sync-dir", ""),
    };
    let letters = name.bytes().filter(|byte| !byte.is_ascii_hexdigit());
    letters.fold(fold(what.as_bytes()), |kind, letter| kind.rotate_left(7) ^ u64::from(letter))
}
