//! Follows the steps in fatal startup errors, with the commands exactly as they are printed.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::cluster::{assert_equal, put_with_retry, start_all, started};
use crate::common::{Server, files, quorate, run_to_exit, wait};
use crate::copies::recorded;
use crate::directories::copy_all;
use crate::membership::{ctl, grow, id_of};

/// Returns the command in `error` that starts with `start`.
fn printed<'a>(error: &'a str, start: &str) -> &'a str {
    let at = error.rfind(start).unwrap_or_else(|| panic!("no {start} in {error}"));
    error[at..].split(['`', ',']).next().unwrap()
}

/// Runs a printed `utl` command in a shell, beside the member's data directory.
fn shell(member: &Server, line: &str) -> (Option<i32>, String) {
    let mut command = Command::new("/bin/sh");
    command.env_clear().env("PATH", Path::new(env!("CARGO_BIN_EXE_quorate")).parent().unwrap());
    command.current_dir(member.data.parent().unwrap()).args(["-c", line]);
    run_to_exit(command)
}

fn error_of(member: &Server, cause: &str) -> String {
    let (code, text) = member.run_expecting_failure();
    assert!(code == Some(1) && text.contains(cause), "{cause}: {code:?}: {text}");
    text
}

fn add_again(members: &mut Vec<Server>, member: Server, command: &str) {
    let settings = ctl(members, command);
    let list = settings.lines().find_map(|it| it.strip_prefix("ETCD_INITIAL_CLUSTER=")).unwrap();
    fs::remove_dir_all(&member.data).ok();
    let mut member = member
        .with_instead("--initial-cluster-state=existing")
        .with_instead(&format!("--initial-cluster={}", list.trim_matches('"')));
    member.run();
    members.push(member);
}

/// Follows the steps for a cluster without a quorum.
fn recover_without_quorum(mut members: Vec<Server>, error: &str) -> Vec<Server> {
    members.iter_mut().filter(|member| member.is_running()).for_each(Server::kill);
    let save = printed(error, "quorate utl snapshot save --data-dir DIR").replace("DIR", "data");
    let last_entry = |member: &Server| {
        let (_, text) = shell(member, &save);
        let (term, index) = text.split_once("ends in term ")?.1.trim().split_once(", at index ")?;
        Some([term, index].map(|number| number.parse::<u64>().unwrap()))
    };
    let latest = (0..members.len()).max_by_key(|at| last_entry(&members[*at]));
    let chosen = members.remove(latest.unwrap());
    assert!(error.contains("delete DIR/member/forced"), "{error}");
    fs::remove_file(chosen.data.join("member/forced")).ok();
    let flag = printed(error, "--force-new-cluster");
    let mut chosen = chosen.with(flag);
    chosen.run();
    let mut recovered = vec![chosen.without(flag)];
    for member in members {
        let name = member.bootstrap_flags().find_map(|it| it.strip_prefix("--name=")).unwrap();
        let add = format!("member add {name} --peer-urls={}", member.peer_url);
        add_again(&mut recovered, member, &add);
    }
    recovered
}

/// Follows the steps for a member without a healthy peer.
fn recover_alone(member: Server, error: &str) -> Server {
    // A salvage that has lost something exits nonzero, but writes the backup.
    let save = printed(error, "quorate utl snapshot save");
    let (_, mut saved) = shell(&member, save);
    if saved.contains("Add --without-auth") {
        saved = shell(&member, &format!("{save} --without-auth")).1;
    }
    let (code, text) = shell(&member, printed(error, "quorate utl snapshot restore"));
    assert_eq!(code, Some(0), "{saved}{text}");
    let flag = format!("--data-dir={}", member.data.with_file_name("NEW_DIR").display());
    let mut member = member.with_instead(&flag);
    member.run();
    member
}

async fn with_key(members: Vec<Server>) -> Vec<Server> {
    put_with_retry(&members[0].client().await, "key", "value").await;
    assert_equal(&members).await;
    recorded(&members);
    members
}

async fn single_with_key(mut member: Server) -> Server {
    member.run();
    put_with_retry(&member.client().await, "key", "value").await;
    member
}

async fn assert_recovered(members: &[Server]) {
    let client = members[0].client().await;
    put_with_retry(&client, "later", "value").await;
    assert_eq!(client.get("key").await.unwrap().as_deref(), Some("value"));
    assert_eq!(client.members().await.unwrap().len(), members.len());
    assert_equal(members).await;
}

