//! Keeps a data directory usable by its owner when root runs a command that writes to it.
//!
//! Files are created with the right owner from the start. A `chown` at the end would leave root's
//! files behind whenever the command is interrupted.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_common::to_stderr;
use rustix::process::{Gid, Uid, geteuid};
use rustix::thread::{capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid};

/// Makes the owner of `directory` own the files that this thread, and any thread it starts, creates
/// from now on. Does nothing unless the caller is root and the directory belongs to another user.
pub fn write_as_owner_of(directory: &Path) {
    let Ok(metadata) = directory.metadata() else { return };
    let (user, group) = (metadata.uid(), metadata.gid());
    if geteuid().is_root()
        && user != 0
        && let Err(error) = switch_to(Uid::from_raw(user), Gid::from_raw(group))
    {
        to_stderr!(
            "Warning: cannot create files as the owner of {}: {error}; run `chown -R {user}:{group}` \
             on the data directory before you start the member",
            directory.display()
        );
    }
}

/// Retains root's capabilities: outside its container or systemd unit, the owner often cannot
/// traverse the parent directories.
fn switch_to(user: Uid, group: Gid) -> rustix::io::Result<()> {
    let retained = capabilities(None)?;
    set_thread_res_gid(None, group, None)?;
    set_thread_res_uid(None, user, None)?;
    set_capabilities(None, retained)
}
