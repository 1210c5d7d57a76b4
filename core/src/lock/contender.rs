//! `Lock` and `Campaign`, which wait until their key is the oldest under a name.
//!
//! ```text
//!   Grant --> Enter ---oldest--------------------------> Respond --> Done
//!   (no lease   |  ^                                     ^  |
//!    was given) |  | oldest, but another call put it last|  | disconnect or error
//!               v  |                                     |  v
//!              Check ---own key exists and is oldest-----+  Leave --> Done
//!               |  ^                                        ^
//!               v  | either key is deleted                  |
//!              Wait on the own key and its predecessor -----+ canceled
//! ```
//! `Enter` puts the key and reads the oldest one in a single transaction, so an uncontended lock
//! costs one consensus round. A waiter watches only two keys, so a contender that leaves wakes only
//! one other.
//!
//! Calls with the same lease share a key. Each puts it again, which changes its mod revision. A
//! call is granted the lock, or deletes the key, only if it was the last to put it. The exception
//! is a lease that was granted for the call: `Leave` always revokes it, which deletes the key.
//!
//! Differences from etcd:
//! - etcd deletes the key unconditionally, which releases the lock of a client that has retried.
//! - Losing the lease fails the wait immediately. etcd notices only when all older keys are gone,
//!   and in an election never checks the candidate's key.
//! - A wait survives leader changes and compactions.
//!
//! A canceled call leaves its key until the lease expires if this member stops or is overloaded, if
//! the caller has lost its permissions, or if the outcome of `Enter` is unknown.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Failure, Next, Response, keys};
use crate::api::etcdserverpb::request_op::Request as Op;
use crate::api::etcdserverpb::watch_create_request::FilterType;
use crate::api::etcdserverpb::{
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, ResponseHeader, TxnResponse,
    WatchCreateRequest, WatchResponse,
};
use crate::api::v3electionpb::{CampaignRequest, CampaignResponse, LeaderKey};
use crate::api::v3lockpb::{LockRequest, LockResponse};
use crate::api::{Failure as CallFailure, RequestError, Response as Applied, Unavailable};
use crate::router::{self, Request};
use crate::types::LeaseId;

/// The TTL, in seconds, of the lease granted for a call that has none.
const TTL: i64 = 60;

/// A contender's position in the queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QueuePosition {
    /// Its key.
    pub key: Bytes,
    /// The revision that created the key: the fencing token.
    pub created: i64,
    /// The revision at which this call put the key.
    pub written: i64,
    /// The revision at which the lock was granted, or `None` while waiting.
    pub granted: Option<i64>,
}

/// The progress of one call.
#[derive(Debug)]
pub(crate) struct Contender {
    kind: Kind,
    name: Bytes,
    lease: LeaseId,
    /// Whether the lease was made for this call.
    has_own_lease: bool,
    position: Option<QueuePosition>,
    /// Whether another call with this lease may have been granted the lock already.
    is_shared: bool,
    enter_header: Option<ResponseHeader>,
    is_canceled: bool,
    stage: Stage,
}

#[derive(Debug)]
enum Kind {
    Lock,
    /// Holds the candidate's value.
    Campaign(Bytes),
}

#[derive(Debug)]
enum Stage {
    Grant,
    Enter,
    Check,
    /// Holds the predecessor's key, and the start revision of the watches.
    Wait(Bytes, i64),
    Respond(Result<Response, Failure>),
    Leave,
    Done,
}

impl Contender {
    /// Waits for a lock.
    pub(crate) fn lock(request: LockRequest) -> Self {
        let LockRequest { name, lease } = request;
        Self::new(Kind::Lock, &name, LeaseId(lease))
    }

    /// Waits until elected.
    pub(crate) fn campaign(request: CampaignRequest) -> Self {
        let CampaignRequest { name, lease, value } = request;
        Self::new(Kind::Campaign(Bytes::copy_from_slice(&value)), &name, LeaseId(lease))
    }

    /// Copies `name`, so that a long wait does not pin the request's buffer.
    fn new(kind: Kind, name: &[u8], lease: LeaseId) -> Self {
        let has_own_lease = lease.0 == 0;
        Self {
            kind,
            name: Bytes::copy_from_slice(name),
            lease,
            has_own_lease,
            position: None,
            is_shared: false,
            enter_header: None,
            is_canceled: false,
            stage: if has_own_lease { Stage::Grant } else { Stage::Enter },
        }
    }

