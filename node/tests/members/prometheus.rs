//! A real Prometheus scrapes a cluster. etcd's dashboard and alert queries must return data, and
//! the quota and leader alerts must fire exactly when they should.
//!
//! The queries come from Grafana dashboard 3070 and etcd's mixin, with shorter time ranges. The
//! test needs `prometheus` installed.

use std::collections::BTreeSet;
use std::fs;
use std::process::{Child, Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use crate::common::cluster::start_all;
use crate::common::etcd::can_run;
use crate::common::lease::grant;
use crate::common::ports::free_port;
use crate::common::watch::{Stream, one};
use crate::common::{Server, http_get, try_http_get, wait};

/// The dashboard's queries. `@` stands for the range selector.
const PANELS: &str = "
sum(etcd_server_has_leader)
sum(rate(grpc_server_started_total{grpc_type='unary'}@))
sum(rate(grpc_server_handled_total{grpc_type='unary',grpc_code!='OK'}@))
sum(grpc_server_started_total{grpc_service='etcdserverpb.Watch'}) - sum(grpc_server_handled_total{grpc_service='etcdserverpb.Watch'})
sum(grpc_server_started_total{grpc_type='bidi_stream'}) - sum(grpc_server_handled_total{grpc_type='bidi_stream'})
etcd_mvcc_db_total_size_in_bytes
etcd_debugging_mvcc_db_total_size_in_bytes
histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_wal_fsync_duration_seconds_bucket@)))
histogram_quantile(0.99, sum by (instance, le) (rate(etcd_disk_backend_commit_duration_seconds_bucket@)))
process_resident_memory_bytes
rate(etcd_network_client_grpc_received_bytes_total@)
rate(etcd_network_client_grpc_sent_bytes_total@)
sum by (instance) (rate(etcd_network_peer_received_bytes_total@))
sum by (instance) (rate(etcd_network_peer_sent_bytes_total@))
sum(rate(etcd_server_proposals_failed_total@))
sum(etcd_server_proposals_pending)
sum(rate(etcd_server_proposals_committed_total@))
sum(rate(etcd_server_proposals_applied_total@))
changes(etcd_server_leader_changes_seen_total[1d])
sum(rate(etcd_debugging_snap_save_total_duration_seconds_sum@))
";

/// The alert rules, as `name: query ?? threshold`.
const ALERTS: &str = "
MembersDown: sum without (instance) (up == bool 0) ?? > 0
MembersUnreached: count without (To) (sum without (instance) (rate(etcd_network_peer_sent_failures_total@))) ?? > 3
InsufficientMembers: sum without (instance) (up == bool 1) ?? < ((count without (instance) (up) + 1) / 2)
NoLeader: etcd_server_has_leader ?? == 0
LeaderChanges: increase((max without (instance) (etcd_server_leader_changes_seen_total) or 0 * absent(etcd_server_leader_changes_seen_total))[15m:1s]) ?? >= 4
FailedCalls: 100 * sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total{grpc_code=~'Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded'}@)) / sum without (grpc_type, grpc_code) (rate(grpc_server_handled_total@)) ?? > 5
SlowCalls: histogram_quantile(0.99, sum without (grpc_type) (rate(grpc_server_handling_seconds_bucket{grpc_method!='Defragment',grpc_type='unary'}@))) ?? > 0.15
SlowPeers: histogram_quantile(0.99, rate(etcd_network_peer_round_trip_time_seconds_bucket@)) ?? > 0.15
FailedProposals: rate(etcd_server_proposals_failed_total@) ?? > 5
SlowSyncs: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket@)) ?? > 1
SlowCommits: histogram_quantile(0.99, rate(etcd_disk_backend_commit_duration_seconds_bucket@)) ?? > 0.25
LowSpace: 100 * last_over_time(etcd_mvcc_db_total_size_in_bytes@) / last_over_time(etcd_server_quota_backend_bytes@) ?? > 95
FastGrowth: predict_linear(etcd_mvcc_db_total_size_in_bytes@, 5) ?? > etcd_server_quota_backend_bytes
Fragmentation: last_over_time(etcd_mvcc_db_total_size_in_use_in_bytes@) / last_over_time(etcd_mvcc_db_total_size_in_bytes@) ?? < 0.5 and etcd_mvcc_db_total_size_in_use_in_bytes > 104857600
";

/// The alerts whose state does not depend on the machine's speed.
const DETERMINISTIC: [&str; 4] = ["MembersDown", "InsufficientMembers", "NoLeader", "LowSpace"];

/// A running Prometheus, which is killed on drop.
struct Prometheus {
    process: Child,
    url: String,
    _directory: TempDir,
}

