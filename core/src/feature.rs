//! Feature levels, which enable new apply behavior once all members support it (CL-16).
//!
//! ```text
//!   handshake   each member reports the highest level that it supports
//!   router      proposes a command above the store's level only if all members reported its level
//!   apply       that command raises the store's level, which is persisted with the applied index
//!   handshake   a peer below the store's level is rejected
//! ```
//!
//! The level rises on first use, so a cluster can be rolled back until then. It is independent of
//! etcd's cluster version (`version.rs`), and never decreases.
//!
//! A member can be rolled back after it has reported its level. If it then receives a newer command
//! before its peers reject it, it exits without applying that command, and must be upgraded again.

use alloc::collections::BTreeMap;
use core::fmt;

use crate::api::Unavailable;
use crate::types::NodeId;

/// A set of apply behaviors. Each level includes all lower ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// Supported by every release.
    pub const BASE: Self = Self(0);
    /// A transaction may both put and delete a key (TX-17).
    pub const REPEATED_KEYS: Self = Self(1);
    /// The highest level that this release supports.
    pub const LATEST: Self = Self::REPEATED_KEYS;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The level that each member reported in its latest handshake.
#[derive(Clone, Debug, Default)]
pub struct ReportedLevels(BTreeMap<NodeId, FeatureLevel>);

impl ReportedLevels {
    /// Records a handshake. It replaces earlier ones, because the member may have been rolled back.
    pub fn note(&mut self, member: NodeId, level: FeatureLevel) {
        self.0.insert(member, level);
    }

    /// Whether all `members` support `level`. Fails if that depends on one that has not reported.
    pub(crate) fn all_support(
        &self,
        members: impl Iterator<Item = NodeId>,
        level: FeatureLevel,
    ) -> Result<bool, Unavailable> {
        let mut supported = Ok(true);
        for member in members {
            match self.0.get(&member) {
                Some(reported) if *reported < level => return Ok(false),
                Some(_) => {}
                None => supported = Err(Unavailable::UnknownRelease),
            }
        }
        supported
    }
}
