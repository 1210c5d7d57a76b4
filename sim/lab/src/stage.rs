//! What each stage requires. Each includes the earlier ones.

use std::fmt;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Stage {
    Elections = 1,
    Replication,
    Persistence,
    Snapshots,
    KeyValue,
    Membership,
}

impl Stage {
    pub(crate) const ALL: [Self; 6] = [
        Self::Elections,
        Self::Replication,
        Self::Persistence,
        Self::Snapshots,
        Self::KeyValue,
        Self::Membership,
    ];

    pub(crate) fn number(self) -> u64 {
        self as u64
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Elections => "elections",
            Self::Replication => "replication",
            Self::Persistence => "persistence",
            Self::Snapshots => "snapshots",
            Self::KeyValue => "key-value service",
            Self::Membership => "membership changes",
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Stage {} ({})", self.number(), self.name())
    }
}
