//! The greeting: what two members tell each other before the first envelope, and why one is
//! refused.
//!
//! ```text
//!   GET /quorate/peer HTTP/1.1          HTTP/1.1 101 Switching Protocols
//!   upgrade: quorate-peer          -->  and from here on envelopes; or any other
//!   quorate-cluster: 7c21..             status, with the reason in words
//!   quorate-from: .. -to: .. -protocol: 2        quorate-versions: 2-5
//!   quorate-versions: 2-5
//! ```
//! The first release accepts only `quorate-protocol: 2` and ignores headers that it does not know.
//! So that header stays 2, and `quorate-versions` tells which versions a side speaks. The newest
//! common version is used. Without that header a member speaks version 2 alone.
//!
//! Members of another cluster are refused, whether they were founded with another token or have
//! taken over the address of a member: their terms and votes mean nothing here (CL-14).
//!
//! Both sides also tell which data directory they have (`directory_headers.rs`).
//!
//! Not here: the connection (`dial.rs`, `acceptor.rs`).

use std::cell::Cell;
use std::fmt;
use std::ops::RangeInclusive;

use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use quorate_core::link::PROTOCOLS;
use quorate_core::startup;
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;
use tonic::body::Body;

use super::directory_headers;

/// The path of a greeting.
pub const PATH: &str = "/quorate/peer";

/// The version of the protocol that every release speaks. It covers the greeting, the frames and
/// the envelopes in them.
const PROTOCOL: u64 = 2;
/// The versions that this release speaks.
const SPOKEN: RangeInclusive<u64> = PROTOCOLS;
/// The name of the protocol.
const NAME: HeaderValue = HeaderValue::from_static("quorate-peer");

const CLUSTER: HeaderName = HeaderName::from_static("quorate-cluster");
const FROM: HeaderName = HeaderName::from_static("quorate-from");
const TO: HeaderName = HeaderName::from_static("quorate-to");
const VERSION: HeaderName = HeaderName::from_static("quorate-protocol");
const VERSIONS: HeaderName = HeaderName::from_static("quorate-versions");

/// The refusal of a member of another cluster.
pub const OTHER_CLUSTER: &str = "cluster ID mismatch: founded with another token, or restored from another \
                             backup, or not restored";

thread_local! {
    /// The last cluster whose rejection was logged. Each member serves its peers on its own thread.
    static LOGGED: Cell<u64> = const { Cell::new(0) };
}

/// A greeting, as its receiver checks it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Greeting {
    cluster: ClusterId,
    /// The member that greets.
    pub from: NodeId,
    /// The member that is greeted.
    pub to: NodeId,
    /// The newest version of the protocol that both of them speak.
    pub protocol: u64,
}

/// Why a greeting is not accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// The status of the response.
    pub status: StatusCode,
    /// The reason, in words.
    pub text: String,
    /// Set if the reason is the data directory of the member that greets.
    pub directory: Option<startup::Refusal>,
}

/// Whether the change of protocol is asked for, or agreed to.
pub fn upgrades(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(NAME.as_bytes()))
}

/// Asks for, or agrees to, the change of protocol.
pub fn upgrade(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, NAME);
}

/// Adds the headers that accept a greeting.
pub fn agree(headers: &mut HeaderMap) {
    upgrade(headers);
    tell_versions(headers);
}

/// The newest version that both sides speak, by the headers of the other one.
pub fn common_protocol(headers: &HeaderMap) -> Result<u64, Refusal> {
    let theirs = match headers.get(VERSIONS) {
        Some(versions) => {
            versions.to_str().ok().and_then(range).ok_or_else(|| malformed(&VERSIONS))?
        }
        None if headers.contains_key(VERSION) => {
            let only = field(headers, &VERSION)?;
            only..=only
        }
        None => PROTOCOL..=PROTOCOL,
    };
    let newest = *SPOKEN.end().min(theirs.end());
    if newest < *SPOKEN.start().max(theirs.start()) {
        return Err(forbid(format!(
            "this member supports Quorate peer protocol {}, not {}",
            Versions(&SPOKEN),
            Versions(&theirs)
        )));
    }
    Ok(newest)
}

