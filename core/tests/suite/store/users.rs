//! Users, roles and permissions.

use quorate_core::api::authpb::UserAddOptions;
use quorate_core::api::etcdserverpb::compare::{CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    AuthRoleDeleteRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest,
    AuthUserChangePasswordRequest, AuthUserDeleteRequest, CompactionRequest, Compare,
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{LogIn, V2Change, V2Put, v2_change};
use quorate_core::api::{
    Credentials, KeyRange, Login, Method, RequestError, Response, Subject, TokenId,
};
use quorate_core::request::{Request as ConsensusRequest, RequestOutcome};
use quorate_core::router::{self, Next, Route, WriteCapacity};
use quorate_core::store::Target;
use quorate_core::tokens::Tokens;
use quorate_core::types::{LeaseId, NodeId, RequestId, Ticks};
use quorate_testkit::single_member::LIMITS;
use quorate_testkit::store::auth::{
    add_role, add_user, certificate, change, disable, enable, grant_permission, grant_role,
    revoke_permission, revoke_role, with_auth_enabled,
};
use quorate_testkit::store::harness::{Node, delete, load, outcome, put};

fn delete_user(name: &str) -> Action {
    change(Change::UserDelete(AuthUserDeleteRequest { name: name.to_owned() }))
}

fn password(name: &str) -> Action {
    let (name, hashed_password) = (name.to_owned(), "new".to_owned());
    let request = AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
    change(Change::UserChangePassword(request))
}

fn delete_role(name: &str) -> Action {
    change(Change::RoleDelete(AuthRoleDeleteRequest { role: name.to_owned() }))
}

fn as_root(node: &mut Node, action: Action) -> Result<Response, RequestError> {
    outcome(&node.run_as(certificate("root"), action))
}

fn as_ann(node: &mut Node, action: Action) -> Result<Response, RequestError> {
    outcome(&node.run_as(certificate("ann"), action))
}

#[test]
fn auth_changes_return_the_expected_error_or_auth_revision() {
    let mut node = Node::new();
    let empty = || change(Change::RoleGrantPermission(AuthRoleGrantPermissionRequest::default()));
    let steps = [
        (enable(), Err(RequestError::NoRootUser)),
        (add_user(""), Err(RequestError::UserEmpty)),
        (add_user("root"), Ok(2)),
        (add_user("root"), Err(RequestError::UserExists)),
        (enable(), Err(RequestError::NoRootRole)),
        (grant_role("root", "dev"), Err(RequestError::RoleNotFound)),
        (grant_role("ann", "dev"), Err(RequestError::UserNotFound)),
        (grant_role("root", "root"), Ok(3)),
        (grant_role("root", "root"), Ok(3)),
        (add_role(""), Err(RequestError::RoleEmpty)),
        (add_role("dev"), Ok(4)),
        (add_role("dev"), Err(RequestError::RoleExists)),
        (empty(), Err(RequestError::NoPermission)),
        (grant_permission("ops", 0, "a", ""), Err(RequestError::RoleNotFound)),
        (grant_permission("dev", 0, "", ""), Err(RequestError::InvalidAuthManagement)),
        (grant_permission("dev", 0, "b", "a"), Err(RequestError::InvalidAuthManagement)),
        (grant_permission("dev", 0, "a", "c"), Ok(5)),
        (grant_permission("dev", 7, "a", "\0"), Ok(6)),
        (revoke_permission("dev", "a", "d"), Err(RequestError::PermissionNotGranted)),
        (revoke_permission("dev", "a", "\0"), Ok(7)),
        (add_user("ann"), Ok(8)),
        (revoke_role("ann", "dev"), Err(RequestError::RoleNotGranted)),
        (grant_role("ann", "dev"), Ok(9)),
        (password("eve"), Err(RequestError::UserNotFound)),
        (password("ann"), Ok(10)),
        (disable(), Ok(10)),
        (delete_role("ops"), Err(RequestError::RoleNotFound)),
        (delete_role("dev"), Ok(11)),
        (revoke_role("ann", "dev"), Err(RequestError::RoleNotGranted)),
        (delete_user("ann"), Ok(12)),
        (delete_user("ann"), Err(RequestError::UserNotFound)),
        (enable(), Ok(12)),
        (enable(), Err(RequestError::UserEmpty)),
    ];
    for (step, (action, expected)) in steps.into_iter().enumerate() {
        let result = node.execute(action).map(|_| node.store.auth().revision());
        assert_eq!(result, expected, "step {step}");
    }
    for forbidden in [delete_user("root"), revoke_role("root", "root"), delete_role("root")] {
        assert_eq!(as_root(&mut node, forbidden), Err(RequestError::InvalidAuthManagement));
    }
    assert!(as_root(&mut node, enable()).is_ok(), "twice is no error");
    as_root(&mut node, disable()).unwrap();
    assert_eq!(node.store.auth().revision(), 13);
    assert!(node.execute(delete_user("root")).is_ok(), "auth is disabled");
}

#[test]
fn a_command_is_authorized_at_its_position_in_the_log() {
    let mut node = with_auth_enabled();
    let write = || Action::Put(put("b", "1"));
    assert_eq!(as_ann(&mut node, write()), Err(RequestError::PermissionDenied));
    as_root(&mut node, grant_permission("dev", 1, "a", "c")).unwrap();
    assert!(as_ann(&mut node, write()).is_ok());
    let seen = || Action::Put(PutRequest { prev_kv: true, ..put("b", "2") });
    assert_eq!(
        as_ann(&mut node, seen()),
        Err(RequestError::PermissionDenied),
        "she may not read it"
    );
    as_root(&mut node, grant_permission("dev", 0, "b", "")).unwrap();
    assert!(as_ann(&mut node, seen()).is_ok());
    as_root(&mut node, grant_permission("dev", 1, "c", "e")).unwrap();
    let erase = |first, end| {
        let delete = delete(first, end);
        Action::DeleteRange(quorate_core::api::etcdserverpb::DeleteRangeRequest {
            prev_kv: false,
            ..delete
        })
    };
    assert!(as_ann(&mut node, erase("b", "d")).is_ok(), "two ranges cover it together");
    assert_eq!(as_ann(&mut node, erase("b", "f")), Err(RequestError::PermissionDenied));
    as_root(&mut node, revoke_role("ann", "dev")).unwrap();
    assert_eq!(as_ann(&mut node, write()), Err(RequestError::PermissionDenied));
    let compact = || Action::Compact(CompactionRequest { revision: 2, physical: false });
    assert_eq!(as_ann(&mut node, compact()), Err(RequestError::PermissionDenied));
    assert_eq!(node.execute(compact()), Err(RequestError::UserEmpty));
    let eve = outcome(&node.run_as(certificate("eve"), compact()));
    assert_eq!(eve, Err(RequestError::UserNotFound), "a certificate without a user");
    assert!(as_root(&mut node, compact()).is_ok());
}

#[test]
fn only_root_changes_v2_keys_and_the_leader_expires_them() {
    let mut node = with_auth_enabled();
    let change =
        |change| Action::V2Change(V2Change { path: "/a".to_owned(), change: Some(change) });
    let put = change(v2_change::Change::Put(V2Put { expiration: Some(5), ..V2Put::default() }));
    assert_eq!(node.execute(put.clone()), Err(RequestError::UserEmpty));
    assert_eq!(as_ann(&mut node, put.clone()), Err(RequestError::PermissionDenied));
    as_root(&mut node, put).unwrap();
    assert_eq!(node.store.v2_next_end(), Some(5));
    let end = change(v2_change::Change::Expire(5));
    outcome(&node.run_as(Subject::System.caller(), end)).unwrap();
    assert_eq!(node.store.v2_next_end(), None);
}

#[test]
fn all_of_a_transaction_and_the_keys_of_its_leases_are_checked() {
    let mut node = with_auth_enabled();
    as_root(&mut node, grant_permission("dev", 2, "a", "c")).unwrap();
    as_root(&mut node, Action::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 })).unwrap();
    as_root(&mut node, Action::Put(PutRequest { lease: 7, ..put("x", "1") })).unwrap();
    let operation = |request| RequestOp { request: Some(request) };
    let range = |key: &str| RangeRequest { key: key.to_owned().into(), ..Default::default() };
    let txn = |request| TxnRequest { success: vec![operation(request)], ..Default::default() };
    let compare = Compare {
        key: "x".into(),
        target: CompareTarget::Value.into(),
        target_union: Some(TargetUnion::Value("1".into())),
        ..Default::default()
    };
    let leased = PutRequest { lease: 7, ..put("a", "1") };
    let forbidden = [
        txn(Op::RequestPut(put("x", "2"))),
        txn(Op::RequestRange(range("x"))),
        txn(Op::RequestDeleteRange(delete("x", ""))),
        txn(Op::RequestPut(leased.clone())),
        txn(Op::RequestTxn(txn(Op::RequestPut(put("x", "2"))))),
        TxnRequest { failure: txn(Op::RequestRange(range("x"))).success, ..Default::default() },
        TxnRequest { compare: vec![compare], ..txn(Op::RequestPut(put("a", "1"))) },
    ];
    for txn in forbidden {
        let result = as_ann(&mut node, Action::Txn(txn.clone()));
        assert_eq!(result, Err(RequestError::PermissionDenied), "{txn:?}");
    }
    assert!(as_ann(&mut node, Action::Txn(txn(Op::RequestPut(put("a", "1"))))).is_ok());
    let revoke = || Action::LeaseRevoke(LeaseRevokeRequest { id: 7 });
    assert_eq!(as_ann(&mut node, Action::Put(leased)), Err(RequestError::PermissionDenied));
    assert_eq!(as_ann(&mut node, revoke()), Err(RequestError::PermissionDenied), "it has x");
    as_root(&mut node, grant_permission("dev", 1, "x", "")).unwrap();
    assert!(as_ann(&mut node, revoke()).is_ok());
}

