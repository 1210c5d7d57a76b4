//! The open file limit of the process.
//!
//! The soft limit is raised to the hard limit, as Go programs do. It is low by default only for the
//! sake of programs that use `select`.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::limits::Shares;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::platform;

static SHORTAGES: AtomicU64 = AtomicU64::new(0);

/// Returns whether the process or the system has no free descriptor, and counts that.
pub fn note_shortage(error: &io::Error) -> bool {
    let is_shortage = matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE));
    SHORTAGES.fetch_add(is_shortage.into(), Ordering::Relaxed);
    is_shortage
}

/// Returns how often this process has lacked a descriptor.
pub fn shortages() -> u64 {
    SHORTAGES.load(Ordering::Relaxed)
}

/// Raises the limit to the maximum. Fails if that is still too low for a member.
pub fn raise() -> Result<(), String> {
    let limit = getrlimit(Resource::Nofile);
    let current = platform::max_open_files(limit);
    if limit.current != current
        && let Err(error) = setrlimit(Resource::Nofile, Rlimit { current, ..limit })
    {
        tracing::warn!("cannot raise the open file limit: {error}");
    }
    check()
}

/// Checks that the limit is high enough for a member.
pub fn check() -> Result<(), String> {
    let limit = limit();
    Shares::of(limit).map(drop).map_err(|error| {
        format!(
            "the open file limit is {limit}, but a member needs at least {}: raise the limit \
             (ulimit -n, or LimitNOFILE= in systemd)",
            error.enough
        )
    })
}

/// Returns the file descriptor budgets for the current limit, or for the required minimum if the
/// limit has dropped below it.
pub fn shares() -> Shares {
    Shares::of(limit()).or_else(|error| Shares::of(error.enough)).expect("the minimum is enough")
}

/// Returns the soft limit, or `usize::MAX` if unlimited.
fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}
