//! Pins the archive format. `v1.txt` must never change: a new format needs a new version and file.

use bytes::Bytes;
use quorate_core::archive::{Flaw, Notice, Target};
use quorate_core::types::LeaseId;
use quorate_testkit::store::auth::{add_role, add_user};
use quorate_testkit::store::leases::{grant, put_with};

use super::{Bucket, HOUR, Member, config};

/// Each line has the name of an object or `record`, and the content in hexadecimal.
const V1: &str = include_str!("v1.txt");

pub(super) fn stored() -> (Bucket, Bytes) {
    let mut bucket = Bucket::default();
    for (name, hex) in V1.lines().map(|line| line.split_once(' ').unwrap()) {
        let bytes =
            (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap());
        bucket.objects.insert(name.to_owned(), (bytes.collect(), 0));
    }
    let (record, _) = bucket.objects.remove("record").unwrap();
    (bucket, record)
}

#[test]
fn version_1_is_written_byte_by_byte() {
    let (mut bucket, mut config) = (Bucket { is_down: true, ..Bucket::default() }, config());
    (config.chunk_bytes, config.object_bytes) = (1, 300);
    let mut member = Member::new(&mut bucket, config);
    member.apply(&bucket, [grant(5, 60), put_with("leased", 5)]);
    bucket.is_down = false;
    member.write(&mut bucket, "a");
    member.apply(&bucket, [add_user("alice"), add_role("reader")]);
    member.wait(&mut bucket, 5);
    bucket.objects.insert("record".to_owned(), (member.record.unwrap(), 0));
    let hex = |bytes: &Bytes| format!("{bytes:x}");
    let lines: Vec<_> =
        bucket.objects.iter().map(|(name, (bytes, _))| format!("{name} {}", hex(bytes))).collect();
    assert!(V1.lines().eq(&lines), "the format has changed:\n{}", lines.join("\n"));
}

#[test]
fn version_1_is_read() {
    let (mut bucket, record) = stored();
    let store = bucket.restore(Target::Latest).unwrap().store;
    assert_eq!((store.revision(), store.keys()), (3, 2));
    assert!(store.keys_of(LeaseId(5)).eq([b"leased"]));
    assert_eq!([store.users().users, store.roles().roles], [["alice"], ["reader"]]);

    let id = bucket.catalog().generations()[0].id();
    bucket.processes = 1;
    let mut member = Member::start(&mut bucket, config(), store, Some(record));
    member.wait(&mut bucket, HOUR + 120);
    assert!(member.notices.contains(&Notice::Removed(id)));
}

#[test]
fn any_flipped_bit_truncation_or_misplaced_object_is_detected() {
    let (bucket, _) = stored();
    for object in bucket.catalog().generations()[0].objects() {
        for (name, (bytes, _)) in &bucket.objects {
            assert_eq!(object.verify(bytes).is_ok(), *name == object.listed.name);
        }
        let (bytes, _) = &bucket.objects[&object.listed.name];
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(object.verify(&flipped.into()).is_err());
            assert!(object.verify(&bytes.slice(..bit / 8)).is_err());
        }
    }
}

/// Changes a byte, and corrects the checksum.
fn rewrite(name: &str, bytes: &Bytes, at: usize, value: u8) -> Bytes {
    let mut content = bytes[..bytes.len() - 4].to_vec();
    content[at] = value;
    let sum = crc32c::crc32c(&[name.as_bytes(), &content].concat());
    [&content[..], &sum.to_be_bytes()].concat().into()
}

#[test]
fn a_later_version_is_not_mistaken_for_corruption() {
    let (mut bucket, _) = stored();
    bucket.objects.insert("v2/other".to_owned(), (Bytes::new(), 0));
    let catalog = bucket.catalog();
    assert_eq!(catalog.unrecognized(), ["v2/other"]);
    let object = catalog.generations()[0].objects().next().unwrap();
    let later = rewrite(&object.listed.name, &bucket.objects[&object.listed.name].0, 11, 2);
    assert_eq!(object.verify(&later).unwrap_err().flaw, Flaw::Unsupported);
}

#[test]
fn corruption_before_the_checksum_never_restores_a_wrong_state() {
    let (mut intact, _) = stored();
    let expected = intact.restore(Target::Latest).unwrap().store.full_hash();
    for (name, (bytes, _)) in &intact.objects {
        for (at, value) in (0..bytes.len() - 4).flat_map(|at| [(at, bytes[at] ^ 3), (at, 0)]) {
            let mut bucket = intact.clone();
            bucket.objects.insert(name.clone(), (rewrite(name, bytes, at, value), 0));
            let hash = bucket.restore(Target::Latest).map(|restored| restored.store.full_hash());
            assert!(hash.is_err() || hash == Ok(expected), "byte {at} of {name}");
        }
    }
}

/// Replaces the protobuf tags of messages, which turns commands into others with invalid fields.
#[test]
fn an_entry_that_no_member_proposes_is_a_defect() {
    let (intact, _) = stored();
    let expected = intact.clone().restore(Target::Latest).unwrap().mark.hash;
    let (name, (bytes, _)) = intact.objects.iter().find(|it| it.0.ends_with(".early")).unwrap();
    for at in 0..bytes.len() - 4 {
        for tag in (2..=u8::MAX).step_by(8).filter(|_| bytes[at] % 8 == 2) {
            let mut bucket = intact.clone();
            bucket.objects.insert(name.clone(), (rewrite(name, bytes, at, tag), 0));
            let hash = bucket.restore(Target::Latest).map(|restored| restored.mark.hash);
            assert!(hash.is_err() || hash == Ok(expected), "{tag} at byte {at}");
        }
    }
}
