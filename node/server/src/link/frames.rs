//! The length-prefixed framing of peer connections.
//!
//! ```text
//!   | length: u32, big-endian        | envelope |
//!   | length + control bit           | keepalive: u64 connection IDs |   since protocol 3
//!   | length + control and close bit | reason text |                     since protocol 3
//!   | length + control and probe bit | 0: ping, 1: pong | time |         since protocol 4
//!   | length + control and probe bit | 2 | disk report, 24 bytes |       since protocol 5
//! ```
//!
//! Invariants:
//! - Envelopes are delivered complete, once and in order, however the stream is split into reads.
//! - Memory is allocated only for bytes received, never for an announced length.

use std::{fmt, io};

use bytes::{Buf, BytesMut};
use quorate_core::link::{Beat, MAX_CONNECTIONS};
use quorate_core::member::DiskReport;
use quorate_core::raft::{Envelope, MAX_CHUNK_BYTES};
use quorate_core::request::LARGEST_REQUEST_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The maximum envelope size. It fits a snapshot chunk, or an AppendEntries with either 1 MiB of
/// commands or a single larger one.
const MAX_ENVELOPE: usize = MAX_CHUNK_BYTES + (1 << 20);
const _: () = assert!(MAX_ENVELOPE > LARGEST_REQUEST_BYTES + (1 << 20));
const HEAD: usize = size_of::<u32>();
/// Marks any frame that is not an envelope. Without further bits, it is a keepalive.
const IS_CONTROL: u32 = 1 << 31;
/// Marks a control frame as a close notification.
const IS_CLOSE: u32 = 1 << 30;
/// Marks a control frame as a probe or disk report.
const IS_PROBE: u32 = 1 << 29;
/// The size of a probe: its kind and a timestamp.
const PROBE_LEN: usize = 1 + NUMBER;
/// A keepalive has its connection's ID, and the IDs of the connections that have received data.
const MAX_KEEPALIVE: usize = (1 + MAX_CONNECTIONS) * NUMBER;
const NUMBER: usize = size_of::<u64>();
/// The minimum buffer space for a read.
const READ_BYTES: usize = 64 << 10;
/// A buffer larger than this is freed once it is empty.
const MAX_IDLE_BUFFER: usize = 1 << 20;

/// Appends a framed envelope to `out`, and returns its size without the frame.
pub fn put(envelope: &Envelope, out: &mut Vec<u8>) -> usize {
    let head = out.len();
    out.extend([0; HEAD]);
    let start = out.len();
    envelope.encode(out);
    let length = out.len() - start;
    assert!(length <= MAX_ENVELOPE, "an envelope of {length} bytes: {envelope}");
    out[head..start].copy_from_slice(&(length as u32).to_be_bytes());
    length
}

/// Encodes a keepalive frame.
pub fn keepalive(beat: &Beat) -> Vec<u8> {
    let numbers = std::iter::once(&beat.name).chain(&beat.heard);
    control_frame(IS_CONTROL, &numbers.flat_map(|number| number.to_be_bytes()).collect::<Vec<u8>>())
}

/// Encodes a probe frame.
pub fn probe(probe: Probe) -> Vec<u8> {
    let (kind, time) = match probe {
        Probe::Ping(time) => (0, time),
        Probe::Pong(time) => (1, time),
    };
    control_frame(IS_CONTROL | IS_PROBE, &[&[kind][..], &time.to_be_bytes()].concat())
}

/// Encodes a disk report frame.
pub fn disk_report(report: DiskReport) -> Vec<u8> {
    control_frame(IS_CONTROL | IS_PROBE, &[&[2][..], &report.encode()].concat())
}

/// Encodes the reason for closing a connection. Before protocol 3, it is unframed text.
pub fn close(reason: &str, two_way: bool) -> Vec<u8> {
    if two_way {
        control_frame(IS_CONTROL | IS_CLOSE, reason.as_bytes())
    } else {
        reason.as_bytes().to_vec()
    }
}

fn control_frame(kind: u32, content: &[u8]) -> Vec<u8> {
    [&(kind | content.len() as u32).to_be_bytes(), content].concat()
}

/// A round-trip time measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Probe {
    /// A timestamp from the sender's clock.
    Ping(u64),
    /// The same timestamp, echoed.
    Pong(u64),
}

