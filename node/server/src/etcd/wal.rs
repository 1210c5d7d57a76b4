//! The log of an etcd: which requests come behind the entry up to which its database goes.
//!
//! ```text
//!   0000000000000000-0000000000000000.wal   0000000000000001-00000000000000c8.wal   ..
//!   frame     length (7 bytes) padding (1) | record | padding to 8 bytes         length 0: the end
//!   record    1: kind   2: checksum of all data so far   3: data
//! ```
//! An entry replaces that of the same index and all behind it. The last frame may be torn.
//!
//! Not here: the requests' effects, which are those of our own log.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::{fs, io};

use bytes::Bytes;
use prost::Message;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::{
    AlarmRequest, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, TxnRequest,
};
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{Caller, Command};
use quorate_core::request::{MAX_TTL, check};
use quorate_core::types::{Index, LogId, Seconds, Term};

/// Kinds of records.
const METADATA: i64 = 1;
const ENTRY: i64 = 2;
const CHECKSUM: i64 = 4;
/// Kinds of entries.
pub const REQUEST: i32 = 0;
pub const CONF_CHANGE: i32 = 1;
/// The shortest TTL in seconds that a lease gets in an etcd with the usual election timeout.
const SHORTEST_TTL: i64 = 2;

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
}

#[derive(Clone, PartialEq, Message)]
pub struct Entry {
    #[prost(int32, tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

/// A request of the v2 API: a method, where the others have a message. Members tell their URLs by it.
#[derive(Clone, PartialEq, Message)]
pub struct OldRequest {
    #[prost(bytes = "bytes", tag = "2")]
    pub method: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
}

/// Who has made a request, while users are checked.
#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

/// etcd's InternalRaftRequest, as far as it changes what a store holds.
#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
    #[prost(message, optional, tag = "4")]
    put: Option<PutRequest>,
    #[prost(message, optional, tag = "5")]
    delete_range: Option<DeleteRangeRequest>,
    #[prost(message, optional, tag = "6")]
    txn: Option<TxnRequest>,
    #[prost(message, optional, tag = "7")]
    compaction: Option<CompactionRequest>,
    #[prost(message, optional, tag = "8")]
    lease_grant: Option<LeaseGrantRequest>,
    #[prost(message, optional, tag = "9")]
    lease_revoke: Option<LeaseRevokeRequest>,
    #[prost(message, optional, tag = "10")]
    alarm: Option<AlarmRequest>,
    /// Changes of users and roles, by the tags of their messages.
    #[prost(message, optional, tag = "1000")]
    auth_enable: Option<()>,
    #[prost(message, optional, tag = "1011")]
    auth_disable: Option<()>,
    #[prost(message, optional, tag = "1100")]
    user_add: Option<()>,
    #[prost(message, optional, tag = "1101")]
    user_delete: Option<()>,
    #[prost(message, optional, tag = "1103")]
    user_change_password: Option<()>,
    #[prost(message, optional, tag = "1104")]
    user_grant_role: Option<()>,
    #[prost(message, optional, tag = "1105")]
    user_revoke_role: Option<()>,
    #[prost(message, optional, tag = "1200")]
    role_add: Option<()>,
    #[prost(message, optional, tag = "1201")]
    role_delete: Option<()>,
    #[prost(message, optional, tag = "1203")]
    role_grant_permission: Option<()>,
    #[prost(message, optional, tag = "1204")]
    role_revoke_permission: Option<()>,
}

/// The contents of a WAL.
#[derive(Default)]
pub struct Log {
    /// Entries by index.
    pub entries: BTreeMap<u64, Entry>,
    /// The ID of the member that wrote it.
    pub owner: Option<u64>,
}

