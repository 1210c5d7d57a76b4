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
    parsed(certificate).is_ok_and(|it| is_authority(&it, purpose))
}

fn is_authority(it: &X509Certificate<'_>, purpose: Purpose) -> bool {
    (it.is_ca() || it.version() == X509Version::V1) && signs(it) && is_for(it, purpose)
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
        let parsed = parsed(authority).ok().filter(|it| is_authority(it, purpose));
        parsed.filter(|_| check_time(authority, now).is_ok())
    };
    let trusted: Vec<_> = trusted.iter().filter_map(usable).collect();
    // As in Go, only a trusted one may be of version 1: any client's own certificate could be one.
    let between: Vec<_> = between.iter().filter_map(usable).filter(|it| it.is_ca()).collect();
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

/// Whether this authority has issued a certificate, so far below it. One that is confined to some
/// names may not: that is not checked here.
fn has_issued(
    authority: &X509Certificate<'_>,
    certificate: &X509Certificate<'_>,
    below: usize,
    signatures: &mut usize,
) -> bool {
    let constraints = authority.basic_constraints().ok().flatten().map(|it| it.value);
    let most = constraints.and_then(|it| it.path_len_constraint).map_or(DEPTH, |it| it as usize);
    let fits = below <= most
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
    use std::time::Duration;

    use rcgen::{
        BasicConstraints, CertificateParams, CertifiedIssuer, ExtendedKeyUsagePurpose, IsCa,
        KeyPair, KeyUsagePurpose,
    };
    use tokio_rustls::rustls::pki_types::pem::PemObject;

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

    /// From `openssl x509 -req`, each issued by the one before it: two of version 1, and one with `CA:TRUE`.
    const CHAIN: [&str; 3] = [
        "-----BEGIN CERTIFICATE-----\n\
        MIHaMIGNAhRP7QAbtMr2FjYHOSP7O4IuVX5xjjAFBgMrZXAwDzENMAsGA1UEAwwE\n\
        cm9vdDAgFw0yNjEyMzAwMDI4MzJaGA8yMTI2MTIwNjAwMjgzMlowDzENMAsGA1UE\n\
        AwwEcm9vdDAqMAUGAytlcAMhAM9JhIDEccI2yMYeULKKHpeHReR/6cUgykm4HtzF\n\
        qwaFMAUGAytlcANBAPeqiyWFCCvEdWx7YF4zmBmytMiLJPvMyMrvjT+pBCP3bfzf\n\
        aDuBE8A6Lb6Gu/ai4E8OuLaPjZg9DjUmK+LjxQ0=\n\
        -----END CERTIFICATE-----",
        "-----BEGIN CERTIFICATE-----\n\
        MIHcMIGPAhQbnyKl6ona2OSTwiREFexivOd80TAFBgMrZXAwDzENMAsGA1UEAwwE\n\
        cm9vdDAgFw0yNjEyMzAwMDI4NTZaGA8yMTI2MTIwNjAwMjg1NlowETEPMA0GA1UE\n\
        AwwGbWlkZGxlMCowBQYDK2VwAyEA+AKEGGXHBwPVO0NZ+fIg6BefGD4RCym1cs6T\n\
        Pw2FHfAwBQYDK2VwA0EAlZAOFW6yfGfeIN7WIRMTKD9hn5yS2QFHGj0aCyZJw6uJ\n\
        NSLfVZ9LRfLVlQfEeviP/sXmhFg34fBqhUIZxFmaDg==\n\
        -----END CERTIFICATE-----",
        "-----BEGIN CERTIFICATE-----\n\
        MIIBSDCB+6ADAgECAhRgxL+xo5L6JC5zAZVVl07JWm0qkzAFBgMrZXAwETEPMA0G\n\
        A1UEAwwGbWlkZGxlMCAXDTI2MTIzMDAwMjg1NloYDzIxMjYxMjA2MDAyODU2WjAP\n\
        MQ0wCwYDVQQDDARsZWFmMCowBQYDK2VwAyEAiJsppjDKKgfpJye+c9YxyAdXcPtE\n\
        pRtneTpdhjsXvCujZTBjMAwGA1UdEwQFMAMBAf8wHQYDVR0OBBYEFHhbuK4zPHtC\n\
        pvoCHLoCs1vGfspuMDQGA1UdIwQtMCuhE6QRMA8xDTALBgNVBAMMBHJvb3SCFBuf\n\
        IqXqidrY5JPCJEQV7GK853zRMAUGAytlcANBAKkh+hiASm85a5WVKBau3uuynRbF\n\
        IBwoLZMlAqz10BR0hFWQmMLeXEGfNfqJ2DU8J0Abt7Kkap19VlgIfS78fAw=\n\
        -----END CERTIFICATE-----",
    ];

    #[test]
    fn an_authority_of_version_1_counts_only_if_it_is_trusted() {
        let [root, middle, leaf] =
            CHAIN.map(|it| CertificateDer::from_pem_slice(it.as_bytes()).unwrap());
        let now = UnixTime::since_unix_epoch(Duration::from_secs(2_000_000_000));
        let (middle, shown) = ([middle], (Purpose::Client, now));
        assert_eq!(check(&leaf, &[], &middle, shown), Ok(()));
        let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
        assert_eq!(check(&leaf, &middle, &[root], shown), Err(unknown));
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
