//! Tests when buffered writes reach the other end of the socket.

use std::convert::Infallible;
use std::future::pending;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream as OtherEnd;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Full;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorate_core::limits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::task::{JoinSet, yield_now};

use super::*;
use crate::net::connections::Connections;
use crate::net::executor::{InConnection, run};

const HTTP2: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HTTP1: &[u8] = b"GET / HTTP/1.1\r\n\r\n";

fn both_ends() -> (Wire, OtherEnd) {
    let (near, far) = UnixStream::pair().unwrap();
    let slot = Connections::new("tests", limits::Connections::of_clients(1)).enter().unwrap();
    (Wire::new((Stream::Unix(near), slot), None), far.into_std().unwrap())
}

async fn connect_with(first: &[u8]) -> (Wire, OtherEnd) {
    let (mut wire, mut far) = both_ends();
    far.write_all(first).unwrap();
    wire.read_exact(&mut vec![0; first.len()]).await.unwrap();
    (wire, far)
}

/// Drains the socket, and returns the number of bytes read.
fn arrived(far: &mut OtherEnd) -> usize {
    let mut bytes = Vec::new();
    let end = far.read_to_end(&mut bytes);
    assert!(end.is_ok() || end.is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
    bytes.len()
}

async fn respond(wire: &mut Wire, times: usize) {
    for _ in 0..times {
        wire.write_all(&[7; 300]).await.unwrap();
        wire.flush().await.unwrap();
    }
}

#[tokio::test]
async fn buffer_is_sent_at_end_of_turn_even_if_only_a_read_follows() {
    let (mut wire, mut far) = connect_with(HTTP2).await;
    run(async {
        respond(&mut wire, 20).await;
        assert_eq!(arrived(&mut far), 0);
        tokio::select! {
            _ = wire.read_u8() => panic!("nothing was sent to it"),
            () = async { yield_now().await; yield_now().await } => {}
        }
    })
    .await;
    assert_eq!(arrived(&mut far), 20 * 300);
    assert_eq!(wire.write_buffer.capacity(), 0, "it is idle");
}

/// Timers fire only while the test yields.
#[tokio::test]
async fn frequent_ping_acks_wait_for_the_next_response_or_the_timer() {
    let (mut wire, mut far) = connect_with(HTTP2).await;
    let ack = [PING_ACK, &[7; 8]].concat();
    let mut acknowledge = async |wire: &mut Wire| {
        wire.write_all(&ack).await.unwrap();
        wire.flush().await.unwrap();
        arrived(&mut far)
    };
    assert_eq!(acknowledge(&mut wire).await, 17, "the first one");
    sleep(ACK_DELAY).await;
    assert_eq!(acknowledge(&mut wire).await, 17, "a rare one");
    wire.delayed_ack.last = Some(Instant::now() + Duration::from_secs(60));
    assert_eq!(acknowledge(&mut wire).await, 0);
    respond(&mut wire, 1).await;
    assert_eq!(acknowledge(&mut wire).await, 17 + 300);
    // The library only reads from here on, so the timer must wake it.
    let _reader = tokio::spawn(async move { wire.read_u8().await });
    let mut far = UnixStream::from_std(far).unwrap();
    let mut bytes = [0; 99];
    let late = tokio::time::timeout(Duration::from_secs(30), far.read(&mut bytes)).await;
    assert_eq!(late.unwrap().unwrap(), 17);
}

#[tokio::test]
async fn shutdown_flushes_the_buffer() {
    let (mut wire, mut far) = connect_with(HTTP2).await;
    run(async {
        respond(&mut wire, 2).await;
        wire.shutdown().await.unwrap();
    })
    .await;
    assert_eq!(arrived(&mut far), 2 * 300);
}

#[tokio::test]
async fn http1_is_not_buffered() {
    let (mut wire, mut far) = connect_with(HTTP1).await;
    run(respond(&mut wire, 1)).await;
    assert_eq!(arrived(&mut far), 300);
}

#[tokio::test]
async fn buffer_is_bounded_if_the_client_does_not_read() {
    let (mut wire, _far) = connect_with(HTTP2).await;
    let pause = async {
        for _ in 0..100 {
            yield_now().await;
        }
    };
    tokio::select! {
        () = run(respond(&mut wire, 100_000)) => panic!("30 MB were taken"),
        () = pause => assert!(wire.write_buffer.len() < FLUSH_THRESHOLD + 300),
    }
}

/// The windows exceed the socket's buffer, so it fills up repeatedly.
#[tokio::test(flavor = "multi_thread")]
async fn responses_of_all_sizes_arrive_whole_through_a_full_socket() {
    let body = |size: usize| (0..size).map(|at| (at % 251) as u8).collect::<Bytes>();
    let service = service_fn(move |request: Request<_>| async move {
        let Ok(size) = request.uri().path()[1..].parse() else { return pending().await };
        Ok::<_, Infallible>(Response::new(Full::new(body(size))))
    });
    let (wire, far) = both_ends();
    let server = http2::Builder::new(InConnection).serve_connection(TokioIo::new(wire), service);
    tokio::spawn(run(server));
    let mut client = h2::client::Builder::new();
    client.initial_window_size(8 << 20).initial_connection_window_size(64 << 20);
    let handshake = client.max_frame_size(1 << 20).handshake(UnixStream::from_std(far).unwrap());
    let (mut client, connection): (h2::client::SendRequest<Bytes>, _) = handshake.await.unwrap();
    tokio::spawn(connection);
    let mut get = |path: &str| {
        let request = Request::get(format!("http://member/{path}")).body(()).unwrap();
        client.send_request(request, true).unwrap().0
    };
    let _unanswered = get("never");
    let mut calls = JoinSet::new();
    for size in [1, 300, INITIAL_CAPACITY, FLUSH_THRESHOLD - 10, FLUSH_THRESHOLD, 1 << 20].repeat(5)
    {
        let response = get(&size.to_string());
        calls.spawn(async move {
            let (mut pieces, mut all) = (response.await.unwrap().into_body(), Vec::new());
            while let Some(piece) = pieces.data().await {
                all.extend(piece.unwrap());
            }
            assert!(all == body(size), "{} bytes of {size}", all.len());
        });
    }
    calls.join_all().await;
}

/// Reads what the other end has sent. Returns whether the connection then times out.
async fn times_out(wire: &mut Wire) -> bool {
    wire.header_timeout.limit = Duration::from_millis(10);
    let mut bytes = Vec::new();
    let read = tokio::time::timeout(Duration::from_millis(200), wire.read_to_end(&mut bytes)).await;
    read.is_ok_and(|read| read.unwrap_err().kind() == ErrorKind::TimedOut)
}

#[tokio::test]
async fn only_unfinished_headers_time_out() {
    let headers = |flags| [0, 0, 1, 1, flags, 0, 0, 0, 1, 0x82];
    let (whole, continued) = (&headers(4)[..], &headers(0)[..]);
    for (parts, expected) in [
        (vec![], false),
        (vec![&HTTP1[..9]], true),
        (vec![&HTTP2[..9]], true),
        (vec![HTTP2], false),
        (vec![HTTP2, &whole[..9]], true),
        (vec![HTTP2, continued], true),
        (vec![HTTP2, whole], false),
        (vec![HTTP2, whole, &whole[..9]], true),
        (vec![HTTP2, whole, continued], true),
    ] {
        let (mut wire, mut far) = both_ends();
        far.write_all(&parts.concat()).unwrap();
        assert_eq!(times_out(&mut wire).await, expected, "{parts:?}");
    }
}

#[tokio::test]
async fn an_http1_connection_may_send_a_body_slowly_and_then_stay_idle() {
    let (mut wire, mut far) = connect_with(HTTP1).await;
    let serving = wire.traffic.serve_http1();
    far.write_all(b"body").unwrap();
    assert!(!times_out(&mut wire).await);
    drop(serving);
    far.write_all(b"\r\n").unwrap();
    assert!(!times_out(&mut wire).await);
    far.write_all(b"GET").unwrap();
    assert!(times_out(&mut wire).await);
}
