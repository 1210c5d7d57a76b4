//! The `json` output format, matching Go's `encoding/json`: fields have the names and order of the
//! proto files, numbers are unquoted, bytes are base64, and zero or empty values are omitted.
//!
//! This differs from etcd's JSON gateway, which quotes 64-bit numbers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use quorate_common::go;
use quorate_core::api::authpb::Permission;
use quorate_core::api::etcdserverpb::response_op::Response;
use quorate_core::api::etcdserverpb::{
    AlarmResponse, AuthRoleGetResponse, AuthRoleListResponse, AuthStatusResponse,
    AuthUserGetResponse, AuthUserListResponse, DeleteRangeResponse, DowngradeInfo,
    DowngradeResponse, HashKvResponse, LeaseGrantResponse, LeaseKeepAliveResponse,
    LeaseLeasesResponse, LeaseTimeToLiveResponse, Member, MemberListResponse, PutResponse,
    RangeResponse, ResponseHeader, ResponseOp, StatusResponse, TxnResponse, WatchResponse,
};
use quorate_core::api::mvccpb::{Event, KeyValue};

use crate::ctl::endpoint::{EndpointHash, EndpointHealth, EndpointStatus};

pub(crate) fn put(response: &PutResponse) -> Vec<u8> {
    put_object(response).line()
}

pub(crate) fn get(response: &RangeResponse) -> Vec<u8> {
    range_object(response).line()
}

pub(crate) fn del(response: &DeleteRangeResponse) -> Vec<u8> {
    delete_object(response).line()
}

pub(crate) fn txn(response: &TxnResponse) -> Vec<u8> {
    txn_object(response).line()
}

/// Formats a watch response. A cancellation that the client generated (`Watchers::cancel`) has
/// neither a header nor a list of events.
pub(crate) fn watch(response: &WatchResponse) -> Vec<u8> {
    let mut object = Object::new();
    object.raw("Header", &response.header.as_ref().map_or(Object::new(), header).finish());
    let events: Vec<_> = response.events.iter().map(|it| event(it).finish()).collect();
    let events = response.header.map(|_| format!("[{}]", events.join(",")));
    object.raw("Events", events.as_deref().unwrap_or("null"));
    object.raw("CompactRevision", &response.compact_revision.to_string());
    object.raw("Canceled", &response.canceled.to_string());
    object.raw("Created", &response.created.to_string());
    object.line()
}

pub(crate) fn lease_grant(response: &LeaseGrantResponse) -> Vec<u8> {
    let mut object = response.header.as_ref().map_or(Object::new(), header);
    object.raw("ID", &response.id.to_string());
    object.raw("TTL", &response.ttl.to_string());
    object.raw("Error", &text(&response.error));
    object.line()
}

pub(crate) fn lease_time_to_live(response: &LeaseTimeToLiveResponse) -> Vec<u8> {
    let mut object = response.header.as_ref().map_or(Object::new(), header);
    object.raw("id", &response.id.to_string());
    object.raw("ttl", &response.ttl.to_string());
    object.raw("granted-ttl", &response.granted_ttl.to_string());
    let keys: Vec<_> = response.keys.iter().map(|key| base64(key)).collect();
    let keys = (!keys.is_empty()).then(|| format!("[{}]", keys.join(",")));
    object.raw("keys", keys.as_deref().unwrap_or("null"));
    object.line()
}

pub(crate) fn lease_list(response: &LeaseLeasesResponse) -> Vec<u8> {
    let mut object = response.header.as_ref().map_or(Object::new(), header);
    let leases: Vec<_> = response.leases.iter().map(|it| format!("{{\"id\":{}}}", it.id)).collect();
    object.raw("leases", &format!("[{}]", leases.join(",")));
    object.line()
}

pub(crate) fn lease_keep_alive(response: &LeaseKeepAliveResponse) -> Vec<u8> {
    let mut object = response.header.as_ref().map_or(Object::new(), header);
    object.raw("ID", &response.id.to_string());
    object.raw("TTL", &response.ttl.to_string());
    object.line()
}

/// Formats a response that has only a header.
pub(crate) fn header_only(response: Option<&ResponseHeader>) -> Vec<u8> {
    with_header(response).line()
}

pub(crate) fn member_add(added: Option<&Member>, response: &MemberListResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.some("member", added.map(|added| member(added, false)));
    object.list("members", response.members.iter().map(|it| member(it, false)));
    object.line()
}

pub(crate) fn member_list(response: &MemberListResponse, hex: bool) -> Vec<u8> {
    let mut object = Object::new();
    let form = if hex { hex_header } else { header };
    object.some("header", response.header.as_ref().map(form));
    object.list("members", response.members.iter().map(|it| member(it, hex)));
    object.line()
}

