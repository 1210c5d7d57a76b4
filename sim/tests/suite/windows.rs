//! The smallest window that the generator draws lets a follower catch up.

use quorate_sim::plan::Plan;
use quorate_sim::plan::generator::min_window;
use quorate_sim::run::{Engine, simulate};

/// The slowest links and disks that seeds draw, with one AppendEntries in flight at a time. With
/// this seed, the leader appends on every tick. The values make the follower's snapshot slow.
const SLOWEST: &str = "quorate plan 4
    seed 4675847645047
    duration 2s
    heartbeat-interval 20ms
    election-timeout 160ms
    latency 3ms
    jitter 6ms
    fsync-latency 4ms
    max-inflight-appends 1
    compaction-batch 32
    trailing-entries 0
    snapshot-chunk-bytes 300
    max-inflight-chunks 1
    wal-segment-bytes 4096
    backend-batch-interval 75ms
    backend-sync-interval 100ms
    catchup-check on
    repeat 50 op client 0 think 10ms put k1 size 900";

#[test]
fn min_window_suffices_on_the_slowest_links_but_a_third_does_not() {
    for members in [3, 5] {
        let verdict = |divisor| {
            let mut plan: Plan = SLOWEST.parse().unwrap();
            plan.settings.members = members;
            plan.settings.max_inflight_bytes = min_window(&plan.settings) / divisor;
            simulate(plan, Engine::Raw, None, None).verdict
        };
        assert_eq!(verdict(1), Ok(()));
        let narrow = verdict(3).unwrap_err();
        assert!(format!("{narrow:?}").contains("does not catch up"), "{narrow:?}");
    }
}
