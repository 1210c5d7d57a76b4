//! How many files this process may open.
//!
//! The soft limit is raised to the hard one, as programs in Go do: it is low only for programs
//! that use `select`.
//!
//! Not here: how they are divided between the member and those who connect (core's `Shares`).

use quorate_core::limits::Shares;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::platform;

/// Raises the limit as far as it goes. It is an error if even that is too low for a member.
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
    Shares::of(limit).map(drop).map_err(|few| {
        format!(
            "the open file limit is {limit}, but a member needs at least {}: raise the limit \
             (ulimit -n, or LimitNOFILE= in systemd)",
            few.enough
        )
    })
}

/// How the descriptors are divided. A limit that was lowered too far counts as the minimum.
pub fn shares() -> Shares {
    Shares::of(limit()).or_else(|few| Shares::of(few.enough)).expect("the minimum is enough")
}

/// The limit; `usize::MAX` if there is none.
fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}
