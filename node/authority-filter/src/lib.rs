//! Overwrites an invalid `:authority` in HTTP/2 requests, so that they are not rejected.
//!
//! Some etcd clients do not send a host there: etcdctl before 3.5 sends a URL for some commands,
//! and the Go client 3.5.0 and gRPC's C library send all their endpoints. etcd ignores the value,
//! but our HTTP/2 library always rejects such a request before a handler sees it.
//!
//! ```text
//!   preface | SETTINGS .. | HEADERS  [..] 41 90 9d 29 ae e3 0c ..     literal, Huffman: "http://.."
//!                                    [..] 41 10 78 78 78 78 78 ..     literal, plain:   "xxxxx.."
//! ```
//! A client sends its authority as a literal once, and later requests refer to the HPACK table. If
//! the first value is a valid host, filtering stops. Otherwise every request is inspected, because
//! the client resends the literal after it is evicted from the table. A header block is held back
//! until its last frame. Anything unexpected, such as HTTP/1, passes unchanged.
//!
//! Invariants:
//! - All bytes pass in order, and only those of an invalid authority change.
//! - At most `MAX_BLOCK_BYTES` bytes are held back, plus one read.

use std::io;
use std::mem::MaybeUninit;
use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A frame header contains the length, type, flags and stream ID.
const FRAME_HEADER_BYTES: usize = 9;
/// The limit for the frames of one header block. A server must reject larger ones.
pub const MAX_BLOCK_BYTES: usize = 1 << 20;
const KIND_HEADERS: u8 = 1;
const KIND_CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The index of `:authority` in the static table of HPACK.
const AUTHORITY: usize = 1;
/// The bit that marks a Huffman-coded string.
const HUFFMAN: u8 = 0x80;
const READ_BUFFER_BYTES: usize = 8 << 10;

/// Filters the incoming bytes of a connection.
#[derive(Debug, Default)]
pub struct AuthorityFilter {
    /// Bytes that have not been inspected yet.
    held: Vec<u8>,
    /// The length of the complete frames in `held`, all of which belong to one header block.
    block_bytes: usize,
    /// Bytes that may be read.
    ready: Vec<u8>,
    stage: Stage,
    /// Whether an invalid authority was found.
    found_invalid: bool,
    is_http2: bool,
}

/// What is expected next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    /// The preface, if this is HTTP/2.
    #[default]
    Preface,
    /// This many bytes to pass through, followed by a frame header.
    Frame(usize),
    /// Everything passes.
    Passthrough,
}

impl AuthorityFilter {
    /// Reads from `stream` through the filter.
    pub fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        while self.ready.is_empty() {
            if self.stage == Stage::Passthrough {
                return stream.poll_read(context, buffer);
            }
            let mut chunk = [MaybeUninit::uninit(); READ_BUFFER_BYTES];
            let mut chunk = ReadBuf::uninit(&mut chunk);
            ready!(stream.as_mut().poll_read(context, &mut chunk))?;
            self.push(chunk.filled());
        }
        let max = self.ready.len().min(buffer.remaining());
        buffer.put_slice(&self.ready[..max]);
        self.ready.drain(..max);
        if self.ready.is_empty() {
            // An idle connection must not keep the memory of a large header block.
            self.ready.shrink_to(2 * READ_BUFFER_BYTES);
            self.held.shrink_to(2 * READ_BUFFER_BYTES);
        }
        Poll::Ready(Ok(()))
    }

    /// Returns whether the connection started with the HTTP/2 preface.
    pub fn is_http2(&self) -> bool {
        self.is_http2
    }

    /// Returns whether it waits for the rest of the preface, a frame header or a header block.
    pub fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Returns the bytes that were read from the socket but not yet consumed.
    pub fn into_rest(mut self) -> Vec<u8> {
        self.ready.append(&mut self.held);
        self.ready
    }

    /// Processes incoming bytes. An empty slice marks the end of the stream.
    fn push(&mut self, bytes: &[u8]) {
        self.held.extend_from_slice(bytes);
        if bytes.is_empty() {
            self.finish();
        }
        if self.stage == Stage::Preface {
            self.check_preface();
        }
        while let Stage::Frame(rest) = self.stage
            && !self.held.is_empty()
        {
            if rest > 0 {
                let max = rest.min(self.held.len());
                self.ready.extend(self.held.drain(..max));
                self.stage = Stage::Frame(rest - max);
            } else if !self.take_frame() {
                break;
            }
        }
    }

    fn check_preface(&mut self) {
        if self.held.starts_with(PREFACE) {
            self.is_http2 = true;
            self.stage = Stage::Frame(PREFACE.len());
        } else if !PREFACE.starts_with(&self.held) {
            self.finish();
        }
    }

    /// Handles the next frame. Returns false if more bytes are needed.
    fn take_frame(&mut self) -> bool {
        let start = self.block_bytes;
        let Some(header) = self.held.get(start..start + FRAME_HEADER_BYTES) else { return false };
        let (end, kind, flags) =
            (start + FRAME_HEADER_BYTES + length(header), header[3], header[4]);
        if start == 0 && kind != KIND_HEADERS {
            self.stage = Stage::Frame(end);
        } else if end > MAX_BLOCK_BYTES || (start > 0 && kind != KIND_CONTINUATION) {
            self.finish();
        } else if self.held.len() < end {
            return false;
        } else if flags & END_HEADERS == 0 {
            self.block_bytes = end;
        } else {
            self.found_invalid |= overwrite_in_frames(&mut self.held[..end]) == Some(false);
            (self.stage, self.block_bytes) = (Stage::Frame(end), 0);
            if !self.found_invalid {
                self.finish();
            }
        }
        true
    }

    fn finish(&mut self) {
        self.stage = Stage::Passthrough;
        self.ready.append(&mut self.held);
    }
}

