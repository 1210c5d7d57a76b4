//! The request router: it takes a client's call from its arrival to its answer.
//!
//! ```text
//!   Call { caller, request }
//!     |
//!     |  admission      waits until the member is ready; refused if it needs a leader without one
//!     v
//!   Route --Ask---> consensus: a command is applied, a read index is confirmed, a lease renewed
//!     |  ^-----------------------------------------------------------------------+
//!     +--Look--> the store, for one page; again, as long as there is more
//!     |
//!     +--Send--> the client, a page of a streamed range; again, when it has taken that
//!     |
//!     +--Verify--> the hash of a password, for a log-in
//!     |
//!     +--Done--> one Response, or one Failure
//! ```
//! A driver (the server's tasks, the simulator's actor) asks [`Call::admission`], then does what
//! [`Route::next`] says until that is `Done`. It decides nothing itself. So the simulator tests
//! every decision about a call: whether it must wait, whether a read needs consensus, whether
//! another page follows.
//!
//! Invariants:
//! - Q1. Until the member is ready, clients see nothing of its state but `Status`.
//! - Q2. A linearizable read looks at the store only after a read index has been applied there that
//!   was requested after the call arrived; or, where the member decides alone what is committed, once
//!   all of that is applied.
//! - Q3. All pages of a read show one revision.
//! - Q4. While users are checked, no look at the store shows a client anything to which it has no
//!   right at that moment, and none is refused by a state that is older than its call.
//!
//! Not here: who has which right (`store/auth`).

mod access;
mod keep_alive;
mod login;
mod reading;
mod response;
mod room;
mod route;
mod stage;
mod waiters;

use alloc::string::String;
use alloc::vec::Vec;

use prost::Message as _;

use crate::api::etcdserverpb::downgrade_request::DowngradeAction;
use crate::api::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, DowngradeRequest, LeaseGrantRequest,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, TxnRequest,
};
use crate::api::wire::{AuthCommand, MemberChange, V2Change};
use crate::api::{Credentials, Method, TokenId, Unavailable};
use crate::request::{RequestLimits, TxnKind, check_txn, txn_kind};
use crate::types::{LeaseId, NodeId, Seconds};

pub use self::keep_alive::{KeepAliveLimits, KeepAlives, KeptAlive};
pub use self::response::Response;
pub use self::room::{DiskRoom, Past, Room, USUAL_QUOTA, quota};
pub use self::route::{Next, Route};
pub use self::waiters::{WaitLimits, Waiters};
#[allow(deprecated)]
pub use crate::compat::response_budget::{Reservation, ResponseBudget};
pub use crate::limits::{ResponseAction, ResponseId, ResponseLimits, ResponseMemory};

/// A call of the API, and its caller.
#[derive(Clone, PartialEq, Debug)]
pub struct Call {
    /// The caller.
    pub caller: Caller,
    /// The request.
    pub request: Request,
}

/// The caller.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Caller {
    /// The member itself. A client's call never gets this caller.
    System,
    /// A health check, which never waits: until the member is ready, it gets what the local store
    /// can answer, or is refused.
    Health,
    /// A client.
    Client {
        /// Whether it wants an error from a member that knows no leader (NL-2).
        needs_leader: bool,
        /// What it has shown to prove who it is.
        credentials: Credentials,
    },
}

/// A request, in the messages of the API.
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// Read pairs.
    Range(RangeRequest),
    /// Read pairs page by page, as the client takes them.
    RangeStream(RangeRequest),
    /// Put a pair.
    Put(PutRequest),
    /// Delete pairs.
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
    /// Hash the key space up to a revision.
    HashKv(i64),
    /// List the alarms of a kind; 0: all.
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
    /// Make a call that the driver carries out by itself.
    Permit(Method),
    /// Change users or roles, or whether users are checked. Passwords are hashed already.
    Auth(AuthCommand),
    /// Log in with a password, which the driver keeps.
    LogIn {
        /// The name of the user.
        user: String,
        /// The hash of the simple token that the client will get; none for a signed one.
        token: Option<TokenId>,
    },
    /// Whether users are checked.
    AuthStatus,
    /// List the users.
    Users,
    /// The roles of a user.
    User(String),
    /// List the roles.
    Roles,
    /// The permissions of a role.
    Role(String),
    /// Change the keys of API version 2.
    V2Change(V2Change),
    /// Read one of them, or a directory.
    V2Get(V2Get),
    /// Look for an event that somebody waits for.
    V2Wait(V2Wait),
}

