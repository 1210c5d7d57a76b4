//! Which data directory this member has, and which ones the other members have.
//!
//! If other members refuse its directory, the process ends at once: with its vote, a quorum could
//! forget an acknowledged write.
//!
//! Not here: what is remembered and who is refused (core's `startup/`).

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_core::startup::{Introduction, Known, Refusal, Roster, Status};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use crate::serve::config::{Config, texts};
use crate::serve::disk::Disk;
use crate::serve::observe::logging::{die, die_after, end};
use crate::serve::start::datadir::{DataDir, Founding};

/// The identity of a data directory, with the file in which it is kept.
pub struct DirectoryIdentity {
    /// The member whose directory it is.
    pub identity: Identity,
    root: PathBuf,
    /// How the member is replaced if this directory is refused.
    replace: String,
    founding: Founding,
    memory: Mutex<Memory>,
}

struct Memory {
    roster: Roster,
    disk: Disk,
}

/// Ends the process of a member that was removed.
pub fn end_removed(root: &Path, member: NodeId) -> ! {
    let root = root.display();
    end(format_args!(
        "member {member} was removed from its cluster, and stops; {root} is not needed any more; if it was added \
         again, start it with an empty --data-dir and --initial-cluster-state existing"
    ))
}

/// The commands that replace a member whose data is lost.
pub fn replacement(config: &Config, member: Option<NodeId>) -> String {
    let id = member.map_or_else(|| "ID (see member list)".to_owned(), |id| id.to_string());
    format!(
        "quorate ctl member remove {id}, then quorate ctl member add {} --peer-urls={}, and start it with \
         an empty --data-dir{} and --initial-cluster-state existing",
        config.name,
        texts(&config.advertise_peer).join(","),
        if config.wal_dir.is_some() { ", an empty --wal-dir" } else { "" }
    )
}

impl DirectoryIdentity {
    /// Keeps `roster` in `disk` from here on.
    pub fn new(
        identity: Identity,
        data: &DataDir,
        (roster, disk): (Roster, Disk),
        replace: String,
    ) -> Result<Self, String> {
        let mut memory = Memory { roster, disk };
        memory.save()?;
        let (root, founding) = (data.root().to_owned(), data.founding().clone());
        Ok(Self { identity, root, replace, founding, memory: Mutex::new(memory) })
    }

    /// What this member tells others of its directory.
    pub fn introduce(&self) -> Introduction {
        self.lock().roster.introduce(self.identity.member)
    }

    /// Whether this member may vote and acknowledge.
    pub fn has_joined(&self) -> bool {
        self.lock().roster.has_joined()
    }

    /// Lets it vote and acknowledge from here on.
    pub fn join(&self) {
        self.change(Roster::join);
    }

    /// Checks the directory of another member, and remembers it: durably, when this returns.
    pub fn meet(&self, said: &Introduction, status: Status) -> Result<Known, Refusal> {
        self.change(|roster| roster.meet(said, status))
    }

    /// Ends this process: the members in `by` know a newer state of this member.
    pub fn give_up(&self, by: &[NodeId], why: Refusal) -> ! {
        let (root, member) = (self.root.display(), self.identity.member);
        // A member that has joined may have promised something, so its files must stay.
        let joined = self.has_joined();
        if why == Refusal::Removed && joined {
            end_removed(&self.root, member);
        }
        let by = by.iter().map(NodeId::to_string).collect::<Vec<_>>().join(", ");
        let replace = &self.replace;
        let sentence = match why {
            Refusal::Removed => format!(
                "member {member}, for which this start took itself, was removed from its cluster; if it was \
                 added again, start it with --initial-cluster-state existing and an empty --data-dir: should \
                 it have had these, a member that is behind has told it the former id, so try again"
            ),
            Refusal::Seen | Refusal::Replaced => format!(
                "{root} is not the data directory with which member {member} took part in its \
                 cluster ({by} remembers another one), and what it promised there would be \
                 forgotten: bring that data directory back, with its file member/identity, and start this \
                 member with it; or, if it \
                 is lost, replace the member: {replace}"
            ),
            Refusal::Copy => format!(
                "{root} is an older copy of the data directory of member {member} ({by} remembers \
                 a later start of it), and what it promised since would be forgotten: bring the \
                 newest state back and start this member with it; or, if that is lost, replace the \
                 member: {replace}"
            ),
        };
        let leave = || {
            if !joined {
                self.founding.undo();
            }
        };
        die_after(leave, sentence)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Roster) -> T) -> T {
        let mut memory = self.lock();
        let before = memory.roster.clone();
        let result = change(&mut memory.roster);
        if memory.roster != before {
            // Blocking is rare, since this changes only when a member starts; the runtime moves the
            // other tasks of this thread to another one.
            let saved = tokio::task::block_in_place(|| memory.save());
            saved.unwrap_or_else(|failed| die(failed));
        }
        result
    }

    fn lock(&self) -> MutexGuard<'_, Memory> {
        // Whoever has it may be saving, and the thread that hears other members must not wait for a disk.
        let wait = || self.memory.lock().unwrap_or_else(PoisonError::into_inner);
        // An error holds the lock if that is poisoned, so it is dropped first.
        self.memory.try_lock().ok().unwrap_or_else(|| tokio::task::block_in_place(wait))
    }
}

impl Memory {
    fn save(&mut self) -> Result<(), String> {
        let mut operations = self.roster.save().into_iter();
        operations.try_for_each(|op| self.disk.execute(&op)).map_err(|failed| failed.to_string())
    }
}
