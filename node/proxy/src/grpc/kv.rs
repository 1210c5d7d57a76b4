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
const LOOKED_INTO: usize = 1 << 20;

const HARMLESS: [&str; 14] = [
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
pub fn is_harmless(path: &str) -> bool {
    HARMLESS.contains(&path)
}

/// Returns whether a call carries a token. Only members can check its permissions.
pub fn is_of_user(metadata: &MetadataMap) -> bool {
    metadata.contains_key("token") || metadata.contains_key("authorization")
}

impl Proxy {
    /// Handles a unary call.
    pub async fn unary(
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
                call.renamed::<LeaseTimeToLiveRequest, LeaseTimeToLiveResponse>(message).await
            }
            "/v3lockpb.Lock/Lock" => {
                self.until_stop(call.renamed::<LockRequest, LockResponse>(message)).await
            }
            "/v3lockpb.Lock/Unlock" => call.renamed::<UnlockRequest, UnlockResponse>(message).await,
            "/v3electionpb.Election/Campaign" => {
                self.until_stop(call.renamed::<CampaignRequest, CampaignResponse>(message)).await
            }
            "/v3electionpb.Election/Proclaim" => {
                call.renamed::<ProclaimRequest, ProclaimResponse>(message).await
            }
            "/v3electionpb.Election/Leader" => {
                call.renamed::<LeaderRequest, LeaderResponse>(message).await
            }
            "/v3electionpb.Election/Resign" => {
                call.renamed::<ResignRequest, ResignResponse>(message).await
            }
            path if path.starts_with("/etcdserverpb.Lease/") => {
                let response = call.ask(message).await?;
                call.seen(response.get_ref());
                Ok(response)
            }
            path if path.starts_with("/etcdserverpb.Auth/") && !is_harmless(path) => {
                let result = call.ask(message).await;
                // Even a failed request may have changed permissions.
                self.cache().invalidate(self.clock.now());
                result
            }
            _ => call.ask(message).await,
        }
    }
}

/// A client's unary call.
pub struct Call<'a> {
    pub proxy: &'a Proxy,
    pub path: &'a PathAndQuery,
    pub metadata: &'a MetadataMap,
}

impl Call<'_> {
    /// Forwards the call to a member.
    pub async fn ask(&self, message: Bytes) -> Result<Response<Bytes>, Status> {
        let is_harmless = is_harmless(self.path.path());
        self.proxy.upstream.unary(self.path, self.metadata, message, is_harmless).await
    }

    async fn range(&self, request: RangeRequest) -> Result<Response<Bytes>, Status> {
        let request = self.proxy.namespace.inside(request);
        let may_keep = request.serializable && !is_of_user(self.metadata);
        if may_keep {
            let known = self.proxy.cache().answer(&request, self.proxy.clock.now());
            let metrics = &self.proxy.metrics;
            (if known.is_some() { &metrics.hits } else { &metrics.misses }).add(1);
            if let Some(known) = known {
                return self.outside::<RangeResponse>(Response::new(known.into()));
            }
        }
        let asked = self.proxy.clock.now();
        let mut response = self.ask(request.encode_to_vec().into()).await?;
        if request.serializable && self.proxy.is_ordered && self.is_old(response.get_ref()) {
            let newest = RangeRequest { serializable: false, ..request.clone() };
            response = self.ask(newest.encode_to_vec().into()).await?;
        }
        if may_keep && response.get_ref().len() <= LOOKED_INTO {
            let answer = decoded(response.get_ref().clone())?;
            self.proxy.cache().keep(&request, &answer, asked);
        } else {
            self.seen(response.get_ref());
        }
        self.outside::<RangeResponse>(response)
    }

    /// Returns whether the proxy has already seen a newer revision than this response's.
    fn is_old(&self, response: &Bytes) -> bool {
        header(response).revision < self.proxy.cache().newest()
    }

    async fn put(&self, request: PutRequest) -> Result<Response<Bytes>, Status> {
        let request = self.proxy.namespace.inside(request);
        let response = self.ask(request.encode_to_vec().into()).await?;
        self.proxy.cache().wrote(header(response.get_ref()), &[KeyRange::One(&request.key)]);
        self.outside::<PutResponse>(response)
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Result<Response<Bytes>, Status> {
        let request = self.proxy.namespace.inside(request);
        let response = self.ask(request.encode_to_vec().into()).await?;
        let answer: DeleteRangeResponse = decoded(response.get_ref().clone())?;
        let header = answer.header.unwrap_or_default();
        if answer.deleted > 0 {
            let range = KeyRange::new(&request.key, &request.range_end);
            self.proxy.cache().wrote(header, &[range]);
        } else {
            self.proxy.cache().seen(header);
        }
        self.outside::<DeleteRangeResponse>(response)
    }

    /// Keeps the request encoded while waiting: decoded, a transaction with many operations takes
    /// 64 times as much memory.
    async fn txn(&self, mut message: Bytes) -> Result<Response<Bytes>, Status> {
        message =
            self.proxy.namespace.inside(decoded::<TxnRequest>(message)?).encode_to_vec().into();
        let mut response = self.ask(message.clone()).await?;
        if self.proxy.is_ordered
            && self.is_old(response.get_ref())
            && let Some(newest) = linearizable(decoded(message.clone())?)
        {
            response = self.ask(newest).await?;
        }
        let request: TxnRequest = decoded(message)?;
        let answer: TxnResponse = decoded(response.get_ref().clone())?;
        let header = answer.header.unwrap_or_default();
        match &touched(&request, &answer)[..] {
            [] => self.proxy.cache().seen(header),
            ranges => self.proxy.cache().wrote(header, ranges),
        }
        self.outside::<TxnResponse>(response)
    }

    async fn compact(&self, message: Bytes) -> Result<Response<Bytes>, Status> {
        let request: CompactionRequest = decoded(message.clone())?;
        let response = self.ask(message).await?;
        self.seen(response.get_ref());
        self.proxy.cache().compacted(request.revision);
        Ok(response)
    }

    /// Forwards a call, adding the namespace to the request's keys and removing it from the
    /// response's.
    async fn renamed<Q, A>(&self, message: Bytes) -> Result<Response<Bytes>, Status>
    where
        Q: Message + Default + Keyed,
        A: Message + Default + Keyed,
    {
        let request: Q = decoded(message)?;
        let request = self.proxy.namespace.inside(request).encode_to_vec();
        let response = self.ask(request.into()).await?;
        self.seen(response.get_ref());
        self.outside::<A>(response)
    }

    /// Removes the namespace prefix from the keys in a response.
    fn outside<A: Message + Default + Keyed>(
        &self,
        response: Response<Bytes>,
    ) -> Result<Response<Bytes>, Status> {
        if self.proxy.namespace.is_empty() {
            return Ok(response);
        }
        let (metadata, message, extensions) = response.into_parts();
        let message = self.proxy.namespace.outside(decoded::<A>(message)?);
        Ok(Response::from_parts(metadata, message.encode_to_vec().into(), extensions))
    }

    fn seen(&self, response: &Bytes) {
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
pub fn decoded<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes)
        .map_err(|error| Status::internal(format!("invalid message for this method: {error}")))
}
