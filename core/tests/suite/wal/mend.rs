//! Repair of a corrupted WAL.

use std::collections::BTreeMap;

use quorate_core::wal::{Layout, SECTOR, mend, recover};
use quorate_testkit::wal::model::{entry, founded, hard, id, run, write};
use quorate_testkit::wal::repair::world;

#[test]
fn a_damaged_log_is_mended_or_refused_and_never_forgets_a_promise() {
    let mut counts = BTreeMap::<&str, u64>::new();
    for outcome in (0..6000).filter_map(world) {
        *counts.entry(outcome).or_default() += 1;
    }
    println!("{counts:?}");
    assert!(counts.values().all(|count| *count > 200) && counts.len() == 3, "{counts:?}");
}

/// Either the backend belongs to another member, or the newest segment is missing.
#[test]
fn a_log_is_not_mended_if_its_store_has_entries_that_were_never_in_it() {
    let layout = Layout { segment_size: 1024, planted: None };
    let (mut disk, mut wal) = founded(layout);
    for number in 1..4 {
        let next = entry(number + 1, 2, &[7; 300]);
        run(&mut disk, &mut wal, &[write(number, hard(2, None), vec![next])]);
    }
    disk.flip(&disk.names()[1], SECTOR + 100, 1);
    let damage = recover(&disk, layout).unwrap_err();
    assert!(mend(&disk, layout, id(4, 2), &damage).is_ok());
    for stored in [id(4, 1), id(5, 2)] {
        assert_eq!(mend(&disk, layout, stored, &damage).err().as_ref(), Some(&damage), "{stored}");
    }
}
