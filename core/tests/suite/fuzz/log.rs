//! Fuzzes WAL recovery and repair.

use quorate_core::types::{HardState, Index, LogId};
use quorate_core::wal::{Damage, Found, Layout, Recovered, SECTOR, owner, plan_repair, recover};
use quorate_fuzz::fuzz::Fuzz;
use quorate_testkit::wal::disk::Disk;
use quorate_testkit::wal::model::{EntrySizes, Model, entry, grown, reopen, run, write};

use crate::wal::forge::forge;

const SEGMENT: usize = 2048;
const LAYOUT: Layout = Layout { segment_size: SEGMENT as u64 };
const PROMISED: &str = "promised.wal";

/// Splits an input into WAL segments. A trailing sector may be `promised.wal`, the record of lost
/// entries.
fn files(input: &[u8], fix_checksums: bool) -> Disk {
    let mut disk = Disk::default();
    for (at, bytes) in input.chunks(SEGMENT).enumerate() {
        let mut bytes = bytes.to_vec();
        let name = match bytes.len() {
            SECTOR if bytes.starts_with(b"promised") => PROMISED.to_owned(),
            _ => format!("{:016x}.wal", at + 1),
        };
        if fix_checksums && name == PROMISED {
            let sum = crc32c::crc32c(&bytes[..SECTOR - 4]);
            bytes[SECTOR - 4..].copy_from_slice(&sum.to_le_bytes());
        } else if fix_checksums && bytes.len().is_multiple_of(SECTOR) {
            forge(&mut bytes);
        }
        disk.replace(&name, bytes);
    }
    disk
}

/// Returns the seeds: intact WALs, and repaired ones that have lost entries.
fn logs() -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for seed in 0..12 {
        let mut disk = grown(LAYOUT, seed, 14, EntrySizes { command: 80, zeros: 300 });
        all.push(joined(&disk));
        let names = disk.names();
        disk.flip(&names[0], SECTOR + 40, 1);
        if let Err(error) = recover(&disk, LAYOUT)
            && let Ok(planned) = plan_repair(&disk, LogId::default(), &error)
        {
            disk.run_all(&planned.plan);
            all.push(joined(&disk));
        }
    }
    all
}

fn joined(disk: &Disk) -> Vec<u8> {
    disk.names().iter().flat_map(|name| disk.bytes(name)).copied().collect()
}

#[test]
fn fuzz_log() {
    Fuzz::new("log").seeds(logs()).words(["promised", "quorate\n"]).tried(15_000).run(|input| {
        for fix_checksums in [false, true] {
            let mut disk = files(input, fix_checksums);
            let _ = owner(&disk);
            match recover(&disk, LAYOUT) {
                Ok(Found::Log(log)) => check_reopen_and_append(&mut disk, &log),
                Ok(Found::Nothing) => {}
                Err(error) => check_repair(&mut disk, &error),
            }
        }
    });
}

/// Checks that the recovered log is unchanged by its repairs, and accepts another entry.
fn check_reopen_and_append(disk: &mut Disk, log: &Recovered) {
    disk.run_all(&log.repairs);
    let before = Model::of(log);
    let mut again = reopen(disk, LAYOUT);
    assert_eq!(Model::of(&again), before, "the repairs have changed the log");
    let (HardState { term, .. }, Index(last)) = (before.hard, before.last().index);
    let (Some(next), Some(term)) = (last.checked_add(1), term.0.checked_add(1)) else { return };
    let hard = HardState { term: quorate_core::types::Term(term), vote: None };
    let next = entry(next, term, b"one more");
    run(disk, &mut again.wal, &[write(1, hard, vec![next.clone()])]);
    assert_eq!(reopen(disk, LAYOUT).entries.last(), Some(&next));
}

/// Checks that a corrupted WAL is either left alone or replaced by a valid one.
fn check_repair(disk: &mut Disk, error: &Damage) {
    assert!(!error.to_string().is_empty());
    if let Ok(planned) = plan_repair(disk, LogId::default(), error) {
        disk.run_all(&planned.plan);
        let repaired = reopen(disk, LAYOUT);
        assert_eq!((repaired.identity, repaired.lost_through), (planned.identity, planned.lost));
    }
}
