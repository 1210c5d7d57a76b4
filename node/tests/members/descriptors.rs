//! A member stays within its limit of file descriptors, and survives when it has none left.

use std::net::TcpStream;

use quorate_core::api::etcdserverpb::DefragmentRequest;
use rustix::process::{Resource, Rlimit, prlimit};

use crate::common::{Server, http_get, wait};

const LIMIT: u32 = 128;
const WAITING: &str = "waiting for a file descriptor";

fn set_limit(member: &Server, files: u32) {
    let limit = Rlimit { current: Some(files.into()), maximum: Some(LIMIT.into()) };
    prlimit(Some(member.pid()), Resource::Nofile, limit).unwrap();
}

#[test]
fn a_burst_of_silent_peer_connections_stays_within_its_share() {
    let mut member = Server::single().with_file_limit(LIMIT);
    member.run();
    // The member finds them all in its backlog at once, as on a busy machine.
    member.signal("STOP");
    let address = member.peer_url.strip_prefix("http://").unwrap();
    let _burst: Vec<_> = (0..LIMIT - 1).map(|_| TcpStream::connect(address).unwrap()).collect();
    member.signal("CONT");
    assert_eq!(http_get(&member.peer_url, "/version").0, 200);
    assert!(!member.log().contains("Too many open files"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_from_the_backend_waits_for_a_descriptor() {
    let mut member = Server::single().with("--value-cache-bytes=0").with_file_limit(LIMIT);
    member.run();
    let (mut client, value) = (member.client().await, "v".repeat(100_000));
    client.put("key", &value).await.unwrap();
    let is_evicted = || member.get("/metrics").1.contains("quorate_value_cache_bytes 0\n");
    wait("eviction", || is_evicted().then_some(()));
    // This moves the value from the journal to a table.
    client.maintenance.defragment(DefragmentRequest {}).await.unwrap();

    set_limit(&member, 3);
    let read = tokio::spawn(async move { client.get("key").await });
    wait("the warning", || member.log().contains(WAITING).then_some(()));
    assert!(!read.is_finished());
    set_limit(&member, LIMIT);
    assert_eq!(read.await.unwrap().unwrap(), Some(value));
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_and_a_defragmentation_wait_for_descriptors() {
    let mut member = Server::single().with_file_limit(LIMIT);
    member.run();
    let client = member.client().await;
    client.put("small", "").await.unwrap();

    set_limit(&member, 3);
    let mut maintenance = client.maintenance.clone();
    let merge = tokio::spawn(async move { maintenance.defragment(DefragmentRequest {}).await });
    wait("the warning", || member.log().contains(WAITING).then_some(()));
    client.put("small", "written meanwhile").await.unwrap();
    set_limit(&member, LIMIT);
    merge.await.unwrap().unwrap();
    assert!(member.stop("TERM").success());
}
