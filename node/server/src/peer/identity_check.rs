//! Carries the core's identity check (`startup::Hello`) in the headers of a handshake.

use http::{HeaderMap, StatusCode};
use quorate_core::startup::{Admission, Deferral, HandshakeError, Hello};
use quorate_core::types::NodeId;
use quorate_core::wal::Identity;

use super::handshake::{PeerRejection, forbid, reject};
use super::{deferral, directory_headers, evidence_header};
use crate::member::Member;

/// Adds this member's half of the check to a request or a response.
pub(crate) fn write(member: &Member, peer: NodeId, headers: &mut HeaderMap) {
    let connected = member.directory.processes().connected(peer);
    let hello =
        with_standing(member, |admission| admission.hello(peer, &member.store(), connected));
    directory_headers::write(&hello.from, headers);
    evidence_header::write(&hello.evidence, headers);
}

/// Reads the half that `peer` has addressed to `to`. A response has none if the peer did not
/// reach the check.
pub(crate) fn read(
    peer: NodeId,
    to: Identity,
    headers: &HeaderMap,
) -> Result<Option<Hello>, PeerRejection> {
    let Some(from) = directory_headers::read(headers, peer)? else { return Ok(None) };
    Ok(Some(Hello::new(to, from, evidence_header::read(headers)?)))
}

/// Decides whether the peer's half may be evaluated yet.
pub(crate) fn screen(member: &Member, hello: &Hello) -> Result<(), Deferral> {
    member.directory.with(|it| it.screen_hello(hello, &mut member.directory.processes()))
}

/// Evaluates the peer's half.
pub(crate) fn check(member: &Member, hello: &Hello) -> Result<(), PeerRejection> {
    let outcome = with_standing(member, |admission| admission.on_hello(hello, &member.store()));
    let peer = hello.from.member;
    let own = member.identity.member;
    outcome.map_err(|error| match error {
        HandshakeError::PeerStale(reason) => directory_headers::rejection(peer, reason),
        HandshakeError::NotJoined => {
            not_joined(if member.directory.is_admitted() { peer } else { own })
        }
        HandshakeError::WrongRecipient => forbid(format!("{peer} is not a peer in this cluster")),
        HandshakeError::Stale(_) => forbid(format!("member {own} was rejected and is exiting")),
        HandshakeError::Disputed => forbid(format!(
            "the data directories of members {own} and {peer} contradict each other: stop the \
             member whose directory is left over from an earlier cluster with the same ID, or was \
             restored from another point in time than those of the members that serve"
        )),
    })
}

/// Evaluates the response of a peer that this member has dialed.
pub(crate) fn check_response(
    member: &Member,
    peer: NodeId,
    headers: &HeaderMap,
) -> Result<(), PeerRejection> {
    if deferral::read(headers).is_some() {
        member.directory.with(Admission::on_deferred);
    }
    let Some(hello) = read(peer, member.identity, headers)? else { return Ok(()) };
    screen(member, &hello).map_err(|it| forbid(deferral::describe(member, peer, it)))?;
    check(member, &hello)
}

/// Builds the rejection for while `member` accepts no connections yet.
pub(crate) fn not_joined(member: NodeId) -> PeerRejection {
    reject(
        StatusCode::SERVICE_UNAVAILABLE,
        format!("member {member} has not joined its cluster yet"),
    )
}

fn with_standing<T>(member: &Member, call: impl FnOnce(&mut Admission) -> T) -> T {
    let standing = *member.status.standing();
    member.directory.with(|admission| {
        admission.set_standing(standing);
        call(admission)
    })
}
