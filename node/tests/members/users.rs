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
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::common::cluster::{leader, started};
use crate::common::front::ProxyProcess;
use crate::common::{SOON, Server, wait};

/// The lease attached to `x`, a key that ann may not access.
const LEASE: i64 = 7;

/// A connection, and the token that goes with each request.
#[derive(Clone)]
pub(crate) struct Caller {
    channel: Channel,
    token: Option<String>,
}

impl Caller {
    pub(crate) fn connect(url: &str) -> Self {
        let channel = Endpoint::from_shared(url.to_owned()).unwrap().connect_lazy();
        Self { channel, token: None }
    }

    pub(crate) fn with_token(&self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self.clone() }
    }

    /// Authenticates, and returns a caller that uses the new token.
    pub(crate) async fn authenticate(&self, name: &str, password: &str) -> Result<Self, Status> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let response: AuthenticateResponse =
            self.unary("Auth/Authenticate", AuthenticateRequest { name, password }).await?;
        Ok(self.with_token(&response.token))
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
    pub(crate) async fn unary<A, B>(&self, call: &str, message: A) -> Result<B, Status>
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
    async fn call<A: Message + Default + 'static>(
        &self,
        call: &str,
        message: A,
    ) -> Result<(), Status> {
        self.unary::<A, ()>(call, message).await
    }

    /// Opens a stream and returns its first response.
    pub(crate) async fn first_response<A, B>(&self, call: &str, message: A) -> Result<B, Status>
    where
        A: Message + Default + 'static,
        B: Message + Default + 'static,
    {
        let mut client = tonic::client::Grpc::new(self.channel.clone());
        client.ready().await.unwrap();
        let path = PathAndQuery::try_from(format!("/etcdserverpb.{call}")).unwrap();
        let codec = ProstCodec::<A, B>::default();
        let request = self.request(tokio_stream::iter([message]));
        let mut responses = client.streaming(request, path, codec).await?.into_inner();
        responses.message().await?.ok_or_else(|| Status::internal("no answer"))
    }

    /// Watches `key` on a stream that stays open.
    pub(crate) async fn open_watch(&self, key: &'static str) -> Streaming<WatchResponse> {
        let mut client = tonic::client::Grpc::new(self.channel.clone());
        client.ready().await.unwrap();
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let open =
            tokio_stream::StreamExt::chain(tokio_stream::iter([create]), tokio_stream::pending());
        let path = PathAndQuery::from_static("/etcdserverpb.Watch/Watch");
        let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
        let mut request = Request::new(open);
        request.metadata_mut().insert("token", self.token.as_deref().unwrap().parse().unwrap());
        let mut responses = client.streaming(request, path, codec).await.unwrap().into_inner();
        let first = responses.message().await.unwrap().unwrap();
        assert!(first.created && !first.canceled, "{first:?}");
        responses
    }

    pub(crate) async fn watch(&self, key: &str, end: &str) -> Result<(), Status> {
        let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
        let create = WatchCreateRequest { key, range_end, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let response: WatchResponse = self.first_response("Watch/Watch", request).await?;
        match response.cancel_reason.split_once("desc = ") {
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
                self.call(call, RangeRequest { key: bytes(), ..Default::default() }).await
            }
            Method::RangeStream => {
                let range = RangeRequest { key: bytes(), ..Default::default() };
                self.first_response(call, range).await.map(|_: RangeStreamResponse| ())
            }
            Method::Put => self.call(call, PutRequest { key: bytes(), ..Default::default() }).await,
            Method::DeleteRange => {
                let key = format!("{key}-none").into();
                self.call(call, DeleteRangeRequest { key, ..Default::default() }).await
            }
            Method::Txn => {
                let put = PutRequest { key: bytes(), ..Default::default() };
                let request = Some(request_op::Request::RequestPut(put));
                let success = vec![RequestOp { request }];
                self.call(call, TxnRequest { success, ..Default::default() }).await
            }
            Method::Compact => {
                self.call(call, CompactionRequest { revision: 99_999, physical: false }).await
            }
            Method::Watch => self.watch(key, "").await,
            Method::LeaseGrant => self.call(call, LeaseGrantRequest { id: 0, ttl: 60 }).await,
            Method::LeaseRevoke => {
                let id = if key == "x" { LEASE } else { 99 };
                self.call(call, LeaseRevokeRequest { id }).await
            }
            Method::LeaseKeepAlive => {
                let id = if key == "x" { LEASE } else { 99 };
                let response = self.first_response(call, LeaseKeepAliveRequest { id }).await;
                response.map(|_: LeaseKeepAliveResponse| ())
            }
            Method::LeaseTimeToLive => {
                let id = if key == "x" { LEASE } else { 99 };
                self.call(call, LeaseTimeToLiveRequest { id, keys: true }).await
            }
            Method::LeaseLeases => self.call(call, LeaseLeasesRequest {}).await,
            Method::MemberAdd => {
                let peer_ur_ls = vec!["http://127.0.0.1:1".to_owned()];
                self.call(call, MemberAddRequest { peer_ur_ls, is_learner: false }).await
            }
            Method::MemberRemove => self.call(call, MemberRemoveRequest::default()).await,
            Method::MemberUpdate => {
                let peer_ur_ls = vec!["http://127.0.0.1:2".to_owned()];
                self.call(call, MemberUpdateRequest { id: 1, peer_ur_ls }).await
            }
            Method::MemberList => self.call(call, MemberListRequest::default()).await,
            Method::MemberPromote => self.call(call, MemberPromoteRequest::default()).await,
            Method::AlarmGet => self.call(call, AlarmRequest::default()).await,
            Method::AlarmChange => {
                let action = AlarmAction::Deactivate.into();
                self.call(call, AlarmRequest { action, ..Default::default() }).await
            }
            Method::Status => self.call(call, StatusRequest {}).await,
            Method::Defragment => self.call(call, DefragmentRequest {}).await,
            Method::Hash => self.call(call, HashRequest {}).await,
            Method::HashKv => self.call(call, HashKvRequest::default()).await,
            Method::Snapshot => {
                self.first_response(call, SnapshotRequest {}).await.map(|_: SnapshotResponse| ())
            }
            Method::MoveLeader => self.call(call, MoveLeaderRequest { target_id: 9 }).await,
            Method::Downgrade => self.call(call, DowngradeRequest::default()).await,
            Method::AuthEnable => self.call(call, AuthEnableRequest {}).await,
            Method::AuthDisable => self.call(call, AuthDisableRequest {}).await,
            Method::AuthStatus => self.call(call, AuthStatusRequest {}).await,
            Method::Authenticate => {
                let (name, password) = ("ann".to_owned(), "ann's".to_owned());
                self.call(call, AuthenticateRequest { name, password }).await
            }
            Method::UserAdd => self.call(call, AuthUserAddRequest::default()).await,
            Method::UserGet => {
                let name = if key == "x" { "root" } else { "ann" }.to_owned();
                self.call(call, AuthUserGetRequest { name }).await
            }
            Method::UserList => self.call(call, AuthUserListRequest {}).await,
            Method::UserDelete => self.call(call, AuthUserDeleteRequest { name: name() }).await,
            Method::UserChangePassword => {
                let request = AuthUserChangePasswordRequest { name: name(), ..Default::default() };
                self.call(call, request).await
            }
            Method::UserGrantRole => {
                self.call(call, AuthUserGrantRoleRequest { user: name(), role: role() }).await
            }
            Method::UserRevokeRole => {
                self.call(call, AuthUserRevokeRoleRequest { name: name(), role: role() }).await
            }
            Method::RoleAdd => self.call(call, AuthRoleAddRequest::default()).await,
            Method::RoleGet => {
                let role = if key == "x" { "root" } else { "dev" }.to_owned();
                self.call(call, AuthRoleGetRequest { role }).await
            }
            Method::RoleList => self.call(call, AuthRoleListRequest {}).await,
            Method::RoleDelete => self.call(call, AuthRoleDeleteRequest { role: role() }).await,
            Method::RoleGrantPermission => {
                self.call(call, AuthRoleGrantPermissionRequest::default()).await
            }
            Method::RoleRevokePermission => {
                self.call(call, AuthRoleRevokePermissionRequest::default()).await
            }
        }
    }
}

