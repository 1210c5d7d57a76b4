//! Reads etcd's WAL.
//!
//! ```text
//!   0000000000000000-0000000000000000.wal   0000000000000001-00000000000000c8.wal   ..
//!   frame     length (7 bytes) padding (1) | record | padding to 8 bytes         length 0: the end
//!   record    1: kind   2: checksum of all data so far   3: data
//! ```
//! An entry replaces that of the same index and all after it. The last frame may be torn.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::ops::Bound;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message;
use quorate_core::types::{ClusterId, Index, LogId, NodeId, Term};
use quorate_core::wal::Identity;

/// Kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const HARD_STATE: i64 = 3;
const CHECKSUM: i64 = 4;
const SNAPSHOT: i64 = 5;
/// Kinds of entries.
pub(crate) const REQUEST: i32 = 0;
pub(crate) const CONF_CHANGE: i32 = 1;

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(int64, tag = "1")]
    kind: i64,
    #[prost(uint32, tag = "2")]
    sum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(uint64, tag = "1")]
    member: u64,
    #[prost(uint64, tag = "2")]
    cluster: u64,
}

#[derive(Clone, PartialEq, Message)]
struct HardState {
    #[prost(uint64, tag = "3")]
    commit: u64,
}

/// Marks a snapshot that the member took or received.
#[derive(Clone, PartialEq, Message)]
struct SnapshotMarker {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

/// The contents of a WAL.
#[derive(Default)]
pub(crate) struct Log {
    /// Entries by index.
    pub entries: BTreeMap<u64, Entry>,
    /// The member that wrote it.
    pub owner: Option<Identity>,
    /// The last recorded commit index.
    pub commit: u64,
    /// The position of the latest snapshot.
    pub snapshot: LogId,
    /// Whether an incomplete last write was dropped.
    pub is_torn: bool,
}

impl Log {
    /// Reads all segments in a directory.
    pub(crate) fn read(wal: &Path) -> Result<Self, String> {
        let files = numbered_files(wal, "wal").map_err(|error| error.to_string())?;
        if files.is_empty() {
            return Err(
                "no *.wal files found, so the latest writes would be lost: set --wal-dir to \
                 etcd's WAL directory"
                    .to_owned(),
            );
        }
        let (mut log, mut sum) = (Self::default(), 0);
        for (position, (path, _)) in files.iter().enumerate() {
            let name = path.file_name().unwrap_or_default().display();
            let unreadable = |error: io::Error| format!("{name}: {error}");
            let initial = sum;
            let mut end = read(&read_frames(path).map_err(unreadable)?, &mut sum, &mut log);
            if end != Some(End::Complete) {
                // Only the rest of the file tells a torn frame from a corrupted one.
                sum = initial;
                end = read(&fs::read(path).map_err(unreadable)?.into(), &mut sum, &mut log);
            }
            log.is_torn = end == Some(End::Torn);
            let end = end.filter(|end| position + 1 == files.len() || *end == End::Complete);
            end.ok_or_else(|| format!("{name} is corrupted: its latest writes would be lost"))?;
        }
        Ok(log)
    }

    /// Returns the entries that a database lacks if it has applied index `applied`.
    pub(crate) fn after(&self, applied: u64) -> Result<impl Iterator<Item = &Entry>, String> {
        let last = self.last().index.0;
        if last < applied {
            return Err(format!(
                "the WAL is older than the database: it ends at entry {last}, but the database has \
                 applied entry {applied}; set --wal-dir to the directory that etcd used, or restore \
                 member/snap/db alone with --skip-hash-check"
            ));
        }
        let later = self.entries.range((Bound::Excluded(applied), Bound::Unbounded));
        let indexes = later.clone().map(|(index, _)| *index);
        let mut steps = std::iter::once(applied).chain(indexes.clone()).zip(indexes.clone());
        let end = indexes.max().unwrap_or(applied);
        let snapshot = Some(self.snapshot.index.0).filter(|index| *index > end);
        let gap = steps.find(|(before, next)| next - before > 1);
        if let Some((before, next)) = gap.or(snapshot.map(|index| (end, index))) {
            return Err(format!(
                "the database and WAL end at entry {before}, but the WAL resumes at entry {next}: \
                 etcd was receiving a snapshot; restart etcd, and stop it when it is ready"
            ));
        }
        Ok(later.map(|(_, entry)| entry))
    }

