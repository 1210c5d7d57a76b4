//! Replaces, moves and restarts members in a shell, exactly as old etcd guides describe: with
//! binaries called `etcd` and `etcdctl`, and settings passed through the environment.
//!
//! These guides put URLs after the name or ID (`member add NAME URL`). The current `etcdctl`
//! rejects that and suggests a flag, while ours accepts it.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};

use tempfile::TempDir;

use crate::common::etcd::is_installed;
use crate::common::ports::free_port;
use crate::common::{quorate, run_to_exit, wait};

/// The command for a member's first start.
const BOOTSTRAP: &str = r"etcd --data-dir=${DATA}/data${N}.etcd --name ${THIS_NAME} \
	--initial-advertise-peer-urls http://${THIS_IP}:${PEER} --listen-peer-urls http://${THIS_IP}:${PEER} \
	--advertise-client-urls http://${THIS_IP}:${PORT} --listen-client-urls http://${THIS_IP}:${PORT} \
	--initial-cluster ${CLUSTER} \
	--initial-cluster-state ${CLUSTER_STATE} --initial-cluster-token ${TOKEN}";

/// The command to restart a failed member.
const RESTART: &str = r"etcd --name ${THIS_NAME} \
--data-dir=${DATA}/data${N}.etcd \
--listen-peer-urls http://${THIS_IP}:${PEER} \
--listen-client-urls http://${THIS_IP}:${PORT} \
--advertise-client-urls http://${THIS_IP}:${PORT}";

/// The command to start an added member, after exporting the settings from `member add`.
const JOIN: &str = r"etcd --data-dir=${DATA}/data${N}.etcd \
--listen-client-urls http://${THIS_IP}:${PORT} \
--advertise-client-urls http://${THIS_IP}:${PORT} \
--listen-peer-urls http://${THIS_IP}:${PEER} \
--initial-advertise-peer-urls http://${THIS_IP}:${PEER}";

/// A machine with a cluster of three, and a shell.
struct Machine {
    directory: TempDir,
    /// Each member's client and peer port.
    ports: [(u16, u16); 3],
    members: BTreeMap<usize, Child>,
}

impl Machine {
    /// Links Quorate as `etcd`, and also as `etcdctl` if `with_client` is set.
    fn new(with_client: bool) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let names = if with_client { &["etcd", "etcdctl"][..] } else { &["etcd"] };
        for name in names {
            let link = directory.path().join(name);
            std::os::unix::fs::symlink(quorate().get_program(), link).unwrap();
        }
        let ports = std::array::from_fn(|_| (free_port(), free_port()));
        Self { directory, ports, members: BTreeMap::new() }
    }

    fn shell(&self, line: &str) -> Command {
        let mut shell = Command::new("sh");
        shell.args(["-euc", line]).env_clear();
        let path = std::env::var("PATH").unwrap();
        shell.env("PATH", format!("{}:{path}", self.directory.path().display()));
        shell.env("DATA", self.directory.path()).env("ETCDCTL_API", "3");
        shell.envs([("THIS_IP", "127.0.0.1"), ("CLUSTER_STATE", "new"), ("TOKEN", "token-03")]);
        shell.envs(
            (1..).zip(self.ports).map(|(n, (port, _))| (format!("PORT_{n}"), port.to_string())),
        );
        let clients = self.ports.map(|(port, _)| format!("127.0.0.1:{port}")).join(",");
        let peers = (1..).zip(self.ports);
        let peers = peers.map(|(n, (_, port))| format!("machine-{n}=http://127.0.0.1:{port}"));
        shell.env("CLUSTER", peers.collect::<Vec<_>>().join(","));
        // The client rejects endpoints that are set by both a flag and a variable.
        let name = if line.contains("--endpoints") { "ENDPOINTS" } else { "ETCDCTL_ENDPOINTS" };
        shell.env(name, clients);
        shell
    }

    /// Runs a line, which must succeed, and returns what it has printed.
    fn run(&self, line: &str) -> String {
        let (code, text) = run_to_exit(self.shell(line));
        assert_eq!(code, Some(0), "{line}: {text}");
        text
    }

    fn log(&self, n: usize) -> PathBuf {
        self.directory.path().join(format!("log{n}"))
    }

    /// Starts member `n` with `line`, after the shell commands in `before`.
    fn start(&mut self, n: usize, before: &str, line: &str) {
        let (port, peer) = self.ports[n - 1];
        let mut shell = self.shell(&format!("{before}\nexec {line}"));
        shell.envs([("N", n.to_string()), ("THIS_NAME", format!("machine-{n}"))]);
        shell.envs([("PORT", port.to_string()), ("PEER", peer.to_string())]);
        let log = File::create(self.log(n)).unwrap();
        let process = shell.stdout(Stdio::null()).stderr(log).spawn().unwrap();
        assert!(self.members.insert(n, process).is_none(), "member {n} runs");
    }

    /// Waits until a member is healthy.
    fn wait_healthy(&self, n: usize) {
        let line = format!("etcdctl --endpoints=$THIS_IP:$PORT_{n} endpoint health");
        wait(&line, || (run_to_exit(self.shell(&line)).0 == Some(0)).then_some(()));
    }

    fn kill(&mut self, n: usize) {
        let mut process = self.members.remove(&n).unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    /// Waits for a member to exit, and returns its status and log output.
    fn wait_for_exit(&mut self, n: usize) -> (ExitStatus, String) {
        let mut process = self.members.remove(&n).unwrap();
        let status = wait("the end of a member", || process.try_wait().unwrap());
        (status, std::fs::read_to_string(self.log(n)).unwrap())
    }

    /// Looks up a member's ID in the member list.
    fn id(&self, name: &str) -> String {
        let list = self.run("etcdctl --endpoints=${ENDPOINTS} member list");
        let line = list.lines().find(|line| line.contains(&format!(" {name},")));
        line.unwrap_or_else(|| panic!("no {name} in {list}")).split(',').next().unwrap().to_owned()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        for (n, mut process) in std::mem::take(&mut self.members) {
            process.kill().ok();
            process.wait().ok();
            if std::thread::panicking() {
                let log = std::fs::read_to_string(self.log(n)).unwrap_or_default();
                eprintln!("--- log of member {n} ---\n{log}");
            }
        }
    }
}

