//! Corruption at rest. Recovery fails rather than losing acknowledged writes, with two exceptions:
//! zeroed sectors in the newest batch look like a torn write, and the loss of the newest segment is
//! undetectable unless its successor was preallocated.
//!
//! The only bytes that do not matter are those after the end of a closed segment, as recorded in
//! its successor's header. They are never read.

use std::fmt::Display;
use std::ops::Range;

use quorate_core::random::Random;
use quorate_core::wal::{Damage, FileOp, Flaw, Found, Layout, SECTOR, Wal, Write, recover};
use quorate_testkit::wal::disk::Disk;
use quorate_testkit::wal::model::{
    Model, bootstrapped, entry, found, hard, id, layout, reopen, run, write,
};

const LAYOUT: Layout = Layout { segment_size: 4096 };

/// A sample WAL and its expected contents.
struct Log {
    disk: Disk,
    model: Model,
    /// The unused byte range of each closed segment.
    unused: Vec<(String, Range<usize>)>,
    /// The contents if the newest batch is discarded as torn.
    without_newest: Option<Model>,
}

/// Builds sample WALs, keeping the disk, the planner and the model in sync.
struct Builder {
    disk: Disk,
    wal: Wal,
    model: Model,
    before: Model,
    number: u64,
}

impl Builder {
    fn new() -> Self {
        let (disk, wal) = bootstrapped(LAYOUT);
        let model = Model::bootstrapped();
        Self { disk, wal, before: model.clone(), model, number: 0 }
    }

    fn next(&mut self, term: u64, vote: Option<u64>, commands: &[usize]) -> Write {
        self.number += 1;
        let first = self.model.last().index.0 + 1;
        let entries = (first..).zip(commands);
        let entries = entries.map(|(index, len)| entry(index, term, &vec![0; *len])).collect();
        write(self.number, hard(term, vote), entries)
    }

    fn plan(&mut self, write: &Write) -> Vec<FileOp> {
        let mut ops = Vec::new();
        let _ = self.wal.plan(std::slice::from_ref(write), &mut ops);
        ops
    }

    fn run(&mut self, write: &Write) {
        run(&mut self.disk, &mut self.wal, std::slice::from_ref(write));
        self.before = self.model.clone();
        self.model.apply(write);
    }

    /// Writes only the `kept` sectors of a batch.
    fn tear(&mut self, write: &Write, kept: &[usize]) {
        for op in self.plan(write) {
            let FileOp::Write { name, offset, bytes } = op else { break };
            for sector in kept {
                let (offset, at) = (offset + (sector * SECTOR) as u64, sector * SECTOR);
                let bytes = bytes.slice(at..at + SECTOR);
                self.disk.run(&FileOp::Write { name: name.clone(), offset, bytes });
            }
            self.disk.run(&FileOp::Sync { name });
        }
    }

    fn restart(&mut self) {
        let log = reopen(&mut self.disk, LAYOUT);
        assert_eq!(Model::of(&log), self.model);
        (self.wal, self.number) = (log.wal, 0);
    }

    /// Restarts like version 04b6cfd, which left a torn batch in place and continued in a new
    /// segment. The next write must therefore be too large for the current one.
    fn restart_as_04b6cfd(&mut self) {
        let log = found(recover(&self.disk, LAYOUT)).unwrap();
        let clears = |op: &&FileOp| matches!(op, FileOp::Write { bytes, .. } if bytes.iter().all(|byte| *byte == 0));
        assert_eq!(log.repairs.iter().filter(clears).count(), 1);
        log.repairs.iter().filter(|op| !clears(op)).for_each(|op| self.disk.run(op));
        (self.wal, self.number) = (log.wal, 0);
    }

    fn done(self) -> Log {
        let unused = unused_ranges(&self.disk);
        Log { disk: self.disk, model: self.model, unused, without_newest: Some(self.before) }
    }
}

