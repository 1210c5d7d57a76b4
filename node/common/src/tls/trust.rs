//! Decides whether to accept the other side's certificate: its chain must be valid (`chain.rs`),
//! it must not be revoked, and its name must be allowed. All ports and clients use this verifier.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};

use super::chain::{self, Anchor, Purpose};
use super::explain::rejection;
use super::names::{common_name, is_for_host, issuer_and_serial, names_in};
use super::revocation::Revocations;
use super::{Allowed, Options, files, signatures};

/// Verifies client and server certificates.
#[derive(Debug)]
pub(crate) struct Trust {
    trusted: Vec<Anchor>,
    /// The subjects of `trusted`, by which a client selects its certificate.
    hints: Vec<DistinguishedName>,
    allowed: Allowed,
    revoked: Revocations,
}

/// Accepts any server certificate. The server must still hold its key.
#[derive(Debug)]
struct AnyServer;

/// Returns the verifier for outgoing connections.
pub(crate) fn server_verifier(
    options: &Options,
    revoked: &Revocations,
) -> Result<Arc<dyn ServerCertVerifier>, String> {
    Ok(if options.accepts_any_server { Arc::new(AnyServer) } else { Trust::new(options, revoked)? })
}

impl Trust {
    /// Reads the CA file.
    pub(crate) fn new(options: &Options, revoked: &Revocations) -> Result<Arc<Self>, String> {
        let trusted = files::authorities(options.trusted.as_deref())?;
        if trusted.is_empty() {
            let reason =
                "no trusted CA: the system trust store is empty, and no CA file is configured";
            return Err(reason.to_owned());
        }
        let trusted: Vec<_> = trusted.into_iter().filter_map(Anchor::new).collect();
        let hints = trusted.iter().map(|anchor| anchor.subject.clone().into()).collect();
        let (allowed, revoked) = (options.allowed.clone(), revoked.clone());
        Ok(Arc::new(Self { trusted, hints, allowed, revoked }))
    }

    /// Checks everything except a server's host name.
    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        chain::verify(certificate, intermediates, &self.trusted, purpose, now)?;
        let mut serials = intermediates.iter().chain([certificate]).filter_map(issuer_and_serial);
        if serials.any(|serial| self.revoked.contains(&serial)) {
            return Err(CertificateError::Revoked.into());
        }
        self.allowed.check(certificate)
    }
}

impl Allowed {
    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        // etcd's text, in both directions.
        let reject = |reason: String| {
            Err(rejection(format!("client certificate authentication failed: {reason}")).into())
        };
        let Self { common_names, hosts } = self;
        if !common_names.is_empty() {
            let name = match common_name(certificate) {
                Ok(name) => name.unwrap_or_default(),
                Err(error) => return reject(error.to_string()),
            };
            if !common_names.contains(&name) {
                return reject(format!("its common name \"{name}\" is not allowed"));
            }
        }
        if !hosts.is_empty() && !hosts.iter().any(|host| is_for_host(certificate, host)) {
            return reject(format!("it is not valid for {}", hosts.join(" or ")));
        }
        Ok(())
    }
}

/// Implements the handshake signature checks, which all verifiers share.
macro_rules! check_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            signatures::verify_tls12(message, certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            signatures::verify_tls13(message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            signatures::algorithms().supported_schemes()
        }
    };
}

impl ClientCertVerifier for Trust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(certificate, intermediates, Purpose::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    check_signatures!();
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(certificate, intermediates, Purpose::Server, now)?;
        if !is_for_host(certificate, &server.to_str()) {
            let (expected, presented) =
                (server.to_owned(), vec![names_in(certificate).to_string()]);
            return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    check_signatures!();
}

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    check_signatures!();
}
