//! Users and roles on a real server: the permissions of every RPC for each kind of caller, tokens
//! across members, and secrets in the log output.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use prost::Message;
use quorate_core::api::authpb::Permission;
use quorate_core::api::authpb::permission::Type;
use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::*;
use quorate_core::api::{METHODS, Method, Right};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use crate::common::cluster::{leader, started};
use crate::common::{SOON, Server, wait};

/// The lease attached to `x`, a key that ann may not access.
const LEASE: i64 = 7;

/// A connection, and the token that goes with each request.
#[derive(Clone)]
pub struct Caller {
    channel: Channel,
    token: Option<String>,
}

impl Caller {
    pub fn to(url: &str) -> Self {
        let channel = Endpoint::from_shared(url.to_owned()).unwrap().connect_lazy();
        Self { channel, token: None }
    }

    pub fn with(&self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self.clone() }
    }

    /// Authenticates, and returns a caller that uses the new token.
    pub async fn log_in(&self, name: &str, password: &str) -> Result<Self, Status> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let told: AuthenticateResponse =
            self.ask("Auth/Authenticate", AuthenticateRequest { name, password }).await?;
        Ok(self.with(&told.token))
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        request.set_timeout(SOON);
        request
    }

    /// Makes a unary call to a method such as `KV/Put`.
    pub async fn ask<A, B>(&self, call: &str, message: A) -> Result<B, Status>
    where
        A: Message + Default + 'static,
        B: Message + Default + 'static,
    {
        let mut client = tonic::client::Grpc::new(self.channel.clone());
        client.ready().await.unwrap();
        let path = PathAndQuery::try_from(format!("/etcdserverpb.{call}")).unwrap();
        let codec = ProstCodec::<A, B>::default();
        Ok(client.unary(self.request(message), path, codec).await?.into_inner())
    }

    /// Makes a unary call and discards the response.
    async fn tell<A: Message + Default + 'static>(
        &self,
        call: &str,
        message: A,
    ) -> Result<(), Status> {
        self.ask::<A, ()>(call, message).await
    }

    /// Opens a stream and returns its first response.
    async fn first<A, B>(&self, call: &str, message: A) -> Result<B, Status>
    where
        A: Message + Default + 'static,
        B: Message + Default + 'static,
    {
        let mut client = tonic::client::Grpc::new(self.channel.clone());
        client.ready().await.unwrap();
        let path = PathAndQuery::try_from(format!("/etcdserverpb.{call}")).unwrap();
        let codec = ProstCodec::<A, B>::default();
        let request = self.request(tokio_stream::iter([message]));
        let mut answers = client.streaming(request, path, codec).await?.into_inner();
        answers.message().await?.ok_or_else(|| Status::internal("no answer"))
    }

    async fn watch(&self, key: &str, end: &str) -> Result<(), Status> {
        let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
        let create = WatchCreateRequest { key, range_end, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let told: WatchResponse = self.first("Watch/Watch", request).await?;
        match told.cancel_reason.split_once("desc = ") {
            None => Ok(()),
            Some((code, text)) if code.contains("Unauthenticated") => {
                Err(Status::unauthenticated(text))
            }
            Some((code, text)) if code.contains("PermissionDenied") => {
                Err(Status::permission_denied(text))
            }
            Some((_, text)) => Err(Status::invalid_argument(text)),
        }
    }

    /// Calls `method` with harmless arguments. Methods that take a key use `key`.
    async fn try_call(&self, method: Method, path: &str, key: &str) -> Result<(), Status> {
        let call = path.strip_prefix("/etcdserverpb.").unwrap();
        let bytes = || key.to_owned().into();
        let (name, role) = (|| "nobody".to_owned(), || "nothing".to_owned());
        match method {
            Method::V2Keys => unreachable!("not a gRPC method"),
            Method::Range => {
                self.tell(call, RangeRequest { key: bytes(), ..Default::default() }).await
            }
            Method::RangeStream => {
                let range = RangeRequest { key: bytes(), ..Default::default() };
                self.first(call, range).await.map(|_: RangeStreamResponse| ())
            }
            Method::Put => self.tell(call, PutRequest { key: bytes(), ..Default::default() }).await,
            Method::DeleteRange => {
                let key = format!("{key}-none").into();
                self.tell(call, DeleteRangeRequest { key, ..Default::default() }).await
            }
            Method::Txn => {
                let put = PutRequest { key: bytes(), ..Default::default() };
                let request = Some(request_op::Request::RequestPut(put));
                let success = vec![RequestOp { request }];
                self.tell(call, TxnRequest { success, ..Default::default() }).await
            }
            Method::Compact => {
                self.tell(call, CompactionRequest { revision: 99_999, physical: false }).await
            }
            Method::Watch => self.watch(key, "").await,
            Method::LeaseGrant => self.tell(call, LeaseGrantRequest { id: 0, ttl: 60 }).await,
            Method::LeaseRevoke => {
                let id = if key == "x" { LEASE } else { 99 };
                self.tell(call, LeaseRevokeRequest { id }).await
            }
            Method::LeaseKeepAlive => {
                let id = if key == "x" { LEASE } else { 99 };
                let told = self.first(call, LeaseKeepAliveRequest { id }).await;
                told.map(|_: LeaseKeepAliveResponse| ())
            }
            Method::LeaseTimeToLive => {
                let id = if key == "x" { LEASE } else { 99 };
                self.tell(call, LeaseTimeToLiveRequest { id, keys: true }).await
            }
            Method::LeaseLeases => self.tell(call, LeaseLeasesRequest {}).await,
            Method::MemberAdd => {
                let peer_ur_ls = vec!["http://127.0.0.1:1".to_owned()];
                self.tell(call, MemberAddRequest { peer_ur_ls, is_learner: false }).await
            }
            Method::MemberRemove => self.tell(call, MemberRemoveRequest::default()).await,
            Method::MemberUpdate => {
                let peer_ur_ls = vec!["http://127.0.0.1:2".to_owned()];
                self.tell(call, MemberUpdateRequest { id: 1, peer_ur_ls }).await
            }
            Method::MemberList => self.tell(call, MemberListRequest::default()).await,
            Method::MemberPromote => self.tell(call, MemberPromoteRequest::default()).await,
            Method::AlarmGet => self.tell(call, AlarmRequest::default()).await,
            Method::AlarmChange => {
                let action = AlarmAction::Deactivate.into();
                self.tell(call, AlarmRequest { action, ..Default::default() }).await
            }
            Method::Status => self.tell(call, StatusRequest {}).await,
            Method::Defragment => self.tell(call, DefragmentRequest {}).await,
            Method::Hash => self.tell(call, HashRequest {}).await,
            Method::HashKv => self.tell(call, HashKvRequest::default()).await,
            Method::Snapshot => {
                self.first(call, SnapshotRequest {}).await.map(|_: SnapshotResponse| ())
            }
            Method::MoveLeader => self.tell(call, MoveLeaderRequest { target_id: 9 }).await,
            Method::Downgrade => self.tell(call, DowngradeRequest::default()).await,
            Method::AuthEnable => self.tell(call, AuthEnableRequest {}).await,
            Method::AuthDisable => self.tell(call, AuthDisableRequest {}).await,
            Method::AuthStatus => self.tell(call, AuthStatusRequest {}).await,
            Method::Authenticate => {
                let (name, password) = ("ann".to_owned(), "ann's".to_owned());
                self.tell(call, AuthenticateRequest { name, password }).await
            }
            Method::UserAdd => self.tell(call, AuthUserAddRequest::default()).await,
            Method::UserGet => {
                let name = if key == "x" { "root" } else { "ann" }.to_owned();
                self.tell(call, AuthUserGetRequest { name }).await
            }
            Method::UserList => self.tell(call, AuthUserListRequest {}).await,
            Method::UserDelete => self.tell(call, AuthUserDeleteRequest { name: name() }).await,
            Method::UserChangePassword => {
                let request = AuthUserChangePasswordRequest { name: name(), ..Default::default() };
                self.tell(call, request).await
            }
            Method::UserGrantRole => {
                self.tell(call, AuthUserGrantRoleRequest { user: name(), role: role() }).await
            }
            Method::UserRevokeRole => {
                self.tell(call, AuthUserRevokeRoleRequest { name: name(), role: role() }).await
            }
            Method::RoleAdd => self.tell(call, AuthRoleAddRequest::default()).await,
            Method::RoleGet => {
                let role = if key == "x" { "root" } else { "dev" }.to_owned();
                self.tell(call, AuthRoleGetRequest { role }).await
            }
            Method::RoleList => self.tell(call, AuthRoleListRequest {}).await,
            Method::RoleDelete => self.tell(call, AuthRoleDeleteRequest { role: role() }).await,
            Method::RoleGrantPermission => {
                self.tell(call, AuthRoleGrantPermissionRequest::default()).await
            }
            Method::RoleRevokePermission => {
                self.tell(call, AuthRoleRevokePermissionRequest::default()).await
            }
        }
    }
}

