//! Metrics have etcd's names, types, labels and buckets, and each member counts its own events
//! correctly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::common::cluster::{leader, started};
use crate::common::etcd::Etcd;
use crate::common::lease::{grant, put_with, revoke};
use crate::common::raw::Connection;
use crate::common::watch::{Stream, one};
use crate::common::{Client, Server, http_get, quorate, wait};
use quorate_core::api::etcdserverpb::{
    HashKvRequest, LeaseKeepAliveRequest, RangeRequest, StatusRequest,
};

/// The prefixes of etcd metrics that Quorate omits. See `docs/limitations.md`.
const OMITTED: [&str; 11] = [
    "go_",
    "etcd_server_go_version",
    "etcd_debugging_store_",
    "etcd_debugging_disk_backend_commit_rebalance_duration_seconds",
    "etcd_debugging_disk_backend_commit_spill_duration_seconds",
    "etcd_debugging_snap_save_marshalling_duration_seconds",
    "etcd_grpc_proxy_",
    // These were removed between etcd 3.4 and 3.6.
    "etcd_debugging_mvcc_delete_total",
    "etcd_debugging_mvcc_put_total",
    "etcd_debugging_mvcc_range_total",
    "etcd_debugging_mvcc_txn_total",
];

const LEASE_METRICS: [&str; 7] = [
    "etcd_debugging_lease_granted_total",
    "etcd_debugging_lease_renewed_total",
    "etcd_debugging_lease_revoked_total",
    "etcd_debugging_lease_ttl_total",
    "etcd_debugging_server_lease_expired_total",
    "etcd_mvcc_delete_total",
    "etcd_mvcc_txn_total",
];

