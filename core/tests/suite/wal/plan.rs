//! The file operations that the WAL plans, and what a restart recovers from them.

use quorate_core::random::Random;
use quorate_core::types::LogId;
use quorate_core::wal::{FileOp, SECTOR, Wal, Write, recover};
use quorate_testkit::wal::disk::Disk;
use quorate_testkit::wal::model::{
    IDENTITY, Model, bootstrapped, creation, entry, found, hard, id, layout, reopen, run, write,
};

const SEGMENT: u64 = 4096;

/// Formats operations with shortened file names.
fn brief(ops: &[FileOp]) -> Vec<String> {
    ops.iter().map(|op| op.to_string().replace("000000000000000", "")).collect()
}

/// Returns a bootstrapped WAL with one write in its second segment.
fn with_second_segment() -> (Disk, Wal) {
    let (mut disk, mut wal) = bootstrapped(layout(SEGMENT));
    run(&mut disk, &mut wal, &[write(1, hard(2, Some(7)), vec![entry(2, 2, b"a")])]);
    (disk, wal)
}

fn discarding(number: u64, mark: LogId) -> Write {
    Write { compact_through: Some(mark), ..write(number, hard(2, Some(7)), Vec::new()) }
}

#[test]
fn a_new_wal_is_renamed_only_when_complete() {
    let expected = [
        "create 1.tmp 0",
        "write 1.tmp 0+1024",
        "sync 1.tmp",
        "sync directory",
        "rename 1.tmp to 1.wal",
        "sync directory",
    ];
    assert_eq!(brief(&creation()), expected);
    let (mut disk, _) = bootstrapped(layout(SEGMENT));
    let log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!(Model::of(&log), Model::bootstrapped());
    assert_eq!((log.identity, log.torn), (IDENTITY, 0));
}

#[test]
fn acknowledged_writes_survive_a_restart() {
    let (mut disk, mut wal) = bootstrapped(layout(SEGMENT));
    let mut model = Model::bootstrapped();
    for number in 1..40 {
        let next = write(number, hard(2, Some(7)), vec![entry(number + 1, 2, &[0; 300])]);
        run(&mut disk, &mut wal, std::slice::from_ref(&next));
        model.apply(&next);
    }
    assert_eq!(Model::of(&reopen(&mut disk, layout(SEGMENT))), model);
}

#[test]
fn all_waiting_writes_are_one_write_and_one_sync() {
    let (mut disk, mut wal) = bootstrapped(layout(1 << 20));
    run(&mut disk, &mut wal, &[write(1, hard(2, Some(7)), Vec::new())]);
    let one = |n| write(n, hard(2, Some(7)), vec![entry(n, 2, &[b'x'; 300])]);
    let writes: Vec<Write> = (2..258).map(one).collect();
    let ops = run(&mut disk, &mut wal, &writes);
    let sectors = (64 + 256 * 320_usize + 32).div_ceil(496);
    let expected = [format!("write 2.wal 1024+{}", sectors * SECTOR), "sync 2.wal".to_string()];
    assert_eq!(brief(&ops), expected);
}

#[test]
fn a_restart_continues_in_the_last_segment() {
    let (mut disk, _) = with_second_segment();
    for boot in 0..5 {
        let mut wal = reopen(&mut disk, layout(SEGMENT)).wal;
        let ops = run(&mut disk, &mut wal, &[write(1, hard(3 + boot, None), Vec::new())]);
        let written = format!("write 2.wal {}+512", 1024 + 512 * boot);
        assert_eq!(brief(&ops), [&written, "sync 2.wal"]);
    }
    assert_eq!(disk.names().len(), 2);
}

/// Returns a WAL that ends with a torn batch: only the last of its three sectors was written.
fn torn() -> Disk {
    let (mut disk, mut wal) = with_second_segment();
    let mut ops = Vec::new();
    let _ = wal.plan(&[write(2, hard(2, Some(7)), vec![entry(3, 2, &[1; 1200])])], &mut ops);
    let FileOp::Write { name, offset, bytes } = &ops[0] else { panic!("{}", ops[0]) };
    let (last, at) = (bytes.slice(1024..), offset + 1024);
    disk.run(&FileOp::Write { name: name.clone(), offset: at, bytes: last });
    disk.run(&FileOp::Sync { name: name.clone() });
    disk
}

