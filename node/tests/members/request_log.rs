//! The request log names the client behind each request, and never shows a value or secret.

use std::fs;

use quorate_core::api::etcdserverpb::request_op::Request as Op;
use quorate_core::api::etcdserverpb::{DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use serde_json::Value;

use crate::common::cluster::{leader, started};
use crate::common::lease::{grant, put_with, revoke};
use crate::common::watch::{Stream, one};
use crate::common::{Server, quorate, run_to_exit, send_http, wait};

const JSON: &str = "--log-format=json";

fn ctl(member: &Server, line: &str) -> bool {
    let mut command = quorate();
    command.args(["ctl", "--endpoints", &member.client_url]).args(line.split(' '));
    run_to_exit(command).0 == Some(0)
}

fn lines(member: &Server) -> Vec<Value> {
    let log = member.log();
    let lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines.filter(|line| line["msg"] == "client request").collect()
}

/// Waits for a line of `method` whose `request` contains `part`.
fn line(member: &Server, method: &str, part: &str) -> Value {
    let matches = |line: &Value| {
        line["method"].as_str().unwrap().ends_with(method)
            && line["request"].as_str().unwrap_or_default().contains(part)
    };
    let line = wait(&format!("{method} {part}"), || lines(member).into_iter().find(matches));
    assert!(line["remote"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");
    line
}

fn txn(operations: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = operations.into_iter().map(|it| RequestOp { request: Some(it) }).collect();
    TxnRequest { success, ..Default::default() }
}

fn put(key: String) -> Op {
    Op::RequestPut(PutRequest { key: key.into(), value: "SECRET".into(), ..Default::default() })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_delete_a_key_is_logged_but_no_read() {
    let mut member = Server::single().with(JSON).with("--log-requests=writes").with("--enable-v2");
    member.run();
    let mut client = member.client().await;
    client.put("a", "SECRET").await.unwrap();
    client.get("a").await.unwrap();
    client.kv.txn(txn([Op::RequestRange(Default::default())])).await.unwrap_err();
    assert!(ctl(&member, "alarm list"));
    assert_eq!(lines(&member).len(), 1);

    assert!(ctl(&member, "del --prefix a"));
    let deleted = line(&member, "KV/DeleteRange", r#"key:"a" range_end:"b""#);
    assert!(deleted["level"] == "info" && deleted["result"] == "OK", "{deleted}");
    assert!(deleted["revision"] == 3 && deleted["deleted"] == 1, "{deleted}");

    let delete = DeleteRangeRequest { key: "nested".into(), ..Default::default() };
    let nested = Op::RequestTxn(txn([Op::RequestDeleteRange(delete)]));
    client.kv.txn(txn([put("t\n".to_owned()), nested])).await.unwrap();
    let expected = r#"success:[put(key:"t\n" value_size:6) txn:[success:[delete(key:"nested")]]]"#;
    assert_eq!(line(&member, "KV/Txn", expected)["succeeded"], true);

    grant(&client, 0x2a, 100).await.unwrap();
    put_with(&client, "leased", 0x2a).await.unwrap();
    revoke(&client, 0x2a).await.unwrap();
    assert_eq!(line(&member, "LeaseGrant", "ttl:100")["lease"], "000000000000002a");
    line(&member, "LeaseRevoke", r#"lease:000000000000002a key:"leased""#);

    member.post("/v3/kv/deleterange", r#"{"key":"anNvbg=="}"#);
    line(&member, "KV/DeleteRange", r#"key:"json""#);
    member.post("/v3/lock/unlock", r#"{"key":"bG9jaw=="}"#);
    line(&member, "Lock/Unlock", r#"key:"lock""#);
    member.post("/v3/kv/put", r#"{"key":"YQ==","lease":"SECRET"}"#);

    let v2 = |request: &str| send_http(&member.client_url, request, "", "").unwrap().0;
    wait("the v2 API", || (v2("PUT /v2/keys/old?value=SECRET") < 300).then_some(()));
    assert_eq!(v2("DELETE /v2/keys/old?prevValue=OTHER-SECRET"), 412);
    assert_eq!(line(&member, "DELETE /v2/keys", r#"key:"/old""#)["error"], "Compare failed");

    assert!(ctl(&member, "member add m --learner --peer-urls=http://127.0.0.1:1"));
    line(&member, "MemberAdd", r#"peer_url:"http://127.0.0.1:1" learner:true"#);
    assert!(!member.log().contains("SECRET"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_line_is_bounded() {
    let mut member = Server::single().with(JSON).with("--log-requests=writes");
    member.run();
    let keys = (0..128).map(|n| format!("{n:03}{}", "k".repeat(5000)));
    member.client().await.kv.txn(txn(keys.map(put))).await.unwrap();
    let line = line(&member, "KV/Txn", "...(5003 bytes)");
    let request = line["request"].as_str().unwrap();
    assert!(request.len() < 34 << 10 && request.ends_with("(truncated)"), "{}", request.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_debug_level_logs_users_watches_and_rejections_without_secrets() {
    let mut member = Server::single().with(JSON).with("--log-level=debug").with("--bcrypt-cost=4");
    member.run();
    let _watch = Stream::open_with_request(&member.client_url, false, Some(one("watched"))).await;
    assert_eq!(line(&member, "Watch/Watch", r#"key:"watched""#)["result"], "OK");
    for command in [
        "user add root:SECRET1",
        "user grant-role root root",
        "user add ann:SECRET2",
        "auth enable",
        "put key SECRET3 --user root:SECRET1",
        "get key --user root:SECRET1",
    ] {
        assert!(ctl(&member, command), "{command}");
    }
    line(&member, "UserGrantRole", r#"user:"root" role:"root""#);
    let read = line(&member, "KV/Range", r#"key:"key""#);
    assert!(read["user"] == "root" && read["level"] == "debug" && read["revision"] == 2, "{read}");

    for (command, method, part) in [
        ("del key", "KV/DeleteRange", r#"key:"key""#),
        ("get --stream streamed", "KV/RangeStream", r#"key:"streamed""#),
        ("watch denied", "Watch/Watch", r#"key:"denied""#),
        ("user delete root", "UserDelete", r#"user:"root""#),
    ] {
        assert!(!ctl(&member, &format!("{command} --user ann:SECRET2")), "{command}");
        let line = line(&member, method, part);
        assert!(line["user"] == "ann" && line["result"] == "PermissionDenied", "{line}");
    }
    let (_, login) = member.post("/v3/auth/authenticate", r#"{"name":"ann","password":"SECRET2"}"#);
    let login: Value = serde_json::from_str(&login).unwrap();
    let token = login["token"].as_str().unwrap();
    let header = format!("Authorization: {token}");
    send_http(&member.client_url, "POST /v3/kv/range", &header, r#"{"key":"anNvbg=="}"#).unwrap();
    assert_eq!(line(&member, "KV/Range", r#"key:"json""#)["user"], "ann");
    let log = member.log();
    for secret in ["SECRET", "$2a$", "$2b$", token] {
        assert!(!log.contains(secret), "{secret}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_logged_even_if_its_client_gives_up() {
    let mut members = started(&[JSON, "--log-requests=writes"]);
    let leader_index = leader(&members).await;
    members.swap(0, leader_index);
    members[1..].iter_mut().for_each(Server::kill);
    assert!(!ctl(&members[0], "del abandoned --command-timeout=1s"));
    assert_eq!(line(&members[0], "KV/DeleteRange", "abandoned")["result"], "Canceled");
}

#[test]
fn a_variable_or_a_file_enables_it_at_any_level() {
    for from_file in [false, true] {
        let mut member = Server::single().with_instead(JSON).with("--log-level=error");
        let mut command = member.command();
        let file = tempfile::NamedTempFile::new().unwrap();
        if from_file {
            let flags = command.get_args().map(|flag| flag.to_str().unwrap().to_owned());
            let keys: String = flags.map(|it| it[2..].replacen('=', ": ", 1) + "\n").collect();
            fs::write(&file, keys + "log-requests: all\n").unwrap();
            command.arg("--config-file").arg(file.path());
        } else {
            command.env("ETCD_LOG_REQUESTS", "all");
        }
        member.start_with(&mut command);
        wait("a read", || ctl(&member, "get key").then_some(()));
        assert_eq!(line(&member, "KV/Range", r#"key:"key""#)["level"], "info");
    }
}
