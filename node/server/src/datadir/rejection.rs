//! How a rejected member exits, and what it tells the operator.

use std::path::PathBuf;

use quorate_core::startup::{Refusal, Rejection};
use quorate_core::types::NodeId;

use super::Founding;
use crate::config::{Config, texts};
use crate::error::ErrorKind;
use crate::supervisor::{fail, fail_after};

/// What the exit message needs to know.
pub struct Advice {
    root: PathBuf,
    member: NodeId,
    commands: String,
}

/// The commands that replace a member whose data is lost.
pub fn replacement(config: &Config, member: Option<NodeId>) -> String {
    let id = member.map_or_else(|| "ID (see member list)".to_owned(), |id| id.to_string());
    format!(
        "quorate ctl member remove {id}, then quorate ctl member add {} --peer-urls={}, and start it with \
         an empty --data-dir{} and --initial-cluster-state existing, and the --initial-cluster that \
         member add prints",
        config.name,
        texts(&config.advertise_peer).join(","),
        if config.wal_dir.is_some() { ", an empty --wal-dir" } else { "" }
    )
}

impl Advice {
    /// The advice for `member`.
    pub fn new(config: &Config, member: NodeId) -> Self {
        Self { root: config.data_dir.clone(), member, commands: replacement(config, Some(member)) }
    }

    /// Stops the member. A `disposable` directory is deleted first, if this startup created it.
    pub fn exit(&self, rejection: Rejection, disposable: Option<&Founding>) -> ! {
        let Self { root, member, commands } = self;
        let (root, by) = (root.display(), rejection.by);
        if rejection.reason == Refusal::Removed {
            log_removal();
        }
        let message = match rejection.reason {
            Refusal::Removed if disposable.is_none() => fail(
                ErrorKind::Removed,
                format_args!(
                    "member {member} was removed from its cluster and is exiting; {root} is no \
                     longer needed; if the member was added again, start it with an empty \
                     --data-dir and --initial-cluster-state existing"
                ),
            ),
            Refusal::Removed => format!(
                "this process started as member {member}, which was removed from its cluster; if \
                 it was added again, start it with --initial-cluster-state existing and an empty \
                 --data-dir; if you already did, a lagging peer reported the old ID, so try again"
            ),
            Refusal::Seen | Refusal::Replaced => format!(
                "{root} is not the data directory that member {member} last used ({by} recorded \
                 a different one), so votes and acknowledged writes could be lost: start the \
                 member with its original data directory, including member/identity; or, if that \
                 is lost, replace the member: {commands}"
            ),
            Refusal::Copy => format!(
                "{root} is an older copy of the data directory of member {member} ({by} recorded \
                 a later state), so votes and acknowledged writes could be lost: start the \
                 member with its current data directory; or, if that is lost, replace the \
                 member: {commands}"
            ),
        };
        fail_after(
            || disposable.into_iter().for_each(Founding::undo),
            ErrorKind::Rejected.with(message),
        )
    }
}

/// Logs etcd's line for a removed member. Start scripts wait for it, and then add the member again.
pub fn log_removal() {
    tracing::warn!(
        error = "the member has been permanently removed from the cluster",
        "server error"
    );
}
