//! Where a call comes from.

use std::fmt;

use crate::plan::Stream;

/// Where a call comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CallOrigin {
    /// A client, with the number of its call.
    Client(usize, u32),
    /// A client that opens a watch stream.
    Stream(usize, Stream),
    /// A probe that is not one of the plan's clients.
    Observer,
    /// An operator's membership change.
    MemberChange,
    /// A read that exercises every range option, sent alongside the client call with this number.
    FieldRead(u32),
    /// An invalid request, sent alongside the client call with this number.
    InvalidRequest(u32),
    /// A query for users and roles, sent alongside the client call with this number.
    Roles(u32),
    /// This user, with a JWT issued at this auth revision.
    Signed(u8, u64),
    /// A probe that uses the token from this call immediately, or authenticates while this call
    /// changes the password.
    NewToken(u32),
    /// The member's publication of its name and URLs.
    Publish,
    /// The member's leadership transfer before shutdown.
    Resign,
    /// A call of a lock's waiter or holder, with its operation number.
    Lock(u64, u32),
    /// An automatic compaction, with its operation number.
    Compaction(u32),
    /// A v2 API request, with the number of the accompanying client call and, for a wait, the first
    /// event index.
    V2(u32, u64),
    /// The member's expiry of v2 keys.
    V2Expiry,
    /// The slow reader with this number.
    SlowRead(u32),
    /// The call with this number of an application under test.
    Application(u32),
}

impl CallOrigin {
    /// Returns the number of the history's operation, if the call is one.
    pub(crate) fn operation(self) -> Option<u32> {
        if let Self::Client(_, number)
        | Self::Compaction(number)
        | Self::Application(number)
        | Self::Lock(_, number) = self
        {
            Some(number)
        } else {
            None
        }
    }

    /// Whether the member itself made the call.
    pub(crate) fn is_own(self) -> bool {
        match self {
            Self::Publish | Self::Resign | Self::Compaction(_) | Self::V2Expiry => true,
            Self::Client(..)
            | Self::Stream(..)
            | Self::Observer
            | Self::MemberChange
            | Self::FieldRead(_)
            | Self::SlowRead(_)
            | Self::InvalidRequest(_)
            | Self::Roles(_)
            | Self::Signed(..)
            | Self::NewToken(_)
            | Self::Lock(..)
            | Self::Application(_)
            | Self::V2(..) => false,
        }
    }
}

/// Names a call in the trace.
impl fmt::Display for CallOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Client(_, number)
            | Self::Compaction(number)
            | Self::Application(number)
            | Self::Lock(_, number) => write!(f, "#{number}"),
            Self::Stream(client, _) => write!(f, "a new watch stream of c{client}"),
            Self::Observer => f.write_str("a probe"),
            Self::MemberChange => f.write_str("a membership change"),
            Self::FieldRead(number) => write!(f, "the range probe beside #{number}"),
            Self::InvalidRequest(number) => write!(f, "the invalid request beside #{number}"),
            Self::Roles(number) => write!(f, "the query of roles beside #{number}"),
            Self::Signed(..) => f.write_str("a probe with a JWT"),
            Self::NewToken(number) => write!(f, "the token probe after #{number}"),
            Self::Publish => f.write_str("its own publication"),
            Self::Resign => f.write_str("its own leadership transfer"),
            Self::V2(number, _) => write!(f, "the v2 request beside #{number}"),
            Self::V2Expiry => f.write_str("its own expiry of v2 keys"),
            Self::SlowRead(number) => write!(f, "slow reader {number}"),
        }
    }
}