impl Log {
    /// Reads all segments in a directory.
    pub fn read(wal: &Path) -> Result<Self, String> {
        let files = numbered_files(wal, "wal").map_err(|error| error.to_string())?;
        if files.is_empty() {
            return Err(
                "no *.wal files found, so the latest writes would be lost: set --wal-dir to \
                 etcd's WAL directory"
                    .to_owned(),
            );
        }
        let (mut log, mut sum) = (Self::default(), 0);
        for (place, (path, _)) in files.iter().enumerate() {
            let name = path.file_name().unwrap_or_default().display();
            let bytes = fs::read(path).map_err(|error| format!("{name}: {error}"))?;
            let end = read(&bytes.into(), &mut sum, &mut log);
            let end = end.filter(|end| place + 1 == files.len() || *end == End::Whole);
            end.ok_or_else(|| format!("{name} is corrupted: its latest writes would be lost"))?;
        }
        Ok(log)
    }

    /// The commands after index `applied`, and the last entry.
    pub fn commands_after(&self, applied: u64) -> Result<(Vec<Bytes>, LogId), String> {
        let last = self.entries.values().next_back();
        let (index, term) = last.map_or((0, 0), |last| (last.index, last.term));
        let last = LogId { index: Index(index.max(applied)), term: Term(term) };
        Ok((commands(&self.entries, applied)?, last))
    }
}

fn commands(entries: &BTreeMap<u64, Entry>, applied: u64) -> Result<Vec<Bytes>, String> {
    let later = entries.range((Bound::Excluded(applied), Bound::Unbounded));
    let indexes = later.clone().map(|(index, _)| *index);
    let mut steps = std::iter::once(applied).chain(indexes.clone()).zip(indexes);
    if let Some((before, next)) = steps.find(|(before, next)| next - before > 1) {
        return Err(format!(
            "the database and WAL end at entry {before}, but the WAL resumes at entry {next}: \
             etcd was receiving a snapshot; restart etcd, and stop it when it is ready"
        ));
    }
    let requests = later.filter(|(_, entry)| {
        entry.kind == REQUEST && !entry.data.is_empty() && !is_old(&entry.data)
    });
    let commands = requests.map(|(index, entry)| {
        let request = Request::decode(entry.data.clone());
        let request = request.map_err(|_| format!("entry {index} is not a valid request"))?;
        command(request).map_err(|why| format!("entry {index}: {why}"))
    });
    commands.filter_map(Result::transpose).collect()
}

/// Whether it is a request of the v2 API, which changes no key of the present one.
fn is_old(request: &Bytes) -> bool {
    let methods: [&[u8]; 6] = [b"PUT", b"POST", b"DELETE", b"GET", b"QGET", b"SYNC"];
    let old = OldRequest::decode(request.clone());
    old.is_ok_and(|old| methods.contains(&&old.method[..]))
}

/// A grant as etcd applies it; none if it refuses it. Both is decided only then, and so is not in the log.
fn granted(grant: LeaseGrantRequest) -> Option<LeaseGrantRequest> {
    let is_refused = grant.id == 0 || Seconds(grant.ttl) > MAX_TTL;
    (!is_refused).then(|| LeaseGrantRequest { ttl: grant.ttl.max(SHORTEST_TTL), ..grant })
}

/// The same request in our own log; none if it changes nothing that a backup holds.
fn command(mut request: Request) -> Result<Option<Bytes>, String> {
    if let Some(grant) = request.lease_grant.take() {
        request.lease_grant = granted(grant);
        if request.lease_grant.is_none() {
            return Ok(None);
        }
    }
    let header = request.header.take().unwrap_or_default();
    let is_known = request != Request::default();
    let Request { put, delete_range, txn, compaction, lease_grant, lease_revoke, alarm, .. } =
        request;
    let action = put
        .map(Action::Put)
        .or(delete_range.map(Action::DeleteRange))
        .or(txn.map(Action::Txn))
        .or(compaction.map(Action::Compact))
        .or(lease_grant.map(Action::LeaseGrant))
        .or(lease_revoke.map(Action::LeaseRevoke))
        .or(alarm.map(Action::Alarm));
    let Some(action) = action else {
        let users = "users or roles were changed immediately before etcd exited; restart etcd, \
             put a key, and stop it with SIGTERM";
        return if is_known { Err(users.to_owned()) } else { Ok(None) };
    };
    check(&action).map_err(|refusal| refusal.to_string())?;
    let caller = caller(header, &action);
    Ok(Some(Command { action: Some(action), caller, ..Command::default() }.encode_to_vec().into()))
}

