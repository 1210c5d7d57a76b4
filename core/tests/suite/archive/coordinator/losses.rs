//! Defects in finished generations, a destination without listings, and forks.

use quorate_core::api::wire::command::Action;
use quorate_core::archive::coordinator::{Event, Job};
use quorate_core::archive::{Config, GenerationId, Notice, Target};
use quorate_core::store::Store;
use quorate_core::types::ClusterId;
use quorate_core::wal::Identity;
use quorate_testkit::store::harness::{configuration, entry, put};

use super::Machine;
use crate::archive::{HOUR, IDENTITY, config};

/// Returns a machine whose generations each have several segments, and their IDs.
fn with_generations(count: usize) -> (Machine, Vec<GenerationId>) {
    let mut machine = Machine::new(config());
    for number in 0..count {
        if number > 0 {
            machine.crash();
        }
        machine.write(20, 1);
        machine.seconds_until_archived();
    }
    let ids = machine.bucket.catalog().generations().iter().map(|it| it.id()).collect();
    (machine, ids)
}

#[test]
fn the_loss_of_a_needed_generation_is_reported_once() {
    for (lost, part) in [(0, ""), (1, ""), (0, "/base/"), (1, "/log/")] {
        let (mut machine, ids) = with_generations(3);
        machine.wait(200);
        assert!(!machine.status().has_recent_loss);
        let mut names = machine.bucket.list(&format!("{}{part}", ids[lost]));
        names.truncate(if part.is_empty() { usize::MAX } else { 1 });
        names.iter().for_each(|it| drop(machine.bucket.objects.remove(&it.name)));
        machine.wait(75);
        assert!(machine.events.contains(&Event::Defective(ids[lost])), "{lost}{part}");
        assert!(machine.status().has_recent_loss);
        machine.wait(HOUR);
        assert_eq!(
            (machine.status().lost_generations, machine.status().has_recent_loss),
            (1, false)
        );
    }
}

#[test]
fn a_generation_that_has_expired_is_no_loss() {
    let (mut machine, ids) = with_generations(2);
    machine.bucket.rejected = Some(ids[0].to_string());
    machine.wait(HOUR + 600);
    assert_eq!(
        machine.reads_of(Job::BaseCheck),
        1,
        "a removal that keeps failing reads the base only once"
    );
    machine.bucket.objects.retain(|name, _| !name.contains(&ids[0].to_string()));
    machine.wait(HOUR);
    assert_eq!(machine.status().lost_generations, 0);
}

#[test]
fn a_corrupted_base_replaces_no_generation() {
    for count in [1, 2] {
        let (mut machine, _) = with_generations(count);
        // An idle member begins one more generation, and keeps it.
        machine.wait(HOUR + 100);
        corrupt_base(&mut machine, false);
        // Only retention reads a base that is no longer running.
        machine.crash();
        for _ in 0..3 * 60 {
            machine.wait(60);
            assert_eq!(machine.bucket.revision(Target::Latest), Ok(machine.store.revision()));
        }
        assert_eq!(machine.status().lost_generations, 1);
        assert_eq!(machine.bucket.catalog().generations().len(), 1);
    }
}

#[test]
fn an_idle_member_notices_that_it_cannot_list() {
    let mut machine = Machine::new(config());
    for is_down in [false, true, false] {
        machine.bucket.is_down = is_down;
        machine.wait(70);
        assert_eq!(machine.status().cannot_list, is_down);
    }
}

#[test]
fn a_member_warns_of_another_history_but_not_of_its_peers() {
    let other_cluster = Identity { cluster: ClusterId(0xc2), ..IDENTITY };
    for (identity, voter, is_fork) in
        [(IDENTITY, 7, false), (IDENTITY, 8, true), (other_cluster, 7, true)]
    {
        let (mut machine, ids) = with_generations(1);
        (machine.record, machine.state, machine.store) = (None, None, Store::new());
        machine.store.replay(&entry(1, Some(configuration(&[voter]))));
        machine.config = Config::new(identity, "other", "s3://bucket");
        machine.crash();
        machine.wait(200);
        let warnings = machine.events.iter().filter(|it| **it == Event::Forked(ids[0]));
        assert_eq!(warnings.count(), usize::from(is_fork), "{identity:?} {voter}");
    }
}

