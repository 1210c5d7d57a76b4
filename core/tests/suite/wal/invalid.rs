//! Invalid WAL contents: garbage, forgeries with valid checksums, and other members' files.

use bytes::Bytes;
use quorate_core::random::Random;
use quorate_core::startup::check_consistency;
use quorate_core::store::Store;
use quorate_core::types::{ClusterId, LogId, NodeId};
use quorate_core::wal::{
    Damage, FileOp, Flaw, Found, Identity, Layout, ReadDisk, SECTOR, Wal, Write, plan_repair,
    recover,
};
use quorate_testkit::wal::disk::Disk;
use quorate_testkit::wal::model::{
    self, EntrySizes, bootstrap_entry, bootstrapped, entry, hard, layout, run, write,
};

use super::forge::forge;

const LAYOUT: Layout = Layout { segment_size: 4096 };

fn garbage(random: &mut Random, len: usize) -> Vec<u8> {
    (0..len).map(|_| u8::try_from(random.below(256)).unwrap()).collect()
}

fn pick(random: &mut Random, len: usize) -> usize {
    usize::try_from(random.below(len as u64)).unwrap()
}

fn grown(seed: u64) -> Disk {
    model::grown(LAYOUT, seed, 12, EntrySizes { command: 600, zeros: 900 })
}

#[test]
fn forging_leaves_a_valid_segment_unchanged() {
    for seed in 0..50 {
        let disk = grown(seed);
        for name in disk.names() {
            let mut bytes = disk.bytes(&name).to_vec();
            forge(&mut bytes);
            assert_eq!(bytes, disk.bytes(&name));
        }
    }
}

#[test]
fn garbage_is_rejected_and_never_panics() {
    let mut random = Random::new(11);
    for _ in 0..3000 {
        let mut disk = Disk::default();
        for sequence in 1..=1 + random.below(3) {
            let len = pick(&mut random, 5000);
            disk.replace(&format!("{sequence:016x}.wal"), garbage(&mut random, len));
        }
        assert!(recover(&disk, LAYOUT).is_err());
    }
}

#[test]
fn forgeries_with_valid_checksums_never_panic() {
    let (mut rejected, mut accepted) = (0, 0);
    for seed in 0..6000 {
        let mut random = Random::new(seed);
        let mut disk = grown(seed % 40);
        let names = disk.names();
        let name = &names[pick(&mut random, names.len())];
        let mut bytes = disk.bytes(name).to_vec();
        for _ in 0..=random.below(3) {
            // Lengths and positions are in roughly the first hundred bytes of a sector.
            let at = pick(&mut random, bytes.len() / SECTOR) * SECTOR + pick(&mut random, 112);
            bytes[at] = [0, 1, 255, u8::try_from(random.below(256)).unwrap()][pick(&mut random, 4)];
        }
        forge(&mut bytes);
        disk.replace(name, bytes);
        match recover(&disk, LAYOUT) {
            Ok(Found::Log(log)) => {
                accepted += 1;
                let indexes = (log.base.index.0 + 1..).zip(&log.entries);
                assert!(indexes.into_iter().all(|(index, entry)| entry.index.0 == index));
            }
            Ok(Found::Nothing) => panic!("seed {seed}: the log vanished"),
            Err(error) => {
                rejected += 1;
                assert!(!error.to_string().is_empty());
            }
        }
    }
    println!("{rejected} refused, {accepted} taken");
    assert!(rejected > 1000 && accepted > 100);
}

/// Offsets in a three-sector batch that follows a one-sector batch. `record.rs` shows the layout.
const BATCH: usize = 1024;
const COUNT: usize = BATCH + 16 + 4;
const FLAGS: usize = BATCH + 16 + 8;
const HEAD_TERM: usize = BATCH + 16 + 16;
const HEAD_LAST: usize = BATCH + 16 + 32;
const MARK: usize = BATCH + 16 + 48;
const RECORD: usize = BATCH + 16 + 64;
const TAIL_TERM: usize = BATCH + 3 * SECTOR - 32;
const TAIL_LAST: usize = BATCH + 3 * SECTOR - 16;

