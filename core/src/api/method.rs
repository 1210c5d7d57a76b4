//! The API methods, and the privilege that each requires when auth is enabled (AU-8 to AU-10).
//!
//! This table is the single source of truth, and `store/auth/permit.rs` enforces it. A method that
//! is missing here cannot be routed. A server test compares the table with the exposed services.

/// An API method.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[allow(missing_docs, reason = "each is named as in the API")]
pub enum Method {
    Range,
    RangeStream,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    LeaseLeases,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberList,
    MemberPromote,
    AlarmGet,
    AlarmChange,
    Status,
    Defragment,
    Hash,
    HashKv,
    Snapshot,
    MoveLeader,
    Downgrade,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    Authenticate,
    UserAdd,
    UserGet,
    UserList,
    UserDelete,
    UserChangePassword,
    UserGrantRole,
    UserRevokeRole,
    RoleAdd,
    RoleGet,
    RoleList,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    V2Keys,
}

/// The privilege that a method requires when auth is enabled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Right {
    /// No authentication is required.
    Nothing,
    /// Any valid token or certificate.
    Name,
    /// Permissions for the keys that the request reads or writes, including those attached to its
    /// leases.
    Keys,
    /// Users may query themselves and their own roles. Anything else requires the root role.
    Own,
    /// The root role.
    Root,
}

use Method as M;

/// Every method, with its gRPC path (HTTP path for the v2 API) and required privilege.
pub const METHODS: [(Method, &str, Right); 44] = [
    (M::Range, "/etcdserverpb.KV/Range", Right::Keys),
    (M::RangeStream, "/etcdserverpb.KV/RangeStream", Right::Keys),
    (M::Put, "/etcdserverpb.KV/Put", Right::Keys),
    (M::DeleteRange, "/etcdserverpb.KV/DeleteRange", Right::Keys),
    (M::Txn, "/etcdserverpb.KV/Txn", Right::Keys),
    (M::Compact, "/etcdserverpb.KV/Compact", Right::Root),
    (M::Watch, "/etcdserverpb.Watch/Watch", Right::Keys),
    (M::LeaseGrant, "/etcdserverpb.Lease/LeaseGrant", Right::Name),
    (M::LeaseRevoke, "/etcdserverpb.Lease/LeaseRevoke", Right::Keys),
    (M::LeaseKeepAlive, "/etcdserverpb.Lease/LeaseKeepAlive", Right::Keys),
    (M::LeaseTimeToLive, "/etcdserverpb.Lease/LeaseTimeToLive", Right::Keys),
    (M::LeaseLeases, "/etcdserverpb.Lease/LeaseLeases", Right::Keys),
    (M::MemberAdd, "/etcdserverpb.Cluster/MemberAdd", Right::Root),
    (M::MemberRemove, "/etcdserverpb.Cluster/MemberRemove", Right::Root),
    (M::MemberUpdate, "/etcdserverpb.Cluster/MemberUpdate", Right::Root),
    (M::MemberList, "/etcdserverpb.Cluster/MemberList", Right::Name),
    (M::MemberPromote, "/etcdserverpb.Cluster/MemberPromote", Right::Root),
    (M::AlarmGet, "/etcdserverpb.Maintenance/Alarm", Right::Name),
    (M::AlarmChange, "/etcdserverpb.Maintenance/Alarm", Right::Root),
    (M::Status, "/etcdserverpb.Maintenance/Status", Right::Name),
    (M::Defragment, "/etcdserverpb.Maintenance/Defragment", Right::Root),
    (M::Hash, "/etcdserverpb.Maintenance/Hash", Right::Root),
    (M::HashKv, "/etcdserverpb.Maintenance/HashKV", Right::Root),
    (M::Snapshot, "/etcdserverpb.Maintenance/Snapshot", Right::Root),
    (M::MoveLeader, "/etcdserverpb.Maintenance/MoveLeader", Right::Root),
    (M::Downgrade, "/etcdserverpb.Maintenance/Downgrade", Right::Root),
    (M::AuthEnable, "/etcdserverpb.Auth/AuthEnable", Right::Root),
    (M::AuthDisable, "/etcdserverpb.Auth/AuthDisable", Right::Root),
    (M::AuthStatus, "/etcdserverpb.Auth/AuthStatus", Right::Root),
    (M::Authenticate, "/etcdserverpb.Auth/Authenticate", Right::Nothing),
    (M::UserAdd, "/etcdserverpb.Auth/UserAdd", Right::Root),
    (M::UserGet, "/etcdserverpb.Auth/UserGet", Right::Own),
    (M::UserList, "/etcdserverpb.Auth/UserList", Right::Root),
    (M::UserDelete, "/etcdserverpb.Auth/UserDelete", Right::Root),
    (M::UserChangePassword, "/etcdserverpb.Auth/UserChangePassword", Right::Root),
    (M::UserGrantRole, "/etcdserverpb.Auth/UserGrantRole", Right::Root),
    (M::UserRevokeRole, "/etcdserverpb.Auth/UserRevokeRole", Right::Root),
    (M::RoleAdd, "/etcdserverpb.Auth/RoleAdd", Right::Root),
    (M::RoleGet, "/etcdserverpb.Auth/RoleGet", Right::Own),
    (M::RoleList, "/etcdserverpb.Auth/RoleList", Right::Root),
    (M::RoleDelete, "/etcdserverpb.Auth/RoleDelete", Right::Root),
    (M::RoleGrantPermission, "/etcdserverpb.Auth/RoleGrantPermission", Right::Root),
    (M::RoleRevokePermission, "/etcdserverpb.Auth/RoleRevokePermission", Right::Root),
    (M::V2Keys, "/v2/keys", Right::Root),
];

/// Checks that the table can be indexed by the enum's discriminant.
const _: () = {
    let mut at = 0;
    while at < METHODS.len() {
        assert!(METHODS[at].0 as usize == at, "METHODS is in the order of Method");
        at += 1;
    }
};

impl Method {
    /// Returns the privilege that the method requires.
    #[must_use]
    pub const fn right(self) -> Right {
        METHODS[self as usize].2
    }
}
