//! The Lock and Election services: comparisons with etcd, and cases that Quorate handles better.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use prost::Message;
use quorate_core::api::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseRevokeRequest, LeaseRevokeResponse, RangeRequest,
    RangeResponse,
};
use quorate_core::api::v3electionpb::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use quorate_core::api::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tokio::time::{sleep, timeout};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::common::cluster::{leader, start_all, started};
use crate::common::etcd::Etcd;
use crate::common::front::ProxyProcess;
use crate::common::lease::KeepAlive;
use crate::common::{SOON, Server, http_post, http_post_with, request, try_http_get, wait};
use crate::membership::ctl;

const LOCK: &str = "/v3lockpb.Lock/Lock";
const CAMPAIGN: &str = "/v3electionpb.Election/Campaign";

#[derive(Clone)]
struct Client(Channel);

impl Client {
    fn to(url: &str) -> Self {
        Self(Endpoint::from_shared(url.to_owned()).unwrap().connect_lazy())
    }

    async fn call<A, B>(&self, path: &str, message: A) -> Result<B, Status>
    where
        A: Message + Default + 'static,
        B: Message + Default + 'static,
    {
        self.call_with_timeout(path, message, SOON).await
    }

    /// Makes a call whose deadline is also sent to the server.
    async fn call_with_timeout<A, B>(
        &self,
        path: &str,
        message: A,
        deadline: Duration,
    ) -> Result<B, Status>
    where
        A: Message + Default + 'static,
        B: Message + Default + 'static,
    {
        let mut client = tonic::client::Grpc::new(self.0.clone());
        client.ready().await.unwrap();
        let mut request = Request::new(message);
        request.set_timeout(deadline);
        let path = PathAndQuery::try_from(path).unwrap();
        Ok(client.unary(request, path, ProstCodec::<A, B>::default()).await?.into_inner())
    }

    async fn grant(&self, id: i64, ttl: i64) {
        let grant = LeaseGrantRequest { id, ttl };
        let path = "/etcdserverpb.Lease/LeaseGrant";
        self.call::<_, LeaseGrantResponse>(path, grant).await.unwrap();
    }

    async fn revoke(&self, id: i64) {
        let path = "/etcdserverpb.Lease/LeaseRevoke";
        self.call::<_, LeaseRevokeResponse>(path, LeaseRevokeRequest { id }).await.unwrap();
    }

    async fn lock(&self, name: &str, lease: i64) -> Result<LockResponse, Status> {
        self.call(LOCK, LockRequest { name: name.to_owned().into(), lease }).await
    }

    async fn unlock(&self, key: &[u8]) -> Result<UnlockResponse, Status> {
        let key = key.to_vec().into();
        self.call("/v3lockpb.Lock/Unlock", UnlockRequest { key }).await
    }

    async fn campaign(&self, name: &str, lease: i64, value: &str) -> Result<LeaderKey, Status> {
        let (name, value) = (name.to_owned().into(), value.to_owned().into());
        let response: CampaignResponse =
            self.call(CAMPAIGN, CampaignRequest { name, lease, value }).await?;
        Ok(response.leader.unwrap())
    }

    async fn proclaim(&self, leader: Option<LeaderKey>, value: &str) -> Result<(), Status> {
        let proclaim = ProclaimRequest { leader, value: value.to_owned().into() };
        let path = "/v3electionpb.Election/Proclaim";
        self.call::<_, ProclaimResponse>(path, proclaim).await.map(drop)
    }

    async fn leader(&self, name: &str) -> Result<String, Status> {
        let name = name.to_owned().into();
        let path = "/v3electionpb.Election/Leader";
        self.call(path, LeaderRequest { name }).await.map(format_leader)
    }

    async fn resign(&self, leader: Option<LeaderKey>) -> Result<(), Status> {
        let path = "/v3electionpb.Election/Resign";
        self.call::<_, ResignResponse>(path, ResignRequest { leader }).await.map(drop)
    }

