//! Distinguishes a restarted member from a second process with the same ID, such as a running copy.
//!
//! Both present a later start of the recorded data directory. They differ only in whether the
//! earlier process still runs, so a peer finds that out before it evaluates the new one.
//!
//! ```text
//!   the earlier process                                    the new process
//!   responds to a probe, or at the member's peer URL       is a duplicate, and must retry
//!   has no connection, and is not at that URL              gets the usual identity check
//!   has been silent for 3 s, as after a power loss         gets the usual identity check
//! ```
//! Peers redial a stopped member and probe idle connections anyway, so they usually know the result
//! before the member has restarted.
//!
//! Invariants:
//! - All open connections to a member lead to one process.
//! - A process is deferred for at most `TIMEOUT` after the last response of another one.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Introduction, Start, Started};
use crate::link::{ConnectionId, TimeoutScale};
use crate::types::{NodeId, Ticks};

/// How long a process may be silent. The link abandons a silent connection after the same time.
const TIMEOUT: Ticks = Ticks::from_millis(3000);
/// A longer tick means that this member was paused, not that the peer was silent.
const MAX_TICK: Ticks = Ticks::from_millis(1000);
/// The maximum number of deferred processes that are tracked for one member.
const MAX_CLAIMS: usize = 8;

/// Why a process must retry its request. Neither side records anything, or uses any evidence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Deferral {
    /// An earlier process with the sender's ID may still run.
    Probing,
    /// Another process with the sender's ID has responded since the sender first connected.
    Duplicate,
    /// The sender is connected to another process with the recipient's ID.
    ConnectedElsewhere,
}

/// Which process runs as each peer, as far as connections and dial attempts show.
#[derive(Debug, Default)]
pub struct PeerProcesses {
    peers: BTreeMap<NodeId, Peer>,
    scale: TimeoutScale,
}

#[derive(Debug, Default)]
struct Peer {
    connections: BTreeMap<ConnectionId, Start>,
    listener: Listener,
    failed_dials: usize,
    /// Ticks since the last response.
    silence: u64,
    /// The deferred processes, by the token of their start.
    claims: BTreeMap<u64, Probe>,
}

/// What the latest dial attempts found at a member's peer URLs.
#[derive(Clone, Copy, Debug, Default)]
enum Listener {
    #[default]
    Unknown,
    Absent,
    Process(Start),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Probe {
    Due,
    Sent { stamp: u64 },
    Answered,
}

impl PeerProcesses {
    /// Creates the state of a member that has not dialed its peers yet.
    #[must_use]
    pub fn new(started: &Started, scale: TimeoutScale) -> Self {
        Self {
            peers: started
                .members
                .iter()
                .map(|member| (NodeId(member.id), Peer::default()))
                .collect(),
            scale,
        }
    }

    /// Advances the time of one peer.
    pub fn tick(&mut self, peer: NodeId, ticks: Ticks) {
        self.peer(peer).silence += ticks.min(MAX_TICK).0;
    }

    /// Records a successful handshake with `process`. Returns the connections to its predecessor,
    /// which the driver must close.
    #[must_use]
    pub fn on_open(&mut self, peer: NodeId, id: ConnectionId, process: Start) -> Vec<ConnectionId> {
        let peer = self.peer(peer);
        peer.silence = 0;
        peer.connections.insert(id, process);
        peer.connections.extract_if(.., |_, other| *other != process).map(|(id, _)| id).collect()
    }

    /// Records that either side closed a connection.
    pub fn on_close(&mut self, peer: NodeId, id: ConnectionId) {
        self.peer(peer).connections.remove(&id);
    }

    /// Treats any received bytes as a response, because a probe can be queued behind a snapshot for
    /// longer than the timeout.
    pub fn on_received(&mut self, peer: NodeId, id: ConnectionId) {
        let peer = self.peer(peer);
        if peer.connections.contains_key(&id) {
            peer.silence = 0;
        }
    }

    /// Records that `process` responded at a URL of `peer`, whether or not it accepted the
    /// handshake.
    pub fn on_dial_response(&mut self, peer: NodeId, process: Start) {
        let peer = self.peer(peer);
        (peer.listener, peer.failed_dials) = (Listener::Process(process), 0);
        if peer.connections.values().all(|connected| *connected == process) {
            peer.silence = 0;
            peer.claims.values_mut().for_each(|probe| *probe = Probe::Answered);
        }
    }

    /// Records that no process of `peer` was found at one of its `urls` peer URLs, or that it has
    /// none.
    pub fn on_dial_failure(&mut self, peer: NodeId, urls: usize) {
        let peer = self.peer(peer);
        peer.failed_dials = peer.failed_dials.saturating_add(1);
        if peer.failed_dials >= urls {
            peer.listener = Listener::Absent;
        }
    }

    /// Returns the connections on which the driver must now send a probe with `stamp`. Stamps
    /// increase.
    #[must_use]
    pub fn take_probes(&mut self, peer: NodeId, stamp: u64) -> Vec<ConnectionId> {
        let peer = self.peer(peer);
        let mut is_due = false;
        for probe in peer.claims.values_mut().filter(|probe| **probe == Probe::Due) {
            (*probe, is_due) = (Probe::Sent { stamp }, true);
        }
        peer.connections.keys().copied().filter(|_| is_due).collect()
    }

    /// Handles an echoed probe. Returns whether it reveals a new duplicate.
    pub fn on_probe_response(&mut self, peer: NodeId, echoed: u64) -> bool {
        let mut is_revealed = false;
        for probe in self.peer(peer).claims.values_mut() {
            // The response to an earlier probe may be the last message of a process that has exited.
            if matches!(*probe, Probe::Sent { stamp } if stamp <= echoed) {
                (*probe, is_revealed) = (Probe::Answered, true);
            }
        }
        is_revealed
    }

