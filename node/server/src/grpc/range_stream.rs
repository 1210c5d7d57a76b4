//! RangeStream: a range that is read, encoded and sent page by page.
//!
//! The next page is read when the client has taken the previous one. So a stream holds the
//! references of one page, whatever the size of its range and the pace of its client.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream;
use http::{Request, Response};
use quorate_common::grpc::protocol::status;
use quorate_common::grpc::request_body::RequestBody;
use quorate_core::api::{Failure, RequestError};
use quorate_core::router::{
    Call, Next, Request as RouterRequest, Response as RouterResponse, Route,
};
use quorate_core::store::{LazyMessage, RecordResponse, ValuesRemoved};
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataMap;

use super::unary::{receive, success};
use super::{caller, unexpected};
use crate::diagnostics::slow::{Report, Stopwatch, Summary};
use crate::member::Member;
use crate::member::delivery::Delivery;
use crate::responses::{self, Client, FailureMode, Pieces, Pinned, Ticket};

/// The protobuf tag of the `RangeResponse` in a message of the stream.
const RESPONSE: u8 = 0x0a;

/// A stream in progress. Dropping it reports the call.
struct Pages {
    member: Arc<Member>,
    /// Set once the first page is read.
    ticket: Option<Arc<Ticket>>,
    page: Option<Pieces>,
    /// The call, until its last page is read.
    route: Option<Route>,
    report: Report,
}

/// Starts a stream for a request of at most `limit` bytes. An error before the first page has no body.
pub(crate) async fn serve(
    member: Arc<Member>,
    request: Request<RequestBody>,
    limit: usize,
    client: Client,
) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let caller = caller(&member, &MetadataMap::from_headers(head.headers), &head.extensions);
    let call = Call { caller, request: RouterRequest::RangeStream(receive(body, limit).await?) };
    let summary = Summary::of_call(&call.request);
    let route = Some(member.calls().begin(call).await.map_err(status)?);
    let report = Report::of_stream(summary);
    let mut pages = Box::new(Pages { member, ticket: None, page: None, route, report });
    let mut delivery = Delivery::new(Some(client));
    let mut first = pages.read_page(&mut delivery).await.map_err(status)?;
    let ticket = delivery.reservation.into_ticket(&pages.member.responses);
    ticket.start_stream(first.as_ref().map_or(0, LazyMessage::held_memory));
    let pinned = match first.as_mut().and_then(LazyMessage::take_pin) {
        Some(pin) => Pinned::Pin(pin),
        None if pages.route.is_some() => Pinned::Body,
        None => Pinned::Nothing,
    };
    pages.ticket = Some(Arc::clone(&ticket));
    pages.begin_page(first);
    let body = responses::into_body(stream::try_unfold(pages, Pages::next_piece));
    Ok(success(responses::supervise_and_hold(body, ticket, pinned, FailureMode::Retryable)))
}

impl Pages {
    /// Reads the next page, if there is one.
    async fn read_page(&mut self, delivery: &mut Delivery) -> Result<Option<LazyMessage>, Failure> {
        let Some(mut route) = self.route.take() else { return Ok(None) };
        let (member, mut stopwatch) = (&self.member, Stopwatch::new());
        let result = member.calls().advance(&mut route, None, delivery, &mut stopwatch).await;
        self.report.add_step(&stopwatch, result.err());
        result?;
        let (found, header) = if route.next() == Next::Send {
            (self.route.insert(route).page(), None)
        } else {
            let response = member.calls().finish(&mut route);
            member.metrics.keys.count_read(&response);
            let RouterResponse::Range(found) = response else {
                unexpected("streamed range", &response)
            };
            let header = member.header().at(found.revision());
            (found, Some(header))
        };
        self.report.add_page(found.pairs(), found.encoded_len(header));
        let message = found.into_message(header).into_field(RESPONSE);
        Ok(Some(responses::framed(message).expect("a page is small")))
    }

    fn begin_page(&mut self, page: Option<LazyMessage>) {
        let (member, ticket) = (Arc::clone(&self.member), self.ticket.clone());
        self.page = page.map(|page| Pieces::new(member, page, ticket, FailureMode::Retryable));
    }

    async fn next_piece(mut self: Box<Self>) -> Result<Option<(Bytes, Box<Self>)>, Status> {
        while let Some(page) = &mut self.page {
            if let Some(piece) = page.next().await? {
                return Ok(Some((piece, self)));
            }
            let page = self.read_page(&mut Delivery::new(None)).await;
            self.begin_page(page.map_err(|failure| match failure {
                // The revision was readable when the stream began.
                Failure::Refused(RequestError::Compacted) => {
                    FailureMode::Retryable.status(ValuesRemoved)
                }
                Failure::Refused(_) | Failure::Unavailable(_) => status(failure),
            })?);
        }
        Ok(None)
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        self.member.calls().record_call(&self.report);
    }
}
