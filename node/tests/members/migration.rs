//! Migration between etcd and Quorate: the members that `utl migrate` finds, and the manual's
//! procedure while clients are writing.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use crate::backup::{checked_output, restored};
use crate::common::cluster::start_all;
use crate::common::etcd::{Release, free_address};
use crate::common::writers::Writers;
use crate::common::{Server, run_to_exit, wait};
use crate::restore::{EXACT, path_str, restore, utl, utl_ok};

pub(crate) fn releases(test: &str) -> impl Iterator<Item = Release> {
    Release::installed(test).into_iter().chain(Release::three_five(test))
}

/// Runs `etcdctl member ..`, and returns the ID that it prints if it succeeds.
pub(crate) fn change(etcd: &Server, line: &str) -> Option<String> {
    let mut command = Command::new("etcdctl");
    command.args(["--endpoints", &etcd.client_url, "member"]).args(line.split(' '));
    let (code, output) = run_to_exit(command);
    (code == Some(0)).then(|| output.split_whitespace().nth(1).unwrap().to_owned())
}

fn migrate(etcd: &Server) -> String {
    let new = tempfile::tempdir().unwrap();
    utl(["migrate", "--data-dir", path_str(&etcd.data), "--new-data-dir", path_str(new.path())]).1
}

#[test]
fn migrate_finds_the_members_in_the_wal() {
    for release in releases("migrate_finds_the_members_in_the_wal") {
        check_membership(&release, "--snapshot-count=100000");
    }
}

#[test]
fn migrate_finds_the_members_in_a_snapshot() {
    for release in releases("migrate_finds_the_members_in_a_snapshot") {
        check_membership(&release, "--snapshot-count=2");
    }
}

fn check_membership(release: &Release, flag: &str) {
    let etcd = |server: Server| {
        server.into_program(&release.server).with(flag).with("--strict-reconfig-check=false")
    };
    let mut first = etcd(Server::single());
    first.run();
    let add = |url: &str| change(&first, &format!("add x --learner --peer-urls={url}"));
    let mut id = String::new();
    let mut second = etcd(Server::joining("m1", |url| {
        id = add(url).unwrap();
        format!("m0={},m1={url}", first.peer_url)
    }));
    second.run();
    wait("the promotion", || change(&first, &format!("promote {id}")));
    let [removed, learner, rejected, voter, old] =
        [(); 5].map(|()| format!("http://{}", free_address()));
    change(&first, &format!("remove {}", add(&removed).unwrap())).unwrap();
    add(&learner).unwrap();
    assert_eq!(add(&rejected), None, "etcd allows one learner");
    let id = change(&first, &format!("add x --peer-urls={old}")).unwrap();
    change(&first, &format!("update {id} --peer-urls={voter}")).unwrap();
    let backup = first.data.with_file_name("backup");
    checked_output(
        &[&release.client],
        &first.client_url,
        &format!("snapshot save {}", path_str(&backup)),
    );
    first.kill();
    second.kill();
    fs::write(first.data.join("member/wal/stray.wal"), "not a WAL segment").unwrap();

    let cluster = format!("--initial-cluster 'm0={},m1={}' ", first.peer_url, second.peer_url);
    for output in [migrate(&first), migrate(&second)] {
        for expected in [
            "has 4 members".to_owned(),
            format!("--name m0 {cluster}"),
            format!("--name m1 {cluster}"),
            format!("--learner --peer-urls {learner}\n"),
            format!("member add member-{id} --peer-urls {voter}\n"),
        ] {
            assert!(output.contains(&expected), "no {expected} in {output}");
        }
    }

    let mut forced = second.with("--force-new-cluster");
    forced.run();
    // Some etcd releases retain a learner here, so etcd's own list is the reference.
    let expected =
        match checked_output(&[&release.client], &forced.client_url, "member list").lines().count()
        {
            1 => "as member m1: start it".to_owned(),
            count => format!("has {count} members"),
        };
    forced.kill();
    let output = migrate(&forced);
    assert!(output.contains(&expected), "no {expected} in {output}");

    let mut restored = restored(release, &backup);
    restored.kill();
    let output = migrate(&restored);
    assert!(output.contains("as member m0: start it"), "{output}");
}

/// Stops a cluster under load as the manual describes. Returns the backup to use, and the
/// acknowledged keys.
async fn stop_and_save(members: &mut [Server]) -> (PathBuf, Vec<String>) {
    start_all(members);
    let client = members[2].client().await;
    let writers = Writers::start(vec![client; 4], "value", Duration::from_millis(2));
    for member in &mut members[..2] {
        let count = writers.count();
        wait("more writes", || (writers.count() > count + 20).then_some(()));
        member.kill();
    }
    members[2].kill();
    let backups = members.iter().map(|member| {
        let file = member.data.with_file_name("backup");
        let output =
            utl_ok(["snapshot", "save", "--data-dir", path_str(&member.data), path_str(&file)]);
        let end = output.split_once("ends in term ").unwrap().1.trim().split(", at index ");
        (end.map(|number| number.parse().unwrap()).collect::<Vec<u64>>(), file)
    });
    (backups.max().unwrap().1, writers.stop().await)
}

pub(crate) async fn assert_has_keys(server: &Server, acknowledged: &[String]) {
    let all = server.client().await.all().await.kvs;
    let keys: BTreeSet<_> = all.iter().map(|kv| &kv.key[..]).collect();
    assert_eq!(acknowledged.iter().find(|key| !keys.contains(key.as_bytes())), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn moving_to_etcd_under_load_loses_no_write() {
    let mut members = Server::cluster(3);
    let (backup, acknowledged) = stop_and_save(&mut members).await;
    for release in releases("moving_to_etcd_under_load_loses_no_write") {
        assert_has_keys(&restored(&release, &backup), &acknowledged).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn moving_from_etcd_under_load_loses_no_write() {
    for release in releases("moving_from_etcd_under_load_loses_no_write") {
        let members = Server::cluster(3).into_iter();
        let mut members: Vec<_> = members.map(|it| it.into_program(&release.server)).collect();
        let (backup, acknowledged) = stop_and_save(&mut members).await;
        let mut member = Server::single();
        restore(&member, &backup, &[EXACT]);
        member.run();
        assert_has_keys(&member, &acknowledged).await;
    }
}
