//! Two hundred runs on the madsim engine: the same plans, with actors as tasks in random order.

use quorate_sim::base::counters::Counter;
use quorate_sim::report::summary::assert_all_held;
use quorate_sim::run::Engine;
use quorate_sim::run::engine::NO_MADSIM;
use quorate_sim::search::sweep::Sweep;

#[test]
fn two_hundred_seeds_hold_on_madsim() {
    assert!(Engine::Madsim.is_built(), "the madsim engine is missing: {NO_MADSIM}");
    let tally = Sweep::new(1..201, Engine::Madsim).run(|| {});
    assert_all_held(&tally);
    for counter in [Counter::Elections, Counter::Truncations, Counter::Restarts, Counter::Responses]
    {
        assert!(tally.counters.get(counter) > 0, "no {} in 200 runs", counter.name());
    }
}