/// A client, and its syntax for peer URLs.
struct Client {
    is_ours: bool,
    /// The flag that precedes a peer URL, if any.
    flag: &'static str,
}

/// Moves a member to another port, and replaces a dead one: remove it, add it, delete its old
/// directory, and start it.
fn follow_the_guide(client: &Client) {
    let mut machine = Machine::new(client.is_ours);
    (1..=3).for_each(|n| machine.start(n, "", BOOTSTRAP));
    (1..=3).for_each(|n| machine.wait_healthy(n));
    machine.run("etcdctl --endpoints=${ENDPOINTS} put before 1");

    let (id, moved, flag) = (machine.id("machine-3"), free_port(), client.flag);
    let update = format!(
        "etcdctl --endpoints=${{ENDPOINTS}} member update {id} {flag}http://${{THIS_IP}}:{moved}"
    );
    assert!(machine.run(&update).contains(&id));
    machine.kill(3);
    machine.ports[2].1 = moved;
    machine.start(3, "", RESTART);
    machine.wait_healthy(3);

    let id = machine.id("machine-2");
    machine.kill(2);
    // Wait for a leader, since a request forwarded to a dead one is lost.
    machine.wait_healthy(1);
    let removed = machine.run(&format!("etcdctl member remove {id}"));
    assert!(removed.contains(&id) && removed.contains("removed from cluster"), "{removed}");
    let peer = machine.ports[1].1;
    let printed =
        machine.run(&format!("etcdctl member add machine-2 {flag}http://${{THIS_IP}}:{peer}"));
    let added = machine.run("etcdctl member list");
    let added = added.lines().find(|line| line.contains("unstarted")).unwrap();
    let added = added.split(',').next().unwrap();
    let expected = format!("Added member named machine-2 with ID {added} to cluster\n");
    assert!(printed.starts_with(&expected) || !client.is_ours, "{printed}");
    let settings = printed.lines().filter(|line| line.starts_with("ETCD_"));
    // The guides export three settings, and pass the fourth, which etcdctl now prints, as a flag.
    let settings = settings.filter(|line| client.is_ours || !line.contains("ADVERTISE"));
    let settings: Vec<String> = settings.map(|line| format!("export {line}")).collect();
    assert_eq!(settings.len(), 3, "{printed}");
    let settings = settings.join("\n");
    assert!(settings.contains("ETCD_INITIAL_CLUSTER_STATE=\"existing\""), "{printed}");

    machine.start(2, &settings, JOIN);
    let (_, log) = machine.wait_for_exit(2);
    assert!(log.contains("was removed from its cluster"), "with its old directory: {log}");
    machine.run("rm -r ${DATA}/data2.etcd");
    machine.start(2, &settings, JOIN);
    machine.wait_healthy(2);
    let list = machine.run("etcdctl member list");
    // Our client also warns about the obsolete `ETCDCTL_API`.
    assert!(list.matches(", started, ").count() == 3 && !list.contains("unstarted"), "{list}");
    let value =
        "etcdctl --endpoints=$THIS_IP:$PORT_2 get before --print-value-only --consistency=s";
    assert!(machine.run(value).starts_with("1\n"));
}

#[test]
fn ctl_accepts_positional_peer_urls_from_old_guides() {
    follow_the_guide(&Client { is_ours: true, flag: "" });
}

#[test]
fn etcdctl_adds_a_member_with_the_suggested_peer_urls_flag() {
    if !is_installed("etcdctl_adds_a_member_with_the_suggested_peer_urls_flag") {
        return;
    }
    let line = "etcdctl member add machine-4 http://${THIS_IP}:32380";
    let (code, error) = run_to_exit(Machine::new(false).shell(line));
    let suggestion = "did you mean --peer-urls=http://127.0.0.1:32380";
    assert!(code != Some(0) && error.contains(suggestion), "{error}");
    follow_the_guide(&Client { is_ours: false, flag: "--peer-urls=" });
}
