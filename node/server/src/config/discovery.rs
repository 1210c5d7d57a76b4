//! Flags for discovering the initial members, as an alternative to `--initial-cluster`.
//!
//! ```text
//!   --discovery-srv example.com                       DNS
//!   --discovery-endpoints URLS --discovery-token T    a registry in a running cluster (v3 API)
//!   --discovery http://host:2379/v2/keys/..           the same over etcd's v2 API
//! ```

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use quorate_client::credentials::Login;
use quorate_client::dns::{Domain, server_of};
use quorate_client::settings::Settings;
use quorate_client::v2_discovery::Service;
use quorate_common::go::parse_duration;
use quorate_common::tls::{Options, Pair};

use super::flags::UsageError;
use super::{ConfigNotice, parse_bool};

/// The flags about discovery.
#[derive(Args, Debug)]
#[command(next_help_heading = "Discovery")]
pub(crate) struct DiscoveryFlags {
    /// Domain whose DNS SRV records list the initial members for bootstrap
    #[arg(long, value_name = "DOMAIN")]
    discovery_srv: Option<String>,
    /// Suffix of the SRV service name for --discovery-srv: NAME in _etcd-server-NAME._tcp
    #[arg(long, value_name = "NAME")]
    discovery_srv_name: Option<String>,
    /// DNS server for --discovery-srv [default: the system resolver]
    #[arg(long, value_name = "IP:PORT", value_parser = server_of)]
    discovery_dns: Option<SocketAddr>,
    /// Token under which the initial members register with the v3 discovery service
    #[arg(long, value_name = "TOKEN")]
    discovery_token: Option<String>,
    /// Client URLs of the cluster that acts as the v3 discovery service
    #[arg(long, value_name = "URLS")]
    discovery_endpoints: Option<String>,
    /// Timeout for each attempt to connect to the discovery service
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = parse_duration)]
    discovery_dial_timeout: Duration,
    /// Timeout for each request to the discovery service
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    discovery_request_timeout: Duration,
    /// Idle time before sending a keepalive ping to the discovery service
    #[arg(long, value_name = "DURATION", default_value = "2s", value_parser = parse_duration)]
    discovery_keepalive_time: Duration,
    /// Time to wait for the discovery service to acknowledge a keepalive ping
    #[arg(long, value_name = "DURATION", default_value = "6s", value_parser = parse_duration)]
    discovery_keepalive_timeout: Duration,
    /// Connect without TLS to discovery endpoints that have no URL scheme
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "true", default_missing_value = "true", value_parser = parse_bool)]
    discovery_insecure_transport: bool,
    /// Skip verification of the discovery service's certificate
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    discovery_insecure_skip_tls_verify: bool,
    /// TLS client certificate for the discovery service
    #[arg(long, value_name = "FILE")]
    discovery_cert: Option<PathBuf>,
    /// Private key for --discovery-cert
    #[arg(long, value_name = "FILE")]
    discovery_key: Option<PathBuf>,
    /// CA bundle for verifying the discovery service's certificate
    #[arg(long, value_name = "FILE")]
    discovery_cacert: Option<PathBuf>,
    /// User name for authentication with the discovery service
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    discovery_user: Option<String>,
    /// Password for --discovery-user
    #[arg(long, value_name = "PASSWORD")]
    discovery_password: Option<String>,
    /// URL of a v2 discovery service for bootstrap, ending with the cluster's token
    #[arg(long, value_name = "URL")]
    discovery: Option<String>,
    /// HTTP proxy for requests to the --discovery URL
    #[arg(long, value_name = "URL")]
    discovery_proxy: Option<String>,
    /// Ignored: the member always exits if discovery finds that the cluster is full
    #[arg(long, value_name = "WHAT", default_value = "exit",
        value_parser = PossibleValuesParser::new(["exit", "proxy"]))]
    discovery_fallback: String,
}

/// A method of discovering the initial members.
#[derive(Clone, Debug)]
pub enum Discovery {
    /// DNS SRV records.
    Domain(Domain),
    /// A v3 discovery service.
    Registry(Box<Registry>),
    /// A v2 discovery service.
    Service(Box<Service>),
}

/// A v3 discovery service: another cluster in whose keyspace the initial members register.
#[derive(Clone, Debug)]
pub struct Registry {
    /// Identifies the cluster being bootstrapped.
    pub token: String,
    /// The connection settings for the discovery service.
    pub client: Settings,
}

