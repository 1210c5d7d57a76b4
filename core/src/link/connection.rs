//! Tracks whether each direction of a peer connection works.

use super::{CONFIRMATION_TIMEOUT, ConnectionId, TimeoutScale};
use crate::types::Ticks;

/// A connection that closes sooner than this is treated as a failed dial attempt.
const STABLE_AFTER: Ticks = Ticks(100);

/// One connection to a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Connection {
    pub id: ConnectionId,
    opened_at: Ticks,
    last_received: Option<Ticks>,
    /// Whether data has arrived since the last heartbeat was sent.
    has_new_data: bool,
    /// When the peer last confirmed delivery on this connection.
    last_confirmed: Ticks,
    /// The peer's ID for this connection.
    pub remote_id: Option<u64>,
}

impl Connection {
    /// Creates a connection on which both sides have received data.
    pub(crate) fn established(id: ConnectionId, now: Ticks) -> Self {
        Self { last_received: Some(now), ..Self::accepted(id, now) }
    }

    /// Creates an inbound connection whose handshake response may not have reached the peer yet.
    pub(crate) fn accepted(id: ConnectionId, now: Ticks) -> Self {
        let (opened_at, last_confirmed) = (now, now);
        Self {
            id,
            opened_at,
            last_received: None,
            has_new_data: false,
            last_confirmed,
            remote_id: None,
        }
    }

    pub(crate) fn is_dialled(&self) -> bool {
        matches!(self.id, ConnectionId::Dialled(_))
    }

    /// Returns the ID that this member uses for the connection in heartbeats.
    pub(crate) fn local_id(&self) -> u64 {
        match self.id {
            ConnectionId::Accepted(number) => number << 1,
            ConnectionId::Dialled(attempt) => attempt << 1 | 1,
        }
    }

    /// Whether data has arrived, which shows that the peer reads from it too.
    pub(crate) fn has_received(&self) -> bool {
        self.last_received.is_some()
    }

    /// Whether the peer has recently confirmed delivery.
    pub(crate) fn is_confirmed(&self, now: Ticks, scale: TimeoutScale) -> bool {
        let timeout = scale.ticks(CONFIRMATION_TIMEOUT);
        self.has_received() && now.0 - self.last_confirmed.0 < timeout.0
    }

    pub(crate) fn is_stable(&self, now: Ticks) -> bool {
        now.0 - self.opened_at.0 >= STABLE_AFTER.0
    }

    pub(crate) fn is_silent(&self, now: Ticks, span: Ticks) -> bool {
        now.0 - self.last_received.unwrap_or(self.opened_at).0 >= span.0
    }

    /// Whether this connection supersedes `other`.
    pub(crate) fn replaces(&self, other: &Self) -> bool {
        self.has_received() && self.id.is_newer_than(other.id)
    }

    /// Records that data arrived. Returns whether it was the first time, which proves that the peer
    /// received the handshake response.
    pub(crate) fn on_received(&mut self, now: Ticks) -> bool {
        let first = self.last_received.replace(now).is_none();
        self.has_new_data = true;
        if first {
            self.last_confirmed = now;
        }
        first
    }

    /// Records that the peer confirmed delivery.
    pub(crate) fn on_confirmed(&mut self, now: Ticks) {
        self.last_confirmed = now;
    }

    /// Returns the peer's ID for this connection, if data has arrived since the last call.
    pub(crate) fn take_ack(&mut self) -> Option<u64> {
        core::mem::take(&mut self.has_new_data).then_some(self.remote_id).flatten()
    }
}
