//! Executes Lock and Election requests, which may wait for other clients.
//!
//! ```text
//!   client <--responses-- task --calls--> member
//!     |                      \--watches--> hub
//!     +-- disconnects or times out: the task continues until it has cleaned up
//! ```
//!
//! Each request runs the core's `lock/` state machine in its own task, because it may outlive its
//! client.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use quorate_common::grpc::codec::Codec;
use quorate_common::grpc::protocol::grpc;
use quorate_common::grpc::request_body::Share;
use quorate_core::api::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_core::api::{Credentials, Failure as CallFailure, Unavailable};
use quorate_core::lock::{Failure, LockTask, Next, Request as LockCall, Response as LockResponse};
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use quorate_core::watch::{CloseReason, WatchInput};
use tokio::sync::{mpsc, oneshot};
use tokio::time::sleep;
use tonic::codec::Codec as _;
use tonic::{Request, Status, Streaming};

use super::{caller, unexpected};
use crate::diagnostics::requests::inherit;
use crate::member::Member;
use crate::member::queues::stream::{StreamQueue, WatchBody};
use crate::member::threads::hub::HubTask;
use crate::metrics::calls::timeout;

/// A response on its way to the client.
pub(crate) struct LockReply {
    result: Result<LockResponse, Failure>,
    /// Confirms to the task that the client received it.
    receipt: oneshot::Sender<()>,
}

impl LockReply {
    /// Confirms receipt and returns the response.
    pub(crate) fn accept(self) -> Result<LockResponse, Status> {
        // This fails only if the task has exited.
        let _ = self.receipt.send(());
        self.result.map_err(|error| {
            let (code, text) = error.status();
            Status::new(grpc(code), text)
        })
    }
}

/// Starts a request. Dropping the receiver cancels it.
pub(crate) fn spawn<T>(
    member: &Arc<Member>,
    mut request: Request<T>,
    translate: impl FnOnce(T) -> LockCall,
) -> mpsc::Receiver<LockReply> {
    let share = request.extensions_mut().remove();
    let caller = caller(member, request.metadata(), request.extensions());
    let deadline = timeout(request.metadata().as_ref());
    let work = LockTask::new(translate(request.into_inner()));
    let (client, reply) = mpsc::channel(1);
    let task = Task { member: Arc::clone(member), caller, client, share };
    tokio::spawn(inherit(task.run(work, deadline)));
    reply
}

/// Executes a unary request.
pub(crate) async fn serve<T>(
    member: &Arc<Member>,
    request: Request<T>,
    translate: impl FnOnce(T) -> LockCall,
) -> Result<LockResponse, Status> {
    match spawn(member, request, translate).recv().await {
        Some(reply) => reply.accept(),
        None => Err(Status::deadline_exceeded("context deadline exceeded")),
    }
}

/// A request in progress.
struct Task {
    member: Arc<Member>,
    caller: Caller,
    client: mpsc::Sender<LockReply>,
    /// The memory reserved for the request, released before waiting for other clients.
    share: Option<Share>,
}

/// An open internal watch stream.
struct Watches {
    requests: Vec<WatchCreateRequest>,
    messages: Streaming<WatchResponse>,
}

