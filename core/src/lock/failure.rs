//! Errors of the Lock and Election services, with etcd's messages.

use crate::api::{Code, Failure as CallFailure, Unavailable};

/// The reason why a Lock or Election call failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// An underlying request failed.
    Call(CallFailure),
    /// The contender's key was deleted, or its lease expired.
    SessionExpired,
    /// The key of a candidate, or of a proclaiming leader, no longer exists.
    NotLeader,
    /// The election has no leader.
    NoLeader,
    /// The request has no `leader` field.
    NoLeaderKey,
}

impl Failure {
    /// Returns the gRPC code and message.
    #[must_use]
    pub const fn status(self) -> (Code, &'static str) {
        match self {
            // In etcd, these errors originate outside the service, so they keep their codes.
            Self::Call(CallFailure::Unavailable(
                error @ (Unavailable::Learner
                | Unavailable::NoLeader
                | Unavailable::NeverProposed
                | Unavailable::Stopped),
            )) => error.status(),
            Self::Call(error) => (Code::Unknown, error.status().1),
            Self::SessionExpired => (Code::Unknown, "mutex: session is expired"),
            Self::NotLeader => (Code::Unknown, "election: not leader"),
            Self::NoLeader => (Code::Unknown, "election: no leader"),
            Self::NoLeaderKey => (Code::Unknown, "\"leader\" field must be provided"),
        }
    }
}

impl From<CallFailure> for Failure {
    fn from(error: CallFailure) -> Self {
        Self::Call(error)
    }
}
