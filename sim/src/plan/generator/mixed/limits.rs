//! Lowers the limits of queues, buffers and windows, so that a short run reaches them.
//!
//! A follower receives one window of entries per round trip. If the load fills that window, an
//! up-to-date follower sets the pace of commits, and a lagging one gains nothing:
//!
//! ```text
//!   catch-up per round trip = window - bytes written in that time
//! ```
//! No protocol can catch up through a full window, so no plan requires that.

use crate::base::time::{MILLI, Micros, SECOND, TICK};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::profile::Profile;
use crate::plan::{Limit, Settings, WRITE_PAUSE};

/// The maximum size of a command that is written while a follower catches up.
const MAX_COMMAND_BYTES: u64 = 50;
/// On slower links, a follower with a small window could never keep up.
const MAX_LATENCY_FOR_SMALL_WINDOWS: Micros = 3 * MILLI;

/// Lowers a limit to one of these values, with this probability.
fn lower(limit: &mut u64, draws: &mut Draws, percent: u64, values: &[u64]) {
    if draws.chance(percent) {
        *limit = draws.pick(values).min(*limit);
    }
}

/// Lowers the limits that neither reject nor delay a request, and slows down consumers.
pub(crate) fn shrink_buffers(draft: &mut Draft, draws: &mut Draws) {
    let settings = &mut draft.plan.settings;
    settings.keep_alive_read_delay = draws.pick(&[0, 0, 1, 200, 900]) * MILLI;
    settings.watch_hub_delay = draws.pick(&[0, 0, 0, 2, 20, 100]) * MILLI;
    lower(&mut settings.watch_backlog_bytes, draws, 60, &[300, 1000, 5000]);
    lower(&mut settings.watch_responses_per_step, draws, 60, &[1, 3, 30]);
    lower(&mut settings.v2_history_events, draws, 60, &[1, 5, 50]);
    lower(&mut settings.v2_history_bytes, draws, 50, &[100, 2000]);
    lower(&mut settings.batching_threshold, draws, 40, &[1, 4]);
    lower(&mut settings.max_inflight_chunks, draws, 40, &[1, 3]);
    lower(&mut settings.max_chunk_timeouts, draws, 40, &[2, 5]);
    lower(&mut settings.cached_entries, draws, 40, &[1, 10]);
    lower(&mut settings.recent_changes, draws, 80, &[1, 2, 10, 40]);
}

/// Lowers the limits that drop or delay requests.
pub(crate) fn shrink_queues(draft: &mut Draft, draws: &mut Draws) {
    let settings = &mut draft.plan.settings;
    lower(&mut settings.peer_inbox_bytes, draws, 40, &[2000, 10_000]);
    lower(&mut settings.pending_request_bytes, draws, 10, &[1200]);
    lower(&mut settings.max_applying_entries, draws, 50, &[1, 5, 50]);
    lower(&mut settings.max_unapplied_bytes, draws, 25, &[300, 3000]);
    if settings.latency <= MAX_LATENCY_FOR_SMALL_WINDOWS {
        lower(&mut settings.max_inflight_appends, draws, 40, &[1, 3]);
    }
}

pub(crate) fn accept_few_requests(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.small_request_queues = true;
}

pub(crate) fn remember_few_forwards(draft: &mut Draft, draws: &mut Draws) {
    draft.plan.settings.forward_dedup_window = draws.between(1, 8);
}

/// Limits the window, and the log that is retained for a follower that receives a snapshot.
pub(crate) fn hinder_catching_up(draft: &mut Draft, draws: &mut Draws) {
    let settings = &mut draft.plan.settings;
    if draws.chance(67) {
        set_window(settings, draws.pick(&[200, 500]));
    }
    if !settings.catchup_check {
        lower(&mut settings.catch_up_bytes, draws, 67, &[1, 300]);
    }
}

pub(crate) fn can_narrow_the_window(draft: &Draft) -> bool {
    let settings = &draft.plan.settings;
    let has_heavy_load = matches!(draft.profile, Profile::Rush | Profile::Leases);
    !has_heavy_load
        && settings.latency <= MAX_LATENCY_FOR_SMALL_WINDOWS
        && settings.max_inflight_bytes == Settings::DEFAULT.max_inflight_bytes
}

pub(crate) fn narrow_the_window(draft: &mut Draft, draws: &mut Draws) {
    set_window(&mut draft.plan.settings, draws.pick(&[100, 300, 1000]));
}

fn set_window(settings: &mut Settings, bytes: u64) {
    let min_bytes = if settings.catchup_check { min_window(settings) } else { 0 };
    settings.max_inflight_bytes = bytes.max(min_bytes);
}

/// Returns a window for the commands of one round trip, plus one.
#[must_use]
pub fn min_window(settings: &Settings) -> u64 {
    // A sync may wait for that of a new segment.
    let round_trip = 2 * settings.latency + settings.jitter + 2 * settings.fsync_latency;
    let by_clients = (settings.members - 1) * SECOND / (WRITE_PAUSE + round_trip);
    let per_second = SECOND / TICK + by_clients;
    (per_second * round_trip / SECOND + 1) * MAX_COMMAND_BYTES
}

pub(crate) fn use_tiny_caches(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.use_tiny_caches();
}

/// Lets responses and events omit values. The server's own limits exceed any value of a plan.
pub(crate) fn omit_values(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.eager_response_bytes = Limit::Random;
    draft.plan.settings.inline_value_bytes = Limit::Random;
}

pub(crate) fn shrink_packets(draft: &mut Draft, _: &mut Draws) {
    draft.plan.settings.packet_bytes = 128;
}
