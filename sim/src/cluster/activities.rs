//! Reads from a member's state which long-running activities it has in progress.

use super::Cluster;
use crate::base::ids::id;
use crate::base::overlaps::Activity;

/// Records the activities that overlap now. This follows each turn of consensus, and the start of
/// an activity that may finish before the next one.
pub(crate) fn observe(cluster: &mut Cluster, member: usize) {
    let Some(running) = cluster.hosts[member].as_running() else { return };
    let store = &running.store;
    cluster.out.counters.overlaps.observe(|activity| match activity {
        Activity::Apply => running.applier.is_suspended(),
        Activity::Load => running.hub_load.is_some() || running.loader.len() > 0,
        Activity::Response => running.readers.responses() + running.open_pages.len() > 0,
        Activity::Watch => running.hub.has_unsynced(),
        Activity::Evict => store.has_to_archive(),
        Activity::Compact => store.has_pending_compaction(),
        Activity::Backup => running.backup.is_some(),
        Activity::Send => running.snapshots.captures() > 0,
        Activity::Install => {
            running.snapshots.install.is_some() || running.snapshots.is_replacing_backend()
        }
        Activity::Members => {
            running.member_changes > 0
                || store.configuration().is_joint()
                || store.is_learner(id(member))
        }
    });
}
