//! Settings that fill queues: slow hubs, small inboxes, and clients that pipeline lease renewals.
//! Also corrupted snapshot chunks, and little history in memory.

use crate::base::keyed_rng::KeyedRng;
use crate::base::time::MILLI;
use crate::plan::Settings;

/// How many plans in a million corrupt snapshot chunks.
const CORRUPT_CHUNKS_PPM: u32 = 100_000;

/// Draws these settings.
pub(super) fn draw(settings: &mut Settings) {
    let rng = KeyedRng::new(settings.seed, "waiting");
    let pick = |name: &str, all: &[u64]| all[rng.named(name).below(all.len() as u64) as usize];
    // Picking 0 keeps the default.
    let lower = |limit: &mut u64, name: &str, all: &[u64]| match pick(name, all) {
        0 => {}
        value => *limit = value,
    };
    lower(&mut settings.watch_backlog_bytes, "backlog", &[0, 0, 300, 1000, 5000]);
    settings.keep_alive_read_delay = pick("keepers", &[0, 0, 1, 200, 900]) * MILLI;
    lower(&mut settings.peer_inbox_bytes, "inbox", &[0, 0, 0, 2000, 10_000]);
    lower(&mut settings.pending_request_bytes, "calls", &[0, 0, 0, 0, 0, 0, 0, 0, 0, 1200]);
    lower(&mut settings.batching_threshold, "crowd", &[0, 0, 0, 1, 4]);
    settings.watch_hub_delay = pick("hub", &[0, 0, 0, 2, 20, 100]) * MILLI;
    lower(&mut settings.watch_responses_per_step, "messages", &[0, 0, 1, 3, 30]);
    lower(&mut settings.v2_history_events, "events of version 2", &[0, 0, 1, 5, 50]);
    lower(&mut settings.v2_history_bytes, "bytes of version 2", &[0, 0, 100, 2000]);
    lower(&mut settings.max_inflight_appends, "in flight", &[0, 0, 0, 1, 3]);
    lower(&mut settings.max_applying_entries, "applying", &[0, 0, 0, 1, 5, 50]);
    lower(&mut settings.max_inflight_chunks, "parts in flight", &[0, 0, 0, 1, 3]);
    lower(&mut settings.max_unapplied_bytes, "unapplied", &[0, 0, 0, 0, 0, 0, 300, 3000]);
    lower(&mut settings.max_chunk_timeouts, "repeats", &[0, 0, 0, 2, 5]);
    lower(&mut settings.cached_entries, "loaded", &[0, 0, 0, 1, 10]);
    lower(&mut settings.recent_changes, "recent", &[0, 1, 2, 10, 40]);
    if rng.named("spoils").happens(CORRUPT_CHUNKS_PPM) {
        settings.corrupt_chunk_every = pick("spoiled", &[1, 1, 2, 5]);
        // Otherwise members would rarely need a snapshot.
        (settings.compaction_batch, settings.trailing_entries) =
            (settings.compaction_batch.min(4), settings.trailing_entries.min(2));
    }
}
