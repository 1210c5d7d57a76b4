//! Earlier generators keep their plans, and a drawn window lets a follower catch up.

use quorate_sim::base::time::MILLI;
use quorate_sim::plan::generator::{Generator, min_window};
use quorate_sim::run::{Engine, simulate};

/// The hashes are those of `plan --format 3` in releases 0.4.0 and 0.5.0.
#[test]
fn earlier_generators_draw_the_plans_of_their_releases() {
    let old_bug = Some("commit-older-term".parse().unwrap());
    for (generator, bug, expected) in [
        (Generator::Format2, None, 0x3d71_2fe8_caaf_744a),
        (Generator::Format2, old_bug, 0xc0aa_39b7_806e_cf9c),
        (Generator::V0_4, None, 0x140b_1b9d_59b7_087b),
        (Generator::V0_4, old_bug, 0x5c0f_4138_4022_12a4),
        (Generator::V0_5, None, 0x927c_e1e0_3e87_8e6a),
        (Generator::V0_5, old_bug, 0x7af6_ed44_75ae_6c90),
    ] {
        let texts = (1..=200).map(|seed| generator.plan(seed, bug).to_string());
        let bytes = texts.flat_map(String::into_bytes).map(u64::from);
        let hash = bytes.fold(0_u64, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte));
        assert_eq!(hash, expected, "{generator:?} with {bug:?}");
    }
}

/// A seed whose leader appends on every tick, with one append in flight at a time.
const BUSY_SEED: u64 = 4_675_847_645_047;

#[test]
fn min_window_suffices_on_the_slowest_links_but_a_third_does_not() {
    let mut plan = Generator::Format2.plan(BUSY_SEED, None);
    plan.faults.clear();
    let it = &mut plan.settings;
    assert_eq!((it.max_inflight_appends, it.max_inflight_bytes), (1, min_window(it)));
    (it.latency, it.jitter, it.fsync_latency) = (3 * MILLI, 6 * MILLI, 4 * MILLI);
    for members in [3, 5] {
        let verdict = |divisor| {
            let mut plan = plan.clone();
            plan.settings.members = members;
            plan.settings.max_inflight_bytes = min_window(&plan.settings) / divisor;
            simulate(plan, Engine::Raw, None, None).verdict
        };
        assert_eq!(verdict(1), Ok(()));
        let narrow = verdict(3).unwrap_err();
        assert!(format!("{narrow:?}").contains("does not catch up"), "{narrow:?}");
    }
}
