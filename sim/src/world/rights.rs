//! Judges whether any client got data, or changed keys, beyond its rights, or was denied what it may do.
//!
//! ```text
//!   the log, entry by entry --> users, roles and permissions behind each entry that changed them
//!                                     |
//!   a command was applied      who might do that, right before its entry?
//!   a read was answered        who might see that, as of the last entry that the member had applied?
//!   an event was sent          who might see that, at or after the entry that made the change?
//! ```
//! Not here: users and their permissions (`rights/users.rs`), who makes a call (`clients/identity.rs`), what members
//! tell of users (`rights/lists.rs`), signed tokens (`rights/signed.rs`), requests that no client makes
//! (`rights/trials.rs`).

mod lists;
mod signed;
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
use quorate_core::api::{Credentials, Failure, Login, Refusal, Subject, TokenId};
use quorate_core::request::Answer;
use quorate_core::router::{Request, Response};
use quorate_core::store::{Effects, Store};
use quorate_core::types::LeaseId;

use super::reference::held;
use super::{Name, World};
use crate::counters::Counter;
use crate::spec;
use crate::verdict::{Invariant, Violation};
use users::{Access, Users};

/// What the log says about users.
#[derive(Debug, Default)]
pub struct Rights {
    /// By the index of the entry that changed them.
    states: BTreeMap<u64, Users>,
    /// The entry that made each revision.
    entries: BTreeMap<i64, u64>,
}

/// The ranges of keys that a request touches, each with what it does: a key, and an end as the API has it.
type Touched = Vec<(Access, Bytes, Bytes)>;

impl Rights {
    /// Users and roles as of an entry.
    fn at(&self, index: u64) -> Users {
        self.states.range(..=index).next_back().map(|(_, users)| users.clone()).unwrap_or_default()
    }

    /// Whether a user might read a key at some time since a revision.
    fn might_see(&self, name: &str, key: &[u8], since: i64) -> bool {
        let first = self.entries.get(&since).copied().unwrap_or(0);
        let allows =
            |users: &Users| !users.checked || users.may(name, Access::Read, KeyRange::One(key));
        allows(&self.at(first)) || self.states.range(first..).any(|(_, users)| allows(users))
    }
}

/// The keys of the leases that a command names, before it is applied.
pub(super) fn keys_of_leases(store: &Store, command: &Command) -> Vec<Vec<u8>> {
    let leases = match &command.action {
        Some(Action::Put(put)) => vec![put.lease],
        Some(Action::LeaseRevoke(revoke)) => vec![revoke.id],
        Some(Action::Txn(txn)) => puts(txn).map(|put| put.lease).collect(),
        _ => Vec::new(),
    };
    let keys = leases.into_iter().flat_map(|lease| store.keys_of(LeaseId(lease)));
    keys.map(<[u8]>::to_vec).collect()
}

impl World {
    /// A store has applied an entry for the first time.
    pub(super) fn judge_command(
        &mut self,
        (member, index): (usize, u64),
        command: &Command,
        leased: &[Vec<u8>],
        effects: &Effects,
    ) -> Result<(), Violation> {
        let answers = [&effects.answers[..], &held(effects)].concat();
        if let Some(written) = effects.events.first() {
            self.rights.entries.insert(written.at.main, index);
        }
        let Some(action) = &command.action else { return Ok(()) };
        let before = self.rights.at(index - 1);
        if let Some((_, Answer::Applied(Err(why)))) = answers.first() {
            self.counters.count(Counter::CommandsRefused);
            let Some(what) = wrong_refusal(&before, command, leased, *why) else { return Ok(()) };
            return Violation::of(Invariant::Rights, format!("entry {index} is refused, {what}"));
        }
        if before.checked {
            let subject = Subject::of_command(command.caller.as_ref());
            let why = match subject {
                Subject::System => {
                    (!is_own(action)).then(|| "no member asks for that by itself".to_owned())
                }
                _ => wrong(&before, subject.login(), action, leased),
            };
            if let Some(why) = why {
                let what = format!("entry {index} was applied, though {why}");
                return Violation::of(Invariant::Rights, what);
            }
        }
        if let Action::Auth(AuthCommand { change: Some(change) }) = action {
            let Some(store) = self.hosts[member].store() else { return Ok(()) };
            let reasons = before.reasons(change);
            if !reasons.is_empty() {
                let what = format!("entry {index} is applied, and against it speaks {reasons:?}");
                return Violation::of(Invariant::Rights, what);
            }
            let mut users = before;
            users.change(change, store.auth().revision());
            let tried = || trials::wrong_permit(store, &users, self.fate("trials").of(index));
            if let Some(what) = users.difference(store).or_else(tried) {
                return Violation::of(Invariant::Rights, format!("behind entry {index}, {what}"));
            }
            self.rights.states.insert(index, users);
            self.counters.count(Counter::RightsChanged);
        }
        Ok(())
    }

