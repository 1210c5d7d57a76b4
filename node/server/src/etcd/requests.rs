//! Decodes the requests in etcd's WAL: every kind of `InternalRaftRequest` of etcd 3.4 to 3.7.
//!
//! As in etcd, unknown fields within a known kind are ignored. Newer clients send them.

use bytes::Bytes;
use prost::{Message, Oneof};
use quorate_core::api::etcdserverpb::{
    AlarmRequest, AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest, TxnRequest,
};

use super::v2;
use super::wal::{Entry, REQUEST};

/// The sender of a request, while authentication is enabled.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Header {
    #[prost(string, tag = "2")]
    pub user: String,
    #[prost(uint64, tag = "3")]
    pub auth_revision: u64,
}

/// etcd's `InternalRaftRequest`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(message, optional, tag = "100")]
    pub header: Option<Header>,
    /// `None` if the kind is unknown.
    #[prost(
        oneof = "Kind",
        tags = "2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 1000, 1011, 1012, 1013, 1100, 1101, 1102, 1103, \
                1104, 1105, 1106, 1107, 1200, 1201, 1202, 1203, 1204, 1300, 1301, 1302, 9900"
    )]
    pub kind: Option<Kind>,
}

/// The body of a request. Those that the conversion does not need stay encoded.
#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Kind {
    #[prost(message, tag = "2")]
    V2(v2::Request),
    #[prost(bytes = "bytes", tag = "3")]
    Range(Bytes),
    #[prost(message, tag = "4")]
    Put(PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(TxnRequest),
    #[prost(message, tag = "7")]
    Compaction(CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(AlarmRequest),
    #[prost(message, tag = "11")]
    LeaseCheckpoint(Checkpoints),
    #[prost(message, tag = "1000")]
    AuthEnable(AuthEnableRequest),
    #[prost(message, tag = "1011")]
    AuthDisable(AuthDisableRequest),
    #[prost(bytes = "bytes", tag = "1012")]
    Authenticate(Bytes),
    #[prost(bytes = "bytes", tag = "1013")]
    AuthStatus(Bytes),
    #[prost(message, tag = "1100")]
    UserAdd(AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(AuthUserDeleteRequest),
    #[prost(bytes = "bytes", tag = "1102")]
    UserGet(Bytes),
    #[prost(message, tag = "1103")]
    UserChangePassword(AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(AuthUserRevokeRoleRequest),
    #[prost(bytes = "bytes", tag = "1106")]
    UserList(Bytes),
    #[prost(bytes = "bytes", tag = "1107")]
    RoleList(Bytes),
    #[prost(message, tag = "1200")]
    RoleAdd(AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(AuthRoleDeleteRequest),
    #[prost(bytes = "bytes", tag = "1202")]
    RoleGet(Bytes),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(AuthRoleRevokePermissionRequest),
    #[prost(message, tag = "1300")]
    SetClusterVersion(SetClusterVersion),
    #[prost(message, tag = "1301")]
    SetAttributes(SetAttributes),
    #[prost(bytes = "bytes", tag = "1302")]
    SetDowngradeInfo(Bytes),
    #[prost(bytes = "bytes", tag = "9900")]
    DowngradeVersionTest(Bytes),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Checkpoints {
    #[prost(message, repeated, tag = "1")]
    pub leases: Vec<Checkpoint>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Checkpoint {
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The remaining TTL, or 0 after a renewal.
    #[prost(int64, tag = "2")]
    pub remaining: i64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SetClusterVersion {
    #[prost(bytes = "bytes", tag = "1")]
    pub version: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct SetAttributes {
    #[prost(uint64, tag = "1")]
    pub member: u64,
    #[prost(message, optional, tag = "2")]
    pub attributes: Option<Attributes>,
}

#[derive(Clone, PartialEq, Message, serde::Deserialize)]
#[serde(default)]
pub(crate) struct Attributes {
    #[prost(string, tag = "1")]
    name: String,
}

impl Request {
    /// Returns `None` if the data is malformed. A v2 request is usually logged without a wrapper.
    pub(crate) fn parse(data: &Bytes) -> Option<Self> {
        match v2::Request::parse(data) {
            Some(request) => Some(Self { header: None, kind: Some(Kind::V2(request)) }),
            None => Self::decode(data.clone()).ok(),
        }
    }
}

impl Kind {
    /// Decodes the request in an entry, if it has a known one.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        (entry.kind == REQUEST).then(|| Request::parse(&entry.data)?.kind)?
    }

    /// Returns the ID and name that a starting member publishes, if this is such a request.
    pub(crate) fn published_name(&self) -> Option<(u64, String)> {
        if let Self::SetAttributes(set) = self {
            return Some((set.member, set.attributes.clone()?.name));
        }
        let (path, value) = self.v2_put()?;
        let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
        let attributes: Attributes = serde_json::from_slice(value).ok()?;
        Some((u64::from_str_radix(id, 16).ok()?, attributes.name))
    }

    /// Returns the new cluster version, if this request sets it.
    pub(crate) fn cluster_version(&self) -> Option<&Bytes> {
        if let Self::SetClusterVersion(set) = self {
            return Some(&set.version);
        }
        self.v2_put().and_then(|(path, value)| (path == "/0/version").then_some(value))
    }

    fn v2_put(&self) -> Option<(&str, &Bytes)> {
        let Self::V2(v2::Request { method, path, value, .. }) = self else { return None };
        (method == "PUT").then_some((str::from_utf8(path).ok()?, value))
    }
}
