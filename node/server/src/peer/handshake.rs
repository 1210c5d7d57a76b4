//! The HTTP upgrade handshake that starts a peer connection.
//!
//! ```text
//!   GET /quorate/peer HTTP/1.1          HTTP/1.1 101 Switching Protocols
//!   upgrade: quorate-peer          -->  quorate-versions: 6-7
//!   quorate-cluster: 7c21..             then envelopes
//!   quorate-from: ..
//!   quorate-to: ..                      or any other status, with the reason as its body
//!   quorate-protocol: 6
//!   quorate-versions: 6-7
//! ```
//!
//! `quorate-versions` lists the supported range, and the newest common version is used. Releases
//! 0.5.0 and 0.6.0 reject a request without `quorate-protocol`, although they ignore its value.
//!
//! Members of another cluster are rejected, whether they bootstrapped with another token or took
//! over a member's address, because their terms and votes are meaningless here (CL-14).
//!
//! Both sides also identify their data directories (`directory_headers.rs`).

use std::cell::Cell;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use http::header::{CONNECTION, UPGRADE};
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode};
use quorate_core::startup;
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;
use tonic::body::Body;

use super::directory_headers;

/// The path of the handshake request.
pub(crate) const PATH: &str = "/quorate/peer";

/// The versions that this release supports. A version covers the handshake, the frames and the
/// envelopes.
const SUPPORTED: RangeInclusive<u64> = 6..=7;
/// The name of the protocol.
const NAME: HeaderValue = HeaderValue::from_static("quorate-peer");

const CLUSTER: HeaderName = HeaderName::from_static("quorate-cluster");
const FROM: HeaderName = HeaderName::from_static("quorate-from");
const TO: HeaderName = HeaderName::from_static("quorate-to");
const VERSION: HeaderName = HeaderName::from_static("quorate-protocol");
const VERSIONS: HeaderName = HeaderName::from_static("quorate-versions");

/// The error for a member of another cluster.
pub(crate) const OTHER_CLUSTER: &str = "cluster ID mismatch: founded with another token, or restored from another \
                             backup, or not restored";

/// The error for a peer that supports only older protocol versions.
pub(crate) const OLD_RELEASE: &str = "Quorate 0.4.0 and older cannot share a cluster with 0.7.0 and \
    later: upgrade through 0.6.0, or stop all members once and start them with the new release";
/// How those releases begin their rejection of this one's handshake. No header reports it.
const OLD_REJECTIONS: [&str; 2] =
    ["this member speaks protocol 2 ", "this member supports Quorate peer protocol 2 "];
/// The minimum time between two warnings about the handshakes of such peers, which keep retrying.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

thread_local! {
    /// When a peer without a common protocol version was last logged.
    static WARNED: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The last cluster whose rejection was logged. Each member serves its peers on its own thread.
    static LOGGED: Cell<u64> = const { Cell::new(0) };
}

/// A handshake request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Handshake {
    cluster: ClusterId,
    /// The sender.
    pub from: NodeId,
    /// The intended recipient.
    pub to: NodeId,
    /// The newest protocol version that both sides support.
    pub protocol: u64,
}

/// Why a peer's request is rejected.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerRejection {
    /// The status of the response.
    pub status: StatusCode,
    /// The error message.
    pub text: String,
    /// Set if the sender's data directory is the cause.
    pub directory: Option<startup::RejectReason>,
}

/// Whether the headers request or accept the protocol upgrade.
pub(crate) fn upgrades(headers: &HeaderMap) -> bool {
    headers.get(UPGRADE).is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(NAME.as_bytes()))
}

/// Adds the headers that request or accept the protocol upgrade.
pub(crate) fn upgrade(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, NAME);
}

/// Adds the headers that accept a handshake.
pub(crate) fn accept(headers: &mut HeaderMap) {
    upgrade(headers);
    write_versions(headers);
}

/// Returns the newest version that both sides support, given the peer's headers.
pub(crate) fn common_protocol(headers: &HeaderMap) -> Result<u64, PeerRejection> {
    let Some(versions) = headers.get(VERSIONS) else { return Err(forbid(OLD_RELEASE)) };
    let theirs = versions.to_str().ok().and_then(range).ok_or_else(|| malformed(&VERSIONS))?;
    if theirs.end() < SUPPORTED.start() {
        return Err(forbid(OLD_RELEASE));
    }
    let newest = *SUPPORTED.end().min(theirs.end());
    if newest < *theirs.start() {
        return Err(forbid(format!(
            "this member supports Quorate peer protocol {}, not {}",
            Versions(&SUPPORTED),
            Versions(&theirs)
        )));
    }
    Ok(newest)
}

/// Replaces the text with which an old release rejects this one's protocol, because it has no remedy.
pub(crate) fn explain_rejection(text: String) -> String {
    let is_old = OLD_REJECTIONS.iter().any(|start| text.starts_with(start));
    if is_old { OLD_RELEASE.to_owned() } else { text }
}

