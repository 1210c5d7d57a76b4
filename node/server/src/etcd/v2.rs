//! etcd's v2 store. Before 3.6, it holds the membership under `/0`, and the clients' keys under `/1`.

use std::collections::BTreeSet;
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
    #[prost(bool, tag = "5")]
    is_directory: bool,
    #[prost(bytes = "bytes", tag = "6")]
    previous_value: Bytes,
    #[prost(uint64, tag = "7")]
    previous_index: u64,
    #[prost(bool, optional, tag = "8")]
    previous_exists: Option<bool>,
    #[prost(bool, tag = "12")]
    is_recursive: bool,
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

/// Whether clients' keys may exist after the latest snapshot in `snap` and the later entries. The
/// result of a request is unknown, so a key remains unless an unconditional delete removes it.
pub(crate) fn has_keys(snap: &Path, log: &Log) -> bool {
    let files = numbered_files(snap, "snap").unwrap_or_default();
    let latest = files.iter().rev().find_map(|(path, index)| Some((*index, read_snapshot(path)?)));
    let (index, (store, _)) = latest.unwrap_or_default();
    let mut keys = BTreeSet::new();
    if let Some(root) = store.pointer("/Root/Children/1") {
        add_keys(root, "/1", &mut keys);
    }
    for entry in log.entries.values().filter(|entry| entry.index > index) {
        if let Some(Kind::V2(request)) = Kind::of(entry) {
            track_keys(&request, &mut keys);
        }
    }
    // The root itself is not a key.
    keys.iter().any(|key| key.starts_with("/1/"))
}

/// Adds the paths of the keys at or below a node of a snapshot.
fn add_keys(node: &Value, path: &str, keys: &mut BTreeSet<String>) {
    let Some(children) = node["Children"].as_object() else {
        keys.insert(path.to_owned());
        return;
    };
    for (name, child) in children {
        add_keys(child, &format!("{path}/{name}"), keys);
    }
}

fn track_keys(request: &Request, keys: &mut BTreeSet<String>) {
    let path = String::from_utf8_lossy(&request.path).into_owned();
    let is_conditional = !request.previous_value.is_empty() || request.previous_index != 0;
    // With prevExist=false, etcd ignores the other conditions.
    let needs_key = request.previous_exists.unwrap_or(is_conditional);
    match &*request.method {
        b"PUT" if !request.is_directory && !needs_key => {
            keys.insert(path);
        }
        // etcd chooses the key's name.
        b"POST" if !request.is_directory => {
            keys.insert(path + "/");
        }
        // etcd rejects deleting the root.
        b"DELETE" if !is_conditional && path != "/1" => {
            keys.remove(&path);
            if request.is_recursive {
                let directory = path + "/";
                keys.retain(|key| !key.starts_with(&directory));
            }
        }
        _ => {}
    }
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
