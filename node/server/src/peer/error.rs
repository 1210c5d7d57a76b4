//! The error of an HTTP request to a peer.

use std::fmt;

use http::StatusCode;

use super::handshake::{OTHER_CLUSTER, PeerRejection};

/// Why a request to a peer failed.
#[derive(PartialEq, Eq, Debug)]
pub enum PeerRequestError {
    /// The peer responded with an error.
    Rejected(PeerRejection),
    /// The error for a peer that has not been replaced.
    RunsEtcd,
    /// The peer was unreachable, or its response was invalid.
    Failed(String),
}

impl PeerRequestError {
    /// Whether the peer does not serve the requested path.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Rejected(it) if it.status == StatusCode::NOT_FOUND)
    }

    /// Whether the peer belongs to another cluster. The protocol reports this only in the body.
    pub fn is_cluster_mismatch(&self) -> bool {
        matches!(self, Self::Rejected(it) if it.text.contains(OTHER_CLUSTER))
    }
}

impl From<String> for PeerRequestError {
    fn from(reason: String) -> Self {
        Self::Failed(reason)
    }
}

impl fmt::Display for PeerRequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rejected(rejection) => rejection.fmt(f),
            Self::RunsEtcd => f.write_str("it runs etcd"),
            Self::Failed(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for PeerRequestError {}
