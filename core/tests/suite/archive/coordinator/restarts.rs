//! The backlog across restarts. The store stands for a backend that has every applied entry.

use std::time::Duration;

use quorate_core::archive::coordinator::{BackendWrite, BacklogLoss, Event};
use quorate_core::archive::{Config, Target};
use quorate_core::wal::Identity;

use super::Machine;
use super::outages::{after_outage, scaled, skipped};

impl Machine {
    /// Returns the decision about a write of all applied entries, and how long it took.
    pub(super) fn write_backend(&mut self, is_urgent: bool) -> (BackendWrite, u64) {
        let (index, start) = (self.store.applied().index, self.bucket.seconds);
        for attempt in 0.. {
            match self.process.poll_backend_write(index, is_urgent, self.bucket.now()) {
                BackendWrite::Wait if attempt == 0 => self.poll(),
                BackendWrite::Wait => self.wait(1),
                decision => return (decision, self.bucket.seconds - start),
            }
        }
        unreachable!()
    }

    fn has_lost_backlog(&self, reason: BacklogLoss) -> bool {
        self.events.iter().any(|it| matches!(it, Event::BacklogLost(_, found) if *found == reason))
    }
}

fn stopped_during_outage(writes: u64) -> Machine {
    let mut machine = scaled();
    machine.bucket.is_down = true;
    machine.write(writes, 1000);
    machine.shut_down();
    machine.wait(5);
    assert!(machine.process.is_finished(machine.bucket.now()));
    machine.bucket.is_down = false;
    machine
}

#[test]
fn a_graceful_restart_keeps_the_backlog() {
    for writes in [1, 10, 300] {
        let mut machine = stopped_during_outage(writes);
        machine.crash();
        assert!(machine.bucket.catalog().entry_gaps().is_empty());
        assert_eq!(machine.bucket.revision(Target::Revision(2)), Ok(2));
        assert_eq!(skipped(machine), 0);
    }
}

#[test]
fn the_backlog_survives_restarts_that_find_the_destination_down() {
    let mut machine = stopped_during_outage(30);
    machine.bucket.is_down = true;
    for _ in 0..2 {
        machine.crash();
        machine.wait(200);
        assert!(machine.status().unarchived_age.as_secs() >= 200);
    }
    machine.bucket.is_down = false;
    machine.wait(100);
    assert_eq!(skipped(machine), 0);
}

#[test]
fn a_process_that_starts_during_a_long_outage_keeps_its_entries() {
    let mut machine = stopped_during_outage(30);
    machine.bucket.is_down = true;
    machine.crash();
    machine.write(200, 1000);
    machine.bucket.is_down = false;
    machine.seconds_until_archived();
    assert_eq!(machine.bucket.revision(Target::Revision(40)), Ok(40));
    assert_eq!(skipped(machine), 0);
}

#[test]
fn a_backend_write_waits_for_the_usual_upload_and_saves_nothing() {
    let mut machine = scaled();
    machine.write(1, 10);
    assert_eq!(machine.write_backend(false), (BackendWrite::Write, 2));
    assert_eq!(machine.status().archived_revision, Some(machine.store.revision()));
    assert!(machine.spool.is_empty());
}

#[test]
fn during_an_outage_a_backend_write_waits_only_until_it_is_urgent_or_six_minutes_old() {
    for (is_urgent, seconds) in [(true, 0), (false, 361)] {
        let mut machine = after_outage(20);
        machine.bucket.is_down = true;
        assert_eq!(machine.write_backend(is_urgent), (BackendWrite::Write, seconds));
        machine.bucket.is_down = false;
        machine.crash();
        assert_eq!(skipped(machine), 0);
    }
}

#[test]
fn a_full_disk_delays_no_urgent_write_and_the_gap_is_counted() {
    let mut machine = after_outage(1);
    (machine.bucket.is_down, machine.disk.spare) = (true, 600 << 20);
    assert_eq!(machine.write_backend(true), (BackendWrite::Write, 0));
    machine.bucket.is_down = false;
    machine.crash();
    machine.wait(1);
    let catalog = machine.bucket.catalog();
    assert_eq!((catalog.gaps().len(), catalog.entry_gaps().len()), (0, 1));
    assert_eq!(machine.status().skipped_revisions, 1);
}

#[test]
fn a_process_without_a_base_leaves_its_entries_to_the_next() {
    for is_urgent in [true, false] {
        let mut machine = scaled();
        machine.bucket.is_down = true;
        machine.crash();
        machine.write(3, 10);
        machine.shut_down();
        assert_eq!(machine.write_backend(is_urgent), (BackendWrite::Skip, 5));
    }
}

