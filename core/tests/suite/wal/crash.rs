//! WAL recovery after power loss.

use quorate_core::random::Random;
use quorate_core::wal::{FileOp, Found, SECTOR, recover};
use quorate_testkit::wal::crash::{Counts, live};
use quorate_testkit::wal::disk::Disk;
use quorate_testkit::wal::model::{
    Model, bootstrapped, creation, entry, found, hard, layout, reopen, run, write,
};

fn sweep(seeds: std::ops::Range<u64>, fsync_can_fail: bool) -> Counts {
    let mut counts = Counts::new();
    for seed in seeds {
        let run = std::panic::catch_unwind(|| live(seed, fsync_can_fail));
        let Ok(seen) = run else { panic!("seed {seed} (failing syncs: {fsync_can_fail})") };
        for (event, count) in seen {
            *counts.entry(event).or_default() += count;
        }
    }
    println!("{counts:#?}");
    counts
}

#[test]
fn no_crash_loses_or_invents_anything() {
    let counts = sweep(0..2000, false);
    for event in [
        "power losses",
        "process deaths",
        "plans that came through without a receipt",
        "torn tails",
        "deaths during repair",
        "truncations",
        "discards",
        "restarts behind a snapshot",
        "segments",
        "outsized segments",
        "segments removed",
        "segments made ahead",
        "plans that waited for the helper",
        "deaths while a segment was made ahead",
    ] {
        assert!(counts.get(event).is_some_and(|n| *n > 100), "hardly any {event}: {counts:#?}");
    }
}

/// After a failed fsync, the next process still reads the unwritten data from the page cache.
#[test]
fn data_left_in_the_cache_by_a_failed_fsync_is_persisted_before_use() {
    let counts = sweep(100_000..101_000, true);
    assert!(counts["failed syncs"] > 100 && counts["failed syncs of zeros"] > 100, "{counts:#?}");
}

#[test]
#[ignore = "for a night"]
fn many_crashes_neither_lose_nor_invent_entries() {
    sweep(1_000_000..1_100_000, false);
    sweep(1_100_000..1_150_000, true);
}

/// Tries every combination of written and unwritten sectors, including a batch that ends the
/// segment.
#[test]
fn a_batch_is_recovered_only_if_every_sector_was_written() {
    for (segment, full) in [(4096, false), (512 * 6, true)] {
        for mask in 0..1_usize << 4 {
            let (mut disk, mut wal) = bootstrapped(layout(segment));
            let first = write(1, hard(2, None), vec![entry(2, 2, b"first")]);
            run(&mut disk, &mut wal, std::slice::from_ref(&first));
            let mut model = Model::bootstrapped();
            model.apply(&first);
            let next = write(2, hard(3, Some(1)), vec![entry(3, 3, &[0; 1700])]);
            let mut ops = Vec::new();
            let _ = wal.plan(std::slice::from_ref(&next), &mut ops);
            let FileOp::Write { name, offset, bytes } = &ops[0] else { panic!("{}", ops[0]) };
            assert_eq!(offset + bytes.len() as u64 == segment, full);
            for sector in (0..4).filter(|sector| mask >> sector & 1 == 1) {
                let (at, name) = (sector * SECTOR, name.clone());
                let (offset, bytes) = (offset + at as u64, bytes.slice(at..at + SECTOR));
                disk.run(&FileOp::Write { name, offset, bytes });
            }
            let mut log = reopen(&mut disk, layout(segment));
            if mask == 15 {
                model.apply(&next);
            }
            assert_eq!(Model::of(&log), model, "sectors {mask:04b}");
            assert_eq!(log.torn, if mask == 0 || mask == 15 { 0 } else { 2048 });
            // A torn batch stays discarded after later writes.
            let other = write(1, hard(5, Some(2)), Vec::new());
            run(&mut disk, &mut log.wal, std::slice::from_ref(&other));
            model.apply(&other);
            assert_eq!(Model::of(&reopen(&mut disk, layout(segment))), model);
        }
    }
}

/// Interrupts WAL creation at every point, and likewise a second attempt that finds the first one's
/// temporary file.
#[test]
fn an_interrupted_bootstrap_is_atomic() {
    let ops = creation();
    let ends = (0..=ops.len()).flat_map(|first| (0..=ops.len()).map(move |second| (first, second)));
    for (first, second) in ends {
        for seed in 0..200 {
            let (mut disk, mut random) = (Disk::default(), Random::new(seed));
            for done in [first, second] {
                if let Ok(Found::Nothing) = recover(&disk, layout(4096)) {
                    disk.run_all(&ops[..done]);
                }
                disk.lose_power(&mut random);
                let log = found(recover(&disk, layout(4096)));
                assert!(done < ops.len() || log.is_some());
                assert!(log.is_none_or(|log| Model::of(&log) == Model::bootstrapped()));
            }
        }
    }
}