/// The hub rechecks a user's watchers only after such a change.
#[test]
fn permissions_are_kept_until_one_of_the_users_roles_changes() {
    let ann = Subject::User(Login { user: "ann".into(), revision: None });
    let mut node = with_auth_enabled();
    let mut keeps = |change| {
        let earlier = node.store.auth().clone();
        as_root(&mut node, change).unwrap();
        node.store.auth().keeps_rights(&earlier, &ann)
    };
    for other in
        [add_role("ops"), grant_permission("ops", 0, "o", ""), password("ann"), add_user("bob")]
    {
        assert!(keeps(other));
    }
    for own in [grant_permission("dev", 0, "z", ""), grant_role("ann", "ops"), delete_role("ops")] {
        assert!(!keeps(own));
    }
    assert_eq!([disable(), enable(), delete_user("ann")].map(keeps), [true, false, false]);
}

#[test]
fn au_21_a_password_change_ends_the_watchers_of_older_tokens_only() {
    let mut node = with_auth_enabled();
    as_root(&mut node, grant_permission("dev", 0, "a", "")).unwrap();
    let earlier = node.store.auth().clone();
    let login = |revision| Login { user: "ann".into(), revision };
    let old = login(Some(earlier.revision()));
    as_root(&mut node, password("root")).unwrap();
    assert!(node.store.auth().keeps_rights(&earlier, &Subject::Signed(old.clone())));
    as_root(&mut node, password("ann")).unwrap();
    let auth = node.store.auth();
    for (subject, expected) in [
        (Subject::User(old.clone()), Err(RequestError::InvalidToken)),
        (Subject::Signed(old), Err(RequestError::InvalidToken)),
        (Subject::User(login(Some(auth.revision()))), Ok(())),
        (Subject::User(login(None)), Ok(())),
    ] {
        assert_eq!(auth.keeps_rights(&earlier, &subject), expected.is_ok(), "{subject:?}");
        assert_eq!(auth.permit_watcher(&subject, KeyRange::One(b"a")), expected, "{subject:?}");
    }
}