#[test]
fn the_backlogs_of_two_generations_may_have_the_same_entries() {
    let mut machine = scaled();
    let backend = machine.store.clone();
    machine.bucket.rejected = Some("/log/".into());
    for writes in [10, 20] {
        machine.write(writes, 1000);
        machine.shut_down();
        machine.wait(5);
        machine.store = backend.clone();
        machine.crash();
    }
    machine.bucket.rejected = None;
    machine.wait(60);
    let catalog = machine.bucket.catalog();
    let ranges = catalog.generations().iter().filter_map(|it| it.range());
    let mut ends = Vec::from_iter(ranges.map(|(_, end)| end.revision));
    ends.sort_unstable();
    assert_eq!(ends, [1, 11, 21]);
}

#[test]
fn the_backlog_goes_to_no_other_url() {
    let mut machine = stopped_during_outage(10);
    let identity: Identity = machine.bucket.catalog().generations()[0].identity().unwrap();
    machine.config = Config::new(identity, "member", "another URL");
    machine.crash();
    assert!(machine.has_lost_backlog(BacklogLoss::OtherOwner) && machine.spool.is_empty());
    assert!(machine.bucket.revision(Target::Revision(5)).is_err());
}

#[test]
fn the_backlog_waits_for_an_unmounted_volume() {
    let mut machine = stopped_during_outage(10);
    let volume = std::mem::take(&mut machine.bucket.objects);
    machine.crash();
    machine.wait(100);
    assert!(machine.status().is_history_missing && !machine.spool.is_empty());
    assert_eq!(machine.bucket.catalog().generations().len(), 1);
    machine.bucket.objects.extend(volume);
    machine.wait(20);
    assert_eq!(skipped(machine), 0);
}

#[test]
fn accepting_the_loss_of_a_generation_deletes_its_backlog() {
    let mut machine = stopped_during_outage(10);
    machine.bucket.objects.clear();
    machine.crash();
    machine.wait(20);
    machine.has_marker = false;
    machine.wait(20);
    assert!(machine.has_lost_backlog(BacklogLoss::MissingObject) && machine.spool.is_empty());
}

#[test]
fn a_corrupted_backlog_leaves_a_gap_but_no_defect() {
    let mut machine = stopped_during_outage(30);
    machine.spool.values_mut().nth(3).unwrap().truncate(100);
    machine.crash();
    assert!(machine.has_lost_backlog(BacklogLoss::Corrupted));
    assert!(machine.bucket.catalog().generations().iter().all(|it| it.defect().is_none()));
    assert!((10..25).contains(&skipped(machine)));
}

#[test]
fn a_gap_is_counted_by_a_later_process_and_for_an_hour() {
    let mut machine = after_outage(10);
    machine.crash();
    for (seconds, count) in [(1, 9), (3500, 9), (200, 0)] {
        machine.wait(seconds);
        machine.crash();
        assert_eq!(machine.status().skipped_revisions, count);
    }
}

#[test]
fn a_gap_before_a_member_without_a_record_is_counted() {
    for (lost_writes, count) in [(0, 0), (10, 9)] {
        let mut machine = after_outage(lost_writes);
        (machine.record, machine.state) = (None, None);
        machine.crash();
        machine.wait(15);
        assert_eq!(machine.status().skipped_revisions, count);
    }
}

#[test]
fn the_loss_of_the_last_segments_is_reported_and_outlasts_a_restart() {
    let mut machine = scaled();
    machine.write(10, 10);
    machine.seconds_until_archived();
    let last = machine.bucket.list("/log/").pop().unwrap().name;
    machine.crash();
    machine.wait(100);
    assert!(!machine.status().has_recent_loss);
    machine.bucket.objects.remove(&last);
    machine.wait(100);
    assert!(machine.status().has_recent_loss);
    machine.crash();
    assert_eq!((machine.status().has_recent_loss, machine.status().lost_generations), (true, 1));
}

#[test]
fn a_first_base_that_makes_progress_explains_the_lag() {
    let mut machine = scaled();
    machine.write(100, 1000);
    machine.upload_seconds = 4;
    machine.crash();
    machine.wait(50);
    let status = machine.status();
    assert!(status.unarchived_age.as_secs() == 50 && status.unexplained_age.as_secs() < 5);
    machine.bucket.is_down = true;
    machine.wait(30);
    assert!(machine.status().unexplained_age.as_secs() >= 30);
}

#[test]
fn apply_waits_for_the_spool_only_while_that_can_help() {
    let mut machine = scaled();
    machine.bucket.is_down = true;
    (0..22).for_each(|_| machine.apply(1000));
    let should_pause = |machine: &Machine, seconds| {
        machine.process.should_pause_apply(Duration::from_secs(seconds))
    };
    assert!(should_pause(&machine, 1) && !should_pause(&machine, 2));
    machine.poll();
    assert!(!should_pause(&machine, 0));
    machine.disk.spare = 600 << 20;
    (0..10).for_each(|_| machine.apply(1000));
    machine.poll();
    assert!(!should_pause(&machine, 0));
}
