//! Automatic compaction: the leader gives up history that nobody is promised any more (KV-30).
//!
//! ```text
//!   by time         |--s--s--s--s--s--s--s--s--s--s--> now       s: the revision at that moment
//!                   ^ this one is as old as history must get: everything before it may go
//!   by revisions    present revision - so many
//! ```
//! By time, the first compaction comes after the whole retention, and then one in each retention, or in
//! each hour if that is shorter. By revisions, one may come every five minutes. Every member notes
//! revisions, so that a new leader can go on; only the leader compacts.
//!
//! Invariants:
//! - G1. No revision is given up that was the present one within the retention.
//!
//! Not here: the compaction itself (`store/compact.rs`).

use alloc::collections::VecDeque;

use crate::planted::Bug;
use crate::types::Ticks;

const HOUR: Ticks = Ticks::from_millis(3_600_000);
/// Between two compactions by revisions.
pub const REVISION_INTERVAL: Ticks = Ticks::from_millis(300_000);
/// How many samples there are in a retention, or in the hour.
const SAMPLES: u64 = 10;

/// How much history is kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Retention {
    /// What was present in so much time.
    Time(Ticks),
    /// So many revisions; looked at whenever so much time has passed.
    Revisions(i64, Ticks),
}

/// Everything that can happen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompactionInput {
    /// Time has passed.
    Tick(Ticks),
    /// The state of the member.
    Seen {
        /// The present revision of its store.
        revision: i64,
        /// Whether it is the leader.
        leads: bool,
    },
    /// The compaction was answered: whether history is compacted up to there now.
    Answered(bool),
}

/// What is to be done.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CompactionStep {
    /// Look at the member, and hand its state in.
    Look,
    /// Compact to this revision, and hand the answer in.
    Compact(i64),
    /// Nothing, until so much time has passed.
    Wait(Ticks),
}

/// The automatic compaction of one member.
#[derive(Debug)]
pub struct AutoCompaction {
    retention: Retention,
    /// Between two looks at the member.
    interval: Ticks,
    /// The time until the next one.
    rest: Ticks,
    /// The revisions at the last looks; the first one is as old as the retention when all are there.
    samples: VecDeque<i64>,
    /// How many are kept.
    most: usize,
    /// The time since the last compaction, or since the start.
    since: Ticks,
    /// How long that must be.
    pause: Ticks,
    /// The last compact revision.
    last: i64,
    asked: Option<i64>,
}

impl AutoCompaction {
    /// That of a member that starts.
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
                let asked = self.asked.take().expect("an answer without a request");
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

    /// The revision up to which history may be given up now (G1).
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

    /// When a member compacts, and to which revision, if it leads and `works` says that it succeeds.
    /// At each tick there is one revision more.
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
        assert_eq!(seen(25, true), CompactionStep::Compact(15), "it need not begin anew");
    }
}