    /// Returns the end of the log: its last entry, or a snapshot that was received later.
    pub(crate) fn last(&self) -> LogId {
        let last = self.entries.values().next_back();
        let last = last.map(|last| LogId { index: Index(last.index), term: Term(last.term) });
        last.filter(|last| last.index > self.snapshot.index).unwrap_or(self.snapshot)
    }

    /// Returns the term of the entry at `index`, or of the last earlier one in this WAL.
    pub(crate) fn term_up_to(&self, index: Index) -> Term {
        let entry = self.entries.range(..=index.0).next_back().map(|(_, entry)| Term(entry.term));
        entry.max((self.snapshot.index <= index).then_some(self.snapshot.term)).unwrap_or_default()
    }

    /// Whether a restore wrote this WAL, and no leader has appended to it. A restore writes one entry
    /// of term 1 for each member, and a snapshot of them.
    pub(crate) fn is_restored(&self) -> bool {
        self.snapshot.term == Term(1) && self.last() == self.snapshot
    }

    /// Returns `None` if the record is malformed.
    fn add(&mut self, record: Record) -> Option<()> {
        match record.kind {
            ENTRY => {
                let entry = Entry::decode(record.data).ok()?;
                self.entries.split_off(&entry.index);
                self.entries.insert(entry.index, entry);
            }
            METADATA => {
                let Metadata { member, cluster } = Metadata::decode(record.data).ok()?;
                self.owner = Some(Identity { cluster: ClusterId(cluster), member: NodeId(member) });
            }
            HARD_STATE => self.commit = HardState::decode(record.data).ok()?.commit,
            SNAPSHOT => {
                let SnapshotMarker { index, term } = SnapshotMarker::decode(record.data).ok()?;
                // A received snapshot replaces a log that conflicts with it (§7).
                if self.entries.get(&index).is_some_and(|entry| entry.term != term) {
                    self.entries.clear();
                }
                if index > self.snapshot.index.0 {
                    self.snapshot = LogId { index: Index(index), term: Term(term) };
                }
            }
            _ => {}
        }
        Some(())
    }
}

/// Lists the files named `<16 hex digits>-<index in 16 hex digits>.<extension>`, oldest first, each
/// with its index. Like etcd, it ignores all other files.
pub(crate) fn numbered_files(directory: &Path, extension: &str) -> io::Result<Vec<(PathBuf, u64)>> {
    let number = |hex: &str| u64::from_str_radix(hex, 16).ok().filter(|_| hex.len() == 16);
    let index = |name: &str| {
        let (first, index) = name.strip_suffix(extension)?.strip_suffix('.')?.split_once('-')?;
        number(first).and(number(index))
    };
    let mut files = Vec::new();
    for file in fs::read_dir(directory)? {
        let file = file?;
        files.extend(file.file_name().to_str().and_then(index).map(|index| (file.path(), index)));
    }
    files.sort_unstable();
    Ok(files)
}

/// Reads a segment up to its last frame, without the up to 64 MB that etcd has preallocated.
fn read_frames(path: &Path) -> io::Result<Bytes> {
    let mut file = BufReader::with_capacity(1 << 20, File::open(path)?);
    let mut frames = Vec::new();
    while file.by_ref().take(8).read_to_end(&mut frames)? == 8 {
        let head = frames.last_chunk().map_or(0, |head| u64::from_le_bytes(*head));
        if head == 0 {
            break;
        }
        let (length, padding) = split_head(head);
        file.by_ref().take(length + padding).read_to_end(&mut frames)?;
    }
    Ok(frames.into())
}

/// Returns the lengths of a frame's record and padding.
fn split_head(head: u64) -> (u64, u64) {
    (head & (u64::MAX >> 8), head >> 56 & 7)
}

/// How the frames of a file end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Complete,
    /// A crash left the last frame incomplete.
    Torn,
}

/// Decodes the frames of a file into `log`. Returns `None` if one is corrupt.
fn read(file: &Bytes, sum: &mut u32, log: &mut Log) -> Option<End> {
    let mut at = 0;
    while let Some(head) = file.get(at..).and_then(|rest| rest.first_chunk()) {
        let head = u64::from_le_bytes(*head);
        if head == 0 {
            return Some(End::Complete);
        }
        let (length, padding) = split_head(head);
        let (begin, length, padding) = (at + 8, usize::try_from(length).ok()?, padding as usize);
        let end = begin.checked_add(length)?;
        let torn = || is_torn(file, begin, end, padding).then_some(End::Torn);
        let record = file.get(begin..end).map(|_| Record::decode(file.slice(begin..end)));
        let Some(Ok(record)) = record else { return torn() };
        if record.kind == CHECKSUM {
            *sum = record.sum;
        } else {
            *sum = crc32c::crc32c_append(*sum, &record.data);
            if *sum != record.sum {
                return torn();
            }
        }
        log.add(record)?;
        at = end + padding;
    }
    Some(End::Complete)
}

