//! Generates schedules from seeds.
//!
//! Kills, pauses and network faults lose no data, so they may affect any number of members. A
//! storage fault affects one member, and only if that is a minority.

use std::time::Duration;

use super::{Cut, Fault, Harm, Kind, Members, Schedule, Step};
use crate::random::Random;

/// More steps than a round has time for.
const STEPS: usize = 40;

impl Schedule {
    /// Generates the schedule for a seed, using only these kinds of fault.
    pub fn draw(seed: u64, kinds: &[Kind]) -> Self {
        assert!(!kinds.is_empty(), "a round without faults shows nothing");
        let mut random = Random::new(seed);
        let members = *random.pick(&[3, 3, 3, 3, 3, 3, 5, 1]);
        // A single member has no peer links, and is not a minority.
        let alone = |kind: &Kind| matches!(kind, Kind::Kill | Kind::Pause);
        let members = if kinds.iter().any(alone) { members } else { members.max(3) };
        let kinds: Vec<Kind> =
            kinds.iter().copied().filter(|kind| members > 1 || alone(kind)).collect();
        let flags = flags(&mut random);
        let interrupted = kinds.contains(&Kind::Kill) && random.chance(40);
        let first_life = interrupted.then(|| random.millis(0, 400));
        let steps = (0..STEPS).map(|_| step(&mut random, members, &kinds)).collect();
        Self { seed, members, flags, first_life, steps }
    }
}

fn flags(random: &mut Random) -> Vec<String> {
    let heartbeat = *random.pick(&[50, 100]);
    // A low snapshot count makes restarted members catch up from a snapshot.
    let snapshot = *random.pick(&[100, 1000, 10_000]);
    vec![
        format!("--heartbeat-interval={heartbeat}"),
        format!("--election-timeout={}", heartbeat * 10),
        format!("--snapshot-count={snapshot}"),
    ]
}

fn step(random: &mut Random, members: usize, kinds: &[Kind]) -> Step {
    let after = random.millis(0, 2500);
    let fault = fault(random, members, kinds);
    let lasts = random.millis(100, 5000);
    let other = self::fault(random, members, kinds);
    let (from, span) = (random.millis(0, 1000), random.millis(100, 2000));
    let meets = random.chance(35) && fault.goes_with(&other);
    Step { after, fault, lasts, meanwhile: meets.then_some((from, other, span)) }
}

fn fault(random: &mut Random, members: usize, kinds: &[Kind]) -> Fault {
    match random.pick(kinds) {
        Kind::Kill if random.chance(30) => Fault::Terminate(some(random, members)),
        Kind::Kill => Fault::Kill(some(random, members)),
        Kind::Pause => Fault::Pause(some(random, members)),
        Kind::Cut => Fault::Cut(cut(random, members)),
        Kind::Disk => Fault::Harm(Harm::Disk(random.below(members))),
        Kind::Flip => Fault::Harm(Harm::Flip(random.below(members), random.bits())),
        Kind::Wipe => {
            let who = random.below(members);
            // With five members, two others would have to lag.
            let beside = members == 3 && random.chance(40);
            let behind = (who + 1 + random.below(members - 1)) % members;
            Fault::Harm(Harm::Wipe(who, beside.then_some(behind)))
        }
        Kind::Old => Fault::Harm(Harm::Old(random.below(members))),
    }
}

/// Picks usually one member, and otherwise a random nonempty subset.
fn some(random: &mut Random, members: usize) -> Members {
    let one = random.below(members);
    if random.chance(70) {
        return Members(vec![one]);
    }
    let rest = random.bits();
    Members((0..members).filter(|place| *place == one || rest >> place & 1 == 1).collect())
}

fn cut(random: &mut Random, members: usize) -> Cut {
    let one = random.below(members);
    let other = (one + 1 + random.below(members - 1)) % members;
    match random.below(6) {
        0 | 1 => Cut::Alone(one),
        2 => Cut::OneWay(one, other),
        3 => Cut::HalfOpen(one, other),
        4 => Cut::Silent(one),
        _ => Cut::Slow(one, Duration::from_millis(*random.pick(&[20, 80, 300]))),
    }
}
