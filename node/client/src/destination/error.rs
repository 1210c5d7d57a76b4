//! Classifies the errors of a destination.

use std::error::Error;
use std::{io, iter};

use object_store::RetryError;
use object_store::client::{HttpError, HttpErrorKind};
use rustix::io::Errno;

/// What a network file system returns while its server is unreachable. A soft NFS mount uses `EIO`.
const TRANSIENT_ERRNOS: [Errno; 15] = [
    Errno::AGAIN,
    Errno::BUSY,
    Errno::CONNABORTED,
    Errno::CONNREFUSED,
    Errno::CONNRESET,
    Errno::HOSTDOWN,
    Errno::HOSTUNREACH,
    Errno::INTR,
    Errno::IO,
    Errno::NETDOWN,
    Errno::NETRESET,
    Errno::NETUNREACH,
    Errno::NOTCONN,
    Errno::STALE,
    Errno::TIMEDOUT,
];
/// The transient errors of S3 and STS whose status does not show that.
const TRANSIENT_CODES: [&str; 5] =
    ["RequestTimeout", "SlowDown", "OperationAborted", "Throttling", "IDPCommunicationError"];

/// Returns whether a retry of the request may succeed without any action by the operator.
pub fn is_transient(error: &io::Error) -> bool {
    if let Some((status, code)) = response(error) {
        return matches!(status, 408 | 429 | 500..) || TRANSIENT_CODES.contains(&code);
    }
    if let Some(error) = causes::<HttpError>(error).next() {
        return error.kind() == HttpErrorKind::Request;
    }
    error.kind() == io::ErrorKind::TimedOut
        || causes(error).filter_map(Errno::from_io_error).any(|it| TRANSIENT_ERRNOS.contains(&it))
}

/// Returns the HTTP status and the error code, if a server responded.
pub(crate) fn response(error: &io::Error) -> Option<(u16, &str)> {
    let error = causes::<RetryError>(error).next()?;
    Some((error.status()?.as_u16(), error.body().unwrap_or_default()))
}

/// Returns the errors of one type among an error and its sources.
pub(crate) fn causes<'a, E: Error + 'static>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a E> {
    iter::successors(Some(error), |&error| error.source()).filter_map(|error| error.downcast_ref())
}
