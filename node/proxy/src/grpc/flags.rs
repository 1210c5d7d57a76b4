//! Parses and validates the flags of the gRPC proxy.
//!
//! ```text
//!   --cert --key --cacert                          TLS from the proxy to members
//!   --cert-file --key-file --trusted-ca-file       TLS from clients to the proxy
//! ```

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use quorate_client::settings::Settings;
use quorate_common::command_line::list_item;
use quorate_common::go::{parse_bool, parse_duration};
use quorate_common::net::listener::Http2;
use quorate_common::net::origins::Origins;
use quorate_common::tls::flags::{pair, suites, versions};
use quorate_common::tls::generated::load_or_make;
use quorate_common::tls::{Options, Pair};
use quorate_common::url::{Url, listen_address};
use quorate_core::request::RequestLimits;
use tracing_subscriber::filter::LevelFilter;

use super::cluster::ResolverConfig;
use super::upstream::MessageLimits;
use crate::discovery::{self, DiscoveryFlags};

/// The message size limit of etcd's gRPC library.
const DEFAULT_MAX_MESSAGE_BYTES: usize = 4 << 20;
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The idle time before a member is pinged, if the flag is 0.
///
/// Difference from etcd: its proxy then never pings, so clients hang when a machine disappears.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(30);

/// The timeout for the acknowledgment of a ping.
pub(crate) const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// The delay before a failed member is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(args_override_self = true)]
pub(crate) struct GrpcProxyFlags {
    /// Address to listen on for client connections
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    listen_addr: String,
    /// Comma-separated client endpoints of the cluster members
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', value_parser = list_item,
        default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Interval for refreshing the endpoints from the member list; with 0, the list is used only
    /// when all of --endpoints are unreachable
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    endpoints_auto_sync_interval: Duration,
    #[command(flatten)]
    discovery: DiscoveryFlags,
    /// Additional URL that serves only the health and metrics endpoints
    #[arg(long, value_name = "URL")]
    metrics_addr: Option<Url>,
    /// Address of this proxy, returned to clients in place of the member list
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    advertise_client_url: String,
    /// Key prefix under which proxies register, so that clients can discover all of them
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    resolver_prefix: String,
    /// TTL in seconds of this proxy's registration under --resolver-prefix
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    resolver_ttl: i64,
    /// Prefix to add to all keys in client requests
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    namespace: String,
    /// Origins of other sites whose web pages may send requests (CORS); * allows all, as etcd does
    #[arg(long, value_name = "ORIGINS", value_delimiter = ',', value_parser = list_item)]
    cors: Vec<String>,
    /// Host names that a web page may use without TLS, besides localhost and the advertised one
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', value_parser = list_item)]
    host_whitelist: Vec<String>,
    /// Serve CPU profiles at /debug/pprof/profile
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    enable_pprof: bool,
    /// Directory for the certificate that --auto-tls generates
    #[arg(long, value_name = "DIR", default_value = "default.proxy")]
    data_dir: PathBuf,
    /// Maximum size in bytes of a request to a member
    #[arg(long, value_name = "BYTES", default_value_t = 1_572_864)]
    max_send_bytes: usize,
    /// Maximum size in bytes of a response from a member
    #[arg(long, value_name = "BYTES", default_value_t = 2_147_483_647)]
    max_recv_bytes: usize,
    /// Maximum number of concurrent requests and streams per client connection
    #[arg(long, value_name = "STREAMS", default_value_t = u32::MAX)]
    max_concurrent_streams: u32,
    /// Ignored: client keepalive pings are not rate-limited
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration,
        hide = true)]
    grpc_keepalive_min_time: Duration,
    /// Idle time before sending a keepalive ping to a client; 0 disables pings
    #[arg(long, value_name = "DURATION", default_value = "2h", value_parser = parse_duration)]
    grpc_keepalive_interval: Duration,
    /// Time to wait for a client to acknowledge a keepalive ping
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = parse_duration)]
    grpc_keepalive_timeout: Duration,
    /// Idle time before sending a keepalive ping to a member; 0 means 30 s
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    dial_keepalive_time: Duration,
    /// Time to wait for a member to acknowledge a keepalive ping
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = parse_duration)]
    dial_keepalive_timeout: Duration,
    /// Ignored: connections without active requests are not pinged
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool, hide = true)]
    permit_without_stream: bool,
    /// TLS client certificate for connections to members
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Private key for --cert
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Allow a common name in --cert; clients without a token then act as that user
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    allow_cert_common_name: bool,
    /// CA bundle for verifying member certificates
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Skip verification of member certificates
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    insecure_skip_tls_verify: bool,
    /// TLS server certificate; if set, clients must use TLS
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Private key for --cert-file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// CA bundle for verifying client certificates; if set, clients must present one (mTLS)
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Certificate revocation list (CRL) for client certificates
    #[arg(long, value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Generate a self-signed certificate for client connections
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    auto_tls: bool,
    /// Validity in years of the certificate that --auto-tls generates
    #[arg(long, value_name = "YEARS", default_value_t = 1)]
    self_signed_cert_validity: u32,
    /// Comma-separated TLS 1.2 cipher suites for client connections, by their Go names
    #[arg(long, value_name = "NAMES", value_delimiter = ',', value_parser = list_item)]
    listen_cipher_suites: Vec<String>,
    /// Minimum TLS version for client connections: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Maximum TLS version for client connections: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "", hide_default_value = true)]
    tls_max_version: String,
    /// Ensure that a serializable read never returns an older revision than an earlier read
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    experimental_serializable_ordering: bool,
    /// Ignored: linearizable reads are always forwarded to a member
    #[arg(long, value_name = "PREFIX", default_value = "", hide = true)]
    experimental_leasing_prefix: String,
    /// Ignored: gRPC requests are not logged
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool, hide = true)]
    experimental_enable_grpc_logging: bool,
    /// Enable debug logging
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    debug: bool,
}

