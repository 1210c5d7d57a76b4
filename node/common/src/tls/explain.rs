//! Says in words why a TLS connection did not come about.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls::{AlertDescription, CertificateError, Error, OtherError};

/// Rejects a certificate for a reason that rustls has no variant for.
pub fn rejection(reason: impl Into<String>) -> CertificateError {
    CertificateError::Other(OtherError(Arc::new(io::Error::other(reason.into()))))
}

/// The reason for a failed handshake.
pub fn explain(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        Some(error) => of_tls(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "the other side has closed the connection".to_owned()
        }
        None => error.to_string(),
    }
}

/// The same for an open connection; none if TLS has nothing to do with the error.
pub fn refusal(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref::<Error>().map(of_tls)
}

fn of_tls(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(why) => of_certificate(why),
        Error::AlertReceived(alert) => of_alert(*alert),
        Error::NoCertificatesPresented => "it has shown no certificate".to_owned(),
        Error::InvalidMessage(_) => "it does not speak TLS".to_owned(),
        Error::PeerIncompatible(why) => {
            format!("no version of TLS or cipher suite that both sides allow ({why:?})")
        }
        other => other.to_string(),
    }
}

/// The reason why a certificate is refused.
fn of_certificate(why: &CertificateError) -> String {
    match why {
        CertificateError::UnknownIssuer => {
            "its certificate is not from a trusted authority".to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired, or a CA in its chain has".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate or a CA in its chain is not valid yet: are both clocks right?".to_owned()
        }
        CertificateError::Revoked => "its certificate was revoked".to_owned(),
        CertificateError::NotValidForNameContext { expected, presented } => format!(
            "its certificate is for {}, not for {}",
            presented.join(", "),
            expected.to_str()
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "its certificate is not meant for this: extendedKeyUsage must have clientAuth for whoever \
             connects, and serverAuth for who is connected to"
                .to_owned()
        }
        CertificateError::BadEncoding => "its certificate chain is malformed".to_owned(),
        CertificateError::Other(other) => format!("its certificate is refused: {}", other.0),
        other => format!("its certificate is refused: {other}"),
    }
}

/// What the other side says about us.
fn of_alert(alert: AlertDescription) -> String {
    let why = match alert {
        AlertDescription::UnknownCA => "does not trust the authority of our certificate",
        AlertDescription::BadCertificate | AlertDescription::CertificateUnknown => {
            "does not accept our certificate"
        }
        AlertDescription::CertificateExpired => {
            "says that our certificate has expired, or a CA in its chain has"
        }
        AlertDescription::CertificateRevoked => "says that our certificate was revoked",
        AlertDescription::CertificateRequired | AlertDescription::NoCertificate => {
            "asks for a certificate, and none was shown"
        }
        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure => {
            "allows no version of TLS or cipher suite that is allowed here"
        }
        other => return format!("the other side has refused: {other:?}"),
    };
    format!("the other side {why}")
}
