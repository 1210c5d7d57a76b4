//! Connects the core's decisions about full and slow disks to the peers and to the log output.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_common::clock::TICK;
use quorate_core::member::{Consensus, DiskReport, SpaceState};
use quorate_core::types::{NodeId, Ticks};

use super::Member;
use crate::link::Peers;

/// The latest report of each peer since the last tick. `None` stands for an older release.
#[derive(Default)]
pub struct PeerReports(Mutex<BTreeMap<NodeId, Option<DiskReport>>>);

impl PeerReports {
    pub fn insert(&self, peer: NodeId, report: Option<DiskReport>) {
        self.lock().insert(peer, report);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Option<DiskReport>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The consensus thread's side.
#[derive(Default)]
pub struct DiskHealth {
    is_below_reserve: bool,
    /// Whether the member treats its clients as if it had no leader.
    pub is_paused: bool,
}

impl DiskHealth {
    pub fn tick(
        &mut self,
        member: &Member,
        consensus: &mut Consensus,
        peers: &Peers,
        ticks: Ticks,
    ) {
        for (peer, report) in std::mem::take(&mut *member.peer_disks.lock()) {
            consensus.report_peer_disks(peer, report);
        }
        let output = consensus.tick_disks(ticks, member.space.writable());
        let before = member.space.set_state(output.state);
        self.is_paused = output.state == SpaceState::Paused;
        let was_below = std::mem::replace(&mut self.is_below_reserve, output.is_below_reserve);
        match (was_below, output.is_below_reserve) {
            (false, true) => tracing::warn!("{}", member.space.describe_shortage()),
            (true, false) => tracing::info!("disk space is above the reserve again"),
            (false, false) | (true, true) => {}
        }
        if output.is_below_reserve && (before != output.state || !was_below) {
            log_consequence(output.state);
        }
        if let Some((target, latency)) = output.slow_transfer {
            let fsync = TICK * u32::try_from(latency.0).unwrap_or(u32::MAX);
            tracing::warn!(%target, ?fsync, "slow disk: transferring leadership");
        }
        if let Some(report) = output.report {
            peers.links().values().for_each(|link| link.send_disk_report(report));
        }
    }
}

fn log_consequence(state: SpaceState) {
    if state == SpaceState::Paused {
        tracing::warn!(
            "paused appends until disk space is freed; a quorum continues without this member, \
             and its clients get \"no leader\""
        );
    } else if state == SpaceState::Required {
        tracing::warn!(
            "using the disk space reserve, because no quorum has space or a member runs an older \
             release; a write through this member raises NOSPACE"
        );
    }
}