#[test]
fn a_torn_batch_is_zeroed_before_the_next_write() {
    let mut disk = torn();
    let mut log = reopen(&mut disk, layout(SEGMENT));
    let cleared = [
        "write 2.wal 512+512",
        "create clearing 0",
        "write 2.wal 1024+1536",
        "sync 2.wal",
        "remove clearing",
        "sync directory",
    ];
    assert_eq!(brief(&log.repairs), cleared);
    run(&mut disk, &mut log.wal, &[write(1, hard(2, Some(7)), vec![entry(3, 2, b"b")])]);
    assert_eq!(reopen(&mut disk, layout(SEGMENT)).entries[2..], [entry(3, 2, b"b")]);
}

#[test]
fn zeros_whose_sync_has_failed_are_written_again() {
    let mut disk = torn();
    let repairs = found(recover(&disk, layout(SEGMENT))).unwrap().repairs;
    let sync = repairs.iter().position(|op| matches!(op, FileOp::Sync { .. })).unwrap();
    disk.run_all(&repairs[..sync]);
    disk.fail_sync("0000000000000002.wal");
    let mut log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!(log.torn, 0, "the page cache shows the zeros");
    run(&mut disk, &mut log.wal, &[write(1, hard(2, Some(7)), vec![entry(3, 2, b"b")])]);
    disk.lose_power(&mut Random::new(1));
    assert_eq!(reopen(&mut disk, layout(SEGMENT)).entries[2..], [entry(3, 2, b"b")]);
    assert_eq!(disk.names().len(), 2);
}

/// Executes the writes, then runs and reports any preallocation. Returns the preallocation's
/// operations.
fn preallocate(disk: &mut Disk, wal: &mut Wal, writes: &[Write]) -> Vec<String> {
    let mut ops = Vec::new();
    let receipt = wal.plan(writes, &mut ops).synced();
    disk.run_all(&ops);
    let Some(task) = wal.preallocate(&receipt) else { return Vec::new() };
    disk.run_all(&task.ops);
    let ops = brief(&task.ops);
    wal.preallocated(&task.done());
    ops
}

#[test]
fn the_next_segment_is_preallocated_and_renamed_on_first_use() {
    let (mut disk, mut wal) = with_second_segment();
    let fill = |number| write(number, hard(2, Some(7)), vec![entry(number + 1, 2, &[1; 700])]);
    let ahead = ["create 3.tmp 4096", "sync 3.tmp", "sync directory"];
    assert_eq!(preallocate(&mut disk, &mut wal, &[fill(2)]), ahead);
    assert!(preallocate(&mut disk, &mut wal, &[fill(3)]).is_empty(), "one at a time");
    let huge = write(4, hard(2, Some(7)), vec![entry(5, 2, &[1; 9000])]);
    let taken = ["write 3.tmp 0+10240", "sync 3.tmp", "rename 3.tmp to 3.wal", "sync directory"];
    assert_eq!(brief(&run(&mut disk, &mut wal, &[huge])), taken);
    assert_eq!(reopen(&mut disk, layout(SEGMENT)).entries.len(), 5);
}

#[test]
fn a_mostly_idle_wal_preallocates_nothing() {
    let (mut disk, mut wal) = bootstrapped(layout(8 << 20));
    for number in 1..100 {
        let small = write(number, hard(2, Some(7)), vec![entry(number + 1, 2, b"small")]);
        assert!(preallocate(&mut disk, &mut wal, &[small]).is_empty());
    }
    assert_eq!(disk.names().len(), 2);
}

#[test]
fn the_wal_waits_for_preallocation_and_creates_the_segment_if_it_fails() {
    let (mut disk, mut wal) = with_second_segment();
    let mut ops = Vec::new();
    let one = |number, size| write(number, hard(2, Some(7)), vec![entry(number + 1, 2, size)]);
    let receipt = wal.plan(&[one(2, &[1; 300])], &mut ops).synced();
    disk.run_all(&ops);
    let task = wal.preallocate(&receipt).expect("it is time");
    assert!(!wal.must_wait(&[one(3, &[1; 300])]), "the write still fits");
    assert!(wal.must_wait(&[one(3, &[1; 2500])]));
    wal.preallocated(&task.failed());
    assert!(!wal.must_wait(&[one(3, &[1; 2500])]));
    let ops = run(&mut disk, &mut wal, &[one(3, &[1; 2500])]);
    assert_eq!(brief(&ops)[0], "create 3.tmp 4096");
}

#[test]
#[should_panic(expected = "segment 3 is still being filled")]
fn using_a_segment_during_its_preallocation_panics() {
    let (mut disk, mut wal) = with_second_segment();
    let mut ops = Vec::new();
    let receipt = wal.plan(&[write(2, hard(3, None), Vec::new())], &mut ops).synced();
    let _order = wal.preallocate(&receipt);
    run(&mut disk, &mut wal, &[write(3, hard(3, None), vec![entry(3, 3, &[1; 4000])])]);
}

