//! `quorate ctl usage`.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use crate::common::etcd::Etcd;
use crate::common::lease::grant;
use crate::common::{Server, quorate, run_to_exit};

fn ctl(endpoint: &str, line: &str) -> (Option<i32>, String) {
    let mut command = quorate();
    command.args(["ctl", "--endpoints", endpoint]).args(line.split(' '));
    run_to_exit(command)
}

fn output(member: &Server, line: &str) -> String {
    let (code, text) = ctl(&member.client_url, line);
    assert_eq!(code, Some(0), "{line}: {text}");
    text
}

fn report(member: &Server, arguments: &str) -> Value {
    serde_json::from_str(&output(member, format!("usage -w json {arguments}").trim())).unwrap()
}

fn names(list: &Value, field: &str) -> Vec<String> {
    let name = |entry: &Value| BASE64_STANDARD.decode(entry[field].as_str().unwrap()).unwrap();
    list.as_array().unwrap().iter().map(|it| String::from_utf8(name(it)).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn live_bytes_and_history_add_up_to_the_size_in_use() {
    let mut member = Server::single().with("--value-cache-bytes=0");
    member.run();
    let client = member.client().await;
    assert_eq!(report(&member, "")["total"]["live_keys"], 0);
    grant(&client, 1, 1000).await.unwrap();
    let other = client.status().await.unwrap().db_size_in_use;
    for _ in 0..5 {
        client.put("/app/leases/a", &"v".repeat(10_000)).await.unwrap();
    }
    client.put("/app/pods/ns/a", &"v".repeat(30_000)).await.unwrap();
    client.put("/app/gone/a", &"v".repeat(20_000)).await.unwrap();
    client.delete("/app/gone/a").await.unwrap();
    client.put("odd:\x1b", "").await.unwrap();

    let all = report(&member, "");
    let number = |name: &str| all["total"][name].as_i64().unwrap();
    let in_use = client.status().await.unwrap().db_size_in_use;
    assert!(all["db_size_in_use"] == in_use && all["other_bytes"] == other, "{all}");
    assert_eq!(number("live_bytes") + number("history_bytes") + other, in_use);
    assert_eq!((number("live_keys"), number("history_versions")), (3, 6));
    assert_eq!(names(&all["prefixes"], "prefix"), ["/app/leases/", "/app/pods/", "/app/gone/", ""]);
    for (arguments, list, field, expected) in [
        ("--sort-by live --top 1", "keys", "key", &["/app/pods/ns/a"][..]),
        ("--sort-by history --top 2", "keys", "key", &["/app/leases/a", "/app/gone/a"]),
        ("/app/pods", "prefixes", "prefix", &["/app/pods/ns/"]),
        ("--depth 1 /", "prefixes", "prefix", &["/app/"]),
        ("--separator : o", "prefixes", "prefix", &["odd:"]),
    ] {
        assert_eq!(names(&report(&member, arguments)[list], field), expected, "{arguments}");
    }

    let text = output(&member, "usage --top 1");
    let (_, rankings) = text.split_once("\n\n").unwrap();
    let expected = "   TOTAL     LIVE  HISTORY      KEYS  OLD VERSIONS  PREFIX
   50 kB    10 kB    40 kB         1             4  /app/leases/
   50 kB    30 kB    20 kB         2             2  (all others)

   TOTAL     LIVE  HISTORY      KEYS  OLD VERSIONS  KEY
   50 kB    10 kB    40 kB         1             4  /app/leases/a
";
    assert_eq!(rankings, expected);
    assert!(output(&member, "usage -w table").contains(r#" "odd:\x1b" |"#));
    for invalid in ["a b", "--top 1001", "--depth -1", "--separator ab", "--sort-by size"] {
        assert_eq!(ctl(&member.client_url, &format!("usage {invalid}")).0, Some(128), "{invalid}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn it_needs_the_root_role_and_works_under_nospace() {
    let mut member = Server::single().with("--quota-backend-bytes=100000").with("--bcrypt-cost=4");
    member.run();
    // `us` still abbreviates `user`.
    for line in ["us add root:a", "user grant-role root root", "user add ann:b"] {
        output(&member, line);
    }
    let client = member.client().await;
    while client.put("full", &"v".repeat(10_000)).await.is_ok() {}
    output(&member, "auth enable");
    assert!(output(&member, "alarm list --user root:a").contains("NOSPACE"));
    assert_eq!(names(&report(&member, "--user root:a")["keys"], "key"), ["full"]);
    for (line, error) in [("usage", "user name is empty"), ("usage --user ann:b", "denied")] {
        let (code, text) = ctl(&member.client_url, line);
        assert!(code == Some(1) && text.contains(error), "{line}: {text}");
    }
}

#[test]
fn etcd_is_reported_as_unsupported() {
    let Some(etcd) = Etcd::start("etcd_is_reported_as_unsupported") else { return };
    let (code, text) = ctl(&etcd.endpoint, "usage");
    assert!(code == Some(1) && text.contains("Quorate 0.4.0 or later"), "{text}");
}
