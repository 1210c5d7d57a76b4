//! Tracks the cluster's members, and registers the proxy so that clients can discover it.
//!
//! ```text
//!   MemberList from a client --> the proxies under --resolver-prefix, or only this one
//!   MemberList to a member   --> fallback endpoints for when all of --endpoints fail
//! ```
//! Returning the real members would make client libraries bypass the proxy.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::uri::PathAndQuery;
use prost::Message;
use quorate_common::clock::TICK;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, Member, MemberListRequest,
    MemberListResponse, PutRequest, RangeRequest, RangeResponse,
};
use quorate_core::proxy::{Endpoint, Registration, Step};
use quorate_core::types::LeaseId;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

use super::Proxy;
use super::kv::{Call, decoded};
use super::lease::renew;
use super::shared_streams::GroupKey;
use crate::clock::ticks;

static RANGE: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Range");
static PUT: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.KV/Put");
static GRANT: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseGrant");
static REVOKE: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseRevoke");
static MEMBERS: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Cluster/MemberList");
const DEFAULT_SYNC_INTERVAL: Duration = Duration::from_secs(30);
/// The timeout of the proxy's own calls.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How the proxy advertises itself to clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct ResolverConfig {
    /// The advertised address. If empty, clients get the real member list.
    pub address: String,
    /// The key prefix under which proxies register. If empty, this one does not.
    pub prefix: String,
    /// The TTL of the registration in seconds.
    pub ttl: i64,
}

/// The entry of a proxy, as etcd writes it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    #[serde(default)]
    op: u8,
    addr: String,
    /// Another JSON object, as text.
    #[serde(default)]
    metadata: String,
}

#[derive(Serialize, Deserialize, Default)]
struct Metadata {
    name: String,
}

impl Call<'_> {
    /// Handles a client's `MemberList`.
    pub(crate) async fn members(&self, message: Bytes) -> Result<Response<Bytes>, Status> {
        let ResolverConfig { address, prefix, .. } = &self.proxy.resolver;
        if address.is_empty() {
            return self.forward(message).await;
        }
        let mut members = Vec::new();
        if !prefix.is_empty() {
            members = self.registered_proxies(prefix).await?;
        }
        if members.is_empty() {
            members.push(as_member(host_name(), address.clone()));
        }
        let response = MemberListResponse { members, ..MemberListResponse::default() };
        Ok(Response::new(response.encode_to_vec().into()))
    }

    async fn registered_proxies(&self, prefix: &str) -> Result<Vec<Member>, Status> {
        let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
        let range = RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() };
        let range = self.proxy.namespace.inside(range).encode_to_vec().into();
        let found = self.proxy.upstream.unary(&RANGE, self.metadata, range, true).await?;
        let found: RangeResponse = decoded(found.into_inner())?;
        let read = |value: &Bytes| {
            let entry: Entry = serde_json::from_slice(value).ok()?;
            let metadata: Metadata = serde_json::from_str(&entry.metadata).unwrap_or_default();
            Some(as_member(metadata.name, entry.addr))
        };
        Ok(found.kvs.iter().filter_map(|kv| read(&kv.value)).collect())
    }
}

fn as_member(name: String, address: String) -> Member {
    Member { name, client_ur_ls: vec![address], ..Member::default() }
}

fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Refreshes the endpoints from the member list, forever. With a sync interval, the members' URLs
/// replace the configured endpoints. Otherwise they are only fallbacks.
pub(crate) async fn sync_endpoints(proxy: Arc<Proxy>, sync_interval: Option<Duration>) {
    let configured = proxy.upstream.pool.endpoints();
    loop {
        if let Some(members) = members(&proxy).await {
            let urls = members.iter().filter(|member| !member.is_learner);
            let urls = urls.flat_map(|member| &member.client_ur_ls);
            let endpoints =
                merge_endpoints(&configured, urls.map(String::as_str), sync_interval.is_some());
            if !endpoints.is_empty() {
                proxy.upstream.pool.set_endpoints(endpoints);
            }
        }
        sleep(sync_interval.unwrap_or(DEFAULT_SYNC_INTERVAL)).await;
    }
}

async fn members(proxy: &Proxy) -> Option<Vec<Member>> {
    let request = MemberListRequest::default().encode_to_vec().into();
    let metadata = MetadataMap::new();
    let response =
        timeout(CALL_TIMEOUT, proxy.upstream.unary(&MEMBERS, &metadata, request, true)).await;
    let response = response.ok()?.ok()?.into_inner();
    decoded::<MemberListResponse>(response).ok().map(|response| response.members)
}

/// Merges the configured endpoints with the members' URLs. An endpoint in both lists keeps its
/// configured form.
fn merge_endpoints<'a>(
    configured: &[Endpoint],
    urls: impl Iterator<Item = &'a str>,
    replaces: bool,
) -> Vec<Endpoint> {
    let bare = |text: &str| text.split("://").last().unwrap_or_default().to_owned();
    let mut endpoints = if replaces { Vec::new() } else { configured.to_vec() };
    for url in urls {
        match configured.iter().find(|endpoint| bare(&endpoint.address) == bare(url)) {
            Some(known) if replaces => endpoints.push(known.clone()),
            Some(_) => {}
            None => {
                let priority = if replaces { 0 } else { u16::MAX };
                endpoints.push(Endpoint { priority, ..Endpoint::new(url) });
            }
        }
    }
    endpoints
}

