//! Parses and validates a member's configuration from flags, environment variables or a file.
//!
//! ```text
//!   command line, ETCD_NAME=..   flags.rs --+--> Flags --check.rs--> Config
//!   --config-file                file.rs  --+      |
//!                                                  +--> proxy.rs: --proxy mode
//!                                                  +--> discarded.rs: what a file must not override
//!                                                  +--> unused.rs: etcd flags without effect
//! ```

mod auth;
mod backup;
mod check;
mod corruption_check;
mod discarded;
pub(crate) mod discovery;
mod features;
mod file;
mod flags;
pub(crate) mod ids;
pub(crate) mod initial_cluster;
mod logging;
pub(crate) mod membership;
mod proxy;
mod space;
#[cfg(test)]
mod tests;
pub(crate) mod tls;
mod unused;
mod yaml;

pub use self::check::parse_initial_cluster;
pub(crate) use self::check::parse_member_list;
pub(crate) use self::corruption_check::CorruptionCheckConfig;
pub(crate) use self::features::Feature;
pub use self::proxy::ProxyConfig;
pub(crate) use self::space::SpaceConfig;
pub(crate) use self::tls::PortTls;
pub(crate) use self::unused::ConfigNotice;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::parser::ValueSource;
use clap::{ArgAction, Command, CommandFactory, FromArgMatches, Parser};
use quorate_common::command_line;
use quorate_common::go::parse_duration;
use quorate_common::logging::LogConfig;
use quorate_common::net::hosts::Hosts;
use quorate_common::net::listener::Http2;
use quorate_common::net::origins::Origins;
use quorate_common::url::Url;
use quorate_core::request::{MAX_REQUEST_BYTES, MAX_TXN_OPS, RequestLimits};
use quorate_core::types::Ticks;

use self::auth::AuthFlags;
use self::backup::{BackupConfig, BackupFlags};
use self::corruption_check::CorruptionCheckFlags;
use self::discarded::Discarded;
use self::discovery::{Discovery, DiscoveryFlags};
use self::flags::UsageError;
use self::initial_cluster::InitialCluster;
use self::logging::LogFlags;
use self::membership::{MembershipFlags, MembershipRules};
use self::space::SpaceFlags;
use self::tls::TlsFlags;
use crate::auth::Options;
use crate::diagnostics::requests::LogRequests;
use crate::diagnostics::slow::Thresholds;

const DEFAULT_CLIENT_URL: &str = "http://localhost:2379";
const DEFAULT_PEER_URL: &str = "http://localhost:2380";

/// Lists a flag above all groups in `--help`.
const NO_HEADING: Option<&str> = None;
const CLUSTERING: &str = "Clustering";
const SECURITY: &str = "Security";
const USAGE: &str = "quorate [FLAGS]        run a cluster member
       quorate ctl ..         command-line client, like etcdctl
       quorate utl ..         offline backup and data directory tools, like etcdutl
       quorate bench ..       load generator
       quorate gateway ..     TCP proxy, like etcd gateway
       quorate grpc-proxy ..  caching gRPC proxy, like etcd grpc-proxy";
const VARIABLES: &str =
    "Each flag has an environment variable, such as ETCD_DATA_DIR for --data-dir.
Setting both is an error. Unlisted etcd flags are accepted and logged as having no effect.";