/// A received frame.
#[derive(Debug)]
pub enum Frame<'a> {
    /// The bytes of an envelope.
    Envelope(&'a [u8]),
    /// Lists the connections on which the peer receives our data.
    Keepalive(Beat),
    Probe(Probe),
    /// The state of the peer's disks.
    DiskReport(DiskReport),
    /// Why the peer is closing the connection.
    Close(String),
}

/// Splits a byte stream into frames.
#[derive(Debug)]
pub struct Frames {
    /// Whether the protocol has control frames.
    two_way: bool,
    buffer: BytesMut,
    /// The capacity of the buffer at the last read. It shrinks as frames are taken out.
    size: usize,
}

/// A frame with an invalid length, which each variant contains.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FrameError {
    Envelope(usize),
    Keepalive(usize),
    Probe(usize),
}

impl Frames {
    /// Creates a decoder with the bytes received so far. `two_way` is set since protocol 3.
    pub fn new(two_way: bool, received: &[u8]) -> Self {
        Self { two_way, buffer: received.into(), size: 0 }
    }

    /// Reads more bytes and returns their number, or 0 at the end of the stream.
    pub async fn read(&mut self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        if self.buffer.is_empty() && self.size > MAX_IDLE_BUFFER {
            self.buffer = BytesMut::new();
        }
        self.buffer.reserve(READ_BYTES);
        self.size = self.buffer.capacity();
        stream.read_buf(&mut self.buffer).await
    }

    /// Calls `take` for each complete frame.
    pub fn each<E: From<FrameError>>(
        &mut self,
        mut take: impl FnMut(Frame<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some((head, rest)) = self.buffer.split_first_chunk() {
            let head = u32::from_be_bytes(*head);
            let is_control = self.two_way && head & IS_CONTROL != 0;
            let marks = if is_control { IS_CONTROL | IS_CLOSE | IS_PROBE } else { 0 };
            let length = (head & !marks) as usize;
            let is_probe = is_control && head & IS_PROBE != 0;
            let is_keepalive = is_control && !is_probe && head & IS_CLOSE == 0;
            if is_probe && length != PROBE_LEN && length != 1 + DiskReport::BYTES {
                return Err(FrameError::Probe(length).into());
            } else if is_keepalive
                && (length > MAX_KEEPALIVE || !length.is_multiple_of(NUMBER) || length == 0)
            {
                return Err(FrameError::Keepalive(length).into());
            } else if length > MAX_ENVELOPE {
                return Err(FrameError::Envelope(length).into());
            }
            let Some(content) = rest.get(..length) else { break };
            take(if is_keepalive {
                Frame::Keepalive(read_keepalive(content))
            } else if is_probe {
                read_probe(content)
            } else if is_control {
                Frame::Close(String::from_utf8_lossy(content).into_owned())
            } else {
                Frame::Envelope(content)
            })?;
            self.buffer.advance(HEAD + length);
        }
        Ok(())
    }

    /// Returns the buffered bytes of an incomplete frame.
    pub fn rest(&self) -> &[u8] {
        &self.buffer
    }
}

fn read_keepalive(content: &[u8]) -> Beat {
    let (numbers, _) = content.as_chunks::<NUMBER>();
    let mut numbers = numbers.iter().map(|number| u64::from_be_bytes(*number));
    Beat { name: numbers.next().unwrap_or_default(), heard: numbers.collect() }
}

fn read_probe(content: &[u8]) -> Frame<'static> {
    if let Some(report) = content.last_chunk() {
        return Frame::DiskReport(DiskReport::decode(report));
    }
    let time = content.last_chunk().map_or(0, |time| u64::from_be_bytes(*time));
    let is_ping = content.first() == Some(&0);
    Frame::Probe(if is_ping { Probe::Ping(time) } else { Probe::Pong(time) })
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Envelope(bytes) => {
                write!(f, "a peer message of {bytes} bytes exceeds the maximum of {MAX_ENVELOPE}")
            }
            Self::Keepalive(bytes) => write!(f, "invalid keepalive frame of {bytes} bytes"),
            Self::Probe(bytes) => write!(f, "invalid probe frame of {bytes} bytes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::raft::Message;
    use quorate_core::types::{NodeId, Term};

    use super::*;

    /// Returns envelopes of various sizes, and the stream that frames them.
    fn sample() -> (Vec<Vec<u8>>, Vec<u8>) {
        let (mut envelopes, mut stream) = (Vec::new(), Vec::new());
        for n in [0, 1, 127, 300, 9000, 70_000] {
            let message = Message::Forward { command: vec![7; n].into() };
            let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(3), message };
            let mut encoded = Vec::new();
            envelope.encode(&mut encoded);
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
        let (mut frames, mut decoded) = (Frames::new(false, &[]), Vec::new());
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
            assert_eq!(
                decode_chunks(&stream, sizes).await,
                Ok((envelopes.clone(), 0)),
                "{sizes:?}"
            );
        }
    }