/// The validated configuration of a gRPC proxy.
pub(crate) struct Config {
    /// The listen URLs for clients.
    pub listen: Vec<Url>,
    /// The listen URLs that serve only the HTTP endpoints.
    pub listen_metrics: Vec<Url>,
    /// The TLS options for client connections.
    pub tls: Option<Options>,
    /// The web pages that may send requests.
    pub origins: Origins,
    /// How members are reached.
    pub members: Settings,
    /// The size limits for messages to and from members.
    pub messages: MessageLimits,
    /// The limits for clients.
    pub http: Http,
    /// See [`ResolverConfig`].
    pub registered: ResolverConfig,
    /// The prefix added to all client keys.
    pub namespace: String,
    /// How often the members' URLs replace the endpoints, if at all.
    pub sync_interval: Option<Duration>,
    /// Whether profiles are served.
    pub profiles: bool,
    /// Whether serializable reads are monotonic.
    pub is_ordered: bool,
    /// Whether writes are rejected.
    pub is_readonly: bool,
    /// The delay before a failed member is tried again.
    pub retry_delay: Duration,
    /// Whether HTTP/1 requests are forwarded to a member instead of served locally.
    pub forwards_http: bool,
    /// Warnings about the flags, to log at startup.
    pub warnings: Vec<String>,
}

/// The limits of a client.
pub(crate) struct Http {
    /// The limits per connection.
    pub limits: Http2,
    /// The maximum size of a request message.
    pub max_message_bytes: usize,
}

impl Config {
    /// Creates a configuration with all optional features disabled.
    pub(crate) fn plain(
        listen: Vec<Url>,
        tls: Option<Options>,
        members: Settings,
        (limits, max_message_bytes): (Http2, usize),
    ) -> Self {
        Self {
            listen,
            listen_metrics: Vec::new(),
            tls,
            origins: Origins::default(),
            members,
            messages: MessageLimits { send: max_message_bytes, receive: usize::MAX },
            http: Http { limits, max_message_bytes },
            registered: ResolverConfig::default(),
            namespace: String::new(),
            sync_interval: None,
            profiles: false,
            is_ordered: false,
            is_readonly: false,
            retry_delay: RETRY_DELAY,
            forwards_http: false,
            warnings: Vec::new(),
        }
    }
}

