//! The handshake header that carries what a member has recorded about its peer.
//!
//! ```text
//!   quorate-evidence: voters=8e9e.91bc cut-off= known=5f3a.7.91c0 leads=4.120 joined published
//! ```
//! Unknown words are ignored.

use std::collections::BTreeSet;

use http::{HeaderMap, HeaderName, HeaderValue};
use quorate_core::startup::{Evidence, Known, Leadership};
use quorate_core::types::{NodeId, Term};

use super::directory_headers::{format_start, parse_start};
use super::handshake::{PeerRejection, malformed};

const EVIDENCE: HeaderName = HeaderName::from_static("quorate-evidence");
/// The maximum number of IDs in a list. Leaving one out only withholds evidence.
const MAX_IDS: usize = 128;

/// Adds the header.
pub(crate) fn write(evidence: &Evidence, headers: &mut HeaderMap) {
    let ids = |ids: &BTreeSet<NodeId>| {
        ids.iter().take(MAX_IDS).map(NodeId::to_string).collect::<Vec<_>>().join(".")
    };
    let mut text = format!("voters={} cut-off={}", ids(&evidence.voters), ids(&evidence.cut_off));
    text.extend(evidence.known.map(|known| format!(" known={}", format_start(known.start))));
    if let Some((term, leader)) = evidence.standing.follows {
        text.push_str(&format!(" follows={}.{leader}", term.0));
    }
    if let Some(Leadership { term, timeouts }) = evidence.standing.leadership {
        text.push_str(&format!(" leads={}.{timeouts}", term.0));
    }
    let flags = [
        (" joined", evidence.known.is_some_and(|known| known.joined)),
        (" connected", evidence.connected),
        (" published", evidence.published),
        (" removed", evidence.removed),
        (" listening", evidence.listening),
        (" sole-voter", evidence.sole_voter),
        (" starting", evidence.standing.is_starting),
    ];
    text.extend(flags.into_iter().filter_map(|(word, is_set)| is_set.then_some(word)));
    // Printable ASCII is always valid in a header.
    if let Ok(value) = HeaderValue::try_from(text) {
        headers.insert(EVIDENCE, value);
    }
}

/// Reads the header.
pub(crate) fn read(headers: &HeaderMap) -> Result<Evidence, PeerRejection> {
    let parse = |value: &HeaderValue| parse(value.to_str().ok()?);
    headers.get(EVIDENCE).and_then(parse).ok_or_else(|| malformed(&EVIDENCE))
}

fn parse(text: &str) -> Option<Evidence> {
    let ids = |list: &str| {
        let ids = list.split_terminator('.').take(MAX_IDS);
        ids.map(|id| u64::from_str_radix(id, 16).ok().map(NodeId)).collect::<Option<_>>()
    };
    let mut evidence = Evidence::default();
    for word in text.split(' ') {
        match word.split_once('=').unwrap_or((word, "")) {
            ("voters", list) => evidence.voters = ids(list)?,
            ("cut-off", list) => evidence.cut_off = ids(list)?,
            ("known", known) => {
                evidence.known =
                    Some(Known { start: parse_start(known)?, founder: false, joined: false });
            }
            ("joined", _) => evidence.known.as_mut()?.joined = true,
            ("connected", _) => evidence.connected = true,
            ("published", _) => evidence.published = true,
            ("removed", _) => evidence.removed = true,
            ("listening", _) => evidence.listening = true,
            ("sole-voter", _) => evidence.sole_voter = true,
            ("starting", _) => evidence.standing.is_starting = true,
            ("follows", leader) => {
                let (term, leader) = leader.split_once('.')?;
                let leader = NodeId(u64::from_str_radix(leader, 16).ok()?);
                evidence.standing.follows = Some((Term(term.parse().ok()?), leader));
            }
            ("leads", leadership) => {
                let (term, timeouts) = leadership.split_once('.')?;
                let (term, timeouts) = (Term(term.parse().ok()?), timeouts.parse().ok()?);
                evidence.standing.leadership = Some(Leadership { term, timeouts });
            }
            _ => {}
        }
    }
    Some(evidence)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evidence_reads_back() {
        for text in [
            "voters= cut-off=",
            "voters=1.ff cut-off=3 known=a.2.b removed",
            "voters=1.2 cut-off= follows=12.ff leads=12.340 starting",
            "voters=1 cut-off= known=a.2.b joined connected published listening sole-voter",
        ] {
            let mut headers = HeaderMap::new();
            write(&parse(&format!("{text} future=1")).unwrap(), &mut headers);
            assert_eq!(headers[EVIDENCE], text);
        }
        assert_eq!(read(&HeaderMap::new()), Err(malformed(&EVIDENCE)));
    }

    #[test]
    fn malformed_evidence_is_an_error() {
        for text in ["voters=x", "known=1.2", "joined", "cut-off=1..2", "leads=1"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
