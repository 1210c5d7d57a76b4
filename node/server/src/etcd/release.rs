//! Which releases of etcd may have written a data directory, and how their results differ.
//!
//! etcd records its minor version, but patch releases also changed how entries are applied.

use std::ops::RangeInclusive;

use super::backend::Backend;
use super::requests::Kind;
use super::wal::Log;

/// The minor versions whose rules are known.
const OLDEST: u32 = 4;
const NEWEST: u32 = 7;

/// A change in how etcd applies entries: the first patch of 3.4, 3.5, 3.6 and 3.7 that has it.
#[derive(Clone, Copy)]
pub(crate) struct Fix([Option<u32>; 4]);

impl Fix {
    /// User and role changes advance the consistent index, so a restart does not repeat them.
    pub(crate) const AUTH_SAVES_INDEX: Self = Self([Some(8), Some(0), Some(0), Some(0)]);
    /// A permission with an empty key or range is rejected.
    pub(crate) const VALIDATES_PERMISSIONS: Self = Self([Some(25), Some(8), Some(0), Some(0)]);
    /// An administrator may use any lease, even with an outdated token.
    pub(crate) const ADMIN_OWNS_LEASES: Self = Self([Some(27), Some(10), Some(0), Some(0)]);
    /// Nested transactions need permissions.
    pub(crate) const AUTHORIZES_NESTED: Self = Self([Some(42), Some(28), Some(9), Some(0)]);
    /// A put in a transaction also needs the permissions for its lease and for `prev_kv`.
    pub(crate) const AUTHORIZES_PUT_OPTIONS: Self = Self([Some(44), Some(30), Some(11), Some(0)]);
    /// A learner is still listed as one after its peer URLs are updated.
    pub(crate) const UPDATE_KEEPS_LEARNER: Self = Self([None, Some(31), Some(12), Some(0)]);
    /// A NOSPACE alarm rejects puts in nested transactions.
    pub(crate) const CAPS_NESTED_PUTS: Self = Self([None, Some(33), Some(14), Some(1)]);
}

/// Three-valued logic, for results that may depend on something that etcd does not record. `min` is
/// "and", `max` is "or".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Verdict {
    No,
    Unknown,
    Yes,
}

impl From<bool> for Verdict {
    fn from(yes: bool) -> Self {
        if yes { Self::Yes } else { Self::No }
    }
}

/// The releases `3.minor.patches`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Release {
    pub minor: u32,
    patches: RangeInclusive<u32>,
}

impl Release {
    /// Infers the release that last ran on a directory. During an upgrade, it exceeds the cluster
    /// version.
    pub(crate) fn detect(backend: &Backend, log: &Log) -> Self {
        let owner = log.owner.map(|owner| owner.member.0);
        let (mut cluster, mut started, mut publishes_v3) = (backend.cluster_minor, None, false);
        for (index, entry) in &log.entries {
            let Some(kind) = Kind::of(entry) else { continue };
            cluster = kind.cluster_version().and_then(|version| minor_of(version)).or(cluster);
            if kind.published_name().is_some_and(|(id, _)| Some(id) == owner) {
                (started, publishes_v3) = (Some(*index), matches!(kind, Kind::SetAttributes(_)));
            }
        }
        let features = [backend.configuration.is_some().then_some(5), publishes_v3.then_some(6)];
        let bounds = features.into_iter().chain([cluster, backend.storage_minor]);
        let minor = bounds.flatten().fold(OLDEST, u32::max);
        // Only 3.5.1 to 3.5.19 fail to store the client URLs that a starting member publishes.
        let has_published =
            started.map_or_else(|| !log.entries.contains_key(&1), |index| index <= backend.applied);
        let lost_urls = has_published && owner.is_some_and(|id| backend.unpublished.contains(&id));
        Self { minor, patches: if minor == 5 && lost_urls { 1..=19 } else { 0..=u32::MAX } }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.minor <= NEWEST
    }

    pub(crate) fn has(&self, fix: Fix) -> Verdict {
        match fix.0[(self.minor.min(NEWEST) - OLDEST) as usize] {
            Some(first) if first <= *self.patches.start() => Verdict::Yes,
            Some(first) if first <= *self.patches.end() => Verdict::Unknown,
            Some(_) | None => Verdict::No,
        }
    }

    pub(crate) fn lacks(&self, fix: Fix) -> Verdict {
        match self.has(fix) {
            Verdict::No => Verdict::Yes,
            Verdict::Unknown => Verdict::Unknown,
            Verdict::Yes => Verdict::No,
        }
    }
}

/// Parses the minor number of `3.minor.patch`. A later major version exceeds all known ones.
pub(crate) fn minor_of(version: &[u8]) -> Option<u32> {
    let mut numbers = str::from_utf8(version).ok()?.split('.').map(str::parse::<u32>);
    let (major, minor) = (numbers.next()?.ok()?, numbers.next()?.ok()?);
    Some(if major > 3 { NEWEST + 1 } else { minor })
}
