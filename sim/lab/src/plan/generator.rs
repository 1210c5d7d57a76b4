//! Generates the plan of a seed. Its last digits select a theme, which adds faults and requests.

use std::ops::RangeInclusive;

use super::themes::{self, CALM_SLOT, CYCLE};
use super::{Aim, CLIENTS, Fault, FaultKind, KEYS, Pace, Plan, Request, RequestKind};
use crate::keyed_rng::KeyedRng;
use crate::protocol::{Millis, Options};
use crate::stage::Stage;

/// The period in which faults begin and requests arrive.
pub(super) const BUSY: RangeInclusive<Millis> = 300..=2500;
/// The leaders that are cut off to measure a program's pace.
const FAILOVERS: usize = 6;

/// A plan that is being written. Its methods take times at the usual pace.
pub(super) struct Draft {
    pub plan: Plan,
    rng: KeyedRng,
    draws: u64,
}

impl Plan {
    pub(crate) fn generate(stage: Stage, seed: u64, options: Options, pace: Pace) -> Self {
        let is_calm = seed % CYCLE == CALM_SLOT;
        // The bounds of a calm run are the same for all programs.
        let mut draft = Draft::new(stage, seed, options, if is_calm { Pace::USUAL } else { pace });
        draft.plan.is_calm = is_calm;
        themes::select(stage, seed)(&mut draft);
        draft.finish()
    }

    /// Returns the plan whose elections [`Pace::of_elections`] takes.
    pub(crate) fn failovers(stage: Stage, options: Options) -> Self {
        let mut draft = Draft::new(stage, 0, options, Pace::SLOWEST);
        draft.plan.nodes = 3;
        let depose = FaultKind::Depose { with_minority: false, requests: 0, lingers: 0 };
        for _ in 0..FAILOVERS {
            draft.fault(0, 600..=600, Aim::Wins, depose);
        }
        draft.plan
    }
}

impl Draft {
    fn new(stage: Stage, seed: u64, options: Options, pace: Pace) -> Self {
        let rng = KeyedRng::new(seed).of(stage.number());
        let sizes: &[u8] =
            if stage == Stage::Membership { &[3, 4, 4] } else { &[3, 3, 3, 4, 5, 5] };
        let nodes = rng.named("nodes").pick(sizes).unwrap_or(3);
        let (faults, requests) = (Vec::new(), Vec::new());
        let plan = Plan {
            stage,
            options,
            pace,
            seed,
            nodes,
            is_calm: false,
            loses_leader: false,
            faults,
            requests,
        };
        Self { plan, rng, draws: 0 }
    }

    pub(super) fn draw(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.draws += 1;
        self.rng.of(self.draws).within(range)
    }

    pub(super) fn happens(&mut self, percent: u64) -> bool {
        self.draw(0..=99) < percent
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.draw(0..=all.len() as u64 - 1) as usize]
    }

    /// Adds a fault and returns its number, unless the stage or the links rule it out.
    pub(super) fn fault(
        &mut self,
        at: Millis,
        lasts: RangeInclusive<Millis>,
        aim: Aim,
        kind: FaultKind,
    ) -> Option<u64> {
        let (number, pace) = (self.plan.faults.len() as u64 + 1, self.plan.pace);
        let (at, lasts) = (pace.scale(at), pace.scale(self.draw(lasts)));
        let kind = self.adapt(kind)?;
        self.plan.faults.push(Fault { number, at, lasts, aim, kind });
        Some(number)
    }

    /// Adds a fault that follows another, at the same node.
    pub(super) fn after(
        &mut self,
        fault: Option<u64>,
        delay: Millis,
        lasts: RangeInclusive<Millis>,
        kind: FaultKind,
    ) -> Option<u64> {
        self.fault(0, lasts, Aim::After { fault: fault?, delay: self.plan.pace.scale(delay) }, kind)
    }

    /// Adds a condition that lasts for most of the run, with some probability.
    pub(super) fn throughout(&mut self, percent: u64, kind: FaultKind) {
        if self.happens(percent) {
            self.fault(0, 2500..=3200, Aim::AnyNode, kind);
        }
    }

    fn adapt(&self, kind: FaultKind) -> Option<FaultKind> {
        use FaultKind::*;
        let Plan { stage, pace, options, .. } = self.plan;
        match kind {
            Write if stage < Stage::Replication => None,
            Crash { .. } | CrashAll | SlowDisks | StallDisk if stage < Stage::Persistence => None,
            Read if stage < Stage::KeyValue => None,
            Duplicates | OldMessages | Replay if options.ordered_links => None,
            // Each loss breaks a connection.
            Loss { percent } if options.ordered_links => {
                Some(Loss { percent: percent.div_ceil(10) })
            }
            Delay { max } => Some(Delay { max: pace.scale(max) }),
            Depose { with_minority, requests, lingers } => {
                Some(Depose { with_minority, requests, lingers: pace.scale(lingers) })
            }
            unchanged => Some(unchanged),
        }
    }

    pub(super) fn request(&mut self, at: Millis) {
        let (client, key, is_read) =
            (self.draw(0..=CLIENTS - 1), self.pick(&KEYS), self.happens(50));
        let kind = match self.plan.stage {
            Stage::Elections => return,
            Stage::Replication | Stage::Persistence | Stage::Snapshots => RequestKind::Propose,
            Stage::KeyValue | Stage::Membership if is_read => RequestKind::Get { client, key },
            Stage::KeyValue | Stage::Membership => RequestKind::Append { client, key },
        };
        self.add_request(at, kind);
    }

    pub(super) fn add_request(&mut self, at: Millis, kind: RequestKind) {
        self.plan.requests.push(Request { number: 0, at: self.plan.pace.scale(at), kind });
    }

    /// Adds bursts of requests. Stages with snapshots get twice as many, to exceed the log limit.
    pub(super) fn requests(&mut self, bursts: u64) {
        for _ in 0..if self.plan.stage >= Stage::Snapshots { 2 * bursts } else { bursts } {
            let at = self.draw(BUSY);
            (0..self.pick(&[1, 1, 2, 4])).for_each(|_| self.request(at));
        }
    }

    fn finish(mut self) -> Plan {
        let is_change =
            |it: &Request| matches!(it.kind, RequestKind::Add | RequestKind::Remove { .. });
        let needs_changes = !self.plan.is_calm && !self.plan.requests.iter().any(is_change);
        if self.plan.stage == Stage::Membership && needs_changes {
            for _ in 0..2 {
                let is_leader = self.happens(60);
                for kind in [RequestKind::Add, RequestKind::Remove { is_leader }] {
                    let at = self.draw(BUSY);
                    self.add_request(at, kind);
                }
            }
        }
        self.plan.requests.sort_by_key(|request| request.at);
        (1..).zip(&mut self.plan.requests).for_each(|(number, request)| request.number = number);
        self.plan
    }
}
