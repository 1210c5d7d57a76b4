//! Settings that let queues fill up: slow hubs, small inboxes, and clients that send further
//! renewals before the first is answered. And members that send spoiled snapshots, or have little
//! history in memory.
//!
//! All of it is drawn as fates of its own (`base/fate.rs`), so that it does not change what else a seed
//! draws.

use crate::base::fate::Fate;
use crate::base::time::MILLI;
use crate::plan::types::Settings;

/// In how many plans in a million parts of snapshots are spoiled.
const SPOILED: u32 = 100_000;

/// Draws these settings.
pub(super) fn draw(settings: &mut Settings) {
    let fate = Fate::new(settings.seed, "waiting");
    let pick = |name: &str, all: &[u64]| all[fate.named(name).below(all.len() as u64) as usize];
    settings.watch_backlog = pick("backlog", &[0, 0, 300, 1000, 5000]);
    settings.keeper_pace = pick("keepers", &[0, 0, 1, 200, 900]) * MILLI;
    settings.inbox = pick("inbox", &[0, 0, 0, 2000, 10_000]);
    settings.call_bytes = pick("calls", &[0, 0, 0, 0, 0, 0, 0, 0, 0, 1200]);
    settings.crowd = pick("crowd", &[0, 0, 0, 1, 4]);
    settings.hub_turn = pick("hub", &[0, 0, 0, 2, 20, 100]) * MILLI;
    settings.hub_messages = pick("messages", &[0, 0, 1, 3, 30]);
    settings.v2_events = pick("events of version 2", &[0, 0, 1, 5, 50]);
    settings.v2_bytes = pick("bytes of version 2", &[0, 0, 100, 2000]);
    settings.in_flight = pick("in flight", &[0, 0, 0, 1, 3]);
    settings.applying = pick("applying", &[0, 0, 0, 1, 5, 50]);
    settings.parts_in_flight = pick("parts in flight", &[0, 0, 0, 1, 3]);
    settings.unapplied = pick("unapplied", &[0, 0, 0, 0, 0, 0, 300, 3000]);
    settings.repeats = pick("repeats", &[0, 0, 0, 2, 5]);
    settings.loaded = pick("loaded", &[0, 0, 0, 1, 10]);
    settings.recent = pick("recent", &[0, 1, 2, 10, 40]);
    if fate.named("spoils").happens(SPOILED) {
        settings.spoiled = pick("spoiled", &[1, 1, 2, 5]);
        // Else hardly anybody needs a snapshot.
        (settings.discard, settings.tail) = (settings.discard.min(4), settings.tail.min(2));
    }
}
