//! Reads the state of a member from its data directory, or founds a cluster there (BO).
//!
//! ```text
//!   no log         --> found: write the same first entry as all founding members, then read it
//!                      or join a running cluster with an empty log (existing.rs)
//!   the log        --> ids, hard state, entries; the flags about founding are ignored
//!   the key space  --> up to which entry it was durable: the log is replayed from there
//!   a snapshot     --> if a crash cut its installation short, it is installed again
//! ```
//! If these do not fit together, the start ends with a sentence that says what is wrong, and no
//! file is changed. Only a snapshot that was never received whole is removed in any case, and what a merge
//! has left if the key space cannot be read otherwise.
//!
//! Not here: what makes a log valid (core's `wal/recover.rs`) or a key space (core's `Loader`).

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_core::api::etcdserverpb::Member;
use quorate_core::raft::Entry;
use quorate_core::request;
use quorate_core::snap::{Clearing, SnapshotFiles};
use quorate_core::startup::{self, Incarnation, LogLost, Roster};
use quorate_core::store::Store;
use quorate_core::types::{Index, LogId, NodeId, Term};
use quorate_core::wal::{self, Damage, FileOp, Found, Layout, Recovered, Wal};

use crate::serve::config::Config;
use crate::serve::disk::Disk;
use crate::serve::start::alone;
use crate::serve::start::datadir::DataDir;
use crate::serve::start::directory_identity::{DirectoryIdentity, replacement};
use crate::serve::start::existing::{Joining, others};
use crate::serve::start::key_space::{Contents, Unusable, open_storage, remove_drafts, unwritten};
use crate::serve::start::member_list::{
    changes_members, check_member, founders, lists, members, name_ignored_flags, replayed,
};
use crate::serve::start::mend::read_or_mend;
use crate::serve::start::others::Others;
use crate::serve::start::repair::repair;
use crate::serve::start::{owner, quota};
use crate::serve::storage::Storage;
use crate::serve::threads::fresh;
use crate::serve::version;

/// The size of a log file, which is created full of zeros: room for some ten thousand small puts,
/// and not too much for a member that holds next to nothing.
const SEGMENT_BYTES: u64 = 8 << 20;
pub const LAYOUT: Layout = Layout { segment_size: SEGMENT_BYTES, planted: None };

const JOINS: &str = "it looks for the cluster that it is to join";

/// What the data directory holds of a member.
pub struct DurableState {
    /// The log.
    pub recovered: Recovered,
    /// The key space, up to the entry at which it was durable.
    pub store: Store,
    /// The database with the durable copy of the key space.
    pub storage: Storage,
    /// All members of the cluster.
    pub members: Vec<Member>,
    /// The directory of the log.
    pub disk: Disk,
    /// The directory of received snapshots.
    pub snap: Disk,
    /// Which snapshots are there.
    pub snapshot_files: SnapshotFiles,
    /// Which data directory it is.
    pub directory: Arc<DirectoryIdentity>,
    /// Who counts, if this member was added and has not heard of anything yet.
    pub voters: Option<BTreeSet<NodeId>>,
    /// Whether the key space is lost, and another member is to give its own.
    pub lacks_store: bool,
    /// Bytes that it may store; none: any number.
    pub quota: Option<u64>,
}

/// Reads the data directory. If there is no member in it, founds a cluster first, or joins one. A start
/// that is refused leaves no new directory behind.
pub fn load_or_found(
    config: &Config,
    data: &DataDir,
    cluster: &dyn Others,
) -> Result<DurableState, String> {
    load(config, data, cluster).inspect_err(|_| data.founding().undo())
}

/// Refuses a cluster whose version is later than that of this member.
pub fn check_release(store: &Store) -> Result<(), String> {
    store.version().admit(version::RELEASE).map_err(|why| why.to_string())
}

