//! The length-prefixed framing of peer connections.
//!
//! ```text
//!   | length: u32, big-endian        | envelope |
//!   | length + control bit           | keepalive: u64 connection IDs |
//!   | length + control and close bit | reason text |
//!   | length + control and probe bit | 0: ping, 1: pong | time |
//!   | length + control and probe bit | 2 | disk report, 24 bytes |
//!   | length + control and bulk bit  | 0: more, 1: last | message: u64 | offset: u32 | fragment |
//!   | length + control and bulk bit  | 2: request | ID: u64 |
//!   | length + control and bulk bit  | 3: acknowledgment | ID: u64 | microseconds: u64 |
//!   | length + control and bulk bit  | 4 | observation |
//!   | length + control and bulk bit  | 5 | message of the state check, since protocol 7 |
//! ```
//! Two CRC-32C words follow every length: that of the content, and that of the header's first two
//! words.
//!
//! Invariants:
//! - Envelopes are delivered complete, once and in order, however the stream is split into reads.
//! - Memory is allocated only for bytes received, never for an announced length.
//! - Neither a length nor any content is used before its checksum is verified.

use std::{fmt, io};

use bytes::{Buf, BytesMut};
use crc32c::crc32c;
use prost::Message;
use quorate_core::api::diagnosispb::Observation;
use quorate_core::link::bulk::{
    Ack, BulkFrame, FRAGMENT_OVERHEAD, Fragment, MAX_MESSAGE_BYTES as MAX_ENVELOPE, Position,
};
use quorate_core::link::{Beat, MAX_CONNECTIONS};
use quorate_core::maintenance::StateMessage;
use quorate_core::member::DiskReport;
use quorate_core::raft::{self, Envelope};
use quorate_core::request::LARGEST_REQUEST_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt};

const _: () = assert!(MAX_ENVELOPE > LARGEST_REQUEST_BYTES + (1 << 20));
const WORD: usize = size_of::<u32>();
/// A header has the length and two checksums.
const HEADER_LEN: usize = 3 * WORD;
/// Marks any frame that is not an envelope. Without further bits, it is a keepalive.
const IS_CONTROL: u32 = 1 << 31;
/// Marks a control frame as a close notification.
const IS_CLOSE: u32 = 1 << 30;
/// Marks a control frame as a probe or disk report.
const IS_PROBE: u32 = 1 << 29;
/// Marks a control frame whose first byte says what it is, such as a fragment.
const IS_BULK: u32 = 1 << 28;
/// The size of a probe: its kind and a timestamp.
const PROBE_LEN: usize = 1 + NUMBER;
/// A keepalive has its connection's ID, and the IDs of the connections that have received data.
const MAX_KEEPALIVE: usize = (1 + MAX_CONNECTIONS) * NUMBER;
/// An observation has about 30 bytes per peer.
const MAX_OBSERVATION: usize = 16 << 10;
const NUMBER: usize = size_of::<u64>();
/// The minimum buffer space for a read.
const READ_BYTES: usize = 64 << 10;
/// A buffer larger than this is freed once it is empty.
const MAX_IDLE_BUFFER: usize = 1 << 20;

/// Appends a framed envelope to `out`, and returns its size without the frame.
pub(crate) fn put(envelope: &Envelope, out: &mut Vec<u8>) -> usize {
    put_frame(0, out, |out| raft::encode(envelope, out))
}

/// Appends a bulk frame to `out`.
pub(crate) fn put_bulk(frame: BulkFrame<'_>, out: &mut Vec<u8>) {
    match frame {
        BulkFrame::Fragment(Fragment { start, is_last, bytes }) => {
            // A request often follows.
            out.reserve(bytes.len() + 2 * FRAGMENT_OVERHEAD);
            put_frame(IS_CONTROL | IS_BULK, out, |out| {
                out.push(is_last.into());
                out.extend(start.message.to_be_bytes());
                out.extend(start.offset.to_be_bytes());
                out.extend_from_slice(bytes);
            });
        }
        BulkFrame::AckRequest(id) => {
            put_frame(IS_CONTROL | IS_BULK, out, |out| out.extend(tagged(2, id)));
        }
    }
}

/// Encodes the response to a request for an acknowledgment.
pub(crate) fn ack(Ack { id, micros }: Ack) -> Vec<u8> {
    frame(IS_CONTROL | IS_BULK, &[&tagged(3, id)[..], &micros.to_be_bytes()].concat())
}