/// Stops a member, copies its directory, and starts it again.
fn cold_copy(members: &mut [Server], at: usize) -> PathBuf {
    let copy = members[at].data.with_extension("copy");
    members[at].stop("TERM");
    fs::remove_dir_all(&copy).ok();
    copy_all(&members[at].data, &copy);
    members[at].run();
    recorded(members);
    copy
}

fn put_back(copy: &Path, target: &Path) {
    fs::remove_dir_all(target).and_then(|()| fs::rename(copy, target)).unwrap();
}

/// Part of an error, and how to cause it, given `member/` and an older copy of it.
type Fault = (&'static str, fn(&Path, &Path));

const EMPTIED: Fault = ("is not the data directory", |dir, _| fs::remove_dir_all(dir).unwrap());
const ROLLED_BACK: Fault = ("is an older copy", |dir, old| put_back(old, dir));
const NO_WAL: Fault = ("no WAL in", |dir, _| fs::remove_dir_all(dir.join("wal")).unwrap());
const OLD_WAL: Fault = ("the WAL ends at", |dir, old| put_back(&old.join("wal"), &dir.join("wal")));
const BAD_IDENTITY: Fault = ("checksum", |dir, _| fs::write(dir.join("identity"), "x").unwrap());
const BAD_WAL: Fault = ("the WAL is corrupted", |dir, _| {
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "wal");
    let newest = files(&dir.join("wal")).into_keys().rfind(is_segment).unwrap();
    let mut bytes = fs::read(&newest).unwrap();
    *bytes.iter_mut().rfind(|byte| **byte != 0).unwrap() ^= 4;
    fs::write(newest, bytes).unwrap();
});
const MISNAMED: Fault = ("has the wrong file name", |dir, _| {
    let segment = |number: u64| dir.join(format!("wal/{number:016x}.wal"));
    fs::copy(segment(1), segment(2)).unwrap();
});
const FOREIGN_WAL: Fault = ("does not belong to", |dir, _| {
    let mut other = Server::single();
    other.run();
    other.kill();
    put_back(&other.data.join("member/wal"), &dir.join("wal"));
});
const FAULTS: [Fault; 6] = [NO_WAL, EMPTIED, ROLLED_BACK, OLD_WAL, BAD_IDENTITY, BAD_WAL];

/// Stops the first member and injects a fault. Returns the error of its next startup.
async fn break_first(members: &mut [Server], (cause, inject): Fault) -> String {
    let copy = cold_copy(members, 0);
    put_with_retry(&members[0].client().await, "after", "the copy").await;
    members[0].stop("TERM");
    inject(&members[0].data.join("member"), &copy.join("member"));
    error_of(&members[0], cause)
}

/// The cluster has grown from one member, whose flags therefore name no peer.
#[tokio::test(flavor = "multi_thread")]
async fn with_a_quorum_the_member_is_replaced() {
    let mut members = vec![single_with_key(Server::single()).await];
    grow(&mut members, "b", "");
    grow(&mut members, "c", "");
    for fault in FAULTS {
        let id = id_of(&members[0]).await;
        let error = break_first(&mut members, fault).await;
        let broken = members.remove(0);
        put_with_retry(&members[0].client().await, "has", "a quorum").await;
        ctl(&members, &printed(&error, "member remove").replace("ID (see member list)", &id));
        add_again(&mut members, broken, add_command(&error));
        assert_recovered(&members).await;
    }
}

