//! The command line. `make torment` builds it.

use std::path::PathBuf;

use clap::Parser;

use crate::expected::Guarantees;
use crate::schedule::Kind;

/// Injects faults into a real etcd-compatible cluster on loopback and checks the client history.
///
/// Each round takes about a minute. It bootstraps a cluster, records client operations while
/// injecting faults generated from a seed, waits for recovery, and checks linearizability, watches,
/// leases and locks. The next round uses the next seed.
///
/// Exit codes: 0 if no violation was found; 1 if one was found (the files of that round are saved);
/// 2 if the test could not run or the checker could not decide.
#[derive(Parser, Debug)]
#[command(name = "torment")]
pub(crate) struct Options {
    /// Command that starts a member, with any flags common to all members. The server must accept
    /// etcd's flags. A wrapper script must `exec` the server
    #[arg(long, value_name = "COMMAND", value_parser = command)]
    pub server: String,

    /// Command of an etcd on which each round begins. Its members then migrate to `--server`, under
    /// load and with kills
    #[arg(long, value_name = "COMMAND", value_parser = command)]
    pub from: Option<String>,

    /// Set of guarantees to check the server against
    #[arg(long, value_name = "STORE", default_value = "etcd")]
    pub promises: Guarantees,

    /// Number of rounds to run, about one minute each
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=1440))]
    pub minutes: u64,

    /// Seed for the fault schedule of the first round [default: derived from the clock]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,

    /// Comma-separated faults to inject [default: all that `--promises` covers]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub faults: Vec<Kind>,

    /// First of the consecutive loopback ports for the cluster [default: any free range]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..=60_000))]
    pub port: Option<u16>,

    /// Working directory for the members' data and logs. Only failed rounds are preserved
    #[arg(long, value_name = "DIRECTORY", default_value = "target/torment")]
    pub directory: PathBuf,
}

fn command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("the command is empty") } else { Ok(text.to_owned()) }
}
