//! Automatic compaction with retentions from one tick to days, far longer than a simulated cluster
//! runs.
//!
//! Each tick creates one revision, so a revision's number gives its age.

use quorate_core::maintenance::{AutoCompaction, CompactionInput, CompactionStep, Retention};
use quorate_core::random::Random;
use quorate_core::types::Ticks;

use crate::faults::one_in;

const HOUR: u64 = Ticks::from_millis(3_600_000).0;

/// Checks that history is retained for the retention period and, without faults, not much longer.
/// Returns the number of compactions.
pub fn world(seed: u64) -> usize {
    let mut random = Random::new(seed);
    let most = [30, 6000, 3 * HOUR, 48 * HOUR][random.below(4) as usize];
    let kept = 1 + random.below(most);
    narrate!("the retention is {kept} ticks");
    let mut machine = AutoCompaction::new(Retention::Time(Ticks(kept)), None);
    let (mut now, mut oldest, mut count, mut input) = (0, 0, 0, CompactionInput::Tick(Ticks(0)));
    while now < 5 * kept {
        let goes_wrong = now < 2 * kept && one_in(&mut random, 4);
        narrate!("tick {now}: {input:?}");
        input = match machine.step(input) {
            CompactionStep::Look => {
                CompactionInput::Seen { revision: now.cast_signed() + 1, leads: !goes_wrong }
            }
            CompactionStep::Compact(revision) => {
                narrate!("  compact at revision {revision}");
                let time = revision.unsigned_abs() - 1;
                assert!(time + kept <= now, "{time} is compacted at {now}, with retention {kept}");
                (oldest, count) = if goes_wrong { (oldest, count) } else { (time, count + 1) };
                CompactionInput::Answered(!goes_wrong)
            }
            CompactionStep::Wait(Ticks(time)) => {
                let passed = if goes_wrong { random.below(2 * time) } else { time };
                now += passed;
                CompactionInput::Tick(Ticks(passed))
            }
        };
    }
    assert!(
        now - oldest <= kept + 3 * kept.min(HOUR),
        "{oldest} remains at {now}, with retention {kept}"
    );
    count
}