    #[tokio::test]
    async fn truncated_envelope_stays_buffered() {
        let (mut envelopes, stream) = sample();
        let last = envelopes.pop().unwrap();
        let (out, left) = decode_chunks(&stream[..stream.len() - 1], &[1000]).await.unwrap();
        assert_eq!((out, left), (envelopes, HEAD + last.len() - 1));
    }

    #[tokio::test]
    async fn announced_length_is_bounded_and_not_allocated() {
        let announced = u32::try_from(MAX_ENVELOPE).unwrap();
        let mut frames = Frames::new(false, &[]);
        let mut bytes = &announced.to_be_bytes()[..];
        frames.read(&mut bytes).await.unwrap();
        frames.each(|_| Err(FrameError::Envelope(0))).unwrap();
        assert!(frames.buffer.capacity() <= 2 * READ_BYTES, "{}", frames.buffer.capacity());
        let oversized = decode_chunks(&(announced + 1).to_be_bytes(), &[1]).await;
        assert_eq!(oversized, Err(FrameError::Envelope(MAX_ENVELOPE + 1)));
    }

    #[test]
    fn control_frames_interleave_with_envelopes() {
        let (envelopes, stream) = sample();
        let beat = Beat { name: 1 << 60, heard: vec![7; MAX_CONNECTIONS] };
        let probes = [Probe::Ping(1 << 40), Probe::Pong(7)];
        let received = [&stream[..], &keepalive(&beat), &probes.map(probe).concat()].concat();
        let received = [received, close("enough", true)].concat();
        let mut decoded = Vec::new();
        let mut frames = Frames::new(true, &received);
        let take = |frame: Frame<'_>| {
            decoded.push(format!("{frame:?}"));
            Ok::<_, FrameError>(())
        };
        frames.each(take).unwrap();
        let [ping, pong] = probes.map(Frame::Probe);
        let others = [Frame::Keepalive(beat), ping, pong, Frame::Close("enough".to_owned())];
        assert_eq!(decoded[envelopes.len()..], others.map(|frame| format!("{frame:?}")));
        assert!(frames.rest().is_empty());

        assert_eq!(close("enough", false), b"enough");
        for (two_way, length, error) in [
            (true, 0, FrameError::Keepalive(0)),
            (true, 9, FrameError::Keepalive(9)),
            (true, MAX_KEEPALIVE + NUMBER, FrameError::Keepalive(MAX_KEEPALIVE + NUMBER)),
            (false, 8, FrameError::Envelope(IS_CONTROL as usize + 8)),
        ] {
            let bytes = control_frame(IS_CONTROL, &vec![0; length]);
            assert_eq!(Frames::new(two_way, &bytes).each(|_| Ok(())), Err(error));
        }
        let short = control_frame(IS_CONTROL | IS_PROBE, &[0; PROBE_LEN - 1]);
        assert_eq!(
            Frames::new(true, &short).each(|_| Ok(())),
            Err(FrameError::Probe(PROBE_LEN - 1))
        );
    }

    #[tokio::test]
    async fn large_buffer_is_freed_when_empty() {
        for size in [MAX_IDLE_BUFFER, MAX_IDLE_BUFFER * 3 / 2, 4 * MAX_IDLE_BUFFER] {
            let message = Message::Forward { command: vec![7; size].into() };
            let envelope = Envelope { from: NodeId(1), to: NodeId(2), term: Term(3), message };
            let mut stream = Vec::new();
            put(&envelope, &mut stream);
            let (mut frames, mut rest, mut decoded) =
                (Frames::new(true, &[]), &stream[..], Vec::new());
            while frames.read(&mut rest).await.unwrap() > 0 {
                let take = |frame: Frame<'_>| {
                    decoded.push(content(&frame).len());
                    Ok::<_, FrameError>(())
                };
                frames.each(take).unwrap();
            }
            assert_eq!(decoded, [stream.len() - HEAD]);
            assert!(frames.size <= MAX_IDLE_BUFFER, "{} after {size}", frames.size);
        }
    }
}
