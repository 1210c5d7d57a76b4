//! `utl snapshot save --salvage` as an operator uses it. The backend's tests cover each kind of file.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use crate::backup::restored;
use crate::common::etcd::Release;
use crate::common::{Server, metadata_tree, quorate, run_to_exit};
use crate::restore::{EXACT, path_str, restore, utl, utl_ok};

fn ctl(member: &Server, line: &str) -> String {
    crate::membership::ctl(std::slice::from_ref(member), line)
}

/// Puts `count` values of 100 kB under the keys `000000`, `000001` and so on.
pub(crate) fn load(member: &Server, count: usize) {
    let mut bench = quorate();
    bench.args(["bench", "put", "--endpoints", &member.client_url, "--sequential-keys"]);
    bench.args(["--key-size=6", "--val-size=100000", &format!("--total={count}")]);
    let (code, output) = run_to_exit(bench);
    assert_eq!(code, Some(0), "{output}");
}

/// Returns a stopped member that has the data of `source` only in its backend tables.
pub(crate) fn in_tables(mut source: Server) -> Server {
    source.stop("TERM");
    let (member, file) = (Server::single().with("--value-cache-bytes=0"), backup_of(&source));
    utl_ok(["snapshot", "save", "--data-dir", path_str(&source.data), path_str(&file)]);
    restore(&member, &file, &[EXACT]);
    utl_ok(["defrag", "--data-dir", path_str(&member.data)]);
    fs::remove_file(member.data.join("member/store/0.jnl")).unwrap();
    member
}

pub(crate) fn backup_of(member: &Server) -> PathBuf {
    member.data.with_file_name("backup")
}

/// Returns the largest table, which defragmentation produced. Its smaller inputs may remain.
pub(crate) fn table_of(member: &Server) -> PathBuf {
    let tables = fs::read_dir(member.data.join("member/store/keyspaces/1/tables")).unwrap();
    tables.map(|table| table.unwrap().path()).max_by_key(|it| it.metadata().unwrap().len()).unwrap()
}

fn corrupt(member: &Server, text: &str) {
    let table = table_of(member);
    let at = fs::read(&table).unwrap().windows(text.len()).position(|it| it == text.as_bytes());
    let file = fs::File::options().write(true).open(table).unwrap();
    file.write_all_at(b"?", at.unwrap() as u64).unwrap();
}

fn save(member: &Server, flags: &[&str]) -> (Option<i32>, String) {
    let file = backup_of(member);
    utl([&["snapshot", "save", "--data-dir", path_str(&member.data), path_str(&file)], flags]
        .concat())
}

fn started_from_backup(member: &Server) -> Server {
    let mut new = Server::single();
    restore(&new, &backup_of(member), &[EXACT]);
    new.run();
    new
}

fn revision(member: &Server) -> i64 {
    let response = ctl(member, "get none -w json");
    let response: serde_json::Value = serde_json::from_str(&response).unwrap();
    response["header"]["revision"].as_i64().unwrap()
}

#[test]
fn one_bad_byte_costs_one_value() {
    let mut source = Server::single();
    source.run();
    ctl(&source, &format!("put marked MARKED{}", ".".repeat(9000)));
    load(&source, 19);
    let mut member = in_tables(source);
    member.run();
    let granted = ctl(&member, "lease grant 5000");
    let lease = granted.split(' ').nth(1).unwrap();
    ctl(&member, &format!("put 0-leased v --lease={lease}"));
    let (others, last) = (ctl(&member, "get 0 --prefix"), revision(&member));
    corrupt(&member, "MARKED");

    let (mut online, file) = (quorate(), backup_of(&member));
    online.args(["ctl", "--endpoints", &member.client_url, "snapshot", "save", path_str(&file)]);
    assert_ne!(run_to_exit(online).0, Some(0));
    assert_eq!(member.wait_for_exit().code(), Some(1));
    let command =
        format!("quorate utl snapshot save --salvage --data-dir {}", path_str(&member.data));
    assert!(member.log().contains(&command) && !member.log().contains("panic"), "{}", member.log());
    let defrag = utl(["defrag", "--data-dir", path_str(&member.data)]);
    for (code, output) in [save(&member, &[]), save(&member, &["--without-log"]), defrag] {
        assert!(code == Some(1) && output.contains("snapshot save --salvage"), "{output}");
    }
    assert!(!file.exists() && !file.with_extension("part").exists());

    let before = metadata_tree(&member.data);
    let (code, output) = save(&member, &["--salvage"]);
    assert!(code == Some(7) && output.contains("keys up to revision 2"), "{output}");
    assert!(output.contains("old values and deleted keys may reappear"), "{output}");
    assert!(!output.contains("ARKED"), "{output}");
    assert_eq!(metadata_tree(&member.data), before);

    let etcds = [Release::installed, Release::three_five].map(|it| it("one_bad_byte (in etcd)"));
    let etcds = etcds.iter().flatten().map(|release| restored(release, &file));
    for new in etcds.chain([started_from_backup(&member)]) {
        assert!(ctl(&new, "get 0 --from-key") == others && revision(&new) > last);
        ctl(&new, &format!("lease revoke {lease}"));
        assert_eq!(ctl(&new, "get 0-leased"), "");
    }
}

