//! What operators configure and request: compaction, corruption checks and backups.

use crate::base::time::MILLI;
use crate::plan::Settings;
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;

/// Uses the server's heartbeat interval and election timeout.
pub(crate) fn use_default_timing(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.heartbeat_interval = Settings::DEFAULT.heartbeat_interval;
    draft.plan.settings.election_timeout = Settings::DEFAULT.election_timeout;
}

pub(crate) fn compact_automatically(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.auto_compaction_retention = draws.ticks(200 * MILLI, 2200 * MILLI);
}

pub(crate) fn compare_hashes(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.corrupt_check_interval = draws.ticks(100 * MILLI, 2100 * MILLI);
}

pub(crate) fn back_up(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.backups = true;
}

pub(crate) fn request_downgrades(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.downgrade_interval = draws.millis(300, 1800);
}

pub(crate) fn use_v2_keys(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.v2_requests = true;
}

/// The deletes of these transactions keep the keyspace small, which hides other bugs.
pub(crate) fn repeat_txn_keys(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.repeated_txn_keys = true;
}

/// Pauses between the steps of a read, during which other clients write.
pub(crate) fn slow_down_ranges(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.range_step_delay = draws.millis(1, 15);
    draft.plan.settings.range_probe_every = 3;
}

pub(crate) fn probe_ranges(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.range_probe_every = draws.pick(&[8, 8, 30]);
}

pub(crate) fn stall_threads(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.thread_stall_rate = draws.pick(&[500, 2000, 10_000]);
}
