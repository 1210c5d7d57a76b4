//! The v2 API: comparison with etcd, watches, the v2 `etcdctl`, and access control. The `discovery`
//! module tests bootstrapping through it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::thread;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use quorate_core::random::Random;
use serde_json::{Value, json};

use crate::common::cluster::{assert_equal, leader, started};
use crate::common::etcd::{Release, is_installed};
use crate::common::{SOON, Server, send_http, wait};

const REQUESTS: usize = 2000;
const V2: &str = "--enable-v2";

fn request_json(server: &Server, request: &str) -> (u16, Value) {
    let (status, text) = send_http(&server.client_url, request, "", "").unwrap();
    let value =
        serde_json::from_str(&text).unwrap_or_else(|_| panic!("{request}: {status} {text}"));
    (status, value)
}

fn start_v2_server(flags: &[&str]) -> Server {
    let server = flags.iter().fold(Server::single().with(V2), |server, flag| server.with(flag));
    let mut server = server;
    server.run();
    server
}

/// Generates random v2 requests.
struct RequestGenerator {
    random: Random,
    index: u64,
}

impl RequestGenerator {
    fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.random.below(bound as u64)).unwrap()
    }

    fn path(&mut self) -> String {
        let names = ["a", "b", "_h", "a-b", "%C3%A9", "d/e"];
        let depth = self.below(4);
        (0..depth).map(|_| format!("/{}", names[self.below(names.len())])).collect()
    }

    /// Returns a query string with a random subset of the parameters.
    fn query(&mut self, all: &[&str]) -> String {
        let index = format!("prevIndex={}", self.index.saturating_sub(self.random.below(3)));
        let mut given = vec!["x=1".to_owned()];
        for one in all {
            if self.below(5) == 0 {
                given.push(if *one == "prevIndex" { index.clone() } else { (*one).to_owned() });
            }
        }
        given.join("&")
    }

    fn request(&mut self) -> String {
        let path = self.path();
        let value = ["value=1", "value=2", "value=a%20b%26%22"][self.below(3)];
        let dir = if self.below(6) == 0 { "dir=true" } else { value };
        let written = [
            "prevExist=true",
            "prevExist=false",
            "prevIndex",
            "prevValue=1",
            "ttl=1000",
            "ttl=",
            "noValueOnSuccess=true",
        ];
        match self.below(10) {
            0..5 => format!("PUT /v2/keys{path}?{dir}&{}", self.query(&written)),
            5 => format!("POST /v2/keys{path}?{dir}&{}", self.query(&["ttl=1000"])),
            6 => {
                let query = self.query(&["recursive=true", "dir=true", "prevIndex", "prevValue=1"]);
                format!("DELETE /v2/keys{path}?{query}")
            }
            7 => {
                let all =
                    ["prevIndex=x", "ttl=x", "dir=maybe", "wait=true", "prevValue=", "refresh=1"];
                format!("PUT /v2/keys{path}?{}", self.query(&all))
            }
            _ => format!(
                "GET /v2/keys{path}?sorted=true&{}",
                self.query(&["recursive=true", "quorum=true"])
            ),
        }
    }
}

/// Masks the time-dependent fields of a response.
fn mask_times(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields
            .into_iter()
            .map(|(name, value)| {
                let is_time = name == "expiration" || name == "ttl";
                (name, if is_time { json!("some") } else { mask_times(value) })
            })
            .collect(),
        Value::Array(list) => list.into_iter().map(mask_times).collect(),
        other => other,
    }
}

#[test]
fn random_requests_get_the_same_responses_as_from_etcd() {
    let Some(release) = Release::installed("v2::random_requests") else { return };
    let ours = start_v2_server(&[]);
    let mut theirs = Server::single().with(V2).into_program(&release.server);
    theirs.start();
    // etcd stores the cluster version in a v2 key, so setting it advances the index.
    let is_decided = |text: String| text.contains("etcdcluster") && !text.contains("not_decided");
    wait("etcd", || is_decided(theirs.try_get("/version").ok()?.1).then_some(()));
    let begin = |server: &Server| {
        request_json(server, "PUT /v2/keys/begin?value=0").1["node"]["modifiedIndex"]
            .as_u64()
            .unwrap()
    };
    let index = begin(&theirs);
    while begin(&ours) < index {}

    let mut generator = RequestGenerator { random: Random::new(7), index };
    let mut succeeded = 0;
    for number in 0..REQUESTS {
        let request = generator.request();
        let [(our, response), (their, expected)] =
            [&ours, &theirs].map(|it| request_json(it, &request));
        assert_eq!(
            (our, mask_times(response.clone())),
            (their, mask_times(expected)),
            "{number}: {request}"
        );
        succeeded += usize::from(our < 300);
        let node = &response["node"];
        if let (Some(index), Some(key)) = (node["modifiedIndex"].as_u64(), node["key"].as_str())
            && index > generator.index
        {
            generator.index = index;
            if !key.contains("/_") && key.is_ascii() {
                let wait = format!("GET /v2/keys{key}?wait=true&waitIndex={index}");
                let [our, their] = [&ours, &theirs].map(|it| request_json(it, &wait));
                assert_eq!(mask_times(our.1), mask_times(their.1), "{number}: {wait}");
            }
        }
    }
    assert!((REQUESTS / 3..REQUESTS).contains(&succeeded), "{succeeded} requests succeeded");
}

