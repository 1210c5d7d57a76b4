//! Small disks that can be full: file systems in memory, one for a member that will need it.
//!
//! ```text
//! own namespace --> mount: SIZE for a member --> full: no larger than what is used --> SIZE again
//! ```
//!
//! They live in a mount namespace of this program's own, so they are gone when it is. To get one, the
//! program starts itself again by `unshare` (of util-linux): as root, or as its own root where the system
//! allows that. Where it does not, there are no full disks, and whoever asked is told.

use std::env;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use rustix::fs::statvfs;
use rustix::process::getuid;

use crate::platform::{mount_tmpfs, resize_tmpfs, unmount};

/// Set in the environment of the program that has its own mounts.
const MARK: &str = "QUORATE_TORMENT_OWN_MOUNTS";
/// The size of a disk that is not full, in bytes. It takes memory only as it is used.
const SIZE: u64 = 1 << 30;
/// How often a disk is measured anew when somebody writes to it at the same time.
const ATTEMPTS: usize = 50;

/// Starts this program again with mounts of its own, unless it has them.
///
/// # Errors
/// The system does not allow it.
pub fn own_mounts() -> Result<(), String> {
    if env::var_os(MARK).is_some() {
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
    let ourselves = env::current_exe().map_err(|error| error.to_string())?;
    let error = Command::new("unshare")
        .args(&flags)
        .arg(ourselves)
        .args(env::args_os().skip(1))
        .env(MARK, "1")
        .exec();
    Err(format!("cannot run `unshare`: {error}"))
}

/// Makes `directory` a disk of its own.
///
/// # Errors
/// The system does not allow it.
pub fn make(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    mount_tmpfs(directory)?;
    free(directory)
}

/// Makes it a directory like others again, with nothing in it. Any other stays as it is.
pub fn unmake(directory: &Path) {
    unmount(directory).ok();
}

/// Leaves no room on it.
///
/// # Errors
/// It is none of ours.
pub fn fill(directory: &Path) -> io::Result<()> {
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

/// Gives it room again.
///
/// # Errors
/// It is none of ours.
pub fn free(directory: &Path) -> io::Result<()> {
    resize_tmpfs(directory, SIZE)
}
