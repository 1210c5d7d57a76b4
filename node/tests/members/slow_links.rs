//! Peer links that are slow, reset or corrupting. The simulator checks their timing.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use crate::common::cluster::{assert_equal, leader, put_with_retry, start_all};
use crate::common::proxy::Proxy;
use crate::common::{Server, wait};

fn behind_proxies(filter: fn(&mut [u8])) -> (Vec<Server>, Vec<Proxy>) {
    let proxies = Mutex::new(Vec::new());
    let mut members = Server::cluster_by(3, |url| {
        let proxy = Proxy::filtering(url.strip_prefix("http://").unwrap().to_owned(), filter);
        let advertised = format!("http://{}", proxy.address);
        proxies.lock().unwrap().push(proxy);
        advertised
    });
    start_all(&mut members);
    (members, proxies.into_inner().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupted_frame_is_logged_counted_and_sent_again() {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    let (members, _proxies) = behind_proxies(|bytes| {
        if let Some(at) = bytes.windows(5).position(|part| part == b"=1200")
            && !IS_DONE.swap(true, Ordering::Relaxed)
        {
            bytes[at..at + 5].copy_from_slice(b"=0012");
        }
    });
    put_with_retry(&members[leader(&members).await].client().await, "k", "balance=1200").await;
    assert_equal(&members).await;
    let receiver = wait("the log line", || {
        members.iter().find(|it| it.log().contains("closed a peer stream: frame checksum"))
    });
    let is_counted = |line: &str| {
        line.starts_with("quorate_network_peer_checksum_failures_total{") && line.ends_with(" 1")
    };
    assert!(receiver.get("/metrics").1.lines().any(is_counted));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_crosses_connections_that_each_carry_only_a_part_of_it() {
    static CARRIED: AtomicUsize = AtomicUsize::new(0);
    let (members, proxies) = behind_proxies(|bytes| {
        CARRIED.fetch_add(bytes.len(), Ordering::Relaxed);
        std::thread::sleep(Duration::from_micros(2 * bytes.len() as u64));
    });
    let client = members[leader(&members).await].client().await;
    let put = tokio::spawn(async move { put_with_retry(&client, "k", &"x".repeat(1 << 20)).await });
    let mut resets = 0;
    wait("the put", || {
        if CARRIED.load(Ordering::Relaxed) > 400_000 {
            CARRIED.store(0, Ordering::Relaxed);
            proxies.iter().for_each(Proxy::disconnect_all);
            resets += 1;
        }
        put.is_finished().then_some(())
    });
    put.await.unwrap();
    assert!(resets > 0);
    assert_equal(&members).await;
}
