//! A mixed plan under construction, and what its scenarios have decided so far.

use super::Density;
use super::draws::Draws;
use super::profile::Profile;
use super::requests::Workload;
use crate::base::bug::Bug;
use crate::plan::{Plan, Settings};

/// With more clients, a scenario could exceed the limit of a plan by adding its own.
const MAX_CLIENTS_TO_EXTEND: u64 = 29;

#[derive(Clone)]
pub(crate) struct Draft {
    pub plan: Plan,
    pub profile: Profile,
    pub density: Density,
    pub planted: Option<Bug>,
    /// What the regular clients will request.
    pub workload: Workload,
    /// False once a scenario needs its own faults to be the only ones.
    pub takes_faults: bool,
    min_chunk_bytes: u64,
}

impl Draft {
    /// Starts a plan that has settings, but no faults or operations.
    pub(super) fn new(seed: u64, density: Density, planted: Option<Bug>) -> Self {
        let draws = &mut Draws::new(seed, "profile");
        let profile = Profile::draw(draws, density);
        let drawn = profile.settings(draws);
        let settings = Settings {
            seed,
            duration: drawn.duration * density.if_busy(2, 1),
            background_requests: true,
            invalid_requests: true,
            learner_reads: true,
            revision_retention: true,
            duplicate_downgrades: true,
            common_value_prefixes: true,
            mixed_read_txns: true,
            nearly_full_disks: true,
            ..drawn
        };
        Self {
            workload: Workload::draw(draws, profile, density, settings.clients),
            plan: Plan::with_settings(settings),
            profile,
            density,
            planted,
            takes_faults: true,
            min_chunk_bytes: 0,
        }
    }

    /// Keeps snapshot chunks at least this large, whatever later scenarios prefer.
    pub(super) fn require_chunks_of(&mut self, min_bytes: u64) {
        self.min_chunk_bytes = self.min_chunk_bytes.max(min_bytes);
        let bytes = &mut self.plan.settings.snapshot_chunk_bytes;
        *bytes = min_bytes.max(*bytes);
    }

    /// Makes snapshot chunks this small, as far as earlier scenarios allow it.
    pub(super) fn shrink_chunks_to(&mut self, max_bytes: u64) {
        let bytes = &mut self.plan.settings.snapshot_chunk_bytes;
        *bytes = max_bytes.min(*bytes).max(self.min_chunk_bytes);
    }

    /// Truncates the Raft log at least this early, so that lagging members need a snapshot.
    pub(super) fn shorten_log(&mut self, compaction_batch: u64, trailing_entries: u64) {
        let settings = &mut self.plan.settings;
        settings.compaction_batch = settings.compaction_batch.min(compaction_batch);
        settings.trailing_entries = settings.trailing_entries.min(trailing_entries);
    }

    pub(super) const fn members(&self) -> u64 {
        self.plan.settings.members
    }

    pub(super) const fn changes_membership(&self) -> bool {
        self.plan.settings.spare_machines > 0
    }

    pub(super) const fn has_connection_faults(&self) -> bool {
        self.plan.settings.rejecting_firewalls
    }

    pub(super) const fn takes_clients(&self) -> bool {
        self.plan.settings.clients <= MAX_CLIENTS_TO_EXTEND
    }

    pub(super) const fn is_fault_free(&self) -> bool {
        self.plan.settings.require_success
    }

    /// Whether a check fails the run if a member rejects or delays a valid request.
    pub(super) fn requests_must_succeed(&self) -> bool {
        self.is_fault_free() || self.plan.settings.has_availability_check()
    }
}