/// Keeps the proxy registered, and deregisters it at shutdown.
pub(crate) async fn register(proxy: Arc<Proxy>) {
    if proxy.resolver.prefix.is_empty() {
        return;
    }
    let ttl = Duration::from_secs(proxy.resolver.ttl.unsigned_abs());
    let mut registration = Registration::new(ticks(ttl), proxy.clock.now());
    let mut stopped = proxy.stopped.clone();
    loop {
        let (step, at) = registration.next();
        let pause = at.0.saturating_sub(proxy.clock.now().0);
        let pause = sleep(TICK * u32::try_from(pause).unwrap_or(u32::MAX));
        let is_stopping = tokio::select! {
            () = pause => false,
            ended = stopped.wait_for(|stopped| *stopped) => ended.is_ok_and(|ended| *ended),
        };
        if is_stopping {
            if let Step::Put(lease) | Step::Renew(lease) = step {
                // On failure, the entry expires with its lease.
                let _ = call(&proxy, &REVOKE, &LeaseRevokeRequest { id: lease.0 }).await;
            }
            return;
        }
        let sent_at = proxy.clock.now();
        let done = execute(&proxy, step).await;
        match done {
            Ok(StepOutcome::Granted(lease)) => registration.granted(lease, sent_at),
            Ok(StepOutcome::Succeeded) => registration.worked(sent_at),
            Ok(StepOutcome::LeaseExpired) => registration.lost(proxy.clock.now()),
            Err(error) => {
                tracing::warn!("cannot register this proxy: {}", error.message());
                registration.failed(proxy.clock.now());
            }
        }
    }
}

enum StepOutcome {
    Granted(LeaseId),
    Succeeded,
    LeaseExpired,
}

async fn execute(proxy: &Arc<Proxy>, step: Step) -> Result<StepOutcome, Status> {
    let ResolverConfig { address, prefix, ttl } = &proxy.resolver;
    match step {
        Step::Grant => {
            let granted = call(proxy, &GRANT, &LeaseGrantRequest { ttl: *ttl, id: 0 }).await?;
            Ok(StepOutcome::Granted(LeaseId(decoded::<LeaseGrantResponse>(granted)?.id)))
        }
        Step::Put(lease) => {
            let metadata = serde_json::json!({ "name": host_name() }).to_string();
            let entry = Entry { op: 0, addr: address.clone(), metadata };
            let value =
                serde_json::to_vec(&entry).map_err(|error| Status::internal(error.to_string()))?;
            let key = format!("{prefix}/{address}").into();
            let put =
                PutRequest { key, value: value.into(), lease: lease.0, ..PutRequest::default() };
            call(proxy, &PUT, &proxy.namespace.inside(put)).await?;
            tracing::info!(addr = address, "registered session with lease");
            Ok(StepOutcome::Succeeded)
        }
        Step::Renew(lease) => {
            let response = timeout(CALL_TIMEOUT, renew(proxy, &GroupKey::default(), lease)).await;
            let response = response.map_err(|_| Status::deadline_exceeded("request timed out"))?;
            let response =
                response.map_err(|_| Status::unavailable("the proxy is shutting down"))??;
            Ok(if response.ttl > 0 { StepOutcome::Succeeded } else { StepOutcome::LeaseExpired })
        }
    }
}

/// Makes a call on the proxy's own behalf.
async fn call(proxy: &Proxy, path: &PathAndQuery, message: &impl Message) -> Result<Bytes, Status> {
    let metadata = MetadataMap::new();
    let call = proxy.upstream.unary(path, &metadata, message.encode_to_vec().into(), false);
    let timed_out = |_| Err(Status::deadline_exceeded("request timed out"));
    Ok(timeout(CALL_TIMEOUT, call).await.unwrap_or_else(timed_out)?.into_inner())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_urls_extend_or_replace_configured_endpoints() {
        let configured = [Endpoint::new("127.0.0.1:1"), Endpoint::new("http://127.0.0.1:9")];
        let urls = || ["http://127.0.0.1:1", "http://127.0.0.1:2"].into_iter();
        let shown = |endpoints: Vec<Endpoint>| -> Vec<(String, u16)> {
            endpoints.iter().map(|it| (it.address.to_string(), it.priority)).collect()
        };
        let pair = |address: &str, priority| (address.to_owned(), priority);
        let more = [
            pair("127.0.0.1:1", 0),
            pair("http://127.0.0.1:9", 0),
            pair("http://127.0.0.1:2", u16::MAX),
        ];
        assert_eq!(shown(merge_endpoints(&configured, urls(), false)), more);
        let instead = [pair("127.0.0.1:1", 0), pair("http://127.0.0.1:2", 0)];
        assert_eq!(shown(merge_endpoints(&configured, urls(), true)), instead);
    }
}
