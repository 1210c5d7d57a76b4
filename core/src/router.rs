//! The request router, which takes a client's call from arrival to response.
//!
//! ```text
//!   Call { caller, request }
//!     |
//!     |  admission      wait until the member is ready; reject if a required leader is missing
//!     v
//!   Route --Ask---> consensus: apply a command, confirm a read index, or renew a lease
//!     |
//!     +--Look--> read one page from the store; repeats while there is more
//!     |
//!     +--Send--> send one page of a streamed range; continues once the client accepts it
//!     |
//!     +--Verify--> check a password against its hash
//!     |
//!     +--Done--> one Response, or one Failure
//! ```
//! The driver checks [`Call::admission`], then follows [`Route::next`] until it returns `Done`. It
//! makes no decisions itself, so the simulator tests all of them: whether a call must wait, whether
//! a read needs consensus, and whether another page follows.
//!
//! Invariants:
//! - Until the member is ready, it serves clients only `Status`.
//! - A linearizable read accesses the store only after it has applied a read index requested after
//!   the call arrived. A sole voter needs only to have applied all committed entries.
//! - All pages of a read are at the same revision.
//! - With auth enabled, every store access is checked against the caller's current permissions. A
//!   call is never denied based on state older than the call.

mod access;
mod capacity;
mod keep_alive;
mod login;
mod proposal;
mod reading;
mod response;
mod route;
mod stage;
mod waiters;

use alloc::string::String;
use alloc::vec::Vec;

use crate::api::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, DowngradeRequest, LeaseGrantRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest,
};
use crate::api::wire::{AuthCommand, MemberChange, V2Change};
use crate::api::{Credentials, Method, TokenId, Unavailable};
use crate::request::RequestLimits;
use crate::types::{LeaseId, NodeId, Seconds};

pub use self::capacity::{DEFAULT_QUOTA, DiskSpace, QuotaHistory, WriteCapacity, quota};
pub use self::keep_alive::{KeepAliveLimits, KeepAlives, KeptAlive};
pub use self::response::Response;
pub use self::route::{Next, Route};
pub use self::waiters::{WaitLimits, Waiters};
pub use crate::limits::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};

/// An API request and its caller.
#[derive(Clone, PartialEq, Debug)]
pub struct Call {
    /// The caller.
    pub caller: Caller,
    /// The request.
    pub request: Request,
}

/// The origin of a call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    /// The member itself. A client's call never gets this caller.
    System,
    /// A health check, which never waits. Until the member is ready, it is either served from the
    /// local store or rejected.
    Health,
    /// A client.
    Client {
        /// Whether the call must fail if the member has no leader (NL-2).
        needs_leader: bool,
        /// The credentials that it presented.
        credentials: Credentials,
    },
}

/// An API request.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Read a range of keys.
    Range(RangeRequest),
    /// Stream a range of keys, page by page.
    RangeStream(RangeRequest),
    /// Put a key.
    Put(PutRequest),
    /// Delete a range of keys.
    DeleteRange(DeleteRangeRequest),
    /// Execute a transaction.
    Txn(TxnRequest),
    /// Compact the history below a revision.
    Compact(CompactionRequest),
    /// Grant a lease.
    LeaseGrant(LeaseGrantRequest),
    /// Revoke a lease.
    LeaseRevoke(LeaseRevokeRequest),
    /// Renew a lease.
    KeepAlive(LeaseId),
    /// Return the remaining time of a lease.
    TimeToLive(LeaseTimeToLiveRequest),
    /// List the leases that this member knows.
    Leases,
    /// List the members.
    Members {
        /// Whether the read is linearizable.
        linearizable: bool,
    },
    /// Return the status of this member.
    Status,
    /// Hash everything that this member stores.
    Hash,
    /// Hash the keyspace up to a revision.
    HashKv(i64),
    /// List the alarms of this type, or all if it is 0.
    Alarms(i32),
    /// Raise or disarm an alarm.
    Alarm(AlarmRequest),
    /// Add, remove, promote or update a member.
    ChangeMembers(MemberChange),
    /// Check, begin or cancel a downgrade.
    Downgrade(DowngradeRequest),
    /// Transfer leadership to this member.
    MoveLeader(NodeId),
    /// Transfer leadership to any other member.
    Resign,
    /// Announce this member's name and client URLs to all members.
    Publish(String, Vec<String>),
    /// Open a stream of watches or keep-alives.
    Stream,
    /// Only authorize a method, which the driver then executes itself.
    Permit(Method),
    /// Change users or roles, or enable or disable auth. Passwords are already hashed.
    Auth(AuthCommand),
    /// Authenticate with a password, which stays with the driver.
    LogIn {
        /// The name of the user.
        user: String,
        /// The hash of the simple token that the client will get, or `None` for a JWT.
        token: Option<TokenId>,
    },
    /// Return whether auth is enabled.
    AuthStatus,
    /// List the users.
    Users,
    /// Return a user's roles.
    User(String),
    /// List the roles.
    Roles,
    /// Return a role's permissions.
    Role(String),
    /// Write through the v2 API.
    V2Change(V2Change),
    /// Read a v2 key or directory.
    V2Get(V2Get),
    /// Poll for the next event of a v2 watch.
    V2Wait(V2Wait),
}

