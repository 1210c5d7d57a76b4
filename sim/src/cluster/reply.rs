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
    /// What was read.
    Range(RangeResponse),
    /// A transaction took effect, or was read.
    Txn(TxnResponse),
    /// A compaction took effect.
    Compact(CompactionResponse),
    /// A lease began.
    LeaseGrant(LeaseGrantResponse),
    /// A lease was ended.
    LeaseRevoke(LeaseRevokeResponse),
    /// A lease was renewed, or is gone.
    KeepAlive(LeaseKeepAliveResponse),
    /// How long a lease still lives.
    TimeToLive(LeaseTimeToLiveResponse),
    /// All leases.
    Leases(LeaseLeasesResponse),
    /// Another member leads.
    Moved,
    /// Users or roles were changed, or the client has logged in.
    Auth(Option<ResponseHeader>),
    /// It was refused, or the member gave up.
    Failed(Failure),
    /// The member ended while it had the call.
    Lost,
    /// There was no process to take the call.
    NoMember,
}

impl Reply {
    /// What a member answered a client.
    pub fn of(told: ApiResponse) -> Self {
        match told {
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
            | ApiResponse::Stream(_) => panic!("no client of a plan asks for {told:?}"),
        }
    }

    /// The whole answer to a streamed range, of which the client has taken these pages already.
    pub fn behind(self, pages: Vec<Vec<KeyValue>>) -> Self {
        match self {
            Self::Range(last) => {
                let kvs = pages.into_iter().flatten().chain(last.kvs).collect();
                Self::Range(RangeResponse { kvs, ..last })
            }
            other => other,
        }
    }

    /// What a store answered when it applied a client's command.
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
                panic!("no client asks for what has no answer")
            }
        }
    }

    /// Whether the store answered or refused. Other members would say the same, so there is no need
    /// to ask them.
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

    /// The revision that an answer shows.
    pub fn revision(&self) -> Option<i64> {
        self.header().map(|header| header.revision)
    }

    /// Its header.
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
            Self::Failed(why) => why.fmt(f),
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
