//! Corrupts real files, and compares the salvaged store with the intact one.

mod fixture;

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::{env, fs, io};

use quorate_core::random::Random;
use quorate_core::types::{LeaseId, Term};

use self::fixture::{CheckpointTarget, Fixture, key_values, round_trip};
use crate::backend::tests::{files, scratch, written};
use crate::startup::offline::Salvage;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    Byte,
    Zeros,
    Garbage,
    Truncated,
    Missing,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Outcome {
    Complete,
    Incomplete,
    WithoutAuth,
}

/// Checks what holds for every salvage. Returns the number of keys that lack their current value.
fn check(member: &Fixture, context: &str) -> (Outcome, usize) {
    let before = files(&member.path(""));
    let (Salvage { store, losses, .. }, outcome) = match member.salvage(false) {
        Ok(found) if found.losses.is_empty() => (found, Outcome::Complete),
        Ok(found) => (found, Outcome::Incomplete),
        Err(error) => {
            assert!(
                error.contains("--without-auth") && !error.contains("secret"),
                "{context}: {error}"
            );
            (member.salvage(true).unwrap(), Outcome::WithoutAuth)
        }
    };
    let (intact, context) = (&member.store, format!("{context}: {losses:?}"));
    let restored = round_trip(&store, &scratch().path().join("backup"));
    if outcome == Outcome::Complete {
        assert_eq!(store.full_hash(), intact.full_hash(), "{context}");
    } else {
        assert!(restored.compact_revision() > intact.revision() + 1, "{context}");
    }
    if outcome == Outcome::WithoutAuth {
        assert!(!restored.auth().is_enabled() && restored.users().users.is_empty(), "{context}");
    } else {
        assert_eq!(store.auth().revision(), intact.auth().revision(), "{context}");
        assert_eq!(restored.auth().is_enabled(), intact.auth().is_enabled(), "{context}");
        assert_eq!(restored.users().users, intact.users().users, "{context}");
        let [ours, theirs] = [&restored, intact].map(|it| it.role("dev").map(|role| role.perm));
        assert_eq!(ours, theirs, "{context}");
    }
    let found = key_values(&restored);
    for kv in found.values() {
        assert!(member.proposed.contains(&(kv.key.clone(), kv.value.clone())), "{context}");
    }
    assert!(!context.contains("secret") && before == files(&member.path("")), "{context}");
    let lost = key_values(intact).into_values();
    (outcome, lost.filter(|kv| found.get(&kv.key).is_none_or(|it| it.value != kv.value)).count())
}

#[test]
fn random_corruption_of_every_file_is_harmless_or_reported() {
    corrupt_every_file(3);
}

/// `SALVAGE_SEEDS` sets the number of data directories.
#[test]
#[ignore = "long: run `make test-long`"]
fn random_corruption_of_every_file_is_harmless_or_reported_at_length() {
    corrupt_every_file(env::var("SALVAGE_SEEDS").map_or(8, |seeds| seeds.parse().unwrap()));
}

fn corrupt_every_file(seeds: u64) {
    use Fault::{Byte, Garbage, Missing, Truncated, Zeros};
    let mut outcomes = BTreeMap::<_, usize>::new();
    for seed in 0..seeds {
        let (member, mut random) = (Fixture::random(seed), Random::new(seed));
        let segments = files(&member.path("wal")).into_keys();
        let newest = segments.filter(|path| path.extension().is_some()).max().unwrap();
        for (path, intact) in files(&member.path("")) {
            for fault in [Byte, Byte, Byte, Byte, Zeros, Garbage, Truncated, Missing] {
                let mut bytes = intact.clone();
                bytes.resize(bytes.len().max(1), 0);
                let at = random.below(bytes.len() as u64) as usize;
                let end = bytes.len().min(at + (16 << random.below(9)));
                match fault {
                    Byte => bytes[at] ^= 1 + random.below(255) as u8,
                    Zeros => bytes[at..end].fill(0),
                    Garbage => bytes[at..end].fill_with(|| random.below(256) as u8),
                    Truncated | Missing => bytes.truncate(at),
                }
                match fault {
                    Missing => fs::remove_file(&path).unwrap(),
                    Byte | Zeros | Garbage | Truncated => fs::write(&path, bytes).unwrap(),
                }
                // These can leave exactly what an earlier crash would have left (`wal/scan.rs`).
                let is_undetectable = path == newest
                    && (fault == Missing || fault == Zeros && end - at >= 512)
                    && member.salvage(false).is_ok_and(|found| !found.is_corrupt);
                if !is_undetectable {
                    let context = format!("seed {seed}: {fault:?} in {path:?} at {at}..{end}");
                    let (outcome, lost) = check(&member, &context);
                    let name = path.to_str().unwrap();
                    let has_data =
                        ["1/tables/", ".jnl", ".wal", ".snap"].map(|it| name.contains(it));
                    assert!(has_data.contains(&true) || outcome == Outcome::Complete, "{context}");
                    assert!(
                        fault != Byte || lost < member.store.keys() / 2,
                        "{context}: lost {lost}"
                    );
                    *outcomes.entry(outcome).or_default() += 1;
                }
                fs::write(&path, &intact).unwrap();
            }
        }
    }
    println!("{outcomes:?}");
    let minimum = 20 * seeds.min(8) as usize / 8;
    assert!(outcomes.len() == 3 && outcomes.values().all(|count| *count > minimum), "{outcomes:?}");
}

