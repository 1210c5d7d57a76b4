//! Unary calls: forwarding, key namespaces and the read cache.
//!
//! ```text
//!   Range, serializable    Cache --hit--> response
//!                            \--miss--> member --> Cache
//!   Put, Txn, ..           member --> invalidate the changed keys
//!   everything else        member, byte for byte
//! ```

use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use quorate_core::api::KeyRange;
use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, PutRequest, PutResponse, RangeRequest,
    RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use quorate_core::api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use quorate_core::api::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use quorate_core::proxy::{Keyed, touched};
use quorate_core::request::{TxnKind, txn_kind};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::Proxy;

/// Larger responses are not cached.
const MAX_CACHED_BYTES: usize = 1 << 20;

const READ_ONLY_METHODS: [&str; 14] = [
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.Lease/LeaseTimeToLive",
    "/etcdserverpb.Lease/LeaseLeases",
    "/etcdserverpb.Cluster/MemberList",
    "/etcdserverpb.Maintenance/Status",
    "/etcdserverpb.Maintenance/Hash",
    "/etcdserverpb.Maintenance/HashKV",
    "/etcdserverpb.Auth/Authenticate",
    "/etcdserverpb.Auth/AuthStatus",
    "/etcdserverpb.Auth/UserGet",
    "/etcdserverpb.Auth/UserList",
    "/etcdserverpb.Auth/RoleGet",
    "/etcdserverpb.Auth/RoleList",
    "/v3electionpb.Election/Leader",
];

/// Returns whether a method changes nothing, and so is safe to retry.
pub(crate) fn is_read_only(path: &str) -> bool {
    READ_ONLY_METHODS.contains(&path)
}

/// Returns whether a call carries a token. Only members can check its permissions.
pub(crate) fn has_token(metadata: &MetadataMap) -> bool {
    metadata.contains_key("token") || metadata.contains_key("authorization")
}

impl Proxy {
    /// Handles a unary call.
    pub(crate) async fn unary(
        &self,
        path: PathAndQuery,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, Status> {
        let (metadata, _, message) = request.into_parts();
        let call = Call { proxy: self, path: &path, metadata: &metadata };
        match path.path() {
            "/etcdserverpb.KV/Range" => call.range(decoded(message)?).await,
            "/etcdserverpb.KV/Put" => call.put(decoded(message)?).await,
            "/etcdserverpb.KV/DeleteRange" => call.delete(decoded(message)?).await,
            "/etcdserverpb.KV/Txn" => call.txn(message).await,
            "/etcdserverpb.KV/Compact" => call.compact(message).await,
            "/etcdserverpb.Cluster/MemberList" => call.members(message).await,
            "/etcdserverpb.Lease/LeaseTimeToLive" => {
                call.forward_namespaced::<LeaseTimeToLiveRequest, LeaseTimeToLiveResponse>(message)
                    .await
            }
            "/v3lockpb.Lock/Lock" => {
                self.until_stop(call.forward_namespaced::<LockRequest, LockResponse>(message)).await
            }
            "/v3lockpb.Lock/Unlock" => {
                call.forward_namespaced::<UnlockRequest, UnlockResponse>(message).await
            }
            "/v3electionpb.Election/Campaign" => {
                self.until_stop(
                    call.forward_namespaced::<CampaignRequest, CampaignResponse>(message),
                )
                .await
            }
            "/v3electionpb.Election/Proclaim" => {
                call.forward_namespaced::<ProclaimRequest, ProclaimResponse>(message).await
            }
            "/v3electionpb.Election/Leader" => {
                call.forward_namespaced::<LeaderRequest, LeaderResponse>(message).await
            }
            "/v3electionpb.Election/Resign" => {
                call.forward_namespaced::<ResignRequest, ResignResponse>(message).await
            }
            path if path.starts_with("/etcdserverpb.Lease/") => {
                let response = call.forward(message).await?;
                call.observe_revision(response.get_ref());
                Ok(response)
            }
            path if path.starts_with("/etcdserverpb.Auth/") && !is_read_only(path) => {
                let result = call.forward(message).await;
                // Even a failed request may have changed permissions.
                self.cache().invalidate(self.clock.now());
                result
            }
            _ => call.forward(message).await,
        }
    }
}

/// A client's unary call.
pub(crate) struct Call<'a> {
    pub proxy: &'a Proxy,
    pub path: &'a PathAndQuery,
    pub metadata: &'a MetadataMap,
}

