//! The handshake headers that identify a member's data directory.
//!
//! ```text
//!   quorate-directory: 5f3a...7.91c0..   directory ID, start number and start token
//!   quorate-earlier: 4d02...77b1..       tokens of earlier starts, newest first
//!   quorate-joined: 1                    the member votes and acknowledges entries
//!   quorate-refused: replaced            in a response: why the directory is rejected
//! ```

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorate_core::startup::{Earlier, Incarnation, Introduction, RejectReason, Start};
use quorate_core::types::NodeId;

use super::handshake;

const DIRECTORY: HeaderName = HeaderName::from_static("quorate-directory");
const EARLIER: HeaderName = HeaderName::from_static("quorate-earlier");
const JOINED: HeaderName = HeaderName::from_static("quorate-joined");
const REFUSED: HeaderName = HeaderName::from_static("quorate-refused");

/// Adds the headers for a data directory.
pub(crate) fn write(introduction: &Introduction, headers: &mut HeaderMap) {
    // Hex digits and dots are always valid in a header.
    if let Ok(value) = HeaderValue::try_from(format_start(introduction.start)) {
        headers.insert(DIRECTORY, value);
    }
    let earlier = introduction.earlier.known().iter();
    let earlier: Vec<String> = earlier.map(|token| format!("{token:x}")).collect();
    if let Ok(value) = HeaderValue::try_from(earlier.join(".")) {
        headers.insert(EARLIER, value);
    }
    if introduction.joined {
        headers.insert(JOINED, HeaderValue::from_static("1"));
    }
}

/// Reads the directory headers of `member`. Returns `None` if there are none, as in a response that
/// precedes the identity check.
pub(crate) fn read(
    headers: &HeaderMap,
    member: NodeId,
) -> Result<Option<Introduction>, handshake::PeerRejection> {
    let Some(value) = headers.get(DIRECTORY) else { return Ok(None) };
    let bad_request =
        |text| handshake::PeerRejection { status: StatusCode::BAD_REQUEST, text, directory: None };
    let Some(start) = value.to_str().ok().and_then(parse_start) else {
        return Err(bad_request(format!("invalid handshake: malformed {DIRECTORY} header")));
    };
    let earlier = headers
        .get(EARLIER)
        .map_or(Some(Earlier::default()), |value| parse_earlier(value.to_str().ok()?));
    let Some(earlier) = earlier else {
        return Err(bad_request(format!("invalid handshake: malformed {EARLIER} header")));
    };
    Ok(Some(Introduction { member, start, earlier, joined: headers.contains_key(JOINED) }))
}

/// The error for a request, or an accepted handshake, without the directory headers.
pub(crate) fn missing() -> handshake::PeerRejection {
    handshake::reject(StatusCode::BAD_REQUEST, format!("invalid handshake: {DIRECTORY} is missing"))
}

pub(crate) fn format_start(Start { directory, number, token }: Start) -> String {
    format!("{directory}.{number:x}.{token:x}")
}

pub(crate) fn parse_start(text: &str) -> Option<Start> {
    let mut numbers = text.split('.').map(|number| u64::from_str_radix(number, 16).ok());
    let mut next = || numbers.next().flatten();
    let start = Start { directory: Incarnation(next()?), number: next()?, token: next()? };
    numbers.next().is_none().then_some(start)
}

fn parse_earlier(text: &str) -> Option<Earlier> {
    let mut earlier = Earlier::default();
    let tokens = text.split('.').filter(|token| !token.is_empty());
    for (slot, token) in earlier.0.iter_mut().zip(tokens) {
        *slot = u64::from_str_radix(token, 16).ok()?;
    }
    Some(earlier)
}

/// Builds the rejection of a member's data directory.
pub(crate) fn rejection(member: NodeId, reason: RejectReason) -> handshake::PeerRejection {
    let text = match reason {
        RejectReason::Seen | RejectReason::Replaced => {
            format!("{member} is registered with another data directory")
        }
        RejectReason::Copy => {
            format!("the data directory of {member} is an older copy of the registered one")
        }
        RejectReason::Removed => format!("{member} was removed from this cluster"),
    };
    handshake::PeerRejection {
        status: StatusCode::PRECONDITION_FAILED,
        text,
        directory: Some(reason),
    }
}

/// Adds the header with the reason for rejecting a directory.
pub(crate) fn write_rejection(reason: RejectReason, headers: &mut HeaderMap) {
    headers.insert(REFUSED, HeaderValue::from_static(reason.name()));
}

/// Reads the reason why the peer rejected this member's directory, if it did.
pub(crate) fn read_rejection(headers: &HeaderMap) -> Option<RejectReason> {
    RejectReason::from_name(headers.get(REFUSED)?.to_str().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTRODUCTION: Introduction = Introduction {
        member: NodeId(9),
        start: Start { directory: Incarnation(u64::MAX), number: 3, token: 0xab },
        earlier: Earlier([7; 32]),
        joined: true,
    };

    #[test]
    fn directory_headers_round_trip_and_are_optional() {
        let mut gap = Earlier::default();
        gap.0[1] = 7;
        for introduction in [
            INTRODUCTION,
            Introduction { joined: false, earlier: Earlier::default(), ..INTRODUCTION },
            Introduction { earlier: gap, ..INTRODUCTION },
        ] {
            let mut headers = HeaderMap::new();
            write(&introduction, &mut headers);
            assert_eq!(read(&headers, NodeId(9)), Ok(Some(introduction)));
        }
        assert_eq!(read(&HeaderMap::new(), NodeId(9)), Ok(None));
    }

    #[test]
    fn malformed_directory_header_is_rejected() {
        for text in ["", "1.2", "1.2.x", "1.2.3.4"] {
            let headers = HeaderMap::from_iter([(DIRECTORY, HeaderValue::from_static(text))]);
            assert!(read(&headers, NodeId(9)).is_err(), "{text:?}");
        }
    }

    #[test]
    fn rejection_reason_round_trips() {
        for reason in
            [RejectReason::Seen, RejectReason::Replaced, RejectReason::Copy, RejectReason::Removed]
        {
            let response = rejection(NodeId(9), reason).into_response();
            assert_eq!(read_rejection(response.headers()), Some(reason));
        }
    }
}