/// Returns the unused range of each closed segment, from its successor's header.
fn unused_ranges(disk: &Disk) -> Vec<(String, Range<usize>)> {
    let names = disk.names();
    let ended = |name: &str| {
        let field = disk.bytes(name)[104..112].try_into().unwrap();
        usize::try_from(u64::from_le_bytes(field)).unwrap()
    };
    let closed = names.iter().zip(&names[1..]);
    closed.map(|(name, next)| (name.clone(), ended(next)..disk.bytes(name).len())).collect()
}

/// One segment: batches of one and of several sectors, with values of nothing but zeros.
fn plain() -> Log {
    let mut builder = Builder::new();
    for (term, vote, commands) in
        [(1, Some(3), &[20][..]), (2, None, &[]), (2, Some(1), &[900, 0]), (4, None, &[60, 60])]
    {
        let write = builder.next(term, vote, commands);
        builder.run(&write);
    }
    builder.done()
}

/// Several segments, with a torn batch, a truncation, a discard and an oversized batch.
fn long() -> Log {
    let mut builder = Builder::new();
    let first = builder.next(2, Some(2), &[30, 700, 10]);
    builder.run(&first);
    let torn = builder.next(2, Some(2), &[1200]);
    builder.tear(&torn, &[0, 2]);
    builder.restart_as_04b6cfd();
    let mut truncating = builder.next(3, None, &[8, 8]);
    truncating.entries = vec![entry(3, 3, b"other"), entry(4, 3, &[7; 2500])];
    builder.run(&truncating);
    let long = builder.next(3, Some(1), &[600]);
    builder.run(&long);
    let outsized = builder.next(3, Some(1), &[5000]);
    builder.run(&outsized);
    let mut compacting = builder.next(3, Some(1), &[100]);
    compacting.compact_through = Some(id(2, 2));
    builder.run(&compacting);
    let last = builder.next(3, Some(1), &[2, 600]);
    builder.run(&last);
    builder.done()
}

/// The newest batch is torn and was never acknowledged.
fn torn() -> Log {
    let mut builder = Builder::new();
    let first = builder.next(2, Some(2), &[30]);
    builder.run(&first);
    let next = builder.next(3, Some(1), &[1300]);
    builder.tear(&next, &[1, 2]);
    Log { without_newest: None, ..builder.done() }
}

/// A segment that is full to its last sector, and the next one just begun.
fn full_segment() -> Log {
    let mut builder = Builder::new();
    let capacity = 4096 - SECTOR;
    let (sector_payload, batch_header, batch_trailer, record_header) = (496, 64, 32, 20);
    let payload = capacity / SECTOR * sector_payload - batch_header - batch_trailer - record_header;
    let filling = builder.next(1, Some(1), &[payload]);
    builder.run(&filling);
    assert_eq!(builder.disk.names().len(), 2);
    let last = builder.next(1, Some(1), &[1200]);
    builder.run(&last);
    assert_eq!(builder.disk.names().len(), 3);
    // The first batch of a segment is never treated as torn.
    Log { without_newest: None, ..builder.done() }
}

/// A segment that holds its first batch only, of one sector.
fn fresh() -> Log {
    let mut builder = Builder::new();
    let first = builder.next(1, Some(1), &[]);
    builder.run(&first);
    Log { without_newest: None, ..builder.done() }
}

fn all() -> Vec<(&'static str, Log)> {
    vec![
        ("plain", plain()),
        ("long", long()),
        ("torn", torn()),
        ("full_segment", full_segment()),
        ("fresh", fresh()),
    ]
}

impl Log {
    fn is_unused(&self, name: &str, at: usize) -> bool {
        self.unused.iter().any(|(file, range)| file == name && range.contains(&at))
    }

    fn check_rejected(&self, disk: &Disk, name: &str, case: &dyn Display) {
        match recover(disk, LAYOUT) {
            Err(error) => {
                let text = error.to_string();
                assert!(text.contains(".wal") || text.contains(".tmp"), "{case}: {text}");
            }
            Ok(log) => panic!("{case} in {name} went unnoticed: {log:?}"),
        }
    }

