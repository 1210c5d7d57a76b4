//! The replicated cluster version.
//!
//! Its row is created by the first version entry. Until then, any release can read the log and the
//! store. Afterwards, only releases that support cluster versions may participate.

use alloc::string::ToString;

use prost::Message;

use super::effects::{Fact, Outcome, Recorder};
use super::rows::{Damage, Row, RowKey};
use crate::api::etcdserverpb::{DowngradeResponse, ResponseHeader};
use crate::api::{Response, wire};
use crate::version::{ClusterVersion, Release, Running};

/// The cluster version, or `None` before the first version entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Version(Option<ClusterVersion>);

impl Version {
    /// Returns the backend row, if there is one.
    pub(crate) fn row(self) -> Option<Row> {
        let ClusterVersion { release, target } = self.0?;
        let value =
            wire::ClusterVersion { release: Some(release.into()), target: target.map(Into::into) };
        Some(Row { key: RowKey::Version.encode(), value: Some(value.encode_to_vec().into()) })
    }

    /// Decodes the backend row.
    pub(crate) fn parse(key: &[u8], value: &[u8]) -> Result<Self, Damage> {
        let corrupt = || Damage::row(key, "is not a valid version");
        let row = wire::ClusterVersion::decode(value).map_err(|_| corrupt())?;
        let wire::ClusterVersion { release, target } = row;
        let release = release.ok_or_else(corrupt)?.into();
        let version = Self(Some(ClusterVersion { release, target: target.map(Release::from) }));
        let same = version.row().is_some_and(|row| row.value.as_deref() == Some(value));
        if same { Ok(version) } else { Err(corrupt()) }
    }

    pub(crate) fn current(self) -> ClusterVersion {
        self.0.unwrap_or(ClusterVersion::FIRST)
    }

    pub(crate) fn is_set(self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn downgrade_response(self, header: Option<ResponseHeader>) -> DowngradeResponse {
        DowngradeResponse { header, version: self.current().release.to_string() }
    }

    /// Applies a client's request to enable or cancel a downgrade.
    pub(super) fn downgrade(
        &mut self,
        request: &wire::Downgrade,
        out: &mut Recorder<'_>,
    ) -> Outcome {
        let target = request.target.map(Release::from);
        let version = self.current();
        if let Some(target) = target {
            version.check_target(target)?;
        }
        self.set_version(ClusterVersion { target, ..version }, out);
        Ok(Response::Downgrade(self.downgrade_response(out.header())))
    }

    /// Updates the cluster version from the releases that the leader observed.
    pub(super) fn follow_releases(
        &mut self,
        running: wire::Running,
        out: &mut Recorder<'_>,
    ) -> Response {
        let running = Running::try_from(running).expect("a leader names two releases");
        self.set_version(self.current().updated_for(running), out);
        Response::Done
    }

    /// Locks out releases without cluster version support, which could never get past an unknown
    /// entry.
    pub(super) fn require_versions(&mut self, out: &mut Recorder<'_>) {
        if !self.is_set() {
            self.set_version(self.current(), out);
        }
    }

    fn set_version(&mut self, version: ClusterVersion, out: &mut Recorder<'_>) {
        let before = self.row();
        self.0 = Some(version);
        out.replace(before, self.row());
        out.effects.facts.push(Fact::Version(version));
        out.effects.version = true;
    }
}