/// A leadership transfer has no log entry, so only the router can reject it.
#[test]
fn only_root_moves_leadership() {
    let node = with_auth_enabled();
    let transfer_as = |user: &str| {
        let credentials = Credentials::Certificate(user.into());
        let caller = router::Caller::Client { needs_leader: false, credentials };
        let request = router::Request::MoveLeader(NodeId(2));
        let mut route = Route::new(router::Call { caller, request }, true, &LIMITS)?;
        let id = RequestId { member: NodeId(1), boot: 1, n: 1 };
        loop {
            match route.next() {
                Next::ReadStore => {
                    route.read_store(
                        &node.store,
                        |_| None,
                        || unreachable!(),
                        &LIMITS,
                        |_| true,
                    )?;
                }
                Next::Consensus => {
                    match route.consensus_request(id, WriteCapacity::ENDLESS, &LIMITS)? {
                        ConsensusRequest::Read => {
                            route.on_outcome(RequestOutcome::Readable).unwrap();
                        }
                        question => return Ok(question),
                    }
                }
                next => panic!("{next:?} moves nothing"),
            }
        }
    };
    assert_eq!(transfer_as("ann"), Err(RequestError::PermissionDenied));
    assert!(transfer_as("root").is_ok());
}

#[test]
fn the_end_of_a_permitted_range_is_exclusive_for_leased_keys() {
    let mut node = with_auth_enabled();
    as_root(&mut node, grant_permission("dev", 2, "a", "c")).unwrap();
    for (id, second, is_permitted) in [(7, "b", true), (8, "c", false)] {
        as_root(&mut node, Action::LeaseGrant(LeaseGrantRequest { id, ttl: 60 })).unwrap();
        for key in ["a", second] {
            as_root(&mut node, Action::Put(PutRequest { lease: id, ..put(key, "1") })).unwrap();
        }
        let result = as_ann(&mut node, Action::Put(PutRequest { lease: id, ..put("a", "2") }));
        assert_eq!(result.is_ok(), is_permitted, "{second}: {result:?}");
    }
}

