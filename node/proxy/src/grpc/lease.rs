//! Coalesces lease keep-alives. Each client stream has a task, and clients with the same
//! credentials share one stream to a member.
//!
//! ```text
//!   client a --> KeepAlives --lease 7--+
//!   client b --> KeepAlives --lease 7--+--> Renewals --one request--> member
//!   clients  <-- in request order <--------- one response for both <--
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use http::uri::PathAndQuery;
use quorate_common::clock::TICK;
use quorate_common::grpc::protocol::status;
use quorate_core::api::Unavailable;
use quorate_core::api::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, ResponseHeader,
};
use quorate_core::proxy::{Renewals, Reopening};
use quorate_core::router::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::types::{LeaseId, LeaseLife, Seconds};
use tokio::sync::mpsc::{self, UnboundedReceiver};
use tokio::sync::oneshot;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxFuture;
use tonic::metadata::MetadataMap;
use tonic::server::StreamingService;
use tonic::{Request, Response, Status, Streaming};

use super::Proxy;
use super::shared_streams::{GroupKey, Groups, MemberStream, StreamEvent, next, retry_after};

static PATH: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
/// The stream to the member is closed after this long without requests.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The responses buffered per client.
const RESPONSE_BUFFER: usize = 64;

/// The shared keep-alive streams.
pub(crate) type KeepAliveGroups = Groups<RenewRequest>;

/// A client's request to renew a lease.
pub(crate) struct RenewRequest(LeaseId, ReplySender);

type ReplySender = oneshot::Sender<Result<LeaseKeepAliveResponse, Status>>;
type ReplyReceiver = oneshot::Receiver<Result<LeaseKeepAliveResponse, Status>>;
type Responses = mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>;

/// The handler for `LeaseKeepAlive`.
pub(crate) struct KeepAlive(pub Arc<Proxy>);

impl StreamingService<LeaseKeepAliveRequest> for KeepAlive {
    type Response = LeaseKeepAliveResponse;
    type ResponseStream = ReceiverStream<Result<LeaseKeepAliveResponse, Status>>;
    type Future = BoxFuture<Response<Self::ResponseStream>, Status>;

    fn call(&mut self, request: Request<Streaming<LeaseKeepAliveRequest>>) -> Self::Future {
        let (metadata, _, requests) = request.into_parts();
        let (responses, stream) = mpsc::channel(RESPONSE_BUFFER);
        let proxy = Arc::clone(&self.0);
        tokio::spawn(async move {
            let serving = serve_client(&proxy, &metadata, requests, &responses);
            if let Err(status) = proxy.until_stop(serving).await {
                // This fails only if the client has disconnected.
                let _ = responses.send(Err(status)).await;
            }
        });
        Box::pin(async move { Ok(Response::new(ReceiverStream::new(stream))) })
    }
}

/// Renews a lease, coalescing concurrent requests. The response may report that it has expired.
pub(crate) fn renew(proxy: &Arc<Proxy>, group: &GroupKey, lease: LeaseId) -> ReplyReceiver {
    let (reply, response) = oneshot::channel();
    proxy.keep_alives.join(group, RenewRequest(lease, reply), |group, inbox| {
        tokio::spawn(serve_group(Arc::clone(proxy), group, inbox));
    });
    response
}

