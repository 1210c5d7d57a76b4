//! Clients of the gRPC proxy share a connection and streams to a member, but one that misbehaves
//! must not affect the others.

use bytes::Bytes;
use quorate_core::api::etcdserverpb::{
    RangeRequest, RangeStreamResponse, TxnResponse, WatchResponse,
};
use tonic::Code;

use crate::common::front::ProxyProcess;
use crate::common::raw::Connection;
use crate::common::watch::{Stream, one};
use crate::common::{Client, SOON, Server, http_post_with, wait};

/// Starts a member and a proxy, and watches `k` through the proxy.
async fn watched(flags: &[&str]) -> (Server, ProxyProcess, Stream) {
    let mut member = Server::single();
    member.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&member.client_url], flags);
    let mut stream = Stream::open(&proxy.url()).await;
    stream.watch(one("k")).await;
    (member, proxy, stream)
}

async fn assert_event_arrives(proxy: &ProxyProcess, stream: &mut Stream) {
    let client = Client::connect(&proxy.url()).await;
    tokio::time::timeout(SOON, client.put("k", "")).await.expect("the put timed out").unwrap();
    stream.events(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_responses_do_not_block_other_clients() {
    let (member, proxy, mut witness) = watched(&[]).await;
    let (client, value) = (member.client().await, "v".repeat(500_000));
    for n in 0..16 {
        client.put(&format!("r{n}"), &value).await.unwrap();
    }
    let mut unread = Vec::new();
    for _ in 0..6 {
        let mut connection = Connection::open(&proxy.url()).await;
        let mut stream = connection.stream("KV/RangeStream").await;
        stream.send(&RangeRequest { key: "r".into(), range_end: "s".into(), ..Default::default() });
        stream.finish();
        stream.next::<RangeStreamResponse>().await.unwrap();
        unread.push((connection, stream));
    }
    assert_event_arrives(&proxy, &mut witness).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_or_oversized_watch_request_fails_only_its_stream() {
    let (_member, proxy, mut witness) = watched(&[]).await;
    let mut connection = Connection::open(&proxy.url()).await;
    let mut garbled = connection.stream("Watch/Watch").await;
    garbled.begin(11, &Bytes::from_static(&[0xff; 11]));
    let end = garbled.next::<WatchResponse>().await.unwrap_err().message();
    assert!(end.contains("varint"), "{end}");
    let mut large = Stream::open(&proxy.url()).await;
    large.create(one(&"k".repeat(512 << 10)));
    assert_eq!(large.next().await.unwrap_err().code(), Code::ResourceExhausted);
    assert_event_arrives(&proxy, &mut witness).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_streamed_ranges_are_limited() {
    let mut member = Server::cluster(3).remove(0); // Without a quorum, calls block.
    member.start();
    wait("its port", || member.try_get("/livez").ok());
    let proxy = ProxyProcess::start("grpc-proxy", &[&member.client_url], &[]);
    let client = Client::connect(&proxy.url()).await.kv;
    let range = RangeRequest { key: "r".into(), ..Default::default() };
    let start_range = |_| Box::pin(async { client.clone().range_stream(range.clone()).await });
    let first =
        tokio::time::timeout(SOON, futures_util::future::select_all((0..257).map(start_range)))
            .await;
    assert_eq!(first.unwrap().0.unwrap_err().message(), "etcdserver: too many requests");
}

#[tokio::test(flavor = "multi_thread")]
async fn non_grpc_requests_do_not_reach_the_member() {
    let mut member = Server::single().with("--enable-v2");
    member.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&member.client_url], &["--namespace=app/"]);
    let mut connection = Connection::open(&proxy.url()).await;
    let mut call = connection.stream("/v2/keys/outside?value=x").await;
    call.send(&RangeRequest::default());
    call.finish();
    assert!(
        call.next::<TxnResponse>().await.unwrap_err().message().contains("expected an etcd gRPC")
    );
    assert_eq!(member.get("/v2/keys/outside").0, 404);
    let headers = format!("Content-Type: application/grpc\r\nX: {}", "x".repeat(100_000));
    http_post_with(&proxy.url(), "/etcdserverpb.KV/Range", &headers, "\0\0\0\0\0");
    assert!(!proxy.log().contains("failing over to another member"), "{}", proxy.log());
}

/// Together, these requests exceed the budget for large requests.
#[tokio::test(flavor = "multi_thread")]
async fn incomplete_large_requests_share_a_budget_as_on_a_member() {
    let (_member, proxy, mut witness) = watched(&[]).await;
    let (mut connection, mut calls) = (Connection::open(&proxy.url()).await, Vec::new());
    for _ in 0..18 {
        let mut call = connection.stream("KV/Txn").await;
        call.begin(2_000_000, &Bytes::from_static(&[0x12, 0]));
        calls.push(Box::pin(async move { call.next::<TxnResponse>().await }));
    }
    let (first, _, _unfinished) = futures_util::future::select_all(calls).await;
    assert_eq!(first.unwrap_err().message(), "etcdserver: too many requests");
    assert_event_arrives(&proxy, &mut witness).await;
}

/// Together, the prefixes of these events exceed a client's limit of unread bytes.
#[tokio::test(flavor = "multi_thread")]
async fn the_prefix_of_a_namespace_does_not_count_as_unread() {
    let namespace = format!("--namespace={}", "n".repeat(60_000));
    let (_member, proxy, mut stream) = watched(&[&namespace]).await;
    for _ in 0..20 {
        assert_event_arrives(&proxy, &mut stream).await;
    }
}
