//! The flags of the gRPC proxy, checked.
//!
//! ```text
//!   --cert --key --cacert                          what members see, and whom the proxy trusts
//!   --cert-file --key-file --trusted-ca-file       what clients see, and whom it serves
//! ```

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{ArgAction, Args};
use quorate_client::settings::Settings;
use quorate_common::go::{parse_bool, parse_duration};
use quorate_common::net::listener::Http2;
use quorate_common::tls::flags::{pair, suites, versions};
use quorate_common::tls::generated::load_or_make;
use quorate_common::tls::{Options, Pair};
use quorate_common::url::Url;
use quorate_core::request::RequestLimits;
use tracing_subscriber::filter::LevelFilter;

use super::cluster::Registered;
use super::upstream::MessageLimits;
use crate::discovery;
use crate::flags::DiscoveryFlags;

/// Bytes that a message of a client may have with etcd's library.
const RECEIVED: usize = 4 << 20;
/// How long a member may take to accept a connection.
const DIAL: Duration = Duration::from_secs(5);
/// Time until a silent member is asked whether it is there, if the flag says 0. **Departure**: etcd's
/// proxy never asks then, and clients wait for a machine that is gone.
pub const PING: Duration = Duration::from_secs(30);

/// How long somebody who is pinged has to answer.
pub const PATIENCE_OF_PING: Duration = Duration::from_secs(20);
/// How long a member that has failed is left alone.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(args_override_self = true)]
pub struct GrpcProxyFlags {
    /// Where to listen for clients
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    listen_addr: String,
    /// The members
    #[arg(long, value_name = "ENDPOINTS", value_delimiter = ',', action = ArgAction::Set,
        default_value = "127.0.0.1:2379")]
    endpoints: Vec<String>,
    /// Replace --endpoints by what the members say about themselves, so often; 0: that is only used
    /// when none of --endpoints answers
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    endpoints_auto_sync_interval: Duration,
    #[command(flatten)]
    discovery: DiscoveryFlags,
    /// A URL at which there are only the pages about health and the metrics
    #[arg(long, value_name = "URL")]
    metrics_addr: Option<Url>,
    /// Where clients find this proxy: it is all that they are told of the cluster
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:23790")]
    advertise_client_url: String,
    /// Where proxies are listed in the cluster, so that clients are told all of them
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    resolver_prefix: String,
    /// Seconds for which this proxy stays listed after its end
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    resolver_ttl: i64,
    /// A prefix that all keys of clients get
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    namespace: String,
    /// Serve profiles at /debug/pprof/profile
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    enable_pprof: bool,
    /// Where the certificate of --auto-tls is kept
    #[arg(long, value_name = "DIR", default_value = "default.proxy")]
    data_dir: PathBuf,
    /// Bytes of a request to a member
    #[arg(long, value_name = "BYTES", default_value_t = 1_572_864)]
    max_send_bytes: usize,
    /// Bytes of an answer of a member
    #[arg(long, value_name = "BYTES", default_value_t = 2_147_483_647)]
    max_recv_bytes: usize,
    /// Requests and streams that a client may have open on one connection
    #[arg(long, value_name = "STREAMS", default_value_t = u32::MAX)]
    max_concurrent_streams: u32,
    /// Clients may ping as often as they like
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration,
        hide = true)]
    grpc_keepalive_min_time: Duration,
    /// Time until a silent client is pinged; 0: never
    #[arg(long, value_name = "DURATION", default_value = "2h", value_parser = parse_duration)]
    grpc_keepalive_interval: Duration,
    /// Time that it has to answer
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = parse_duration)]
    grpc_keepalive_timeout: Duration,
    /// Time until a silent member is pinged; 0: 30 s
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse_duration)]
    dial_keepalive_time: Duration,
    /// Time that it has to answer
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = parse_duration)]
    dial_keepalive_timeout: Duration,
    /// Has no effect: connections without calls are not pinged
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool, hide = true)]
    permit_without_stream: bool,
    /// Certificate of this proxy for members
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    /// Allow a common name in --cert; clients without a token then act as that user
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    allow_cert_common_name: bool,
    /// Authorities of members' certificates
    #[arg(long, value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// Accept any certificate of a member
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    insecure_skip_tls_verify: bool,
    /// Certificate of this proxy for clients; with it, they must use TLS
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Authorities of clients' certificates; with it, they must show one
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Certificates of clients that are revoked
    #[arg(long, value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Make a certificate for clients, which they cannot check
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    auto_tls: bool,
    /// Years for which it is valid
    #[arg(long, value_name = "YEARS", default_value_t = 1)]
    self_signed_cert_validity: u32,
    /// Cipher suites for TLS 1.2 with clients, by the names that Go gives them
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    listen_cipher_suites: Vec<String>,
    /// Lowest version of TLS with clients: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Highest version
    #[arg(long, value_name = "VERSION", default_value = "", hide_default_value = true)]
    tls_max_version: String,
    /// A serializable read never shows an older state than another one before
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    experimental_serializable_ordering: bool,
    /// Has no effect: linearizable reads always ask the members
    #[arg(long, value_name = "PREFIX", default_value = "", hide = true)]
    experimental_leasing_prefix: String,
    /// Has no effect: calls are not logged
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool, hide = true)]
    experimental_enable_grpc_logging: bool,
    /// Log more
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    debug: bool,
}

