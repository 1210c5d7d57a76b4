//! Applies the requests in etcd's WAL to a store, with the results that they have in etcd.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use quorate_core::api::Subject;
use quorate_core::api::etcdserverpb::{
    AlarmRequest, AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthRoleDeleteRequest,
    AuthRoleGrantPermissionRequest, AuthRoleRevokePermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest,
    AuthUserRevokeRoleRequest, CompactionRequest, DeleteRangeRequest, LeaseGrantRequest,
    LeaseRevokeRequest, PutRequest, TxnRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, Caller, Command};
use quorate_core::raft;
use quorate_core::request::{MAX_TTL, check};
use quorate_core::store::{Operation, Store};
use quorate_core::types::{Seconds, Term};

use super::v2;
use super::wal::{Entry, REQUEST};

/// The shortest TTL in seconds that a lease gets in an etcd with the default election timeout.
const SHORTEST_TTL: i64 = 2;
/// etcd's default `--bcrypt-cost`.
const BCRYPT_COST: u32 = 10;

/// The sender of a request, while authentication is enabled.
#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "2")]
    user: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

/// The fields of etcd's `InternalRaftRequest` that change a store.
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
    #[prost(message, optional, tag = "1000")]
    auth_enable: Option<AuthEnableRequest>,
    #[prost(message, optional, tag = "1011")]
    auth_disable: Option<AuthDisableRequest>,
    #[prost(message, optional, tag = "1100")]
    user_add: Option<AuthUserAddRequest>,
    #[prost(message, optional, tag = "1101")]
    user_delete: Option<AuthUserDeleteRequest>,
    #[prost(message, optional, tag = "1103")]
    user_change_password: Option<AuthUserChangePasswordRequest>,
    #[prost(message, optional, tag = "1104")]
    user_grant_role: Option<AuthUserGrantRoleRequest>,
    #[prost(message, optional, tag = "1105")]
    user_revoke_role: Option<AuthUserRevokeRoleRequest>,
    #[prost(message, optional, tag = "1200")]
    role_add: Option<AuthRoleAddRequest>,
    #[prost(message, optional, tag = "1201")]
    role_delete: Option<AuthRoleDeleteRequest>,
    #[prost(message, optional, tag = "1203")]
    role_grant_permission: Option<AuthRoleGrantPermissionRequest>,
    #[prost(message, optional, tag = "1204")]
    role_revoke_permission: Option<AuthRoleRevokePermissionRequest>,
}

/// Applies the entries that follow the database from which `store` was restored.
pub fn replay<'a>(
    store: &mut Store,
    entries: impl Iterator<Item = &'a Entry>,
) -> Result<(), String> {
    let restored = store.auth().revision();
    let is_v3 = |entry: &&Entry| entry.kind == REQUEST && v2::Request::parse(&entry.data).is_none();
    for Entry { index, data, .. } in entries.filter(is_v3) {
        let request = Request::decode(data.clone());
        let request = request.map_err(|_| format!("entry {index} is not a valid request"))?;
        apply(store, request, restored).map_err(|why| format!("entry {index}: {why}"))?;
    }
    Ok(())
}

/// `restored` is the auth revision of the database.
fn apply(store: &mut Store, mut request: Request, restored: u64) -> Result<(), String> {
    let Header { user, auth_revision } = request.header.take().unwrap_or_default();
    let Some(action) = action(request)? else { return Ok(()) };
    check(&action).map_err(|refusal| refusal.to_string())?;
    // etcd authorizes these when it applies them, so its WAL also has the ones that it denied.
    let writes_keys = matches!(
        action,
        Action::Put(_) | Action::DeleteRange(_) | Action::Txn(_) | Action::LeaseRevoke(_)
    );
    let caller = if writes_keys {
        (auth_revision > 0).then_some(Caller { user, revision: auth_revision, system: false })
    } else if matches!(action, Action::Auth(_)) {
        Some(Caller { user, revision: 0, system: false })
    } else {
        Subject::System.caller()
    };
    let is_checked = store.auth().is_enabled();
    // etcd rejects a write whose token predates the last auth change, and the client retries it.
    let is_outdated = (restored..store.auth().revision()).contains(&auth_revision);
    let command = Command { action: Some(action), caller, ..Command::default() }.encode_to_vec();
    let (index, command) = (store.applied().index.next(), command.into());
    let mut done = None;
    let entry = raft::Entry { index, term: Term(1), command };
    store.apply_each(&[entry], |_| false, |_, applied| done = applied);
    // Releases of etcd differ in the permissions that a transaction needs.
    if is_checked && (done == Some((Operation::Txn, false)) || (writes_keys && is_outdated)) {
        let why = "cannot determine whether etcd authorized a write just before it exited; \
             restart etcd, put a key, and stop it with SIGTERM";
        return Err(why.to_owned());
    }
    Ok(())
}

