//! TLS flags.
//!
//! ```text
//!   --cert-file --key-file                 server certificate        --peer-cert-file ..
//!   --client-cert-auth --trusted-ca-file   mTLS                      --peer-client-cert-auth ..
//!   --auto-tls                             self-signed certificate   --peer-auto-tls
//! ```

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use clap::{ArgAction, Args};
use quorate_common::tls::flags::{pair, suites, versions};
use quorate_common::tls::{Allowed, Options, generated};
use quorate_common::url::Url;

use super::flags::UsageError;
use super::{SECURITY, parse_bool};

/// The flags that demand certificates on a port.
pub(crate) struct Demands {
    /// The port's section in a configuration file.
    pub section: &'static str,
    /// The flags that demand a certificate from a trusted CA.
    pub certificate: [&'static str; 3],
    /// The flags that demand a certificate with certain names.
    pub names: [&'static str; 2],
}

pub(crate) const CLIENT_DEMANDS: Demands = Demands {
    section: "client-transport-security",
    certificate: ["client-cert-auth", "trusted-ca-file", "ca-file"],
    names: ["client-cert-allowed-cn", "client-cert-allowed-hostname"],
};

pub(crate) const PEER_DEMANDS: Demands = Demands {
    section: "peer-transport-security",
    certificate: ["peer-client-cert-auth", "peer-trusted-ca-file", "peer-ca-file"],
    names: ["peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
};

/// The flags about TLS.
#[derive(Args, Debug)]
#[command(next_help_heading = SECURITY)]
pub(crate) struct TlsFlags {
    /// TLS server certificate for client connections, in PEM format
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Private key for --cert-file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Require clients to present a certificate from a CA in --trusted-ca-file (mTLS)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    pub client_cert_auth: bool,
    /// CA bundle for verifying client certificates; if set, clients must present one
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Certificate revocation list (CRL) for client certificates
    #[arg(long, value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Accept only client certificates that are valid for one of these host names
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', action = ArgAction::Set)]
    client_cert_allowed_hostname: Vec<String>,
    /// Accept only client certificates with one of these common names (CN)
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    client_cert_allowed_cn: Vec<String>,
    /// Certificate for outgoing client connections; unused, because a member opens none
    #[arg(long, value_name = "FILE", hide = true)]
    client_cert_file: Option<PathBuf>,
    /// Private key for --client-cert-file
    #[arg(long, value_name = "FILE", hide = true)]
    client_key_file: Option<PathBuf>,
    /// Generate a self-signed certificate for client connections
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    auto_tls: bool,
    /// TLS certificate for peer connections, in PEM format
    #[arg(long, value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Private key for --peer-cert-file
    #[arg(long, value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
    /// TLS certificate for outgoing peer connections, instead of --peer-cert-file
    #[arg(long, value_name = "FILE")]
    peer_client_cert_file: Option<PathBuf>,
    /// Private key for --peer-client-cert-file
    #[arg(long, value_name = "FILE")]
    peer_client_key_file: Option<PathBuf>,
    /// Require peers to present a certificate from a CA in --peer-trusted-ca-file (mTLS)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    peer_client_cert_auth: bool,
    /// CA bundle for verifying peer certificates; if set, peers must present one
    #[arg(long, value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Certificate revocation list (CRL) for peer certificates
    #[arg(long, value_name = "FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Accept only peer certificates with one of these common names (CN)
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    peer_cert_allowed_cn: Vec<String>,
    /// Accept only peer certificates that are valid for one of these host names
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', action = ArgAction::Set)]
    peer_cert_allowed_hostname: Vec<String>,
    /// Skip checking a peer's source address against the SANs of its certificate
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    peer_skip_client_san_verification: bool,
    /// Deprecated alias of --peer-skip-client-san-verification
    #[arg(long, value_name = "BOOL", value_parser = parse_bool, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide = true)]
    experimental_peer_skip_client_san_verification: Option<bool>,
    /// Generate a self-signed certificate for peer connections; peers are not verified
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = parse_bool)]
    peer_auto_tls: bool,
    /// Validity in years of the certificates that --auto-tls and --peer-auto-tls generate
    #[arg(long, value_name = "YEARS", default_value_t = 1)]
    self_signed_cert_validity: u32,
    /// Comma-separated TLS 1.2 cipher suites, by their Go names [default: all supported suites]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    cipher_suites: Vec<String>,
    /// Minimum TLS version: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Maximum TLS version: TLS1.2 or TLS1.3 [default: the newest]
    #[arg(long, value_name = "VERSION", default_value = "", hide_default_value = true)]
    tls_max_version: String,
    /// Deprecated alias of --trusted-ca-file with --client-cert-auth
    #[arg(long, value_name = "FILE", hide = true)]
    ca_file: Option<PathBuf>,
    /// Deprecated alias of --peer-trusted-ca-file with --peer-client-cert-auth
    #[arg(long, value_name = "FILE", hide = true)]
    peer_ca_file: Option<PathBuf>,
}

/// The TLS settings of the client or peer port.
#[derive(Clone, Debug)]
pub struct PortTls {
    /// The settings from the flags.
    pub options: Options,
    /// The hosts and validity in years of the certificate to generate, if any.
    generate: Option<(Vec<String>, u32)>,
    /// Whether any of the port's URLs uses TLS.
    pub is_used: bool,
    /// Warnings about flags that have less effect than they suggest.
    pub warnings: Vec<String>,
}

impl PortTls {
    /// Whether the member generates a self-signed certificate.
    pub fn makes_certificate(&self) -> bool {
        self.generate.is_some()
    }