fn forged(changes: &[(usize, u8)]) -> Result<Found, Damage> {
    let (mut disk, mut wal) = bootstrapped(LAYOUT);
    run(&mut disk, &mut wal, &[write(1, hard(3, Some(5)), vec![entry(2, 3, b"a")])]);
    run(&mut disk, &mut wal, &[write(2, hard(3, Some(5)), vec![entry(3, 3, &[9; 1300])])]);
    let name = "0000000000000002.wal";
    let mut bytes = disk.bytes(name).to_vec();
    for (at, byte) in changes {
        bytes[*at] = *byte;
    }
    forge(&mut bytes);
    disk.replace(name, bytes);
    recover(&disk, LAYOUT)
}

#[test]
fn inconsistent_content_is_rejected_despite_valid_checksums() {
    assert!(forged(&[]).is_ok());
    let cases: &[(&[(usize, u8)], &str)] = &[
        (&[(FLAGS, 2)], "the batch header is invalid"),
        (&[(FLAGS, 1)], "the batch header is invalid"),
        (&[(COUNT, 2)], "the batch contains an entry with an invalid index or term"),
        (&[(COUNT + 3, 255)], "the records overflow the batch"),
        (&[(RECORD + 17, 200)], "the records overflow the batch"),
        (&[(COUNT, 0)], "the batch has trailing data"),
        (&[(RECORD + 17, 4)], "the batch has trailing data"),
        (&[(TAIL_TERM, 4)], "the batch trailer does not match its header"),
        (&[(TAIL_LAST, 4)], "the batch trailer does not match its header"),
        (&[(HEAD_TERM, 2), (TAIL_TERM, 2)], "the batch reverts the hard state"),
        (&[(HEAD_TERM + 8, 6), (TAIL_TERM + 8, 6)], "the batch reverts the hard state"),
        (&[(HEAD_TERM + 8, 0), (TAIL_TERM + 8, 0)], "the batch reverts the hard state"),
        (&[(HEAD_LAST, 4), (TAIL_LAST, 4)], "the last entry does not match the batch header"),
        (&[(RECORD, 4)], "the batch contains an entry with an invalid index or term"),
        (&[(RECORD, 0)], "the batch contains an entry with an invalid index or term"),
        (&[(RECORD + 8, 2)], "the batch contains an entry with an invalid index or term"),
        (&[(RECORD + 8, 4)], "the batch contains an entry with an invalid index or term"),
        (&[(RECORD + 8, 0)], "the batch contains an entry with an invalid index or term"),
        (&[(MARK, 9), (MARK + 8, 3)], "the batch discards entries that are not in the log"),
        (&[(MARK, 2), (MARK + 8, 2)], "the batch discards entries that are not in the log"),
        (&[(MARK + 8, 3)], "the batch discards entries that are not in the log"),
        (&[(FLAGS, 1), (MARK + 8, 3)], "the batch restarts the log at an invalid position"),
        (
            &[(FLAGS, 1), (MARK, 2), (MARK + 8, 4)],
            "the batch restarts the log at an invalid position",
        ),
        (&[(BATCH + SECTOR + 4, 3)], "the sectors disagree on the length of the batch"),
        (&[(BATCH + 4, 4)], "the sectors disagree on the length of the batch"),
        (&[(BATCH + 2 * SECTOR + 6, 1)], "the sectors disagree on the length of the batch"),
        (&[(48, 2)], "the header is inconsistent"),
        (&[(96 + 7, 255)], "the header is inconsistent"),
    ];
    for (changes, expected) in cases {
        match forged(changes) {
            Err(Damage::Broken { flaw: Flaw::Content(message), .. }) => {
                assert_eq!(message, *expected, "{changes:?}");
            }
            other => panic!("{changes:?} instead of {expected}: {other:?}"),
        }
    }
}

#[test]
fn a_batch_cannot_be_longer_than_its_records_need() {
    let zeroed: Vec<_> = (RECORD..BATCH + SECTOR)
        .chain(BATCH + SECTOR + 16..BATCH + 2 * SECTOR)
        .chain(BATCH + 2 * SECTOR + 16..TAIL_TERM)
        .chain([COUNT])
        .map(|at| (at, 0))
        .collect();
    let flaw = Flaw::Content("the batch has trailing data");
    let file = String::from("0000000000000002.wal");
    let expected = Damage::Broken { file, offset: 1024, flaw };
    assert_eq!(forged(&zeroed).err(), Some(expected));
}

