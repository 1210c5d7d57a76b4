//! Patroni manages two PostgreSQL servers, and stores its state in a three-member cluster.
//!
//! ```text
//! Quorate      m0, m1, m2   leader is killed               two remain
//! PostgreSQL   primary      keeps running      is killed   returns as a replica
//!              replica                                     is promoted, with every row
//! ```
//! The test needs PostgreSQL installed. That cannot run as root, so root runs it as `nobody`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tempfile::TempDir;

use crate::common::cluster::{leader, started};
use crate::common::etcd::can_run;
use crate::common::ports::free_port;
use crate::common::python::Python;
use crate::common::{Server, run_to_exit, try_http_get, wait_within};

/// The timeout for each Patroni transition. The leader's lease has the minimum TTL of 20 s.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test]
#[ignore = "gets packages from PyPI"]
async fn patroni_fails_over_and_takes_the_old_leader_back() {
    let bin_dir = postgresql();
    let initdb = bin_dir.join("initdb").display().to_string();
    if !can_run("patroni_fails_over_and_takes_the_old_leader_back", &[[&initdb, "--version"]]) {
        return;
    }
    let python = Python::for_all_users("tests/clients/requirements_patroni.txt");
    let mut members = started(&[]);
    let home = home();
    let mut pair = ["p0", "p1"].map(|name| Node::new(name, home.path(), &bin_dir, &members));
    pair.iter_mut().for_each(|node| node.start(&python));
    let first =
        wait_within(STEP_TIMEOUT, "a primary", || pair.iter().position(|node| node.is("primary")));
    let second = 1 - first;
    pair[second].wait_until("replica");
    pair[first].sql("CREATE TABLE notes (note text); INSERT INTO notes VALUES ('before')");

    let leader_index = leader(&members).await;
    members[leader_index].kill();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    wait_within(STEP_TIMEOUT, "Patroni to use another member", || {
        (pair[first].last_seen()? > now).then_some(())
    });
    assert!(pair[first].is("primary"), "losing a member caused a failover");

    wait_within(STEP_TIMEOUT, "the replica to have the row", || {
        (pair[second].notes()? == "before").then_some(())
    });
    pair[first].kill();
    pair[second].wait_until("primary");
    assert_eq!(pair[second].notes().as_deref(), Some("before"));
    pair[second].sql("INSERT INTO notes VALUES ('after')");

    pair[first].start(&python);
    pair[first].wait_until("replica");
    wait_within(STEP_TIMEOUT, "the old leader to have both rows", || {
        (pair[first].notes()? == "before\nafter").then_some(())
    });
    assert!(pair[second].is("primary"));
}

