//! The cluster version: the etcd release whose features all members support (CL-15).
//!
//! ```text
//!   members run   3.6 3.6    3.7 3.6    3.7 3.7    3.7 3.7    3.7 3.6    3.6 3.6
//!   cluster         3.6        3.6        3.7        3.6        3.6        3.6
//!                                             downgrade to 3.6 --------> complete
//! ```
//! The leader proposes the releases that the members run whenever they would change the version
//! (`member/versions.rs`). [`ClusterVersion`] decides the effect at apply time, so entries that
//! were applied in between do no harm.
//!
//! Invariants:
//! - The version decreases only to the target of a downgrade, which is one minor version lower.
//! - No member participates with a release older than the cluster version.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::fmt;

use crate::api::{RequestError, wire};
use crate::types::NodeId;

/// An etcd release, such as 3.6.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Hash)]
pub struct Release {
    /// The major version.
    pub major: u64,
    /// The minor version.
    pub minor: u64,
}

/// The cluster version, and any downgrade in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClusterVersion {
    /// The version.
    pub release: Release,
    /// The target of a downgrade, until all members run it or it is canceled.
    pub target: Option<Release>,
}

/// The earliest and the latest release that members run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Running {
    /// The earliest one.
    pub earliest: Release,
    /// The latest one.
    pub latest: Release,
}

/// The releases that members have reported.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Releases(BTreeMap<NodeId, Release>);

/// A member's release is older than the cluster version. `Display` includes the remedy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReleaseTooOld {
    /// The member's release.
    pub runs: Release,
    /// The version of the cluster.
    pub cluster: Release,
}

impl Release {
    /// The etcd release at which every cluster starts.
    pub const FIRST: Self = Self { major: 3, minor: 6 };

    /// Parses a version as etcd does: `3.5`, `3.5.0` or `3.5.0-rc.1`. Only the major and minor
    /// numbers are kept.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let bare = text.split(['-', '+']).next()?;
        let mut numbers = bare.split('.').map(number);
        let release = Self { major: numbers.next()??, minor: numbers.next()?? };
        let is_valid = match numbers.next() {
            Some(patch) => patch.is_some() && numbers.next().is_none(),
            None => bare == text,
        };
        is_valid.then_some(release)
    }

    /// Formats the release with patch version 0, as in `3.6.0`.
    #[must_use]
    pub fn to_semver(self) -> String {
        format!("{self}.0")
    }

    /// Returns the previous minor release, the only valid downgrade target.
    #[must_use]
    pub fn previous(self) -> Option<Self> {
        Some(Self { minor: self.minor.checked_sub(1)?, ..self })
    }
}

/// Parses digits only, because `str::parse` also accepts a sign.
fn number(text: &str) -> Option<u64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok()).flatten()
}

impl ClusterVersion {
    /// The version of a cluster whose log has no version entry.
    pub const FIRST: Self = Self { release: Release::FIRST, target: None };

    /// Checks whether a downgrade to `target` may start.
    pub fn check_target(&self, target: Release) -> Result<(), RequestError> {
        if Some(target) != self.release.previous() {
            return Err(RequestError::InvalidTarget);
        }
        if self.target.is_some() { Err(RequestError::DowngradeRuns) } else { Ok(()) }
    }

    /// Returns the version that results when the members run these releases.
    #[must_use]
    pub fn updated_for(self, members: Running) -> Self {
        let Running { earliest, latest } = members;
        match self.target {
            // Only the release directly after the target can serve the downgraded cluster.
            Some(target) if target < self.release && earliest.previous() == Some(target) => {
                Self { release: target, ..self }
            }
            Some(target) if target == self.release && (earliest, latest) == (target, target) => {
                Self { target: None, ..self }
            }
            Some(_) => self,
            None => Self { release: self.release.max(earliest), ..self },
        }
    }

    /// Checks whether a member that `runs` this release may participate.
    pub fn admit(&self, runs: Release) -> Result<(), ReleaseTooOld> {
        let cluster = self.release;
        if runs < cluster { Err(ReleaseTooOld { runs, cluster }) } else { Ok(()) }
    }
}

impl Releases {
    /// Records a member's release.
    pub fn note(&mut self, member: NodeId, release: Release) {
        self.0.insert(member, release);
    }

    /// Returns the range of releases that `members` run, or `None` unless each has reported one and
    /// is active.
    pub fn running(
        &self,
        members: impl Iterator<Item = NodeId>,
        is_active: impl Fn(NodeId) -> bool,
    ) -> Option<Running> {
        let mut all = None;
        for member in members {
            let release = self.0.get(&member).copied().filter(|_| is_active(member))?;
            let Running { earliest, latest } =
                all.unwrap_or(Running { earliest: release, latest: release });
            all = Some(Running { earliest: earliest.min(release), latest: latest.max(release) });
        }
        all
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.release.fmt(f)?;
        self.target.map_or(Ok(()), |target| write!(f, ", with a downgrade to {target}"))
    }
}

