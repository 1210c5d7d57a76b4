//! Requests that a browser sends for a web page, on each port of a member and of the proxies.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_core::api::etcdserverpb::RangeRequest;
use tonic::{Code, Request};

use crate::common::etcd::free_address;
use crate::common::front::ProxyProcess;
use crate::common::{Client, Server, quorate, wait};

const SITE: &str = "https://site.example";
const DELETE_ALL: &str = r#"{"key":"AA==","range_end":"AA=="}"#;

/// Sends a request with these header lines, and returns the whole response in lowercase.
fn send(url: &str, method_and_path: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(url.strip_prefix("http://").unwrap()).unwrap();
    let head = format!("{method_and_path} HTTP/1.0\r\n{headers}\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.to_lowercase()
}

fn status(url: &str, method_and_path: &str, headers: &str, body: &str) -> u16 {
    send(url, method_and_path, headers, body).split(' ').nth(1).unwrap().parse().unwrap()
}

/// Returns the headers of a request that a page of `origin` sends to `host`.
fn page(origin: &str, host: &str) -> String {
    format!("Origin: {origin}\r\nHost: {}", host.trim_start_matches("http://"))
}

async fn read_with_grpc(url: &str, origin: &str) -> Result<(), Code> {
    let mut request = Request::new(RangeRequest { key: "k".into(), ..RangeRequest::default() });
    request.metadata_mut().insert("origin", origin.parse().unwrap());
    Client::connect(url).await.kv.range(request).await.map(drop).map_err(|status| status.code())
}

#[tokio::test]
async fn another_site_is_rejected_on_every_port() {
    let metrics = format!("http://{}", free_address());
    let mut server = Server::single()
        .with("--enable-v2")
        .with("--host-whitelist=*,alias.example")
        .with(&format!("--listen-metrics-urls={metrics}"));
    server.run();
    server.client().await.put("k", "v").await.unwrap();
    let (client, peer) = (&server.client_url, &server.peer_url);
    let rebound = page("http://site.example:1", "site.example:1");
    for (url, request, body) in [
        (client, "POST /v3/kv/deleterange", DELETE_ALL),
        (client, "POST /v2/keys/queue", ""),
        (client, "OPTIONS /v3/kv/put", ""),
        (peer, "GET /members", ""),
        (&metrics, "GET /metrics", ""),
    ] {
        assert_eq!(status(url, request, &page(SITE, url), body), 403, "{request}");
        assert_eq!(status(url, request, &rebound, body), 403, "{request}");
    }
    assert_eq!(read_with_grpc(client, SITE).await, Err(Code::PermissionDenied));
    assert_eq!(server.client().await.get("k").await.unwrap().unwrap(), "v");
    assert_eq!(server.get("/v2/keys/queue").0, 404);
    assert!(server.log().contains("add it to --cors"));

    let alias = page("http://alias.example:1", "alias.example:1");
    for own in [&page(client, client), &alias, "Host: site.example:1"] {
        assert_eq!(status(client, "GET /ui/status", own, ""), 200, "{own}");
        let response = send(client, "POST /v3/kv/range", own, DELETE_ALL);
        assert!(response.contains("\"kvs\"") && !response.contains("allow-origin"), "{response}");
    }
    assert_eq!(status(client, "GET /v2/keys/", "Host: alias.example:1", ""), 200);
    let response = send(client, "GET /v2/keys/", "Host: site.example:1", "");
    assert!(response.contains(" 403 ") && response.contains("--host-whitelist"), "{response}");
}

#[test]
fn cors_admits_the_listed_origins_even_during_startup() {
    for (cors, allowed, other) in [(SITE, SITE, 403), ("*", "*", 200)] {
        let mut server = Server::cluster(3).remove(0).with(&format!("--cors={cors}"));
        server.start();
        wait("the client port", || server.try_get("/version").ok());
        let url = &server.client_url;
        let response = send(url, "GET /version", &page(SITE, url), "");
        let header = format!("access-control-allow-origin: {allowed}\r\n");
        assert!(response.contains(&header), "{response}");
        assert_eq!(status(url, "GET /version", &page("https://other.example", url), ""), other);
    }
}

#[tokio::test]
async fn a_proxy_applies_its_own_rules() {
    let mut server = Server::single().with("--enable-v2");
    server.run();
    let cors = format!("--cors={SITE}");
    let (address, mut command) = (free_address(), quorate());
    command.args(["--proxy=on", &cors, &format!("--listen-client-urls=http://{address}")]);
    command.arg(format!("--initial-cluster=m0={}", server.peer_url));
    let legacy = ProxyProcess::run(command, address);
    let grpc = ProxyProcess::start("grpc-proxy", &[&server.client_url], &[&cors]);
    for url in [legacy.url(), grpc.url()] {
        let other = "https://other.example";
        assert_eq!(status(&url, "GET /metrics", &page(other, &url), ""), 403);
        assert_eq!(status(&url, "GET /metrics", &page(&url, &url), ""), 200);
        assert_eq!(read_with_grpc(&url, other).await, Err(Code::PermissionDenied));
        assert_eq!(read_with_grpc(&url, SITE).await, Ok(()));
    }
    let url = legacy.url();
    let response = send(&url, "POST /v3/kv/range", &page(SITE, &url), DELETE_ALL);
    assert!(response.contains(" 200 ") && response.contains(SITE), "{response}");
    assert_eq!(status(&url, "GET /v2/keys/", "Host: site.example:1", ""), 403);
    assert_eq!(status(&url, "GET /v2/keys/", "Host: localhost:1", ""), 200);
}