/// A v2 read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2Get {
    /// The key or directory ([`v2_path`](crate::store::v2_path)).
    pub path: String,
    /// Whether to return all descendants of a directory, instead of only its children.
    pub recursive: bool,
    /// Whether the local state is sufficient.
    pub serializable: bool,
}

/// One poll of a v2 watch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2Wait {
    /// The key or directory ([`v2_path`](crate::store::v2_path)).
    pub path: String,
    /// Whether to include the events of a directory's descendants.
    pub recursive: bool,
    /// The first index to match, or 0 for the next change.
    pub since: u64,
}

/// The member state that admission depends on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberState {
    /// It has caught up since it started (`member/ready.rs`).
    pub ready: bool,
    /// It knows a leader.
    pub has_leader: bool,
    /// It is a learner.
    pub learner: bool,
}

/// Whether a call is admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// Continue with [`Route::new`].
    Enter,
    /// Check again when the member is ready.
    Wait,
    /// Fail with this error.
    Refuse(Unavailable),
}

/// The limits of calls.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The minimum TTL of a lease. A shorter one is raised to it.
    pub lease_floor: Seconds,
    /// How large the commands of clients may be.
    pub requests: RequestLimits,
    /// How many keys or records may be read while the store is locked once.
    pub page: usize,
}

impl Call {
    /// Creates an anonymous client call that does not require a leader.
    #[must_use]
    pub const fn of_client(request: Request) -> Self {
        let credentials = Credentials::None;
        Self { caller: Caller::Client { needs_leader: false, credentials }, request }
    }

    /// Decides whether a member in `state` admits the call. A client that requires a leader waits
    /// like any other until the member is ready, and is rejected only if there is no leader then.
    #[must_use]
    pub fn admission(&self, state: MemberState) -> Admission {
        let MemberState { ready, has_leader, learner } = state;
        match self.caller {
            Caller::System => Admission::Enter,
            Caller::Health if ready || self.request.is_local() => Admission::Enter,
            Caller::Health => Admission::Refuse(Unavailable::NotReady),
            Caller::Client { .. } if learner && !self.request.is_for_learners() => {
                Admission::Refuse(Unavailable::Learner)
            }
            Caller::Client { .. } if !ready && matches!(self.request, Request::Status) => {
                Admission::Enter
            }
            Caller::Client { .. } if !ready => Admission::Wait,
            Caller::Client { needs_leader: true, .. } if !has_leader => {
                Admission::Refuse(Unavailable::NoLeader)
            }
            Caller::Client { .. } => Admission::Enter,
        }
    }
}

impl Request {
    /// Whether a learner serves this request (CL-10).
    fn is_for_learners(&self) -> bool {
        match self {
            Self::Range(range) | Self::RangeStream(range) => range.serializable,
            Self::Permit(method) => *method == Method::Snapshot,
            other => matches!(other, Self::Status),
        }
    }

    /// Whether the local store can serve this request from a health check or a peer's corruption
    /// check.
    fn is_local(&self) -> bool {
        matches!(self, Self::Range(RangeRequest { serializable: true, .. }) | Self::HashKv(_))
    }
}