impl Prometheus {
    /// Starts Prometheus on a free port, scraping these members every second.
    fn start(members: &[Server]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let targets: Vec<&str> = members
            .iter()
            .map(|member| member.client_url.strip_prefix("http://").unwrap())
            .collect();
        let config = format!(
            "global: {{scrape_interval: 1s, scrape_timeout: 1s, evaluation_interval: 1s}}\n\
             rule_files: [rules.yml]\n\
             scrape_configs: [{{job_name: etcd, static_configs: [{{targets: {targets:?}}}]}}]\n"
        );
        fs::write(path("prometheus.yml"), config).unwrap();
        fs::write(path("rules.yml"), rules()).unwrap();
        let address = format!("127.0.0.1:{}", free_port());
        let process = Command::new("prometheus")
            .arg(format!("--config.file={}", path("prometheus.yml").display()))
            .arg(format!("--storage.tsdb.path={}", path("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .args(["--log.level=error"])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let url = format!("http://{address}");
        wait("Prometheus", || try_http_get(&url, "/-/ready").ok().filter(|(code, _)| *code == 200));
        Self { process, url, _directory: directory }
    }

    /// Calls the HTTP API, and returns the `data` field.
    fn get(&self, path: &str) -> Value {
        let (code, body) = http_get(&self.url, path);
        let response: Value = serde_json::from_str(&body).unwrap();
        assert!(code == 200 && response["status"] == "success", "{path}: {body}");
        response["data"].clone()
    }

    /// Returns whether a query has any result.
    fn has_data(&self, query: &str) -> bool {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
        let data = self.get(&format!("/api/v1/query?query={encoded}"));
        data["result"].as_array().is_some_and(|result| !result.is_empty())
    }

    /// Returns the alerts in `DETERMINISTIC` that are firing.
    fn firing(&self) -> BTreeSet<String> {
        let alerts = self.get("/api/v1/alerts");
        let alerts = alerts["alerts"].as_array().unwrap().iter();
        let firing = alerts.filter(|alert| alert["state"] == "firing");
        let names = firing.map(|alert| alert["labels"]["alertname"].as_str().unwrap());
        names.filter(|name| DETERMINISTIC.contains(name)).map(str::to_owned).collect()
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().expect("our own child");
    }
}

/// Splits `text` into queries, and expands `@`.
fn queries(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| !line.is_empty()).map(|line| line.replace('@', "[5s]"))
}

/// Renders the rule file as JSON, which is valid YAML.
fn rules() -> String {
    let rule = |line: String| {
        let (name, expression) = line.split_once(": ").unwrap();
        serde_json::json!({ "alert": name, "expr": expression.replace("??", ""), "for": "2s" })
    };
    let rules: Vec<Value> = queries(ALERTS).map(rule).collect();
    serde_json::json!({ "groups": [{ "name": "etcd", "rules": rules }] }).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_finds_what_dashboards_and_alerts_ask_for() {
    let name = "prometheus_finds_what_dashboards_and_alerts_ask_for";
    if !can_run(name, &[["prometheus", "--version"]]) {
        return;
    }
    let flags = ["--metrics=extensive", "--quota-backend-bytes=4000000"];
    let with = |member: Server| flags.iter().fold(member, |member, flag| member.with(flag));
    let mut members: Vec<Server> = Server::cluster(3).into_iter().map(with).collect();
    start_all(&mut members);
    let prometheus = Prometheus::start(&members);
    let client = members[0].client().await;
    let stream =
        Stream::open_with_request(&members[0].client_url, false, Some(one("key"))).await.unwrap();
    grant(&client, 7, 100).await.unwrap();

    wait("three targets", || {
        let targets = prometheus.get("/api/v1/targets");
        let targets = targets["activeTargets"].as_array().unwrap().clone();
        let is_up = |target: &Value| target["health"] == "up";
        (targets.len() == 3 && targets.iter().all(is_up)).then_some(())
    });
    let alert_queries = queries(ALERTS).map(|line| {
        let (_, expression) = line.split_once(": ").unwrap();
        expression.split("??").next().unwrap().to_owned()
    });
    for query in queries(PANELS).chain(alert_queries) {
        wait(&format!("data for {query}"), || prometheus.has_data(&query).then_some(()));
    }
    let rules = prometheus.get("/api/v1/rules");
    for rule in rules["groups"][0]["rules"].as_array().unwrap() {
        assert_eq!(rule["health"], "ok", "{rule}");
    }
    let firing = |names: &[&str]| {
        let names: BTreeSet<String> = names.iter().copied().map(str::to_owned).collect();
        wait(&format!("{names:?}"), || (prometheus.firing() == names).then_some(()));
    };
    firing(&[]);

    let value = "x".repeat(50_000);
    let mut n = 0;
    while client.put(&format!("key {n}"), &value).await.is_ok() {
        n += 1;
    }
    firing(&["LowSpace"]);

    members.drain(1..).for_each(drop);
    firing(&["InsufficientMembers", "LowSpace", "MembersDown", "NoLeader"]);
    drop(stream);
}