impl GrpcProxyFlags {
    /// Returns the log level that `--debug` selects.
    pub(crate) fn log_level(&self) -> LevelFilter {
        if self.debug { LevelFilter::DEBUG } else { LevelFilter::INFO }
    }

    /// Validates the flags, and generates a certificate for `--auto-tls`.
    pub(crate) fn check(self) -> Result<Config, String> {
        self.check_registration()?;
        let warnings = self.warnings();
        let tls = self.clients_tls()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let listen = listen_url(scheme, &self.listen_addr);
        let listen = listen.map_err(|error| format!("--listen-addr: {error}"))?;
        if self.metrics_addr.as_ref().is_some_and(|url| url.is_secure() && tls.is_none()) {
            return Err("--metrics-addr: https:// needs --cert-file and --key-file".to_owned());
        }
        let keepalive = self.grpc_keepalive_interval;
        let limits = Http2 {
            streams: self.max_concurrent_streams,
            ping: Some(keepalive).filter(|time| !time.is_zero()),
            patience: self.grpc_keepalive_timeout,
        };
        let sync = self.endpoints_auto_sync_interval;
        let max_message_bytes = DEFAULT_MAX_MESSAGE_BYTES
            .max(self.max_send_bytes.saturating_add(RequestLimits::OVERHEAD));
        let members = self.members()?;
        let advertised = Url::of_endpoint(&self.advertise_client_url, false).ok();
        Ok(Config {
            origins: Origins::new(&self.cors, &self.host_whitelist, &advertised),
            listen_metrics: self.metrics_addr.iter().cloned().collect(),
            messages: MessageLimits { send: self.max_send_bytes, receive: self.max_recv_bytes },
            registered: ResolverConfig {
                address: self.advertise_client_url,
                prefix: self.resolver_prefix,
                ttl: self.resolver_ttl,
            },
            namespace: self.namespace,
            sync_interval: Some(sync).filter(|time| !time.is_zero()),
            profiles: self.enable_pprof,
            is_ordered: self.experimental_serializable_ordering,
            warnings,
            ..Config::plain(vec![listen], tls, members, (limits, max_message_bytes))
        })
    }

