//! Streams that wait their turn on a slow connection are not stalled, and delay no other client.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use quorate_core::api::etcdserverpb::{PutRequest, PutResponse, RangeRequest, RangeResponse};

use crate::common::proxy::Proxy;
use crate::common::raw::{Connection, Stream};
use crate::common::{Server, wait};
use crate::large_store::{all, evicted};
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
    let (member, _) = evicted(96 << 20).await;
    let mut connection = connect(&member, |bytes| throttle(&IS_SLOW, bytes)).await;
    let range = RangeRequest { limit: 2, ..all() };
    let mut unread = call(&mut connection, "KV/Range", &range).await;
    unread.accepted().await.unwrap();
    let mut reads = Vec::new();
    for _ in 0..110 {
        let mut read = call(&mut connection, "KV/Range", &range).await;
        reads.push(tokio::spawn(async move { read.next::<RangeResponse>().await.map(drop) }));
    }
    let canceled = || metric(&member, "quorate_responses_canceled_total");
    wait("a cancellation", || {
        std::thread::sleep(Duration::from_millis(200));
        (canceled() > 0.0).then_some(())
    });
    tokio::time::sleep(Duration::from_secs(2)).await; // The others began slightly later.
    IS_SLOW.store(false, Relaxed);
    for read in reads {
        read.await.unwrap().unwrap();
    }
    assert!(
        unread.next::<RangeResponse>().await.unwrap_err().message().contains("stopped reading")
    );
}
