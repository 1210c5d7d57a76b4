//! The permissions that etcd checks when it applies a request. Its WAL also has those it denied.
//!
//! etcd checks each key, so a request that involves none needs no user: a lease grant, or the
//! revocation of a lease without keys. Compactions and alarms are checked before the proposal, if at
//! all. Only the checks of keys reject a token from before the last user or role change.

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{PutRequest, RangeRequest, TxnRequest};
use quorate_core::api::wire::command::Action;
use quorate_core::api::{Login, Method, Subject};
use quorate_core::store::{Store, Target, command_target};
use quorate_core::types::LeaseId;

use super::operations;
use crate::etcd::release::{Fix, Release, Verdict};

/// The sender of a request.
pub(crate) struct Sender<'a> {
    pub store: &'a Store,
    pub release: &'a Release,
    pub user: &'a str,
    /// Whether its token has the current auth revision.
    pub is_current: Verdict,
}

impl Sender<'_> {
    pub(crate) fn is_authorized(&self, action: &Action) -> Verdict {
        if !self.store.auth().is_enabled() {
            return Verdict::Yes;
        }
        if let Action::Auth(_) = action {
            return self.is_admin();
        }
        match command_target(action).map_or(Target::Nothing, |(_, target)| target) {
            target @ (Target::Put(_) | Target::Delete(_) | Target::Range(_)) => self.access(target),
            Target::Txn(txn) => self.txn(txn),
            Target::Lease(lease) => self.revoke(lease),
            Target::Nothing
            | Target::KeysOfLease(_)
            | Target::Leases
            | Target::User(_)
            | Target::Role(_) => Verdict::Yes,
        }
    }

    fn revoke(&self, lease: LeaseId) -> Verdict {
        if self.store.keys_of(lease).next().is_none() {
            return Verdict::Yes;
        }
        let as_admin = self.is_admin().min(self.release.has(Fix::ADMIN_OWNS_LEASES));
        self.access(Target::Lease(lease)).max(as_admin)
    }

    fn txn(&self, txn: &TxnRequest) -> Verdict {
        let compares = txn.compare.iter().map(|compare| {
            let (key, range_end) = (compare.key.clone(), compare.range_end.clone());
            self.access(Target::Range(&RangeRequest { key, range_end, ..RangeRequest::default() }))
        });
        compares.chain(operations(txn).map(|it| self.operation(it))).fold(Verdict::Yes, Ord::min)
    }

    fn operation(&self, operation: &Op) -> Verdict {
        match operation {
            Op::RequestRange(range) => self.access(Target::Range(range)),
            Op::RequestDeleteRange(delete) => self.access(Target::Delete(delete)),
            Op::RequestPut(put) => {
                let plain = PutRequest { key: put.key.clone(), ..PutRequest::default() };
                let unchecked = self.release.lacks(Fix::AUTHORIZES_PUT_OPTIONS);
                self.access(Target::Put(put)).max(unchecked.min(self.access(Target::Put(&plain))))
            }
            Op::RequestTxn(nested) => {
                self.txn(nested).max(self.release.lacks(Fix::AUTHORIZES_NESTED))
            }
        }
    }

    fn access(&self, keys: Target<'_>) -> Verdict {
        self.is_current.min(self.permit(Method::Txn, keys))
    }

    fn is_admin(&self) -> Verdict {
        self.permit(Method::UserAdd, Target::Nothing)
    }

    fn permit(&self, method: Method, target: Target<'_>) -> Verdict {
        let subject = Subject::User(Login { user: self.user.into(), revision: None });
        self.store.permit(&subject, method, target).is_ok().into()
    }
}
