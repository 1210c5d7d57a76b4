//! Automatic compaction of history that is older than the retention (KV-30).
//!
//! ```text
//!   periodic    |--s--s--s--s--s--s--s--s--s--s--> now       s: a sample of the revision
//!               ^ as old as the retention: compact up to this sample
//!   revision    current revision - retention
//! ```
//! In periodic mode, the first compaction runs after one retention period, and then once per
//! period, or hourly if that is more often. Revision mode may compact every five minutes. Only the
//! leader compacts, but every member samples revisions, so that a new leader can continue.
//!
//! A revision that was current at any time within the retention is never compacted.

use alloc::collections::VecDeque;

use crate::types::Ticks;

const HOUR: Ticks = Ticks::from_millis(3_600_000);
/// The interval between compactions in revision mode.
pub const REVISION_INTERVAL: Ticks = Ticks::from_millis(300_000);
/// The number of samples per retention period, or per hour if that is shorter.
const SAMPLES: u64 = 10;

/// How much history is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// Every revision that was current within this period.
    Time(Ticks),
    /// This many revisions, checked at the given interval.
    Revisions(i64, Ticks),
}

/// An input to `AutoCompaction`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompactionInput {
    /// Time has passed.
    Tick(Ticks),
    /// The state of the member.
    Seen {
        /// The store's current revision.
        revision: i64,
        /// Whether it is the leader.
        leads: bool,
    },
    /// The result of a compaction: whether history is now compacted up to the requested revision.
    Answered(bool),
}

/// The next action for the driver.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompactionStep {
    /// Pass in the member's state as `CompactionInput::Seen`.
    Look,
    /// Compact to this revision, and pass in the result.
    Compact(i64),
    /// Sleep for this long.
    Wait(Ticks),
}

/// The automatic compaction of one member.
#[derive(Debug)]
pub struct AutoCompaction {
    retention: Retention,
    sample_interval: Ticks,
    until_sample: Ticks,
    /// Sampled revisions. Once it is full, the first is as old as the retention.
    samples: VecDeque<i64>,
    max_samples: usize,
    /// The time since the last compaction, or since the start.
    elapsed: Ticks,
    /// The minimum time between compactions.
    period: Ticks,
    last_compacted: i64,
    requested: Option<i64>,
}

impl AutoCompaction {
    /// Creates the state machine for a starting member.
    #[must_use]
    pub fn new(retention: Retention) -> Self {
        let (sample_interval, until_sample, period) = match retention {
            Retention::Time(time) => (Ticks((time.min(HOUR).0 / SAMPLES).max(1)), Ticks(0), time),
            Retention::Revisions(_, sample_interval) => {
                (sample_interval, sample_interval, Ticks(0))
            }
        };
        let max_samples = match retention {
            Retention::Time(time) => {
                usize::try_from(time.0.div_ceil(sample_interval.0)).unwrap_or(1)
            }
            Retention::Revisions(..) => 0,
        };
        let (samples, elapsed, last_compacted, requested) = (VecDeque::new(), Ticks(0), 0, None);
        Self {
            retention,
            sample_interval,
            until_sample,
            samples,
            max_samples,
            elapsed,
            period,
            last_compacted,
            requested,
        }
    }

    /// Consumes one input; returns what to do.
    pub fn step(&mut self, input: CompactionInput) -> CompactionStep {
        match input {
            CompactionInput::Tick(ticks) => {
                self.elapsed.0 = self.elapsed.0.saturating_add(ticks.0);
                self.until_sample.0 = self.until_sample.0.saturating_sub(ticks.0);
            }
            CompactionInput::Seen { revision, leads } => {
                let due = self.due(revision).filter(|at| leads && *at > self.last_compacted);
                self.record_sample(revision);
                self.until_sample = self.sample_interval;
                self.requested = due;
                assert!(self.samples.len() <= self.max_samples, "a sample exceeds the retention");
                if let Some(revision) = due {
                    return CompactionStep::Compact(revision);
                }
            }
            CompactionInput::Answered(done) => {
                let requested = self.requested.take().expect("a compaction was requested");
                if done {
                    (self.last_compacted, self.elapsed, self.period) =
                        (requested, Ticks(0), self.period.min(HOUR));
                }
            }
        }
        if self.until_sample == Ticks(0) && self.requested.is_none() {
            return CompactionStep::Look;
        }
        CompactionStep::Wait(self.until_sample.max(Ticks(1)))
    }

