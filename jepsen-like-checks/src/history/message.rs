//! Requests and responses, with one type per message.
//!
//! These are etcd's messages without the fields that no checker uses. An absent limit, lease or
//! revision is `None` here and zero on the wire. The revision in the response header depends on the
//! request:
//!
//! ```text
//! Request::Put          -> Response::Put           revision of the put
//! Request::Range        -> Response::Range         revision of the member's store
//! Request::DeleteRange  -> Response::DeleteRange   revision of the delete, if it removed anything
//! Request::Txn          -> Response::Txn           revision of its writes, if there are any
//! Request::Compact      -> Response::Compact       revision of the store
//! Request::Lease...     -> Response::Lease...      revision of the store
//! ```

use std::num::{NonZeroI64, NonZeroU64};

use serde::{Deserialize, Serialize};

use super::lease::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use super::txn::{TxnRequest, TxnResponse, changed};
use super::{ByteString, KeyRange};

/// A revision of the store: 1 when empty, one more for each request that changed something.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Revision(pub i64);

/// The id of a lease. The wire's 0 means "no lease" and is `None` here.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Lease(NonZeroI64);

impl Lease {
    /// Converts a lease ID from the wire, where 0 means no lease.
    #[must_use]
    pub fn new(id: i64) -> Option<Self> {
        NonZeroI64::new(id).map(Self)
    }

    /// Returns the ID as it appears on the wire.
    #[must_use]
    pub fn id(self) -> i64 {
        self.0.get()
    }
}

/// A client request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Writes a key.
    Put(PutRequest),
    /// Reads a range of keys.
    Range(RangeRequest),
    /// Deletes a range of keys.
    DeleteRange(DeleteRangeRequest),
    /// Compares, then runs one of two lists of operations.
    Txn(TxnRequest),
    /// Discards the history before a revision.
    Compact(CompactRequest),
    /// Creates a lease.
    LeaseGrant(LeaseGrantRequest),
    /// Revokes a lease and deletes its keys.
    LeaseRevoke(LeaseRevokeRequest),
    /// Renews a lease.
    LeaseKeepAlive(LeaseKeepAliveRequest),
    /// Queries the remaining TTL of a lease.
    LeaseTimeToLive(LeaseTimeToLiveRequest),
    /// Lists all leases.
    LeaseLeases(LeaseLeasesRequest),
}

/// Writes a key.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutRequest {
    /// The key to write.
    #[serde(default)]
    pub key: ByteString,
    /// The value to write.
    #[serde(default)]
    pub value: ByteString,
    /// The lease to attach, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<Lease>,
    /// Whether to return the previous key-value.
    #[serde(default, skip_serializing_if = "is_false")]
    pub prev_kv: bool,
    /// Whether to keep the current value. The key must exist, and `value` must be empty (KV-17).
    #[serde(default, skip_serializing_if = "is_false")]
    pub ignore_value: bool,
    /// Whether to keep the current lease. The key must exist, and `lease` must be `None` (KV-17).
    #[serde(default, skip_serializing_if = "is_false")]
    pub ignore_lease: bool,
}

/// Reads a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RangeRequest {
    /// The first key.
    #[serde(default)]
    pub key: ByteString,
    /// The end, in etcd's convention: see [`KeyRange`].
    #[serde(default, skip_serializing_if = "is_empty")]
    pub range_end: ByteString,
    /// The maximum number of keys to return, or `None` for all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<NonZeroU64>,
    /// The revision to read at (at least 1), or `None` for the current one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<Revision>,
    /// Whether the member may respond from its local, possibly stale state.
    #[serde(default, skip_serializing_if = "is_false")]
    pub serializable: bool,
    /// Whether to return only the number of keys.
    #[serde(default, skip_serializing_if = "is_false")]
    pub count_only: bool,
    /// Whether to omit the values.
    #[serde(default, skip_serializing_if = "is_false")]
    pub keys_only: bool,
    /// Omits keys with a lower mod revision (KV-13).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_mod_revision: Option<Revision>,
    /// Omits keys with a higher mod revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_mod_revision: Option<Revision>,
    /// Omits keys with a lower create revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_create_revision: Option<Revision>,
    /// Omits keys with a higher create revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_create_revision: Option<Revision>,
}

impl RangeRequest {
    /// Whether the response lists every key in the range.
    pub(crate) fn lists_all_keys(&self, response: &RangeResponse) -> bool {
        !(response.more || self.count_only || self.is_filtered())
    }