/// Returns `None` if the request changes nothing that a backup holds.
fn action(mut request: Request) -> Result<Option<Action>, String> {
    if let Some(add) = &mut request.user_add {
        hash_password(&mut add.password, &mut add.hashed_password)?;
    }
    if let Some(change) = &mut request.user_change_password {
        hash_password(&mut change.password, &mut change.hashed_password)?;
    }
    let auth = (request.auth_enable.map(Change::Enable))
        .or(request.auth_disable.map(Change::Disable))
        .or(request.user_add.map(Change::UserAdd))
        .or(request.user_delete.map(Change::UserDelete))
        .or(request.user_change_password.map(Change::UserChangePassword))
        .or(request.user_grant_role.map(Change::UserGrantRole))
        .or(request.user_revoke_role.map(Change::UserRevokeRole))
        .or(request.role_add.map(Change::RoleAdd))
        .or(request.role_delete.map(Change::RoleDelete))
        .or(request.role_grant_permission.map(Change::RoleGrantPermission))
        .or(request.role_revoke_permission.map(Change::RoleRevokePermission));
    Ok((request.put.map(Action::Put))
        .or(request.delete_range.map(Action::DeleteRange))
        .or(request.txn.map(Action::Txn))
        .or(request.compaction.map(Action::Compact))
        .or(request.lease_grant.and_then(granted).map(Action::LeaseGrant))
        .or(request.lease_revoke.map(Action::LeaseRevoke))
        .or(request.alarm.map(Action::Alarm))
        .or(auth.map(|change| Action::Auth(AuthCommand { change: Some(change) }))))
}

/// etcd validates and adjusts a grant only when it applies it.
fn granted(grant: LeaseGrantRequest) -> Option<LeaseGrantRequest> {
    let is_rejected = grant.id == 0 || Seconds(grant.ttl) > MAX_TTL;
    (!is_rejected).then(|| LeaseGrantRequest { ttl: grant.ttl.max(SHORTEST_TTL), ..grant })
}

/// etcd 3.4 logs the password itself, and later releases its hash in Base64.
fn hash_password(password: &mut String, hash: &mut String) -> Result<(), String> {
    let password = std::mem::take(password);
    let converted = if hash.is_empty() && !password.is_empty() {
        bcrypt::hash(password, BCRYPT_COST).ok()
    } else {
        STANDARD.decode(&hash).ok().and_then(|bytes| String::from_utf8(bytes).ok())
    };
    *hash = converted.ok_or("it has an invalid password hash")?;
    Ok(())
}

#[cfg(test)]
pub mod tests {
    use bytes::Bytes;

    use super::*;

    fn put(key: &'static str) -> Request {
        let put = PutRequest { key: key.into(), value: "b".into(), ..Default::default() };
        Request { put: Some(put), ..Request::default() }
    }

    fn add_role(name: &str) -> Request {
        Request { role_add: Some(AuthRoleAddRequest { name: name.into() }), ..Request::default() }
    }

    /// Encoded requests of several kinds.
    pub fn examples() -> impl Iterator<Item = Bytes> {
        let delete = DeleteRangeRequest { key: "a".into(), ..Default::default() };
        let grant = LeaseGrantRequest { ttl: 9, id: 7 };
        let requests = [
            put("a"),
            add_role("a"),
            Request { txn: Some(TxnRequest::default()), ..Request::default() },
            Request { delete_range: Some(delete), ..Request::default() },
            Request { lease_grant: Some(grant), ..Request::default() },
            Request { lease_revoke: Some(LeaseRevokeRequest { id: 7 }), ..Request::default() },
            Request { compaction: Some(CompactionRequest::default()), ..Request::default() },
            Request { alarm: Some(AlarmRequest::default()), ..Request::default() },
        ];
        requests.into_iter().map(|request| request.encode_to_vec().into())
    }

    /// etcd puts any TTL into its log, and looks at it when the entry is applied.
    #[test]
    fn leases_get_what_etcd_gives_them() {
        let granted = |id, ttl| granted(LeaseGrantRequest { id, ttl }).map(|it| (it.id, it.ttl));
        assert_eq!(granted(7, 60), Some((7, 60)));
        assert_eq!([granted(7, 0), granted(7, -5)], [Some((7, 2)); 2]);
        assert_eq!([granted(7, MAX_TTL.0 + 1), granted(0, 60)], [None; 2]);
    }

    #[test]
    fn auth_changes_apply_and_govern_later_requests() {
        let mut store = Store::new();
        let mut run = |user: &str, auth_revision, request| {
            let header = Some(Header { user: user.into(), auth_revision });
            apply(&mut store, Request { header, ..request }, 1)
        };
        let add_user = |name: &str, password: &str, hash: &str| {
            let (name, password, hashed_password) = (name.into(), password.into(), hash.into());
            let add = AuthUserAddRequest { name, password, hashed_password, options: None };
            Request { user_add: Some(add), ..Request::default() }
        };
        let grant = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
        for request in [
            add_user("root", "secret", ""),
            add_user("ann", "", &STANDARD.encode("hash")),
            Request { user_grant_role: Some(grant), ..Request::default() },
            Request { auth_enable: Some(AuthEnableRequest {}), ..Request::default() },
        ] {
            run("", 0, request).unwrap();
        }
        run("ann", 4, add_role("denied")).unwrap();
        run("ann", 4, put("denied")).unwrap();
        run("root", 4, put("permitted")).unwrap();
        run("root", 4, add_role("permitted")).unwrap();
        assert!(run("ann", 4, put("outdated")).unwrap_err().contains("cannot determine"));

        assert_eq!((store.revision(), store.roles().roles), (2, vec!["permitted".to_owned()]));
        let hash = |user| store.auth().password(user).unwrap().unwrap().0.clone();
        assert!(bcrypt::verify("secret", str::from_utf8(&hash("root")).unwrap()).unwrap());
        assert_eq!(hash("ann"), "hash");
    }
}
