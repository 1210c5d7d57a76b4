use quorate_core::maintenance::StateHash;
use quorate_core::raft::{self, Custom, Message};
use quorate_core::types::{Index, NodeId, Term};

use super::*;

/// Returns envelopes of various sizes, and the stream that frames them.
fn sample() -> (Vec<Vec<u8>>, Vec<u8>) {
    let (mut envelopes, mut stream) = (Vec::new(), Vec::new());
    for n in [0, 1, 127, 300, 9000, 70_000] {
        let message = Message::Custom(Custom::Forward { command: vec![7; n].into() });
        let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(3), message };
        let mut encoded = Vec::new();
        raft::encode(&envelope, &mut encoded);
        assert_eq!(put(&envelope, &mut stream), encoded.len());
        envelopes.push(encoded);
    }
    (envelopes, stream)
}

fn content<'a>(frame: &Frame<'a>) -> &'a [u8] {
    let Frame::Envelope(bytes) = frame else { panic!("{frame:?}") };
    bytes
}

/// Decodes a stream that arrives in chunks of the given sizes.
async fn decode_chunks(
    stream: &[u8],
    sizes: &[usize],
) -> Result<(Vec<Vec<u8>>, usize), FrameError> {
    let (mut frames, mut decoded) = (Frames::new(&[]), Vec::new());
    let (mut rest, mut sizes) = (stream, sizes.iter().cycle());
    while !rest.is_empty() {
        let size = *sizes.next().unwrap();
        let (mut piece, tail) = rest.split_at(size.min(rest.len()));
        rest = tail;
        while frames.read(&mut piece).await.unwrap() > 0 {
            frames.each(|frame| {
                decoded.push(content(&frame).to_vec());
                Ok::<_, FrameError>(())
            })?;
        }
    }
    Ok((decoded, frames.rest().len()))
}

#[tokio::test]
async fn envelopes_decode_for_any_chunking() {
    let (envelopes, stream) = sample();
    for sizes in [&[1][..], &[3, 4, 5], &[4], &[127, 1], &[8192], &[stream.len()]] {
        assert_eq!(decode_chunks(&stream, sizes).await, Ok((envelopes.clone(), 0)), "{sizes:?}");
    }
}

#[tokio::test]
async fn truncated_envelope_stays_buffered() {
    let (mut envelopes, stream) = sample();
    let last = envelopes.pop().unwrap();
    let (out, left) = decode_chunks(&stream[..stream.len() - 1], &[1000]).await.unwrap();
    assert_eq!((out, left), (envelopes, HEADER_LEN + last.len() - 1));
}

/// Returns a valid header that announces `length` bytes.
fn header(length: u32) -> Vec<u8> {
    let covered = [length, 0].map(u32::to_be_bytes).concat();
    [&covered[..], &crc32c(&covered).to_be_bytes()].concat()
}

#[tokio::test]
async fn announced_length_is_bounded_and_not_allocated() {
    let announced = u32::try_from(MAX_ENVELOPE).unwrap();
    let mut frames = Frames::new(&[]);
    let mut bytes = &header(announced)[..];
    frames.read(&mut bytes).await.unwrap();
    frames.each(|_| Err(FrameError::Envelope(0))).unwrap();
    assert!(frames.buffer.capacity() <= 2 * READ_BYTES, "{}", frames.buffer.capacity());
    let oversized = decode_chunks(&header(announced + 1), &[1]).await;
    assert_eq!(oversized, Err(FrameError::Envelope(MAX_ENVELOPE + 1)));
}

