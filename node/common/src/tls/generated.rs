//! Self-signed certificates for `--auto-tls` and `--peer-auto-tls`.
//!
//! They provide encryption but no authentication, since the other side must accept any certificate.
//! As in etcd, they are stored in the data directory and reused.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, KeyPair};

use super::{Pair, files, names};
use crate::fs::make_directory;

const DAY: u64 = 24 * 60 * 60;

/// Returns the certificate in `directory`. If it is missing or expired, generates one for `hosts`
/// that is valid for `years`.
pub fn load_or_make(directory: &Path, hosts: &[String], years: u32) -> Result<Pair, String> {
    let pair = Pair { certificate: directory.join("cert.pem"), key: directory.join("key.pem") };
    let usable = files::certificates(&pair.certificate)
        .is_ok_and(|found| names::not_valid(&found[0]).is_none())
        && files::key(&pair.key).is_ok();
    if !usable {
        let (certificate, key) = generate(hosts, years).map_err(|error| {
            format!("cannot generate a certificate for {}: {error}", hosts.join(", "))
        })?;
        let write_error = |error| format!("cannot write to {}: {error}", directory.display());
        make_directory(directory).map_err(write_error)?;
        write(&pair.key, &key).map_err(write_error)?;
        write(&pair.certificate, &certificate).map_err(write_error)?;
    }
    Ok(pair)
}

fn generate(hosts: &[String], years: u32) -> Result<(String, String), rcgen::Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::OrganizationName, "quorate");
    let (now, day) = (SystemTime::now(), Duration::from_secs(DAY));
    // Allow for clock skew.
    params.not_before = (now - day).into();
    params.not_after = (now + day * 365 * years.clamp(1, 100)).into();
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate()?;
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// Writes and syncs a file that only its owner can read.
fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let mut file = options.create(true).write(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}
