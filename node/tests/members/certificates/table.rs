//! Builds the chains that `shapes.txt` describes.

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, LazyLock};

use tempfile::TempDir;
use tokio_rustls::rustls::crypto::aws_lc_rs::sign::any_supported_type;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::issue::Keys;

pub(crate) static SHAPES: LazyLock<Vec<Shape>> = LazyLock::new(|| {
    let mut keys = Keys::default();
    let lines = include_str!("shapes.txt").lines();
    let rows = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    rows.enumerate().map(|(number, row)| Shape::new(&mut keys, number, row)).collect()
});

/// A row of the table. Certificates and the key are in PEM.
#[derive(Clone, Default)]
pub(crate) struct Shape {
    pub name: String,
    pub result: String,
    pub reason: String,
    pub trusted: String,
    pub chain: String,
    pub key: String,
}

impl Shape {
    /// Subjects include `number`, so that all rows can share one CA file.
    pub(crate) fn new(keys: &mut Keys, number: usize, row: &str) -> Self {
        let [result, name, chain] = row.split(" | ").collect::<Vec<_>>().try_into().unwrap();
        let (result, reason) = result.split_once(' ').unwrap_or((result, ""));
        assert!(["valid", "invalid", "client", "server", "weak"].contains(&result), "{row}");
        let [name, result, reason] = [name, result, reason].map(str::to_owned);
        let mut shape = Self { name, result, reason, ..Self::default() };
        let mut previous = None;
        for (depth, description) in chain.split('>').enumerate() {
            let is_leaf = depth == chain.matches('>').count();
            let words =
                description.split_whitespace().map(|it| it.split_once('=').unwrap_or((it, "")));
            let mut words: BTreeMap<_, _> =
                words.map(|(name, value)| (name, value.to_owned())).collect();
            let [trusted, presented, omitted, is_root] =
                ["trusted", "presented", "omitted", "self"].map(|it| words.remove(it).is_some());
            let own = ["cn", "key"].map(|it| words.entry(it).or_insert(depth.to_string()).clone());
            let [issuer, signer] =
                previous.replace(own.clone()).filter(|_| !is_root).unwrap_or(own);
            words.entry("issuer").or_insert(issuer);
            words.entry("signer").or_insert(signer);
            for name in ["cn", "issuer"] {
                words.insert(name, format!("{number}-{}", words[name]));
            }
            if is_leaf && !words.contains_key("v1") {
                words.entry("subjectAltName").or_insert("IP:127.0.0.1".to_owned());
            }
            let (pem, is_default) = (keys.issue(&words), !(trusted || presented || omitted));
            if trusted || (is_default && depth == 0) {
                shape.trusted += &pem;
            }
            if presented || is_leaf || (is_default && depth > 0) {
                shape.chain.insert_str(0, &pem);
            }
            shape.key = keys.pem(&words["key"]);
        }
        shape
    }

    pub(crate) fn named(name: &str) -> &'static Self {
        SHAPES.iter().find(|shape| shape.name == name).unwrap()
    }

    /// Presents the chain without checking it.
    pub(crate) fn resolver(&self) -> Arc<SingleCertAndKey> {
        let chain = CertificateDer::pem_slice_iter(self.chain.as_bytes()).map(Result::unwrap);
        let key = PrivateKeyDer::from_pem_slice(self.key.as_bytes()).unwrap();
        Arc::new(CertifiedKey::new(chain.collect(), any_supported_type(&key).unwrap()).into())
    }
}

/// The files of one chain, and a CA file.
pub(crate) struct Files {
    pub ca: String,
    pub cert: String,
    pub key: String,
    _directory: TempDir,
}

impl Files {
    pub(crate) fn new(own: &Shape, trusted: &[Shape]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let trusted = trusted.iter().map(|shape| shape.trusted.as_str()).collect();
        let write = |(name, text): (&str, &String)| {
            let path = directory.path().join(name);
            fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let [ca, cert, key] =
            [("ca", &trusted), ("cert", &own.chain), ("key", &own.key)].map(write);
        Self { ca, cert, key, _directory: directory }
    }

    /// The mTLS flags of a port. `prefix` is empty or `peer-`.
    pub(crate) fn flags(&self, prefix: &str) -> [String; 3] {
        [("cert", &self.cert), ("key", &self.key), ("trusted-ca", &self.ca)]
            .map(|(name, path)| format!("--{prefix}{name}-file={path}"))
    }
}