    async fn observe(&self, name: &str) -> Streaming<LeaderResponse> {
        let mut client =
            tonic::client::Grpc::new(self.0.clone()).max_decoding_message_size(8 << 20);
        client.ready().await.unwrap();
        let request = Request::new(LeaderRequest { name: name.to_owned().into() });
        let path = PathAndQuery::from_static("/v3electionpb.Election/Observe");
        let codec = ProstCodec::<LeaderRequest, LeaderResponse>::default();
        client.server_streaming(request, path, codec).await.unwrap().into_inner()
    }

    /// Returns the keys under a lock or election name.
    async fn keys(&self, name: &str) -> Vec<String> {
        let (key, range_end) = (format!("{name}/").into(), format!("{name}0").into());
        let range = RangeRequest { key, range_end, ..RangeRequest::default() };
        let response: RangeResponse = self.call("/etcdserverpb.KV/Range", range).await.unwrap();
        response.kvs.iter().map(|kv| kv.key.escape_ascii().to_string()).collect()
    }

    async fn wait_keys(&self, name: &str, wanted: &[&str]) {
        let waiting = async {
            while self.keys(name).await != wanted {
                sleep(Duration::from_millis(10)).await;
            }
        };
        let waited = timeout(SOON, waiting).await;
        assert!(waited.is_ok(), "{:?} differs from {wanted:?}", self.keys(name).await);
    }
}

fn format_leader(response: LeaderResponse) -> String {
    let kv = response.kv.unwrap();
    format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii())
}

async fn next(leaders: &mut Streaming<LeaderResponse>) -> String {
    let response = timeout(SOON, leaders.message()).await.expect("news about the leader");
    format_leader(response.unwrap().unwrap())
}

/// Records a server's responses to a series of calls, one of which blocks.
async fn transcript(url: &str) -> Vec<String> {
    let client = Client::to(url);
    let mut lines = Vec::new();
    let mut record = |step: &str, response: Result<String, Status>| {
        lines.push(match response {
            Ok(response) => format!("{step}: {response}"),
            Err(status) => format!("{step}: {:?} {:?}", status.code(), status.message()),
        });
    };
    let key = |response: LockResponse| response.key.escape_ascii().to_string();
    for lease in [0x1f, -0x1f, 0x2f] {
        client.grant(lease, 60).await;
    }
    record("unknown lease", client.lock("a", 99).await.map(key));
    record("lock", client.lock("a", 0x1f).await.map(key));
    record("the same again", client.lock("a", 0x1f).await.map(key));
    record("negative lease", client.lock("b", -0x1f).await.map(key));
    record("no name", client.lock("", 0x1f).await.map(key));
    record("unlock", client.unlock(b"a/1f").await.map(|_| String::new()));
    record("unlock what is free", client.unlock(b"a/1f").await.map(|_| String::new()));
    record("unlock nothing", client.unlock(b"").await.map(|_| String::new()));
    record("no leader", client.leader("e").await);
    record("unknown lease", client.campaign("e", 99, "x").await.map(|_| String::new()));
    let leader = client.campaign("e", 0x1f, "x").await.unwrap();
    let mut leaders = client.observe("e").await;
    record("observe", Ok(next(&mut leaders).await));
    record("leader", client.leader("e").await);
    record(
        "campaign once more",
        client.campaign("e", 0x1f, "y").await.map(|it| format!("{:x}", it.lease)),
    );
    record("observe", Ok(next(&mut leaders).await));
    record("proclaim", client.proclaim(Some(leader.clone()), "z").await.map(|()| String::new()));
    record("observe", Ok(next(&mut leaders).await));
    let stale = LeaderKey { rev: leader.rev + 1, ..leader.clone() };
    record("stale leader", client.proclaim(Some(stale.clone()), "w").await.map(|()| String::new()));
    record("stale leader resigns", client.resign(Some(stale)).await.map(|()| String::new()));
    record(
        "proclaim without a leader key",
        client.proclaim(None, "w").await.map(|()| String::new()),
    );
    record("resign without a leader key", client.resign(None).await.map(|()| String::new()));
    let other = client.clone();
    let waiter = tokio::spawn(async move { other.campaign("e", 0x2f, "second").await });
    client.wait_keys("e", &["e/1f", "e/2f"]).await;
    assert!(!waiter.is_finished(), "two lead");
    record("resign", client.resign(Some(leader)).await.map(|()| String::new()));
    let next_leader = waiter.await.unwrap().map(|it| it.key.escape_ascii().to_string());
    record("next leader", next_leader);
    record("observe", Ok(next(&mut leaders).await));
    let made: LockResponse = client.lock("own", 0).await.unwrap();
    record("a lease of its own", Ok(made.key.starts_with(b"own/").to_string()));
    lines
}