/// Serves one client's stream until the client closes it or a renewal fails.
async fn serve_client(
    proxy: &Arc<Proxy>,
    metadata: &MetadataMap,
    mut requests: Streaming<LeaseKeepAliveRequest>,
    responses: &Responses,
) -> Result<(), Status> {
    let group = GroupKey::admit(proxy, metadata).await;
    let mut stream = KeepAlives::new(KeepAliveLimits::DEFAULT);
    let mut pending: VecDeque<(LeaseId, ReplyReceiver)> = VecDeque::new();
    let mut headers: BTreeMap<LeaseId, Option<ResponseHeader>> = BTreeMap::new();
    let mut open = true;
    while open || !stream.is_idle() {
        while let Some(lease) = stream.next_renewal(|| 0, || usize::MAX) {
            pending.push_back((lease, renew(proxy, &group, lease)));
        }
        tokio::select! {
            request = requests.message(), if open && stream.has_capacity() => match request? {
                Some(request) => stream.request(LeaseId(request.id)),
                None => open = false,
            },
            (lease, response) = oldest_response(pending.front_mut()) => {
                pending.pop_front();
                let response = response?;
                headers.insert(lease, response.header);
                stream.on_renewed(lease, life(&response));
            }
            permit = responses.reserve(), if stream.has_response() => {
                let Ok(permit) = permit else { break }; // The client disconnected.
                if let Some(KeptAlive { lease, life, .. }) = stream.next_response() {
                    let header = headers.get(&lease).copied().flatten();
                    if !stream.has(lease) {
                        headers.remove(&lease);
                    }
                    let ttl = life.map_or(0, |life| life.granted.0);
                    permit.send(Ok(LeaseKeepAliveResponse { header, id: lease.0, ttl }));
                }
            }
        }
    }
    Ok(())
}

/// Returns the granted TTL, or `None` for a missing lease, which is reported with a TTL of 0.
fn life(response: &LeaseKeepAliveResponse) -> Option<LeaseLife> {
    let granted = Seconds(response.ttl);
    (response.ttl > 0).then_some(LeaseLife { granted, left: granted })
}

/// Waits for the response to the oldest renewal, or forever if there is none.
async fn oldest_response(
    head: Option<&mut (LeaseId, ReplyReceiver)>,
) -> (LeaseId, Result<LeaseKeepAliveResponse, Status>) {
    let Some((lease, response)) = head else { return std::future::pending().await };
    let stopped = |_| Err(status(Unavailable::Stopped));
    (*lease, response.await.unwrap_or_else(stopped))
}

/// Serves all clients of a group over one stream to a member.
async fn serve_group(
    proxy: Arc<Proxy>,
    group: GroupKey,
    mut inbox: UnboundedReceiver<RenewRequest>,
) {
    let mut renewals: Renewals<ReplySender> = Renewals::default();
    let mut reopening = Reopening::new(group.needs_leader());
    let open =
        |pause| MemberStream::open(Arc::clone(&proxy), PATH.clone(), group.metadata(), pause);
    let mut member: Option<MemberStream<LeaseKeepAliveResponse>> = None;
    loop {
        tokio::select! {
            request = inbox.recv() => {
                let Some(RenewRequest(lease, reply)) = request else { return };
                let member = member.get_or_insert_with(|| open(Duration::ZERO));
                if renewals.enqueue(lease, reply) {
                    member.send(&LeaseKeepAliveRequest { id: lease.0 });
                }
            }
            () = sleep(IDLE_TIMEOUT), if renewals.is_idle() => {
                if proxy.keep_alives.try_remove(&group, &inbox) {
                    return;
                }
            }
            event = next(member.as_mut()) => match event {
                StreamEvent::Message(response) => {
                    reopening.worked();
                    let renewed = renewals.on_response(LeaseId(response.id));
                    for reply in renewed.clients {
                        // This fails only if the client has disconnected.
                        let _ = reply.send(Ok(response));
                    }
                    if let (true, Some(member)) = (renewed.again, &member) {
                        member.send(&LeaseKeepAliveRequest { id: response.id });
                    }
                }
                StreamEvent::End(status) => {
                    member = None;
                    let members = proxy.upstream.pool.endpoints().len();
                    let pause = retry_after(&mut reopening, &status, members);
                    let Some(pause) = pause else {
                        renewals.give_up().into_iter().for_each(|reply| {
                            let _ = reply.send(Err(status.clone()));
                        });
                        continue;
                    };
                    let waiting = renewals.restart();
                    if !waiting.is_empty() {
                        let reopened = open(TICK * u32::try_from(pause.0).unwrap_or(u32::MAX));
                        waiting.iter().for_each(|lease| reopened.send(&LeaseKeepAliveRequest { id: lease.0 }));
                        member = Some(reopened);
                    }
                }
            },
        }
    }
}
