//! The `fields` output format: one `"Name" : value` per line.

use std::fmt::Display;

use quorate_common::go;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::response_op::Response;
use quorate_core::api::etcdserverpb::{
    AlarmResponse, AuthRoleGetResponse, AuthRoleListResponse, DeleteRangeResponse,
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseTimeToLiveResponse,
    MemberListResponse, PutResponse, RangeResponse, ResponseHeader, TxnResponse, WatchResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::store::alarm_name;

use crate::ctl::endpoint::{EndpointHash, EndpointHealth, EndpointStatus};

pub(crate) fn put(response: &PutResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    response.prev_kv.iter().for_each(|kv| fields.key_value("Prev", kv));
    fields.finish()
}

pub(crate) fn get(response: &RangeResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    response.kvs.iter().for_each(|kv| fields.key_value("", kv));
    fields.line("More", response.more);
    fields.line("Count", response.count);
    fields.finish()
}

pub(crate) fn del(response: &DeleteRangeResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    fields.line("Deleted", response.deleted);
    response.prev_kvs.iter().for_each(|kv| fields.key_value("Prev", kv));
    fields.finish()
}

pub(crate) fn txn(response: &TxnResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    fields.line("Succeeded", response.succeeded);
    let mut text = fields.finish();
    for operation in &response.responses {
        text.extend(match &operation.response {
            Some(Response::ResponseRange(response)) => get(response, hex),
            Some(Response::ResponsePut(response)) => put(response, hex),
            Some(Response::ResponseDeleteRange(response)) => del(response, hex),
            Some(Response::ResponseTxn(response)) => txn(response, hex),
            None => Vec::new(),
        });
    }
    text
}

pub(crate) fn watch(response: &WatchResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    for event in &response.events {
        fields.line("Type", event.r#type().as_str_name());
        event.prev_kv.iter().for_each(|kv| fields.key_value("Prev", kv));
        event.kv.iter().for_each(|kv| fields.key_value("", kv));
    }
    fields.finish()
}

pub(crate) fn lease_grant(response: &LeaseGrantResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    fields.lease("ID", response.id);
    fields.line("TTL", response.ttl);
    fields.finish()
}

pub(crate) fn lease_time_to_live(response: &LeaseTimeToLiveResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    fields.lease("ID", response.id);
    fields.line("TTL", response.ttl);
    fields.line("GrantedTTL", response.granted_ttl);
    response.keys.iter().for_each(|key| fields.line("Key", go::quote(key)));
    fields.finish()
}

pub(crate) fn lease_list(response: &LeaseLeasesResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    response.leases.iter().for_each(|lease| fields.lease("ID", lease.id));
    fields.finish()
}

pub(crate) fn lease_keep_alive(response: &LeaseKeepAliveResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    fields.lease("ID", response.id);
    fields.line("TTL", response.ttl);
    fields.finish()
}

pub(crate) fn alarms(response: &AlarmResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    for alarm in &response.alarms {
        fields.line("MemberID", alarm.member_id);
        fields.line("AlarmType", alarm_name(alarm.alarm));
        fields.blank_line();
    }
    fields.finish()
}

pub(crate) fn member_list(response: &MemberListResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    for member in &response.members {
        fields.id("ID", member.id);
        fields.quoted("Name", &member.name);
        member.peer_ur_ls.iter().for_each(|url| fields.quoted("PeerURL", url));
        member.client_ur_ls.iter().for_each(|url| fields.quoted("ClientURL", url));
        fields.line("IsLearner", member.is_learner);
        fields.blank_line();
    }
    fields.finish()
}

pub(crate) fn endpoint_status(list: &[EndpointStatus], hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    for EndpointStatus { endpoint, status } in list {
        fields.header(status.header.as_ref());
        fields.quoted("Version", &status.version);
        fields.quoted("StorageVersion", &status.storage_version);
        fields.line("DBSize", status.db_size);
        fields.line("DBSizeInUse", status.db_size_in_use);
        fields.line("DBSizeQuota", status.db_size_quota);
        fields.line("Leader", status.leader);
        fields.line("IsLearner", status.is_learner);
        fields.line("RaftIndex", status.raft_index);
        fields.line("RaftTerm", status.raft_term);
        fields.line("RaftAppliedIndex", status.raft_applied_index);
        fields.line("Errors", format_args!("[{}]", status.errors.join(" ")));
        fields.quoted("Endpoint", endpoint);
        let downgrade = status.downgrade_info.clone().unwrap_or_default();
        fields.quoted("DowngradeTargetVersion", &downgrade.target_version);
        fields.line("DowngradeEnabled", downgrade.enabled);
        fields.blank_line();
    }
    fields.finish()
}

pub(crate) fn endpoint_health(list: &[EndpointHealth]) -> Vec<u8> {
    let mut fields = FieldWriter::new(false);
    for EndpointHealth { endpoint, took, error } in list {
        fields.quoted("Endpoint", endpoint);
        fields.line("Health", error.is_none());
        fields.line("Took", go::duration(*took));
        fields.line("Error", error.as_deref().unwrap_or_default());
        fields.blank_line();
    }
    fields.finish()
}

pub(crate) fn endpoint_hash_kv(list: &[EndpointHash], hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    for EndpointHash { endpoint, hash } in list {
        fields.header(hash.header.as_ref());
        fields.quoted("Endpoint", endpoint);
        fields.line("Hash", hash.hash);
        fields.line("HashRevision", hash.hash_revision);
        fields.blank_line();
    }
    fields.finish()
}

/// Formats a response that has only a header.
pub(crate) fn header_only(header: Option<&ResponseHeader>, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(header);
    fields.finish()
}

pub(crate) fn role_get(response: &AuthRoleGetResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    for permission in &response.perm {
        let kind = Type::try_from(permission.perm_type);
        let kind = kind.map_or(permission.perm_type.to_string(), |it| it.as_str_name().to_owned());
        // etcdctl prints two spaces here.
        fields.line("PermType", format_args!(" {kind}"));
        fields.line("Key", go::quote(&permission.key));
        fields.line("RangeEnd", go::quote(&permission.range_end));
    }
    fields.finish()
}

pub(crate) fn role_list(response: &AuthRoleListResponse, hex: bool) -> Vec<u8> {
    let mut fields = FieldWriter::new(hex);
    fields.header(response.header.as_ref());
    let roles: String =
        response.roles.iter().map(|role| format!(" {}", go::quote(role.as_bytes()))).collect();
    fields.text.push_str(&format!("\"Roles\" :{roles}\n"));
    fields.finish()
}

struct FieldWriter {
    hex: bool,
    text: String,
}

impl FieldWriter {
    fn new(hex: bool) -> Self {
        Self { hex, text: String::new() }
    }

    fn finish(self) -> Vec<u8> {
        self.text.into_bytes()
    }

    fn line(&mut self, name: &str, value: impl Display) {
        self.text.push_str(&format!("\"{name}\" : {value}\n"));
    }

    fn quoted(&mut self, name: &str, value: &str) {
        self.line(name, go::quote(value.as_bytes()));
    }

    fn id(&mut self, name: &str, id: u64) {
        if self.hex {
            self.line(name, format_args!("{id:x}"));
        } else {
            self.line(name, id);
        }
    }

    fn lease(&mut self, name: &str, id: i64) {
        if self.hex {
            self.line(name, go::padded_hex(id));
        } else {
            self.line(name, id);
        }
    }

    fn blank_line(&mut self) {
        self.text.push('\n');
    }

    fn header(&mut self, header: Option<&ResponseHeader>) {
        let header = header.copied().unwrap_or_default();
        self.id("ClusterID", header.cluster_id);
        self.id("MemberID", header.member_id);
        if header.revision > 0 {
            self.line("Revision", header.revision);
        }
        self.line("RaftTerm", header.raft_term);
    }

    fn key_value(&mut self, prefix: &str, key_value: &KeyValue) {
        self.line(&format!("{prefix}Key"), go::quote(&key_value.key));
        self.line(&format!("{prefix}CreateRevision"), key_value.create_revision);
        self.line(&format!("{prefix}ModRevision"), key_value.mod_revision);
        self.line(&format!("{prefix}Version"), key_value.version);
        self.line(&format!("{prefix}Value"), go::quote(&key_value.value));
        self.lease(&format!("{prefix}Lease"), key_value.lease);
    }
}
