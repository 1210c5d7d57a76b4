//! Lease requests and responses.
//!
//! A lease expires if it gets no keep-alive for its TTL, or a client revokes it. Its keys are then
//! deleted in one revision, in key order.
//!
//! Grants and revocations are linearized with all other requests. Keep-alives and TTL queries are
//! served from the leader's clock and bypass the Raft log, so the lease checker verifies them
//! instead of the linearizability checker.

use serde::{Deserialize, Serialize};

use super::message::{Lease, is_false};
use super::{ByteString, Revision};

/// Creates a lease.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseGrantRequest {
    /// The TTL in seconds. The store may grant a longer one (LE-2).
    #[serde(default)]
    pub ttl: i64,
    /// The lease ID, or `None` to let the store choose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<Lease>,
}

/// The response to a lease grant.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseGrantResponse {
    /// The current revision. A grant does not create one.
    pub revision: Revision,
    /// The id of the lease.
    pub lease: Lease,
    /// The time to live that was granted, in seconds.
    pub ttl: i64,
}

/// Revokes a lease and deletes its keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseRevokeRequest {
    /// The lease to revoke.
    pub lease: Lease,
}

/// The response to a lease revocation.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseRevokeResponse {
    /// The revision that deleted the keys, or the current one if no key was attached.
    pub revision: Revision,
}

/// Renews a lease. Each request on a keep-alive stream is a separate operation.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseKeepAliveRequest {
    /// The lease to renew.
    pub lease: Lease,
}

/// The response to a keep-alive.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseKeepAliveResponse {
    /// The revision of the responding member, which may be stale.
    pub revision: Revision,
    /// The new TTL in seconds, or 0 if the lease does not exist (LE-9).
    #[serde(default)]
    pub ttl: i64,
}

/// Queries the remaining TTL of a lease.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseTimeToLiveRequest {
    /// The lease to query.
    pub lease: Lease,
    /// Whether to return the attached keys.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keys: bool,
}

/// The response to a TTL query.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseTimeToLiveResponse {
    /// The revision of the responding member, which may be stale.
    pub revision: Revision,
    /// The remaining TTL in seconds. If the lease does not exist, this is -1 and `granted_ttl` is 0
    /// (LE-11).
    #[serde(default)]
    pub ttl: i64,
    /// The time to live that was granted, in seconds.
    #[serde(default)]
    pub granted_ttl: i64,
    /// The attached keys, if requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<ByteString>,
}

impl LeaseTimeToLiveResponse {
    /// Whether the lease does not exist. etcd also reports a negative TTL for an overdue lease, but
    /// with its granted TTL.
    pub(crate) fn is_gone(&self) -> bool {
        self.ttl < 0 && self.granted_ttl == 0
    }
}

/// Lists all leases.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseLeasesRequest {}

/// The response to a lease listing.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LeaseLeasesResponse {
    /// The revision of the responding member, which may be stale.
    pub revision: Revision,
    /// The leases known to the responding member, in any order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<Lease>,
}
