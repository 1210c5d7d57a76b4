//! Simulates full disks with a tmpfs per member, which is shrunk to the space in use.
//!
//! The mounts are in a private mount namespace, so they disappear when this process exits. To enter
//! it, the binary re-executes itself through util-linux's `unshare`, as root or in a user
//! namespace. If the system allows neither, disk faults are unavailable, and that is reported.

use std::env;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::fs::statvfs;
use rustix::process::getuid;

use crate::platform::{mount_tmpfs, resize_tmpfs, unmount};

/// The environment variable that marks the re-executed process.
const IN_NAMESPACE_VAR: &str = "QUORATE_TORMENT_OWN_MOUNTS";
/// The size of a disk that is not full, in bytes. It takes memory only as it is used.
const SIZE: u64 = 1 << 30;
/// How often to try shrinking a disk that is being written to.
const ATTEMPTS: usize = 50;

/// Re-executes this binary in a private mount namespace, unless it is already in one.
///
/// # Errors
/// The system does not allow it.
pub(crate) fn enter_mount_namespace() -> Result<(), String> {
    if env::var_os(IN_NAMESPACE_VAR).is_some() {
        return Ok(());
    }
    let mut flags = vec!["--mount", "--propagation", "private"];
    if !getuid().is_root() {
        flags.extend(["--user", "--map-root-user"]);
    }
    let mut attempt = Command::new("unshare");
    attempt.args(&flags).arg("true").stderr(Stdio::piped());
    let attempt = attempt.output().map_err(|error| format!("cannot run `unshare`: {error}"))?;
    if !attempt.status.success() {
        return Err(String::from_utf8_lossy(&attempt.stderr).trim().to_owned());
    }
    let current_exe = env::current_exe().map_err(|error| error.to_string())?;
    let error = Command::new("unshare")
        .args(&flags)
        .arg(current_exe)
        .args(env::args_os().skip(1))
        .env(IN_NAMESPACE_VAR, "1")
        .exec();
    Err(format!("cannot run `unshare`: {error}"))
}

/// Mounts a tmpfs at `directory`.
///
/// # Errors
/// The system does not allow it.
pub(crate) fn create(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    mount_tmpfs(directory)?;
    free(directory)
}

/// Unmounts the tmpfs at `directory`, if there is one, discarding its contents.
pub(crate) fn destroy(directory: &Path) {
    unmount(directory).ok();
}

/// Shrinks a disk so that it has no free space.
///
/// # Errors
/// `directory` is not a tmpfs that can be resized.
pub(crate) fn fill(directory: &Path) -> io::Result<()> {
    let mut last = None;
    for _ in 0..ATTEMPTS {
        let disk = statvfs(directory)?;
        let used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
        match resize_tmpfs(directory, used) {
            Ok(()) => return Ok(()),
            // It has grown since it was measured.
            Err(error) => last = Some(error),
        }
    }
    Err(last.unwrap_or_else(|| io::Error::other("nothing was tried")))
}

/// Restores a disk to its full size.
///
/// # Errors
/// `directory` is not a tmpfs that can be resized.
pub(crate) fn free(directory: &Path) -> io::Result<()> {
    resize_tmpfs(directory, SIZE)
}
