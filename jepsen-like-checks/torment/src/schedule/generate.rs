//! Generates schedules from seeds.
//!
//! Kills, pauses and network faults lose no data, so they may affect any number of members. A
//! storage fault affects one member, and only if that is a minority.

use std::time::Duration;

use super::{Fault, Kind, Members, NetworkFault, Schedule, Step, StorageFault};
use crate::random::Random;

/// More steps than a round has time for.
const STEPS: usize = 40;

impl Schedule {
    /// Generates the schedule for a seed, using only these kinds of fault.
    pub(crate) fn generate(seed: u64, kinds: &[Kind]) -> Self {
        assert!(!kinds.is_empty(), "a round without faults shows nothing");
        let mut random = Random::new(seed);
        let members = *random.pick(&[3, 3, 3, 3, 3, 3, 5, 1]);
        // A single member has no peer links, and is not a minority.
        let suits_single_member = |kind: &Kind| matches!(kind, Kind::Kill | Kind::Pause);
        let members = if kinds.iter().any(suits_single_member) { members } else { members.max(3) };
        let kinds: Vec<Kind> =
            kinds.iter().copied().filter(|kind| members > 1 || suits_single_member(kind)).collect();
        let flags = flags(&mut random);
        let interrupted = kinds.contains(&Kind::Kill) && random.chance(40);
        let bootstrap_kill_delay = interrupted.then(|| random.millis(0, 400));
        let steps = (0..STEPS).map(|_| step(&mut random, members, &kinds)).collect();
        Self { seed, members, flags, bootstrap_kill_delay, steps }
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
    let delay = random.millis(0, 2500);
    let fault = fault(random, members, kinds);
    // A backlog takes time to build up on a slow link.
    let (shortest, longest) = if fault.kind() == Kind::Slow { (4000, 9000) } else { (100, 5000) };
    let duration = random.millis(shortest, longest);
    let other = self::fault(random, members, kinds);
    let (from, span) = (random.millis(0, 1000), random.millis(100, 2000));
    let overlaps = random.chance(35) && fault.can_overlap(&other);
    Step { delay, fault, duration, overlapping: overlaps.then_some((from, other, span)) }
}

fn fault(random: &mut Random, members: usize, kinds: &[Kind]) -> Fault {
    match random.pick(kinds) {
        Kind::Kill if random.chance(30) => Fault::Terminate(pick_members(random, members)),
        Kind::Kill => Fault::Kill(pick_members(random, members)),
        Kind::Pause => Fault::Pause(pick_members(random, members)),
        Kind::Cut => Fault::Network(network_fault(random, members)),
        Kind::Disk => Fault::Storage(StorageFault::Disk(random.below(members))),
        Kind::Flip => Fault::Storage(StorageFault::Flip(random.below(members), random.bits())),
        Kind::Wipe => {
            let target = random.below(members);
            // With five members, two others would have to lag.
            let with_lagging_peer = members == 3 && random.chance(40);
            let lagging = (target + 1 + random.below(members - 1)) % members;
            Fault::Storage(StorageFault::Wipe(target, with_lagging_peer.then_some(lagging)))
        }
        Kind::Old => Fault::Storage(StorageFault::Old(random.below(members))),
        Kind::Slow => Fault::Network(NetworkFault::Throttle {
            member: random.chance(50).then(|| random.below(members)),
            mbit_per_second: *random.pick(&[1, 2, 5, 10]),
            // Below half of the shortest election timeout.
            round_trip: random.millis(20, 240),
        }),
    }
}

/// Picks usually one member, and otherwise a random nonempty subset.
fn pick_members(random: &mut Random, members: usize) -> Members {
    let one = random.below(members);
    if random.chance(70) {
        return Members(vec![one]);
    }
    let rest = random.bits();
    Members((0..members).filter(|index| *index == one || rest >> index & 1 == 1).collect())
}

fn network_fault(random: &mut Random, members: usize) -> NetworkFault {
    let one = random.below(members);
    let other = (one + 1 + random.below(members - 1)) % members;
    match random.below(6) {
        0 | 1 => NetworkFault::Isolate(one),
        2 => NetworkFault::OneWay(one, other),
        3 => NetworkFault::HalfOpen(one, other),
        4 => NetworkFault::Stall(one),
        _ => NetworkFault::Slow(one, Duration::from_millis(*random.pick(&[20, 80, 300]))),
    }
}
