//! Watchers on one stream, which are created again on a new stream if that one breaks.
//!
//! ```text
//!  New --create--> requested --created--> Runs --canceled--> Ended
//!   ^                                      |
//!   +----- the stream broke: again, from the revision after the last one seen
//! ```
//!
//! If the server refuses to create a watcher, its answer does not say which one. So at most one
//! creation is under way, and later requests wait in a queue.
//!
//! Invariants:
//! - W1. A watcher that is created again starts at the revision after the last one that it has
//!   seen: in an event, in a progress message, or, if it was to start with the next change, in the
//!   answer to its creation. So it misses no event and gets none twice (semantics WA-11, WA-24).
//! - W2. The message that ends a watcher is the last one for it.
//!
//! The server checks the token of the user again for each new watcher, and it may have expired by
//! then: the first refusal of a token only leads to a new stream, with a new login.
//!
//! **Departure**: etcdctl also gives up if the next member that it connects to knows no leader yet.
//!
//! Not here: what is done with the messages (`node/cli/src/ctl/watch.rs`).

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
const EVERYONE: i64 = -1;

/// Watchers, numbered from zero in the order in which they were added.
pub struct Watchers {
    client: Client,
    watchers: Vec<Watcher>,
    orders: VecDeque<Order>,
    /// The watcher whose creation is under way.
    creating: Option<usize>,
    stream: Option<Stream>,
    /// The index of the endpoint that is tried next.
    place: usize,
    news: VecDeque<News>,
    /// Whether the token was refused since the last creation.
    is_refused: bool,
    /// Whether a stream that ends for want of a leader is opened again.
    waits_for_leader: bool,
}

/// A message for one watcher.
pub struct News {
    /// The number of the watcher.
    pub watcher: usize,
    /// Events, progress, or the end.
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
    Runs(i64),
    Ended,
}

enum Order {
    Create(usize),
    Progress,
}

struct Stream {
    requests: UnboundedSender<WatchRequest>,
    answers: Streaming<WatchResponse>,
}

