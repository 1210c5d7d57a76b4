//! Tracks whether each direction of a peer connection works.

use super::{CONFIRMATION_TIMEOUT, ConnectionId, TWO_WAY};
use crate::types::Ticks;

/// A connection that closes sooner than this is treated as a failed dial attempt.
const GOOD: Ticks = Ticks(100);

/// One connection to a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Connection {
    pub id: ConnectionId,
    protocol: u64,
    since: Ticks,
    heard: Option<Ticks>,
    /// Whether data has arrived since the last heartbeat was sent.
    is_news: bool,
    /// When the peer last confirmed delivery on this connection.
    answered: Ticks,
    /// The peer's ID for this connection.
    pub peers_name: Option<u64>,
}

impl Connection {
    /// Creates a connection on which both sides have received data.
    pub fn heard(id: ConnectionId, protocol: u64, now: Ticks) -> Self {
        Self { heard: Some(now), ..Self::greeted(id, protocol, now) }
    }

    /// Creates an inbound connection whose handshake response may not have reached the peer yet.
    pub fn greeted(id: ConnectionId, protocol: u64, now: Ticks) -> Self {
        let (since, answered) = (now, now);
        Self { id, protocol, since, heard: None, is_news: false, answered, peers_name: None }
    }

    pub fn is_dialled(&self) -> bool {
        matches!(self.id, ConnectionId::Dialled(_))
    }

    /// Returns the ID that this member uses for the connection in heartbeats.
    pub fn name(&self) -> u64 {
        match self.id {
            ConnectionId::Accepted(number) => number << 1,
            ConnectionId::Dialled(attempt) => attempt << 1 | 1,
        }
    }

    pub fn has_beats(&self) -> bool {
        self.protocol >= TWO_WAY
    }

    pub fn has_spoken(&self) -> bool {
        self.heard.is_some()
    }

    /// Whether the peer reads messages from it.
    pub fn listens(&self) -> bool {
        self.has_spoken() && (self.is_dialled() || self.has_beats())
    }

    /// Whether the peer has recently confirmed delivery. This is assumed if its protocol has no
    /// heartbeats.
    pub fn is_heard(&self, now: Ticks) -> bool {
        self.has_spoken() && (!self.has_beats() || now.0 - self.answered.0 < CONFIRMATION_TIMEOUT.0)
    }

    pub fn is_good(&self, now: Ticks) -> bool {
        now.0 - self.since.0 >= GOOD.0
    }

    pub fn is_silent(&self, now: Ticks, span: Ticks) -> bool {
        now.0 - self.heard.unwrap_or(self.since).0 >= span.0
    }

    /// Whether this connection supersedes `other`.
    pub fn replaces(&self, other: &Self) -> bool {
        self.has_spoken() && self.id.is_newer_than(other.id)
    }

    /// Records that data arrived. Returns whether it was the first time, which proves that the peer
    /// received the handshake response.
    pub fn on_heard(&mut self, now: Ticks) -> bool {
        let first = self.heard.replace(now).is_none();
        self.is_news = true;
        if first {
            self.answered = now;
        }
        first
    }

    /// Records that the peer confirmed delivery.
    pub fn on_answered(&mut self, now: Ticks) {
        self.answered = now;
    }

    /// Returns the peer's ID for this connection, if data has arrived since the last call.
    pub fn take_heard(&mut self) -> Option<u64> {
        core::mem::take(&mut self.is_news).then_some(self.peers_name).flatten()
    }
}
