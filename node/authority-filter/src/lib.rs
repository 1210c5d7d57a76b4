//! Removes an invalid `:authority` from HTTP/2 requests, so that they are not rejected.
//!
//! Some etcd clients do not send a host there: etcdctl before 3.5 sends a URL for some commands,
//! and the Go client 3.5.0 and gRPC's C library send all their endpoints. etcd ignores the value,
//! but our HTTP/2 library always rejects such a request before a handler sees it.
//!
//! This file finds the header blocks among the frames, and `hpack.rs` edits them. A block is held
//! back until its last frame. Anything unexpected, such as HTTP/1, passes unchanged.
//!
//! Invariants:
//! - All frames pass in order. Only header blocks change, and none before an invalid authority.
//! - At most `MAX_BLOCK_BYTES` bytes are held back, plus one read.

mod host;
mod hpack;

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};

use crate::hpack::Table;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A frame header contains the length, type, flags and stream ID.
const FRAME_HEADER_BYTES: usize = 9;
/// Every server accepts a payload of this size.
const MAX_PAYLOAD_BYTES: usize = 1 << 14;
/// The limit for the frames of one header block. A server must reject larger ones.
pub const MAX_BLOCK_BYTES: usize = 1 << 20;
const KIND_HEADERS: u8 = 1;
const KIND_CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// The capacity that the buffers of an idle connection keep.
const IDLE_BUFFER_BYTES: usize = 4 << 10;