impl Task {
    async fn run(mut self, mut work: LockTask, deadline: Option<Duration>) {
        let mut watches = None;
        let client = self.client.clone();
        let expiry = async {
            match deadline {
                Some(deadline) => sleep(deadline).await,
                None => pending().await,
            }
        };
        tokio::pin!(expiry);
        // No response is sent after the deadline.
        let mut is_expired = false;
        loop {
            match work.next() {
                Next::Admit(request) => {
                    let call = Call { caller: self.caller.clone(), request };
                    let calls = self.member.calls();
                    tokio::select! {
                        biased;
                        admitted = calls.admit(&call) => work.admitted(admitted),
                        () = client.closed() => work.give_up(),
                        () = &mut expiry => work.give_up(),
                    }
                }
                Next::Call(request) => {
                    if let Caller::Client { needs_leader, .. } = &mut self.caller {
                        *needs_leader &= !work.is_leaving();
                    }
                    let call = Call { caller: self.caller.clone(), request };
                    let response = self.member.calls().call(call).await;
                    if is_expired || self.client.is_closed() {
                        work.give_up();
                    }
                    work.on_response(response);
                }
                Next::Watch(requests) => tokio::select! {
                    reported = self.watch(&mut watches, requests) => match reported {
                        Ok(message) => work.on_watch_response(&message),
                        Err(error) => work.on_watch_error(error),
                    },
                    () = client.closed() => work.give_up(),
                    () = &mut expiry, if !is_expired => {
                        is_expired = true;
                        work.give_up();
                    }
                },
                Next::Tell(result) => {
                    let received = !is_expired && self.respond(result).await;
                    work.on_sent(received);
                }
                Next::Done => return,
            }
        }
    }

    async fn respond(&mut self, result: Result<LockResponse, Failure>) -> bool {
        self.share = None;
        let (receipt, mut received) = oneshot::channel();
        if self.client.send(LockReply { result, receipt }).await.is_err() {
            return false;
        }
        // A response sent just as the client disconnects stays in the channel, unconfirmed.
        tokio::select! {
            read = &mut received => read.is_ok(),
            () = self.client.closed() => received.try_recv().is_ok(),
        }
    }

    /// Returns the next watch response, opening a stream for `requests` if necessary.
    async fn watch(
        &mut self,
        open: &mut Option<Watches>,
        requests: Vec<WatchCreateRequest>,
    ) -> Result<WatchResponse, CallFailure> {
        self.share = None;
        if open.as_ref().is_none_or(|open| open.requests != requests) {
            *open = Some(self.open(requests).await?);
        }
        let Some(watches) = open else { unreachable!("the stream was just opened") };
        let message = match watches.messages.message().await {
            Ok(Some(message)) => message,
            Ok(None) => return Err(close_reason("").into()),
            Err(status) => return Err(close_reason(status.message()).into()),
        };
        if message.canceled {
            *open = None; // The next watch needs a new stream.
        }
        Ok(message)
    }

    async fn open(&mut self, requests: Vec<WatchCreateRequest>) -> Result<Watches, CallFailure> {
        let call = Call { caller: self.caller.clone(), request: RouterRequest::Stream };
        let subject = match self.member.calls().call(call).await? {
            RouterResponse::Stream(subject) => subject,
            other => unexpected("stream", &other),
        };
        if let (Caller::Client { credentials, .. }, Some(login)) =
            (&mut self.caller, subject.login())
        {
            *credentials = Credentials::Proven(login.clone());
        }
        let watchers = Arc::clone(&self.member.watchers);
        let queue = Arc::new(StreamQueue::new(Arc::clone(&watchers.pending)));
        let stream = watchers.next_stream_id();
        let needs_leader = matches!(self.caller, Caller::Client { needs_leader: true, .. });
        watchers.inbox.push(HubTask::Open(stream, Arc::clone(&queue), needs_leader, subject));
        for request in &requests {
            let create = WatchInput::Create(stream, request.clone());
            watchers.inbox.push(HubTask::Input(create));
        }
        let body = WatchBody::new(Arc::clone(&self.member), stream, queue).into_body();
        let decoder = Codec::<WatchRequest, WatchResponse>::default().decoder();
        // Watch responses can be as large as any stored value.
        let any_size = Some(usize::MAX);
        let messages = Streaming::new_response(decoder, body, http::StatusCode::OK, None, any_size);
        Ok(Watches { requests, messages })
    }
}

/// Recovers why the hub closed a stream from its status message.
fn close_reason(text: &str) -> Unavailable {
    let mut all = [CloseReason::NoLeader, CloseReason::TooManyRequests].into_iter();
    all.find(|error| error.reason() == text).unwrap_or(CloseReason::Stopped).unavailable()
}
