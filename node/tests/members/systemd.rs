//! The notifications that systemd receives from a member whose startup takes long.

use std::fs;
use std::os::unix::net::UnixDatagram;

use crate::common::cluster::{put_with_retry, started};
use crate::common::{SOON, Server, wait};

const EXTEND: &str = "EXTEND_TIMEOUT_USEC=90000000";

#[tokio::test(flavor = "multi_thread")]
async fn a_repair_extends_the_start_timeout_until_the_member_is_ready() {
    let mut members = started(&["--snapshot-count=20", "--snapshot-catchup-entries=5"]);
    assert!(members[0].stop("TERM").success());
    let client = members[2].client().await;
    for _ in 0..50 {
        put_with_retry(&client, "key", "value").await;
    }
    wait("log compaction", || members[2].log().contains("compacted the Raft log").then_some(()));
    members[1..].iter_mut().for_each(Server::kill);
    let mut repaired = members.remove(2);
    fs::remove_dir_all(repaired.data.join("member/store")).unwrap();
    let path = repaired.data.with_file_name("notify");
    let systemd = UnixDatagram::bind(&path).unwrap();
    systemd.set_read_timeout(Some(SOON)).unwrap();
    let receive = || {
        let mut message = [0; 100];
        let length = systemd.recv(&mut message).expect("a notification");
        String::from_utf8_lossy(&message[..length]).into_owned()
    };

    repaired.start_with(repaired.command().env("NOTIFY_SOCKET", &path));
    assert_eq!(receive(), EXTEND, "while no peer responds");

    // This peer responds, but it missed the writes, so its keyspace is too old to be of use.
    members[0].start();
    wait("the member to run", || {
        repaired.try_get("/metrics").ok()?.1.contains("etcd_server_proposals_applied").then_some(())
    });
    assert_eq!([receive(), receive()], [EXTEND; 2], "while it waits for the keyspace");

    members[1].start();
    wait("READY=1", || (receive() == "READY=1").then_some(()));
    assert!(repaired.stop("TERM").success());
    assert_eq!(receive(), "STOPPING=1");
}