    fn check_intact(&self, disk: &Disk, case: &dyn Display) {
        let log = found(recover(disk, LAYOUT)).unwrap_or_else(|| panic!("{case}: no log"));
        assert_eq!(Model::of(&log), self.model, "{case}");
    }

    /// Asserts that recovery fails, unless only unused bytes were changed.
    fn check(&self, disk: &Disk, name: &str, case: &dyn Display) {
        let (was, is) = (self.disk.bytes(name), disk.bytes(name));
        // An unused range extends to the end of its file.
        if (0..was.len()).find(|at| was[*at] != is[*at]).is_none_or(|at| self.is_unused(name, at)) {
            self.check_intact(disk, case);
        } else {
            self.check_rejected(disk, name, case);
        }
    }
}

/// Returns how many bytes matter, and how many have no effect.
fn flip_every_bit(log: &Log) -> (u64, u64) {
    let (mut disk, mut live, mut unused) = (log.disk.clone(), 0, 0);
    for name in disk.names() {
        for at in 0..disk.bytes(&name).len() {
            let is_unused = log.is_unused(&name, at);
            for bit in 0..8 {
                disk.flip(&name, at, 1 << bit);
                let case = format_args!("bit {bit} of byte {at} of {name}");
                if is_unused {
                    log.check_intact(&disk, &case);
                } else {
                    log.check_rejected(&disk, &name, &case);
                }
                disk.flip(&name, at, 1 << bit);
            }
            *(if is_unused { &mut unused } else { &mut live }) += 1;
        }
    }
    log.check_intact(&disk, &"all bits are back");
    (live, unused)
}

#[test]
fn every_flipped_bit_of_a_short_log_is_noticed() {
    assert_eq!(flip_every_bit(&plain()), (1024 + 4096, 0));
    assert_eq!(flip_every_bit(&fresh()), (1024 + 4096, 0));
}

#[test]
fn every_flipped_bit_of_a_torn_log_is_noticed() {
    assert_eq!(flip_every_bit(&torn()), (1024 + 4096, 0));
}

#[test]
fn every_flipped_bit_of_a_full_log_is_noticed() {
    assert_eq!(flip_every_bit(&full_segment()), (1024 + 2 * 4096, 0));
}

#[test]
fn every_flipped_bit_of_a_long_log_is_noticed_except_in_unused_bytes() {
    // The unused bytes are the torn batch, and the blank tails of the closed segments.
    let log = long();
    let sizes = log.unused.iter().map(|(_, range)| range.len()).collect::<Vec<_>>();
    let (live, unused) = flip_every_bit(&log);
    assert_eq!((live, unused), (16_896, 5632), "{sizes:?}");
}

#[test]
fn random_overwrites_are_detected() {
    let mut random = Random::new(7);
    for (title, log) in all() {
        for name in log.disk.names() {
            let original = log.disk.bytes(&name).to_vec();
            for _ in 0..4000 {
                let mut bytes = original.clone();
                let at = usize::try_from(random.below(bytes.len() as u64)).unwrap();
                let max_len = 1 << random.below(12);
                let len = usize::try_from(1 + random.below(max_len)).unwrap();
                let range = at..(at + len).min(bytes.len());
                let ones = random.below(4) == 0;
                for byte in &mut bytes[range.clone()] {
                    *byte = if ones { 255 } else { u8::try_from(random.below(256)).unwrap() };
                }
                if bytes != original {
                    let mut disk = log.disk.clone();
                    disk.replace(&name, bytes);
                    log.check(&disk, &name, &format_args!("{title}: {range:?}"));
                }
            }
        }
    }
}