#[test]
fn auth_is_kept_while_it_is_readable_and_never_dropped_silently() {
    let mut source = Server::single();
    source.run();
    for key in ["a", "b", "c"] {
        ctl(&source, &format!("put {key} {}", key.repeat(9000)));
    }
    for line in ["user add root:pw", "user grant-role root root", "auth enable"] {
        ctl(&source, line);
    }
    let member = in_tables(source);
    corrupt(&member, "bbbbbbbb");
    assert_eq!(save(&member, &["--salvage"]).0, Some(7));
    assert!(ctl(&started_from_backup(&member), "--user=root:pw auth status").contains("true"));

    fs::remove_file(backup_of(&member)).unwrap();
    corrupt(&member, "root");
    let (code, output) = save(&member, &["--salvage"]);
    assert!(code == Some(1) && output.contains("--without-auth"), "{output}");
    assert!(!backup_of(&member).exists());
    let (code, output) = save(&member, &["--salvage", "--without-auth"]);
    assert!(code == Some(7) && output.contains("authentication is disabled"), "{output}");
    assert_eq!(ctl(&started_from_backup(&member), "get a z --keys-only"), "a\n\nc\n\n");
}

#[test]
fn a_salvage_without_loss_equals_an_ordinary_backup() {
    let mut member = Server::single();
    member.run();
    load(&member, 3);
    member.stop("TERM");
    let saved = |flags| {
        let (code, output) = save(&member, flags);
        assert!(code == Some(0) && !output.contains("Warning"), "{output}");
        fs::read(backup_of(&member)).unwrap()
    };
    let ordinary = saved(&[]);
    assert!(saved(&["--salvage"]) == ordinary);
    for file in ["identity", "store/version", "store/keyspaces/1/current", "store/0.jnl"] {
        fs::write(member.data.join("member").join(file), "corrupted").unwrap();
        assert!(saved(&["--salvage"]) == ordinary, "{file}");
    }
}

#[test]
fn an_unknown_last_revision_comes_with_advice_to_bump_it() {
    for lost in ["member/store", "member/wal"] {
        let mut source = Server::single();
        source.run();
        let mut member = in_tables(source);
        member.run();
        ctl(&member, "put a 1");
        member.kill();
        fs::remove_dir_all(member.data.join(lost)).unwrap();
        let (code, output) = save(&member, &["--salvage", "--without-auth"]);
        assert!(code == Some(7) && output.contains("--bump-revision"), "{lost}: {output}");
    }
}

#[test]
fn misuse_is_rejected_without_a_backup() {
    let rejected = |member: &Server, flags: &[&str], words: &str| {
        let (code, output) = save(member, flags);
        assert!(code == Some(1) && output.contains(words), "{flags:?}: {output}");
        assert!(!backup_of(member).exists());
    };
    let (mut member, mut other) = (Server::single(), Server::single());
    rejected(&member, &["--salvage"], "is not a data directory");
    member.run();
    rejected(&member, &["--salvage"], "in use by another process");
    member.kill();
    rejected(&member, &["--without-auth"], "--salvage");
    rejected(&member, &["--salvage", "--without-log"], "cannot be used with");
    let wal = format!("--wal-dir={}/member/wal", path_str(&other.data));
    rejected(&member, &["--salvage", &wal], "is not a directory");
    other.run();
    other.kill();
    rejected(&member, &["--salvage", &wal], "does not belong to");

    fs::remove_dir_all(&other.data).unwrap();
    fs::create_dir_all(other.data.join("member/snap")).unwrap();
    rejected(&other, &["--salvage", "--without-auth"], "neither the backend nor the WAL");
    fs::write(other.data.join("member/snap/db"), "").unwrap();
    rejected(&other, &["--salvage"], "requires a Quorate data directory");
}

#[test]
fn a_backend_can_be_salvaged_until_its_replacement_arrives() {
    let mut source = Server::single();
    source.run();
    load(&source, 5);
    source.stop("TERM");
    assert_eq!(save(&source, &[]).0, Some(0));
    let mut members = Server::cluster(3);
    members.iter().for_each(|member| drop(restore(member, &backup_of(&source), &[])));
    crate::common::cluster::start_all(&mut members);
    let expected = ctl(&members[0], "get 0 --prefix");
    members[0].stop("TERM");
    let (store, kept) =
        ["member/store", "member/store.corrupted"].map(|it| members[0].data.join(it)).into();
    fs::write(store.join("keyspaces/1/current"), "corrupted").unwrap();

    // The peers respond, so the member empties its backend. It exits before it fetches another.
    let obstacle = members[0].data.join("member/identity.draft");
    fs::create_dir(&obstacle).unwrap();
    for _ in 0..2 {
        let (_, output) = members[0].run_expecting_failure();
        assert!(output.contains("identity.draft") && kept.exists(), "{output}");
    }
    let (code, output) = save(&members[0], &["--salvage"]);
    assert_eq!(code, Some(0), "{output}");
    assert!(ctl(&started_from_backup(&members[0]), "get 0 --prefix") == expected);

    fs::remove_dir(obstacle).unwrap();
    members[0].run();
    assert!(!kept.exists());
}
