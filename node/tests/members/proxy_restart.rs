//! Calls through a proxy whose member fails. etcdctl and Kubernetes make watches require a leader.

use std::time::Duration;

use tokio::time::timeout;

use crate::common::cluster::start_all;
use crate::common::front::ProxyProcess;
use crate::common::watch::{Stream, one};
use crate::common::{Client, SOON, Server, wait};

async fn watch_through_proxy(member: &Server) -> (ProxyProcess, Stream) {
    let proxy = ProxyProcess::start("grpc-proxy", &[&member.client_url], &["--debug"]);
    let mut stream = Stream::open_with(&proxy.url(), true).await.unwrap();
    stream.watch(one("k")).await;
    (proxy, stream)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_survives_restarts_of_the_only_member() {
    let mut server = Server::single();
    server.run();
    let (proxy, mut stream) = watch_through_proxy(&server).await;
    let attempts = || proxy.log().matches("lost an upstream watch stream").count();
    for signal in ["TERM", "KILL"] {
        let before = attempts();
        server.stop(signal);
        wait("the proxy to keep retrying", || (attempts() > before + 4).then_some(()));
        server.run();
        server.client().await.put("k", signal).await.unwrap();
        assert_eq!(stream.events(1).await[0].kv.as_ref().unwrap().value, signal);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_fails_when_its_member_reports_no_leader() {
    let mut members = Server::cluster(2);
    start_all(&mut members);
    let (_proxy, mut stream) = watch_through_proxy(&members[0]).await;
    members[1].kill();
    assert_eq!(stream.next().await.unwrap_err().message(), "etcdserver: no leader");
}

/// The members are separate clusters here, so that a response shows which one sent it.
#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_requires_no_leader_follows_the_requests_to_another_member() {
    let mut pairs = [Server::cluster(2), Server::cluster(2)];
    pairs.iter_mut().for_each(|pair| start_all(pair));
    let urls = pairs.each_ref().map(|pair| pair[0].client_url.as_str());
    let proxy = ProxyProcess::start("grpc-proxy", &urls, &[]);
    let mut stream = Stream::open(&proxy.url()).await;
    let cluster = stream.watch(one("k")).await.header.unwrap().cluster_id;
    let first = pairs[0][0].client().await.status().await.unwrap().header.unwrap().cluster_id;
    pairs[usize::from(cluster != first)][1].kill();

    // This client always gives up before the member does.
    let client = Client::connect(&proxy.url()).await;
    let retry = async {
        while !matches!(timeout(Duration::from_secs(1), client.put("k", "v")).await, Ok(Ok(_))) {}
    };
    timeout(SOON, retry).await.unwrap();
    assert_eq!(stream.events(1).await[0].kv.as_ref().unwrap().value, "v");
}

/// As above, but the proxy gets no request that could show the failure.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_watch_leaves_a_member_without_a_quorum() {
    let mut pairs = [Server::cluster(2), Server::cluster(2)];
    pairs.iter_mut().for_each(|pair| start_all(pair));
    let urls = pairs.each_ref().map(|pair| pair[0].client_url.as_str());
    let proxy = ProxyProcess::start("grpc-proxy", &urls, &[]);
    let mut stream = Stream::open(&proxy.url()).await;
    let cluster = stream.watch(one("k")).await.header.unwrap().cluster_id;
    let first = pairs[0][0].client().await.status().await.unwrap().header.unwrap().cluster_id;
    pairs[usize::from(cluster != first)][1].kill();
    pairs[usize::from(cluster == first)][0].client().await.put("k", "v").await.unwrap();
    assert_eq!(stream.events(1).await[0].kv.as_ref().unwrap().value, "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_write_that_was_not_forwarded_gets_the_error_that_clients_retry() {
    let mut members = Server::cluster(2);
    start_all(&mut members);
    let proxy = ProxyProcess::start("grpc-proxy", &[&members[0].client_url], &[]);
    let client = Client::connect(&proxy.url()).await;
    client.put("k", "v").await.unwrap();
    let started_puts = |member: &Server| {
        let is_put = |line: &&str| line.contains("started_total") && line.contains(r#""Put""#);
        member.get("/metrics").1.lines().find(is_put).map(str::to_owned)
    };
    let before = started_puts(&members[0]);
    members[1].kill();
    let forwarded = tokio::spawn(async move { (client.put("k", "v").await, client) });
    wait("the put to arrive", || (started_puts(&members[0]) != before).then_some(()));
    members[0].kill();
    let (result, client) = forwarded.await.unwrap();
    assert!(result.unwrap_err().message().contains("may have been applied"));
    let unsent = client.put("k", "v").await.unwrap_err();
    assert_eq!(unsent.message(), "there is no connection available");
}
