//! Every kind of credentials, after a change of users or roles, on a request for a key (AU-14).
//!
//! A cluster's clients have only simple tokens and certificates, and JWTs only for a few reads.
#![allow(clippy::wildcard_enum_match_arm)]

use quorate_core::api::etcdserverpb::{
    AuthUserChangePasswordRequest, LeaseGrantRequest, PutRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Credentials, KeyRange, Login, RequestError, Subject, TokenId};
use quorate_core::raft::Entry;
use quorate_core::random::Random;
use quorate_core::request::{Request as ConsensusRequest, RequestOutcome};
use quorate_core::router::{Call, Caller, Limits, Next, Request, Route, WriteCapacity};
use quorate_core::store::Store;
use quorate_core::types::{LeaseId, NodeId};

use crate::single_member;
use crate::store::auth::{add_role, certificate, change, grant_permission, with_auth_enabled};
use crate::store::harness::{Node, one, outcome, pick, put, request_id};

const LIMITS: Limits = Limits { page: 10, ..single_member::LIMITS };
const TOKEN: TokenId = TokenId([1; 32]);
/// The keys that the user may access, and may not. Each has the lease of its position.
const KEYS: [&str; 2] = ["permitted", "secret"];
const LEASE_WITHOUT_KEYS: i64 = 3;

/// What has changed since the user logged in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Since {
    Nothing,
    AnotherRole,
    ItsPassword,
}

/// Runs one seed.
pub(crate) fn world(seed: u64) {
    let mut random = Random::new(seed);
    let since = *pick(&mut random, &[Since::Nothing, Since::AnotherRole, Since::ItsPassword]);
    let (mut node, login) = prepare(since);
    for credentials in [
        Credentials::None,
        Credentials::Invalid,
        Credentials::Token(TokenId([2; 32])),
        Credentials::Token(TOKEN),
        Credentials::Proven(login.clone()),
        Credentials::Signed(login.clone()),
        Credentials::Certificate(login.user.clone()),
    ] {
        let mut call = |request| call(&mut node.store, &credentials, &login, request);
        for (lease, key) in (1..).zip(KEYS) {
            narrate!("{credentials:?} reads, writes and renews the key {key}");
            let expected = expected(&credentials, since, key);
            expect_eq!(call(Request::Range(one(key))), expected, "the result of the range");
            let put = PutRequest { lease, ..put(key, "new") };
            expect_eq!(call(Request::Put(put)), expected, "the result of the put");
            expect_eq!(
                call(Request::KeepAlive(LeaseId(lease))),
                expected,
                "the result of the renewal"
            );
        }
        if since == Since::AnotherRole && matches!(credentials, Credentials::Signed(_)) {
            let result = call(Request::KeepAlive(LeaseId(LEASE_WITHOUT_KEYS)));
            expect_eq!(result, Ok(()), "the result of renewing a lease without keys");
        }
    }
    for key in KEYS {
        let subject = Subject::Signed(login.clone());
        let result = node.store.auth().permit_watch(&subject, KeyRange::new(key.as_bytes(), &[]));
        let expected = expected(&Credentials::Signed(login.clone()), since, key);
        expect_eq!(result, expected, "the result of watching {key} with a JWT");
    }
}

fn prepare(since: Since) -> (Node, Login) {
    let mut node = with_auth_enabled();
    let as_root =
        |node: &mut Node, action| outcome(&node.run_as(certificate("root"), action)).unwrap();
    as_root(&mut node, grant_permission("dev", 2, KEYS[0], ""));
    for id in 1..=LEASE_WITHOUT_KEYS {
        as_root(&mut node, Action::LeaseGrant(LeaseGrantRequest { id, ttl: 60 }));
    }
    for (lease, key) in (1..).zip(KEYS) {
        as_root(&mut node, Action::Put(PutRequest { lease, ..put(key, "old") }));
    }
    narrate!("ann logs in, and then this changes: {since:?}");
    let login = Login { user: "ann".into(), revision: Some(node.store.auth().revision()) };
    match since {
        Since::Nothing => {}
        Since::AnotherRole => drop(as_root(&mut node, add_role("other"))),
        Since::ItsPassword => {
            let (name, hashed_password) = ("ann".into(), "new".into());
            let request =
                AuthUserChangePasswordRequest { name, hashed_password, ..Default::default() };
            as_root(&mut node, change(Change::UserChangePassword(request)));
        }
    }
    (node, login)
}

fn expected(credentials: &Credentials, since: Since, key: &str) -> Result<(), RequestError> {
    match credentials {
        Credentials::None => Err(RequestError::UserEmpty),
        Credentials::Invalid => Err(RequestError::InvalidToken),
        Credentials::Token(token) if *token != TOKEN => Err(RequestError::InvalidToken),
        Credentials::Signed(_) if since != Since::Nothing => Err(RequestError::OldToken),
        Credentials::Token(_) | Credentials::Proven(_) if since == Since::ItsPassword => {
            Err(RequestError::InvalidToken)
        }
        Credentials::Token(_)
        | Credentials::Proven(_)
        | Credentials::Signed(_)
        | Credentials::Certificate(_) => {
            if key == KEYS[0] {
                Ok(())
            } else {
                Err(RequestError::PermissionDenied)
            }
        }
    }
}

/// Routes a request until it is denied, or has taken effect.
fn call(
    store: &mut Store,
    credentials: &Credentials,
    login: &Login,
    request: Request,
) -> Result<(), RequestError> {
    let caller = Caller::Client { needs_leader: false, credentials: credentials.clone() };
    let mut route = Route::new(Call { caller, request }, true, &LIMITS)?;
    loop {
        if route.next() == Next::Done {
            return Ok(());
        } else if route.next() == Next::ReadStore {
            let look_up = |token: &TokenId| (*token == TOKEN).then(|| login.clone());
            route.read_store(
                store,
                look_up,
                || unreachable!("it needs no view"),
                &LIMITS,
                |_| true,
            )?;
            continue;
        }
        let (index, capacity) =
            (store.applied().index.next(), WriteCapacity::new(None, store, NodeId(1)));
        match route.consensus_request(request_id(index.0), capacity, &LIMITS)? {
            ConsensusRequest::Read => route.on_outcome(RequestOutcome::Readable).unwrap(),
            ConsensusRequest::KeepAlive(_) => return Ok(()),
            ConsensusRequest::Propose(command) => {
                let entry = Entry { index, term: store.applied().term, command };
                return outcome(&store.apply(&[entry])).map(drop);
            }
            other => panic!("a request for a key becomes {other:?}"),
        }
    }
}