/// Returns the `bin` directory of the newest PostgreSQL in Debian's layout.
fn postgresql() -> PathBuf {
    let releases = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
    let newest = releases.map(|release| release.unwrap().path()).max();
    newest.unwrap_or_else(|| "/usr/lib/postgresql".into()).join("bin")
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Creates a directory owned by the user that runs PostgreSQL.
fn home() -> TempDir {
    let home = tempfile::tempdir().unwrap();
    if is_root() {
        let mut chown = Command::new("chown");
        chown.arg("nobody").arg(home.path());
        assert_eq!(run_to_exit(chown), (Some(0), String::new()));
    }
    home
}

/// A Patroni process and its PostgreSQL, which are killed on drop.
struct Node {
    /// Holds the node's files. It also identifies the node's processes, through their command line
    /// or working directory.
    directory: PathBuf,
    bin_dir: PathBuf,
    status_url: String,
    port: u16,
    patroni: Option<Child>,
}

impl Node {
    fn new(name: &str, home: &Path, programs: &Path, members: &[Server]) -> Self {
        let directory = home.join(name);
        let [status, port] = [free_port(), free_port()];
        let hosts = members.iter().map(|member| member.client_url.trim_start_matches("http://"));
        let hosts = hosts.map(|host| format!("\"{host}\"")).collect::<Vec<_>>().join(", ");
        let config = format!(
            r#"
scope: pair
name: {name}
restapi: {{listen: "127.0.0.1:{status}", connect_address: "127.0.0.1:{status}"}}
etcd3: {{hosts: [{hosts}]}}
bootstrap:
  dcs: {{ttl: 20, loop_wait: 1, retry_timeout: 3, postgresql: {{use_pg_rewind: true}}}}
  initdb: [{{encoding: UTF8}}, {{locale: C}}, data-checksums]
postgresql:
  listen: 127.0.0.1:{port}
  connect_address: 127.0.0.1:{port}
  data_dir: {directory}/data
  bin_dir: {programs}
  pgpass: {directory}/pgpass
  pg_hba: [local all all trust, host all all 127.0.0.1/32 trust, host replication all 127.0.0.1/32 trust]
  authentication:
    superuser: {{username: postgres, password: secret}}
    replication: {{username: replicator, password: secret}}
  parameters: {{unix_socket_directories: {directory}}}
"#,
            directory = directory.display(),
            programs = programs.display(),
        );
        let node = Self {
            directory,
            bin_dir: programs.to_owned(),
            status_url: format!("http://127.0.0.1:{status}"),
            port,
            patroni: None,
        };
        let mut mkdir = as_user("mkdir");
        mkdir.arg(&node.directory);
        assert_eq!(run_to_exit(mkdir), (Some(0), String::new()));
        fs::write(node.directory.join("patroni.yml"), config).unwrap();
        node
    }

    fn start(&mut self, python: &Python) {
        let log = File::options().create(true).append(true).open(self.log()).unwrap();
        let mut command = as_user(&python.program("patroni"));
        command.arg(self.directory.join("patroni.yml")).current_dir(&self.directory);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.patroni = Some(command.spawn().unwrap());
    }

    fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Returns whether Patroni's health endpoint reports this role, `primary` or `replica`.
    fn is(&self, role: &str) -> bool {
        try_http_get(&self.status_url, &format!("/{role}")).is_ok_and(|response| response.0 == 200)
    }

    fn wait_until(&self, role: &str) {
        let what = format!("{} to be a {role}", self.directory.display());
        wait_within(STEP_TIMEOUT, &what, || self.is(role).then_some(()));
    }

    /// Returns the Unix time at which Patroni last reached the cluster.
    fn last_seen(&self) -> Option<u64> {
        let (_, response) = try_http_get(&self.status_url, "/patroni").ok()?;
        serde_json::from_str::<serde_json::Value>(&response).ok()?["dcs_last_seen"].as_u64()
    }

    fn notes(&self) -> Option<String> {
        let (code, text) = run_to_exit(self.psql("SELECT note FROM notes"));
        (code == Some(0)).then(|| text.trim_end().to_owned())
    }

    /// Executes a write, and retries while a newly promoted server is still read-only.
    fn sql(&self, statements: &str) {
        wait_within(STEP_TIMEOUT, statements, || {
            let (code, text) = run_to_exit(self.psql(statements));
            assert!(code == Some(0) || text.contains("read-only transaction"), "{text}");
            (code == Some(0)).then_some(())
        });
    }

    fn psql(&self, statements: &str) -> Command {
        let mut command = Command::new(self.bin_dir.join("psql"));
        let address = format!("host=127.0.0.1 port={} user=postgres dbname=postgres", self.port);
        command.env_clear().args([&address, "-qAtc", statements]);
        command
    }

    /// `kill -9` for Patroni and then for PostgreSQL, until none of their processes is left.
    fn kill(&mut self) {
        if let Some(mut patroni) = self.patroni.take() {
            patroni.kill().ok();
            patroni.wait().ok();
        }
        loop {
            let left = self.processes();
            if left.is_empty() {
                return;
            }
            // Some exit on their own after the first is killed.
            for id in left {
                let pid = rustix::process::Pid::from_raw(id.parse().unwrap()).unwrap();
                rustix::process::kill_process(pid, rustix::process::Signal::KILL).ok();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Returns the IDs of this node's processes.
    fn processes(&self) -> Vec<String> {
        let directory = self.directory.to_str().unwrap();
        let is_ours = |process: &Path| {
            let line = fs::read(process.join("cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&line).contains(directory)
                || fs::read_link(process.join("cwd")).is_ok_and(|cwd| cwd.starts_with(directory))
        };
        let all = fs::read_dir("/proc").unwrap().filter_map(|entry| Some(entry.ok()?.path()));
        let numbered = all.filter_map(|path| {
            let id = path.file_name()?.to_str()?.to_owned();
            (id.parse::<u32>().is_ok() && is_ours(&path)).then_some(id)
        });
        numbered.collect()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.log()).unwrap_or_default();
            eprintln!("--- log of {} ---\n{log}", self.directory.display());
        }
    }
}

/// Builds a command with a clean environment and without root privileges.
fn as_user(program: &str) -> Command {
    let mut command = if is_root() {
        let mut command = Command::new("setpriv");
        // If the test itself is killed, Patroni stops PostgreSQL.
        command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=TERM"]);
        command.arg(program);
        command
    } else {
        Command::new(program)
    };
    command.env_clear().env("PATH", "/usr/bin:/bin");
    command
}