/// Blank sectors in the newest batch cannot be distinguished from a torn write, even if the batch
/// was durable. It is discarded, and that is reported.
#[test]
fn a_blanked_sector_is_noticed_unless_it_is_in_the_newest_batch() {
    for (title, log) in all() {
        let newest = log.disk.names().pop().unwrap();
        let mut truncations = 0;
        for name in log.disk.names() {
            let original = log.disk.bytes(&name).to_vec();
            for at in (0..original.len()).step_by(SECTOR) {
                let range = at..at + SECTOR;
                if original[range.clone()].iter().all(|byte| *byte == 0) {
                    continue;
                }
                let (mut bytes, mut disk) = (original.clone(), log.disk.clone());
                bytes[range.clone()].fill(0);
                disk.replace(&name, bytes);
                let case = format_args!("{title}: blank sector at {at} of {name}");
                let flaw = if at == 0 { Flaw::Header } else { Flaw::Lost };
                let lost = Damage::Broken { file: name.clone(), offset: at as u64, flaw };
                match recover(&disk, LAYOUT) {
                    Ok(found) if name == newest => {
                        let Found::Log(left) = found else { panic!("{case}: no log") };
                        let expected = log.without_newest.as_ref().unwrap_or(&log.model);
                        assert_eq!(&Model::of(&left), expected, "{case}");
                        truncations += 1;
                    }
                    Ok(_) => assert!(log.is_unused(&name, at), "{case} went unnoticed"),
                    Err(error) => assert_eq!(error, lost, "{case}"),
                }
            }
        }
        let expected = [("plain", 1), ("long", 2), ("torn", 2), ("full_segment", 0), ("fresh", 0)];
        assert!(
            expected.contains(&(title, truncations)),
            "{title}: {truncations} zeroed sectors caused a truncation"
        );
    }
}

#[test]
fn misdirected_sectors_are_noticed() {
    for (title, log) in all() {
        for name in log.disk.names() {
            let original = log.disk.bytes(&name).to_vec();
            for from_name in log.disk.names() {
                for from in (0..log.disk.bytes(&from_name).len()).step_by(SECTOR) {
                    let sector = log.disk.bytes(&from_name)[from..from + SECTOR].to_vec();
                    for at in (0..original.len()).step_by(SECTOR) {
                        let blank = sector.iter().all(|byte| *byte == 0);
                        if blank || original[at..at + SECTOR] == *sector {
                            continue;
                        }
                        let (mut bytes, mut disk) = (original.clone(), log.disk.clone());
                        bytes[at..at + SECTOR].copy_from_slice(&sector);
                        disk.replace(&name, bytes);
                        let case = format_args!("{title}: sector {from} of {from_name} at {at}");
                        log.check(&disk, &name, &case);
                    }
                }
            }
        }
    }
}

#[test]
fn a_resized_segment_is_rejected() {
    for (title, log) in all() {
        for name in log.disk.names() {
            let original = log.disk.bytes(&name).to_vec();
            for len in (0..original.len() + 1024).step_by(128).filter(|len| *len != original.len())
            {
                let (mut bytes, mut disk) = (original.clone(), log.disk.clone());
                bytes.resize(len, 0);
                disk.replace(&name, bytes);
                log.check_rejected(&disk, &name, &format_args!("{title}: {len} bytes"));
            }
        }
    }
}

#[test]
fn a_missing_segment_is_named() {
    let log = long();
    let names = log.disk.names();
    assert!(names.len() > 2, "{names:?}");
    for name in &names[..names.len() - 1] {
        let mut disk = log.disk.clone();
        disk.run(&FileOp::Remove { name: name.clone() });
        let Err(Damage::Missing { file, .. }) = recover(&disk, LAYOUT) else {
            panic!("the missing segment {name} was not detected")
        };
        assert_eq!(&file, name);
    }
}

/// The loss of the newest segment is undetectable, unless its successor was preallocated.
#[test]
fn a_preallocated_segment_reveals_a_missing_predecessor() {
    let log = long();
    let mut disk = log.disk.clone();
    let newest = disk.names().pop().unwrap();
    let sequence = u64::from_str_radix(&newest[..16], 16).unwrap();
    let preallocated = format!("{:016x}.tmp", sequence + 1);
    disk.run(&FileOp::Create { name: preallocated, size: 4096, filled: true });
    log.check_intact(&disk, &"a preallocated segment is accepted");
    disk.run(&FileOp::Remove { name: newest.clone() });
    let result = recover(&disk, LAYOUT);
    assert!(matches!(result, Err(Damage::Missing { file, .. }) if file == newest));
}

