//! LeaseKeepAlive: one task connects a stream's requests and responses to the core's `KeepAlives`.
//!
//! ```text
//!   requests  --> KeepAlives --> renewals --> consensus
//!   responses <--            <-- results  <--
//! ```
//!
//! Requests are read even while many renewals are in flight. Unread ones count against the whole
//! connection (`node/common/src/net/serve.rs`), so several streams could get it closed, along
//! with the client's watches.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use quorate_common::grpc::protocol::status;
use quorate_common::net::executor;
use quorate_core::api::etcdserverpb::{LeaseKeepAliveRequest, LeaseKeepAliveResponse};
use quorate_core::api::{Failure, Subject, TokenId, Unavailable};
use quorate_core::router::{KeepAliveLimits, KeepAlives, KeptAlive};
use quorate_core::types::{LeaseId, LeaseLife};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Status, Streaming};

use super::LeaderWatch;
use crate::member::threads::consensus::DueRound;
use crate::member::{Member, Renewal};
use crate::metrics::calls::StreamKind;

/// The number of responses that may wait for the connection.
const RESPONSE_QUEUE: usize = 64;
/// The maximum number of requests read before the task does other work.
const READ_BATCH: usize = 4096;

type ResponseSender = mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>;

/// The client of a stream.
pub(crate) struct Client {
    /// Its identity when the stream was opened.
    pub subject: Subject,
    /// Its simple token, whose expiry each renewal resets (AU-13).
    pub token: Option<TokenId>,
}

/// Spawns the task for a stream, and returns its responses.
pub(crate) fn spawn(
    member: &Arc<Member>,
    requests: Streaming<LeaseKeepAliveRequest>,
    client: Client,
    leader: LeaderWatch,
) -> BoxStream<LeaseKeepAliveResponse> {
    let (responses, stream) = mpsc::channel(RESPONSE_QUEUE);
    let member = Arc::clone(member);
    executor::spawn(async move {
        if let Err(status) = serve(&member, requests, &client, leader, &responses).await {
            // This fails only if the client has disconnected.
            let _ = responses.send(Err(status)).await;
        }
    });
    Box::pin(ReceiverStream::new(stream))
}

/// Serves a stream until the client closes it or disconnects, or a renewal fails.
async fn serve(
    member: &Member,
    mut requests: Streaming<LeaseKeepAliveRequest>,
    client: &Client,
    leader: LeaderWatch,
    responses: &ResponseSender,
) -> Result<(), Status> {
    let mut stream = KeepAlives::new(KeepAliveLimits::DEFAULT);
    let mut in_flight: VecDeque<(LeaseId, Renewal<'_>)> = VecDeque::new();
    let mut open = true;
    let mut lost = pin!(leader.lost());
    let mut stopped = pin!(member.waiters.stopped());
    while open || !stream.is_idle() {
        let mut due = DueRound::default();
        let (revision, capacity) = (|| member.store().revision(), || member.waiters.capacity());
        while let Some(lease) = stream.next_renewal(revision, capacity) {
            client.token.iter().for_each(|token| drop(member.auth.lookup_token(token)));
            member.permit_renewal(&client.subject, lease).await.map_err(status)?;
            let (renewal, round) = member.renew(lease).map_err(status)?;
            in_flight.push_back((lease, renewal));
            due.join(round);
        }
        due.run().await;
        let reads = open && stream.has_capacity();
        tokio::select! {
            // Poll the one-time events last.
            biased;
            (lease, life) = oldest_result(in_flight.front_mut()) => {
                in_flight.pop_front();
                stream.on_renewed(lease, life.map_err(status)?);
            }
            capacity = responses.reserve(), if stream.has_response() => {
                let Ok(capacity) = capacity else { break }; // The client has disconnected.
                if let Some(renewed) = stream.next_response() {
                    capacity.send(Ok(response(member, renewed)));
                }
            }
            more = poll_fn(|context| read_requests(&mut requests, &mut stream, context)), if reads => {
                let calls = &member.metrics.calls;
                open = more.inspect_err(|error| calls.count_bad_stream(StreamKind::KeepAlive, error))?;
            }
            no_leader = &mut lost => return Err(no_leader),
            () = &mut stopped => return Err(status(Unavailable::Stopped)),
        }
    }
    Ok(())
}

/// Reads the available requests, up to the stream's capacity. Returns false at the end of the
/// stream.
fn read_requests(
    requests: &mut Streaming<LeaseKeepAliveRequest>,
    stream: &mut KeepAlives,
    context: &mut Context<'_>,
) -> Poll<Result<bool, Status>> {
    for count in 0..READ_BATCH {
        match Pin::new(&mut *requests).poll_next(context) {
            Poll::Ready(Some(request)) => stream.request(LeaseId(request?.id)),
            Poll::Ready(None) => return Poll::Ready(Ok(false)),
            Poll::Pending if count == 0 => return Poll::Pending,
            Poll::Pending => break,
        }
        if !stream.has_capacity() {
            break;
        }
    }
    Poll::Ready(Ok(true))
}

/// Waits for the result of the oldest renewal. Never completes if there is none.
async fn oldest_result(
    head: Option<&mut (LeaseId, Renewal<'_>)>,
) -> (LeaseId, Result<Option<LeaseLife>, Failure>) {
    match head {
        Some((lease, renewal)) => (*lease, renewal.wait().await),
        None => std::future::pending().await,
    }
}

/// Builds a response. A lease that does not exist has a TTL of 0 (LE-9).
fn response(member: &Member, renewed: KeptAlive) -> LeaseKeepAliveResponse {
    let KeptAlive { lease, life, revision } = renewed;
    let header = Some(member.header().at(revision));
    LeaseKeepAliveResponse { header, id: lease.0, ttl: life.map_or(0, |life| life.granted.0) }
}
