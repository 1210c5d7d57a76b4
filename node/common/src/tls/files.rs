//! Reads certificates, keys and revocation lists. An error names the file, what is wrong with it,
//! and what would be right. It never quotes the file, because any of them may contain a key.

use std::collections::BTreeSet;
use std::path::Path;

use tokio_rustls::rustls::crypto::aws_lc_rs::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, SubjectPublicKeyInfoDer,
};
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::names::{IssuerAndSerial, issuer};
use super::pem::PemFile;
use super::signatures::KEY_TYPES;
use super::{Pair, der};
use crate::shell;

/// The first byte of a DER file: the SEQUENCE tag.
const DER: u8 = 0x30;

/// Reads the certificates in a file, in order. Fails if there is none.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let file = PemFile::read(path)?;
    let (shown, quoted) = (path.display(), shell::quote(path));
    let list: Vec<CertificateDer<'static>> = file.blocks().collect::<Result<_, _>>()?;
    if list.is_empty() {
        return Err(if X509Certificate::from_der(&file.bytes).is_ok() {
            format!(
                "{shown} is in DER format, not PEM; convert it: openssl x509 -inform der -in \
                 {quoted} -out NEW.pem"
            )
        } else if file.bytes.first() == Some(&DER) {
            format!(
                "{shown} is not in PEM format; to convert a PKCS#12 file: openssl pkcs12 -nodes \
                 -in {quoted} -out NEW.pem"
            )
        } else {
            file.missing("certificate", "CERTIFICATE")
        });
    }
    if let Some(index) = list.iter().position(|it| der::parse(it).is_err()) {
        return Err(format!("certificate {} in {shown} is not valid X.509", index + 1));
    }
    // etcd starts with the other blocks of such a file.
    if let Err(error) = file.check_no_block_is_skipped() {
        tracing::warn!("ignoring a block: {error}");
    }
    Ok(list)
}

/// Reads a public key or a certificate, and returns the key in DER.
pub fn public_key(path: &Path) -> Result<Vec<u8>, String> {
    let file = PemFile::read(path)?;
    if let Some(key) = file.blocks::<SubjectPublicKeyInfoDer<'_>>().next() {
        return Ok(key?.to_vec());
    }
    let certificate = file.blocks::<CertificateDer<'_>>().next().transpose()?;
    let key = certificate.and_then(|it| Some(der::parse(&it).ok()?.public_key().raw.to_vec()));
    key.ok_or_else(|| file.missing("public key", "PUBLIC KEY"))
}

/// Reads a private key.
pub fn key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let file = PemFile::read(path)?;
    let (shown, quoted) = (path.display(), shell::quote(path));
    if file.contains("BEGIN ENCRYPTED") || file.contains("4,ENCRYPTED") {
        return Err(format!(
            "the key in {shown} is encrypted with a password; decrypt it: openssl pkey -in \
             {quoted} -out NEW.key"
        ));
    }
    match file.blocks::<PrivateKeyDer<'_>>().next() {
        // As in Go, the contents determine the format, whatever the label says.
        Some(key) => PrivateKeyDer::try_from(key?.secret_der().to_vec())
            .map_err(|_| format!("the key in {shown} is not in PKCS#8, PKCS#1 or SEC1 format")),
        None if PrivateKeyDer::try_from(&file.bytes[..]).is_ok() => Err(format!(
            "{shown} is in DER format, not PEM; convert it: openssl pkey -inform der -in {quoted} \
             -out NEW.key"
        )),
        None if file.contains("BEGIN CERTIFICATE") && !file.contains("PRIVATE KEY") => {
            Err(format!("{shown} contains a certificate, but no private key"))
        }
        None => Err(file.missing("private key", "PRIVATE KEY")),
    }
}

/// Reads a CRL file, and returns the revoked certificates.
pub fn revoked(path: &Path) -> Result<BTreeSet<IssuerAndSerial>, String> {
    let mut revoked = BTreeSet::new();
    for list in &revocation_lists(path)? {
        let list = parse_crl(path, list)?;
        let issuer = issuer(list.issuer());
        let serials = list.iter_revoked_certificates().map(|revoked| revoked.raw_serial().to_vec());
        revoked.extend(serials.map(|serial| (issuer.clone(), serial)));
    }
    Ok(revoked)
}

