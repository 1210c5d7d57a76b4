//! Data directories under real conditions: stray files, limited file systems, `utl` run by root, and
//! recovery from only the WAL or only the backend.

use std::ffi::OsStr;
use std::fs;
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::etcd::can_run;
use crate::common::{Server, run_to_exit};
use crate::directories::copy_all;
use crate::restore::{path_str, restore, utl, utl_ok};

fn ctl(member: &Server, line: &str) -> String {
    crate::membership::ctl(std::slice::from_ref(member), line)
}

fn run(program: &str, arguments: &[&str]) -> String {
    let mut command = Command::new(program);
    command.args(arguments);
    let (code, output) = run_to_exit(command);
    assert_eq!(code, Some(0), "{program}: {output}");
    output
}

/// Returns a stopped member with one key, whose WAL starts at the first entry.
fn bootstrapped() -> Server {
    let mut member = Server::single();
    member.run();
    ctl(&member, "put key value");
    member.stop("TERM");
    member
}

/// Like `bootstrapped`, but with a truncated WAL, so that a rebuild from the WAL cannot hide a lost
/// backend.
fn with_truncated_wal() -> Server {
    let (source, mut member) = (bootstrapped(), Server::single());
    restore(&member, &save(&source.data, &[]), &[]);
    utl_ok(["defrag", "--data-dir", path_str(&member.data)]);
    assert_serves_key(&mut member);
    member
}

fn save(data: &Path, flags: &[&str]) -> PathBuf {
    let file = data.with_file_name("backup");
    utl_ok([&["snapshot", "save", "--data-dir", path_str(data), path_str(&file)], flags].concat());
    file
}

fn assert_serves_key(member: &mut Server) {
    member.run();
    assert_eq!(ctl(member, "get key"), "key\nvalue\n");
    member.stop("TERM");
}

fn assert_has_key(backup: &Path) {
    let mut member = Server::single();
    restore(&member, backup, &[]);
    assert_serves_key(&mut member);
}

#[test]
fn stray_files_and_directories_are_neither_corruption_nor_deleted() {
    let mut member = with_truncated_wal();
    let data = member.data.clone();
    let names =
        [".nfs0001", "lost+found", "v1.bak", "blobs", "00", "00.jnl", "copy.JNL", "store.old"];
    let names = names.map(OsStr::new).into_iter().chain([OsStr::from_bytes(b"\xff")]);
    let directories = run("find", &[path_str(&data), "-type", "d"]);
    let everywhere =
        names.flat_map(|name| directories.lines().map(move |it| Path::new(it).join(name)));
    let particular = [
        "keyspaces",
        "member/wal/0000000000000001.wal.bak",
        "member/wal/._0000000000000001.wal",
        "member/store/keyspaces/7",
        "member/store/keyspaces/1/version",
    ];
    let strays: Vec<_> = everywhere.chain(particular.map(|path| data.join(path))).collect();
    let count = || run("find", &[path_str(&data), "-type", "f", "-size", "5c"]).lines().count();
    for as_directory in [false, true] {
        for stray in &strays {
            if as_directory {
                fs::remove_file(stray).ok();
                fs::create_dir(stray).unwrap();
            }
            fs::write(if as_directory { stray.join("file") } else { stray.clone() }, "stray")
                .unwrap();
        }
        let before = count();
        assert_has_key(&save(&data, &[]));
        assert_serves_key(&mut member);
        assert!(member.log().contains("moved the stray file"));
        assert_eq!(count(), before);
    }
}

#[test]
fn a_stray_file_does_not_prevent_a_bootstrap() {
    let mut member = Server::single();
    fs::create_dir_all(member.data.join("member/store/lost+found")).unwrap();
    member.run();
    ctl(&member, "put key value");
}

/// Permissions do not restrict root, so the test also compares the modification times of directories.
#[test]
fn a_backup_writes_nothing_to_the_data_directory() {
    let member = with_truncated_wal();
    let data = path_str(&member.data);
    fs::remove_file(member.data.join("member/lock")).unwrap();
    fs::remove_dir(member.data.join("member/snap")).unwrap();
    run("chmod", &["-R", "a-w", data]);
    let listing = || crate::common::metadata_tree(&member.data);
    let before = listing();
    assert_has_key(&save(&member.data, &[]));
    assert_has_key(&save(&member.data, &["--without-log"]));
    assert_eq!(listing(), before);
    run("chmod", &["-R", "u+w", data]);
}

#[test]
fn a_restart_needs_neither_links_nor_chmod() {
    if !can_run("a_restart_needs_neither_links_nor_chmod", &[["strace", "-V"]]) {
        return;
    }
    let mut member = with_truncated_wal();
    let (server, calls) = (member.command(), "/^(sym)?link|chmod|chown");
    let mut strace = Command::new("strace");
    strace.args(["-Dfqq", &format!("-etrace={calls}"), &format!("-einject={calls}:error=EPERM")]);
    strace.arg(server.get_program()).args(server.get_args());
    member.run_command(strace);
    ctl(&member, "defrag");
    assert_eq!(ctl(&member, "get key"), "key\nvalue\n");
}

#[test]
fn root_leaves_no_files_of_its_own_in_another_users_directory() {
    if !rustix::process::geteuid().is_root() {
        let notice =
            b"SKIPPED root_leaves_no_files_of_its_own_in_another_users_directory: not root\n";
        return std::io::stderr().write_all(notice).unwrap();
    }
    let (member, empty) = (bootstrapped(), Server::single());
    fs::create_dir(&empty.data).unwrap();
    let [data, new] = [path_str(&member.data), path_str(&empty.data)];
    run("chown", &["-R", "1234:4321", data, new]);
    run("chmod", &["700", path_str(member.data.parent().unwrap())]);
    utl_ok(["defrag", "--data-dir", data]);
    restore(&empty, &save(&member.data, &[]), &[]);
    assert_eq!(run("find", &[data, new, "!", "-uid", "1234", "-o", "!", "-gid", "4321"]), "");
}

#[test]
fn a_wal_alone_is_enough_unless_it_was_truncated() {
    for (member, is_complete) in [(bootstrapped(), true), (with_truncated_wal(), false)] {
        let [empty, file] = ["empty", "from-wal"].map(|name| member.data.with_file_name(name));
        fs::create_dir_all(empty.join("member")).unwrap();
        let wal = format!("--wal-dir={}/member/wal", path_str(&member.data));
        let (code, output) =
            utl(["snapshot", "save", "--data-dir", path_str(&empty), &wal, path_str(&file)]);
        assert_eq!((code == Some(0), file.exists()), (is_complete, is_complete), "{output}");
        if is_complete {
            assert_has_key(&file);
        }
    }
}

#[test]
fn an_older_backend_is_enough_alone_and_completes_a_truncated_wal() {
    let mut member = with_truncated_wal();
    let rescue = member.data.with_file_name("rescue");
    copy_all(&member.data.join("member/store"), &rescue.join("member/store"));
    assert_has_key(&save(&rescue, &["--without-log"]));

    member.run();
    ctl(&member, "put key2 later");
    member.kill();
    let (wal, mut restored) = (member.data.join("member/wal"), Server::single());
    restore(&restored, &save(&rescue, &["--wal-dir", path_str(&wal)]), &[]);
    restored.run();
    assert_eq!(ctl(&restored, "get key --prefix"), "key\nvalue\nkey2\nlater\n");
}
