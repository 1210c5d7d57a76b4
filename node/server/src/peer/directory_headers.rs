//! The headers that tell which data directory a member has.
//!
//! ```text
//!   quorate-directory: 5f3a...7.91c0..   directory, number and token of the start
//!   quorate-earlier: 4d02...77b1..       tokens of the starts before, the newest first
//!   quorate-joined: 1                    it votes and acknowledges
//!   quorate-refused: replaced            the answer to a directory that must not count
//! ```
//! Earlier releases neither send nor read these headers. A member that does not send them is
//! accepted by its id alone.
//!
//! Not here: who is refused (core's `startup/`).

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

/// Reads which data directory `member` has; none if its release does not send that.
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

/// The refusal of the data directory of `member`.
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

/// Adds the header that tells why a directory is refused.
pub fn write_refusal(why: Refusal, headers: &mut HeaderMap) {
    headers.insert(REFUSED, HeaderValue::from_static(why.name()));
}

/// Reads why the own data directory was refused, if it was.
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
