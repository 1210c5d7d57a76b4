//! `snapshot restore`: creates one member's data directory for a new cluster, from a backup.
//!
//! Run it once per member, with the same file, `--initial-cluster` and `--bump-revision`, and that
//! member's name.
//!
//! Difference from etcd: the revision is bumped by default. Clients may have seen revisions after
//! the backup's. If those were reused, a resumed watch would miss writes, and an old
//! compare-and-swap could succeed.

use std::path::PathBuf;

use quorate_client::failure::{Exit, Failure};
use quorate_common::url::Url;
use quorate_common::{shell, to_stderr};
use quorate_core::store::{Database, Restoration, Store};
use quorate_server::internal::{InitialCluster, Target, abort, parse_initial_cluster};

use super::backup::BackupFile;
use super::flags::Restore;
use super::ownership::write_as_owner_of;
use super::{expect_args, failed};

/// Restores a member.
pub(crate) fn restore(flags: Restore) -> Result<(), Failure> {
    let [file] = expect_args(flags.files, "snapshot restore requires exactly one argument")?;
    if flags.mark_compacted != (flags.bump_revision > 0) {
        return Err(Failure::new(
            Exit::Arguments,
            "--mark-compacted required if --bump-revision > 0, and has no effect without it; omit \
             --mark-compacted, and use --bump-revision 0 to keep the history",
        ));
    }
    let urls: Result<Vec<Url>, String> = flags
        .initial_advertise_peer_urls
        .iter()
        .map(|url| url.parse().map_err(|error| format!("--initial-advertise-peer-urls: {error}")))
        .collect();
    let (urls, all) =
        (urls.map_err(failed)?, parse_initial_cluster(&flags.initial_cluster).map_err(failed)?);
    let (name, token) = (&flags.name, &flags.initial_cluster_token);
    let initial_members = InitialCluster { name, urls: &urls, all: &all, token };
    initial_members.check().map_err(failed)?;
    let data = flags.data_dir.unwrap_or_else(|| PathBuf::from(format!("{name}.etcd")));
    let target = Target { data, wal: flags.wal_dir };
    target.check().map_err(failed)?;
    let file_error = |error| failed(format!("{}: {error}", file.display()));
    // Open it first, because "not a database" is a more useful error than a missing checksum.
    let database = Database::open(BackupFile::open(&file)?).map_err(file_error)?;
    if !flags.skip_hash_check {
        BackupFile::open(&file)?.verify_checksum()?;
    }
    let bump = (flags.bump_revision > 0).then(|| {
        i64::try_from(flags.bump_revision).map_err(|_| failed("--bump-revision is too large"))
    });
    let restoration = Restoration { members: initial_members.members(), bump: bump.transpose()? };
    let store = Store::open_backup(database, restoration, abort).map_err(file_error)?;
    write_as_owner_of(&target.data);
    target.create(&initial_members, &store).map_err(failed)?;
    for lease in store.stand_in_leases() {
        to_stderr!(
            "Warning: the backup has keys of lease {lease}, but not that lease; they will not \
             expire. `quorate ctl lease timetolive {lease} --keys` lists them, and `quorate ctl \
             lease revoke {lease}` deletes them"
        );
    }
    if flags.bump_revision > 0 {
        to_stderr!(
            "bumped the revision by {} and marked the history as compacted, so that clients notice \
             the restore; --bump-revision 0 restores an exact copy",
            flags.bump_revision
        );
    }
    let wal = target.wal.as_ref().map(|wal| format!(" --wal-dir {}", shell::quote(wal)));
    to_stderr!(
        "restored {} keys at revision {} for member {name}: start it with --data-dir {}{}",
        store.keys(),
        store.revision(),
        shell::quote(&target.data),
        wal.unwrap_or_default()
    );
    Ok(())
}