#[test]
fn a_batch_that_does_not_fit_begins_a_segment_that_it_fits_in() {
    let (mut disk, mut wal) = with_second_segment();
    let fill = [write(2, hard(2, Some(7)), vec![entry(3, 2, &[1; 2000])])];
    assert_eq!(brief(&run(&mut disk, &mut wal, &fill)), ["write 2.wal 1024+2560", "sync 2.wal"]);
    let last = [write(3, hard(2, Some(7)), Vec::new())];
    assert_eq!(brief(&run(&mut disk, &mut wal, &last)), ["write 2.wal 3584+512", "sync 2.wal"]);
    let huge = [write(4, hard(2, Some(7)), vec![entry(4, 2, &[0; 100_000])])];
    let ops = brief(&run(&mut disk, &mut wal, &huge));
    assert_eq!(ops[..2], ["create 3.tmp 0", "write 3.tmp 0+103936"]);
    let next = [write(5, hard(2, Some(7)), Vec::new())];
    assert_eq!(brief(&run(&mut disk, &mut wal, &next))[0], "reserve 4.tmp 4096");
    assert_eq!(reopen(&mut disk, layout(SEGMENT)).entries.len(), 4);
}

#[test]
fn a_segment_is_filled_with_zeros_unless_batches_are_large() {
    let (mut disk, mut wal) = bootstrapped(layout(1 << 20));
    let mut number = 0;
    // The first segment after a size change still has batches of the previous size.
    let mut third_segment = |size| {
        let mut segments = Vec::new();
        while segments.len() < 3 {
            number += 1;
            let next = write(number, hard(2, Some(7)), vec![entry(number + 1, 2, &vec![1; size])]);
            segments.extend(brief(&run(&mut disk, &mut wal, &[next])).into_iter().next());
            segments.retain(|op| !op.starts_with("write"));
        }
        segments.pop()
    };
    assert_eq!(third_segment(30_000).as_deref(), Some("reserve 4.tmp 1048576"));
    assert_eq!(third_segment(12_000).as_deref(), Some("create 7.tmp 1048576"));
    assert_eq!(third_segment(700_000).as_deref(), Some("reserve a.tmp 1048576"));
}

#[test]
fn repairs_make_durable_what_was_read() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[write(2, hard(2, Some(7)), vec![entry(3, 2, b"b")])]);
    disk.run(&FileOp::Create { name: "0000000000000003.tmp".into(), size: 10, filled: true });
    let expected = ["remove 3.tmp", "write 2.wal 1024+512", "sync 2.wal", "sync directory"];
    assert_eq!(brief(&reopen(&mut disk, layout(SEGMENT)).repairs), expected);
}

#[test]
fn segments_are_removed_oldest_first_after_the_discard_is_durable() {
    let (mut disk, mut wal) = with_second_segment();
    for n in 2..5 {
        run(&mut disk, &mut wal, &[write(n, hard(2, Some(7)), vec![entry(n + 1, 2, &[1; 2500])])]);
    }
    let ops = run(&mut disk, &mut wal, &[discarding(5, id(4, 2))]);
    let expected = [
        "write 4.wal 3584+512",
        "sync 4.wal",
        "remove 1.wal",
        "sync directory",
        "remove 2.wal",
        "sync directory",
        "remove 3.wal",
        "sync directory",
    ];
    assert_eq!(brief(&ops), expected);
}

#[test]
fn a_receipt_does_not_wait_until_old_segments_are_removed() {
    let (mut disk, mut wal) = with_second_segment();
    for n in 2..5 {
        run(&mut disk, &mut wal, &[write(n, hard(2, Some(7)), vec![entry(n + 1, 2, &[1; 2500])])]);
    }
    let mut ops = Vec::new();
    let unsynced = wal.plan(&[discarding(5, id(4, 2))], &mut ops);
    assert_eq!(brief(&ops[..unsynced.operations()]), ["write 4.wal 3584+512", "sync 4.wal"]);
    assert_eq!(ops.len(), 8);
}

#[test]
fn a_segment_stays_while_one_of_its_entries_is_needed() {
    let (mut disk, mut wal) = with_second_segment();
    for n in 2..5 {
        run(&mut disk, &mut wal, &[write(n, hard(2, Some(7)), vec![entry(n + 1, 2, &[1; 3000])])]);
    }
    run(&mut disk, &mut wal, &[discarding(5, id(3, 2))]);
    assert_eq!(disk.names()[0], "0000000000000004.wal");
    let log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!((log.base, log.entries.len()), (id(3, 2), 2));
}

