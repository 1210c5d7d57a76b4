//! Adds what was introduced after format 2. Each addition has its own RNG key, so that it changes
//! neither the rest of a seed's plan nor the plans of the seeds that do not draw it.

use super::Density;
use crate::plan::Plan;

impl Plan {
    /// The additions of release 0.4.0, which must not change.
    pub(super) fn with_extensions(self, density: Density, has_connection_faults: bool) -> Self {
        self.with_degraded_failover(has_connection_faults)
            .with_mixed_levels()
            .with_lost_quorum_backends()
            .with_overlaps()
            .with_bad_disks(density)
            .with_continuous_backup()
    }

    /// The additions of release 0.5.0, which must not change.
    pub(super) fn with_extensions_of_0_5(self, density: Density) -> Self {
        self.with_small_responses()
            .with_raft_switches()
            .with_timely_copies()
            .with_tight_wal_disks()
            .with_streams()
            .with_interrupted_install(density)
            .with_thin_links(density)
            .with_slow_leaders(density)
            .with_stalled_clients(density)
            .with_archive_faults()
            .with_diagnosis(density)
    }
}
