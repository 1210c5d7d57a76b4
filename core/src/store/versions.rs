//! The version of the cluster, as of the last applied entry.
//!
//! The row is there from the first entry on that is about versions. Until then any release can read
//! the log and the store; from then on only those that know of versions may take part.
//!
//! Not here: what follows from an entry (`version.rs`), when the leader writes one
//! (`member/versions.rs`).

use alloc::string::ToString;

use prost::Message;

use super::Store;
use super::apply::{Effects, Fact, Outcome};
use super::rows::{Damage, Row, RowKey};
use crate::api::etcdserverpb::{DowngradeInfo, DowngradeResponse};
use crate::api::{Response, Unavailable, wire};
use crate::types::NodeId;
use crate::version::{ClusterVersion, Release, Releases, Running};

/// The version; none if no entry was ever about versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Version(Option<ClusterVersion>);

impl Version {
    /// Its row, if there is one.
    pub fn row(self) -> Option<Row> {
        let ClusterVersion { release, target } = self.0?;
        let value =
            wire::ClusterVersion { release: Some(release.into()), target: target.map(Into::into) };
        Some(Row { key: RowKey::Version.encode(), value: Some(value.encode_to_vec().into()) })
    }

    /// Reads its row.
    pub fn parse(key: &[u8], value: &[u8]) -> Result<Self, Damage> {
        let damage = || Damage::row(key, "is not a valid version");
        let row = wire::ClusterVersion::decode(value).map_err(|_| damage())?;
        let wire::ClusterVersion { release, target } = row;
        let release = release.ok_or_else(damage)?.into();
        let version = Self(Some(ClusterVersion { release, target: target.map(Release::from) }));
        let same = version.row().is_some_and(|row| row.value.as_deref() == Some(value));
        if same { Ok(version) } else { Err(damage()) }
    }
}

impl Store {
    /// The version of the cluster.
    #[must_use]
    pub fn version(&self) -> ClusterVersion {
        self.version.0.unwrap_or(ClusterVersion::FIRST)
    }

    /// Whether only members that know of versions can read the log and the store.
    #[must_use]
    pub fn needs_versions(&self) -> bool {
        self.version.0.is_some()
    }

    /// Whether an entry may be proposed that only members can read who know of versions. After the first one,
    /// all others are turned away: so nobody is asked, and members may be down.
    pub fn may_require_versions(&self, known: &Releases) -> Result<(), Unavailable> {
        if self.needs_versions() {
            return Ok(());
        }
        known.can_read_versions(self.members().iter().map(|member| NodeId(member.id)))
    }

    /// The answer to a call about a downgrade. Its version has two numbers.
    #[must_use]
    pub fn downgrade_response(&self) -> DowngradeResponse {
        DowngradeResponse { header: self.header(), version: self.version().release.to_string() }
    }

    /// The downgrade that is under way.
    #[must_use]
    pub fn downgrade_info(&self) -> DowngradeInfo {
        let target = self.version().target;
        let target_version = target.map(Release::whole).unwrap_or_default();
        DowngradeInfo { enabled: target.is_some(), target_version }
    }

    /// A client begins a downgrade, or cancels the one that is under way.
    pub(super) fn downgrade(&mut self, ask: &wire::Downgrade, effects: &mut Effects) -> Outcome {
        let target = ask.target.map(Release::from);
        let version = self.version();
        if let Some(target) = target {
            version.check_target(target)?;
        }
        self.set_version(ClusterVersion { target, ..version }, effects);
        Ok(Response::Downgrade(self.downgrade_response()))
    }

    /// The leader has seen which releases the members run.
    pub(super) fn follow_releases(
        &mut self,
        running: wire::Running,
        effects: &mut Effects,
    ) -> Response {
        let running = Running::try_from(running).expect("a leader names two releases");
        self.set_version(self.version().among(running), effects);
        Response::Done
    }

    /// From now on, only members that know of versions may take part: an entry that the first release
    /// does not know makes it stop for ever.
    pub(super) fn require_versions(&mut self, effects: &mut Effects) {
        if !self.needs_versions() {
            self.set_version(self.version(), effects);
        }
    }

    fn set_version(&mut self, version: ClusterVersion, effects: &mut Effects) {
        let before = self.version.row();
        self.version = Version(Some(version));
        self.replace(before, self.version.row(), &mut effects.rows);
        effects.facts.push(Fact::Version(version));
        effects.version = true;
    }
}
