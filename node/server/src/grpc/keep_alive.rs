//! LeaseKeepAlive: one stream in, one stream out, one task between them.
//!
//! ```text
//!   requests  --> KeepAlives --> renewals --> consensus
//!   responses <--            <-- answers  <--
//! ```
//! Requests are read even while many renewals are under way. Unread ones count against the whole
//! connection (`node/common/src/net/listener.rs`), and those of several streams could end the watches of the same client with it.
//!
//! Not here: which renewals wait, and the order of the responses (core's `KeepAlives`).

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

/// Responses that may wait for the connection.
const SENDING: usize = 64;
/// Requests that are read before the task does something else.
const AT_ONCE: usize = 4096;

type Answers = mpsc::Sender<Result<LeaseKeepAliveResponse, Status>>;

/// Who renews.
pub struct Client {
    /// As the stream was admitted.
    pub subject: Subject,
    /// Its simple token, of which each renewal is a use (AU-13).
    pub token: Option<TokenId>,
}

/// Begins a stream.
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
            // An error: the client has gone.
            let _ = answers.send(Err(status)).await;
        }
    });
    Box::pin(ReceiverStream::new(stream))
}

/// Serves one stream until the client ends it, goes away, or an answer is a failure.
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
            // What happens only once is looked for when there is nothing else.
            biased;
            (lease, life) = first(asked.front_mut()) => {
                asked.pop_front();
                stream.answered(lease, life.map_err(status)?);
            }
            room = answers.reserve(), if stream.has_answer() => {
                let Ok(room) = room else { break }; // The client has gone.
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

/// Waits for a request, and reads all that have come and have room. Returns false at the end of the stream.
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

/// Waits for the answer to the oldest renewal; for ever, if there is none.
async fn first(
    head: Option<&mut (LeaseId, Renewal<'_>)>,
) -> (LeaseId, Result<Option<LeaseLife>, Failure>) {
    match head {
        Some((lease, renewal)) => (*lease, renewal.answer().await),
        None => std::future::pending().await,
    }
}

/// A lease that is gone has a TTL of 0 (LE-9).
fn response(member: &Member, answer: KeptAlive) -> LeaseKeepAliveResponse {
    let KeptAlive { lease, life, revision } = answer;
    let header = Some(member.header().at(revision));
    LeaseKeepAliveResponse { header, id: lease.0, ttl: life.map_or(0, |life| life.granted.0) }
}
