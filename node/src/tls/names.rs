//! What a certificate says: its names, and until when it is valid.
//!
//! Not here: whether it can be trusted (`trust.rs`).

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{CertificateError, Error};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate, X509Name};

/// The names that a certificate is valid for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Names {
    /// Names of hosts, perhaps with a wildcard.
    pub hosts: Vec<String>,
    /// Addresses.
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

/// The names in a certificate; none if it cannot be read.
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

/// The common name of a certificate's subject. Of several, the last one counts, as in etcd.
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let name = parsed.subject().iter_common_name().last()?.as_str().ok()?.to_owned();
    Some(name)
}

/// Why a certificate is not valid now, if it is not.
pub fn not_valid(certificate: &CertificateDer<'_>) -> Option<String> {
    check_time(certificate, UnixTime::now()).err()?;
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    let validity = parsed.validity();
    Some(format!("is valid from {} to {}", validity.not_before, validity.not_after))
}

/// What revocation lists know a certificate by: its issuer's name and its serial number.
pub type Issue = (Issuer, Vec<u8>);

/// The parts of a name, without their order and their kinds of string: a list that a program in Go has made has the name
/// of its authority written anew.
pub type Issuer = BTreeSet<(Vec<u8>, Vec<u8>)>;

/// A name as one of an issuer.
pub fn issuer(name: &X509Name<'_>) -> Issuer {
    let parts = name.iter_attributes();
    parts.map(|part| (part.attr_type().as_bytes().to_vec(), part.as_slice().to_vec())).collect()
}

/// By what revocation lists know this certificate.
pub fn issue(certificate: &CertificateDer<'_>) -> Option<Issue> {
    let (_, parsed) = X509Certificate::from_der(certificate).ok()?;
    Some((issuer(parsed.issuer()), parsed.raw_serial().to_vec()))
}

/// Checks the validity of a certificate whose issuer need not be checked.
pub fn check_time(certificate: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let (_, parsed) = X509Certificate::from_der(certificate)
        .map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    let validity = parsed.validity();
    if now < validity.not_before.timestamp() {
        return Err(Error::InvalidCertificate(CertificateError::NotValidYet));
    }
    if now > validity.not_after.timestamp() {
        return Err(Error::InvalidCertificate(CertificateError::Expired));
    }
    Ok(())
}

/// Whether a certificate is valid for a host.
pub fn is_for_host(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let (Ok(parsed), Ok(name)) =
        (ParsedCertificate::try_from(certificate), ServerName::try_from(host))
    else {
        return false;
    };
    verify_server_name(&parsed, &name).is_ok()
}