/// etcd checks the rights for keys when it applies an entry, so its log also has the writes that it has denied. All else
/// was permitted before it came into the log.
fn caller(Header { user, auth_revision }: Header, action: &Action) -> Option<Caller> {
    let is_checked = matches!(
        action,
        Action::Put(_) | Action::DeleteRange(_) | Action::Txn(_) | Action::LeaseRevoke(_)
    );
    if !is_checked {
        return Subject::System.caller();
    }
    (auth_revision > 0).then_some(Caller { user, revision: auth_revision, system: false })
}

/// Lists the files named `<16 hex digits>-<index in 16 hex digits>.<extension>`, oldest first, each
/// with its index. Like etcd, it ignores all other files.
pub fn numbered_files(directory: &Path, extension: &str) -> io::Result<Vec<(PathBuf, u64)>> {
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

/// How the frames of a file end.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum End {
    Whole,
    /// A crash has cut off the last one.
    Torn,
}

/// Reads the frames of a file; none if one of them is damaged.
fn read(file: &Bytes, sum: &mut u32, log: &mut Log) -> Option<End> {
    let mut at = 0;
    while let Some(head) = file.get(at..).and_then(|rest| rest.first_chunk()) {
        let head = u64::from_le_bytes(*head);
        if head == 0 {
            return Some(End::Whole);
        }
        let length = usize::try_from(head & (u64::MAX >> 8)).ok()?;
        let (begin, padding) = (at + 8, (head >> 56 & 7) as usize);
        let end = begin.checked_add(length)?;
        let torn = || is_torn(file, begin, end).then_some(End::Torn);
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
        if record.kind == ENTRY {
            let entry = Entry::decode(record.data).ok()?;
            log.entries.split_off(&entry.index);
            log.entries.insert(entry.index, entry);
        } else if record.kind == METADATA {
            log.owner = Some(Metadata::decode(record.data).ok()?.member);
        }
        at = end + padding;
    }
    Some(End::Whole)
}

/// Whether a crash explains a frame that is not right: then one of its sectors was never written, and
/// nothing was behind it.
fn is_torn(file: &[u8], begin: usize, end: usize) -> bool {
    const SECTOR: usize = 512;
    let is_blank = |from: usize, to: usize| file[from..to].iter().all(|byte| *byte == 0);
    let end = end.min(file.len());
    let later = (begin + 1..end).filter(|at| at % SECTOR == 0);
    let mut parts = std::iter::once(begin).chain(later);
    let has_blank = parts.any(|from| is_blank(from, end.min((from / SECTOR + 1) * SECTOR)));
    // The padding of the last frame may be there.
    has_blank && is_blank((end + 8).min(file.len()), file.len())
}

#[cfg(test)]
mod tests {
    use quorate_core::raft;
    use quorate_core::store::Store;
    use quorate_reached::fuzz::Fuzz;

    use super::*;

