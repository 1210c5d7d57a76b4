//! The open file limit of the process.
//!
//! The soft limit is raised to the hard limit, as Go programs do. It is low by default only for the
//! sake of programs that use `select`.

use quorate_core::limits::Shares;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::platform;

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
