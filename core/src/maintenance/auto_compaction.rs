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

use crate::planted::Bug;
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
    interval: Ticks,
    rest: Ticks,
    /// Sampled revisions. Once it is full, the first is as old as the retention.
    samples: VecDeque<i64>,
    most: usize,
    /// The time since the last compaction, or since the start.
    since: Ticks,
    /// The minimum time between compactions.
    pause: Ticks,
    last: i64,
    asked: Option<i64>,
}

impl AutoCompaction {
    /// Creates the state machine for a starting member.
    #[must_use]
    pub fn new(retention: Retention, _: Option<Bug>) -> Self {
        let (interval, rest, pause) = match retention {
            Retention::Time(time) => (Ticks((time.min(HOUR).0 / SAMPLES).max(1)), Ticks(0), time),
            Retention::Revisions(_, interval) => (interval, interval, Ticks(0)),
        };
        let most = match retention {
            Retention::Time(time) => usize::try_from(time.0.div_ceil(interval.0)).unwrap_or(1),
            Retention::Revisions(..) => 0,
        };
        let (samples, since, last, asked) = (VecDeque::new(), Ticks(0), 0, None);
        Self { retention, interval, rest, samples, most, since, pause, last, asked }
    }

    /// Consumes one input; returns what to do.
    pub fn step(&mut self, input: CompactionInput) -> CompactionStep {
        match input {
            CompactionInput::Tick(ticks) => {
                self.since.0 = self.since.0.saturating_add(ticks.0);
                self.rest.0 = self.rest.0.saturating_sub(ticks.0);
            }
            CompactionInput::Seen { revision, leads } => {
                let due = self.due(revision).filter(|at| leads && *at > self.last);
                self.note(revision);
                self.rest = self.interval;
                self.asked = due;
                if let Some(revision) = due {
                    return CompactionStep::Compact(revision);
                }
            }
            CompactionInput::Answered(done) => {
                let asked = self.asked.take().expect("a compaction was requested");
                if done {
                    (self.last, self.since, self.pause) = (asked, Ticks(0), self.pause.min(HOUR));
                }
            }
        }
        if self.rest == Ticks(0) && self.asked.is_none() {
            return CompactionStep::Look;
        }
        CompactionStep::Wait(self.rest.max(Ticks(1)))
    }

    /// Returns the revision to compact to, if a compaction is due.
    fn due(&self, revision: i64) -> Option<i64> {
        match self.retention {
            Retention::Time(_) if self.samples.len() < self.most || self.since < self.pause => None,
            Retention::Time(_) => self.samples.front().copied(),
            Retention::Revisions(kept, _) => Some(revision - kept),
        }
    }

    fn note(&mut self, revision: i64) {
        self.samples.push_back(revision);
        if self.samples.len() > self.most {
            self.samples.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    /// Returns the times and revisions of a leader's first three compactions. The revision grows by
    /// one per tick.
    fn compactions(retention: Retention, works: impl Fn(u64) -> bool) -> Vec<(u64, i64)> {
        let mut machine = AutoCompaction::new(retention, None);
        let (mut now, mut done) = (0_u64, Vec::new());
        let mut input = CompactionInput::Tick(Ticks(0));
        while done.len() < 3 {
            input = match machine.step(input) {
                CompactionStep::Look => {
                    CompactionInput::Seen { revision: now.cast_signed() + 1, leads: true }
                }
                CompactionStep::Compact(revision) => {
                    done.push((now, revision - 1));
                    CompactionInput::Answered(works(now))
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
    fn by_time_history_is_as_old_as_the_retention_when_it_goes() {
        let short = Retention::Time(Ticks(100));
        assert_eq!(compactions(short, |_| true), [(100, 0), (200, 100), (300, 200)]);
        assert_eq!(compactions(short, |now| now > 100), [(100, 0), (110, 10), (210, 110)]);
        let (hour, day) = (HOUR.0, HOUR.0 * 24);
        let long = [0, 1, 2].map(|n| (day + n * hour, (n * hour).cast_signed()));
        assert_eq!(compactions(Retention::Time(Ticks(day)), |_| true), long);
    }

    #[test]
    fn by_revisions_so_many_stay() {
        let all = compactions(Retention::Revisions(70, Ticks(50)), |_| true);
        assert_eq!(all, [(100, 30), (150, 80), (200, 130)]);
    }

    #[test]
    fn a_compaction_that_has_failed_is_asked_for_again_though_nobody_writes() {
        let mut machine = AutoCompaction::new(Retention::Revisions(5, Ticks(1)), None);
        for done in [false, true] {
            machine.step(CompactionInput::Tick(Ticks(1)));
            let next = machine.step(CompactionInput::Seen { revision: 20, leads: true });
            assert_eq!(next, CompactionStep::Compact(15));
            machine.step(CompactionInput::Answered(done));
        }
    }

    #[test]
    fn a_follower_only_takes_notes() {
        let mut machine = AutoCompaction::new(Retention::Time(Ticks(10)), None);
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
