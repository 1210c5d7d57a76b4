//! `quorate bench`: generates load on any etcd-compatible store, and reports throughput, latency
//! and resource usage.
//!
//! Reading order: `request` (the requests), `wire` (a connection), `access` (TLS and
//! authentication), `load` (unary calls), `watch` (watchers), `keepalive` (leases), `process` (CPU
//! and memory), `report` (the output), `echo` (a baseline server without a store), `compare`
//! (tables of several runs), `growth` and `chart` (scaling), `fleet` (a mixed load).

mod access;
mod chart;
mod compare;
mod echo;
mod fleet;
mod growth;
mod idle;
mod keepalive;
pub(crate) mod load;
mod pace;
mod process;
mod report;
mod request;
mod watch;
mod wire;

use std::error::Error;
use std::ffi::OsString;
use std::fs;
use std::io::{IsTerminal, Write, stderr, stdout};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use access::Access;
use clap::{Args, CommandFactory, Parser, Subcommand, ValueEnum};
use indicatif::{ProgressBar, ProgressState, ProgressStyle};
use keepalive::KeepAliveLoad;
use load::{CallLoad, Outcome, Progress};
use pace::Rate;
use process::Usage;
use quorate_common::causes::chain;
use quorate_common::{command_line, to_stderr};
use report::{Span, Summary, Title};
use request::{Keys, Kind};
use watch::WatchLoad;
use wire::Connection;

/// Load generator for etcd-compatible stores.
#[derive(Parser)]
#[command(name = "quorate bench", disable_help_subcommand = true)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Writes keys.
    Put {
        #[command(flatten)]
        load: LoadArgs,
        /// Value size in bytes.
        #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(..=1 << 30))]
        val_size: u32,
    },
    /// Reads single keys. Run `put` with the same key options first.
    Range {
        #[command(flatten)]
        load: LoadArgs,
        /// Read consistency: l (linearizable) or s (serializable).
        #[arg(long, value_enum, default_value_t = Consistency::L)]
        consistency: Consistency,
        /// Read the entire keyspace with each request.
        #[arg(long, conflicts_with_all = ["consistency", "sequential_keys"])]
        everything: bool,
    },
    /// Writes adjacent keys in transactions, each guarded by a comparison that always succeeds.
    Txn {
        #[command(flatten)]
        load: LoadArgs,
        /// Value size in bytes.
        #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(..=1 << 20))]
        val_size: u32,
        /// Number of puts per transaction.
        #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=128))]
        puts: u32,
    },
    /// Watches keys while writing them. Each delivered event counts as one operation.
    Watch {
        #[command(flatten)]
        load: LoadArgs,
        /// Value size in bytes.
        #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u32).range(12..=1 << 20))]
        val_size: u32,
        /// Number of watchers, each on a single key.
        #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
        watchers: u64,
        /// Number of gRPC streams that the watchers share.
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=100_000))]
        streams: u64,
    },
    /// Renews one lease per client, or grants leases.
    Lease {
        #[command(flatten)]
        load: LoadArgs,
        /// Lease TTL in seconds.
        #[arg(long, default_value_t = 3600, value_parser = clap::value_parser!(i64).range(1..=9_000_000_000))]
        ttl: i64,
        /// Grant a new lease with each request instead of renewing one.
        #[arg(long)]
        grant: bool,
    },
    /// Runs the steady load of a large Kubernetes cluster, and compacts the store's history.
    Fleet(fleet::Fleet),
    /// Formats the results of scripts/bench.sh as tables.
    Compare {
        /// Results file in JSON Lines format.
        results: PathBuf,
    },
    /// Formats the results of scripts/growth.sh as a table and a chart.
    Growth {
        /// Results file in JSON Lines format.
        results: PathBuf,
        /// Output path for the SVG chart.
        #[arg(long)]
        chart: Option<PathBuf>,
    },
    /// Serves fixed responses without a store, to measure the gRPC baseline.
    EchoServer {
        /// Address to listen on.
        #[arg(long, default_value = "127.0.0.1:2379")]
        listen: SocketAddr,
        /// Size in bytes of the value that every read returns.
        #[arg(long, default_value_t = 256)]
        val_size: usize,
    },
}

