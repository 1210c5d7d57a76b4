//! Long polling for changes: `GET /v2/keys/PATH?wait=true`.
//!
//! The headers are sent immediately with the current index, so the client knows that it will miss
//! nothing. The event follows when it occurs. After five minutes, the response ends without one and
//! the client retries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::{Response, StatusCode};
use http_body_util::StreamBody;
use hyper::body::Frame;
use quorate_common::http::response::json as page;
use quorate_core::api::{Failure, V2Response};
use quorate_core::router::{Request as RouterRequest, Response as RouterResponse, V2Wait};
use quorate_core::store::V2WatcherId;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use tonic::body::Body;

use super::Session;
use super::keys::{add_headers, failure, json, rejected};
use crate::member::Member;
use crate::metrics::v2;

/// Matches etcd's limit.
const MAX_WAIT: Duration = Duration::from_secs(300);
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(300);

struct Waiter {
    session: Session,
    wait: V2Wait,
    id: V2WatcherId,
    /// The index of the first event that may match.
    wakeups: mpsc::Receiver<u64>,
    /// The result of the last check, if it has not been sent yet.
    pending: Option<V2Response>,
    deadline: Instant,
    /// Whether to continue after the first event.
    is_stream: bool,
    has_ended: bool,
    _counted: v2::WaitGuard,
}

/// Wakes the watchers of each change. All watchers check their access again after an auth change,
/// and often enough to keep their tokens alive.
pub(crate) async fn wake_watchers(member: Arc<Member>, token_ttl: Duration) {
    let mut changes = member.v2_changes.subscribe();
    let interval = (token_ttl / 3).clamp(MIN_CHECK_INTERVAL, MAX_WAIT);
    let mut next_check = Instant::now() + interval;
    let mut checked_auth = None;
    while !*changes.borrow_and_update() {
        {
            let store = member.store();
            let mut watchers = member.v2_watchers.lock();
            watchers.announce(&store, wake);
            let auth = Some((store.auth().revision(), store.auth().is_enabled()));
            if auth != checked_auth || next_check <= Instant::now() {
                watchers.wakers().for_each(|waker| wake(waker, store.v2_index() + 1));
                checked_auth = auth;
                next_check = Instant::now() + interval;
            }
        }
        let _ = timeout_at(next_check, changes.changed()).await;
    }
    member.v2_watchers.lock().wakers().for_each(|waker| wake(waker, 0));
}

/// If an earlier wakeup is still unread, the watcher finds this event from there.
fn wake(waker: &mpsc::Sender<u64>, index: u64) {
    let _ = waker.try_send(index);
}

/// Serves a request with `wait=true`.
pub(crate) async fn serve(session: Session, wait: V2Wait, is_stream: bool) -> Response<Body> {
    let (waker, wakeups) = mpsc::channel(1);
    let id = session.member.v2_watchers.lock().add(&wait.path, wait.recursive, waker);
    let _counted = session.member.v2_counts.begin_wait();
    let deadline = Instant::now() + MAX_WAIT;
    let (pending, has_ended) = (None, false);
    let mut waiter =
        Waiter { session, wait, id, wakeups, pending, deadline, is_stream, has_ended, _counted };
    let first = match waiter.check().await {
        Ok(first) => first,
        Err(error) => return failure(&error, waiter.session.member.store().v2_index()),
    };
    if let Err(rejection) = &first.outcome {
        return rejected(rejection, first.index);
    }
    let (index, member) = (first.index, Arc::clone(&waiter.session.member));
    waiter.pending = Some(first);
    let events = stream::unfold(waiter, |mut waiter| async move {
        let event = waiter.next().await?;
        Some((Ok::<_, Status>(Frame::data(event)), waiter))
    });
    let mut response = page(StatusCode::OK, Body::new(StreamBody::new(events)));
    add_headers(&mut response, &member, index);
    response
}

impl Waiter {
    /// Checks for the next event. Permissions are verified each time.
    async fn check(&mut self) -> Result<V2Response, Failure> {
        match self.session.call(RouterRequest::V2Wait(self.wait.clone())).await? {
            RouterResponse::V2(result) => {
                self.wait.since = result.next_watch_index(self.wait.since);
                Ok(*result)
            }
            other => crate::grpc::unexpected("v2 request", &other),
        }
    }

    /// Returns the next event as JSON, or `None` to end the response.
    async fn next(&mut self) -> Option<Bytes> {
        while !self.has_ended {
            let result = match self.pending.take() {
                Some(result) => result,
                None => {
                    if *self.session.member.v2_changes.borrow() {
                        return None;
                    }
                    let index = timeout_at(self.deadline, self.wakeups.recv()).await.ok()??;
                    self.wait.since = self.wait.since.max(index);
                    self.check().await.ok()?
                }
            };
            // An error means that the client lagged beyond the retained history, and must start
            // over.
            if let Some(event) = result.outcome.ok()? {
                self.has_ended = !self.is_stream;
                // There may be more already.
                self.pending = if self.is_stream { Some(self.check().await.ok()?) } else { None };
                return Some(json(&event).into());
            }
        }
        None
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.session.member.v2_watchers.lock().remove(&self.id);
    }
}
