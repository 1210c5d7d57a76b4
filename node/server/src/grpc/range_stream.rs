//! RangeStream: a range that is read, encoded and sent page by page.
//!
//! ```text
//!   the client takes a piece ---> the next one is encoded ---> .. ---> the next page is read
//! ```
//! Everything happens when the client has room for more. So whatever the size of the range and the pace
//! of the client, a stream holds one page, which is shared with the store, and one encoded piece of it.
//!
//! Not here: which page is next, and whether its caller may still see it (core's router).

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use quorate_common::grpc::protocol::status;
use quorate_common::grpc::request_body::Received;
use quorate_core::router::{
    Call, Next, Request as RouterRequest, Response as RouterResponse, Route,
};
use quorate_core::store::InParts;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;

use super::range::PairsMessage;
use super::unary::{receive, success};
use super::{caller, unexpected};
use crate::diagnostics::slow::Stopwatch;
use crate::member::Member;
use crate::member::queues::stream::trailers;

/// The body of an answer.
struct PagesBody {
    member: Arc<Member>,
    state: State,
}

enum State {
    /// The client takes a page.
    Sending(Box<Page>),
    /// The next one is read.
    Reading(Pin<Box<dyn Future<Output = Result<Box<Page>, Status>> + Send>>),
    Ended,
}

/// A page, and the call that goes on behind it; none after the last one.
struct Page {
    message: PairsMessage,
    rest: Option<Route>,
}

/// Begins a stream. `limit` is in bytes of the request. Until there is a page, the call can be refused
/// without one.
pub async fn answer(
    member: &Arc<Member>,
    request: Request<Received>,
    limit: usize,
) -> Result<Response<Body>, Status> {
    let page = begin(member, request, limit).await?;
    let body = PagesBody { member: Arc::clone(member), state: State::Sending(page) };
    Ok(success(Body::new(body.map_err(|never| match never {}))))
}

async fn begin(
    member: &Arc<Member>,
    request: Request<Received>,
    limit: usize,
) -> Result<Box<Page>, Status> {
    let (head, body) = request.into_parts();
    let caller = caller(member, &MetadataMap::from_headers(head.headers), &head.extensions);
    let call = Call { caller, request: RouterRequest::RangeStream(receive(body, limit).await?) };
    let route = member.begin(call).await.map_err(status)?;
    read_page(Arc::clone(member), route).await
}

/// Takes a call to its next page.
async fn read_page(member: Arc<Member>, mut route: Route) -> Result<Box<Page>, Status> {
    member.advance(&mut route, None, &mut Stopwatch::new()).await.map_err(status)?;
    if route.next() == Next::Send {
        let message = PairsMessage::of_stream(route.page(), None)?;
        return Ok(Box::new(Page { message, rest: Some(route) }));
    }
    let response = member.finish(&mut route);
    member.metrics.keys.count_read(&response);
    match response {
        RouterResponse::Range(found) => {
            let header = member.header().at(found.revision());
            let message = PairsMessage::of_stream(found, Some(header))?;
            Ok(Box::new(Page { message, rest: None }))
        }
        other => unexpected("streamed range", &other),
    }
}

impl PagesBody {
    fn end(&mut self, status: &Status) -> Frame<Bytes> {
        self.state = State::Ended;
        Frame::trailers(trailers(status))
    }
}

impl HttpBody for PagesBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        loop {
            match &mut self.state {
                State::Sending(page) => {
                    if let Some(piece) = page.message.piece() {
                        return Poll::Ready(Some(Ok(Frame::data(piece))));
                    }
                    let Some(route) = page.rest.take() else {
                        return Poll::Ready(Some(Ok(self.end(&Status::ok("")))));
                    };
                    let next = read_page(Arc::clone(&self.member), route);
                    self.state = State::Reading(Box::pin(next));
                }
                State::Reading(next) => match ready!(next.as_mut().poll(context)) {
                    Ok(page) => self.state = State::Sending(page),
                    Err(status) => return Poll::Ready(Some(Ok(self.end(&status)))),
                },
                State::Ended => return Poll::Ready(None),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.state, State::Ended)
    }
}
