//! Decodes envelopes from a peer connection and passes them to consensus.
//!
//! An invalid message closes the connection, and the peer is sent the reason.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_common::net::tcp::describe;
use quorate_core::link::{self, ConnectionId};
use quorate_core::raft::{CodecError, Envelope};
use quorate_core::startup::Deferral;
use quorate_core::types::NodeId;
use tokio::io::{AsyncRead, AsyncReadExt};

use super::deferral;
use super::dial::REASON;
use super::probe::age;
use crate::link::Link;
use crate::link::frames::{self, Frame, Frames, Probe, Refused};
use crate::link::writer::Writer;
use crate::member::Member;

/// The receiving side of a peer connection.
pub struct Reader<'a> {
    member: &'a Member,
    link: &'a Link,
    /// Whether envelopes flow in both directions, as they do since protocol 3.
    two_way: bool,
    frames: Frames,
}

/// Why a connection closed, other than by a plain end of stream.
#[derive(Debug)]
enum Ended {
    /// The peer violated the protocol.
    Invalid(String),
    /// The peer closed it with a reason.
    Farewell(String),
    /// The connection broke.
    Broken(io::Error),
}

impl<'a> Reader<'a> {
    /// Creates a reader that starts with the bytes already received.
    pub fn new(member: &'a Member, link: &'a Link, two_way: bool, said: &[u8]) -> Self {
        Self { member, link, two_way, frames: Frames::new(two_way, said) }
    }

    /// Receives envelopes until the connection closes, and returns the reason. Sets `heard`
    /// whenever bytes arrive.
    pub async fn listen(
        &mut self,
        mut stream: impl AsyncRead + Unpin,
        writer: &Writer,
        heard: &AtomicBool,
        tell: impl Fn(link::Input),
        id: ConnectionId,
    ) -> String {
        match self.receive(&mut stream, writer, heard, tell, id).await {
            Ok(()) => "connection closed".to_owned(),
            Err(Ended::Farewell(why)) => why,
            Err(Ended::Broken(error)) => describe(&error),
            Err(Ended::Invalid(what)) => {
                self.link.metrics.received.dropped.add(1);
                tracing::warn!(peer = %self.link.peer, "closed a peer stream: {what}");
                // This is only for the peer's log output, so it may be dropped.
                let _ = writer.send(frames::farewell(&what, self.two_way));
                what
            }
        }
    }

    /// Reads why the peer closes a connection on which it sends nothing else.
    pub async fn read_reason(&mut self, stream: impl AsyncRead + Unpin) -> String {
        let mut reason = self.frames.rest().to_vec();
        let result = stream.take(REASON as u64).read_to_end(&mut reason).await;
        // Prefer a reason that arrived before the connection failed.
        match result {
            Ok(_) if reason.is_empty() => "connection closed".to_owned(),
            Err(error) if reason.is_empty() => describe(&error),
            Ok(_) | Err(_) => String::from_utf8_lossy(&reason).into_owned(),
        }
    }

    async fn receive(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        writer: &Writer,
        heard: &AtomicBool,
        tell: impl Fn(link::Input),
        id: ConnectionId,
    ) -> Result<(), Ended> {
        let (own, peer, mut is_first) = (self.member.identity.member, self.link.peer, true);
        let (sent, counted) = (&self.link.metrics.sent, &self.link.metrics.received);
        let mut envelopes = Vec::new();
        // Some bytes may have arrived with the handshake.
        let mut received = self.frames.rest().len();
        loop {
            // The first bytes may decide which connection is used. Later ones are reported with the
            // next tick (`connections.rs`).
            if received > 0 && std::mem::take(&mut is_first) {
                tell(link::Input::Heard(id));
            } else if received > 0 && !heard.load(Ordering::Relaxed) {
                heard.store(true, Ordering::Relaxed);
            }
            self.frames.each(|frame| {
                match frame {
                    Frame::Envelope(bytes) => {
                        counted.bytes.add(bytes.len() as u64);
                        envelopes.push(decode(bytes, peer, own)?);
                    }
                    Frame::Beat(beat) => tell(link::Input::Beat(id, beat)),
                    Frame::Probe(Probe::Question(time)) => {
                        // If this is dropped, the peer only misses one measurement.
                        let _ = writer.send(frames::probe(Probe::Answer(time)));
                    }
                    Frame::Probe(Probe::Answer(time)) => {
                        sent.round_trips.count(age(time));
                        on_probe_response(self.member, peer, time);
                    }
                    Frame::DiskReport(report) => self.member.peer_disks.insert(peer, Some(report)),
                    Frame::Farewell(why) => return Err(Ended::Farewell(why)),
                }
                Ok::<_, Ended>(())
            })?;
            counted.dropped.add(self.member.receive(peer, &mut envelopes) as u64);
            received = self.frames.read(stream).await?;
            if received == 0 {
                break;
            }
        }
        if !self.frames.rest().is_empty() {
            return Err(Ended::Broken(io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(())
    }
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

impl From<Refused> for Ended {
    fn from(what: Refused) -> Self {
        Self::Invalid(what.to_string())
    }
}

impl From<CodecError> for Ended {
    fn from(error: CodecError) -> Self {
        Self::Invalid(format!("invalid peer message: {error}"))
    }
}

fn on_probe_response(member: &Member, peer: NodeId, time: u64) {
    if member.directory.processes().on_probe_response(peer, time) {
        tracing::warn!(%peer, "{}", deferral::describe(member, peer, Deferral::Duplicate));
    }
}

fn decode(bytes: &[u8], from: NodeId, to: NodeId) -> Result<Envelope, Ended> {
    let envelope = Envelope::decode(bytes)?;
    if envelope.from != from || envelope.to != to {
        return Err(Ended::Invalid(format!(
            "wrong sender or recipient for this stream: {envelope}"
        )));
    }
    Ok(envelope)
}