/// Returns a server's lines for `LEASE_METRICS`, sorted and without the help text.
fn lease_metrics(url: &str) -> Vec<String> {
    let (_, scrape) = http_get(url, "/metrics");
    let about_leases = |line: &&str| LEASE_METRICS.iter().any(|name| line.contains(name));
    let lines = scrape.lines().filter(|line| !line.starts_with("# HELP"));
    let mut lines: Vec<String> = lines.filter(about_leases).map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Returns the value of one metric.
fn number(server: &Server, name: &str) -> u64 {
    let (_, scrape) = server.get("/metrics");
    let of = |line: &str| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok();
    scrape.lines().find_map(of).unwrap_or_else(|| panic!("{name} is missing in\n{scrape}"))
}

async fn renew(client: &Client, id: i64) -> i64 {
    let requests = tokio_stream::once(LeaseKeepAliveRequest { id });
    let mut responses = client.lease.clone().lease_keep_alive(requests).await.unwrap().into_inner();
    responses.message().await.unwrap().unwrap().ttl
}

/// Grants leases with various TTLs, including a duplicate, and renews some, including an unknown
/// one. Then revokes a lease with two keys, and lets one with a single key expire.
async fn use_leases(url: &str) {
    let client = Client::connect(url).await;
    for (id, ttl) in [(1, 3), (2, 4), (3, 100), (4, 2_000_000), (5, 9_000_000_000)] {
        grant(&client, id, ttl).await.unwrap();
    }
    for (key, lease) in [("a", 1), ("b", 2), ("c", 2), ("d", 3)] {
        put_with(&client, key, lease).await.unwrap();
    }
    grant(&client, 5, 60).await.unwrap_err();
    for (id, ttl) in [(3, 100), (3, 100), (4, 2_000_000), (77, 0)] {
        assert_eq!(renew(&client, id).await, ttl);
    }
    revoke(&client, 2).await.unwrap();
    wait("the end of a lease", || {
        let ended = "etcd_debugging_server_lease_expired_total 1";
        lease_metrics(url).iter().any(|line| line == ended).then_some(())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_are_counted_as_etcd_counts_them() {
    let mut ours = Server::single();
    ours.run();
    use_leases(&ours.client_url).await;
    let counted = lease_metrics(&ours.client_url);
    for line in [
        "etcd_debugging_lease_granted_total 5",
        "etcd_debugging_lease_renewed_total 3",
        "etcd_debugging_lease_revoked_total 2",
        "etcd_debugging_lease_ttl_total_bucket{le=\"2\"} 0",
        "etcd_debugging_lease_ttl_total_bucket{le=\"4\"} 2",
        "etcd_debugging_lease_ttl_total_bucket{le=\"64\"} 2",
        "etcd_debugging_lease_ttl_total_bucket{le=\"128\"} 3",
        "etcd_debugging_lease_ttl_total_bucket{le=\"1.048576e+06\"} 3",
        "etcd_debugging_lease_ttl_total_bucket{le=\"2.097152e+06\"} 4",
        "etcd_debugging_lease_ttl_total_bucket{le=\"8.388608e+06\"} 4",
        "etcd_debugging_lease_ttl_total_bucket{le=\"+Inf\"} 5",
        "etcd_debugging_server_lease_expired_total 1",
        "etcd_mvcc_delete_total 3",
        "etcd_mvcc_txn_total 1",
    ] {
        assert!(counted.iter().any(|have| have == line), "{line} is missing in {counted:#?}");
    }
    let Some(etcd) = Etcd::start("leases_are_counted_as_etcd_counts_them") else { return };
    let url = format!("http://{}", etcd.endpoint);
    use_leases(&url).await;
    let printed = |line: &String| !line.contains("_sum ");
    let [ours, theirs] = [counted, lease_metrics(&url)]
        .map(|lines| lines.into_iter().filter(printed).collect::<Vec<String>>());
    assert_eq!(ours, theirs);
}

/// Every member applies grants and revocations, but only the leader renews and expires leases.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_leader_counts_renewals_and_expirations() {
    let members = started(&[]);
    let leader = leader(&members).await;
    let client = members[(leader + 1) % 3].client().await;
    grant(&client, 5, 3).await.unwrap();
    for _ in 0..4 {
        assert_eq!(renew(&client, 5).await, 3);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    wait("the end of the lease everywhere", || {
        let ended = |member: &Server| number(member, "etcd_debugging_lease_revoked_total") == 1;
        members.iter().all(ended).then_some(())
    });
    for (name, of_leader, of_others) in [
        ("etcd_server_is_leader", 1, 0),
        ("etcd_debugging_lease_renewed_total", 4, 0),
        ("etcd_debugging_server_lease_expired_total", 1, 0),
        ("etcd_debugging_lease_granted_total", 1, 1),
        ("etcd_debugging_lease_ttl_total_count", 1, 1),
        ("etcd_debugging_lease_ttl_total_sum", 3, 3),
    ] {
        for (at, member) in members.iter().enumerate() {
            let expected = if at == leader { of_leader } else { of_others };
            assert_eq!(number(member, name), expected, "{name} of member {at}");
        }
    }
}

/// A metric's type, label names and bucket bounds.
type Shape = (String, BTreeSet<String>, BTreeSet<String>);

/// Parses the shape of every metric in a scrape.
fn shapes(scrape: &str) -> BTreeMap<String, Shape> {
    let mut shapes: BTreeMap<String, Shape> = BTreeMap::new();
    let mut name = "";
    for line in scrape.lines() {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let kind;
            (name, kind) = rest.split_once(' ').unwrap();
            shapes.entry(name.to_owned()).or_default().0 = kind.to_owned();
        } else if let Some((_, labels)) = line.strip_prefix(name).and_then(|_| line.split_once('{'))
        {
            let (_, names, buckets) = shapes.get_mut(name).unwrap();
            for label in labels.split_once("} ").unwrap().0.split("\",") {
                let (label, value) = label.split_once("=\"").unwrap();
                match label {
                    "le" => buckets.insert(value.trim_end_matches('"').to_owned()),
                    _ => names.insert(label.to_owned()),
                };
            }
        }
    }
    shapes
}

/// Makes a variety of calls, so that both servers export their metrics.
async fn use_all(url: &str) -> Client {
    let client = Client::connect(url).await;
    for n in 0..5 {
        client.put("key", &format!("value {n}")).await.unwrap();
    }
    client.get("key").await.unwrap();
    client.delete("key").await.unwrap();
    let bad = RangeRequest { key: "key".into(), revision: 99, ..Default::default() };
    client.kv.clone().range(bad).await.unwrap_err();
    let mut maintenance = client.maintenance.clone();
    maintenance.hash_kv(HashKvRequest { revision: 0 }).await.unwrap();
    maintenance.status(StatusRequest {}).await.unwrap();
    grant(&client, 7, 100).await.unwrap();
    renew(&client, 7).await;
    client
}

/// Every etcd metric that is not in `OMITTED` exists with the same shape.
#[tokio::test(flavor = "multi_thread")]
async fn metrics_have_the_shapes_of_etcd() {
    let Some(etcd) = Etcd::start("metrics_have_the_shapes_of_etcd") else { return };
    let mut ours = Server::single();
    ours.run();
    let url = format!("http://{}", etcd.endpoint);
    let clients = (use_all(&ours.client_url).await, use_all(&url).await);
    let [ours, theirs] = [&ours.client_url, &url].map(|url| shapes(&http_get(url, "/metrics").1));
    let is_omitted = |name: &str| OMITTED.iter().any(|left_out| name.starts_with(left_out));
    let mut wrong = Vec::new();
    for (name, shape) in theirs.iter().filter(|(name, _)| !is_omitted(name)) {
        if ours.get(name) != Some(shape) {
            wrong.push(format!("{name}\n  etcd {shape:?}\n  ours {:?}", ours.get(name)));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(theirs.len() > 80, "only {} were compared", theirs.len());
    drop(clients);
}

/// Returns the nonzero `grpc_server_*` samples.
fn calls(url: &str) -> Vec<String> {
    let (_, scrape) = http_get(url, "/metrics");
    let counted = |line: &&str| line.starts_with("grpc_server_") && !line.ends_with(" 0");
    let mut lines: Vec<String> = scrape.lines().filter(counted).map(str::to_owned).collect();
    lines.sort();
    lines
}

/// Covers successful and failed unary calls, and both keep-alive and watch streams.
#[tokio::test(flavor = "multi_thread")]
async fn calls_are_counted_by_method_and_code_as_etcd_does() {
    let mut ours = Server::single();
    ours.run();
    let etcd = Etcd::start("calls_are_counted_by_method_and_code_as_etcd_does");
    let etcd = etcd.map(|etcd| (format!("http://{}", etcd.endpoint), etcd));
    let urls = std::iter::once(&ours.client_url).chain(etcd.iter().map(|(url, _)| url));
    let mut seen = Vec::new();
    // Match the range request of the health check in `Etcd::start`.
    ours.client().await.get("health").await.unwrap();
    for url in urls {
        let client = use_all(url).await;
        let mut stream = Stream::open_with_request(url, false, Some(one("key"))).await.unwrap();
        stream.next().await.unwrap();
        for n in 0..3 {
            client.put("key", &n.to_string()).await.unwrap();
            stream.events(1).await;
        }
        let open = calls(url);
        assert!(!open.iter().any(|line| line.contains("handled") && line.contains("Watch")));
        drop(stream);
        seen.push(wait("the stream to end", || {
            let calls = calls(url);
            let ended = |line: &String| line.contains("handled") && line.contains("\"Watch\"");
            calls.iter().any(ended).then_some(calls)
        }));
    }
    let put = "{grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 8";
    for name in ["started", "msg_received", "msg_sent"] {
        let line = format!("grpc_server_{name}_total{put}");
        assert!(seen[0].contains(&line), "{line} is missing in {:#?}", seen[0]);
    }
    if let [ours, theirs] = &seen[..] {
        assert_eq!(ours, theirs);
    }
}

/// Timing each call requires reading the clock, so it is opt-in.
#[tokio::test]
async fn extensive_metrics_include_rpc_latencies() {
    let mut server = Server::single().with("--metrics=extensive");
    server.run();
    server.client().await.put("key", "value").await.unwrap();
    let (_, scrape) = server.get("/metrics");
    let put = "{grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"";
    for line in [
        format!("grpc_server_handling_seconds_bucket{put},le=\"0.005\"}}"),
        format!("grpc_server_handling_seconds_count{put}}} 1"),
    ] {
        assert!(scrape.contains(&line), "{line} is missing in\n{scrape}");
    }
}

#[test]
fn abandoned_proposals_and_feature_gates_are_reported() {
    let mut members = started(&["--feature-gates=InitialCorruptCheck=true"]);
    let feature = "etcd_server_feature_enabled{name=\"InitialCorruptCheck\",stage=\"ALPHA\"}";
    assert_eq!(number(&members[0], feature), 1);
    members[1..].iter_mut().for_each(Server::kill);
    let failed = || number(&members[0], "etcd_server_proposals_failed_total");
    let (before, mut put) = (failed(), quorate());
    put.args([
        "ctl",
        "--endpoints",
        &members[0].client_url,
        "--command-timeout=1s",
        "put",
        "a",
        "b",
    ]);
    assert!(!put.output().unwrap().status.success());
    wait("the failure to count", || (failed() > before).then_some(()));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_endless_stream_that_reaches_its_deadline_counts_as_canceled() {
    let mut member = Server::single();
    member.run();
    let mut connection = Connection::open(&member.client_url).await;
    for (service, method, kind) in [
        ("etcdserverpb.Watch", "Watch", "bidi_stream"),
        ("etcdserverpb.Lease", "LeaseKeepAlive", "bidi_stream"),
        ("v3electionpb.Election", "Observe", "server_stream"),
        ("grpc.health.v1.Health", "Watch", "server_stream"),
    ] {
        let path = format!("/{service}/{method}");
        let mut stream = connection.stream_with(&path, &[("grpc-timeout", "200m")]).await;
        if kind == "server_stream" {
            stream.send(&());
            stream.finish();
        }
        let end = loop {
            if let Err(end) = stream.next::<()>().await {
                break end;
            }
        };
        assert_eq!(end.message(), "context deadline exceeded", "{path}");
        let handled = |code: &str| {
            let labels = format!(
                "grpc_code=\"{code}\",grpc_method=\"{method}\",grpc_service=\"{service}\",\
                 grpc_type=\"{kind}\""
            );
            number(&member, &format!("grpc_server_handled_total{{{labels}}}"))
        };
        assert_eq!((handled("Canceled"), handled("DeadlineExceeded")), (1, 0), "{path}");
    }
}

#[test]
fn both_disks_report_their_space() {
    let mut member = Server::single();
    member.run();
    let actual = rustix::fs::statvfs(&member.data).unwrap();
    let (_, scrape) = member.get("/metrics");
    for disk in ["data", "wal"] {
        let [size, free, writable] = ["size", "free", "writable"].map(|what| {
            let name = format!("quorate_disk_{what}_bytes{{disk=\"{disk}\"}} ");
            let value = scrape.lines().find_map(|line| line.strip_prefix(&name));
            value.unwrap_or_else(|| panic!("{name} is missing")).parse::<f64>().unwrap()
        });
        assert_eq!(size, (actual.f_blocks * actual.f_frsize) as f64);
        assert!(0.0 < writable && writable < free && free < size, "{writable} {free} {size}");
    }
}

#[test]
fn the_release_is_reported_even_without_a_quorum() {
    let mut member = Server::cluster(3).remove(0);
    member.start();
    let (_, page) = wait("its port", || member.try_get("/metrics").ok());
    assert!(page.contains(concat!(
        "quorate_build_info{version=\"",
        env!("CARGO_PKG_VERSION"),
        "\"} 1"
    )));
}
