//! Errors returned to clients.
//!
//! There are two kinds, which must not be confused. A `RequestError` is part of the replicated result:
//! it is the same on every member, and the request had no effect. `Unavailable` is transient and
//! local to one member. Unless the variant documents otherwise, the request may still take effect.
//!
//! Codes and messages match etcd's exactly, because clients compare them.

use core::fmt;

/// The gRPC status codes that are used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Code {
    /// 3
    InvalidArgument,
    /// 4
    DeadlineExceeded,
    /// 5
    NotFound,
    /// 7
    PermissionDenied,
    /// 8
    ResourceExhausted,
    /// 2
    Unknown,
    /// 9
    FailedPrecondition,
    /// 11
    OutOfRange,
    /// 14
    Unavailable,
    /// 15
    DataLoss,
    /// 12
    Unimplemented,
    /// 16
    Unauthenticated,
}

impl Code {
    /// Returns the value of the `grpc-status` trailer.
    #[must_use]
    pub const fn number(self) -> i32 {
        match self {
            Self::Unknown => 2,
            Self::InvalidArgument => 3,
            Self::DeadlineExceeded => 4,
            Self::NotFound => 5,
            Self::PermissionDenied => 7,
            Self::ResourceExhausted => 8,
            Self::FailedPrecondition => 9,
            Self::OutOfRange => 11,
            Self::Unimplemented => 12,
            Self::Unavailable => 14,
            Self::DataLoss => 15,
            Self::Unauthenticated => 16,
        }
    }
}

/// The reason why a request was rejected. It had no effect on any member.
///
/// The discriminants must never change, because they feed the store's rolling hash
/// (`store/apply.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RequestError {
    /// A key of length zero.
    EmptyKey = 101,
    /// `ignore_value` or `ignore_lease` on a key that does not exist.
    KeyNotFound = 102,
    /// `ignore_value` together with a value.
    ValueProvided = 103,
    /// `ignore_lease` together with a lease.
    LeaseProvided = 104,
    /// Sort order or target outside the enum.
    InvalidSortOption = 105,
    /// A RangeStream request with a custom sort order.
    StreamSorted = 135,
    /// A RangeStream request with revision filters.
    StreamFiltered = 136,
    /// A read below the compact revision.
    Compacted = 106,
    /// A read above the current revision.
    FutureRevision = 107,
    /// A put that names a lease that does not exist.
    LeaseNotFound = 108,
    /// The encoded command is over `max-request-bytes`; or a name, a path, a member, a user or a
    /// role would be too large.
    TooLarge = 109,
    /// A transaction that would change a key twice (TX-8).
    DuplicateKey = 110,
    /// A transaction with too many compares or operations (TX-9).
    TooManyOps = 111,
    /// A lease with the requested ID already exists.
    LeaseExists = 112,
    /// A grant with a TTL of more than 9,000,000,000 s.
    LeaseTtlTooLarge = 113,
    /// The caller lacks the required permission (AU-6).
    PermissionDenied = 114,
    /// The request has no credentials, or a user name is empty.
    UserEmpty = 115,
    /// The token is unknown or expired, or the user's password has changed since it was issued.
    InvalidToken = 116,
    /// The JWT predates the current auth revision (AU-14).
    OldToken = 117,
    /// Authenticate was called while auth is disabled.
    AuthNotEnabled = 118,
    /// The user is unknown or the password is wrong.
    AuthFailed = 119,
    /// Password authentication was attempted for a user without a password.
    NoPasswordUser = 120,
    /// This member cannot sign tokens: it has only the public key.
    VerifyOnly = 121,
    /// Auth cannot be enabled, because the user `root` does not exist.
    NoRootUser = 122,
    /// Auth cannot be enabled, because the user `root` lacks the root role.
    NoRootRole = 123,
    /// A user with this name exists.
    UserExists = 124,
    /// No user has this name.
    UserNotFound = 125,
    /// A role with this name exists.
    RoleExists = 126,
    /// No role has this name.
    RoleNotFound = 127,
    /// A role with an empty name.
    RoleEmpty = 128,
    /// A grant without a permission.
    NoPermission = 129,
    /// The user does not have the role to be revoked.
    RoleNotGranted = 130,
    /// The role does not have the exact permission to be revoked.
    PermissionNotGranted = 131,
    /// The change would strip root of its privileges while auth is enabled (AU-3), or a permission
    /// has an invalid range.
    InvalidAuthManagement = 132,
    /// The NOSPACE alarm is active (MA-2).
    NoSpace = 133,
    /// The CORRUPT alarm is active (MA-3).
    Corrupt = 134,
    /// A member without a valid peer URL (CL-5).
    InvalidMemberUrls = 137,
    /// Another member has one of these peer URLs.
    PeerUrlsExist = 138,
    /// A member with this ID already exists.
    MemberExists = 139,
    /// The member ID is unknown, or belongs to a removed member.
    MemberNotFound = 140,
    /// Only a learner can be promoted (CL-9).
    NotLearner = 141,
    /// The learner lags too far behind the leader.
    LearnerNotReady = 142,
    /// The maximum number of learners has been reached.
    TooManyLearners = 143,
    /// The change would leave too few started voters (CL-11).
    NotEnoughStarted = 144,
    /// The change would leave the leader in contact with too few voters.
    Unhealthy = 145,
    /// The downgrade target is not a valid version.
    WrongTargetFormat = 146,
    /// The target of a downgrade is not one minor version below that of the cluster.
    InvalidTarget = 147,
    /// Another downgrade is in progress.
    DowngradeRuns = 148,
    /// The downgrade action is unknown.
    UnknownMethod = 149,
}

