//! Fuzzes the handshake and frame parsers.

use http::{HeaderMap, HeaderName, HeaderValue};
use quorate_core::link::Beat;
use quorate_core::link::bulk::Ack;
use quorate_core::raft::{Envelope, Message};
use quorate_core::startup::{Earlier, Incarnation, Introduction, Start};
use quorate_core::types::{ClusterId, NodeId, Term};
use quorate_core::wal::Identity;
use quorate_fuzz::fuzz::Fuzz;

use super::handshake::{self, Handshake};
use super::{directory_headers, evidence_header};
use crate::link::frames::{self, Frame, FrameError, Frames, Probe};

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
    let mut sent = HeaderMap::new();
    Handshake::new(Identity { member: NodeId(1), ..US }, US.member).write(&mut sent);
    let start = Start { directory: Incarnation(5), number: 3, token: 0xab };
    let earlier = Earlier([7; 32]);
    let ours = Introduction { member: NodeId(1), start, earlier, joined: true };
    directory_headers::write(&ours, &mut sent);
    sent.insert("quorate-refused", HeaderValue::from_static("replaced"));
    let evidence = "voters=1.2 cut-off=3 known=a.2.b joined published removed sole-voter";
    sent.insert("quorate-evidence", HeaderValue::from_static(evidence));
    let words = ["quorate-", "ffffffffffffffff", "-", ".", ": ", "\n"];
    Fuzz::new("greetings").seeds([text(&sent)]).words(words).run(|input| {
        let headers = headers(input);
        let _ = handshake::common_protocol(&headers);
        let _ = directory_headers::read_rejection(&headers);
        if let Ok(evidence) = evidence_header::read(&headers) {
            let mut again = HeaderMap::new();
            evidence_header::write(&evidence, &mut again);
            assert_eq!(evidence_header::read(&again), Ok(evidence));
        }
        let Ok(parsed) = Handshake::read(&headers, US) else { return };
        if let Ok(Some(sent)) = directory_headers::read(&headers, parsed.from) {
            let mut again = HeaderMap::new();
            directory_headers::write(&sent, &mut again);
            assert_eq!(directory_headers::read(&again, parsed.from), Ok(Some(sent)));
        }
    });
}

/// The decoded frames must not depend on where the stream is split.
#[test]
fn fuzz_frames() {
    let message = Message::HeartbeatResponse { read_round: 0 };
    let mut envelope = Vec::new();
    frames::put(
        &Envelope { from: NodeId(1), to: US.member, term: Term(1), message },
        &mut envelope,
    );
    let seeds = [
        frames::probe(Probe::Ping(9)),
        frames::probe(Probe::Pong(9)),
        frames::close("it stops"),
        frames::keepalive(&Beat { name: 7, heard: vec![7] }),
        frames::ack(Ack { id: 4, micros: 9 }),
        envelope,
    ];
    let all = seeds.concat();
    Fuzz::new("frames").seeds(seeds.into_iter().chain([all])).run(|stream| {
        assert_eq!(decode_split(stream, stream.len()), decode_split(stream, stream.len() / 2));
        // A mutation almost never passes a checksum, so the input also serves as one valid frame.
        let Some((marks, content)) = stream.split_first() else { return };
        let valid = frames::frame(u32::from(marks & 0xf0) << 24, content);
        assert_eq!(decode_split(&valid, valid.len()), decode_split(&valid, valid.len() / 2));
    });
}

fn decode_split(stream: &[u8], split: usize) -> (Vec<String>, Option<FrameError>) {
    let (mut decoded, mut rest) = (Vec::new(), Vec::new());
    for piece in [&stream[..split], &stream[split..]] {
        rest.extend_from_slice(piece);
        let mut frames = Frames::new(&rest);
        let result = frames.each(|frame: Frame<'_>| {
            decoded.push(format!("{frame:?}"));
            Ok::<_, FrameError>(())
        });
        if let Err(error) = result {
            return (decoded, Some(error));
        }
        rest = frames.rest().to_vec();
    }
    (decoded, None)
}
