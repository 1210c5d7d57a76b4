//! The `simple` output format: plain lines, which scripts also parse.

use quorate_common::go;
use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::response_op::Response;
use quorate_core::api::etcdserverpb::{
    AlarmMember, AlarmResponse, AuthRoleGetResponse, AuthStatusResponse, AuthUserGetResponse,
    DeleteRangeResponse, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseTimeToLiveResponse, Member, MemberAddResponse, MemberListResponse, PutResponse,
    RangeResponse, StatusResponse, TxnResponse, WatchResponse,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::store::alarm_name;

use crate::ctl::endpoint::{EndpointHash, EndpointHealth, EndpointStatus};
use crate::ctl::{kv, role};

pub(crate) fn put(response: &PutResponse, hex: bool) -> Vec<u8> {
    let mut text = b"OK\n".to_vec();
    response.prev_kv.iter().for_each(|kv| push_kv(&mut text, kv, hex));
    text
}

pub(crate) fn get(response: &RangeResponse, hex: bool, value_only: bool) -> Vec<u8> {
    let mut text = Vec::new();
    for kv in &response.kvs {
        if value_only {
            push_line(&mut text, &kv.value, hex);
        } else {
            push_kv(&mut text, kv, hex);
        }
    }
    text
}

pub(crate) fn del(response: &DeleteRangeResponse, hex: bool) -> Vec<u8> {
    let mut text = format!("{}\n", response.deleted).into_bytes();
    response.prev_kvs.iter().for_each(|kv| push_kv(&mut text, kv, hex));
    text
}

pub(crate) fn txn(response: &TxnResponse, hex: bool) -> Vec<u8> {
    let verdict = if response.succeeded { "SUCCESS\n" } else { "FAILURE\n" };
    let mut text = verdict.as_bytes().to_vec();
    for operation in &response.responses {
        text.push(b'\n');
        text.extend(match &operation.response {
            Some(Response::ResponseRange(response)) => get(response, hex, false),
            Some(Response::ResponsePut(response)) => put(response, hex),
            Some(Response::ResponseDeleteRange(response)) => del(response, hex),
            Some(Response::ResponseTxn(response)) => txn(response, hex),
            None => Vec::new(),
        });
    }
    text
}

pub(crate) fn watch(response: &WatchResponse, hex: bool) -> Vec<u8> {
    let mut text = Vec::new();
    for event in &response.events {
        text.extend(format!("{}\n", event.r#type().as_str_name()).bytes());
        event.prev_kv.iter().chain(&event.kv).for_each(|kv| push_kv(&mut text, kv, hex));
    }
    text
}

pub(crate) fn lease_grant(response: &LeaseGrantResponse) -> Vec<u8> {
    let (id, ttl) = (go::padded_hex(response.id), response.ttl);
    format!("lease {id} granted with TTL({ttl}s)\n").into_bytes()
}

pub(crate) fn lease_revoke(id: i64) -> Vec<u8> {
    format!("lease {} revoked\n", go::padded_hex(id)).into_bytes()
}

/// Formats a lease's TTL. Keys are printed verbatim, even with `--hex`.
pub(crate) fn lease_time_to_live(response: &LeaseTimeToLiveResponse, with_keys: bool) -> Vec<u8> {
    let (id, ttl, granted) = (go::padded_hex(response.id), response.ttl, response.granted_ttl);
    if granted == 0 {
        return format!("lease {id} already expired\n").into_bytes();
    }
    let mut text = format!("lease {id} granted with TTL({granted}s), remaining({ttl}s)");
    if !with_keys {
        return (text + "\n").into_bytes();
    }
    text.push_str(", attached keys([");
    [text.as_bytes(), &response.keys.join(&b' '), b"])\n"].concat()
}

pub(crate) fn lease_list(response: &LeaseLeasesResponse) -> Vec<u8> {
    let mut text = format!("found {} leases\n", response.leases.len());
    for lease in &response.leases {
        text.push_str(&go::padded_hex(lease.id));
        text.push('\n');
    }
    text.into_bytes()
}

pub(crate) fn lease_keep_alive(response: &LeaseKeepAliveResponse) -> Vec<u8> {
    let (id, ttl) = (go::padded_hex(response.id), response.ttl);
    format!("lease {id} keepalived with TTL({ttl})\n").into_bytes()
}

/// Formats a new member, with its startup settings as environment variables.
///
/// The v2 syntax gets the output of etcdctl v2, which omits the advertised peer URLs. Old guides
/// pass them as a flag, and the server rejects a setting that is given twice.
pub(crate) fn member_add(name: &str, is_v2_syntax: bool, response: &MemberAddResponse) -> Vec<u8> {
    let added = response.member.clone().unwrap_or_default();
    let cluster = response.header.as_ref().map_or(0, |header| header.cluster_id);
    let learner = if added.is_learner { " as learner" } else { "" };
    let named = |member: &Member| {
        let name = if member.id == added.id { name } else { &member.name }.to_owned();
        member.peer_ur_ls.iter().map(|url| format!("{name}={url}")).collect::<Vec<_>>()
    };
    let all: Vec<String> = response.members.iter().flat_map(named).collect();
    let quoted = |text: &str| go::quote(text.as_bytes());
    let advertised = quoted(&added.peer_ur_ls.join(","));
    let advertised = format!("ETCD_INITIAL_ADVERTISE_PEER_URLS={advertised}\n");
    let advertised = if is_v2_syntax { String::new() } else { advertised };
    let first = if is_v2_syntax {
        format!("Added member named {name} with ID {:x} to cluster", added.id)
    } else {
        format!("Member {:>16x} added{learner} to cluster {cluster:>16x}", added.id)
    };
    format!(
        "{first}\n\n\
         ETCD_NAME={}\n\
         ETCD_INITIAL_CLUSTER={}\n\
         {advertised}\
         ETCD_INITIAL_CLUSTER_STATE=\"existing\"\n",
        quoted(name),
        quoted(&all.join(",")),
    )
    .into_bytes()
}

pub(crate) fn member_list(response: &MemberListResponse) -> Vec<u8> {
    let lines = response.members.iter().map(|member| member_cells(member).join(", ") + "\n");
    lines.collect::<String>().into_bytes()
}

pub(crate) fn endpoint_status(list: &[EndpointStatus]) -> Vec<u8> {
    let lines = list.iter().map(|entry| status_cells(entry).join(", ") + "\n");
    lines.collect::<String>().into_bytes()
}

pub(crate) fn endpoint_health(list: &[EndpointHealth]) -> Vec<u8> {
    let healthy = list.iter().filter(|entry| entry.error.is_none());
    let lines = healthy.map(|EndpointHealth { endpoint, took, .. }| {
        let took = go::duration(*took);
        format!("{endpoint} is healthy: successfully committed proposal: took = {took}\n")
    });
    lines.collect::<String>().into_bytes()
}

pub(crate) fn endpoint_hash_kv(list: &[EndpointHash]) -> Vec<u8> {
    let lines = list.iter().map(|entry| hash_cells(entry).join(", ") + "\n");
    lines.collect::<String>().into_bytes()
}

pub(crate) fn user_get(name: &str, response: &AuthUserGetResponse) -> Vec<u8> {
    let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
    format!("User: {name}\nRoles:{roles}\n").into_bytes()
}

/// Formats one name per line.
pub(crate) fn names(names: &[String]) -> Vec<u8> {
    names.iter().map(|name| format!("{name}\n")).collect::<String>().into_bytes()
}

/// Formats a role's permissions. The root role has full access without any explicit permission.
pub(crate) fn role_get(name: &str, response: &AuthRoleGetResponse) -> Vec<u8> {
    let everything = Permission { perm_type: Type::Readwrite.into(), ..Permission::default() };
    let everything = Permission { range_end: kv::ZERO.into(), ..everything };
    let permissions = match response.perm.as_slice() {
        [] if name == "root" => &[everything],
        permissions => permissions,
    };
    let mut text = format!("Role {name}\n").into_bytes();
    for (title, kind) in [("KV Read:\n", Type::Read), ("KV Write:\n", Type::Write)] {
        text.extend(title.bytes());
        let types = [i32::from(kind), Type::Readwrite.into()];
        for permission in permissions.iter().filter(|it| types.contains(&it.perm_type)) {
            push_permission(&mut text, permission);
        }
    }
    text
}

fn push_permission(text: &mut Vec<u8>, Permission { key, range_end, .. }: &Permission) {
    text.push(b'\t');
    if range_end.is_empty() {
        text.extend_from_slice(key);
    } else {
        text.extend(role::range(key, range_end));
        if !key.is_empty() && kv::prefix(key).1 == *range_end {
            text.extend([b" (prefix ", &key[..], b")"].concat());
        }
    }
    text.push(b'\n');
}

pub(crate) fn auth_status(response: &AuthStatusResponse) -> Vec<u8> {
    let AuthStatusResponse { enabled, auth_revision, .. } = response;
    format!("Authentication Status: {enabled}\nAuthRevision: {auth_revision}\n").into_bytes()
}

/// Formats alarms as Go does, with a trailing space.
pub(crate) fn alarms(response: &AlarmResponse) -> Vec<u8> {
    let line = |AlarmMember { member_id, alarm }: &AlarmMember| {
        format!("memberID:{member_id} alarm:{} \n", alarm_name(*alarm))
    };
    response.alarms.iter().map(line).collect::<String>().into_bytes()
}

/// Returns the columns for a hash.
pub(crate) fn hash_cells(EndpointHash { endpoint, hash }: &EndpointHash) -> [String; 3] {
    [endpoint.clone(), hash.hash.to_string(), hash.hash_revision.to_string()]
}

/// Returns the columns for a member. A member publishes its name at startup, so one without a name
/// is unstarted.
pub(crate) fn member_cells(member: &Member) -> [String; 6] {
    [
        format!("{:x}", member.id),
        if member.name.is_empty() { "unstarted" } else { "started" }.to_owned(),
        member.name.clone(),
        member.peer_ur_ls.join(","),
        member.client_ur_ls.join(","),
        member.is_learner.to_string(),
    ]
}

/// Returns the columns for a status.
pub(crate) fn status_cells(entry: &EndpointStatus) -> [String; 16] {
    let status = &entry.status;
    let size = |bytes: i64| go::size(u64::try_from(bytes).unwrap_or(0));
    let id = status.header.as_ref().map_or(0, |header| header.member_id);
    let downgrade = status.downgrade_info.clone().unwrap_or_default();
    [
        entry.endpoint.clone(),
        format!("{id:x}"),
        status.version.clone(),
        status.storage_version.clone(),
        size(status.db_size),
        size(status.db_size_in_use),
        percentage_not_in_use(status),
        size(status.db_size_quota),
        (id != 0 && status.leader == id).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
        downgrade.target_version,
        downgrade.enabled.to_string(),
    ]
}

fn percentage_not_in_use(status: &StatusResponse) -> String {
    let used = (status.db_size_in_use * 100).checked_div(status.db_size).unwrap_or(100);
    format!("{}%", 100 - used)
}

fn push_kv(text: &mut Vec<u8>, kv: &KeyValue, hex: bool) {
    push_line(text, &kv.key, hex);
    push_line(text, &kv.value, hex);
}

fn push_line(text: &mut Vec<u8>, bytes: &[u8], hex: bool) {
    if hex {
        text.extend(bytes.iter().flat_map(|byte| go::escaped(*byte)));
    } else {
        text.extend_from_slice(bytes);
    }
    text.push(b'\n');
}
