//! Applies the requests in etcd's WAL to a store, with the results that they have in etcd.
//!
//! etcd's rules decide whether a request is admitted, and the store only executes it. If admission
//! depends on something that etcd does not record, the request is executed anyway, and blocks the
//! conversion only if it changes the store.

mod alarms;
mod auth_changes;
mod authorization;
#[cfg(test)]
pub(crate) mod tests;

use quorate_core::api::etcdserverpb::alarm_request::AlarmAction;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    AlarmMember, AlarmRequest, LeaseGrantRequest, RequestOp, TxnRequest,
};
use quorate_core::api::wire::auth_command::Change;
use quorate_core::api::wire::command::Action;
use quorate_core::api::wire::{AuthCommand, LeaseCheckpoint, LeaseRemaining};
use quorate_core::request::MAX_TTL;
use quorate_core::store::Store;
use quorate_core::types::{LeaseId, Seconds};

use self::alarms::Checks;
use self::auth_changes::Roles;
use self::authorization::Sender;
use super::backend::Backend;
use super::blocked::{Blocked, Cause};
use super::release::{Fix, Release, Verdict};
use super::requests::{Checkpoints, Header, Kind, Request};
use super::wal::{CONF_CHANGE, Entry, Log, REQUEST};

/// The state of etcd while its WAL is replayed.
pub(crate) struct Replay {
    store: Store,
    release: Release,
    min_ttl: Seconds,
    /// The checks of a member that restarts from the database, and of one that kept running.
    checks: [Checks; 2],
    roles: Roles,
    /// The auth revision of the database.
    restored_revision: u64,
    /// The number of replayed user and role changes that the database may have had already.
    repeated_changes: u64,
    /// The first nested put that was applied although some releases reject it.
    assumed_put: Option<u64>,
    /// The index of the current entry.
    index: u64,
}

impl Replay {
    /// `store` was restored from the database that `backend` describes.
    pub(crate) fn new(store: Store, backend: &Backend, log: &Log, min_ttl: Seconds) -> Self {
        let release = Release::detect(backend, log);
        let uninterrupted = Checks::uninterrupted(&store, log, backend.applied, &release);
        Self {
            checks: [Checks::restarted(&store), uninterrupted],
            roles: Roles::new(backend.roles.clone()),
            restored_revision: store.auth().revision(),
            repeated_changes: 0,
            assumed_put: None,
            index: backend.applied,
            store,
            release,
            min_ttl,
        }
    }

    /// Applies the entries that follow the database.
    pub(crate) fn run<'a>(
        mut self,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<Store, Blocked> {
        for entry in entries {
            self.index = entry.index;
            self.apply(entry).map_err(|cause| {
                let origin = self.assumed_put.filter(|_| cause == Cause::NestedPut);
                Blocked { index: origin.unwrap_or(entry.index), cause }
            })?;
        }
        Ok(self.store)
    }

    fn apply(&mut self, entry: &Entry) -> Result<(), Cause> {
        match entry.kind {
            REQUEST if !entry.data.is_empty() => {}
            REQUEST | CONF_CHANGE => return Ok(()),
            // No release of etcd proposes or applies a ConfChangeV2.
            _ => return Err(Cause::UnknownKind),
        }
        let Request { header, kind } = Request::parse(&entry.data).ok_or(Cause::Unsupported)?;
        let Some(action) = self.action(kind.ok_or(Cause::UnknownKind)?) else { return Ok(()) };
        if !self.release.is_known() {
            return Err(Cause::UnknownRelease);
        }
        let header = header.unwrap_or_default();
        if let Action::Alarm(request) = action {
            self.alarm(request)
        } else if let Action::LeaseCheckpoint(_) = action {
            self.execute(action).map(drop)
        } else if let Action::Txn(txn) = action {
            self.txn(&header, txn)
        } else {
            self.request(&header, action).map(drop)
        }
    }

