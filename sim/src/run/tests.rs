//! Tests of the generator that need whole runs.

use super::{Engine, simulate};
use crate::base::time::MILLI;
use crate::plan::generator::Generator;
use crate::plan::generator::catch_up::min_window;
use crate::plan::types::{Plan, Settings};

/// A seed whose leader appends on every tick, with one append in flight at a time.
const BUSY_SEED: u64 = 4_675_847_645_047;

#[test]
fn min_window_suffices_on_the_slowest_links_but_a_third_does_not() {
    let plan = Plan { faults: Vec::new(), ..Generator::Format2.plan(BUSY_SEED, None) };
    let drawn = plan.settings.clone();
    assert_eq!((drawn.max_inflight_appends, drawn.max_inflight_bytes), (1, min_window(&drawn)));
    for members in [3, 5] {
        let (latency, jitter, disk_sync) = (3 * MILLI, 6 * MILLI, 4 * MILLI);
        let slowest = Settings { members, latency, jitter, fsync_latency: disk_sync, ..drawn };
        let verdict = |window| {
            simulate(
                Plan {
                    settings: Settings { max_inflight_bytes: window, ..slowest },
                    ..plan.clone()
                },
                Engine::Raw,
                None,
                None,
            )
            .verdict
        };
        assert_eq!(verdict(min_window(&slowest)), Ok(()));
        let narrow = verdict(min_window(&slowest) / 3).unwrap_err();
        assert!(format!("{narrow:?}").contains("does not catch up"), "{narrow:?}");
    }
}
