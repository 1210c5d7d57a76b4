//! Features of HTTP and gRPC that few clients use, on a member and through the gRPC proxy.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;
use quorate_core::api::etcdserverpb::watch_request::RequestUnion;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, PutRequest, PutResponse, WatchCreateRequest,
    WatchRequest, WatchResponse,
};
use serde_json::{Value, json};

use crate::common::front::ProxyProcess;
use crate::common::raw::{Connection, End, Stream};
use crate::common::{SOON, Server, http_get, http_post};

const GZIP: [(&str, &str); 1] = [("grpc-encoding", "gzip")];

fn member_and_proxy() -> (Server, ProxyProcess) {
    let mut server = Server::single();
    server.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&server.client_url], &[]);
    (server, proxy)
}

fn gzip(message: &impl Message, level: Compression) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(&message.encode_to_vec()).unwrap();
    encoder.finish().unwrap()
}

fn put(bytes: usize) -> PutRequest {
    PutRequest { key: "k".into(), value: vec![b'v'; bytes].into(), ..PutRequest::default() }
}

fn watch() -> WatchRequest {
    let create = WatchCreateRequest { key: "k".into(), ..WatchCreateRequest::default() };
    WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
}

async fn call_compressed(connection: &mut Connection, path: &str, bytes: &[u8]) -> Stream {
    let mut call = connection.stream_with(path, &GZIP).await;
    call.send_compressed(bytes);
    call.finish();
    call
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn gzip_requests_are_limited_by_their_decompressed_size() {
    let (server, proxy) = member_and_proxy();
    let client = server.client().await;
    for url in [server.client_url.clone(), proxy.url()] {
        let connection = &mut Connection::open(&url).await;
        // Small; small only while compressed; large in both forms.
        for (bytes, level) in [(1, 1), (100_000, 1), (100_001, 0)] {
            let request = gzip(&put(bytes), Compression::new(level));
            let mut call = call_compressed(connection, "KV/Put", &request).await;
            call.next::<PutResponse>().await.unwrap();
            assert_eq!(client.get("k").await.unwrap().unwrap().len(), bytes);
        }
        let grant = gzip(&LeaseGrantRequest { id: 0, ttl: 600 }, Compression::fast());
        let mut call = call_compressed(connection, "Lease/LeaseGrant", &grant).await;
        assert_eq!(call.next::<LeaseGrantResponse>().await.unwrap().ttl, 600);
        for (request, error) in [
            (gzip(&put(5 << 20), Compression::best()), "after decompression larger than max"),
            (b"not compressed".to_vec(), "failed to decompress"),
        ] {
            let mut call = call_compressed(connection, "KV/Put", &request).await;
            let message = call.next::<PutResponse>().await.unwrap_err().message();
            assert!(message.contains(error), "{message}");
        }
        // A stream may mix both kinds of messages.
        let mut stream = connection.stream_with("Watch/Watch", &GZIP).await;
        stream.send_compressed(&gzip(&watch(), Compression::fast()));
        stream.send(&watch());
        for _ in 0..2 {
            assert!(stream.next::<WatchResponse>().await.unwrap().created);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_end_at_their_deadline() {
    let (server, proxy) = member_and_proxy();
    let is_exceeded =
        |end: &End| matches!(end, End::Status(trailers) if trailers["grpc-status"] == "4");
    for url in [server.client_url.clone(), proxy.url()] {
        let mut connection = Connection::open(&url).await;
        let deadline = [("grpc-timeout", "200m")];
        for path in ["Watch/Watch", "Lease/LeaseKeepAlive"] {
            let mut stream = connection.stream_with(path, &deadline).await;
            let end = stream.next::<()>().await.unwrap_err();
            assert!(is_exceeded(&end), "{path}: {end:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_metadata_is_accepted_up_to_a_limit() {
    let (server, proxy) = member_and_proxy();
    let put_with = async |url: &str, bytes: usize| {
        let mut connection = Connection::open(url).await;
        let mut call = connection.stream_with("KV/Put", &[("trace", &"x".repeat(bytes))]).await;
        call.send(&put(1));
        call.finish();
        call.next::<PutResponse>().await
    };
    put_with(&server.client_url, 100_000).await.unwrap();
    put_with(&proxy.url(), 20_000).await.unwrap();
    let mut connection = Connection::open(&proxy.url()).await;
    let mut call = connection.stream_with("KV/Put", &[("trace", &"x".repeat(100_000))]).await;
    let message = call.next::<PutResponse>().await.unwrap_err().message();
    assert!(message.contains("at most 65536 bytes of metadata"), "{message}");
}

/// Sends a request, shuts down the sending side, and reads until the server closes the connection.
fn half_closed(server: &Server, request: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(server.client_url.trim_start_matches("http://")).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    let length = body.len();
    let request =
        format!("{request} HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response
}

#[test]
fn a_half_closed_connection_gets_its_response_unless_it_would_wait() {
    let mut server = Server::single();
    server.run();
    let health = half_closed(&server, "GET /health", "");
    assert!(health.ends_with(r#"{"health":"true","reason":""}"#), "{health}");
    let put = half_closed(&server, "POST /v3/kv/put", r#"{"key":"aw=="}"#);
    assert!(put.contains(r#""revision":"2""#), "{put}");
    let metrics = half_closed(&server, "GET /metrics", "");
    let (head, body) = metrics.split_once("\r\n\r\n").unwrap();
    assert!(head.contains(&format!("Content-Length: {}", body.len())), "{head}");
    let watch = half_closed(&server, "POST /v3/watch", r#"{"create_request":{"key":"aw=="}}"#);
    assert!(!watch.contains("error"), "{watch}");
}

/// Without this timeout, it would keep its memory until the end of the input becomes an error.
#[test]
fn a_truncated_upload_times_out_and_a_complete_one_succeeds() {
    let mut server = Server::single();
    server.run();
    let body = format!(r#"{{"key":"aw==","value":"{}"}}"#, "A".repeat(100_000));
    let put = half_closed(&server, "POST /v3/kv/put", &body);
    assert!(put.contains(r#""revision":"2""#), "{put}");
    let mut socket = TcpStream::connect(server.client_url.trim_start_matches("http://")).unwrap();
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 200000\r\n\r\n";
    write!(socket, "{head}{}", &body[..50_000]).unwrap();
    socket.shutdown(Shutdown::Write).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    assert!(response.contains("request timed out"), "{response}");
}

#[tokio::test]
async fn the_peer_port_lists_the_members() {
    let mut server = Server::single();
    server.run();
    let id = server.client().await.members().await.unwrap()[0].id;
    let (status, members) = http_get(&server.peer_url, "/members");
    let (peer, client) = (&server.peer_url, &server.client_url);
    let expected = json!([{ "id": id, "name": "m0", "peerURLs": [peer], "clientURLs": [client] }]);
    assert_eq!((status, serde_json::from_str::<Value>(&members).unwrap()), (200, expected));
    assert!(http_get(peer, "/version").1.contains("etcdserver"));
    assert_eq!(http_post(peer, "/members", "").0, 405);
}

#[test]
fn the_command_line_is_served_only_with_pprof_and_without_passwords() {
    let mut servers = [Server::single(), Server::single().with("--enable-pprof")]
        .map(|server| server.with("--discovery-password=secret"));
    servers.iter_mut().for_each(Server::run);
    let [plain, profiled] = &servers;
    let variables =
        |server: &Server| -> Value { serde_json::from_str(&server.get("/debug/vars").1).unwrap() };
    assert_eq!(plain.get("/debug/pprof/cmdline").0, 404);
    assert!(variables(plain)["cmdline"].is_null());
    assert!(variables(plain)["raft.status"]["term"].is_u64());
    let (_, line) = profiled.get("/debug/pprof/cmdline");
    assert!(line.ends_with("\0--enable-pprof\0--discovery-password=***"), "{line}");
    assert_eq!(variables(profiled)["cmdline"], json!(line.split('\0').collect::<Vec<_>>()));
}
