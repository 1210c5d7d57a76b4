//! The JSON gateway, as `curl` and browsers use it.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use futures_util::SinkExt;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream as TcpSocket;
use tokio_stream::StreamExt;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::common::etcd::can_run;
use crate::common::secured::Secured;
use crate::common::{SOON, Server, run_to_exit, wait};
use crate::membership::ctl;

/// Examples from etcd's manuals, each with a part of the documented response.
const MANUAL: [(&str, &str); 15] = [
    (
        r#"/v3/kv/put -X POST -d '{"key": "Zm9v", "value": "YmFy"}'"#,
        r#""revision":"2","raft_term":""#,
    ),
    (
        r#"/v3/kv/range -X POST -d '{"key": "Zm9v", "range_end": "Zm9w"}'"#,
        r#""kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}],"count":"1"}"#,
    ),
    (
        r#"/v3/kv/txn -X POST -d '{"compare":[{"target":"CREATE","key":"Zm9v","createRevision":"2"}],"success":[{"requestPut":{"key":"Zm9v","value":"YmFy"}}]}'"#,
        r#""succeeded":true,"responses":[{"response_put":{"header":{"revision":"3"}}}]}"#,
    ),
    (
        r#"/v3/kv/txn -X POST -d '{"compare":[{"version":"2","result":"EQUAL","target":"VERSION","key":"Zm9v"}],"success":[{"requestRange":{"key":"Zm9v"}}]}'"#,
        r#""succeeded":true,"responses":[{"response_range":{"header":{"revision":"3"},"kvs":[{"key":"Zm9v""#,
    ),
    (r#"/v3beta/kv/range -d '{"key": "Zm9v"}'"#, r#""count":"1""#),
    (r#"/v3/lease/keepalive -d '{"ID":"7"} {"ID":"8"}'"#, r#""ID":"8"}}"#),
    (r#"/v3/nothing -d '{}'"#, r#"{"code":5,"message":"Not Found: unknown method /v3/nothing"}"#),
    ("/v3/kv/put", r#"{"code":12,"message":"Method Not Allowed: /v3/kv/put takes POST, not GET"}"#),
    (
        r#"/v3/auth/user/add -X POST -d '{"name": "root", "password": "pass"}'"#,
        r#"{"header":{"cluster_id":""#,
    ),
    (r#"/v3/auth/role/add -X POST -d '{"name": "root"}'"#, r#"{"header":{"cluster_id":""#),
    (
        r#"/v3/auth/user/grant -X POST -d '{"user": "root", "role": "root"}'"#,
        r#"{"header":{"cluster_id":""#,
    ),
    ("/v3/auth/enable -X POST -d '{}'", r#"{"header":{"cluster_id":""#),
    (
        r#"/v3/kv/put -d '{"key": "Zm9v"}'"#,
        r#"{"code":3,"message":"etcdserver: user name is empty"}"#,
    ),
    (
        r#"/v3/kv/put -H 'Authorization: AAAAAAAAAAAAAAAA.1' -d '{"key": "Zm9v"}'"#,
        r#"{"code":16,"message":"etcdserver: invalid auth token"}"#,
    ),
    (r#"/v3/auth/authenticate -X POST -d '{"name": "root", "password": "pass"}'"#, r#""token":""#),
];

/// Runs `curl` in a shell with `rest` appended to the URL, and returns its output.
fn curl(url: &str, rest: &str) -> String {
    let mut command = Command::new("sh");
    command.args(["-c", &format!("curl -sS -m 20 -L {url}{rest}")]);
    run_to_exit(command).1
}

fn has_curl(test: &str) -> bool {
    can_run(test, &[["curl", "--version"]])
}

#[test]
fn documented_curl_commands_work() {
    if !has_curl("documented_curl_commands_work") {
        return;
    }
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let mut last = String::new();
    for (line, response) in MANUAL {
        last = curl(&server.client_url, line);
        assert!(last.contains(response), "{line}: {last}");
    }
    let login: Value = serde_json::from_str(&last).unwrap();
    let header = format!("-H 'Authorization: {}'", login["token"].as_str().unwrap());
    let put = curl(&server.client_url, &format!("/v3/kv/put {header} -d '{{\"key\": \"Zm9v\"}}'"));
    assert!(put.contains(r#""revision":"4""#), "{put}");
}

#[test]
fn watch_streams_events_immediately_and_cleans_up_on_disconnect() {
    let mut server = Server::single();
    server.run();
    let address = server.client_url.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    // Leave the request body open, as on a gRPC stream.
    let text = "{\"create_request\":{\"key\":\"YQ==\"}}\n{\"create_request\":{\"key\":\"Yg==\"}}";
    let head = format!("POST /v3/watch HTTP/1.1\r\nHost: {address}\r\nTransfer-Encoding: chunked");
    write!(stream, "{head}\r\n\r\n{:x}\r\n{text}\r\n", text.len()).unwrap();
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut next = |part: &str| lines.find(|line| line.as_ref().unwrap().contains(part)).unwrap();
    next("\"created\":true").unwrap();
    next("\"watch_id\":\"1\",\"created\":true").unwrap();
    for key in ["YQ==", "Yg=="] {
        assert_eq!(server.post("/v3/kv/put", &format!("{{\"key\":\"{key}\"}}")).0, 200);
        next(&format!("\"events\":[{{\"kv\":{{\"key\":\"{key}\"")).unwrap();
    }
    let open = |number: &str| {
        let metrics = server.get("/metrics").1;
        let has = |name: &str| metrics.contains(&format!("\n{name} {number}\n"));
        has("etcd_debugging_mvcc_watcher_total").then_some(metrics)
    };
    open("2").unwrap();
    drop(lines);
    stream.shutdown(std::net::Shutdown::Both).unwrap();
    let metrics = wait("the end of the watchers", || open("0"));
    let put = "{grpc_code=\"OK\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 2";
    assert!(metrics.contains(put), "gateway calls are in the gRPC metrics");
}

#[test]
fn large_response_is_complete_and_oversized_request_is_rejected() {
    let mut server = Server::single().with("--max-request-bytes=100000");
    server.run();
    let value = "QUFB".repeat(30_000);
    for key in ["YQ==", "Yg==", "Yw=="] {
        let put = format!("{{\"key\":\"{key}\",\"value\":\"{value}\"}}");
        assert_eq!(server.post("/v3/kv/put", &put).0, 200);
    }
    let (status, text) = server.post("/v3/kv/range", r#"{"key":"AA==","range_end":"AA=="}"#);
    let range: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((status, &range["count"]), (200, &"3".into()));
    assert!(range["kvs"].as_array().unwrap().iter().all(|kv| kv["value"] == value));

    let put = |letters: usize| {
        let value = "QUFB".repeat(letters / 4);
        server.post("/v3/kv/put", &format!("{{\"key\":\"YQ==\",\"value\":\"{value}\"}}"))
    };
    let (status, text) = put(200_000);
    assert_eq!((status, text.contains("etcdserver: request is too large")), (400, true), "{text}");
    let (status, text) = put(1_000_000);
    assert_eq!((status, text.contains("text larger than max")), (429, true), "{text}");
}

/// An HTTP/1 connection that a test writes to in pieces.
struct Connection(BufReader<TcpStream>);

impl Connection {
    fn open(server: &Server) -> Self {
        let stream = TcpStream::connect(server.client_url.trim_start_matches("http://")).unwrap();
        stream.set_read_timeout(Some(SOON)).unwrap();
        Self(BufReader::new(stream))
    }

    fn send(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).unwrap();
    }

    fn post(&mut self, path: &str, headers: &str, body: &str) {
        self.send(&format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n\r\n{body}"));
    }

    /// Reads a response, and returns its head.
    fn response(&mut self) -> String {
        let lines = (&mut self.0).lines().map(Result::unwrap);
        let head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
        self.0.read_exact(&mut vec![0; length.map_or(0, |it| it.parse().unwrap())]).unwrap();
        head.join("\n")
    }

    fn expect(&mut self, status: u16) {
        let head = self.response();
        assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "not {status}: {head}");
    }
}

const PUT: &str = r#"{"key":"YQ=="}"#;

#[test]
fn a_connection_survives_a_body_that_ends_after_the_response() {
    let mut server = Server::single();
    server.run();
    let mut connection = Connection::open(&server);
    let (chunked, length) = ("Transfer-Encoding: chunked", "Content-Length: 14");
    for (path, headers, early, status, late) in [
        ("/v3/kv/put", chunked, &*format!("e\r\n{PUT}\r\n"), 200, "0\r\n\r\n"),
        ("/v3/kv/put", "Content-Length: 15", PUT, 200, "\n"),
        ("/v3/kv/none", length, "", 404, PUT),
        ("/health", length, "", 405, PUT),
    ] {
        connection.post(path, headers, early);
        connection.expect(status);
        connection.send(late);
    }
    connection.post("/none", &format!("{length}\r\nExpect: 100-continue"), "");
    connection.expect(100);
    connection.expect(404);
    connection.send(PUT);
    connection.post("/v3/kv/put", length, PUT);
    connection.expect(200);
}

#[test]
fn a_lock_is_canceled_if_its_client_leaves_before_the_end_of_the_body() {
    let mut server = Server::single();
    server.run();
    for lease in [1, 2] {
        assert_eq!(
            server.post("/v3/lease/grant", &format!(r#"{{"ID":{lease},"TTL":600}}"#)).0,
            200
        );
    }
    assert_eq!(server.post("/v3/lock/lock", r#"{"name":"YQ==","lease":1}"#).0, 200);
    let has_keys = |count: u32| {
        let (_, keys) = server.post("/v3/kv/range", r#"{"key":"YQ==","range_end":"Yg=="}"#);
        keys.contains(&format!(r#""count":"{count}""#)).then_some(())
    };
    let mut connection = Connection::open(&server);
    connection.post("/v3/lock/lock", "Content-Length: 99", r#"{"name":"YQ==","lease":2}"#);
    wait("the waiter's key", || has_keys(2));
    drop(connection);
    wait("the key's deletion", || has_keys(1));
}

#[test]
fn headers_and_bodies_have_the_limits_of_the_manual() {
    let mut server = Server::single();
    server.run();
    let mut connection = Connection::open(&server);
    for (bytes, status) in [(255 << 10, 200), (257 << 10, 431)] {
        let headers = format!("Content-Length: 14\r\nX-Padding: {}", "a".repeat(bytes));
        connection.post("/v3/kv/put", &headers, PUT);
        connection.expect(status);
    }
    for (bytes, status) in [(6 << 20, 200), ((6 << 20) + 1, 429), (8 << 20, 429)] {
        let body = " ".repeat(bytes - PUT.len()) + PUT;
        connection.post("/v3/kv/put", &format!("Content-Length: {bytes}"), &body);
        connection.expect(status);
    }
}

#[test]
fn a_401_has_a_challenge() {
    let mut server = Server::single().with("--bcrypt-cost=4").with("--enable-v2");
    server.run();
    for line in ["user add root:secret", "auth enable"] {
        ctl(std::slice::from_ref(&server), line);
    }
    let mut connection = Connection::open(&server);
    for (path, scheme) in [("/v3/kv/range", "Bearer"), ("/v2/keys/a", "Basic")] {
        connection.post(path, "Authorization: expired.1\r\nContent-Length: 14", PUT);
        let head = connection.response();
        assert!(head.contains(" 401 ") && head.contains(&format!("cate: {scheme} ")), "{head}");
    }
}

#[tokio::test]
async fn a_script_watches_over_a_websocket() {
    let mut server = Server::single().with("--cors=http://good.example");
    server.run();
    let address = server.client_url.strip_prefix("http://").unwrap();
    let url = format!("ws://{address}/v3/watch");
    let open = async |origin: &str| {
        let mut request = url.as_str().into_client_request().unwrap();
        request.headers_mut().insert("origin", origin.parse().unwrap());
        client_async(request, TcpSocket::connect(address).await.unwrap()).await
    };
    assert!(open("http://evil.example").await.unwrap_err().to_string().contains("403"));
    let (mut socket, _) = open("http://good.example").await.unwrap();
    let expect_message = async |socket: &mut WebSocketStream<TcpSocket>, part: &str| {
        let message = tokio::time::timeout(SOON, socket.next()).await.unwrap().unwrap().unwrap();
        let text = message.into_text().unwrap();
        assert!(text.contains(part) && !text.contains('\n'), "{part}: {text}");
    };
    // Send all requests before reading a response.
    for key in ["YQ==", "Yg==", "Yw=="] {
        let create = format!("{{\"create_request\":{{\"key\":\"{key}\"}}}}");
        socket.send(create.into()).await.unwrap();
    }
    for id in ["", "\"watch_id\":\"1\",", "\"watch_id\":\"2\","] {
        expect_message(&mut socket, &format!("{id}\"created\":true")).await;
    }
    server.client().await.put("b", "").await.unwrap();
    expect_message(&mut socket, "\"watch_id\":\"1\",\"events\":[{\"kv\":{\"key\":\"Yg==\"").await;
    socket.send(r#"{"cancel_request":{"watch_id":"1"}}"#.into()).await.unwrap();
    expect_message(&mut socket, "\"canceled\":true").await;
    socket.send("{".into()).await.unwrap();
    socket.send("]".into()).await.unwrap();
    expect_message(&mut socket, "{\"error\":{\"code\":3,").await;
    let end = tokio::time::timeout(SOON, socket.next()).await.unwrap();
    assert!(end.is_none_or(|end| end.unwrap().is_close()));
}

#[test]
fn client_certificates_authenticate_except_from_web_pages() {
    if !has_curl("client_certificates_authenticate") {
        return;
    }
    let secured = Secured::each("client_certificates_authenticate").next().unwrap();
    let [ca, certificate, key] = ["ca.crt", "ann.crt", "ann.key"].map(|it| secured.ca.path(it));
    let read = |key_in_base64: &str, more: &str| {
        let files = format!("--cacert {ca} --cert {certificate} --key {key}");
        let body = format!("-d '{{\"key\":\"{key_in_base64}\"}}'");
        curl(&secured.url(0), &format!("/v3/kv/range {files} {body} {more}"))
    };
    for version in ["--http1.1", "--http2"] {
        assert!(read("YS8x", version).starts_with("{\"header\""), "{}", read("YS8x", version));
        assert!(read("eg==", version).contains("permission denied"));
    }
    for version in ["--http1.1", "--http2"] {
        let from = |origin: &str| read("YS8x", &format!("{version} -H 'Origin: {origin}'"));
        assert!(from(&secured.url(0)).contains("user name is empty"));
        assert!(from("https://evil.example").contains("--cors"));
    }
}

#[test]
fn gateway_can_be_disabled() {
    let mut server = Server::single().with("--enable-grpc-gateway=false");
    server.run();
    assert_eq!(server.post("/v3/kv/range", "{}"), (404, "404 page not found\n".to_owned()));
}

/// The size of such a message is unknown in advance, so each reserves a quarter of the budget for
/// large requests.
#[tokio::test]
async fn websocket_releases_its_reservation_after_each_request() {
    let mut server = Server::single();
    server.run();
    let create = format!(r#"{{"create_request":{{"key":"{}"}}}}"#, "Zm9v".repeat(5000));
    let mut sockets = Vec::new();
    for _ in 0..6 {
        let mut socket = websocket(&server, "watch").await;
        socket.send(create.as_str().into()).await.unwrap();
        let response = socket.next().await.unwrap().unwrap().into_text().unwrap();
        assert!(response.contains(r#""created":true"#), "{response}");
        sockets.push(socket);
    }
}

async fn websocket(server: &Server, path: &str) -> WebSocketStream<TcpSocket> {
    let address = server.client_url.strip_prefix("http://").unwrap();
    let socket = TcpSocket::connect(address).await.unwrap();
    client_async(format!("ws://{address}/v3/{path}"), socket).await.unwrap().0
}

#[tokio::test]
async fn unread_websocket_pongs_are_bounded() {
    let mut server = Server::single();
    server.run();
    let mut socket = websocket(&server, "kv/range").await;
    let pings = [&[0x89, 0x80 + 125, 0, 0, 0, 0][..], &[7; 125]].concat().repeat(8000);
    for _megabyte in 0..64 {
        let sending = socket.get_mut().write_all(&pings);
        let Ok(sent) = tokio::time::timeout(Duration::from_secs(2), sending).await else { return };
        sent.unwrap();
    }
    panic!("the member has read all of them");
}

#[tokio::test]
async fn large_response_is_one_fragmented_websocket_message() {
    let mut server = Server::single();
    server.run();
    let (client, value) = (server.client().await, "v".repeat(1_000_000));
    for n in 0..12 {
        client.put(&format!("k{n}"), &value).await.unwrap();
    }
    let mut socket = websocket(&server, "kv/range").await;
    socket.send(r#"{"key":"aw==","range_end":"bA=="}"#.into()).await.unwrap();
    let mut first = [0];
    socket.get_ref().peek(&mut first).await.unwrap();
    assert_eq!(first, [0x01], "a non-final text frame");
    let text = socket.next().await.unwrap().unwrap().into_text().unwrap();
    let response: Value = serde_json::from_str(&text).unwrap();
    assert_eq!(response["kvs"].as_array().unwrap().len(), 12);
    assert!(socket.next().await.unwrap().unwrap().is_close());
}

/// The budget suffices for five messages.
#[tokio::test]
async fn incomplete_websocket_messages_share_the_request_budget() {
    let mut server = Server::single();
    server.run();
    let partial = [&[0x81, 0x80 + 126, 0xff, 0xff, 0, 0, 0, 0][..], &[b' '; 40_000]].concat();
    let mut ends = Vec::new();
    for _ in 0..6 {
        let mut socket = websocket(&server, "watch").await;
        socket.get_mut().write_all(&partial).await.unwrap();
        ends.push(Box::pin(async move { socket.next().await }));
    }
    let first = tokio::time::timeout(SOON, futures_util::future::select_all(ends)).await;
    assert!(first.expect("one of them is closed").0.unwrap().is_err());
}

#[test]
fn hashed_password_alone_is_rejected() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    assert_eq!(server.post("/v3/auth/user/add", r#"{"name":"ann","password":"p"}"#).0, 200);
    for (path, name) in [("/v3/auth/user/add", "bob"), ("/v3/auth/user/changepw", "ann")] {
        let (status, error) =
            server.post(path, &format!(r#"{{"name":"{name}","hashedPassword":"x"}}"#));
        assert!(status == 400 && error.contains("send the password"), "{path}: {status} {error}");
    }
}
