//! Rejects data directories that belong to other servers or to an unfinished restore.
//!
//! Starting there with an empty store would look like data loss. The error names the owner, and
//! nothing is changed. As in etcd, unrelated files are ignored.

use std::fs;
use std::path::Path;

use quorate_common::shell;

use super::DRAFT;
use crate::error::{Error, ErrorKind};

/// Files that identify foreign data, each with a description.
const MARKERS: [(&str, &str); 8] = [
    ("snap/db", "a subdirectory of an etcd data directory"),
    ("PG_VERSION", "a PostgreSQL database"),
    ("ibdata1", "a MySQL or MariaDB database"),
    ("WiredTiger", "a MongoDB database"),
    ("appendonlydir", "a Redis database"),
    ("raft/raft.db", "the data of a Consul or Vault server"),
    ("version-2", "the data of a ZooKeeper server"),
    ("keyspaces", "the member/store subdirectory of a data directory"),
];

/// Rejects a directory that is recognized as foreign or incomplete.
pub(crate) fn reject_foreign(root: &Path) -> Result<(), Error> {
    if is_ours(&root.join("member")) {
        return Ok(());
    }
    let shown = root.display();
    if belongs_to_etcd(&root.join("member")) {
        let old = shell::quote(root);
        // The new directory must lie beside this one, even for `data/` or `.`.
        let absolute = std::path::absolute(root).unwrap_or_else(|_| root.to_owned());
        let stem = shell::quote(absolute.components().as_path());
        return Err(ErrorKind::Startup.with(format!(
            "{shown} contains the data of an etcd member; nothing was changed. To migrate it \
             in place, restart each member in turn with --migrate-from-etcd. To convert a copy \
             instead, stop etcd and run\n  quorate utl migrate --data-dir {old} --new-data-dir \
             {stem}.quorate\n  quorate --data-dir {stem}.quorate   (and the other flags)"
        )));
    }
    if root.join(DRAFT).exists() && !root.join("member").exists() {
        return Err(ErrorKind::Startup.with(format!(
            "{shown} contains an unfinished restore; nothing was changed. Run the restore again, \
             after removing its --wal-dir if it had one, or remove {shown}/{} to start without its keys",
            DRAFT
        )));
    }
    if root.join("wal").is_dir() && root.join("store").is_dir() {
        return Err(ErrorKind::Startup.with(format!(
            "{shown} is a subdirectory of a data directory; nothing was changed. Use --data-dir {}",
            shell::quote(root.parent().unwrap_or(root))
        )));
    }
    let marker = MARKERS.iter().find(|(marker, _)| root.join(marker).exists());
    marker.map_or(Ok(()), |(_, description)| {
        Err(ErrorKind::Startup
            .with(format!("{shown} is {description}; nothing was changed. Use another --data-dir")))
    })
}

/// Whether a member has used this directory. Anything else in it is then a stray file.
pub(crate) fn is_ours(member: &Path) -> bool {
    member.join("store").is_dir() || member.join(quorate_core::startup::FILE).is_file()
}

/// Whether `member` belongs to etcd, judging by `snap/db` or etcd's WAL segment names. A Quorate
/// directory stays ours even if etcd was started on it by mistake and left such files.
pub(crate) fn belongs_to_etcd(member: &Path) -> bool {
    if is_ours(member) {
        return false;
    }
    let is_segment = |name: &str| {
        let numbers = name.strip_suffix(".wal").and_then(|stem| stem.split_once('-'));
        numbers.is_some_and(|(sequence, index)| sequence.len() == 16 && index.len() == 16)
    };
    let logs = fs::read_dir(member.join("wal")).into_iter().flatten().flatten();
    member.join("snap/db").is_file()
        || logs.into_iter().any(|file| is_segment(&file.file_name().to_string_lossy()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory_with(files: &[&str]) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for file in files {
            let path = root.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "x").unwrap();
        }
        root
    }

    #[test]
    fn identifies_foreign_directories() {
        let etcd = "member/wal/0000000000000000-0000000000000000.wal";
        for (files, expected) in [
            (&["member/snap/db", etcd][..], "of an etcd member"),
            (&[etcd], "of an etcd member"),
            (&["snap/db"], "subdirectory of an etcd"),
            (&["wal/0000000000000001.wal", "store/version"], "subdirectory of a data directory"),
            (&["PG_VERSION", "base/1"], "PostgreSQL"),
        ] {
            let root = directory_with(files);
            let error = reject_foreign(root.path()).unwrap_err().to_string();
            assert!(error.contains(expected), "{files:?}: {error}");
        }
        for files in [
            &[][..],
            &["lost+found/x", "etcd.conf.yml"],
            &["member/wal/0000000000000001.wal", "member/store/version", "member/snap/1.snap"],
            &["member/wal/0000000000000001.wal", "member/store/version", "member/snap/db"],
        ] {
            reject_foreign(directory_with(files).path()).unwrap();
        }
    }
}