#[test]
fn a_member_warns_of_a_history_that_forks_after_their_common_base() {
    let (mut machine, ids) = with_generations(1);
    (machine.record, machine.state, machine.store) = (None, None, Store::new());
    machine.store.replay(&entry(1, Some(configuration(&[7]))));
    machine.crash();
    machine.write(20, 2);
    machine.wait(200);
    assert!(machine.events.contains(&Event::Forked(ids[0])), "{:?}", machine.events);
}

/// Corrupts the first part of the newest base without changing its size.
fn corrupt_base(machine: &mut Machine, is_rewritten: bool) -> GenerationId {
    let newest = machine.bucket.catalog().generations().last().unwrap().id();
    let name = machine.bucket.list(&format!("{newest}/base/")).remove(0).name;
    let (content, modified) = machine.bucket.objects.get_mut(&name).unwrap();
    *content = vec![0; content.len()].into();
    *modified += u64::from(is_rewritten);
    newest
}

#[test]
fn a_corrupted_base_of_the_running_generation_is_replaced() {
    // With one byte per minute, the base is as large as any for the scrub.
    for (scrub_bytes, is_rewritten, seconds) in
        [(1 << 20, false, 60), (1, true, 60), (1, false, HOUR)]
    {
        let mut config = config();
        config.scrub_bytes = scrub_bytes;
        let mut machine = Machine::new(config);
        machine.wait(200);
        assert_eq!(machine.reads_of(Job::Scrub), if scrub_bytes == 1 { 1 } else { 3 });
        assert!(!machine.status().has_recent_loss);
        let id = corrupt_base(&mut machine, is_rewritten);
        machine.wait(seconds);
        assert!(machine.events.contains(&Event::Notice(Notice::Lost(id))), "{:?}", machine.events);
        assert!(machine.status().has_recent_loss);
        machine.write(1, 1);
        machine.seconds_until_archived();
        assert_eq!(machine.bucket.revision(Target::Latest), Ok(machine.store.revision()));
    }
}

/// Restarts a machine whose store has advanced without it.
fn skip_entries(machine: &mut Machine) {
    for _ in 0..3 {
        let index = machine.store.applied().index.0 + 1;
        machine.store.replay(&entry(index, Some(Action::Put(put("key", "skipped")))));
    }
    machine.crash();
}

#[test]
fn a_gap_is_reported_until_it_expires_or_is_pruned() {
    for is_pruned in [false, true] {
        let (mut machine, ids) = with_generations(1);
        skip_entries(&mut machine);
        for _ in 0..3 {
            machine.wait(15);
            assert!(machine.status().has_gap);
            machine.wait(600);
            assert!(machine.status().has_gap);
            // A new data directory knows of no gap.
            machine.state = None;
            machine.crash();
        }
        machine.wait(15);
        if is_pruned {
            machine.bucket.objects.retain(|name, _| !name.contains(&ids[0].to_string()));
        }
        machine.wait(if is_pruned { 90 } else { HOUR / 2 });
        assert!(!machine.status().has_gap);
    }
}

#[test]
fn entries_that_another_member_uploads_are_no_gap() {
    let (mut other, _) = with_generations(1);
    let (mut machine, _) = with_generations(1);
    other.bucket.objects.clear();
    other.bucket.processes = 100;
    other.crash();
    for _ in 0..3 {
        other.apply(1);
    }
    other.wait(5);
    skip_entries(&mut machine);
    // Its upload is late.
    machine.wait(5);
    machine.bucket.objects.extend(other.bucket.objects);
    for _ in 0..100 {
        assert!(!machine.status().has_gap);
        machine.wait(1);
    }
    assert_eq!(machine.status().skipped_revisions, 2);
}
