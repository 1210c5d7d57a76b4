//! Leases live while they are renewed, through any member and across leader failures. Then they
//! expire, and their keys are deleted.

use std::time::{Duration, Instant};

use crate::common::cluster::{leader, started};
use crate::common::lease::{KeepAlive, grant, lease_time_to_live, list, put_with, revoke};
use crate::common::{Client, Server};
use tonic::Code;

/// The tolerance for late expiry on a busy machine. It includes the leader's check interval of half
/// a second, and a second for an election.
const SLACK: Duration = Duration::from_secs(8);

/// Waits until the key is deleted, and returns the time. Asserts that this is not before
/// `earliest`.
async fn wait_gone(client: &Client, key: &str, earliest: Instant) -> Instant {
    let latest = earliest + SLACK;
    loop {
        let read_at = Instant::now();
        match client.get(key).await {
            Ok(None) => {
                let now = Instant::now();
                assert!(now >= earliest, "{key} is gone {:?} early", earliest - now);
                return now;
            }
            // Without a leader for a moment, a read may fail.
            Ok(Some(_)) | Err(_) => assert!(read_at < latest, "{key} is there after its time"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn unrenewed_lease_expires_and_deletes_its_keys() {
    let mut member = Server::single();
    member.run();
    let client = member.client().await;
    let begin = Instant::now();
    let (id, ttl) = grant(&client, 0, 1).await.unwrap();
    assert!(id > 0);
    assert_eq!(ttl, 2, "raised to the smallest TTL (LE-2)");
    put_with(&client, "a", id).await.unwrap();
    put_with(&client, "b", id).await.unwrap();
    put_with(&client, "c", id).await.unwrap();
    client.put("c", "let go").await.unwrap();
    let found = lease_time_to_live(&client, id).await.unwrap();
    assert_eq!((found.granted_ttl, found.keys.len()), (2, 2));
    assert!((0..=2).contains(&found.ttl), "{found:?}");
    assert_eq!(list(&client).await, [id]);
    let before = client.put("d", "").await.unwrap();
    wait_gone(&client, "a", begin + Duration::from_secs(2)).await;
    assert_eq!(client.get("b").await.unwrap(), None);
    assert_eq!(client.get("c").await.unwrap().as_deref(), Some("let go"));
    assert_eq!(client.put("d", "").await.unwrap(), before + 2, "both keys in one revision");
    let found = lease_time_to_live(&client, id).await.unwrap();
    assert_eq!((found.id, found.ttl, found.granted_ttl, found.keys.len()), (id, -1, 0, 0));
    assert_eq!(list(&client).await, [0_i64; 0]);
}

#[tokio::test]
async fn lease_errors_match_etcd() {
    let mut member = Server::single();
    member.run();
    let client = member.client().await;
    assert_eq!(grant(&client, -7, 60).await.unwrap(), (-7, 60));
    let cases = [
        (grant(&client, -7, 60).await.map(drop), Code::FailedPrecondition, "lease already exists"),
        (grant(&client, 8, 9_000_000_001).await.map(drop), Code::OutOfRange, "too large lease TTL"),
        (revoke(&client, 8).await.map(drop), Code::NotFound, "requested lease not found"),
        (put_with(&client, "a", 8).await, Code::NotFound, "requested lease not found"),
    ];
    for (result, code, text) in cases {
        let status = result.unwrap_err();
        assert_eq!((status.code(), status.message()), (code, &*format!("etcdserver: {text}")));
    }
    let mut stream = KeepAlive::open(&client).await;
    assert_eq!(stream.renew(8).await.unwrap(), 0, "an unknown lease has a TTL of 0 (LE-9)");
    assert_eq!(stream.renew(-7).await.unwrap(), 60, "and the stream stays open");
}

#[tokio::test]
async fn leases_and_attachments_survive_a_kill() {
    let mut member = Server::single();
    member.run();
    let client = member.client().await;
    for id in [-1, 5] {
        grant(&client, id, 600).await.unwrap();
        put_with(&client, &format!("key of {id}"), id).await.unwrap();
    }
    put_with(&client, "moved", 5).await.unwrap();
    put_with(&client, "moved", -1).await.unwrap();
    member.kill();
    member.run();
    let client = member.client().await;
    assert_eq!(list(&client).await, [-1, 5]);
    let found = lease_time_to_live(&client, -1).await.unwrap();
    assert_eq!(
        (found.granted_ttl, &*found.keys[0], &*found.keys[1]),
        (600, &b"key of -1"[..], &b"moved"[..])
    );
    assert_eq!(revoke(&client, -1).await.unwrap(), 6);
    let left: Vec<_> = client.all().await.kvs.into_iter().map(|kv| kv.key).collect();
    assert_eq!(left, ["key of 5"]);
}

/// An idle stream fails immediately when its server stops (NL-4).
#[tokio::test]
async fn an_idle_stream_ends_with_its_server() {
    let mut member = Server::single();
    member.run();
    let client = member.client().await;
    let mut stream = KeepAlive::open(&client).await;
    assert_eq!(stream.renew(7).await.unwrap(), 0);
    let stopped = tokio::task::spawn_blocking(move || member.stop("TERM"));
    let status = stream.receive().await.unwrap_err();
    let error = (status.code(), status.message());
    assert_eq!(error, (Code::Unavailable, "etcdserver: server stopped"));
    assert!(stopped.await.unwrap().success());
}

/// With many leases on one stream, responses arrive in request order.
#[tokio::test]
async fn a_stream_through_a_follower_keeps_many_leases_alive() {
    const TTL: i64 = 5;
    let ttl = Duration::from_secs(5);
    let members = started(&[]);
    let leader_index = leader(&members).await;
    let (follower, other) = ((leader_index + 1) % 3, (leader_index + 2) % 3);
    let (a, b) = (members[follower].client().await, members[other].client().await);
    let grants = (1..=300).map(|id| {
        let a = a.clone();
        tokio::spawn(async move { grant(&a, id, TTL).await.unwrap() })
    });
    for granted in grants.collect::<Vec<_>>() {
        granted.await.unwrap();
    }
    put_with(&a, "kept", 7).await.unwrap();
    // Every member knows a granted lease.
    let mut stream = KeepAlive::open(&b).await;
    let begin = Instant::now();
    let mut renewed = Instant::now();
    while begin.elapsed() < 2 * ttl {
        renewed = Instant::now();
        for id in 1..=300 {
            stream.send(id).await;
        }
        for id in 1..=300 {
            assert_eq!(stream.receive().await.unwrap(), (id, TTL));
        }
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    assert_eq!(a.get("kept").await.unwrap().as_deref(), Some("value"));
    wait_gone(&b, "kept", renewed + ttl).await;
    assert_eq!(stream.renew(7).await.unwrap(), 0);
}

#[tokio::test]
async fn a_lease_survives_a_failover_and_then_expires() {
    let mut members = started(&[]);
    let leader_index = leader(&members).await;
    let survivor = members[(leader_index + 1) % 3].client().await;
    grant(&survivor, 5, 4).await.unwrap();
    put_with(&survivor, "held", 5).await.unwrap();
    let mut stream = KeepAlive::open(&survivor).await;
    let renewed = Instant::now();
    assert_eq!(stream.renew(5).await.unwrap(), 4);
    members[leader_index].kill();
    // The stream continues with the new leader.
    let again = Instant::now();
    assert_eq!(stream.renew(5).await.unwrap(), 4);
    assert!(again > renewed);
    wait_gone(&survivor, "held", again + Duration::from_secs(4)).await;
    assert_eq!(stream.renew(5).await.unwrap(), 0);
}
