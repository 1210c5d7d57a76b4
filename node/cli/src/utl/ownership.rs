//! Keeps a data directory usable by its owner when root runs a command that writes to it.
//!
//! Files are created with the right owner from the start. A `chown` at the end would leave root's
//! files behind whenever the command is interrupted.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_common::{platform, to_stderr};
use rustix::process::geteuid;

/// Makes the owner of `directory` own the files that this thread, and any thread it starts, creates
/// from now on. Does nothing unless the caller is root and the directory belongs to another user.
pub(crate) fn write_as_owner_of(directory: &Path) {
    let Ok(metadata) = directory.metadata() else { return };
    let (user, group) = (metadata.uid(), metadata.gid());
    if geteuid().is_root()
        && user != 0
        && let Err(error) = platform::create_files_as(user, group)
    {
        to_stderr!(
            "Warning: cannot create files as the owner of {}: {error}; run `chown -R {user}:{group}` \
             on the data directory before you start the member",
            directory.display()
        );
    }
}