fn length(frame: &[u8]) -> usize {
    frame[..3].iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Like [`overwrite_unless_host`], for the frames of a header block.
fn overwrite_in_frames(frames: &mut [u8]) -> Option<bool> {
    let parts = block_parts(frames)?;
    if let [only] = &parts[..] {
        return overwrite_unless_host(&mut frames[only.clone()]);
    }
    let positions = || parts.iter().cloned().flatten();
    let mut block: Vec<u8> = positions().map(|at| frames[at]).collect();
    let is_host = overwrite_unless_host(&mut block);
    positions().zip(block).for_each(|(at, byte)| frames[at] = byte);
    is_host
}

/// Returns where a header block lies in its frames (RFC 9113, sections 6.2 and 6.10), unless the
/// first frame is too short for its padding and priority.
fn block_parts(frames: &[u8]) -> Option<Vec<Range<usize>>> {
    let (mut parts, mut end) = (Vec::new(), 0);
    while end < frames.len() {
        let start = end + FRAME_HEADER_BYTES;
        end = start + length(&frames[end..]);
        parts.push(start..end);
    }
    let (first, flags) = (&mut parts[0], frames[4]);
    if flags & PADDED != 0 {
        let padding = usize::from(*frames[first.clone()].first()?);
        *first = first.start + 1..first.end.checked_sub(padding)?;
    }
    if flags & PRIORITY != 0 {
        first.start += PRIORITY_BYTES;
    }
    (first.start <= first.end).then_some(parts)
}

/// Overwrites the authority in a header block (RFC 7541, section 6) unless it is a valid host, and
/// returns whether it was valid.
///
/// Returns `None` if there is no literal authority, or if the block is malformed, which the HTTP/2
/// library reports.
fn overwrite_unless_host(block: &mut [u8]) -> Option<bool> {
    let mut at = 0;
    while let Some(first) = block.get(at) {
        let (bits, is_literal) = match first {
            0x80.. => (7, false),
            0x40..0x80 => (6, true),
            0x20..0x40 => (5, false),
            0x00..0x20 => (4, true),
        };
        let name;
        (name, at) = integer(block, at, bits)?;
        if !is_literal {
            continue;
        }
        let mut is_authority = name == AUTHORITY;
        if name == 0 {
            // gRPC's C library spells out the name, without Huffman coding.
            let start = at;
            (_, at) = string_bounds(block, at)?;
            is_authority = block[start..at] == *b"\x0a:authority";
        }
        let value = at;
        let start;
        (start, at) = string_bounds(block, at)?;
        if is_authority {
            let is_huffman = block[value] & HUFFMAN != 0;
            let text = &mut block[start..at];
            let is_host = if is_huffman { is_huffman_host(text) } else { is_host(text) };
            if !is_host {
                text.fill(b'x');
                block[value] &= !HUFFMAN;
            }
            return Some(is_host);
        }
    }
    None
}

/// Returns whether `text` is a host name or an IPv4 address, with an optional port.
fn is_host(text: &[u8]) -> bool {
    let is_valid = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:".contains(byte);
    text.iter().all(is_valid) && text.iter().filter(|byte| **byte == b':').count() <= 1
}

/// Like `is_host`, for a Huffman-coded string (RFC 7541, appendix B). All host characters except
/// two have codes of five to seven bits. Any longer code is treated as invalid.
fn is_huffman_host(text: &[u8]) -> bool {
    let (mut bytes, mut bits, mut count, mut colons) = (text.iter(), 0_u32, 0, 0);
    loop {
        if count < 7
            && let Some(byte) = bytes.next()
        {
            bits = bits << 8 | u32::from(*byte);
            count += 8;
            continue;
        }
        let rest = bits & ((1 << count) - 1);
        if count < 8 && rest == (1 << count) - 1 {
            return colons <= 1;
        }
        let front = |length: u32| (count >= length).then(|| rest >> (count - length));
        count -= match (front(5), front(6), front(7)) {
            (Some(0..10), ..) => 5,
            // Not a space, a per cent sign, a slash or an equals sign.
            (_, Some(22 | 23 | 25..=31 | 33..=45), _) => 6,
            (.., Some(code @ 92..124)) => {
                colons += u32::from(code == 92);
                7
            }
            _ => return false,
        };
    }
}

/// Returns the start and end of the string at `at`.
fn string_bounds(block: &[u8], at: usize) -> Option<(usize, usize)> {
    let (length, start) = integer(block, at, 7)?;
    let end = start.checked_add(length).filter(|end| *end <= block.len())?;
    Some((start, end))
}

/// Decodes the integer at `at` with a prefix of `bits` bits, and returns it with its end offset
/// (RFC 7541, section 5.1).
fn integer(block: &[u8], at: usize, bits: u32) -> Option<(usize, usize)> {
    let max = (1 << bits) - 1;
    let mut number = usize::from(*block.get(at)?) & max;
    if number < max {
        return Some((number, at + 1));
    }
    for (nth, byte) in block[at + 1..].iter().take(4).enumerate() {
        number += usize::from(byte & 0x7f) << (7 * nth);
        if byte & 0x80 == 0 {
            return Some((number, at + 2 + nth));
        }
    }
    None
}

#[cfg(test)]
mod tests;