    /// A client's command is proposed. Whom it names is the client, with the log-in that it has shown: by that each
    /// member decides, and so does the judge of entries.
    pub(super) fn judge_caller(&mut self, client: usize, number: u32, command: &Bytes) {
        if self.plan.settings.users == 0 {
            return;
        }
        let Some(credentials) = self.clients.credentials(client, number) else { return };
        let Command { caller, action, .. } =
            Command::decode(command.clone()).expect("the router proposes commands");
        let (named, shown) = (Subject::of_command(caller.as_ref()), self.login_of(credentials));
        let is_right = match named {
            Subject::System => false,
            // An alarm may be proposed in its place, and a token is not looked at while nobody is checked.
            Subject::Anonymous => {
                matches!(action, Some(Action::RaisedAlarm(_)))
                    || !matches!(credentials, Credentials::Certificate(_))
            }
            _ => named.login() == shown.as_ref(),
        };
        if !is_right {
            let what = format!("the command of call {number} is of {named:?}, not of {shown:?}");
            self.fail(Violation { invariant: Invariant::Rights, what });
        }
    }

    /// What a member asks for itself was answered: it may do everything.
    pub(super) fn judge_own(&mut self, member: usize, told: &Result<Response, Failure>) {
        let Err(Failure::Refused(why)) = told else { return };
        if is_denial(*why) {
            let what = format!("{} may not do what it asks for itself: {why:?}", Name(member));
            self.fail(Violation { invariant: Invariant::Rights, what });
        }
    }

    /// A member answers a read of a client.
    pub(super) fn judge_read(&mut self, member: usize, login: Option<&Login>, request: &Request) {
        let Some(running) = self.hosts[member].running() else { return };
        let index = running.store.applied().index.0;
        let Some(touched) = read_by(request, &running.store) else { return };
        let users = self.rights.at(index);
        if users.checked
            && let Some(why) = denied(&users, login, touched)
        {
            let what = format!("{} answered at entry {index}, though {why}", Name(member));
            self.fail(Violation { invariant: Invariant::Rights, what });
        }
    }

    /// A member denies a client a read, by the rights that it knows at this moment.
    pub(super) fn judge_denial(&mut self, member: usize, client: usize, number: u32) {
        let Some((_, request, credentials)) = self.clients.call(client, number) else { return };
        let Some(login) = self.login_of(&credentials) else { return };
        let Some(running) = self.hosts[member].running() else { return };
        let index = running.store.applied().index.0;
        let Some(touched) = read_by(&request, &running.store) else { return };
        let users = self.rights.at(index);
        if users.has(Some(&login)) && denied(&users, Some(&login), touched).is_none() {
            let what = format!(
                "{} denies {} call {number} at entry {index}, though he may read all that",
                Name(member),
                login.user
            );
            self.fail(Violation { invariant: Invariant::Rights, what });
        }
    }

    /// A member does not accept the token of a client. It must not know that.
    pub(super) fn judge_invalid_token(&mut self, member: usize, client: usize, number: u32) {
        let call = self.clients.call(client, number);
        if let Some((_, _, Credentials::Token(token))) = call {
            self.judge_token(member, &token, number);
        }
    }

    /// A member does not accept a token in this call.
    pub(super) fn judge_token(&mut self, member: usize, token: &TokenId, number: u32) {
        let Some(running) = self.hosts[member].running() else { return };
        let index = running.store.applied().index.0;
        let Some(login) = running.tokens.find(token) else { return };
        if self.rights.at(index).counts(&login) {
            let what = format!("{} refuses a token that it knows in call {number}", Name(member));
            self.fail(Violation { invariant: Invariant::Rights, what });
        }
    }

    /// A member sends events to a watcher of this client.
    pub(super) fn judge_events(&mut self, member: usize, client: usize, told: &WatchResponse) {
        let user = &crate::plan::Name::Number(client as u8).user();
        for pair in told.events.iter().filter_map(|event| event.kv.as_ref()) {
            if !self.rights.might_see(user, &pair.key, pair.mod_revision) {
                let (key, at) = (pair.key.escape_ascii(), pair.mod_revision);
                let what = format!("{} tells {user} of {key} at revision {at}", Name(member));
                return self.fail(Violation { invariant: Invariant::Rights, what });
            }
        }
    }
}

/// Whether a caller lacks a right, or is not known.
pub(super) const fn is_denial(why: Refusal) -> bool {
    matches!(why, Refusal::PermissionDenied | Refusal::UserEmpty | Refusal::InvalidToken)
}

