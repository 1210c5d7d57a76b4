//! Decides which certificates of others are accepted.
//!
//! ```text
//!   certificate --> in the list of trusted ones? --> valid now?               --+--> allowed name?
//!              \--> issued by one of them, for this purpose, valid now   --+   revoked?
//! ```
//! Not here: the files (`files.rs`).

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use super::marked::{self, Purpose};
use super::names::{Issue, check_time, common_name, is_for_host, issue};
use super::{Allowed, Options, files};

/// Accepts the certificates of clients.
#[derive(Debug)]
pub struct ClientTrust {
    trust: Trust<dyn ClientCertVerifier>,
    /// The names of the listed ones, by which clients choose theirs.
    hints: Vec<DistinguishedName>,
}

/// Accepts the certificates of servers.
#[derive(Debug)]
pub struct ServerTrust(Trust<dyn ServerCertVerifier>);

/// Accepts any certificate of a server. That the server has its key is checked all the same.
#[derive(Debug)]
pub struct AnyServer(Arc<CryptoProvider>);

#[derive(Debug)]
struct Trust<Chain: ?Sized> {
    /// Certificates that are trusted by themselves.
    listed: Vec<CertificateDer<'static>>,
    /// Checks those that others have issued; none if no listed one may issue any.
    chain: Option<Arc<Chain>>,
    allowed: Allowed,
    revoked: BTreeSet<Issue>,
    provider: Arc<CryptoProvider>,
}

/// The certificate is good, but its name is not allowed here.
#[derive(Debug)]
struct WrongName(String);

impl fmt::Display for WrongName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for WrongName {}

impl ClientTrust {
    /// As the options say.
    pub fn new(options: &Options) -> Result<Arc<Self>, String> {
        let listed = files::authorities(options.trusted.as_deref())?;
        let hints = files::store(&listed, options.trusted.as_deref())?.subjects();
        let chain = issuers(&listed, Purpose::Client)?.map(|issuers| {
            WebPkiClientVerifier::builder_with_provider(issuers, options.provider()).build()
        });
        let chain = chain.transpose().map_err(|error| error.to_string())?;
        Ok(Arc::new(Self { trust: Trust::new(listed, chain, options)?, hints }))
    }
}

/// Those of these certificates that may issue others. The library would take any for an authority: whoever is listed
/// with a certificate of his own could make one in another name.
fn issuers(
    listed: &[CertificateDer<'static>],
    purpose: Purpose,
) -> Result<Option<Arc<RootCertStore>>, String> {
    if listed.is_empty() {
        let why = "no certificate authority is trusted: the system has none, and no file names one";
        return Err(why.to_owned());
    }
    let issuers: Vec<_> =
        listed.iter().filter(|it| marked::may_issue(it, purpose)).cloned().collect();
    let store = files::store(&issuers, None)?;
    Ok((!store.is_empty()).then(|| Arc::new(store)))
}

/// What accepts the certificates of servers, as the options say.
pub fn of_servers(options: &Options) -> Result<Arc<dyn ServerCertVerifier>, String> {
    if options.accepts_any_server {
        return Ok(Arc::new(AnyServer(options.provider())));
    }
    let listed = files::authorities(options.trusted.as_deref())?;
    files::store(&listed, options.trusted.as_deref())?; // Names one that cannot be read.
    let chain = issuers(&listed, Purpose::Server)?.map(|issuers| {
        WebPkiServerVerifier::builder_with_provider(issuers, options.provider()).build()
    });
    let chain = chain.transpose().map_err(|error| error.to_string())?;
    let chain = chain.map(|chain| -> Arc<dyn ServerCertVerifier> { chain });
    Ok(Arc::new(ServerTrust(Trust::new(listed, chain, options)?)))
}

impl<Chain: ?Sized> Trust<Chain> {
    fn new(
        listed: Vec<CertificateDer<'static>>,
        chain: Option<Arc<Chain>>,
        options: &Options,
    ) -> Result<Self, String> {
        let revoked = options.revoked.as_deref().map(files::revoked).transpose()?;
        let (allowed, revoked) = (options.allowed.clone(), revoked.unwrap_or_default());
        Ok(Self { listed, chain, allowed, revoked, provider: options.provider() })
    }

    /// Checks a certificate, but for the name of a server. `chain` checks one that others have
    /// issued. Returns whether it did: then it has checked that name, too.
    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        (purpose, now): (Purpose, UnixTime),
        chain: impl FnOnce(&Chain) -> Result<(), Error>,
    ) -> Result<bool, Error> {
        let is_whole = !self.lists(certificate) && !marked::is_marked(certificate);
        if is_whole {
            chain(self.chain.as_deref().ok_or(CertificateError::UnknownIssuer)?)?;
        } else if self.lists(certificate) {
            check_time(certificate, now)?;
        } else {
            marked::check(certificate, between, &self.listed, (purpose, now))?;
        }
        let mut issues = between.iter().chain([certificate]).filter_map(issue);
        if issues.any(|issue| self.revoked.contains(&issue)) {
            return Err(Error::InvalidCertificate(CertificateError::Revoked));
        }
        self.allowed.check(certificate)?;
        Ok(is_whole)
    }

    /// Whether the certificate itself is in the list. Its issuer, which it often is itself, does not
    /// matter then.
    fn lists(&self, certificate: &CertificateDer<'_>) -> bool {
        self.listed.iter().any(|listed| listed.as_ref() == certificate.as_ref())
    }
}

