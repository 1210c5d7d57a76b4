//! Repair of a corrupted WAL.

use std::collections::BTreeMap;

use quorate_core::wal::{Layout, SECTOR, plan_repair, recover};
use quorate_testkit::wal::model::{bootstrapped, entry, hard, id, run, write};
use quorate_testkit::wal::repair::world;

#[test]
fn a_corrupted_wal_is_repaired_or_rejected_without_silent_loss() {
    let mut counts = BTreeMap::<&str, u64>::new();
    for outcome in (0..6000).filter_map(world) {
        *counts.entry(outcome).or_default() += 1;
    }
    println!("{counts:?}");
    assert!(counts.values().all(|count| *count > 200) && counts.len() == 3, "{counts:?}");
}

/// Either the backend belongs to another member, or the newest segment is missing.
#[test]
fn a_wal_is_not_repaired_if_the_backend_has_entries_it_never_held() {
    let layout = Layout { segment_size: 1024 };
    let (mut disk, mut wal) = bootstrapped(layout);
    for number in 1..4 {
        let next = entry(number + 1, 2, &[7; 300]);
        run(&mut disk, &mut wal, &[write(number, hard(2, None), vec![next])]);
    }
    disk.flip(&disk.names()[1], SECTOR + 100, 1);
    let error = recover(&disk, layout).unwrap_err();
    assert!(plan_repair(&disk, id(4, 2), &error).is_ok());
    for stored in [id(4, 1), id(5, 2)] {
        assert_eq!(plan_repair(&disk, stored, &error).err().as_ref(), Some(&error), "{stored}");
    }
}
