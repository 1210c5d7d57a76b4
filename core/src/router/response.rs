//! The successful results of calls.

use alloc::boxed::Box;

use crate::api::etcdserverpb::{
    AlarmResponse, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserGetResponse, AuthUserListResponse, HashKvResponse, HashResponse,
    LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseTimeToLiveResponse, MemberListResponse,
    ResponseHeader, StatusResponse,
};
use crate::api::{Header, Login, Response as Applied, Subject, V2Response};
use crate::store::{Found, FoundTxn};

/// The successful result of a call.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    /// The result of its applied command.
    Applied(Applied),
    /// The result of a range read.
    Range(Found),
    /// The result of a read-only transaction.
    Txn(FoundTxn),
    /// A lease was renewed, or does not exist.
    KeepAlive(LeaseKeepAliveResponse),
    /// The remaining time of a lease.
    TimeToLive(LeaseTimeToLiveResponse),
    /// All leases.
    Leases(LeaseLeasesResponse),
    /// All members.
    Members(MemberListResponse),
    /// The status of the member. The server adds the fields that the core does not know.
    Status(StatusResponse),
    /// A hash of all stored records.
    Hash(HashResponse),
    /// A hash of the keyspace.
    HashKv(HashKvResponse),
    /// All alarms.
    Alarms(AlarmResponse),
    /// Leadership was transferred.
    Moved,
    /// The caller may make this call.
    Permitted,
    /// This caller may open a stream.
    Stream(Subject),
    /// The password was correct, and the driver can issue a JWT.
    LoggedIn(Option<ResponseHeader>, Login),
    /// Whether auth is enabled.
    AuthStatus(AuthStatusResponse),
    /// All users.
    Users(AuthUserListResponse),
    /// The roles of a user.
    User(AuthUserGetResponse),
    /// All roles.
    Roles(AuthRoleListResponse),
    /// The permissions of a role.
    Role(AuthRoleGetResponse),
    /// The result of a v2 read or watch poll.
    V2(Box<V2Response>),
}

impl Response {
    /// Completes the header, which holds only a revision. A range gets its header when it is
    /// encoded, and some responses have none (CL-4).
    #[must_use]
    pub fn complete(mut self, header: &Header) -> Self {
        if let Some(partial) = self.header_mut() {
            header.complete(partial);
        }
        self
    }

    fn header_mut(&mut self) -> Option<&mut Option<ResponseHeader>> {
        match self {
            Self::Applied(Applied::Put(put)) => Some(&mut put.header),
            Self::Applied(Applied::DeleteRange(delete)) => Some(&mut delete.header),
            Self::Applied(Applied::Txn(txn)) => Some(&mut txn.header),
            Self::Applied(Applied::Compact(compact)) => Some(&mut compact.header),
            Self::Applied(Applied::LeaseGrant(grant)) => Some(&mut grant.header),
            Self::Applied(Applied::LeaseRevoke(revoke)) => Some(&mut revoke.header),
            Self::Applied(Applied::Alarm(alarm)) => Some(&mut alarm.header),
            Self::Applied(Applied::Downgrade(downgrade)) => Some(&mut downgrade.header),
            Self::Applied(
                Applied::Auth(header)
                | Applied::LoggedIn { header, .. }
                | Applied::Members { header, .. },
            )
            | Self::LoggedIn(header, _) => Some(header),
            Self::Txn(found) => Some(&mut found.header),
            Self::KeepAlive(renewed) => Some(&mut renewed.header),
            Self::TimeToLive(left) => Some(&mut left.header),
            Self::Leases(leases) => Some(&mut leases.header),
            Self::Members(members) => Some(&mut members.header),
            Self::Status(status) => Some(&mut status.header),
            Self::Hash(hash) => Some(&mut hash.header),
            Self::HashKv(hash) => Some(&mut hash.header),
            Self::Alarms(alarms) => Some(&mut alarms.header),
            Self::AuthStatus(status) => Some(&mut status.header),
            Self::Users(users) => Some(&mut users.header),
            Self::User(user) => Some(&mut user.header),
            Self::Roles(roles) => Some(&mut roles.header),
            Self::Role(role) => Some(&mut role.header),
            Self::Applied(Applied::Done | Applied::V2(_))
            | Self::V2(_)
            | Self::Range(_)
            | Self::Moved
            | Self::Permitted
            | Self::Stream(_) => None,
        }
    }
}
