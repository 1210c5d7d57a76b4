//! A client of a v3 discovery service, which is another Quorate or etcd cluster.
//!
//! ```text
//!   /_etcd/registry/TOKEN/_config/size     3
//!   /_etcd/registry/TOKEN/members/ID       n1=http://10.0.1.10:2380
//! ```
//! The key layout matches etcd 3.6 and later.
//!
//! Difference from etcd: etcd overwrites its entry at every startup. Here an entry is only created,
//! because another member may already have bootstrapped with the existing one.

use quorate_client::client::{Client, RetryPolicy};
use quorate_client::failure::Failure;
use quorate_client::watchers::Watchers;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_core::api::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, WatchCreateRequest,
};
use quorate_core::api::mvccpb::KeyValue;
use quorate_core::discovery::{Entry, MAX_MEMBERS, RegistryRequest, RegistryResponse};

use crate::config::discovery::Registry;
use crate::error::{Classify, Error, ErrorKind};

/// The maximum number of entries read. It allows for members that registered too late.
const MAX_ENTRIES: usize = 10 * MAX_MEMBERS;
/// Errors that a retry cannot fix.
const PERMANENT_ERRORS: [&str; 5] = [
    "etcdserver: permission denied",
    "etcdserver: authentication failed, invalid user ID or password",
    "etcdserver: user name is empty",
    "etcdserver: user name not found",
    "rpc error: code = Unimplemented",
];

/// A connection to the discovery service.
pub(crate) struct RegistryClient {
    client: Client,
    /// The key prefix of member entries.
    prefix: String,
}

/// Returns the key prefix for a token.
pub(crate) fn prefix(token: &str) -> String {
    format!("/_etcd/registry/{token}/")
}

/// Returns the key that holds the cluster size.
pub(crate) fn size_key(token: &str) -> String {
    format!("{}_config/size", prefix(token))
}

impl RegistryClient {
    pub(crate) fn new(registry: &Registry) -> Result<Self, Error> {
        let client = Client::with_given_timeout(&registry.client)
            .map_err(Failure::into_text)
            .or_kind(ErrorKind::Startup)?;
        Ok(Self { client: client.quiet(), prefix: format!("{}members/", prefix(&registry.token)) })
    }

    /// Returns the error of the last connection attempt, if TLS caused it.
    pub(crate) fn tls_error(&self) -> Option<String> {
        self.client.take_tls_error()
    }

    /// Sends one request.
    pub(crate) async fn send(&self, token: &str, request: RegistryRequest) -> RegistryResponse {
        let response = match request {
            RegistryRequest::Size => self.size(token).await,
            RegistryRequest::Entries => self.entries().await,
            RegistryRequest::Register(entry) => self.register(entry).await,
            RegistryRequest::Changes(after) => Ok(self.wait_for_change(after).await),
        };
        response.unwrap_or_else(|failure| {
            let reason = failure.into_text();
            let is_permanent = PERMANENT_ERRORS.iter().any(|text| reason.starts_with(text));
            let reason = format!("the service returned: {reason}");
            if is_permanent {
                RegistryResponse::Refused(reason)
            } else {
                RegistryResponse::Failed(reason)
            }
        })
    }

    async fn size(&self, token: &str) -> Result<RegistryResponse, Failure> {
        let key = size_key(token).into_bytes();
        let response =
            self.range(RangeRequest { key: key.into(), ..RangeRequest::default() }).await?;
        let text = |kv: &KeyValue| String::from_utf8_lossy(&kv.value).into_owned();
        Ok(RegistryResponse::Size(response.kvs.first().map(text)))
    }

    async fn entries(&self) -> Result<RegistryResponse, Failure> {
        let (key, range_end) = self.range_of_members();
        let limit = MAX_ENTRIES as i64;
        let request = RangeRequest {
            key: key.into(),
            range_end: range_end.into(),
            limit,
            ..Default::default()
        };
        let response = self.range(request).await?;
        if response.more {
            return Ok(RegistryResponse::Refused(format!(
                "the token has more than {MAX_ENTRIES} entries"
            )));
        }
        let revision = response.header.map_or(0, |header| header.revision);
        let entry = |kv: &KeyValue| {
            let id = kv.key.get(self.prefix.len()..).unwrap_or_default();
            let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
            Entry {
                id: text(id),
                value: text(&kv.value),
                created: kv.create_revision.unsigned_abs(),
            }
        };
        let entries = response.kvs.iter().map(entry).collect();
        Ok(RegistryResponse::Entries(entries, revision.unsigned_abs()))
    }

    async fn register(&self, entry: Entry) -> Result<RegistryResponse, Failure> {
        let key = bytes::Bytes::from(format!("{}{}", self.prefix, entry.id));
        let put = PutRequest { key: key.clone(), value: entry.value.into(), ..Default::default() };
        let is_new = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key,
            target_union: Some(TargetUnion::CreateRevision(0)),
            ..Compare::default()
        };
        let request = TxnRequest {
            compare: vec![is_new],
            success: vec![RequestOp { request: Some(Op::RequestPut(put)) }],
            failure: Vec::new(),
        };
        // The transaction is idempotent, so it is safe to retry.
        let send = |channel| {
            let request = request.clone();
            async move { KvClient::new(channel).txn(request).await }
        };
        self.client.call(RetryPolicy::Harmless, send).await.map(|_| RegistryResponse::Registered)
    }

    /// Waits for a change after revision `after`.
    async fn wait_for_change(&self, after: u64) -> RegistryResponse {
        let (key, range_end) = self.range_of_members();
        let start_revision = i64::try_from(after).unwrap_or(i64::MAX - 1) + 1;
        let mut watchers = Watchers::new(self.client.clone());
        watchers.add(WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision,
            ..WatchCreateRequest::default()
        });
        loop {
            let response = watchers.next().await.answer;
            if response.canceled || !response.events.is_empty() {
                return RegistryResponse::Changed;
            }
        }
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Failure> {
        let send = |channel| {
            let request = request.clone();
            async move { KvClient::new(channel).range(request).await }
        };
        self.client.call(RetryPolicy::Harmless, send).await
    }

    /// Returns the key range of the member entries. Their prefix ends in a slash.
    fn range_of_members(&self) -> (Vec<u8>, Vec<u8>) {
        let key = self.prefix.clone().into_bytes();
        let mut end = key.clone();
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        (key, end)
    }
}
