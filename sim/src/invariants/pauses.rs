//! A member pauses appends or raises NOSPACE only because of disks that are really full (MA-11).
//!
//! Its state is compared with its own disks now, and with each peer's when that sent its last
//! delivered report. `isolation.rs` checks when a full member must pause.

use quorate_core::member::{DiskOutput, SpaceState};
use quorate_core::wal::Write;

use crate::base::ids::id;
use crate::base::spec;
use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::disk_reports::Facts;
use crate::cluster::disk_space::{self, AMPLE};
use crate::cluster::{Cluster, Name, disk_reports};

/// An entry is written to the WAL, to the backend's journal and to a table, with its framing.
const COPIES: u64 = 3;
const ENTRY_OVERHEAD: u64 = 256;

pub(crate) struct Pauses {
    /// The disk space that the largest entry of each index needs.
    entry_bytes: Vec<u64>,
    /// Whether each process has reached its reserve, and has not had ample space since.
    is_full: Vec<bool>,
}

impl Pauses {
    pub(crate) fn new(machines: usize) -> Self {
        Self { entry_bytes: Vec::new(), is_full: vec![false; machines] }
    }
}

impl Checker for Pauses {
    fn on_running(&mut self, _: &Cluster, member: usize) -> Check {
        self.is_full[member] = false;
        Ok(())
    }

    fn before_write(&mut self, _: &Cluster, _: usize, write: &Write) -> Check {
        for entry in &write.entries {
            let (index, all) = (entry.index.0 as usize, &mut self.entry_bytes);
            all.resize(all.len().max(index + 1), 0);
            all[index] = all[index].max(COPIES * (entry.command.len() as u64 + ENTRY_OVERHEAD));
        }
        Ok(())
    }

    fn on_disks(&mut self, cluster: &Cluster, member: usize, output: &DiskOutput) -> Check {
        let (spare, is_full) = (disk_space::spare(cluster, member), &mut self.is_full[member]);
        *is_full = spare == 0 || (*is_full && spare < AMPLE);
        let backlog_fits = |leader: Facts| {
            let [data, wal] = disk_space::file_systems(cluster, member);
            let backlog = self.entry_bytes.iter().skip(leader.recipient_last.0 as usize + 1);
            backlog.sum::<u64>() <= data.measured.free.min(wal.measured.free)
        };
        contradiction(cluster, member, output.state, *is_full, backlog_fits)
            .map_or(Ok(()), |what| {
                Violation::of(Invariant::Isolation, format!("{} {what}", Name(member)))
            })
    }
}

fn contradiction(
    cluster: &Cluster,
    member: usize,
    state: SpaceState,
    is_full: bool,
    backlog_fits: impl Fn(Facts) -> bool,
) -> Option<&'static str> {
    let running = cluster.hosts[member].as_running()?;
    let (disks, voters) = (&running.disks, running.consensus.configuration());
    let is_dispensable = || spec::is_quorum(voters, |voter| voter != id(member));
    let recent = |peer| disk_reports::recent(cluster, member, peer);
    let leader = running.consensus.raft_node().leader_id().filter(|leader| *leader != id(member));
    match state {
        SpaceState::Available if is_full => Some("keeps appending, although its disk is full"),
        SpaceState::Available => (!is_dispensable())
            .then_some("accepts writes regardless of its disk, although every quorum needs it"),
        SpaceState::QuorumFull => {
            let has_space = |it| recent(it).is_none_or(|it| it.spare >= AMPLE);
            spec::is_quorum(voters, has_space)
                .then_some("rejects writes with NOSPACE, although a quorum has space")
        }
        SpaceState::Paused | SpaceState::Undecided if !is_full => {
            Some("pauses appends, although its disks are above their reserves")
        }
        SpaceState::Paused => {
            let is_spared = leader.map_or(disks.hears_quorum_with_space, |leader| {
                recent(leader).is_some_and(|it| it.hears_quorum_with_space || !backlog_fits(it))
            });
            (!is_spared).then_some("pauses appends, although no leader reaches a quorum with space")
        }
        SpaceState::Undecided => disk_reports::current(cluster, member, leader?)
            .map(|_| "pauses appends until its leader reports, although it has the report"),
        _ => (!is_full && is_dispensable())
            .then_some("limits writes by its disk, although it has space and no quorum needs it"),
    }
}
