//! Readable messages for TLS errors.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error, OtherError};

/// Rejects a certificate for a reason that rustls has no variant for.
pub(crate) fn rejection(reason: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(reason.into()))))
}

/// Describes a failed handshake.
pub fn explain(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        Some(error) => describe_tls_error(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the remote host closed the connection".to_owned()
        }
        None => error.to_string(),
    }
}

/// Describes an error on an established connection. Returns `None` unless it is a TLS error.
pub fn refusal(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref::<Error>().map(describe_tls_error)
}

fn describe_tls_error(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(reason) => describe_certificate_error(reason),
        Error::AlertReceived(alert) => describe_alert(*alert),
        Error::NoCertificatesPresented => "the remote host presented no certificate".to_owned(),
        Error::InvalidMessage(_) => "the remote host does not use TLS".to_owned(),
        Error::PeerIncompatible(reason) => {
            format!("no TLS version or cipher suite in common ({reason:?})")
        }
        other => other.to_string(),
    }
}

fn describe_certificate_error(reason: &CertificateError) -> String {
    match reason {
        CertificateError::UnknownIssuer => {
            "the remote certificate is not from a trusted certificate authority".to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the remote certificate has expired, or a CA in its chain has".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the remote certificate or a CA in its chain is not valid yet: check the clocks of \
             both hosts"
                .to_owned()
        }
        CertificateError::Revoked => "the remote certificate was revoked".to_owned(),
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "the remote certificate is for {}, not for {}",
            presented.join(", "),
            expected.to_str()
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the remote certificate has the wrong key usage: extendedKeyUsage must have \
             clientAuth for a client and serverAuth for a server"
                .to_owned()
        }
        CertificateError::BadEncoding => "the remote certificate chain is malformed".to_owned(),
        CertificateError::Other(other) => {
            format!("the remote certificate was rejected: {}", other.0)
        }
        other => format!("the remote certificate was rejected: {other}"),
    }
}

/// Describes an alert from the remote host. The message starts with Go's text, which scripts search
/// for.
fn describe_alert(alert: AlertDescription) -> String {
    const NOTHING_IN_COMMON: &str = "supports none of our TLS versions or cipher suites";
    let (name, reason) = match alert {
        AlertDescription::UnknownCA => {
            ("unknown certificate authority", "does not trust the CA of our certificate")
        }
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            ("bad certificate", "does not accept our certificate")
        }
        AlertDescription::CertificateExpired => (
            "expired certificate",
            "reports that our certificate has expired, or a CA in its chain has",
        ),
        AlertDescription::CertificateRevoked => {
            ("revoked certificate", "reports that our certificate was revoked")
        }
        AlertDescription::CertificateRequired | AlertDescription::NoCertificate => {
            ("certificate required", "requires a client certificate, but none was presented")
        }
        AlertDescription::ProtocolVersion => ("protocol version not supported", NOTHING_IN_COMMON),
        AlertDescription::HandshakeFailure => ("handshake failure", NOTHING_IN_COMMON),
        other => return format!("the remote host sent a TLS alert: {other:?}"),
    };
    format!("remote error: tls: {name}: the remote host {reason}")
}
