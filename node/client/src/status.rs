//! Classifies and formats the gRPC status of a failed call.

use std::error::Error;

use quorate_common::causes::cause_of;
use quorate_core::api::Unavailable;
use tonic::{Code, Status};

use crate::failure::{Exit, Failure};

const NO_LEADER: &str = "etcdserver: no leader";
/// The exact text by which etcd's Go client recognizes that a request was not sent.
pub const NO_CONNECTION: &str = "there is no connection available";

/// Returns whether the member rejected the request because it is a learner.
pub fn is_of_learner(status: &Status) -> bool {
    status.message() == Unavailable::Learner.status().1
}

/// Returns whether the member rejected the request because it has no leader.
pub fn is_leaderless(status: &Status) -> bool {
    status.message() == NO_LEADER
}

/// Returns whether it is unknown if the request was executed.
pub fn is_unanswered(status: &Status) -> bool {
    // Only a status that tonic creates from a transport error has a source.
    status.code() == Code::Unavailable || status.source().is_some()
}

/// Returns whether the request was never sent, or the member guarantees that it did not process it
/// (RFC 9113 §8.7).
pub fn is_unprocessed(status: &Status) -> bool {
    // A gRPC proxy has reached no member.
    if status.code() == Code::Unavailable && status.message() == NO_CONNECTION {
        return true;
    }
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

/// Converts an error status to a command failure.
pub fn refusal(status: &Status) -> Failure {
    Failure::new(Exit::Error, error_text(status))
}

/// Formats a status as etcdctl does: etcd's own errors without their code, and all others with it.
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
    fn status_is_formatted_like_etcdctl() {
        let known = Status::not_found("etcdserver: requested lease not found");
        assert_eq!(error_text(&known), "etcdserver: requested lease not found");
        let other = Status::cancelled("enough");
        assert_eq!(error_text(&other), "rpc error: code = Canceled desc = enough");
    }
}
