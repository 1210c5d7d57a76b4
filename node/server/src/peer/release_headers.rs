//! The header that tells which release of etcd a member stands in for.
//!
//! ```text
//!   quorate-release: 3.6
//! ```
//! It is in each greeting and in the answer. The first release of Quorate neither sends nor reads it:
//! such a member may take part until the log says something about versions, which it cannot read.
//!
//! Not here: who may take part (core's `version.rs`).

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use quorate_common::version;
use quorate_core::member::Input;
use quorate_core::types::NodeId;
use quorate_core::version::Release;

use super::handshake::Refusal;
use crate::member::Member;

const RELEASE: HeaderName = HeaderName::from_static("quorate-release");

/// Adds the header.
pub fn write(headers: &mut HeaderMap) {
    // Digits and a dot are always valid in a header.
    if let Ok(value) = HeaderValue::try_from(version::RELEASE.to_string()) {
        headers.insert(RELEASE, value);
    }
}

/// Reads what the other side runs; none if it does not say.
fn read(headers: &HeaderMap) -> Result<Option<Release>, Refusal> {
    let Some(value) = headers.get(RELEASE) else { return Ok(None) };
    match value.to_str().ok().and_then(Release::parse) {
        Some(release) => Ok(Some(release)),
        None => Err(Refusal {
            status: StatusCode::BAD_REQUEST,
            text: format!("invalid handshake: {RELEASE} is not a version such as 3.6"),
            directory: None,
        }),
    }
}

/// Another member has greeted, or has answered a greeting: refuses it if it runs too early a release for
/// this cluster.
pub fn meet(member: &Member, other: NodeId, headers: &HeaderMap) -> Result<(), Refusal> {
    let release = read(headers)?;
    let refused = {
        let store = member.store();
        match release {
            Some(release) => store.version().admit(release).err().map(|why| why.to_string()),
            None => store.needs_versions().then(|| {
                "release 0.1.0 cannot read this cluster's Raft log, which contains cluster \
                 version entries: upgrade the member to a later release of Quorate"
                    .to_owned()
            }),
        }
    };
    if let Some(text) = refused {
        return Err(Refusal { status: StatusCode::PRECONDITION_FAILED, text, directory: None });
    }
    member.releases.note(other, release);
    member.inbox.push(Input::Runs(other, release));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_reads_back_and_an_early_one_says_nothing() {
        let mut headers = HeaderMap::new();
        assert_eq!(read(&headers), Ok(None));
        write(&mut headers);
        assert_eq!(read(&headers), Ok(Some(version::RELEASE)));
        for wrong in ["", "new", "3", "3.6.0.0"] {
            headers.insert(RELEASE, HeaderValue::from_static(wrong));
            assert!(read(&headers).is_err(), "{wrong:?}");
        }
    }
}
