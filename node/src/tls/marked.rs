//! Checks certificates that are marked as those of an authority, though a server or a client shows
//! them: `openssl req -x509 -CA` marks them so if nothing else is said.
//!
//! ```text
//!   certificate --signed by--> other certificates that were sent --signed by--> a trusted one
//! ```
//! The library that checks all other chains refuses them. Programs in Go, and so etcd and its
//! clients, accept them.

use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::{CertificateError, Error};
use x509_parser::prelude::{ExtendedKeyUsage, FromDer, X509Certificate, X509Version};

use super::names::check_time;

/// How many authorities may stand between a certificate and a trusted one.
const DEPTH: usize = 4;
/// How many signatures are checked for one chain, as in Go. Certificates that have issued each other make ways without number.
const SIGNATURES: usize = 100;

/// What a certificate is shown for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// As that of a server.
    Server,
    /// As that of a client.
    Client,
}

/// Whether a certificate is marked so.
pub fn is_marked(certificate: &CertificateDer<'_>) -> bool {
    parsed(certificate).is_ok_and(|parsed| parsed.is_ca())
}

/// Whether a certificate may issue others for this purpose. Those of version 1 have no marks.
pub fn may_issue(certificate: &CertificateDer<'_>, purpose: Purpose) -> bool {
    parsed(certificate).is_ok_and(|it| {
        (it.is_ca() || it.version() == X509Version::V1) && signs(&it) && is_for(&it, purpose)
    })
}

/// Whether its key is for signing certificates, if it says what that is for.
fn signs(certificate: &X509Certificate<'_>) -> bool {
    certificate.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| usage.value.key_cert_sign()))
}

/// Whether it is for this purpose, if it says what it is for.
fn is_for(certificate: &X509Certificate<'_>, purpose: Purpose) -> bool {
    let allows = |usage: &ExtendedKeyUsage<'_>| match purpose {
        Purpose::Server => usage.any || usage.server_auth,
        Purpose::Client => usage.any || usage.client_auth,
    };
    certificate.extended_key_usage().is_ok_and(|usage| usage.is_none_or(|it| allows(it.value)))
}

/// Checks such a certificate, but for its names.
pub fn check(
    certificate: &CertificateDer<'_>,
    between: &[CertificateDer<'_>],
    trusted: &[CertificateDer<'static>],
    (purpose, now): (Purpose, UnixTime),
) -> Result<(), Error> {
    check_time(certificate, now)?;
    let leaf = parsed(certificate)?;
    if !is_for(&leaf, purpose) {
        return Err(Error::InvalidCertificate(CertificateError::InvalidPurpose));
    }
    let usable = |authority| {
        let parsed = parsed(authority).ok().filter(|it| signs(it) && is_for(it, purpose));
        parsed.filter(|_| check_time(authority, now).is_ok())
    };
    let trusted: Vec<_> = trusted.iter().filter_map(usable).collect();
    let between: Vec<_> = between.iter().filter_map(usable).collect();
    if leads_to(&leaf, &between, &trusted, 0, &mut { SIGNATURES }) {
        return Ok(());
    }
    Err(Error::InvalidCertificate(CertificateError::UnknownIssuer))
}

/// Whether a trusted authority has issued a certificate, or one that such an authority has issued.
/// `below` counts the authorities that were passed, `signatures` those that may still be checked.
fn leads_to(
    certificate: &X509Certificate<'_>,
    between: &[X509Certificate<'_>],
    trusted: &[X509Certificate<'_>],
    below: usize,
    signatures: &mut usize,
) -> bool {
    trusted.iter().any(|authority| has_issued(authority, certificate, below, signatures))
        || below < DEPTH
            && between.iter().any(|authority| {
                has_issued(authority, certificate, below, signatures)
                    && leads_to(authority, between, trusted, below + 1, signatures)
            })
}

/// Whether this authority may issue certificates, and has issued this one. One that is confined to
/// some names may not: that is not checked here.
fn has_issued(
    authority: &X509Certificate<'_>,
    certificate: &X509Certificate<'_>,
    below: usize,
    signatures: &mut usize,
) -> bool {
    let constraints = authority.basic_constraints().ok().flatten().map(|it| it.value);
    let may_issue = constraints.is_some_and(|constraints| {
        let most = constraints.path_len_constraint.map_or(DEPTH, |most| most as usize);
        constraints.ca && below <= most
    });
    let fits = may_issue
        && matches!(authority.name_constraints(), Ok(None))
        && authority.subject().as_raw() == certificate.issuer().as_raw();
    if !fits || *signatures == 0 {
        return false;
    }
    *signatures -= 1;
    certificate.verify_signature(Some(authority.public_key())).is_ok()
}

fn parsed<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, Error> {
    X509Certificate::from_der(certificate).map(|(_, parsed)| parsed).map_err(|_| encoding())
}

fn encoding() -> Error {
    Error::InvalidCertificate(CertificateError::BadEncoding)
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa,
        KeyPair, KeyUsagePurpose,
    };

    use super::*;

    #[test]
    fn an_authority_between_must_be_for_signing_and_for_the_purpose() {
        let marked = || {
            let mut params = CertificateParams::default();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params
        };
        let key = || KeyPair::generate().unwrap();
        let root = CertifiedIssuer::self_signed(marked(), key()).unwrap();
        for (usage, purpose, is_good) in [
            (KeyUsagePurpose::KeyCertSign, Purpose::Server, true),
            (KeyUsagePurpose::KeyCertSign, Purpose::Client, false),
            (KeyUsagePurpose::CrlSign, Purpose::Server, false),
        ] {
            let mut middle = marked();
            middle.key_usages = vec![usage];
            middle.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
            let middle = CertifiedIssuer::signed_by(middle, key(), &root).unwrap();
            let leaf = marked().signed_by(&key(), &middle).unwrap();
            let [between, trusted] = [&middle, &root].map(|it| [it.der().clone()]);
            let checked = check(leaf.der(), &between, &trusted, (purpose, UnixTime::now()));
            assert_eq!(checked.is_ok(), is_good, "{usage:?} {purpose:?}");
        }
    }

    /// Without a bound these are 500 million signatures, in a handshake that anybody can begin.
    #[test]
    fn copies_of_a_certificate_that_has_issued_itself_are_given_up() {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let own = params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone();
        let (copies, now) = (vec![own.clone(); 150], (Purpose::Client, UnixTime::now()));
        let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        assert_eq!(check(&own, &copies, &[], now), Err(unknown));
        assert_eq!(check(&own, &copies, &copies[..1], now), Ok(()));
    }
}
