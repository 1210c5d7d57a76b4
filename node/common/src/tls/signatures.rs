//! The accepted key types and signature algorithms, which are rustls's, and handshake signatures.
//!
//! rustls's own handshake helpers parse the certificate under Web PKI rules, which exclude
//! version 1 and critical policies. These use only its public key.

use std::ops::RangeInclusive;

use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::prelude::X509Certificate;

use super::der::{field, parse};
use super::explain::rejection;

/// The supported sizes of RSA keys.
pub const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
/// The supported keys, for error messages.
pub const KEY_TYPES: &str = "RSA (2048 to 8192 bits), ECDSA (P-256, P-384 or P-521) or Ed25519";

const TLS13_ONLY: [SignatureScheme; 3] =
    [SignatureScheme::ML_DSA_44, SignatureScheme::ML_DSA_65, SignatureScheme::ML_DSA_87];

/// Returns the supported algorithms.
pub fn algorithms() -> WebPkiSupportedAlgorithms {
    crypto::aws_lc_rs::default_provider().signature_verification_algorithms
}

/// Returns the size of a public key in DER, if it is an RSA key.
pub fn rsa_bits(der: &[u8]) -> Option<usize> {
    let key = aws_lc_rs::rsa::PublicKey::from_der(der).ok()?;
    let modulus = key.modulus().big_endian_without_leading_zero();
    Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
}

/// Rejects a certificate with a weak or unknown key.
pub fn check_key(certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let key = certificate.public_key().raw;
    let id = field(key, 0);
    let is_known = algorithms().all.iter().any(|it| Some(&*it.public_key_alg_id()) == id);
    if is_known && rsa_bits(key).is_none_or(|bits| RSA_BITS.contains(&bits)) {
        return Ok(());
    }
    Err(rejection(format!("every key in the chain must be {KEY_TYPES}")))
}

/// Rejects a certificate that was signed with a weak or unknown algorithm.
pub fn check_algorithm(certificate: &X509Certificate<'_>) -> Result<(), CertificateError> {
    let id = field(certificate.as_raw(), 1);
    if algorithms().all.iter().any(|it| Some(&*it.signature_alg_id()) == id) {
        return Ok(());
    }
    Err(rejection("weak or unsupported signature algorithm; sign it with SHA-256 or stronger"))
}

/// Verifies that the peer of a TLS 1.2 handshake holds the certificate's key.
pub fn verify_tls12(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let certificate = parse(certificate)?;
    let key = certificate.public_key();
    // In TLS 1.2 the scheme does not determine the curve, so the key selects the algorithm.
    let algorithm = (algorithms().mapping.iter())
        .filter(|(scheme, _)| *scheme == signed.scheme && !TLS13_ONLY.contains(scheme))
        .flat_map(|(_, algorithms)| *algorithms)
        .find(|it| Some(&*it.public_key_alg_id()) == field(key.raw, 0))
        .ok_or(CertificateError::BadSignature)?;
    algorithm
        .verify_signature(&key.subject_public_key.data, message, signed.signature())
        .map_err(|_| CertificateError::BadSignature)?;
    Ok(HandshakeSignatureValid::assertion())
}

/// Verifies that the peer of a TLS 1.3 handshake holds the certificate's key.
pub fn verify_tls13(
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let key = parse(certificate)?.tbs_certificate.subject_pki.raw;
    crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, &algorithms())
}