/// Starts a long-polling request. Returns the stream and the response headers.
pub(crate) fn start_watch(server: &Server, path: &str) -> (TcpStream, String) {
    let address = server.client_url.strip_prefix("http://").unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").unwrap();
    let (mut head, mut byte) = (Vec::new(), [0]);
    while !head.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0]);
    }
    (stream, String::from_utf8(head).unwrap())
}

pub(crate) fn read_body(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn watchers_see_changes_from_any_member_and_keys_expire() {
    let members = started(&[V2]);
    let leader_index = leader(&members).await;
    let (one, other) = (&members[(leader_index + 1) % 3], &members[(leader_index + 2) % 3]);
    let (next, head) = start_watch(one, "/v2/keys/a?wait=true&recursive=true");
    assert!(head.contains("200 OK") && head.to_lowercase().contains("x-etcd-index: 0"), "{head}");
    let (all, _) = start_watch(one, "/v2/keys/?wait=true&recursive=true&stream=true&waitIndex=1");
    for request in ["PUT /v2/keys/b?value=1", "PUT /v2/keys/a/c?value=2&ttl=1"] {
        assert_eq!(request_json(other, request).0, 201);
    }
    let next = read_body(next);
    assert!(next.contains("\"key\":\"/a/c\"") && next.contains("\"ttl\":1"), "{next}");
    let (ended, _) = start_watch(one, "/v2/keys/a/c?wait=true&waitIndex=3");
    assert!(read_body(ended).contains("\"action\":\"expire\""));
    wait("the end on another member", || {
        (request_json(other, "GET /v2/keys/a/c").0 == 404).then_some(())
    });
    assert_equal(&members).await;
    // Shutdown closes open watches.
    let mut members = members;
    let lines = thread::spawn(move || read_body(all));
    for member in &mut members {
        member.stop("TERM");
    }
    let lines = lines.join().unwrap();
    let actions: Vec<Value> =
        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let actions: Vec<&str> =
        actions.iter().map(|event| event["action"].as_str().unwrap()).collect();
    assert_eq!(actions, ["set", "set", "expire"]);
    members.iter_mut().for_each(Server::start);
    wait("the key after a restart", || {
        let (_, found) = members[0].try_get("/v2/keys/b?quorum=true").ok()?;
        found.contains("\"value\":\"1\"").then_some(())
    });
}

#[test]
fn etcds_v2_client_works() {
    if !is_installed("v2::etcds_v2_client_works") {
        return;
    }
    let server = start_v2_server(&[]);
    let ctl = |line: &str| {
        let mut command = Command::new("etcdctl");
        command.env("ETCDCTL_API", "2").args(["--endpoints", &server.client_url]);
        let done = command.args(line.split(' ')).output().unwrap();
        let text = String::from_utf8_lossy(&done.stdout).into_owned();
        (done.status.code(), text + &String::from_utf8_lossy(&done.stderr))
    };
    for (line, code, expected) in [
        ("mk /a/b 1", 0, "1"),
        ("mk /a/b 2", 4, "Key already exists"),
        ("update /a/b 3", 0, "3"),
        ("set --swap-with-value 3 /a/b 4", 0, "4"),
        ("get /a/b", 0, "4"),
        ("mkdir /d", 0, ""),
        ("ls -r --sort /", 0, "/a/b"),
        ("rmdir /a", 4, "Directory not empty"),
        ("rm -r /a", 0, ""),
        ("get /a/b", 4, "Key not found"),
        ("member list", 0, "isLeader=true"),
        ("cluster-health", 0, "cluster is healthy"),
        ("member add m2 http://127.0.0.1:1", 0, "Added member named m2"),
    ] {
        let (done, text) = ctl(line);
        assert!(done == Some(code) && text.contains(expected), "{line}: {done:?} {text}");
    }
}

#[test]
fn only_root_may_use_v2_while_auth_is_enabled() {
    let server = start_v2_server(&["--bcrypt-cost=4"]);
    let post = |path: &str, body: &str| server.post(path, body).0;
    let user = |name: &str| format!("{{\"name\":\"{name}\",\"password\":\"pw\"}}");
    assert_eq!(post("/v3/auth/user/add", &user("root")), 200);
    assert_eq!(post("/v3/auth/user/add", &user("ann")), 200);
    assert_eq!(post("/v3/auth/user/grant", "{\"user\":\"root\",\"role\":\"root\"}"), 200);
    assert_eq!(post("/v3/auth/enable", "{}"), 200);
    let status = |login: &str, path: &str| {
        let header = format!("Authorization: Basic {}", BASE64_STANDARD.encode(login));
        send_http(&server.client_url, &format!("GET {path}"), &header, "").unwrap().0
    };
    for path in ["/v2/keys/", "/v2/members", "/v2/machines", "/v2/stats/self", "/v2/stats/store"] {
        assert_eq!(status("root:pw", path), 200, "{path}");
        assert_eq!(status("ann:pw", path), 401, "{path}");
        assert_eq!(status("root:no", path), 401, "{path}");
        assert_eq!(server.get(path).0, 401, "{path}");
    }
}

#[test]
fn a_watch_keeps_its_token_alive_and_ends_when_it_loses_access() {
    let server = start_v2_server(&["--bcrypt-cost=4", "--auth-token-ttl=3"]);
    let root = r#"{"name":"root","password":"pw"}"#;
    let (anonymous, _) = start_watch(&server, "/v2/keys/a?wait=true");
    anonymous.set_read_timeout(Some(SOON)).unwrap();
    assert_eq!(server.post("/v3/auth/user/add", root).0, 200);
    assert_eq!(server.post("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#).0, 200);
    assert_eq!(server.post("/v3/auth/enable", "{}").0, 200);
    assert_eq!(read_body(anonymous), "");

    let login: Value = serde_json::from_str(&server.post("/v3/auth/authenticate", root).1).unwrap();
    let header = format!("Authorization: {}", login["token"].as_str().unwrap());
    let url = &server.client_url;
    thread::scope(|scope| {
        let watch =
            scope.spawn(|| send_http(url, "GET /v2/keys/a?wait=true&waitIndex=1", &header, ""));
        // An unused token would expire meanwhile.
        thread::sleep(Duration::from_secs(5));
        assert_eq!(send_http(url, "PUT /v2/keys/a?value=1", &header, "").unwrap().0, 201);
        assert!(watch.join().unwrap().unwrap().1.contains(r#""key":"/a""#));
    });
}

/// Paths and names become backend keys, which fjall limits to 64 KiB.
#[test]
fn the_longest_paths_and_names_are_stored_and_longer_ones_rejected() {
    let mut server = start_v2_server(&["--bcrypt-cost=4"]);
    let put = |path: &str| request_json(&server, &format!("PUT /v2/keys{path}?value=1")).0;
    let (long, deep) = (format!("/{}", "x".repeat(4095)), "/d".repeat(100));
    assert_eq!([put(&long), put(&deep)], [201, 201]);
    assert_eq!([put(&format!("{long}x")), put(&"/e".repeat(101))], [413, 413]);
    for path in ["/v3/auth/role/add", "/v3/auth/user/add"] {
        let add = |bytes| server.post(path, &json!({ "name": "x".repeat(bytes) }).to_string());
        assert_eq!(add(32_768).0, 200, "{path}");
        assert!(add(70_000).1.contains("request is too large"), "{path}");
    }
    assert!(server.stop("TERM").success(), "{}", server.log());
    server.run();
    let (status, all) = server.get("/v2/keys/?recursive=true");
    assert!(status == 200 && all.contains(&long) && all.contains(&deep), "{status} {all}");
}

#[test]
fn v2_is_disabled_by_default() {
    let mut server = Server::single();
    server.run();
    for path in ["/v2/keys/a", "/v2/members", "/v2/machines"] {
        assert_eq!(server.get(path).0, 404, "{path}");
    }
}
