//! LeaseKeepAlive: one task connects a stream's requests and responses to the core's `KeepAlives`.
//!
//! ```text
//!   requests  --> KeepAlives --> renewals --> consensus
//!   responses <--            <-- results  <--
//! ```
//!
//! Requests are read even while many renewals are in flight. Unread ones count against the whole
//! connection (`node/common/src/net/listener.rs`), so several streams could get it closed, along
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
const SENDING: usize = 64;
/// The maximum number of requests read before the task does other work.
const AT_ONCE: usize = 4096;

type Answers = mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>;

/// The client of a stream.
pub struct Client {
    /// Its identity when the stream was opened.
    pub subject: Subject,
    /// Its simple token, whose expiry each renewal resets (AU-13).
    pub token: Option<TokenId>,
}

/// Spawns the task for a stream, and returns its responses.
pub fn answer(
    member: &Arc<Member>,
    requests: Streaming<LeaseKeepAliveRequest>,
    client: Client,
    leader: LeaderWatch,
) -> BoxStream<LeaseKeepAliveResponse> {
    let (answers, stream) = mpsc::channel(SENDING);
    let member = Arc::clone(member);
    executor::spawn(async move {
        if let Err(status) = serve(&member, requests, &client, leader, &answers).await {
            // This fails only if the client has disconnected.
            let _ = answers.send(Err(status)).await;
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
    answers: &Answers,
) -> Result<(), Status> {
    let mut stream = KeepAlives::new(KeepAliveLimits::REAL, None);
    let mut asked: VecDeque<(LeaseId, Renewal<'_>)> = VecDeque::new();
    let mut open = true;
    let mut lost = pin!(leader.lost());
    let mut stopped = pin!(member.waiters.stopped());
    while open || !stream.is_idle() {
        let mut due = DueRound::default();
        let (revision, room) = (|| member.store().revision(), || member.waiters.room());
        while let Some(lease) = stream.question(revision, room) {
            client.token.iter().for_each(|token| drop(member.auth.find(token)));
            member.permit_renewal(&client.subject, lease).await.map_err(status)?;
            let (renewal, round) = member.renew(lease).map_err(status)?;
            asked.push_back((lease, renewal));
            due.join(round);
        }
        due.run().await;
        let reads = open && stream.has_room();
        tokio::select! {
            // Poll the one-time events last.
            biased;
            (lease, life) = first(asked.front_mut()) => {
                asked.pop_front();
                stream.answered(lease, life.map_err(status)?);
            }
            room = answers.reserve(), if stream.has_answer() => {
                let Ok(room) = room else { break }; // The client has disconnected.
                if let Some(answer) = stream.answer() {
                    room.send(Ok(response(member, answer)));
                }
            }
            more = poll_fn(|context| read_requests(&mut requests, &mut stream, context)), if reads => {
                let calls = &member.metrics.calls;
                open = more.inspect_err(|why| calls.count_bad_stream(StreamKind::KeepAlive, why))?;
            }
            gone = &mut lost => return Err(gone),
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
    for count in 0..AT_ONCE {
        match Pin::new(&mut *requests).poll_next(context) {
            Poll::Ready(Some(request)) => stream.request(LeaseId(request?.id)),
            Poll::Ready(None) => return Poll::Ready(Ok(false)),
            Poll::Pending if count == 0 => return Poll::Pending,
            Poll::Pending => break,
        }
        if !stream.has_room() {
            break;
        }
    }
    Poll::Ready(Ok(true))
}

/// Waits for the result of the oldest renewal. Never completes if there is none.
async fn first(
    head: Option<&mut (LeaseId, Renewal<'_>)>,
) -> (LeaseId, Result<Option<LeaseLife>, Failure>) {
    match head {
        Some((lease, renewal)) => (*lease, renewal.answer().await),
        None => std::future::pending().await,
    }
}

/// Builds a response. A lease that does not exist has a TTL of 0 (LE-9).
fn response(member: &Member, answer: KeptAlive) -> LeaseKeepAliveResponse {
    let KeptAlive { lease, life, revision } = answer;
    let header = Some(member.header().at(revision));
    LeaseKeepAliveResponse { header, id: lease.0, ttl: life.map_or(0, |life| life.granted.0) }
}
