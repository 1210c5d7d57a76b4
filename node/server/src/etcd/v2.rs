//! etcd's v2 store. Before 3.6, it holds the membership under `/0`, and the clients' keys under `/1`.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use prost::Message;
use serde_json::Value;

use super::backend::Configuration;
use super::requests::Kind;
use super::wal::{Log, numbered_files};

/// A v2 request in the WAL.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Request {
    #[prost(bytes = "bytes", tag = "2")]
    pub method: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    pub path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    v2_store: Bytes,
    #[prost(message, required, tag = "2")]
    metadata: Metadata,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(message, required, tag = "1")]
    configuration: Configuration,
}

impl Request {
    /// Returns `None` if an entry's data is not a v2 request.
    pub(crate) fn parse(data: &Bytes) -> Option<Self> {
        let methods: [&[u8]; 6] = [b"PUT", b"POST", b"DELETE", b"GET", b"QGET", b"SYNC"];
        Self::decode(data.clone()).ok().filter(|request| methods.contains(&&request.method[..]))
    }
}

/// Returns `None` for a corrupt file, which etcd skips too, and for one without a v2 store.
pub(crate) fn read_snapshot(path: &Path) -> Option<(Value, Configuration)> {
    let file = SnapshotFile::decode(Bytes::from(fs::read(path).ok()?)).ok()?;
    if crc32c::crc32c(&file.snapshot) != file.checksum {
        return None;
    }
    let Snapshot { v2_store, metadata } = Snapshot::decode(file.snapshot).ok()?;
    Some((serde_json::from_slice(&v2_store).ok()?, metadata.configuration))
}

/// Whether the latest snapshot in `snap` has keys of clients, or a later entry writes one.
pub(crate) fn has_keys(snap: &Path, log: &Log) -> bool {
    let files = numbered_files(snap, "snap").unwrap_or_default();
    let latest = files.iter().rev().find_map(|(path, index)| Some((*index, read_snapshot(path)?)));
    let (index, (store, _)) = latest.unwrap_or_default();
    let keys = store.pointer("/Root/Children/1/Children").and_then(Value::as_object);
    let later = log.entries.values().filter(|entry| entry.index > index);
    let mut requests = later.filter_map(|entry| {
        let Kind::V2(request) = Kind::of(entry)? else { return None };
        Some(request)
    });
    keys.is_some_and(|keys| !keys.is_empty())
        || requests.any(|it| it.path.starts_with(b"/1/") && matches!(&*it.method, b"PUT" | b"POST"))
}

#[cfg(test)]
mod tests {
    use super::super::replay::tests::examples;
    use super::*;

    #[test]
    fn distinguishes_v2_from_v3_requests() {
        let publish = Bytes::from_static(b"\x08\x07\x12\x03PUT\x1a\x02/0\x22\x02{}");
        assert!(Request::parse(&publish).is_some());
        assert!(examples().all(|request| Request::parse(&request).is_none()));
    }
}
