//! The expected behavior under each fault. This is the only module that distinguishes etcd from
//! Quorate.
//!
//! | Fault | The affected member must |
//! |---|---|
//! | kill, pause, cut, slow | Recover |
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

use crate::schedule::{Kind, StorageFault};

/// The set of guarantees that a server is checked against.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub(crate) enum Guarantees {
    /// Guarantees that any etcd server provides
    Etcd,
    /// etcd's guarantees, plus detection of corrupt or outdated data directories, no early lease
    /// expiry, and reliable watch progress requests
    Quorate,
}

/// What a member did when it was started after a storage fault.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum StartOutcome {
    /// It serves requests.
    Serving,
    /// It exited with this output.
    Exited(String),
}

/// Output that indicates a crash of a Rust or Go program.
const CRASH_MARKERS: [&str; 4] = ["panicked at", "panic: ", "fatal error: ", "SIGSEGV"];
/// The message for `ENOSPC`.
const NO_SPACE: &str = "no space left";

impl Guarantees {
    /// Returns the faults that are injected by default.
    pub(crate) fn faults(self) -> Vec<Kind> {
        Kind::value_variants().iter().copied().filter(|kind| self.covers(*kind)).collect()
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
                | Kind::Old
                | Kind::Slow,
            ) => true,
        }
    }

    /// Whether responses to watch progress requests are reliable.
    pub(crate) fn progress_on_request(self) -> bool {
        match self {
            Self::Etcd => false,
            Self::Quorate => true,
        }
    }

    /// Returns the timing bounds for leases.
    pub(crate) fn leases(self) -> Bounds {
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
    pub(crate) fn check_reaction(
        self,
        fault: StorageFault,
        outcome: &StartOutcome,
        file: Option<&str>,
    ) -> Result<(), String> {
        let output = match (fault, outcome) {
            (StorageFault::Disk(_) | StorageFault::Flip(..), StartOutcome::Serving) => {
                return Ok(());
            }
            (StorageFault::Wipe(..) | StorageFault::Old(_), StartOutcome::Serving) => {
                return Err("it rejoined the cluster despite losing persisted state".to_owned());
            }
            (_, StartOutcome::Exited(output)) => output,
        };
        let last = output.lines().rfind(|line| !line.trim().is_empty());
        let last = last.ok_or("it exited without an error message")?;
        if let Some(crash) = self.find_crash(output) {
            return Err(format!("it crashed: {crash}"));
        }
        let mentions = |what: &str| output.to_lowercase().contains(&what.to_lowercase());
        if matches!((self, fault), (Self::Quorate, StorageFault::Disk(_))) && !mentions(NO_SPACE) {
            return Err(format!("it exited without reporting that its disk is full: {last}"));
        }
        match file.filter(|file| self == Self::Quorate && !mentions(file)) {
            Some(file) => Err(format!("it exited with an error that does not name {file}: {last}")),
            None => Ok(()),
        }
    }

    /// Returns the first line of output that indicates a crash.
    pub(crate) fn find_crash(self, output: &str) -> Option<&str> {
        let is_crash = |line: &&str| CRASH_MARKERS.iter().any(|marker| line.contains(marker));
        // etcd panics deliberately when its disk is full.
        let is_disk_full =
            |line: &&str| self == Self::Etcd && line.to_lowercase().contains(NO_SPACE);
        output.lines().find(|line| is_crash(line) && !is_disk_full(line))
    }
}

#[cfg(test)]
mod tests;
