//! Tests of the proxy. The test process acts as member 0, and holds both ends of each connection.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::sync::Arc;
use std::time::Duration;

use rustix::process::getpgrp;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use super::{Forwarder, Groups, Rules};
use crate::ports;

const SOON: Duration = Duration::from_secs(10);
const NOTHING: Duration = Duration::from_millis(150);

struct Ends {
    forwarder: Forwarder,
    listener: TcpListener,
    way: u16,
}

/// Starts a listener behind a proxy, and registers this process as member 0.
async fn ends() -> Ends {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let groups = Groups::new(1);
    groups.set(0, Some(u32::try_from(getpgrp().as_raw_nonzero().get()).unwrap()));
    let peer = listener.local_addr().unwrap().port();
    let way = ports::row(None, 1).unwrap();
    let forwarder = Forwarder::start(&[(way, peer)], Arc::new(groups)).await.unwrap();
    Ends { forwarder, listener, way }
}

impl Ends {
    async fn connect(&self) -> (TcpStream, TcpStream) {
        let near = TcpStream::connect(("127.0.0.1", self.way)).await.unwrap();
        let (far, _) = timeout(SOON, self.listener.accept()).await.unwrap().unwrap();
        (near, far)
    }
}

async fn hear(stream: &mut TcpStream, length: usize) -> Vec<u8> {
    let mut heard = vec![0; length];
    timeout(SOON, stream.read_exact(&mut heard)).await.unwrap().unwrap();
    heard
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn bytes_arrive_in_order_in_both_directions_and_so_does_the_end() {
    let ends = ends().await;
    let (mut near, mut far) = ends.connect().await;
    let long: Vec<u8> = (0..3_000_000_u32).map(|n| n.to_le_bytes()[n as usize % 3]).collect();
    let (sent, heard) = tokio::join!(near.write_all(&long), hear(&mut far, long.len()));
    sent.unwrap();
    assert!(heard == long);
    far.write_all(b"answer").await.unwrap();
    assert_eq!(hear(&mut near, 6).await, b"answer");
    near.shutdown().await.unwrap();
    assert_eq!(timeout(SOON, far.read(&mut [0; 8])).await.unwrap().unwrap(), 0);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_refused_link_ends_its_connections_and_takes_no_new_ones_until_it_is_mended() {
    let ends = ends().await;
    let (mut near, _far) = ends.connect().await;
    ends.forwarder.obey(Rules { refused: [(0, 0)].into(), ..Rules::default() });
    assert!(matches!(timeout(SOON, near.read(&mut [0; 8])).await.unwrap(), Ok(0) | Err(_)));
    let mut late = TcpStream::connect(("127.0.0.1", ends.way)).await.unwrap();
    assert!(matches!(timeout(SOON, late.read(&mut [0; 8])).await.unwrap(), Ok(0) | Err(_)));
    assert!(timeout(NOTHING, ends.listener.accept()).await.is_err());
    ends.forwarder.obey(Rules::default());
    let (mut near, mut far) = ends.connect().await;
    near.write_all(b"back").await.unwrap();
    assert_eq!(hear(&mut far, 4).await, b"back");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_held_link_says_nothing_and_loses_nothing() {
    let ends = ends().await;
    let (mut near, mut far) = ends.connect().await;
    ends.forwarder.obey(Rules { held: [(0, 0)].into(), ..Rules::default() });
    near.write_all(b"later").await.unwrap();
    assert!(timeout(NOTHING, far.read(&mut [0; 8])).await.is_err());
    ends.forwarder.obey(Rules::default());
    assert_eq!(hear(&mut far, 5).await, b"later");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_slow_link_delays_and_does_not_narrow() {
    const DELAY: Duration = Duration::from_millis(200);
    let ends = ends().await;
    let (mut near, mut far) = ends.connect().await;
    ends.forwarder.obey(Rules { slow: [(0, 0)].into(), delay: DELAY, ..Rules::default() });
    let begin = Instant::now();
    for _ in 0..10 {
        near.write_all(b"x").await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    hear(&mut far, 10).await;
    assert!(begin.elapsed() >= DELAY);
    // One delay for all of them, not one for each.
    assert!(begin.elapsed() < 5 * DELAY, "{:?}", begin.elapsed());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_stranger_is_not_let_through() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = listener.local_addr().unwrap().port();
    let way = ports::row(None, 1).unwrap();
    let nobody = Arc::new(Groups::new(1));
    let _forwarder = Forwarder::start(&[(way, peer)], nobody).await.unwrap();
    let mut near = TcpStream::connect(("127.0.0.1", way)).await.unwrap();
    assert!(matches!(timeout(SOON, near.read(&mut [0; 8])).await.unwrap(), Ok(0) | Err(_)));
    assert!(timeout(NOTHING, listener.accept()).await.is_err());
}
