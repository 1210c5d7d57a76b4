//! Schedules are deterministic and valid, and contain exactly the requested kinds of fault.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeSet;

use super::{Fault, Kind, Members, NetworkFault, Schedule, StorageFault};

const ALL: &[Kind] = &[
    Kind::Kill,
    Kind::Pause,
    Kind::Cut,
    Kind::Disk,
    Kind::Flip,
    Kind::Wipe,
    Kind::Old,
    Kind::Slow,
];

fn faults(schedule: &Schedule) -> impl Iterator<Item = &Fault> {
    schedule.steps.iter().flat_map(|step| {
        [&step.fault].into_iter().chain(step.overlapping.as_ref().map(|(_, fault, _)| fault))
    })
}

#[test]
fn the_seed_determines_the_schedule() {
    let schedules: Vec<Schedule> = (0..50).map(|seed| Schedule::generate(seed, ALL)).collect();
    for (seed, schedule) in (0..).zip(&schedules) {
        assert_eq!(*schedule, Schedule::generate(seed, ALL));
    }
    for two in schedules.windows(2) {
        assert_ne!(two[0].steps, two[1].steps);
    }
}

#[test]
fn exactly_the_requested_kinds_are_generated() {
    for kinds in [&[Kind::Kill][..], &[Kind::Cut], &[Kind::Slow], &[Kind::Pause, Kind::Cut], ALL] {
        let drawn: BTreeSet<Kind> = (0..30)
            .flat_map(|seed| {
                faults(&Schedule::generate(seed, kinds)).map(Fault::kind).collect::<Vec<_>>()
            })
            .collect();
        assert_eq!(drawn, kinds.iter().copied().collect());
    }
}

#[test]
fn faults_refer_to_valid_members_and_links() {
    for seed in 0..300 {
        let schedule = Schedule::generate(seed, ALL);
        for fault in faults(&schedule) {
            let indexes = match fault {
                Fault::Kill(Members(targets))
                | Fault::Terminate(Members(targets))
                | Fault::Pause(Members(targets)) => targets.clone(),
                Fault::Network(
                    NetworkFault::OneWay(from, to) | NetworkFault::HalfOpen(from, to),
                ) => {
                    assert_ne!(from, to);
                    vec![*from, *to]
                }
                Fault::Network(
                    NetworkFault::Isolate(one)
                    | NetworkFault::Stall(one)
                    | NetworkFault::Slow(one, _),
                )
                | Fault::Storage(
                    StorageFault::Disk(one)
                    | StorageFault::Flip(one, _)
                    | StorageFault::Wipe(one, None)
                    | StorageFault::Old(one),
                ) => vec![*one],
                Fault::Network(NetworkFault::Throttle { member, .. }) => vec![member.unwrap_or(0)],
                Fault::Storage(StorageFault::Wipe(one, Some(lagging))) => {
                    assert_ne!(one, lagging);
                    vec![*one, *lagging]
                }
            };
            assert!(!indexes.is_empty());
            assert!(indexes.iter().all(|index| *index < schedule.members), "{fault}");
        }
    }
}

#[test]
fn a_storage_fault_affects_a_minority_and_overlaps_no_other_fault() {
    let mut seen = 0;
    for schedule in (0..200).map(|seed| Schedule::generate(seed, ALL)) {
        let storage_steps =
            schedule.steps.iter().filter(|step| matches!(step.fault, Fault::Storage(_)));
        for step in storage_steps {
            seen += 1;
            assert!(schedule.members >= 3 && step.overlapping.is_none(), "{step}");
        }
    }
    assert!(seen > 100);
}

#[test]
fn round_trips_of_slow_links_are_below_half_an_election_timeout() {
    for schedule in (0..50).map(|seed| Schedule::generate(seed, &[Kind::Slow])) {
        let flag = schedule.flags.iter().find_map(|flag| flag.strip_prefix("--election-timeout="));
        let timeout: u128 = flag.unwrap().parse().unwrap();
        for fault in faults(&schedule) {
            let Fault::Network(NetworkFault::Throttle { round_trip, .. }) = fault else {
                panic!("{fault}");
            };
            assert!(2 * round_trip.as_millis() < timeout, "{fault}");
        }
    }
}

#[test]
fn overlapping_faults_are_compatible() {
    let both = |seed| {
        Schedule::generate(seed, ALL).steps.into_iter().filter_map(|step| {
            let (_, other, _) = step.overlapping?;
            Some((step.fault, other))
        })
    };
    let pairs: Vec<(Fault, Fault)> = (0..100).flat_map(both).collect();
    assert!(pairs.len() > 100);
    for (one, other) in pairs {
        assert!(one.can_overlap(&other), "{one} and {other}");
    }
    let kill = Fault::Kill(Members(vec![0, 1]));
    assert!(!kill.can_overlap(&Fault::Pause(Members(vec![1]))));
    assert!(kill.can_overlap(&Fault::Pause(Members(vec![2]))));
    assert!(
        !Fault::Network(NetworkFault::Isolate(0))
            .can_overlap(&Fault::Network(NetworkFault::Stall(1)))
    );
}
