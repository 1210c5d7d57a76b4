//! Runs in which nothing goes wrong, and runs in which a follower is disturbed after the faults. In both,
//! whoever asks the other members must be served.
//!
//! Both are fates of their own (`base/fate.rs`), so that they do not change what else a seed draws.
//!
//! Not here: what must not be noticed (`invariants/availability.rs`).

use super::Draw;
use crate::base::fate::Fate;
use crate::plan::types::{AvailabilityCheck, Settings};

/// How many plans in a million have no faults.
const CALM: u32 = 30_000;
/// And in how many a follower is disturbed, if there are enough members.
const DISTURBED: u32 = 300_000;

/// And in how many of these the last two ways are chosen.
const FURTHER: u32 = 400_000;

/// Bytes of rows in a part of a snapshot for a follower that was disturbed, at least.
const LEAST_PART: u64 = 2000;

impl Draw {
    /// Takes all faults out of some plans, and adds a disturbance to some.
    pub(super) fn availability(&mut self) {
        let fate = Fate::new(self.settings.seed, "availability");
        let (settings, real) = (&mut self.settings, Settings::DEFAULT);
        if fate.named("calm").happens(CALM) {
            self.faults.clear();
            settings.require_success = true;
            // These refuse what clients want, or begin with members that must be killed.
            (settings.old_release_member, settings.old_release_count, settings.spare_machines) =
                (0, 0, 0);
            (settings.quota_bytes, settings.manual_alarms) = (real.quota_bytes, false);
            settings.small_request_queues = false;
            // A member that lags behind gets no snapshot for as long as these go wrong.
            (settings.thread_stall_rate, settings.corrupt_chunk_every) = (0, 0);
        }
        let changes =
            settings.spare_machines > 0 || settings.expiry_check_ttl > 0 || settings.catchup_check;
        let is_disturbed = fate.named("disturbance").happens(DISTURBED);
        let how = match fate.named("further").happens(FURTHER) {
            true => 4 + fate.named("how further").below(2),
            false => 1 + fate.named("how disturbed").below(3),
        };
        if is_disturbed && settings.members > 2 && !changes {
            settings.availability_check = AvailabilityCheck::ALL[how as usize];
        }
        if settings.require_success || settings.has_availability_check() {
            // A request that finds no room is dropped.
            settings.peer_inbox_bytes = real.peer_inbox_bytes;
            settings.forward_dedup_window = real.forward_dedup_window;
            settings.pending_request_bytes = real.pending_request_bytes;
            // What waits for others to be done is late.
            settings.max_inflight_appends = real.max_inflight_appends;
            settings.max_applying_entries = real.max_applying_entries;
            settings.max_unapplied_bytes = real.max_unapplied_bytes;
        }
        if settings.has_availability_check() {
            // The disturbed follower may need a snapshot. In tiny parts, that would outlast its clients' calls.
            settings.snapshot_chunk_bytes = settings.snapshot_chunk_bytes.max(LEAST_PART);
        }
    }
}