/// Creates the users root and ann, gives ann full access to the prefix `a`, and enables
/// authentication.
pub async fn set_up(caller: &Caller) {
    let user = |name: &str| AuthUserAddRequest {
        name: name.to_owned(),
        password: format!("{name}'s"),
        ..Default::default()
    };
    let give = |user: &str, role: &str| {
        let (user, role) = (user.to_owned(), role.to_owned());
        AuthUserGrantRoleRequest { user, role }
    };
    caller.tell("Auth/UserAdd", user("root")).await.unwrap();
    caller.tell("Auth/UserGrantRole", give("root", "root")).await.unwrap();
    caller.tell("Auth/UserAdd", user("ann")).await.unwrap();
    caller.tell("Auth/RoleAdd", AuthRoleAddRequest { name: "dev".to_owned() }).await.unwrap();
    let key = "a".into();
    let perm = Permission { perm_type: Type::Readwrite.into(), key, range_end: "b".into() };
    let grant = AuthRoleGrantPermissionRequest { name: "dev".to_owned(), perm: Some(perm) };
    caller.tell("Auth/RoleGrantPermission", grant).await.unwrap();
    caller.tell("Auth/UserGrantRole", give("ann", "dev")).await.unwrap();
    caller.tell("Auth/AuthEnable", AuthEnableRequest {}).await.unwrap();
}