#[test]
fn a_torn_batch_cannot_extend_beyond_the_file() {
    let mut changes: Vec<_> = (BATCH..BATCH + 2 * SECTOR).map(|at| (at, 0)).collect();
    assert!(matches!(forged(&changes), Ok(Found::Log(log)) if log.torn == 3 * SECTOR as u64));
    changes.push((BATCH + 2 * SECTOR + 7, 1));
    let flaw = Flaw::Content("the sectors disagree on the length of the batch");
    let file = String::from("0000000000000002.wal");
    let offset = (BATCH + 2 * SECTOR) as u64;
    assert_eq!(forged(&changes).err(), Some(Damage::Broken { file, offset, flaw }));
}

#[test]
fn an_unsupported_version_is_distinguished_from_corruption() {
    let mut disk = grown(3);
    let name = disk.names()[0].clone();
    let mut bytes = disk.bytes(&name).to_vec();
    bytes[8] = 2;
    forge(&mut bytes);
    disk.replace(&name, bytes);
    let error = recover(&disk, LAYOUT).err();
    assert_eq!(error, Some(Damage::Broken { file: name, offset: 0, flaw: Flaw::Version(2) }));
    let text = error.map(|error| error.to_string()).unwrap();
    assert!(text.contains("format version 2, but this release supports only version 1"), "{text}");
}

#[test]
fn two_members_segments_do_not_mix() {
    let other_member = Identity { cluster: ClusterId(0xc1), member: NodeId(0xb0b) };
    let mut others = Disk::default();
    let mut ops = Vec::new();
    Wal::create(other_member, bootstrap_entry(), &mut ops);
    others.run_all(&ops);
    let Ok(Found::Log(mut log)) = recover(&others, LAYOUT) else { panic!("it was made") };
    run(&mut others, &mut log.wal, &[write(1, hard(2, None), vec![entry(2, 2, b"theirs")])]);

    let (mut disk, _) = bootstrapped(LAYOUT);
    let name = "0000000000000002.wal";
    disk.replace(name, others.bytes(name).to_vec());
    let error = recover(&disk, LAYOUT).err();
    assert!(matches!(&error, Some(Damage::Stranger { file, found, .. })
        if file == name && *found == other_member));
    let text = error.map(|error| error.to_string()).unwrap();
    assert!(text.contains("belongs to member b0b of cluster c1"), "{text}");
}

#[test]
fn a_renamed_segment_is_rejected() {
    let (mut disk, mut wal) = bootstrapped(LAYOUT);
    run(&mut disk, &mut wal, &[write(1, hard(1, None), Vec::new())]);
    let bytes = disk.bytes("0000000000000001.wal").to_vec();
    disk.replace("0000000000000003.wal", bytes);
    let flaw = Flaw::Renamed(1);
    let expected = Damage::Broken { file: "0000000000000003.wal".into(), offset: 0, flaw };
    assert_eq!(recover(&disk, LAYOUT).err(), Some(expected));
}

/// An operator has restored only one of the two from a copy.
#[test]
fn a_mismatched_wal_and_backend_are_rejected() {
    let (mut disk, mut wal) = bootstrapped(LAYOUT);
    let mark =
        Write { compact_through: Some(model::id(2, 1)), ..write(2, hard(2, None), Vec::new()) };
    let entries = vec![entry(2, 1, b""), entry(3, 1, b""), entry(4, 2, b"")];
    run(&mut disk, &mut wal, &[write(1, hard(2, None), entries)]);
    run(&mut disk, &mut wal, &[mark]);
    let log = model::reopen(&mut disk, LAYOUT);
    for (terms, message) in [
        (&[1][..], Some("put back the original backend directory")),
        (&[1, 1], None),
        (&[1, 1, 1, 2], None),
        (&[1, 1, 1, 2, 2], Some("put back the original WAL directory")),
        (&[1, 1, 2], Some("restore both from the same copy")),
    ] {
        let mut store = Store::new();
        for (index, term) in (1..).zip(terms) {
            store.apply(&[entry(index, *term, b"")]);
        }
        let rejected = check_consistency(&log, &store).err();
        assert_eq!(rejected.is_some(), message.is_some(), "{terms:?}: {rejected:?}");
        assert!(rejected.is_none_or(|reason| reason.ends_with(message.unwrap())), "{terms:?}");
    }
}