    /// Returns `None` if the request changes nothing that a backup holds.
    fn action(&self, kind: Kind) -> Option<Action> {
        let auth = |change| Action::Auth(AuthCommand { change: Some(change) });
        Some(match kind {
            Kind::Put(put) => Action::Put(put),
            Kind::DeleteRange(delete) => Action::DeleteRange(delete),
            Kind::Txn(txn) => Action::Txn(txn),
            Kind::Compaction(compaction) => Action::Compact(compaction),
            // etcd validates and adjusts a grant only when it applies it.
            Kind::LeaseGrant(grant) if grant.id == 0 || grant.ttl > MAX_TTL.0 => return None,
            Kind::LeaseGrant(LeaseGrantRequest { id, ttl }) => {
                Action::LeaseGrant(LeaseGrantRequest { id, ttl: ttl.max(self.min_ttl.0) })
            }
            Kind::LeaseRevoke(revoke) => Action::LeaseRevoke(revoke),
            Kind::LeaseCheckpoint(checkpoints) => self.checkpoint(&checkpoints),
            Kind::Alarm(request) if request.action() == AlarmAction::Get => return None,
            Kind::Alarm(request) => Action::Alarm(request),
            Kind::AuthEnable(enable) => auth(Change::Enable(enable)),
            Kind::AuthDisable(disable) => auth(Change::Disable(disable)),
            Kind::UserAdd(add) => auth(Change::UserAdd(add)),
            Kind::UserDelete(delete) => auth(Change::UserDelete(delete)),
            Kind::UserChangePassword(change) => auth(Change::UserChangePassword(change)),
            Kind::UserGrantRole(grant) => auth(Change::UserGrantRole(grant)),
            Kind::UserRevokeRole(revoke) => auth(Change::UserRevokeRole(revoke)),
            Kind::RoleAdd(add) => auth(Change::RoleAdd(add)),
            Kind::RoleDelete(delete) => auth(Change::RoleDelete(delete)),
            Kind::RoleGrantPermission(grant) => auth(Change::RoleGrantPermission(grant)),
            Kind::RoleRevokePermission(revoke) => auth(Change::RoleRevokePermission(revoke)),
            // Reads.
            Kind::Range(_)
            | Kind::AuthStatus(_)
            | Kind::UserGet(_)
            | Kind::UserList(_)
            | Kind::RoleGet(_)
            | Kind::RoleList(_) => return None,
            // Names belong to the membership. Tokens, v2 keys and versions do not carry over.
            Kind::SetAttributes(_)
            | Kind::Authenticate(_)
            | Kind::V2(_)
            | Kind::SetClusterVersion(_)
            | Kind::SetDowngradeInfo(_)
            | Kind::DowngradeVersionTest(_) => return None,
        })
    }

    fn checkpoint(&self, checkpoints: &Checkpoints) -> Action {
        let leases = checkpoints.leases.iter().filter_map(|checkpoint| {
            let span = self.store.lease(LeaseId(checkpoint.id))?;
            let remaining = Some(checkpoint.remaining).filter(|it| (1..=span.ttl.0).contains(it));
            Some(LeaseRemaining { id: checkpoint.id, since: span.since.0, remaining })
        });
        Action::LeaseCheckpoint(LeaseCheckpoint { leases: leases.collect() })
    }

    fn alarm(&mut self, request: AlarmRequest) -> Result<(), Cause> {
        self.checks.iter_mut().for_each(|checks| checks.apply(&request, &self.release));
        // etcd 3.4 also stores an alarm of kind NONE.
        let action = if self.release.minor == 4 && request.action() == AlarmAction::Activate {
            Action::RaisedAlarm(AlarmMember { member_id: request.member_id, alarm: request.alarm })
        } else {
            Action::Alarm(request)
        };
        self.execute(action).map(drop)
    }

