//! Embedded members: clusters, restarts and failures within one process.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use bytes::Bytes;
use quorate_common::grpc::stubs::etcdserverpb::cluster_client::ClusterClient;
use quorate_common::grpc::stubs::etcdserverpb::kv_client::KvClient;
use quorate_core::api::etcdserverpb::{
    MemberRemoveRequest, PutRequest, RangeRequest, ResponseHeader,
};
use tempfile::{TempDir, tempdir};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::*;
use crate::supervisor::critical;

fn channel(server: &Server) -> Channel {
    Channel::from_shared(server.client_urls()[0].clone()).unwrap().connect_lazy()
}

async fn put(server: &Server, value: impl Into<Bytes>) -> Result<ResponseHeader, Status> {
    let put = PutRequest { key: "key".into(), value: value.into(), ..Default::default() };
    Ok(KvClient::new(channel(server)).put(put).await?.into_inner().header.unwrap())
}

async fn get(server: &Server) -> Bytes {
    let get = RangeRequest { key: "key".into(), ..Default::default() };
    let response = retry(async || KvClient::new(channel(server)).range(get.clone()).await).await;
    response.into_inner().kvs.remove(0).value
}

/// Repeats a request that an election interrupted.
async fn retry<T>(request: impl AsyncFn() -> Result<T, Status>) -> T {
    for _ in 0..10 {
        match request().await {
            Err(status) if status.code() == Code::Unavailable => {}
            result => return result.unwrap(),
        }
    }
    panic!("the cluster stays unavailable")
}

async fn single(directory: &TempDir) -> Server {
    let server = Server::start(Config::new("a", directory)).unwrap();
    server.ready().await.unwrap();
    server
}

fn reserve() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

