//! The flags about TLS.
//!
//! ```text
//!   --cert-file --key-file                  what clients see            --peer-cert-file ..
//!   --client-cert-auth --trusted-ca-file    what clients must show      --peer-client-cert-auth ..
//!   --auto-tls                              a certificate of its own    --peer-auto-tls
//! ```
//! Not here: what is in the files (`node/common/src/tls/`).

use std::path::{Path, PathBuf};

use clap::{ArgAction, Args};
use quorate_common::tls::flags::{pair, suites, versions};
use quorate_common::tls::{Allowed, Options, generated};
use quorate_common::url::Url;

use super::{SECURITY, bool_of};

/// The flags about TLS.
#[derive(Args, Debug)]
#[command(next_help_heading = SECURITY)]
pub struct TlsFlags {
    /// Certificate of this server for clients, in PEM
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Serve only clients with a certificate of a trusted authority
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = bool_of)]
    pub client_cert_auth: bool,
    /// Authorities of clients' certificates; asks clients for one as well
    #[arg(long, value_name = "FILE")]
    trusted_ca_file: Option<PathBuf>,
    /// Certificates of clients that are revoked
    #[arg(long, value_name = "FILE")]
    client_crl_file: Option<PathBuf>,
    /// Hosts, one of which a client's certificate must be for
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', action = ArgAction::Set)]
    client_cert_allowed_hostname: Vec<String>,
    /// Common names, one of which a client's certificate must have
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    client_cert_allowed_cn: Vec<String>,
    /// Certificate that this server shows where it is a client itself; it never is
    #[arg(long, value_name = "FILE", hide = true)]
    client_cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE", hide = true)]
    client_key_file: Option<PathBuf>,
    /// Make a certificate for clients, which they cannot check
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = bool_of)]
    auto_tls: bool,
    /// Certificate for other members, in PEM
    #[arg(long, value_name = "FILE")]
    peer_cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    peer_key_file: Option<PathBuf>,
    /// Another certificate for the connections that this member makes
    #[arg(long, value_name = "FILE")]
    peer_client_cert_file: Option<PathBuf>,
    /// Its private key
    #[arg(long, value_name = "FILE")]
    peer_client_key_file: Option<PathBuf>,
    /// Accept only members with a certificate of a trusted authority
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = bool_of)]
    peer_client_cert_auth: bool,
    /// Authorities of members' certificates
    #[arg(long, value_name = "FILE")]
    peer_trusted_ca_file: Option<PathBuf>,
    /// Certificates of members that are revoked
    #[arg(long, value_name = "FILE")]
    peer_crl_file: Option<PathBuf>,
    /// Common names, one of which a member's certificate must have
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    peer_cert_allowed_cn: Vec<String>,
    /// Hosts, one of which a member's certificate must be for
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', action = ArgAction::Set)]
    peer_cert_allowed_hostname: Vec<String>,
    /// Accept a member's certificate though it is not for the address that it connects from
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = bool_of)]
    peer_skip_client_san_verification: bool,
    /// The old name of --peer-skip-client-san-verification
    #[arg(long, value_name = "BOOL", value_parser = bool_of, num_args = 0..=1,
        require_equals = true, default_missing_value = "true", hide = true)]
    experimental_peer_skip_client_san_verification: Option<bool>,
    /// Make a certificate for members, which they do not check
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_value = "false", default_missing_value = "true", value_parser = bool_of)]
    peer_auto_tls: bool,
    /// Years for which those that are made are valid
    #[arg(long, value_name = "YEARS", default_value_t = 1)]
    self_signed_cert_validity: u32,
    /// Cipher suites for TLS 1.2, by the names that Go gives them [default: all safe ones]
    #[arg(long, value_name = "NAMES", value_delimiter = ',', action = ArgAction::Set)]
    cipher_suites: Vec<String>,
    /// Lowest version: TLS1.2 or TLS1.3
    #[arg(long, value_name = "VERSION", default_value = "TLS1.2")]
    tls_min_version: String,
    /// Highest version: TLS1.2 or TLS1.3 [default: the newest]
    #[arg(long, value_name = "VERSION", default_value = "", hide_default_value = true)]
    tls_max_version: String,
    /// The old form of --trusted-ca-file with --client-cert-auth
    #[arg(long, value_name = "FILE", hide = true)]
    ca_file: Option<PathBuf>,
    /// The old form of --peer-trusted-ca-file with --peer-client-cert-auth
    #[arg(long, value_name = "FILE", hide = true)]
    peer_ca_file: Option<PathBuf>,
}

