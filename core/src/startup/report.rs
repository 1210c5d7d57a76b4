//! What a startup reports: errors that stop it, and notices about its decisions.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use super::Rejection;
use crate::api::etcdserverpb::Member;
use crate::types::{LogId, NodeId};
use crate::version::ReleaseTooOld;
use crate::wal::{Damage, Identity};

/// Why a member does not start.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StartError {
    /// The class of the error.
    pub kind: ErrorKind,
    /// What was found.
    pub cause: String,
    /// What the operator can do about it.
    pub remedy: Option<&'static str>,
    /// Whether the directory belongs to another member than the flags name, and needs no recovery.
    pub is_wrong_member: bool,
}

/// The classes of [`StartError`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// A file cannot be read.
    Io,
    /// The WAL directory has a file that may be a renamed segment.
    StrayFile,
    /// The WAL or the identity file is missing or beyond repair, so the member may have forgotten
    /// a vote or an acknowledged entry.
    StateLost,
    /// The backend is corrupt, and cannot be replaced.
    BackendCorrupt,
    /// The WAL, the backend and the flags do not belong to the same member.
    Mismatch,
    /// The cluster version is later than this release.
    Version(ReleaseTooOld),
    /// A peer's state shows that `--force-new-cluster` would lose writes or split the cluster.
    NotForced,
    /// The directory records that a peer in `--initial-cluster` serves a separate cluster.
    Separate,
    /// The directory records that this member was rejected or removed.
    Rejected(NodeId, Rejection),
}

impl ErrorKind {
    pub(super) fn because(self, cause: String) -> StartError {
        StartError { kind: self, cause, remedy: None, is_wrong_member: false }
    }
}

impl StartError {
    /// Returns the error for a WAL in `path` that cannot be recovered.
    #[must_use]
    pub fn of_wal(corruption: Damage, path: &str) -> Self {
        // A file that cannot be read may be intact.
        if let Damage::Unreadable { error, .. } = corruption {
            return Self::io(error);
        }
        if let Damage::Name { .. } = corruption {
            return ErrorKind::StrayFile.because(corruption.within(path).to_string());
        }
        ErrorKind::StateLost.because(format!("the WAL is corrupted: {}", corruption.within(path)))
    }

    pub(super) fn io(error: impl fmt::Display) -> Self {
        ErrorKind::Io.because(error.to_string())
    }

    pub(super) fn wrong_member(cause: String, remedy: &'static str) -> Self {
        Self { is_wrong_member: true, ..ErrorKind::Mismatch.because(cause).with_remedy(remedy) }
    }

    pub(super) fn rejected(member: NodeId, rejection: Rejection) -> Self {
        let Rejection { by, reason, .. } = rejection;
        let cause = format!("member {by} rejected member {member}: {}", reason.name());
        ErrorKind::Rejected(member, rejection).because(cause)
    }

    pub(super) fn separate(Identity { cluster, member }: Identity) -> Self {
        ErrorKind::Separate.because(format!(
            "this member is a cluster of its own, but --initial-cluster lists other members, and \
             an earlier start found that member {member} serves the separate cluster {cluster}"
        ))
    }

    pub(super) fn with_remedy(self, remedy: &'static str) -> Self {
        Self { remedy: Some(remedy), ..self }
    }
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; nothing was changed", self.cause)?;
        self.remedy.map_or(Ok(()), |remedy| write!(f, "; {remedy}"))
    }
}

impl core::error::Error for StartError {}

/// A startup decision that the operator should know about.
#[derive(Clone, PartialEq, Debug)]
pub enum Notice {
    /// A new cluster is bootstrapped.
    Bootstrapping,
    /// This member joins a running cluster.
    Joining(NodeId),
    /// A corrupt WAL is repaired. Acknowledged entries up to the given one, if any, are lost.
    RepairingWal(Damage, Option<LogId>),
    /// A torn write of this many bytes is truncated from the WAL.
    TornTail(u64),
    /// A corrupt backend is rebuilt from the WAL.
    RebuildingBackend(String),
    /// A corrupt backend is replaced with the keyspace of a peer.
    FetchingBackend(String),
    /// An interrupted snapshot installation is repeated.
    ResumingSnapshot(LogId),
    /// `--force-new-cluster` removes these members.
    Forcing(Vec<Member>),
    /// `--force-new-cluster` is left over from the previous start.
    ForceLeftOver,
    /// `--force-new-cluster` was given for a directory without data.
    ForceWithoutData,
    /// `--force-new-cluster` was given for the only member.
    AlreadyAlone,
    /// The data exceeded the default quota at its first start.
    NoQuota,
}

impl Notice {
    /// Whether the notice calls for the operator's attention.
    #[must_use]
    pub fn is_warning(&self) -> bool {
        !matches!(
            self,
            Self::Bootstrapping
                | Self::Joining(_)
                | Self::TornTail(_)
                | Self::ResumingSnapshot(_)
                | Self::AlreadyAlone
        )
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const FLAG: &str = "--force-new-cluster";
        match self {
            Self::Bootstrapping => f.write_str("bootstrapping a cluster"),
            Self::Joining(member) => write!(f, "joining a running cluster as member {member}"),
            Self::RepairingWal(corruption, None) => {
                write!(f, "repaired the corrupted WAL without data loss: {}", corruption.fact())
            }
            Self::RepairingWal(corruption, Some(last)) => write!(
                f,
                "repaired the corrupted WAL: {}; acknowledged entries up to {last} are lost: \
                 until they are replicated again, this member cannot lead and votes only for \
                 candidates that have them; if no such member is left, see {FLAG}",
                corruption.fact()
            ),
            Self::TornTail(bytes) => {
                write!(f, "truncating a torn write of {bytes} bytes in the WAL")
            }
            Self::RebuildingBackend(cause) => {
                write!(f, "{cause}; rebuilding the backend from the WAL, which has all entries")
            }
            Self::FetchingBackend(cause) => {
                write!(f, "{cause}; this member keeps voting, and fetches the keyspace from a peer")
            }
            Self::ResumingSnapshot(snapshot) => {
                write!(f, "installing snapshot {snapshot} into the backend")
            }
            Self::Forcing(removed) if removed.is_empty() => {
                write!(f, "{FLAG}: permanently discarding the lost entries")
            }
            Self::Forcing(removed) => {
                let name = |member: &Member| format!("{} ({})", NodeId(member.id), member.name);
                let names: Vec<String> = removed.iter().map(name).collect();
                write!(f, "{FLAG}: permanently removing {}", names.join(", "))
            }
            Self::ForceLeftOver => write!(
                f,
                "{FLAG} was already applied and is ignored: remove the flag; it takes effect \
                 again after one start without it"
            ),
            Self::ForceWithoutData => {
                write!(f, "{FLAG} is ignored: this member has no data")
            }
            Self::AlreadyAlone => write!(f, "{FLAG}: this member is already the only one"),
            Self::NoQuota => f.write_str(
                "the quota is disabled because this member started with more than the default of \
                 2 GiB; set --quota-backend-bytes, so that an alarm is raised before the disk is \
                 full",
            ),
        }
    }
}
