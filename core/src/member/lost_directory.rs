//! Stops a member whose data or WAL directory was deleted or moved while it runs (BO-11).
//!
//! Writes to its open files still succeed, but the next startup would not find them.
//!
//! ```text
//!   a path names another file or none --> the sole voter   rejects writes, and serves reads and backups
//!                                     --> any other member exits
//! ```
//! Invariants:
//! - A check that is slow, or fails for another reason, proves nothing.
//! - Once the loss is known, the member acknowledges no write, and does not vote.

use prost::Message as _;

use super::{Input, Member, Output};
use crate::api::Unavailable;
use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;
use crate::api::wire::{AuthCommand, Command};
use crate::request::Request;

/// What the path of one of a member's directories names now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PathCheck {
    /// The directory that the member has open.
    Same,
    /// Another file, or none.
    Lost,
    /// The check has failed, for example with an I/O error or for lack of permission.
    Failed,
}

/// What the checks so far mean for a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum DirectoryState {
    /// No directory is known to be lost.
    #[default]
    Present,
    /// It is the sole voter, so its process may have the last copy of the data. The driver keeps
    /// it running even if a write fails, and stops writing the backend.
    LastCopy,
    /// The driver must exit.
    Lost,
}

impl DirectoryState {
    /// Returns the state after a check.
    pub(super) fn after(self, check: PathCheck, member: &mut Member) -> Self {
        if self != Self::Present || check != PathCheck::Lost {
            return self;
        }
        while let Some((_, n)) = member.deadlines.pop_front() {
            member.time_out(n);
        }
        if member.raft_node().is_only_voter() { Self::LastCopy } else { Self::Lost }
    }

    /// Returns whether the member may have the input, and rejects it otherwise. Without ticks and
    /// messages, it appends nothing automatically.
    pub(super) fn admits(self, input: &Input, member: &mut Member) -> bool {
        if self == Self::Present {
            return true;
        }
        match input {
            Input::Tick(_) | Input::Receive(_) => false,
            Input::Request(id, request) => {
                let may_serve = self == Self::LastCopy && member.raft_node().is_leader();
                let is_admitted = may_serve && is_needed_for_backup(request);
                if !is_admitted {
                    member.replies.push(Output::Reply(*id, Unavailable::DirectoryLost));
                }
                is_admitted
            }
            Input::Persisted(_)
            | Input::Applied { .. }
            | Input::Stored(_)
            | Input::ChunkRead { .. }
            | Input::ChunkWritten { .. }
            | Input::Installed(_)
            | Input::PeerRelease(..)
            | Input::Unreachable(_) => true,
        }
    }
}

/// With authentication enabled, a backup needs a login, which is a log entry.
fn is_needed_for_backup(request: &Request) -> bool {
    match request {
        Request::Read | Request::CatchUp => true,
        Request::Propose(command) => {
            let action = Command::decode(command.clone()).ok().and_then(|command| command.action);
            matches!(action, Some(Action::Auth(AuthCommand { change: Some(Change::LogIn(_)) })))
        }
        Request::KeepAlive(_)
        | Request::TimeToLive(_)
        | Request::MoveLeader(_)
        | Request::Resign => false,
    }
}