#[derive(Args)]
struct LoadArgs {
    /// Comma-separated server endpoints: `host:port` or `http://host:port`.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:2379", value_parser = authority)]
    endpoints: Vec<String>,
    /// Connect with TLS, without verifying the server certificate.
    #[arg(long)]
    tls: bool,
    /// Credentials for authentication, as name:password.
    #[arg(long)]
    user: Option<String>,
    /// Number of concurrent requests.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Number of connections that the clients share, assigned to endpoints round-robin.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    conns: u32,
    /// Number of extra connections that send one request and then stay idle.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    idle_conns: u32,
    /// Key size in bytes.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    key_size: u32,
    /// Number of distinct keys.
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    key_space_size: u64,
    /// Use keys in sequential instead of random order.
    #[arg(long)]
    sequential_keys: bool,
    /// Total number of requests.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    total: u64,
    /// Requests per second (puts per second for `watch`); 0 means unlimited.
    #[arg(long, default_value_t = 0)]
    rate: u64,
    /// Comma-separated server process IDs whose CPU time and memory to report.
    #[arg(long, value_delimiter = ',')]
    pid: Vec<u32>,
    /// Name of the workload in the report.
    #[arg(long)]
    title: Option<String>,
    /// Print the report as one line of JSON.
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, ValueEnum)]
enum Consistency {
    L,
    S,
}

/// Returns the definition of the command line.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs `quorate bench` with the arguments after those two words.
pub fn run(args: &[OsString]) -> ExitCode {
    let program = OsString::from("quorate bench");
    let args = command_line::normalize(&Cli::command(), args);
    let cli = match Cli::try_parse_from(std::iter::once(program).chain(args)) {
        Ok(cli) => cli,
        Err(rejection) => {
            // Help goes to stdout with code 0, and errors to stderr with code 2.
            let code = rejection.exit_code();
            return match rejection.print() {
                Ok(()) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
                Err(_) => ExitCode::FAILURE,
            };
        }
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return report_error(&format!("cannot start threads: {error}")),
    };
    match runtime.block_on(cli.command.run()) {
        Ok(code) => code,
        Err(text) => report_error(&text),
    }
}

/// Reads and parses a file. Errors include its path.
fn parse_file<T>(path: &Path, parse: impl Fn(&str) -> Result<T, String>) -> Result<T, String> {
    let with_path = |error| format!("{}: {error}", path.display());
    let lines = fs::read_to_string(path).map_err(|error| with_path(error.to_string()))?;
    parse(&lines).map_err(with_path)
}

/// Writes to stdout, ignoring errors.
fn write_stdout(text: &str) {
    let _ = stdout().write_all(text.as_bytes());
}

fn report_error(text: &str) -> ExitCode {
    to_stderr!("quorate bench: {text}");
    ExitCode::FAILURE
}

