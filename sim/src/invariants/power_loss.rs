//! A member would keep everything that it has acknowledged if it lost power after any disk
//! operation.
//!
//! A copy of the disk loses power and is read as a restart would read it. The rare operations, such
//! as those of a repair, are the dangerous ones. So each kind is checked the first few times, along
//! with the operations after it, and then less and less often.

use std::collections::BTreeMap;

use quorate_core::startup::Keyspace;
use quorate_core::store::Store;
use quorate_core::types::LogId;
use quorate_core::wal::{self, FileOp, Found, Recovered};
use quorate_timeline::Subject;

use crate::base::counters::Counter;
use crate::base::keyed_rng::{KeyedRng, fold};
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::host::{Process, Stage};
use crate::cluster::log_model::LogModel;
use crate::cluster::raft_model::State;
use crate::cluster::{Cluster, Name};
use crate::env::backend::DurableStore;
use crate::env::data_directory::{DataDirectory, DirectoryReader};
use crate::env::disk::Disk;

/// The number of first occurrences of each kind of operation that are always checked.
const FIRST_OCCURRENCES: u64 = 2;
/// The number of subsequent operations that are checked after each of those.
const FOLLOW_UPS: u32 = 3;
/// The number of random power losses per check.
const OUTAGES: u64 = 2;

/// Selects the disk operations to check.
#[derive(Debug, Default)]
pub(crate) struct PowerLoss {
    /// The number of occurrences, by kind of operation and stage of startup.
    seen: BTreeMap<(u64, u8), u64>,
    /// The number of each member's next operations that will be checked.
    follow_ups: BTreeMap<usize, u32>,
    /// The store last loaded for each member. Most operations affect only the WAL, so it can be
    /// reused.
    stores: BTreeMap<usize, CheckedStore>,
}

/// A store that passed the checks, and the data that it was loaded from.
#[derive(Debug)]
struct CheckedStore {
    rows: DurableStore,
    snapshots: Disk,
    base: LogId,
    store: Store,
}

impl CheckedStore {
    fn is_in(&self, data: &DataDirectory, base: LogId) -> bool {
        self.base == base && self.rows == data.store && self.snapshots.reads_like(&data.snapshots)
    }
}

impl PowerLoss {
    /// Records an operation. Returns whether to check a power loss after it.
    fn should_check(&mut self, member: usize, step: (u64, u8)) -> bool {
        let times = self.seen.entry(step).or_default();
        *times += 1;
        let follow_ups = self.follow_ups.entry(member).or_default();
        if *times <= FIRST_OCCURRENCES {
            *follow_ups = FOLLOW_UPS;
            return true;
        }
        let is_follow_up = *follow_ups > 0;
        *follow_ups = follow_ups.saturating_sub(1);
        is_follow_up || times.is_power_of_two()
    }

    fn check_power_loss(&mut self, cluster: &Cluster, member: usize, kind: u64) -> Check {
        let host = &cluster.hosts[member];
        let Some(process) = host.process.as_ref().filter(|_| host.wal_initialized) else {
            return Ok(());
        };
        let stage = match process.stage {
            Stage::Starting(_) => u8::from(!host.repaired),
            Stage::Waiting(_) => 2,
            Stage::Running(_) => 3,
        };
        // The Raft checker does not know the contents of a replaced directory until the member has
        // read it.
        if (host.data_lost && stage < 3) || !self.should_check(member, (kind, stage)) {
            return Ok(());
        }
        cluster.out.tally(Counter::PowerLossChecks, 1);
        let rng = cluster.keyed_rng("power loss check").of(member as u64).of(cluster.now);
        let mut before: Option<(Disk, Recovered)> = None;
        for nth in 0..OUTAGES {
            let host = &cluster.hosts[member];
            let mut data = host.data.clone();
            data.lose_power(host.process.as_ref(), rng.of(nth));
            let checked = self.check_recovery(cluster, member, data, before.take());
            before = checked.map_err(|Violation { invariant, what, subjects, .. }| {
                let what = format!("if {} lost power now: {what}", Name(member));
                Violation::new(invariant, what).about(subjects).about([Subject::Member(member)])
            })?;
        }
        Ok(())
    }

