//! A single HTTP/1 request to a peer URL.

use bytes::Bytes;
use http::header::HOST;
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_common::net::tcp::describe;
use quorate_common::url::Url;

use crate::link::Dialer;

/// Sends a request on a new connection, which closes with the response. The caller bounds the time.
pub(crate) async fn send(
    (url, dialer): (&Url, &Dialer),
    method: Method,
    path: &str,
    body: Bytes,
) -> Result<Response<Incoming>, String> {
    let stream = TokioIo::new(dialer.open(url).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(|it| describe(&it))?;
    tokio::spawn(connection);
    let request = Request::builder().method(method).uri(path).header(HOST, url.authority());
    let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
    sender.send_request(request).await.map_err(|error| describe(&error))
}

/// Whether etcd serves this peer URL. Only etcd has the probing endpoint of its Raft transport.
pub(crate) async fn is_etcd(url: &Url, dialer: &Dialer) -> bool {
    let response = send((url, dialer), Method::GET, "/raft/probing", Bytes::new()).await;
    response.is_ok_and(|response| response.status() == StatusCode::OK)
}