/// The outcome of a call's authentication and permission checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Permitted,
    Unnamed,
    BadToken,
    Denied,
}

fn verdict(told: &Result<(), Status>) -> Verdict {
    let Err(status) = told else { return Verdict::Permitted };
    match (status.code(), status.message()) {
        // `UserAdd` with an empty name fails with the same message.
        (Code::InvalidArgument, "etcdserver: user name is empty") => Verdict::Unnamed,
        (Code::Unauthenticated, "etcdserver: invalid auth token") => Verdict::BadToken,
        (Code::PermissionDenied, "etcdserver: permission denied") => Verdict::Denied,
        _ => Verdict::Permitted,
    }
}

/// Returns all methods except the v2 API, which has its own tests.
fn calls_of_grpc() -> impl Iterator<Item = (Method, &'static str, Right)> {
    METHODS.into_iter().filter(|(method, ..)| *method != Method::V2Keys)
}

#[test]
fn every_call_of_every_service_has_a_right() {
    let proto = fs::read_to_string("../core/proto/rpc.proto").unwrap();
    let (mut service, mut calls) = (String::new(), BTreeSet::new());
    for line in proto.lines() {
        let words: Vec<&str> = line.split([' ', '(']).filter(|word| !word.is_empty()).collect();
        match words[..] {
            ["service", name, ..] => service = name.to_owned(),
            ["rpc", name, ..] => drop(calls.insert(format!("/etcdserverpb.{service}/{name}"))),
            _ => {}
        }
    }
    let known: BTreeSet<String> = calls_of_grpc().map(|(_, path, _)| path.to_owned()).collect();
    assert!(calls.len() > 40);
    assert_eq!(calls, known);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_is_checked_for_each_kind_of_caller() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let nobody = Caller::to(&server.client_url);
    let put = PutRequest { key: "x".into(), lease: LEASE, ..Default::default() };
    nobody.tell("Lease/LeaseGrant", LeaseGrantRequest { id: LEASE, ttl: 600 }).await.unwrap();
    nobody.tell("KV/Put", put).await.unwrap();
    for (method, path, _) in calls_of_grpc() {
        let told = nobody.try_call(method, path, "x").await;
        let offered = !told.as_ref().is_err_and(|status| status.code() == Code::Unimplemented);
        assert!(offered, "{method:?}: {told:?}");
        let is_permitted = verdict(&told) == Verdict::Permitted || method == Method::UserAdd;
        assert!(is_permitted, "auth is still disabled: {method:?}: {told:?}");
    }
    // The loop above revoked the lease.
    let put = PutRequest { key: "x".into(), lease: LEASE, ..Default::default() };
    nobody.tell("Lease/LeaseGrant", LeaseGrantRequest { id: LEASE, ttl: 600 }).await.unwrap();
    nobody.tell("KV/Put", put).await.unwrap();
    set_up(&nobody).await;
    let old = nobody.log_in("ann", "ann's").await.unwrap();
    let root = nobody.log_in("root", "root's").await.unwrap();
    let new = AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        password: "ann's".to_owned(),
        ..Default::default()
    };
    root.tell("Auth/UserChangePassword", new).await.unwrap();
    let ann = nobody.log_in("ann", "ann's").await.unwrap();
    let bad = nobody.with("AAAAAAAAAAAAAAAA.3");
    let malformed = nobody.with("no token");
    let strangers = [
        (&nobody, Verdict::Unnamed),
        (&bad, Verdict::BadToken),
        (&malformed, Verdict::BadToken),
        (&old, Verdict::BadToken),
    ];
    for (method, path, right) in calls_of_grpc() {
        for (caller, refusal) in strangers {
            let told = caller.try_call(method, path, "a").await;
            let wanted = if right == Right::Nothing { Verdict::Permitted } else { refusal };
            assert_eq!(verdict(&told), wanted, "{method:?} with {:?}: {told:?}", caller.token);
        }
        for key in ["a", "x"] {
            let told = ann.try_call(method, path, key).await;
            // Listing leases requires access to all of them, including the lease of `x`.
            let foreign = key == "x" || method == Method::LeaseLeases;
            let wanted = match right {
                Right::Nothing | Right::Name => Verdict::Permitted,
                Right::Keys | Right::Own if !foreign => Verdict::Permitted,
                Right::Keys | Right::Own | Right::Root => Verdict::Denied,
            };
            assert_eq!(verdict(&told), wanted, "{method:?} of ann for {key}: {told:?}");
        }
        if !matches!(method, Method::AuthDisable | Method::UserAdd) {
            // Use another key, because a put of `x` would detach it from its lease.
            let told = root.try_call(method, path, "y").await;
            assert_eq!(verdict(&told), Verdict::Permitted, "{method:?} of root: {told:?}");
        }
    }
    root.tell("Auth/AuthDisable", AuthDisableRequest {}).await.unwrap();
    let told = bad.try_call(Method::Range, "/etcdserverpb.KV/Range", "x").await;
    assert!(told.is_ok(), "tokens do not matter while auth is disabled: {told:?}");
    let again = nobody.log_in("ann", "ann's").await.err().unwrap();
    assert_eq!(again.message(), "etcdserver: authentication is not enabled");
    let log = server.log();
    for secret in ["ann's", "root's", ann.token.as_deref().unwrap(), "$2b$"] {
        assert!(!log.contains(secret), "the log shows {secret}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_in_counts_at_once_on_every_member_and_rights_outlive_a_restart() {
    let mut members =
        started(&["--bcrypt-cost=4", "--snapshot-count=20", "--snapshot-catchup-entries=5"]);
    let callers: Vec<Caller> =
        members.iter().map(|member| Caller::to(&member.client_url)).collect();
    let leader = leader(&members).await;
    set_up(&callers[0]).await;
    let get = |key: &'static str| RangeRequest { key: key.into(), ..Default::default() };
    for round in 0..30 {
        let ann = callers[round % 3].log_in("ann", "ann's").await.unwrap();
        for caller in &callers {
            let ann = caller.with(ann.token.as_deref().unwrap());
            ann.tell("KV/Range", get("a")).await.unwrap();
            let denied = ann.tell("KV/Range", get("x")).await.unwrap_err();
            assert_eq!(denied.code(), Code::PermissionDenied);
        }
    }
    // A follower misses a permission change, and receives it in a snapshot.
    let absent = (leader + 1) % 3;
    members[absent].kill();
    let root = callers[leader].log_in("root", "root's").await.unwrap();
    let forbid = AuthRoleRevokePermissionRequest {
        role: "dev".to_owned(),
        key: "a".into(),
        range_end: "b".into(),
    };
    root.tell("Auth/RoleRevokePermission", forbid).await.unwrap();
    for _ in 0..60 {
        let put = PutRequest { key: "x".into(), ..Default::default() };
        root.tell("KV/Put", put).await.unwrap();
    }
    members[absent].run();
    let ann = callers[absent].log_in("ann", "ann's").await.unwrap();
    let serializable = RangeRequest { serializable: true, ..get("a") };
    wait("the revocation to arrive", || {
        let told = tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(ann.tell("KV/Range", serializable.clone()))
        });
        told.is_err_and(|status| status.code() == Code::PermissionDenied).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_ends_when_the_right_is_taken_away() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let nobody = Caller::to(&server.client_url);
    set_up(&nobody).await;
    let ann = nobody.log_in("ann", "ann's").await.unwrap();
    let root = nobody.log_in("root", "root's").await.unwrap();
    assert_eq!(ann.watch("a", "\0").await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(ann.watch("a", "c").await.unwrap_err().code(), Code::PermissionDenied);
    assert!(ann.watch("a", "b").await.is_ok());

    let mut client = tonic::client::Grpc::new(ann.channel.clone());
    client.ready().await.unwrap();
    let create = WatchCreateRequest { key: "a".into(), ..Default::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let open =
        tokio_stream::StreamExt::chain(tokio_stream::iter([create]), tokio_stream::pending());
    let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
    let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
    let mut request = Request::new(open);
    request.metadata_mut().insert("token", ann.token.as_deref().unwrap().parse().unwrap());
    let mut told = client.streaming(request, path, codec).await.unwrap().into_inner();
    assert!(told.message().await.unwrap().unwrap().created);
    let put = PutRequest { key: "a".into(), ..Default::default() };
    ann.tell("KV/Put", put.clone()).await.unwrap();
    assert_eq!(told.message().await.unwrap().unwrap().events.len(), 1);
    let (name, role) = ("ann".to_owned(), "dev".to_owned());
    root.tell("Auth/UserRevokeRole", AuthUserRevokeRoleRequest { name, role }).await.unwrap();
    root.tell("KV/Put", put).await.unwrap();
    let last = told.message().await.unwrap().unwrap();
    assert!(last.canceled && last.events.is_empty(), "{last:?}");
    assert!(last.cancel_reason.ends_with("etcdserver: permission denied"), "{last:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn signed_tokens_outlive_a_restart_and_only_who_has_the_key_signs() {
    let keys = tempfile::tempdir().unwrap();
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let path = |name: &str| keys.path().join(name).display().to_string();
    fs::write(path("private"), pair.serialize_pem()).unwrap();
    fs::write(path("public"), pair.public_key_pem()).unwrap();
    let both = format!("priv-key={},pub-key={}", path("private"), path("public"));
    let jwt = |keys: &str| format!("--auth-token=jwt,sign-method=ES256,ttl=5m,{keys}");
    let mut server = Server::single().with("--bcrypt-cost=4").with(&jwt(&both));
    server.run();
    let nobody = Caller::to(&server.client_url);
    set_up(&nobody).await;
    let ann = nobody.log_in("ann", "ann's").await.unwrap();
    let put = PutRequest { key: "a".into(), ..Default::default() };
    ann.tell("KV/Put", put.clone()).await.unwrap();
    server.kill();
    let only = format!("pub-key={}", path("public"));
    let mut server = server.with_instead(&jwt(&only));
    server.run();
    ann.tell("KV/Put", put.clone()).await.unwrap();
    let verify_only = nobody.log_in("ann", "ann's").await.err().unwrap();
    assert_eq!(verify_only.message(), "auth: token signing attempted with verify-only key");
    server.kill();
    let mut server = server.with_instead(&jwt(&both));
    server.run();
    let root = nobody.log_in("root", "root's").await.unwrap();
    root.tell("Auth/RoleAdd", AuthRoleAddRequest { name: "new".to_owned() }).await.unwrap();
    let old = ann.tell("KV/Put", put.clone()).await.unwrap_err();
    assert_eq!(old.message(), "etcdserver: revision of auth store is old");
    let ann = nobody.log_in("ann", "ann's").await.unwrap();
    ann.tell("KV/Put", put).await.unwrap();
}

/// AU-23.
#[tokio::test]
async fn a_change_to_the_empty_password_lets_nobody_in() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let nobody = Caller::to(&server.client_url);
    set_up(&nobody).await;
    let root = nobody.log_in("root", "root's").await.unwrap();
    let change = AuthUserChangePasswordRequest { name: "ann".to_owned(), ..Default::default() };
    root.tell("Auth/UserChangePassword", change).await.unwrap();
    for password in ["", "ann's"] {
        let refused = nobody.log_in("ann", password).await.err().unwrap();
        assert!(refused.message().contains("authentication failed"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_guesses_passwords_waits_and_others_do_not() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let nobody = Caller::to(&server.client_url);
    set_up(&nobody).await;
    let guesses: Vec<_> = (0..12)
        .map(|_| {
            let guesser = nobody.clone();
            tokio::spawn(async move { guesser.log_in("root", "wrong").await.err().unwrap() })
        })
        .collect();
    tokio::time::sleep(Duration::from_millis(300)).await;
    // The pauses after five wrong passwords add up to more than three seconds.
    let ann = nobody.log_in("ann", "ann's").await;
    assert!(ann.is_ok());
    assert!(guesses.iter().filter(|guess| !guess.is_finished()).count() >= 4, "not throttled");
    let failed = guesses.into_iter().next().unwrap().await.unwrap();
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_eq!((failed.code(), failed.message()), (Code::InvalidArgument, text));
}