impl Greeting {
    /// The greeting of `identity` for `peer`.
    pub fn new(identity: Identity, peer: NodeId) -> Self {
        let Identity { cluster, member: from } = identity;
        Self { cluster, from, to: peer, protocol: *SPOKEN.end() }
    }

    /// Adds its headers to a request.
    pub fn write(&self, headers: &mut HeaderMap) {
        upgrade(headers);
        let fields =
            [(CLUSTER, self.cluster.0), (FROM, self.from.0), (TO, self.to.0), (VERSION, PROTOCOL)];
        for (name, value) in fields {
            // Hex digits are always valid in a header.
            if let Ok(value) = HeaderValue::try_from(format!("{value:x}")) {
                headers.insert(name, value);
            }
        }
        tell_versions(headers);
    }

    /// Reads a greeting and checks it. The caller checks whether `from` is a member.
    pub fn read(headers: &HeaderMap, identity: Identity) -> Result<Self, Refusal> {
        Self::parse(headers)?.check(identity)
    }

    /// Reads a greeting, whichever member it is addressed to.
    pub fn parse(headers: &HeaderMap) -> Result<Self, Refusal> {
        if !upgrades(headers) {
            return Err(refuse(
                StatusCode::UPGRADE_REQUIRED,
                "this endpoint requires the Quorate peer protocol",
            ));
        }
        field(headers, &VERSION)?;
        let protocol = common_protocol(headers)?;
        let cluster = ClusterId(field(headers, &CLUSTER)?);
        let (from, to) = (NodeId(field(headers, &FROM)?), NodeId(field(headers, &TO)?));
        Ok(Self { cluster, from, to, protocol })
    }

    /// The member that the sender expects.
    pub fn recipient(&self) -> Identity {
        Identity { cluster: self.cluster, member: self.to }
    }

    /// Rejects a greeting that is not addressed to `identity`.
    pub fn check(self, identity: Identity) -> Result<Self, Refusal> {
        let Self { cluster, to, .. } = self;
        if cluster != identity.cluster {
            // Whoever it is asks again and again.
            if LOGGED.replace(cluster.0) != cluster.0 {
                tracing::warn!(theirs = %cluster, ours = %identity.cluster, "{OTHER_CLUSTER}");
            }
            return Err(forbid(OTHER_CLUSTER));
        }
        if to != identity.member {
            return Err(forbid(format!("this is member {}, not {to}", identity.member)));
        }
        Ok(self)
    }

    /// The refusal of a greeting from somebody who is no other member.
    pub fn unknown_member(&self) -> Refusal {
        forbid(format!("{} is not a peer in this cluster", self.from))
    }
}

impl Refusal {
    /// The response with this refusal.
    pub fn into_response(self) -> Response<Body> {
        let mut refused = Response::new(Body::new(self.text));
        *refused.status_mut() = self.status;
        if self.status == StatusCode::UPGRADE_REQUIRED {
            upgrade(refused.headers_mut());
        }
        if let Some(why) = self.directory {
            directory_headers::write_refusal(why, refused.headers_mut());
        }
        refused
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.status, self.text)
    }
}

/// Displays versions in words.
struct Versions<'a>(&'a RangeInclusive<u64>);

impl fmt::Display for Versions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (oldest, newest) = (self.0.start(), self.0.end());
        if oldest == newest { write!(f, "{oldest}") } else { write!(f, "{oldest} to {newest}") }
    }
}

fn tell_versions(headers: &mut HeaderMap) {
    let versions = format!("{:x}-{:x}", SPOKEN.start(), SPOKEN.end());
    if let Ok(value) = HeaderValue::try_from(versions) {
        headers.insert(VERSIONS, value);
    }
}

/// Reads `oldest-newest`.
fn range(text: &str) -> Option<RangeInclusive<u64>> {
    let (oldest, newest) = text.split_once('-')?;
    Some(u64::from_str_radix(oldest, 16).ok()?..=u64::from_str_radix(newest, 16).ok()?)
}

fn field(headers: &HeaderMap, name: &HeaderName) -> Result<u64, Refusal> {
    number(headers, name).ok_or_else(|| malformed(name))
}

