//! Validates the TLS flags that members and proxies share.

use std::path::PathBuf;

use super::{Pair, Versions, is_suite};

/// Combines `--{prefix}cert-file` and `--{prefix}key-file`, which must be set together.
pub fn pair(
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    prefix: &str,
) -> Result<Option<Pair>, String> {
    match (certificate, key) {
        (Some(certificate), Some(key)) => Ok(Some(Pair { certificate, key })),
        (None, None) => Ok(None),
        (Some(_), None) => Err(format!("--{prefix}cert-file needs --{prefix}key-file as well")),
        (None, Some(_)) => Err(format!("--{prefix}key-file needs --{prefix}cert-file as well")),
    }
}

/// Parses the minimum and maximum TLS version. An empty string means no bound.
pub fn versions(lowest: &str, highest: &str) -> Result<Versions, String> {
    let known = |flag: &str, text: &str| match text {
        "" | "TLS1.2" | "TLS1.3" => Ok(()),
        _ => Err(format!("--{flag}: \"{text}\" is neither TLS1.2 nor TLS1.3")),
    };
    known("tls-min-version", lowest)?;
    known("tls-max-version", highest)?;
    match (lowest, highest) {
        ("TLS1.3", "TLS1.2") => Err("--tls-min-version is above --tls-max-version".to_owned()),
        ("TLS1.3", _) => Ok(Versions::Only13),
        (_, "TLS1.2") => Ok(Versions::Only12),
        _ => Ok(Versions::All),
    }
}

/// Splits cipher suites into supported and unsupported ones. Fails if all are unsupported.
pub fn suites(
    named: Vec<String>,
    versions: Versions,
) -> Result<(Vec<String>, Vec<String>), String> {
    if !named.is_empty() && versions == Versions::Only13 {
        return Err("--cipher-suites is for TLS 1.2, which --tls-min-version excludes".to_owned());
    }
    let (known, unknown): (Vec<_>, Vec<_>) = named.into_iter().partition(|name| is_suite(name));
    if known.is_empty() && !unknown.is_empty() {
        return Err(format!(
            "--cipher-suites: none of {} is supported; use ECDHE with AES-GCM or ChaCha20, such \
             as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
            unknown.join(", ")
        ));
    }
    Ok((known, unknown))
}
