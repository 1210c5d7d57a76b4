//! Fast failover. The followers' election timeout outlasts the test, so only refused redials can
//! start an election.

use crate::common::cluster::{leader, start_all};
use crate::common::{SOON, Server, wait};

#[tokio::test(flavor = "multi_thread")]
async fn writes_survive_a_killed_leader_without_an_election_timeout() {
    let timeouts = [1000, 50_000, 50_000].map(|millis| format!("--election-timeout={millis}"));
    let members = Server::cluster(3).into_iter().zip(&timeouts);
    let mut members: Vec<Server> = members.map(|(member, flag)| member.with(flag)).collect();
    start_all(&mut members);
    let (first, second) = (members[1].client().await, members[2].client().await);
    let revision = first.put("before", "").await.unwrap();
    assert_eq!(leader(&members).await, 0);

    // The stopped leader keeps its connections, so the followers forward both writes to it.
    members[0].signal("STOP");
    let writes = [first.clone(), second]
        .map(|client| tokio::spawn(async move { client.put("during", "").await }));
    for follower in &members[1..] {
        let is_pending = || follower.get("/metrics").1.contains("etcd_server_proposals_pending 1");
        wait("a forwarded write", || is_pending().then_some(()));
    }
    members[0].kill();

    for write in writes {
        tokio::time::timeout(SOON, write).await.expect("no failover").unwrap().unwrap();
    }
    assert_eq!(first.put("after", "").await.unwrap(), revision + 3, "each is applied once");
}
