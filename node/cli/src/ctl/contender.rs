//! The queue of contenders that both `lock` and `elect` use.
//!
//! ```text
//!   name/694d8a12b   created at revision 4   is first: it holds the lock, or leads
//!   name/694d8a155   created at revision 6   waits until the one above is deleted
//!   name/694d8a19c   created at revision 9   waits until the one above is deleted
//! ```
//! Each contender has one key, named after its lease. If its process dies, the lease expires and
//! the key is deleted. etcd's client library uses the same keys and order, so its locks and
//! elections interoperate with these commands.
//!
//! Invariants:
//! - A contender is first only when no older key exists under the name.
//! - A delayed request cannot revive a contender that has left, because its lease is revoked.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::client::{Client, RetryPolicy, revision};
use quorate_client::failure::{Exit, Failure};
use quorate_client::watchers::Watchers;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_common::grpc::stubs::etcdserverpb::lease_client::LeaseClient;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::range_request::{SortOrder, SortTarget};
use quorate_core::api::etcdserverpb::request_op::Request;
use quorate_core::api::etcdserverpb::response_op::Response;
use quorate_core::api::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RangeResponse,
    RequestOp, ResponseOp, TxnRequest, TxnResponse, WatchCreateRequest,
};
use quorate_core::api::mvccpb::event::EventType;

use super::keep_alive::{self, Loss};
use super::{kv, watch};

/// The error of a command that was interrupted while it waited.
pub(crate) const CANCELED: &str = "context canceled";

const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

/// The timeout for revoking a lease that is presumed expired.
const EXPIRED_REVOKE_TIMEOUT: Duration = Duration::from_millis(500);

/// A client that competes for a lock or for leadership.
pub(crate) struct Contender<'a> {
    client: &'a Client,
    lease: i64,
    ttl: Duration,
    has_expired: Cell<bool>,
    /// The name and a slash.
    prefix: Vec<u8>,
    /// Its own key.
    pub key: Bytes,
}

/// Builds the request for the oldest key under `prefix`.
pub(crate) fn oldest(prefix: &[u8]) -> RangeRequest {
    by_creation(prefix, SortOrder::Ascend, 0)
}

fn by_creation(prefix: &[u8], order: SortOrder, newest: i64) -> RangeRequest {
    let (key, range_end) = kv::prefix(prefix);
    RangeRequest {
        key,
        range_end,
        limit: 1,
        sort_order: order.into(),
        sort_target: SortTarget::Create.into(),
        max_create_revision: newest,
        ..RangeRequest::default()
    }
}

/// Returns the key prefix of a lock or election.
pub(crate) fn prefix(name: &[u8]) -> Vec<u8> {
    [name, b"/"].concat()
}

impl<'a> Contender<'a> {
    /// Grants the contender's lease, without creating its key.
    pub(crate) async fn new(client: &'a Client, name: &[u8], ttl: i64) -> Result<Self, Failure> {
        let request = LeaseGrantRequest { ttl, id: 0 };
        // Retrying is safe, because a duplicate lease just expires.
        let granted = client.call(RetryPolicy::Harmless, |channel| async move {
            LeaseClient::new(channel).lease_grant(request).await
        });
        let granted = granted.await?;
        let prefix = prefix(name);
        let key = [prefix.as_slice(), format!("{:x}", granted.id).as_bytes()].concat().into();
        let ttl = Duration::from_secs(granted.ttl.unsigned_abs());
        Ok(Self { client, lease: granted.id, ttl, has_expired: Cell::new(false), prefix, key })
    }

    /// Keeps the lease alive, and returns once it is lost.
    pub(crate) async fn expired(&self) -> Loss {
        let loss =
            keep_alive::renew_until_lost(self.client, self.lease, Some(self.ttl), |_| Ok(())).await;
        self.has_expired.set(true);
        loss.unwrap_or(Loss::Unrenewed)
    }

    /// Returns once the key that was read in `own` has been deleted. Errors prove nothing, so they
    /// are retried.
    pub(crate) async fn deleted(&self, own: &RangeResponse) {
        let mut seen = revision(own.header);
        loop {
            if self.wait_deleted(self.key.clone(), seen + 1).await.is_err() {
                tokio::time::sleep(self.ttl / 3).await;
            }
            match self.read_own_key().await {
                Ok(now) if !is_same_key(own, &now) => return,
                Ok(now) => seen = revision(now.header),
                Err(_) => tokio::time::sleep(self.ttl / 3).await,
            }
        }
    }

