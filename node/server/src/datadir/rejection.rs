//! How a member with unusable data exits, and the recovery steps that it prints.
//!
//! A starting member cannot know whether its peers have a quorum, so it gives steps for each case.

use quorate_common::shell;
use quorate_core::startup::{RejectReason, Rejection};
use quorate_core::types::NodeId;

use super::CreatedDirs;
use crate::config::{Config, url_strings};
use crate::error::ErrorKind;
use crate::supervisor::{fail, fail_after};

/// Recovery without a quorum. A rejected startup does not clear the marker of an earlier forced one.
pub(crate) const WITHOUT_QUORUM: &str = "Without a quorum: stop all members, and choose the intact data \
    directory for which `quorate utl snapshot save --data-dir DIR FILE` (with any --wal-dir) \
    reports the highest term, then index; writes that it lacks are lost. Restore its FILE on all \
    members with `quorate utl snapshot restore`. To keep the cluster ID instead, although revisions \
    are then reused, delete DIR/member/forced if it exists, start that member once with \
    --force-new-cluster, and add the others again with empty directories";

/// The recovery steps for one member.
pub(crate) struct Advice {
    /// The data directory, quoted for a shell.
    root: String,
    wal: Option<String>,
    name: String,
    peer_urls: String,
    /// The `--initial-cluster` of a cluster with only this member.
    initial_cluster: String,
    member: String,
    uses_discovery: bool,
}

impl Advice {
    /// Builds the advice for `member`, whose ID may have been lost with its WAL.
    pub(crate) fn new(config: &Config, member: Option<NodeId>) -> Self {
        let urls = url_strings(&config.advertise_peer);
        let alone: Vec<String> = urls.iter().map(|url| format!("{}={url}", config.name)).collect();
        Self {
            root: shell::quote(&config.data_dir),
            wal: config.wal_dir.as_deref().map(shell::quote),
            name: shell::quote(&config.name),
            peer_urls: shell::quote(urls.join(",")),
            initial_cluster: shell::quote(alone.join(",")),
            member: member.map_or_else(|| "ID (see member list)".to_owned(), |id| id.to_string()),
            uses_discovery: config.discovery.is_some(),
        }
    }

    /// Explains how to recover from other members, with and without a quorum.
    pub(crate) fn replace(&self) -> String {
        format!(
            "If the other members have a quorum, replace the member through their --endpoints, \
             skipping any step that is already done: quorate ctl member remove {}, then {}. \
             {WITHOUT_QUORUM}",
            self.member,
            self.add()
        )
    }

    /// Explains what to do with a single member whose flags list a member of a separate cluster.
    pub(crate) fn join_or_stay_alone(&self) -> String {
        format!(
            "--initial-cluster applies only to an empty data directory. First save this member's \
             data: {}. To keep its cluster, list only this member in --initial-cluster, and add the \
             others to it with empty directories. To join the other cluster instead, use that \
             cluster's --endpoints: {}",
            self.save(),
            self.add()
        )
    }

    /// Explains why `--force-new-cluster` has no effect on a removed member. A removal that a peer
    /// has reported can be overruled, unlike one that the member has applied.
    pub(crate) fn removed_before_forcing(&self, can_overrule: bool) -> String {
        let Self { root, member, .. } = self;
        let force = if can_overrule {
            format!(", or delete member/forced in {root} and force this member again")
        } else {
            String::new()
        };
        format!(
            "--force-new-cluster is rejected: member {member} was removed from its cluster, for \
             example because another member was forced. First save its data: {}. If that cluster is \
             lost too, restore FILE{force}. To rejoin it instead, remove the flag: {}",
            self.save(),
            self.add()
        )
    }

    /// Explains how to salvage a corrupted directory.
    pub(crate) fn salvage(&self) -> String {
        self.restore(&format!("--salvage {}", self.directories()))
    }

    /// Returns the command that saves a backup of this member while it is stopped.
    pub(crate) fn save(&self) -> String {
        format!("`quorate utl snapshot save {} FILE`", self.directories())
    }

