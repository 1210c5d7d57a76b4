//! The states of a request in the router, and the initial state for each kind of request.
//! `route.rs` has the transitions.

use core::mem;

use super::login::LogIn;
use super::proposal::Proposal;
use super::reading::ReadOp;
use super::{Request, Response};
use crate::api::etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest};
use crate::api::wire::command::Action;
use crate::api::{Method, RequestError, wire};
use crate::request::{
    RequestLimits, TxnKind, check_range, check_streamed_range, check_txn, txn_kind,
};
use crate::store::{Found, PasswordHash, StreamCursor, Target, command_target};
use crate::types::{LeaseId, NodeId};

#[derive(Debug)]
pub(super) enum Stage {
    /// This command is to be proposed.
    Propose(Proposal),
    /// The command was proposed. A login is kept in case it must be retried.
    Proposed(Option<LogIn>),
    /// The command exceeds the capacity, and a NOSPACE alarm was proposed instead.
    NoSpace,
    /// A sole voter checks whether it can serve the read without a read index.
    SoleVoterRead(ReadOp),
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
    /// The response is ready.
    Done(Response),
    /// The call has failed, or the driver has taken its response.
    Finished,
}

impl Stage {
    pub(crate) fn of(request: Request, limits: RequestLimits) -> Result<Self, RequestError> {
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
                TxnKind::Write => Self::Propose(Proposal::of_puts(Action::Txn(txn), limits)),
                kind @ (TxnKind::LinearizableRead | TxnKind::SerializableRead) => {
                    check_txn(&txn, limits.txn_ops)?;
                    let serializable = kind == TxnKind::SerializableRead;
                    read_stage(ReadOp::Txn(txn, None), serializable)
                }
            },
            Request::Put(put) => Self::Propose(Proposal::of_puts(Action::Put(put), limits)),
            Request::DeleteRange(delete) => Self::propose(Action::DeleteRange(delete)),
            Request::Compact(compact) => Self::propose(Action::Compact(compact)),
            Request::LeaseGrant(grant) => Self::propose(Action::LeaseGrant(grant)),
            Request::LeaseRevoke(revoke) => Self::propose(Action::LeaseRevoke(revoke)),
            Request::Auth(command) => Self::propose(Action::Auth(command)),
            Request::Publish(name, client_urls) => {
                Self::propose(Action::Publish(wire::Publish { id: 0, name, client_urls }))
            }
            Request::KeepAlive(lease) => Self::Read(ReadOp::Renewal(lease)),
            Request::TimeToLive(ask) => Self::TimeToLive(ask),
            Request::Leases => Self::Read(ReadOp::Leases),
            Request::Members { linearizable } => read_stage(ReadOp::Members, !linearizable),
            Request::Status => Self::Read(ReadOp::Status),
            Request::Hash => Self::Read(ReadOp::Hash(None)),
            Request::HashKv(revision) => Self::Read(ReadOp::HashKv(revision, None)),
            Request::Alarms(kind) => Self::ReadIndex(ReadOp::Alarms(kind)),
            Request::Alarm(request) => Self::propose(Action::Alarm(request)),
            Request::ChangeMembers(change) => Self::propose(Action::MemberChange(change)),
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
            Request::V2Change(change) => Self::propose(Action::V2Change(change)),
            Request::V2Get(get) => {
                let serializable = get.serializable;
                read_stage(ReadOp::V2Key(get), serializable)
            }
            Request::V2Wait(wait) => Self::Read(ReadOp::V2Event(wait)),
        })
    }

    /// Returns the stage of a command without puts.
    pub(crate) fn propose(action: Action) -> Self {
        Self::Propose(Proposal::new(action))
    }

    /// Moves the stage out, for a transition that consumes it.
    pub(crate) fn take(&mut self) -> Self {
        mem::replace(self, Self::Finished)
    }

    /// Returns the method and target to authorize, for a stage that accesses the store.
    pub(crate) fn target(&self) -> (Method, Target<'_>) {
        match self {
            Self::Propose(proposal) => {
                command_target(&proposal.action).expect("a client can send it")
            }
            Self::Transfer(_) => (Method::MoveLeader, Target::Nothing),
            Self::Read(read) => read.target(),
            Self::Proposed(_)
            | Self::NoSpace
            | Self::SoleVoterRead(_)
            | Self::ReadIndex(_)
            | Self::Renew(..)
            | Self::TimeToLive(_)
            | Self::Send(..)
            | Self::Verify(..)
            | Self::Done(_)
            | Self::Finished => panic!("{self:?} reads nothing"),
        }
    }
}

/// Returns the first stage of a read. A serializable read needs no read index.
fn read_stage(read: ReadOp, serializable: bool) -> Stage {
    if serializable { Stage::Read(read) } else { Stage::ReadIndex(read) }
}
