//! Watchers that share a stream, and resume on a new one if it breaks.
//!
//! ```text
//!  New --create--> requested --created--> Running --canceled--> Ended
//!   ^                                      |
//!   +----- the stream broke: resume after the last revision seen
//! ```
//!
//! A rejected creation does not identify its watcher, so at most one creation is in flight, and
//! later requests are queued.
//!
//! Invariants:
//! - A watcher resumes after the last revision that it saw in an event, a progress notification or,
//!   if it had no start revision, the creation response. So no event is lost or duplicated (WA-11,
//!   WA-24).
//! - A cancellation is a watcher's last message.
//!
//! The server checks the token for each new watcher, and it may have expired by then. It also
//! cancels the watchers of a token that becomes invalid. So after the first rejection, the client
//! authenticates again and opens a new stream.
//!
//! Difference from etcd: etcdctl gives up if the member that it reconnects to has no leader yet.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_common::grpc::stubs::etcdserverpb::watch_client::WatchClient;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Status, Streaming};

use crate::client::{self, Client, Connected};
use crate::status::{error_text, is_leaderless};

/// The watch id of a message for all watchers of a stream.
const ALL_WATCHERS: i64 = -1;

/// Watchers, numbered from zero in the order in which they were added.
pub struct Watchers {
    client: Client,
    watchers: Vec<Watcher>,
    queue: VecDeque<QueuedRequest>,
    /// The watcher whose creation is in flight.
    creating: Option<usize>,
    stream: Option<Stream>,
    /// The index of the endpoint that is tried next.
    next_endpoint: usize,
    updates: VecDeque<WatchUpdate>,
    /// Whether the token was rejected since the last successful creation.
    token_rejected: bool,
    /// Whether to reopen a stream that was closed because there is no leader.
    waits_for_leader: bool,
}

/// A message for one watcher.
pub struct WatchUpdate {
    /// The number of the watcher.
    pub watcher: usize,
    /// Events, a progress notification, or the cancellation.
    pub answer: WatchResponse,
}

struct Watcher {
    /// The user's request, with the first revision that was not seen yet.
    request: WatchCreateRequest,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    New,
    /// With the id that the server has given it on this stream.
    Running(i64),
    Ended,
}

enum QueuedRequest {
    Create(usize),
    Progress,
}

