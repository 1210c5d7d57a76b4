//! The planted bug that accepts a torn batch. It must be observable, without making the WAL panic.

use quorate_core::random::Random;
use quorate_core::switch;
use quorate_core::wal::{FileOp, Layout, Wal, Write};
use quorate_testkit::wal::disk::Disk;
use quorate_testkit::wal::model::{
    EntrySizes, Model, bootstrapped, entry, hard, reopen, run, write,
};

const LAYOUT: Layout = Layout { segment_size: 16_384 };

/// Writes only the selected sectors of a batch to the open segment.
fn tear(disk: &mut Disk, wal: &mut Wal, torn: Write, mut is_written: impl FnMut(usize) -> bool) {
    let mut ops = Vec::new();
    let _ = wal.plan(&[torn], &mut ops);
    let FileOp::Write { name, offset, bytes } = &ops[0] else { return };
    for at in (0..bytes.len()).step_by(512).filter(|at| is_written(at / 512)) {
        let (offset, bytes) = (offset + at as u64, bytes.slice(at..at + 512));
        disk.run(&FileOp::Write { name: name.clone(), offset, bytes });
    }
}

#[test]
fn a_planted_build_accepts_a_torn_batch() {
    let (mut disk, mut wal) = bootstrapped(LAYOUT);
    run(&mut disk, &mut wal, &[write(1, hard(2, Some(7)), vec![entry(2, 2, b"a")])]);
    let torn = write(2, hard(2, Some(7)), vec![entry(3, 2, &[1; 1200]), entry(4, 2, b"x")]);
    tear(&mut disk, &mut wal, torn, |sector| sector == 0);
    assert_eq!(reopen(&mut disk.clone(), LAYOUT).entries.len(), 2);
    switch::activate(Some("torn-tail-accepted"));
    let mut log = reopen(&mut disk, LAYOUT);
    assert_eq!(log.entries.len(), 3);
    assert!(log.entries[2].command.ends_with(&[0; 100]));
    for number in 1..3 {
        let next = write(number, hard(2, Some(7)), vec![entry(number + 3, 2, b"on")]);
        run(&mut disk, &mut log.wal, &[next]);
    }
    assert_eq!(reopen(&mut disk, LAYOUT).entries.len(), 5);
}

/// Every restart must interpret the torn data in the same way.
#[test]
fn a_planted_build_continues_after_any_torn_batch() {
    switch::activate(Some("torn-tail-accepted"));
    let mut accepted = 0;
    for seed in 0..2000 {
        let mut random = Random::new(seed);
        let sizes = EntrySizes { command: 900, zeros: 2000 };
        let (mut disk, mut wal) = bootstrapped(LAYOUT);
        for _ in 0..3 {
            let mut model = Model::of(&reopen(&mut disk, LAYOUT));
            for number in 1..=1 + random.below(4) {
                let next = model.random_write(number, sizes, &mut random);
                run(&mut disk, &mut wal, std::slice::from_ref(&next));
                model.apply(&next);
            }
            let torn = model.random_write(9, sizes, &mut random);
            tear(&mut disk, &mut wal, torn, |_| random.below(2) == 0);
            let log = reopen(&mut disk, LAYOUT);
            accepted += u64::from(Model::of(&log) != model);
            wal = log.wal;
        }
    }
    assert!(accepted > 1000, "{accepted}");
}
