//! Runs without faults, and runs that disturb a follower after the faults. In both, requests to the
//! unaffected members must succeed (`invariants/availability.rs`).

use super::PlanBuilder;
use crate::base::keyed_rng::KeyedRng;
use crate::plan::{AvailabilityCheck, Settings};

/// How many plans in a million have no faults.
const FAULT_FREE_PPM: u32 = 30_000;
/// How many plans in a million disturb a follower, if there are enough members.
const DISTURBED_PPM: u32 = 300_000;

/// How many of those per million use one of the last two kinds of disturbance.
const LAST_KINDS_PPM: u32 = 400_000;

/// The minimum snapshot chunk size in plans with a disturbance.
const MIN_CHUNK_BYTES: u64 = 2000;

impl PlanBuilder {
    /// Takes all faults out of some plans, and adds a disturbance to some.
    pub(super) fn availability(&mut self) {
        let rng = KeyedRng::new(self.settings.seed, "availability");
        let (settings, defaults) = (&mut self.settings, Settings::DEFAULT);
        if rng.named("calm").happens(FAULT_FREE_PPM) {
            self.faults.clear();
            settings.require_success = true;
            // These settings cause rejections, or start with members that must be killed.
            settings.spare_machines = 0;
            (settings.quota_bytes, settings.manual_alarms) = (defaults.quota_bytes, false);
            settings.small_request_queues = false;
            // These faults can keep a lagging member from receiving a snapshot.
            (settings.thread_stall_rate, settings.corrupt_chunk_every) = (0, 0);
        }
        let changes =
            settings.spare_machines > 0 || settings.expiry_check_ttl > 0 || settings.catchup_check;
        let is_disturbed = rng.named("disturbance").happens(DISTURBED_PPM);
        let how = match rng.named("further").happens(LAST_KINDS_PPM) {
            true => 4 + rng.named("how further").below(2),
            false => 1 + rng.named("how disturbed").below(3),
        };
        if is_disturbed && settings.members > 2 && !changes {
            settings.availability_check = AvailabilityCheck::ALL[how as usize];
        }
        if settings.require_success || settings.has_availability_check() {
            // Small queues drop requests.
            settings.peer_inbox_bytes = defaults.peer_inbox_bytes;
            settings.forward_dedup_window = defaults.forward_dedup_window;
            settings.pending_request_bytes = defaults.pending_request_bytes;
            // Tight flow control delays requests.
            settings.max_inflight_appends = defaults.max_inflight_appends;
            settings.max_applying_entries = defaults.max_applying_entries;
            settings.max_unapplied_bytes = defaults.max_unapplied_bytes;
        }
        if settings.has_availability_check() {
            // The disturbed follower may need a snapshot. With tiny chunks, its clients would time
            // out.
            settings.snapshot_chunk_bytes = settings.snapshot_chunk_bytes.max(MIN_CHUNK_BYTES);
        }
    }
}
