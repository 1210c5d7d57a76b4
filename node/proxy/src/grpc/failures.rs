//! Interprets the status of a failed call to a member, for the proxy and for its client.

use std::error::Error;

use quorate_client::status::{NO_CONNECTION, is_of_learner, is_unprocessed};
use quorate_common::causes::cause_of;
use quorate_core::proxy::UpstreamFailure;
use tonic::{Code, ConnectError, Status, TimeoutExpired};

/// Classifies a failure of the connection or the member. Returns `None` for application errors and
/// expired deadlines.
pub(crate) fn classify(status: &Status) -> Option<UpstreamFailure> {
    if has_cause::<TimeoutExpired>(status) {
        return None;
    }
    let is_unsent =
        has_cause::<ConnectError>(status) || is_unprocessed(status) || is_of_learner(status);
    if is_unsent {
        Some(UpstreamFailure::Unsent)
    } else if status.source().is_some() {
        Some(UpstreamFailure::Broken)
    } else {
        (status.code() == Code::Unavailable).then_some(UpstreamFailure::Unserved)
    }
}

/// Whether the client's deadline has expired, here or at the member.
pub(crate) fn is_timeout(status: &Status) -> bool {
    matches!(status.code(), Code::DeadlineExceeded | Code::Cancelled)
}

/// Translates tonic's transport errors into statuses that a client understands.
pub(crate) fn client_status(status: Status) -> Status {
    if has_cause::<TimeoutExpired>(&status) {
        return Status::deadline_exceeded("context deadline exceeded");
    }
    match classify(&status) {
        Some(UpstreamFailure::Broken) => Status::unavailable(format!(
            "the connection to the member was lost, and the request may have been applied: {}",
            status.message()
        )),
        Some(UpstreamFailure::Unsent) if !is_of_learner(&status) => unreachable(),
        Some(UpstreamFailure::Unsent | UpstreamFailure::Unserved) | None => status,
    }
}

/// Returns the status for when no member is reachable. Clients retry even a write after it.
pub(crate) fn unreachable() -> Status {
    Status::unavailable(NO_CONNECTION)
}

fn has_cause<E: Error + 'static>(status: &Status) -> bool {
    cause_of::<E>(status).is_some()
}
