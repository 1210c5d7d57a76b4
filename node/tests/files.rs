//! Tests of a member's files: data from released versions opens intact, a burst of large values
//! survives SIGKILL, and restarts use no extra disk space.
//!
//! They need only the built binary and `tar`. Peer URLs are stored in the data, so released
//! clusters use fixed ports.

#![allow(clippy::unwrap_used, reason = "a helper of a test may panic as the test may")]

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA256, digest};
use flate2::read::GzDecoder;
use parking_lot::Mutex;
use ports::free_port;
use tempfile::TempDir;

#[path = "members/common/ports.rs"]
mod ports;

/// Generous, for slow and shared machines.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);

/// The peer ports that all released clusters use. A test holds the lock while its members run.
static PEER_PORTS: Mutex<[(&str, u16); 3]> = Mutex::new([("a", 27581), ("b", 27583), ("c", 27585)]);

const GROWN: &str = "format-1-6e98bee4/grown.txt";
/// The releases with continuous backup. Each has a cluster, its archive and their manifest.
const ARCHIVING: [&str; 3] = ["format-2-2f55ae05", "format-2-d2bf8e98", "format-2-8d68eb8c"];

/// One member, and its process while it runs.
struct Member {
    flags: Vec<String>,
    url: String,
    /// Credentials for `ctl`, if authentication is enabled.
    user: Option<&'static str>,
    process: Option<Child>,
    directory: TempDir,
}

impl Member {
    fn new(name: &str, peer: u16, initial_cluster: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let url = format!("http://127.0.0.1:{}", free_port());
        let flags = [
            format!("--name={name}"),
            format!("--data-dir={}", directory.path().join("data").display()),
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-peer-urls=http://127.0.0.1:{peer}"),
            format!("--initial-advertise-peer-urls=http://127.0.0.1:{peer}"),
            format!("--initial-cluster={initial_cluster}"),
        ];
        Self { flags: flags.to_vec(), url, user: None, process: None, directory }
    }

    fn single() -> Self {
        let peer = free_port();
        Self::new("one", peer, &format!("one=http://127.0.0.1:{peer}"))
    }

    /// Creates a member from the archived data directory of a released version.
    fn released(name: &str, peer: u16, initial_cluster: &str, archive: &str) -> Self {
        let member = Self::new(name, peer, initial_cluster);
        unpack(archive, &member.directory.path().join("data"));
        member
    }

    /// Creates the members of a released cluster, from the archives that begin with `prefix`.
    fn released_cluster(ports: [(&str, u16); 3], prefix: &str) -> [Self; 3] {
        let cluster = ports.map(|(name, port)| format!("{name}=http://127.0.0.1:{port}")).join(",");
        ports.map(|(name, port)| {
            Self::released(name, port, &cluster, &format!("{prefix}-{name}.tar.gz"))
        })
    }

    /// Restores an exact copy of a backup as a single member, and runs it.
    fn restored(backup: &Path) -> Self {
        let mut member = Self::single();
        let is_for_restore =
            |flag: &&String| !flag.contains("--listen") && !flag.contains("-client-urls");
        let mut restore = quorate();
        restore.args(["utl", "snapshot", "restore", "--bump-revision=0"]).arg(backup);
        succeed(restore.args(member.flags.iter().filter(is_for_restore)));
        member.run();
        member
    }

    fn start(&mut self) {
        let log = File::create(self.directory.path().join("log")).unwrap();
        let mut command = quorate();
        command.args(&self.flags).stdout(Stdio::null()).stderr(log);
        self.process = Some(command.spawn().unwrap());
    }

    fn wait_ready(&self) {
        let begin = Instant::now();
        while !self.log().contains("ready to serve client requests") {
            assert!(begin.elapsed() < STARTUP_TIMEOUT, "{}", self.log());
            sleep(Duration::from_millis(5));
        }
    }

    fn run(&mut self) {
        self.start();
        self.wait_ready();
    }

    fn log(&self) -> String {
        fs::read_to_string(self.directory.path().join("log")).unwrap()
    }

