//! Decides which of the application's calls trigger aimed faults.
//!
//! Each kind of fault has rounds: a calm period passes, a few opportunities are skipped, and the
//! next one triggers the fault. So a seed makes the same choices at any rate of calls. A calm period
//! is at least as long as the previous fault, so that a test that hangs reaches its time limit.

use std::time::Duration;

use quorate_sim::base::keyed_rng::KeyedRng;

use crate::seeded::{MAX_CALM_MILLIS, pick};

/// A round skips one of these numbers of opportunities.
const SKIPPED: [u8; 5] = [0, 0, 1, 1, 3];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    LeaseExpiry,
    CompactedWatch,
    LostResponse,
    LateWrite,
    MissedDeadline,
    /// A period without new faults, which no call triggers.
    Calm,
    /// Only a real program meets this kind and the next, so that tests keep their runs.
    LostFirstEvents,
    FailedWrite,
}

impl Kind {
    const ALL: [Self; 8] = [
        Self::LeaseExpiry,
        Self::CompactedWatch,
        Self::LostResponse,
        Self::LateWrite,
        Self::MissedDeadline,
        Self::Calm,
        Self::LostFirstEvents,
        Self::FailedWrite,
    ];

    /// The shares of seeds that use this kind, and of those that begin without a calm period, in
    /// millionths. Almost any call can be delayed, which would mask the kinds with few opportunities.
    fn shares(self) -> (u32, u32) {
        match self {
            Self::LeaseExpiry | Self::CompactedWatch => (850_000, 900_000),
            Self::LostResponse => (650_000, 750_000),
            Self::LateWrite => (600_000, 400_000),
            Self::MissedDeadline => (400_000, 250_000),
            Self::Calm => (0, 0),
            Self::LostFirstEvents => (600_000, 900_000),
            Self::FailedWrite => (600_000, 600_000),
        }
    }
}

enum Stage {
    Unused,
    Waiting { until: Duration, skipped: u8 },
    Active { since: Duration },
}

struct Sequence {
    rng: KeyedRng,
    round: u64,
    stage: Stage,
}

impl Sequence {
    fn calm(&self) -> Duration {
        let max = pick(self.rng.named("pace"), &MAX_CALM_MILLIS);
        Duration::from_millis(self.rng.of(self.round).named("calm").below(max))
    }
}

pub(crate) struct Schedule {
    sequences: [Sequence; Kind::ALL.len()],
    /// The time during which any fault was active, up to `changed_at`.
    active_time: Duration,
    changed_at: Duration,
}

impl Schedule {
    pub(crate) fn new(seed: u64, now: Duration) -> Self {
        let sequences = Kind::ALL.map(|kind| {
            let rng = KeyedRng::new(seed, "aimed faults").of(kind as u64);
            let (used, early) = kind.shares();
            let mut sequence = Sequence { rng, round: 0, stage: Stage::Unused };
            if rng.named("used").happens(used) {
                let is_early = rng.named("early").happens(early);
                let until = if is_early { now } else { now + sequence.calm() };
                sequence.stage = Stage::Waiting { until, skipped: 0 };
            }
            sequence
        });
        Self { sequences, active_time: Duration::ZERO, changed_at: now }
    }

    /// Reports an opportunity. If it triggers a fault, returns the source of that fault's choices.
    pub(crate) fn offer(&mut self, kind: Kind, now: Duration) -> Option<KeyedRng> {
        let Sequence { rng, round, stage } = &mut self.sequences[kind as usize];
        let Stage::Waiting { until, skipped } = stage else { return None };
        let rng = Some(rng.of(*round)).filter(|_| now >= *until)?;
        if *skipped < pick(rng.named("skipped"), &SKIPPED) {
            *skipped += 1;
            return None;
        }
        Some(self.begin(kind, now))
    }

    /// Begins a round's fault, and returns the source of its choices.
    pub(crate) fn begin(&mut self, kind: Kind, now: Duration) -> KeyedRng {
        self.account(now);
        let Sequence { rng, round, stage } = &mut self.sequences[kind as usize];
        *stage = Stage::Active { since: now };
        rng.of(*round)
    }

    pub(crate) fn end(&mut self, kind: Kind, now: Duration) {
        self.account(now);
        let sequence = &mut self.sequences[kind as usize];
        let Stage::Active { since } = sequence.stage else { panic!("{kind:?} is not active") };
        sequence.round += 1;
        let until = now + now.saturating_sub(since) + sequence.calm();
        sequence.stage = Stage::Waiting { until, skipped: 0 };
    }

    pub(crate) fn is_active(&self, kind: Kind) -> bool {
        matches!(self.sequences[kind as usize].stage, Stage::Active { .. })
    }

    /// Returns the time during which any fault was active.
    pub(crate) fn active_time(&self, now: Duration) -> Duration {
        let is_active = Kind::ALL.into_iter().any(|kind| self.is_active(kind));
        self.active_time + now.saturating_sub(self.changed_at) * u32::from(is_active)
    }

    fn account(&mut self, now: Duration) {
        (self.active_time, self.changed_at) = (self.active_time(now), now);
    }
}
