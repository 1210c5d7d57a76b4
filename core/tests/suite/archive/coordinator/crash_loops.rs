//! The delay of a large base after three crashes.

use quorate_core::archive::coordinator::{BackendWrite, Event};

use super::Machine;
use crate::archive::{HOUR, config, tiny_objects};

const LARGE: usize = 1_100_000;

fn crashed_three_times(bytes: usize, uptime: u64) -> Machine {
    let mut machine = Machine::new(config());
    machine.write(1, bytes);
    for _ in 0..2 {
        machine.crash();
        assert_eq!(machine.seconds_until_archived(), 0);
        machine.wait(uptime);
    }
    machine.crash();
    machine
}

#[test]
fn a_base_waits_for_twice_the_uptime_within_one_to_five_minutes() {
    for (uptime, delay) in [(5, 60), (29, 60), (49, 100), (149, 300), (900, 300), (HOUR / 2, 0)] {
        assert_eq!(crashed_three_times(LARGE, uptime).seconds_until_archived(), delay, "{uptime}");
    }
    assert_eq!(crashed_three_times(900_000, 5).seconds_until_archived(), 0);
}

#[test]
fn the_delay_shows_as_lag_and_skips_no_revision() {
    let mut machine = crashed_three_times(LARGE, 149);
    machine.write(200, 1);
    assert_eq!(machine.status().unarchived_age.as_secs(), 200);
    assert!(machine.events.iter().any(|it| matches!(it, Event::Delayed(_)) && it.is_warning()));
    assert_eq!(machine.seconds_until_archived(), 100);
    assert_eq!(machine.bucket.revisions().last(), Some(&(2, 202)));
}

#[test]
fn a_graceful_shutdown_ends_the_delay_of_this_process_and_the_next() {
    let mut machine = crashed_three_times(LARGE, 5);
    machine.shut_down();
    assert_eq!(machine.seconds_until_archived(), 0);
    machine.crash();
    assert_eq!(machine.seconds_until_archived(), 0);
}

#[test]
fn a_base_that_disappears_ends_the_delay_and_raises_the_alert() {
    for seconds in [15, 55] {
        let mut machine = crashed_three_times(LARGE, 5);
        machine.wait(seconds);
        machine.bucket.objects.clear();
        assert_eq!(machine.seconds_until_archived(), 5);
        assert!(machine.status().is_history_missing);
    }
}

#[test]
fn the_lag_keeps_growing_across_crashes() {
    let mut machine = crashed_three_times(LARGE, 5);
    for _ in 0..20 {
        machine.crash();
        machine.wait(20);
    }
    assert_eq!(machine.status().unarchived_age.as_secs(), 400);
}

#[test]
fn a_lasting_crash_loop_uploads_one_base_per_hour() {
    let mut machine = crashed_three_times(LARGE, 5);
    let mut bases = 0;
    for _ in 0..(3 * HOUR + 100) / 20 {
        machine.wait(20);
        bases += u32::from(machine.status().archived_revision.is_some());
        machine.crash();
    }
    assert_eq!(bases, 3);
}

#[test]
fn interrupted_bases_do_not_accumulate() {
    let mut machine = Machine::new(tiny_objects());
    machine.bucket.rejected = Some(".last".into());
    for _ in 0..20 {
        machine.wait(5);
        machine.crash();
    }
    assert_eq!(machine.bucket.catalog().generations().len(), 4);
}

#[test]
fn a_backend_write_ends_the_delay_because_another_crash_would_leave_a_gap() {
    let mut machine = crashed_three_times(LARGE, 149);
    machine.write(1, 1);
    assert_eq!(machine.write_backend(true).0, BackendWrite::Write);
    assert!(machine.seconds_until_archived() <= 5);
}
