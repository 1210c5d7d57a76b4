//! `--backup-url` with a directory, and `utl archive`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::common::cluster::{put_with_retry, start_all};
use crate::common::etcd::Release;
use crate::common::{Server, files, metadata_tree, quorate, run_to_exit, wait};
use crate::ctl_revert::{ctl, grant, revision};
use crate::restore::{EXACT, restore};
use crate::snapshot::compacted_index;

/// A destination, and the environment that members and tools need for it.
pub(crate) struct Archive {
    pub url: String,
    pub variables: Vec<(&'static str, String)>,
    pub scratch: TempDir,
}

impl Archive {
    pub(crate) fn local() -> Self {
        let scratch = tempfile::tempdir().unwrap();
        let url = format!("{}/new/archive", scratch.path().display());
        Self { url, variables: Vec::new(), scratch }
    }

    pub(crate) fn configure(&self, member: Server) -> Server {
        member.with(&format!("--backup-url={}", self.url)).with("--backup-max-lag=50ms")
    }

    pub(crate) fn command(&self, member: &Server) -> Command {
        let mut command = member.command();
        command.envs(self.variables.clone());
        command
    }

    pub(crate) fn run_member(&self, flags: &[&str]) -> Server {
        let member = self.configure(Server::single());
        let mut member = flags.iter().fold(member, |member, flag| member.with(flag));
        member.run_command(self.command(&member));
        member
    }

    /// Runs `utl archive` in the scratch directory, and returns stdout followed by stderr.
    pub(crate) fn utl(&self, expected_code: i32, line: &str) -> String {
        let (mut command, mut words) = (quorate(), line.split_whitespace());
        command.args(["utl", "archive", words.next().unwrap(), &self.url]).args(words);
        command.envs(self.variables.clone()).current_dir(&self.scratch);
        let (code, output) = run_to_exit(command);
        assert_eq!(code, Some(expected_code), "{line}: {output}");
        output
    }

    pub(crate) fn generations(&self) -> Vec<Value> {
        let list: Value = serde_json::from_str(&self.utl(0, "list -w json")).unwrap();
        list["generations"].as_array().unwrap().clone()
    }

    /// Exports with these flags, and starts a member from an exact copy of the result.
    pub(crate) fn restore(&self, flags: &str) -> Server {
        self.utl(0, &format!("export out.db {flags}"));
        let mut member = Server::single();
        restore(&member, &self.scratch.path().join("out.db"), &[EXACT]);
        member.run();
        member
    }

    fn files(&self) -> Vec<PathBuf> {
        files(Path::new(&self.url)).into_keys().collect()
    }
}

pub(crate) fn metric(member: &Server, name: &str) -> f64 {
    let (page, name) = (member.get("/metrics").1, format!("quorate_backup_{name} "));
    page.lines().find_map(|line| line.strip_prefix(&name)).unwrap().parse().unwrap()
}

/// Waits until the archive has everything that the member has applied.
pub(crate) fn wait_archived(member: &Server) {
    wait("the archive", || (metric(member, "unarchived_age_seconds") == 0.0).then_some(()));
}

pub(crate) fn wait_for_log(member: &Server, text: &str) {
    wait(text, || member.log().contains(text).then_some(()));
}

#[track_caller]
pub(crate) fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in: {text}");
}

fn archived(member: &Server, lines: &str) {
    ctl(member, lines);
    wait_archived(member);
}

