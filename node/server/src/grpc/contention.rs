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
use quorate_core::lock::{Failure, Next, Request as LockCall, Response as Told, Work};
use quorate_core::router::{Call, Caller, Request as RouterRequest, Response as RouterResponse};
use quorate_core::watch::{Ending, WatchInput};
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
pub struct News {
    result: Result<Told, Failure>,
    /// Confirms to the task that the client received it.
    receipt: oneshot::Sender<()>,
}

impl News {
    /// Confirms receipt and returns the response.
    pub fn read(self) -> Result<Told, Status> {
        // This fails only if the task has exited.
        let _ = self.receipt.send(());
        self.result.map_err(|why| {
            let (code, text) = why.status();
            Status::new(grpc(code), text)
        })
    }
}

/// Starts a request. Dropping the receiver cancels it.
pub fn begin<T>(
    member: &Arc<Member>,
    mut request: Request<T>,
    translate: impl FnOnce(T) -> LockCall,
) -> mpsc::Receiver<News> {
    let share = request.extensions_mut().remove();
    let caller = caller(member, request.metadata(), request.extensions());
    let deadline = timeout(request.metadata().as_ref());
    let work = Work::new(translate(request.into_inner()), None);
    let (client, news) = mpsc::channel(1);
    let task = Task { member: Arc::clone(member), caller, client, share };
    tokio::spawn(inherit(task.run(work, deadline)));
    news
}

/// Executes a unary request.
pub async fn serve<T>(
    member: &Arc<Member>,
    request: Request<T>,
    translate: impl FnOnce(T) -> LockCall,
) -> Result<Told, Status> {
    match begin(member, request, translate).recv().await {
        Some(news) => news.read(),
        None => Err(Status::deadline_exceeded("context deadline exceeded")),
    }
}

/// A request in progress.
struct Task {
    member: Arc<Member>,
    caller: Caller,
    client: mpsc::Sender<News>,
    /// The memory reserved for the request, released before waiting for other clients.
    share: Option<Share>,
}

/// An open internal watch stream.
struct Watches {
    requests: Vec<WatchCreateRequest>,
    messages: Streaming<WatchResponse>,
}

impl Task {
    async fn run(mut self, mut work: Work, deadline: Option<Duration>) {
        let mut watches = None;
        let client = self.client.clone();
        let over = async {
            match deadline {
                Some(deadline) => sleep(deadline).await,
                None => pending().await,
            }
        };
        tokio::pin!(over);
        // No response is sent after the deadline.
        let mut is_over = false;
        loop {
            match work.next() {
                Next::Admit(request) => {
                    let call = Call { caller: self.caller.clone(), request };
                    let calls = self.member.calls();
                    tokio::select! {
                        biased;
                        admitted = calls.admit(&call) => work.admitted(admitted),
                        () = client.closed() => work.give_up(),
                        () = &mut over => work.give_up(),
                    }
                }
                Next::Call(request) => {
                    if let Caller::Client { needs_leader, .. } = &mut self.caller {
                        *needs_leader &= !work.is_leaving();
                    }
                    let call = Call { caller: self.caller.clone(), request };
                    let answer = self.member.calls().call(call).await;
                    if is_over || self.client.is_closed() {
                        work.give_up();
                    }
                    work.answered(answer);
                }
                Next::Watch(requests) => tokio::select! {
                    told = self.watch(&mut watches, requests) => match told {
                        Ok(message) => work.watched(&message),
                        Err(why) => work.unwatched(why),
                    },
                    () = client.closed() => work.give_up(),
                    () = &mut over, if !is_over => {
                        is_over = true;
                        work.give_up();
                    }
                },
                Next::Tell(result) => {
                    let received = !is_over && self.tell(result).await;
                    work.told(received);
                }
                Next::Done => return,
            }
        }
    }

    async fn tell(&mut self, result: Result<Told, Failure>) -> bool {
        self.share = None;
        let (receipt, mut received) = oneshot::channel();
        if self.client.send(News { result, receipt }).await.is_err() {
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
            Ok(None) => return Err(ending("").into()),
            Err(status) => return Err(ending(status.message()).into()),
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
        let stream = watchers.number();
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
fn ending(text: &str) -> Unavailable {
    let mut all = [Ending::NoLeader, Ending::TooManyRequests].into_iter();
    all.find(|why| why.reason() == text).unwrap_or(Ending::Stopped).unavailable()
}