/// A read of the keys of API version 2.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2Get {
    /// The key or directory ([`v2_path`](crate::store::v2_path)).
    pub path: String,
    /// Whether everything below a directory is shown, or only what is directly in it.
    pub recursive: bool,
    /// Whether the present state of this member will do.
    pub serializable: bool,
}

/// A look for an event of these keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct V2Wait {
    /// The key or directory ([`v2_path`](crate::store::v2_path)).
    pub path: String,
    /// Whether events of everything below a directory count.
    pub recursive: bool,
    /// The index from which on they count; 0: that of the next change.
    pub since: u64,
}

/// The state of a member, as far as the admission of calls depends on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemberState {
    /// It has caught up since it started (`member/ready.rs`).
    pub ready: bool,
    /// It knows a leader.
    pub led: bool,
    /// Some other member is known to run the first release, which stops for ever at an entry of the
    /// log that it does not know.
    pub outdated: bool,
    /// It is a learner.
    pub learner: bool,
    /// Whether all members are known to be able to read entries of the log about versions. It counts
    /// only for a call with such an entry.
    pub versions: Result<(), Unavailable>,
}

/// Whether a call is admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// Yes: go on with [`Route::new`].
    Enter,
    /// Not yet: ask again when the member is ready.
    Wait,
    /// No: this is its answer.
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
    /// A call of a client that does not require a leader.
    #[must_use]
    pub const fn of_client(request: Request) -> Self {
        let credentials = Credentials::None;
        Self { caller: Caller::Client { needs_leader: false, credentials }, request }
    }

    /// Whether a member in this state admits the call (Q1). Once the member is ready, a client that
    /// requires a leader is refused if there is none; before that it waits like all others.
    #[must_use]
    pub fn admission(&self, state: MemberState) -> Admission {
        let MemberState { ready, led, outdated, learner, versions } = state;
        match self.caller {
            Caller::System if outdated && self.request.is_new() => {
                Admission::Refuse(Unavailable::OldMember)
            }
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
            Caller::Client { needs_leader: true, .. } if !led => {
                Admission::Refuse(Unavailable::NoLeader)
            }
            Caller::Client { .. } if outdated && self.request.is_new() => {
                Admission::Refuse(Unavailable::OldMember)
            }
            Caller::Client { .. } if self.request.needs_versions() => {
                versions.map_or_else(Admission::Refuse, |()| Admission::Enter)
            }
            Caller::Client { .. } => Admission::Enter,
        }
    }
}

impl Request {
    /// Whether the first release would stop at its command: one about users or alarms, or a larger one
    /// than its fixed limits allow.
    fn is_new(&self) -> bool {
        let RequestLimits { bytes, txn_ops } = RequestLimits::USUAL;
        if let Self::Txn(txn) = self {
            let is_long = || check_txn(txn, txn_ops) != check_txn(txn, usize::MAX);
            return txn_kind(txn) == TxnKind::Write && (txn.encoded_len() > bytes || is_long());
        }
        matches!(self, Self::Auth(_) | Self::Alarm(_) | Self::ChangeMembers(_))
            || matches!(self, Self::Put(put) if put.encoded_len() > bytes)
            || matches!(self, Self::DeleteRange(delete) if delete.encoded_len() > bytes)
    }

    /// Whether its entry turns members away that know nothing of versions: it begins a downgrade, or
    /// changes keys of API version 2.
    #[must_use]
    pub fn needs_versions(&self) -> bool {
        let enable = DowngradeAction::Enable as i32;
        matches!(self, Self::Downgrade(ask) if ask.action == enable)
            || matches!(self, Self::V2Change(_))
    }

    /// Whether a learner answers it (CL-10).
    fn is_for_learners(&self) -> bool {
        match self {
            Self::Range(range) | Self::RangeStream(range) => range.serializable,
            Self::Permit(method) => *method == Method::Snapshot,
            other => matches!(other, Self::Status),
        }
    }

    /// Whether the local store is enough for what a health check, or another member that compares hashes,
    /// asks.
    fn is_local(&self) -> bool {
        matches!(self, Self::Range(RangeRequest { serializable: true, .. }) | Self::HashKv(_))
    }
}