fn warn_of_protocol(peer: NodeId, rejection: &PeerRejection) {
    if WARNED.get().is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
        WARNED.set(Some(Instant::now()));
        tracing::warn!(%peer, "rejected a peer: {}", rejection.text);
    }
}

impl Handshake {
    /// Creates a handshake from `identity` to `peer`.
    pub(crate) fn new(identity: Identity, peer: NodeId) -> Self {
        let Identity { cluster, member: from } = identity;
        Self { cluster, from, to: peer, protocol: *SUPPORTED.end() }
    }

    /// Adds its headers to a request.
    pub(crate) fn write(&self, headers: &mut HeaderMap) {
        upgrade(headers);
        let fields = [
            (CLUSTER, self.cluster.0),
            (FROM, self.from.0),
            (TO, self.to.0),
            (VERSION, *SUPPORTED.start()),
        ];
        for (name, value) in fields {
            // Hex digits are always valid in a header.
            if let Ok(value) = HeaderValue::try_from(format!("{value:x}")) {
                headers.insert(name, value);
            }
        }
        write_versions(headers);
    }

    /// Parses a handshake and checks its recipient. The caller checks that `from` is a member.
    pub(crate) fn read(headers: &HeaderMap, identity: Identity) -> Result<Self, PeerRejection> {
        Self::parse(headers)?.check(identity)
    }

    /// Parses a handshake without checking its recipient.
    pub(crate) fn parse(headers: &HeaderMap) -> Result<Self, PeerRejection> {
        if !upgrades(headers) {
            return Err(reject(
                StatusCode::UPGRADE_REQUIRED,
                "this endpoint requires the Quorate peer protocol",
            ));
        }
        let cluster = ClusterId(field(headers, &CLUSTER)?);
        let (from, to) = (NodeId(field(headers, &FROM)?), NodeId(field(headers, &TO)?));
        let protocol = common_protocol(headers).inspect_err(|it| warn_of_protocol(from, it))?;
        Ok(Self { cluster, from, to, protocol })
    }

    /// Returns the member that the sender expects.
    pub(crate) fn recipient(&self) -> Identity {
        Identity { cluster: self.cluster, member: self.to }
    }

    /// Rejects a handshake that is not addressed to `identity`.
    pub(crate) fn check(self, identity: Identity) -> Result<Self, PeerRejection> {
        let Self { cluster, to, .. } = self;
        if cluster != identity.cluster {
            // The sender keeps retrying, so log it only once.
            if LOGGED.replace(cluster.0) != cluster.0 {
                tracing::warn!(theirs = %cluster, ours = %identity.cluster, "{OTHER_CLUSTER}, or restored with another --bump-revision");
            }
            return Err(forbid(OTHER_CLUSTER));
        }
        if to != identity.member {
            return Err(forbid(format!("this is member {}, not {to}", identity.member)));
        }
        Ok(self)
    }

    /// Builds the rejection for a sender that is not a peer.
    pub(crate) fn unknown_member(&self) -> PeerRejection {
        forbid(format!("{} is not a peer in this cluster", self.from))
    }
}

impl PeerRejection {
    /// Converts the rejection to an HTTP response.
    pub fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::new(self.text));
        *response.status_mut() = self.status;
        if self.status == StatusCode::UPGRADE_REQUIRED {
            upgrade(response.headers_mut());
        }
        if let Some(reason) = self.directory {
            directory_headers::write_rejection(reason, response.headers_mut());
        }
        response
    }
}

impl fmt::Display for PeerRejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.status, self.text)
    }
}

/// Displays a range of versions.
struct Versions<'a>(&'a RangeInclusive<u64>);

impl fmt::Display for Versions<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (oldest, newest) = (self.0.start(), self.0.end());
        if oldest == newest { write!(f, "{oldest}") } else { write!(f, "{oldest} to {newest}") }
    }
}

fn write_versions(headers: &mut HeaderMap) {
    let versions = format!("{:x}-{:x}", SUPPORTED.start(), SUPPORTED.end());
    if let Ok(value) = HeaderValue::try_from(versions) {
        headers.insert(VERSIONS, value);
    }
}

/// Reads `oldest-newest`.
fn range(text: &str) -> Option<RangeInclusive<u64>> {
    let (oldest, newest) = text.split_once('-')?;
    Some(u64::from_str_radix(oldest, 16).ok()?..=u64::from_str_radix(newest, 16).ok()?)
}

fn field(headers: &HeaderMap, name: &HeaderName) -> Result<u64, PeerRejection> {
    number(headers, name).ok_or_else(|| malformed(name))
}

/// Parses a hexadecimal header. Returns `None` if it is missing or malformed.
pub(crate) fn number(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    parse_number(headers.get(name)?)
}