#[test]
fn quorate_and_etcd_restore_the_keys_history_leases_and_users_of_a_moment() {
    let archive = Archive::local();
    let mut member = archive.run_member(&["--bcrypt-cost=4"]);
    let lease = grant(&member);
    ctl(&member, &format!("put a 1; put a 2; put b 1 --lease {lease}; user add ann:a; role add r"));
    archived(&member, "role grant-permission r read a; user grant-role ann r");
    let state = "get a z; get a --rev 2; lease list; user get ann; role get r";
    let (expected, moment) = (ctl(&member, state), archive.generations()[0]["last"].clone());
    assert_eq!((moment["revision"].as_i64(), metric(&member, "archived_revision")), (Some(4), 4.0));
    archived(&member, &format!("del a; lease revoke {lease}; user delete ann; compaction 6"));
    member.kill();

    assert_eq!(ctl(&archive.restore(""), "get a z; lease list; user list"), "found 0 leases\n");
    for flags in ["--revision 4", &format!("--time {}", moment["time"].as_str().unwrap())] {
        let restored = archive.restore(flags);
        assert_eq!((&ctl(&restored, state), revision(&restored)), (&expected, 4));
    }
    let test = "quorate_and_etcd_restore_the_keys_history_leases_and_users_of_a_moment";
    for etcd in [Release::installed(test), Release::three_five(test)].into_iter().flatten() {
        let restored = crate::backup::restored(&etcd, &archive.scratch.path().join("out.db"));
        assert_eq!(ctl(&restored, state), expected);
    }
    assert_contains(&archive.utl(1, "export new"), "not a regular file");
    assert_contains(&archive.utl(1, "export x --revision 7"), "within reach is 6");
    assert_contains(&archive.utl(1, "export x --time 2001-01-01T00:00:00Z"), "not in the archive");
    assert_contains(&archive.utl(1, "export x --time 2999-01-01T00:00:00Z"), "in the future");
    assert_contains(&archive.utl(1, "export x --time 2001-01-01T00:00:00"), "with its zone");
    for path in metadata_tree(&archive.scratch.path().join("new")).keys() {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}

#[test]
fn a_corrupted_or_missing_object_names_the_last_revision_within_reach() {
    let archive = Archive::local();
    assert_contains(&archive.utl(1, "list"), "no archive at");
    let mut member = archive.run_member(&[]);
    archived(&member, "put a 2");
    archived(&member, "put a 3");
    let segment = archive.files().into_iter().rfind(|path| {
        path.extension().is_some()
            && fs::read(path).unwrap().windows(4).any(|it| it == b"a\x12\x013")
    });
    archived(&member, "put a 4");
    member.kill();
    archive.utl(0, "verify");

    let segment = segment.unwrap();
    let mut content = fs::read(&segment).unwrap();
    content[30] ^= 1;
    fs::write(&segment, content).unwrap();
    for flaw in ["is corrupted", "is missing"] {
        assert_contains(&archive.utl(1, "verify"), flaw);
        let error = archive.utl(1, "export x");
        assert_contains(&error, flaw);
        assert_contains(&error, "the last revision within reach is 2");
        assert!(!archive.scratch.path().join("x").exists());
        assert_contains(&archive.utl(0, "export out.db --revision 2"), "1 keys at revision 2");
        fs::remove_file(&segment).ok();
    }
    assert_contains(&archive.utl(0, "list"), "is missing");
}

#[test]
fn links_are_followed_and_an_unreadable_object_is_replaced() {
    let archive = Archive::local();
    let mut member = archive.run_member(&[]);
    archived(&member, "put a 1");
    assert!(member.stop("TERM").success());
    let first = archive.files();
    member.run();
    archived(&member, "put b 1");
    member.kill();
    let is_second_base =
        |it: &PathBuf| it.extension() == Some("last".as_ref()) && !first.contains(it);
    let base = archive.files().into_iter().find(is_second_base).unwrap();
    fs::remove_file(&base).and_then(|()| fs::create_dir(&base)).unwrap();
    let (root, moved) = (Path::new(&archive.url).join("v1"), archive.scratch.path().join("moved"));
    fs::rename(&root, &moved).unwrap();
    symlink(&moved, &root).and_then(|()| symlink(&moved, root.join("cycle"))).unwrap();

    let output = archive.utl(0, "export x --revision 2");
    for part in ["v1/cycle", "Is a directory", "1 keys at revision 2"] {
        assert_contains(&output, part);
    }
}

#[tokio::test]
async fn an_outage_uses_a_file_instead_of_more_memory() {
    let archive = Archive::local();
    let member = archive.run_member(&["--value-cache-bytes=1000000"]);
    archived(&member, "put a 1");
    let away = archive.scratch.path().join("away");
    fs::rename(&archive.url, &away).unwrap();
    fs::write(&archive.url, "not a directory").unwrap();
    let (client, value) = (member.client().await, "v".repeat(1 << 20));
    for n in 0..48 {
        client.put(&(n % 4).to_string(), &value).await.unwrap();
        wait("the spool", || (metric(&member, "buffered_bytes") < 24e6).then_some(()));
    }
    ctl(&member, "compaction --physical 50");
    wait_for_log(&member, "Not a directory");
    assert!(metric(&member, "spooled_bytes") > 24e6);
    assert!(metric(&member, "unarchived_age_seconds") > 0.0);
    // One rename ends the outage, so that the member never finds the path free.
    let link = archive.scratch.path().join("link");
    symlink(&away, &link).unwrap();
    fs::rename(link, &archive.url).unwrap();
    wait_archived(&member);
    assert!(metric(&member, "failures_total") > 0.0);
    assert_contains(&archive.utl(0, "export x --revision 45"), "at revision 45,");
    assert!(archive.restore("").client().await.all().await == client.all().await);
}

#[test]
fn a_member_expires_only_its_own_generations_and_flushes_at_shutdown() {
    let archive = Archive::local();
    let mut member = archive.run_member(&["--backup-max-lag=1h", "--backup-retention=1s"]);
    ctl(&member, "put a 1; put a 2; put a before");
    assert!(member.stop("TERM").success());
    // The cluster and member IDs repeat after a wipe.
    fs::remove_dir_all(&member.data).unwrap();
    let orphan = archive.generations().pop().unwrap();
    let id = orphan["id"].as_str().unwrap();
    let mut member = archive.configure(member);
    member.run();
    archived(&member, "put a after");
    member.kill();
    member.run();
    wait_for_log(&member, "removed backup generation");
    member.kill();
    assert!(archive.generations().contains(&orphan));

    assert_contains(&archive.utl(0, "list"), "Fork: ");
    assert_contains(&archive.utl(1, "export x"), "--generation");
    assert_eq!(ctl(&archive.restore(&format!("--generation {id}")), "get a"), "a\nbefore\n");
    let time = orphan["last"]["time"].as_str().unwrap();
    assert_contains(&archive.utl(0, &format!("export x --time {time}")), "at revision 4,");
    assert_contains(&archive.utl(0, "prune --yes"), "No generation has expired");
    assert_contains(&archive.utl(0, &format!("prune --generation {id}")), "add --yes");
    assert!(archive.generations().contains(&orphan));
    archive.utl(0, &format!("prune --generation {id} --yes"));
    assert!(!Path::new(&archive.url).join("v1").join(id).exists());
}

#[tokio::test]
async fn archiving_continues_after_a_snapshot_install() {
    let archive = Archive::local();
    let short = |it: Server| it.with("--snapshot-count=5").with("--snapshot-catchup-entries=1");
    let mut members: Vec<_> = Server::cluster(3).into_iter().map(short).collect();
    let mut lagging = archive.configure(members.pop().unwrap());
    lagging.start();
    start_all(&mut members);
    lagging.wait_ready();
    archived(&lagging, "put a 1");
    assert!(lagging.stop("TERM").success());
    let client = members[0].client().await;
    put_with_retry(&client, "missed", "v").await;
    let missed = client.status().await.unwrap().raft_index;
    for n in 0..20 {
        put_with_retry(&client, &n.to_string(), "v").await;
    }
    wait("a compaction", || members.iter().all(|it| compacted_index(it) > missed).then_some(()));
    lagging.run();
    wait_for_log(&lagging, "installed a snapshot");
    archived(&lagging, "put a 2");
    assert_contains(&archive.utl(0, "prune --retention 0s --yes"), "Removed generation");
    assert_eq!(archive.restore("").client().await.all().await, lagging.client().await.all().await);
}

#[cfg(target_os = "linux")]
#[test]
fn an_archive_on_the_data_disk_stops_before_the_member_runs_out_of_space() {
    if !crate::bad_disks::can_mount("an_archive_on_the_data_disk_stops") {
        return;
    }
    let archive = Archive::local();
    let disk = archive.scratch.path().display();
    let mut member = archive.configure(Server::single()).with(&format!("--data-dir={disk}/data"));
    let script = format!("mount -t tmpfs -o size=256m tmpfs {disk} && exec \"$@\"");
    crate::bad_disks::start_in(&mut member, &["unshare", "-rm", "sh", "-c", &script, "sh"]);
    member.wait_ready();
    archived(&member, "put a 1");
    // The reserve is 64 MiB, and the archive leaves another 32 MiB.
    let root = format!("/proc/{}/root{disk}", member.pid().as_raw_nonzero());
    let (space, filler) = (rustix::fs::statvfs(&root).unwrap(), root + "/filler");
    fs::write(&filler, vec![1; (space.f_bavail * space.f_frsize) as usize - (90 << 20)]).unwrap();
    ctl(&member, "put a 2");
    wait_for_log(&member, "the member needs the remaining space");
    ctl(&member, "put a 3");
    assert_eq!(metric(&member, "archived_revision"), 2.0);
    fs::remove_file(filler).unwrap();
    wait_archived(&member);
}

#[test]
fn a_variable_or_a_configuration_file_enables_it() {
    let (archive, mut member) = (Archive::local(), Server::single());
    let mut command = member.command();
    command.env("ETCD_BACKUP_URL", &archive.url).env("ETCD_BACKUP_MAX_LAG", "20ms");
    let flags = command.get_args().map(|flag| flag.to_str().unwrap()[2..].replacen('=', ": ", 1));
    let yaml = flags.collect::<Vec<_>>().join("\r\n");
    member.run_command(command);
    archived(&member, "put a 1");
    assert_contains(&member.log(), "=20ms retention=86400s");
    member.kill();

    let (file, url) = (archive.scratch.path().join("config.yml"), &archive.url);
    fs::write(&file, format!("{yaml}\r\nbackup-url: file://{url}/\r\nbackup-retention: 1h"))
        .unwrap();
    let mut member = member.with(&format!("--config-file={}", file.display()));
    member.run();
    wait_archived(&member);
    assert_contains(&member.log(), "=5s retention=3600s");
    assert!(!member.log().contains("another name or URL"));
    assert_eq!(archive.generations().len(), 2);
}