/// Returns the names of the CRL issuers in `path` that are not among the CAs in `trusted`.
pub fn untrusted_crl_issuers(path: &Path, trusted: &Path) -> Result<Vec<String>, String> {
    let cas = certificates(trusted)?;
    let subjects = cas.iter().filter_map(|authority| {
        let (_, parsed) = X509Certificate::from_der(authority).ok()?;
        Some(issuer(parsed.subject()))
    });
    let subjects: BTreeSet<_> = subjects.collect();
    let mut untrusted = Vec::new();
    for list in &revocation_lists(path)? {
        let list = parse_crl(path, list)?;
        if !subjects.contains(&issuer(list.issuer())) {
            untrusted.push(list.issuer().to_string());
        }
    }
    Ok(untrusted)
}

fn parse_crl<'a>(path: &Path, list: &'a [u8]) -> Result<CertificateRevocationList<'a>, String> {
    let parsed = CertificateRevocationList::from_der(list);
    parsed
        .map(|(_, list)| list)
        .map_err(|_| format!("cannot parse a revocation list in {}", path.display()))
}

/// Reads the CRLs in a PEM or DER file.
fn revocation_lists(path: &Path) -> Result<Vec<CertificateRevocationListDer<'static>>, String> {
    let file = PemFile::read(path)?;
    if file.bytes.first() == Some(&DER) {
        return Ok(vec![file.bytes.into()]);
    }
    // Without one of the lists, the certificates that it revokes would be accepted.
    file.check_no_block_is_skipped()?;
    let lists: Vec<_> = file.blocks().collect::<Result<_, _>>()?;
    if lists.is_empty() {
        return Err(file.missing("revocation list", "X509 CRL"));
    }
    Ok(lists)
}

/// Reads the CAs in a file, or the system's trust store if `path` is `None`.
pub fn authorities(path: Option<&Path>) -> Result<Vec<CertificateDer<'static>>, String> {
    let Some(path) = path else {
        return Ok(rustls_native_certs::load_native_certs().certs);
    };
    certificates(path)
}

/// Reads a certificate chain and its private key, and checks that they match.
pub fn identity(pair: &Pair) -> Result<CertifiedKey, String> {
    let (certificate_path, key_path) = (pair.certificate.display(), pair.key.display());
    let chain = certificates(&pair.certificate)?;
    let key = any_supported_type(&key(&pair.key)?)
        .map_err(|_| format!("the key in {key_path} cannot be used: it must be {KEY_TYPES}"))?;
    let matches = der::parse(&chain[0])
        .is_ok_and(|leaf| key.public_key().as_deref() == Some(leaf.public_key().raw));
    if !matches {
        return Err(format!(
            "the key in {key_path} does not belong to the certificate in {certificate_path}"
        ));
    }
    Ok(CertifiedKey::new(chain, key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_conversion_quotes_the_path() {
        let file = tempfile::Builder::new().prefix("my $ca").tempfile().unwrap();
        let expected = format!("-in '{}' -out", file.path().display());
        std::fs::write(&file, [DER]).unwrap();
        assert!(certificates(file.path()).unwrap_err().contains(&expected));
        std::fs::write(&file, "-----BEGIN ENCRYPTED PRIVATE KEY-----").unwrap();
        assert!(key(file.path()).unwrap_err().contains(&expected));
    }

    #[test]
    fn a_revocation_list_is_never_skipped() {
        let list = "-----BEGIN X509 CRL-----\nMAA=\n-----END X509 CRL-----";
        let read = |text: String| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            revocation_lists(file.path())
        };
        assert_eq!(read(format!("\u{feff}{list}\r\n{list}")).unwrap().len(), 2);
        for (text, line) in [
            (format!("{list}\n\u{feff}{list}"), 4),
            (format!("{list}{list}"), 3),
            (format!("{list}\n  {list}"), 4),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(&format!("line {line}: invalid PEM")), "{error}");
        }
    }
}
