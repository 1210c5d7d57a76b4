//! The handshake headers that identify a member's data directory.
//!
//! ```text
//!   quorate-directory: 5f3a...7.91c0..   directory ID, start number and start token
//!   quorate-earlier: 4d02...77b1..       tokens of earlier starts, newest first
//!   quorate-joined: 1                    the member votes and acknowledges entries
//!   quorate-refused: replaced            in a response: why the directory is rejected
//! ```
//!
//! Older releases neither send nor read these headers, and are accepted by member ID alone.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorate_core::startup::{Earlier, Incarnation, Introduction, Refusal, Start};
use quorate_core::types::NodeId;

use super::handshake;

const DIRECTORY: HeaderName = HeaderName::from_static("quorate-directory");
const EARLIER: HeaderName = HeaderName::from_static("quorate-earlier");
const JOINED: HeaderName = HeaderName::from_static("quorate-joined");
const REFUSED: HeaderName = HeaderName::from_static("quorate-refused");

/// Adds the headers for a data directory.
pub fn write(said: &Introduction, headers: &mut HeaderMap) {
    // Hex digits and dots are always valid in a header.
    if let Ok(value) = HeaderValue::try_from(start_text(said.start)) {
        headers.insert(DIRECTORY, value);
    }
    let earlier = said.earlier.known().iter();
    let earlier: Vec<String> = earlier.map(|token| format!("{token:x}")).collect();
    if let Ok(value) = HeaderValue::try_from(earlier.join(".")) {
        headers.insert(EARLIER, value);
    }
    if said.joined {
        headers.insert(JOINED, HeaderValue::from_static("1"));
    }
}

/// Reads the directory headers of `member`. Returns `None` if its release does not send them.
pub fn read(
    headers: &HeaderMap,
    member: NodeId,
) -> Result<Option<Introduction>, handshake::Refusal> {
    let Some(value) = headers.get(DIRECTORY) else { return Ok(None) };
    let refusal =
        |text| handshake::Refusal { status: StatusCode::BAD_REQUEST, text, directory: None };
    let Some(start) = value.to_str().ok().and_then(start) else {
        return Err(refusal(format!("invalid handshake: malformed {DIRECTORY} header")));
    };
    let earlier = headers
        .get(EARLIER)
        .map_or(Some(Earlier::default()), |value| earlier(value.to_str().ok()?));
    let Some(earlier) = earlier else {
        return Err(refusal(format!("invalid handshake: malformed {EARLIER} header")));
    };
    Ok(Some(Introduction { member, start, earlier, joined: headers.contains_key(JOINED) }))
}

pub fn start_text(Start { directory, number, token }: Start) -> String {
    format!("{directory}.{number:x}.{token:x}")
}

pub fn start(text: &str) -> Option<Start> {
    let mut numbers = text.split('.').map(|number| u64::from_str_radix(number, 16).ok());
    let mut next = || numbers.next().flatten();
    let start = Start { directory: Incarnation(next()?), number: next()?, token: next()? };
    numbers.next().is_none().then_some(start)
}

fn earlier(text: &str) -> Option<Earlier> {
    let mut earlier = Earlier::default();
    let tokens = text.split('.').filter(|token| !token.is_empty());
    for (place, token) in earlier.0.iter_mut().zip(tokens) {
        *place = u64::from_str_radix(token, 16).ok()?;
    }
    Some(earlier)
}

/// Builds the rejection of a member's data directory.
pub fn refusal(member: NodeId, why: Refusal) -> handshake::Refusal {
    let text = match why {
        Refusal::Seen | Refusal::Replaced => {
            format!("{member} is registered with another data directory")
        }
        Refusal::Copy => {
            format!("the data directory of {member} is an older copy of the registered one")
        }
        Refusal::Removed => format!("{member} was removed from this cluster"),
    };
    handshake::Refusal { status: StatusCode::PRECONDITION_FAILED, text, directory: Some(why) }
}

/// Adds the header with the reason for rejecting a directory.
pub fn write_refusal(why: Refusal, headers: &mut HeaderMap) {
    headers.insert(REFUSED, HeaderValue::from_static(why.name()));
}

/// Reads the reason why the peer rejected this member's directory, if it did.
pub fn read_refusal(headers: &HeaderMap) -> Option<Refusal> {
    Refusal::from_name(headers.get(REFUSED)?.to_str().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAID: Introduction = Introduction {
        member: NodeId(9),
        start: Start { directory: Incarnation(u64::MAX), number: 3, token: 0xab },
        earlier: Earlier([7; 32]),
        joined: true,
    };

    #[test]
    fn a_directory_reads_back_and_earlier_releases_say_nothing() {
        let mut gap = Earlier::default();
        gap.0[1] = 7;
        for said in [
            SAID,
            Introduction { joined: false, earlier: Earlier::default(), ..SAID },
            Introduction { earlier: gap, ..SAID },
        ] {
            let mut headers = HeaderMap::new();
            write(&said, &mut headers);
            assert_eq!(read(&headers, NodeId(9)), Ok(Some(said)));
        }
        assert_eq!(read(&HeaderMap::new(), NodeId(9)), Ok(None));
    }

    #[test]
    fn what_is_no_directory_is_refused() {
        for text in ["", "1.2", "1.2.x", "1.2.3.4"] {
            let headers = HeaderMap::from_iter([(DIRECTORY, HeaderValue::from_static(text))]);
            assert!(read(&headers, NodeId(9)).is_err(), "{text:?}");
        }
    }

    #[test]
    fn the_reason_of_a_refusal_comes_across() {
        for why in [Refusal::Seen, Refusal::Replaced, Refusal::Copy, Refusal::Removed] {
            let response = refusal(NodeId(9), why).into_response();
            assert_eq!(read_refusal(response.headers()), Some(why));
        }
    }
}