fn load(config: &Config, data: &DataDir, cluster: &dyn Others) -> Result<DurableState, String> {
    remove_drafts(data)?;
    let mut disk = Disk::new(&data.wal());
    let log = read_or_mend(config, data, &mut disk)?;
    let roster = read_roster(data, log.as_ref()).map_err(|why| or_replace(config, &disk, why))?;
    // A member that was added begins with an empty log, and knows nobody until it has heard of them.
    let joins = log.as_ref().map_or(!config.may_found, is_empty);
    if log.is_none() {
        refuse_orphaned_store(data).map_err(|why| or_replace(config, &disk, why))?;
    }
    let mut joining = joins.then(|| cluster.find(None, JOINS)).transpose()?;
    let recovered = match (log, &joining) {
        (Some(recovered), _) => recovered,
        (None, Some(Joining { identity, .. })) => {
            tracing::info!(member = %identity.member, "joining a running cluster");
            create_log(data, &mut disk, |plan| Wal::create_empty(*identity, LAYOUT, plan))?
        }
        (None, None) => {
            let discovered = cluster.discover()?;
            found(discovered.as_ref().unwrap_or(config), data, &mut disk)?
        }
    };
    // With the founding entry, which the log may still have, another member's data is refused
    // before the key space is read. After changes, a founder's address may be this member's.
    let own = recovered.identity.member;
    if let Some(members) = founders(&recovered).filter(|members| lists(members, own))
        && let Err(why) = check_member(config, data.root(), recovered.identity, &members)
        && !changes_members(&recovered)
    {
        return Err(why);
    }
    let (contents, known) = match Contents::read(data, &recovered) {
        Err(Unusable::Damaged(damage)) => {
            match repair(config, data, &recovered, &damage, cluster)? {
                Some(known) => (Contents::none(data)?, Some(known)),
                None => (Contents::read(data, &recovered)?, None),
            }
        }
        contents => (contents?, None),
    };
    let Contents { found, mut store, resumed, mut snap, mut snapshot_files } = contents;
    let mut members = match joining.as_ref().or(known.as_ref()) {
        Some(cluster) => cluster.members.clone(),
        None => members(data, &store, &recovered)?,
    };
    if !lists(&members, own) && !config.force_new_cluster {
        tracing::info!("this member has not got the entry that adds it yet, and asks the others");
        members.clone_from(&joining.insert(cluster.find(Some(recovered.identity), JOINS)?).members);
    }
    check_member(config, data.root(), recovered.identity, &members)?;
    check_release(&store)?;
    // From here on nothing refuses the start, so files may be changed.
    owner::note(data, recovered.identity.cluster)?;
    repair_log(&mut disk, &recovered)?;
    let (recovered, is_cut_off) = match config.force_new_cluster {
        true => force_new_cluster(data, &mut disk, recovered, (&store, &members))?,
        false => (recovered, false),
    };
    data.remove_spare()?;
    if recovered.torn > 0 {
        tracing::info!(bytes = recovered.torn, "cut off a batch that was never written whole");
    }
    let storage = open_storage(data, found, recovered.identity, resumed)?;
    for step in snapshot_files.clear() {
        match step {
            Clearing::SyncStore => storage.renew().map_err(|error| unwritten(data, &error))?,
            Clearing::Execute(op) => snap.execute(&op).map_err(|failed| failed.to_string())?,
        }
    }
    if is_cut_off {
        alone::apply(&storage, &mut store, &recovered)?;
        members = store.members().to_vec();
    }
    if joining.is_none() {
        name_ignored_flags(config, data.root(), recovered.identity.member, &members);
    }
    let quota = quota::decide(data.member(), config.space.quota, &store)?;
    let files = Disk::new(data.member());
    let replace = replacement(config, Some(recovered.identity.member));
    let directory = DirectoryIdentity::new(recovered.identity, data, (roster, files), replace)?;
    let directory = Arc::new(directory);
    let voters = joining.map(|joining| joining.voters);
    let lacks_store = known.is_some();
    Ok(DurableState {
        recovered,
        store,
        storage,
        members,
        disk,
        snap,
        snapshot_files,
        directory,
        voters,
        lacks_store,
        quota,
    })
}

/// Returns the log as it is afterwards, and whether other members were cut off.
fn force_new_cluster(
    data: &DataDir,
    disk: &mut Disk,
    log: Recovered,
    (store, members): (&Store, &[Member]),
) -> Result<(Recovered, bool), String> {
    let Some(members) = alone::due(data, members, store, &log)? else { return Ok((log, false)) };
    alone::cut_off(data, disk, log, &members)?;
    let log = read_log(disk)?.ok_or_else(|| vanished(data))?;
    repair_log(disk, &log)?;
    Ok((log, true))
}

fn repair_log(disk: &mut Disk, log: &Recovered) -> Result<(), String> {
    log.repairs.iter().try_for_each(|op| disk.execute(op)).map_err(|failed| failed.to_string())
}