/// The reason why this member cannot serve a request right now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unavailable {
    /// The member has not caught up since it started. Only health checks get this error; client
    /// requests wait.
    NotReady,
    /// The request timed out. A write may still take effect.
    Timeout,
    /// The request timed out, and the leader changed meanwhile. A write may still take effect.
    TimeoutLeaderLost,
    /// No leader was known during the whole wait: the request never left this member.
    NeverProposed,
    /// No leader was available to serve a lease request (LE-10).
    NoLeader,
    /// A read was waiting when leadership changed.
    LeaderChanged,
    /// Too many committed entries wait to be applied; the request was not proposed.
    TooManyRequests,
    /// The member is shutting down. A write may still take effect.
    Stopped,
    /// Only the leader can do this.
    NotLeader,
    /// The transferee is not a member that can become leader.
    BadTransferee,
    /// The leadership transfer timed out.
    HandoverTimeout,
    /// No other member that could become leader is reachable.
    Unhealthy,
    /// Another member's release is unknown, because there has been no handshake with it since this
    /// member started.
    UnknownRelease,
    /// This member is a learner, and learners do not serve this method (CL-10).
    Learner,
    /// The response exceeds the memory available for responses. A write has taken effect.
    AnswerTooLarge,
    /// This member's data or WAL directory was deleted or moved, so it would lose a write (BO-11).
    DirectoryLost,
}

/// Any error returned to a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// A deterministic rejection. The request had no effect.
    Refused(RequestError),
    /// A transient error local to this member.
    Unavailable(Unavailable),
}

