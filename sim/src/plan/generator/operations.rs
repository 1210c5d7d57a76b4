//! Operational features: quotas, automatic compaction, corruption checks, backups, mixed releases
//! and v2 keys.
//!
//! Each constant is the number of plans per million that have a feature.

use super::{PlanBuilder, Profile, whole_ticks};
use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::{Plan, Settings};

/// A small storage quota.
const QUOTAS: u32 = 80_000;
/// Occasional thread stalls.
const THREAD_STALLS: u32 = 250_000;
/// Pauses between the steps of a read, during which other clients write.
const READ_PAUSES: u32 = 150_000;
/// A small deduplication window for forwarded requests.
const FORWARDS: u32 = 100_000;
/// A small in-flight window for replication.
const WINDOWS: u32 = 150_000;
/// Automatic compaction.
const RETENTIONS: u32 = 80_000;
/// The periodic corruption check.
const CORRUPTION_CHECKS: u32 = 150_000;
/// Backups during the run.
const BACKUPS: u32 = 80_000;
/// Members with different releases.
const VERSIONS: u32 = 80_000;
/// Requests of the v2 API.
const V2_KEYS: u32 = 80_000;
/// Feature levels and repeated keys. Their deletes keep the keyspace small, which hides other bugs.
const LATEST_FEATURES: u32 = 150_000;

impl PlanBuilder {
    /// Enables each of these features in some plans.
    pub(super) fn operations(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "operations");
        if rng.named("quota").happens(self.density.scale(QUOTAS)) {
            self.settings.quota_bytes = 1000 + rng.named("bytes").below(10_000);
            self.settings.manual_alarms = true;
        }
        if rng.named("retention").happens(self.density.scale_harmless(RETENTIONS)) {
            self.settings.auto_compaction_retention =
                whole_ticks(200 + rng.named("time").below(2000));
        }
        if rng.named("comparison").happens(self.density.scale_harmless(CORRUPTION_CHECKS)) {
            self.settings.corrupt_check_interval =
                whole_ticks(100 + rng.named("interval").below(2000));
        }
        if rng.named("hiccups").happens(self.density.scale_harmless(THREAD_STALLS)) {
            self.settings.thread_stall_rate =
                [500, 2000, 10_000][rng.named("rate").below(3) as usize];
        }
        self.settings.range_probe_every = [0, 8, 8, 30][rng.named("field reads").below(4) as usize];
        if rng.named("read pause").happens(self.density.scale_harmless(READ_PAUSES)) {
            self.settings.range_step_delay = (1 + rng.named("pause").below(15)) * MILLI;
            self.settings.range_probe_every = 3;
        }
        if rng.named("forwards").happens(self.density.scale_harmless(FORWARDS)) {
            self.settings.forward_dedup_window = 1 + rng.named("remembered").below(8);
        }
        // Under heavy load, followers could not keep up with a small window.
        let has_heavy_load = matches!(self.profile, Profile::Rush | Profile::Leases);
        if !has_heavy_load
            && self.settings.max_inflight_bytes == Settings::DEFAULT.max_inflight_bytes
            && rng.named("window").happens(self.density.scale_harmless(WINDOWS))
        {
            let bytes = rng.named("bytes under way").below(3);
            self.settings.max_inflight_bytes = [100, 300, 1000][bytes as usize];
        }
        let settings = &mut self.settings;
        (settings.invalid_requests, settings.learner_reads) = (true, true);
        (settings.revision_retention, settings.duplicate_downgrades) = (true, true);
        self.settings.backups = rng.named("backups").happens(self.density.scale_harmless(BACKUPS));
        if rng.named("versions").happens(self.density.scale_harmless(VERSIONS)) {
            self.settings.downgrade_interval = (300 + rng.named("downgrades").below(1500)) * MILLI;
        }
        self.settings.v2_requests = rng.named("v2").happens(self.density.scale_harmless(V2_KEYS));
    }
}

impl Plan {
    /// Adds unusual values, feature levels and tiny caches, unless the plan has only plain puts.
    pub(super) fn with_variations(mut self) -> Self {
        let settings = &mut self.settings;
        if !settings.background_requests {
            return self;
        }
        let rng = KeyedRng::new(settings.seed, "operations");
        (settings.common_value_prefixes, settings.mixed_read_txns) = (true, true);
        settings.nearly_full_disks = true;
        if rng.named("features").happens(LATEST_FEATURES) {
            (settings.feature_levels, settings.repeated_txn_keys) = (true, true);
        }
        if rng.named("value caches").below(3) == 0 {
            settings.use_tiny_caches();
        }
        self
    }
}