impl Call<'_> {
    /// Forwards the call to a member.
    pub(crate) async fn forward(&self, message: Bytes) -> Result<Response<Bytes>, Status> {
        let is_harmless = is_read_only(self.path.path());
        self.proxy.upstream.unary(self.path, self.metadata, message, is_harmless).await
    }

    async fn range(&self, request: RangeRequest) -> Result<Response<Bytes>, Status> {
        let request = self.proxy.namespace.inside(request);
        let is_cacheable = request.serializable && !has_token(self.metadata);
        if is_cacheable {
            let cached = self.proxy.cache().get(&request, self.proxy.clock.now());
            let metrics = &self.proxy.metrics;
            (if cached.is_some() { &metrics.hits } else { &metrics.misses }).inc();
            if let Some(cached) = cached {
                return self.strip_namespace::<RangeResponse>(Response::new(cached.into()));
            }
        }
        let sent_at = self.proxy.clock.now();
        let mut response = self.forward(request.encode_to_vec().into()).await?;
        if request.serializable && self.proxy.is_ordered && self.is_stale(response.get_ref()) {
            let retry = RangeRequest { serializable: false, ..request.clone() };
            response = self.forward(retry.encode_to_vec().into()).await?;
        }
        if is_cacheable && response.get_ref().len() <= MAX_CACHED_BYTES {
            let body = decoded(response.get_ref().clone())?;
            self.proxy.cache().insert(&request, &body, sent_at);
        } else {
            self.observe_revision(response.get_ref());
        }
        self.strip_namespace::<RangeResponse>(response)
    }

    /// Returns whether the proxy has already seen a newer revision than this response's.
    fn is_stale(&self, response: &Bytes) -> bool {
        header(response).revision < self.proxy.cache().newest()
    }

    async fn put(&self, request: PutRequest) -> Result<Response<Bytes>, Status> {
        let request = self.proxy.namespace.inside(request);
        let response = self.forward(request.encode_to_vec().into()).await?;
        self.proxy.cache().wrote(header(response.get_ref()), &[KeyRange::One(&request.key)]);
        self.strip_namespace::<PutResponse>(response)
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Result<Response<Bytes>, Status> {
        let request = self.proxy.namespace.inside(request);
        let response = self.forward(request.encode_to_vec().into()).await?;
        let body: DeleteRangeResponse = decoded(response.get_ref().clone())?;
        let header = body.header.unwrap_or_default();
        if body.deleted > 0 {
            let range = KeyRange::new(&request.key, &request.range_end);
            self.proxy.cache().wrote(header, &[range]);
        } else {
            self.proxy.cache().seen(header);
        }
        self.strip_namespace::<DeleteRangeResponse>(response)
    }

    /// Keeps the request encoded while waiting: decoded, a transaction with many operations takes
    /// 64 times as much memory.
    async fn txn(&self, mut message: Bytes) -> Result<Response<Bytes>, Status> {
        message =
            self.proxy.namespace.inside(decoded::<TxnRequest>(message)?).encode_to_vec().into();
        let mut response = self.forward(message.clone()).await?;
        if self.proxy.is_ordered
            && self.is_stale(response.get_ref())
            && let Some(retry) = linearizable(decoded(message.clone())?)
        {
            response = self.forward(retry).await?;
        }
        let request: TxnRequest = decoded(message)?;
        let body: TxnResponse = decoded(response.get_ref().clone())?;
        let header = body.header.unwrap_or_default();
        match &touched(&request, &body)[..] {
            [] => self.proxy.cache().seen(header),
            ranges => self.proxy.cache().wrote(header, ranges),
        }
        self.strip_namespace::<TxnResponse>(response)
    }

    async fn compact(&self, message: Bytes) -> Result<Response<Bytes>, Status> {
        let request: CompactionRequest = decoded(message.clone())?;
        let response = self.forward(message).await?;
        self.observe_revision(response.get_ref());
        self.proxy.cache().compacted(request.revision);
        Ok(response)
    }

    /// Forwards a call, adding the namespace to the request's keys and removing it from the
    /// response's.
    async fn forward_namespaced<Req, Resp>(&self, message: Bytes) -> Result<Response<Bytes>, Status>
    where
        Req: Message + Default + Keyed,
        Resp: Message + Default + Keyed,
    {
        let request: Req = decoded(message)?;
        let request = self.proxy.namespace.inside(request).encode_to_vec();
        let response = self.forward(request.into()).await?;
        self.observe_revision(response.get_ref());
        self.strip_namespace::<Resp>(response)
    }

    /// Removes the namespace prefix from the keys in a response.
    fn strip_namespace<Resp: Message + Default + Keyed>(
        &self,
        response: Response<Bytes>,
    ) -> Result<Response<Bytes>, Status> {
        if self.proxy.namespace.is_empty() {
            return Ok(response);
        }
        let (metadata, message, extensions) = response.into_parts();
        let message = self.proxy.namespace.outside(decoded::<Resp>(message)?);
        Ok(Response::from_parts(metadata, message.encode_to_vec().into(), extensions))
    }

    fn observe_revision(&self, response: &Bytes) {
        self.proxy.cache().seen(header(response));
    }
}

/// Makes a serializable read-only transaction linearizable. Returns `None` for any other
/// transaction.
fn linearizable(mut txn: TxnRequest) -> Option<Bytes> {
    if txn_kind(&txn) != TxnKind::SerializableRead {
        return None;
    }
    for operation in txn.success.iter_mut().chain(&mut txn.failure) {
        if let Some(Op::RequestRange(range)) = &mut operation.request {
            range.serializable = false;
        }
    }
    Some(txn.encode_to_vec().into())
}

/// Decodes only the header, which is the first field of every response.
fn header(response: &Bytes) -> ResponseHeader {
    let response = CompactionResponse::decode(&response[..]);
    response.ok().and_then(|response| response.header).unwrap_or_default()
}

/// Decodes a message from a client or a member.
pub(crate) fn decoded<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes)
        .map_err(|error| Status::internal(format!("invalid message for this method: {error}")))
}
