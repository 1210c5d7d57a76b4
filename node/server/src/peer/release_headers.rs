//! The headers that report a member's etcd version and its highest feature level.
//!
//! ```text
//!   quorate-release: 3.6
//!   quorate-feature-level: 1
//! ```
//! Both sides of a handshake send them.

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorate_common::version;
use quorate_core::feature::FeatureLevel;
use quorate_core::member::Input;
use quorate_core::types::NodeId;
use quorate_core::version::Release;

use super::handshake::{PeerRejection, forbid, malformed, reject};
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

fn read(headers: &HeaderMap) -> Result<Release, PeerRejection> {
    let text = headers.get(RELEASE).and_then(|value| value.to_str().ok());
    text.and_then(Release::parse).ok_or_else(|| {
        let text = format!("invalid handshake: {RELEASE} is not a version such as 3.6");
        reject(StatusCode::BAD_REQUEST, text)
    })
}

fn read_level(headers: &HeaderMap) -> Result<FeatureLevel, PeerRejection> {
    let text = headers.get(FEATURE_LEVEL).and_then(|value| value.to_str().ok());
    let level = text.and_then(|text| text.parse().ok());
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
    member.releases.record(other, read_level(headers)?);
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
    member.store().version().admit(release).map_err(|error| forbid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_header_round_trips_and_is_required() {
        let mut headers = HeaderMap::new();
        assert!(read(&headers).is_err());
        write(&mut headers);
        assert_eq!(read(&headers), Ok(version::RELEASE));
        for wrong in ["", "new", "3", "3.6.0.0"] {
            headers.insert(RELEASE, HeaderValue::from_static(wrong));
            assert!(read(&headers).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn feature_level_header_round_trips_and_is_required() {
        let mut headers = HeaderMap::new();
        assert!(read_level(&headers).is_err());
        write(&mut headers);
        assert_eq!(read_level(&headers), Ok(FeatureLevel::LATEST));
        headers.insert(FEATURE_LEVEL, HeaderValue::from_static("new"));
        assert!(read_level(&headers).is_err());
    }
}
