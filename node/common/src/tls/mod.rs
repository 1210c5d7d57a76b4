//! TLS configuration and certificate verification.
//!
//! ```text
//!   flags --> Options --files.rs--> ServerConfig --> incoming connections   server.rs
//!                |                  ClientConfig --> outgoing connections   client.rs
//!                |                       ^
//!                |                       +-- rebuilt when a file changes    reload.rs
//!                +--> trust.rs: the chain (chain.rs), revocation.rs, allowed names (names.rs)
//! ```
//! Each option has the same meaning as in etcd.

mod addresses;
mod aws_lc;
mod chain;
pub mod client;
mod der;
mod explain;
pub mod files;
pub mod flags;
pub mod generated;
pub mod names;
mod pem;
mod reload;
mod revocation;
pub mod server;
pub mod session;
pub mod signatures;
mod trust;

pub use self::explain::{explain, refusal};

use std::path::PathBuf;
use std::sync::Arc;

use tokio_rustls::rustls::crypto::{CryptoProvider, aws_lc_rs};
use tokio_rustls::rustls::{SupportedCipherSuite, SupportedProtocolVersion, version};

/// The TLS options of a port or a client.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Options {
    /// The server certificate and key.
    pub own: Option<Pair>,
    /// The client certificate and key for outgoing connections. Defaults to `own`.
    pub outgoing: Option<Pair>,
    /// The file of trusted CAs. Defaults to the system's trust store.
    pub trusted: Option<PathBuf>,
    /// Whether clients must present a certificate from a trusted CA (mTLS).
    pub asks_clients: bool,
    /// The CRL file.
    pub revoked: Option<PathBuf>,
    /// The names that the remote certificate must match.
    pub allowed: Allowed,
    /// Whether a client's certificate must match its source address.
    pub checks_address: bool,
    /// Whether to skip the verification of server certificates.
    pub accepts_any_server: bool,
    /// If set, the certificate for outgoing connections must have no common name, because a proxy
    /// would lend that user to its clients. The value is the flag that lifts the restriction.
    pub anonymous_unless: Option<&'static str>,
    /// The allowed TLS versions.
    pub versions: Versions,
    /// The allowed TLS 1.2 cipher suites. An empty list allows all safe ones.
    pub suites: Vec<String>,
}

/// The files of a certificate and its key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Pair {
    /// The certificate, followed by any intermediate CAs.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Allowlists for the names in a remote certificate. An empty list allows any name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Allowed {
    /// The common name must be one of these.
    pub common_names: Vec<String>,
    /// The certificate must be valid for one of these hosts.
    pub hosts: Vec<String>,
}

impl Allowed {
    /// Whether any name is allowed.
    pub fn is_empty(&self) -> bool {
        self.common_names.is_empty() && self.hosts.is_empty()
    }
}

/// Versions of TLS.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Versions {
    /// 1.2 and 1.3.
    #[default]
    All,
    /// 1.2 only.
    Only12,
    /// 1.3 only.
    Only13,
}

impl Versions {
    fn list(self) -> Vec<&'static SupportedProtocolVersion> {
        match self {
            Self::All => vec![&version::TLS13, &version::TLS12],
            Self::Only12 => vec![&version::TLS12],
            Self::Only13 => vec![&version::TLS13],
        }
    }
}

/// Returns whether a cipher suite is supported. As in Go, TLS 1.3 suites may be named, but are
/// always enabled.
pub fn is_suite(name: &str) -> bool {
    aws_lc_rs::default_provider().cipher_suites.iter().any(|suite| has_name(*suite, name))
}

/// Returns whether `name` is one of Go's names for a cipher suite.
fn has_name(suite: SupportedCipherSuite, name: &str) -> bool {
    let standard = format!("{:?}", suite.suite()).replace("TLS13_", "TLS_");
    let has_short_name = name.ends_with("_WITH_CHACHA20_POLY1305");
    standard == name || has_short_name && standard.strip_suffix("_SHA256") == Some(name)
}

/// Returns a warning for each advertised host that the server certificate does not cover.
pub fn host_warnings<'a>(options: &Options, hosts: impl Iterator<Item = &'a str>) -> Vec<String> {
    let Some(pair) = &options.own else { return Vec::new() };
    let Ok(Some(certificate)) =
        files::certificates(&pair.certificate).map(|all| all.into_iter().next())
    else {
        return Vec::new();
    };
    let file = pair.certificate.display();
    let missing = hosts.filter(|host| !names::is_for_host(&certificate, host));
    let missing = missing.map(|host| {
        let names = names::names_in(&certificate).to_string();
        format!(
            "the certificate in {file} is for {names}, not for {host}, which this member \
             advertises"
        )
    });
    missing.collect()
}

/// Returns a warning for each CRL whose issuer is not a trusted CA. Such a CRL has no effect,
/// unless its issuer is an intermediate CA.
pub fn crl_warnings(options: &Options) -> Vec<String> {
    let (Some(path), Some(trusted)) = (&options.revoked, &options.trusted) else {
        return Vec::new();
    };
    let untrusted = files::untrusted_crl_issuers(path, trusted).unwrap_or_default();
    let warning = |issuer| {
        let (path, trusted) = (path.display(), trusted.display());
        format!(
            "{path} revokes certificates of \"{issuer}\", which is not in {trusted}: check that \
             this is the correct CRL"
        )
    };
    untrusted.into_iter().map(warning).collect()
}

impl Options {
    /// Returns the crypto provider, restricted to the allowed cipher suites.
    fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        if !self.suites.is_empty() {
            provider.cipher_suites.retain(|suite| {
                suite.tls13().is_some() || self.suites.iter().any(|name| has_name(*suite, name))
            });
        }
        Arc::new(provider)
    }

    /// Returns all files that the options refer to.
    fn files(&self) -> Vec<PathBuf> {
        let pairs = self.own.iter().chain(&self.outgoing);
        let pairs = pairs.flat_map(|pair| [pair.certificate.clone(), pair.key.clone()]);
        pairs.chain(self.trusted.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cipher_suites_have_all_of_their_go_names() {
        let chacha = "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256";
        for (name, of_tls12) in [
            (chacha, &[chacha][..]),
            ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305", &[chacha]),
            ("TLS_AES_128_GCM_SHA256", &[]),
            ("TLS_CHACHA20_POLY1305_SHA256", &[]),
        ] {
            let (suites, unknown) = flags::suites(vec![name.to_owned()], Versions::All).unwrap();
            assert!(unknown.is_empty(), "{name}");
            let provider = Options { suites, ..Options::default() }.provider();
            let enabled = provider.cipher_suites.iter().filter(|suite| suite.tls13().is_none());
            let enabled: Vec<_> = enabled.map(|suite| format!("{:?}", suite.suite())).collect();
            assert_eq!(enabled, of_tls12, "{name}");
        }
        assert!(!is_suite("TLS_ECDHE_RSA_WITH_AES_128_GCM"));
    }
}