impl DiscoveryFlags {
    /// Validates the flags, and warns about those without effect. Returns `None` if discovery is
    /// not configured.
    pub(crate) fn check(
        self,
        has_initial_cluster: bool,
        notices: &mut Vec<ConfigNotice>,
    ) -> Result<Option<Discovery>, UsageError> {
        let endpoints = self.discovery_endpoints.as_deref().unwrap_or_default();
        let methods = [
            has_initial_cluster,
            self.discovery.is_some(),
            !endpoints.is_empty(),
            self.discovery_srv.is_some(),
        ];
        if methods.into_iter().filter(|is_given| *is_given).count() > 1 {
            return Err(UsageError::new(
                "multiple discovery or bootstrap flags are set. Choose one of \
                        \"initial-cluster\", \"discovery\", \"discovery-endpoints\" or \
                        \"discovery-srv\"",
            ));
        }
        if self.discovery_token.is_some() == endpoints.is_empty() {
            return Err(UsageError::new(
                "both --discovery-token and --discovery-endpoints must be set",
            ));
        }
        let dependent_flags = [
            ("discovery-srv-name", self.discovery_srv_name.is_some(), "discovery-srv", methods[3]),
            ("discovery-dns", self.discovery_dns.is_some(), "discovery-srv", methods[3]),
            ("discovery-proxy", self.discovery_proxy.is_some(), "discovery", methods[1]),
        ];
        for (flag, _, needed, _) in dependent_flags.into_iter().filter(|it| it.1 && !it.3) {
            let text = format!("--{flag} has no effect without --{needed}");
            notices.push(ConfigNotice { is_warning: true, text });
        }
        if let Some(url) = self.discovery {
            let service = Service::new(&url, self.discovery_proxy.as_deref())?;
            return Ok(Some(Discovery::Service(Box::new(service))));
        }
        if let Some(domain) = self.discovery_srv {
            let suffix = self.discovery_srv_name.unwrap_or_default();
            let domain = Domain::new(&domain, &suffix, self.discovery_dns)?;
            return Ok(Some(Discovery::Domain(domain)));
        }
        let Some(token) = self.discovery_token.clone() else { return Ok(None) };
        self.registry(token).map(|registry| Some(Discovery::Registry(Box::new(registry))))
    }

    fn registry(self, token: String) -> Result<Registry, UsageError> {
        if token.split('/').any(|part| matches!(part, "" | "." | "..")) {
            return Err(UsageError::new(format!(
                "--discovery-token: \"{token}\" is used in a key path, so no segment may be \
                 empty, . or .."
            )));
        }
        let endpoints = self.discovery_endpoints.unwrap_or_default();
        let endpoints: Vec<String> = endpoints.split(',').map(|it| it.trim().to_owned()).collect();
        if endpoints.iter().any(String::is_empty) {
            return Err(UsageError::new("--discovery-endpoints must not contain empty endpoints"));
        }
        let own = match (self.discovery_cert, self.discovery_key) {
            (Some(certificate), Some(key)) => Some(Pair { certificate, key }),
            (None, None) => None,
            (Some(_), None) | (None, Some(_)) => {
                return Err(UsageError::new(
                    "--discovery-cert and --discovery-key must be given together",
                ));
            }
        };
        let (user, password) = (self.discovery_user, self.discovery_password.unwrap_or_default());
        let user = user.unwrap_or_default();
        // A server cannot prompt for the password.
        if !user.is_empty() && !user.contains(':') && password.is_empty() {
            return Err(UsageError::new(format!(
                "--discovery-user={user} needs a --discovery-password"
            )));
        }
        let trusted = self.discovery_cacert;
        let is_secure = own.is_some() || trusted.is_some() || !self.discovery_insecure_transport;
        let accepts_any_server = self.discovery_insecure_skip_tls_verify;
        let client = Settings {
            endpoints,
            tls: Options { own, trusted, accepts_any_server, ..Options::default() },
            is_secure,
            dial_timeout: self.discovery_dial_timeout,
            command_timeout: self.discovery_request_timeout,
            is_timeout_given: false,
            plaintext_needs: None,
            keepalive_time: self.discovery_keepalive_time,
            keepalive_timeout: self.discovery_keepalive_timeout,
            login: Login::new(&user, &password),
        };
        Ok(Registry { token, client })
    }
}
