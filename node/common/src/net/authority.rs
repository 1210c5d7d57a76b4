//! Replaces the `:authority` of HTTP/2 requests if it is no host, so that they are not refused.
//!
//! Some clients of etcd send something else there: etcdctl before 3.5 sends a URL with some of its
//! commands, the Go client 3.5.0 `#initially=[..]` with all its endpoints. etcd ignores the value.
//! The HTTP/2 library used here refuses such a request before any handler sees it, and has no
//! option for that. So the value is overwritten before the library reads it.
//!
//! ```text
//!   preface | SETTINGS .. | HEADERS  [..] 41 90 9d 29 ae e3 0c ..     literal, Huffman: "http://.."
//!                                    [..] 41 10 78 78 78 78 78 ..     literal, plain:   "xxxxx.."
//! ```
//! A client sends its authority as a literal once. Both ends keep it in a table (HPACK), and later
//! requests refer to that. If the first value is a host, nothing behind the first request is looked
//! at. If not, all requests are, because the client sends the literal again when other headers have
//! pushed it out of the table. The number of bytes never changes. Anything that does not look as
//! above (HTTP/1, another order, a request in several frames) passes unchanged.
//!
//! Invariants:
//! - O1. All bytes pass, in order; only those of such values are changed.
//! - O2. Less than `LARGEST` bytes are held back.
//!
//! Not here: the socket (`wire.rs`).

use std::io;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The head of a frame: length, kind, flags and stream.
const FRAME_HEAD: usize = 9;
/// The largest header frame: none may be larger unless the settings say so.
const LARGEST: usize = FRAME_HEAD + (1 << 14);
const KIND_HEADERS: u8 = 1;
/// The flags of a frame with a whole header block, without padding and priority.
const PLAIN_FLAGS: u8 = 0x4;
const SHAPE_FLAGS: u8 = 0x4 | 0x8 | 0x20;
/// The index of `:authority` in the static table of HPACK.
const AUTHORITY: usize = 1;
/// The first bit of a string: it is in Huffman code.
const HUFFMAN: u8 = 0x80;
/// Bytes that are read at once.
const READ: usize = 8 << 10;

/// Filters the bytes that come on a connection.
#[derive(Debug, Default)]
pub struct AuthorityFilter {
    /// Bytes that have come and must still be looked at.
    held: Vec<u8>,
    /// Bytes that may be read.
    ready: Vec<u8>,
    stage: Stage,
    /// Whether an authority was found that is no host.
    found_any: bool,
    is_http2: bool,
}

/// What is expected next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Stage {
    /// The preface, if this is HTTP/2.
    #[default]
    Preface,
    /// So many bytes that pass unseen, and then the head of a frame.
    Frame(usize),
    /// Everything passes.
    Over,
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
            if self.stage == Stage::Over {
                return stream.poll_read(context, buffer);
            }
            let mut piece = [MaybeUninit::uninit(); READ];
            let mut piece = ReadBuf::uninit(&mut piece);
            ready!(stream.as_mut().poll_read(context, &mut piece))?;
            self.push(piece.filled());
        }
        let most = self.ready.len().min(buffer.remaining());
        buffer.put_slice(&self.ready[..most]);
        self.ready.drain(..most);
        Poll::Ready(Ok(()))
    }

    /// Whether the connection has begun as one of HTTP/2 does.
    pub fn is_http2(&self) -> bool {
        self.is_http2
    }

    /// The bytes that were read from the socket and not handed out.
    pub fn into_rest(mut self) -> Vec<u8> {
        self.ready.append(&mut self.held);
        self.ready
    }

    /// Adds bytes that have come; none, if the stream has ended.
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
                let most = rest.min(self.held.len());
                self.ready.extend(self.held.drain(..most));
                self.stage = Stage::Frame(rest - most);
            } else if self.held.len() < FRAME_HEAD || !self.take_frame() {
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

    /// Handles the next frame, whose head has come. False if it needs more of its bytes.
    fn take_frame(&mut self) -> bool {
        let end = FRAME_HEAD + length(&self.held);
        if self.held[3] != KIND_HEADERS {
            self.stage = Stage::Frame(end);
        } else if end > LARGEST {
            self.finish();
        } else if self.held.len() < end {
            return false;
        } else {
            let is_plain = self.held[4] & SHAPE_FLAGS == PLAIN_FLAGS;
            let block = &mut self.held[FRAME_HEAD..end];
            self.found_any |= is_plain && overwrite_unless_host(block) == Some(false);
            self.stage = Stage::Frame(end);
            if !self.found_any {
                self.finish();
            }
        }
        true
    }

    fn finish(&mut self) {
        self.stage = Stage::Over;
        self.ready.append(&mut self.held);
    }
}

fn length(frame: &[u8]) -> usize {
    frame[..3].iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Overwrites the authority in a header block (RFC 7541, section 6) unless it is a host; returns
/// whether it is. None if there is no literal authority, or the block is malformed, which the
/// library will find out.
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
        if name == 0 {
            (_, at) = text(block, at)?;
        }
        let value = at;
        let start;
        (start, at) = text(block, at)?;
        if name == AUTHORITY {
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

/// Whether the library accepts it: a name or an IPv4 address, with or without a port.
fn is_host(text: &[u8]) -> bool {
    let is_fine = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:".contains(byte);
    text.iter().all(is_fine) && text.iter().filter(|byte| **byte == b':').count() <= 1
}

/// The same for Huffman code (RFC 7541, appendix B). The characters of a host have five to seven
/// bits there, but for two. Those and all others count as no host.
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

/// Where the string at `at` begins and ends.
fn text(block: &[u8], at: usize) -> Option<(usize, usize)> {
    let (length, start) = integer(block, at, 7)?;
    let end = start.checked_add(length).filter(|end| *end <= block.len())?;
    Some((start, end))
}

/// A number with its first `bits` bits at `at`, and where it ends (RFC 7541, section 5.1).
fn integer(block: &[u8], at: usize, bits: u32) -> Option<(usize, usize)> {
    let most = (1 << bits) - 1;
    let mut number = usize::from(*block.get(at)?) & most;
    if number < most {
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
