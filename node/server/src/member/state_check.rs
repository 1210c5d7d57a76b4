//! Drives the core's `StateCheck`, which compares the members' state hashes.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use quorate_core::maintenance::{StateCheck, StateCheckOutput, StateMessage};
use quorate_core::raft::Node;
use quorate_core::types::{NodeId, Ticks};
use tokio::sync::watch;

use super::Member;
use crate::link::Peers;

/// The check, which the peer connections and consensus share.
pub(crate) struct SharedStateCheck {
    /// `None` with `--state-hash-check=false`.
    check: Option<Mutex<StateCheck>>,
    /// The number of equal hashes that was last logged.
    logged: AtomicUsize,
    /// The voters that need a CORRUPT alarm.
    pub conflicting: watch::Sender<Vec<NodeId>>,
}

impl SharedStateCheck {
    pub(crate) fn new(is_enabled: bool) -> Self {
        Self {
            check: is_enabled.then(Mutex::default),
            logged: AtomicUsize::new(0),
            conflicting: watch::Sender::default(),
        }
    }

    pub(crate) fn receive(&self, peer: NodeId, message: StateMessage) {
        if let Some(check) = &self.check {
            check.lock().receive(peer, message);
        }
    }

    /// Advances the check, and stops the member if it differs from a quorum.
    pub(crate) fn tick(&self, member: &Member, node: &Node, peers: &Peers, elapsed: Ticks) {
        let Some(check) = &self.check else { return };
        let needs_store = check.lock().needs_store(node);
        let store = if needs_store { member.try_store() } else { None };
        let outputs = check.lock().tick(elapsed, node, store.as_deref());
        drop(store);
        for output in outputs {
            match output {
                StateCheckOutput::Send(peer, message) => {
                    if let Some(link) = peers.link(peer) {
                        link.send_state_message(message);
                    }
                }
                StateCheckOutput::Compared(members) => {
                    if self.logged.swap(members, Ordering::Relaxed) != members {
                        tracing::info!(members, "members with the leader's state hash");
                    }
                }
                StateCheckOutput::Diverged { peer, index } => {
                    tracing::error!(%index, "this member's state hash differs from a quorum's");
                    member.directory.exit_diverged(peer);
                }
                StateCheckOutput::NoQuorum(voters) => _ = self.conflicting.send_replace(voters),
            }
        }
    }
}