async fn cluster(directory: &TempDir) -> [Server; 3] {
    let members = ["a", "b", "c"].map(|name| (name, reserve()));
    let urls = members.each_ref().map(|(name, (_, url))| (*name, url.clone()));
    let servers = members.map(|(name, (listener, _))| {
        let config = Config::new(name, directory.path().join(name))
            .peer_listener(listener)
            .initial_cluster(urls.clone())
            .flag("strict-reconfig-check", "false");
        Server::start(config).unwrap()
    });
    for server in &servers {
        server.ready().await.unwrap();
    }
    servers
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_replicate_and_a_removal_stops_only_one() {
    let directory = tempdir().unwrap();
    let [a, b, c] = cluster(&directory).await;
    let id = retry(async || put(&c, "value").await).await.member_id;
    // A retry finds no such member if only the response was lost.
    retry(async || {
        match ClusterClient::new(channel(&a)).member_remove(MemberRemoveRequest { id }).await {
            Err(status) if status.code() == Code::NotFound => Ok(None),
            result => result.map(Some),
        }
    })
    .await;
    assert_eq!(c.stopped().await.kind(), ErrorKind::Removed);
    assert_eq!([get(&a).await, get(&b).await], ["value"; 2]);
    let again = Server::start(Config::new("c", directory.path().join("c"))).unwrap();
    assert_eq!(again.stopped().await.kind(), ErrorKind::Removed);
    assert_eq!([a.shutdown(), b.shutdown()], [Ok(()), Ok(())]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_restarts_on_its_ports_with_its_data() {
    let directory = tempdir().unwrap();
    let server = single(&directory).await;
    put(&server, "value").await.unwrap();
    let config = Config::new("a", &directory)
        .client_url(&server.client_urls()[0])
        .peer_url(&format!("http://{}", server.peer_addrs()[0]));
    let supervisor = Arc::downgrade(&server.supervisor);
    drop(server);
    assert_eq!(supervisor.strong_count(), 0, "each thread holds a reference");
    let server = Server::start(config).unwrap();
    server.ready().await.unwrap();
    assert_eq!(get(&server).await, "value");
    assert_eq!(server.shutdown(), Ok(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn members_have_separate_metrics() {
    let directories = [tempdir().unwrap(), tempdir().unwrap()];
    let (busy, idle) = (single(&directories[0]).await, single(&directories[1]).await);
    put(&busy, "value").await.unwrap();
    for (server, puts) in [(busy, 1), (idle, 0)] {
        let mut stream = TcpStream::connect(server.client_addrs()[0]).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).unwrap();
        assert!(text.contains(&format!("\netcd_mvcc_put_total {puts}\n")), "{text}");
    }
}

#[tokio::test]
async fn startup_errors_have_kinds() {
    let (used, free) = (tempdir().unwrap(), tempdir().unwrap());
    let server = single(&used).await;
    let config = || Config::new("b", &free);
    let missing = free.path().join("missing");
    let tls = config().flag("cert-file", &missing).flag("key-file", &missing);
    for (config, kind) in [
        (config().flag("no-such-flag", "1"), ErrorKind::Config),
        (config().flag("enable-pprof", "true"), ErrorKind::Config),
        (config().client_url(&server.client_urls()[0]), ErrorKind::Listen),
        (tls.client_url("https://127.0.0.1:0"), ErrorKind::Tls),
        (Config::new("b", &used), ErrorKind::DataDirLocked),
    ] {
        assert_eq!(Server::start(config).unwrap_err().kind(), kind);
    }
    let without_peers = Server::start(config().join_existing()).unwrap();
    assert_eq!(without_peers.ready().await.unwrap_err().kind(), ErrorKind::Startup);
}

#[test]
fn shutdown_interrupts_the_wait_for_peers() {
    for state in ["new", "existing"] {
        let (directory, (silent, url)) = (tempdir().unwrap(), reserve());
        let config = Config::new("a", &directory)
            .initial_cluster([("a", "http://127.0.0.1:0"), ("b", &url)])
            .flag("initial-cluster-state", state);
        let server = Server::start(config).unwrap();
        let _request = silent.accept().unwrap();
        assert_eq!(server.shutdown(), Ok(()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wal_error_reaches_the_handle_and_loses_no_write() {
    let directory = tempdir().unwrap();
    let server = single(&directory).await;
    let mut acknowledged = put(&server, "value").await.unwrap().revision;
    // The open segment stays writable, but a directory has the name of the next one.
    let segments = (1..10).map(|n| directory.path().join(format!("member/wal/{n:016x}.wal")));
    let obstacles = Vec::from_iter(segments.filter(|path| !path.exists()));
    obstacles.iter().for_each(|path| fs::create_dir(path).unwrap());
    while let Ok(header) = put(&server, vec![0; 1 << 20]).await {
        acknowledged = header.revision;
        assert!(acknowledged < 100, "the WAL never needed another segment");
    }
    assert_eq!(server.stopped().await.kind(), ErrorKind::Storage);
    obstacles.iter().for_each(|path| fs::remove_dir(path).unwrap());
    assert!(put(&single(&directory).await, "value").await.unwrap().revision > acknowledged);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_in_a_thread_or_task_stops_the_member() {
    let directory = tempdir().unwrap();
    for in_task in [false, true] {
        let server = single(&directory).await;
        let supervisor = Arc::clone(&server.supervisor);
        let inject = move || {
            if in_task {
                let runtime = supervisor.runtime("test", 1).unwrap();
                let task = runtime.spawn(critical(async { panic!("injected") }));
                assert!(runtime.block_on(task).is_err());
            } else {
                supervisor.run(|| panic!("injected"));
            }
        };
        thread::spawn(inject).join().unwrap();
        assert_eq!(server.stopped().await.kind(), ErrorKind::Panicked);
        assert_eq!(server.shutdown().unwrap_err().kind(), ErrorKind::Panicked);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failure_also_stops_the_backup_thread() {
    let (directory, archive) = (tempdir().unwrap(), tempdir().unwrap());
    let config = Config::new("a", &directory).flag("backup-url", archive.path());
    let server = Server::start(config).unwrap();
    server.ready().await.unwrap();
    server.supervisor.record(|| ErrorKind::Storage.with("injected"));
    assert_eq!(server.shutdown().unwrap_err().kind(), ErrorKind::Storage);
    put(&single(&directory).await, "value").await.unwrap();
}
