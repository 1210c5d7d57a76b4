//! Verifies certificate chains with AWS-LC, adapted to give the results of Go, and so of etcd.
//!
//! AWS-LC builds the path and checks signatures, validity periods, CA flags, keyCertSign, name
//! constraints, policies and critical extensions. No chain is accepted unless it succeeds. This
//! file covers its differences from Go:
//!
//! - It tries only one path, so [`verify`] offers it each candidate CA in turn.
//! - It reads some extensions more strictly ([`prepare`]).
//! - It ignores a root's path length and anyExtendedKeyUsage, and allows SHA-1 ([`check_path`]).
//!
//! Host names and revocation are checked in `trust.rs`.

use aws_lc_sys as sys;
use tokio_rustls::rustls::CertificateError;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::{X509Certificate, X509Version};

use super::aws_lc::{self, Certificate, Code};
use super::der::{elements, parse};
use super::explain::rejection;
use super::signatures;

/// How many presented intermediates are considered, and in how many orderings. These bound the
/// work that an unauthenticated client can cause.
const MAX_PRESENTED: usize = 16;
const MAX_ORDERINGS: usize = 4;
/// A keyUsage of digitalSignature, in DER.
const DIGITAL_SIGNATURE: &[u8] = &[0x03, 0x02, 0x07, 0x80];
/// A basicConstraints of CA:TRUE, in DER.
const CA_TRUE: &[u8] = &[0x30, 0x03, 0x01, 0x01, 0xff];

/// A trusted certificate. Its subject is extracted once, so a handshake parses only candidates.
#[derive(Debug)]
pub(crate) struct Anchor {
    /// The subject, in DER.
    pub subject: Vec<u8>,
    der: CertificateDer<'static>,
}

impl Anchor {
    /// Returns none if the certificate is malformed.
    pub(crate) fn new(der: CertificateDer<'static>) -> Option<Self> {
        let subject = parse(&der).ok()?.subject().as_raw().to_vec();
        Some(Self { subject, der })
    }
}

/// What a certificate authenticates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    /// The side that accepted the connection.
    Server,
    /// The side that dialed.
    Client,
}

#[derive(Clone, Copy)]
enum Role {
    Leaf,
    Intermediate,
    Anchor,
}

/// Whether an authorityKeyIdentifier must match the issuer. Go uses it only as a hint, so
/// certificates stay valid when their CA is reissued with the same key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KeyIds {
    Match,
    Ignore,
}

/// Checks that `leaf` is one of the `trusted` certificates or has a valid path to one.
pub(crate) fn verify(
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    trusted: &[Anchor],
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), CertificateError> {
    let is_pinned = trusted.iter().any(|anchor| anchor.der == *leaf);
    let leaf = parse(leaf)?;
    if is_pinned {
        let prepared = prepare(&leaf, Role::Leaf, KeyIds::Ignore)?;
        aws_lc::verify(&prepared, &[], &prepared, now)?;
        return check_path(&[&leaf], purpose);
    }
    let presented = intermediates.iter().take(MAX_PRESENTED).map(|it| parse(it));
    let presented = presented.collect::<Result<Vec<_>, _>>()?;
    let is_named_as_issuer =
        |ca: &&Anchor| presented.iter().chain([&leaf]).any(|it| it.issuer().as_raw() == ca.subject);
    let mut error = CertificateError::UnknownIssuer;
    for anchor in trusted.iter().filter(is_named_as_issuer) {
        let anchor = parse(&anchor.der)?;
        for first in 0..presented.len().clamp(1, MAX_ORDERINGS) {
            let ordered: Vec<_> = presented[first..].iter().chain(&presented[..first]).collect();
            for key_ids in [KeyIds::Match, KeyIds::Ignore] {
                let path = build_path(&leaf, &ordered, &anchor, key_ids, now);
                match path.and_then(|path| check_path(&path, purpose)) {
                    Ok(()) => return Ok(()),
                    Err(CertificateError::UnknownIssuer) => {}
                    Err(specific) => error = specific,
                }
            }
        }
    }
    Err(error)
}

/// Returns the path that AWS-LC validated, from the leaf to the anchor.
fn build_path<'a, 'der>(
    leaf: &'a X509Certificate<'der>,
    intermediates: &[&'a X509Certificate<'der>],
    anchor: &'a X509Certificate<'der>,
    key_ids: KeyIds,
    now: UnixTime,
) -> Result<Vec<&'a X509Certificate<'der>>, CertificateError> {
    let prepared = intermediates.iter().map(|it| prepare(it, Role::Intermediate, key_ids));
    let used = aws_lc::verify(
        &prepare(leaf, Role::Leaf, key_ids)?,
        &prepared.collect::<Result<Vec<_>, _>>()?,
        &prepare(anchor, Role::Anchor, key_ids)?,
        now,
    );
    // AWS-LC reports an issuer without keyCertSign as missing, which would mislead the operator.
    let cannot_sign = |ca: &&X509Certificate<'_>| {
        ca.key_usage().ok().flatten().is_some_and(|usage| !usage.value.key_cert_sign())
    };
    let used = used.map_err(|code| match code.into() {
        CertificateError::UnknownIssuer
            if intermediates.iter().chain([&anchor]).any(cannot_sign) =>
        {
            rejection("the keyUsage of an issuer lacks keyCertSign")
        }
        other => other,
    })?;
    let used = used.into_iter().map(|index| intermediates[index]);
    Ok([leaf].into_iter().chain(used).chain([anchor]).collect())
}