    /// Whether the response proves that `key` does not exist.
    pub(crate) fn proves_absent(&self, response: &RangeResponse, key: &[u8]) -> bool {
        let is_returned = || response.kvs.binary_search_by(|kv| kv.key[..].cmp(key)).is_ok();
        self.lists_all_keys(response) && self.keys().contains(key) && !is_returned()
    }

    /// Returns the key range to read.
    #[must_use]
    pub fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }

    /// Whether any revision filter is set.
    #[must_use]
    pub fn is_filtered(&self) -> bool {
        self.min_mod_revision.is_some()
            || self.max_mod_revision.is_some()
            || self.min_create_revision.is_some()
            || self.max_create_revision.is_some()
    }

    /// Whether a key with these revisions passes the revision filters.
    #[must_use]
    pub fn admits(&self, create: Revision, modified: Revision) -> bool {
        self.min_mod_revision.is_none_or(|min| min <= modified)
            && self.max_mod_revision.is_none_or(|max| modified <= max)
            && self.min_create_revision.is_none_or(|min| min <= create)
            && self.max_create_revision.is_none_or(|max| create <= max)
    }
}

/// Deletes a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRangeRequest {
    /// The first key.
    #[serde(default)]
    pub key: ByteString,
    /// The end, in etcd's convention: see [`KeyRange`].
    #[serde(default, skip_serializing_if = "is_empty")]
    pub range_end: ByteString,
    /// Whether to return the deleted key-values.
    #[serde(default, skip_serializing_if = "is_false")]
    pub prev_kv: bool,
}

impl DeleteRangeRequest {
    /// Returns the key range to delete.
    #[must_use]
    pub fn keys(&self) -> KeyRange<'_> {
        KeyRange::new(&self.key, &self.range_end)
    }
}

/// Discards the history before a revision.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompactRequest {
    /// The oldest revision that stays readable.
    #[serde(default)]
    pub revision: Revision,
    /// Whether to respond only after the history is physically removed (KV-26).
    #[serde(default, skip_serializing_if = "is_false")]
    pub physical: bool,
}

/// The error with which the store rejected a request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rejection {
    /// The gRPC code, by name or number.
    pub code: String,
    /// The exact error message.
    pub message: String,
}

/// A successful response.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    /// The response to `Put`.
    Put(PutResponse),
    /// The response to `Range`.
    Range(RangeResponse),
    /// The response to `DeleteRange`.
    DeleteRange(DeleteRangeResponse),
    /// The response to `Txn`.
    Txn(TxnResponse),
    /// The response to `Compact`.
    Compact(CompactResponse),
    /// The response to `LeaseGrant`.
    LeaseGrant(LeaseGrantResponse),
    /// The response to `LeaseRevoke`.
    LeaseRevoke(LeaseRevokeResponse),
    /// The response to `LeaseKeepAlive`.
    LeaseKeepAlive(LeaseKeepAliveResponse),
    /// The response to `LeaseTimeToLive`.
    LeaseTimeToLive(LeaseTimeToLiveResponse),
    /// The response to `LeaseLeases`.
    LeaseLeases(LeaseLeasesResponse),
}

/// The response to a put.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PutResponse {
    /// The revision that the put created.
    pub revision: Revision,
    /// The previous key-value, if it existed and was requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prev_kv: Option<KeyValue>,
}

/// The response to a range request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RangeResponse {
    /// The member's current revision, regardless of the requested one.
    pub revision: Revision,
    /// The key-values, in the order received.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kvs: Vec<KeyValue>,
    /// Whether the limit truncated the result.
    #[serde(default, skip_serializing_if = "is_false")]
    pub more: bool,
    /// The number of keys in the range, regardless of the limit.
    #[serde(default)]
    pub count: i64,
}

/// The response to a delete.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteRangeResponse {
    /// The revision that the delete created, or the current one if it deleted nothing.
    pub revision: Revision,
    /// How many keys were removed.
    #[serde(default)]
    pub deleted: i64,
    /// The deleted key-values in key order, if requested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub prev_kvs: Vec<KeyValue>,
}

/// The response to a compaction.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CompactResponse {
    /// The current revision (KV-26).
    pub revision: Revision,
}

