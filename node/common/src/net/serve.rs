//! Serves one connection, as HTTP/2 or HTTP/1 by its first bytes, and screens each request.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use futures_util::future::{AbortHandle, Abortable};
use http::{Request, Response, StatusCode, Version};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::server::graceful::Watcher;
use quorate_core::limits::{RECEIVING_BYTES, REQUEST_WINDOW, UNREAD_BYTES};
use socket2::SockRef;
use tonic::body::Body;

use super::connections::Slot;
use super::executor::{self, InConnection};
use super::hosts::Hosts;
use super::listener::{DrainedBody, Handler, Http2, Settings, Unprocessed};
use super::origins::Arrival;
use super::remote::Remote;
use super::wire::Wire;
use crate::http::response::{TEXT, with_type};
use crate::platform::set_tcp_notsent_lowat;
use crate::stream::Stream;

/// Bytes that a client may send on a stream before the server has read them.
const STREAM_WINDOW: u32 = REQUEST_WINDOW as u32;
/// The flow control window of a connection.
///
/// The HTTP/2 library charges 256 bytes per unread frame, and closes the connection when they total
/// half of this window. The window is large enough that one stream cannot trigger that, even with
/// 5-byte gRPC messages, and that large requests waiting for admission cannot exhaust it.
const CONNECTION_WINDOW: u32 = 256 << 20;
const _: () = assert!(CONNECTION_WINDOW as usize > UNREAD_BYTES + RECEIVING_BYTES);
const _: () = assert!(CONNECTION_WINDOW / 2 >= STREAM_WINDOW / 5 * 256);
/// How many requests a client may cancel at once before the HTTP/2 library assumes an attack and
/// closes the connection. etcd clients cancel many when a context is canceled.
const MAX_CANCELED_REQUESTS: usize = 65_536;
/// The limit for frames on closed streams, over a connection's lifetime. Clients cannot avoid them,
/// since they are in flight when a request is rejected early. But each uses memory until the client
/// reads the reset.
const MAX_LATE_FRAMES: usize = 65_536;
/// The maximum size of a request's headers and gRPC metadata: as much as its body may buffer.
const HEADER_BYTES: u32 = STREAM_WINDOW;
const _: () = assert!(2 * HEADER_BYTES as usize <= quorate_authority_filter::MAX_BLOCK_BYTES);
/// The maximum unsent bytes in a client's socket. With megabytes there, a slow client's progress
/// would be invisible, and its windows would stay closed until that data arrives.
const UNSENT_BYTES: u32 = 128 << 10;

pub(super) async fn serve_connection(
    (stream, slot): (Stream, Slot),
    arrival: Arrival,
    handler: impl Handler,
    Settings { metrics, http2, hosts, origins, .. }: Settings,
    watcher: Watcher,
) {
    let hosts = if stream.is_encrypted() { Hosts::default() } else { hosts };
    let remote = Arc::new(Remote::new(&stream, slot.number()));
    if let Some(socket) = stream.tcp().filter(|_| metrics.is_some()) {
        let _ = set_tcp_notsent_lowat(&SockRef::from(socket), UNSENT_BYTES);
    }
    let wire = Wire::new((stream, slot), metrics);
    let responses = wire.responses();
    let (traffic, flows) = (wire.traffic.clone(), wire.traffic.clone());
    traffic.identify(&remote);
    let io = TokioIo::new(wire);
    let (closer, closed) = AbortHandle::new_pair();
    let service = hyper::service::service_fn(move |request| {
        let (pending, flow) = (responses.begin(&request), flows.next_request());
        let serving = (request.version() != Version::HTTP_2).then(|| flows.serve_http1());
        let request = DrainedBody::wrap(request, || {
            let (receiving, closer) = (flows.serve_http1(), closer.clone());
            move || {
                closer.abort();
                drop(receiving);
            }
        });
        let admitted = match oversized_head(&request).or_else(|| hosts.refusal(&request)) {
            None => origins.admit(&request, arrival),
            Some(rejection) => Err(rejection),
        };
        let response = admitted.map(|readers| (handler.handle(request, &remote, flow), readers));
        async move {
            let response = match response {
                Ok((response, readers)) => {
                    let Ok(mut response) = response.await;
                    readers.allow(response.headers_mut());
                    response
                }
                Err(rejection) => *rejection,
            };
            if response.extensions().get::<Unprocessed>().is_some() {
                return Err(h2::Error::from(h2::Reason::REFUSED_STREAM));
            }
            let response = match serving {
                Some(serving) => serving.until_sent(response),
                None => response,
            };
            Ok(match pending {
                Some(pending) => pending.until_sent(response),
                None => response,
            })
        }
    });
    let connection = builder(http2).serve_connection_with_upgrades(io, service).into_owned();
    let mut connection = pin!(watcher.watch(connection));
    let connection = poll_fn(|context| {
        let polled = connection.as_mut().poll(context);
        traffic.skip_rejected();
        polled
    });
    if let Ok(Err(error)) = Abortable::new(executor::run(connection), closed).await {
        tracing::debug!("connection closed: {error}");
    }
}

/// Rejects HTTP/1 headers above the limit. hyper's own limit is higher, and depends on its reads.
fn oversized_head<B>(request: &Request<B>) -> Option<Box<Response<Body>>> {
    if request.version() == Version::HTTP_2 {
        return None;
    }
    let target = request.uri().path_and_query().map_or(0, |it| it.as_str().len());
    let fields = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len());
    if target + fields.sum::<usize>() <= HEADER_BYTES as usize {
        return None;
    }
    let reason = format!("the request's headers exceed {HEADER_BYTES} bytes\n");
    Some(Box::new(with_type(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, TEXT, reason)))
}

fn builder(limits: Http2) -> auto::Builder<InConnection> {
    let mut builder = auto::Builder::new(InConnection);
    // Some scripts match header names case-sensitively.
    builder.http1().title_case_headers(true);
    // See `header_timeout.rs`.
    builder.http1().header_read_timeout(None);
    builder
        .http2()
        .timer(TokioTimer::new())
        // No gRPC client reads the date, and it would be in every response.
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(HEADER_BYTES)
        .max_concurrent_streams(limits.streams)
        .max_pending_accept_reset_streams(MAX_CANCELED_REQUESTS)
        .max_local_error_reset_streams(MAX_LATE_FRAMES)
        .keep_alive_interval(limits.ping)
        .keep_alive_timeout(limits.patience);
    builder
}