impl fmt::Display for ReleaseTooOld {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { runs, cluster } = self;
        write!(
            f,
            "a member of version {runs} cannot join a cluster of version {cluster}: start it \
             with version {cluster} or later"
        )?;
        if Some(*runs) == cluster.previous() {
            write!(f, ", or downgrade the cluster first: quorate ctl downgrade enable {runs}")?;
        }
        Ok(())
    }
}

impl From<Release> for wire::Release {
    fn from(Release { major, minor }: Release) -> Self {
        Self { major, minor }
    }
}

impl From<wire::Release> for Release {
    fn from(wire::Release { major, minor }: wire::Release) -> Self {
        Self { major, minor }
    }
}

impl From<Running> for wire::Running {
    fn from(Running { earliest, latest }: Running) -> Self {
        Self { earliest: Some(earliest.into()), latest: Some(latest.into()) }
    }
}

impl TryFrom<wire::Running> for Running {
    type Error = ();

    fn try_from(wire::Running { earliest, latest }: wire::Running) -> Result<Self, ()> {
        let (earliest, latest) = (earliest.ok_or(())?.into(), latest.ok_or(())?.into());
        Ok(Self { earliest, latest })
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    const fn release(minor: u64) -> Release {
        Release { major: 3, minor }
    }

    #[test]
    fn versions_are_read_as_etcd_reads_them() {
        for text in ["3.5", "3.5.0", "3.5.21", "03.5", "3.5.0-rc.1", "3.5.0+x", "3.5.0-rc.1+x"] {
            assert_eq!(Release::parse(text), Some(release(5)), "{text:?}");
        }
        let wrong = ["", "3", "v3.5", "3.", "3.x", "3.5.", "3.5.0.1", "3.5-rc.1", "3.+5", "-3.5"];
        for text in wrong.into_iter().chain(["99999999999999999999.1", " 3.5", "3.5 "]) {
            assert_eq!(Release::parse(text), None, "{text:?}");
        }
    }

    #[test]
    fn version_rises_with_the_members_and_falls_only_to_a_downgrade_target() {
        let after = |version, target: Option<u64>, earliest, latest| {
            let before = ClusterVersion { release: release(version), target: target.map(release) };
            let members = Running { earliest: release(earliest), latest: release(latest) };
            let ClusterVersion { release, target } = before.updated_for(members);
            (release.minor, target.map(|target| target.minor))
        };
        for (version, target, earliest, latest, expected) in [
            (6, None, 6, 7, (6, None)),
            (6, None, 7, 8, (7, None)),
            // Members that were downgraded prematurely are rejected, and the version stays.
            (7, None, 6, 7, (7, None)),
            (7, Some(6), 7, 7, (6, Some(6))),
            (7, Some(6), 8, 8, (7, Some(6))),
            (6, Some(6), 6, 7, (6, Some(6))),
            (6, Some(6), 7, 7, (6, Some(6))),
            (6, Some(6), 6, 6, (6, None)),
        ] {
            let found = after(version, target, earliest, latest);
            assert_eq!(found, expected, "{version} {target:?} {earliest} {latest}");
        }
    }

    #[test]
    fn a_downgrade_goes_one_minor_version_back_and_there_is_one_at_a_time() {
        let idle = ClusterVersion { release: release(7), target: None };
        let busy = ClusterVersion { target: Some(release(6)), ..idle };
        assert_eq!(idle.check_target(release(6)), Ok(()));
        for minor in [5, 7, 8] {
            assert_eq!(idle.check_target(release(minor)), Err(RequestError::InvalidTarget));
            assert_eq!(busy.check_target(release(minor)), Err(RequestError::InvalidTarget));
        }
        assert_eq!(busy.check_target(release(6)), Err(RequestError::DowngradeRuns));
    }

    #[test]
    fn error_for_an_old_release_names_the_remedy() {
        let cluster = ClusterVersion { release: release(8), target: None };
        assert_eq!(cluster.admit(release(8)), Ok(()));
        assert_eq!(cluster.admit(release(9)), Ok(()));
        let error = |minor| cluster.admit(release(minor)).unwrap_err().to_string();
        assert_eq!(
            error(7),
            "a member of version 3.7 cannot join a cluster of version 3.8: start it with version \
             3.8 or later, or downgrade the cluster first: quorate ctl downgrade enable 3.7"
        );
        assert!(error(6).ends_with("start it with version 3.8 or later"), "{}", error(6));
    }
}