#[test]
fn the_vote_survives_the_removal_of_the_segment_that_it_was_written_in() {
    let (mut disk, mut wal) = with_second_segment();
    let big = write(2, hard(2, Some(7)), vec![entry(3, 2, &[1; 4000])]);
    run(&mut disk, &mut wal, &[big]);
    run(&mut disk, &mut wal, &[discarding(3, id(3, 2))]);
    assert_eq!(disk.names().len(), 1);
    let log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!((log.hard, log.base, log.entries.len()), (hard(2, Some(7)), id(3, 2), 0));
}

#[test]
fn a_lost_segment_removal_is_retried() {
    let (mut disk, mut wal) = with_second_segment();
    let full = disk.clone();
    run(&mut disk, &mut wal, &[discarding(2, id(2, 2))]);
    assert_eq!(disk.names(), ["0000000000000002.wal"]);
    disk.replace("0000000000000001.wal", full.bytes("0000000000000001.wal").to_vec());
    let mut log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!((log.base, log.entries.len()), (id(2, 2), 0));
    run(&mut disk, &mut log.wal, &[write(1, hard(2, Some(7)), Vec::new())]);
    assert_eq!(disk.names(), ["0000000000000002.wal"]);
}

#[test]
fn entries_that_the_same_plan_replaces_are_not_written() {
    let (mut disk, mut wal) = with_second_segment();
    let writes = [
        write(2, hard(2, Some(7)), vec![entry(3, 2, &[1; 9000]), entry(4, 2, &[1; 9000])]),
        write(3, hard(3, None), vec![entry(3, 3, b"instead")]),
    ];
    assert_eq!(brief(&run(&mut disk, &mut wal, &writes)), ["write 2.wal 1024+512", "sync 2.wal"]);
    let log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!(log.entries[2..], [entry(3, 3, b"instead")]);
}

#[test]
fn a_snapshot_replaces_a_log_that_lacks_its_entry() {
    for mark in [id(9, 2), id(2, 1)] {
        let (mut disk, mut wal) = with_second_segment();
        let restart = discarding(2, mark);
        let next = write(3, hard(2, Some(7)), vec![entry(mark.index.0 + 1, 2, b"next")]);
        run(&mut disk, &mut wal, &[restart, next]);
        let log = reopen(&mut disk, layout(SEGMENT));
        assert_eq!(log.base, mark);
        assert_eq!(log.entries, [entry(mark.index.0 + 1, 2, b"next")]);
    }
}

#[test]
fn a_discard_after_a_snapshot_in_the_same_plan_takes_effect() {
    let (mut disk, mut wal) = with_second_segment();
    let entries = vec![entry(10, 2, b"x"), entry(11, 2, b"y"), entry(12, 2, b"z")];
    let writes = [
        write(2, hard(2, Some(7)), vec![entry(3, 2, b"gone")]),
        discarding(3, id(9, 2)),
        write(4, hard(2, Some(7)), entries.clone()),
        discarding(5, id(11, 2)),
    ];
    run(&mut disk, &mut wal, &writes);
    let log = reopen(&mut disk, layout(SEGMENT));
    assert_eq!((log.base, &log.entries[..]), (id(11, 2), &entries[2..]));
}

#[test]
#[should_panic(expected = "hard state regressed")]
fn a_second_vote_in_a_term_is_not_written() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[write(2, hard(2, Some(8)), Vec::new())]);
}

#[test]
#[should_panic(expected = "hard state regressed")]
fn a_term_that_goes_back_is_not_written() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[write(2, hard(1, None), Vec::new())]);
}

#[test]
#[should_panic(expected = "cannot append")]
fn a_gap_in_the_log_is_not_written() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[write(2, hard(2, Some(7)), vec![entry(4, 2, b"")])]);
}

#[test]
#[should_panic(expected = "cannot append")]
fn discarded_entries_cannot_be_overwritten() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[discarding(2, id(2, 2))]);
    run(&mut disk, &mut wal, &[write(3, hard(2, Some(7)), vec![entry(2, 2, b"")])]);
}

#[test]
#[should_panic(expected = "cannot append")]
fn terms_do_not_go_back_along_the_log() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[write(2, hard(2, Some(7)), vec![entry(3, 1, b"")])]);
}

#[test]
#[should_panic(expected = "write 1 after 1")]
fn writes_are_planned_in_order() {
    let (mut disk, mut wal) = with_second_segment();
    run(&mut disk, &mut wal, &[write(1, hard(2, Some(7)), Vec::new())]);
}
