//! Reads certificates, keys and revocation lists. An error names the file, what is wrong with it,
//! and what would be right. It never quotes the file, because any of them may contain a key.

use std::collections::BTreeSet;
use std::path::Path;

use tokio_rustls::rustls::crypto::aws_lc_rs::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject};
use tokio_rustls::rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, SubjectPublicKeyInfoDer,
};
use tokio_rustls::rustls::sign::CertifiedKey;
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};

use super::names::{IssuerAndSerial, issuer};
use super::signatures::KEY_TYPES;
use super::{Pair, der};
use crate::text_file;

/// The first byte of a DER file: the SEQUENCE tag.
const DER: u8 = 0x30;

/// Reads the certificates in a file, in order. Fails if there is none.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let bytes = read(path)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    match found {
        Ok(list) if !list.is_empty() => match list.iter().position(|it| der::parse(it).is_err()) {
            Some(index) => {
                Err(format!("certificate {} in {} is not valid X.509", index + 1, path.display()))
            }
            None => Ok(list),
        },
        Ok(_) if X509Certificate::from_der(&bytes).is_ok() => Err(format!(
            "{} is in DER format, not PEM; convert it: openssl x509 -inform der -in {0} -out \
             NEW.pem",
            path.display()
        )),
        Ok(_) if bytes.first() == Some(&DER) => Err(format!(
            "{} is not in PEM format; to convert a PKCS#12 file: openssl pkcs12 -nodes -in {0} \
             -out NEW.pem",
            path.display()
        )),
        Ok(_) => Err(format!(
            "{} contains no certificate: expected a -----BEGIN CERTIFICATE----- block",
            path.display()
        )),
        Err(error) => Err(describe_pem_error(path, &bytes, &error)),
    }
}

/// Reads a public key or a certificate, and returns the key in DER.
pub fn public_key(path: &Path) -> Result<Vec<u8>, String> {
    let bytes = read(path)?;
    let found = match SubjectPublicKeyInfoDer::from_pem_slice(&bytes) {
        Ok(key) => Some(key.to_vec()),
        Err(pem::Error::NoItemsFound) => CertificateDer::from_pem_slice(&bytes)
            .ok()
            .and_then(|it| Some(der::parse(&it).ok()?.public_key().raw.to_vec())),
        Err(error) => return Err(describe_pem_error(path, &bytes, &error)),
    };
    found.ok_or_else(|| {
        format!(
            "{} contains no public key: expected a -----BEGIN PUBLIC KEY----- block",
            path.display()
        )
    })
}

/// Reads a private key.
pub fn key(path: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let bytes = read(path)?;
    let shown = path.display();
    let text = String::from_utf8_lossy(&bytes);
    if text.contains("BEGIN ENCRYPTED") || text.contains("4,ENCRYPTED") {
        return Err(format!(
            "the key in {shown} is encrypted with a password; decrypt it: openssl pkey -in \
             {shown} -out NEW.key"
        ));
    }
    match PrivateKeyDer::from_pem_slice(&bytes) {
        // As in Go, the contents determine the format, whatever the label says.
        Ok(key) => PrivateKeyDer::try_from(key.secret_der().to_vec())
            .map_err(|_| format!("the key in {shown} is not in PKCS#8, PKCS#1 or SEC1 format")),
        Err(_) if PrivateKeyDer::try_from(&bytes[..]).is_ok() => Err(format!(
            "{shown} is in DER format, not PEM; convert it: openssl pkey -inform der -in {shown} \
             -out NEW.key"
        )),
        Err(pem::Error::NoItemsFound) if text.contains("BEGIN CERTIFICATE") => {
            Err(format!("{shown} contains a certificate, but no private key"))
        }
        Err(pem::Error::NoItemsFound) => Err(format!(
            "{shown} contains no private key: expected a -----BEGIN PRIVATE KEY----- block"
        )),
        Err(error) => Err(describe_pem_error(path, &bytes, &error)),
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
fn revocation_lists(path: &Path) -> Result<Vec<Vec<u8>>, String> {
    let bytes = read(path)?;
    let lists: Vec<Vec<u8>> = if bytes.first() == Some(&DER) {
        vec![bytes]
    } else {
        let found = CertificateRevocationListDer::pem_slice_iter(&bytes);
        let found = found.map(|list| list.map(|list| list.as_ref().to_vec()));
        found.collect::<Result<_, _>>().map_err(|error| describe_pem_error(path, &bytes, &error))?
    };
    if lists.is_empty() {
        return Err(format!(
            "{} contains no revocation list: expected a -----BEGIN X509 CRL----- block",
            path.display()
        ));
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

/// Reads a file, and normalizes it if it is PEM.
fn read(path: &Path) -> Result<Vec<u8>, String> {
    let bytes = text_file::read(path)?;
    let text = text_file::decoded(&bytes).replace('\u{feff}', "");
    if !text.contains("-----BEGIN") {
        return Ok(bytes);
    }
    // `cat` joins two markers if the first file has no final newline.
    let text = text.replace("----------BEGIN", "-----\n-----BEGIN");
    let lines = text.split(['\n', '\r']).map(|line| with_standard_label(line.trim()) + "\n");
    Ok(lines.collect::<String>().into_bytes())
}

/// Drops the algorithm from a marker such as `-----BEGIN ECDSA PRIVATE KEY-----`.
fn with_standard_label(line: &str) -> String {
    match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
        [marker, algorithm, label @ ("PRIVATE KEY-----" | "PUBLIC KEY-----")]
            if algorithm != "ENCRYPTED" =>
        {
            format!("{marker} {label}")
        }
        _ => line.to_owned(),
    }
}

/// Describes a PEM error. The parser's own message quotes the input.
fn describe_pem_error(path: &Path, bytes: &[u8], error: &pem::Error) -> String {
    let text = String::from_utf8_lossy(bytes);
    let reason = match error {
        _ if text.contains("-----\\") => {
            r"its line breaks are escaped; replace each \n with a newline"
        }
        _ if text.lines().any(|line| line.contains("-----BEGIN") && line.contains("-----END")) => {
            "its line breaks are missing"
        }
        pem::Error::MissingSectionEnd { .. } => "the line with -----END is missing",
        pem::Error::IllegalSectionStart { .. } => "a -----BEGIN line must end with five dashes",
        _ => "a block is not valid base64",
    };
    format!("{} is not valid PEM: {reason}", path.display())
}