/// Runs a member of a Quorate cluster. Accepts etcd's flags.
#[derive(Parser, Debug)]
#[command(name = "quorate", args_override_self = true, disable_version_flag = true)]
#[command(override_usage = USAGE, after_help = VARIABLES, next_line_help = true)]
#[command(next_help_heading = "Member")]
struct Flags {
    /// YAML configuration file; if set, environment variables and other flags are ignored, except
    /// the --migrate-* flags, --help and --version
    #[arg(long, value_name = "FILE", help_heading = NO_HEADING)]
    config_file: Option<PathBuf>,
    /// Print the version and exit
    #[arg(long, help_heading = NO_HEADING)]
    version: bool,
    /// Human-readable name of this member, as listed in --initial-cluster
    #[arg(long, default_value = "default")]
    name: String,
    /// Data directory [default: $QUORATE_DEFAULT_DATA_DIR, or NAME.etcd from --name]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Directory for the write-ahead log (WAL), such as a dedicated disk [default: in --data-dir]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// URLs to listen on for client traffic (gRPC and HTTP)
    #[arg(long, value_delimiter = ',', action = ArgAction::Set, value_name = "URLS", default_value = DEFAULT_CLIENT_URL)]
    listen_client_urls: Vec<Url>,
    /// Client URLs that this member advertises; required if --listen-client-urls is set
    #[arg(long, value_delimiter = ',', action = ArgAction::Set, value_name = "URLS", default_value = DEFAULT_CLIENT_URL, help_heading = CLUSTERING)]
    advertise_client_urls: Vec<Url>,
    /// Additional URLs to listen on for client traffic
    #[arg(long, value_delimiter = ',', action = ArgAction::Set, value_name = "URLS")]
    listen_client_http_urls: Vec<Url>,
    /// Additional URLs that serve only the /metrics and health endpoints
    #[arg(long, value_delimiter = ',', action = ArgAction::Set, value_name = "URLS")]
    listen_metrics_urls: Vec<Url>,
    /// Level of detail for metrics; extensive adds gRPC latency histograms
    #[arg(long, default_value = "basic", value_name = "SET",
        value_parser = PossibleValuesParser::new(["basic", "extensive"]))]
    metrics: String,
    /// Serve CPU profiles at /debug/pprof/profile to any client that can reach the client URLs
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    enable_pprof: bool,
    /// Serve the JSON gateway under /v3/ on the client URLs
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "true", default_missing_value = "true", value_parser = parse_bool)]
    enable_grpc_gateway: bool,
    /// Serve the v2 API under /v2/ on the client URLs
    #[arg(long, alias = "experimental-enable-v2", value_name = "BOOL", num_args = 0..=1,
        require_equals = true, default_value = "false", default_missing_value = "true",
        value_parser = parse_bool)]
    enable_v2: bool,
    /// URLs to listen on for peer traffic
    #[arg(long, value_delimiter = ',', action = ArgAction::Set, value_name = "URLS", default_value = DEFAULT_PEER_URL)]
    listen_peer_urls: Vec<Url>,
    /// Peer URLs that this member advertises to the cluster
    #[arg(long, value_delimiter = ',', action = ArgAction::Set, value_name = "URLS", default_value = DEFAULT_PEER_URL, help_heading = CLUSTERING)]
    initial_advertise_peer_urls: Vec<Url>,
    /// Initial members for bootstrap, comma-separated; repeat a name to give it several peer URLs
    /// [default: only this member]
    #[arg(long, value_name = "NAME=URL,..", help_heading = CLUSTERING)]
    initial_cluster: Option<String>,
    /// Whether to bootstrap a cluster (new) or join one after `member add` (existing)
    #[arg(long, default_value = "new", value_name = "STATE", help_heading = CLUSTERING,
        value_parser = PossibleValuesParser::new(["new", "existing"]))]
    initial_cluster_state: String,
    /// Token that distinguishes clusters bootstrapped with the same peer URLs
    #[arg(long, default_value = "etcd-cluster", value_name = "TOKEN", help_heading = CLUSTERING)]
    initial_cluster_token: String,
    /// Interval between leader heartbeats, in milliseconds
    #[arg(long, default_value_t = 100, value_name = "MS", value_parser = parse_millis)]
    heartbeat_interval: u64,
    /// Election timeout in milliseconds; at least 5 times --heartbeat-interval
    #[arg(long, default_value_t = 1000, value_name = "MS", value_parser = parse_millis)]
    election_timeout: u64,
    /// Number of applied entries between Raft log compactions
    #[arg(long, default_value_t = 10_000, value_name = "ENTRIES")]
    snapshot_count: u64,
    /// Interval between progress notifications to idle watchers that requested them
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = parse_duration)]
    watch_progress_notify_interval: Duration,
    /// Deprecated alias of --watch-progress-notify-interval
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide = true)]
    experimental_watch_progress_notify_interval: Option<Duration>,
    /// Number of Raft log entries to retain after compaction for lagging followers
    #[arg(long, value_name = "ENTRIES", default_value_t = 5000)]
    snapshot_catchup_entries: u64,
    /// Deprecated alias of --snapshot-catchup-entries
    #[arg(long, value_name = "ENTRIES", hide = true)]
    experimental_snapshot_catchup_entries: Option<u64>,
    /// Maximum client request size in bytes; values above 32 MiB are reduced to that
    #[arg(long, value_name = "BYTES", default_value_t = MAX_REQUEST_BYTES)]
    max_request_bytes: usize,
    /// Maximum number of comparisons, and of operations per branch, in a transaction
    #[arg(long, value_name = "OPERATIONS", default_value_t = MAX_TXN_OPS)]
    max_txn_ops: usize,
    /// Maximum number of concurrent requests and streams per client connection
    #[arg(long, value_name = "STREAMS", default_value_t = u32::MAX)]
    max_concurrent_streams: u32,
    /// Number of threads that serve client connections [default: one per CPU, at least 2]
    #[arg(long, value_name = "THREADS", value_parser = clap::value_parser!(u16).range(1..=1024))]
    workers: Option<u16>,
    /// Idle time before sending a keepalive ping to a client; 0 disables pings
    #[arg(long, default_value = "2h", value_name = "DURATION", value_parser = parse_duration)]
    grpc_keepalive_interval: Duration,
    /// Time to wait for a client to acknowledge a keepalive ping
    #[arg(long, default_value = "20s", value_name = "DURATION", value_parser = parse_duration)]
    grpc_keepalive_timeout: Duration,
    /// Origins of other sites whose web pages may send requests (CORS); * allows all, as etcd does
    #[arg(long, value_name = "ORIGINS", value_delimiter = ',', action = ArgAction::Set,
        help_heading = SECURITY)]
    cors: Vec<String>,
    /// Host header values allowed in plain HTTP requests; * allows all, but a web page may use a
    /// host name only if it is listed or advertised
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', action = ArgAction::Set,
        default_value = "*", help_heading = SECURITY)]
    host_whitelist: Vec<String>,
    /// Feature gates to set: InitialCorruptCheck, CompactHashCheck, StopGRPCServiceOnDefrag,
    /// SetMemberLocalAddr
    #[arg(long, value_name = "NAME=BOOL,..", value_delimiter = ',')]
    feature_gates: Vec<String>,
    #[command(flatten)]
    membership: MembershipFlags,
    #[command(flatten)]
    discovery: DiscoveryFlags,
    #[command(flatten)]
    space: SpaceFlags,
    #[command(flatten)]
    backup: BackupFlags,
    #[command(flatten)]
    comparisons: CorruptionCheckFlags,
    #[command(flatten)]
    tls: TlsFlags,
    #[command(flatten)]
    auth: AuthFlags,
    #[command(flatten)]
    log: LogFlags,
}

