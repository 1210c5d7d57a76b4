//! Connects the core's decisions about full, slow and hung disks to the peers and to the log output.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_common::clock::TICK;
use quorate_core::diagnosis::Observer;
use quorate_core::member::{Consensus, DiskOutput, DiskReport, Hang, SpaceState};
use quorate_core::types::{NodeId, Ticks};

use super::Member;
use crate::link::Peers;

/// What health checks and the status report.
pub(crate) const HUNG: &str =
    "the disk makes no progress, while a quorum commits without this member";

/// The latest report of each peer since the last tick.
#[derive(Default)]
pub(crate) struct PeerReports(Mutex<BTreeMap<NodeId, DiskReport>>);

impl PeerReports {
    pub(crate) fn insert(&self, peer: NodeId, report: DiskReport) {
        self.lock().insert(peer, report);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, DiskReport>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The disk state tracked by the consensus thread.
#[derive(Default)]
pub(crate) struct DiskHealth {
    is_below_reserve: bool,
    pub hang: Option<Hang>,
}

impl DiskHealth {
    pub(crate) fn tick(
        &mut self,
        member: &Member,
        consensus: &mut Consensus,
        observer: &mut Observer,
        peers: &Peers,
        ticks: Ticks,
    ) {
        for (peer, report) in std::mem::take(&mut *member.peer_disks.lock()) {
            consensus.report_peer_disks(peer, report);
            observer.on_contact(peer);
        }
        let (disks, in_use) = member.space.usage();
        let output = consensus.tick_disks(ticks, disks, in_use);
        let before = member.space.set_state(output.state);
        if before != output.state {
            member.waiters.set_space_state(output.state);
        }
        if std::mem::replace(&mut self.hang, output.hang) != output.hang {
            member.is_disk_hung.send_replace(output.hang.is_some());
            log_hang(output.hang);
        }
        let was_below = std::mem::replace(&mut self.is_below_reserve, output.is_below_reserve);
        match (was_below, output.is_below_reserve) {
            (false, true) => log_shortage(member),
            (true, false) => tracing::info!("disk space is above the reserve again"),
            (false, false) | (true, true) => {}
        }
        if before != output.state || was_below != output.is_below_reserve {
            log_consequence(output);
        }
        let needed = member.space.needs_snapshot.swap(output.needs_snapshot, Ordering::Relaxed);
        if output.needs_snapshot && !needed {
            tracing::warn!(
                "the quorum needs this member, but the missing entries do not fit on its disk; \
                 requesting a snapshot instead"
            );
        }
        if let Some((target, latency)) = output.slow_transfer {
            let fsync = TICK * u32::try_from(latency.0).unwrap_or(u32::MAX);
            let name = member.names.get(target);
            tracing::warn!(%target, name, ?fsync, "slow disk: transferring leadership");
        }
        if output.is_report_due {
            for (peer, link) in &*peers.links() {
                link.send_disk_report(consensus.disk_report(*peer));
            }
        }
    }
}

fn log_shortage(member: &Member) {
    tracing::warn!("{}", member.space.describe_shortage());
    let retained = member.try_store().map_or(0, |store| store.retained_bytes() >> 20);
    if retained > 0 {
        tracing::warn!(
            "slow readers retain {retained} MiB of the data disk in a file that `du` does not \
             show; it is freed when they finish or disconnect"
        );
    }
}

fn log_hang(hang: Option<Hang>) {
    let evidence = match hang {
        Some(Hang::Write) => "hung disk: a write or fsync has been running for 10 s",
        Some(Hang::Apply) => "the data disk may be hung: apply has made no progress for 10 s",
        None => return tracing::info!("the disk makes progress again"),
    };
    tracing::warn!("{evidence}; failing /readyz, and closing the streams that require a leader");
}

fn log_consequence(output: DiskOutput) {
    match output.state {
        SpaceState::Paused => tracing::warn!(
            "paused appends until disk space is freed; this member's clients get \"no leader\""
        ),
        SpaceState::Required if output.is_below_reserve => tracing::warn!(
            "using the disk space reserve, because no quorum has space or a member runs an older \
             release; a write raises NOSPACE"
        ),
        SpaceState::QuorumFull => tracing::warn!(
            "too many other members are below their disk space reserve; a write raises NOSPACE"
        ),
        _ => {}
    }
}