    /// Before 3.7, only the member whose client waits keeps the top-level ranges of a transaction.
    /// If one of them fails, the other members still apply the writes, and so does a replay.
    fn txn(&mut self, header: &Header, mut txn: TxnRequest) -> Result<(), Cause> {
        clear_sorting(&mut txn);
        let is_range = |it: &RequestOp| matches!(it.request, Some(Op::RequestRange(_)));
        let drops_ranges =
            self.release.minor < 7 && txn.success.iter().chain(&txn.failure).any(is_range);
        if self.request(header, Action::Txn(txn.clone()))? || !drops_ranges {
            return Ok(());
        }
        txn.success.retain(|it| !is_range(it));
        txn.failure.retain(|it| !is_range(it));
        if self.request(header, Action::Txn(txn))? { Err(Cause::FailedRange) } else { Ok(()) }
    }

    /// Applies a client's request if etcd admits it. Returns whether the store changed.
    fn request(&mut self, header: &Header, action: Action) -> Result<bool, Cause> {
        let (store, release) = (&self.store, &self.release);
        let sender =
            Sender { store, release, user: &header.user, is_current: self.is_current(header) };
        let may = sender.is_authorized(&action);
        let [restarted, uninterrupted] = self.checks.each_ref().map(|checks| {
            let (by_alarms, by_auth) =
                (checks.admit(&action, release), may.max(checks.skips_auth.into()));
            (by_alarms.min(by_auth) != Verdict::No).then_some((by_alarms, by_auth))
        });
        let Some((by_alarms, by_auth)) = restarted.or(uninterrupted) else { return Ok(false) };
        let is_auth_change = matches!(action, Action::Auth(_));
        let uses_keys = !is_auth_change && !matches!(action, Action::LeaseGrant(_));
        if uses_keys && self.assumed_put.is_some() && by_alarms == Verdict::Yes {
            return Err(Cause::NestedPut);
        }
        if !self.execute(action)? {
            return Ok(false);
        }
        if restarted != uninterrupted {
            return Err(Cause::Alarms);
        }
        if by_auth == Verdict::Unknown {
            return Err(Cause::Authorization);
        }
        // The client saw either success or a NOSPACE error, which etcd also returns for writes that
        // it applied. Keeping the put is consistent with both, until another write builds on it.
        if by_alarms == Verdict::Unknown {
            self.assumed_put.get_or_insert(self.index);
        }
        if is_auth_change
            && (1..self.restored_revision).contains(&header.auth_revision)
            && self.release.has(Fix::AUTH_SAVES_INDEX) != Verdict::Yes
        {
            self.repeated_changes += 1;
        }
        Ok(true)
    }

    /// Whether a request's token has the current auth revision.
    fn is_current(&self, header: &Header) -> Verdict {
        match self.store.auth().revision().saturating_sub(header.auth_revision) {
            0 => Verdict::Yes,
            lag if lag <= self.repeated_changes => Verdict::Unknown,
            _ => Verdict::No,
        }
    }

    /// Executes an action, whatever the permissions and alarms. Returns whether the store changed.
    fn execute(&mut self, mut action: Action) -> Result<bool, Cause> {
        if let Action::Auth(AuthCommand { change: Some(change) }) = &mut action {
            self.roles.rewrite(change, &self.store, &self.release)?;
        }
        self.store.import(action).map_err(|_| Cause::Unsupported)
    }
}

/// The top-level operations of both branches.
fn operations(txn: &TxnRequest) -> impl Iterator<Item = &Op> {
    txn.success.iter().chain(&txn.failure).filter_map(|operation| operation.request.as_ref())
}

/// Before 3.6, etcd accepts invalid sort options. They affect only the response.
fn clear_sorting(txn: &mut TxnRequest) {
    for operation in txn.success.iter_mut().chain(&mut txn.failure) {
        match &mut operation.request {
            Some(Op::RequestRange(range)) => (range.sort_order, range.sort_target) = (0, 0),
            Some(Op::RequestTxn(nested)) => clear_sorting(nested),
            Some(Op::RequestPut(_) | Op::RequestDeleteRange(_)) | None => {}
        }
    }
}
