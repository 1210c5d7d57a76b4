//! The headers that report a member's etcd version and its highest feature level.
//!
//! ```text
//!   quorate-release: 3.6
//!   quorate-feature-level: 1
//! ```
//! Both sides of a handshake send them. A member that omits one is accepted until the log contains
//! an entry that it cannot apply.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorate_common::version;
use quorate_core::feature::FeatureLevel;
use quorate_core::member::Input;
use quorate_core::types::NodeId;
use quorate_core::version::Release;

use super::handshake::{PeerRejection, forbid, malformed};
use crate::member::Member;

const RELEASE: HeaderName = HeaderName::from_static("quorate-release");
const FEATURE_LEVEL: HeaderName = HeaderName::from_static("quorate-feature-level");

/// Adds the headers.
pub(crate) fn write(headers: &mut HeaderMap) {
    headers.insert(FEATURE_LEVEL, FeatureLevel::LATEST.0.into());
    // Digits and a dot are always valid in a header.
    if let Ok(value) = HeaderValue::try_from(version::RELEASE.to_string()) {
        headers.insert(RELEASE, value);
    }
}

/// Reads the peer's release, if it reports one.
fn read(headers: &HeaderMap) -> Result<Option<Release>, PeerRejection> {
    let Some(value) = headers.get(RELEASE) else { return Ok(None) };
    match value.to_str().ok().and_then(Release::parse) {
        Some(release) => Ok(Some(release)),
        None => Err(PeerRejection {
            status: StatusCode::BAD_REQUEST,
            text: format!("invalid handshake: {RELEASE} is not a version such as 3.6"),
            directory: None,
        }),
    }
}

fn read_level(headers: &HeaderMap) -> Result<FeatureLevel, PeerRejection> {
    let Some(value) = headers.get(FEATURE_LEVEL) else { return Ok(FeatureLevel::BASE) };
    let level = value.to_str().ok().and_then(|text| text.parse().ok());
    level.map(FeatureLevel).ok_or_else(|| malformed(&FEATURE_LEVEL))
}

/// Checks and records the release of a peer that has passed the identity check.
pub(crate) fn check_and_record(
    member: &Member,
    other: NodeId,
    headers: &HeaderMap,
) -> Result<(), PeerRejection> {
    check(member, other, headers)?;
    let release = read(headers)?;
    member.releases.record(other, release, read_level(headers)?);
    member.inbox.push(Input::PeerRelease(other, release));
    Ok(())
}

/// Rejects a peer whose release is too old for this cluster.
pub(crate) fn check(
    member: &Member,
    other: NodeId,
    headers: &HeaderMap,
) -> Result<(), PeerRejection> {
    let (release, level) = (read(headers)?, read_level(headers)?);
    let required = member.store().feature_level();
    if level < required {
        return Err(forbid(format!(
            "this cluster uses feature level {required}, but member {other} supports only level \
             {level}: upgrade it to a later release of Quorate"
        )));
    }
    let rejection = {
        let store = member.store();
        match release {
            Some(release) => store.version().admit(release).err().map(|error| error.to_string()),
            None => store.needs_versions().then(|| {
                "release 0.1.0 cannot read this cluster's Raft log, which contains cluster \
                 version entries: upgrade the member to a later release of Quorate"
                    .to_owned()
            }),
        }
    };
    if let Some(text) = rejection {
        return Err(PeerRejection {
            status: StatusCode::PRECONDITION_FAILED,
            text,
            directory: None,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_header_round_trips_and_is_optional() {
        let mut headers = HeaderMap::new();
        assert_eq!(read(&headers), Ok(None));
        write(&mut headers);
        assert_eq!(read(&headers), Ok(Some(version::RELEASE)));
        for wrong in ["", "new", "3", "3.6.0.0"] {
            headers.insert(RELEASE, HeaderValue::from_static(wrong));
            assert!(read(&headers).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_missing_feature_level_is_the_base_level() {
        let mut headers = HeaderMap::new();
        assert_eq!(read_level(&headers), Ok(FeatureLevel::BASE));
        write(&mut headers);
        assert_eq!(read_level(&headers), Ok(FeatureLevel::LATEST));
        headers.insert(FEATURE_LEVEL, HeaderValue::from_static("new"));
        assert!(read_level(&headers).is_err());
    }
}