/// Converts a certificate for AWS-LC, with its extensions as Go interprets them.
fn prepare(
    certificate: &X509Certificate<'_>,
    role: Role,
    key_ids: KeyIds,
) -> Result<Certificate, CertificateError> {
    let extensions = certificate.extensions_map().map_err(|_| CertificateError::BadEncoding)?;
    let mut prepared =
        Certificate::parse(certificate.as_raw()).ok_or(CertificateError::BadEncoding)?;
    // CRLs come only from files, even if this extension is critical.
    prepared.remove_extension(sys::NID_crl_distribution_points);
    if key_ids == KeyIds::Ignore {
        prepared.remove_extension(sys::NID_authority_key_identifier);
    }
    if let Some(constraints) = extensions.get(&OID_X509_EXT_NAME_CONSTRAINTS) {
        let constraints =
            with_subdomains(constraints.value).ok_or(CertificateError::BadEncoding)?;
        prepared.set_extension(sys::NID_name_constraints, &constraints)?;
    }
    match role {
        // A leaf issues nothing. Otherwise, one with its CA's subject would pass for a root.
        Role::Leaf => {
            prepared.remove_extension(sys::NID_basic_constraints);
            prepared.set_extension(sys::NID_key_usage, DIGITAL_SIGNATURE)?;
        }
        // Version 1 has no CA flag: such a certificate is a CA only if the operator trusts it.
        Role::Anchor if certificate.version() == X509Version::V1 => {
            prepared.set_extension(sys::NID_basic_constraints, CA_TRUE)?;
        }
        Role::Anchor | Role::Intermediate => {}
    }
    Ok(prepared)
}

/// Adds `.example.com` to name constraints for each URI or email domain `example.com`. Go applies
/// such a constraint to subdomains as well, whether it permits or excludes them.
fn with_subdomains(constraints: &[u8]) -> Option<Vec<u8>> {
    const EMAIL: Tag = Tag(1);
    const URI: Tag = Tag(6);
    let encode = |like: &Any<'_>, data: &[u8]| {
        let header = like.header.clone().with_length(data.len().into());
        Some([&header.to_der_vec().ok()?, data].concat())
    };
    let [sequence] = &elements(constraints)?[..] else { return None };
    let mut lists = Vec::new();
    for list in elements(sequence.data)? {
        let mut subtrees = list.data.to_vec();
        for subtree in elements(list.data)? {
            let base = elements(subtree.data)?.into_iter().next()?;
            let is_domain = !base.data.starts_with(b".") && !base.data.contains(&b'@');
            if [EMAIL, URI].contains(&base.tag()) && is_domain {
                subtrees.extend(encode(&subtree, &encode(&base, &[b".", base.data].concat())?)?);
            }
        }
        lists.extend(encode(&list, &subtrees)?);
    }
    encode(sequence, &lists)
}

/// Applies the remaining rules to a validated path, which starts at the leaf.
fn check_path(path: &[&X509Certificate<'_>], purpose: Purpose) -> Result<(), CertificateError> {
    let malformed = |_| CertificateError::BadEncoding;
    for certificate in path {
        signatures::check_key(certificate)?;
        let usage = certificate.extended_key_usage().map_err(malformed)?;
        let allows = usage.is_none_or(|usage| match purpose {
            Purpose::Server => usage.value.any || usage.value.server_auth,
            Purpose::Client => usage.value.any || usage.value.client_auth,
        });
        if !allows {
            return Err(CertificateError::InvalidPurpose);
        }
    }
    for (intermediates_below, (subject, issuer)) in (0..).zip(path.iter().zip(&path[1..])) {
        signatures::check_algorithm(subject)?;
        let constraints = issuer.basic_constraints().map_err(malformed)?;
        let maximum = constraints.and_then(|it| it.value.path_len_constraint);
        if maximum.is_some_and(|maximum| intermediates_below > maximum) {
            return Err(Code(sys::X509_V_ERR_PATH_LENGTH_EXCEEDED).into());
        }
    }
    Ok(())
}

impl From<Code> for CertificateError {
    fn from(code: Code) -> Self {
        match code.0 {
            sys::X509_V_ERR_CERT_HAS_EXPIRED => Self::Expired,
            sys::X509_V_ERR_CERT_NOT_YET_VALID => Self::NotValidYet,
            sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
            | sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN
            // Usually another CA with the same name.
            | sys::X509_V_ERR_CERT_SIGNATURE_FAILURE => Self::UnknownIssuer,
            _ => rejection(code.text()),
        }
    }
}
