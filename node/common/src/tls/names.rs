//! Reads a certificate's names, issuer and validity period.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use encoding_rs::{UTF_8, UTF_16BE};
use tokio_rustls::rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Name};

/// The names that a certificate is valid for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Names {
    /// DNS names, which may contain a wildcard.
    pub hosts: Vec<String>,
    /// IP addresses.
    pub addresses: Vec<IpAddr>,
}

impl fmt::Display for Names {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = self.hosts.iter().cloned().chain(self.addresses.iter().map(IpAddr::to_string));
        let names: Vec<String> = names.collect();
        f.write_str(if names.is_empty() { "no name" } else { "" })?;
        f.write_str(&names.join(", "))
    }
}

/// Returns a certificate's subject alternative names. A malformed certificate has none.
pub fn names_in(certificate: &CertificateDer<'_>) -> Names {
    let mut names = Names::default();
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return names };
    let alternative = parsed.subject_alternative_name().ok().flatten();
    for name in alternative.iter().flat_map(|extension| &extension.value.general_names) {
        match name {
            GeneralName::DNSName(host) => names.hosts.push((*host).to_owned()),
            GeneralName::IPAddress(bytes) => names.addresses.extend(address(bytes)),
            _ => {}
        }
    }
    names
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    if let Ok(v4) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(v4).into());
    }
    <[u8; 16]>::try_from(bytes).ok().map(|v6| Ipv6Addr::from(v6).into())
}

/// A common name whose bytes are not text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MalformedName;

impl fmt::Display for MalformedName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("its common name is not valid Unicode; issue it again with a UTF8String")
    }
}

/// Returns the subject's common name, unless it is empty. If there are several, the last takes
/// precedence, as in etcd.
pub fn common_name(certificate: &CertificateDer<'_>) -> Result<Option<String>, MalformedName> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return Ok(None) };
    let Some(name) = parsed.subject().iter_common_name().last() else { return Ok(None) };
    // The ASN.1 type determines the encoding. etcd reads a TeletexString as UTF-8 too.
    let encoding = if name.attr_value().tag() == Tag::BmpString { UTF_16BE } else { UTF_8 };
    let text = encoding.decode_without_bom_handling_and_without_replacement(name.as_slice());
    let text = text.ok_or(MalformedName)?;
    Ok((!text.is_empty()).then(|| text.into_owned()))
}

/// Describes the validity period if the certificate has expired or is not yet valid.
pub fn not_valid(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let validity = parsed.validity();
    (!validity.is_valid())
        .then(|| format!("is valid from {} to {}", validity.not_before, validity.not_after))
}

/// Returns the Unix time at which the certificate expires.
pub(super) fn not_after(certificate: &CertificateDer<'_>) -> Option<i64> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some(parsed.validity().not_after.timestamp())
}

/// Identifies a certificate in a CRL by its issuer and serial number.
pub type IssuerAndSerial = (Issuer, Vec<u8>);

/// The attributes of an issuer's name, ignoring their order and string types, because Go re-encodes
/// the name when it creates a CRL.
pub type Issuer = BTreeSet<(Vec<u8>, Vec<u8>)>;

/// Normalizes an issuer's name.
pub fn issuer(name: &X509Name<'_>) -> Issuer {
    let parts = name.iter_attributes();
    parts.map(|part| (part.attr_type().as_bytes().to_vec(), part.as_slice().to_vec())).collect()
}

/// Returns the key under which a CRL would list this certificate.
pub fn issuer_and_serial(certificate: &CertificateDer<'_>) -> Option<IssuerAndSerial> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some((issuer(parsed.issuer()), parsed.raw_serial().to_vec()))
}

/// Returns whether a certificate is valid for a host. As in Go, the common name is ignored.
pub fn is_for_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let Names { hosts, addresses } = names_in(certificate);
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) => addresses.iter().any(|it| it.to_canonical() == address.to_canonical()),
        Err(_) => hosts.iter().any(|pattern| matches_host(pattern, host)),
    }
}

/// A wildcard matches exactly the first label. Unlike browsers, Go allows `*.etcd`.
fn matches_host(pattern: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) => {
            !label.is_empty() && domain.eq_ignore_ascii_case(rest)
        }
        _ => !host.is_empty() && pattern.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    /// Returns a certificate whose common name has this ASN.1 type and these four bytes.
    fn certificate(tag: Tag, name: [u8; 4]) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "name");
        let mut der = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().to_vec();
        let subject = der.windows(6).rposition(|it| it == b"\x0c\x04name").unwrap();
        der[subject] = tag.0 as u8;
        der[subject + 2..subject + 6].copy_from_slice(&name);
        der.into()
    }

    #[test]
    fn a_common_name_is_decoded_by_its_type_and_never_repaired() {
        for (tag, bytes, name) in [
            (Tag::Utf8String, b"j\xc3\xb6e", Ok("j\u{f6}e")),
            (Tag::TeletexString, b"j\xc3\xb6e", Ok("j\u{f6}e")),
            (Tag::BmpString, b"\0j\0\xf6", Ok("j\u{f6}")),
            (Tag::Utf8String, b"\xef\xbb\xbfa", Ok("\u{feff}a")),
            (Tag::TeletexString, b"j\xf6rg", Err(MalformedName)),
            (Tag::BmpString, b"\0j\xd8\0", Err(MalformedName)),
        ] {
            let expected = name.map(|name| Some(name.to_owned()));
            assert_eq!(common_name(&certificate(tag, *bytes)), expected, "{tag:?} {bytes:?}");
        }
    }
}