pub(crate) fn endpoint_status(list: &[EndpointStatus]) -> Vec<u8> {
    array_line(list.iter().map(|entry| {
        let mut object = Object::new();
        object.raw("Endpoint", &text(&entry.endpoint));
        object.raw("Status", &status(&entry.status).finish());
        object
    }))
}

pub(crate) fn endpoint_health(list: &[EndpointHealth]) -> Vec<u8> {
    array_line(list.iter().map(|entry| {
        let mut object = Object::new();
        object.raw("endpoint", &text(&entry.endpoint));
        object.raw("health", &entry.error.is_none().to_string());
        object.raw("took", &text(&go::duration(entry.took)));
        object.text("error", entry.error.as_deref().unwrap_or_default());
        object
    }))
}

pub(crate) fn endpoint_hash_kv(list: &[EndpointHash]) -> Vec<u8> {
    array_line(list.iter().map(|entry| {
        let mut object = Object::new();
        object.raw("Endpoint", &text(&entry.endpoint));
        object.raw("HashKV", &hash(&entry.hash).finish());
        object
    }))
}

pub(crate) fn user_get(response: &AuthUserGetResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.texts("roles", &response.roles);
    object.line()
}

pub(crate) fn user_list(response: &AuthUserListResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.texts("users", &response.users);
    object.line()
}

pub(crate) fn role_get(response: &AuthRoleGetResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.list("perm", response.perm.iter().map(permission));
    object.line()
}

pub(crate) fn role_list(response: &AuthRoleListResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.texts("roles", &response.roles);
    object.line()
}

pub(crate) fn auth_status(response: &AuthStatusResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.flag("enabled", response.enabled);
    object.number("authRevision", response.auth_revision);
    object.line()
}

pub(crate) fn alarms(response: &AlarmResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.list(
        "alarms",
        response.alarms.iter().map(|alarm| {
            let mut object = Object::new();
            object.number("memberID", alarm.member_id);
            object.number("alarm", alarm.alarm);
            object
        }),
    );
    object.line()
}

/// Formats the response to a `downgrade` command.
pub(crate) fn downgraded(response: &DowngradeResponse) -> Vec<u8> {
    let mut object = with_header(response.header.as_ref());
    object.text("version", &response.version);
    object.line()
}

fn put_object(response: &PutResponse) -> Object {
    let mut object = with_header(response.header.as_ref());
    object.some("prev_kv", response.prev_kv.as_ref().map(key_value));
    object
}

fn range_object(response: &RangeResponse) -> Object {
    let mut object = with_header(response.header.as_ref());
    object.list("kvs", response.kvs.iter().map(key_value));
    object.flag("more", response.more);
    object.number("count", response.count);
    object
}

fn delete_object(response: &DeleteRangeResponse) -> Object {
    let mut object = with_header(response.header.as_ref());
    object.number("deleted", response.deleted);
    object.list("prev_kvs", response.prev_kvs.iter().map(key_value));
    object
}

fn txn_object(response: &TxnResponse) -> Object {
    let mut object = with_header(response.header.as_ref());
    object.flag("succeeded", response.succeeded);
    object.list("responses", response.responses.iter().map(operation));
    object
}

fn operation(operation: &ResponseOp) -> Object {
    let (name, inner) = match &operation.response {
        Some(Response::ResponseRange(response)) => ("response_range", range_object(response)),
        Some(Response::ResponsePut(response)) => ("response_put", put_object(response)),
        Some(Response::ResponseDeleteRange(response)) => {
            ("response_delete_range", delete_object(response))
        }
        Some(Response::ResponseTxn(response)) => ("response_txn", txn_object(response)),
        None => return Object::new(),
    };
    let mut choice = Object::new();
    choice.some(name, Some(inner));
    let mut object = Object::new();
    object.some("Response", Some(choice));
    object
}

