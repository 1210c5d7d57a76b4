//! The alert about a missing generation, failing retention, and the member's report.

use std::mem::take;

use quorate_core::archive::{Config, Report, Reports, Target};

use super::Machine;
use crate::archive::{HOUR, IDENTITY, config};

/// Checks the alert throughout several audits, and again after a restart.
#[track_caller]
fn assert_alert(machine: &mut Machine, expected: bool) {
    machine.wait(10);
    for _ in 0..2 {
        for _ in 0..20 {
            assert_eq!([machine.status().is_history_missing, machine.has_marker], [expected; 2]);
            machine.write(10, 1);
        }
        machine.seconds_until_archived();
        machine.crash();
    }
}

#[test]
fn an_unmounted_volume_raises_an_alert_until_it_returns() {
    for restarts in [[true, true], [true, false], [false, true], [false, false]] {
        let mut machine = Machine::new(config());
        assert_alert(&mut machine, false);
        let mut hidden = Default::default();
        for (restarts, is_missing) in restarts.into_iter().zip([true, false]) {
            std::mem::swap(&mut hidden, &mut machine.bucket.objects);
            if restarts {
                machine.crash();
            } else {
                machine.wait(60);
            }
            assert_alert(&mut machine, is_missing);
            machine.wait(2 * HOUR);
            assert_alert(&mut machine, is_missing);
        }
    }
}

#[test]
fn a_generation_under_the_mount_point_is_lost_unless_it_was_copied() {
    for is_copied in [false, true] {
        let mut machine = Machine::new(config());
        let volume = take(&mut machine.bucket.objects);
        machine.crash();
        machine.write(10, 1);
        machine.seconds_until_archived();
        if !is_copied {
            machine.bucket.objects.clear();
        }
        machine.bucket.objects.extend(volume);
        machine.crash();
        machine.wait(300);
        let status = machine.status();
        assert!(!status.is_history_missing);
        assert_eq!(status.lost_generations, u64::from(!is_copied));
    }
}

#[test]
fn deleting_the_marker_ends_the_alert_even_before_another_base_is_complete() {
    let mut machine = Machine::new(config());
    machine.bucket.objects.clear();
    machine.bucket.rejected = Some("/base/".into());
    machine.crash();
    assert!(take(&mut machine.has_marker));
    machine.crash();
    machine.bucket.rejected = None;
    machine.crash();
    assert_alert(&mut machine, false);
}

#[test]
fn only_a_successful_listing_raises_or_ends_the_alert() {
    let mut machine = Machine::new(config());
    machine.bucket.objects.clear();
    for (is_down, is_missing) in [(true, false), (false, true), (true, true)] {
        machine.bucket.is_down = is_down;
        machine.crash();
        machine.wait(100);
        assert_eq!(machine.status().is_history_missing, is_missing);
    }
}

#[test]
fn another_url_has_no_alert_and_keeps_the_name_of_the_report() {
    let mut machine = Machine::new(config());
    let name = machine.bucket.list("members").remove(0).name;
    for config in [config(), Config::new(IDENTITY, "one", "s3://other")] {
        machine.config = config;
        machine.bucket.objects.clear();
        machine.crash();
    }
    assert_alert(&mut machine, false);
    assert!(machine.bucket.list("members").iter().map(|it| &it.name).eq([&name]));
}

#[test]
fn failed_removals_are_counted_in_every_round() {
    let mut machine = Machine::new(config());
    machine.bucket.rejected = Some(machine.bucket.catalog().generations()[0].id().to_string());
    machine.crash();
    machine.wait(HOUR - 1);
    assert_eq!(machine.status().retention_failures, 0);
    machine.wait(600);
    assert_eq!(machine.status().retention_failures, 30);
}

/// Returns when the report was written, and when the member was caught up, in seconds.
fn reported(machine: &Machine) -> (u64, u64) {
    let name = machine.bucket.list("members").remove(0).name;
    let report = Report::decode(&name, &machine.bucket.objects[&name].0).unwrap();
    assert_eq!(report.retention, config().retention);
    (report.written_ms / 1000, report.caught_up_ms.unwrap() / 1000)
}

