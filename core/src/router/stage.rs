//! The states of a request in the router, and the initial state for each kind of request.
//! `route.rs` has the transitions.

use super::login::LogIn;
use super::reading::ReadOp;
use super::{Request, Response};
use crate::api::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use crate::api::wire::command::Action;
use crate::api::{Method, Refusal, wire};
use crate::request::{
    RequestLimits, TxnKind, check_range, check_streamed_range, check_txn, kept_bytes, txn_kind,
};
use crate::store::{Found, PasswordHash, StreamCursor, Target, command_target};
use crate::types::{LeaseId, NodeId};

#[derive(Debug)]
pub(super) enum Stage {
    /// This command is to be proposed.
    Propose(Action),
    /// The command was proposed. A login is kept in case it must be retried.
    Proposed(Option<LogIn>),
    /// The command exceeds the capacity, and a NOSPACE alarm was proposed instead.
    NoSpace,
    /// The read waits for a read index.
    ReadIndex(ReadOp),
    /// The leader must renew a lease. The response carries this revision, read before the request,
    /// so that a client never sees a renewal at a later revision than the lease's removal.
    Renew(LeaseId, i64),
    /// The leader must return a lease's remaining TTL.
    TimeToLive(LeaseTimeToLiveRequest),
    /// Transfer leadership to this member, or to any other if `None`.
    Transfer(Option<NodeId>),
    /// The store may be read.
    Read(ReadOp),
    /// Send this page, then read the next.
    Send(Found, RangeRequest, StreamCursor),
    /// Check the password against this hash, which is `None` for an unknown user.
    Verify(LogIn, Option<PasswordHash>),
    Done(Response),
}

impl Stage {
    pub fn of(request: Request, limits: RequestLimits) -> Result<Self, Refusal> {
        Ok(match request {
            Request::Range(range) => {
                check_range(&range)?;
                let serializable = range.serializable;
                read_stage(ReadOp::Range(range, None), serializable)
            }
            Request::RangeStream(range) => {
                check_streamed_range(&range)?;
                let serializable = range.serializable;
                read_stage(ReadOp::Stream(range, None), serializable)
            }
            Request::Txn(txn) => match txn_kind(&txn) {
                TxnKind::Write => Self::Propose(Action::Txn(txn)),
                kind @ (TxnKind::LinearizableRead | TxnKind::SerializableRead) => {
                    check_txn(&txn, limits.txn_ops)?;
                    let serializable = kind == TxnKind::SerializableRead;
                    read_stage(ReadOp::Txn(txn, None), serializable)
                }
            },
            Request::Put(put) => Self::Propose(Action::Put(put)),
            Request::DeleteRange(delete) => Self::Propose(Action::DeleteRange(delete)),
            Request::Compact(compact) => Self::Propose(Action::Compact(compact)),
            Request::LeaseGrant(grant) => Self::Propose(Action::LeaseGrant(grant)),
            Request::LeaseRevoke(revoke) => Self::Propose(Action::LeaseRevoke(revoke)),
            Request::Auth(command) => Self::Propose(Action::Auth(command)),
            Request::Publish(name, client_urls) => {
                Self::Propose(Action::Publish(wire::Publish { id: 0, name, client_urls }))
            }
            Request::KeepAlive(lease) => Self::Read(ReadOp::Renewal(lease)),
            Request::TimeToLive(ask) => Self::TimeToLive(ask),
            Request::Leases => Self::Read(ReadOp::Leases),
            Request::Members { linearizable } => read_stage(ReadOp::Members, !linearizable),
            Request::Status => Self::Read(ReadOp::Status),
            Request::Hash => Self::Read(ReadOp::Hash(None)),
            Request::HashKv(revision) => Self::Read(ReadOp::HashKv(revision, None)),
            Request::Alarms(kind) => Self::ReadIndex(ReadOp::Alarms(kind)),
            Request::Alarm(request) => Self::Propose(Action::Alarm(request)),
            Request::ChangeMembers(change) => Self::Propose(Action::MemberChange(change)),
            Request::Downgrade(ask) => Self::ReadIndex(ReadOp::Downgrade(ask)),
            Request::MoveLeader(target) => Self::Transfer(Some(target)),
            Request::Resign => Self::Transfer(None),
            Request::Stream => Self::Read(ReadOp::Caller),
            Request::Permit(method) => Self::Read(ReadOp::Permit(method)),
            Request::LogIn { user, token } => {
                let log_in = LogIn { user, token, revision: 0, header: None };
                Self::ReadIndex(ReadOp::Password(log_in))
            }
            Request::AuthStatus => Self::ReadIndex(ReadOp::AuthStatus),
            Request::Users => Self::ReadIndex(ReadOp::Users),
            Request::User(name) => Self::ReadIndex(ReadOp::User(name)),
            Request::Roles => Self::ReadIndex(ReadOp::Roles),
            Request::Role(name) => Self::ReadIndex(ReadOp::Role(name)),
            Request::V2Change(change) => Self::Propose(Action::V2Change(change)),
            Request::V2Get(get) => {
                let serializable = get.serializable;
                read_stage(ReadOp::V2Key(get), serializable)
            }
            Request::V2Wait(wait) => Self::Read(ReadOp::V2Event(wait)),
        })
    }

    /// Whether the command has a put with `ignore_value`. False for an invalid transaction, which
    /// must fail validation instead of raising an alarm.
    pub fn keeps_values(&self, limits: RequestLimits) -> bool {
        let Self::Propose(action) = self else { return false };
        let is_invalid =
            || matches!(action, Action::Txn(txn) if check_txn(txn, limits.txn_ops).is_err());
        kept_bytes(action, |_| 1) > 0 && !is_invalid()
    }

    /// Returns the method and target to authorize, or `None` if this stage does not access the
    /// store.
    pub fn target(&self) -> Option<(Method, Target<'_>)> {
        match self {
            Self::Propose(action) => command_target(action),
            Self::Transfer(_) => Some((Method::MoveLeader, Target::Nothing)),
            Self::Read(read) => Some(read.target()),
            Self::Proposed(_)
            | Self::NoSpace
            | Self::ReadIndex(_)
            | Self::Renew(..)
            | Self::TimeToLive(_)
            | Self::Send(..)
            | Self::Verify(..)
            | Self::Done(_) => None,
        }
    }
}

/// Returns the first stage of a read. A serializable read needs no read index.
fn read_stage(read: ReadOp, serializable: bool) -> Stage {
    if serializable { Stage::Read(read) } else { Stage::ReadIndex(read) }
}