    /// A log of entries with the data of a put each, in a file with room for more.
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
        let mut log = Log::default();
        (read(&file.into(), &mut 0, &mut log), log.entries.len())
    }

    #[test]
    fn what_a_crash_cuts_off_is_no_damage_and_all_else_is() {
        assert_eq!(read_back(log(5)), (Some(End::Whole), 5));
        let whole = log(5).len() - 4096;
        let mut torn = log(5);
        torn[whole - 600..].fill(0);
        assert_eq!(read_back(torn), (Some(End::Torn), 4));
        for place in [1500, whole - 100] {
            let mut damaged = log(5);
            damaged[place] ^= 1;
            assert_eq!(read_back(damaged).0, None, "byte {place}");
        }
    }

    /// A follower writes the entries behind a snapshot before it replaces its database.
    #[test]
    fn a_gap_behind_the_database_is_refused_wherever_it_is() {
        let entries = [4, 5, 6, 101].map(|index| (index, Entry { index, ..Entry::default() }));
        let behind = |applied| commands(&entries.clone().into(), applied);
        assert!(behind(2).unwrap_err().contains("end at entry 2, but the WAL resumes at entry 4"));
        assert!(
            behind(4).unwrap_err().contains("end at entry 6, but the WAL resumes at entry 101")
        );
        assert_eq!(behind(100), Ok(Vec::new()));
    }

    #[test]
    fn requests_of_the_old_api_are_known() {
        let publish = Bytes::from_static(b"\x08\x07\x12\x03PUT\x1a\x02/0\x22\x02{}");
        assert!(is_old(&publish));
        let put = Request { put: Some(PutRequest::default()), ..Request::default() };
        assert!(!is_old(&put.encode_to_vec().into()));
    }

    /// etcd puts any TTL into its log, and looks at it when the entry is applied.
    #[test]
    fn leases_get_what_etcd_gives_them() {
        let granted = |id, ttl| {
            let grant = Some(LeaseGrantRequest { id, ttl });
            let command = command(Request { lease_grant: grant, ..Request::default() }).unwrap()?;
            match Command::decode(command).unwrap().action {
                Some(Action::LeaseGrant(grant)) => Some((grant.id, grant.ttl)),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(granted(7, 60), Some((7, 60)));
        assert_eq!([granted(7, 0), granted(7, -5)], [Some((7, 2)); 2]);
        assert_eq!([granted(7, MAX_TTL.0 + 1), granted(0, 60)], [None; 2]);
    }

    /// Makes all checksums of a log right.
    fn sum_up(file: &mut Vec<u8>) {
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

    /// What is read is applied, as at the start of a member that takes the directory over.
    #[test]
    fn fuzz_etcd_log() {
        let put = PutRequest { key: "a".into(), value: "b".into(), ..Default::default() };
        let delete = DeleteRangeRequest { key: "a".into(), ..Default::default() };
        let grant = LeaseGrantRequest { ttl: 9, id: 7 };
        let requests = [
            Request { put: Some(put), ..Request::default() },
            Request { txn: Some(TxnRequest::default()), ..Request::default() },
            Request { delete_range: Some(delete), ..Request::default() },
            Request { lease_grant: Some(grant), ..Request::default() },
            Request { lease_revoke: Some(LeaseRevokeRequest { id: 7 }), ..Request::default() },
            Request { compaction: Some(CompactionRequest::default()), ..Request::default() },
            Request { alarm: Some(AlarmRequest::default()), ..Request::default() },
        ];
        let frames = (1..).zip(&requests).map(|(index, request)| {
            let data =
                Entry { kind: REQUEST, term: 1, index, data: request.encode_to_vec().into() };
            frame(&Record { kind: ENTRY, sum: 0, data: data.encode_to_vec().into() })
        });
        let frames: Vec<Vec<u8>> = frames.collect();
        let seeds = frames.iter().cloned().chain([frames.concat()]);
        Fuzz::new("etcd-log").seeds(seeds).memory(1000).run(|input| {
            let mut summed = input.to_vec();
            sum_up(&mut summed);
            for file in [input.to_vec(), summed] {
                let (mut store, mut log) = (Store::new(), Log::default());
                let _ = read(&file.into(), &mut 0, &mut log);
                for command in commands(&log.entries, 0).unwrap_or_default() {
                    let index = store.applied().index.next();
                    store.apply(&[raft::Entry { index, term: Term(1), command }]);
                }
            }
        });
    }
}
