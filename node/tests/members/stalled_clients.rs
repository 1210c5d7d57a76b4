//! A client that stops reading affects no other client, and no operator.

use quorate_core::api::etcdserverpb::*;

use crate::common::raw::{Connection, Stream};
use crate::common::{Server, wait};
use crate::large_store::{
    KEYS, all, assert_whole, delete_all, evicted, long_keys, send, value, watch,
};

pub(crate) fn metric(member: &Server, name: &str) -> f64 {
    let page = member.get("/metrics").1;
    let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no metric {name}")).parse().unwrap()
}

async fn stalled(member: &Server, method: &str, request: &impl prost::Message) -> Stream {
    let mut stream = send(member, method, request).await;
    stream.accepted().await.unwrap();
    stream
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_responses_are_canceled_when_another_waits_for_their_memory() {
    let (member, client) = evicted(5 << 20).await;
    let keys = long_keys(&client, 4).await;
    let mut watcher = watch(&member, "l", true).await;
    let mut read = stalled(&member, "KV/Range", &all()).await;
    let mut write = stalled(&member, "KV/DeleteRange", &delete_all(true)).await;
    // A stream that starts while large responses wait stays in the small pool, and is not canceled.
    for stream in [&mut watcher, &mut read, &mut write] {
        stream.started().await.unwrap();
    }
    // Each takes the memory of a stalled response, and then stalls too.
    let mut waiting = vec![stalled(&member, "KV/Range", &keys).await];
    for count in [1.0, 2.0] {
        waiting.push(send(&member, "KV/Range", &keys).await);
        let is_waiting = || metric(&member, "quorate_responses_waiting") == count;
        wait("the response to wait", || is_waiting().then_some(()));
    }
    client.put("small", "value").await.unwrap();
    assert_eq!(client.get("small").await.unwrap().as_deref(), Some("value"));

    let canceled = || metric(&member, "quorate_responses_canceled_total");
    wait("four cancellations", || (canceled() >= 4.0).then_some(()));
    assert_eq!(waiting[1].next::<RangeResponse>().await.unwrap().kvs.len(), 4);
    let cause = "the response was canceled because the client stopped reading: retry the request";
    assert_eq!(read.next::<RangeResponse>().await.unwrap_err().message(), cause);
    let error = write.next::<DeleteRangeResponse>().await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: request timed out");
    assert_eq!(watcher.next::<WatchResponse>().await.map(drop).unwrap_err().message(), cause);
    let log = member.log();
    let line = log.lines().find(|line| line.contains("a client has stopped reading"));
    assert!(line.is_some_and(|line| line.contains("remote=127.0.0.1:")), "{log}");

    drop(waiting);
    wait("release", || (metric(&member, "quorate_response_memory_bytes") == 0.0).then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unread_gets_use_response_memory_but_block_no_other_connection() {
    let (member, client) = evicted(4 << 20).await;
    client.put("medium", &"m".repeat(100_000)).await.unwrap();
    let (mut connection, mut unread) = (Connection::open(&member.client_url).await, Vec::new());
    for _ in 0..200 {
        let mut stream = connection.stream("KV/Range").await;
        stream.send(&RangeRequest { key: "medium".into(), ..Default::default() });
        stream.finish();
        unread.push(stream);
    }
    wait("gets to wait", || (metric(&member, "quorate_responses_waiting") >= 150.0).then_some(()));
    assert!(metric(&member, "quorate_response_memory_bytes") < f64::from(2 << 20));
    assert_eq!(client.get("medium").await.unwrap().map(|value| value.len()), Some(100_000));
    assert_whole(&client.range(all()).await.unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_and_defragmentation_neither_wait_for_readers_nor_fail_them() {
    let (member, mut client) = evicted(64 << 20).await;
    let (mut previous, mut plain) =
        (watch(&member, "l", true).await, watch(&member, "l", false).await);
    let mut reader = stalled(&member, "KV/Range", &all()).await;
    let mut pages = stalled(&member, "KV/RangeStream", &all()).await;
    let mut backup = stalled(&member, "Maintenance/Snapshot", &SnapshotRequest {}).await;
    let mut writer = stalled(&member, "KV/DeleteRange", &delete_all(true)).await;
    let revision = client.put("other", "").await.unwrap();
    client.kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();
    client.maintenance.defragment(DefragmentRequest {}).await.unwrap();
    let in_use = || metric(&member, "etcd_mvcc_db_total_size_in_use_in_bytes");
    let retained = || metric(&member, "quorate_retained_bytes");
    wait("the history to be removed", || (in_use() < 1e6).then_some(()));
    assert!(retained() > 20e6);

    assert_whole(&reader.next().await.unwrap());
    let deleted = writer.next::<DeleteRangeResponse>().await.unwrap().prev_kvs;
    assert!(deleted.into_iter().map(|kv| kv.value).eq((0..KEYS).map(value)));
    assert_eq!(plain.next::<WatchResponse>().await.unwrap().events.len(), KEYS);
    let events = previous.next::<WatchResponse>().await.unwrap().events;
    assert!(events.into_iter().map(|event| event.prev_kv.unwrap().value).eq((0..KEYS).map(value)));
    let mut streamed = Vec::new();
    while let Ok(page) = pages.next::<RangeStreamResponse>().await {
        streamed.extend(page.range_response.unwrap().kvs);
    }
    assert!(streamed.into_iter().map(|kv| kv.value).eq((0..KEYS).map(value)));
    while backup.next::<SnapshotResponse>().await.unwrap().remaining_bytes > 0 {}
    drop(backup);
    wait("the values to be released", || (retained() == 0.0).then_some(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_range_report_includes_its_value_loads() {
    let mut member = Server::single()
        .with("--value-cache-bytes=0")
        .with("--warning-unary-request-duration=1ns")
        .with("--metrics=extensive");
    member.run();
    let client = member.client().await;
    for n in 0..4 {
        client.put(&format!("k{n}"), &value(n)).await.unwrap();
    }
    wait("eviction", || (metric(&member, "quorate_value_cache_bytes") == 0.0).then_some(()));
    let is_logged = || member.log().lines().any(|line| line.contains("response count=4"));
    let timed = || metric(&member, "etcd_server_range_duration_seconds_count{success=\"true\"}");
    client.get("none").await.unwrap();
    let before = timed();
    let mut list = stalled(&member, "KV/Range", &all()).await;
    assert!(!is_logged() && timed() == before);
    assert_eq!(list.next::<RangeResponse>().await.unwrap().kvs.len(), 4);
    wait("the report", || (is_logged() && timed() == before + 1.0).then_some(()));
    assert_eq!(metric(&member, "quorate_value_cache_misses_total"), 4.0);
    let mut pages = send(&member, "KV/RangeStream", &RangeRequest { limit: 3, ..all() }).await;
    while pages.next::<RangeStreamResponse>().await.is_ok() {}
    wait("the stream's report", || member.log().contains("response count=3").then_some(()));
    client.put("cached", "v").await.unwrap();
    client.get("cached").await.unwrap();
    assert!(
        metric(&member, "quorate_value_cache_hits_total")
            + metric(&member, "quorate_value_cache_misses_total")
            == 8.0
    );
}