    /// Forgets a removed peer.
    pub fn remove(&mut self, peer: NodeId) {
        self.peers.remove(&peer);
    }

    /// Returns the process of `peer` that is connected and has not timed out.
    #[must_use]
    pub fn connected(&self, peer: NodeId) -> Option<Start> {
        let peer =
            self.peers.get(&peer).filter(|peer| peer.silence < self.scale.ticks(TIMEOUT).0)?;
        peer.connections.values().next().copied()
    }

    /// Defers a process other than the `recorded` one while its member may be running elsewhere.
    /// A member that has just joined may have no record yet, and must not record a copy first.
    pub(super) fn check(
        &mut self,
        from: &Introduction,
        recorded: Option<Start>,
    ) -> Result<(), Deferral> {
        let Some(peer) = self.peers.get_mut(&from.member) else { return Ok(()) };
        let probe = peer.claims.remove(&from.start.token).unwrap_or(Probe::Due);
        let is_expected = recorded.map_or(!from.joined, |recorded| recorded == from.start);
        let is_silent = peer.silence >= self.scale.ticks(TIMEOUT).0;
        if is_expected
            || is_silent
            || !peer.may_run_beside(from.start, recorded.unwrap_or(from.start))
        {
            return Ok(());
        }
        if peer.claims.len() == MAX_CLAIMS {
            peer.claims.pop_first();
        }
        peer.claims.insert(from.start.token, probe);
        Err(if probe == Probe::Answered { Deferral::Duplicate } else { Deferral::Probing })
    }

    fn peer(&mut self, peer: NodeId) -> &mut Peer {
        self.peers.entry(peer).or_default()
    }
}

impl Peer {
    fn may_run_beside(&self, new: Start, recorded: Start) -> bool {
        let is_listening = match self.listener {
            // A copy must not win a race against the original when this member restarts.
            Listener::Unknown => true,
            Listener::Absent => false,
            Listener::Process(other) => other != new && other.directory == recorded.directory,
        };
        let is_connected = self.connections.values().any(|other| *other != new);
        is_connected || is_listening
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::startup::{Earlier, Incarnation};

    const PEER: NodeId = NodeId(2);
    const CONNECTION: ConnectionId = ConnectionId::Dialled(1);
    const OLD: Start = Start { directory: Incarnation(7), number: 1, token: 10 };
    const NEW: Start = Start { number: 2, token: 20, ..OLD };

    fn connected() -> PeerProcesses {
        let mut processes = PeerProcesses::default();
        processes.on_dial_response(PEER, OLD);
        assert_eq!(processes.on_open(PEER, CONNECTION, OLD), []);
        processes
    }

    fn check(processes: &mut PeerProcesses, start: Start) -> Result<(), Deferral> {
        let from = Introduction { member: PEER, start, earlier: Earlier::default(), joined: true };
        processes.check(&from, Some(OLD))
    }

    #[test]
    fn only_a_fresh_response_reveals_a_duplicate() {
        let mut processes = connected();
        assert_eq!(check(&mut processes, NEW), Err(Deferral::Probing));
        assert_eq!(processes.take_probes(PEER, 5), [CONNECTION]);
        assert!(!processes.on_probe_response(PEER, 4));
        assert_eq!(check(&mut processes, NEW), Err(Deferral::Probing));
        assert!(processes.on_probe_response(PEER, 5));
        assert_eq!(check(&mut processes, NEW), Err(Deferral::Duplicate));
        assert_eq!(check(&mut processes, OLD), Ok(()));
    }

    #[test]
    fn a_member_without_a_record_dials_before_it_admits_a_process() {
        let mut processes = PeerProcesses::default();
        processes.tick(PEER, Ticks(1));
        let [original, copy] = [OLD, NEW].map(|start| Introduction {
            member: PEER,
            start,
            earlier: Earlier::default(),
            joined: true,
        });
        assert_eq!(processes.check(&copy, None), Err(Deferral::Probing));
        processes.on_dial_response(PEER, OLD);
        assert_eq!(processes.check(&copy, None), Err(Deferral::Duplicate));
        assert_eq!(processes.check(&original, None), Ok(()));
    }

    #[test]
    fn a_restart_is_not_deferred_once_every_url_has_failed() {
        let mut processes = connected();
        processes.on_close(PEER, CONNECTION);
        processes.on_dial_failure(PEER, 2);
        assert_eq!(check(&mut processes, NEW), Err(Deferral::Probing));
        processes.on_dial_failure(PEER, 2);
        assert_eq!(check(&mut processes, NEW), Ok(()));
    }

    #[test]
    fn a_silent_connection_times_out_but_not_during_a_pause_of_this_member() {
        let mut processes = connected();
        for _ in 0..3 {
            processes.on_dial_response(PEER, NEW);
            assert_eq!(check(&mut processes, NEW), Err(Deferral::Probing));
            processes.tick(PEER, Ticks(100_000));
        }
        assert_eq!(check(&mut processes, NEW), Ok(()));
        assert_eq!(processes.on_open(PEER, ConnectionId::Accepted(1), NEW), [CONNECTION]);
    }

    #[test]
    fn deferred_processes_take_bounded_memory() {
        let mut processes = connected();
        for token in 0..100 {
            assert!(check(&mut processes, Start { token, ..NEW }).is_err());
        }
        assert_eq!(processes.peer(PEER).claims.len(), MAX_CLAIMS);
    }
}
