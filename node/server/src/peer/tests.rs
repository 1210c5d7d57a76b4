//! Fuzzes the handshake and frame parsers.

use http::{HeaderMap, HeaderName, HeaderValue};
use quorate_core::startup::{Earlier, Incarnation, Introduction, Start};
use quorate_core::types::{ClusterId, NodeId};
use quorate_core::wal::Identity;
use quorate_reached::fuzz::Fuzz;

use super::handshake::{self, Greeting};
use super::{directory_headers, evidence_header};
use crate::link::frames::{self, Frame, Frames, Probe, Refused};

const US: Identity = Identity { cluster: ClusterId(7), member: NodeId(2) };

/// Formats one header per line.
fn text(headers: &HeaderMap) -> Vec<u8> {
    let line = |(name, value): (&HeaderName, &HeaderValue)| {
        [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\n"].concat()
    };
    headers.iter().flat_map(line).collect()
}

fn headers(text: &[u8]) -> HeaderMap {
    let lines = text.split(|byte| *byte == b'\n').filter_map(|line| {
        let end = line.windows(2).position(|part| part == b": ")?;
        let name = HeaderName::from_bytes(&line[..end]).ok()?;
        Some((name, HeaderValue::from_bytes(&line[end + 2..]).ok()?))
    });
    lines.collect()
}

#[test]
fn fuzz_greetings() {
    let mut said = HeaderMap::new();
    Greeting::new(Identity { member: NodeId(1), ..US }, US.member).write(&mut said);
    let start = Start { directory: Incarnation(5), number: 3, token: 0xab };
    let earlier = Earlier([7; 32]);
    let ours = Introduction { member: NodeId(1), start, earlier, joined: true };
    directory_headers::write(&ours, &mut said);
    said.insert("quorate-refused", HeaderValue::from_static("replaced"));
    let evidence = "voters=1.2 cut-off=3 known=a.2.b joined published removed sole-voter";
    said.insert("quorate-evidence", HeaderValue::from_static(evidence));
    let words = ["quorate-", "ffffffffffffffff", "-", ".", ": ", "\n"];
    Fuzz::new("greetings").seeds([text(&said)]).words(words).run(|input| {
        let headers = headers(input);
        let _ = handshake::common_protocol(&headers);
        let _ = directory_headers::read_refusal(&headers);
        if let Ok(Some(evidence)) = evidence_header::read(&headers) {
            let mut again = HeaderMap::new();
            evidence_header::write(&evidence, &mut again);
            assert_eq!(evidence_header::read(&again), Ok(Some(evidence)));
        }
        let Ok(greeting) = Greeting::read(&headers, US) else { return };
        if let Ok(Some(said)) = directory_headers::read(&headers, greeting.from) {
            let mut again = HeaderMap::new();
            directory_headers::write(&said, &mut again);
            assert_eq!(directory_headers::read(&again, greeting.from), Ok(Some(said)));
        }
    });
}

/// The decoded frames must not depend on where the stream is split.
#[test]
fn fuzz_frames() {
    let envelope = [&4_u32.to_be_bytes()[..], b"\x08\x01\x10\x02"].concat();
    let seeds = [
        frames::probe(Probe::Question(9)),
        frames::probe(Probe::Answer(9)),
        frames::farewell("it stops", true),
        [&16_u32.to_be_bytes()[..], &[7; 16]].concat(),
        envelope,
    ];
    let all = seeds.concat();
    Fuzz::new("frames").seeds(seeds.into_iter().chain([all])).run(|stream| {
        for two_way in [false, true] {
            let (whole, halves) = (stream.len(), stream.len() / 2);
            assert_eq!(heard(stream, two_way, whole), heard(stream, two_way, halves));
        }
    });
}

fn heard(stream: &[u8], two_way: bool, cut: usize) -> (Vec<String>, Option<Refused>) {
    let (mut heard, mut rest) = (Vec::new(), Vec::new());
    for piece in [&stream[..cut], &stream[cut..]] {
        rest.extend_from_slice(piece);
        let mut frames = Frames::new(two_way, &rest);
        let result = frames.each(|frame: Frame<'_>| {
            heard.push(format!("{frame:?}"));
            Ok::<_, Refused>(())
        });
        if let Err(refused) = result {
            return (heard, Some(refused));
        }
        rest = frames.rest().to_vec();
    }
    (heard, None)
}