/// All that a proxy needs to know.
pub struct Config {
    /// Where clients reach it.
    pub listen: Vec<Url>,
    /// Where only its pages are.
    pub listen_metrics: Vec<Url>,
    /// Its certificate for clients, if they use TLS.
    pub tls: Option<Options>,
    /// How members are reached.
    pub members: Settings,
    /// How large the messages between it and members may be.
    pub messages: MessageLimits,
    /// What clients may do.
    pub http: Http,
    /// See [`Registered`].
    pub registered: Registered,
    /// What all keys of clients begin with at the members.
    pub namespace: String,
    /// How often the members' own URLs replace the endpoints, if they do.
    pub follow: Option<Duration>,
    /// Whether profiles are served.
    pub profiles: bool,
    /// Whether serializable reads never go back.
    pub is_ordered: bool,
    /// Whether nothing may be changed through it.
    pub is_readonly: bool,
    /// How long a member that has failed is left alone.
    pub pause: Duration,
    /// Whether requests over HTTP/1 go to a member, instead of the proxy's own pages.
    pub forwards_pages: bool,
    /// What the log is to say about the flags.
    pub remarks: Vec<String>,
}

/// The limits of a client.
pub struct Http {
    /// Of its connection.
    pub limits: Http2,
    /// Bytes of a message.
    pub message: usize,
}

impl Config {
    /// A proxy without anything special.
    pub fn plain(
        listen: Vec<Url>,
        tls: Option<Options>,
        members: Settings,
        (limits, message): (Http2, usize),
    ) -> Self {
        Self {
            listen,
            listen_metrics: Vec::new(),
            tls,
            members,
            messages: MessageLimits { send: message, receive: usize::MAX },
            http: Http { limits, message },
            registered: Registered::default(),
            namespace: String::new(),
            follow: None,
            profiles: false,
            is_ordered: false,
            is_readonly: false,
            pause: PAUSE,
            forwards_pages: false,
            remarks: Vec::new(),
        }
    }
}

impl GrpcProxyFlags {
    /// What the log leaves out.
    pub fn log_level(&self) -> LevelFilter {
        if self.debug { LevelFilter::DEBUG } else { LevelFilter::INFO }
    }

