//! Helpers for parsing DER.

use tokio_rustls::rustls::CertificateError;
use x509_parser::asn1_rs::Any;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Parses a certificate of any version, and rejects trailing data.
pub(crate) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, CertificateError> {
    match X509Certificate::from_der(der) {
        Ok(([], certificate)) => Ok(certificate),
        Ok(_) | Err(_) => Err(CertificateError::BadEncoding),
    }
}

/// Splits concatenated values, such as the contents of a SEQUENCE.
pub(crate) fn elements(mut der: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut elements = Vec::new();
    while !der.is_empty() {
        let (rest, element) = Any::from_der(der).ok()?;
        elements.push(element);
        der = rest;
    }
    Some(elements)
}

/// Returns the contents of a field of a SEQUENCE.
pub(crate) fn field(sequence: &[u8], index: usize) -> Option<&[u8]> {
    Some(elements(elements(sequence)?.first()?.data)?.get(index)?.data)
}
