//! What the status of a failed call says, and how it is told to the user.
//!
//! Not here: what is done about it (`client.rs`).

use std::error::Error;

use quorate_common::causes::cause_of;
use quorate_core::api::Unavailable;
use tonic::{Code, Status};

use crate::failure::{Exit, Failure};

/// The refusal of a member that knows no leader.
const NO_LEADER: &str = "etcdserver: no leader";

/// Whether a learner has refused what another member would do.
pub fn is_of_learner(status: &Status) -> bool {
    status.message() == Unavailable::Learner.status().1
}

/// Whether a member has refused because it knows no leader.
pub fn is_leaderless(status: &Status) -> bool {
    status.message() == NO_LEADER
}

/// Whether the status leaves open if the request was carried out.
pub fn is_unanswered(status: &Status) -> bool {
    // A status from the server has no source; one that tonic makes of a broken connection has.
    status.code() == Code::Unavailable || status.source().is_some()
}

/// Whether the request was never sent, or the member guarantees that it did not process it
/// (RFC 9113 §8.7).
pub fn is_unprocessed(status: &Status) -> bool {
    // `hyper` cancels the requests that are still queued when their connection closes.
    if cause_of::<hyper::Error>(status).is_some_and(hyper::Error::is_canceled) {
        return true;
    }
    cause_of::<h2::Error>(status).is_some_and(|error| match error.reason() {
        Some(h2::Reason::REFUSED_STREAM) => true,
        // `h2` reports a graceful GOAWAY only to the streams that the server did not accept.
        Some(h2::Reason::NO_ERROR) => error.is_go_away() && error.is_remote(),
        _ => false,
    })
}

/// The failure of a command whose request was answered with this status.
pub fn refusal(status: &Status) -> Failure {
    Failure::new(Exit::Error, error_text(status))
}

/// A status as etcdctl prints it: the errors of etcd without their code, all others with it.
pub fn error_text(status: &Status) -> String {
    if status.message().starts_with("etcdserver: ") {
        return status.message().to_owned();
    }
    // Go spells one of the names differently.
    let code = format!("{:?}", status.code()).replace("Cancelled", "Canceled");
    format!("rpc error: code = {code} desc = {}", status.message())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_told_as_etcdctl_tells_it() {
        let known = Status::not_found("etcdserver: requested lease not found");
        assert_eq!(error_text(&known), "etcdserver: requested lease not found");
        let other = Status::cancelled("enough");
        assert_eq!(error_text(&other), "rpc error: code = Canceled desc = enough");
    }
}
