//! The outcome of a call, as its client receives it.

use std::fmt;

use quorate_core::api::etcdserverpb::{
    CompactionResponse, DeleteRangeResponse, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseRevokeResponse, LeaseTimeToLiveResponse, PutResponse, RangeResponse,
    ResponseHeader, TxnResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::api::{Failure, Response};
use quorate_core::router::Response as ApiResponse;

/// The outcome of a call.
#[derive(Clone, Debug)]
pub enum Reply {
    /// A put took effect.
    Put(PutResponse),
    /// A delete took effect.
    DeleteRange(DeleteRangeResponse),
    /// The result of a range.
    Range(RangeResponse),
    /// A transaction took effect, or was read.
    Txn(TxnResponse),
    /// A compaction took effect.
    Compact(CompactionResponse),
    /// A lease was granted.
    LeaseGrant(LeaseGrantResponse),
    /// A lease was revoked.
    LeaseRevoke(LeaseRevokeResponse),
    /// A lease was renewed, or is gone.
    KeepAlive(LeaseKeepAliveResponse),
    /// The remaining TTL of a lease.
    TimeToLive(LeaseTimeToLiveResponse),
    /// All leases.
    Leases(LeaseLeasesResponse),
    /// Leadership was transferred.
    Moved,
    /// Users or roles were changed, or the client has authenticated.
    Auth(Option<ResponseHeader>),
    /// The call was rejected, or the member was unavailable.
    Failed(Failure),
    /// The member exited during the call.
    Lost,
    /// No process was running to accept the call.
    NoMember,
}

impl Reply {
    /// Converts the router's response to a client.
    pub fn of(api_response: ApiResponse) -> Self {
        match api_response {
            ApiResponse::Applied(response) => Self::applied(response),
            ApiResponse::Range(found) => Self::Range(found.response()),
            ApiResponse::Txn(found) => Self::Txn(found.response()),
            ApiResponse::KeepAlive(renewed) => Self::KeepAlive(renewed),
            ApiResponse::TimeToLive(left) => Self::TimeToLive(left),
            ApiResponse::Leases(leases) => Self::Leases(leases),
            ApiResponse::Moved => Self::Moved,
            ApiResponse::Members(_)
            | ApiResponse::Status(_)
            | ApiResponse::Hash(_)
            | ApiResponse::HashKv(_)
            | ApiResponse::Alarms(_)
            | ApiResponse::LoggedIn(..)
            | ApiResponse::AuthStatus(_)
            | ApiResponse::Users(_)
            | ApiResponse::User(_)
            | ApiResponse::Roles(_)
            | ApiResponse::Role(_)
            | ApiResponse::Permitted
            | ApiResponse::V2(_)
            | ApiResponse::Stream(_) => panic!("no client of a plan asks for {api_response:?}"),
        }
    }

    /// Prepends the pages that the client has already received to the last page of a streamed
    /// range.
    pub fn behind(self, pages: Vec<Vec<KeyValue>>) -> Self {
        match self {
            Self::Range(last) => {
                let kvs = pages.into_iter().flatten().chain(last.kvs).collect();
                Self::Range(RangeResponse { kvs, ..last })
            }
            other => other,
        }
    }

    /// Converts the result of applying a client's command.
    pub fn applied(response: Response) -> Self {
        match response {
            Response::Put(put) => Self::Put(put),
            Response::DeleteRange(delete) => Self::DeleteRange(delete),
            Response::Txn(txn) => Self::Txn(txn),
            Response::Compact(compact) => Self::Compact(compact),
            Response::LeaseGrant(grant) => Self::LeaseGrant(grant),
            Response::LeaseRevoke(revoke) => Self::LeaseRevoke(revoke),
            Response::Auth(header) | Response::LoggedIn { header, .. } => Self::Auth(header),
            Response::Done
            | Response::Alarm(_)
            | Response::Downgrade(_)
            | Response::Members { .. }
            | Response::V2(_) => {
                panic!("no client of a plan sends this kind of command")
            }
        }
    }

    /// Whether the call succeeded or was rejected. Other members would respond the same way, so a
    /// retry is pointless.
    pub fn is_an_answer(&self) -> bool {
        match self {
            Self::Failed(Failure::Unavailable(_)) | Self::Lost | Self::NoMember => false,
            Self::Failed(Failure::Refused(_))
            | Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Range(_)
            | Self::Txn(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_)
            | Self::KeepAlive(_)
            | Self::TimeToLive(_)
            | Self::Leases(_)
            | Self::Auth(_)
            | Self::Moved => true,
        }
    }

    /// Returns the revision in the response header.
    pub fn revision(&self) -> Option<i64> {
        self.header().map(|header| header.revision)
    }

    /// Returns the response header, if any.
    pub fn header(&self) -> Option<&ResponseHeader> {
        match self {
            Self::Put(put) => put.header.as_ref(),
            Self::DeleteRange(delete) => delete.header.as_ref(),
            Self::Range(range) => range.header.as_ref(),
            Self::Txn(txn) => txn.header.as_ref(),
            Self::Compact(compact) => compact.header.as_ref(),
            Self::LeaseGrant(grant) => grant.header.as_ref(),
            Self::LeaseRevoke(revoke) => revoke.header.as_ref(),
            Self::KeepAlive(renewed) => renewed.header.as_ref(),
            Self::TimeToLive(left) => left.header.as_ref(),
            Self::Leases(leases) => leases.header.as_ref(),
            Self::Auth(header) => header.as_ref(),
            Self::Moved | Self::Failed(_) | Self::Lost | Self::NoMember => None,
        }
    }
}

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Failed(failure) => failure.fmt(f),
            Self::Moved => f.write_str("moved"),
            Self::Lost => f.write_str("connection lost"),
            Self::NoMember => f.write_str("connection refused"),
            Self::Put(_)
            | Self::DeleteRange(_)
            | Self::Range(_)
            | Self::Txn(_)
            | Self::Compact(_)
            | Self::LeaseGrant(_)
            | Self::LeaseRevoke(_)
            | Self::KeepAlive(_)
            | Self::TimeToLive(_)
            | Self::Auth(_)
            | Self::Leases(_) => {
                write!(f, "at revision {}", self.revision().unwrap_or_default())
            }
        }
    }
}