impl RequestError {
    /// Returns the gRPC code and message.
    #[must_use]
    pub const fn status(self) -> (Code, &'static str) {
        match self {
            Self::EmptyKey => (Code::InvalidArgument, "etcdserver: key is not provided"),
            Self::KeyNotFound => (Code::InvalidArgument, "etcdserver: key not found"),
            Self::ValueProvided => (Code::InvalidArgument, "etcdserver: value is provided"),
            Self::LeaseProvided => (Code::InvalidArgument, "etcdserver: lease is provided"),
            Self::InvalidSortOption => (Code::InvalidArgument, "etcdserver: invalid sort option"),
            Self::StreamSorted => {
                (Code::Unimplemented, "RangeStream does not support custom sort orders")
            }
            Self::StreamFiltered => {
                (Code::Unimplemented, "RangeStream does not support revision filters")
            }
            Self::Compacted => {
                (Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted")
            }
            Self::FutureRevision => {
                (Code::OutOfRange, "etcdserver: mvcc: required revision is a future revision")
            }
            Self::LeaseNotFound => (Code::NotFound, "etcdserver: requested lease not found"),
            Self::TooLarge => (Code::InvalidArgument, "etcdserver: request is too large"),
            Self::DuplicateKey => {
                (Code::InvalidArgument, "etcdserver: duplicate key given in txn request")
            }
            Self::TooManyOps => {
                (Code::InvalidArgument, "etcdserver: too many operations in txn request")
            }
            Self::LeaseExists => (Code::FailedPrecondition, "etcdserver: lease already exists"),
            Self::LeaseTtlTooLarge => (Code::OutOfRange, "etcdserver: too large lease TTL"),
            Self::PermissionDenied => (Code::PermissionDenied, "etcdserver: permission denied"),
            Self::UserEmpty => (Code::InvalidArgument, "etcdserver: user name is empty"),
            Self::InvalidToken => (Code::Unauthenticated, "etcdserver: invalid auth token"),
            Self::OldToken => (Code::InvalidArgument, "etcdserver: revision of auth store is old"),
            Self::AuthNotEnabled => {
                (Code::FailedPrecondition, "etcdserver: authentication is not enabled")
            }
            Self::AuthFailed => (
                Code::InvalidArgument,
                "etcdserver: authentication failed, invalid user ID or password",
            ),
            // These two are missing in etcd's error table, and therefore Unknown.
            Self::NoPasswordUser => (
                Code::Unknown,
                "auth: authentication failed, password was given for no password user",
            ),
            Self::VerifyOnly => {
                (Code::Unknown, "auth: token signing attempted with verify-only key")
            }
            Self::NoRootUser => (Code::FailedPrecondition, "etcdserver: root user does not exist"),
            Self::NoRootRole => {
                (Code::FailedPrecondition, "etcdserver: root user does not have root role")
            }
            Self::UserExists => (Code::FailedPrecondition, "etcdserver: user name already exists"),
            Self::UserNotFound => (Code::FailedPrecondition, "etcdserver: user name not found"),
            Self::RoleExists => (Code::FailedPrecondition, "etcdserver: role name already exists"),
            Self::RoleNotFound => (Code::FailedPrecondition, "etcdserver: role name not found"),
            Self::RoleEmpty => (Code::InvalidArgument, "etcdserver: role name is empty"),
            Self::NoPermission => (Code::InvalidArgument, "etcdserver: permission not given"),
            Self::RoleNotGranted => {
                (Code::FailedPrecondition, "etcdserver: role is not granted to the user")
            }
            Self::PermissionNotGranted => {
                (Code::FailedPrecondition, "etcdserver: permission is not granted to the role")
            }
            Self::InvalidAuthManagement => {
                (Code::InvalidArgument, "etcdserver: invalid auth management")
            }
            Self::NoSpace => (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"),
            Self::Corrupt => (Code::DataLoss, "etcdserver: corrupt cluster"),
            Self::InvalidMemberUrls => {
                (Code::InvalidArgument, "etcdserver: given member URLs are invalid")
            }
            Self::PeerUrlsExist => {
                (Code::FailedPrecondition, "etcdserver: Peer URLs already exists")
            }
            Self::MemberExists => (Code::FailedPrecondition, "etcdserver: member ID already exist"),
            Self::MemberNotFound => (Code::NotFound, "etcdserver: member not found"),
            Self::NotLearner => {
                (Code::FailedPrecondition, "etcdserver: can only promote a learner member")
            }
            Self::LearnerNotReady => (
                Code::FailedPrecondition,
                "etcdserver: can only promote a learner member which is in sync with leader",
            ),
            Self::TooManyLearners => {
                (Code::FailedPrecondition, "etcdserver: too many learner members in cluster")
            }
            // etcd's error table lists FailedPrecondition, but its servers return Unknown.
            Self::NotEnoughStarted => (
                Code::Unknown,
                "etcdserver: re-configuration failed due to not enough started members",
            ),
            Self::Unhealthy => (Code::Unavailable, "etcdserver: unhealthy cluster"),
            Self::WrongTargetFormat => {
                (Code::InvalidArgument, "etcdserver: wrong downgrade target version format")
            }
            Self::InvalidTarget => {
                (Code::InvalidArgument, "etcdserver: invalid downgrade target version")
            }
            Self::DowngradeRuns => {
                (Code::FailedPrecondition, "etcdserver: cluster has a downgrade job in progress")
            }
            Self::UnknownMethod => (Code::Unknown, "etcdserver: unknown method"),
        }
    }
}

impl Unavailable {
    /// Returns the gRPC code and message.
    #[must_use]
    pub const fn status(self) -> (Code, &'static str) {
        match self {
            Self::NotReady => (Code::Unavailable, "the member has not caught up since it started"),
            Self::Timeout => (Code::Unavailable, "etcdserver: request timed out"),
            Self::TimeoutLeaderLost => (
                Code::Unavailable,
                "etcdserver: request timed out, possibly due to previous leader failure",
            ),
            Self::NeverProposed => (Code::DeadlineExceeded, "context deadline exceeded"),
            Self::NoLeader => (Code::Unavailable, "etcdserver: no leader"),
            Self::LeaderChanged => (Code::Unavailable, "etcdserver: leader changed"),
            // etcd's error table lists ResourceExhausted, but its servers return Unknown.
            Self::TooManyRequests => (Code::Unknown, "etcdserver: too many requests"),
            Self::Stopped => (Code::Unavailable, "etcdserver: server stopped"),
            Self::NotLeader => (Code::FailedPrecondition, "etcdserver: not leader"),
            Self::BadTransferee => (Code::FailedPrecondition, "etcdserver: bad leader transferee"),
            // Missing in etcd's error table, and therefore Unknown.
            Self::HandoverTimeout => {
                (Code::Unknown, "etcdserver: request timed out, leader transfer took too long")
            }
            Self::Unhealthy => (Code::Unavailable, "etcdserver: unhealthy cluster"),
            Self::UnknownRelease => (
                Code::Unavailable,
                "a member has been unreachable since this one started, so its release is not \
                 known: start it, or remove it from the cluster",
            ),
            Self::Learner => {
                (Code::FailedPrecondition, "etcdserver: rpc not supported for learner")
            }
            Self::AnswerTooLarge => (
                Code::ResourceExhausted,
                "the response exceeds the free part of --response-memory-bytes: request fewer \
                 keys, or retry later; if the request was a write, it was applied",
            ),
            Self::DirectoryLost => (
                Code::FailedPrecondition,
                "this member's data or WAL directory was deleted or moved: save its data with \
                 `ctl snapshot save` before you stop it",
            ),
        }
    }

    /// Whether a write that failed with this error is guaranteed to have no effect.
    #[must_use]
    pub const fn surely_without_effect(self) -> bool {
        match self {
            Self::NotReady
            | Self::NeverProposed
            | Self::TooManyRequests
            | Self::NotLeader
            | Self::BadTransferee
            | Self::Unhealthy
            | Self::UnknownRelease
            | Self::Learner
            | Self::DirectoryLost => true,
            Self::Timeout
            | Self::TimeoutLeaderLost
            | Self::NoLeader
            | Self::LeaderChanged
            | Self::Stopped
            | Self::HandoverTimeout
            | Self::AnswerTooLarge => false,
        }
    }
}

impl Failure {
    /// Returns the gRPC code and message.
    #[must_use]
    pub const fn status(self) -> (Code, &'static str) {
        match self {
            Self::Refused(refusal) => refusal.status(),
            Self::Unavailable(unavailable) => unavailable.status(),
        }
    }
}

impl From<RequestError> for Failure {
    fn from(refusal: RequestError) -> Self {
        Self::Refused(refusal)
    }
}

impl From<Unavailable> for Failure {
    fn from(unavailable: Unavailable) -> Self {
        Self::Unavailable(unavailable)
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.status().1)
    }
}

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.status().1)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.status().1)
    }
}