    pub(crate) fn next(&self) -> Next {
        match &self.stage {
            Stage::Grant => Next::Call(Request::LeaseGrant(LeaseGrantRequest { ttl: TTL, id: 0 })),
            Stage::Enter => Next::Call(self.enter()),
            Stage::Check => {
                let created = self.position.as_ref().map_or(0, |position| position.created);
                let mut before = keys::newest_before(&self.name, created);
                before.keys_only = true;
                let mut own = keys::get(&self.key());
                own.keys_only = true;
                Next::Call(keys::read([own, before]))
            }
            Stage::Wait(before, from) => Next::Watch(self.watches(before, *from)),
            Stage::Respond(result) => Next::Tell(result.clone()),
            Stage::Leave => Next::Call(self.leave()),
            Stage::Done => Next::Done,
        }
    }

    pub(crate) fn on_response(&mut self, result: Result<router::Response, CallFailure>) {
        match (&self.stage, result) {
            (Stage::Grant, Ok(response)) => self.on_lease_granted(response),
            (Stage::Enter, Ok(response)) => self.on_entered(keys::txn(response)),
            (Stage::Check, Ok(response)) => self.on_checked(keys::txn(response)),
            (Stage::Enter, Err(CallFailure::Refused(RequestError::LeaseNotFound)))
                if self.position.is_some() =>
            {
                self.stage = Stage::Respond(Err(self.expired()));
            }
            (Stage::Check, Err(error)) if is_retryable(error) && !self.is_canceled => {}
            (Stage::Check, Err(_)) if self.is_canceled => self.stage = Stage::Leave,
            (Stage::Grant | Stage::Enter | Stage::Check, Err(error)) => {
                self.stage = Stage::Respond(Err(error.into()));
            }
            (Stage::Leave, Err(error)) if is_retryable(error) => {}
            (Stage::Leave, _) => self.stage = Stage::Done,
            (stage @ (Stage::Wait(..) | Stage::Respond(_) | Stage::Done), result) => {
                panic!("{stage:?} got the answer {result:?}")
            }
        }
        self.check_invariants();
    }

    /// Rechecks the queue if either key was deleted or a watch was canceled.
    pub(crate) fn on_watch_response(&mut self, message: &WatchResponse) {
        let has_changed = message.canceled || !message.events.is_empty();
        if has_changed && matches!(self.stage, Stage::Wait(..)) {
            self.stage = Stage::Check;
        }
    }

    pub(crate) fn on_watch_error(&mut self, error: CallFailure) {
        self.stage = Stage::Respond(Err(error.into()));
    }

    pub(crate) fn on_sent(&mut self, received: bool) {
        let Stage::Respond(result) = &self.stage else {
            panic!("{:?} has no response to send", self.stage)
        };
        let stays = result.is_ok() && (received || self.is_shared);
        let has_left = matches!(result, Err(Failure::SessionExpired | Failure::NotLeader));
        let has_nothing = self.position.is_none() || has_left;
        let has_lease = self.has_own_lease && self.lease.0 != 0;
        let is_done = stays || (has_nothing && !has_lease);
        self.stage = if is_done { Stage::Done } else { Stage::Leave };
    }

    pub(crate) fn give_up(&mut self) {
        self.is_canceled = true;
        if matches!(self.stage, Stage::Wait(..)) {
            self.stage = Stage::Leave;
        }
    }

    pub(crate) const fn is_leaving(&self) -> bool {
        matches!(self.stage, Stage::Leave)
    }

    pub(crate) fn position(&self) -> Option<QueuePosition> {
        self.position.clone()
    }

    fn check_invariants(&self) {
        let is_waiting = matches!(self.stage, Stage::Wait(..));
        assert!(!(is_waiting && self.is_canceled), "a canceled call waits");
        let Some(QueuePosition { created, written, granted, .. }) = self.position else {
            assert!(!is_waiting && !matches!(self.stage, Stage::Check), "it is not in the queue");
            return;
        };
        assert!(created <= written, "the key was put at {written}, before its creation");
        assert!(granted.is_none_or(|at| written <= at), "the lock was granted before the put");
        if let Stage::Wait(before, from) = &self.stage {
            assert!(*before != self.key(), "a call waits for its own key");
            assert!(*from > written, "a call watches from {from}, before its own put");
        }
    }

