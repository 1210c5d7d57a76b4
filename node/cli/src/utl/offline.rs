//! Commands that work on the data directory of a stopped Quorate or etcd member, without a quorum.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use aws_lc_rs::digest::{Context, SHA256};
use quorate_client::failure::{Exit, Failure};
use quorate_common::fs::make_directory;
use quorate_common::url::Url;
use quorate_common::{shell, to_stderr};
use quorate_core::api::etcdserverpb::Member;
use quorate_core::store::{BackupStep, Database, Restoration, Store, blocking};
use quorate_core::types::LogId;
use quorate_server::internal::etcd::{self, Etcd};
use quorate_server::internal::{
    DRAFT, DataDir, InitialCluster, Salvage, Target, abort, defragment_stopped, read_stopped,
    read_without_log, salvage_stopped,
};

use super::backup::BackupFile;
use super::failed;
use super::flags::DEFAULT_BUMP;
use super::migration_steps::steps;
use super::ownership::write_as_owner_of;
use crate::partial_file::PartialFile;

/// The bytes of records written per step.
const BACKUP_STEP_BYTES: usize = 2 << 20;
/// The exit code of a salvage that saved an incomplete backup. etcdctl uses the lower ones.
const INCOMPLETE: Exit = Exit::Program(7);

/// `snapshot save --data-dir`: saves a backup from the member's backend and WAL.
pub(crate) fn save(data: &Path, wal: Option<&Path>, path: &Path) -> Result<(), Failure> {
    let (last, store) = read(data, wal).map_err(failed)?;
    save_store(&store, path)?;
    print_log_end(last);
    Ok(())
}

/// Prints the last term and index, for comparing members. The revision would mislead: a partitioned
/// leader has a high one, from unacknowledged writes.
fn print_log_end(last: LogId) {
    to_stderr!("The log ends in term {}, at index {}", last.term.0, last.index.0);
}

fn read(data: &Path, wal: Option<&Path>) -> Result<(LogId, Store), String> {
    if etcd::is_data_dir(data)? {
        let Etcd { last, store, has_v2_keys, .. } = etcd::read(data, wal)?;
        if has_v2_keys {
            warn_of_v2_keys();
        }
        return Ok((last, store));
    }
    let (store, promised) = read_stopped(&open(data, wal)?).map_err(|error| {
        format!("{error}; if only the WAL is unusable, use --without-log to save the backend alone")
    })?;
    if store.applied() == LogId::default() {
        to_stderr!(
            "Warning: this member has not received any data yet, so the backup is empty; use \
             another member"
        );
    }
    if let Some(LogId { index, term }) = promised {
        to_stderr!(
            "Warning: this member has lost acknowledged entries, up to index {} in term {}; use \
             another member if possible",
            index.0,
            term.0
        );
    }
    Ok((store.applied(), store))
}

/// `snapshot save --without-log`: saves only the backend, which lacks the last few seconds of
/// writes.
pub(crate) fn save_without_log(data: &Path, path: &Path) -> Result<(), Failure> {
    if etcd::is_data_dir(data).map_err(failed)? {
        return Err(failed(
            "--without-log requires a Quorate data directory; for etcd, restore member/snap/db \
             with --skip-hash-check",
        ));
    }
    let store = open(data, None).and_then(|data| read_without_log(&data)).map_err(failed)?;
    save_store(&store, path)?;
    to_stderr!("Warning: the backup omits all writes after revision {}", store.revision());
    advise_bump(&store);
    Ok(())
}

fn advise_bump(store: &Store) {
    to_stderr!(
        "Warning: clients may have seen a revision above {}; restore with a --bump-revision that \
         exceeds the difference, such as the default of {DEFAULT_BUMP} plus all earlier bumps",
        store.revision()
    );
}

/// `snapshot save --salvage`: a backup of everything that is still readable.
pub(crate) fn salvage(
    data: &Path,
    wal: Option<&Path>,
    without_auth: bool,
    path: &Path,
) -> Result<(), Failure> {
    if etcd::is_data_dir(data).map_err(failed)? {
        return Err(failed(
            "--salvage requires a Quorate data directory; for etcd, omit the flag, or, if its WAL \
             is corrupted, restore member/snap/db with --skip-hash-check",
        ));
    }
    if let Some(wal) = wal.filter(|wal| !wal.is_dir()) {
        return Err(failed(format!(
            "--wal-dir {} is not a directory; if the WAL is lost, omit the flag",
            wal.display()
        )));
    }
    let data = open(data, wal).map_err(failed)?;
    let Salvage { store, losses, is_corrupt, is_torn, is_revision_unknown, lacks_v2_keys } =
        salvage_stopped(&data, without_auth).map_err(failed)?;
    save_store(&store, path)?;
    if lacks_v2_keys && !store.has_v2_keys() {
        warn_of_v2_keys();
    }
    if is_torn {
        to_stderr!(
            "Warning: ignored an incomplete write at the end of the WAL; unless a crash \
             interrupted it, the latest changes to keys or auth data are missing"
        );
    }
    if is_revision_unknown || is_torn {
        advise_bump(&store);
    }
    if without_auth {
        to_stderr!(
            "Warning: the backup has no users or roles, and authentication is disabled; set it \
             up again before clients can reach the restored cluster"
        );
    }
    if losses.is_empty() {
        if is_corrupt {
            to_stderr!("The data directory is corrupted, but the backup is complete");
        }
        print_log_end(store.applied());
        return Ok(());
    }
    for loss in losses {
        to_stderr!("Lost: {loss}");
    }
    to_stderr!("Warning: keys may be missing, and old values and deleted keys may reappear");
    let (keys, revision) = (store.keys(), store.revision());
    Err(Failure::new(
        INCOMPLETE,
        format!(
            "the backup is incomplete: it has {keys} keys at revision {revision}, and no history"
        ),
    ))
}

