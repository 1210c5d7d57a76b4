//! The random faults of a run: their kinds, triggers and strengths.

use crate::base::time::{FROZEN, MILLI, Micros, SECOND};
use crate::plan::generator::draft::Draft;
use crate::plan::generator::draws::Draws;
use crate::plan::generator::parts::any_partition;
use crate::plan::generator::profile::Profile;
use crate::plan::{Actor, FaultKind, Files, InFlight, Moment, Plan, Target, Trigger, Who};

/// A kind of fault that a run may include.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Crash,
    PowerLoss,
    Outage,
    Pause,
    Stall,
    SlowDisk,
    SlowDisks,
    FailingDisk,
    FullDisk,
    Corrupt,
    Restart,
    Isolate,
    Split,
    Blackout,
    Absence,
    Loss,
    Duplicate,
    Reorder,
    /// Messages arrive twice, the second time much later.
    LateDuplicates,
    Delay,
    Drift,
    Freeze,
    Jump,
    /// The `Aimed` kinds are triggered by a moment instead of a time.
    AimedCrash,
    AimedPower,
    AimedCut,
    AimedPause,
    AimedStall,
}

/// Any subset of these kinds can be in a run.
const SWARM: [Kind; 24] = [
    Kind::Crash,
    Kind::PowerLoss,
    Kind::Outage,
    Kind::Pause,
    Kind::Stall,
    Kind::SlowDisk,
    Kind::FailingDisk,
    Kind::FullDisk,
    Kind::Corrupt,
    Kind::Restart,
    Kind::Isolate,
    Kind::Split,
    Kind::Loss,
    Kind::Duplicate,
    Kind::Reorder,
    Kind::Delay,
    Kind::Drift,
    Kind::Freeze,
    Kind::Jump,
    Kind::AimedCrash,
    Kind::AimedPower,
    Kind::AimedCut,
    Kind::AimedPause,
    Kind::AimedStall,
];

/// The actors that may be stalled alone. The preallocator has a scenario of its own.
const ACTORS: [Actor; 8] = [
    Actor::Consensus,
    Actor::Wal,
    Actor::Applier,
    Actor::Sweeper,
    Actor::Storage,
    Actor::Router,
    Actor::Snapshotter,
    Actor::Hub,
];

/// The moments that can trigger any fault. The others are used by specific scenarios.
const MOMENTS: &[Moment] = Moment::ALL.split_at(Moment::Replaces as usize).0;

pub(crate) fn add(draft: &mut Draft, draws: &mut Draws) {
    let mut faults = RandomFaults { plan: &mut draft.plan, profile: draft.profile, draws };
    let kinds = faults.kinds();
    let gap = faults.draws.pick(&[300, 600, 1200]) * MILLI;
    let mut at = faults.draws.millis(200, 1500);
    while at < faults.plan.settings.duration && !kinds.is_empty() {
        let kind = faults.draws.pick(&kinds);
        faults.fault(kind, at);
        at += faults.draws.span(gap / 4, 2 * gap);
    }
}

struct RandomFaults<'a> {
    plan: &'a mut Plan,
    profile: Profile,
    draws: &'a mut Draws,
}

