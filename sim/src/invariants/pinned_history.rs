//! A slow client neither delays the removal of compacted history, nor keeps more than its response.
//!
//! `reference/slow_reads.rs` checks that the response is complete, and `liveness/leaks.rs` that
//! nothing outlasts it.

use quorate_core::store::Left;

use crate::base::violation::{Invariant, Violation};
use crate::cluster::checker::{Check, Checker};
use crate::cluster::disk_space::{self, AMPLE};
use crate::cluster::{Cluster, Name};

/// Checks the steps of removal during which every reader waits for a client.
pub(crate) struct PinnedHistory;

impl Checker for PinnedHistory {
    fn on_sweep(&mut self, cluster: &Cluster, member: usize, left: Left, retained: u64) -> Check {
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let responses = || running.readers.pinned().chain(running.streams.pinned());
        let (count, bytes) = (responses().count(), responses().sum::<usize>() as u64);
        if running.store.readers() > count {
            return Ok(());
        }
        let [data, _] = disk_space::file_systems(cluster, member);
        let wrong = if left == Left::Pinned && data.spare >= AMPLE {
            "delays the removal of all compacted history".to_owned()
        } else if retained > bytes {
            format!("retains {retained} bytes of compacted history")
        } else {
            return Ok(());
        };
        let what = format!(
            "{} {wrong} for {count} slow responses of {bytes} bytes; expected it to keep only \
             their values",
            Name(member)
        );
        Violation::of(Invariant::Isolation, what)
    }
}
