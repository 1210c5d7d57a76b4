//! Cluster discovery through DNS, a v3 registry and the v2 API, all on loopback.

use std::process::Command;
use std::time::Instant;

use crate::common::cluster::{assert_equal, put_with_retry, start_all};
use crate::common::dns::Dns;
use crate::common::etcd::{Etcd, free_address, is_installed};
use crate::common::proxy::Proxy;
use crate::common::tls::{self, TestCa};
use crate::common::{SOON, Server, http_get, quorate, run_to_exit, wait};
use crate::repair::with_truncated_logs;

const DOMAIN: &str = "example.test";

fn port(url: &str) -> u16 {
    url.rsplit(':').next().unwrap().parse().unwrap()
}

/// Configures members that use these discovery flags instead of `--initial-cluster`.
fn with_discovery(size: usize, flags: &[&str]) -> Vec<Server> {
    let search = |member: Server| {
        let member = member.without("--initial-cluster");
        flags.iter().fold(member, |member, flag| member.with(flag))
    };
    Server::cluster(size).into_iter().map(search).collect()
}

/// Asserts that the members form one cluster, with the expected names and peer URLs.
async fn assert_cluster(members: &[Server]) {
    put_with_retry(&members[0].client().await, "k", "v").await;
    assert_equal(members).await;
    let begin = Instant::now();
    loop {
        let mut listed = members[0].client().await.members().await.unwrap();
        listed.sort_by(|a, b| a.name.cmp(&b.name));
        let names: Vec<&str> = listed.iter().map(|member| &member.name[..]).collect();
        let expected: Vec<String> = (0..members.len()).map(|n| format!("m{n}")).collect();
        if names == expected {
            for (member, listed) in members.iter().zip(&listed) {
                assert_eq!(port(&listed.peer_ur_ls[0]), port(&member.peer_url));
            }
            return;
        }
        assert!(begin.elapsed() < SOON, "{names:?}");
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}

/// Starts a member that must fail, and returns its output.
fn startup_error(member: &Server) -> String {
    let (code, text) = member.run_expecting_failure();
    assert_eq!(code, Some(1), "{text}");
    assert!(!member.data.exists(), "it has left a data directory: {text}");
    text
}

fn ctl(arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = quorate();
    command.arg("ctl").args(arguments);
    run_to_exit(command)
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_clients_find_a_cluster_in_dns() {
    let dns = Dns::start();
    let dns_flag = format!("--discovery-dns={}", dns.address);
    let flags = ["--discovery-srv=example.test", "--discovery-srv-name=b", &dns_flag];
    let mut members = with_discovery(3, &flags);
    let targets = |url: fn(&Server) -> &str, members: &[Server]| -> Vec<(&str, u16)> {
        members.iter().map(|member| ("localhost", port(url(member)))).collect()
    };
    dns.set(&format!("_etcd-server-b._tcp.{DOMAIN}"), &targets(|it| &it.peer_url, &members));
    dns.set(&format!("_etcd-client-b._tcp.{DOMAIN}"), &targets(|it| &it.client_url, &members));
    start_all(&mut members);
    assert_cluster(&members).await;

    let found = ["--discovery-srv", DOMAIN, "--discovery-srv-name=b", &dns_flag];
    let run = |more: &[&str]| ctl(&[&found, more].concat());
    assert_eq!(run(&["get", "k"]), (Some(0), "k\nv\n".to_owned()));
    let (code, text) = run(&["--insecure-discovery=false", "get", "k"]);
    assert!(code == Some(1) && text.contains("no TLS endpoint"), "{text}");
    let ca = TestCa::new("ca");
    let trusted = format!("--cacert={}", ca.path("ca.crt"));
    let (code, text) = run(&[&trusted, "get", "k"]);
    assert!(code == Some(1) && text.contains("set --insecure-transport to accept"), "{text}");
    assert_eq!(run(&[&trusted, "--insecure-transport", "get", "k"]).0, Some(0));
    let (code, text) = ctl(&["-d", "other.test", &dns_flag, "get", "k"]);
    assert_eq!(code, Some(1));
    assert!(text.contains("no SRV records _etcd-client-ssl._tcp.other.test"), "{text}");

    // An added member also finds its peers through DNS, and need not be in the records.
    let added = Server::joining("m3", |peer| {
        let (code, text) = run(&["member", "add", "m3", &format!("--peer-urls={peer}")]);
        assert_eq!(code, Some(0), "{text}");
        String::new()
    });
    let mut added = added.without("--initial-cluster");
    for flag in flags {
        added = added.with(flag);
    }
    added.run();
    members.push(added);

    // Initialized members skip discovery.
    for member in &mut members {
        member.stop("TERM");
    }
    let queries = dns.query_count();
    start_all(&mut members);
    assert_cluster(&members).await;
    assert_eq!(dns.query_count(), queries);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_backend_is_recovered_from_peers_found_in_dns() {
    let mut members = with_truncated_logs().await;
    let dns = Dns::start();
    let targets: Vec<_> =
        members.iter().map(|member| ("localhost", port(&member.peer_url))).collect();
    dns.set(&format!("_etcd-server._tcp.{DOMAIN}"), &targets);
    let mut lost = members.pop().unwrap().without("--initial-cluster");
    lost.kill();
    std::fs::remove_dir_all(lost.data.join("member/store")).unwrap();
    let dns_flag = format!("--discovery-dns={}", dns.address);
    let mut lost = lost.with("--discovery-srv=example.test").with(&dns_flag);
    lost.run();
    assert!(lost.log().contains("recovered the keyspace"), "{}", lost.log());
    members.push(lost);
    assert_equal(&members).await;
}

#[test]
fn unusable_srv_records_are_explained() {
    let dns = Dns::start();
    let dns_flag = format!("--discovery-dns={}", dns.address);
    let member = with_discovery(1, &["--discovery-srv=example.test", &dns_flag]).remove(0);
    let own = port(&member.peer_url);
    let service = format!("_etcd-server._tcp.{DOMAIN}");
    let text = startup_error(&member);
    assert!(text.contains(&service) && text.contains("no SRV records"), "{text}");

    dns.set(&service, &[("localhost", 1), ("localhost", 2)]);
    let text = startup_error(&member);
    assert!(text.contains("cannot find local etcd member \"m0\" in SRV records"), "{text}");
    assert!(text.contains("http://localhost:1, http://localhost:2"), "{text}");

    dns.set(&service, &[]);
    dns.set(&format!("_etcd-server-ssl._tcp.{DOMAIN}"), &[("localhost", own)]);
    let text = startup_error(&member);
    assert!(text.contains(&format!("https://localhost:{own} for this member")), "{text}");

    // SERVFAIL is fatal, because the missing records might list other initial members.
    dns.set(&format!("_etcd-server-ssl._tcp.{DOMAIN}"), &[]);
    dns.forget(&service);
    dns.fail();
    let text = startup_error(&member);
    assert!(text.contains("retry, or select another server"), "{text}");

    dns.fall_silent();
    let text = startup_error(&member);
    assert!(text.contains(&format!("cannot query the DNS server {}", dns.address)), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_find_each_other_in_another_cluster() {
    let mut registry = Server::single();
    registry.run();
    let endpoints = format!("--discovery-endpoints={}", registry.client_url);
    let mut members = with_discovery(4, &[&endpoints, "--discovery-token=t/1"]);
    let client = registry.client().await;
    let text = startup_error(&members[0]);
    let put = format!(
        "quorate ctl --endpoints={} put /_etcd/registry/t/1/_config/size 3",
        registry.client_url
    );
    assert!(text.contains(&put), "{text}");
    client.put("/_etcd/registry/t/1/_config/size", "3").await.unwrap();

    let late = members.pop().unwrap();
    members[0].start();
    wait("the first member to register", || members[0].log().contains("1 of 3").then_some(()));
    let (status, body) = wait("its health", || members[0].try_get("/health").ok());
    assert!(status == 503 && body.contains("discovering the initial members"), "{body}");
    // A member that is killed while waiting reuses its registration.
    members[0].kill();
    start_all(&mut members);
    assert_cluster(&members).await;

    let text = startup_error(&late);
    let add = format!("quorate ctl member add m3 --peer-urls={}", late.peer_url);
    assert!(text.contains("discovery: cluster is full") && text.contains(&add), "{text}");

    // The registry is not needed any more.
    drop(registry);
    for member in &mut members {
        member.stop("TERM");
    }
    start_all(&mut members);
    assert_cluster(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_find_each_other_over_the_v2_api_of_etcd() {
    let test = "members_find_each_other_over_the_v2_api_of_etcd";
    if let Some(etcd) = Etcd::start_with(test, &["--enable-v2"]) {
        find_over_v2(&format!("http://{}", etcd.endpoint)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_find_each_other_over_the_v2_api_of_quorate() {
    let mut server = Server::single().with("--enable-v2");
    server.run();
    find_over_v2(&server.client_url).await;
}

/// Bootstraps through a v2 registry. If etcd is installed, it registers the first member.
async fn find_over_v2(registry: &str) {
    let url = format!("{registry}/v2/keys/discovery/6c007a14875d53d9");
    let mut members = with_discovery(4, &["--discovery", &url, "--discovery-fallback=proxy"]);
    let text = startup_error(&members[0]);
    let put = format!("curl -X PUT {url}/_config/size -d value=3");
    assert!(text.contains(&put), "{text}");
    let mut put = put.split(' ');
    let mut curl = Command::new(put.next().unwrap());
    assert!(curl.args(["--silent", "--fail"]).args(put).output().unwrap().status.success());

    // etcd registers under the same key, so Quorate reuses its entry.
    if is_installed("discovery::find_over_v2") {
        let mut first = members.remove(0).into_etcd();
        first.start();
        let entries = || http_get(registry, &url[url.find("/v2").unwrap()..]);
        wait("etcd to register", || entries().1.contains(&first.peer_url).then_some(()));
        first.kill();
        std::fs::remove_dir_all(&first.data).unwrap();
        members.insert(0, first.into_program(env!("CARGO_BIN_EXE_quorate")));
    }

    let late = members.pop().unwrap();
    start_all(&mut members);
    assert_cluster(&members).await;
    let text = startup_error(&late);
    assert!(text.contains("discovery: cluster is full"), "{text}");
}

#[test]
fn v2_discovery_works_through_a_proxy_with_and_without_tls() {
    if !is_installed("v2_discovery_works_through_a_proxy_with_and_without_tls") {
        return;
    }
    let ca = TestCa::new("ca");
    ca.issue("registry", &["registry.test", "localhost", "127.0.0.1"]);
    let files = ["cert-file", "key-file", "peer-cert-file", "peer-key-file"].map(|flag| {
        let end = if flag.contains("key") { "key" } else { "crt" };
        format!("--{flag}={}", ca.path(&format!("registry.{end}")))
    });
    let secure = tls::members(1, &files.each_ref().map(String::as_str)).remove(0);
    for (scheme, server) in [("http", Server::single()), ("https", secure)] {
        let mut server = server.into_etcd().with("--enable-v2");
        server.run();
        let address = server.client_url.strip_prefix("http://").unwrap();
        let proxy = format!(
            "--discovery-proxy=name:password@{}",
            Proxy::start_http_proxy(address.to_owned())
        );
        let url = format!("--discovery={scheme}://registry.test/v2/keys/discovery/t");
        let member = with_discovery(1, &[&url, &proxy]).remove(0);
        let mut command = member.command();
        command.env("SSL_CERT_FILE", ca.path("ca.crt"));
        let (code, text) = run_to_exit(command);
        assert_eq!(code, Some(1), "{text}");
        assert!(text.contains("the cluster size is not set"), "{text}");
        assert!(!text.contains("password"), "{text}");
    }
}

#[test]
fn bootstrap_methods_are_mutually_exclusive() {
    let methods = [
        "--discovery-srv=a.test",
        "--discovery=http://127.0.0.1:1/t",
        "--discovery-endpoints=127.0.0.1:1",
        "--initial-cluster=default=http://localhost:2380",
    ];
    for pair in methods.windows(2) {
        let mut command = quorate();
        command.args(pair).arg("--discovery-token=t");
        let (code, text) = run_to_exit(command);
        assert!(
            code == Some(1) && text.contains("multiple discovery or bootstrap flags"),
            "{text}"
        );
    }
}

#[test]
fn invalid_or_unreachable_registry_is_explained() {
    let mut member = Server::single();
    member.run();
    let url = format!("{}/v2/keys/discovery/t", member.client_url);
    let lost = with_discovery(1, &["--discovery", &url]).remove(0);
    let text = startup_error(&lost);
    assert!(text.contains("does not support etcd's v2 API") && text.contains(&url), "{text}");

    let unreachable = format!("--discovery-endpoints={}", free_address());
    let mut waiting = with_discovery(1, &[&unreachable, "--discovery-token=t"]).remove(0);
    waiting.start();
    wait("a warning", || waiting.log().contains("no response within").then_some(()));
}

/// Needs an etcd with v3 discovery: 3.6 or later, in the directory that `GENUINE_ETCD_36` names.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd 3.6 or later in GENUINE_ETCD_36"]
async fn a_member_of_etcd_is_found_in_the_same_registry() {
    let directory = std::env::var("GENUINE_ETCD_36").expect("GENUINE_ETCD_36 is not set");
    if !is_installed("a_member_of_etcd_is_found_in_the_same_registry") {
        return;
    }
    let registry = Etcd::run();
    let client = crate::common::Client::connect(&format!("http://{}", registry.endpoint)).await;
    client.put("/_etcd/registry/t/_config/size", "2").await.unwrap();
    let endpoints = format!("--discovery-endpoints={}", registry.endpoint);
    let mut members = with_discovery(2, &[&endpoints, "--discovery-token=t"]);
    let mut other = members.remove(1).into_program(&format!("{directory}/etcd"));
    members[0].start();
    other.start();
    let found = |member: &Server, text: &str| member.log().contains(text);
    let urls = [&members[0].peer_url, &other.peer_url];
    wait("both to find each other", || {
        let ours = found(&members[0], "the initial members are") && found(&members[0], urls[1]);
        (ours && found(&other, "discovery joined cluster successfully")).then_some(())
    });
    let (_, line) = other.log().split_once("discovery joined cluster successfully").map_or_else(
        || panic!("it was there"),
        |(before, after)| (before.len(), after.lines().next().unwrap_or_default().to_owned()),
    );
    assert!(urls.iter().all(|url| line.contains(url.as_str())), "{line}");

    // With the same flags, Quorate becomes the same member, and the two bootstrap the cluster.
    other.kill();
    std::fs::remove_dir_all(&other.data).unwrap();
    members.push(other.into_program(env!("CARGO_BIN_EXE_quorate")));
    members[1].start();
    assert_cluster(&members).await;
}

#[test]
fn srv_targets_keep_their_punycode_and_the_root_is_no_target() {
    let dns = Dns::start();
    let domain = "xn--bcher-kva.test";
    dns.set(&format!("_etcd-client-ssl._tcp.{domain}"), &[(".", 0)]);
    dns.set(&format!("_etcd-client._tcp.{domain}"), &[("xn--mller-kva.test", 1), (".", 0)]);
    // Plaintext endpoints are listed and ignored, so no host is looked up.
    let server = format!("--discovery-dns={}", dns.address);
    let (code, text) = ctl(&["-d", domain, &server, "--insecure-discovery=false", "get", "k"]);
    let ignored: Vec<_> = text.lines().filter(|line| line.starts_with("ignoring")).collect();
    assert_eq!(ignored, [r#"ignoring discovered insecure endpoint "http://xn--mller-kva.test:1""#]);
    assert!(code == Some(1) && text.contains("list no TLS endpoint"), "{text}");
}
