//! Watches that require a leader, as those of etcdctl and Kubernetes do, through a proxy.

use crate::common::cluster::start_all;
use crate::common::front::ProxyProcess;
use crate::common::watch::{Stream, one};
use crate::common::{Server, wait};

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