/// Creates the users root and ann, gives ann full access to the prefix `a`, and enables
/// authentication.
pub(crate) async fn set_up(caller: &Caller) {
    let user = |name: &str| AuthUserAddRequest {
        name: name.to_owned(),
        password: format!("{name}'s"),
        ..Default::default()
    };
    let grant_role = |user: &str, role: &str| {
        let (user, role) = (user.to_owned(), role.to_owned());
        AuthUserGrantRoleRequest { user, role }
    };
    caller.call("Auth/UserAdd", user("root")).await.unwrap();
    caller.call("Auth/UserGrantRole", grant_role("root", "root")).await.unwrap();
    caller.call("Auth/UserAdd", user("ann")).await.unwrap();
    caller.call("Auth/RoleAdd", AuthRoleAddRequest { name: "dev".to_owned() }).await.unwrap();
    let key = "a".into();
    let perm = Permission { perm_type: Type::Readwrite.into(), key, range_end: "b".into() };
    let grant = AuthRoleGrantPermissionRequest { name: "dev".to_owned(), perm: Some(perm) };
    caller.call("Auth/RoleGrantPermission", grant).await.unwrap();
    caller.call("Auth/UserGrantRole", grant_role("ann", "dev")).await.unwrap();
    caller.call("Auth/AuthEnable", AuthEnableRequest {}).await.unwrap();
}