/// The number in a header, in hex; none if it is missing or malformed.
pub fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    let text = headers.get(name).and_then(|value| value.to_str().ok());
    text.and_then(|text| u64::from_str_radix(text, 16).ok())
}

pub(super) fn malformed(name: &HeaderName) -> Refusal {
    refuse(StatusCode::BAD_REQUEST, format!("invalid handshake: {name} is missing or not a number"))
}

pub(super) fn forbid(text: impl Into<String>) -> Refusal {
    refuse(StatusCode::PRECONDITION_FAILED, text)
}

pub(super) fn refuse(status: StatusCode, text: impl Into<String>) -> Refusal {
    Refusal { status, text: text.into(), directory: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Identity = Identity { cluster: ClusterId(7), member: NodeId(1) };
    const B: Identity = Identity { cluster: ClusterId(7), member: NodeId(2) };

    fn said(greeting: Greeting) -> HeaderMap {
        let mut headers = HeaderMap::new();
        greeting.write(&mut headers);
        headers
    }

    fn hear(headers: &HeaderMap) -> Result<Greeting, Refusal> {
        Greeting::read(headers, B)
    }

    #[test]
    fn members_of_one_cluster_understand_each_other() {
        let greeting = Greeting::new(A, B.member);
        assert_eq!(hear(&said(greeting)).unwrap(), greeting);
    }

    /// Both the greeting and its answer tell it; the first released version tells none.
    #[test]
    fn the_newest_common_version_is_spoken() {
        let mut headers = said(Greeting::new(A, B.member));
        assert_eq!(headers[VERSION], "2", "the first released version takes no other");
        for (theirs, spoken) in [("2-2", PROTOCOL), ("1-ff", *SPOKEN.end()), ("2-3", 3)] {
            headers.insert(VERSIONS, HeaderValue::from_static(theirs));
            assert_eq!(hear(&headers).unwrap().protocol, spoken, "{theirs}");
        }
        headers.insert(VERSIONS, HeaderValue::from_static("a-b"));
        assert!(hear(&headers).unwrap_err().text.ends_with("protocol 2 to 5, not 10 to 11"));
        headers.remove(VERSIONS);
        assert_eq!(hear(&headers).unwrap().protocol, PROTOCOL);

        let mut answer = HeaderMap::new();
        agree(&mut answer);
        assert!(upgrades(&answer));
        assert_eq!(common_protocol(&answer), Ok(*SPOKEN.end()));
        answer.remove(VERSIONS);
        assert_eq!(common_protocol(&answer), Ok(PROTOCOL));
    }

    #[test]
    fn strangers_are_refused_with_the_reason() {
        let stranger = Identity { cluster: ClusterId(8), member: NodeId(1) };
        let refusal = hear(&said(Greeting::new(stranger, B.member))).unwrap_err();
        assert_eq!(refusal, forbid(OTHER_CLUSTER));
        let elsewhere = hear(&said(Greeting::new(A, NodeId(3)))).unwrap_err();
        assert_eq!(elsewhere.text, format!("this is member {}, not {}", B.member, NodeId(3)));
    }

    #[test]
    fn what_is_no_greeting_is_told_so() {
        let nothing = hear(&HeaderMap::new()).unwrap_err();
        assert_eq!(nothing.status, StatusCode::UPGRADE_REQUIRED);
        let mut headers = said(Greeting::new(A, B.member));
        headers.remove(VERSIONS);
        headers.insert(VERSION, HeaderValue::from_static("1"));
        let older = hear(&headers).unwrap_err();
        assert_eq!(older, forbid("this member supports Quorate peer protocol 2 to 5, not 1"));
        headers = said(Greeting::new(A, B.member));
        headers.insert(VERSIONS, HeaderValue::from_static("2"));
        assert_eq!(hear(&headers).unwrap_err().status, StatusCode::BAD_REQUEST);
        headers = said(Greeting::new(A, B.member));
        headers.insert(FROM, HeaderValue::from_static("-1"));
        let half = hear(&headers).unwrap_err();
        assert_eq!(half.status, StatusCode::BAD_REQUEST);
        assert!(half.text.contains("quorate-from"), "{half}");
    }
}