fn add_command(error: &str) -> &str {
    printed(error, "quorate ctl member add").trim_start_matches("quorate ctl ")
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_survivor_forces_a_new_cluster() {
    let mut members = vec![single_with_key(Server::single()).await];
    grow(&mut members, "b", "");
    for fault in FAULTS {
        // The survivor is the member that was forced before, and has not restarted since.
        members.reverse();
        let error = break_first(&mut members, fault).await;
        members = recover_without_quorum(members, &error);
        assert_recovered(&members).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_was_rolled_back_to_different_times_recovers() {
    let mut members = with_key(started(&[])).await;
    let copies = [0, 1, 2].map(|at| cold_copy(&mut members, at));
    members.iter_mut().for_each(Server::kill);
    members.iter().zip(copies).for_each(|(member, copy)| put_back(&copy, &member.data));
    members.iter_mut().for_each(Server::start);
    assert_eq!([0, 1].map(|at| members[at].wait_for_exit().code()), [Some(1); 2]);
    let error = error_of(&members[0], "is an older copy");
    assert_recovered(&recover_without_quorum(members, &error)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_directory_can_be_saved_and_forced() {
    let mut members = with_key(started(&[])).await;
    let error = break_first(&mut members, ROLLED_BACK).await;
    members.truncate(1);
    let members = recover_without_quorum(members, &error);
    assert_recovered(&members).await;
    let mut restored = Server::single();
    crate::restore::restore(&restored, &members[0].data.with_file_name("FILE"), &[]);
    restored.run();
    assert_recovered(&[restored]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_member_is_salvaged() {
    for fault in [NO_WAL, BAD_IDENTITY, BAD_WAL] {
        let mut members = vec![single_with_key(Server::single()).await];
        let error = break_first(&mut members, fault).await;
        assert_recovered(&[recover_alone(members.remove(0), &error)]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_member_with_the_wrong_wal_is_restored_from_its_backend() {
    for fault in [OLD_WAL, FOREIGN_WAL, MISNAMED] {
        let mut member = Server::single();
        member.data.set_file_name("it's quoted");
        let flag = format!("--data-dir={}", member.data.display());
        let mut members = vec![single_with_key(member.with_instead(&flag)).await];
        let error = break_first(&mut members, fault).await;
        assert!(!error.contains("member remove"), "{error}");
        assert_recovered(&[recover_alone(members.remove(0), &error)]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_rejoins() {
    let mut members = with_key(started(&[])).await;
    for (is_emptied, state, cause) in [
        (false, "new", "was removed from its cluster and is exiting"),
        (true, "new", "this process started as member"),
        (true, "existing", "has no member with the peer URLs"),
    ] {
        let id = id_of(&members[0]).await;
        let mut removed = members.remove(0).with(&format!("--initial-cluster-state={state}"));
        removed.stop("TERM");
        put_with_retry(&members[0].client().await, "has", "a quorum").await;
        ctl(&members, &format!("member remove {id}"));
        let lists_it = |at: usize| ctl(&members[at..=at], "member list").contains(&id);
        wait("the removal to be applied", || (!(0..2).any(lists_it)).then_some(()));
        if is_emptied {
            fs::remove_dir_all(&removed.data).unwrap();
        }
        let (_, error) = removed.run_expecting_failure();
        assert!(error.contains(cause), "{error}");
        add_again(&mut members, removed, add_command(&error));
        assert_recovered(&members).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_directory_that_cannot_be_forced_is_restored() {
    let mut members = with_key(started(&[])).await;
    let error = break_first(&mut members, BAD_IDENTITY).await;
    let chosen = members.remove(0).with("--force-new-cluster");
    members.iter_mut().for_each(Server::kill);
    let save = printed(&error, "quorate utl snapshot save --data-dir DIR").replace("DIR", "data");
    assert_eq!(shell(&chosen, &save).0, Some(0));
    error_of(&chosen, "Restore its FILE on all members");
    let backup = chosen.data.with_file_name("FILE");
    members.push(chosen.without("--force-new-cluster"));
    for member in &members {
        fs::remove_dir_all(&member.data).unwrap();
        crate::restore::restore(member, &backup, &[]);
    }
    start_all(&mut members);
    assert_recovered(&members).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_starts_once_an_unreadable_file_is_readable_again() {
    let mut member = single_with_key(Server::single()).await;
    for name in ["identity", "lock", "wal/0000000000000001.wal"] {
        member.kill();
        let (path, aside) = (member.data.join("member").join(name), member.data.join("aside"));
        // Permissions would not stop root.
        fs::rename(&path, &aside).and_then(|()| fs::create_dir(&path)).unwrap();
        error_of(&member, "check the owner and permissions");
        put_back(&aside, &path);
        member.run();
    }
    assert_recovered(&[member]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unfinished_restore_is_repeated() {
    let mut source = single_with_key(Server::single()).await;
    source.kill();
    assert_eq!(shell(&source, "quorate utl snapshot save --data-dir data FILE").0, Some(0));
    let mut member = Server::single();
    fs::create_dir_all(member.data.join("member.new/store")).unwrap();
    error_of(&member, "Run the restore again");
    crate::restore::restore(&member, &source.data.with_file_name("FILE"), &[]);
    member.run();
    assert_recovered(&[member]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_is_ahead_of_restored_peers_exits_and_its_writes_can_be_saved() {
    check_later_copy_exits(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_peers_keep_serving_although_a_later_copy_has_seen_them_restart() {
    check_later_copy_exits(2).await;
}

async fn check_later_copy_exits(restarts: usize) {
    let mut members = with_key(started(&[])).await;
    let copies = [0, 1].map(|at| {
        let copy = members[at].data.with_extension("copy");
        members[at].signal("STOP");
        copy_all(&members[at].data, &copy);
        members[at].signal("CONT");
        copy
    });
    for at in 0..restarts {
        members[at].stop("TERM");
        members[at].run();
        recorded(&members);
    }
    let (id, client) = (id_of(&members[2]).await, members[2].client().await);
    for n in 0..20 {
        put_with_retry(&client, &format!("order/{n}"), "paid").await;
    }
    let mut ahead = members.pop().unwrap();
    members.iter_mut().for_each(Server::kill);
    ahead.stop("TERM");
    members.iter().zip(copies).for_each(|(member, copy)| put_back(&copy, &member.data));
    start_all(&mut members);
    // The second start finds the verdict in the identity file.
    let error = [(); 2].map(|()| error_of(&ahead, "contradicts that of member"))[1].clone();
    put_with_retry(&members[0].client().await, "has", "a quorum").await;

    let (_, advice) = error.split_once("First save").unwrap();
    let (code, text) = shell(&ahead, advice.split('`').nth(1).unwrap());
    assert_eq!(code, Some(0), "{text}");
    let mut restored = Server::single();
    crate::restore::restore(&restored, &ahead.data.with_file_name("FILE"), &[]);
    restored.run();
    assert_eq!(restored.client().await.get("order/19").await.unwrap().as_deref(), Some("paid"));

    assert!(printed(&error, "member remove").ends_with(&id));
    ctl(&members, printed(&error, "member remove"));
    add_again(&mut members, ahead, add_command(&error));
    assert_recovered(&members).await;
}

/// Asserts that a shell passes `word` to the printed command as one argument.
#[track_caller]
fn assert_passed(line: &str, word: &str) {
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().args(["-c", &format!("quorate() {{ printf '%s\\n' \"$@\"; }}; {line}")]);
    let (_, arguments) = run_to_exit(shell);
    assert!(arguments.lines().any(|argument| argument == word), "{line}: {arguments}");
}

#[test]
fn remedies_quote_directories_and_names() {
    let directory = tempfile::tempdir().unwrap();
    let [of_etcd, restored, backup] =
        ["etcd's data$x", "my data$x", "backup.db"].map(|name| directory.path().join(name));
    let [of_etcd, restored, backup] = [&of_etcd, &restored, &backup].map(|it| it.to_str().unwrap());

    fs::create_dir_all(format!("{of_etcd}/member/snap")).unwrap();
    fs::write(format!("{of_etcd}/member/snap/db"), "").unwrap();
    let member = Server::single().with_instead(&format!("--data-dir={of_etcd}"));
    let error = error_of(&member, "the data of an etcd member");
    let migrate = printed(&error, "quorate utl migrate").lines().next().unwrap();
    assert_passed(migrate, of_etcd);
    assert_passed(migrate, &format!("{of_etcd}.quorate"));

    let mut first = Server::single();
    first.run();
    let name = "rack 2$x";
    let stranger = Server::joining(name, |peer| format!("m0={},{name}={peer}", first.peer_url));
    assert_passed(printed(&error_of(&stranger, "no member"), "quorate ctl member add"), name);

    let run = |args: &[&str]| {
        let mut command = quorate();
        command.args(args);
        run_to_exit(command).1
    };
    run(&["ctl", "--endpoints", &first.client_url, "put", "k", "v"]);
    run(&["ctl", "--endpoints", &first.client_url, "snapshot", "save", backup]);
    let report = run(&["utl", "snapshot", "restore", backup, "--data-dir", restored]);
    assert_passed(&format!("quorate {}", printed(&report, "--data-dir")), restored);

    let tables = files(Path::new(restored)).into_keys();
    for table in tables.filter(|path| path.parent().is_some_and(|it| it.ends_with("tables"))) {
        let file = fs::File::options().write(true).open(Path::new(restored).join(table));
        file.unwrap().write_all_at(b"XXXXXXXX", 20).unwrap();
    }
    let error = run(&["utl", "snapshot", "save", "--data-dir", restored, backup]);
    assert_passed(printed(&error, "quorate utl snapshot save --salvage"), restored);
}