impl Watchers {
    /// Begins without watchers.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            watchers: Vec::new(),
            orders: VecDeque::new(),
            creating: None,
            stream: None,
            place: 0,
            news: VecDeque::new(),
            is_refused: false,
            waits_for_leader: false,
        }
    }

    /// One watcher of a command that runs for long. It outlasts a time without a leader, and hears of progress, so that
    /// a new stream does not begin in history that is compacted.
    pub fn lasting(client: Client, request: WatchCreateRequest) -> Self {
        let mut watchers = Self { waits_for_leader: true, ..Self::new(client) };
        watchers.add(WatchCreateRequest { progress_notify: true, ..request });
        watchers
    }

    /// Adds a watcher.
    pub fn add(&mut self, request: WatchCreateRequest) {
        self.orders.push_back(Order::Create(self.watchers.len()));
        self.watchers.push(Watcher { request, state: State::New });
        self.send_orders();
    }

    /// Asks for a progress message to all watchers.
    pub fn ask_progress(&mut self) {
        self.orders.push_back(Order::Progress);
        self.send_orders();
    }

    /// Waits for the next message; for ever, if no watcher is left. The future can be dropped
    /// without losing a message.
    pub async fn next(&mut self) -> News {
        loop {
            if let Some(news) = self.news.pop_front() {
                return news;
            }
            if self.watchers.iter().all(|watcher| watcher.state == State::Ended) {
                std::future::pending::<()>().await;
            }
            let Some(stream) = &mut self.stream else {
                self.open().await;
                continue;
            };
            match stream.answers.message().await {
                Ok(Some(answer)) => self.take(answer),
                Ok(None) => self.stream_ended(None).await,
                Err(status) => self.stream_ended(Some(status)).await,
            }
        }
    }

    async fn open(&mut self) {
        let Connected { channel, place } = match self.client.connect(self.place).await {
            Ok(connected) => connected,
            Err(status) => return self.stream_ended(Some(status)).await,
        };
        self.place = place;
        self.queue_creations();
        let (requests, outgoing) = unbounded_channel();
        // With the first request, because some servers do not answer at all before one.
        self.creating = send_until_creation(&self.watchers, &mut self.orders, &requests);
        let outgoing = client::with_leader(UnboundedReceiverStream::new(outgoing));
        let mut service = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        // A member that is not ready lets it wait for as long as that takes.
        let patience = self.client.patience().unwrap_or(Duration::MAX);
        let Ok(opened) = tokio::time::timeout(patience, service.watch(outgoing)).await else {
            return self.stream_ended(None).await;
        };
        match opened {
            Ok(answers) => {
                self.stream = Some(Stream { requests, answers: answers.into_inner() });
            }
            // There is no leader at the moment: the next endpoint is tried.
            Err(status) if is_leaderless(&status) => self.stream_ended(None).await,
            Err(status) => self.stream_ended(Some(status)).await,
        }
    }

    /// Queues the creation of all watchers, for a new stream.
    fn queue_creations(&mut self) {
        self.creating = None;
        self.orders.retain(|order| matches!(order, Order::Progress));
        for (number, watcher) in self.watchers.iter_mut().enumerate().rev() {
            if watcher.state != State::Ended {
                watcher.state = State::New;
                self.orders.push_front(Order::Create(number));
            }
        }
    }

    fn send_orders(&mut self) {
        if let (Some(stream), None) = (&self.stream, self.creating) {
            let requests = &stream.requests;
            self.creating = send_until_creation(&self.watchers, &mut self.orders, requests);
        }
    }

    /// Handles the end of the stream. Errors that are not transient end all watchers. So does a
    /// missing leader, unless they wait for one: the server has waited before it ended the stream.
    async fn stream_ended(&mut self, status: Option<Status>) {
        self.stream = None;
        self.place += 1;
        match status.filter(|status| !(self.waits_for_leader && is_leaderless(status))) {
            Some(status) if self.is_first_refusal(status.message()) => {}
            Some(status) if !self.client.is_transient(&status) || is_leaderless(&status) => {
                for number in 0..self.watchers.len() {
                    self.refuse(number, error_text(&status));
                }
            }
            Some(_) | None => tokio::time::sleep(client::PAUSE).await,
        }
    }

    fn take(&mut self, answer: WatchResponse) {
        if answer.created {
            self.take_created(answer);
            self.send_orders();
            return;
        }
        for (number, watcher) in self.watchers.iter_mut().enumerate() {
            let State::Runs(id) = watcher.state else { continue };
            if answer.watch_id == EVERYONE || answer.watch_id == id {
                watcher.advance(&answer);
                self.news.push_back(News { watcher: number, answer: answer.clone() });
            }
        }
    }

    fn take_created(&mut self, answer: WatchResponse) {
        let Some(number) = self.creating.take() else { return };
        if answer.canceled && self.is_first_refusal(&answer.cancel_reason) {
            self.stream = None;
            return;
        }
        if answer.canceled {
            self.refuse(number, answer.cancel_reason);
            return;
        }
        self.is_refused = false;
        let watcher = &mut self.watchers[number];
        watcher.state = State::Runs(answer.watch_id);
        if watcher.request.start_revision == 0 {
            watcher.request.start_revision = client::revision(answer.header) + 1;
        }
    }

    /// Whether the token of the user was refused, but not twice in a row.
    fn is_first_refusal(&mut self, reason: &str) -> bool {
        let is_first = !self.is_refused && self.client.drop_refused_token(reason);
        self.is_refused |= is_first;
        is_first
    }

    /// Ends a watcher with a message that does not come from a server, and so has no header.
    fn refuse(&mut self, number: usize, cancel_reason: String) {
        let watcher = &mut self.watchers[number];
        if watcher.state == State::Ended {
            return;
        }
        watcher.state = State::Ended;
        let answer = WatchResponse { canceled: true, cancel_reason, ..WatchResponse::default() };
        self.news.push_back(News { watcher: number, answer });
    }
}

impl Watcher {
    fn advance(&mut self, answer: &WatchResponse) {
        let last = answer.events.last().and_then(|event| event.kv.as_ref());
        if answer.canceled {
            self.state = State::Ended;
        } else if let Some(pair) = last {
            self.request.start_revision = pair.mod_revision + 1;
        } else {
            // A progress message: all events up to here have come.
            let next = client::revision(answer.header) + 1;
            self.request.start_revision = next.max(self.request.start_revision);
        }
    }
}

/// Sends requests up to the first creation; the next ones wait for its answer.
fn send_until_creation(
    watchers: &[Watcher],
    orders: &mut VecDeque<Order>,
    requests: &UnboundedSender<WatchRequest>,
) -> Option<usize> {
    while let Some(order) = orders.pop_front() {
        let (union, creating) = match order {
            Order::Create(number) => {
                (RequestUnion::CreateRequest(watchers[number].request.clone()), Some(number))
            }
            Order::Progress => (RequestUnion::ProgressRequest(WatchProgressRequest {}), None),
        };
        // If the stream is closed, the error comes with the next answer.
        let _ = requests.send(WatchRequest { request_union: Some(union) });
        if creating.is_some() {
            return creating;
        }
    }
    None
}