    /// Recovers the surviving data as the next startup would. Returns the WAL, if it is readable. A
    /// WAL identical to `before`, from the previous trial, is not checked again.
    fn check_recovery(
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

    /// Loads the store, which must be consistent with the WAL and equal to those of other members.
    fn check_remaining_store(
        &mut self,
        cluster: &Cluster,
        member: usize,
        data: &DataDirectory,
        recovered: &Recovered,
    ) -> Check {
        let host = &cluster.hosts[member];
        if host.backend_lost || host.repaired {
            return Ok(());
        }
        let known = self.stores.remove(&member);
        let read = match known.filter(|known| known.is_in(data, recovered.base)) {
            Some(known) => known,
            None => read_store(cluster, member, data, recovered)?,
        };
        let fits = quorate_core::startup::check_consistency(recovered, &read.store);
        self.stores.insert(member, read);
        fits.or_else(|error| Violation::of(Invariant::MemberMustStart, error))
    }
}

impl DataDirectory {
    /// Simulates a power loss, possibly in the middle of a WAL operation.
    fn lose_power(&mut self, process: Option<&Process>, rng: KeyedRng) {
        if let Some(op) = process.and_then(|process| process.ops.front())
            && rng.named("in a step").below(2) == 0
        {
            self.log.interrupt(op, rng.named("interrupt"));
        }
        self.log.lose_power(rng.named("log"));
        self.snapshots.lose_power(rng.named("snapshots"));
        self.store.crash(rng.named("store"), true);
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

/// Recovers the WAL, which must contain everything that was acknowledged. Returns `None` if it has
/// injected corruption, in which case there is nothing more to check.
fn check_remaining_log(
    cluster: &Cluster,
    member: usize,
    data: &DataDirectory,
) -> Result<Option<Recovered>, Violation> {
    let host = &cluster.hosts[member];
    let cannot_start = |error: String| Violation::of(Invariant::MemberMustStart, error);
    let recovered = match wal::recover(&data.log, cluster.layout()) {
        Ok(Found::Log(recovered)) => recovered,
        Ok(Found::Nothing) => return cannot_start("its WAL would be missing".to_owned()),
        // The repair has not begun yet.
        Err(_) if host.needs_repair && !host.repaired => return Ok(None),
        Err(corruption) if host.needs_repair => {
            let repair = wal::plan_repair(&data.log, data.stored(), &corruption);
            let repair = match repair {
                Ok(repair) => repair,
                // The record of what it acknowledged was only in writes that a killed process left
                // unsynced.
                Err(_) if host.data.log.has_unsynced(".wal") => return Ok(None),
                Err(error) => {
                    return cannot_start(format!("its WAL is partially repaired: {error}"));
                }
            };
            let (write, base) = (&repair.write, repair.write.compact_through.unwrap_or_default());
            let log = LogModel::new(write.hard_state, base, &write.entries);
            return cluster.raft_model.check_disk(member, &log, repair.lost, true).map(|()| None);
        }
        Err(corruption) => return cannot_start(corruption.to_string()),
    };
    let log = LogModel::new(recovered.hard, recovered.base, &recovered.entries);
    cluster.raft_model.check_disk(member, &log, recovered.lost_through, host.repaired)?;
    Ok(Some(recovered))
}

fn read_store(
    cluster: &Cluster,
    member: usize,
    data: &DataDirectory,
    wal: &Recovered,
) -> Result<CheckedStore, Violation> {
    let (rows, snapshots) = (data.store.clone(), data.snapshots.clone());
    let mut dir = DirectoryReader { data, cache: None };
    let Keyspace { store, .. } = Keyspace::read(&mut dir, wal)
        .or_else(|error| Violation::of(Invariant::MemberMustStart, error.cause))?;
    cluster.raft_model.check_load(member, store.applied().index, State::from(&store))?;
    Ok(CheckedStore { rows, snapshots, base: wal.base, store })
}

/// Hashes the type of operation and the file name without its digits, so that all segments are
/// alike.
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
