//! Generates the plan of a seed. Its last digit selects a theme, so any ten seeds have them all.

use std::ops::RangeInclusive;

use super::{Aim, CALM_DURATION, CLIENTS, Fault, FaultKind, KEYS, Plan, Request, RequestKind};
use crate::keyed_rng::KeyedRng;
use crate::protocol::Millis;
use crate::stage::Stage;

/// The period in which faults begin and requests arrive.
const BUSY: RangeInclusive<Millis> = 300..=2500;

struct Generator {
    plan: Plan,
    rng: KeyedRng,
    draws: u64,
}

impl Plan {
    pub(crate) fn generate(stage: Stage, seed: u64) -> Self {
        let rng = KeyedRng::new(seed).of(stage.number());
        let sizes: &[u8] =
            if stage == Stage::Membership { &[3, 4, 4] } else { &[3, 3, 3, 4, 5, 5] };
        let nodes = rng.named("nodes").pick(sizes).unwrap_or(3);
        let (faults, requests) = (Vec::new(), Vec::new());
        let plan = Self { stage, seed, nodes, is_calm: seed % 20 == 1, faults, requests };
        let mut generator = Generator { plan, rng, draws: 0 };
        match seed % 10 {
            _ if generator.plan.is_calm => generator.calm(),
            2 => generator.short_terms(),
            3 if seed % 20 == 3 => generator.short_terms(),
            3 => generator.long_stale_logs(),
            4 | 5 => generator.rival_candidates(),
            6 => generator.bad_network(),
            0 | 7 if stage == Stage::Persistence => generator.power_cuts(),
            7 if stage > Stage::Persistence => generator.power_cuts(),
            8 => generator.laggard(),
            9 if stage == Stage::Membership => generator.interrupted_changes(),
            9 => generator.stale_leaders(),
            _ => generator.mixed(),
        }
        generator.finish()
    }
}

impl Generator {
    fn draw(&mut self, range: RangeInclusive<u64>) -> u64 {
        self.draws += 1;
        self.rng.of(self.draws).within(range)
    }