/// The action that the command line selects.
#[derive(Debug)]
pub enum Task {
    /// Print this text and exit.
    Print(String),
    /// Run a member.
    Serve(Box<Config>),
    /// Report what would block a migration from etcd.
    CheckMigration(Box<Config>),
    /// Run a proxy for the cluster.
    Proxy(Box<ProxyConfig>),
}

/// The validated configuration of a member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The human-readable member name.
    pub name: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The WAL directory, if it is outside the data directory.
    pub wal_dir: Option<PathBuf>,
    /// The URLs to listen on for clients.
    pub listen_client: Vec<Url>,
    /// The URLs advertised to clients.
    pub advertise_client: Vec<Url>,
    /// The URLs that serve only the metrics and health endpoints.
    pub listen_metrics: Vec<Url>,
    /// Whether to record gRPC latency histograms.
    pub extensive_metrics: bool,
    /// Whether to serve CPU profiles.
    pub profiles: bool,
    /// Whether to serve the JSON gateway.
    pub gateway: bool,
    /// Whether to serve the v2 API.
    pub v2: bool,
    /// TLS for client connections.
    pub client_tls: PortTls,
    /// TLS for peer connections.
    pub peer_tls: PortTls,
    /// How clients are authenticated.
    pub auth: Options,
    /// Messages about the flags, to log at startup.
    pub remarks: Vec<ConfigNotice>,
    /// The URLs to listen on for peers.
    pub listen_peer: Vec<Url>,
    /// The URLs advertised to peers.
    pub advertise_peer: Vec<Url>,
    /// The local address of connections to peers; by default, the system selects one.
    pub peer_source: Option<IpAddr>,
    /// The peer URLs of the initial members, by name.
    pub founders: BTreeMap<String, Vec<Url>>,
    /// This member's name among the initial members.
    pub listed_as: String,
    /// Whether `--initial-cluster` was set explicitly.
    pub founders_given: bool,
    /// How to discover the initial members, if the flags do not list them.
    pub discovery: Option<Discovery>,
    /// Whether `--initial-cluster-state` is `new`.
    pub may_found: bool,
    /// The value of `--initial-cluster-token`.
    pub token: String,
    /// The heartbeat interval.
    pub heartbeat: Ticks,
    /// The election timeout.
    pub election: Ticks,
    /// The number of entries between Raft log compactions.
    pub snapshot_count: u64,
    /// The interval between watch progress notifications.
    pub watch_progress: Ticks,
    /// The number of Raft log entries retained for lagging followers.
    pub catchup_entries: u64,
    /// The rules for membership changes.
    pub member_changes: MembershipRules,
    /// Whether to start a single-member cluster from this member's data.
    pub force_new_cluster: bool,
    /// Whether to force a new cluster without asking the peers.
    pub force_without_peer_check: bool,
    /// Whether a quorum of the initial members is enough to bootstrap a cluster.
    pub bootstrap_with_quorum: bool,
    /// Whether to migrate the data directory if it is an etcd member's.
    pub migrate_from_etcd: bool,
    /// Whether a migration may drop etcd's v2 keys.
    pub migrate_drop_v2_keys: bool,
    /// Storage limits and history retention.
    pub space: SpaceConfig,
    /// Continuous backup, if it is enabled.
    pub backup: Option<BackupConfig>,
    /// When the member compares hashes with its peers to detect corruption.
    pub compared: CorruptionCheckConfig,
    /// The size limits of client requests.
    pub requests: RequestLimits,
    /// The stream limit and keepalive settings of client connections.
    pub http2: Http2,
    /// The number of threads that serve client connections.
    pub workers: usize,
    /// The web pages that may send requests.
    pub origins: Origins,
    /// The allowed `Host` headers for plain HTTP requests.
    pub hosts: Hosts,
    /// The level, format and destinations of log output.
    pub log: LogConfig,
    /// The durations above which operations are logged as slow.
    pub slow: Thresholds,
    /// The client requests that are logged at any level.
    pub log_requests: LogRequests,
}

