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
use super::shared_streams::{Line, Lines, Member, Said, next, retry_after};

static PATH: PathAndQuery = PathAndQuery::from_static("/etcdserverpb.Lease/LeaseKeepAlive");
/// The stream to the member is closed after this long without requests.
const IDLE: Duration = Duration::from_secs(60);
/// The responses buffered per client.
const SENDING: usize = 64;

/// The shared keep-alive streams.
pub type KeepAliveLines = Lines<Ask>;

/// A client's request to renew a lease.
pub struct Ask(LeaseId, Renewer);

type Renewer = oneshot::Sender<Result<LeaseKeepAliveResponse, Status>>;
type Answer = oneshot::Receiver<Result<LeaseKeepAliveResponse, Status>>;
type Responses = mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>;

/// The handler for `LeaseKeepAlive`.
pub struct KeepAlive(pub Arc<Proxy>);

impl StreamingService<LeaseKeepAliveRequest> for KeepAlive {
    type Response = LeaseKeepAliveResponse;
    type ResponseStream = ReceiverStream<Result<LeaseKeepAliveResponse, Status>>;
    type Future = BoxFuture<Response<Self::ResponseStream>, Status>;

    fn call(&mut self, request: Request<Streaming<LeaseKeepAliveRequest>>) -> Self::Future {
        let (metadata, _, requests) = request.into_parts();
        let (responses, stream) = mpsc::channel(SENDING);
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
pub fn renew(proxy: &Arc<Proxy>, metadata: &MetadataMap, lease: LeaseId) -> Answer {
    let (renewer, answer) = oneshot::channel();
    proxy.keep_alives.enter(metadata, Ask(lease, renewer), |line, inbox| {
        tokio::spawn(serve_line(Arc::clone(proxy), line, inbox));
    });
    answer
}

/// Serves one client's stream until the client closes it or a renewal fails.
async fn serve_client(
    proxy: &Arc<Proxy>,
    metadata: &MetadataMap,
    mut requests: Streaming<LeaseKeepAliveRequest>,
    responses: &Responses,
) -> Result<(), Status> {
    let mut stream = KeepAlives::new(KeepAliveLimits::REAL, None);
    let mut asked: VecDeque<(LeaseId, Answer)> = VecDeque::new();
    let mut headers: BTreeMap<LeaseId, Option<ResponseHeader>> = BTreeMap::new();
    let mut open = true;
    while open || !stream.is_idle() {
        while let Some(lease) = stream.question(|| 0, || usize::MAX) {
            asked.push_back((lease, renew(proxy, metadata, lease)));
        }
        tokio::select! {
            request = requests.message(), if open && stream.has_room() => match request? {
                Some(request) => stream.request(LeaseId(request.id)),
                None => open = false,
            },
            (lease, answer) = first(asked.front_mut()) => {
                asked.pop_front();
                let answer = answer?;
                headers.insert(lease, answer.header);
                stream.answered(lease, life(&answer));
            }
            room = responses.reserve(), if stream.has_answer() => {
                let Ok(room) = room else { break }; // The client disconnected.
                if let Some(KeptAlive { lease, life, .. }) = stream.answer() {
                    let header = headers.get(&lease).copied().flatten();
                    if !stream.has(lease) {
                        headers.remove(&lease);
                    }
                    let ttl = life.map_or(0, |life| life.granted.0);
                    room.send(Ok(LeaseKeepAliveResponse { header, id: lease.0, ttl }));
                }
            }
        }
    }
    Ok(())
}

/// Returns the granted TTL, or `None` for a missing lease, which is reported with a TTL of 0.
fn life(answer: &LeaseKeepAliveResponse) -> Option<LeaseLife> {
    let granted = Seconds(answer.ttl);
    (answer.ttl > 0).then_some(LeaseLife { granted, left: granted })
}

/// Waits for the response to the oldest renewal, or forever if there is none.
async fn first(
    head: Option<&mut (LeaseId, Answer)>,
) -> (LeaseId, Result<LeaseKeepAliveResponse, Status>) {
    let Some((lease, answer)) = head else { return std::future::pending().await };
    let stopped = |_| Err(status(Unavailable::Stopped));
    (*lease, answer.await.unwrap_or_else(stopped))
}

/// Serves all clients of a group over one stream to a member.
async fn serve_line(proxy: Arc<Proxy>, line: Line, mut inbox: UnboundedReceiver<Ask>) {
    let mut renewals: Renewals<Renewer> = Renewals::default();
    let mut reopening = Reopening::new(line.needs_leader());
    let open = |pause| Member::open(Arc::clone(&proxy), PATH.clone(), line.metadata(), pause);
    let mut member: Option<Member<LeaseKeepAliveResponse>> = None;
    loop {
        tokio::select! {
            ask = inbox.recv() => {
                let Some(Ask(lease, renewer)) = ask else { return };
                let member = member.get_or_insert_with(|| open(Duration::ZERO));
                if renewals.ask(lease, renewer) {
                    member.ask(&LeaseKeepAliveRequest { id: lease.0 });
                }
            }
            () = sleep(IDLE), if renewals.is_idle() => {
                if proxy.keep_alives.end(&line, &inbox) {
                    return;
                }
            }
            said = next(member.as_mut()) => match said {
                Said::Message(response) => {
                    reopening.worked();
                    let renewed = renewals.answered(LeaseId(response.id));
                    for renewer in renewed.clients {
                        // This fails only if the client has disconnected.
                        let _ = renewer.send(Ok(response));
                    }
                    if let (true, Some(member)) = (renewed.again, &member) {
                        member.ask(&LeaseKeepAliveRequest { id: response.id });
                    }
                }
                Said::End(status) => {
                    member = None;
                    let members = proxy.upstream.endpoints().len();
                    let pause = retry_after(&mut reopening, &status, members);
                    let Some(pause) = pause else {
                        renewals.give_up().into_iter().for_each(|renewer| {
                            let _ = renewer.send(Err(status.clone()));
                        });
                        continue;
                    };
                    let waiting = renewals.restart();
                    if !waiting.is_empty() {
                        let again = open(TICK * u32::try_from(pause.0).unwrap_or(u32::MAX));
                        waiting.iter().for_each(|lease| again.ask(&LeaseKeepAliveRequest { id: lease.0 }));
                        member = Some(again);
                    }
                }
            },
        }
    }
}