/// After the leader's response, the store is as current as a ReadIndex round would make it.
#[test]
fn a_lease_query_is_rejected_without_an_extra_read_index_round() {
    let node = with_auth_enabled();
    let request = router::Request::TimeToLive(Default::default());
    let mut route = Route::new(router::Call::of_client(request), true, &LIMITS).unwrap();
    let id = RequestId { member: NodeId(1), boot: 1, n: 1 };
    assert_eq!(
        route.consensus_request(id, WriteCapacity::ENDLESS, &LIMITS),
        Ok(ConsensusRequest::TimeToLive(LeaseId(0)))
    );
    route.on_outcome(RequestOutcome::Lease(None)).unwrap();
    let result = route.read_store(&node.store, |_| None, || unreachable!(), &LIMITS, |_| true);
    assert_eq!(result, Err(RequestError::UserEmpty));
}

#[test]
fn a_token_is_valid_until_the_password_changes_or_the_user_is_recreated() {
    let log_in = |node: &mut Node, token: u8| {
        let (user, token) = ("ann".to_owned(), vec![token; 32].into());
        let revision = node.store.auth().revision();
        let effects = node.run(change(Change::LogIn(LogIn { user, revision, token })));
        outcome(&effects).unwrap();
        effects.log_ins
    };
    let grant = || Action::LeaseGrant(LeaseGrantRequest { id: 0, ttl: 60 });
    let mut node = with_auth_enabled();
    let mut tokens = Tokens::new(Ticks(100));
    for (token, invalidation) in
        [password("ann"), delete_user("ann"), disable()].into_iter().enumerate()
    {
        tokens.learn(log_in(&mut node, token as u8));
        let login = tokens.authenticate(&TokenId([token as u8; 32])).unwrap();
        let caller = || Subject::User(login.clone()).caller();
        let mut id = 100 * token as i64;
        let mut try_it = |node: &mut Node| {
            id += 1;
            let Action::LeaseGrant(grant) = grant() else { unreachable!() };
            let grant = Action::LeaseGrant(LeaseGrantRequest { id, ..grant });
            outcome(&node.run_as(caller(), grant))
        };
        assert!(try_it(&mut node).is_ok());
        as_root(&mut node, grant_permission("dev", 0, "a", "")).unwrap();
        assert!(try_it(&mut node).is_ok(), "other changes do not matter");
        as_root(&mut node, invalidation).unwrap();
        as_root(&mut node, add_user("ann")).ok();
        as_root(&mut node, enable()).unwrap();
        assert_eq!(try_it(&mut node), Err(RequestError::InvalidToken));
    }
    tokens.tick(Ticks(99));
    assert!(tokens.authenticate(&TokenId([1; 32])).is_some());
    tokens.tick(Ticks(99));
    assert!(tokens.authenticate(&TokenId([0; 32])).is_none(), "not used for too long");
    assert!(tokens.authenticate(&TokenId([1; 32])).is_some(), "a use extends it");
}

