//! Tells a slow link from a lossy one, with the help of the transport.
//!
//! Raft's timers cannot distinguish a lost message from one that is still queued, and a second copy
//! makes a slow link slower. A transport that acknowledges bulk data, and resumes after a
//! reconnection, knows the difference. While it reports on a peer, the retransmission timers count
//! only the time in which nothing is in transit, and that peer's silence aborts no snapshot. The
//! transport stops reporting when it gives up.
//!
//! Elections ignore these reports, and no report affects safety.

/// The state of the transport to one peer.
#[doc(hidden)] // Public for Quorate's transport.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Transit {
    /// Entries or chunks for the peer are queued or in transit.
    pub is_sending: bool,
    /// A large message from the peer is arriving.
    pub is_receiving: bool,
    /// The peer acknowledges nothing, but the transport still expects to resume.
    pub is_stalled: bool,
}