impl Command {
    async fn run(self) -> Result<ExitCode, String> {
        let (load, kind) = match self {
            Self::Put { load, val_size } => (load, Kind::Put { value_size: val_size as usize }),
            Self::Range { load, everything: true, .. } => (load, Kind::Everything),
            Self::Range { load, consistency, .. } => {
                (load, Kind::Range { serializable: matches!(consistency, Consistency::S) })
            }
            Self::Txn { load, val_size, puts } => {
                let (value_size, puts) = (val_size as usize, puts as usize);
                if puts as u64 > load.key_space_size {
                    return Err(format!(
                        "--puts {puts} is more than --key-space-size: a transaction cannot put a \
                         key twice"
                    ));
                }
                (load, Kind::Txn { value_size, puts })
            }
            Self::Lease { load, ttl, grant: true } => (load, Kind::Grant { ttl }),
            Self::Lease { load, ttl, grant: false } => {
                let _idle = load.prepare().await?;
                return load.print_summary(measure_keep_alives(&load, ttl).await?);
            }
            Self::Watch { load, val_size, watchers, streams } => {
                let _idle = load.prepare().await?;
                let plan = load.watch_load(val_size as usize, watchers, streams).await?;
                return load.print_summary(measure_watch(plan, &load.pid).await?);
            }
            Self::Fleet(fleet) => return fleet.run().await.map(|()| ExitCode::SUCCESS),
            Self::Compare { results } => {
                write_stdout(&parse_file(&results, compare::tables)?);
                return Ok(ExitCode::SUCCESS);
            }
            Self::Growth { results, chart } => {
                let (table, svg) = parse_file(&results, growth::table_and_chart)?;
                if let Some(path) = chart {
                    let failed = |error| format!("{}: {error}", path.display());
                    fs::write(&path, svg).map_err(failed)?;
                }
                write_stdout(&table);
                return Ok(ExitCode::SUCCESS);
            }
            Self::EchoServer { listen, val_size } => {
                return echo::serve(listen, val_size).await.map(|()| ExitCode::SUCCESS);
            }
        };
        let _idle = load.prepare().await?;
        load.print_summary(measure(load.call_load(kind).await?, &load.pid).await?)
    }
}

impl LoadArgs {
    /// Validates the arguments, and opens the idle connections.
    async fn prepare(&self) -> Result<Vec<Connection>, String> {
        self.check()?;
        if self.idle_conns == 0 {
            return Ok(Vec::new());
        }
        idle::open(&self.endpoints, &self.access().await?, self.idle_conns).await
    }

    fn check(&self) -> Result<(), String> {
        let (clients, conns) = (self.clients as usize, self.conns as usize);
        if conns > clients {
            return Err(format!("--conns {conns} is more than --clients {clients} can use"));
        }
        if self.endpoints.len() > conns {
            let endpoints = self.endpoints.len();
            return Err(format!("--conns {conns} cannot reach {endpoints} --endpoints"));
        }
        let longest = (self.key_space_size - 1).to_string();
        if longest.len() > self.key_size as usize {
            let size = self.key_size;
            return Err(format!("--key-size {size} is too short for key number {longest}"));
        }
        Ok(())
    }

    /// Sets up TLS, and authenticates if `--user` is set.
    async fn access(&self) -> Result<Access, String> {
        let access = Access::new(self.tls)?;
        match &self.user {
            Some(user) => access.authenticate(&self.endpoints[0], user).await,
            None => Ok(access),
        }
    }

    async fn call_load(&self, kind: Kind) -> Result<CallLoad, String> {
        Ok(CallLoad {
            kind,
            keys: self.keys(),
            endpoints: self.endpoints.clone(),
            access: self.access().await?,
            clients: self.clients as usize,
            conns: self.conns as usize,
            total: self.total,
            rate: self.pace(),
        })
    }

    fn pace(&self) -> Rate {
        (self.rate > 0).then_some(self.rate)
    }

    /// Builds the watch workload. Watchers and writers each get `--conns` connections.
    async fn watch_load(
        &self,
        value_size: usize,
        watchers: u64,
        streams: u64,
    ) -> Result<WatchLoad, String> {
        if streams > watchers {
            return Err(format!("--streams {streams} is more than --watchers {watchers} can use"));
        }
        Ok(WatchLoad {
            endpoints: self.endpoints.clone(),
            access: self.access().await?,
            conns: self.conns as usize,
            watchers,
            streams,
            writers: u64::from(self.clients),
            puts: self.total,
            keys: self.keys(),
            value_size,
            rate: self.pace(),
        })
    }

    fn keys(&self) -> Keys {
        let (size, space) = (self.key_size as usize, self.key_space_size);
        Keys { size, space, sequential: self.sequential_keys }
    }