impl Allowed {
    fn check(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let wrong = |text| {
            let reason = OtherError(Arc::new(WrongName(text)));
            Err(Error::InvalidCertificate(CertificateError::Other(reason)))
        };
        let Self { common_names, hosts } = self;
        if !common_names.is_empty() {
            let name = common_name(certificate).unwrap_or_default();
            if !common_names.contains(&name) {
                return wrong(format!("its common name \"{name}\" is not allowed"));
            }
        }
        if !hosts.is_empty() && !hosts.iter().any(|host| is_for_host(certificate, host)) {
            return wrong(format!("it is not valid for {}", hosts.join(" or ")));
        }
        Ok(())
    }
}

/// That the other side has the key of its certificate is checked in the same way for all.
macro_rules! check_signatures {
    ($self:ident => $provider:expr) => {
        fn verify_tls12_signature(
            &$self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &$provider.signature_verification_algorithms;
            verify_tls12_signature(message, certificate, signed, algorithms)
        }

        fn verify_tls13_signature(
            &$self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let algorithms = &$provider.signature_verification_algorithms;
            verify_tls13_signature(message, certificate, signed, algorithms)
        }

        fn supported_verify_schemes(&$self) -> Vec<SignatureScheme> {
            $provider.signature_verification_algorithms.supported_schemes()
        }
    };
}

impl ClientCertVerifier for ClientTrust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check(certificate, between, (Purpose::Client, now), |chain| {
            chain.verify_client_cert(certificate, between, now).map(drop)
        })?;
        Ok(ClientCertVerified::assertion())
    }

    check_signatures!(self => self.trust.provider);
}

impl ServerCertVerifier for ServerTrust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let is_whole = self.0.check(certificate, between, (Purpose::Server, now), |chain| {
            chain.verify_server_cert(certificate, between, server, ocsp, now).map(drop)
        })?;
        if !is_whole && !is_for_host(certificate, &server.to_str()) {
            return Err(Error::InvalidCertificate(CertificateError::NotValidForName));
        }
        Ok(ServerCertVerified::assertion())
    }

    check_signatures!(self => self.0.provider);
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

    check_signatures!(self => self.0);
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;

    fn named(name: &str, is_ca: IsCa) -> CertificateParams {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = is_ca;
        params
    }

    #[test]
    fn a_listed_certificate_vouches_for_others_only_if_it_is_an_authoritys() {
        let key = || KeyPair::generate().unwrap();
        let authority = || named("shop", IsCa::Ca(BasicConstraints::Unconstrained));
        let mut of_servers = authority();
        of_servers.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
        for (shop, vouches) in [
            (authority(), true),
            (of_servers, false),
            (named("shop", IsCa::ExplicitNoCa), false),
            (named("shop", IsCa::NoCa), false),
        ] {
            let shop = CertifiedIssuer::self_signed(shop, key()).unwrap();
            let root = named("root", IsCa::ExplicitNoCa).signed_by(&key(), &shop).unwrap();
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, shop.pem()).unwrap();
            let options = Options { trusted: Some(file.path().to_owned()), ..Options::default() };
            let trust = ClientTrust::new(&options).unwrap();
            let accepts = |it| trust.verify_client_cert(it, &[], UnixTime::now()).is_ok();
            assert_eq!([accepts(shop.der()), accepts(root.der())], [true, vouches]);
        }
    }
}