    /// Returns the final options. With auto-TLS, loads or generates the certificate in the data
    /// directory.
    pub fn complete(&self, data_dir: &Path, name: &str) -> Result<Options, String> {
        let mut options = self.options.clone();
        if let Some((hosts, years)) = &self.generate {
            let directory = data_dir.join("fixtures").join(name);
            options.own = Some(generated::load_or_make(&directory, hosts, *years)?);
        }
        Ok(options)
    }
}

impl TlsFlags {
    /// Whether the client port is given a certificate, or generates one.
    pub(crate) fn has_server_certificate(&self) -> bool {
        self.cert_file.is_some() || self.auto_tls
    }

    /// Validates the flags, and returns the settings of the client and peer ports.
    pub(crate) fn check(
        self,
        clients: &[Url],
        metrics: &[Url],
        peers: &[Url],
    ) -> Result<(PortTls, PortTls), UsageError> {
        let versions = versions(&self.tls_min_version, &self.tls_max_version)?;
        let (suites, unknown) = suites(self.cipher_suites, versions)?;
        let common = Options { versions, suites, ..Options::default() };
        let trusted = self.trusted_ca_file.or(self.ca_file);
        let client = Options {
            own: pair(self.cert_file, self.key_file, "")?,
            asks_clients: self.client_cert_auth || trusted.is_some(),
            trusted,
            revoked: self.client_crl_file,
            allowed: Allowed {
                common_names: self.client_cert_allowed_cn,
                hosts: self.client_cert_allowed_hostname,
            },
            ..common.clone()
        };
        let trusted = self.peer_trusted_ca_file.or(self.peer_ca_file);
        let allowed = Allowed {
            common_names: self.peer_cert_allowed_cn,
            hosts: self.peer_cert_allowed_hostname,
        };
        if !allowed.common_names.is_empty() && !allowed.hosts.is_empty() {
            return Err(UsageError::new(
                "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive",
            ));
        }
        let peer = Options {
            own: pair(self.peer_cert_file, self.peer_key_file, "peer-")?,
            outgoing: pair(self.peer_client_cert_file, self.peer_client_key_file, "peer-client-")?,
            asks_clients: self.peer_client_cert_auth || trusted.is_some(),
            trusted,
            revoked: self.peer_crl_file,
            allowed,
            checks_address: !self
                .experimental_peer_skip_client_san_verification
                .unwrap_or(self.peer_skip_client_san_verification),
            ..common
        };
        let years = self.self_signed_cert_validity;
        // Metrics have the client port's TLS, but an https:// URL for them protects no keys.
        check_demand(&client, self.auto_tls, clients, ("", "--listen-client-urls"))?;
        // A single member often has the peer flags of a cluster, and the default peer URL.
        if !peers.iter().all(is_local) {
            check_demand(&peer, self.peer_auto_tls, peers, ("peer-", "--listen-peer-urls"))?;
        }
        let urls = [clients, metrics].concat();
        let mut client = check_port(client, (self.auto_tls, years), &urls, "")?;
        let peer = check_port(peer, (self.peer_auto_tls, years), peers, "peer-")?;
        if !unknown.is_empty() {
            let unknown = unknown.join(", ");
            client.warnings.push(format!("--cipher-suites: ignoring unsupported {unknown}"));
        }
        Ok((client, peer))
    }
}

/// Whether this value of one of the [`Demands`] flags asks for certificates.
pub(crate) fn is_demand(value: &str) -> bool {
    let value = value.trim().to_lowercase();
    !matches!(value.as_str(), "" | "n" | "no" | "off") && parse_bool(&value) != Ok(false)
}

/// Whether only this machine can connect to a listen URL.
pub(crate) fn is_local(url: &Url) -> bool {
    let host = url.address().0;
    let is_loopback = host.parse::<IpAddr>().is_ok_and(|it| it.to_canonical().is_loopback());
    url.is_file() || host == "localhost" || is_loopback
}

/// Rejects a demand for certificates that would let anyone in.
fn check_demand(
    options: &Options,
    auto: bool,
    urls: &[Url],
    (prefix, listen_flag): (&str, &str),
) -> Result<(), UsageError> {
    let demand = if options.trusted.is_some() {
        format!("--{prefix}trusted-ca-file")
    } else if options.asks_clients {
        format!("--{prefix}client-cert-auth")
    } else if !options.allowed.is_empty() {
        "a list of allowed certificate names".to_owned()
    } else {
        return Ok(());
    };
    let problem = if !urls.iter().any(Url::is_secure) {
        format!("no URL in {listen_flag} uses TLS: add an https:// URL")
    } else if auto && options.own.is_none() {
        format!(
            "--{prefix}auto-tls verifies none: set --{prefix}cert-file and --{prefix}key-file \
             instead"
        )
    } else if options.trusted.is_none() {
        format!("there is no CA to verify them: set --{prefix}trusted-ca-file")
    } else {
        return Ok(());
    };
    Err(UsageError::new(format!(
        "{demand} demands certificates, but {problem}. To accept connections without one, \
         remove --{prefix}client-cert-auth, --{prefix}trusted-ca-file and any allowed names"
    )))
}

/// Validates one port's settings. A configured certificate takes precedence over auto-TLS.
fn check_port(
    mut options: Options,
    (auto, years): (bool, u32),
    urls: &[Url],
    prefix: &str,
) -> Result<PortTls, UsageError> {
    let secure = urls.iter().find(|url| url.is_secure());
    let generates = auto && options.own.is_none();
    if let Some(url) = secure
        && !generates
        && options.own.is_none()
    {
        return Err(UsageError::new(format!(
            "{url} needs a certificate: set --{prefix}cert-file and --{prefix}key-file, or \
             generate one with --{prefix}auto-tls"
        )));
    }
    let has_allowlist = !options.allowed.is_empty();
    if has_allowlist && secure.is_some() && (generates || !options.asks_clients) {
        return Err(UsageError::new(format!(
            "allowed certificate names are set, but client certificates are not required: set \
             --{prefix}trusted-ca-file, --{prefix}cert-file and --{prefix}key-file"
        )));
    }
    // A proxy has no peer URLs, because it only dials members.
    if has_allowlist && generates && urls.is_empty() {
        return Err(UsageError::new(format!(
            "allowed certificate names are set, but --{prefix}auto-tls disables certificate \
             verification: set --{prefix}trusted-ca-file instead"
        )));
    }
    let mut warnings = Vec::new();
    if options.revoked.is_some() && secure.is_some() && !options.asks_clients {
        warnings.push(format!(
            "a CRL is set, but client certificates are not required: set --{prefix}trusted-ca-file"
        ));
    }
    if generates {
        // As in etcd, generated certificates cannot be verified.
        options.accepts_any_server = true;
        if std::mem::take(&mut options.asks_clients) {
            warnings.push(format!(
                "client certificates are not required, because --{prefix}auto-tls generates \
                 certificates that cannot be verified"
            ));
        }
    }
    let plain = urls.iter().find(|url| !url.is_secure());
    if let Some(url) = plain.filter(|_| options.asks_clients || has_allowlist) {
        warnings.push(format!("client certificates are not required at {url}: it is not https://"));
    }
    let hosts = urls.iter().map(|url| url.server_name().to_owned()).collect();
    let generate = generates.then_some((hosts, years));
    Ok(PortTls { options, generate, is_used: secure.is_some(), warnings })
}