/// Why an entry should not have been refused for this reason.
fn wrong_refusal(
    users: &Users,
    command: &Command,
    leased: &[Vec<u8>],
    why: Refusal,
) -> Option<String> {
    let action = command.action.as_ref()?;
    let subject = Subject::of_command(command.caller.as_ref());
    let login = subject.login();
    let is_allowed = || {
        subject == Subject::System
            || (users.has(login) && wrong(users, login, action, leased).is_none())
    };
    match (why, action) {
        (_, _) if is_denial(why) && !matches!(action, Action::Auth(_)) => (!users.checked
            || is_allowed())
        .then(|| format!("{why:?}, though its caller may do it")),
        (_, Action::Auth(AuthCommand { change: Some(Change::LogIn(_)) })) => None,
        (_, Action::Auth(AuthCommand { change: Some(change) })) => {
            let reasons = users.reasons(change);
            let is_right = reasons.contains(&why) || (users.checked && !is_allowed());
            (!is_right).then(|| format!("{why:?}, though against it speaks {reasons:?}"))
        }
        _ => None,
    }
}

/// What a read touches; none if it is no read.
fn read_by(request: &Request, store: &Store) -> Option<Touched> {
    match request {
        Request::Range(range) => Some(of_range(range)),
        // One that may write is judged at its entry.
        Request::Txn(txn) if spec::is_read_only(txn) => Some(of_txn(txn)),
        Request::TimeToLive(ask) if ask.keys => {
            let keys = store.keys_of(LeaseId(ask.id));
            Some(keys.map(|key| one(Access::Read, key)).collect())
        }
        _ => None,
    }
}

/// Whether members have such calls of their own.
fn is_own(action: &Action) -> bool {
    match action {
        Action::Compact(_) | Action::Alarm(_) | Action::Publish(_) => true,
        Action::V2Change(change) => matches!(change.change, Some(v2_change::Change::Expire(_))),
        _ => false,
    }
}

/// Why a command should have been refused.
fn wrong(
    users: &Users,
    login: Option<&Login>,
    action: &Action,
    leased: &[Vec<u8>],
) -> Option<String> {
    let leased = leased.iter().map(|key| one(Access::Write, key));
    match action {
        Action::Put(put) => denied(users, login, of_put(put).into_iter().chain(leased).collect()),
        Action::DeleteRange(delete) => denied(users, login, of_delete(delete)),
        Action::Txn(txn) => denied(users, login, of_txn(txn).into_iter().chain(leased).collect()),
        Action::LeaseRevoke(_) => denied(users, login, leased.collect()),
        Action::LeaseGrant(_) => denied(users, login, Vec::new()),
        Action::Auth(AuthCommand { change: Some(Change::LogIn(_)) }) => None,
        Action::Compact(_)
        | Action::Auth(_)
        | Action::Alarm(_)
        | Action::MemberChange(_)
        | Action::V2Change(_)
        | Action::Downgrade(_) => {
            let root = login.is_some_and(|login| users.is_root(&login.user));
            (!root).then(|| format!("{} is not root", who(login)))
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

/// Why somebody may not touch all of these keys.
fn denied(users: &Users, login: Option<&Login>, touched: Touched) -> Option<String> {
    let Some(login) = login else { return Some("nobody was named".to_owned()) };
    if !users.counts(login) {
        return Some(format!("the log-in of {} counts no longer", login.user));
    }
    touched.into_iter().find_map(|(access, key, end)| {
        let range = KeyRange::new(&key, &end);
        let may = users.may(&login.user, access, range);
        (!may).then(|| format!("{} may not {access:?} {range}", login.user))
    })
}

fn who(login: Option<&Login>) -> &str {
    login.map_or("nobody", |login| &login.user)
}

fn touch(access: Access, key: &Bytes, end: &Bytes) -> Touched {
    vec![(access, key.clone(), end.clone())]
}

fn one(access: Access, key: &[u8]) -> (Access, Bytes, Bytes) {
    (access, Bytes::copy_from_slice(key), Bytes::new())
}

fn of_range(range: &RangeRequest) -> Touched {
    touch(Access::Read, &range.key, &range.range_end)
}

fn of_put(put: &PutRequest) -> Touched {
    let mut touched = touch(Access::Write, &put.key, &Bytes::new());
    if put.prev_kv {
        touched.extend(touch(Access::Read, &put.key, &Bytes::new()));
    }
    touched
}

fn of_delete(delete: &DeleteRangeRequest) -> Touched {
    let mut touched = touch(Access::Write, &delete.key, &delete.range_end);
    if delete.prev_kv {
        touched.extend(touch(Access::Read, &delete.key, &delete.range_end));
    }
    touched
}

fn of_txn(txn: &TxnRequest) -> Touched {
    let compares = txn.compare.iter().flat_map(|it| touch(Access::Read, &it.key, &it.range_end));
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