    /// Returns the revision to compact to, if a compaction is due.
    fn due(&self, revision: i64) -> Option<i64> {
        match self.retention {
            Retention::Time(_)
                if self.samples.len() < self.max_samples || self.elapsed < self.period =>
            {
                None
            }
            Retention::Time(_) => self.samples.front().copied(),
            Retention::Revisions(kept, _) => Some(revision - kept),
        }
    }

    fn record_sample(&mut self, revision: i64) {
        self.samples.push_back(revision);
        if self.samples.len() > self.max_samples {
            self.samples.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    /// Returns a leader's first three compaction attempts, including failed ones: the tick of each,
    /// and the tick at which its target revision was current. The revision at tick `t` is `t + 1`.
    fn compactions(retention: Retention, succeeds: impl Fn(u64) -> bool) -> Vec<(u64, i64)> {
        let mut machine = AutoCompaction::new(retention);
        let (mut now, mut done) = (0_u64, Vec::new());
        let mut input = CompactionInput::Tick(Ticks(0));
        while done.len() < 3 {
            input = match machine.step(input) {
                CompactionStep::Look => {
                    CompactionInput::Seen { revision: now.cast_signed() + 1, leads: true }
                }
                CompactionStep::Compact(revision) => {
                    done.push((now, revision - 1));
                    CompactionInput::Answered(succeeds(now))
                }
                CompactionStep::Wait(time) => {
                    now += time.0;
                    CompactionInput::Tick(time)
                }
            };
        }
        done
    }

    #[test]
    fn periodic_mode_keeps_the_retention_period() {
        let short = Retention::Time(Ticks(100));
        assert_eq!(compactions(short, |_| true), [(100, 0), (200, 100), (300, 200)]);
        assert_eq!(compactions(short, |now| now > 100), [(100, 0), (110, 10), (210, 110)]);
        let (hour, day) = (HOUR.0, HOUR.0 * 24);
        let long = [0, 1, 2].map(|n| (day + n * hour, (n * hour).cast_signed()));
        assert_eq!(compactions(Retention::Time(Ticks(day)), |_| true), long);
    }

    #[test]
    fn revision_mode_keeps_the_configured_count() {
        let all = compactions(Retention::Revisions(70, Ticks(50)), |_| true);
        assert_eq!(all, [(100, 30), (150, 80), (200, 130)]);
    }

    #[test]
    fn failed_compaction_is_retried_without_new_writes() {
        let mut machine = AutoCompaction::new(Retention::Revisions(5, Ticks(1)));
        for done in [false, true] {
            machine.step(CompactionInput::Tick(Ticks(1)));
            let next = machine.step(CompactionInput::Seen { revision: 20, leads: true });
            assert_eq!(next, CompactionStep::Compact(15));
            machine.step(CompactionInput::Answered(done));
        }
    }

    #[test]
    fn follower_samples_but_does_not_compact() {
        let mut machine = AutoCompaction::new(Retention::Time(Ticks(10)));
        let mut seen = |revision, leads| {
            let next = machine.step(CompactionInput::Seen { revision, leads });
            machine.step(CompactionInput::Tick(Ticks(1)));
            next
        };
        let followed: Vec<_> = (0..20).map(|revision| seen(5 + revision, false)).collect();
        assert_eq!(followed, vec![CompactionStep::Wait(Ticks(1)); 20]);
        assert_eq!(seen(25, true), CompactionStep::Compact(15), "earlier samples are used");
    }
}
