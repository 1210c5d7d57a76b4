//! The conversion of etcd's WAL, on directories that a real etcd wrote.

mod client;
mod differential;
mod examples;
mod state;
mod workload;

use std::env;
use std::path::PathBuf;

use crate::common::Server;
use crate::migration::releases;

/// Returns the available etcd binaries.
fn programs(test: &str) -> Vec<String> {
    let newer = env::var("GENUINE_ETCD_36").map(|directory| format!("{directory}/etcd"));
    releases(test).map(|release| release.server).chain(newer).collect()
}

/// Configures a single etcd that starts quickly, without running it.
fn etcd(program: &str) -> Server {
    let flags = ["--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=100"];
    flags.into_iter().fold(Server::single().into_program(program), Server::with)
}

fn database(etcd: &Server) -> PathBuf {
    etcd.data.join("member/snap/db")
}

/// Follows the remedy in `error`, which must name these flags.
fn persist(etcd: &mut Server, error: &str, flags: &[&str]) {
    assert!(flags.iter().all(|flag| error.contains(flag)), "{error}");
    let mut command = etcd.command();
    command.args(flags);
    etcd.run_command(command);
    etcd.stop("TERM");
}