#[test]
fn a_jwt_must_have_the_current_auth_revision() {
    let mut node = with_auth_enabled();
    as_root(&mut node, grant_permission("dev", 0, "a", "")).unwrap();
    let revision = Some(node.store.auth().revision());
    let ann = Subject::Signed(Login { user: "ann".into(), revision });
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let read = |node: &Node| node.store.permit(&ann, Method::Range, Target::Range(&range));
    let list = |node: &Node| node.store.permit(&ann, Method::MemberList, Target::Nothing);
    assert_eq!((read(&node), list(&node)), (Ok(()), Ok(())));
    assert_eq!(node.store.auth().permit_watch(&ann, KeyRange::One(b"a")), Ok(()));
    as_root(&mut node, add_user("eve")).unwrap();
    assert_eq!((read(&node), list(&node)), (Err(RequestError::OldToken), Ok(())));
    as_root(&mut node, password("ann")).unwrap();
    assert_eq!(list(&node), Err(RequestError::InvalidToken));
}

#[test]
fn an_old_jwt_still_renews_leases_that_need_no_key_permission() {
    let mut node = with_auth_enabled();
    as_root(&mut node, grant_permission("dev", 2, "a", "")).unwrap();
    for id in [7, 8] {
        as_root(&mut node, Action::LeaseGrant(LeaseGrantRequest { id, ttl: 60 })).unwrap();
    }
    as_root(&mut node, Action::Put(PutRequest { lease: 7, ..put("a", "1") })).unwrap();
    let revision = Some(node.store.auth().revision());
    as_root(&mut node, add_user("eve")).unwrap();
    let renew = |node: &Node, user: &str, lease| {
        let subject = Subject::Signed(Login { user: user.into(), revision });
        node.store.permit(&subject, Method::LeaseKeepAlive, Target::Lease(LeaseId(lease)))
    };
    assert_eq!([renew(&node, "root", 7), renew(&node, "ann", 8)], [Ok(()); 2]);
    assert_eq!(renew(&node, "ann", 7), Err(RequestError::OldToken));
    as_root(&mut node, password("ann")).unwrap();
    assert_eq!(renew(&node, "ann", 8), Err(RequestError::InvalidToken));
}

