//! Healthy members have equal state hashes, however each of them got its state.

use std::fs;

use crate::common::Server;
use crate::common::cluster::{assert_equal_state_hashes, put_with_retry, start_all};
use crate::membership::{ctl, grow};
use crate::repair::with_truncated_logs;
use crate::restore::restore;

#[tokio::test(flavor = "multi_thread")]
async fn after_a_repair_and_a_snapshot() {
    let mut members = with_truncated_logs().await;
    members[2].kill();
    fs::remove_dir_all(members[2].data.join("member/store")).unwrap();
    members[2].run();
    grow(&mut members, "learner", "--learner");
    assert_equal_state_hashes(&members);
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_forced_cluster_and_a_restore() {
    let mut members = with_truncated_logs().await;
    members.iter_mut().for_each(Server::kill);
    let mut forced = vec![members.remove(0).with("--force-new-cluster")];
    forced[0].run();
    grow(&mut forced, "new", "");
    assert_equal_state_hashes(&forced);

    let backup = forced[0].data.with_file_name("backup.db");
    ctl(&forced[..1], &format!("snapshot save {}", backup.display()));
    let mut restored = Server::cluster(3);
    for member in &restored {
        restore(member, &backup, &[]);
    }
    start_all(&mut restored);
    put_with_retry(&restored[0].client().await, "later", "value").await;
    assert_equal_state_hashes(&restored);
}