/// Reads the command line and the environment.
pub fn read(args: &[OsString], variables: &[(OsString, OsString)]) -> Result<Task, UsageError> {
    let environment =
        |name: &str| variables.iter().find(|(key, _)| key == name).map(|(_, value)| value.clone());
    let words = flags::normalize_dashes(args);
    let is_help_or_version = (command_line::normalize(&command(), &words).iter())
        .any(|word| word == "--version" || word == "--help" || word == "-h");
    let variable = environment("ETCD_CONFIG_FILE").map(|path| flags::unquoted(&path).to_owned());
    let path = flags::value_of(&words, "config-file").or(variable);
    let path = path.filter(|path| !path.is_empty() && !is_help_or_version);
    let (arguments, mut notices) = match &path {
        Some(path) => {
            let text = format!(
                "loaded the configuration from {}; other flags and environment variables are \
                 ignored",
                path.display()
            );
            let read = file::read(Path::new(path), &command());
            let (mut arguments, mut notices) = read.map_err(UsageError::new)?;
            // etcd shares the file, and an ignored dry run would be a real start.
            let is_migration =
                |word: &&OsString| word.as_encoded_bytes().starts_with(b"--migrate-");
            arguments.extend(words.iter().filter(is_migration).cloned());
            notices.push(ConfigNotice { is_warning: false, text });
            (arguments, notices)
        }
        None => {
            let names = flag_names();
            let set = variables.iter().map(|(name, value)| [name, value]);
            let set = set.map(|texts| texts.map(|text| text.to_string_lossy().into_owned()));
            let warnings =
                set.filter_map(|[name, value]| flags::check_variable(&name, &value, &names));
            (flags::normalize(args, environment, &names)?, warnings.collect())
        }
    };
    let from = path.as_ref().map_or(String::new(), |path| format!("{}: ", path.display()));
    let program = OsString::from("quorate");
    let arguments = command_line::normalize(&command(), &arguments);
    command_line::check_paths_and_names(&command(), &arguments)
        .map_err(|error| UsageError::new(error).within(&from))?;
    let matches = command().try_get_matches_from(std::iter::once(program).chain(arguments));
    let flags = matches.and_then(|matches| Ok((Flags::from_arg_matches(&matches)?, matches)));
    let (mut flags, matches) = match flags {
        Ok(flags) => flags,
        Err(error) if !error.use_stderr() => return Ok(Task::Print(error.to_string())),
        Err(error) => return Err(flags::usage_error(&error, &flag_names()).within(&from)),
    };
    if flags.version {
        return Ok(Task::Print(quorate_common::version::banner()));
    }
    // The container image sets this variable, because ETCD_DATA_DIR would conflict with --data-dir.
    // An empty ETCD_DATA_DIR still selects NAME.etcd, where existing containers have their data.
    if path.is_none() && environment("ETCD_DATA_DIR").is_none() {
        let default = environment("QUORATE_DEFAULT_DATA_DIR").filter(|path| !path.is_empty());
        if let Some(default) = default.filter(|_| flags.data_dir.is_none()) {
            command_line::check_path_or_name("QUORATE_DEFAULT_DATA_DIR", &default)?;
            flags.data_dir = Some(default.into());
        }
    }
    let invalid = |misuse: UsageError| misuse.within(&from);
    let discarded = path.is_some().then(|| Discarded::new(&words, variables));
    if proxy::is_enabled(&matches) {
        notices.extend(unused::check(&matches).map_err(invalid)?);
        let config = proxy::check(flags, &matches, notices).map_err(invalid)?;
        if let Some(discarded) = discarded {
            discarded.check_client_port(&config.client_tls).map_err(invalid)?;
        }
        return Ok(Task::Proxy(Box::new(config)));
    }
    let is_given = |id: &str| matches.value_source(id) == Some(ValueSource::CommandLine);
    notices.extend(check::check_advertised_urls(is_given, path.is_some()).map_err(invalid)?);
    check::check_explicit_flags(is_given).map_err(invalid)?;
    notices.extend(unused::check(&matches).map_err(invalid)?);
    let task = if flags.membership.migrate_dry_run { Task::CheckMigration } else { Task::Serve };
    let config = check::check(flags, notices).map_err(invalid)?;
    if let Some(discarded) = discarded {
        discarded.check_member(&config).map_err(invalid)?;
    }
    Ok(task(Box::new(config)))
}

