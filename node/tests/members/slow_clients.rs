//! Streams that wait their turn on a slow connection are not stalled, and delay no other client.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::*;
use tokio::task::JoinHandle;

use crate::common::proxy::Proxy;
use crate::common::raw::{Connection, Stream};
use crate::common::{SOON, Server, wait};
use crate::large_store::{all, assert_whole, evicted, long_keys, send, value};
use crate::stalled_clients::metric;

/// Limits a link to 200 kB/s.
fn throttle(is_slow: &AtomicBool, bytes: &[u8]) {
    if is_slow.load(Relaxed) {
        std::thread::sleep(Duration::from_micros(5 * bytes.len() as u64));
    }
}

async fn connect(member: &Server, link: fn(&mut [u8])) -> Connection {
    let proxy = Proxy::filtering(member.client_url.replace("http://", ""), link);
    Connection::open(&format!("http://{}", proxy.address)).await
}

async fn call(connection: &mut Connection, method: &str, request: &impl Message) -> Stream {
    let mut stream = connection.stream(method).await;
    stream.send(request);
    stream.finish();
    stream
}

/// Waits for a reader. Its timeout begins here, because the test has throttled it until now.
async fn finished<T>(reader: JoinHandle<T>) -> T {
    tokio::time::timeout(SOON, reader).await.expect("timed out waiting for a response").unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_uploads_wait_their_turn_while_other_clients_write() {
    static IS_SLOW: AtomicBool = AtomicBool::new(true);
    let mut member = Server::single();
    member.run();
    let mut connection = connect(&member, |bytes| throttle(&IS_SLOW, bytes)).await;
    let value = "v".repeat(1_500_000);
    let put = PutRequest { key: "k".into(), value: value.clone().into(), ..Default::default() };
    let (message, mut uploads) = (Bytes::from(put.encode_to_vec()), Vec::new());
    // The lengths go first, so that the budget is full from the start.
    for _ in 0..25 {
        let mut upload = connection.stream("KV/Put").await;
        upload.begin(message.len(), &message.slice(..1));
        uploads.push(upload);
    }
    call(&mut connection, "KV/Range", &all()).await.accepted().await.unwrap();
    for upload in &mut uploads {
        upload.send_part(&message.slice(1..));
        upload.finish();
    }
    // This takes longer than a request may wait without progress.
    let received = || metric(&member, "etcd_network_client_grpc_received_bytes_total");
    wait("part of the uploads", || {
        std::thread::sleep(Duration::from_millis(200));
        (received() > 2e6).then_some(())
    });
    member.client().await.put("other", &value).await.unwrap();
    IS_SLOW.store(false, Relaxed);
    for mut upload in uploads {
        upload.next::<PutResponse>().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_response_with_a_closed_window_is_canceled_on_a_slow_connection() {
    static IS_SLOW: AtomicBool = AtomicBool::new(true);
    let (member, client) = evicted(8 << 20).await;
    let keys = long_keys(&client, 7).await;
    let mut connection = connect(&member, |bytes| throttle(&IS_SLOW, bytes)).await;
    let range = RangeRequest { limit: 2, ..all() };
    let mut unread = call(&mut connection, "KV/Range", &range).await;
    unread.accepted().await.unwrap();
    let mut reads = Vec::new();
    for _ in 0..110 {
        let mut read = call(&mut connection, "KV/Range", &range).await;
        reads.push(tokio::spawn(async move { read.read::<RangeResponse>().await.map(drop) }));
    }
    // At most one of these fits, even if they overtake the other requests.
    let waiting = [send(&member, "KV/Range", &keys).await, send(&member, "KV/Range", &keys).await];
    let canceled = || metric(&member, "quorate_responses_canceled_total");
    wait("a cancellation", || {
        std::thread::sleep(Duration::from_millis(200));
        (canceled() > 0.0).then_some(())
    });
    tokio::time::sleep(Duration::from_secs(2)).await; // The others began slightly later.
    drop(waiting);
    IS_SLOW.store(false, Relaxed);
    for read in reads {
        finished(read).await.unwrap();
    }
    assert!(
        unread.next::<RangeResponse>().await.unwrap_err().message().contains("stopped reading")
    );
}

/// Their values are ten times the response memory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_lists_delay_no_prompt_client_and_complete() {
    static IS_SLOW: AtomicBool = AtomicBool::new(true);
    const CAPACITY: usize = 24 << 20;
    let (member, mut client) = evicted(CAPACITY).await;
    let mut lists = Vec::new();
    for _ in 0..24 {
        let mut connection = connect(&member, |bytes| throttle(&IS_SLOW, bytes)).await;
        for (method, limit) in [("KV/Range", 2), ("KV/RangeStream", 1)].repeat(5) {
            let mut list = call(&mut connection, method, &RangeRequest { limit, ..all() }).await;
            lists.push(tokio::spawn(async move {
                let kvs = match method {
                    "KV/Range" => list.read::<RangeResponse>().await.unwrap().kvs,
                    _ => {
                        list.read::<RangeStreamResponse>()
                            .await
                            .unwrap()
                            .range_response
                            .unwrap()
                            .kvs
                    }
                };
                assert!(kvs.iter().map(|kv| kv.value.clone()).eq((0..limit as usize).map(value)));
            }));
        }
    }
    let reserved = || metric(&member, "quorate_response_memory_bytes") as usize;
    wait("the memory to fill", || (reserved() > CAPACITY / 2).then_some(()));

    assert_whole(&client.range(all()).await.unwrap());
    let put = PutRequest { key: "k47".into(), prev_kv: true, ..Default::default() };
    assert_eq!(client.kv.put(put).await.unwrap().into_inner().prev_kv.unwrap().value, value(47));
    let mut backup = client.maintenance.snapshot(SnapshotRequest {}).await.unwrap().into_inner();
    while backup.message().await.unwrap().is_some() {}
    assert!(reserved() <= CAPACITY * 5 / 4);
    assert!(lists.iter().filter(|list| !list.is_finished()).count() > 100);

    IS_SLOW.store(false, Relaxed);
    for list in lists {
        finished(list).await;
    }
    assert_eq!(metric(&member, "quorate_responses_canceled_total"), 0.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_warning_names_the_clients_whose_responses_fill_the_memory() {
    let (member, client) = evicted(4 << 20).await;
    let keys = long_keys(&client, 4).await;
    let _unread = [send(&member, "KV/Range", &keys).await, send(&member, "KV/Range", &keys).await];
    let is_warning = |line: &&str| line.contains("unread responses fill --response-memory-bytes");
    let line = wait("the warning", || member.log().lines().find(is_warning).map(str::to_owned));
    assert!(line.contains("127.0.0.1:"), "{line}");
}