impl RandomFaults<'_> {
    /// Chooses the kinds of faults for this run.
    fn kinds(&mut self) -> Vec<Kind> {
        let (mut kinds, share) = match self.profile {
            Profile::Swarm => (Vec::new(), self.draws.pick(&[15, 30, 50])),
            Profile::Durable => (vec![Kind::AimedPower, Kind::AimedPower, Kind::Outage], 12),
            Profile::Leaders => {
                let kinds = [Kind::AimedCut, Kind::AimedCut, Kind::AimedCrash];
                ([&kinds[..], &[Kind::LateDuplicates, Kind::AimedStall]].concat(), 12)
            }
            Profile::Stale => {
                let kinds = [Kind::Isolate, Kind::AimedCut, Kind::AimedPause, Kind::Drift];
                ([&kinds[..], &[Kind::Reorder]].concat(), 12)
            }
            Profile::FigureEight => (Vec::new(), 6),
            Profile::Rush => (Vec::new(), 20),
            Profile::Patient => (vec![Kind::Blackout], 10),
            Profile::Leases => {
                let kinds = [Kind::AimedStall, Kind::AimedPause, Kind::Isolate];
                ([&kinds[..], &[Kind::SlowDisks; 3]].concat(), 8)
            }
            Profile::Behind => {
                let kinds = [
                    Kind::Absence,
                    Kind::AimedCrash,
                    Kind::AimedPower,
                    Kind::AimedCut,
                    Kind::AimedStall,
                ];
                (kinds.to_vec(), 8)
            }
        };
        kinds.extend(SWARM.into_iter().filter(|_| self.draws.chance(share)));
        if self.plan.settings.has_peer_streams() {
            // A stream delivers each message once and in order, but it can be late.
            kinds.retain(|kind| *kind != Kind::Duplicate);
            for kind in &mut kinds {
                if matches!(kind, Kind::Reorder | Kind::LateDuplicates) {
                    *kind = Kind::Delay;
                }
            }
        } else {
            kinds.push(self.draws.pick(&[Kind::Duplicate, Kind::Reorder, Kind::LateDuplicates]));
        }
        kinds
    }

    fn fault(&mut self, kind: Kind, at: Micros) {
        let election = self.plan.settings.election_timeout;
        let short = self.draws.span(election / 4, 2 * election);
        let long = self.draws.span(election, 6 * election);
        let whom = self.target();
        let (when, lasts, what) = match kind {
            Kind::Crash => (Trigger::At(at), short, FaultKind::Crash(whom)),
            Kind::PowerLoss => (Trigger::At(at), short, FaultKind::PowerLoss(whom)),
            Kind::Outage => (Trigger::At(at), short, FaultKind::PowerLoss(Target::All)),
            Kind::Pause => (Trigger::At(at), long, FaultKind::Pause(whom)),
            Kind::Stall => {
                (Trigger::At(at), long, FaultKind::Stall(whom, self.draws.pick(&ACTORS)))
            }
            Kind::SlowDisk => {
                (Trigger::At(at), long, FaultKind::SlowDisk(whom, self.draws.pick(&[3, 10, 30])))
            }
            Kind::SlowDisks => (
                Trigger::At(at),
                long,
                FaultKind::SlowDisk(Target::All, self.draws.pick(&[10, 30, 100])),
            ),
            Kind::FailingDisk => (Trigger::At(at), long, FaultKind::FailingDisk(whom)),
            Kind::FullDisk => (Trigger::At(at), long, FaultKind::FullDisk(whom)),
            Kind::Corrupt => (Trigger::At(at), short, FaultKind::Corrupt(whom, Files::Wal)),
            Kind::Restart => (Trigger::At(at), short, FaultKind::Crash(Target::All)),
            Kind::Isolate => (Trigger::At(at), long, self.isolate(whom)),
            Kind::Split => (Trigger::At(at), long, self.split()),
            Kind::Blackout => {
                (Trigger::At(at), self.draws.between(5, 8) * SECOND, self.isolate(whom))
            }
            Kind::Absence => {
                let whom = Target::Member(self.member());
                let what = self.draws.pick(&[FaultKind::Crash(whom), FaultKind::PowerLoss(whom)]);
                let what = if self.draws.chance(50) { what } else { self.isolate(whom) };
                (Trigger::At(at), self.draws.span(500 * MILLI, 2 * SECOND), what)
            }
            Kind::Loss => {
                self.disturbance(at, 300_000, |target, rate, _| FaultKind::Loss(target, rate))
            }
            Kind::Duplicate => {
                self.disturbance(at, 500_000, |target, rate, _| FaultKind::Duplicate(target, rate))
            }
            Kind::Reorder => self.disturbance(at, 500_000, FaultKind::Reorder),
            Kind::LateDuplicates => {
                let lasts = self.draws.span(election, 4 * SECOND);
                self.plan.add_fault(
                    Trigger::At(at),
                    lasts,
                    FaultKind::Duplicate(Target::All, 500_000),
                );
                let late = self.draws.span(election / 4, 2 * election);
                (Trigger::At(at), lasts, FaultKind::Reorder(Target::All, 200_000, late))
            }
            Kind::Delay => self.disturbance(at, 200_000, FaultKind::Delay),
            Kind::Drift => {
                let ppm = 100 * self.draws.either_sign(10, 2_000);
                (
                    Trigger::At(at),
                    self.draws.span(election, 4 * SECOND),
                    FaultKind::Drift(whom, ppm),
                )
            }
            Kind::Freeze => (
                Trigger::At(at),
                self.draws.span(election, 4 * SECOND),
                FaultKind::Drift(whom, FROZEN),
            ),
            Kind::Jump => {
                let by = MILLI as i64 * self.draws.either_sign(20, 10_000);
                (Trigger::At(at), short, FaultKind::Jump(whom, by))
            }
            Kind::AimedCrash => (self.moment(at), short, FaultKind::Crash(Target::It)),
            Kind::AimedPower => (self.moment(at), short, self.power()),
            Kind::AimedCut => (self.moment(at), long, self.isolate(Target::It)),
            Kind::AimedPause => (self.moment(at), long, FaultKind::Pause(Target::It)),
            Kind::AimedStall => (self.moment(at), long, self.stall()),
        };
        self.plan.add_fault(when, lasts, what);
    }

    fn target(&mut self) -> Target {
        let leader = match self.profile {
            Profile::Swarm | Profile::Durable | Profile::Rush | Profile::Behind => 30,
            Profile::Leaders
            | Profile::Stale
            | Profile::FigureEight
            | Profile::Leases
            | Profile::Patient => 75,
        };
        if self.draws.chance(leader) { Target::Leader } else { Target::Member(self.member()) }
    }

    fn member(&mut self) -> u8 {
        self.draws.member(self.plan.settings.members)
    }

    /// Stalls the actor that matters most for the profile.
    fn stall(&mut self) -> FaultKind {
        let actor = match self.profile {
            Profile::Leases => self.draws.pick(&[Actor::Applier, Actor::Applier, Actor::Wal]),
            Profile::Behind => {
                self.draws.pick(&[Actor::Storage, Actor::Storage, Actor::Snapshotter])
            }
            Profile::Swarm
            | Profile::Durable
            | Profile::Leaders
            | Profile::Stale
            | Profile::FigureEight
            | Profile::Rush
            | Profile::Patient => self.draws.pick(&ACTORS),
        };
        FaultKind::Stall(Target::It, actor)
    }

    fn power(&mut self) -> FaultKind {
        FaultKind::PowerLoss(if self.draws.chance(25) { Target::All } else { Target::It })
    }

    fn isolate(&mut self, target: Target) -> FaultKind {
        any_partition(self.draws, target, self.plan.settings.members)
    }

    /// Partitions each pair of members with some probability, so that some members may still reach
    /// both sides.
    fn split(&mut self) -> FaultKind {
        let members = self.plan.settings.members as u8;
        let share = self.draws.pick(&[25, 50]);
        let mut links = Vec::new();
        for from in 1..=members {
            for to in from + 1..=members {
                match self.draws.below(100) {
                    roll if roll < share => links.extend([(from, to), (to, from)]),
                    roll if roll < share + 15 => links.push((from, to)),
                    _ => {}
                }
            }
        }
        FaultKind::Cut(links, self.draws.pick(InFlight::ALL))
    }

    /// A fault that disturbs messages, on all links or on those of one member.
    fn disturbance(
        &mut self,
        at: Micros,
        max: u32,
        make: impl Fn(Target, u32, Micros) -> FaultKind,
    ) -> (Trigger, Micros, FaultKind) {
        let target =
            if self.draws.chance(50) { Target::All } else { Target::Member(self.member()) };
        let rate = self.draws.pick(&[10_000, 50_000, 200_000, 500_000]).min(max);
        // A response with this delay may arrive after the next request.
        let stale = self.profile == Profile::Stale;
        let by = self
            .draws
            .span(MILLI, if stale { 1500 * MILLI } else { self.plan.settings.election_timeout });
        let lasts = self.draws.span(self.plan.settings.election_timeout, 4 * SECOND);
        (Trigger::At(at), lasts, make(target, rate, by))
    }

    /// Chooses a trigger after a given time: the first occurrence of a rare moment, or one of the
    /// first few of a frequent one.
    fn moment(&mut self, after: Micros) -> Trigger {
        let disk =
            [Moment::Accepts, Moment::Votes, Moment::Writes, Moment::Operates, Moment::Stores];
        let lead = [Moment::Appends, Moment::Leads, Moment::Reads, Moment::Accepts, Moment::Votes];
        let read = [Moment::Reads, Moment::Appends, Moment::Leads];
        let lease = [Moment::Applies, Moment::Commits, Moment::Appends, Moment::Leads];
        let snapshot = [
            Moment::StoresChunk,
            Moment::Installs,
            Moment::Installs,
            Moment::Operates,
            Moment::Stores,
            Moment::Starts,
        ];
        let moment = match self.profile {
            Profile::Swarm | Profile::FigureEight | Profile::Rush | Profile::Patient => {
                self.draws.pick(MOMENTS)
            }
            Profile::Durable => self.draws.pick(&disk),
            Profile::Leaders => self.draws.pick(&lead),
            Profile::Stale => self.draws.pick(&read),
            Profile::Leases => self.draws.pick(&lease),
            Profile::Behind => self.draws.pick(&snapshot),
        };
        let max = match moment {
            Moment::Leads
            | Moment::Starts
            | Moment::Installs
            | Moment::Compacts
            | Moment::Replaces
            | Moment::Opens
            | Moment::Reconfigures
            | Moment::Removes
            | Moment::ReceivesLastChunk
            | Moment::Suspends
            | Moment::Loads
            | Moment::ForwardsLeases => 1,
            Moment::Votes => 2,
            Moment::StoresChunk => 6,
            Moment::Reads | Moment::Stores | Moment::Sweeps | Moment::CatchesUp => 4,
            Moment::Accepts
            | Moment::Commits
            | Moment::Appends
            | Moment::Writes
            | Moment::Syncs
            | Moment::Applies => 12,
            Moment::Operates => 30,
        };
        let who = match moment {
            Moment::Leads | Moment::Appends | Moment::Commits => Who::Leader,
            Moment::Reads => self.draws.pick(&[Who::Leader, Who::Leader, Who::Anyone]),
            Moment::StoresChunk
            | Moment::Installs
            | Moment::Replaces
            | Moment::Opens
            | Moment::Reconfigures
            | Moment::Removes
            | Moment::ReceivesLastChunk
            | Moment::Suspends
            | Moment::Loads
            | Moment::ForwardsLeases => Who::Anyone,
            Moment::Accepts
            | Moment::Votes
            | Moment::Writes
            | Moment::Operates
            | Moment::Syncs
            | Moment::Applies
            | Moment::Stores
            | Moment::Compacts
            | Moment::Sweeps
            | Moment::CatchesUp
            | Moment::Starts => match self.draws.below(4) {
                0 => Who::Leader,
                1 => Who::Anyone,
                _ => Who::Member(self.member()),
            },
        };
        Trigger::Nth { who, moment, nth: self.draws.between(1, max) as u32, after }
    }
}
