//! Reads the rest of an HTTP/1 request whose handler has stopped reading.
//!
//! hyper would close the connection instead, without announcing that (RFC 9112, section 9.6). The
//! client's next request would then fail, and so could the current one, although it was applied.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http::header::EXPECT;
use http::{Request, Version};
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::runtime::Handle;
use tokio::time::timeout;

/// The connection is closed if the body takes longer.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The body of a request.
pub struct DrainedBody {
    /// Only `drop` takes it.
    body: Option<Incoming>,
    /// Closes the connection. `None` if the body needs no draining.
    close: Option<Box<dyn FnOnce() + Send + Sync>>,
}

impl DrainedBody {
    /// Wraps the body of a request that has just arrived. For an HTTP/1 body, `closer` provides a
    /// function that is dropped at its end. If the draining fails, it is called instead, because
    /// hyper would not cancel the handler.
    pub fn wrap<C: FnOnce() + Send + Sync + 'static>(
        mut request: Request<Incoming>,
        closer: impl FnOnce() -> C,
    ) -> Request<Self> {
        if request.version() == Version::HTTP_2 || request.body().is_end_stream() {
            return request.map(|body| Self { body: Some(body), close: None });
        }
        if request.headers().contains_key(EXPECT) {
            // This sends `100 Continue`, before which no data is delivered. Otherwise the client
            // might omit the body, and its next request would be drained instead.
            let _ = request.body_mut().frame().now_or_never();
        }
        request.map(|body| Self { body: Some(body), close: Some(Box::new(closer())) })
    }
}

impl Body for DrainedBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(body).poll_frame(context));
        if !matches!(frame, Some(Ok(_))) {
            self.close = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Incoming::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Incoming::size_hint).unwrap_or_default()
    }
}

impl Drop for DrainedBody {
    fn drop(&mut self) {
        let Some(close) = self.close.take() else { return };
        if let Some(body) = self.body.take()
            && !body.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async move {
                if !matches!(timeout(DRAIN_TIMEOUT, drain(body)).await, Ok(Ok(()))) {
                    close();
                }
            });
        }
    }
}

async fn drain(mut body: Incoming) -> Result<(), hyper::Error> {
    while body.frame().await.transpose()?.is_some() {}
    Ok(())
}