pub(super) fn parse_number(value: &HeaderValue) -> Option<u64> {
    u64::from_str_radix(value.to_str().ok()?, 16).ok()
}

pub(super) fn malformed(name: &HeaderName) -> PeerRejection {
    reject(StatusCode::BAD_REQUEST, format!("invalid handshake: {name} is missing or not a number"))
}

pub(super) fn forbid(text: impl Into<String>) -> PeerRejection {
    reject(StatusCode::PRECONDITION_FAILED, text)
}

pub(super) fn reject(status: StatusCode, text: impl Into<String>) -> PeerRejection {
    PeerRejection { status, text: text.into(), directory: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: Identity = Identity { cluster: ClusterId(7), member: NodeId(1) };
    const B: Identity = Identity { cluster: ClusterId(7), member: NodeId(2) };

    fn headers_of(handshake: Handshake) -> HeaderMap {
        let mut headers = HeaderMap::new();
        handshake.write(&mut headers);
        headers
    }

    fn receive(headers: &HeaderMap) -> Result<Handshake, PeerRejection> {
        Handshake::read(headers, B)
    }

    #[test]
    fn handshake_round_trips() {
        let handshake = Handshake::new(A, B.member);
        assert_eq!(receive(&headers_of(handshake)).unwrap(), handshake);
    }

    #[test]
    fn negotiates_newest_common_version() {
        let mut headers = headers_of(Handshake::new(A, B.member));
        assert_eq!(headers[VERSION], "6", "0.5.0 and 0.6.0 require this header");
        // The first is what those two releases send.
        for (theirs, expected) in [("2-6", 6), ("1-ff", *SUPPORTED.end())] {
            headers.insert(VERSIONS, HeaderValue::from_static(theirs));
            assert_eq!(receive(&headers).unwrap().protocol, expected, "{theirs}");
        }
        headers.insert(VERSIONS, HeaderValue::from_static("a-b"));
        assert!(receive(&headers).unwrap_err().text.ends_with("protocol 6 to 7, not 10 to 11"));

        let mut response = HeaderMap::new();
        accept(&mut response);
        assert!(upgrades(&response));
        assert_eq!(common_protocol(&response), Ok(*SUPPORTED.end()));
    }

    #[test]
    fn an_old_release_gets_the_remedy() {
        let mut headers = headers_of(Handshake::new(A, B.member));
        for theirs in ["2-4", "2-5"] {
            headers.insert(VERSIONS, HeaderValue::from_static(theirs));
            assert_eq!(receive(&headers), Err(forbid(OLD_RELEASE)), "{theirs}");
        }
        headers.remove(VERSIONS);
        assert_eq!(receive(&headers), Err(forbid(OLD_RELEASE)), "0.1.0 lists no versions");
    }

    #[test]
    fn a_rejection_by_an_old_release_is_explained() {
        // The texts of 0.1.0 to 0.4.0.
        for text in [
            "this member speaks protocol 2 of Quorate, not 6",
            "this member speaks protocol 2 to 4 of Quorate, not 6",
            "this member supports Quorate peer protocol 2 to 4, not 6",
            "this member supports Quorate peer protocol 2 to 5, not 6",
        ] {
            assert_eq!(explain_rejection(text.to_owned()), OLD_RELEASE);
        }
        let newer = "this member supports Quorate peer protocol 7, not 6";
        assert_eq!(explain_rejection(newer.to_owned()), newer);
    }

    #[test]
    fn wrong_cluster_or_recipient_is_rejected() {
        let foreign = Identity { cluster: ClusterId(8), member: NodeId(1) };
        let rejection = receive(&headers_of(Handshake::new(foreign, B.member))).unwrap_err();
        assert_eq!(rejection, forbid(OTHER_CLUSTER));
        let elsewhere = receive(&headers_of(Handshake::new(A, NodeId(3)))).unwrap_err();
        assert_eq!(elsewhere.text, format!("this is member {}, not {}", B.member, NodeId(3)));
    }

    #[test]
    fn malformed_handshake_is_rejected() {
        let nothing = receive(&HeaderMap::new()).unwrap_err();
        assert_eq!(nothing.status, StatusCode::UPGRADE_REQUIRED);
        let mut headers = headers_of(Handshake::new(A, B.member));
        headers.insert(VERSIONS, HeaderValue::from_static("2"));
        assert_eq!(receive(&headers).unwrap_err().status, StatusCode::BAD_REQUEST);
        headers = headers_of(Handshake::new(A, B.member));
        headers.insert(FROM, HeaderValue::from_static("-1"));
        let half = receive(&headers).unwrap_err();
        assert_eq!(half.status, StatusCode::BAD_REQUEST);
        assert!(half.text.contains("quorate-from"), "{half}");
    }
}
