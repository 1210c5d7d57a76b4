//! Permission checks (AU-6 to AU-9, LE-15, TX-15).
//!
//! ```text
//!   Method --METHODS--> Right --+
//!   Target: keys, lease ..      +--> permit(Subject) --> Ok, or an error
//!   current users and roles ----+
//! ```
//! The same check runs before a command is proposed, so that unauthorized clients cannot fill the
//! log; when it is applied, which is authoritative; and at every step of a read.
//!
//! A put with a lease needs write permission for all keys already attached to it. Otherwise the
//! caller could use the lease to delete them or keep them alive.

use alloc::sync::Arc;

use super::key_set::KeySet;
use super::{Auth, EffectivePermissions, ROOT, User};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use crate::api::wire::auth_command::Change;
use crate::api::wire::command::Action;
use crate::api::wire::{AuthCommand, member_change};
use crate::api::{KeyRange, Login, Method, RequestError, Right, Subject};
use crate::store::lease::Leases;
use crate::types::LeaseId;

/// The resource that a request accesses, as far as permissions depend on it.
#[derive(Clone, Copy, Debug)]
pub enum Target<'a> {
    /// Only the method matters.
    Nothing,
    /// Reads these keys.
    Range(&'a RangeRequest),
    /// Writes a key.
    Put(&'a PutRequest),
    /// Deletes keys.
    Delete(&'a DeleteRangeRequest),
    /// Every operation of a transaction, whether or not its branch runs.
    Txn(&'a TxnRequest),
    /// Revokes or renews a lease, which affects its keys.
    Lease(LeaseId),
    /// Lists the keys of a lease.
    KeysOfLease(LeaseId),
    /// Lists all leases.
    Leases,
    /// Reads this user.
    User(&'a str),
    /// Reads this role.
    Role(&'a str),
}

/// Returns the method and target of a client's command, or `None` for an internal command.
#[must_use]
pub fn command_target(action: &Action) -> Option<(Method, Target<'_>)> {
    Some(match action {
        Action::Put(put) => (Method::Put, Target::Put(put)),
        Action::DeleteRange(delete) => (Method::DeleteRange, Target::Delete(delete)),
        Action::Txn(txn) => (Method::Txn, Target::Txn(txn)),
        Action::Compact(_) => (Method::Compact, Target::Nothing),
        Action::LeaseGrant(_) => (Method::LeaseGrant, Target::Nothing),
        Action::LeaseRevoke(revoke) => (Method::LeaseRevoke, Target::Lease(LeaseId(revoke.id))),
        Action::Auth(AuthCommand { change }) => (auth_method(change.as_ref()?), Target::Nothing),
        Action::Alarm(_) => (Method::AlarmChange, Target::Nothing),
        Action::MemberChange(change) => (member_method(change.change.as_ref()?), Target::Nothing),
        Action::Downgrade(_) => (Method::Downgrade, Target::Nothing),
        Action::V2Change(_) => (Method::V2Keys, Target::Nothing),
        Action::LeaseCheckpoint(_)
        | Action::LeaseEnd(_)
        | Action::Configuration(_)
        | Action::Publish(_)
        | Action::RaisedAlarm(_)
        | Action::Voters(_)
        | Action::Running(_) => return None,
    })
}

fn member_method(change: &member_change::Change) -> Method {
    match change {
        member_change::Change::Add(_) => Method::MemberAdd,
        member_change::Change::Remove(_) => Method::MemberRemove,
        member_change::Change::Promote(_) => Method::MemberPromote,
        member_change::Change::Update(_) => Method::MemberUpdate,
    }
}

fn auth_method(change: &Change) -> Method {
    match change {
        Change::Enable(_) => Method::AuthEnable,
        Change::Disable(_) => Method::AuthDisable,
        Change::UserAdd(_) => Method::UserAdd,
        Change::UserDelete(_) => Method::UserDelete,
        Change::UserChangePassword(_) => Method::UserChangePassword,
        Change::UserGrantRole(_) => Method::UserGrantRole,
        Change::UserRevokeRole(_) => Method::UserRevokeRole,
        Change::RoleAdd(_) => Method::RoleAdd,
        Change::RoleDelete(_) => Method::RoleDelete,
        Change::RoleGrantPermission(_) => Method::RoleGrantPermission,
        Change::RoleRevokePermission(_) => Method::RoleRevokePermission,
        Change::LogIn(_) => Method::Authenticate,
    }
}

/// Checks the permissions for a request. Access to a lease depends on its attached keys.
pub(crate) struct Authorizer<'a> {
    pub auth: &'a Auth,
    pub leases: &'a Leases,
}

impl Authorizer<'_> {
    pub(crate) fn permit(
        &self,
        subject: &Subject,
        method: Method,
        target: Target<'_>,
    ) -> Result<(), RequestError> {
        if !self.auth.enabled || method.right() == Right::Nothing || *subject == Subject::System {
            return Ok(());
        }
        if method.right() == Right::Keys
            && self.auth.is_outdated(subject)
            && !self.is_unchecked_keep_alive(subject, method, target)
        {
            return Err(RequestError::OldToken);
        }
        let (login, user) = self.auth.resolve_user(subject)?;
        let is_root = user.is_some_and(|user| user.permissions.is_root);
        let permitted = match method.right() {
            Right::Nothing | Right::Name => true,
            Right::Root if user.is_none() => return Err(RequestError::UserNotFound),
            Right::Root => is_root,
            Right::Own => is_root || is_own(login, user, target),
            Right::Keys => {
                is_root || user.is_some_and(|user| self.permits(&user.permissions, target))
            }
        };
        if permitted { Ok(()) } else { Err(RequestError::PermissionDenied) }
    }

    /// Whether this is a keep-alive that needs no key permission: the user is root, or the lease
    /// has no keys (AU-14).
    fn is_unchecked_keep_alive(
        &self,
        subject: &Subject,
        method: Method,
        target: Target<'_>,
    ) -> bool {
        let (Method::LeaseKeepAlive, Target::Lease(lease)) = (method, target) else { return false };
        let user = self.auth.resolve_user(subject).ok().and_then(|(_, user)| user);
        user.is_some_and(|user| user.permissions.is_root)
            || self.leases.first_key_from(lease, &[]).is_none()
    }

    /// Whether `rights` cover the keys of `target`.
    fn permits(&self, rights: &EffectivePermissions, target: Target<'_>) -> bool {
        match target {
            Target::Range(range) => rights.can_read(&range.key, &range.range_end),
            Target::Put(put) => self.permits_put(rights, put),
            Target::Delete(delete) => Self::permits_delete(rights, delete),
            Target::Txn(txn) => self.permits_txn(rights, txn),
            Target::Lease(lease) => self.is_within(lease, &rights.write),
            Target::KeysOfLease(lease) => self.is_within(lease, &rights.read),
            Target::Leases => {
                self.leases.spans().all(|(lease, _)| self.is_within(lease, &rights.read))
            }
            Target::Nothing => true,
            Target::User(_) | Target::Role(_) => false,
        }
    }

    /// Whether `keys` contains all keys attached to `lease`.
    fn is_within(&self, lease: LeaseId, keys: &KeySet) -> bool {
        keys.covers_all(|from| self.leases.first_key_from(lease, from))
    }

    fn permits_put(&self, rights: &EffectivePermissions, put: &PutRequest) -> bool {
        rights.write.covers(KeyRange::One(&put.key))
            && (!put.prev_kv || rights.read.covers(KeyRange::One(&put.key)))
            && (put.lease == 0 || self.permits(rights, Target::Lease(LeaseId(put.lease))))
    }

    fn permits_delete(rights: &EffectivePermissions, delete: &DeleteRangeRequest) -> bool {
        let keys = KeyRange::new(&delete.key, &delete.range_end);
        rights.write.covers(keys) && (!delete.prev_kv || rights.read.covers(keys))
    }

    fn permits_txn(&self, rights: &EffectivePermissions, txn: &TxnRequest) -> bool {
        txn.compare.iter().all(|compare| rights.can_read(&compare.key, &compare.range_end))
            && txn.success.iter().chain(&txn.failure).all(|it| self.permits_operation(rights, it))
    }

    fn permits_operation(&self, rights: &EffectivePermissions, operation: &RequestOp) -> bool {
        match &operation.request {
            Some(Op::RequestRange(range)) => rights.can_read(&range.key, &range.range_end),
            Some(Op::RequestPut(put)) => self.permits_put(rights, put),
            Some(Op::RequestDeleteRange(delete)) => Self::permits_delete(rights, delete),
            Some(Op::RequestTxn(nested)) => self.permits_txn(rights, nested),
            None => true,
        }
    }
}

impl Auth {
    /// Resolves a subject to its user, and fails if its credentials are no longer valid. A
    /// certificate may name a user that does not exist.
    fn resolve_user<'a>(
        &self,
        subject: &'a Subject,
    ) -> Result<(&'a Login, Option<&User>), RequestError> {
        let login = match subject {
            Subject::User(login) | Subject::Signed(login) => login,
            Subject::Anonymous | Subject::System => return Err(RequestError::UserEmpty),
            Subject::Invalid => return Err(RequestError::InvalidToken),
        };
        let user = self.users.get(&login.user);
        let Some(revision) = login.revision else { return Ok((login, user)) };
        let since = user.map_or(u64::MAX, |user| user.since).max(self.since);
        if revision < since { Err(RequestError::InvalidToken) } else { Ok((login, user)) }
    }

    /// Whether a JWT predates the current auth revision (AU-14).
    fn is_outdated(&self, subject: &Subject) -> bool {
        match subject {
            Subject::Signed(login) => login.revision.is_some_and(|it| it < self.revision),
            Subject::Anonymous | Subject::User(_) | Subject::Invalid | Subject::System => false,
        }
    }

    /// Checks whether `subject` may start watching `keys`.
    pub fn permit_watch(&self, subject: &Subject, keys: KeyRange<'_>) -> Result<(), RequestError> {
        if !self.enabled || *subject == Subject::System {
            return Ok(());
        }
        if self.is_outdated(subject) {
            return Err(RequestError::OldToken);
        }
        self.resolve_user(subject)?;
        self.permit_watcher(subject, keys)
    }

    /// Whether `subject` is certain to have kept all watch permissions that it had in `earlier`.
    #[must_use]
    pub fn keeps_rights(&self, earlier: &Self, subject: &Subject) -> bool {
        let permissions = |auth: &Self| {
            let user = auth.users.get(&subject.login()?.user)?;
            auth.enabled.then_some(Arc::as_ptr(&user.permissions))
        };
        let is_same = permissions(self).is_some_and(|now| permissions(earlier) == Some(now));
        !self.enabled || (is_same && self.resolve_user(subject).is_ok())
    }

    /// Checks whether an existing watcher may continue. It survives its token's expiry, but not
    /// the loss of its permission, or a change that invalidates the token (AU-21).
    pub fn permit_watcher(
        &self,
        subject: &Subject,
        keys: KeyRange<'_>,
    ) -> Result<(), RequestError> {
        if !self.enabled || *subject == Subject::System {
            return Ok(());
        }
        let login = subject.login().ok_or(RequestError::UserEmpty)?;
        let user = self.users.get(&login.user);
        let can_read = |user: &User| user.permissions.is_root || user.permissions.read.covers(keys);
        if !user.is_some_and(can_read) {
            return Err(RequestError::PermissionDenied);
        }
        self.resolve_user(subject).map(drop)
    }
}

impl EffectivePermissions {
    fn can_read(&self, key: &[u8], range_end: &[u8]) -> bool {
        self.read.covers(KeyRange::new(key, range_end))
    }
}

fn is_own(login: &Login, user: Option<&User>, target: Target<'_>) -> bool {
    match target {
        Target::User(name) => name == &*login.user,
        Target::Role(name) => user.is_some_and(|user| user.roles.contains(name)) && name != ROOT,
        Target::Nothing
        | Target::Range(_)
        | Target::Put(_)
        | Target::Delete(_)
        | Target::Txn(_)
        | Target::Lease(_)
        | Target::KeysOfLease(_)
        | Target::Leases => false,
    }
}