/// A member with auth and ten values of one block each, which only the backend has.
fn with_values(target: CheckpointTarget) -> Fixture {
    let mut member = Fixture::new();
    member.enable_auth();
    member.permit(true);
    for n in 0..10 {
        member.put(&format!("k{n}"), &format!("value{n}{}", ".".repeat(5000)), 0);
    }
    member.checkpoint(target);
    member
}

#[test]
fn a_preallocated_segment_is_no_loss_unless_a_segment_before_it_is_missing() {
    for (gap, expected) in [(0, Outcome::Complete), (1, Outcome::WithoutAuth)] {
        let mut member = with_values(CheckpointTarget::Table);
        member.stop();
        let names = fs::read_dir(member.path("wal")).unwrap().map(|it| it.unwrap().file_name());
        let sequences = names
            .filter_map(|name| u64::from_str_radix(name.to_str()?.strip_suffix(".wal")?, 16).ok());
        let next = sequences.max().unwrap() + 1 + gap;
        fs::write(member.path(&format!("wal/{next:016x}.tmp")), "").unwrap();
        assert_eq!(check(&member, "a temporary segment").0, expected, "{gap} are missing");
    }
}

#[test]
fn a_bad_byte_in_a_value_costs_at_most_that_value() {
    for (target, expected) in [
        (CheckpointTarget::Table, (Outcome::Incomplete, 1)),
        (CheckpointTarget::Flushed, (Outcome::Complete, 0)),
        (CheckpointTarget::Journal, (Outcome::Complete, 0)),
    ] {
        // The first shares its block with the position, and the last precedes the auth rows.
        for value in ["value0", "value5", "value9"] {
            let mut member = with_values(target);
            member.put("later", "in the WAL", 0);
            member.stop();
            member.corrupt("store", value);
            assert_eq!(check(&member, value), expected, "{value}");
        }
    }
}

#[test]
fn a_snapshot_loses_only_its_corrupt_block() {
    let mut member = with_values(CheckpointTarget::Snapshot);
    member.put("later", "in the WAL", 0);
    member.stop();
    // The first batch of the segment records the snapshot.
    let (segment, mut bytes) = files(&member.path("wal")).pop_first().unwrap();
    bytes[512] ^= 1;
    fs::write(segment, bytes).unwrap();
    assert_eq!(check(&member, "WAL"), (Outcome::Complete, 0));
    member.corrupt("snap", "value5");
    assert_eq!(check(&member, "snapshot"), (Outcome::Incomplete, 1));
}

#[test]
fn headers_indexes_filters_and_trailers_are_dispensable() {
    let mut member = with_values(CheckpointTarget::Table);
    member.put("later", &"in the WAL".repeat(100), 0);
    member.stop();
    let (table, intact) = files(&member.path("store/keyspaces/1/tables")).pop_first().unwrap();
    let index = intact.windows(5).position(|it| it == b"LSM\x03\x01").unwrap();
    for at in (0..33).chain(index..intact.len()).step_by(7) {
        let mut bytes = intact.clone();
        bytes[at] ^= 0x81;
        fs::write(&table, bytes).unwrap();
        assert_eq!(check(&member, "table"), (Outcome::Complete, 0), "byte {at}");
    }
    let (segment, mut bytes) = files(&member.path("wal")).pop_first().unwrap();
    let unused = written(&bytes).next_multiple_of(512);
    bytes[..1024].fill(0);
    bytes[unused + 9] = 1;
    fs::write(segment, bytes).unwrap();
    assert_eq!(check(&member, "WAL"), (Outcome::Complete, 0));
}