#[test]
fn only_stray_files_that_resemble_segments_are_rejected() {
    for (name, is_rejected) in [
        ("lost+found", false),
        ("LOCK", false),
        ("snap", false),
        ("notes.tmp", false),
        ("0000000000000001.wal.bak", false),
        ("._0000000000000001.wal", false),
        ("0000000000000002.wal.bak", true),
        ("000000000000000A.wal", true),
        ("0000000000000000.wal", true),
        ("ffffffffffffffff.wal", true),
        ("00000000000000002.wal", true),
        ("2.wal", true),
        ("0000000000000002", true),
        ("old.wal", true),
    ] {
        let (mut disk, _) = bootstrapped(LAYOUT);
        disk.replace(name, Vec::new());
        let rejected = matches!(recover(&disk, LAYOUT), Err(Damage::Name { file }) if file == name);
        assert_eq!(rejected, is_rejected, "{name}");
    }
}

#[test]
fn a_directory_without_a_log_holds_nothing() {
    let mut disk = Disk::default();
    assert!(matches!(recover(&disk, LAYOUT), Ok(Found::Nothing)));
    disk.run(&FileOp::Create { name: "0000000000000001.tmp".into(), size: 99, filled: true });
    assert!(matches!(recover(&disk, LAYOUT), Ok(Found::Nothing)));
    disk.run(&FileOp::Create { name: "0000000000000002.tmp".into(), size: 99, filled: true });
    assert!(matches!(recover(&disk, LAYOUT), Err(Damage::Missing { .. })));
}

#[test]
fn an_unreadable_directory_is_not_treated_as_empty() {
    struct Unreadable;
    impl ReadDisk for Unreadable {
        type Error = &'static str;
        fn list(&self) -> Result<Vec<String>, &'static str> {
            Err("input/output error")
        }
        fn read(&self, _: &str) -> Result<Bytes, &'static str> {
            Err("input/output error")
        }
    }
    let error = recover(&Unreadable, layout(4096)).err().map(|error| error.to_string());
    let expected = "cannot read the WAL directory: input/output error";
    assert_eq!(error.as_deref(), Some(expected));
}

/// A forged last index must not overflow `u64` in the planner.
#[test]
fn a_log_at_the_maximum_index_is_recovered() {
    let (mut disk, mut wal) = bootstrapped(LAYOUT);
    let last = model::id(u64::MAX, 1);
    let mark = Write { compact_through: Some(last), ..write(1, hard(1, None), Vec::new()) };
    run(&mut disk, &mut wal, &[mark]);
    let Ok(Found::Log(log)) = recover(&disk, LAYOUT) else { panic!("it was made") };
    assert_eq!(log.base, last);
}

/// Every segment is created with space for its first batch. A smaller one is neither read nor
/// repaired.
#[test]
fn a_segment_too_small_for_a_batch_is_rejected() {
    const SIZE: usize = 40;
    let (mut disk, mut wal) = bootstrapped(LAYOUT);
    run(&mut disk, &mut wal, &[write(1, hard(1, None), Vec::new())]);
    let name = disk.names().pop().unwrap();
    let mut bytes = disk.bytes(&name).to_vec();
    bytes[SIZE..SIZE + 8].copy_from_slice(&100_u64.to_le_bytes());
    forge(&mut bytes);
    disk.replace(&name, bytes);
    let error = recover(&disk, LAYOUT).unwrap_err();
    let flaw = Flaw::Content("the header is inconsistent");
    assert_eq!(error, Damage::Broken { file: name, offset: 0, flaw });
    let error = Damage::Missing { file: "another".into(), needed_by: "it".into() };
    assert!(plan_repair(&disk, LogId::default(), &error).is_err());
}