    /// Returns the flags that name this member's directories.
    fn directories(&self) -> String {
        let wal = self.wal.as_ref().map(|wal| format!(" --wal-dir {wal}")).unwrap_or_default();
        format!("--data-dir {}{wal}", self.root)
    }

    /// Explains how to recover from a backend that does not match the WAL.
    pub(crate) fn save_backend(&self) -> String {
        self.restore(&format!("--without-log --data-dir {}", self.root))
    }

    /// Stops the member. A `disposable` directory is deleted first, if this startup created it.
    pub(crate) fn exit(&self, rejection: Rejection, disposable: Option<&CreatedDirs>) -> ! {
        let Self { root, member, .. } = self;
        let (by, add, replace) = (rejection.by, self.add(), self.replace());
        if rejection.reason == RejectReason::Removed {
            log_removal();
        }
        let message = match rejection.reason {
            RejectReason::Removed if disposable.is_none() => fail(
                ErrorKind::Removed,
                format_args!(
                    "member {member} was removed from its cluster and is exiting. If the cluster \
                     was forced or restored, it may lack writes that this member has, so first save \
                     them: {}. To rejoin, skipping any step that is already done: {add}",
                    self.save()
                ),
            ),
            RejectReason::Removed => format!(
                "this process started as member {member}, which was removed from its cluster. To \
                 rejoin, skipping any step that is already done: {add}; if all are done, a \
                 lagging peer reported the old ID, so try again"
            ),
            RejectReason::Seen | RejectReason::Replaced => format!(
                "{root} is not the data directory that member {member} last used ({by} recorded \
                 a different one), so votes and acknowledged writes could be lost: start the \
                 member with its original data directory, including member/identity, if that \
                 exists and is not already in use. {replace}"
            ),
            RejectReason::Copy if rejection.has_diverged() => format!(
                "the history in {root} contradicts that of member {by} and its quorum, as after \
                 data directories are restored from disk snapshots, or after --force-new-cluster \
                 beside a running quorum; its data is unchanged. First save the writes that only \
                 this member may have: {}. {replace}",
                self.save()
            ),
            RejectReason::Copy => format!(
                "{root} is an older copy of the data directory of member {member} ({by} recorded \
                 a later state), so votes and acknowledged writes could be lost: start the \
                 member with its current data directory, if that exists and is not already in \
                 use. {replace}"
            ),
        };
        fail_after(
            || disposable.into_iter().for_each(CreatedDirs::undo),
            ErrorKind::Rejected.with(message),
        )
    }

    /// Explains how to add the member to a running cluster.
    pub(crate) fn add(&self) -> String {
        let Self { name, peer_urls, .. } = self;
        let wal = if self.wal.is_some() { ", an empty --wal-dir" } else { "" };
        let discovery = if self.uses_discovery { " instead of the discovery flags" } else { "" };
        format!(
            "quorate ctl member add {name} --peer-urls={peer_urls}, and start it with an empty \
             --data-dir{wal} and --initial-cluster-state existing, and the --initial-cluster that \
             member add prints{discovery}"
        )
    }

    fn restore(&self, source: &str) -> String {
        let Self { name, peer_urls, initial_cluster, .. } = self;
        let wal = if self.wal.is_some() { " --wal-dir NEW_WAL_DIR" } else { "" };
        format!(
            "If this member has no healthy peer, stop all members, and do this on only one: use a \
             recent backup as FILE, or save what is readable \
             with `quorate utl snapshot save {source} FILE`; then run `quorate utl \
             snapshot restore FILE --name {name} --initial-cluster {initial_cluster} \
             --initial-advertise-peer-urls {peer_urls} --data-dir NEW_DIR{wal}`, and start the \
             member with --data-dir NEW_DIR{wal}; add any others to it with empty directories"
        )
    }
}

/// Logs etcd's line for a removed member. Start scripts wait for it, and then add the member again.
pub(crate) fn log_removal() {
    tracing::warn!(
        error = "the member has been permanently removed from the cluster",
        "server error"
    );
}