/// A key with its value and metadata.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KeyValue {
    /// The key.
    pub key: ByteString,
    /// The value. Empty in a keys-only response.
    #[serde(default)]
    pub value: ByteString,
    /// The revision at which the key was last created.
    #[serde(default)]
    pub create_revision: Revision,
    /// The revision of the newest put.
    pub mod_revision: Revision,
    /// The number of puts since the key was last created, including that one.
    #[serde(default)]
    pub version: i64,
    /// The attached lease, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<Lease>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde hands out references")]
pub(super) fn is_false(flag: &bool) -> bool {
    !flag
}

pub(super) fn is_empty(bytes: &ByteString) -> bool {
    bytes.is_empty()
}

impl Request {
    /// Returns the name of this kind of request in a history file.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Range(_) => "range",
            Self::DeleteRange(_) => "delete_range",
            Self::Txn(_) => "txn",
            Self::Compact(_) => "compact",
            Self::LeaseGrant(_) => "lease_grant",
            Self::LeaseRevoke(_) => "lease_revoke",
            Self::LeaseKeepAlive(_) => "lease_keep_alive",
            Self::LeaseTimeToLive(_) => "lease_time_to_live",
            Self::LeaseLeases(_) => "lease_leases",
        }
    }

    /// Returns the key range of a put, range or delete.
    #[must_use]
    pub fn keys(&self) -> Option<KeyRange<'_>> {
        match self {
            Self::Put(put) => Some(KeyRange::One(&put.key)),
            Self::Range(range) => Some(range.keys()),
            Self::DeleteRange(delete) => Some(delete.keys()),
            Self::Txn(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_)
            | Self::LeaseKeepAlive(_)
            | Self::LeaseTimeToLive(_)
            | Self::LeaseLeases(_) => None,
        }
    }

    /// Whether the response may carry the stale revision of a lagging member.
    #[must_use]
    pub fn is_serializable(&self) -> bool {
        match self {
            Self::Range(range) => range.serializable,
            Self::Txn(txn) => txn.is_serializable(),
            Self::LeaseKeepAlive(_) | Self::LeaseTimeToLive(_) | Self::LeaseLeases(_) => true,
            Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_) => false,
        }
    }

    /// Whether the request may modify the store, so that it matters even if its outcome is unknown.
    #[must_use]
    pub fn may_write(&self) -> bool {
        match self {
            Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_) => true,
            Self::Txn(txn) => !txn.is_read_only(),
            Self::Range(_)
            | Self::LeaseKeepAlive(_)
            | Self::LeaseTimeToLive(_)
            | Self::LeaseLeases(_) => false,
        }
    }
}

impl Response {
    /// Returns the name of this kind of response in a history file.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Put(_) => "put",
            Self::Range(_) => "range",
            Self::DeleteRange(_) => "delete_range",
            Self::Txn(_) => "txn",
            Self::Compact(_) => "compact",
            Self::LeaseGrant(_) => "lease_grant",
            Self::LeaseRevoke(_) => "lease_revoke",
            Self::LeaseKeepAlive(_) => "lease_keep_alive",
            Self::LeaseTimeToLive(_) => "lease_time_to_live",
            Self::LeaseLeases(_) => "lease_leases",
        }
    }

    /// Returns the revision that a put, delete or transaction created, if it changed anything.
    pub(crate) fn written_revision(&self) -> Option<Revision> {
        let changes = match self {
            Self::Put(_) => true,
            Self::DeleteRange(delete) => delete.deleted > 0,
            Self::Txn(txn) => changed(&txn.responses),
            Self::Range(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_)
            | Self::LeaseKeepAlive(_)
            | Self::LeaseTimeToLive(_)
            | Self::LeaseLeases(_) => false,
        };
        changes.then(|| self.revision())
    }

    /// Returns the revision in the response header.
    #[must_use]
    pub fn revision(&self) -> Revision {
        match self {
            Self::Put(put) => put.revision,
            Self::Range(range) => range.revision,
            Self::DeleteRange(delete) => delete.revision,
            Self::Txn(txn) => txn.revision,
            Self::Compact(compact) => compact.revision,
            Self::LeaseGrant(grant) => grant.revision,
            Self::LeaseRevoke(revoke) => revoke.revision,
            Self::LeaseKeepAlive(kept) => kept.revision,
            Self::LeaseTimeToLive(left) => left.revision,
            Self::LeaseLeases(leases) => leases.revision,
        }
    }
}