#[test]
fn users_can_get_only_themselves_and_their_roles() {
    let mut node = with_auth_enabled();
    as_root(&mut node, add_role("ops")).unwrap();
    let ann = Subject::Signed(Login { user: "ann".into(), revision: None });
    let sees = |method, target| node.store.permit(&ann, method, target).is_ok();
    assert!(
        sees(Method::UserGet, Target::User("ann")) && sees(Method::RoleGet, Target::Role("dev"))
    );
    assert!(
        !sees(Method::UserGet, Target::User("root")) && !sees(Method::RoleGet, Target::Role("ops"))
    );
}

#[test]
fn names_users_and_roles_are_limited_to_fit_in_a_row() {
    let mut node = Node::new();
    let text = |first: usize, bytes: usize| format!("{first:04}{}", "x".repeat(bytes - 4));
    for add in [add_user, add_role] {
        assert_eq!(node.execute(add(&text(0, 32_769))), Err(RequestError::TooLarge));
        node.execute(add(&text(0, 32_768))).unwrap();
    }
    let name = text(0, 32_768);
    let mut error_of = |action| node.execute(action).err();
    let wide = (0..10)
        .find_map(|n| Some((n, error_of(grant_permission(&name, 0, &text(n, 1 << 20), ""))?)));
    assert_eq!(wide, Some((7, RequestError::TooLarge)));
    let many = (1..40).find_map(|n| {
        assert_eq!(error_of(add_role(&text(n, 32_768))), None);
        Some((n, error_of(grant_role(&name, &text(n, 32_768)))?))
    });
    assert_eq!(many, Some((32, RequestError::TooLarge)));
}

#[test]
fn users_survive_a_restart_and_corruption_is_detected() {
    let mut node = with_auth_enabled();
    let options = Some(UserAddOptions { no_password: true });
    let name = "bob".to_owned();
    let bob = AuthUserAddRequest { name, options, ..Default::default() };
    as_root(&mut node, change(Change::UserAdd(bob))).unwrap();
    as_root(&mut node, grant_permission("dev", 2, "a", "c")).unwrap();
    as_root(&mut node, delete_user("bob")).unwrap();
    node.flush();
    let loaded = load(&node.disk).unwrap();
    assert_eq!(loaded.full_hash(), node.store.full_hash());
    assert_eq!(loaded.auth(), node.store.auth());
    assert_eq!(
        loaded.auth().password("root").unwrap(),
        node.store.auth().password("root").unwrap()
    );
    let users: Vec<_> = node.disk.keys().filter(|key| b"rsu".contains(&key[0])).cloned().collect();
    assert_eq!(users.len(), 4, "dev, the state, ann and root");
    for key in users {
        let mut broken = node.disk.clone();
        broken.remove(&key);
        assert!(load(&broken).is_err(), "without {}", key.escape_ascii());
        for byte in 0..node.disk[&key].len() {
            let mut broken = node.disk.clone();
            broken.get_mut(&key).unwrap()[byte] ^= 1;
            assert!(load(&broken).is_err(), "{} with byte {byte} changed", key.escape_ascii());
        }
    }
}

#[test]
fn a_target_of_the_wrong_kind_is_denied() {
    let mut node = with_auth_enabled();
    as_root(&mut node, grant_permission("dev", 2, "\0", "\0")).unwrap();
    let ann = Subject::of_command(certificate("ann").as_ref());
    for (method, target) in
        [(Method::UserGet, Target::Leases), (Method::Range, Target::User("ann"))]
    {
        assert_eq!(node.store.permit(&ann, method, target), Err(RequestError::PermissionDenied));
    }
}

#[test]
fn an_empty_operation_and_a_watcher_of_the_system_need_no_permission() {
    let node = with_auth_enabled();
    let txn = TxnRequest { success: vec![RequestOp::default()], ..TxnRequest::default() };
    let ann = Subject::of_command(certificate("ann").as_ref());
    assert_eq!(node.store.permit(&ann, Method::Txn, Target::Txn(&txn)), Ok(()));
    let keys = KeyRange::new(b"a", b"");
    assert_eq!(node.store.auth().permit_watcher(&Subject::System, keys), Ok(()));
}
