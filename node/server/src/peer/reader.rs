//! Decodes envelopes from a peer connection and passes them to consensus.
//!
//! An invalid message closes the connection, and the peer is sent the reason.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_common::net::tcp::describe;
use quorate_core::link::bulk::{BulkFrame, Oversized};
use quorate_core::link::{self, ConnectionId};
use quorate_core::raft::{self, CodecError, Envelope};
use quorate_core::startup::Deferral;
use quorate_core::types::NodeId;
use tokio::io::AsyncRead;

use super::deferral;
use super::probe::age;
use crate::link::frames::{self, Frame, FrameError, Frames, Probe};
use crate::link::{Link, Route};
use crate::member::Member;

/// The receiving side of a peer connection.
pub(crate) struct Reader<'a> {
    member: &'a Member,
    link: &'a Link,
    connection: &'a Route,
    frames: Frames,
}

/// Why a connection closed, other than by a plain end of stream.
#[derive(Debug)]
enum Disconnect {
    /// The peer violated the protocol.
    Invalid(String),
    /// A frame failed its checksum.
    Corrupted,
    /// The peer closed it with a reason.
    Closed(String),
    /// The connection broke.
    Broken(io::Error),
}

impl<'a> Reader<'a> {
    /// Creates a reader that starts with the bytes already received.
    pub(crate) fn new(
        member: &'a Member,
        link: &'a Link,
        connection: &'a Route,
        received: &[u8],
    ) -> Self {
        Self { member, link, connection, frames: Frames::new(received) }
    }

    /// Receives envelopes until the connection closes, and returns the reason. Sets `has_received`
    /// whenever bytes arrive.
    pub(crate) async fn listen(
        &mut self,
        mut stream: impl AsyncRead + Unpin,
        has_received: &AtomicBool,
        report: impl Fn(link::Input),
        id: ConnectionId,
    ) -> String {
        match self.receive(&mut stream, has_received, report, id).await {
            Ok(()) => "connection closed".to_owned(),
            Err(Disconnect::Closed(reason)) => reason,
            Err(Disconnect::Broken(error)) => describe(&error),
            Err(Disconnect::Invalid(violation)) => self.reject(violation),
            Err(Disconnect::Corrupted) => {
                self.link.metrics.received.checksum_failures.inc();
                self.reject(FrameError::Checksum.to_string())
            }
        }
    }

    fn reject(&self, violation: String) -> String {
        self.link.metrics.received.dropped.inc();
        let name = self.member.names.get(self.link.peer);
        tracing::warn!(peer = %self.link.peer, name, "closed a peer stream: {violation}");
        // This is only for the peer's log output, so it may be dropped.
        let _ = self.connection.writer.send(frames::close(&violation));
        violation
    }

    async fn receive(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        has_received: &AtomicBool,
        tell: impl Fn(link::Input),
        id: ConnectionId,
    ) -> Result<(), Disconnect> {
        let (own, peer, mut is_first) = (self.member.identity.member, self.link.peer, true);
        let (sent, metrics) = (&self.link.metrics.sent, &self.link.metrics.received);
        let Route { writer, process, .. } = self.connection;
        let mut envelopes = Vec::new();
        // Some bytes may have arrived with the handshake.
        let mut received = self.frames.rest().len();
        loop {
            // The first bytes may decide which connection is used. Later ones are reported with the
            // next tick (`connections.rs`).
            if received > 0 && std::mem::take(&mut is_first) {
                tell(link::Input::Heard(id));
            } else if received > 0 && !has_received.load(Ordering::Relaxed) {
                has_received.store(true, Ordering::Relaxed);
            }
            let result = self.frames.each(|frame| {
                match frame {
                    Frame::Envelope(bytes) => {
                        metrics.bytes.inc_by(bytes.len() as u64);
                        envelopes.push(decode(bytes, peer, own)?);
                    }
                    Frame::Bulk(BulkFrame::Fragment(fragment)) => {
                        metrics.bytes.inc_by(fragment.bytes.len() as u64);
                        if let Some(bytes) = self.link.on_fragment(*process, fragment)? {
                            envelopes.push(decode(&bytes, peer, own)?);
                        }
                    }
                    Frame::Bulk(BulkFrame::AckRequest(id)) => {
                        self.link.on_ack_request(*process, id);
                    }
                    Frame::Ack(ack) => self.link.on_ack(ack),
                    Frame::Keepalive(beat) => tell(link::Input::Beat(id, beat)),
                    Frame::Probe(Probe::Ping(time)) => {
                        // If this is dropped, the peer only misses one measurement.
                        let _ = writer.send(frames::probe(Probe::Pong(time)));
                    }
                    Frame::Probe(Probe::Pong(time)) => {
                        sent.round_trips.observe(Duration::from_nanos(age(time)).as_secs_f64());
                        on_probe_response(self.member, peer, time);
                    }
                    Frame::DiskReport(report) => self.member.peer_disks.insert(peer, report),
                    Frame::Observation(observation) => self.member.view.receive(peer, *observation),
                    Frame::State(message) => self.member.state_check.receive(peer, message),
                    Frame::Close(reason) => return Err(Disconnect::Closed(reason)),
                }
                Ok::<_, Disconnect>(())
            });
            // The channel does not deliver the messages before an invalid frame again.
            metrics.dropped.inc_by(self.member.receive(peer, &mut envelopes) as u64);
            result?;
            received = self.frames.read(stream).await?;
            if received == 0 {
                break;
            }
        }
        if !self.frames.rest().is_empty() {
            return Err(Disconnect::Broken(io::ErrorKind::UnexpectedEof.into()));
        }
        Ok(())
    }
}

impl From<io::Error> for Disconnect {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

impl From<FrameError> for Disconnect {
    fn from(violation: FrameError) -> Self {
        if violation == FrameError::Checksum {
            Self::Corrupted
        } else {
            Self::Invalid(violation.to_string())
        }
    }
}

impl From<Oversized> for Disconnect {
    fn from(Oversized(bytes): Oversized) -> Self {
        FrameError::Envelope(bytes).into()
    }
}

impl From<CodecError> for Disconnect {
    fn from(error: CodecError) -> Self {
        Self::Invalid(format!("invalid peer message: {error}"))
    }
}

fn on_probe_response(member: &Member, peer: NodeId, time: u64) {
    if member.directory.processes().on_probe_response(peer, time) {
        let name = member.names.get(peer);
        tracing::warn!(%peer, name, "{}", deferral::describe(member, peer, Deferral::Duplicate));
    }
}

fn decode(bytes: &[u8], from: NodeId, to: NodeId) -> Result<Envelope, Disconnect> {
    let envelope = raft::decode(bytes)?;
    if envelope.from != from || envelope.to != to {
        return Err(Disconnect::Invalid(format!(
            "wrong sender or recipient for this stream: {envelope}"
        )));
    }
    Ok(envelope)
}
