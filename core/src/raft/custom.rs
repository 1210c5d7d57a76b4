//! The messages that members add to Raft's, for forwarded proposals and for leases.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

use super::Message;
use crate::request::requester_of;
use crate::types::{Index, LeaseId, LeaseLife, Term};

/// A message that Raft only carries. The member handles it.
#[derive(Clone, PartialEq, Debug)]
pub enum Custom {
    /// A client's command for the leader of exactly the envelope's term.
    Forward {
        /// The encoded command.
        command: Bytes,
    },
    /// Returns a forwarded command that can never enter the log in `term`, so that its origin can
    /// retry with the next leader.
    Returned {
        /// The term of the leader that it was forwarded to.
        term: Term,
        /// The encoded command, as it was forwarded.
        command: Bytes,
    },
    /// Lease requests for the leader of exactly the envelope's term.
    LeaseRequests {
        /// The requester's boot ID, which distinguishes responses to its earlier processes.
        boot: u64,
        /// A batch of client requests.
        requests: Vec<LeaseRequest>,
    },
    /// Responses to lease requests.
    LeaseResponses {
        /// The boot ID of the requests.
        boot: u64,
        /// The leader's applied index.
        index: Index,
        /// One response per request, in any order.
        responses: Vec<LeaseResponse>,
    },
}

/// A KeepAlive or TimeToLive request, forwarded to the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseRequest {
    /// The request number on the forwarding member.
    pub n: u64,
    /// Which lease.
    pub lease: LeaseId,
    /// True for KeepAlive.
    pub renew: bool,
}

/// The leader's response to a lease request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseResponse {
    /// The request number on the forwarding member.
    pub n: u64,
    /// The granted and remaining TTL, or `None` if the lease does not exist.
    pub life: Option<LeaseLife>,
}

/// Returns the name of a message's type, for traces and to identify simulated messages.
#[must_use]
pub const fn kind(message: &Message) -> &'static str {
    if let Message::Custom(custom) = message { custom.kind() } else { message.kind() }
}

impl Custom {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Forward { .. } => "Forward",
            Self::Returned { .. } => "Returned",
            Self::LeaseRequests { .. } => "LeaseRequests",
            Self::LeaseResponses { .. } => "LeaseResponses",
        }
    }
}

impl fmt::Display for Custom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind();
        match self {
            Self::Forward { command } => match requester_of(command) {
                Some(id) => write!(f, "{kind} {id}"),
                None => write!(f, "{kind} without a requester"),
            },
            Self::Returned { term, command } => match requester_of(command) {
                Some(id) => write!(f, "{kind} {id} of {term}"),
                None => write!(f, "{kind} without a requester"),
            },
            Self::LeaseRequests { boot, requests } => {
                write!(f, "{kind} {boot:x}")?;
                requests.iter().try_for_each(|request| write!(f, " {request}"))
            }
            Self::LeaseResponses { boot, index, responses } => {
                write!(f, "{kind} {boot:x} index={index}")?;
                responses.iter().try_for_each(|response| write!(f, " {response}"))
            }
        }
    }
}

impl fmt::Display for LeaseRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operation = if self.renew { "renew" } else { "ttl" };
        write!(f, "{}:{operation}:{}", self.n, self.lease)
    }
}

impl fmt::Display for LeaseResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.life {
            Some(life) => write!(f, "{}:{}/{}", self.n, life.left, life.granted),
            None => write!(f, "{}:none", self.n),
        }
    }
}
