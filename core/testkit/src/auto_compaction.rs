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
    let max_retention = [30, 6000, 3 * HOUR, 48 * HOUR][random.below(4) as usize];
    let retention = 1 + random.below(max_retention);
    narrate!("the retention is {retention} ticks");
    let mut machine = AutoCompaction::new(Retention::Time(Ticks(retention)));
    let (mut now, mut oldest, mut count, mut input) = (0, 0, 0, CompactionInput::Tick(Ticks(0)));
    while now < 5 * retention {
        let is_faulty = now < 2 * retention && one_in(&mut random, 4);
        narrate!("tick {now}: {input:?}");
        input = match machine.step(input) {
            CompactionStep::Look => {
                CompactionInput::Seen { revision: now.cast_signed() + 1, leads: !is_faulty }
            }
            CompactionStep::Compact(revision) => {
                narrate!("  compact at revision {revision}");
                let time = revision.unsigned_abs() - 1;
                assert!(
                    time + retention <= now,
                    "{time} is compacted at {now}, with retention {retention}"
                );
                (oldest, count) = if is_faulty { (oldest, count) } else { (time, count + 1) };
                CompactionInput::Answered(!is_faulty)
            }
            CompactionStep::Wait(Ticks(time)) => {
                let passed = if is_faulty { random.below(2 * time) } else { time };
                now += passed;
                CompactionInput::Tick(Ticks(passed))
            }
        };
    }
    assert!(
        now - oldest <= retention + 3 * retention.min(HOUR),
        "{oldest} remains at {now}, with retention {retention}"
    );
    count
}