#[tokio::test]
async fn lock_and_election_responses_match_etcd() {
    let mut server = Server::single();
    server.run();
    let ours = transcript(&server.client_url).await;
    assert!(ours.len() > 20);
    if let Some(etcd) = Etcd::start("lock_and_election_responses_match_etcd") {
        assert_eq!(ours, transcript(&format!("http://{}", etcd.endpoint)).await);
    }
}

/// Starts a server with leases 1, 2 and 3, where lease 1 holds the lock `a`.
async fn with_a_lock() -> (Server, Client) {
    let mut server = Server::single();
    server.run();
    let client = Client::to(&server.client_url);
    for lease in [1, 2, 3] {
        client.grant(lease, 60).await;
    }
    client.lock("a", 1).await.unwrap();
    (server, client)
}

#[tokio::test]
async fn leader_value_may_be_as_large_as_the_request_limit() {
    let mut server = Server::single().with("--max-request-bytes=5000000");
    server.run();
    let client = Client::to(&server.client_url);
    client.grant(1, 60).await;
    let leader = client.campaign("e", 1, &"x".repeat(4_500_000)).await.unwrap();
    let mut leaders = client.observe("e").await;
    let mut value_len = async || leaders.message().await.unwrap().unwrap().kv.unwrap().value.len();
    assert_eq!(value_len().await, 4_500_000);
    client.proclaim(Some(leader), &"y".repeat(4_600_000)).await.unwrap();
    assert_eq!(value_len().await, 4_600_000);
}

#[tokio::test]
async fn canceled_lock_call_deletes_its_key() {
    let (_server, client) = with_a_lock().await;
    let lock = |lease| LockRequest { name: "a".into(), lease };
    // The call's deadline expires.
    let soon = Duration::from_millis(300);
    let late = client.call_with_timeout::<_, LockResponse>(LOCK, lock(2), soon).await;
    assert!(late.is_err(), "two hold a lock");
    client.wait_keys("a", &["a/1"]).await;
    // The client cancels a call whose lease the server granted.
    let other = client.clone();
    let waiter = tokio::spawn(async move { other.lock("a", 0).await });
    while client.keys("a").await.len() < 2 {
        sleep(Duration::from_millis(10)).await;
    }
    waiter.abort();
    client.wait_keys("a", &["a/1"]).await;
    // A retried call survives the cancellation of the first attempt.
    let first = client.clone();
    let first = tokio::spawn(async move { first.lock("a", 3).await });
    client.wait_keys("a", &["a/1", "a/3"]).await;
    let second = client.clone();
    let second = tokio::spawn(async move { second.lock("a", 3).await });
    sleep(Duration::from_millis(200)).await;
    first.abort();
    sleep(Duration::from_millis(200)).await;
    client.unlock(b"a/1").await.unwrap();
    assert_eq!(&second.await.unwrap().unwrap().key[..], b"a/3");
    assert_eq!(client.keys("a").await, ["a/3"]);
}