    fn print_summary(&self, mut summary: Summary) -> Result<ExitCode, String> {
        if let Some(title) = &self.title {
            summary.rename(title);
        }
        let text = if self.json { summary.json() + "\n" } else { summary.to_string() };
        write_stdout(&text);
        Ok(if summary.is_clean() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Extracts `host:port` from an endpoint.
fn authority(endpoint: &str) -> Result<String, String> {
    if endpoint.starts_with("https://") {
        return Err("for TLS, use --tls with host:port".to_owned());
    }
    let authority = endpoint.strip_prefix("http://").unwrap_or(endpoint);
    match authority.parse::<http::uri::Authority>() {
        Ok(parsed) if parsed.port_u16().is_some() => Ok(authority.to_owned()),
        Ok(_) | Err(_) => Err("expected host:port or http://host:port".to_owned()),
    }
}

async fn measure(plan: CallLoad, pids: &[u32]) -> Result<Summary, String> {
    let title = Title {
        load: plan.kind.name().to_owned(),
        endpoints: plan.endpoints.clone(),
        clients: plan.clients as u64,
        conns: plan.conns,
        key_size: Some(plan.keys.size),
        val_size: plan.kind.value_size(),
        requests: plan.total,
    };
    let connections = plan.connect().await?;
    let progress = progress(plan.total);
    measure_run(title, pids, plan.run(connections, progress)).await
}

async fn measure_watch(plan: WatchLoad, pids: &[u32]) -> Result<Summary, String> {
    let title = Title {
        load: "watch".to_owned(),
        endpoints: plan.endpoints.clone(),
        clients: plan.watchers,
        conns: plan.conns,
        key_size: Some(plan.keys.size),
        val_size: Some(plan.value_size),
        requests: plan.events(),
    };
    let watchers = plan.connect().await?;
    let progress = progress(plan.events());
    measure_run(title, pids, plan.run(watchers, progress)).await
}

async fn measure_keep_alives(load: &LoadArgs, ttl: i64) -> Result<Summary, String> {
    let title = Title {
        load: "lease keep-alive".to_owned(),
        endpoints: load.endpoints.clone(),
        clients: u64::from(load.clients),
        conns: load.conns as usize,
        key_size: None,
        val_size: None,
        requests: load.total,
    };
    let plan = KeepAliveLoad {
        endpoints: load.endpoints.clone(),
        access: load.access().await?,
        clients: load.clients as usize,
        conns: load.conns as usize,
        ttl,
        total: load.total,
        rate: load.pace(),
    };
    let leases = plan.connect().await?;
    let progress = progress(load.total);
    measure_run(title, &load.pid, plan.run(leases, progress)).await
}

/// Runs a workload, and measures the resource usage of client and server.
async fn measure_run(
    title: Title,
    pids: &[u32],
    run: impl Future<Output = Result<Outcome, String>>,
) -> Result<Summary, String> {
    let own = [std::process::id()];
    let before = (Usage::of(&own)?, Usage::of(pids)?);
    let outcome = run.await?;
    let client = Span { before: before.0, after: Usage::of(&own)? };
    // If the server died under load, the rest of the result is still valid.
    let after = Usage::of(pids).inspect_err(|error| to_stderr!("quorate bench: {error}")).ok();
    let server = after.map(|after| Span { before: before.1, after });
    Ok(Summary::new(title, &outcome, &client, server.filter(|_| !pids.is_empty()).as_ref()))
}

/// Shows a progress bar if stderr is a terminal.
fn progress(total: u64) -> Progress {
    if !stderr().is_terminal() {
        return Box::new(|_| ());
    }
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len} {rate} {eta} left")
        .expect("the template is fixed")
        .with_key("rate", |state: &ProgressState, text: &mut dyn std::fmt::Write| {
            // There is nowhere to report an error.
            let _ = write!(text, "{:.0}/s", state.per_sec());
        });
    let bar = ProgressBar::new(total).with_style(style);
    Box::new(move |done| {
        bar.set_position(done);
        if done >= total {
            bar.finish_and_clear();
        }
    })
}

/// Formats an error with all its causes, since the outermost is often too vague.
fn with_causes(error: &(dyn Error + 'static)) -> String {
    chain(error).map(ToString::to_string).collect::<Vec<_>>().join(": ")
}
