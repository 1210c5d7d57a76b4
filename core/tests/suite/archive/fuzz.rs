//! Fuzzes the names and contents of an archive's objects, and a member's record of its generations.

use std::time::Duration;

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use quorate_core::archive::{Report, Target};
use quorate_core::types::{ClusterId, Index, NodeId};
use quorate_core::wal::Identity;
use quorate_fuzz::fuzz::Fuzz;

use super::format::stored;
use super::{Bucket, Member, config};

/// Separates the names and contents in an input. The stored archive does not contain it.
const SEPARATOR: u8 = 0xf9;

fn unsealed(object: &[u8]) -> &[u8] {
    &object[..object.len() - size_of::<u32>()]
}

fn sealed(name: &str, content: &[u8]) -> Bytes {
    [content, &crc32c_append(crc32c(name.as_bytes()), content).to_be_bytes()].concat().into()
}

fn packed(bucket: &Bucket) -> Vec<u8> {
    let fields = bucket.objects.iter().flat_map(|(name, it)| [name.as_bytes(), unsealed(&it.0)]);
    fields.collect::<Vec<_>>().join(&SEPARATOR)
}

fn unpacked(input: &[u8]) -> Bucket {
    let (mut bucket, mut fields) = (Bucket::default(), input.split(|byte| *byte == SEPARATOR));
    while let Some((name, content)) = fields.next().map(String::from_utf8_lossy).zip(fields.next())
    {
        bucket.objects.insert(name.to_string(), (sealed(&name, content), 0));
    }
    bucket
}

#[test]
fn fuzz_archives() {
    let (mut bucket, _) = stored();
    let one_generation = packed(&bucket);
    assert_eq!(unpacked(&one_generation).objects, bucket.objects);
    for (name, object) in bucket.objects.clone() {
        bucket.objects.insert(name.replace("v1/6", "v1/7"), object);
    }
    let words =
        [".part", ".last", ".seg", ".early", "-0", "-7fffffffffffffff", "-ffffffffffffffff"];
    Fuzz::new("archives").seeds([one_generation, packed(&bucket)]).words(words).tried(3000).run(
        |input| {
            let mut bucket = unpacked(input);
            let gaps = bucket.catalog().gaps();
            assert!(gaps.iter().all(|(before, after)| before.revision < after.revision));
            for target in [Target::Latest, Target::Revision(2), Target::Time(5000)] {
                if let Ok(restored) = bucket.restore(target) {
                    assert_eq!(restored.store.state_hash(), restored.mark.hash);
                }
            }
        },
    );
}

#[test]
fn fuzz_archive_reports() {
    let identity = Identity { cluster: ClusterId(1), member: NodeId(2) };
    let (name, retention) = (Report::name(1), Duration::from_secs(1));
    let report =
        Report { identity, retention, written_ms: 2, caught_up_ms: Some(1), index: Index(3) };
    Fuzz::new("archive-reports").seeds([unsealed(&report.encode(&name))]).run(|input| {
        if let Some(report) = Report::decode(&name, &sealed(&name, input)) {
            assert_eq!(Report::decode(&name, &report.encode(&name)), Some(report));
        }
    });
}

#[test]
fn fuzz_archive_records() {
    let (_, record) = stored();
    Fuzz::new("archive-records").seeds([unsealed(&record)]).tried(500).run(|input| {
        let mut bucket = Bucket { processes: 1, ..stored().0 };
        let store = bucket.restore(Target::Latest).unwrap().store;
        Member::start(&mut bucket, config(), store, Some(sealed("record", input)))
            .wait(&mut bucket, 2);
    });
}
