//! Keep-alives: each client's stream has a task, and those with the same rights share a stream to a
//! member.
//!
//! ```text
//!   client a --> KeepAlives --lease 7--+
//!   client b --> KeepAlives --lease 7--+--> Renewals --one request--> member
//!   clients  <-- their order <-------------- one answer for both <--
//! ```
//! Not here: the order of a client's answers (core's `KeepAlives`), and who shares one (`Renewals`).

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
/// After so long without requests, the stream to the member ends.
const IDLE: Duration = Duration::from_secs(60);
/// Responses that may wait for a client's connection.
const SENDING: usize = 64;

/// The streams of keep-alives, by the rights of their clients.
pub type KeepAliveLines = Lines<Ask>;

/// A client wants a lease renewed.
pub struct Ask(LeaseId, Renewer);

type Renewer = oneshot::Sender<Result<LeaseKeepAliveResponse, Status>>;
type Answer = oneshot::Receiver<Result<LeaseKeepAliveResponse, Status>>;
type Responses = mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>;

/// The service.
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
                // An error: the client has gone.
                let _ = responses.send(Err(status)).await;
            }
        });
        Box::pin(async move { Ok(Response::new(ReceiverStream::new(stream))) })
    }
}

/// Renews a lease together with others who want that. The result may be that it is gone.
pub fn renew(proxy: &Arc<Proxy>, metadata: &MetadataMap, lease: LeaseId) -> Answer {
    let (renewer, answer) = oneshot::channel();
    proxy.keep_alives.enter(metadata, Ask(lease, renewer), |line, inbox| {
        tokio::spawn(serve_line(Arc::clone(proxy), line, inbox));
    });
    answer
}

/// Serves one stream until the client ends it, goes away, or an answer is a failure.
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
                let Ok(room) = room else { break }; // The client has gone.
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

/// A lease that is gone has a TTL of 0.
fn life(answer: &LeaseKeepAliveResponse) -> Option<LeaseLife> {
    let granted = Seconds(answer.ttl);
    (answer.ttl > 0).then_some(LeaseLife { granted, left: granted })
}

/// Waits for the answer to the oldest question; for ever, if there is none.
async fn first(
    head: Option<&mut (LeaseId, Answer)>,
) -> (LeaseId, Result<LeaseKeepAliveResponse, Status>) {
    let Some((lease, answer)) = head else { return std::future::pending().await };
    let stopped = |_| Err(status(Unavailable::Stopped));
    (*lease, answer.await.unwrap_or_else(stopped))
}

/// Serves all clients of a line over one stream to a member.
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
                        // An error: the client has gone.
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
