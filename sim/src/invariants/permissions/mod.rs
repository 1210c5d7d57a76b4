//! No client reads or writes beyond its permissions, and none is denied what it may do.
//!
//! A command is checked against the permissions just before its entry, a read against those that
//! its member has applied, and a watch event against those at or after its revision.

mod jwt;
mod queries;
mod trials;
mod users;

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use quorate_checks::history::KeyRange;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchResponse,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, Command, v2_change};
use quorate_core::api::{Credentials, Failure, Login, RequestError, Subject};
use quorate_core::request::RequestOutcome;
use quorate_core::router::Request;
use quorate_core::store::Store;
use quorate_core::types::LeaseId;

use self::users::{Access, Users};
use super::reference::held_responses;
use crate::base::counters::Counter;
use crate::base::spec;
use crate::base::violation::{Invariant, Violation};
use crate::base::wording;
use crate::cluster::checker::{AppliedEntry, Check, Checker, ClientCall};
use crate::cluster::hooks::CallResult;
use crate::cluster::origin::CallOrigin;
use crate::cluster::reply::Reply;
use crate::cluster::{Cluster, Name};

/// A model of users and roles, built from the Raft log.
#[derive(Debug, Default)]
pub(crate) struct Permissions {
    /// The users and roles, by the index of the entry that changed them.
    states: BTreeMap<u64, Users>,
    /// The index of the entry that created each revision.
    entries: BTreeMap<i64, u64>,
    /// The keys of the leases that the entry being applied names, from before it was applied.
    leased: Vec<Vec<u8>>,
}

/// The key ranges that a request accesses, as (access, key, range end).
type Accesses = Vec<(Access, Bytes, Bytes)>;

impl Permissions {
    /// Returns the users and roles as of an entry.
    fn at(&self, index: u64) -> Users {
        self.states.range(..=index).next_back().map(|(_, users)| users.clone()).unwrap_or_default()
    }

    /// Whether a user was allowed to read a key at any time since a revision, with a valid login.
    fn might_see(&self, name: &str, login: Option<&Login>, key: &[u8], since: i64) -> bool {
        let first = self.entries.get(&since).copied().unwrap_or(0);
        let allows = |users: &Users| {
            let is_valid = login.is_none_or(|login| users.is_valid(login));
            !users.auth_enabled || (is_valid && users.may(name, Access::Read, KeyRange::One(key)))
        };
        allows(&self.at(first)) || self.states.range(first..).any(|(_, users)| allows(users))
    }
}

impl Checker for Permissions {
    fn before_first_apply(&mut self, cluster: &Cluster, member: usize, command: &Command) -> Check {
        if let Some(store) = cluster.hosts[member].store().filter(|_| cluster.plan.settings.auth) {
            self.leased = keys_of_leases(store, command);
        }
        Ok(())
    }

