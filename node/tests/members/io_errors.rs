//! An I/O error in a backup or restore is an ordinary error, and leaves no partial output.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::common::etcd::{can_run, is_installed};
use crate::common::{Server, quorate, run_to_exit};
use crate::restore::{path_str, utl_ok};
use crate::salvage::{backup_of, in_tables, load, table_of};

/// Runs `quorate` with `line`, and makes the system call `call` fail from its middle or last use
/// on. `only` limits that to one file. The output goes to the relative path `out`.
fn assert_fails_cleanly(line: &str, call: &str, only: Option<&Path>) {
    let run = |from: Option<usize>| {
        let (directory, trace) =
            (tempfile::tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
        let mut strace = Command::new("strace");
        strace.args([
            "-fqqy",
            "--seccomp-bpf",
            "-o",
            path_str(trace.path()),
            &format!("-etrace={call}"),
        ]);
        strace.args(only.iter().flat_map(|path| ["-P", path_str(path)]));
        strace.args(from.map(|from| format!("-einject={call}:error=EIO:when={from}+")));
        strace.arg(quorate().get_program()).args(line.split(' ')).current_dir(&directory);
        let (code, output) = run_to_exit(strace);
        (
            code,
            output,
            fs::read_dir(&directory).unwrap().count(),
            fs::read_to_string(trace).unwrap(),
        )
    };
    let (code, output, _, trace) = run(None);
    assert_eq!(code, Some(0), "{line}: {output}");
    // strace counts calls per thread, and each line of the trace starts with the thread's ID.
    let calls = trace.lines().filter(|line| line.contains(&format!("{call}(")));
    let threads: Vec<_> = calls.map(|line| line.split(' ').next()).collect();
    let mut count = threads.iter().filter(|thread| Some(*thread) == threads.last()).count();
    if call == "fsync" {
        assert_eq!(count, threads.len(), "another thread's error may go unnoticed: {trace}");
    }
    if call == "fsync" && line.contains("snapshot save") {
        // The last call syncs the directory. Its failure must not discard a complete backup.
        assert!(!trace.rsplit("fsync(").next().unwrap().contains("/out"), "{trace}");
        let (code, output, left, _) = run(Some(count));
        assert!(code == Some(0) && left == 1 && output.contains("run `sync`"), "{output}");
        count -= 1;
    }
    for from in [count.div_ceil(2), count] {
        let (code, output, left, _) = run(Some(from));
        let what = format!("{line}: {call} {from} of {count}: {code:?}: {output}");
        assert!(matches!(code, Some(1 | 6)) && output.starts_with("Error: "), "{what}");
        assert!(!output.contains("panic") && left == 0, "{what}");
    }
}

#[test]
fn backups_and_restores_report_io_errors() {
    if !can_run("backups_and_restores_report_io_errors", &[["strace", "-V"]]) {
        return;
    }
    let mut source = Server::single();
    source.run();
    load(&source, 30);
    let online = format!("ctl --endpoints {} snapshot save out", source.client_url);
    assert_fails_cleanly(&online, "fsync", None);
    let file = backup_of(&source);
    source.stop("TERM");
    utl_ok(["snapshot", "save", "--data-dir", path_str(&source.data), path_str(&file)]);
    let restore = format!("utl snapshot restore {} --data-dir out", path_str(&file));
    assert_fails_cleanly(&restore, "pread64", Some(&file));
    assert_fails_cleanly(&format!("{restore} --wal-dir wal"), "fsync", None);
    assert_fails_cleanly(&format!("utl hashkv {}", path_str(&file)), "pread64", Some(&file));

    // With more values than its cache holds, a backup reads them twice.
    source.run();
    load(&source, 200);
    let member = in_tables(source);
    let save = format!("utl snapshot save --data-dir {} out", path_str(&member.data));
    assert_fails_cleanly(&save, "pread64", Some(&table_of(&member)));
    fs::remove_file(member.data.join("member/store/version")).unwrap();
    assert_fails_cleanly(&format!("{save} --salvage"), "pread64", Some(&table_of(&member)));
}

/// Runs `quorate` with `line` in a new directory, and fails its fsync number `failing`. Returns the
/// exit code, and the calls that create or sync a directory or file.
fn trace_syncs(line: &str, failing: Option<usize>) -> (Option<i32>, Vec<String>) {
    let directory = tempfile::tempdir().unwrap();
    let (root, trace) = (directory.path().canonicalize().unwrap(), directory.path().join("trace"));
    let mut strace = Command::new("strace");
    strace.args(["-fqqy", "--seccomp-bpf", "-etrace=/^mkdir,fsync", "-o", path_str(&trace)]);
    strace.args(failing.map(|number| format!("-einject=fsync:error=EIO:when={number}")));
    strace.arg(quorate().get_program()).args(line.split(' ')).current_dir(&root);
    let (code, output) = run_to_exit(strace);
    assert!(code == Some(0) || !root.join("out").exists(), "{output}");
    (code, fs::read_to_string(trace).unwrap().lines().map(str::to_owned).collect())
}

/// Asserts that `line` syncs the parent of each new directory, and notices each failed fsync.
fn assert_is_durable(line: &str) {
    let (code, calls) = trace_syncs(line, None);
    assert_eq!(code, Some(0), "{line}");
    for (position, call) in calls.iter().enumerate() {
        if call.contains("mkdir") && call.ends_with("= 0") {
            let parent = Path::new(call.split('"').nth(1).unwrap()).parent().unwrap();
            let synced = format!("{}>)", parent.display());
            assert!(calls[position..].iter().any(|it| it.contains(&synced)), "{call}: {calls:#?}");
        }
    }
    let syncs = calls.iter().filter(|call| call.contains("fsync("));
    for (position, call) in syncs.enumerate() {
        // Our own code makes the other calls, except for a repeated one that closes the journal.
        if call.contains("/store/keyspaces") {
            assert_eq!(trace_syncs(line, Some(position + 1)).0, Some(1), "{call}");
        }
    }
}

#[test]
fn a_restore_syncs_all_new_directories_and_fails_if_any_fsync_does() {
    let test = "a_restore_syncs_all_new_directories_and_fails_if_any_fsync_does";
    if !can_run(test, &[["strace", "-V"]]) {
        return;
    }
    let mut source = Server::single();
    source.run();
    source.stop("TERM");
    let file = backup_of(&source);
    utl_ok(["snapshot", "save", "--data-dir", path_str(&source.data), path_str(&file)]);
    assert_is_durable(&format!("utl snapshot restore {} --data-dir out", path_str(&file)));
}

#[test]
fn a_migration_reports_io_errors() {
    let test = "a_migration_reports_io_errors";
    if !is_installed(test) || !can_run(test, &[["strace", "-V"]]) {
        return;
    }
    let mut etcd = Server::single().into_etcd();
    etcd.run();
    load(&etcd, 30);
    etcd.stop("TERM");
    let migrate = format!("utl migrate --data-dir {} --new-data-dir out", path_str(&etcd.data));
    assert_fails_cleanly(&migrate, "pread64", None);
    assert_fails_cleanly(&migrate, "fsync", None);
}