/// Whether a crash explains an invalid frame. As in etcd, the file must end inside the frame, or one
/// of its sectors must be unwritten. Later frames of the same batch may have reached the disk.
fn is_torn(file: &Bytes, begin: usize, end: usize, padding: usize) -> bool {
    const SECTOR: usize = 512;
    if end > file.len() {
        return true;
    }
    let is_blank = |from: usize| {
        file[from..end.min((from / SECTOR + 1) * SECTOR)].iter().all(|byte| *byte == 0)
    };
    let later = ((begin + 1).next_multiple_of(SECTOR)..end).step_by(SECTOR);
    std::iter::once(begin).chain(later).any(is_blank) && !has_fsync(file, end + padding)
}

/// Whether the frames from offset `at` on prove an fsync. A batch has entries and then a hard state,
/// and etcd syncs it before it writes the next one.
fn has_fsync(file: &Bytes, mut at: usize) -> bool {
    let mut kinds = std::iter::from_fn(|| {
        let (length, padding) = split_head(u64::from_le_bytes(*file.get(at..)?.first_chunk()?));
        let record = file[at + 8..].get(..usize::try_from(length).ok().filter(|it| *it > 0)?)?;
        at += 8 + record.len() + padding as usize;
        Record::decode(file.slice_ref(record)).ok().map(|record| record.kind)
    });
    [ENTRY, HARD_STATE, ENTRY].iter().all(|expected| kinds.any(|kind| kind == *expected))
}

#[cfg(test)]
mod tests {
    use quorate_fuzz::fuzz::Fuzz;

    use super::super::replay::tests::{examples, replay};
    use super::*;

    /// Builds a segment of entries, followed by preallocated zeros.
    fn log(entries: u64) -> Vec<u8> {
        let (mut file, mut sum) = (Vec::new(), 0);
        for index in 1..=entries {
            let data =
                Entry { kind: REQUEST, term: 1, index, data: vec![7; 900].into() }.encode_to_vec();
            sum = crc32c::crc32c_append(sum, &data);
            let record = Record { kind: ENTRY, sum, data: data.into() }.encode_to_vec();
            let padding = (8 - record.len() % 8) % 8;
            file.extend((record.len() as u64 | (0x80 | padding as u64) << 56).to_le_bytes());
            file.extend(record);
            file.resize(file.len() + padding, 0);
        }
        file.resize(file.len() + 4096, 0);
        file
    }