/// The outcome of a call's authentication and permission checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Verdict {
    Permitted,
    NoUser,
    BadToken,
    Denied,
}

fn verdict(response: &Result<(), Status>) -> Verdict {
    let Err(status) = response else { return Verdict::Permitted };
    match (status.code(), status.message()) {
        // `UserAdd` with an empty name fails with the same message.
        (Code::InvalidArgument, "etcdserver: user name is empty") => Verdict::NoUser,
        (Code::Unauthenticated, "etcdserver: invalid auth token") => Verdict::BadToken,
        (Code::PermissionDenied, "etcdserver: permission denied") => Verdict::Denied,
        _ => Verdict::Permitted,
    }
}

/// Returns all methods except the v2 API, which has its own tests.
fn grpc_methods() -> impl Iterator<Item = (Method, &'static str, Right)> {
    METHODS.into_iter().filter(|(method, ..)| *method != Method::V2Keys)
}

#[test]
fn every_rpc_has_a_required_permission() {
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
    let known: BTreeSet<String> = grpc_methods().map(|(_, path, _)| path.to_owned()).collect();
    assert!(calls.len() > 40);
    assert_eq!(calls, known);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_is_checked_for_each_kind_of_caller() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let anonymous = Caller::connect(&server.client_url);
    let put = PutRequest { key: "x".into(), lease: LEASE, ..Default::default() };
    anonymous.call("Lease/LeaseGrant", LeaseGrantRequest { id: LEASE, ttl: 600 }).await.unwrap();
    anonymous.call("KV/Put", put).await.unwrap();
    for (method, path, _) in grpc_methods() {
        let response = anonymous.try_call(method, path, "x").await;
        let is_implemented =
            !response.as_ref().is_err_and(|status| status.code() == Code::Unimplemented);
        assert!(is_implemented, "{method:?}: {response:?}");
        let is_permitted = verdict(&response) == Verdict::Permitted || method == Method::UserAdd;
        assert!(is_permitted, "auth is still disabled: {method:?}: {response:?}");
    }
    // The loop above revoked the lease.
    let put = PutRequest { key: "x".into(), lease: LEASE, ..Default::default() };
    anonymous.call("Lease/LeaseGrant", LeaseGrantRequest { id: LEASE, ttl: 600 }).await.unwrap();
    anonymous.call("KV/Put", put).await.unwrap();
    set_up(&anonymous).await;
    let old = anonymous.authenticate("ann", "ann's").await.unwrap();
    let root = anonymous.authenticate("root", "root's").await.unwrap();
    let new = AuthUserChangePasswordRequest {
        name: "ann".to_owned(),
        password: "ann's".to_owned(),
        ..Default::default()
    };
    root.call("Auth/UserChangePassword", new).await.unwrap();
    let ann = anonymous.authenticate("ann", "ann's").await.unwrap();
    let bad = anonymous.with_token("AAAAAAAAAAAAAAAA.3");
    let malformed = anonymous.with_token("no token");
    let unauthenticated = [
        (&anonymous, Verdict::NoUser),
        (&bad, Verdict::BadToken),
        (&malformed, Verdict::BadToken),
        (&old, Verdict::BadToken),
    ];
    for (method, path, permission) in grpc_methods() {
        for (caller, rejection) in unauthenticated {
            let response = caller.try_call(method, path, "a").await;
            let expected =
                if permission == Right::Nothing { Verdict::Permitted } else { rejection };
            assert_eq!(
                verdict(&response),
                expected,
                "{method:?} with {:?}: {response:?}",
                caller.token
            );
        }
        for key in ["a", "x"] {
            let response = ann.try_call(method, path, key).await;
            // Listing leases requires access to all of them, including the lease of `x`.
            let foreign = key == "x" || method == Method::LeaseLeases;
            let expected = match permission {
                Right::Nothing | Right::Name => Verdict::Permitted,
                Right::Keys | Right::Own if !foreign => Verdict::Permitted,
                Right::Keys | Right::Own | Right::Root => Verdict::Denied,
            };
            assert_eq!(verdict(&response), expected, "{method:?} of ann for {key}: {response:?}");
        }
        if !matches!(method, Method::AuthDisable | Method::UserAdd) {
            // Use another key, because a put of `x` would detach it from its lease.
            let response = root.try_call(method, path, "y").await;
            assert_eq!(verdict(&response), Verdict::Permitted, "{method:?} of root: {response:?}");
        }
    }
    root.call("Auth/AuthDisable", AuthDisableRequest {}).await.unwrap();
    let response = bad.try_call(Method::Range, "/etcdserverpb.KV/Range", "x").await;
    assert!(response.is_ok(), "tokens do not matter while auth is disabled: {response:?}");
    let again = anonymous.authenticate("ann", "ann's").await.err().unwrap();
    assert_eq!(again.message(), "etcdserver: authentication is not enabled");
    let log = server.log();
    for secret in ["ann's", "root's", ann.token.as_deref().unwrap(), "$2b$"] {
        assert!(!log.contains(secret), "the log shows {secret}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_are_valid_on_every_member_at_once_and_permissions_survive_a_restart() {
    let mut members =
        started(&["--bcrypt-cost=4", "--snapshot-count=20", "--snapshot-catchup-entries=5"]);
    let callers: Vec<Caller> =
        members.iter().map(|member| Caller::connect(&member.client_url)).collect();
    let leader = leader(&members).await;
    set_up(&callers[0]).await;
    let get = |key: &'static str| RangeRequest { key: key.into(), ..Default::default() };
    for round in 0..30 {
        let ann = callers[round % 3].authenticate("ann", "ann's").await.unwrap();
        for caller in &callers {
            let ann = caller.with_token(ann.token.as_deref().unwrap());
            ann.call("KV/Range", get("a")).await.unwrap();
            let denied = ann.call("KV/Range", get("x")).await.unwrap_err();
            assert_eq!(denied.code(), Code::PermissionDenied);
        }
    }
    // A follower misses a permission change, and receives it in a snapshot.
    let absent = (leader + 1) % 3;
    members[absent].kill();
    let root = callers[leader].authenticate("root", "root's").await.unwrap();
    let revoke = AuthRoleRevokePermissionRequest {
        role: "dev".to_owned(),
        key: "a".into(),
        range_end: "b".into(),
    };
    root.call("Auth/RoleRevokePermission", revoke).await.unwrap();
    for _ in 0..60 {
        let put = PutRequest { key: "x".into(), ..Default::default() };
        root.call("KV/Put", put).await.unwrap();
    }
    members[absent].run();
    let ann = callers[absent].authenticate("ann", "ann's").await.unwrap();
    let serializable = RangeRequest { serializable: true, ..get("a") };
    wait("the revocation to arrive", || {
        let response = tokio::task::block_in_place(|| {
            tokio::runtime::Handle::current().block_on(ann.call("KV/Range", serializable.clone()))
        });
        response.is_err_and(|status| status.code() == Code::PermissionDenied).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_is_canceled_when_its_permission_is_revoked() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let anonymous = Caller::connect(&server.client_url);
    set_up(&anonymous).await;
    let ann = anonymous.authenticate("ann", "ann's").await.unwrap();
    let root = anonymous.authenticate("root", "root's").await.unwrap();
    assert_eq!(ann.watch("a", "\0").await.unwrap_err().code(), Code::PermissionDenied);
    assert_eq!(ann.watch("a", "c").await.unwrap_err().code(), Code::PermissionDenied);
    assert!(ann.watch("a", "b").await.is_ok());

    let mut response = ann.open_watch("a").await;
    let put = PutRequest { key: "a".into(), ..Default::default() };
    ann.call("KV/Put", put.clone()).await.unwrap();
    assert_eq!(response.message().await.unwrap().unwrap().events.len(), 1);
    let (name, role) = ("ann".to_owned(), "dev".to_owned());
    root.call("Auth/UserRevokeRole", AuthUserRevokeRoleRequest { name, role }).await.unwrap();
    root.call("KV/Put", put).await.unwrap();
    let last = response.message().await.unwrap().unwrap();
    assert!(last.canceled && last.events.is_empty(), "{last:?}");
    assert!(last.cancel_reason.ends_with("etcdserver: permission denied"), "{last:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_change_cancels_the_watches_of_that_user_only() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&server.client_url], &[]);
    let anonymous = Caller::connect(&server.client_url);
    set_up(&anonymous).await;
    let ann = anonymous.authenticate("ann", "ann's").await.unwrap();
    let proxied = Caller::connect(&proxy.url()).with_token(ann.token.as_deref().unwrap());
    let root = anonymous.authenticate("root", "root's").await.unwrap();
    let watches = [ann.open_watch("a").await, proxied.open_watch("a").await];
    let mut of_root = root.open_watch("a").await;
    let (name, password) = ("ann".to_owned(), "new".to_owned());
    let change = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    root.call("Auth/UserChangePassword", change).await.unwrap();
    root.call("KV/Put", PutRequest { key: "a".into(), ..Default::default() }).await.unwrap();
    for mut watch in watches {
        let last = watch.message().await.unwrap().unwrap();
        assert!(last.canceled && last.events.is_empty(), "{last:?}");
        assert!(last.cancel_reason.ends_with("etcdserver: invalid auth token"), "{last:?}");
    }
    assert_eq!(of_root.message().await.unwrap().unwrap().events.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn jwts_survive_a_restart_and_signing_requires_the_private_key() {
    let keys = tempfile::tempdir().unwrap();
    let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let path = |name: &str| keys.path().join(name).display().to_string();
    fs::write(path("private"), pair.serialize_pem()).unwrap();
    fs::write(path("public"), pair.public_key_pem()).unwrap();
    let both = format!("priv-key={},pub-key={}", path("private"), path("public"));
    let jwt = |keys: &str| format!("--auth-token=jwt,sign-method=ES256,ttl=5m,{keys}");
    let mut server = Server::single().with("--bcrypt-cost=4").with(&jwt(&both));
    server.run();
    let anonymous = Caller::connect(&server.client_url);
    set_up(&anonymous).await;
    let ann = anonymous.authenticate("ann", "ann's").await.unwrap();
    let put = PutRequest { key: "a".into(), ..Default::default() };
    ann.call("KV/Put", put.clone()).await.unwrap();
    server.kill();
    let only = format!("pub-key={}", path("public"));
    let mut server = server.with_instead(&jwt(&only));
    server.run();
    ann.call("KV/Put", put.clone()).await.unwrap();
    let verify_only = anonymous.authenticate("ann", "ann's").await.err().unwrap();
    assert_eq!(verify_only.message(), "auth: token signing attempted with verify-only key");
    server.kill();
    let mut server = server.with_instead(&jwt(&both));
    server.run();
    let root = anonymous.authenticate("root", "root's").await.unwrap();
    root.call("Auth/RoleAdd", AuthRoleAddRequest { name: "new".to_owned() }).await.unwrap();
    let old = ann.call("KV/Put", put.clone()).await.unwrap_err();
    assert_eq!(old.message(), "etcdserver: revision of auth store is old");
    let ann = anonymous.authenticate("ann", "ann's").await.unwrap();
    ann.call("KV/Put", put).await.unwrap();
}

/// AU-23.
#[tokio::test]
async fn changing_to_an_empty_password_disables_password_authentication() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let anonymous = Caller::connect(&server.client_url);
    set_up(&anonymous).await;
    let root = anonymous.authenticate("root", "root's").await.unwrap();
    let change = AuthUserChangePasswordRequest { name: "ann".to_owned(), ..Default::default() };
    root.call("Auth/UserChangePassword", change).await.unwrap();
    for password in ["", "ann's"] {
        let error = anonymous.authenticate("ann", password).await.err().unwrap();
        assert!(error.message().contains("authentication failed"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn password_guessing_is_throttled_without_delaying_other_users() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let anonymous = Caller::connect(&server.client_url);
    set_up(&anonymous).await;
    let guesses: Vec<_> = (0..12)
        .map(|_| {
            let guesser = anonymous.clone();
            tokio::spawn(async move { guesser.authenticate("root", "wrong").await.err().unwrap() })
        })
        .collect();
    tokio::time::sleep(Duration::from_millis(300)).await;
    // The pauses after five wrong passwords add up to more than three seconds.
    let ann = anonymous.authenticate("ann", "ann's").await;
    assert!(ann.is_ok());
    assert!(guesses.iter().filter(|guess| !guess.is_finished()).count() >= 4, "not throttled");
    let failed = guesses.into_iter().next().unwrap().await.unwrap();
    let text = "etcdserver: authentication failed, invalid user ID or password";
    assert_eq!((failed.code(), failed.message()), (Code::InvalidArgument, text));
}
