//! Helpers to start a cluster, find its leader and compare its members.

use std::time::{Duration, Instant};

use super::{Client, SOON, Server, wait};

/// Starts all members, then waits until each of them serves.
pub(crate) fn start_all(members: &mut [Server]) {
    members.iter_mut().for_each(Server::start);
    members.iter().for_each(Server::wait_ready);
}

/// Starts three members with these flags, and waits until they are ready.
pub(crate) fn started(flags: &[&str]) -> Vec<Server> {
    let members = Server::cluster(3).into_iter();
    let with = |member| flags.iter().fold(member, |member: Server, flag| member.with(flag));
    let mut members: Vec<Server> = members.map(with).collect();
    start_all(&mut members);
    members
}

/// Waits for a leader among the running members, and returns its index.
pub(crate) async fn leader(members: &[Server]) -> usize {
    let begin = Instant::now();
    loop {
        for (n, member) in members.iter().enumerate().filter(|(_, member)| member.is_running()) {
            let Ok(status) = member.client().await.status().await else { continue };
            if status.leader != 0 && status.leader == status.header.unwrap().member_id {
                return n;
            }
        }
        assert!(begin.elapsed() < SOON, "no leader");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until a member has no leader.
pub(crate) async fn wait_leaderless(client: &Client) {
    let begin = Instant::now();
    while client.status().await.unwrap().leader != 0 {
        assert!(begin.elapsed() < SOON, "it still believes in a leader");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until all members have the same applied index, and asserts that their keyspaces are equal.
pub(crate) async fn assert_equal(members: &[Server]) {
    let begin = Instant::now();
    let mut clients = Vec::new();
    for member in members {
        clients.push(member.client().await);
    }
    loop {
        let mut applied = Vec::new();
        for client in &clients {
            applied.push(client.status().await.unwrap().raft_applied_index);
        }
        if applied.iter().all(|index| *index == applied[0]) {
            break;
        }
        assert!(begin.elapsed() < SOON, "they do not catch up: {applied:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let first = clients[0].all().await;
    for client in &clients[1..] {
        // Not `assert_eq!`, which could print many megabytes.
        let other = client.all().await;
        assert!(first == other, "{} and {} pairs", first.kvs.len(), other.kvs.len());
    }
}

/// Waits until a leader's last comparison has found the same state hash on all running `members`.
pub(crate) fn assert_equal_state_hashes(members: &[Server]) {
    let expected = format!(" members={}", members.len());
    let has_compared_all = |member: &Server| {
        let log = member.log();
        // Earlier processes may have compared other members.
        let (_, process) = log.rsplit_once("ready to serve client requests").unwrap();
        let last = process.lines().rfind(|line| line.contains("with the leader's state hash"));
        last.is_some_and(|line| line.ends_with(&expected))
    };
    wait("equal state hashes", || members.iter().any(has_compared_all).then_some(()));
}

/// Retries a put until it succeeds, as a script would during an election.
pub(crate) async fn put_with_retry(client: &Client, key: &str, value: &str) {
    let begin = Instant::now();
    while let Err(status) = client.put(key, value).await {
        assert!(begin.elapsed() < SOON, "{status}");
    }
}
