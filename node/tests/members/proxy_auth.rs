//! A proxy gives its clients no permissions that they would not have at a member.

use std::time::Duration;

use quorate_core::api::etcdserverpb::{LeaseKeepAliveRequest, PutRequest, RangeRequest};
use rcgen::{DnType, DnValue};
use tonic::Code;

use crate::common::etcd::free_address;
use crate::common::front::ProxyProcess;
use crate::common::tls::{LOCAL, QUORATE, TestCa, members, params, secure};
use crate::common::{Client, SOON, Server, http_get, http_post, quorate, run_to_exit, wait};
use crate::users::{Caller, set_up};

const ADD_ROOT: [&str; 2] = ["user add root:pw", "user grant-role root root"];

/// Starts a member that authenticates users by their certificates.
fn protected_member() -> (TestCa, Server) {
    let ca = TestCa::new("ca");
    ca.issue("root", &LOCAL);
    let flags = ca.mtls_flags("root");
    let mut server =
        members(1, &flags.each_ref().map(String::as_str)).remove(0).with("--bcrypt-cost=4");
    server.run();
    for line in ADD_ROOT.into_iter().chain(["put k v", "auth enable"]) {
        assert_eq!(ca.ctl(&QUORATE, &secure(&server.client_url), Some("root"), line).0, Some(0));
    }
    (ca, server)
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_act_as_the_proxys_user_only_if_a_flag_allows_it() {
    let (ca, server) = protected_member();
    let mut utf16 = params("", &LOCAL);
    utf16
        .distinguished_name
        .push(DnType::CommonName, DnValue::BmpString("root".try_into().unwrap()));
    ca.issue_as("utf16", utf16);
    let [client, peer] = [&server.client_url, &server.peer_url].map(|url| secure(url));
    let grpc =
        format!("grpc-proxy start --listen-addr=ADDRESS --endpoints={client} --cacert=DIR/ca.crt");
    let old = format!(
        "--proxy=on --listen-client-urls=http://ADDRESS --initial-cluster=m0={peer} \
         --peer-trusted-ca-file=DIR/ca.crt"
    );
    let (grpc, old) =
        ((&grpc, "--allow-cert-common-name"), (&old, "--proxy-allow-cert-common-name"));
    for ((line, flag), identity) in [
        (grpc, "--cert=DIR/root.crt --key=DIR/root.key"),
        (grpc, "--cert=DIR/utf16.crt --key=DIR/utf16.key"),
        (old, "--peer-cert-file=DIR/root.crt --peer-key-file=DIR/root.key"),
        (old, "--peer-client-cert-file=DIR/root.crt --peer-client-key-file=DIR/root.key"),
    ] {
        let address = free_address();
        let command = |flags: &[&str]| {
            let words = line.split(' ').chain(identity.split(' '));
            let words =
                words.map(|it| it.replace("ADDRESS", &address).replace("DIR/", &ca.path("")));
            let mut command = quorate();
            command.args(words).args(flags);
            command
        };
        let proxy = ProxyProcess::run(command(&[flag]), address.clone());
        assert_eq!(Client::connect(&proxy.url()).await.get("k").await.unwrap().unwrap(), "v");
        // The address is in use now, so this exits even if the certificate is accepted.
        let (code, text) = run_to_exit(command(&[]));
        assert!(
            code == Some(1) && text.contains("Common Name (root)") && text.contains(flag),
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewed_certificate_cannot_give_a_proxy_a_user() {
    let (ca, mut server) = protected_member();
    let mut anonymous = params("", &[]);
    anonymous.distinguished_name.remove(DnType::CommonName);
    anonymous.distinguished_name.push(DnType::OrganizationName, "proxies");
    ca.issue_as("proxy", anonymous);
    let [trusted, cert, key] = ["ca.crt", "proxy.crt", "proxy.key"].map(|it| ca.path(it));
    let flags = ["--cacert", &trusted, "--cert", &cert, "--key", &key];
    let proxy = ProxyProcess::start("grpc-proxy", &[&secure(&server.client_url)], &flags);
    let client = Client::connect(&proxy.url()).await;
    assert_eq!(client.get("k").await.unwrap_err().message(), "etcdserver: user name is empty");
    ca.issue_as("proxy", params("root", &[]));
    // After a failed call, the proxy discards its channel. It must keep its certificate, and log why
    // its next dial fails.
    server.kill();
    for _ in 0..2 {
        assert_eq!(client.get("k").await.unwrap_err().code(), Code::Unavailable);
    }
    assert!(proxy.log().contains("cannot reach a member: Connection refused"), "{}", proxy.log());
    server.run();
    wait("the proxy to reject its new certificate", || {
        // The proxy checks its files only when it connects, and at most once a second.
        server.kill();
        server.run();
        let (code, text) = ca.ctl(&QUORATE, &proxy.url(), None, "get k");
        assert_ne!(code, Some(0), "{text}");
        proxy.log().contains("Common Name (root)").then_some(())
    });
    assert_eq!(client.get("k").await.unwrap_err().message(), "etcdserver: user name is empty");
    assert_eq!(http_get(&proxy.url(), "/metrics").0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_auth_invalidates_the_cache() {
    let mut server = Server::single().with("--bcrypt-cost=4");
    server.run();
    let (address, mut command) = (free_address(), quorate());
    command.args(["--proxy=on", &format!("--listen-client-urls=http://{address}")]);
    command.arg(format!("--initial-cluster=m0={}", server.peer_url));
    let proxy = ProxyProcess::run(command, address);
    let ctl = |url: &str, line: &str| {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", url]).args(line.split(' '));
        assert_eq!(run_to_exit(command).0, Some(0), "{line}");
    };
    ADD_ROOT.into_iter().for_each(|line| ctl(&server.client_url, line));
    let client = Client::connect(&proxy.url()).await;
    let get = RangeRequest { key: "k".into(), serializable: true, ..RangeRequest::default() };
    for over_http in [false, true] {
        client.range(get.clone()).await.unwrap();
        if over_http {
            assert_eq!(http_post(&proxy.url(), "/v3/auth/enable", "{}").0, 200);
        } else {
            ctl(&proxy.url(), "auth enable");
        }
        let error = client.range(get.clone()).await.unwrap_err();
        assert_eq!(error.message(), "etcdserver: user name is empty");
        ctl(&server.client_url, "auth disable --user root:pw");
    }
}

/// The token is a JWT, because waiting for the expiry of a simple token would extend it.
#[tokio::test(flavor = "multi_thread")]
async fn an_open_stream_does_not_admit_new_clients_with_its_expired_token() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, "a key for this test only").unwrap();
    let jwt =
        format!("--auth-token=jwt,sign-method=HS256,ttl=8s,priv-key={}", key.path().display());
    let mut server = Server::single().with("--bcrypt-cost=4").with(&jwt);
    server.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&server.client_url], &[]);
    let anonymous = Caller::connect(&proxy.url());
    set_up(&anonymous).await;
    let ann = anonymous.authenticate("ann", "ann's").await.unwrap();
    let renew = async || {
        let request = LeaseKeepAliveRequest { id: 1 };
        ann.first_response::<_, ()>("Lease/LeaseKeepAlive", request).await
    };
    let watches = [ann.open_watch("a").await, ann.open_watch("a").await];
    renew().await.unwrap();
    let coalesced = "etcd_grpc_proxy_watchers_coalescing_total 1\n";
    wait(coalesced, || {
        http_get(&proxy.url(), "/proxy/metrics").1.contains(coalesced).then_some(())
    });

    let get = RangeRequest { key: "a".into(), ..RangeRequest::default() };
    let expiry = async {
        while ann.unary::<_, ()>("KV/Range", get.clone()).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(SOON, expiry).await.unwrap();
    assert_eq!(ann.watch("a", "").await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(renew().await.unwrap_err().code(), Code::Unauthenticated);

    let root = anonymous.authenticate("root", "root's").await.unwrap();
    let put = PutRequest { key: "a".into(), ..PutRequest::default() };
    root.unary::<_, ()>("KV/Put", put).await.unwrap();
    for mut watch in watches {
        assert_eq!(watch.message().await.unwrap().unwrap().events.len(), 1);
    }
}
