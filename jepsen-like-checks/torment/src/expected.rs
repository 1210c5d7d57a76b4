//! What may be expected of a cluster: the one place that knows a difference between stores.
//!
//! ```text
//! fault            a member that comes back ...                        etcd             Quorate
//! kill pause cut   is whole                                            yes              yes
//! disk             ends or waits, and is whole when there is room      yes              and says so
//! wipe             ends in words; is whole with its own directory      yes              yes
//! flip             is whole, or ends and names the file; is whole      unless asked for yes
//!                  when the bit is put right
//! old              ends in words; is whole with its own directory      unless asked for yes
//! ```
//!
//! Whatever happens, what clients saw must be in order, all members hold the same data in the end, each of
//! them ends when it is asked to, and none says that it met a fault of its own.
//!
//! Where etcd is known to break what one would expect, a run against it leaves that out, so that what it
//! finds is news:
//! - flip: the pages of its database have no checksums, so that a damaged value may be served.
//! - old: nothing tells it that its directory is older than what it has promised.
//! - A leader that was paused may, when it wakes up, end leases that the next one has renewed: a lease is
//!   not held to its time.
//! - Progress that a watcher asked for may come before events that it vouches for.
//!
//! Not here: that damage hits one member at a time, and only a minority (`schedule/draw.rs`).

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

/// What a member did when it was started with damage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Return {
    /// It answers.
    Whole,
    /// It ended, and said this.
    Refused(String),
}

/// What a program says when it meets its own fault: Rust's and Go's words for it.
const CRASHES: [&str; 4] = ["panicked at", "panic: ", "fatal error: ", "SIGSEGV"];
/// What the system says when there is no room.
const NO_ROOM: &str = "no space left";

impl Promises {
    /// What goes wrong unless somebody asks for something else.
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

    /// Whether a watcher that asks how far it is can rely on the answer.
    pub fn progress_on_request(self) -> bool {
        match self {
            Self::Etcd => false,
            Self::Quorate => true,
        }
    }

    /// How long a lease lives at least, and at most.
    pub fn leases(self) -> Bounds {
        match self {
            // With a clock that fast any moment will do.
            Self::Etcd => Bounds { fast: u64::MAX / 2, ..Bounds::default() },
            Self::Quorate => Bounds::default(),
        }
    }

    /// Whether a member may do this after that harm, to this file if to one.
    ///
    /// # Errors
    /// It may not; in words.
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

    /// The line in which a program says that it met a fault of its own, if there is one.
    pub fn crash(self, said: &str) -> Option<&str> {
        let is_crash = |line: &&str| CRASHES.iter().any(|mark| line.contains(mark));
        // This is how etcd ends when it cannot write, and it means no more than that.
        let full = |line: &&str| self == Self::Etcd && line.to_lowercase().contains(NO_ROOM);
        said.lines().find(|line| is_crash(line) && !full(line))
    }
}

#[cfg(test)]
mod tests;
