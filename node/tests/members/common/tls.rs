//! A test CA, and members with TLS on both ports.

use std::fs;
use std::process::Command;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod,
    KeyPair, KeyUsagePurpose, RevokedCertParams, SerialNumber, date_time_ymd,
};
use tempfile::TempDir;

use super::{Server, run_to_exit};

/// A CA, and a directory with the certificates that it has issued.
pub(crate) struct TestCa {
    pub issuer: CertifiedIssuer<'static, KeyPair>,
    name: String,
    directory: TempDir,
}

impl TestCa {
    pub(crate) fn new(name: &str) -> Self {
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("ca.crt"), issuer.pem()).unwrap();
        Self { issuer, name: name.to_owned(), directory }
    }

    /// Returns the path of a file in the CA's directory.
    pub(crate) fn path(&self, file: &str) -> String {
        self.directory.path().join(file).display().to_string()
    }

    /// Writes `name`.crt and `name`.key.
    pub(crate) fn issue(&self, name: &str, hosts: &[&str]) {
        self.issue_as(name, params(name, hosts));
    }

    /// Like `issue`, but sets the CA flag, as openssl does.
    pub(crate) fn issue_with_ca_flag(&self, name: &str, hosts: &[&str]) {
        let mut params = params(name, hosts);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        self.issue_as(name, params);
    }

    pub(crate) fn issue_as(&self, name: &str, mut params: CertificateParams) {
        let key = KeyPair::generate().unwrap();
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        fs::write(self.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
        fs::write(self.path(&format!("{name}.crt")), certificate.pem()).unwrap();
    }

    /// Issues a certificate through an intermediate CA with this serial number. The file contains
    /// both.
    pub(crate) fn issue_via_intermediate(&self, serial: u64, name: &str) {
        let mut intermediate = params("intermediate", &[]);
        intermediate.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        intermediate.serial_number = Some(serial.into());
        let [own, key] = [(); 2].map(|()| KeyPair::generate().unwrap());
        let intermediate = CertifiedIssuer::signed_by(intermediate, own, &self.issuer).unwrap();
        let certificate = params(name, &[]).signed_by(&key, &intermediate).unwrap();
        fs::write(self.path(&format!("{name}.key")), key.serialize_pem()).unwrap();
        fs::write(self.path(&format!("{name}.crt")), certificate.pem() + &intermediate.pem())
            .unwrap();
    }

    /// Writes the CRL `revoked.pem`, which revokes this serial number. As with cfssl, its issuer
    /// name uses a different string type than the CA's subject.
    pub(crate) fn revoke(&self, serial: u64) {
        let revoked = RevokedCertParams {
            serial_number: SerialNumber::from(serial),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2025, 1, 1),
            crl_number: SerialNumber::from(1u64),
            issuing_distribution_point: None,
            revoked_certs: vec![revoked],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let mut reencoded = params("", &[]);
        let name = DnValue::PrintableString(self.name.as_str().try_into().unwrap());
        reencoded.distinguished_name.push(DnType::CommonName, name);
        let list =
            list.signed_by(&Issuer::new(reencoded, self.issuer.key())).unwrap().pem().unwrap();
        fs::write(self.path("revoked.pem"), list).unwrap();
    }

    /// Returns the flags for mTLS on both ports with this certificate, as kubeadm sets them.
    pub(crate) fn mtls_flags(&self, name: &str) -> [String; 8] {
        let (certificate, key) = (format!("{name}.crt"), format!("{name}.key"));
        [
            format!("--cert-file={}", self.path(&certificate)),
            format!("--key-file={}", self.path(&key)),
            "--client-cert-auth=true".to_owned(),
            format!("--trusted-ca-file={}", self.path("ca.crt")),
            format!("--peer-cert-file={}", self.path(&certificate)),
            format!("--peer-key-file={}", self.path(&key)),
            "--peer-client-cert-auth=true".to_owned(),
            format!("--peer-trusted-ca-file={}", self.path("ca.crt")),
        ]
    }

    /// Runs `etcdctl` or `quorate ctl` with this client certificate.
    pub(crate) fn ctl(
        &self,
        program: &[&str],
        url: &str,
        certificate: Option<&str>,
        line: &str,
    ) -> (Option<i32>, String) {
        run_to_exit(self.command(program, url, certificate, line))
    }

    /// Builds the command that `ctl` runs.
    pub(crate) fn command(
        &self,
        program: &[&str],
        url: &str,
        certificate: Option<&str>,
        line: &str,
    ) -> Command {
        let mut command = Command::new(program[0]);
        command.args(&program[1..]).args(["--endpoints", url]);
        if program == ["etcdctl"] {
            command.env("ETCDCTL_API", "3");
        }
        command.args(["--cacert", &self.path("ca.crt"), "--command-timeout", "3s"]);
        if let Some(name) = certificate {
            command.args(["--cert", &self.path(&format!("{name}.crt"))]);
            command.args(["--key", &self.path(&format!("{name}.key"))]);
        }
        command.args(line.split(' '));
        command
    }
}

/// The command for `quorate ctl`.
pub(crate) const QUORATE: [&str; 2] = [env!("CARGO_BIN_EXE_quorate"), "ctl"];
/// The names of this machine.
pub(crate) const LOCAL: [&str; 2] = ["localhost", "127.0.0.1"];

pub(crate) fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).unwrap();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params
}

pub(crate) fn secure(url: &str) -> String {
    url.replace("http://", "https://")
}

/// Configures members with `https` URLs and these flags.
pub(crate) fn members(size: usize, flags: &[&str]) -> Vec<Server> {
    let servers = Server::cluster(size);
    let urls: Vec<String> = servers.iter().map(|server| secure(&server.peer_url)).collect();
    let list = urls.iter().enumerate().map(|(n, url)| format!("m{n}={url}"));
    let list = list.collect::<Vec<_>>().join(",");
    let with_tls = |(server, peer): (Server, &String)| {
        let client = secure(&server.client_url);
        let own = [
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={list}"),
        ];
        let server = own.iter().fold(server, |server, flag| server.with_instead(flag));
        flags.iter().fold(server, |server, flag| server.with(flag))
    };
    servers.into_iter().zip(&urls).map(with_tls).collect()
}