#[tokio::test]
async fn revoking_a_lease_fails_its_waiting_calls() {
    let (_server, client) = with_a_lock().await;
    let (one, other) = (client.clone(), client.clone());
    let lock = tokio::spawn(async move { one.lock("a", 2).await });
    let campaign = tokio::spawn(async move { other.campaign("a", 3, "x").await });
    client.wait_keys("a", &["a/1", "a/2", "a/3"]).await;
    client.revoke(2).await;
    client.revoke(3).await;
    assert_eq!(lock.await.unwrap().unwrap_err().message(), "mutex: session is expired");
    assert_eq!(campaign.await.unwrap().unwrap_err().message(), "election: not leader");
    assert_eq!(client.keys("a").await, ["a/1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn proxy_shutdown_fails_all_waiting_calls() {
    let mut server = Server::single();
    server.run();
    let proxy = ProxyProcess::start("grpc-proxy", &[&server.client_url], &[]);
    let client = Client::to(&proxy.url());
    client.grant(1, 100).await;
    client.grant(2, 100).await;
    client.campaign("e", 1, "one").await.unwrap();
    client.lock("l", 1).await.unwrap();
    let mut leaders = client.observe("e").await;
    assert_eq!(next(&mut leaders).await, "e/1=one");
    let mut renewals = KeepAlive::open(&crate::common::Client::connect(&proxy.url()).await).await;
    assert_eq!(renewals.renew(1).await.unwrap(), 100);
    let stop = async {
        client.wait_keys("e", &["e/1", "e/2"]).await;
        client.wait_keys("l", &["l/1", "l/2"]).await;
        tokio::task::spawn_blocking(|| proxy.stop()).await.unwrap();
    };
    let (lock, campaign, leader, renewal, ()) = tokio::join!(
        client.lock("l", 2),
        client.campaign("e", 2, "two"),
        leaders.message(),
        renewals.receive(),
        stop
    );
    for ended in [lock.map(drop), campaign.map(drop), leader.map(drop), renewal.map(drop)] {
        assert_eq!(ended.unwrap_err().message(), "etcdserver: server stopped");
    }
}

/// By then its client may hold the lock again, with the same key.
#[tokio::test(flavor = "multi_thread")]
async fn unlock_canceled_before_the_member_is_ready_is_not_executed_later() {
    let mut members = started(&[]);
    let client = Client::to(&members[0].client_url);
    client.grant(1, 600).await;
    let key = client.lock("a", 1).await.unwrap().key;
    members.iter_mut().for_each(Server::kill);
    members[0].start();
    let url = members[0].client_url.clone();
    wait("its port", || try_http_get(&url, "/livez").ok().filter(|(status, _)| *status == 200));
    let (client, brief) = (Client::to(&url), Duration::from_millis(500));
    let response = client.call_with_timeout::<_, UnlockResponse>(
        "/v3lockpb.Lock/Unlock",
        UnlockRequest { key },
        brief,
    );
    response.await.unwrap_err();
    members[1].run();
    client.grant(2, 600).await;
    assert_eq!(client.keys("a").await, ["a/1"]);
}

/// Otherwise the key would acquire the lock without its client knowing.
#[tokio::test(flavor = "multi_thread")]
async fn waiter_that_failed_with_no_leader_is_removed_after_an_election() {
    let mut members = started(&[]);
    let client = Client::to(&members[0].client_url);
    client.grant(1, 600).await;
    client.grant(2, 600).await;
    client.lock("a", 1).await.unwrap();
    let mut second = tonic::client::Grpc::new(client.0.clone());
    second.ready().await.unwrap();
    let lock = request(LockRequest { name: "a".into(), lease: 2 }, true);
    let codec = ProstCodec::<LockRequest, LockResponse>::default();
    let (response, ()) =
        tokio::join!(second.unary(lock, PathAndQuery::from_static(LOCK), codec), async {
            client.wait_keys("a", &["a/1", "a/2"]).await;
            // Wait until the call is blocked on its watches.
            let watchers = "etcd_debugging_mvcc_watcher_total 2\n";
            wait("its watches", || members[0].get("/metrics").1.contains(watchers).then_some(()));
            members[1..].iter_mut().for_each(Server::kill);
        });
    assert_eq!(response.unwrap_err().message(), "etcdserver: no leader");
    members[1].run();
    leader(&members[..2]).await;
    client.wait_keys("a", &["a/1"]).await;
}

#[test]
fn a_wait_outlasts_its_token() {
    let mut members = [Server::single().with("--bcrypt-cost=4").with("--auth-token-ttl=5")];
    members[0].run();
    ctl(&members, "user add root:r");
    ctl(&members, "auth enable");
    let url = &members[0].client_url;
    let as_root = |path: &str, body: &str| {
        let login = http_post(url, "/v3/auth/authenticate", r#"{"name":"root","password":"r"}"#).1;
        let login: serde_json::Value = serde_json::from_str(&login).unwrap();
        let token = format!("Authorization: {}", login["token"].as_str().unwrap());
        http_post_with(url, path, &token, body)
    };
    let lock = || as_root("/v3/lock/lock", r#"{"name":"YQ=="}"#);
    let held: serde_json::Value = serde_json::from_str(&lock().1).unwrap();
    let (status, response) = std::thread::scope(|scope| {
        let waiting = scope.spawn(lock);
        std::thread::sleep(Duration::from_secs(7));
        as_root("/v3/lock/unlock", &format!(r#"{{"key":{}}}"#, held["key"]));
        waiting.join().unwrap()
    });
    assert_eq!(status, 200, "{response}");
}

#[test]
fn keep_alives_keep_their_token_alive() {
    let mut members = [Server::single().with("--bcrypt-cost=4").with("--auth-token-ttl=5")];
    members[0].run();
    for line in ["user add root:r", "auth enable"] {
        ctl(&members, line);
    }
    let url = &members[0].client_url;
    let login = http_post(url, "/v3/auth/authenticate", r#"{"name":"root","password":"r"}"#).1;
    let login: serde_json::Value = serde_json::from_str(&login).unwrap();
    let token = format!("Authorization: {}", login["token"].as_str().unwrap());
    let mut stream = TcpStream::connect(url.strip_prefix("http://").unwrap()).unwrap();
    let head = format!("Host: h\r\n{token}\r\nTransfer-Encoding: chunked");
    write!(stream, "POST /v3/lease/keepalive HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
    for _ in 0..14 {
        stream.write_all(b"8\r\n{\"ID\":7}\r\n").unwrap();
        std::thread::sleep(Duration::from_millis(500));
    }
    let (status, response) = http_post_with(url, "/v3/kv/put", &token, r#"{"key":"YQ=="}"#);
    assert_eq!(status, 200, "{response}");
}

/// The members are separate clusters here, so that one can lose its quorum while the other serves.
#[tokio::test(flavor = "multi_thread")]
async fn waits_through_a_proxy_fail_once_their_member_is_cut_off() {
    let mut pairs = [Server::cluster(2), Server::cluster(2)];
    pairs.iter_mut().for_each(|pair| start_all(pair));
    let urls = pairs.each_ref().map(|pair| pair[0].client_url.as_str());
    let proxy = ProxyProcess::start("grpc-proxy", &urls, &[]);
    let client = Client::to(&proxy.url());
    for lease in 1..=3 {
        client.grant(lease, 600).await;
    }
    client.campaign("n", 1, "first").await.unwrap();
    let mut leaders = client.observe("n").await;
    assert_eq!(next(&mut leaders).await, "n/1=first");
    let used = usize::from(Client::to(urls[0]).keys("n").await.is_empty());
    let partition = async {
        client.wait_keys("n", &["n/1", "n/2", "n/3"]).await;
        pairs[used][1].kill();
    };
    let (lock, campaign, ()) =
        tokio::join!(client.lock("n", 2), client.campaign("n", 3, "third"), partition);
    let observed = timeout(SOON, leaders.message()).await.unwrap();
    for error in [lock.unwrap_err(), campaign.unwrap_err(), observed.unwrap_err()] {
        assert_eq!(error.message(), "etcdserver: server stopped");
    }
    assert!(client.keys("n").await.is_empty(), "a retry must reach the other member");

    client.grant(4, 600).await;
    client.campaign("n", 4, "fourth").await.unwrap();
    let mut leaders = client.observe("n").await;
    assert_eq!(next(&mut leaders).await, "n/4=fourth");
    pairs[1 - used][0].kill();
    let error = timeout(SOON, leaders.message()).await.unwrap().unwrap_err();
    assert_eq!(error.code(), tonic::Code::Unavailable, "{error}");
}
