//! Three-member clusters: replication, failover, and errors without a quorum.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use crate::common::cluster::{
    assert_equal, leader, put_with_retry, start_all, started, wait_leaderless,
};
use crate::common::lease::{KeepAlive, grant, lease_time_to_live, list};
use crate::common::watch::{Stream, prefix};
use crate::common::writers::Writers;
use crate::common::{Client, SOON, Server, request, wait};
use quorate_core::api::etcdserverpb::RangeRequest;
use tonic::Code;

#[tokio::test]
async fn a_cluster_of_three_outlives_its_leader() {
    let mut members = started(&[]);
    let (a, b) = (members[0].client().await, members[1].client().await);
    for n in 0..200 {
        a.put(&format!("k{n}"), &format!("v{n}")).await.unwrap();
    }
    assert_eq!(b.get("k199").await.unwrap().as_deref(), Some("v199"), "a read misses a write");
    let list = a.members().await.unwrap();
    assert!(list.is_sorted_by_key(|member| member.id));
    assert!(list.iter().all(|member| !member.name.is_empty() && !member.client_ur_ls.is_empty()));

    let old = leader(&members).await;
    members[old].kill();
    let survivor = members[(old + 1) % 3].client().await;
    put_with_retry(&survivor, "after", "the kill").await;
    for n in 0..200 {
        put_with_retry(&survivor, &format!("k{n}"), &format!("w{n}")).await;
    }
    let new = leader(&members).await;
    assert_ne!(new, old);

    members[old].run();
    let returned = members[old].client().await;
    assert_equal(&members).await;
    assert_eq!(returned.get("k7").await.unwrap().as_deref(), Some("w7"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_acknowledged_is_lost_while_members_are_killed() {
    let mut members = started(&[]);
    let clients = [members[0].client().await, members[1].client().await, members[2].client().await];
    let twice = clients.iter().chain(&clients).cloned();
    let writers = Writers::start(twice, "x", Duration::ZERO);
    for round in 0..6 {
        let victim = if round % 2 == 0 { leader(&members).await } else { round % 3 };
        tokio::time::sleep(Duration::from_millis(300)).await;
        members[victim].kill();
        tokio::time::sleep(Duration::from_millis(300)).await;
        members[victim].run();
    }
    let acknowledged = writers.stop().await;
    assert!(acknowledged.len() > 100, "too little happened: {}", acknowledged.len());
    assert_equal(&members).await;
    let all = clients[0].all().await;
    let kept: BTreeSet<&[u8]> = all.kvs.iter().map(|kv| kv.key.as_ref()).collect();
    for key in &acknowledged {
        assert!(kept.contains(key.as_bytes()), "{key} is lost");
    }
}

#[tokio::test]
async fn without_a_quorum_requests_fail_in_time() {
    let mut members = started(&[]);
    let client = members[0].client().await;
    client.put("a", "1").await.unwrap();
    grant(&client, 5, 600).await.unwrap();
    let mut leader_required = KeepAlive::open_with(&client, true).await;
    assert_eq!(leader_required.renew(5).await.unwrap(), 600);
    let waiting = KeepAlive::open(&client).await;
    members[1].kill();
    members[2].kill();
    wait_leaderless(&client).await;
    tokio::join!(keys_time_out(&client), leases_time_out(&client, leader_required, waiting));

    let serializable = RangeRequest { key: "a".into(), serializable: true, ..Default::default() };
    assert_eq!(client.range(serializable).await.unwrap().kvs[0].value, "1");
    assert_eq!(list(&client).await, [5], "listing leases needs no quorum");
    let status = client.status().await.unwrap();
    assert_eq!(status.errors, ["etcdserver: no leader"]);
    let health = members[0].get("/health");
    assert_eq!(health, (503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n".to_owned()));
    let range = RangeRequest { key: "a".into(), ..Default::default() };
    let error = client.kv.clone().range(request(range, true)).await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unavailable, "etcdserver: no leader"));

    members[1].start();
    put_with_retry(&client, "a", "3").await;
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("3"));
}

async fn keys_time_out(client: &Client) {
    let begin = Instant::now();
    let (put, get) = tokio::join!(client.put("a", "2"), client.get("a"));
    let (put, get) = (put.unwrap_err(), get.unwrap_err());
    let waited = begin.elapsed();
    assert!(waited > Duration::from_secs(6) && waited < Duration::from_secs(10), "{waited:?}");
    assert_eq!((put.code(), put.message()), (Code::DeadlineExceeded, "context deadline exceeded"));
    assert_eq!((get.code(), get.message()), (Code::Unavailable, "etcdserver: request timed out"));
}

/// The stream that requires a leader fails while idle. The other fails when its renewal times out.
async fn leases_time_out(client: &Client, mut leader_required: KeepAlive, mut waiting: KeepAlive) {
    let begin = Instant::now();
    waiting.send(5).await;
    let (lost, renewal, time_to_live) =
        tokio::join!(leader_required.receive(), waiting.receive(), lease_time_to_live(client, 5));
    let waited = begin.elapsed();
    assert!(waited > Duration::from_secs(6) && waited < Duration::from_secs(12), "{waited:?}");
    for status in [lost.unwrap_err(), renewal.unwrap_err(), time_to_live.unwrap_err()] {
        assert_eq!((status.code(), status.message()), (Code::Unavailable, "etcdserver: no leader"));
    }
}

/// etcd clients treat `no leader` as final, so early requests wait. Only status and health checks
/// respond immediately.
#[tokio::test(flavor = "multi_thread")]
async fn requests_wait_until_the_member_is_ready() {
    let mut members = started(&[]);
    members[0].client().await.put("a", "1").await.unwrap();
    members.iter_mut().for_each(Server::kill);
    members[0].start();
    wait("the port", || TcpStream::connect(&members[0].client_url["http://".len()..]).ok());
    let client = members[0].client().await;
    let (url, reader) = (members[0].client_url.clone(), client.clone());
    let read = tokio::spawn(async move { reader.get("a").await });
    let watch = tokio::spawn(async move { Stream::open_with(&url, true).await });
    let begin = Instant::now();
    let starting = "this member is starting, and has not caught up yet";
    assert_eq!(client.status().await.unwrap().errors, ["etcdserver: no leader", starting]);
    assert_eq!(members[0].get("/livez").0, 200, "it lives");
    assert_eq!((members[0].get("/readyz").0, members[0].get("/health").0), (503, 503));
    assert!(
        begin.elapsed() < Duration::from_secs(5),
        "health checks blocked: {:?}",
        begin.elapsed()
    );
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(!read.is_finished() && !watch.is_finished(), "a request did not wait");

    members[1].start();
    assert_eq!(read.await.unwrap().unwrap().as_deref(), Some("1"));
    let mut stream = watch.await.unwrap().unwrap();
    assert_eq!(stream.watch(prefix("a")).await.header.unwrap().revision, 2);
    wait("the member to say so", || (members[0].get("/readyz").0 == 200).then_some(()));
}

#[tokio::test]
async fn peer_with_another_cluster_id_is_rejected() {
    let mut members =
        Vec::from_iter(Server::cluster(3).into_iter().map(|it| it.with("--bootstrap-with-quorum")));
    members[0].start();
    members[1].start();
    let mut foreign = members[2].command();
    let mut foreign = foreign.arg("--initial-cluster-token=other").spawn().unwrap();
    members[0].wait_ready();
    let log = || members[0].log() + &members[1].log();
    wait("the refusal", || log().contains("cluster ID mismatch").then_some(()));
    foreign.kill().unwrap();
    foreign.wait().unwrap();
    assert_eq!(members[0].client().await.members().await.unwrap().len(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reported_applied_index_never_exceeds_commit_index() {
    let members = started(&[]);
    let writer = Writers::start([members[0].client().await], "x", Duration::ZERO);
    let mut indices = BTreeSet::new();
    let begin = Instant::now();
    for round in 0.. {
        if round >= 600 && indices.len() > 50 {
            break;
        }
        assert!(begin.elapsed() < SOON, "hardly anything was written: {indices:?}");
        let status = members[round % 3].client().await.status().await.unwrap();
        let (committed, applied) = (status.raft_index, status.raft_applied_index);
        assert!(applied <= committed, "applied {applied}, committed {committed}");
        indices.insert(committed);
    }
    writer.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_starting_member_says_so_and_has_a_size() {
    let mut members = Server::cluster(2);
    let is_starting = |status: &str| status.contains("this member is starting");
    let status = |member: &Server| {
        wait("the client port", || member.try_get("/livez").ok());
        let (_, status) = member.post("/v3/maintenance/status", "{}");
        // JSON omits a field that is 0.
        assert!(status.contains("\"dbSize\"") && status.contains("\"dbSizeInUse\""), "{status}");
        status
    };
    // The first round is a bootstrap, and the second a restart.
    for _ in 0..2 {
        members[0].start();
        assert!(is_starting(&status(&members[0])));
        members[1].run();
        members[0].wait_ready();
        assert!(!is_starting(&status(&members[0])));
        members.iter_mut().for_each(Server::kill);
    }
}

/// Two names have the same address, as when the record of a stopped peer is stale.
#[test]
fn a_member_restarts_although_a_peers_name_resolves_to_its_address() {
    let [first, other] = [Server::single(), Server::single().with_instead("--name=m2")];
    let own = first.peer_url.replace("127.0.0.1", "localhost");
    let stale = own.replace("localhost", "LOCALHOST");
    let list = format!("--initial-cluster=m0={own},m1={stale},m2={}", other.peer_url);
    let first = first.with_instead(&format!("--initial-advertise-peer-urls={own}"));
    let mut members =
        [first, other].map(|it| it.with_instead(&list).with("--bootstrap-with-quorum"));
    start_all(&mut members);
    members[0].kill();
    members[0].run();
}