/// Filters the incoming bytes of a connection.
#[derive(Debug, Default)]
pub struct AuthorityFilter {
    /// The start of the preface, a frame header or a header block.
    held: Vec<u8>,
    /// The length of the complete frames in `held`, all of which belong to one header block.
    block_bytes: usize,
    /// Bytes that may be read.
    ready: Vec<u8>,
    stage: Stage,
    table: Table,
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

/// What happens to the next bytes.
enum Step {
    Pass(usize),
    /// This many bytes are replaced by other frames.
    Replace(usize, Vec<u8>),
    Wait,
}

impl AuthorityFilter {
    /// Reads from `stream` through the filter.
    pub fn poll_read(
        &mut self,
        mut stream: Pin<&mut impl AsyncRead>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        while self.ready.is_empty() {
            if self.stage == Stage::Passthrough || buffer.remaining() == 0 {
                return stream.poll_read(context, buffer);
            }
            ready!(stream.as_mut().poll_read(context, buffer))?;
            let unchanged = self.push(&buffer.filled()[start..]);
            buffer.set_filled(start + unchanged);
            if unchanged > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        let max = self.ready.len().min(buffer.remaining());
        buffer.put_slice(&self.ready[..max]);
        self.ready.drain(..max);
        if self.ready.is_empty() {
            self.ready.shrink_to(IDLE_BUFFER_BYTES);
            self.held.shrink_to(IDLE_BUFFER_BYTES);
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
    ///
    /// Returns how many of the first bytes pass without a copy. What follows them is in `ready`.
    fn push(&mut self, new: &[u8]) -> usize {
        if new.is_empty() {
            self.stage = Stage::Passthrough;
        }
        let mut held = std::mem::take(&mut self.held);
        let is_in_place = held.is_empty();
        if !is_in_place {
            held.extend_from_slice(new);
        }
        let bytes = if is_in_place { new } else { &held };
        let (mut at, mut unchanged) = (0, 0);
        while at < bytes.len() {
            at += match self.step(&bytes[at..]) {
                Step::Pass(length) if is_in_place && unchanged == at => {
                    unchanged += length;
                    length
                }
                Step::Pass(length) => {
                    self.ready.extend_from_slice(&bytes[at..at + length]);
                    length
                }
                Step::Replace(length, mut frames) => {
                    self.ready.append(&mut frames);
                    length
                }
                Step::Wait => break,
            };
        }
        if is_in_place {
            held.extend_from_slice(&new[at..]);
        } else {
            held.drain(..at);
        }
        self.held = held;
        unchanged
    }

    fn step(&mut self, bytes: &[u8]) -> Step {
        match self.stage {
            Stage::Passthrough => Step::Pass(bytes.len()),
            Stage::Preface if bytes.starts_with(PREFACE) => {
                self.is_http2 = true;
                self.pass(PREFACE.len(), bytes)
            }
            Stage::Preface if PREFACE.starts_with(bytes) => Step::Wait,
            Stage::Preface => self.give_up(bytes),
            Stage::Frame(0) if bytes.len() < FRAME_HEADER_BYTES => Step::Wait,
            Stage::Frame(0) if bytes[3] == KIND_HEADERS => self.take_block(bytes),
            Stage::Frame(0) => self.pass(frame_length(bytes), bytes),
            Stage::Frame(rest) => self.pass(rest, bytes),
        }
    }

    /// Passes `length` bytes, of which some may not have arrived yet.
    fn pass(&mut self, length: usize, bytes: &[u8]) -> Step {
        let available = length.min(bytes.len());
        self.stage = Stage::Frame(length - available);
        Step::Pass(available)
    }

    fn give_up(&mut self, bytes: &[u8]) -> Step {
        self.stage = Stage::Passthrough;
        Step::Pass(bytes.len())
    }

    /// Filters the header block at the start of `bytes`, once it is complete.
    fn take_block(&mut self, bytes: &[u8]) -> Step {
        loop {
            let start = self.block_bytes;
            let Some(header) = bytes.get(start..start + FRAME_HEADER_BYTES) else {
                return Step::Wait;
            };
            let end = start + frame_length(header);
            if end > MAX_BLOCK_BYTES || (start > 0 && header[3] != KIND_CONTINUATION) {
                return self.give_up(bytes);
            } else if bytes.len() < end {
                return Step::Wait;
            } else if header[4] & END_HEADERS != 0 {
                self.block_bytes = 0;
                return match filter_block(&bytes[..end], &mut self.table) {
                    Some(block) => Step::Replace(end, frames_of(&block, bytes)),
                    None => Step::Pass(end),
                };
            }
            self.block_bytes = end;
        }
    }
}

/// Returns the length of a frame, including its header.
fn frame_length(frame: &[u8]) -> usize {
    FRAME_HEADER_BYTES + frame[..3].iter().fold(0, |length, byte| length << 8 | usize::from(*byte))
}

/// Returns the new header block for these frames (RFC 9113, sections 6.2 and 6.10), if it differs.
/// The HTTP/2 library reports a first frame that is too short for its padding and priority.
fn filter_block(frames: &[u8], table: &mut Table) -> Option<Vec<u8>> {
    let (first, mut rest) = frames.split_at(frame_length(frames));
    let (mut part, flags) = (&first[FRAME_HEADER_BYTES..], first[4]);
    if flags & PADDED != 0 {
        let padding = usize::from(*part.first()?);
        part = part.get(1..part.len().checked_sub(padding)?)?;
    }
    if flags & PRIORITY != 0 {
        part = part.get(PRIORITY_BYTES..)?;
    }
    if rest.is_empty() {
        return table.filter(part);
    }
    let mut block = part.to_vec();
    while !rest.is_empty() {
        let frame;
        (frame, rest) = rest.split_at(frame_length(rest));
        block.extend_from_slice(&frame[FRAME_HEADER_BYTES..]);
    }
    table.filter(&block)
}

/// Puts a header block into frames for the stream of the `original` HEADERS frame.
fn frames_of(mut block: &[u8], original: &[u8]) -> Vec<u8> {
    let (mut kind, mut flags) = (KIND_HEADERS, original[4] & END_STREAM);
    let mut frames = Vec::new();
    loop {
        let payload;
        (payload, block) = block.split_at(block.len().min(MAX_PAYLOAD_BYTES));
        if block.is_empty() {
            flags |= END_HEADERS;
        }
        let [.., high, middle, low] = payload.len().to_be_bytes();
        frames.extend_from_slice(&[high, middle, low, kind, flags]);
        frames.extend_from_slice(&original[5..FRAME_HEADER_BYTES]);
        frames.extend_from_slice(payload);
        if block.is_empty() {
            return frames;
        }
        kind = KIND_CONTINUATION;
        flags = 0;
    }
}

#[cfg(test)]
mod tests;
