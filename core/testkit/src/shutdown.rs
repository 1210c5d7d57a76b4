//! How long a stopping member waits for its pending requests.

use quorate_core::member::RequestDrain;
use quorate_core::random::Random;
use quorate_core::types::Ticks;

const TIMEOUT: u64 = Ticks::from_millis(500).0;
/// A request that was received before the shutdown is pending after at most this long.
const ARRIVAL: u64 = Ticks::from_millis(50).0;

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let arrives = random.below(ARRIVAL);
    let completes = arrives + random.below(2 * TIMEOUT);
    narrate!("a request is pending from tick {arrives} to tick {completes}");
    let (mut drain, mut now) = (RequestDrain::default(), 0);
    while drain.wait(Ticks(now.min(1)), usize::from((arrives..completes).contains(&now))) {
        now += 1;
        assert!(now <= TIMEOUT, "the member still waits after {TIMEOUT} ticks");
    }
    expect_eq!(now, completes.clamp(ARRIVAL, TIMEOUT), "the tick at which the member stops");
}