#[test]
fn an_idle_member_is_caught_up_but_a_partitioned_or_lagging_one_is_not() {
    let mut machine = Machine::new(config());
    assert_eq!(reported(&machine), (0, 0));
    machine.wait(400);
    assert_eq!(reported(&machine), (300, 300));
    machine.has_leader = false;
    machine.wait(250);
    assert_eq!(reported(&machine), (600, 400));
    machine.crash();
    assert_eq!(reported(&machine), (650, 400));
    machine.has_leader = true;
    machine.write(100, 1);
    machine.bucket.rejected = Some("/log/".into());
    machine.write(300, 1);
    assert!((740..=750).contains(&reported(&machine).1));
}

#[test]
fn a_rejected_report_delays_no_upload() {
    let mut machine = Machine::new(config());
    machine.bucket.rejected = Some("members".into());
    machine.wait(400);
    machine.write(1, 1);
    assert_eq!(machine.seconds_until_archived(), 2);
    machine.bucket.rejected = None;
    machine.wait(30);
    assert!(reported(&machine).0 > 400);
}

#[test]
fn a_report_does_not_hide_the_loss_of_the_last_segment() {
    let mut machine = Machine::new(config());
    machine.write(1, 1);
    machine.wait(609);
    let (bucket, mut ages) = (&mut machine.bucket, Vec::new());
    for _ in 0..2 {
        let catalog = bucket.catalog();
        let reports = Reports::read(&catalog, bucket);
        let age = reports.age(&catalog, 610_000).unwrap().as_secs();
        ages.push((age, reports.ahead_of(&catalog).next().is_some()));
        bucket.objects.retain(|name, _| !name.contains("/log/"));
    }
    assert_eq!(ages, [(10, false), (610, true)]);
}

#[test]
fn generations_that_expire_while_unmounted_are_removed_afterward() {
    let mut machine = Machine::new(config());
    machine.crash();
    let volume = take(&mut machine.bucket.objects);
    machine.crash();
    machine.wait(2 * HOUR);
    machine.bucket.objects = volume;
    machine.wait(2 * HOUR);
    assert_eq!(machine.bucket.revisions().len(), 1);
}

#[test]
fn the_alert_outlasts_a_corrupted_state_file() {
    let mut machine = Machine::new(config());
    machine.bucket.objects.clear();
    machine.crash();
    machine.state = Some(Vec::new().into());
    machine.crash();
    assert_alert(&mut machine, true);
}

#[test]
fn segments_that_were_pruned_during_a_stalled_base_are_replaced_at_once() {
    let mut machine = Machine::new(config());
    machine.bucket.rejected = Some("/base/".into());
    machine.crash();
    machine.write(1, 1);
    machine.wait(4);
    let objects = machine.bucket.objects.len();
    machine.bucket.objects.retain(|name, _| !name.contains("/log/"));
    assert_eq!(machine.bucket.objects.len(), objects - 1);
    machine.bucket.rejected = None;
    machine.wait(20);
    assert_eq!(machine.bucket.revision(Target::Latest), Ok(2));
}

#[test]
fn a_shutdown_reports_its_last_entry_even_without_a_leader() {
    for has_leader in [true, false] {
        let mut machine = Machine::new(config());
        machine.wait(10);
        machine.has_leader = has_leader;
        machine.apply(1);
        machine.shut_down();
        assert!(machine.process.is_finished(machine.bucket.now()));
        let is_loss_known = |machine: &mut Machine| {
            let catalog = machine.bucket.catalog();
            Reports::read(&catalog, &mut machine.bucket).ahead_of(&catalog).next().is_some()
        };
        assert!(!is_loss_known(&mut machine));
        machine.bucket.objects.retain(|name, _| !name.contains("/log/"));
        assert!(is_loss_known(&mut machine));
    }
}

#[test]
fn a_rejected_final_report_delays_no_shutdown() {
    let mut machine = Machine::new(config());
    machine.wait(10);
    machine.bucket.is_down = true;
    machine.shut_down();
    assert!(machine.process.is_finished(machine.bucket.now()));
}