/// Whether a log has never had an entry.
fn is_empty(log: &Recovered) -> bool {
    log.entries.is_empty() && log.base.index == Index(0)
}

/// Reads what a stopped member has: its key space, with the effects of all entries in its log. Some of
/// them may not be committed. None that is acknowledged is left out, unless the log was damaged: then the last one is
/// returned, too.
pub fn read_stopped(data: &DataDir) -> Result<(Store, Option<LogId>), String> {
    let log = read_log(&Disk::new(&data.wal()))?;
    let log = log.ok_or_else(|| format!("there is no log in {}", data.wal().display()))?;
    owner::check(data, log.identity.cluster)?;
    Ok((replayed(Contents::read_whole(data, &log)?.store, &log), log.promised))
}

/// Which data directory this is, and which ones the other members have. A new one gets its random
/// number here; it is written to the disk only when nothing can refuse the start any more.
fn read_roster(data: &DataDir, log: Option<&Recovered>) -> Result<Roster, String> {
    let root = data.root().display();
    let remembered = startup::read(&Disk::new(data.member())).map_err(|damage| {
        let file = data.member().join(startup::FILE);
        format!("{}: {damage}; nothing was changed", file.display())
    })?;
    let promised = log.map(|log| {
        let last = log.entries.last().map_or(log.base, Entry::id);
        startup::has_promised(log.hard, last)
    });
    Roster::start(remembered, promised, Incarnation(fresh()), fresh()).map_err(|LogLost| {
        format!(
            "{root} is of a member that took part in its cluster, but {} holds no log: what it \
             promised is lost, so it must not start; give the --wal-dir that it had, or put the log back",
            data.wal().display()
        )
    })
}

fn read_log(disk: &Disk) -> Result<Option<Recovered>, String> {
    match wal::recover(disk, LAYOUT).map_err(|damage| damaged(disk, damage))? {
        Found::Nothing => Ok(None),
        Found::Log(recovered) => Ok(Some(recovered)),
    }
}

/// Adds to a refusal how this member is replaced, if it has others.
pub(super) fn or_replace(config: &Config, disk: &Disk, why: String) -> String {
    if others(config).is_empty() && config.discovery.is_none() {
        return why;
    }
    let own = wal::owner(disk).map(|identity| identity.member);
    format!("{why}; if that cannot be put right, replace the member: {}", replacement(config, own))
}

pub(super) fn damaged(disk: &Disk, damage: Damage) -> String {
    if let Damage::Unreadable { error, .. } = damage {
        // The error names the path. And a file that cannot be read need not be damaged.
        return format!("{error}; nothing was changed");
    }
    let damage = damage.within(&disk.directory().display().to_string());
    format!("the log is damaged: {damage}; nothing was changed")
}

fn found(config: &Config, data: &DataDir, disk: &mut Disk) -> Result<Recovered, String> {
    let founders = config.founders();
    founders.check()?;
    let members = founders.members();
    let identity = founders.identity(&members);
    tracing::info!("founding a cluster");
    let command = request::found(members);
    let founding = Entry { index: Index(1), term: Term(1), command };
    create_log(data, disk, |plan| Wal::create(identity, LAYOUT, founding, plan))
}

fn create_log(
    data: &DataDir,
    disk: &mut Disk,
    create: impl FnOnce(&mut Vec<FileOp>),
) -> Result<Recovered, String> {
    let mut plan = Vec::new();
    create(&mut plan);
    for op in &plan {
        disk.execute(op).map_err(|failed| failed.to_string())?;
    }
    read_log(disk)?.ok_or_else(|| vanished(data))
}

fn vanished(data: &DataDir) -> String {
    format!("the new log in {} vanished", data.wal().display())
}

/// Refuses to found a cluster beside a key space: its log is missing, and with it what the member
/// has promised.
fn refuse_orphaned_store(data: &DataDir) -> Result<(), String> {
    let path = data.store();
    let has_backend = crate::serve::storage::has_backend(&path)
        .map_err(|error| format!("cannot list {}: {error}", path.display()))?;
    if !has_backend {
        return Ok(());
    }
    Err(format!(
        "{} holds a key space, but {} no log: what this member promised is lost, and founding a \
         new cluster here would overwrite the keys; put the log back, or use another --data-dir",
        path.display(),
        data.wal().display()
    ))
}