    /// Creates the key, and waits until it is the oldest. Returns the revision at which that was
    /// observed, or `None` if the key has been deleted.
    pub(crate) async fn wait_first(&self, value: &[u8]) -> Result<Option<i64>, Failure> {
        let response = self.create(value).await?;
        let seen = revision(response.header);
        let created = first_created(response.responses.first()).unwrap_or(seen);
        if first_created(response.responses.last()).is_none_or(|oldest| oldest == created) {
            return Ok(Some(seen));
        }
        while let Some((key, revision)) = self.predecessor(created).await? {
            self.wait_deleted(key, revision + 1).await?;
        }
        let own = self.read_own_key().await?;
        Ok((!own.kvs.is_empty()).then_some(revision(own.header)))
    }

    /// Reads its own key.
    pub(crate) async fn read_own_key(&self) -> Result<RangeResponse, Failure> {
        kv::range(self.client, RangeRequest { key: self.key.clone(), ..RangeRequest::default() })
            .await
    }

    /// Revokes the lease, which deletes the key. If no member is reachable, the lease expires
    /// instead.
    pub(crate) async fn leave(&self) -> Result<(), Failure> {
        let request = LeaseRevokeRequest { id: self.lease };
        let revoked = self.client.call(RetryPolicy::Harmless, |channel| async move {
            LeaseClient::new(channel).lease_revoke(request).await
        });
        // Exit quickly after expiry: scripts assume that a running process is still first.
        let timeout = if self.has_expired.get() { EXPIRED_REVOKE_TIMEOUT } else { self.ttl };
        match tokio::time::timeout(timeout, revoked).await {
            Ok(Err(failure)) if failure.text != LEASE_NOT_FOUND => Err(failure),
            Ok(Ok(_) | Err(_)) | Err(_) => Ok(()),
        }
    }

    /// Creates the key if it does not exist, and reads the oldest key.
    async fn create(&self, value: &[u8]) -> Result<TxnResponse, Failure> {
        let operation = |request| RequestOp { request: Some(request) };
        let oldest = operation(Request::RequestRange(oldest(&self.prefix)));
        let own = RangeRequest { key: self.key.clone(), ..RangeRequest::default() };
        let put = PutRequest {
            key: self.key.clone(),
            value: Bytes::copy_from_slice(value),
            lease: self.lease,
            ..PutRequest::default()
        };
        let is_new = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: self.key.clone(),
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Compare::default()
        };
        let request = TxnRequest {
            compare: vec![is_new],
            success: vec![operation(Request::RequestPut(put)), oldest.clone()],
            failure: vec![operation(Request::RequestRange(own)), oldest],
        };
        let response = self.client.call(RetryPolicy::Harmless, |channel| {
            let request = request.clone();
            async move { KvClient::new(channel).txn(request).await }
        });
        response.await
    }

    /// Returns the newest key older than `created`, and the revision of that read.
    async fn predecessor(&self, created: i64) -> Result<Option<(Bytes, i64)>, Failure> {
        let request = by_creation(&self.prefix, SortOrder::Descend, created - 1);
        let response = kv::range(self.client, request).await?;
        let seen = revision(response.header);
        Ok(response.kvs.into_iter().next().map(|kv| (kv.key, seen)))
    }

    async fn wait_deleted(&self, key: Bytes, start_revision: i64) -> Result<(), Failure> {
        let request = WatchCreateRequest { key, start_revision, ..WatchCreateRequest::default() };
        let mut watchers = Watchers::lasting(self.client.clone(), request);
        loop {
            let response = watchers.next().await.answer;
            let is_deleted =
                response.events.iter().any(|event| event.r#type() == EventType::Delete);
            // After a compaction, the caller must read again.
            if is_deleted || response.compact_revision != 0 {
                return Ok(());
            }
            if response.canceled {
                return Err(Failure::new(Exit::Error, watch::reason(&response)));
            }
        }
    }
}

/// Returns the create revision of the first key in a range response.
fn first_created(part: Option<&ResponseOp>) -> Option<i64> {
    match part?.response.as_ref()? {
        Response::ResponseRange(range) => range.kvs.first().map(|kv| kv.create_revision),
        Response::ResponsePut(_) | Response::ResponseDeleteRange(_) | Response::ResponseTxn(_) => {
            None
        }
    }
}

/// Returns whether two reads of a key show that it was not deleted between them.
pub(crate) fn is_same_key(earlier: &RangeResponse, later: &RangeResponse) -> bool {
    let created = |read: &RangeResponse| read.kvs.first().map(|kv| kv.create_revision);
    created(earlier) == created(later)
}