/// Encodes a keepalive frame.
pub(crate) fn keepalive(beat: &Beat) -> Vec<u8> {
    let numbers = std::iter::once(&beat.name).chain(&beat.heard);
    frame(IS_CONTROL, &numbers.flat_map(|number| number.to_be_bytes()).collect::<Vec<u8>>())
}

/// Encodes a probe frame.
pub(crate) fn probe(probe: Probe) -> Vec<u8> {
    let content = match probe {
        Probe::Ping(time) => tagged(0, time),
        Probe::Pong(time) => tagged(1, time),
    };
    frame(IS_CONTROL | IS_PROBE, &content)
}

/// Encodes a disk report frame.
pub(crate) fn disk_report(report: DiskReport) -> Vec<u8> {
    frame(IS_CONTROL | IS_PROBE, &[&[2][..], &report.encode()].concat())
}

/// Encodes an observation, unless it is too large for the peer.
pub(crate) fn observation(observation: &Observation) -> Option<Vec<u8>> {
    (observation.encoded_len() <= MAX_OBSERVATION)
        .then(|| frame(IS_CONTROL | IS_BULK, &[&[4][..], &observation.encode_to_vec()].concat()))
}

/// Encodes a message of the state check.
pub(crate) fn state_message(message: StateMessage) -> Vec<u8> {
    frame(IS_CONTROL | IS_BULK, &[&[5][..], &message.encode()].concat())
}

/// Encodes the reason for closing a connection.
pub(crate) fn close(reason: &str) -> Vec<u8> {
    frame(IS_CONTROL | IS_CLOSE, reason.as_bytes())
}

/// Encodes a frame whose first word has these marks.
pub(crate) fn frame(marks: u32, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_LEN + content.len());
    put_frame(marks, &mut out, |out| out.extend_from_slice(content));
    out
}

fn put_frame(marks: u32, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) -> usize {
    let start = out.len();
    out.resize(start + HEADER_LEN, 0);
    write(out);
    let (header, content) = out[start..].split_at_mut(HEADER_LEN);
    assert!(content.len() <= MAX_ENVELOPE, "a frame of {} bytes", content.len());
    header[..WORD].copy_from_slice(&(marks | content.len() as u32).to_be_bytes());
    let (covered, checksum) = header.split_at_mut(2 * WORD);
    covered[WORD..].copy_from_slice(&crc32c(content).to_be_bytes());
    checksum.copy_from_slice(&crc32c(covered).to_be_bytes());
    content.len()
}

/// Returns the marks and the valid length in a header's first word.
fn read_head(head: u32) -> Result<(u32, usize), FrameError> {
    let known = IS_CONTROL | IS_CLOSE | IS_PROBE | IS_BULK;
    let marks = if head & IS_CONTROL == 0 { 0 } else { head & known };
    let length = (head & !marks) as usize;
    if marks & IS_PROBE != 0 && length != PROBE_LEN && length != 1 + DiskReport::BYTES {
        Err(FrameError::Probe(length))
    } else if marks == IS_CONTROL
        && (length > MAX_KEEPALIVE || !length.is_multiple_of(NUMBER) || length == 0)
    {
        Err(FrameError::Keepalive(length))
    } else if length > MAX_ENVELOPE {
        Err(FrameError::Envelope(length))
    } else {
        Ok((marks, length))
    }
}

/// Returns the first frame and its size with the header, once it is complete.
fn read_frame(bytes: &[u8]) -> Result<Option<(Frame<'_>, usize)>, FrameError> {
    let Some((header, rest)) = bytes.split_at_checked(HEADER_LEN) else {
        return Ok(None);
    };
    let word = |index: usize| u32::from_be_bytes(header.as_chunks().0[index]);
    if crc32c(&header[..2 * WORD]) != word(2) {
        return Err(FrameError::Checksum);
    }
    let (marks, length) = read_head(word(0))?;
    let Some(content) = rest.get(..length) else { return Ok(None) };
    if crc32c(content) != word(1) {
        return Err(FrameError::Checksum);
    }
    let frame = match marks {
        0 => Frame::Envelope(content),
        IS_CONTROL => Frame::Keepalive(read_keepalive(content)),
        _ if marks & IS_PROBE != 0 => read_probe(content),
        _ if marks & IS_BULK != 0 => read_bulk(content).ok_or(FrameError::Bulk(length))?,
        _ => Frame::Close(String::from_utf8_lossy(content).into_owned()),
    };
    Ok(Some((frame, header.len() + length)))
}

