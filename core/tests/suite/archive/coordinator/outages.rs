//! Lost and slow uploads, and the spool. Sizes are a thousandth of the server's.

use quorate_core::archive::Target;
use quorate_core::archive::coordinator::Event;

use super::Machine;
use crate::archive::config;

pub(super) fn scaled() -> Machine {
    let mut config = config();
    config.buffer_bytes /= 1000;
    config.object_bytes /= 1000;
    config.chunk_bytes /= 1000;
    config.spool_bytes /= 1000;
    config.generation_bytes /= 1000;
    Machine::new(config)
}

pub(super) fn after_outage(seconds: u64) -> Machine {
    let mut machine = scaled();
    machine.bucket.is_down = true;
    machine.write(seconds, 1000);
    machine.bucket.is_down = false;
    machine
}

/// Returns the revisions that the archive lacks in the end, which the metric must match.
pub(super) fn skipped(mut machine: Machine) -> u64 {
    machine.wait(10);
    assert_eq!(machine.bucket.revision(Target::Latest), Ok(machine.store.revision()));
    let gaps = machine.bucket.catalog().gaps();
    let skipped = gaps.iter().map(|(end, base)| base.revision.abs_diff(end.revision) - 1).sum();
    assert_eq!((machine.status().skipped_revisions, machine.spool.len()), (skipped, 0));
    skipped
}

#[test]
fn each_lost_upload_is_retried_after_ten_seconds() {
    let mut machine = scaled();
    for _ in 0..3 {
        machine.upload_seconds = 1000;
        machine.write(1, 5000);
        machine.upload_seconds = 0;
        assert_eq!(machine.seconds_until_archived(), 10);
    }
}

#[test]
fn a_link_that_needs_59_seconds_per_part_wastes_one_attempt() {
    let mut machine = scaled();
    machine.write(20, 1000);
    machine.upload_seconds = 59;
    machine.crash();
    assert!(machine.seconds_until_archived() > 3 * 59);
    assert_eq!((machine.status().failures, machine.status().generations), (1, 1));
}

#[test]
fn an_outage_of_ten_minutes_leaves_no_gap() {
    let machine = after_outage(600);
    assert!(machine.status().buffered_bytes < 20_000 && machine.status().spooled_bytes > 580_000);
    assert_eq!(skipped(machine), 0);
}

#[test]
fn a_full_spool_keeps_its_entries() {
    let machine = after_outage(2500);
    assert!(machine.spool_bytes() <= machine.config.spool_bytes);
    assert!((400..600).contains(&skipped(machine)));
}

#[test]
fn a_lasting_backlog_frees_the_space_of_uploaded_segments() {
    let mut machine = after_outage(100);
    machine.upload_seconds = 4;
    machine.write(3000, 1000);
    assert!((50_000..150_000).contains(&machine.spool_bytes()));
    machine.upload_seconds = 0;
    assert_eq!(skipped(machine), 0);
}

#[test]
fn the_spool_stops_growing_and_is_then_discarded_before_the_reserve() {
    let mut machine = after_outage(100);
    let size = machine.spool.len();
    (machine.bucket.is_down, machine.disk.spare) = (true, 900 << 20);
    machine.write(10, 1000);
    assert_eq!(machine.spool.len(), size);
    machine.disk.spare = 500 << 20;
    machine.wait(1);
    assert!(machine.spool.is_empty());
    assert!(machine.events.iter().any(|it| matches!(it, Event::Discarded(..))));
    assert_eq!(machine.status().unarchived_age.as_secs(), 111);
    machine.bucket.is_down = false;
    assert!(skipped(machine) > 80);
}

#[test]
fn a_corrupted_spool_leaves_a_gap_instead_of_a_corrupted_object() {
    let mut machine = after_outage(100);
    machine.spool.values_mut().nth(13).unwrap().truncate(100);
    assert!((20..60).contains(&skipped(machine)));
}

#[test]
fn the_next_process_counts_the_revisions_that_a_crash_skipped() {
    let mut machine = after_outage(100);
    machine.crash();
    assert_eq!(skipped(machine), 99);
}

#[test]
fn segments_that_cannot_be_removed_count_toward_the_limit_of_the_spool() {
    let mut machine = scaled();
    machine.config.spool_bytes = 100_000;
    machine.can_remove_spool = false;
    machine.crash();
    for is_down in [false, true, false, true, false, true] {
        machine.bucket.is_down = is_down;
        machine.write(if is_down { 80 } else { 10 }, 1000);
        machine.wait(if is_down { 0 } else { 3000 });
    }
    assert!((50_000..=100_000).contains(&machine.spool_bytes()), "{}", machine.spool_bytes());
    assert_eq!(machine.status().spooled_bytes, machine.spool_bytes());
}