    fn kill(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Runs `quorate ctl`, and returns its output.
    fn ctl(&self, words: &[&str]) -> String {
        let output = self.try_ctl(words).unwrap_or_else(|error| panic!("{words:?}: {error}"));
        String::from_utf8_lossy(&output).into_owned()
    }

    fn try_ctl(&self, words: &[&str]) -> Result<Vec<u8>, String> {
        let mut command = quorate();
        command.args(["ctl", "--endpoints", &self.url]).args(words);
        let output = command.args(self.user.map(|user| format!("--user={user}"))).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        if output.status.success() { Ok(output.stdout) } else { Err(error) }
    }

    /// Returns the number of WAL files and their total size.
    fn wal_files(&self) -> (usize, u64) {
        let files = fs::read_dir(self.directory.path().join("data/member/wal")).unwrap();
        let sizes: Vec<u64> = files.map(|file| file.unwrap().metadata().unwrap().len()).collect();
        (sizes.len(), sizes.iter().sum())
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns a command for the binary, with an empty environment.
fn quorate() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    command.env_clear();
    command
}

fn released(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released").join(name)
}

#[track_caller]
fn succeed(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}

fn unpack(archive: &str, directory: &Path) {
    fs::create_dir_all(directory).unwrap();
    succeed(Command::new("tar").arg("-xzf").arg(released(archive)).arg("-C").arg(directory));
}

fn sha256_hex(bytes: &[u8]) -> String {
    digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Compares a member's keyspace and member list with the `.txt` manifest next to its archive.
#[track_caller]
fn assert_matches_manifest(member: &Member, manifest: &str) {
    assert_has_keyspace(member, manifest);
    let manifest = fs::read_to_string(released(manifest)).unwrap();
    let members = member.ctl(&["member", "list"]);
    // Client URLs change with every start.
    let without_client_url = |line: &str| {
        let fields: Vec<_> = line.split(", ").collect();
        [&fields[..4], &fields[5..]].concat().join(", ")
    };
    let expected = manifest.lines().skip_while(|line| !line.starts_with("members:")).skip(1);
    let expected = expected.map(without_client_url);
    assert!(members.lines().map(without_client_url).eq(expected), "{members}");
}

/// Compares only the keyspace, since a restore replaces the members.
#[track_caller]
fn assert_has_keyspace(member: &Member, manifest: &str) {
    let manifest = fs::read_to_string(released(manifest)).unwrap();
    let after = |words: &str| {
        let found = manifest.lines().find_map(|line| line.strip_prefix(words));
        found.unwrap_or_else(|| panic!("the manifest lacks {words}")).trim()
    };
    let newest = member.try_ctl(&["get", "", "--prefix"]).unwrap();
    assert_eq!(sha256_hex(&newest), after("sha256 of 'get \"\" --prefix'"));
    let (revision, older) = after("sha256 of 'get \"\" --prefix --rev=").split_once("' ").unwrap();
    assert_eq!(
        sha256_hex(&member.try_ctl(&["get", "", "--prefix", "--rev", revision]).unwrap()),
        older.trim()
    );
    let hash = member.ctl(&["endpoint", "hashkv", "--rev", after("revision")]);
    assert!(hash.contains(after("hashkv")), "{hash}");
    assert!(member.ctl(&["lease", "list"]).contains(after("leases")));
}

/// Waits until the leader has found its state hash on all members.
fn assert_equal_state_hashes(members: &[Member]) {
    let has_compared_all = |member: &Member| {
        let log = member.log();
        let mut comparisons = log.lines().filter(|line| line.contains("the leader's state hash"));
        comparisons.any(|line| line.contains("\"members\":3"))
    };
    let begin = Instant::now();
    while !members.iter().any(has_compared_all) {
        assert!(begin.elapsed() < STARTUP_TIMEOUT, "{}", members[0].log());
        sleep(Duration::from_millis(50));
    }
}

#[test]
fn killed_member_of_format_1_opens_intact_and_accepts_writes() {
    let initial_cluster = "one=http://127.0.0.1:27580";
    let mut member =
        Member::released("one", 27580, initial_cluster, "format-1/one-member-killed.tar.gz");
    for _ in 0..2 {
        member.run();
        assert_matches_manifest(&member, "format-1/one-member.txt");
        member.kill();
    }
    member.run();
    member.ctl(&["put", "next", "1"]);
}

#[test]
fn three_members_of_format_1_open_intact_and_accept_writes() {
    let ports = PEER_PORTS.lock();
    let mut members = Member::released_cluster(*ports, "format-1/three-members");
    members.iter_mut().for_each(Member::start);
    members.iter().for_each(Member::wait_ready);
    members.iter().for_each(|member| assert_matches_manifest(member, "format-1/three-members.txt"));
    members[0].ctl(&["put", "next", "1"]);
    // The release that wrote this data could not apply such an entry.
    members[0].ctl(&["role", "add", "reader"]);
    assert_eq!(members[2].ctl(&["role", "list"]).trim(), "reader");
    assert_equal_state_hashes(&members);
}

/// Checks the compaction, users and permissions of the cluster that 6e98bee4 wrote.
fn assert_has_compaction_and_users(member: &mut Member) {
    member.ctl(&["get", "key", "--rev=1000"]);
    assert!(member.try_ctl(&["get", "key", "--rev=999"]).unwrap_err().contains("compacted"));
    assert_eq!(member.ctl(&["user", "list"]), "reader\nroot\n");
    let root = member.user.replace("reader:example");
    member.ctl(&["get", "app/", "--prefix"]);
    for denied in [&["get", "other"][..], &["put", "app/key", "value"]] {
        assert!(member.try_ctl(denied).unwrap_err().contains("permission denied"));
    }
    member.user = root;
}

fn assert_is_backup_of_grown_cluster(backup: &Path) {
    let mut member = Member::restored(backup);
    member.user = Some("root:example");
    assert_has_keyspace(&member, GROWN);
    assert_has_compaction_and_users(&mut member);
}

#[test]
fn a_grown_cluster_of_6e98bee4_opens_with_all_its_data() {
    let (ports, mut initial_cluster) = (PEER_PORTS.lock(), Vec::new());
    let mut members = ports.map(|(name, port)| {
        initial_cluster.push(format!("{name}=http://127.0.0.1:{port}"));
        let archive = format!("format-1-6e98bee4/grown-{name}.tar.gz");
        let mut member = Member::released(name, port, &initial_cluster.join(","), &archive);
        member.flags.push("--enable-v2".to_owned());
        member.user = Some("root:example");
        member
    });
    // A learner does not serve these requests, so its data is checked through a backup.
    let learner = members[2].directory.path();
    let save = ["utl", "snapshot", "save", "--data-dir=data", "backup"];
    assert!(quorate().args(save).current_dir(learner).status().unwrap().success());
    assert_is_backup_of_grown_cluster(&learner.join("backup"));

    members.iter_mut().for_each(Member::start);
    members.iter().for_each(Member::wait_ready);
    for voter in &mut members[..2] {
        assert_matches_manifest(voter, GROWN);
        assert_has_compaction_and_users(voter);
        let mut v2 = TcpStream::connect(voter.url.trim_start_matches("http://")).unwrap();
        let root = "Authorization: Basic cm9vdDpleGFtcGxl";
        write!(v2, "GET /v2/keys/old HTTP/1.0\r\n{root}\r\n\r\n").unwrap();
        let mut response = String::new();
        v2.read_to_string(&mut response).unwrap();
        assert!(response.contains(r#""value":"kept""#), "{response}");
    }
    members[0].ctl(&["put", "next", "1"]);
    assert_equal_state_hashes(&members);
}

#[track_caller]
fn assert_has_revision(member: &Member, manifest: &str, revision: u64) {
    let expected = fs::read_to_string(released(manifest)).unwrap();
    let flag = format!("--rev={revision}");
    let sum = sha256_hex(&member.try_ctl(&["get", "", "--prefix", &flag]).unwrap());
    assert!(expected.contains(&format!("{flag}: {sum}\n")), "{flag}");
}

#[track_caller]
fn assert_has_format_2_data(member: &Member, manifest: &str) {
    assert_has_revision(member, manifest, 0);
    assert_has_revision(member, manifest, 40);
    let expected = fs::read_to_string(released(manifest)).unwrap();
    let hash = member.ctl(&["endpoint", "hashkv"]);
    let hash = hash.split(", ").nth(1).unwrap().trim();
    assert!(expected.contains(&format!("hashkv {hash}\n")), "{hash}");
    let lease = expected.split_once("lease ").unwrap().1.split_once(' ').unwrap().0;
    assert!(member.ctl(&["lease", "timetolive", lease, "--keys"]).contains("[app/leased]"));
}

fn assert_has_archived_data(member: &Member, release: &str) {
    assert_has_format_2_data(member, &format!("{release}/archiving.txt"));
    assert!(member.ctl(&["user", "get", "alice"]).contains("reader"));
    assert!(member.try_ctl(&["get", "key", "--rev=10"]).unwrap_err().contains("compacted"));
}

#[test]
fn archiving_clusters_open_intact_and_accept_writes() {
    for release in ARCHIVING {
        let (ports, archive) = (PEER_PORTS.lock(), tempfile::tempdir().unwrap());
        unpack(&format!("{release}/archive.tar.gz"), archive.path());
        let mut members = Member::released_cluster(*ports, &format!("{release}/archiving"));
        for member in &mut members {
            member.flags.push(format!("--backup-url={}", archive.path().display()));
            member.start();
        }
        members.iter().for_each(Member::wait_ready);
        members.iter().for_each(|member| assert_has_archived_data(member, release));
        members[0].ctl(&["put", "next", "1"]);
        assert_equal_state_hashes(&members);
    }
}

/// One member applies the release's WAL again, and the others keep the hash that it stored. If the
/// WAL is compacted, that member gets a snapshot instead.
#[test]
fn a_backend_that_is_rebuilt_from_a_released_wal_has_the_same_state_hash() {
    let clusters = ARCHIVING.map(|release| format!("{release}/archiving"));
    let mut rebuilt = 0;
    for prefix in clusters.iter().map(String::as_str).chain(["format-1/three-members"]) {
        let ports = PEER_PORTS.lock();
        let mut members = Member::released_cluster(*ports, prefix);
        fs::remove_dir_all(members[2].directory.path().join("data/member/store")).unwrap();
        members.iter_mut().for_each(Member::start);
        assert_equal_state_hashes(&members);
        rebuilt += usize::from(!members[2].log().contains("installed a snapshot"));
    }
    assert!(rebuilt > 0);
}

#[test]
fn released_archives_are_verified_exported_and_restored() {
    for release in ARCHIVING {
        let directory = tempfile::tempdir().unwrap();
        let archive = directory.path().join("archive");
        unpack(&format!("{release}/archive.tar.gz"), &archive);
        succeed(quorate().args(["utl", "archive", "verify"]).arg(&archive));
        succeed(quorate().args(["utl", "archive", "verify", "--replay"]).arg(&archive));
        let restore = |name: &str, flags: &[&str]| {
            let backup = directory.path().join(name);
            let mut export = quorate();
            succeed(
                export.args(["utl", "archive", "export"]).args([&archive, &backup]).args(flags),
            );
            Member::restored(&backup)
        };
        assert_has_archived_data(&restore("latest.db", &[]), release);
        let manifest = format!("{release}/archiving.txt");
        assert_has_revision(&restore("compacted.db", &["--revision=10"]), &manifest, 10);
    }
}

#[test]
fn a_migrated_cluster_of_format_2_opens_and_moves_its_fences() {
    let ports = PEER_PORTS.lock();
    let mut members = Member::released_cluster(*ports, "format-2-a81a244a/migrated");
    for _ in 0..2 {
        members.iter_mut().for_each(Member::start);
        members.iter().for_each(Member::wait_ready);
        for member in &members {
            assert_has_format_2_data(member, "format-2-a81a244a/migrated.txt");
            let begin = Instant::now();
            while member.directory.path().join("data/proxy").exists() {
                assert!(begin.elapsed() < STARTUP_TIMEOUT, "{}", member.log());
                sleep(Duration::from_millis(5));
            }
        }
        assert_equal_state_hashes(&members);
        members.iter_mut().for_each(Member::kill);
    }
}

#[test]
fn a_backup_of_6e98bee4_is_restored() {
    let mut backup = tempfile::NamedTempFile::new().unwrap();
    let compressed = File::open(released("format-1-6e98bee4/backup.db.gz")).unwrap();
    io::copy(&mut GzDecoder::new(compressed), &mut backup).unwrap();
    assert_is_backup_of_grown_cluster(backup.path());
}

/// Each batch fills most of a WAL segment, so the next one is needed before it has been
/// preallocated.
#[test]
fn burst_of_large_values_survives_a_kill() {
    let mut member = Member::single();
    member.run();
    let keys = |member: &Member| member.ctl(&["get", "", "--prefix", "--keys-only"]);
    for clients in ["3", "12"] {
        let mut load = quorate();
        load.args(["bench", "put", "--endpoints", &member.url, "--clients", clients]);
        load.args(["--key-size=8", "--sequential-keys", "--val-size=500000", "--total=100"]);
        assert!(load.output().unwrap().status.success());
        let before = keys(&member);
        assert!(before.lines().filter(|line| !line.is_empty()).count() >= 100);
        member.kill();
        member.run();
        assert!(keys(&member) == before, "{clients} clients");
    }
}

#[test]
fn restarts_do_not_grow_the_wal() {
    let mut member = Member::single();
    let mut first = None;
    for n in 0..4 {
        member.run();
        member.ctl(&["put", "key", &n.to_string()]);
        member.kill();
        assert_eq!(*first.get_or_insert_with(|| member.wal_files()), member.wal_files());
    }
}
