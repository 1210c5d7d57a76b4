//! `unfence`: returns a migrating or migrated member to etcd.

use std::path::Path;

use quorate_client::failure::Failure;
use quorate_common::{shell, to_stderr};
use quorate_server::internal::{FORCE_WARNING, Unfenced, unfence};

use super::failed;
use super::ownership::write_as_owner_of;

/// Lifts the fence, and warns if writes may be lost.
pub(crate) fn run(data: &Path, wal: Option<&Path>, force: bool) -> Result<(), Failure> {
    write_as_owner_of(&data.join("member/store"));
    match unfence(data, wal, force).map_err(failed)? {
        Unfenced::Safely => {}
        Unfenced::Forced => to_stderr!("Warning: {FORCE_WARNING}"),
        Unfenced::RolledBack([data, wal]) => to_stderr!(
            "Warning: {FORCE_WARNING}. To save those writes, run `quorate utl snapshot save \
             --data-dir {} --wal-dir {} FILE`; afterward, you may delete both directories",
            shell::quote(data),
            shell::quote(wal)
        ),
    }
    println!("etcd can start on {} again", data.display());
    Ok(())
}