/// The TLS of one port.
#[derive(Clone, Debug)]
pub struct PortTls {
    /// What the flags say.
    pub options: Options,
    /// If the certificate is to be made: for which hosts, and for how many years.
    make: Option<(Vec<String>, u32)>,
    /// Whether a URL of the port asks for TLS.
    pub is_used: bool,
    /// Flags that have less effect than one may think.
    pub warnings: Vec<String>,
}

impl PortTls {
    /// Whether the member makes its certificate itself.
    pub fn makes_certificate(&self) -> bool {
        self.make.is_some()
    }

    /// Makes the certificate if need be, and keeps it below the data directory.
    pub fn complete(&self, data_dir: &Path, name: &str) -> Result<Options, String> {
        let mut options = self.options.clone();
        if let Some((hosts, years)) = &self.make {
            let directory = data_dir.join("fixtures").join(name);
            options.own = Some(generated::load_or_make(&directory, hosts, *years)?);
        }
        Ok(options)
    }
}

impl TlsFlags {
    /// The TLS of the port of clients, and of that of members.
    pub fn check(self, clients: &[Url], members: &[Url]) -> Result<(PortTls, PortTls), String> {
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
            return Err(
                "--peer-cert-allowed-cn and --peer-cert-allowed-hostname exclude each other"
                    .to_owned(),
            );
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
        let mut client = port(client, (self.auto_tls, years), clients, "")?;
        let peer = port(peer, (self.peer_auto_tls, years), members, "peer-")?;
        if !unknown.is_empty() {
            let unknown = unknown.join(", ");
            client.warnings.push(format!("--cipher-suites: this server does not have {unknown}"));
        }
        Ok((client, peer))
    }
}

/// A certificate that was given is used; one is made only if there is none.
fn port(
    mut options: Options,
    (auto, years): (bool, u32),
    urls: &[Url],
    prefix: &str,
) -> Result<PortTls, String> {
    let secure = urls.iter().find(|url| url.is_secure());
    let makes = auto && options.own.is_none();
    if let Some(url) = secure
        && !makes
        && options.own.is_none()
    {
        return Err(format!(
            "{url} needs a certificate: give --{prefix}cert-file and --{prefix}key-file, or let one \
             be made with --{prefix}auto-tls"
        ));
    }
    let has_list = !(options.allowed.common_names.is_empty() && options.allowed.hosts.is_empty());
    if has_list && secure.is_some() && (makes || !options.asks_clients) {
        return Err(format!(
            "only some names are allowed, but nobody would be asked for a certificate: give \
             --{prefix}trusted-ca-file, --{prefix}cert-file and --{prefix}key-file"
        ));
    }
    // A proxy has no URLs for members: it only calls them.
    if has_list && makes && urls.is_empty() {
        return Err(format!(
            "only some names are allowed, but with --{prefix}auto-tls no certificate is checked: \
             give --{prefix}trusted-ca-file in its place"
        ));
    }
    let mut warnings = Vec::new();
    if options.revoked.is_some() && secure.is_some() && !options.asks_clients {
        warnings.push(format!(
            "certificates are revoked, but nobody is asked for one: give --{prefix}trusted-ca-file"
        ));
    }
    if makes {
        // As in etcd: certificates that members make for themselves cannot be checked by others.
        options.accepts_any_server = true;
        if std::mem::take(&mut options.asks_clients) {
            warnings.push(format!(
                "nobody is asked for a certificate, for --{prefix}auto-tls makes those that nobody \
                 can check"
            ));
        }
    }
    let plain = urls.iter().find(|url| !url.is_secure());
    if let Some(url) = plain.filter(|_| options.asks_clients || has_list) {
        warnings.push(format!("nobody is asked for a certificate at {url}: it is not https://"));
    }
    let hosts = urls.iter().map(|url| url.address().0.to_owned()).collect();
    let make = makes.then_some((hosts, years));
    Ok(PortTls { options, make, is_used: secure.is_some(), warnings })
}