    /// Checks the flags, and makes a certificate if need be.
    pub fn check(self) -> Result<Config, String> {
        self.check_registration()?;
        let remarks = self.remarks();
        let tls = self.clients_tls()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let address = match self.listen_addr.strip_prefix(':') {
            Some(port) => format!("0.0.0.0:{port}"),
            None => self.listen_addr.clone(),
        };
        let listen = format!("{scheme}://{address}").parse();
        let listen: Url = listen.map_err(|why| format!("--listen-addr: {why}"))?;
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
        let message = RECEIVED.max(self.max_send_bytes.saturating_add(RequestLimits::OVERHEAD));
        let members = self.members()?;
        Ok(Config {
            listen_metrics: self.metrics_addr.iter().cloned().collect(),
            messages: MessageLimits { send: self.max_send_bytes, receive: self.max_recv_bytes },
            registered: Registered {
                address: self.advertise_client_url,
                prefix: self.resolver_prefix,
                ttl: self.resolver_ttl,
            },
            namespace: self.namespace,
            follow: Some(sync).filter(|time| !time.is_zero()),
            profiles: self.enable_pprof,
            is_ordered: self.experimental_serializable_ordering,
            remarks,
            ..Config::plain(vec![listen], tls, members, (limits, message))
        })
    }

    fn check_registration(&self) -> Result<(), String> {
        match (self.resolver_prefix.is_empty(), self.resolver_ttl) {
            (false, ..1) => Err(format!(
                "invalid resolver-ttl {}: --resolver-prefix needs --resolver-ttl of 1 s at least",
                self.resolver_ttl
            )),
            (true, 1..) => Err("invalid resolver-prefix \"\": --resolver-ttl needs it".to_owned()),
            (false, _) if self.advertise_client_url.is_empty() => {
                Err("invalid advertise-client-url \"\": --resolver-prefix needs it".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if !self.experimental_leasing_prefix.is_empty() {
            remarks.push(
                "--experimental-leasing-prefix has no effect: linearizable reads always ask the \
                 members. Do not mix this proxy with ones of etcd that have it: they would not hear \
                 of writes through this one"
                    .to_owned(),
            );
        }
        if self.experimental_enable_grpc_logging {
            remarks.push(
                "--experimental-enable-grpc-logging has no effect: calls are not logged".to_owned(),
            );
        }
        if self.insecure_skip_tls_verify {
            remarks.push(
                "--insecure-skip-tls-verify: the certificates of members are not checked"
                    .to_owned(),
            );
        }
        remarks
    }

    /// How members are reached.
    fn members(&self) -> Result<Settings, String> {
        let found = discovery::find(&self.discovery, self.cacert.clone())?;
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
            dial_timeout: DIAL,
            command_timeout: DIAL,
            is_timeout_given: false,
            keepalive_time: ping.unwrap_or(PING),
            keepalive_timeout: self.dial_keepalive_timeout,
            login: None,
        })
    }

    /// The certificate for clients, if there is to be one.
    fn clients_tls(&self) -> Result<Option<Options>, String> {
        let mut own = pair(self.cert_file.clone(), self.key_file.clone(), "")?;
        let trusted = self.trusted_ca_file.clone();
        if own.is_none() && self.auto_tls {
            if self.self_signed_cert_validity == 0 {
                return Err("--self-signed-cert-validity must be 1 year at least".to_owned());
            }
            own = Some(self.make_certificate(&self.data_dir)?);
        }
        if own.is_none() {
            let more = trusted.is_some().then_some("--trusted-ca-file");
            let more = more.or(self.client_crl_file.is_some().then_some("--client-crl-file"));
            return match more {
                Some(flag) => Err(format!("{flag} needs --cert-file and --key-file as well")),
                None => Ok(None),
            };
        }
        let versions = versions(&self.tls_min_version, &self.tls_max_version)?;
        let of_clients = |why: String| why.replace("--cipher-suites", "--listen-cipher-suites");
        let (suites, _) =
            suites(self.listen_cipher_suites.clone(), versions).map_err(of_clients)?;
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

fn given_pair(cert: &Option<PathBuf>, key: &Option<PathBuf>) -> Result<Option<Pair>, String> {
    match (cert, key) {
        (Some(cert), Some(key)) => Ok(Some(Pair { certificate: cert.clone(), key: key.clone() })),
        (None, None) => Ok(None),
        (Some(_), None) | (None, Some(_)) => {
            Err("--cert and --key must be given together".to_owned())
        }
    }
}