impl Flags {
    /// Returns the web pages that may use the member or the proxy.
    fn origins(&self) -> Origins {
        let advertised = self.advertise_client_urls.iter().chain(&self.initial_advertise_peer_urls);
        Origins::new(&self.cors, &self.host_whitelist, advertised)
    }
}

/// Returns the definitions of all flags, including those without effect.
pub fn command() -> Command {
    unused::add_to(Flags::command())
}

/// Parses a boolean as Go's `strconv.ParseBool` does.
pub(crate) fn parse_bool(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

/// Returns the names of the flags that have an environment variable.
fn flag_names() -> Vec<String> {
    let command = command();
    let long = command.get_arguments().filter_map(|argument| argument.get_long());
    long.filter(|name| *name != "version").map(str::to_owned).collect()
}

impl Config {
    /// Returns the bootstrap settings.
    pub fn initial_cluster(&self) -> InitialCluster<'_> {
        let Self { listed_as, advertise_peer, founders: initial_members, token, .. } = self;
        InitialCluster { name: listed_as, urls: advertise_peer, all: initial_members, token }
    }
}

fn parse_millis(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "expected a number of milliseconds, such as 1000".to_owned())
}

/// Returns the URLs as they were written.
pub(crate) fn url_strings(urls: &[Url]) -> Vec<String> {
    urls.iter().map(Url::to_string).collect()
}
