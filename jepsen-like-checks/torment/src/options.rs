//! The command line. `make torment` builds it.

use std::path::PathBuf;

use clap::Parser;

use crate::expected::Promises;
use crate::schedule::Kind;

/// Torments a real cluster of etcd-compatible servers on loopback, and has the history judged.
///
/// A round takes about a minute: a fresh cluster, clients that record all they see, faults drawn from a
/// seed, a time of calm, and the judges. The next round has the next seed. Exit code 0: nothing was
/// found; 1: something was, and is kept; 2: it could not be run.
#[derive(Parser, Debug)]
#[command(name = "torment")]
pub struct Options {
    /// The server to start, with flags for all members. It must know etcd's flags. A script must
    /// `exec` it
    #[arg(long, value_name = "COMMAND", value_parser = command)]
    pub server: String,

    /// Whose promises the server is held to
    #[arg(long, value_name = "STORE", default_value = "etcd")]
    pub promises: Promises,

    /// How many rounds
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=1440))]
    pub minutes: u64,

    /// The seed of the first round [default: another one each time]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,

    /// What may go wrong, by comma [default: what the promises cover]
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    pub faults: Vec<Kind>,

    /// The first of the ports to use [default: free ones]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..=60_000))]
    pub port: Option<u16>,

    /// Where rounds run, and failed ones stay
    #[arg(long, value_name = "DIRECTORY", default_value = "target/torment")]
    pub directory: PathBuf,
}

fn command(text: &str) -> Result<String, &'static str> {
    if text.trim().is_empty() { Err("it names no program") } else { Ok(text.to_owned()) }
}