fn tagged(tag: u8, number: u64) -> [u8; 1 + NUMBER] {
    let mut bytes = [tag; 1 + NUMBER];
    bytes[1..].copy_from_slice(&number.to_be_bytes());
    bytes
}

/// A round-trip time measurement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Probe {
    /// A timestamp from the sender's clock.
    Ping(u64),
    /// The same timestamp, echoed.
    Pong(u64),
}

/// A received frame.
#[derive(Debug)]
pub(crate) enum Frame<'a> {
    /// The bytes of an envelope.
    Envelope(&'a [u8]),
    Bulk(BulkFrame<'a>),
    /// The response to a request for an acknowledgment.
    Ack(Ack),
    /// Lists the connections on which the peer receives our data.
    Keepalive(Beat),
    Probe(Probe),
    /// The state of the peer's disks.
    DiskReport(DiskReport),
    Observation(Box<Observation>),
    State(StateMessage),
    /// Why the peer is closing the connection.
    Close(String),
}

/// Splits a byte stream into frames.
#[derive(Debug)]
pub(crate) struct Frames {
    buffer: BytesMut,
    /// The capacity of the buffer at the last read. It shrinks as frames are taken out.
    size: usize,
}

/// An invalid frame, with its length if that is known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FrameError {
    Envelope(usize),
    Keepalive(usize),
    Probe(usize),
    Bulk(usize),
    Checksum,
}

impl Frames {
    /// Creates a decoder with the bytes received so far.
    pub(crate) fn new(received: &[u8]) -> Self {
        Self { buffer: received.into(), size: 0 }
    }

    /// Reads more bytes and returns their number, or 0 at the end of the stream.
    pub(crate) async fn read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<usize> {
        if self.buffer.is_empty() && self.size > MAX_IDLE_BUFFER {
            self.buffer = BytesMut::new();
        }
        self.buffer.reserve(READ_BYTES);
        self.size = self.buffer.capacity();
        stream.read_buf(&mut self.buffer).await
    }

    /// Calls `take` for each complete frame.
    pub(crate) fn each<E: From<FrameError>>(
        &mut self,
        mut take: impl FnMut(Frame<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let Some((frame, size)) = read_frame(&self.buffer)? {
            take(frame)?;
            self.buffer.advance(size);
        }
        Ok(())
    }

    /// Returns the buffered bytes of an incomplete frame.
    pub(crate) fn rest(&self) -> &[u8] {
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

fn read_bulk(content: &[u8]) -> Option<Frame<'_>> {
    let (tag, rest) = content.split_first()?;
    if *tag == 4 && rest.len() <= MAX_OBSERVATION {
        return Box::decode(rest).ok().map(Frame::Observation);
    }
    if *tag == 5 {
        return StateMessage::decode(rest).map(Frame::State);
    }
    let (number, rest) = rest.split_first_chunk()?;
    let number = u64::from_be_bytes(*number);
    match (tag, rest) {
        (0 | 1, _) => {
            let (offset, bytes) = rest.split_first_chunk()?;
            let start = Position { message: number, offset: u32::from_be_bytes(*offset) };
            Some(Frame::Bulk(BulkFrame::Fragment(Fragment { start, is_last: *tag == 1, bytes })))
        }
        (2, []) => Some(Frame::Bulk(BulkFrame::AckRequest(number))),
        (3, _) => {
            Some(Frame::Ack(Ack { id: number, micros: u64::from_be_bytes(rest.try_into().ok()?) }))
        }
        _ => None,
    }
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Envelope(bytes) => {
                write!(f, "a peer message of {bytes} bytes exceeds the maximum of {MAX_ENVELOPE}")
            }
            Self::Keepalive(bytes) => write!(f, "invalid keepalive frame of {bytes} bytes"),
            Self::Probe(bytes) => write!(f, "invalid probe frame of {bytes} bytes"),
            Self::Bulk(bytes) => write!(f, "invalid bulk frame of {bytes} bytes"),
            Self::Checksum => {
                f.write_str("frame checksum mismatch: the network has corrupted data")
            }
        }
    }
}

#[cfg(test)]
mod tests;