fn event(event: &Event) -> Object {
    let mut object = Object::new();
    object.number("type", event.r#type);
    object.some("kv", event.kv.as_ref().map(key_value));
    object.some("prev_kv", event.prev_kv.as_ref().map(key_value));
    object
}

fn hash(hash: &HashKvResponse) -> Object {
    let mut object = Object::new();
    object.some("header", hash.header.as_ref().map(header));
    object.number("hash", hash.hash);
    object.number("compact_revision", hash.compact_revision);
    object.number("hash_revision", hash.hash_revision);
    object
}

fn permission(permission: &Permission) -> Object {
    let mut object = Object::new();
    object.number("permType", permission.perm_type);
    object.bytes("key", &permission.key);
    object.bytes("range_end", &permission.range_end);
    object
}

/// Starts an object with its `header` field.
fn with_header(response: Option<&ResponseHeader>) -> Object {
    let mut object = Object::new();
    object.some("header", response.map(header));
    object
}

fn header(header: &ResponseHeader) -> Object {
    let mut object = Object::new();
    object.number("cluster_id", header.cluster_id);
    object.number("member_id", header.member_id);
    object.number("revision", header.revision);
    object.number("raft_term", header.raft_term);
    object
}

fn hex_header(header: &ResponseHeader) -> Object {
    let mut object = Object::new();
    object.raw("cluster_id", &text(&format!("{:x}", header.cluster_id)));
    object.raw("member_id", &text(&format!("{:x}", header.member_id)));
    object.number("revision", header.revision);
    object.number("raft_term", header.raft_term);
    object
}

fn key_value(key_value: &KeyValue) -> Object {
    let mut object = Object::new();
    object.bytes("key", &key_value.key);
    object.number("create_revision", key_value.create_revision);
    object.number("mod_revision", key_value.mod_revision);
    object.number("version", key_value.version);
    object.bytes("value", &key_value.value);
    object.number("lease", key_value.lease);
    object
}

/// Formats a member. With `--hex`, etcdctl omits `isLearner`.
fn member(member: &Member, hex: bool) -> Object {
    let mut object = Object::new();
    if hex {
        object.raw("ID", &text(&format!("{:x}", member.id)));
    } else {
        object.number("ID", member.id);
    }
    object.text("name", &member.name);
    object.texts("peerURLs", &member.peer_ur_ls);
    object.texts("clientURLs", &member.client_ur_ls);
    object.flag("isLearner", member.is_learner && !hex);
    object
}

fn status(status: &StatusResponse) -> Object {
    let mut object = Object::new();
    object.some("header", status.header.as_ref().map(header));
    object.text("version", &status.version);
    object.number("dbSize", status.db_size);
    object.number("leader", status.leader);
    object.number("raftIndex", status.raft_index);
    object.number("raftTerm", status.raft_term);
    object.number("raftAppliedIndex", status.raft_applied_index);
    object.texts("errors", &status.errors);
    object.number("dbSizeInUse", status.db_size_in_use);
    object.flag("isLearner", status.is_learner);
    object.text("storageVersion", &status.storage_version);
    object.number("dbSizeQuota", status.db_size_quota);
    object.some("downgradeInfo", status.downgrade_info.as_ref().map(downgrade));
    object
}

fn downgrade(info: &DowngradeInfo) -> Object {
    let mut object = Object::new();
    object.flag("enabled", info.enabled);
    object.text("targetVersion", &info.target_version);
    object
}

/// A JSON object builder. Every method except `raw` omits zero and empty values.
struct Object(String);

impl Object {
    fn new() -> Self {
        Self(String::new())
    }

    fn raw(&mut self, name: &str, value: &str) {
        let comma = if self.0.is_empty() { "" } else { "," };
        self.0.push_str(&format!("{comma}\"{name}\":{value}"));
    }

    fn number(&mut self, name: &str, value: impl Into<i128>) {
        let value = value.into();
        if value != 0 {
            self.raw(name, &value.to_string());
        }
    }

    fn flag(&mut self, name: &str, value: bool) {
        if value {
            self.raw(name, "true");
        }
    }

    fn text(&mut self, name: &str, value: &str) {
        if !value.is_empty() {
            self.raw(name, &text(value));
        }
    }

    fn bytes(&mut self, name: &str, value: &[u8]) {
        if !value.is_empty() {
            self.raw(name, &base64(value));
        }
    }

    fn texts(&mut self, name: &str, values: &[String]) {
        if !values.is_empty() {
            let values: Vec<_> = values.iter().map(|value| text(value)).collect();
            self.raw(name, &format!("[{}]", values.join(",")));
        }
    }

    fn some(&mut self, name: &str, value: Option<Self>) {
        if let Some(value) = value {
            self.raw(name, &value.finish());
        }
    }

    fn list(&mut self, name: &str, values: impl Iterator<Item = Self>) {
        let values: Vec<_> = values.map(Self::finish).collect();
        if !values.is_empty() {
            self.raw(name, &format!("[{}]", values.join(",")));
        }
    }

    fn finish(self) -> String {
        format!("{{{}}}", self.0)
    }

    fn line(self) -> Vec<u8> {
        (self.finish() + "\n").into_bytes()
    }
}

fn array_line(values: impl Iterator<Item = Object>) -> Vec<u8> {
    let values: Vec<_> = values.map(Object::finish).collect();
    format!("[{}]\n", values.join(",")).into_bytes()
}

fn base64(bytes: &[u8]) -> String {
    format!("\"{}\"", BASE64.encode(bytes))
}

/// Encodes a JSON string with HTML characters escaped, as Go does.
fn text(value: &str) -> String {
    let mut quoted = serde_json::Value::from(value).to_string();
    for (plain, escaped) in [
        ('<', "\\u003c"),
        ('>', "\\u003e"),
        ('&', "\\u0026"),
        ('\u{2028}', "\\u2028"),
        ('\u{2029}', "\\u2029"),
    ] {
        quoted = quoted.replace(plain, escaped);
    }
    quoted
}