    fn on_lease_granted(&mut self, response: router::Response) {
        let router::Response::Applied(Applied::LeaseGrant(granted)) = response else {
            panic!("a grant got the answer {response:?}")
        };
        self.lease = LeaseId(granted.id);
        self.stage = if self.is_canceled { Stage::Leave } else { Stage::Enter };
    }

    fn on_entered(&mut self, txn: TxnResponse) {
        let revision = keys::revision(&txn.header);
        let mut parts = keys::first_kvs(txn.responses);
        let before = parts.next().flatten();
        let is_new = before.is_none();
        let oldest = parts.last().flatten();
        let (key, created) = (self.key(), before.map_or(revision, |own| own.create_revision));
        let is_first = oldest.is_none_or(|oldest| oldest.key == key);
        self.position = Some(QueuePosition { key, created, written: revision, granted: None });
        self.enter_header = txn.header;
        if is_first {
            self.is_shared = !is_new;
            self.grant(txn.header);
        } else {
            self.stage = if self.is_canceled { Stage::Leave } else { Stage::Check };
        }
    }

    fn on_checked(&mut self, txn: TxnResponse) {
        let Some(QueuePosition { created, written, .. }) = self.position else {
            panic!("the queue was checked before the key was put")
        };
        let mut parts = keys::first_kvs(txn.responses);
        let (own, before) = (parts.next().flatten(), parts.next().flatten());
        let own = own.filter(|own| own.create_revision == created);
        self.stage = match before {
            _ if own.is_none() => Stage::Respond(Err(self.expired())),
            _ if self.is_canceled => Stage::Leave,
            Some(before) => Stage::Wait(before.key, keys::revision(&txn.header) + 1),
            // Put the key again only once it is the oldest. Otherwise, waiting calls with the same
            // lease would overwrite each other forever.
            None if own.is_some_and(|own| own.mod_revision != written) => Stage::Enter,
            None => return self.grant(txn.header),
        };
    }

    fn grant(&mut self, header: Option<ResponseHeader>) {
        let Some(position) = &mut self.position else { panic!("a lock without a key") };
        position.granted = Some(keys::revision(&header));
        let (key, rev) = (position.key.clone(), position.created);
        self.stage = Stage::Respond(Ok(match &self.kind {
            Kind::Lock => Response::Lock(LockResponse { header, key }),
            Kind::Campaign(_) => {
                let leader = LeaderKey { name: self.name.clone(), key, rev, lease: self.lease.0 };
                // As in etcd, the header dates from when the candidate joined the queue.
                let header = self.enter_header;
                Response::Campaign(CampaignResponse { header, leader: Some(leader) })
            }
        }));
    }

    fn key(&self) -> Bytes {
        keys::contender_key(&self.name, self.lease)
    }

    fn enter(&self) -> Request {
        let (value, keeps_value) = match &self.kind {
            Kind::Lock => (Bytes::new(), true),
            Kind::Campaign(value) => (value.clone(), false),
        };
        let lease = self.lease.0;
        let put = PutRequest { key: self.key(), value, lease, ..PutRequest::default() };
        keys::enter(&self.name, put, keeps_value)
    }

    fn watches(&self, before: &Bytes, from: i64) -> Vec<WatchCreateRequest> {
        let deletes = |key| WatchCreateRequest {
            key,
            start_revision: from,
            filters: vec![FilterType::Noput.into()],
            ..WatchCreateRequest::default()
        };
        vec![deletes(before.clone()), deletes(self.key())]
    }

    /// Returns the request that removes what this call created, and nothing else.
    fn leave(&self) -> Request {
        if self.has_own_lease {
            return Request::LeaseRevoke(LeaseRevokeRequest { id: self.lease.0 });
        }
        let key = self.key();
        let written = self.position.as_ref().map_or(0, |position| position.written);
        keys::only_if(keys::modified_at(&key, written), Op::RequestDeleteRange(keys::delete(&key)))
    }

    fn expired(&self) -> Failure {
        match self.kind {
            Kind::Lock => Failure::SessionExpired,
            Kind::Campaign(_) => Failure::NotLeader,
        }
    }
}

/// Whether a request failed for lack of a leader. Such failures are slow, so retries need no
/// backoff.
const fn is_retryable(error: CallFailure) -> bool {
    matches!(
        error,
        CallFailure::Unavailable(
            Unavailable::Timeout
                | Unavailable::TimeoutLeaderLost
                | Unavailable::NeverProposed
                | Unavailable::LeaderChanged
        )
    )
}
