//! The expected behavior under each fault. This is the only module that distinguishes etcd from
//! Quorate.
//!
//! | Fault | The affected member must |
//! |---|---|
//! | kill, pause, cut | Recover |
//! | disk | Wait or exit (Quorate reports why), and recover once there is space |
//! | wipe, old | Exit with an error, and recover with its original directory |
//! | flip | Recover, or exit naming the file and recover once the bit is restored |
//!
//! In every case, the client history must be valid, all members must converge, and each must exit
//! on request and never crash.
//!
//! Runs against etcd skip its known weaknesses, so that any finding is new:
//! - flip, unless requested: its database pages have no checksums, so it may serve a corrupted
//!   value.
//! - old, unless requested: it cannot detect that its directory is older than what it acknowledged.
//! - Early lease expiry: a paused leader may resume and expire leases that its successor renewed.
//! - Progress requests: the response may overtake events that it covers.

use clap::ValueEnum;
use quorate_checks::lease::Bounds;

use crate::schedule::{Harm, Kind};

/// The set of guarantees that a server is checked against.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Promises {
    /// Guarantees that any etcd server provides
    Etcd,
    /// etcd's guarantees, plus detection of corrupt or outdated data directories, no early lease
    /// expiry, and reliable watch progress requests
    Quorate,
}

/// What a member did when it was started after a storage fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Return {
    /// It serves requests.
    Whole,
    /// It exited with this output.
    Refused(String),
}

/// Output that indicates a crash of a Rust or Go program.
const CRASHES: [&str; 4] = ["panicked at", "panic: ", "fatal error: ", "SIGSEGV"];
/// The message for `ENOSPC`.
const NO_ROOM: &str = "no space left";

impl Promises {
    /// Returns the faults that are injected by default.
    pub fn faults(self) -> Vec<Kind> {
        let all =
            [Kind::Kill, Kind::Pause, Kind::Cut, Kind::Disk, Kind::Flip, Kind::Wipe, Kind::Old];
        all.into_iter().filter(|kind| self.covers(*kind)).collect()
    }

    fn covers(self, kind: Kind) -> bool {
        match (self, kind) {
            (Self::Etcd, Kind::Flip | Kind::Old) => false,
            (
                Self::Etcd | Self::Quorate,
                Kind::Kill
                | Kind::Pause
                | Kind::Cut
                | Kind::Disk
                | Kind::Wipe
                | Kind::Flip
                | Kind::Old,
            ) => true,
        }
    }

    /// Whether responses to watch progress requests are reliable.
    pub fn progress_on_request(self) -> bool {
        match self {
            Self::Etcd => false,
            Self::Quorate => true,
        }
    }

    /// Returns the timing bounds for leases.
    pub fn leases(self) -> Bounds {
        match self {
            // Allowing such a fast clock disables the check for early expiry.
            Self::Etcd => Bounds { fast: u64::MAX / 2, ..Bounds::default() },
            Self::Quorate => Bounds::default(),
        }
    }

    /// Checks a member's reaction to a storage fault. `file` is the corrupted file, if any.
    ///
    /// # Errors
    /// Describes why the reaction is not acceptable.
    pub fn allow(self, harm: Harm, returned: &Return, file: Option<&str>) -> Result<(), String> {
        let said = match (harm, returned) {
            (Harm::Disk(_) | Harm::Flip(..), Return::Whole) => return Ok(()),
            (Harm::Wipe(..) | Harm::Old(_), Return::Whole) => {
                return Err("it rejoined the cluster despite losing persisted state".to_owned());
            }
            (_, Return::Refused(said)) => said,
        };
        let last = said.lines().rfind(|line| !line.trim().is_empty());
        let last = last.ok_or("it exited without an error message")?;
        if let Some(crash) = self.crash(said) {
            return Err(format!("it crashed: {crash}"));
        }
        let names = |what: &str| said.to_lowercase().contains(&what.to_lowercase());
        if matches!((self, harm), (Self::Quorate, Harm::Disk(_))) && !names(NO_ROOM) {
            return Err(format!("it exited without reporting that its disk is full: {last}"));
        }
        match file.filter(|file| self == Self::Quorate && !names(file)) {
            Some(file) => Err(format!("it exited with an error that does not name {file}: {last}")),
            None => Ok(()),
        }
    }

    /// Returns the first line of output that indicates a crash.
    pub fn crash(self, said: &str) -> Option<&str> {
        let is_crash = |line: &&str| CRASHES.iter().any(|mark| line.contains(mark));
        // etcd panics deliberately when its disk is full.
        let full = |line: &&str| self == Self::Etcd && line.to_lowercase().contains(NO_ROOM);
        said.lines().find(|line| is_crash(line) && !full(line))
    }
}

#[cfg(test)]
mod tests;
