//! Schedules are deterministic and valid, and contain exactly the requested kinds of fault.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::collections::BTreeSet;

use super::{Cut, Fault, Harm, Kind, Members, Schedule};

const ALL: &[Kind] =
    &[Kind::Kill, Kind::Pause, Kind::Cut, Kind::Disk, Kind::Flip, Kind::Wipe, Kind::Old];

fn faults(schedule: &Schedule) -> impl Iterator<Item = &Fault> {
    schedule.steps.iter().flat_map(|step| {
        [&step.fault].into_iter().chain(step.meanwhile.as_ref().map(|(_, fault, _)| fault))
    })
}

#[test]
fn a_seed_draws_the_same_schedule_every_time_and_another_seed_another() {
    let schedules: Vec<Schedule> = (0..50).map(|seed| Schedule::draw(seed, ALL)).collect();
    for (seed, schedule) in (0..).zip(&schedules) {
        assert_eq!(*schedule, Schedule::draw(seed, ALL));
    }
    for two in schedules.windows(2) {
        assert_ne!(two[0].steps, two[1].steps);
    }
}

#[test]
fn only_the_kinds_that_were_asked_for_are_drawn_and_all_of_them() {
    for kinds in [&[Kind::Kill][..], &[Kind::Cut], &[Kind::Pause, Kind::Cut], ALL] {
        let drawn: BTreeSet<Kind> = (0..30)
            .flat_map(|seed| {
                faults(&Schedule::draw(seed, kinds)).map(Fault::kind).collect::<Vec<_>>()
            })
            .collect();
        assert_eq!(drawn, kinds.iter().copied().collect());
    }
}

#[test]
fn no_fault_names_a_member_that_does_not_exist_and_none_links_one_to_itself() {
    for seed in 0..300 {
        let schedule = Schedule::draw(seed, ALL);
        for fault in faults(&schedule) {
            let places = match fault {
                Fault::Kill(Members(who))
                | Fault::Terminate(Members(who))
                | Fault::Pause(Members(who)) => who.clone(),
                Fault::Cut(Cut::OneWay(from, to) | Cut::HalfOpen(from, to)) => {
                    assert_ne!(from, to);
                    vec![*from, *to]
                }
                Fault::Cut(Cut::Alone(one) | Cut::Silent(one) | Cut::Slow(one, _))
                | Fault::Harm(
                    Harm::Disk(one) | Harm::Flip(one, _) | Harm::Wipe(one, None) | Harm::Old(one),
                ) => vec![*one],
                Fault::Harm(Harm::Wipe(one, Some(behind))) => {
                    assert_ne!(one, behind);
                    vec![*one, *behind]
                }
            };
            assert!(!places.is_empty());
            assert!(places.iter().all(|place| *place < schedule.members), "{fault}");
        }
    }
}

#[test]
fn harm_hits_a_minority_alone() {
    let mut seen = 0;
    for schedule in (0..200).map(|seed| Schedule::draw(seed, ALL)) {
        let harmed = schedule.steps.iter().filter(|step| matches!(step.fault, Fault::Harm(_)));
        for step in harmed {
            seen += 1;
            assert!(schedule.members >= 3 && step.meanwhile.is_none(), "{step}");
        }
    }
    assert!(seen > 100);
}

#[test]
fn two_faults_at_once_leave_each_other_alone() {
    let both = |seed| {
        Schedule::draw(seed, ALL).steps.into_iter().filter_map(|step| {
            let (_, other, _) = step.meanwhile?;
            Some((step.fault, other))
        })
    };
    let pairs: Vec<(Fault, Fault)> = (0..100).flat_map(both).collect();
    assert!(pairs.len() > 100);
    for (one, other) in pairs {
        assert!(one.goes_with(&other), "{one} and {other}");
    }
    let kill = Fault::Kill(Members(vec![0, 1]));
    assert!(!kill.goes_with(&Fault::Pause(Members(vec![1]))));
    assert!(kill.goes_with(&Fault::Pause(Members(vec![2]))));
    assert!(!Fault::Cut(Cut::Alone(0)).goes_with(&Fault::Cut(Cut::Silent(1))));
}
