//! Responds to HTTP/1 clients that shut down their sending side after the request, as `nc -N` and
//! some load balancers' health checks do.
//!
//! The server cannot distinguish such a client from one that has disconnected. So the end of the
//! input is hidden from the HTTP library until the response is sent, for at most `GRACE`. Requests
//! that can wait indefinitely are canceled immediately, as in etcd: otherwise a client that has
//! disconnected could still acquire a lock.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use http::{Request, Response, Uri, Version};
use http_body_util::BodyExt;
use tokio::time::{Sleep, sleep};
use tonic::body::Body;

use crate::http::profile::PROFILE;
use crate::http::response::values;

/// Longer than the timeout of a request.
const GRACE: Duration = Duration::from_secs(10);
/// The path suffixes of requests that can wait indefinitely.
const UNBOUNDED: [&str; 5] = ["/watch", "/lock/lock", "/campaign", "/observe", PROFILE];

/// The pending responses of a connection.
#[derive(Clone, Default)]
pub(crate) struct Responses(Arc<Shared>);

#[derive(Default)]
struct Shared {
    pending: AtomicUsize,
    reader: AtomicWaker,
}

/// Delays the end of the input until it is dropped.
pub(crate) struct PendingResponse(Responses);

/// The end of a connection's input.
#[derive(Default)]
pub(crate) struct HalfClose {
    pub responses: Responses,
    grace: Option<Pin<Box<Sleep>>>,
}

impl Responses {
    /// Registers a request, if it is to outlive the end of the input.
    pub(crate) fn begin<B>(&self, request: &Request<B>) -> Option<PendingResponse> {
        if request.version() == Version::HTTP_2 || is_unbounded(request.uri()) {
            return None;
        }
        self.0.pending.fetch_add(1, Ordering::AcqRel);
        Some(PendingResponse(self.clone()))
    }
}

fn is_unbounded(uri: &Uri) -> bool {
    let is_v2_watch = values(uri.query().unwrap_or_default(), "wait").any(|wait| wait != "false");
    is_v2_watch || UNBOUNDED.iter().any(|suffix| uri.path().ends_with(suffix))
}

/// Keeps a guard until the library has consumed the body.
pub(super) fn keep_until_sent(
    guard: impl Send + 'static,
    response: Response<Body>,
) -> Response<Body> {
    // Unlike the other adapters, `map_err` preserves the length of the body.
    let keep = move |error| {
        let _guard = &guard;
        error
    };
    response.map(|body| Body::new(body.map_err(keep)))
}

impl PendingResponse {
    /// Stays pending until the library has consumed the body.
    pub(crate) fn until_sent(self, response: Response<Body>) -> Response<Body> {
        keep_until_sent(self, response)
    }
}

impl Drop for PendingResponse {
    fn drop(&mut self) {
        let Shared { pending, reader } = &*self.0.0;
        pending.fetch_sub(1, Ordering::AcqRel);
        reader.wake();
    }
}

impl HalfClose {
    /// Called at the end of the input. Waits until the library may see it.
    pub(crate) fn poll_end(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Shared { pending, reader } = &*self.responses.0;
        reader.register(context.waker());
        if pending.load(Ordering::Acquire) == 0 {
            return Poll::Ready(());
        }
        self.grace.get_or_insert_with(|| Box::pin(sleep(GRACE))).as_mut().poll(context)
    }
}
