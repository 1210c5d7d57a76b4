//! Reduces the error of a dial to its cause, for the diagnosis. The text itself can have URLs, and a
//! peer chooses part of it.

use quorate_common::net::tcp::DialError;
use quorate_core::api::diagnosispb::DialFailure;

use super::dial::RUNS_ETCD;
use super::error::PeerRequestError;
use super::handshake::{OLD_RELEASE, OTHER_CLUSTER};

/// Peers of every release give the reason for a rejection only as text. The first match decides.
const CAUSES: [(&str, DialFailure); 13] = [
    (OTHER_CLUSTER, DialFailure::OtherCluster),
    (OLD_RELEASE, DialFailure::OldRelease),
    (RUNS_ETCD, DialFailure::NotAPeerPort),
    ("this member cannot serve yet", DialFailure::Starting),
    ("has not joined its cluster yet", DialFailure::Starting),
    ("this is member ", DialFailure::OtherMember),
    ("data director", DialFailure::DataDirectory),
    ("timed out", DialFailure::NoResponse),
    ("TLS", DialFailure::Tls),
    ("certificate", DialFailure::Tls),
    ("received fatal alert", DialFailure::Tls),
    ("failed to lookup address", DialFailure::Unresolved),
    ("does not resolve", DialFailure::Unresolved),
];

pub(crate) fn classify(error: &DialError) -> DialFailure {
    let DialError::Other(text) = error else { return DialFailure::Refused };
    of_text(text)
}

/// Like [`classify`], for the result of a request.
pub(crate) fn of_request<T>(result: &Result<T, PeerRequestError>) -> DialFailure {
    result.as_ref().err().map_or(DialFailure::None, |error| of_text(&error.to_string()))
}

fn of_text(text: &str) -> DialFailure {
    let cause = CAUSES.iter().find(|(part, _)| text.contains(part));
    cause.map_or(DialFailure::NoResponse, |(_, failure)| *failure)
}