    fn check_registration(&self) -> Result<(), String> {
        match (self.resolver_prefix.is_empty(), self.resolver_ttl) {
            (false, ..1) => Err(format!(
                "invalid resolver-ttl {}: --resolver-prefix requires a --resolver-ttl of at \
                 least 1 s",
                self.resolver_ttl
            )),
            (true, 1..) => {
                Err("invalid resolver-prefix \"\": required with --resolver-ttl".to_owned())
            }
            (false, _) if self.advertise_client_url.is_empty() => {
                Err("invalid advertise-client-url \"\": required with --resolver-prefix".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.experimental_leasing_prefix.is_empty() {
            warnings.push(
                "--experimental-leasing-prefix has no effect: linearizable reads are always \
                 forwarded to a member. Do not combine this proxy with etcd leasing proxies: \
                 writes through it would not invalidate their caches"
                    .to_owned(),
            );
        }
        if self.experimental_enable_grpc_logging {
            warnings.push(
                "--experimental-enable-grpc-logging has no effect: requests are not logged"
                    .to_owned(),
            );
        }
        if self.insecure_skip_tls_verify {
            warnings.push(
                "--insecure-skip-tls-verify: member certificates are not verified".to_owned(),
            );
        }
        warnings
    }

    /// Returns the settings for connections to members.
    fn members(&self) -> Result<Settings, String> {
        let found = discovery::discover(&self.discovery, self.cacert.clone())?;
        let found = found.map(|all| all.iter().map(|it| it.address.to_string()).collect());
        let own = given_pair(&self.cert, &self.key)?;
        let trusted = self.cacert.clone();
        let accepts_any_server = self.insecure_skip_tls_verify;
        let is_secure = own.is_some() || trusted.is_some() || accepts_any_server;
        let anonymous_unless = (!self.allow_cert_common_name).then_some("--allow-cert-common-name");
        let ping = Some(self.dial_keepalive_time).filter(|time| !time.is_zero());
        Ok(Settings {
            endpoints: found.unwrap_or_else(|| self.endpoints.clone()),
            tls: Options {
                own,
                trusted,
                accepts_any_server,
                anonymous_unless,
                ..Options::default()
            },
            is_secure,
            dial_timeout: DIAL_TIMEOUT,
            command_timeout: DIAL_TIMEOUT,
            is_timeout_given: false,
            plaintext_needs: None,
            keepalive_time: ping.unwrap_or(PING_INTERVAL),
            keepalive_timeout: self.dial_keepalive_timeout,
            login: None,
        })
    }

    /// Returns the TLS options for client connections, if TLS is enabled.
    fn clients_tls(&self) -> Result<Option<Options>, String> {
        let mut own = pair(self.cert_file.clone(), self.key_file.clone(), "")?;
        let trusted = self.trusted_ca_file.clone();
        if own.is_none() && self.auto_tls {
            if self.self_signed_cert_validity == 0 {
                return Err("--self-signed-cert-validity must be at least 1 year".to_owned());
            }
            own = Some(self.make_certificate(&self.data_dir)?);
        }
        if own.is_none() {
            let tls_flag = trusted.is_some().then_some("--trusted-ca-file");
            let tls_flag =
                tls_flag.or(self.client_crl_file.is_some().then_some("--client-crl-file"));
            return match tls_flag {
                Some(flag) => Err(format!("{flag} needs --cert-file and --key-file as well")),
                None => Ok(None),
            };
        }
        let versions = versions(&self.tls_min_version, &self.tls_max_version)?;
        let rename_flag =
            |error: String| error.replace("--cipher-suites", "--listen-cipher-suites");
        let (suites, _) =
            suites(self.listen_cipher_suites.clone(), versions).map_err(rename_flag)?;
        let (asks_clients, revoked) = (trusted.is_some(), self.client_crl_file.clone());
        Ok(Some(Options {
            own,
            trusted,
            asks_clients,
            revoked,
            versions,
            suites,
            ..Options::default()
        }))
    }

    fn make_certificate(&self, data_dir: &Path) -> Result<Pair, String> {
        let host = self.listen_addr.rsplit_once(':').map_or("", |(host, _)| host);
        let host = host.trim_matches(['[', ']']);
        let host = if host.is_empty() { "localhost" } else { host };
        let directory = data_dir.join("fixtures").join("proxy");
        load_or_make(&directory, &[host.to_owned()], self.self_signed_cert_validity)
    }
}

/// Unlike a member, etcd's proxy also listens on a host name.
fn listen_url(scheme: &str, address: &str) -> Result<Url, String> {
    let url: Url = format!("{scheme}://{}", listen_address(address)).parse()?;
    if url.bind_address().is_ok() {
        return Ok(url);
    }
    match url.resolve().first() {
        Some(address) => format!("{scheme}://{address}").parse(),
        None => Err(format!("\"{address}\" does not resolve")),
    }
}

fn given_pair(cert: &Option<PathBuf>, key: &Option<PathBuf>) -> Result<Option<Pair>, String> {
    match (cert, key) {
        (Some(cert), Some(key)) => Ok(Some(Pair { certificate: cert.clone(), key: key.clone() })),
        (None, None) => Ok(None),
        (Some(_), None) | (None, Some(_)) => {
            Err("--cert and --key must be given together".to_owned())
        }
    }
}
