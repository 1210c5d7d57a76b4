//! Tests of the proxy. The test process acts as member 0, and holds both ends of each connection.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

use std::sync::Arc;
use std::time::Duration;

use rustix::process::getpgrp;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};

use super::{Forwarder, ProcessGroups, Rules, Throttle};
use crate::ports;

const TIMEOUT: Duration = Duration::from_secs(10);
const QUIET_PERIOD: Duration = Duration::from_millis(150);

struct Fixture {
    forwarder: Forwarder,
    listener: TcpListener,
    proxy_port: u16,
}

/// Starts a listener behind a proxy, and registers this process as member 0.
async fn set_up() -> Fixture {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let groups = ProcessGroups::new(1);
    groups.set(0, Some(u32::try_from(getpgrp().as_raw_nonzero().get()).unwrap()));
    let peer = listener.local_addr().unwrap().port();
    let proxy_port = ports::find_range(None, 1).unwrap();
    let forwarder = Forwarder::start(&[(proxy_port, peer)], Arc::new(groups)).await.unwrap();
    Fixture { forwarder, listener, proxy_port }
}

impl Fixture {
    async fn connect(&self) -> (TcpStream, TcpStream) {
        let client = TcpStream::connect(("127.0.0.1", self.proxy_port)).await.unwrap();
        let (server, _) = timeout(TIMEOUT, self.listener.accept()).await.unwrap().unwrap();
        (client, server)
    }
}

async fn receive(stream: &mut TcpStream, length: usize) -> Vec<u8> {
    let mut received = vec![0; length];
    timeout(TIMEOUT, stream.read_exact(&mut received)).await.unwrap().unwrap();
    received
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn bytes_and_eof_are_relayed_in_order() {
    let fixture = set_up().await;
    let (mut client, mut server) = fixture.connect().await;
    let long: Vec<u8> = (0..3_000_000_u32).map(|n| n.to_le_bytes()[n as usize % 3]).collect();
    let (sent, received) = tokio::join!(client.write_all(&long), receive(&mut server, long.len()));
    sent.unwrap();
    assert!(received == long);
    server.write_all(b"answer").await.unwrap();
    assert_eq!(receive(&mut client, 6).await, b"answer");
    client.shutdown().await.unwrap();
    assert_eq!(timeout(TIMEOUT, server.read(&mut [0; 8])).await.unwrap().unwrap(), 0);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_blocked_link_closes_and_rejects_connections_until_it_is_restored() {
    let fixture = set_up().await;
    let (mut client, _server) = fixture.connect().await;
    fixture.forwarder.set_rules(Rules { blocked: [(0, 0)].into(), ..Rules::default() });
    assert!(matches!(timeout(TIMEOUT, client.read(&mut [0; 8])).await.unwrap(), Ok(0) | Err(_)));
    let mut late = TcpStream::connect(("127.0.0.1", fixture.proxy_port)).await.unwrap();
    assert!(matches!(timeout(TIMEOUT, late.read(&mut [0; 8])).await.unwrap(), Ok(0) | Err(_)));
    assert!(timeout(QUIET_PERIOD, fixture.listener.accept()).await.is_err());
    fixture.forwarder.set_rules(Rules::default());
    let (mut client, mut server) = fixture.connect().await;
    client.write_all(b"back").await.unwrap();
    assert_eq!(receive(&mut server, 4).await, b"back");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_stalled_link_buffers_data() {
    let fixture = set_up().await;
    let (mut client, mut server) = fixture.connect().await;
    fixture.forwarder.set_rules(Rules { stalled: [(0, 0)].into(), ..Rules::default() });
    client.write_all(b"later").await.unwrap();
    assert!(timeout(QUIET_PERIOD, server.read(&mut [0; 8])).await.is_err());
    fixture.forwarder.set_rules(Rules::default());
    assert_eq!(receive(&mut server, 5).await, b"later");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_slow_link_adds_latency_without_limiting_throughput() {
    const DELAY: Duration = Duration::from_millis(200);
    let fixture = set_up().await;
    let (mut client, mut server) = fixture.connect().await;
    fixture.forwarder.set_rules(Rules { slow: [(0, 0)].into(), delay: DELAY, ..Rules::default() });
    let begin = Instant::now();
    for _ in 0..10 {
        client.write_all(b"x").await.unwrap();
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    receive(&mut server, 10).await;
    assert!(begin.elapsed() >= DELAY);
    // One delay for all of them, not one for each.
    assert!(begin.elapsed() < 5 * DELAY, "{:?}", begin.elapsed());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_connection_from_a_non_member_is_dropped() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let peer = listener.local_addr().unwrap().port();
    let proxy_port = ports::find_range(None, 1).unwrap();
    let no_members = Arc::new(ProcessGroups::new(1));
    let _forwarder = Forwarder::start(&[(proxy_port, peer)], no_members).await.unwrap();
    let mut client = TcpStream::connect(("127.0.0.1", proxy_port)).await.unwrap();
    assert!(matches!(timeout(TIMEOUT, client.read(&mut [0; 8])).await.unwrap(), Ok(0) | Err(_)));
    assert!(timeout(QUIET_PERIOD, listener.accept()).await.is_err());
}

fn throttled(mbit_per_second: u32) -> Rules {
    Rules { throttled: [((0, 0), Throttle::new(mbit_per_second))].into(), ..Rules::default() }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn connections_share_the_rate_of_a_throttled_link() {
    let fixture = set_up().await;
    let mut connections = [fixture.connect().await, fixture.connect().await];
    let delay = Duration::from_millis(100);
    fixture.forwarder.set_rules(Rules { slow: [(0, 0)].into(), delay, ..throttled(1) });
    let data: Vec<u8> = (0..=250).cycle().take(25_000).collect();
    let begin = Instant::now();
    for (client, _) in &mut connections {
        client.write_all(&data).await.unwrap();
    }
    for (_, server) in &mut connections {
        assert!(receive(server, data.len()).await == data);
    }
    let expected = delay + Duration::from_millis(400);
    assert!((expected..4 * expected).contains(&begin.elapsed()), "{:?}", begin.elapsed());
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn a_backlog_blocks_no_other_connection_and_drains_when_the_link_is_restored() {
    let fixture = set_up().await;
    let (mut bulk_client, mut bulk_server) = fixture.connect().await;
    let (mut client, mut server) = fixture.connect().await;
    fixture.forwarder.set_rules(throttled(1));
    // At that rate, this takes longer than `TIMEOUT`.
    let data = vec![7; 3_000_000];
    let (sent, ()) = tokio::join!(bulk_client.write_all(&data), async {
        receive(&mut bulk_server, 1).await;
        client.write_all(b"ping").await.unwrap();
        timeout(TIMEOUT / 5, receive(&mut server, 4)).await.unwrap();
        fixture.forwarder.set_rules(Rules::default());
        receive(&mut bulk_server, data.len() - 1).await;
    });
    sent.unwrap();
}