struct Stream {
    requests: UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl Watchers {
    /// Creates an empty set of watchers.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            watchers: Vec::new(),
            queue: VecDeque::new(),
            creating: None,
            stream: None,
            next_endpoint: 0,
            updates: VecDeque::new(),
            token_rejected: false,
            waits_for_leader: false,
        }
    }

    /// Creates one watcher for a long-running command. It survives the loss of the leader, and
    /// requests progress notifications so that it does not resume at a compacted revision.
    pub fn lasting(client: Client, request: WatchCreateRequest) -> Self {
        let mut watchers = Self { waits_for_leader: true, ..Self::new(client) };
        watchers.add(WatchCreateRequest { progress_notify: true, ..request });
        watchers
    }

    /// Adds a watcher.
    pub fn add(&mut self, request: WatchCreateRequest) {
        self.queue.push_back(QueuedRequest::Create(self.watchers.len()));
        self.watchers.push(Watcher { request, state: State::New });
        self.send_queued();
    }

    /// Requests a progress notification for all watchers.
    pub fn ask_progress(&mut self) {
        self.queue.push_back(QueuedRequest::Progress);
        self.send_queued();
    }

    /// Waits for the next message, or forever if no watcher is left. This is cancel safe.
    pub async fn next(&mut self) -> WatchUpdate {
        loop {
            if let Some(update) = self.updates.pop_front() {
                return update;
            }
            if self.watchers.iter().all(|watcher| watcher.state == State::Ended) {
                std::future::pending::<()>().await;
            }
            let Some(stream) = &mut self.stream else {
                self.open().await;
                continue;
            };
            match stream.responses.message().await {
                Ok(Some(response)) => self.on_response(response),
                Ok(None) => self.stream_ended(None).await,
                Err(status) => self.stream_ended(Some(status)).await,
            }
        }
    }

    async fn open(&mut self) {
        let Connected { channel, place } = match self.client.connect(self.next_endpoint).await {
            Ok(connected) => connected,
            Err(status) => return self.stream_ended(Some(status)).await,
        };
        self.next_endpoint = place;
        self.queue_creations();
        let (requests, outgoing) = unbounded_channel();
        // Queue the first request now, because some servers send nothing until they get one.
        self.creating = send_until_creation(&self.watchers, &mut self.queue, &requests);
        let outgoing = client::with_leader(UnboundedReceiverStream::new(outgoing));
        let mut service = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        // A member that is not ready would block the call indefinitely.
        let timeout = self.client.failover_timeout().unwrap_or(Duration::MAX);
        let Ok(opened) = tokio::time::timeout(timeout, service.watch(outgoing)).await else {
            return self.stream_ended(None).await;
        };
        match opened {
            Ok(responses) => {
                self.stream = Some(Stream { requests, responses: responses.into_inner() });
            }
            Err(status) => self.stream_ended(Some(status)).await,
        }
    }

    /// Queues the creation of all watchers, for a new stream.
    fn queue_creations(&mut self) {
        self.creating = None;
        self.queue.retain(|queued| matches!(queued, QueuedRequest::Progress));
        for (number, watcher) in self.watchers.iter_mut().enumerate().rev() {
            if watcher.state != State::Ended {
                watcher.state = State::New;
                self.queue.push_front(QueuedRequest::Create(number));
            }
        }
    }

    fn send_queued(&mut self) {
        if let (Some(stream), None) = (&self.stream, self.creating) {
            let requests = &stream.requests;
            self.creating = send_until_creation(&self.watchers, &mut self.queue, requests);
        }
    }

    /// Handles a closed stream. A permanent error cancels all watchers. So does a missing leader,
    /// if the server has already waited for one and `waits_for_leader` is not set.
    async fn stream_ended(&mut self, status: Option<Status>) {
        self.stream = None;
        self.next_endpoint += 1;
        // A new stream is rejected without a wait, either before or after its response headers.
        let is_new = !self.watchers.iter().any(|it| matches!(it.state, State::Running(_)));
        let retries = is_new || self.waits_for_leader;
        match status.filter(|status| !(retries && is_leaderless(status))) {
            Some(status) if self.retry_with_new_token(status.message()) => {}
            Some(status) if !self.client.is_transient(&status) || is_leaderless(&status) => {
                for number in 0..self.watchers.len() {
                    self.cancel(number, error_text(&status));
                }
            }
            Some(_) | None => tokio::time::sleep(client::PAUSE).await,
        }
    }

    fn on_response(&mut self, response: WatchResponse) {
        if response.created {
            self.on_created(response);
            self.send_queued();
            return;
        }
        if response.canceled && self.retry_with_new_token(&response.cancel_reason) {
            self.stream = None;
            return;
        }
        for (number, watcher) in self.watchers.iter_mut().enumerate() {
            let State::Running(id) = watcher.state else { continue };
            if response.watch_id == ALL_WATCHERS || response.watch_id == id {
                watcher.advance(&response);
                self.updates.push_back(WatchUpdate { watcher: number, answer: response.clone() });
            }
        }
    }

    fn on_created(&mut self, response: WatchResponse) {
        let Some(number) = self.creating.take() else { return };
        if response.canceled && self.retry_with_new_token(&response.cancel_reason) {
            self.stream = None;
            return;
        }
        if response.canceled {
            self.cancel(number, response.cancel_reason);
            return;
        }
        self.token_rejected = false;
        let watcher = &mut self.watchers[number];
        watcher.state = State::Running(response.watch_id);
        if watcher.request.start_revision == 0 {
            watcher.request.start_revision = client::revision(response.header) + 1;
        }
    }

    /// Discards a rejected token and returns true, unless the previous token was rejected too.
    fn retry_with_new_token(&mut self, reason: &str) -> bool {
        let is_first = !self.token_rejected && self.client.drop_refused_token(reason);
        self.token_rejected |= is_first;
        is_first
    }

    /// Cancels a watcher with a locally generated response, which has no header.
    fn cancel(&mut self, number: usize, cancel_reason: String) {
        let watcher = &mut self.watchers[number];
        if watcher.state == State::Ended {
            return;
        }
        watcher.state = State::Ended;
        let response = WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() };
        self.updates.push_back(WatchUpdate { watcher: number, answer: response });
    }
}

impl Watcher {
    fn advance(&mut self, response: &WatchResponse) {
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        if response.canceled {
            self.state = State::Ended;
        } else if let Some(kv) = last {
            self.request.start_revision = kv.mod_revision + 1;
        } else {
            // A progress notification: all events up to this revision were delivered.
            let next = client::revision(response.header) + 1;
            self.request.start_revision = next.max(self.request.start_revision);
        }
    }
}

/// Sends queued requests up to and including the first creation, and returns its watcher.
fn send_until_creation(
    watchers: &[Watcher],
    queue: &mut VecDeque<QueuedRequest>,
    requests: &UnboundedSender<WatchRequest>,
) -> Option<usize> {
    while let Some(queued) = queue.pop_front() {
        let (union, creating) = match queued {
            QueuedRequest::Create(number) => {
                (RequestUnion::CreateRequest(watchers[number].request.clone()), Some(number))
            }
            QueuedRequest::Progress => {
                (RequestUnion::ProgressRequest(WatchProgressRequest {}), None)
            }
        };
        // If the stream is closed, the next read reports the error.
        let _ = requests.send(WatchRequest { request_union: Some(union) });
        if creating.is_some() {
            return creating;
        }
    }
    None
}
