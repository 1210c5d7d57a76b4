//! Reads the metadata in etcd's database that a backup does not need.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use quorate_core::api::authpb::Permission;
use quorate_core::store::Database;
use serde::Deserialize;
use serde_json::Value;

use super::database::DatabaseFile;
use super::members::Members;
use super::release::minor_of;

/// The position, versions and membership in the database.
#[derive(Default)]
pub(crate) struct Backend {
    /// The consistent index.
    pub applied: u64,
    /// The term at that index, since etcd 3.5.
    pub applied_term: u64,
    pub cluster_minor: Option<u32>,
    /// Absent before etcd 3.6.
    pub storage_minor: Option<u32>,
    /// The `members` bucket.
    pub members: Members,
    /// The members that have no client URLs there.
    pub unpublished: BTreeSet<u64>,
    pub removed: BTreeSet<u64>,
    /// Absent before etcd 3.5.
    pub configuration: Option<Configuration>,
    /// The permissions of each role, in etcd's order and with its duplicates.
    pub roles: BTreeMap<String, Vec<Permission>>,
}

/// Raft's own view of the membership.
#[derive(Clone, PartialEq, Message, Deserialize)]
#[serde(default)]
pub(crate) struct Configuration {
    #[prost(uint64, repeated, tag = "1")]
    pub voters: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    pub learners: Vec<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct Role {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<Permission>,
}

pub(crate) fn read_backend(database: &Database<&DatabaseFile>) -> Result<Backend, String> {
    let (meta, cluster) = (read_bucket(database, "meta")?, read_bucket(database, "cluster")?);
    let get = |key: &str| meta.get(key.as_bytes());
    let id = |key: &Bytes| u64::from_str_radix(str::from_utf8(key).ok()?, 16).ok();
    // The index is absent before the first write.
    let number = |key: &str| Some(u64::from_be_bytes(*get(key)?.first_chunk()?));
    let mut backend = Backend {
        applied: number("consistent_index").unwrap_or(0),
        applied_term: number("term").unwrap_or(0),
        cluster_minor: cluster.get(&b"clusterVersion"[..]).and_then(|version| minor_of(version)),
        storage_minor: get("storageVersion").and_then(|version| minor_of(version)),
        removed: read_bucket(database, "members_removed")?.keys().filter_map(id).collect(),
        configuration: get("confState").and_then(|json| serde_json::from_slice(json).ok()),
        ..Backend::default()
    };
    for (key, value) in read_bucket(database, "members")? {
        let invalid = || format!("cannot decode member {}", key.escape_ascii());
        let id = id(&key).ok_or_else(invalid)?;
        let json: Value = serde_json::from_slice(&value).map_err(|_| invalid())?;
        backend.unpublished.extend(json["clientURLs"].is_null().then_some(id));
        backend.members.insert(id, serde_json::from_value(json).map_err(|_| invalid())?);
    }
    // Restoring the store reports a role that cannot be decoded.
    let roles = read_bucket(database, "authRoles")?.into_values().flat_map(Role::decode);
    backend.roles = roles.map(|role| (role.name, role.permissions)).collect();
    Ok(backend)
}

fn read_bucket(
    database: &Database<&DatabaseFile>,
    name: &str,
) -> Result<BTreeMap<Bytes, Bytes>, String> {
    let mut all = BTreeMap::new();
    if let Some(mut bucket) = database.bucket(name).map_err(|error| error.to_string())? {
        while let Some(pair) = bucket.next_pair().map_err(|error| error.to_string())? {
            all.insert(pair.key, pair.value);
        }
    }
    Ok(all)
}