#[test]
fn a_blank_sector_before_a_later_batch_is_reported_as_lost() {
    let log = plain();
    let mut disk = log.disk.clone();
    let mut bytes = disk.bytes("0000000000000002.wal").to_vec();
    bytes[1024..1536].fill(0);
    disk.replace("0000000000000002.wal", bytes);
    let Err(error) = recover(&disk, LAYOUT) else { panic!("unnoticed") };
    let file = String::from("0000000000000002.wal");
    assert_eq!(error, Damage::Broken { file, offset: 1024, flaw: Flaw::Lost });
    assert_eq!(
        error.to_string(),
        "0000000000000002.wal at byte 1024: a previously synced sector is blank; put back a \
         copy of the file from after its last write: an older copy would lose votes or \
         acknowledged entries"
    );
}

#[test]
fn an_older_copy_of_a_closed_segment_is_rejected() {
    let mut builder = Builder::new();
    let first = builder.next(2, Some(2), &[30]);
    builder.run(&first);
    let older = builder.disk.bytes("0000000000000002.wal").to_vec();
    let second = builder.next(2, Some(2), &[30]);
    builder.run(&second);
    builder.restart();
    let third = builder.next(2, Some(2), &[3300]);
    builder.run(&third);
    assert_eq!(builder.disk.names().len(), 3);
    let log = builder.done();
    let mut disk = log.disk.clone();
    disk.replace("0000000000000002.wal", older);
    log.check_rejected(&disk, "0000000000000002.wal", &"an older copy");
}

/// Returns two diverged copies of one member. Every file is valid, but mixing them breaks the
/// checksum chain between batches (`Flaw::Link`).
fn diverged() -> (Builder, Builder) {
    let (mut one, mut other) = (Builder::new(), Builder::new());
    for (builder, value) in [(&mut one, b"this"), (&mut other, b"that")] {
        let mut write = builder.next(2, Some(2), &[0]);
        write.entries = vec![entry(2, 2, value)];
        builder.run(&write);
        for _ in 0..2 {
            let next = builder.next(2, Some(2), &[10]);
            builder.run(&next);
        }
    }
    (one, other)
}

#[test]
fn a_batch_from_a_diverged_copy_is_rejected() {
    let (one, other) = diverged();
    let (name, mut disk) = ("0000000000000002.wal", one.disk.clone());
    let mut bytes = disk.bytes(name).to_vec();
    bytes[512..1024].copy_from_slice(&other.disk.bytes(name)[512..1024]);
    assert_ne!(bytes, disk.bytes(name));
    disk.replace(name, bytes);
    let expected = Damage::Broken { file: name.into(), offset: 1024, flaw: Flaw::Link };
    assert_eq!(recover(&disk, LAYOUT).err(), Some(expected));
}

#[test]
fn a_segment_from_a_diverged_copy_is_rejected() {
    let (mut one, other) = diverged();
    one.restart();
    let next = one.next(2, Some(2), &[3300]);
    one.run(&next);
    let (mut disk, name) = (one.disk, "0000000000000002.wal");
    disk.replace(name, other.disk.bytes(name).to_vec());
    let file = String::from("0000000000000003.wal");
    let expected = Damage::Broken { file, offset: 0, flaw: Flaw::Link };
    assert_eq!(recover(&disk, LAYOUT).err(), Some(expected));
}

#[test]
fn layouts_may_change_between_starts() {
    let log = long();
    let (mut disk, bigger) = (log.disk.clone(), layout(16_384));
    let mut again = reopen(&mut disk, bigger);
    assert_eq!(Model::of(&again), log.model);
    run(&mut disk, &mut again.wal, &[write(1, log.model.hard, Vec::new())]);
    assert_eq!(Model::of(&reopen(&mut disk, LAYOUT)), log.model);
}