    /// Checks that an entry succeeded or was rejected as its caller's permissions require, and
    /// updates the model.
    fn on_first_apply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        applied: &AppliedEntry,
    ) -> Check {
        if !cluster.plan.settings.auth {
            return Ok(());
        }
        let AppliedEntry { entry, command, effects, .. } = *applied;
        let (index, leased) = (entry.index.0, &self.leased);
        let responses = [&effects.answers[..], &held_responses(effects)].concat();
        if let Some(written) = effects.events.first() {
            self.entries.insert(written.at.main, index);
        }
        let Some(action) = &command.action else { return Ok(()) };
        let before = self.at(index - 1);
        if let Some((_, RequestOutcome::Applied(Err(reason)))) = responses.first() {
            cluster.out.tally(Counter::CommandsDenied, 1);
            let Some(what) = unjustified_rejection(&before, command, leased, *reason) else {
                return Ok(());
            };
            return Violation::of(
                Invariant::Permissions,
                format!("entry {index} is rejected with {what}"),
            );
        }
        if before.auth_enabled {
            let subject = Subject::of_command(command.caller.as_ref());
            let reason = match subject {
                Subject::System => (!is_own(action))
                    .then(|| "members never propose that command themselves".to_owned()),
                _ => command_denial(&before, subject.login(), action, leased),
            };
            if let Some(reason) = reason {
                let what = format!("entry {index} was applied although {reason}");
                return Violation::of(Invariant::Permissions, what);
            }
        }
        if let Action::Auth(AuthCommand { change: Some(change) }) = action {
            let Some(store) = cluster.hosts[member].store() else { return Ok(()) };
            let reasons = before.possible_errors(change);
            if !reasons.is_empty() {
                let what = format!(
                    "the auth change in entry {index} succeeds; expected one of the errors \
                     {reasons:?}"
                );
                return Violation::of(Invariant::Permissions, what);
            }
            let mut users = before;
            users.apply(change, store.auth().revision());
            let tried = || {
                trials::find_wrong_decision(store, &users, cluster.keyed_rng("trials").of(index))
            };
            if let Some(what) = users.difference(store).or_else(tried) {
                return Violation::of(
                    Invariant::Permissions,
                    format!("after entry {index}, {what}"),
                );
            }
            self.states.insert(index, users);
            cluster.out.tally(Counter::PermissionsChanged, 1);
        }
        Ok(())
    }

    /// Checks that a proposed command names the identity that its client presented. Every member,
    /// and the check of applied entries, relies on that identity.
    fn on_client_proposal(
        &mut self,
        cluster: &Cluster,
        _: usize,
        call: ClientCall,
        command: &Bytes,
    ) -> Check {
        if !cluster.plan.settings.auth {
            return Ok(());
        }
        let ClientCall { number, pending: Some((_, credentials)) } = call else { return Ok(()) };
        let Command { caller, action, .. } =
            Command::decode(command.clone()).expect("the router proposes commands");
        let (named, presented) =
            (Subject::of_command(caller.as_ref()), cluster.login_of(credentials));
        let is_valid = match named {
            Subject::System => false,
            // An alarm may be proposed instead, and tokens are ignored while auth is disabled.
            Subject::Anonymous => {
                matches!(action, Some(Action::RaisedAlarm(_)))
                    || !matches!(credentials, Credentials::Certificate(_))
            }
            _ => named.login() == presented.as_ref(),
        };
        if !is_valid {
            let what = format!(
                "operation {number} is proposed on behalf of {}",
                wording::contrast(&named, &presented)
            );
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }

    fn on_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        origin: CallOrigin,
        result: &CallResult,
    ) -> Check {
        if origin.is_own() {
            check_own(member, result)?;
        } else if let CallOrigin::Roles(number) = origin {
            self.check_roles(cluster, member, number, result)?;
        } else if let CallOrigin::Signed(user, revision) = origin {
            self.check_jwt_read(cluster, member, (user, revision), result)?;
        }
        Ok(())
    }

    /// Checks that the client may read what the member returns.
    fn on_client_read(&mut self, cluster: &Cluster, member: usize, call: ClientCall) -> Check {
        let pending = call.pending.filter(|_| cluster.plan.settings.auth);
        let Some((request, credentials)) = pending else { return Ok(()) };
        let login = cluster.login_of(credentials);
        let login = login.as_ref();
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let index = running.store.applied().index.0;
        let Some(accesses) = read_by(request, &running.store) else { return Ok(()) };
        let users = self.at(index);
        if users.auth_enabled
            && let Some(reason) = access_denial(&users, login, accesses)
        {
            let what = format!("{} served a read at entry {index} although {reason}", Name(member));
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }

    /// Checks that a denied read is forbidden by the permissions that the member has applied.
    fn on_client_reply(
        &mut self,
        cluster: &Cluster,
        member: usize,
        call: ClientCall,
        reply: &Reply,
    ) -> Check {
        let Reply::Failed(Failure::Refused(RequestError::PermissionDenied)) = reply else {
            return Ok(());
        };
        let ClientCall { number, pending: Some((request, credentials)) } = call else {
            return Ok(());
        };
        let Some(login) = cluster.login_of(credentials) else { return Ok(()) };
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let index = running.store.applied().index.0;
        let Some(accesses) = read_by(request, &running.store) else { return Ok(()) };
        let users = self.at(index);
        if users.has(Some(&login)) && access_denial(&users, Some(&login), accesses).is_none() {
            let what = format!(
                "{} denies operation {number} to user {} at entry {index}, although that user \
                 may read those keys",
                Name(member),
                login.user
            );
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }

    /// Checks that a rejected token is really invalid.
    fn on_token_rejected(
        &mut self,
        cluster: &Cluster,
        member: usize,
        number: u32,
        login: &Login,
    ) -> Check {
        let Some(running) = cluster.hosts[member].as_running() else { return Ok(()) };
        let index = running.store.applied().index.0;
        if self.at(index).is_valid(login) {
            let what = format!(
                "{} rejects a valid token of user {} in operation {number}",
                Name(member),
                login.user
            );
            return Violation::of(Invariant::Permissions, what);
        }
        Ok(())
    }

    /// Checks that a watcher receives events only for keys that its user may read.
    fn on_watch_response(
        &mut self,
        cluster: &Cluster,
        member: usize,
        client: usize,
        login: Option<&Login>,
        response: &WatchResponse,
    ) -> Check {
        if !cluster.plan.settings.auth {
            return Ok(());
        }
        let user = &crate::plan::Name::Number(client as u8).user();
        for kv in response.events.iter().filter_map(|event| event.kv.as_ref()) {
            if !self.might_see(user, login, &kv.key, kv.mod_revision) {
                let (key, at) = (kv.key.escape_ascii(), kv.mod_revision);
                let what = format!(
                    "{} sends an event for {key} at revision {at} to user {user}, who may not \
                     read that key, or whose token is no longer valid",
                    Name(member)
                );
                return Violation::of(Invariant::Permissions, what);
            }
        }
        Ok(())
    }
}

/// Checks that a member's internal request is never denied, because it needs no permission.
fn check_own(member: usize, response: &CallResult) -> Check {
    let Err(Failure::Refused(reason)) = response else { return Ok(()) };
    if is_denial(*reason) {
        let what = format!(
            "{} rejects its own internal request with \"{reason}\"; expected it to need no permission",
            Name(member)
        );
        return Violation::of(Invariant::Permissions, what);
    }
    Ok(())
}

/// The keys of the leases that a command names, before it is applied.
fn keys_of_leases(store: &Store, command: &Command) -> Vec<Vec<u8>> {
    let leases = match &command.action {
        Some(Action::Put(put)) => vec![put.lease],
        Some(Action::LeaseRevoke(revoke)) => vec![revoke.id],
        Some(Action::Txn(txn)) => puts(txn).map(|put| put.lease).collect(),
        _ => Vec::new(),
    };
    let keys = leases.into_iter().flat_map(|lease| store.keys_of(LeaseId(lease)));
    keys.map(<[u8]>::to_vec).collect()
}

/// Whether the error means that the caller lacks a permission or is not authenticated.
pub(crate) const fn is_denial(reason: RequestError) -> bool {
    matches!(
        reason,
        RequestError::PermissionDenied | RequestError::UserEmpty | RequestError::InvalidToken
    )
}

/// Explains why an entry should not have been rejected with this error, if so.
fn unjustified_rejection(
    users: &Users,
    command: &Command,
    leased: &[Vec<u8>],
    reason: RequestError,
) -> Option<String> {
    let action = command.action.as_ref()?;
    let subject = Subject::of_command(command.caller.as_ref());
    let login = subject.login();
    let is_allowed = || {
        subject == Subject::System
            || (users.has(login) && command_denial(users, login, action, leased).is_none())
    };
    match (reason, action) {
        (_, _) if is_denial(reason) && !matches!(action, Action::Auth(_)) => (!users.auth_enabled
            || is_allowed())
        .then(|| format!("{reason:?}, although its caller has permission")),
        (_, Action::Auth(AuthCommand { change: Some(Change::LogIn(_)) })) => None,
        (_, Action::Auth(AuthCommand { change: Some(change) })) => {
            let reasons = users.possible_errors(change);
            let is_valid = reasons.contains(&reason) || (users.auth_enabled && !is_allowed());
            (!is_valid).then(|| format!("{reason:?}, expected one of {reasons:?}"))
        }
        _ => None,
    }
}

/// Returns the ranges that a read accesses, or `None` for other requests.
fn read_by(request: &Request, store: &Store) -> Option<Accesses> {
    match request {
        Request::Range(range) => Some(of_range(range)),
        // A transaction that may write is checked when its entry is applied.
        Request::Txn(txn) if spec::is_read_only(txn) => Some(of_txn(txn)),
        Request::TimeToLive(req) if req.keys => {
            let keys = store.keys_of(LeaseId(req.id));
            Some(keys.map(|key| key_access(Access::Read, key)).collect())
        }
        _ => None,
    }
}

/// Whether members issue this kind of command themselves.
fn is_own(action: &Action) -> bool {
    match action {
        Action::Compact(_) | Action::Alarm(_) | Action::Publish(_) => true,
        Action::V2Change(change) => matches!(change.change, Some(v2_change::Change::Expire(_))),
        _ => false,
    }
}

/// Returns the reason why a command must be denied, if any.
fn command_denial(
    users: &Users,
    login: Option<&Login>,
    action: &Action,
    leased: &[Vec<u8>],
) -> Option<String> {
    let leased = leased.iter().map(|key| key_access(Access::Write, key));
    match action {
        Action::Put(put) => {
            access_denial(users, login, of_put(put).into_iter().chain(leased).collect())
        }
        Action::DeleteRange(delete) => access_denial(users, login, of_delete(delete)),
        Action::Txn(txn) => {
            access_denial(users, login, of_txn(txn).into_iter().chain(leased).collect())
        }
        Action::LeaseRevoke(_) => access_denial(users, login, leased.collect()),
        Action::LeaseGrant(_) => access_denial(users, login, Vec::new()),
        Action::Auth(AuthCommand { change: Some(Change::LogIn(_)) }) => None,
        Action::Compact(_)
        | Action::Auth(_)
        | Action::Alarm(_)
        | Action::MemberChange(_)
        | Action::V2Change(_)
        | Action::Downgrade(_) => {
            let root = login.is_some_and(|login| users.is_root(&login.user));
            (!root).then(|| format!("{} is not root", user_name(login)))
        }
        Action::LeaseCheckpoint(_)
        | Action::LeaseEnd(_)
        | Action::Configuration(_)
        | Action::RaisedAlarm(_)
        | Action::Voters(_)
        | Action::Running(_)
        | Action::Publish(_) => None,
    }
}

/// Returns the reason why a caller may not access all of these keys, if any.
pub(crate) fn access_denial(
    users: &Users,
    login: Option<&Login>,
    accesses: Accesses,
) -> Option<String> {
    let Some(login) = login else { return Some("the caller is not authenticated".to_owned()) };
    if !users.is_valid(login) {
        return Some(format!("the token of {} is no longer valid", login.user));
    }
    accesses.into_iter().find_map(|(access, key, end)| {
        let range = KeyRange::new(&key, &end);
        let may = users.may(&login.user, access, range);
        (!may).then(|| format!("{} may not {access:?} {range}", login.user))
    })
}

fn user_name(login: Option<&Login>) -> &str {
    login.map_or("nobody", |login| &login.user)
}

pub(crate) fn range_access(access: Access, key: &Bytes, end: &Bytes) -> Accesses {
    vec![(access, key.clone(), end.clone())]
}

pub(crate) fn key_access(access: Access, key: &[u8]) -> (Access, Bytes, Bytes) {
    (access, Bytes::copy_from_slice(key), Bytes::new())
}

pub(crate) fn of_range(range: &RangeRequest) -> Accesses {
    range_access(Access::Read, &range.key, &range.range_end)
}

pub(crate) fn of_put(put: &PutRequest) -> Accesses {
    let mut accesses = range_access(Access::Write, &put.key, &Bytes::new());
    if put.prev_kv {
        accesses.extend(range_access(Access::Read, &put.key, &Bytes::new()));
    }
    accesses
}

pub(crate) fn of_delete(delete: &DeleteRangeRequest) -> Accesses {
    let mut accesses = range_access(Access::Write, &delete.key, &delete.range_end);
    if delete.prev_kv {
        accesses.extend(range_access(Access::Read, &delete.key, &delete.range_end));
    }
    accesses
}

pub(crate) fn of_txn(txn: &TxnRequest) -> Accesses {
    let compares =
        txn.compare.iter().flat_map(|it| range_access(Access::Read, &it.key, &it.range_end));
    let operations = operations(txn).flat_map(|operation| match &operation.request {
        Some(Op::RequestRange(range)) => of_range(range),
        Some(Op::RequestPut(put)) => of_put(put),
        Some(Op::RequestDeleteRange(delete)) => of_delete(delete),
        Some(Op::RequestTxn(nested)) => of_txn(nested),
        None => Vec::new(),
    });
    compares.chain(operations).collect()
}

fn operations(txn: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    txn.success.iter().chain(&txn.failure)
}

/// All puts of a transaction, at all depths.
fn puts(txn: &TxnRequest) -> Box<dyn Iterator<Item = &PutRequest> + '_> {
    Box::new(operations(txn).flat_map(|operation| match &operation.request {
        Some(Op::RequestPut(put)) => Box::new(std::iter::once(put)),
        Some(Op::RequestTxn(nested)) => puts(nested),
        Some(Op::RequestRange(_) | Op::RequestDeleteRange(_)) | None => {
            Box::new(std::iter::empty()) as Box<dyn Iterator<Item = &PutRequest>>
        }
    }))
}
