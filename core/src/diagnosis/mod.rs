//! Explains what is wrong with a cluster.
//!
//! ```text
//!   Observer --observation--> each peer's Observations --view--> diagnose --> ctl status, /ui
//! ```
//! Members exchange observations, so one view describes every member that it can hear. They affect
//! nothing else.
//!
//! Invariants:
//! - A problem states evidence, not a guess: "b is unreachable from a and c", not "b has crashed".
//! - Only a member's own observation or a quorum can blame it. A minority blames its links.
//! - Unknown is not healthy.

mod availability;
mod clocks;
mod crashes;
mod evidence;
mod links;
mod members;
mod observer;
mod samples;
mod separation;
mod warnings;
mod words;

use alloc::string::String;
use alloc::vec::Vec;

use self::availability::Assessment;
pub use self::availability::Writes;
pub use self::clocks::MAX_CLOCK_OFFSET_MS;
pub use self::crashes::Crashes;
use self::evidence::Evidence;
pub use self::links::{LinkRow, LinkState};
pub use self::members::MemberRow;
pub use self::observer::{Observations, Observer};
pub use self::warnings::Warnings;
pub use self::words::Micros;
use crate::api::diagnosispb::View;
use crate::types::NodeId;

/// The state of a cluster, as far as the views show it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Diagnosis {
    pub writes: Writes,
    /// Describes `writes`.
    pub summary: String,
    /// Whether a quorum is connected, but has no leader yet.
    pub is_electing: bool,
    /// The members that have provided a view, and know that they cannot serve writes.
    pub unable: Vec<NodeId>,
    /// Sorted by name.
    pub members: Vec<MemberRow>,
    pub links: Vec<LinkRow>,
    pub problems: Vec<Problem>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Problem {
    pub kind: Kind,
    pub subject: Subject,
    /// One sentence with the evidence and a remedy.
    pub text: String,
}

/// Where the evidence places a problem.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Cluster,
    Member(NodeId),
    /// The links between one member and some others. The cause may be at either end.
    Links(NodeId, Vec<NodeId>),
}

/// The kinds of problems, most urgent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Kind {
    SeparateClusters,
    Alarm,
    Unreachable,
    Stalled,
    NotServing,
    HungDisk,
    FullDisk,
    Partition,
    SlowDisk,
    SlowLink,
    Snapshot,
    Lagging,
    Leaderless,
    Unobserved,
    Crashes,
    Elections,
    Identity,
    Dial,
    Storage,
    Resources,
    BlockedLog,
    ResponseMemory,
    Quota,
    Backup,
    Certificate,
    Clock,
    MixedReleases,
}

/// Combines any number of views of one cluster.
#[must_use]
pub fn diagnose(views: &[View]) -> Diagnosis {
    let evidence = &Evidence::new(views);
    let mut problems = members::problems(evidence);
    links::add_problems(evidence, &mut problems);
    problems.extend(clocks::problems(evidence));
    problems.extend(separation::problem(views, evidence));
    problems.sort_by_key(|problem| problem.kind);
    let unable = availability::unable(evidence, views);
    let Assessment { writes, summary, is_electing } =
        availability::assess(evidence, &problems, &unable);
    let members = evidence.ids().map(|id| MemberRow::new(evidence, id)).collect();
    Diagnosis {
        writes,
        summary,
        is_electing,
        unable,
        members,
        links: links::rows(evidence),
        problems,
    }
}

impl Subject {
    /// Returns the members that it involves.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        match self {
            Self::Cluster => Vec::new(),
            Self::Member(id) => [*id].into(),
            Self::Links(id, others) => [&[*id], &others[..]].concat(),
        }
    }
}

impl Kind {
    /// Returns its name in JSON.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::SeparateClusters => "separate_clusters",
            Self::Alarm => "alarm",
            Self::Unreachable => "unreachable",
            Self::Stalled => "stalled",
            Self::NotServing => "not_serving",
            Self::HungDisk => "hung_disk",
            Self::FullDisk => "full_disk",
            Self::Partition => "partition",
            Self::SlowDisk => "slow_disk",
            Self::SlowLink => "slow_link",
            Self::Snapshot => "snapshot",
            Self::Lagging => "lagging",
            Self::Leaderless => "leaderless",
            Self::Unobserved => "unobserved",
            Self::Crashes => "crashes",
            Self::Elections => "elections",
            Self::Identity => "identity",
            Self::Dial => "dial",
            Self::Storage => "storage",
            Self::Resources => "resources",
            Self::BlockedLog => "blocked_log",
            Self::ResponseMemory => "response_memory",
            Self::Quota => "quota",
            Self::Backup => "backup",
            Self::Certificate => "certificate",
            Self::Clock => "clock",
            Self::MixedReleases => "mixed_releases",
        }
    }
}