#[test]
fn a_lost_revocation_requires_omitting_auth() {
    for target in [Some(CheckpointTarget::Table), None] {
        let mut member = with_values(CheckpointTarget::Table);
        member.permit(false);
        member.put("with the revocation", "v", 0);
        target.into_iter().for_each(|target| member.checkpoint(target));
        member.stop();
        member.corrupt("", "with the revocation");
        assert_eq!(check(&member, "revocation"), (Outcome::WithoutAuth, 1));
    }
}

#[test]
fn entries_after_a_corrupt_one_are_applied_and_conditional_ones_reported() {
    let mut member = with_values(CheckpointTarget::Table);
    member.put("before", "v", 0);
    member.put("large", &format!("{0}marked{0}", ".".repeat(1000)), 0);
    member.create("large", "only if absent");
    member.put("after", "v", 0);
    member.stop();
    member.corrupt("wal", "marked");
    assert_eq!(check(&member, "WAL"), (Outcome::Incomplete, 1));
    let losses = member.salvage(false).unwrap().losses;
    assert_eq!(losses[0], "WAL entry 17 is missing");
    assert!(losses[1].ends_with("may differ from what clients saw: WAL entry 18"), "{losses:?}");
}

#[test]
fn one_lost_entry_cannot_have_enabled_auth() {
    for lost in ["second", "last"] {
        let mut member = Fixture::new();
        for key in ["first", "second", "last"] {
            member.put(key, "v", 0);
            member.sync();
        }
        member.stop();
        member.corrupt("wal", lost);
        assert_eq!(check(&member, lost), (Outcome::Incomplete, 1));
    }
}

#[test]
fn entries_that_a_lost_batch_replaced_are_not_trusted() {
    let mut member = with_values(CheckpointTarget::Table);
    let committed = member.store.clone();
    member.put("uncommitted", "v", 0);
    member.sync();
    (member.store, member.term) = (committed, Term(2));
    member.permit(false);
    member.sync();
    member.put("later", "v", 0);
    member.stop();
    member.corrupt("wal", "guarded");
    assert_eq!(check(&member, "replaced"), (Outcome::WithoutAuth, 0));
}

#[test]
fn a_lost_lease_is_granted_again() {
    let (mut member, id) = (Fixture::new(), i64::from_be_bytes(*b"thelease"));
    member.grant(id);
    member.put("stored", &".".repeat(5000), id);
    member.checkpoint(CheckpointTarget::Table);
    member.put("logged", "v", id);
    member.stop();
    let (table, mut bytes) = files(&member.path("store/keyspaces/1/tables")).pop_first().unwrap();
    let at = bytes.windows(8).position(|it| it == b"thelease").unwrap();
    bytes[at] = 0;
    fs::write(table, bytes).unwrap();
    assert_eq!(check(&member, "lease"), (Outcome::Incomplete, 0));
    let Salvage { store, losses, .. } = member.salvage(false).unwrap();
    assert_eq!(store.keys_of(LeaseId(id)).count(), 2);
    assert!(losses.concat().contains(&format!("expire: {id:x}")), "{losses:?}");
}

#[test]
fn a_read_error_costs_only_its_sector() {
    struct BadSector;
    impl FileExt for BadSector {
        fn read_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<usize> {
            bytes.fill(1);
            let is_bad = (offset..offset + bytes.len() as u64).contains(&1500);
            if is_bad { Err(rustix::io::Errno::IO.into()) } else { Ok(bytes.len()) }
        }

        fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
            panic!("a salvage does not write")
        }
    }
    let mut bytes = vec![0; 1536];
    super::file::fill(&BadSector, 512, &mut bytes);
    assert_eq!(bytes, [[1; 512], [0xff; 512], [1; 512]].concat());
}