/// Saves `store` as a backup file.
pub(crate) fn save_store(store: &Store, path: &Path) -> Result<(), Failure> {
    let mut output = PartialFile::create(path)?;
    write(store, &mut output)?;
    output.finish()?;
    if store.has_v2_keys() {
        warn_of_v2_keys();
    }
    // The backup is complete, even if stdout is closed or full.
    let _ = writeln!(io::stdout(), "Snapshot saved at {}", path.display());
    Ok(())
}

/// Says that a backup is not a complete copy of a member that has v2 keys.
pub(crate) fn warn_of_v2_keys() {
    to_stderr!(
        "Warning: the backup omits the member's v2 keys; export them from a running member with \
         GET /v2/keys?recursive=true"
    );
}

/// `migrate`: converts the data directory of a single-member etcd cluster.
pub(crate) fn migrate(
    data: &Path,
    wal: Option<&Path>,
    new: PathBuf,
    token: &str,
    drop_v2_keys: bool,
) -> Result<(), Failure> {
    if !etcd::is_data_dir(data).map_err(failed)? {
        return Err(failed(format!(
            "{0} is not an etcd data directory: {0}/member/snap/db does not exist",
            data.display()
        )));
    }
    if new.starts_with(data) {
        return Err(failed("--new-data-dir must be outside --data-dir"));
    }
    let target = Target { data: new, wal: None };
    target.check().map_err(failed)?;
    let Etcd { store, members, has_v2_keys, .. } = etcd::read(data, wal).map_err(failed)?;
    if has_v2_keys && !drop_v2_keys {
        return Err(failed(
            "clients have written v2 keys, which are not migrated: to keep them, export them from \
             etcd with GET /v2/keys?recursive=true, and write them again after the migration. Add \
             --drop-v2-keys to migrate without them",
        ));
    }
    let members = members.map_err(failed)?.current;
    let mut all = members.values();
    let (Some(member), None) = (all.next(), all.next()) else {
        return Err(failed(steps(&members, data, wal, token)));
    };
    let name = &member.name;
    let urls: Result<Vec<Url>, _> = member.peer_urls.iter().map(|url| url.parse()).collect();
    let urls = urls.map_err(|error| failed(format!("peer URL of member {name}: {error}")))?;
    let all = BTreeMap::from([(name.clone(), urls.clone())]);
    let initial_members = InitialCluster { name, urls: &urls, all: &all, token };
    write_as_owner_of(if target.data.exists() { &target.data } else { data });
    let store = target.undo_on_failure(|| {
        let store = restore_as_new_cluster(&store, initial_members.members(), &target.data)?;
        target.create(&initial_members, &store).map(|_| store).map_err(failed)
    })?;
    to_stderr!(
        "migrated {} keys at revision {} as member {name}: start it with --data-dir {}",
        store.keys(),
        store.revision(),
        shell::quote(&target.data)
    );
    Ok(())
}

/// Builds the initial store of a new cluster, by restoring a temporary backup in the new data
/// directory.
fn restore_as_new_cluster(
    store: &Store,
    members: Vec<Member>,
    data: &Path,
) -> Result<Store, Failure> {
    let unfinished = data.join(DRAFT);
    let created = make_directory(&unfinished);
    created.map_err(|error| failed(format!("cannot write {}: {error}", unfinished.display())))?;
    let mut output = PartialFile::create(&unfinished.join("backup"))?;
    write(store, &mut output)?;
    let file = output.reopen()?;
    let database = Database::open(BackupFile::new(file).map_err(failed)?).map_err(failed)?;
    Store::open_backup(database, Restoration { members, bump: None }, abort).map_err(failed)
}

/// Writes a backup, and its checksum.
fn write(store: &Store, output: &mut PartialFile) -> Result<(), Failure> {
    let (mut backup, mut sum) = (store.back_up(), Context::new(&SHA256));
    loop {
        match blocking(|values| backup.step(store, BACKUP_STEP_BYTES, values)) {
            BackupStep::Counting => {}
            BackupStep::Part(bytes, _) => {
                sum.update(&bytes);
                output.write(&bytes)?;
            }
            BackupStep::Replaced => unreachable!("an offline store is never replaced"),
            BackupStep::Done => return output.write(sum.finish().as_ref()),
        }
    }
}

/// `defrag --data-dir`
pub(crate) fn defragment(data: &Path) -> Result<(), Failure> {
    write_as_owner_of(&data.join("member/store"));
    let locked = require_member(data)
        .and_then(|()| DataDir::open(data, None).map_err(|error| error.to_string()));
    let merged = locked.and_then(|data| defragment_stopped(&data));
    merged.map_err(|reason| {
        failed(format!("Failed to defragment etcd data[{}] ({reason})", data.display()))
    })
}

/// Opens the directory of a member for reading.
fn open(data: &Path, wal: Option<&Path>) -> Result<DataDir, String> {
    require_member(data)
        .and_then(|()| DataDir::open_read_only(data, wal).map_err(|error| error.to_string()))
}

fn require_member(data: &Path) -> Result<(), String> {
    let member = data.join("member");
    let exists = member.try_exists().map_err(|error| format!("{}: {error}", member.display()))?;
    if !exists {
        return Err(format!(
            "{} is not a data directory: it has no \"member\" subdirectory",
            data.display()
        ));
    }
    Ok(())
}