#[test]
fn control_frames_interleave_with_envelopes() {
    let (envelopes, stream) = sample();
    let beat = Beat { name: 1 << 60, heard: vec![7; MAX_CONNECTIONS] };
    let probes = [Probe::Ping(1 << 40), Probe::Pong(7)];
    let received = [&stream[..], &keepalive(&beat), &probes.map(probe).concat()].concat();
    let received = [received, close("enough")].concat();
    let mut decoded = Vec::new();
    let mut frames = Frames::new(&received);
    let take = |frame: Frame<'_>| {
        decoded.push(format!("{frame:?}"));
        Ok::<_, FrameError>(())
    };
    frames.each(take).unwrap();
    let [ping, pong] = probes.map(Frame::Probe);
    let others = [Frame::Keepalive(beat), ping, pong, Frame::Close("enough".to_owned())];
    assert_eq!(decoded[envelopes.len()..], others.map(|frame| format!("{frame:?}")));
    assert!(frames.rest().is_empty());

    for length in [0, 9, MAX_KEEPALIVE + NUMBER] {
        let bytes = frame(IS_CONTROL, &vec![0; length]);
        assert_eq!(Frames::new(&bytes).each(|_| Ok(())), Err(FrameError::Keepalive(length)));
    }
    let short = frame(IS_CONTROL | IS_PROBE, &[0; PROBE_LEN - 1]);
    assert_eq!(Frames::new(&short).each(|_| Ok(())), Err(FrameError::Probe(PROBE_LEN - 1)));
}

#[tokio::test]
async fn large_buffer_is_freed_when_empty() {
    for size in [MAX_IDLE_BUFFER, MAX_IDLE_BUFFER * 3 / 2, 4 * MAX_IDLE_BUFFER] {
        let message = Message::Custom(Custom::Forward { command: vec![7; size].into() });
        let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(3), message };
        let mut stream = Vec::new();
        put(&envelope, &mut stream);
        let (mut frames, mut rest, mut decoded) = (Frames::new(&[]), &stream[..], Vec::new());
        while frames.read(&mut rest).await.unwrap() > 0 {
            let take = |frame: Frame<'_>| {
                decoded.push(content(&frame).len());
                Ok::<_, FrameError>(())
            };
            frames.each(take).unwrap();
        }
        assert_eq!(decoded, [stream.len() - HEADER_LEN]);
        assert!(frames.size <= MAX_IDLE_BUFFER, "{} after {size}", frames.size);
    }
}

/// Returns one frame of each kind, with what it decodes to.
fn checksummed_frames() -> Vec<(Vec<u8>, String)> {
    let beat = Beat { name: 1, heard: vec![2] };
    let report = DiskReport::decode(&[1; DiskReport::BYTES]);
    let hash = StateMessage::Response(StateHash { index: Index(6), hash: u64::MAX });
    let start = Position { message: 1 << 40, offset: 70_000 };
    let bulk = |frame| {
        let mut bytes = Vec::new();
        put_bulk(frame, &mut bytes);
        (bytes, Frame::Bulk(frame))
    };
    let frames = [
        (frame(0, b"envelope"), Frame::Envelope(b"envelope")),
        (keepalive(&beat), Frame::Keepalive(beat)),
        (probe(Probe::Pong(3)), Frame::Probe(Probe::Pong(3))),
        (disk_report(report), Frame::DiskReport(report)),
        (state_message(hash), Frame::State(hash)),
        (close("enough"), Frame::Close("enough".to_owned())),
        (ack(Ack { id: 4, micros: 9 }), Frame::Ack(Ack { id: 4, micros: 9 })),
        bulk(BulkFrame::AckRequest(5)),
        bulk(BulkFrame::Fragment(Fragment { start, is_last: false, bytes: b"first" })),
        bulk(BulkFrame::Fragment(Fragment { start, is_last: true, bytes: b"last" })),
    ];
    frames.map(|(bytes, frame)| (bytes, format!("{frame:?}"))).into()
}

/// A corrupted length must not make the reader wait for bytes that never arrive.
#[test]
fn any_flipped_bit_fails_a_checksum_without_further_input() {
    let decode = |bytes: &[u8]| {
        let mut decoded = Vec::new();
        let result = Frames::new(bytes).each(|frame| {
            decoded.push(format!("{frame:?}"));
            Ok::<_, FrameError>(())
        });
        (decoded, result)
    };
    for (bytes, expected) in checksummed_frames() {
        assert_eq!(decode(&bytes), (vec![expected], Ok(())));
        for bit in 0..8 * bytes.len() {
            assert_eq!(decode(&bytes[..bit / 8]), (Vec::new(), Ok(())));
            let mut corrupted = bytes.clone();
            corrupted[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&corrupted), (Vec::new(), Err(FrameError::Checksum)), "bit {bit}");
        }
    }
}