    fn read_back(file: Vec<u8>) -> (Option<End>, usize) {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(format!("{0:016x}-{0:016x}.wal", 0)), &file).unwrap();
        let mut log = Log::default();
        let end = read(&file.into(), &mut 0, &mut log);
        let from_disk = Log::read(directory.path()).ok().map(|log| log.entries.len());
        assert_eq!(from_disk, end.map(|_| log.entries.len()));
        (end, log.entries.len())
    }

    #[test]
    fn distinguishes_torn_tail_from_corruption() {
        assert_eq!(read_back(log(5)), (Some(End::Complete), 5));
        let whole = log(5).len() - 4096;
        let mut torn = log(5);
        torn[whole - 600..].fill(0);
        assert_eq!(read_back(torn), (Some(End::Torn), 4));
        for position in [1500, whole - 100] {
            let mut corrupted = log(5);
            corrupted[position] ^= 1;
            assert_eq!(read_back(corrupted).0, None, "byte {position}");
        }
    }

    #[test]
    fn a_file_may_end_anywhere_in_its_last_frame() {
        let (fourth, fifth) = (log(4).len() - 4096, log(5).len() - 4096);
        for length in (fourth..fifth - 8).step_by(7) {
            let (end, entries) = read_back(log(5)[..length].to_vec());
            assert!(end.is_some() && entries == 4, "{length} bytes");
        }
    }

    #[test]
    fn a_missing_sector_is_a_torn_write_only_in_the_last_batch() {
        let with_hole = |kinds: &[i64]| {
            let mut file = log(2)[..log(2).len() - 4096].to_vec();
            file[1024..1536].fill(0);
            file.extend(
                kinds.iter().flat_map(|&kind| frame(&Record { kind, ..Record::default() })),
            );
            read_back(file)
        };
        assert_eq!(with_hole(&[ENTRY, ENTRY, HARD_STATE]), (Some(End::Torn), 1));
        assert_eq!(with_hole(&[HARD_STATE, ENTRY, HARD_STATE]), (Some(End::Torn), 1));
        assert_eq!(with_hole(&[ENTRY, HARD_STATE, ENTRY]).0, None);
    }

    #[test]
    fn a_wal_must_reach_its_database() {
        let log = with_snapshot(&[4, 5, 6], 4, 2);
        assert!(log.after(6).is_ok());
        assert!(log.after(7).err().unwrap().contains("older than the database"));
    }

    /// A log with entries of term 2 at these indexes, and then the marker of a snapshot.
    fn with_snapshot(indexes: &[u64], index: u64, term: u64) -> Log {
        let entry = |index: &u64| (*index, Entry { index: *index, term: 2, ..Entry::default() });
        let mut log = Log { entries: indexes.iter().map(entry).collect(), ..Log::default() };
        let data = SnapshotMarker { index, term }.encode_to_vec().into();
        log.add(Record { kind: SNAPSHOT, sum: 0, data }).unwrap();
        log
    }

    /// A follower writes the entries after a snapshot before it replaces its database.
    #[test]
    fn any_gap_after_the_database_is_rejected() {
        let count_after = |log: &Log, applied| log.after(applied).map(Iterator::count);
        let log = with_snapshot(&[4, 5, 6, 101], 100, 2);
        let error = |log: &Log, applied| count_after(log, applied).unwrap_err();
        assert!(error(&log, 2).contains("end at entry 2, but the WAL resumes at entry 4"));
        assert!(error(&log, 4).contains("end at entry 6, but the WAL resumes at entry 101"));
        assert_eq!(count_after(&log, 100), Ok(1));
        let log = with_snapshot(&[4, 5, 6], 100, 2);
        assert!(error(&log, 4).contains("end at entry 6, but the WAL resumes at entry 100"));
    }

    #[test]
    fn a_received_snapshot_is_the_end_of_the_log() {
        let last = |index, term| with_snapshot(&[4, 5, 6], index, term).last();
        let id = |index, term| LogId { index: Index(index), term: Term(term) };
        assert_eq!(last(5, 2), id(6, 2), "its own snapshot");
        assert_eq!(last(100, 7), id(100, 7));
        assert_eq!(last(5, 7), id(5, 7), "entries 5 and 6 were never committed");
    }

    /// Recomputes all checksums in a segment.
    fn fix_checksums(file: &mut Vec<u8>) {
        let (mut summed, mut at, mut sum) = (Vec::new(), 0, 0);
        while let Some(head) = file.get(at..).and_then(|rest| rest.first_chunk()) {
            let length = (u64::from_le_bytes(*head) & 0xffff) as usize;
            let end = (at + 8 + length).min(file.len());
            let Ok(record) = Record::decode(&file[at + 8..end]) else { break };
            sum = crc32c::crc32c_append(sum, &record.data);
            summed.extend(frame(&Record { sum, ..record }));
            at = end.next_multiple_of(8);
        }
        summed.extend(file.get(at..).unwrap_or_default());
        *file = summed;
    }

    fn frame(record: &Record) -> Vec<u8> {
        let record = record.encode_to_vec();
        let padding = (8 - record.len() % 8) % 8;
        let head = record.len() as u64 | (0x80 | padding as u64) << 56;
        [&head.to_le_bytes()[..], &record, &[0; 8][..padding]].concat()
    }

    /// Also replays what it reads, as a migration does.
    #[test]
    fn fuzz_etcd_log() {
        let frames = (1..).zip(examples()).map(|(index, data)| {
            let data = Entry { kind: REQUEST, term: 1, index, data };
            frame(&Record { kind: ENTRY, sum: 0, data: data.encode_to_vec().into() })
        });
        let frames: Vec<Vec<u8>> = frames.collect();
        let seeds = frames.iter().cloned().chain([frames.concat()]);
        Fuzz::new("etcd-log").seeds(seeds).memory(1000).run(|input| {
            let mut summed = input.to_vec();
            fix_checksums(&mut summed);
            for file in [input.to_vec(), summed] {
                let mut log = Log::default();
                let _ = read(&file.into(), &mut 0, &mut log);
                let _ = log.after(0).map(|_| replay(&log));
            }
        });
    }
}