    fn happens(&mut self, percent: u64) -> bool {
        self.draw(0..=99) < percent
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.draw(0..=all.len() as u64 - 1) as usize]
    }

    /// Adds a fault, unless it is a crash and the stage has no persistence.
    fn fault(&mut self, at: Millis, lasts: RangeInclusive<Millis>, aim: Aim, kind: FaultKind) {
        let (number, lasts) = (self.plan.faults.len() as u64 + 1, self.draw(lasts));
        let needs_disk =
            matches!(kind, FaultKind::Crash { .. } | FaultKind::CrashAll | FaultKind::SlowDisks);
        if !needs_disk || self.plan.stage >= Stage::Persistence {
            self.plan.faults.push(Fault { number, at, lasts, aim, kind });
        }
    }

    /// Adds a condition that lasts for most of the run, with some probability.
    fn throughout(&mut self, percent: u64, kind: FaultKind) {
        if self.happens(percent) {
            self.fault(0, 2500..=3200, Aim::AnyNode, kind);
        }
    }

    fn request(&mut self, at: Millis) {
        let (client, key, is_read) =
            (self.draw(0..=CLIENTS - 1), self.pick(&KEYS), self.happens(50));
        let kind = match self.plan.stage {
            Stage::Elections => return,
            Stage::Replication | Stage::Persistence | Stage::Snapshots => RequestKind::Propose,
            Stage::KeyValue | Stage::Membership if is_read => RequestKind::Get { client, key },
            Stage::KeyValue | Stage::Membership => RequestKind::Append { client, key },
        };
        self.plan.requests.push(Request { number: 0, at, kind });
    }

    /// Adds bursts of requests. Stages with snapshots get twice as many, to exceed the log limit.
    fn requests(&mut self, bursts: u64) {
        for _ in 0..if self.plan.stage >= Stage::Snapshots { 2 * bursts } else { bursts } {
            let at = self.draw(BUSY);
            (0..self.pick(&[1, 1, 2, 4])).for_each(|_| self.request(at));
        }
    }

    fn finish(mut self) -> Plan {
        let is_change = |it: &Request| matches!(it.kind, RequestKind::Add | RequestKind::Remove);
        let needs_changes = !self.plan.is_calm && !self.plan.requests.iter().any(is_change);
        if self.plan.stage == Stage::Membership && needs_changes {
            for kind in [RequestKind::Add, RequestKind::Remove].repeat(2) {
                let at = self.draw(BUSY);
                self.plan.requests.push(Request { number: 0, at, kind });
            }
        }
        self.plan.requests.sort_by_key(|request| request.at);
        (1..).zip(&mut self.plan.requests).for_each(|(number, request)| request.number = number);
        self.plan
    }

    fn calm(&mut self) {
        let count = if self.plan.stage == Stage::Snapshots { 200 } else { 40 };
        (0..count)
            .for_each(|position| self.request(1000 + position * (CALM_DURATION - 1000) / count));
    }

    /// Each new leader is cut off with entries that no majority has, as in Figures 7 and 8.
    fn short_terms(&mut self) {
        let start = self.pick(&[0, 0, 600]);
        for position in 0..self.draw(2..=7) {
            let (with_minority, requests) = (self.happens(60), self.pick(&[0, 1, 1, 1, 1, 3]));
            let (aim, lingers) = (
                self.pick(&[Aim::Wins, Aim::Wins, Aim::Wins, Aim::Commits]),
                self.pick(&[0, 60, 60, 60]),
            );
            let at = start + self.pick(&[100, 300]) * position;
            self.fault(at, 700..=900, aim, FaultKind::Depose { with_minority, requests, lingers });
        }
        self.throughout(50, FaultKind::OldMessages);
        self.throughout(30, FaultKind::FormerLeadersFirst);
        let bursts = self.pick(&[0, 0, 3, 8]);
        self.requests(bursts);
    }

    /// A deposed leader with the longest log returns just as its successor commits and disappears.
    fn long_stale_logs(&mut self) {
        for at in [0, 900, 1800] {
            let with_minority = self.happens(70);
            self.fault(
                at,
                700..=900,
                Aim::Wins,
                FaultKind::Depose { with_minority, requests: 6, lingers: 120 },
            );
            self.fault(
                at + 150,
                700..=900,
                Aim::Commits,
                FaultKind::Depose { with_minority: false, requests: 0, lingers: 0 },
            );
        }
        self.throughout(80, FaultKind::OldMessages);
        self.throughout(70, FaultKind::FormerLeadersFirst);
        (5..40).for_each(|position| self.request(60 * position));
    }

    /// Two candidates of one term ask the same voters, which may crash in between.
    fn rival_candidates(&mut self) {
        for round in 0..4 {
            let at = 700 * round;
            if round > 0 {
                self.fault(at, 310..=350, Aim::Leader, FaultKind::Isolate { with_minority: false });
            }
            let kind = self.pick(&[
                FaultKind::Hide,
                FaultKind::Hide,
                FaultKind::Isolate { with_minority: true },
            ]);
            self.fault(at, 300..=600, Aim::Campaigns, kind);
            let confirms = self.pick(&[0, 9, 9]);
            self.fault(at, 1..=30, Aim::Votes, FaultKind::Crash { after: 8, confirms });
        }
        self.throughout(30, FaultKind::CloseTimers);
        self.throughout(50, FaultKind::Duplicates);
        self.throughout(50, FaultKind::OldMessages);
        self.requests(2);
    }

    fn bad_network(&mut self) {
        let (percent, max) = (self.pick(&[10, 30]), self.pick(&[20, 100, 400]));
        self.throughout(60, FaultKind::Loss { percent });
        self.throughout(80, FaultKind::Delay { max });
        self.throughout(60, FaultKind::Duplicates);
        self.throughout(60, FaultKind::OldMessages);
        self.throughout(60, FaultKind::LostReplies);
        (0..3).for_each(|_| self.any_partition());
        self.requests(15);
    }

    fn power_cuts(&mut self) {
        self.throughout(80, FaultKind::SlowDisks);
        for round in 0..3 {
            let at = 800 * round + self.draw(0..=500);
            let (aim, kind) = self.pick(&[
                (Aim::Commits, FaultKind::CrashAll),
                (Aim::Commits, FaultKind::Crash { after: 0, confirms: 0 }),
                (Aim::SendsBeforeDisk, FaultKind::Crash { after: 15, confirms: 0 }),
            ]);
            self.fault(at, 1..=100, aim, kind);
        }
        // With one node missing, each other one is needed for a majority.
        if self.happens(60) {
            self.fault(500, 1500..=2000, Aim::Follower, FaultKind::Isolate { with_minority: true });
        }
        self.requests(15);
    }

    /// A node falls behind, and must catch up while the others compact their logs.
    fn laggard(&mut self) {
        for at in [400, 1500] {
            let kind = self.pick(&[
                FaultKind::Isolate { with_minority: false },
                FaultKind::Crash { after: 0, confirms: 0 },
            ]);
            let aim = self.pick(&[Aim::Follower, Aim::Leader]);
            self.fault(at, 600..=1000, aim, kind);
            if self.plan.stage >= Stage::Snapshots {
                let (at, confirms) = (self.draw(500..=2000), self.pick(&[0, 1, 1, 2]));
                self.fault(at, 1..=100, Aim::Compacts, FaultKind::Crash { after: 4, confirms });
            }
        }
        self.any_partition();
        self.throughout(60, FaultKind::OldMessages);
        self.throughout(30, FaultKind::LostReplies);
        self.requests(15);
    }

    /// A leader that is cut off still gets requests, long after another has been elected.
    fn stale_leaders(&mut self) {
        for at in [500, 1600] {
            let (aim, with_minority) = (self.pick(&[Aim::Leader, Aim::Commits]), self.happens(50));
            self.fault(at, 700..=1000, aim, FaultKind::Isolate { with_minority });
        }
        self.throughout(50, FaultKind::Duplicates);
        self.requests(20);
    }

    /// Two leaders each begin a membership change that the other does not know of.
    fn interrupted_changes(&mut self) {
        // Removed nodes are stopped at whole seconds, and the first leader needs the time to return.
        let at = self.draw(800..=950);
        let depose = FaultKind::Depose { with_minority: true, requests: 0, lingers: 0 };
        for kind in [RequestKind::Add, RequestKind::Remove] {
            self.plan.requests.push(Request { number: 0, at, kind });
        }
        self.request(400);
        self.fault(at, 700..=900, Aim::Leader, depose);
        self.fault(at, 700..=900, Aim::Wins, depose);
        self.plan.nodes = 4;
    }

    fn mixed(&mut self) {
        for _ in 0..self.draw(4..=9) {
            let (at, percent, max) = (self.draw(BUSY), self.draw(5..=50), self.draw(10..=300));
            let (aim, after, confirms) = (self.any_aim(), self.pick(&[0, 5]), self.draw(0..=2));
            let condition = self.pick(&[
                FaultKind::Loss { percent },
                FaultKind::Delay { max },
                FaultKind::Duplicates,
                FaultKind::OldMessages,
                FaultKind::SlowDisks,
                FaultKind::CloseTimers,
                FaultKind::LostReplies,
            ]);
            match self.draw(0..=9) {
                0..5 => self.any_partition(),
                5..7 => self.fault(at, 1..=600, aim, FaultKind::Crash { after, confirms }),
                _ => self.fault(at, 300..=1500, Aim::AnyNode, condition),
            }
        }
        self.requests(12);
    }

    fn any_aim(&mut self) -> Aim {
        self.pick(&[
            Aim::AnyNode,
            Aim::Leader,
            Aim::Leader,
            Aim::Campaigns,
            Aim::Wins,
            Aim::Commits,
            Aim::Commits,
        ])
    }

    fn any_partition(&mut self) {
        let (at, aim, with_minority) = (self.draw(BUSY), self.any_aim(), self.happens(50));
        let kind = self.pick(&[
            FaultKind::Isolate { with_minority },
            FaultKind::Isolate { with_minority },
            FaultKind::Depose { with_minority, requests: 2, lingers: 0 },
            FaultKind::Hide,
            FaultKind::DropIncoming,
            FaultKind::DropOutgoing,
        ]);
        self.fault(at, 200..=800, aim, kind);
    }
}
